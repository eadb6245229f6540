//! Starting and stopping a worker.

use std::sync::Arc;

use tokio::signal::unix::{SignalKind, signal};
use tokio::sync::oneshot;
use tokio::time::timeout;

use crate::config::Settings;
use crate::group::Membership;
use crate::herder::{Herder, Refusal};
use crate::metrics::Counter;
use crate::rest::Listeners;
use crate::store::statuses::JobState;
use crate::worker_settings::WorkerSettings;
use crate::{Background, Error, NewConnector, Plugins, runner, validation};

/// Runs a distributed worker with these plug-ins until SIGINT or SIGTERM. SIGHUP does not end it.
///
/// `settings` are those of a Kafka Connect worker. With none, it serves 127.0.0.1:8083 and uses a broker on
/// 127.0.0.1:9092.
pub async fn run(settings: Settings, plugins: Plugins) -> Result<(), Error> {
    let _hangups = signal(SignalKind::hangup())?;
    let worker = Worker::distributed(settings, plugins).await?;

    let mut interrupt = signal(SignalKind::interrupt())?;
    let mut terminate = signal(SignalKind::terminate())?;
    tokio::select! {
        _ = interrupt.recv() => {}
        _ = terminate.recv() => {}
    }
    worker.stop().await;
    Ok(())
}

/// A worker that runs on the caller's tokio runtime.
///
/// Dropping it cancels its tasks as a crash would. [`Worker::stop`] commits their offsets first.
pub struct Worker {
    pub(crate) herder: Arc<Herder>,
    admin_url: Option<String>,
    background: Vec<Background>,
    /// Dropping the sender makes the member leave its group.
    membership: Option<(Background, oneshot::Sender<()>)>,
}

/// The work that a connector's tasks have done on one worker.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Progress {
    /// The connector's name.
    pub connector: String,
    /// Records written to topics, or accepted by the sink.
    pub records: usize,
    /// Bad records that were skipped.
    pub skipped: usize,
    /// Whether the connector or one of its tasks is failed now.
    pub is_failed: bool,
}

impl Worker {
    /// Starts a worker that shares the connectors of its `group.id` with others. Returns once it has joined
    /// the group.
    pub async fn distributed(settings: Settings, plugins: Plugins) -> Result<Self, Error> {
        Box::pin(Self::start(
            WorkerSettings::new(&settings, false, &plugins)?,
            plugins,
        ))
        .await?
        .join_group()
        .await
    }

    pub(crate) async fn join_group(mut self) -> Result<Self, Error> {
        let mut membership = Membership::new(Arc::clone(&self.herder))?;
        let (leave, left) = oneshot::channel();
        let (refuse, refused) = oneshot::channel();
        let member = Background::spawn(Box::pin(async move {
            tokio::select! {
                error = membership.run() => drop(refuse.send(error)),
                _ = left => membership.leave().await,
            }
        }));
        self.membership = Some((member, leave));

        let mut role = self.herder.role.subscribe();
        tokio::select! {
            Ok(error) = refused => Err(error),
            _ = role.wait_for(|role| role.rebalances > 0) => Ok(self),
        }
    }

    /// Starts a worker that keeps connectors in memory, and source offsets in `offset.storage.file.filename`.
    pub async fn standalone(settings: Settings, plugins: Plugins) -> Result<Self, Error> {
        Box::pin(Self::start(
            WorkerSettings::new(&settings, true, &plugins)?,
            plugins,
        ))
        .await
    }

    async fn start(settings: WorkerSettings, plugins: Plugins) -> Result<Self, Error> {
        runner::check_worker_converters(&plugins, &settings.config)?;
        let listeners = Listeners::bind(&settings.config).await?;
        let mut worker =
            Self::over(Herder::open(settings, plugins, listeners.address(), runner::start).await?);
        worker.admin_url = listeners.admin_url();
        worker.background.extend(listeners.serve(&worker.herder)?);
        Ok(worker)
    }

    /// Returns a worker without listeners that is not yet in a group.
    pub(crate) fn over(herder: Arc<Herder>) -> Self {
        let own = Arc::clone(&herder);
        let background = vec![Background::spawn(Box::pin(async move {
            tokio::join!(own.follow_changes(), own.keep_house());
        }))];
        Self {
            herder,
            admin_url: None,
            background,
            membership: None,
        }
    }

    /// Returns the advertised URL of the REST API.
    pub fn url(&self) -> &str {
        self.herder.url.trim_end_matches('/')
    }

    /// Returns the URL that serves `/admin`; `None` if `admin.listeners` is empty.
    pub fn admin_url(&self) -> Option<&str> {
        self.admin_url.as_deref()
    }

    /// Has `set_filter` called with directives in the syntax of `RUST_LOG` when `/admin/loggers` changes a
    /// level.
    pub fn on_log_levels(&self, set_filter: impl Fn(&str) + Send + 'static) {
        self.herder.loggers.lock().set_filter = Some(Box::new(set_filter));
    }

    /// Creates a connector, or replaces its settings.
    pub async fn put_connector(&self, name: &str, mut settings: Settings) -> Result<(), Error> {
        settings.insert("name".to_owned(), name.to_owned());
        let submitted = validation::submit(settings);
        match Box::pin(self.herder.put_connector(name, &submitted, None, true)).await {
            Err(Refusal::Forward(Some(leader))) => {
                let body = serde_json::json!(submitted);
                self.herder
                    .call(
                        &leader,
                        reqwest::Method::PUT,
                        &["connectors", name, "config"],
                        "",
                        Some(body),
                    )
                    .await
            }
            stored => Ok(stored.map(drop)?),
        }
    }

    /// Creates connectors on a standalone worker or on the leader. None is created unless the settings of all
    /// are valid.
    pub async fn create_connectors(&self, connectors: &[NewConnector]) -> Result<(), Error> {
        for is_trial in [true, false] {
            for NewConnector {
                name,
                settings,
                initial_state,
            } in connectors
            {
                let submitted = validation::submit(settings.clone());
                let outcome = if is_trial {
                    self.herder.accept(&submitted, |_| ()).await.map(drop)
                } else {
                    self.herder
                        .put_connector(name, &submitted, *initial_state, false)
                        .await
                        .map(drop)
                };
                outcome.map_err(|refusal| {
                    Error::new(format!("Cannot create connector {name}")).caused_by(refusal)
                })?;
            }
        }
        Ok(())
    }

    /// Returns the progress of each connector that runs here.
    pub fn progress(&self) -> Vec<Progress> {
        let mut all: Vec<Progress> = Vec::new();
        for (job, counters) in self.herder.metrics.jobs() {
            let mut sum = all
                .pop_if(|last| last.connector == job.connector)
                .unwrap_or_default();
            sum.records += counters.get(Counter::Written) + counters.get(Counter::Sent);
            sum.skipped += counters.get(Counter::Skipped);
            sum.is_failed |= self
                .herder
                .statuses
                .state()
                .jobs
                .get(&job)
                .is_some_and(|status| status.state == JobState::Failed);
            all.push(Progress {
                connector: job.connector,
                ..sum
            });
        }
        all
    }

    /// Stops all tasks, commits their offsets, and leaves the group.
    pub async fn stop(mut self) {
        self.background.clear();
        self.herder.close().await;
        let _ = timeout(
            self.herder.settings.flush_timeout,
            self.herder.statuses.flush(),
        )
        .await;
        if let Some((member, leave)) = self.membership.take() {
            drop(leave);
            member.join().await;
        }
    }
}

impl Drop for Worker {
    fn drop(&mut self) {
        self.herder.cancel();
    }
}
