//! Probes each directory twice a second: its room, and one write to a file of one byte.
//!
//! The write is synced only where the device's counters can be read. Elsewhere a slow sync cannot be told
//! from a busy disk.

use std::io::{self, IoSlice};
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::sync::{Arc, OnceLock};

use klamm_controller::Health;
use klamm_log::disk::{Access, Disk, Space};
use klamm_log::{LogDirectory, LogDirs};
use klamm_protocol::Uuid;
use tokio::sync::oneshot;
use tokio::sync::oneshot::error::TryRecvError;

use super::tell;
use crate::broker::Broker;
use crate::condition::device::Device;
use crate::condition::room::Room;
use crate::condition::speed::{PendingProbe, Speed};
use crate::condition::{DiskReport, DiskState, reserve};
use crate::limits::{DISK_PROBE_MS, REFUSED_APPEND_MS, ROOM_DOUBT_MS};

const PROBE_FILE: &str = ".klamm-probe";
const NEW_PROBE_FILE: &str = ".klamm-probe-new";

/// The node's log directories, and that of its metadata log.
pub(super) struct Disks(Vec<WatchedDisk>);

/// One directory, its probe and the verdicts about its disk.
struct WatchedDisk {
    probe: Arc<Probe>,
    running: Option<oneshot::Receiver<Option<Space>>>,
    began_ms: i64,
    room: Room,
    speed: Speed,
    /// Whether it holds replicas, and not only the metadata log.
    has_replicas: bool,
    /// The directory's count of refused appends at the last look.
    refused_appends: u64,
    /// When that count last rose, unless that is long ago.
    refused_ms: Option<i64>,
    /// Whether a partition waits to be created there.
    refuses_partitions: bool,
    /// The health by its room and its appends, and when that last improved.
    room_health: Health,
    improved_ms: Option<i64>,
    told: DiskState,
}

/// The part that a helper thread works with.
struct Probe {
    directory: Arc<LogDirectory>,
    has_metadata: bool,
    device: OnceLock<Device>,
    is_syncing: AtomicBool,
    is_new_file_refused: AtomicBool,
    /// The files are created only until that has succeeded, so that a directory can be removed under the node.
    has_probe_file: AtomicBool,
    has_reserve_file: AtomicBool,
    is_reserve_failing: AtomicBool,
}

impl Disks {
    pub(super) fn new(broker: &Broker, metadata_dir: Arc<LogDirectory>) -> Self {
        let directories = broker.replicas().log_dirs().directories();
        let directories = if broker.roles().broker {
            &directories[..]
        } else {
            &[]
        };
        let (same, others): (Vec<_>, Vec<_>) = directories
            .iter()
            .partition(|directory| directory.path() == metadata_dir.path());
        let first = same
            .first()
            .map_or(metadata_dir, |directory| Arc::clone(directory));

        let mut all = vec![WatchedDisk {
            has_replicas: !same.is_empty(),
            ..WatchedDisk::new(first, /* has_metadata */ true)
        }];
        all.extend(others.into_iter().map(|directory| {
            WatchedDisk::new(directory.clone(), /* has_metadata */ false)
        }));
        Self(all)
    }

    /// A node that is alone only measures its room, since nobody could take its partitions.
    pub(super) fn tick(&mut self, broker: &Broker, now_ms: i64, is_alone: bool) {
        let count = self.0.len();
        self.0.retain(|watched| watched.probe.directory.is_online());
        let mut has_news = self.0.len() < count;

        for watched in &mut self.0 {
            has_news |= watched.look(broker, now_ms);
            watched.refuses_partitions = broker
                .condition()
                .refuses_partitions(watched.probe.directory.path());
            watched.judge_room(now_ms);
            if watched.running.is_none() && now_ms - watched.began_ms >= DISK_PROBE_MS {
                watched.begin(
                    broker,
                    now_ms,
                    !is_alone && broker.config().klamm_disk_timeout_ms > 0,
                );
            }
            has_news |= watched.tell_change(broker, is_alone);
        }

        if has_news {
            broker
                .condition()
                .set_disks(self.0.iter().map(WatchedDisk::report).collect());
        }
    }

    /// Returns the log directories that are not well.
    pub(super) fn sick(&self, now_ms: i64, timeout_ms: i64) -> Vec<(Uuid, Health)> {
        let all = self.0.iter().filter(|watched| watched.has_replicas);
        let all = all.map(|watched| {
            (
                watched.probe.directory.id().unwrap_or_default(),
                watched.health(now_ms, timeout_ms),
            )
        });
        all.filter(|(_, health)| *health != Health::Well).collect()
    }

    pub(super) fn is_suspect(&self, now_ms: i64, timeout_ms: i64) -> bool {
        timeout_ms > 0
            && self
                .0
                .iter()
                .any(|watched| watched.speed.is_suspect(now_ms, timeout_ms))
    }

    /// Returns whether the slowest disk is well, slow or silent.
    pub(super) fn worst_speed(&self) -> DiskState {
        let states = self.0.iter().map(|watched| watched.speed.state());
        states.max().unwrap_or_default()
    }

    /// Judges only the speed, since the metadata log has a reserve of room.
    pub(super) fn metadata_health(&self, now_ms: i64, timeout_ms: i64) -> Health {
        let metadata = self
            .0
            .iter()
            .find(|watched| watched.probe.has_metadata && timeout_ms > 0);
        metadata.map_or(Health::Well, |watched| {
            watched.speed.health(now_ms, timeout_ms)
        })
    }
}

impl WatchedDisk {
    fn new(directory: Arc<LogDirectory>, has_metadata: bool) -> Self {
        let probe = Arc::new(Probe {
            directory,
            has_metadata,
            device: OnceLock::new(),
            is_syncing: AtomicBool::new(false),
            is_new_file_refused: AtomicBool::new(false),
            has_probe_file: AtomicBool::new(false),
            has_reserve_file: AtomicBool::new(false),
            is_reserve_failing: AtomicBool::new(false),
        });

        Self {
            refused_appends: probe.directory.refused_appends(),
            probe,
            running: None,
            began_ms: -DISK_PROBE_MS,
            room: Room::default(),
            speed: Speed::default(),
            has_replicas: true,
            refused_ms: None,
            refuses_partitions: false,
            room_health: Health::Well,
            improved_ms: None,
            told: DiskState::Well,
        }
    }

    fn state(&self) -> DiskState {
        let is_refusing = self.refused_ms.is_some() || self.refuses_partitions;
        let refusals = if is_refusing {
            DiskState::Full
        } else {
            DiskState::Well
        };
        self.room.state().max(self.speed.state()).max(refusals)
    }

    fn health(&self, now_ms: i64, timeout_ms: i64) -> Health {
        // Disks get their room back one after the other, and the first must not take all leaders.
        let room = self.room_health.max(if self.improved_ms.is_some() {
            Health::Doubtful
        } else {
            Health::Well
        });
        if timeout_ms > 0 {
            room.max(self.speed.health(now_ms, timeout_ms))
        } else {
            room
        }
    }

    /// Only a refused append proves that a disk takes no writes. Its free bytes are a forecast.
    fn judge_room(&mut self, now_ms: i64) {
        let count = self.probe.directory.refused_appends();
        let is_probe_refused = self.probe.is_new_file_refused.swap(false, Relaxed);
        if std::mem::replace(&mut self.refused_appends, count) != count || is_probe_refused {
            self.refused_ms = Some(now_ms);
        }
        self.refused_ms
            .take_if(|refused_ms| now_ms - *refused_ms >= REFUSED_APPEND_MS);

        let health = match self.room.state() {
            _ if self.refused_ms.is_some() => Health::Failed,
            _ if self.refuses_partitions => Health::Ailing,
            DiskState::Full => Health::Ailing,
            DiskState::NearlyFull => Health::Weak,
            _ => Health::Well,
        };

        if health < std::mem::replace(&mut self.room_health, health) {
            self.improved_ms = Some(now_ms);
        }
        self.improved_ms
            .take_if(|improved_ms| now_ms - *improved_ms >= ROOM_DOUBT_MS);
    }

    fn begin(&mut self, broker: &Broker, now_ms: i64, writes: bool) {
        let probe = self.probe.clone();
        let disk = broker.environment().disk.clone();
        let reserve_bytes = broker.config().klamm_metadata_reserve_bytes as u64;
        let (done, running) = oneshot::channel();
        self.running = Some(running);
        self.began_ms = now_ms;
        probe.is_syncing.store(false, Relaxed);

        let is_refusing = self.refused_ms.is_some();
        let log_dirs = broker.replicas().log_dirs().clone();
        let work = move || {
            if is_refusing {
                probe.try_new_file(&*disk);
            }
            let _ = done.send(probe.run(&*disk, &log_dirs, writes, reserve_bytes));
        };
        broker.environment().executors.run_watching(Box::new(work));
    }

    /// Looks at the running probe. Returns whether it has ended.
    fn look(&mut self, broker: &Broker, now_ms: i64) -> bool {
        let config = broker.config();
        let began_ms = self.began_ms;
        let timeout_ms = i64::from(config.klamm_disk_timeout_ms);
        // A time-out of 0 turns the judging of speed off, and clears its earlier verdict.
        if timeout_ms == 0 {
            self.speed = Speed::default();
        }

        match self.running.as_mut().map(oneshot::Receiver::try_recv) {
            None => false,
            Some(Err(TryRecvError::Empty)) => {
                // A probe also waits on a disk that is merely busy. Its step and the device's counters of completed
                // work tell that from a sick disk.
                let is_writing = !self.probe.is_syncing.load(Relaxed);
                let work = self.probe.device.get().and_then(Device::work);
                if timeout_ms > 0 {
                    self.speed.waiting(
                        now_ms,
                        PendingProbe {
                            began_ms,
                            is_writing,
                            work,
                        },
                        timeout_ms,
                    );
                }
                false
            }
            Some(ended) => {
                self.running = None;
                self.speed.returned(now_ms, began_ms, timeout_ms);
                // If the probe could not measure the room, the last measurement stays.
                if let Ok(Some(space)) = ended {
                    self.room
                        .measured(now_ms, space, config.klamm_disk_free_bytes_min as u64);
                }
                true
            }
        }
    }

    /// Returns whether the state has changed.
    fn tell_change(&mut self, broker: &Broker, is_alone: bool) -> bool {
        let state = self.state();
        let path = self.probe.directory.path().display();
        let before = std::mem::replace(&mut self.told, state);
        match state {
            _ if state == before => return false,
            DiskState::Well => tell(
                broker,
                /* is_warning */ false,
                &format!("the disk of {path} is healthy again"),
            ),
            // A silent disk counts as slow for a moment when it comes back.
            DiskState::Slow if before == DiskState::Silent => {}
            _ if is_alone || !self.has_replicas || !broker.config().klamm_step_down_enable => {
                tell(broker, /* is_warning */ true, &self.trouble())
            }
            _ => tell(
                broker,
                /* is_warning */ true,
                &format!(
                    "{}; leadership of its partitions moves to healthier replicas, if there are any",
                    self.trouble()
                ),
            ),
        }
        true
    }

    /// Describes what is wrong with the disk; empty if it is well.
    fn trouble(&self) -> String {
        let room = || {
            let usable_mib = self
                .room
                .space()
                .map_or(0, |space| space.usable_bytes >> 20);
            let needed_mib = self.room.needed_bytes().div_ceil(1 << 20);
            format!(
                "{usable_mib} MiB are free, and {needed_mib} MiB are needed to recover (klamm.disk.free.bytes.min)"
            )
        };

        let what = match self.state() {
            DiskState::Well => return String::new(),
            DiskState::NearlyFull if self.has_replicas => format!(
                "nearly full: {}. Producers' writes are rejected below {} MiB",
                room(),
                self.room.limit_bytes().div_ceil(1 << 20)
            ),
            DiskState::NearlyFull => format!("nearly full: {}", room()),
            DiskState::Full if self.room.state() != DiskState::Well => format!("full: {}", room()),
            DiskState::Full => format!(
                "full: {} fail, although the disk reported free space a moment ago. Check its free space, \
                 inodes and quotas, and the open file limit",
                if self.refused_ms.is_some() {
                    "appends"
                } else {
                    "new partitions"
                }
            ),
            DiskState::Slow => {
                "slow: it completes hardly any writes (klamm.disk.timeout.ms)".to_owned()
            }
            DiskState::Silent => {
                "unresponsive: it completes no writes (klamm.disk.timeout.ms)".to_owned()
            }
        };
        format!(
            "the disk of {} is {what}",
            self.probe.directory.path().display()
        )
    }

    fn report(&self) -> DiskReport {
        let path = self.probe.directory.path().to_owned();
        let space = self.room.space();
        let growth = self.room.growth();
        DiskReport {
            path,
            state: self.state(),
            trouble: self.trouble(),
            space,
            growth,
        }
    }
}

impl Probe {
    /// Only the time counts, and the room. Errors take a directory offline where its logs meet them.
    fn run(
        &self,
        disk: &dyn Disk,
        log_dirs: &LogDirs,
        writes: bool,
        reserve_bytes: u64,
    ) -> Option<Space> {
        let dir = self.directory.path();
        if writes && self.write(disk).is_ok() {
            self.has_probe_file.store(true, Relaxed);
        }

        let space = disk.space(dir).ok()?;
        log_dirs.directories().note_space(&self.directory, space);
        if self.has_metadata {
            self.keep_reserve(disk, space, reserve_bytes);
        }
        Some(space)
    }

    fn keep_reserve(&self, disk: &dyn Disk, space: Space, bytes: u64) {
        let dir = self.directory.path();
        let kept = reserve::keep(disk, dir, space, bytes, access(&self.has_reserve_file));
        let was_failing = self.is_reserve_failing.swap(kept.is_err(), Relaxed);
        match kept {
            Ok(true) => self.has_reserve_file.store(true, Relaxed),
            Err(error) if !was_failing => tracing::warn!(
                "cannot reserve disk space for the metadata log in {}: {error}",
                dir.display()
            ),
            Ok(false) | Err(_) => {}
        }
    }

    /// A disk whose leaders have left may get no more appends, and would then seem to have recovered.
    fn try_new_file(&self, disk: &dyn Disk) {
        let path = self.directory.path().join(NEW_PROBE_FILE);
        let written = disk
            .open(&path, Access::Create)
            .and_then(|file| file.write_vectored_at(&[IoSlice::new(b"\n")], 0));
        let _ = disk.remove(&path);
        self.is_new_file_refused.store(written.is_err(), Relaxed);
    }

    fn write(&self, disk: &dyn Disk) -> io::Result<()> {
        // Creating the file waits for the file system's journal, so the device has to be known before.
        if !self.has_probe_file.load(Relaxed) {
            let folder = disk.open(self.directory.path(), Access::Read).ok();
            if let Some(device) = folder.and_then(|folder| Device::of(folder.descriptor()?)) {
                self.device.get_or_init(|| device);
            }
        }

        let file = disk.open(
            &self.directory.path().join(PROBE_FILE),
            access(&self.has_probe_file),
        )?;
        file.write_vectored_at(&[IoSlice::new(b"\n")], 0)?;
        self.is_syncing.store(true, Relaxed);
        if self.device.get().is_some() {
            file.sync_data()?;
        }
        Ok(())
    }
}

fn access(exists: &AtomicBool) -> Access {
    if exists.load(Relaxed) {
        Access::Write
    } else {
        Access::Create
    }
}
