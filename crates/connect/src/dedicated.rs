//! Several workers in one process, each with fixed connectors: the dedicated mode of MirrorMaker 2.
//!
//! Each worker starts by itself and is retried, so a cluster that is down holds up only its own workers. A
//! worker writes its connectors to the config topic whenever it becomes the leader of its group.

use std::collections::BTreeMap;
use std::hash::{BuildHasher, RandomState};
use std::sync::Arc;

use futures_util::future::join_all;
use tokio::sync::watch;
use tokio::time::{sleep, timeout};

use crate::config::Settings;
use crate::herder::{Address, Herder, NO_URL};
use crate::limits::RETRY_PAUSE_MAX;
use crate::rest::{Listeners, NodeState};
use crate::store::config_state::connector_record;
use crate::time::retry_backoff;
use crate::worker_settings::WorkerSettings;
use crate::{Background, Context, Error, MetricSource, Plugins, Worker, runner};

/// One worker of a [`DedicatedNode`].
pub struct DedicatedWorker {
    /// The aliases of its source and its target cluster.
    pub flow: [String; 2],
    /// The settings of a distributed worker.
    pub settings: Settings,
    /// The settings of its connectors, by name. The caller has checked them.
    pub connectors: BTreeMap<String, Settings>,
}

/// The HTTP listener of a [`DedicatedNode`], which serves `/metrics` and `/health`.
pub struct DedicatedListener {
    /// `listeners` and the settings that go with it.
    pub settings: Settings,
    /// Whether it also takes the signed requests of other nodes (KIP-710).
    pub serves_peers: bool,
}

/// Running workers. Dropping the node cancels their tasks as a crash would.
pub struct DedicatedNode {
    state: Arc<NodeState>,
    url: Option<String>,
    stopping: watch::Sender<()>,
    workers: Vec<Background>,
    _servers: Vec<Background>,
}

impl DedicatedNode {
    /// Checks the workers' settings, binds the listener, and starts the workers in the background.
    pub async fn start(
        workers: Vec<DedicatedWorker>,
        plugins: &Plugins,
        listener: Option<DedicatedListener>,
    ) -> Result<Self, Error> {
        let is_standalone = false;
        let state = Arc::<NodeState>::default();
        // Nothing is ever sent. Dropping the sender stops the workers and the listener.
        let stopping = watch::Sender::new(());

        let mut url = None;
        let mut advertised = None;
        let mut servers = Vec::new();
        if let Some(DedicatedListener {
            settings,
            serves_peers,
        }) = listener
        {
            // The listener's settings are read as a worker's, which adds the defaults and resolves variables.
            let config = WorkerSettings::new(&settings, is_standalone, plugins)?.config;
            let listeners = Listeners::bind(&config).await?;
            url = listeners.admin_url();
            advertised = serves_peers.then(|| listeners.address());
            servers = listeners.serve_node(&config, &state, &stopping)?;
        }

        // All workers are checked before the first one starts.
        let mut starts = Vec::new();
        for DedicatedWorker {
            flow,
            settings,
            connectors,
        } in workers
        {
            let settings =
                WorkerSettings::new(&settings, is_standalone, plugins).context(flow.join("->"))?;
            runner::check_worker_converters(plugins, &settings.config)?;
            // `None` makes `/health` list the flow as waiting, until its worker has joined its group.
            state.herders.lock().insert(flow.clone(), None);
            let address = address(advertised.as_ref(), &flow);
            starts.push(Start {
                flow,
                settings,
                connectors,
                address,
                plugins: plugins.clone(),
            });
        }

        let spawn = |start: Start| {
            Background::spawn(Box::pin(
                start.run(Arc::clone(&state), stopping.subscribe()),
            ))
        };
        Ok(Self {
            workers: starts.into_iter().map(spawn).collect(),
            state,
            url,
            stopping,
            _servers: servers,
        })
    }

    /// Returns the listener's URL.
    pub fn url(&self) -> Option<&str> {
        self.url.as_deref()
    }

    /// Returns the flows, as `A->B`, whose workers are not in their groups.
    pub fn waiting(&self) -> Vec<String> {
        self.state.waiting()
    }

    /// Adds metrics to `/metrics`.
    pub fn expose_metrics(&self, source: Arc<dyn MetricSource>) {
        self.state.sources.lock().push(source);
    }

    /// Stops all tasks, commits their offsets, and leaves the groups.
    pub async fn stop(self) {
        drop(self.stopping);
        join_all(self.workers.into_iter().map(Background::join)).await;
    }
}

fn address(advertised: Option<&Address>, flow: &[String; 2]) -> Address {
    let name = flow.join("->");
    let namespace = flow.to_vec();
    if let Some(Address { id, url, .. }) = advertised {
        return Address {
            id: format!("{id}/{name}"),
            url: url.clone(),
            namespace,
        };
    }

    let host = rustix::system::uname()
        .nodename()
        .to_string_lossy()
        .into_owned();
    let unique = format!("{:016x}", RandomState::new().hash_one(&name));
    Address {
        id: format!("{host}/{name}/{unique}"),
        url: format!("{NO_URL}/{unique}"),
        namespace,
    }
}

/// A worker with checked settings.
struct Start {
    flow: [String; 2],
    settings: WorkerSettings,
    connectors: BTreeMap<String, Settings>,
    address: Address,
    plugins: Plugins,
}

impl Start {
    async fn run(self, node: Arc<NodeState>, mut stopping: watch::Receiver<()>) {
        let worker = tokio::select! {
            worker = self.join_with_retries() => worker,
            _ = stopping.changed() => return,
        };

        node.herders
            .lock()
            .insert(self.flow.clone(), Some(Arc::clone(&worker.herder)));
        tokio::select! {
            () = self.configure_when_leading(&worker.herder) => {}
            _ = stopping.changed() => {}
        }

        worker.stop().await;
    }

    async fn join_with_retries(&self) -> Worker {
        let mut backoff = retry_backoff();
        loop {
            match Box::pin(self.join()).await {
                Ok(worker) => return worker,
                Err(error) => tracing::error!(
                    "{} cannot start on cluster {}, retrying: {error}",
                    self.flow.join("->"),
                    self.flow[1]
                ),
            }
            sleep(backoff.next_pause()).await;
        }
    }

    async fn join(&self) -> Result<Worker, Error> {
        let herder = Herder::open(
            self.settings.clone(),
            self.plugins.clone(),
            self.address.clone(),
            runner::start,
        )
        .await?;
        Worker::over(herder).join_group().await
    }

    async fn configure_when_leading(&self, herder: &Herder) {
        let mut role = herder.role.subscribe();
        let mut is_configured = false;
        loop {
            let is_leader = role.borrow_and_update().is_leader;
            if is_leader && !is_configured {
                match self.configure(herder).await {
                    Ok(()) => is_configured = true,
                    Err(error) => tracing::warn!(
                        "{} cannot store its connectors, retrying: {error}",
                        self.flow.join("->")
                    ),
                }
            }
            is_configured &= is_leader;
            let _ = timeout(RETRY_PAUSE_MAX, role.changed()).await;
        }
    }

    async fn configure(&self, herder: &Herder) -> Result<(), Error> {
        let mut lead = herder.lead().await?;
        let mut records = Vec::new();
        for (name, settings) in &self.connectors {
            if !herder
                .connector(name)
                .is_ok_and(|stored| stored.settings == *settings)
            {
                records.push(connector_record(name, settings));
            }
        }

        if records.is_empty() {
            Ok(())
        } else {
            lead.write(&records).await
        }
    }
}
