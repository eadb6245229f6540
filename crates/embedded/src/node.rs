//! One node on threads of its own. The caller blocks on plain channels, so it may or may not be inside a
//! runtime.

use std::path::Path;
use std::sync::{Arc, mpsc};
use std::time::{Duration, Instant};
use std::{fmt, io};

use klamm_broker::environment::{Environment, SystemClock, SystemRandom, TaskThread};
use klamm_broker::{FormatOptions, InitialControllers, LogLevel, Observer, Server, WorkerThreads};
use klamm_config::load::{LoadedConfig, Options, load};
use klamm_node::Launch;
use tokio::net::TcpSocket;
use tokio::sync::oneshot;
use tracing::level_filters::LevelFilter;

use crate::Error;

/// How long a start or a stop may take, on a very busy machine.
const PATIENCE: Duration = Duration::from_secs(120);

/// A port that stays ours while its node is down. A socket that is bound and does not listen keeps the system
/// from giving the port to a parallel test, and still lets the node listen on it.
pub(crate) struct Port {
    pub(crate) number: u16,
    _reservation: TcpSocket,
}

impl Port {
    pub(crate) fn reserve() -> io::Result<Self> {
        let socket = TcpSocket::new_v4()?;
        socket.set_reuseaddr(true)?;
        socket.bind(([127, 0, 0, 1], 0).into())?;
        Ok(Self {
            number: socket.local_addr()?.port(),
            _reservation: socket,
        })
    }
}

impl fmt::Display for Port {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "127.0.0.1:{}", self.number)
    }
}

pub(crate) struct Node {
    running: Option<RunningNode>,
    pub(crate) id: i32,
    pub(crate) client_port: Port,
    _controller_port: Port,
    cluster_id: String,
    options: Options,
    pub(crate) when_serving: Option<WhenServing>,
}

/// A step of each start of a node.
type WhenServing = Arc<dyn Fn(&Server) + Send + Sync>;

struct RunningNode {
    /// Declared first, so that a drop ends the node before `stop` asks it for an orderly stop.
    _threads: Threads,
    stop: oneshot::Sender<()>,
    reports: mpsc::Receiver<Report>,
    observer: Option<Observer>,
}

/// A node reports an observer when it has started, and `None` when it has stopped.
type Report = Result<Option<Observer>, String>;

struct Threads(Arc<WorkerThreads>);

impl Drop for Threads {
    fn drop(&mut self) {
        self.0.stop();
    }
}

impl Node {
    pub(crate) fn new(
        id: i32,
        cluster_id: &str,
        controller_port: Port,
        folder: &Path,
        settings: &[String],
    ) -> io::Result<Self> {
        let client_port = Port::reserve()?;
        let own = [
            format!("node.id={id}"),
            format!("listeners=PLAINTEXT://{client_port},CONTROLLER://{controller_port}"),
            "process.roles=broker,controller".to_owned(),
            "controller.listener.names=CONTROLLER".to_owned(),
        ];
        let options = Options {
            set: [&own, settings].concat(),
            data: Some(folder.join(id.to_string())),
            ..Options::default()
        };
        Ok(Self {
            running: None,
            id,
            client_port,
            _controller_port: controller_port,
            cluster_id: cluster_id.to_owned(),
            options,
            when_serving: None,
        })
    }

    pub(crate) fn is_launched(&self) -> bool {
        self.running.is_some()
    }

    /// Begins to start, unless the node is running.
    pub(crate) fn launch(&mut self) -> Result<(), Error> {
        if self.running.is_some() {
            return Ok(());
        }

        let loaded = load(&self.options).map_err(|error| Error::Settings(error.to_string()))?;
        for warning in &loaded.warnings {
            tracing::warn!("{warning}");
        }

        let threads = WorkerThreads::start(loaded.node.worker_threads, loaded.node.log_dirs.len())?;
        let threads = Threads(Arc::new(threads));
        let environment = environment(&threads);
        // As with `kafka-storage format`, the folder gets the default release and features, and the voters come
        // from the settings. A node that starts again keeps its folder as it is.
        let format = FormatOptions {
            cluster_id: self.cluster_id.clone(),
            controllers: InitialControllers::Configured,
            release_version: None,
            features: Default::default(),
            ignore_formatted: true,
        };
        klamm_broker::format(&environment, &loaded.node, &format)
            .map_err(|error| failure(self.id, error))?;

        let (stop, stopped) = oneshot::channel();
        let (report, reports) = mpsc::channel();
        let mut launch = with_services(loaded, environment.clone())?;
        if let Some(step) = self.when_serving.clone() {
            launch = launch.when_serving(move |server| step(server));
        }
        // The node runs on its own threads. The send fails only if `RunningNode` was dropped, and then nobody waits.
        environment.spawn(TaskThread::Control, move || async move {
            let _ = report.send(serve(launch, &report, stopped).await);
        });
        self.running = Some(RunningNode {
            _threads: threads,
            stop,
            reports,
            // `wait_for_brokers` takes the observer from the first report.
            observer: None,
        });
        Ok(())
    }

    /// Waits until the node has started and knows `count` unfenced brokers.
    pub(crate) fn wait_for_brokers(&mut self, count: usize) -> Result<(), Error> {
        let Some(RunningNode {
            observer, reports, ..
        }) = &mut self.running
        else {
            return Ok(());
        };
        if observer.is_none() {
            *observer = next_report(self.id, reports)?;
        }

        let deadline = Instant::now() + PATIENCE;
        while observer
            .as_ref()
            .is_some_and(|observer| unfenced_brokers(observer) < count)
        {
            if Instant::now() > deadline {
                return Err(failure(
                    self.id,
                    "timed out waiting for all other brokers to become active",
                ));
            }
            std::thread::sleep(Duration::from_millis(1));
        }
        Ok(())
    }

    pub(crate) fn stop(&mut self) -> Result<(), Error> {
        let Some(running) = self.running.take() else {
            return Ok(());
        };
        // A node that has ended already has left its reason in the reports.
        let _ = running.stop.send(());
        // The report of its start is still there if nobody has waited for that.
        while next_report(self.id, &running.reports)?.is_some() {}
        Ok(())
    }
}

#[cfg(feature = "services")]
fn with_services(loaded: LoadedConfig, environment: Environment) -> Result<Launch, Error> {
    Launch::new(loaded, environment)
        .with_services()
        .map_err(|error| Error::Settings(error.to_string()))
}

/// Names the settings that have no effect in this build. They were never refused, so they stop no start.
#[cfg(not(feature = "services"))]
fn with_services(loaded: LoadedConfig, environment: Environment) -> Result<Launch, Error> {
    const OF_SERVICES: [&str; 6] = [
        "confluent.schema.registry.url",
        "klamm.balance.enable",
        "klamm.console.listener",
        "klamm.registry.listener",
        "klamm.rest.listener",
        "remote.log.storage.system.enable",
    ];
    for name in OF_SERVICES
        .into_iter()
        .filter(|name| loaded.layers.file().contains_key(*name))
    {
        tracing::warn!("{name} has no effect without the feature `services` of klamm-embedded");
    }
    Ok(Launch::new(loaded, environment))
}

async fn serve(
    launch: Launch,
    report: &mpsc::Sender<Report>,
    mut stop: oneshot::Receiver<()>,
) -> Report {
    // A start waits for a majority of the nodes, which may never come.
    let node = tokio::select! {
        started = launch.start() => started.map_err(|error| error.to_string())?,
        _ = &mut stop => return Ok(None),
    };
    let _ = report.send(Ok(Some(node.server().observer())));
    let _ = stop.await;
    node.stop()
        .await
        .map(|()| None)
        .map_err(|error| error.to_string())
}

fn environment(threads: &Threads) -> Environment {
    Environment {
        network: Arc::new(klamm_net::TcpNetwork),
        disk: Arc::new(klamm_node::ScratchDisk),
        clock: Arc::new(SystemClock),
        random: Arc::new(SystemRandom),
        executors: threads.0.clone(),
        // The test's own subscriber decides what is logged.
        log_level: Arc::new(LogLevel::new(LevelFilter::current(), drop)),
    }
}

fn unfenced_brokers(observer: &Observer) -> usize {
    observer.image().map_or(0, |image| {
        image
            .cluster
            .brokers()
            .filter(|broker| !broker.fenced)
            .count()
    })
}

fn next_report(id: i32, reports: &mpsc::Receiver<Report>) -> Result<Option<Observer>, Error> {
    let report = reports
        .recv_timeout(PATIENCE)
        .unwrap_or(Err("it does not respond".to_owned()));
    report.map_err(|problem| failure(id, problem))
}

fn failure(id: i32, problem: impl ToString) -> Error {
    Error::Node {
        id,
        problem: problem.to_string(),
    }
}
