//! A node's own condition: whether its disks and its network let it serve.
//!
//! The watch (`server/watch`) finds it out, writes it here, and reports it to the controller, which decides. No lock of
//! this module is held across a disk operation, so a stuck thread never holds one.

pub(crate) mod device;
pub(crate) mod hand_over;
pub(crate) mod reserve;
pub(crate) mod room;
pub(crate) mod speed;

use std::collections::BTreeMap;
use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicI64, Ordering::Relaxed};

use klamm_controller::Health;
use klamm_log::disk::Space;
use klamm_protocol::Uuid;
use parking_lot::Mutex;
use tokio::sync::{Notify, watch};

use self::hand_over::HandOver;

/// The state of a log directory's disk, the worst last.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum DiskState {
    #[default]
    Well,
    Slow,
    /// Worse than slow, because it rejects producers' writes.
    NearlyFull,
    Full,
    Silent,
}

impl DiskState {
    pub(crate) const ALL: [Self; 5] = [
        Self::Well,
        Self::NearlyFull,
        Self::Slow,
        Self::Full,
        Self::Silent,
    ];

    pub(crate) fn name(self) -> &'static str {
        match self {
            Self::Well => "well",
            Self::NearlyFull => "nearly-full",
            Self::Slow => "slow",
            Self::Full => "full",
            Self::Silent => "silent",
        }
    }
}

/// A directory, as the watch last saw it.
#[derive(Debug, Clone, Default)]
pub(crate) struct DiskReport {
    pub(crate) path: PathBuf,
    pub(crate) state: DiskState,
    /// A sentence on what is wrong; empty if it is well.
    pub(crate) trouble: String,
    pub(crate) space: Option<Space>,
    /// The room that was lost, and in how many milliseconds.
    pub(crate) growth: (i64, i64),
}

/// A worker has stopped serving its connections, and no slow disk explains that.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum WorkerHang {
    /// The disks respond, so a restart helps.
    WithHealthyDisks,
    /// The node is alone, or `klamm.disk.timeout.ms` is 0. The cause may be a disk after all.
    WithUnmeasuredDisks,
}

/// The watch's verdicts on this node.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct Verdicts {
    /// The log directories that are not well.
    pub(crate) directories: Vec<(Uuid, Health)>,
    /// The speed of the metadata log's disk.
    pub(crate) metadata_disk: Health,
    /// This broker reaches the others, but they do not reach it.
    pub(crate) is_unreachable: bool,
    /// A worker hangs, and with it all of its connections.
    pub(crate) is_worker_stuck: bool,
    /// Set if that is not known to be in a disk operation.
    pub(crate) worker_hang: Option<WorkerHang>,
    /// The control thread or the quorum thread hangs in a disk operation.
    pub(crate) is_control_stuck: bool,
}

impl Verdicts {
    pub(crate) fn is_well(&self) -> bool {
        *self == Self::default()
    }

    pub(crate) fn is_stuck(&self) -> bool {
        self.is_worker_stuck || self.is_control_stuck
    }

    /// Returns a sentence about the stuck thread, if there is one.
    pub(crate) fn stuck_thread(&self) -> Option<&'static str> {
        match self.worker_hang {
            Some(_) => Some(HUNG),
            None => self.is_stuck().then_some(STUCK),
        }
    }

    /// Whether the node replays metadata late.
    pub(crate) fn is_stale(&self) -> bool {
        self.is_control_stuck || self.metadata_disk >= Health::Ailing
    }

    /// Returns the health that all replicas of this node have at best.
    pub(crate) fn node_health(&self) -> Health {
        if self.is_worker_stuck {
            Health::Failed
        } else if self.is_unreachable || self.is_stale() {
            Health::Ailing
        } else {
            self.metadata_disk
        }
    }
}

/// The condition of a node.
#[derive(Default)]
pub(crate) struct Condition {
    verdicts: watch::Sender<Verdicts>,
    disks: Mutex<Vec<DiskReport>>,
    hand_over: Arc<HandOver>,
    /// The brokers' listeners close each new connection at once.
    is_closed: AtomicBool,
    /// New connections go to the spare thread, which serves only followers.
    is_rescuing: AtomicBool,
    has_fetch: AtomicBool,
    has_knock: AtomicBool,
    /// The brokers that have ever knocked here.
    knockers: Mutex<BTreeSet<i32>>,
    /// Notified again and again while the node hears nothing from any other broker.
    pub(crate) isolation: Notify,
    is_isolated: AtomicBool,
    unreached_ms: AtomicI64,
    /// When a thread of the node was last seen not to run, on the monotonic clock. It is 0 if none ever was.
    stalled_at_ms: AtomicI64,
    /// The paths at which the creation of a partition fails for lack of room or descriptors.
    refused_partitions: Mutex<Vec<PathBuf>>,
    /// For each worker, whether it has served a connection since the watch last looked.
    worker_activity: Box<[AtomicBool]>,
    /// Whether the node would create a new cluster if it started on empty directories.
    formats_itself: AtomicBool,
    /// Why the latest fresh logins to other nodes were rejected.
    login_failures: Mutex<Vec<String>>,
    /// The services inside this node, each with its error while it fails.
    services: Mutex<BTreeMap<&'static str, Option<String>>>,
}

impl Condition {
    pub(crate) fn new(worker_count: usize) -> Self {
        Self {
            worker_activity: (0..worker_count).map(|_| AtomicBool::default()).collect(),
            ..Self::default()
        }
    }

    /// Notes that a worker is serving a connection.
    pub(crate) fn note_worker_activity(&self, worker: usize) {
        let flag = &self.worker_activity[worker % self.worker_activity.len()];
        // A store alone would move the cache line between the workers at each request.
        if !flag.load(Relaxed) {
            flag.store(true, Relaxed);
        }
    }

    /// Returns whether a worker has served a connection since the last call.
    pub(crate) fn take_worker_activity(&self, worker: usize) -> bool {
        self.worker_activity[worker].swap(false, Relaxed)
    }

    pub(crate) fn worker_hang(&self) -> Option<WorkerHang> {
        self.verdicts.borrow().worker_hang
    }

    pub(crate) fn formats_itself(&self) -> bool {
        self.formats_itself.load(Relaxed)
    }

    pub(crate) fn set_formats_itself(&self, formats_itself: bool) {
        self.formats_itself.store(formats_itself, Relaxed);
    }

    pub(crate) fn services(&self) -> BTreeMap<&'static str, Option<String>> {
        self.services.lock().clone()
    }

    pub(crate) fn set_service(&self, service: &'static str, failure: Option<String>) {
        self.services.lock().insert(service, failure);
    }

    pub(crate) fn login_failures(&self) -> Vec<String> {
        self.login_failures.lock().clone()
    }

    pub(crate) fn set_login_failures(&self, failures: Vec<String>) {
        *self.login_failures.lock() = failures;
    }

    pub(crate) fn verdicts(&self) -> watch::Receiver<Verdicts> {
        self.verdicts.subscribe()
    }

    pub(crate) fn set_verdicts(&self, verdicts: Verdicts) {
        self.verdicts.send_if_modified(|known| {
            let has_changed = *known != verdicts;
            *known = verdicts;
            has_changed
        });
    }

    pub(crate) fn disks(&self) -> Vec<DiskReport> {
        self.disks.lock().clone()
    }

    pub(crate) fn set_disks(&self, disks: Vec<DiskReport>) {
        *self.disks.lock() = disks;
    }

    /// Returns a sentence for each thing that is wrong.
    pub(crate) fn troubles(&self) -> Vec<String> {
        let disks = self
            .disks()
            .into_iter()
            .map(|disk| disk.trouble)
            .filter(|trouble| !trouble.is_empty());

        let verdicts = self.verdicts.borrow().clone();
        let others = [
            verdicts.stuck_thread(),
            verdicts.is_unreachable.then_some(UNREACHABLE),
        ];
        disks
            .chain(others.into_iter().flatten().map(str::to_owned))
            .collect()
    }

    pub(crate) fn hand_over(&self) -> &Arc<HandOver> {
        &self.hand_over
    }

    pub(crate) fn is_closed(&self) -> bool {
        self.is_closed.load(Relaxed)
    }

    pub(crate) fn set_closed(&self, is_closed: bool) {
        self.is_closed.store(is_closed, Relaxed);
    }

    pub(crate) fn is_rescuing(&self) -> bool {
        self.is_rescuing.load(Relaxed)
    }

    pub(crate) fn set_rescuing(&self, is_rescuing: bool) {
        self.is_rescuing.store(is_rescuing, Relaxed);
    }

    /// Notes a follower's Fetch. One that names no partition and no session is a knock.
    pub(crate) fn note_fetch(&self, is_knock: bool) {
        let flag = if is_knock {
            &self.has_knock
        } else {
            &self.has_fetch
        };
        // A store alone would move the cache line between the workers at each fetch.
        if !flag.load(Relaxed) {
            flag.store(true, Relaxed);
        }
    }

    pub(crate) fn note_knocker(&self, broker_id: i32) {
        self.knockers.lock().insert(broker_id);
    }

    pub(crate) fn is_knocker(&self, broker_id: i32) -> bool {
        self.knockers.lock().contains(&broker_id)
    }

    /// Returns whether a fetch, and whether a knock, has arrived since the last call.
    pub(crate) fn take_fetches(&self) -> (bool, bool) {
        (
            self.has_fetch.swap(false, Relaxed),
            self.has_knock.swap(false, Relaxed),
        )
    }

    /// Returns for how long the other brokers have not reached this one, or 0 unless it counts as unreachable.
    pub(crate) fn unreached_ms(&self) -> i64 {
        self.unreached_ms.load(Relaxed)
    }

    pub(crate) fn set_unreached_ms(&self, unreached_ms: i64) {
        self.unreached_ms.store(unreached_ms, Relaxed);
    }

    pub(crate) fn note_stall(&self, now_ms: i64) {
        self.stalled_at_ms.fetch_max(now_ms, Relaxed);
    }

    /// Whether a thread of the node has hung, or the process was paused, after this time.
    pub(crate) fn has_stalled_since(&self, since_ms: i64) -> bool {
        self.stalled_at_ms.load(Relaxed) > since_ms.max(0)
    }

    /// Whether a partition waits to be created in this log directory.
    pub(crate) fn refuses_partitions(&self, directory: &Path) -> bool {
        self.refused_partitions
            .lock()
            .iter()
            .any(|path| path.starts_with(directory))
    }

    pub(crate) fn set_refused_partitions(&self, paths: Vec<PathBuf>) {
        *self.refused_partitions.lock() = paths;
    }

    /// Whether no other broker has been heard for most of `klamm.cut.off.timeout.ms`.
    pub(crate) fn is_isolated(&self) -> bool {
        self.is_isolated.load(Relaxed)
    }

    pub(crate) fn set_isolated(&self, is_isolated: bool) {
        self.is_isolated.store(is_isolated, Relaxed);
        if is_isolated {
            self.isolation.notify_waiters();
        }
    }
}

pub(crate) const HUNG: &str = "a worker thread of this node has stopped serving its connections";
const STUCK: &str = "a thread on this node is stuck in a disk operation";
pub(crate) const UNREACHABLE: &str =
    "this broker can reach the other brokers, but they cannot reach it";
