//! A machine that a node runs on: a disk that outlives processes, a clock, and a place in the network.

use std::collections::{BTreeMap, BTreeSet};
use std::future::Future;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::AtomicU64;
use std::time::Duration;

use klamm_broker::environment::Environment;
use klamm_broker::{Bounds, FormatOptions, InitialControllers};
use klamm_config::load::{LoadedConfig, Options, load};
use klamm_layout::names::FolderKind;
use klamm_layout::store::RemoteStore;
use klamm_log::disk::Disk;
use klamm_log::disk::simulated::{self, SimulatedDisk};
use klamm_log::{Finding, Log, LogOpening, OpenFiles, StorageError};
use klamm_node::{Launch, Node};
use parking_lot::Mutex;
use tokio::time::Instant;

use crate::clock::WallClock;
use crate::disk::ProcessDisk;
use crate::network::{Host, NameServer, Net, Party};
use crate::overload::Overload;
use crate::plants::Plants;
use crate::process::{DISK_DELAY_MS_MAX, OneThread, Process};
use crate::random::Dice;
use crate::shape::{LOG_DIRS, Shape, broker_address, name};
use crate::sickness::{CAPACITY_BYTES, Health};
use crate::trace::Trace;
use crate::workload::Workload;

/// How long a start, or a stop, may take.
const PATIENCE: Duration = Duration::from_secs(120);

/// The machine.
pub(crate) struct Machine {
    /// Its number, from 0.
    pub(crate) node: usize,
    /// Its disk.
    pub(crate) disk: SimulatedDisk,
    /// How long its disk may take, in milliseconds.
    pub(crate) disk_delay_ms_max: Arc<AtomicU64>,
    /// The network.
    pub(crate) net: Net,
    /// Its clock.
    pub(crate) clock: WallClock,
    /// Where everything is noted.
    pub(crate) trace: Trace,
    /// The planted bug.
    pub(crate) plants: Plants,
    /// For the node's own random numbers.
    pub(crate) dice: Dice,
    /// Decides which task comes next.
    pub(crate) schedule: Dice,
    /// The node's settings, `name=value`.
    pub(crate) settings: Vec<String>,
    /// Where it listens, if the settings do not say; nor where its data is, then.
    pub(crate) listen: Option<String>,
    /// The remote store, if the node has tiered storage.
    pub(crate) store: Option<Arc<dyn RemoteStore>>,
    /// Whether the node treats its few partitions as many: it parks them, closes their files and summarizes them.
    pub(crate) is_crowded: bool,
    /// Whether some of its files have been damaged on purpose.
    pub(crate) is_damaged: bool,
    /// Whether it has ever lost its power.
    pub(crate) has_lost_power: bool,
    /// The partitions of which it has ever set damaged bytes aside.
    pub(crate) repaired: Arc<Mutex<BTreeSet<String>>>,
    /// The broker's bounds.
    pub(crate) bounds: Bounds,
    /// The limit of descriptors that its sockets and files share; `None` if sockets take none.
    pub(crate) descriptors_max: Option<u64>,
    /// `None` if its look-ups never go wrong.
    pub(crate) name_server: Option<NameServer>,
    /// Whether it is sick.
    pub(crate) health: Health,
    /// Whether its work takes time.
    pub(crate) overload: Overload,
    /// The running process, or the last one.
    pub(crate) process: Arc<Process>,
}

impl Machine {
    /// Begins a process; returns what comes to the node in it, or why it does not start.
    pub(crate) fn start(&mut self) -> impl Future<Output = Result<Node, String>> + use<> {
        self.plants.before_start(&self.disk);
        let process = Process::begin(self.schedule.clone());
        self.process = process.clone();
        let (loaded, environment, store) = (self.loaded(), self.environment(), self.store.clone());
        let (network, trace) = (environment.network.clone(), self.trace.clone());
        async move {
            let loaded = loaded?;
            // One more task would change the order of all others, and with it the meaning of each seed.
            let balances = loaded.broker.klamm_balance_enable && loaded.node.roles.broker;
            let launch = Launch::new(loaded, environment).with_store(store);
            let node = wait(&process, move || launch.start()).await?;
            if balances {
                let balancer = crate::balancer::beside(node.server(), network, trace);
                process.spawn(Box::new(move || Box::pin(balancer.run())));
            }
            Ok(node)
        }
    }

    /// Formats the data folder for a cluster.
    ///
    /// # Errors
    /// Why that is not possible.
    pub(crate) fn format(&self, controllers: InitialControllers) -> Result<(), String> {
        self.format_as("simulated-cluster-0001", controllers)
    }

    /// The same for one of several clusters.
    pub(crate) fn format_as(
        &self,
        cluster_id: &str,
        controllers: InitialControllers,
    ) -> Result<(), String> {
        let options = FormatOptions {
            cluster_id: cluster_id.to_owned(),
            controllers,
            release_version: None,
            features: BTreeMap::new(),
            ignore_formatted: true,
        };
        let formatted = klamm_broker::format(&self.environment(), &self.loaded()?.node, &options);
        formatted.map(drop).map_err(|error| error.to_string())
    }

    /// Replaces the second log directory by an empty, formatted one. The node must be down.
    pub(crate) fn replace_second_disk(&mut self) -> Result<(), String> {
        let erased = self.disk.erase(Path::new(LOG_DIRS[1]));
        erased.map_err(|error| error.to_string())?;
        // A dead process cannot use the disk.
        self.process = Arc::default();
        self.format(InitialControllers::Configured)
    }

    /// Stops a node in order; returns what comes to that.
    pub(crate) fn stop(&self, node: Node) -> impl Future<Output = Result<(), String>> + use<> {
        let process = self.process.clone();
        async move { wait(&process, move || node.stop()).await }
    }

    fn loaded(&self) -> Result<LoadedConfig, String> {
        let options = Options {
            file: None,
            set: self.settings.clone(),
            data: self.listen.is_some().then(|| PathBuf::from(LOG_DIRS[0])),
            listen: self.listen.clone(),
        };
        load(&options).map_err(|error| error.to_string())
    }

    /// The world as the current process sees it.
    fn environment(&self) -> Environment {
        let process = self.process.clone();
        let party = Party::Node(self.node);
        let disk_delay_ms_max = self.disk_delay_ms_max.clone();
        Environment {
            network: Arc::new(Host {
                net: self.net.clone(),
                name: name(party),
                party,
                process: Some(process.clone()),
                descriptors: self.descriptors_max.map(|_| self.disk.clone()),
                resolver: self.name_server.as_ref().map(NameServer::resolver),
            }),
            disk: Arc::new(self.view()),
            clock: Arc::new(self.clock.clone()),
            random: Arc::new(self.dice.clone()),
            executors: Arc::new(OneThread {
                process,
                dice: self.dice.clone(),
                disk_delay_ms_max,
                bounds: self.bounds,
                load_change_ms: *self.dice.pick(&[100, 5000, 5000, u64::MAX]),
                started: Instant::now(),
                sockets_take_descriptors: self.descriptors_max.is_some(),
                health: self.health.clone(),
                overload: self.overload.clone(),
            }),
            log_level: Arc::default(),
        }
    }

    fn view(&self) -> ProcessDisk {
        let (process, plants) = (self.process.clone(), self.plants.clone());
        ProcessDisk {
            disk: self.disk.clone(),
            process,
            trace: self.trace.clone(),
            plants,
            node: self.node,
            journals: Arc::default(),
            forgery: Arc::default(),
            repaired: self.repaired.clone(),
            is_crowded: self.is_crowded && self.descriptors_max.is_none(),
            must_have_descriptors: self.descriptors_max.is_some(),
            health: self.health.clone(),
        }
    }

    /// Where a partition's replica is on this machine, if it has one.
    pub(crate) fn replica_dir(&self, folder: &str) -> Option<PathBuf> {
        let dirs = LOG_DIRS.iter().map(|dir| Path::new(dir).join(folder));
        dirs.into_iter().find(|dir| self.disk.metadata(dir).is_ok())
    }

    /// Looks at every partition's folder as the log's own verifier does. The node must be stopped.
    pub(crate) fn verify(&self) {
        LOG_DIRS
            .iter()
            .for_each(|dir| self.verify_in(Path::new(dir)));
    }

    fn verify_in(&self, dir: &Path) {
        let folders = self.disk.list(dir).unwrap_or_default();
        // Nothing repairs a folder in the trash.
        let is_in_use = |kind| matches!(kind, FolderKind::Current | FolderKind::Future);
        let is_partition = |name: &str| {
            klamm_layout::names::parse_folder_name(name)
                .is_some_and(|(_, kind)| !self.is_damaged || is_in_use(kind))
        };
        for folder in folders
            .iter()
            .filter(|entry| entry.is_dir && is_partition(&entry.name))
        {
            let place = format!("folder {} of node {}", folder.name, self.node);
            match self.findings_in(dir, &folder.name) {
                Ok(findings) => findings
                    .iter()
                    .for_each(|it| self.trace.violation(format_args!("{place}: {it}"))),
                Err(error) => self.trace.violation(format_args!("{place}: {error}")),
            }
        }
    }

    /// Verifies a folder. A deletion does not flush and a start does not open the trash, so a power loss may leave torn
    /// files in a `-delete` folder. Such a folder must be sound after the recovery of an undelete.
    fn findings_in(&self, dir: &Path, name: &str) -> Result<Vec<Finding>, StorageError> {
        let folder = dir.join(name);
        let findings = klamm_log::verify(&self.disk, &folder)?;
        let is_deleted = matches!(
            klamm_layout::names::parse_folder_name(name),
            Some((_, FolderKind::Deleted))
        );
        let may_be_torn = is_deleted && self.has_lost_power;
        if findings.is_empty() || !may_be_torn {
            return Ok(findings);
        }

        // An undelete opens a folder like this if the power loss has also taken its stored offsets.
        let opening = LogOpening {
            dir: folder.clone(),
            config: Arc::default(),
            log_start_offset: 0,
            recovery_point: 0,
            high_watermark: 0,
            compacted_to: 0,
            last_writer: klamm_log::LastWriter::ThisRelease,
            was_clean: false,
            is_contiguous: false,
            now_ms: 0,
        };
        let files = OpenFiles::new(/* limit */ 8);
        let (log, _) = Log::open(Arc::new(self.disk.clone()), files, opening)?;
        log.flush(log.log_end_offset())?;
        klamm_log::verify(&self.disk, &folder)
    }
}

/// Waits for what a process is asked to do, as long as it lives and is not too slow.
async fn wait<T, E, F>(
    process: &Arc<Process>,
    task: impl FnOnce() -> F + Send + 'static,
) -> Result<T, String>
where
    T: Send + 'static,
    E: std::fmt::Display + Send + 'static,
    F: Future<Output = Result<T, E>> + 'static,
{
    tokio::select! {
        biased;
        () = process.dead() => Err("the machine went down".to_owned()),
        done = tokio::time::timeout(PATIENCE, process.run(task)) => match done {
            Ok(Some(result)) => result.map_err(|error| error.to_string()),
            Ok(None) => Err("its task ended without an outcome".to_owned()),
            Err(_) => Err("it takes too long".to_owned()),
        },
    }
}

pub(crate) fn machine(seed: u64, node: usize, workload: &Workload, plants: &Plants) -> Machine {
    let Workload {
        layout,
        net,
        trace,
        store,
        ..
    } = workload;
    let dice = Dice::new(seed, &format!("machine {node}"));
    let mut settings = layout.settings(node, layout.is_durable && !plants.ignores_flushing());
    settings.extend(workload.upkeep_settings());
    settings.extend(plants.settings());
    settings.extend(
        crate::balancer::SETTINGS
            .iter()
            .filter(|_| workload.is_balanced())
            .map(|it| (*it).to_owned()),
    );
    settings.extend(store.iter().flat_map(|_| workload.tier_settings()));
    settings.extend(workload.rack_settings(node));
    let is_crowded = Dice::new(seed, "crowded").percent(33);
    let options = simulated::Options {
        seed: dice.next(),
        capacity_bytes: CAPACITY_BYTES,
        ..Default::default()
    };
    Machine {
        node,
        disk: SimulatedDisk::new(options),
        disk_delay_ms_max: Arc::new(AtomicU64::new(DISK_DELAY_MS_MAX)),
        net: net.clone(),
        clock: WallClock::new(dice.below(400) as i64 - 200),
        trace: trace.clone(),
        plants: plants.clone(),
        schedule: Dice::new(seed, &format!("schedule {node}")),
        settings,
        listen: (layout.shape == Shape::One).then(|| broker_address(node)),
        store: store.as_ref().map(|store| plants.store_of(node, store)),
        is_crowded,
        is_damaged: false,
        has_lost_power: false,
        repaired: Arc::default(),
        bounds: crate::settings::bounds(seed, false, is_crowded),
        descriptors_max: None,
        name_server: None,
        health: Health::default(),
        overload: Overload::new(Dice::new(seed, &format!("overload {node}"))),
        process: Arc::default(),
        dice,
    }
}
