//! A node with its disk and its settings, which outlive its runs.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::sync::{Arc, mpsc};

use klamm_broker::environment::{
    Clock, Environment, Random, SystemClock, SystemRandom, TaskThread,
};
use klamm_broker::{
    FormatError, FormatOptions, FormattedDirectory, InitialControllers, Recovery, RecoveryError,
    StartError, WorkerThreads,
};
use klamm_config::Listener;
use klamm_config::load::{LoadedConfig, Options, load};
use klamm_layout::store::RemoteStore;
use klamm_log::disk::RealDisk;
use klamm_log::disk::simulated::{Crash, SimulatedDisk};
use klamm_net::{Network, TcpNetwork};
use tempfile::TempDir;

use super::run::{Run, Threads};
use crate::isolation::ANY_DISK;

/// The listener for clients.
pub const PLAINTEXT: &str = "PLAINTEXT";
/// The controller's listener.
pub const CONTROLLER: &str = "CONTROLLER";

const ON_LOOPBACK: &str = "listeners=PLAINTEXT://127.0.0.1:0,CONTROLLER://127.0.0.1:0";

/// A node, running or not. Dropping it kills it.
///
/// Unless its settings say otherwise, it is its own cluster and listens on free ports of loopback.
/// A change of the public fields counts from the next start.
pub struct Node {
    /// Lines of `name=value`, of which the last for a name counts.
    pub settings: Vec<String>,
    /// Its sockets.
    pub network: Arc<dyn Network>,
    /// Its clocks.
    pub clock: Arc<dyn Clock>,
    /// Its source of random numbers.
    pub random: Arc<dyn Random>,
    /// The store for tiered topics.
    pub store: Option<Arc<dyn RemoteStore>>,
    /// How many threads serve connections. With one, connections are served in their order.
    pub workers: usize,
    /// The bytes from which it derives its memory budget. `None` for the process's limit.
    pub memory_limit: Option<u64>,
    /// `None` for the machine's own disk.
    disk: Option<SimulatedDisk>,
    temporary_folder: Option<TempDir>,
    run: Option<Run>,
    /// The listeners as the settings of the last start named them.
    listeners: Vec<Listener>,
    is_failure_expected: bool,
}

/// Returns the options that format a node with the features of the latest release.
pub fn format_options(cluster_id: &str, controllers: InitialControllers) -> FormatOptions {
    FormatOptions {
        cluster_id: cluster_id.to_owned(),
        controllers,
        release_version: None,
        features: BTreeMap::new(),
        ignore_formatted: false,
    }
}

impl Node {
    /// Returns a stopped node on a simulated disk, whose directories the settings name.
    pub fn on_disk(disk: &SimulatedDisk, settings: &[&str]) -> Self {
        // Without optimisation, the simulated disk needs a fifth of a second to fill the usual reserve of 16 MiB. On a
        // busy machine that lasts until the node takes its disk for silent, and a controller resigns.
        let small_reserve = "klamm.metadata.reserve.bytes=262144";
        Self::new(Some(disk.clone()))
            .with(&[small_reserve])
            .with(settings)
    }

    /// Returns a stopped node in a real folder.
    pub fn in_folder(folder: &Path, settings: &[&str]) -> Self {
        let log_dirs = format!("log.dirs={}", folder.display());
        Self::new(None)
            .with(&[&log_dirs])
            .with(&ANY_DISK)
            .with(settings)
    }

    /// Returns a stopped node in a real folder that is removed with it.
    pub fn in_temporary_folder(settings: &[&str]) -> Self {
        let folder = TempDir::new().unwrap();
        let mut node = Self::in_folder(folder.path(), settings);
        node.temporary_folder = Some(folder);
        node
    }

    fn new(disk: Option<SimulatedDisk>) -> Self {
        klamm_system::descriptors::admit_test();
        Self {
            settings: vec![ON_LOOPBACK.to_owned()],
            network: Arc::new(TcpNetwork),
            clock: Arc::new(SystemClock),
            random: Arc::new(SystemRandom),
            store: None,
            workers: 1,
            memory_limit: None,
            disk,
            temporary_folder: None,
            run: None,
            listeners: Vec::new(),
            is_failure_expected: false,
        }
    }

    fn with(mut self, settings: &[&str]) -> Self {
        self.set(settings);
        self
    }

    /// Adds settings for the next start.
    pub fn set(&mut self, settings: &[&str]) {
        self.settings
            .extend(settings.iter().map(ToString::to_string));
    }

    /// Returns its simulated disk.
    pub fn disk(&self) -> &SimulatedDisk {
        self.disk.as_ref().expect("the node is on a simulated disk")
    }

    /// Formats its directories.
    pub fn format(&self, options: &FormatOptions) -> Result<Vec<FormattedDirectory>, FormatError> {
        let (environment, _threads) = self.environment();
        klamm_broker::format(&environment, &self.load().node, options)
    }

    /// Plans the recovery of the quorum on it, from folders on its own disk. With `execute`, it carries that out.
    pub fn recover_quorum(
        &self,
        from: &[PathBuf],
        execute: bool,
    ) -> Result<Recovery, RecoveryError> {
        let (environment, _threads) = self.environment();
        klamm_broker::recover_quorum(&environment, &self.load().node, from, execute)
    }

    /// Starts it, and returns it when it is ready.
    #[track_caller]
    pub fn started(mut self) -> Self {
        self.start();
        self
    }

    /// Starts it, and waits until it is ready.
    #[track_caller]
    pub fn start(&mut self) {
        self.begin();
        self.ready();
    }

    /// Starts it without waiting.
    pub fn begin(&mut self) {
        assert!(!self.is_up(), "the node runs already");
        let loaded = self.load();
        self.listeners = loaded.node.broker_listeners.clone();
        self.listeners
            .extend_from_slice(&loaded.node.controller_listeners);

        let (environment, threads) = self.environment();
        self.run = Some(Run::begin(loaded, environment, threads, self.store.clone()));
        self.is_failure_expected = false;
    }

    /// Waits for the end of a start that has begun.
    #[track_caller]
    pub fn end_of_start(&self) -> Result<(), Arc<StartError>> {
        let start = self
            .run()
            .until("the start has ended", |history| history.start.clone());
        start.map(drop)
    }

    /// Waits until a node that has begun to start is ready.
    #[track_caller]
    pub fn ready(&self) {
        if let Err(error) = self.end_of_start() {
            panic!("the node does not start: {error}");
        }
    }

    /// Waits until a node that has begun to start gives up, and returns why.
    #[track_caller]
    pub fn refusal(&self) -> String {
        let refused = self.end_of_start().expect_err("the start is refused");
        refused.to_string()
    }

    /// Whether a node that has begun to start is ready by now. Panics if it has given up.
    #[track_caller]
    pub fn is_ready(&self) -> bool {
        let has_start_ended = self.run().history().start.is_some();
        if has_start_ended {
            self.ready();
        }
        has_start_ended
    }

    /// Whether it was started, and not stopped or killed since.
    pub fn is_up(&self) -> bool {
        self.run.is_some()
    }

    /// Waits until it cannot go on, and returns why. It still has to be stopped or killed.
    #[track_caller]
    pub fn expect_failure(&mut self) -> String {
        self.is_failure_expected = true;
        self.run()
            .until("the node has failed", |history| history.failure.clone())
    }

    /// Panics if a running node has given up its start, or has failed unexpectedly.
    #[track_caller]
    pub fn assert_no_failure(&self) {
        if self.is_ready() && !self.is_failure_expected {
            let failure = self.run().history().failure.clone();
            assert_eq!(failure, None, "the node has failed");
        }
    }

    /// Stops it in order. Panics if it has failed unexpectedly, or cannot close its logs.
    #[track_caller]
    pub fn stop(&mut self) {
        self.ready();
        self.run.as_mut().expect("the node runs").stop();
        self.assert_no_failure();
        self.kill();
    }

    /// Ends it in the middle of whatever it does. Its handles and locks on a simulated disk end too.
    #[track_caller]
    pub fn kill(&mut self) {
        drop(self.run.take().expect("the node runs"));
        if let Some(disk) = &self.disk {
            disk.restart(Crash::Process);
        }
    }

    /// Blocks one of its threads until the sender is dropped, which must happen before the node ends.
    pub fn block(&self, thread: TaskThread) -> mpsc::Sender<()> {
        self.run().block(thread)
    }

    /// Returns the address that a listener of a ready node is bound to.
    #[track_caller]
    pub fn address(&self, listener: &str) -> SocketAddr {
        let start = self.run().history().start.clone();
        let addresses = start.and_then(Result::ok).expect("the node is ready");
        let found = addresses.into_iter().find(|(name, _)| name == listener);
        let (_, address) = found.expect("the node has this listener");
        address
    }

    /// Returns the port that the settings of the last start gave a listener.
    pub(super) fn configured_port(&self, listener: &str) -> Option<u16> {
        let found = self.listeners.iter().find(|known| known.name == listener);
        found.map(|known| known.port)
    }

    #[track_caller]
    fn run(&self) -> &Run {
        self.run.as_ref().expect("the node runs")
    }

    fn load(&self) -> LoadedConfig {
        let options = Options {
            set: self.settings.clone(),
            ..Options::default()
        };
        load(&options).expect("the settings are valid")
    }

    fn environment(&self) -> (Environment, Threads) {
        let threads = WorkerThreads::start(self.workers, 1).unwrap();
        let threads = Arc::new(threads.with_memory_limit(self.memory_limit));
        let environment = Environment {
            network: self.network.clone(),
            disk: match &self.disk {
                Some(simulated) => Arc::new(simulated.clone()),
                None => Arc::new(RealDisk),
            },
            clock: self.clock.clone(),
            random: self.random.clone(),
            executors: threads.clone(),
            log_level: Arc::default(),
        };
        (environment, Threads(threads))
    }
}

impl Drop for Node {
    fn drop(&mut self) {
        if self.is_up() {
            self.kill();
        }
    }
}
