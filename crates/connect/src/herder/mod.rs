//! The herder: a worker's view of its cluster, which the REST API, the group membership and the running jobs
//! share.
//!
//! Requests only write to the config topic. [`reconcile`] then makes the running jobs match that topic and
//! the group's assignment. A standalone worker is the leader of a cluster of one and has all jobs.

mod connectors;
mod exposition;
mod leader;
mod peers;
mod reconcile;
mod running_job;

use std::collections::BTreeMap;
use std::sync::{Arc, OnceLock};

use parking_lot::Mutex;
use tokio::sync::{Notify, watch};

use self::leader::Writer;
pub(crate) use self::peers::{ALGORITHM_HEADER, MADE_AT_PARAMETER, SIGNATURE_HEADER};
use self::reconcile::RunningJobs;
pub(crate) use self::running_job::{Order, RunningJob, StartJob};
use crate::clients::Clients;
use crate::config::Config;
use crate::job::{Job, Jobs};
use crate::loggers::Loggers;
use crate::metrics::Metrics;
use crate::store::configs::ConfigStore;
use crate::store::offsets::{ConnectorOffsets, OffsetStore};
use crate::store::statuses::{JobState, Status, StatusStore};
use crate::worker_settings::{ExactlyOnce, WorkerSettings};
use crate::{Context, Error, Plugins};

/// The start of the URL of a dedicated worker that takes no requests, as MirrorMaker advertises it.
pub(crate) const NO_URL: &str = "NOTUSED";

/// The names under which other workers know a worker.
#[derive(Clone)]
pub(crate) struct Address {
    pub(crate) id: String,
    pub(crate) url: String,
    /// The segments before the path of each request between the workers of its group.
    pub(crate) namespace: Vec<String>,
}

pub(crate) struct Herder {
    pub(crate) settings: WorkerSettings,
    pub(crate) plugins: Plugins,
    /// The advertised `host:port`.
    pub(crate) id: String,
    /// The advertised URL, with a slash at its end.
    pub(crate) url: String,
    pub(crate) cluster_id: String,
    pub(crate) configs: ConfigStore,
    pub(crate) statuses: StatusStore,
    pub(crate) role: watch::Sender<Role>,
    /// Asks the membership for a rebalance.
    pub(crate) rejoin: Notify,
    pub(crate) loggers: Mutex<Loggers>,
    pub(crate) metrics: Metrics,
    namespace: Vec<String>,
    start_job: StartJob,
    is_cancelled: watch::Sender<bool>,
    offsets: Arc<OffsetStore>,
    writer: tokio::sync::Mutex<Writer>,
    running: tokio::sync::Mutex<RunningJobs>,
    http: OnceLock<Result<reqwest::Client, Error>>,
}

/// The worker's role in its group.
#[derive(Debug, Default)]
pub(crate) struct Role {
    pub(crate) generation: i32,
    pub(crate) rebalances: u64,
    pub(crate) is_rebalancing: bool,
    pub(crate) is_leader: bool,
    /// Whether internal requests have to be signed.
    pub(crate) is_sessioned: bool,
    /// `None` while the worker is not in its group.
    pub(crate) leader_url: Option<String>,
    pub(crate) jobs: Jobs,
    /// The URL of each job's worker. Only the leader knows them.
    pub(crate) owners: BTreeMap<Job, String>,
}

/// Why this worker did not carry out a request.
#[derive(Debug)]
pub(crate) enum Refusal {
    /// The HTTP status and the message for the user.
    Status(u16, String),
    /// Another worker has to carry it out. Holds its URL; `None` if it is not known which.
    Forward(Option<String>),
}

impl Refusal {
    pub(crate) fn new(status: u16, message: impl Into<String>) -> Self {
        Self::Status(status, message.into())
    }
}

impl From<Error> for Refusal {
    fn from(error: Error) -> Self {
        Self::new(500, error.to_string())
    }
}

impl From<Refusal> for Error {
    fn from(refusal: Refusal) -> Self {
        match refusal {
            Refusal::Status(400 | 404, message) => Self::new(message),
            Refusal::Status(_, message) => Self::retriable(message),
            Refusal::Forward(_) => {
                Self::retriable("the group has no known leader, because it is rebalancing")
            }
        }
    }
}

impl Herder {
    /// Connects to the cluster and replays the stores.
    pub(crate) async fn open(
        settings: WorkerSettings,
        plugins: Plugins,
        Address { id, url, namespace }: Address,
        start_job: StartJob,
    ) -> Result<Arc<Self>, Error> {
        let clients = Clients {
            worker: &settings,
            connector: None,
        };
        let include_fenced = false;
        let cluster = clients
            .admin(&settings.group)?
            .describe_cluster(include_fenced)
            .await;
        let cluster_id = cluster
            .context("Cannot reach the cluster; start a broker or check bootstrap.servers")?
            .cluster_id;

        let (configs, statuses, offsets) = tokio::try_join!(
            ConfigStore::open(clients),
            StatusStore::open(clients),
            OffsetStore::open(clients)
        )?;
        let is_leader = settings.is_standalone;
        // Only cluster-wide log levels after this offset apply, so a new worker ignores those from before its
        // start.
        let loggers = Mutex::new(Loggers::new(&plugins, configs.state().offset));

        Ok(Arc::new(Self {
            role: watch::Sender::new(Role {
                is_leader,
                leader_url: is_leader.then(|| url.clone()),
                ..Role::default()
            }),
            rejoin: Notify::new(),
            is_cancelled: watch::Sender::new(false),
            metrics: Metrics::default(),
            offsets: Arc::new(offsets),
            writer: tokio::sync::Mutex::default(),
            running: tokio::sync::Mutex::default(),
            http: OnceLock::new(),
            settings,
            plugins,
            id,
            url,
            namespace,
            start_job,
            cluster_id,
            configs,
            statuses,
            loggers,
        }))
    }

    /// Returns the clients of a connector, or with `None` the worker's own.
    pub(crate) fn clients<'a>(&'a self, connector: Option<&'a Config>) -> Clients<'a> {
        Clients {
            worker: &self.settings,
            connector,
        }
    }

    /// Cancels the jobs and REST connections, which keep the herder alive.
    pub(crate) fn cancel(&self) {
        self.is_cancelled.send_replace(true);
    }

    pub(crate) async fn cancelled(self: Arc<Self>) {
        let _ = self
            .is_cancelled
            .subscribe()
            .wait_for(|is_cancelled| *is_cancelled)
            .await;
    }

    pub(crate) fn is_exactly_once(&self) -> bool {
        self.settings.exactly_once == ExactlyOnce::Enabled
    }

    pub(crate) fn transactional_id(&self, task: &Job) -> String {
        format!("{}-{task}", self.settings.group)
    }

    pub(crate) fn owns(&self, job: &Job) -> bool {
        self.settings.is_standalone || self.role.borrow().jobs.contains(job)
    }

    pub(crate) async fn source_offsets(
        &self,
        name: &str,
        config: &Config,
    ) -> Result<ConnectorOffsets, Error> {
        ConnectorOffsets::open(
            name,
            self.clients(Some(config)),
            &self.offsets,
            self.is_exactly_once(),
        )
        .await
    }

    /// Returns a status that names this worker.
    pub(crate) fn status(&self, state: JobState) -> Status {
        Status {
            state,
            trace: None,
            warnings: Vec::new(),
            facts: None,
            worker_id: self.id.clone(),
            generation: self.role.borrow().generation,
            version: None,
        }
    }
}
