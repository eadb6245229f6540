//! Makes suspect copies whole again: inspects unverified segments, and fetches missing offsets from other replicas.
//!
//! One task does this for the whole broker, one partition at a time. Leaders and followers repair alike, so three
//! replicas that are damaged in three places all become whole.
//!
//! Invariant: offsets are given up only by an operator, or when every other replica has responded
//! that it lacks them. An offline replica that left the ISR before them need not respond.
//!
//! A *copy* is a replica's log, and a *flaw* is a range of offsets that it lacks or doubts. The copy is *suspect* while
//! a flaw may still be repaired. A *hole* is a missing range within the log.

mod allowance;
mod reports;
pub(crate) mod scrub;
mod sources;
mod whole_copy;

use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::{
    AtomicBool, AtomicU64,
    Ordering::{Relaxed, SeqCst},
};
use std::time::Duration;

use klamm_layout::names::TopicPartition;
use klamm_log::{DamageKind, DamagedRange, Hole, Inspected, Log, StorageError};
use klamm_metadata::TopicIdPartition;
use klamm_replica::Position;
use parking_lot::Mutex;
use tokio::sync::Notify;

use self::allowance::{LastTransfer, RemovedSegments};
pub(crate) use self::allowance::{RepairThrottle, spare_bytes_for};
pub(crate) use self::reports::log_reports;
use self::scrub::Scrubs;
use self::sources::Outcome;
pub(crate) use self::sources::have_leader_check;
use self::whole_copy::{OvertakenFollowers, WholeCopy};
use super::Replicas;
use super::partition::{GapPolicy, Partition};
use super::replication::key_of;
use crate::environment::TaskThread;
use crate::events::{Event, EventKind};
use crate::limits::{REPAIR_NO_SPACE_RETRY_MS, REPAIR_RETRY_MS};

/// The suspect copies of a broker, and their repair.
#[derive(Default)]
pub(crate) struct Repairs {
    /// The partitions that may have flaws, or no leader. Heartbeats and repairs look only at these.
    watched: Mutex<BTreeMap<TopicIdPartition, Arc<Partition>>>,
    /// A log has become suspect, and only a look at all logs tells which.
    has_news: AtomicBool,
    woken: Notify,
    /// Whether an attempt is running. A flaw disappears from its log before its repair is counted and reported.
    is_repairing: AtomicBool,
    /// For each partition, the replicas whose answers its repair waits for.
    awaited: Mutex<BTreeMap<TopicIdPartition, Vec<i32>>>,
    overtaken: OvertakenFollowers,
    removed_segments: RemovedSegments,
    last_received: LastTransfer,
    last_sent: LastTransfer,
    pub(crate) counts: RepairCounts,
    pub(crate) scrubs: Scrubs,
}

/// The repair counters since the broker started.
#[derive(Default)]
pub(crate) struct RepairCounts {
    /// Ranges of offsets that were found missing or damaged.
    pub(crate) findings: AtomicU64,
    /// Segments whose indexes were rebuilt after a failed read.
    pub(crate) reindexed_segments: AtomicU64,
    /// Offsets that were fetched from other replicas or from tiered storage.
    pub(crate) repaired_offsets: AtomicU64,
    /// Offsets that no replica had.
    pub(crate) lost_offsets: AtomicU64,
}

impl Repairs {
    /// Includes a partition in the heartbeats and the repairs, for as long as it needs them.
    pub(crate) fn watch(&self, partition: &Arc<Partition>) {
        self.watched
            .lock()
            .insert(key_of(partition), partition.clone());
        self.woken.notify_one();
    }

    /// Returns the partitions that may have flaws.
    pub(crate) fn watched(&self) -> Vec<Arc<Partition>> {
        self.watched.lock().values().cloned().collect()
    }

    /// Returns whether the counters and events may still lack a repair that the logs already show.
    pub(crate) fn is_repairing(&self) -> bool {
        self.is_repairing.load(SeqCst)
    }

    /// Returns the replicas that a partition's repair waits for.
    pub(crate) fn awaited_by(&self, partition: &Partition) -> Vec<i32> {
        let awaited = self.awaited.lock();
        awaited.get(&key_of(partition)).cloned().unwrap_or_default()
    }

    /// Requests a whole copy for a follower at `position` that has missed tombstones. Returns false
    /// if that has failed, so that the follower must empty its log instead.
    pub(crate) fn request_copy(
        &self,
        partition: &Arc<Partition>,
        position: Position,
        leader_start: i64,
    ) -> bool {
        let is_requested = self.overtaken.request(partition, position, leader_start);
        self.watch(partition);
        is_requested
    }

    fn needs_repair(&self, partition: &Arc<Partition>) -> bool {
        self.overtaken.leader_start(partition).is_some()
            || partition.log().damage().is_suspect() && !partition.is_retired()
    }

    fn unwatch_settled(&self) {
        self.watched.lock().retain(|_, partition| {
            let leadership = partition.leadership();
            let has_flaws = !partition.log().damage().is_empty();
            self.needs_repair(partition)
                || !partition.is_retired() && (has_flaws || leadership.leader_id < 0)
        });
    }
}

/// Starts the repairs and the scrubs.
pub(crate) fn start(replicas: &Arc<Replicas>) {
    let told = Arc::downgrade(replicas);
    replicas.log_dirs().suspects().tell_flaws(move || {
        if let Some(replicas) = told.upgrade() {
            replicas.repairs.has_news.store(true, Relaxed);
            replicas.repairs.woken.notify_one();
        }
    });
    replicas.repairs.has_news.store(true, Relaxed);

    let environment = replicas.node().environment();
    let repairing = replicas.clone();
    environment.spawn(TaskThread::Control, move || run(repairing));
    let scrubbing = replicas.clone();
    environment.spawn(TaskThread::Control, move || scrub::run(scrubbing));
}

/// Gives up the offsets that a partition's repair still waits for, and notes that a person knows of its losses. Waits
/// for the disk.
pub(crate) fn accept_losses(
    replicas: &Replicas,
    partition: &Partition,
) -> Result<(), StorageError> {
    let log = partition.log();
    let now_ms = replicas.node().environment().clock.now_ms();
    for loss in log.repair().give_up_offsets(0..i64::MAX, now_ms)? {
        tell_of_loss(replicas, partition, &loss);
    }
    partition.repairs().set_gap_policy(GapPolicy::Keep);
    log.damage_tracker().accept_losses()
}

/// Stores and reports that an empty log replaces an only replica whose log directory is gone. Waits
/// for the disk.
pub(super) fn note_lost_log(replicas: &Replicas, partition: &Partition) {
    let cause = "the log directory of the only replica is gone";
    if let Err(error) = partition.log().damage_tracker().note_lost_log(cause) {
        replicas.note_storage_error(&error);
    }
    let text = format!(
        "the partition restarts with an empty log, and any earlier records are lost ({cause}); see \
        `klamm manual disasters`"
    );
    tell(replicas, partition, /* is_warning */ true, &text);
}

/// Names offsets that a log has again, and wakes the requests that have waited for them.
pub(crate) fn tell_of_repair(
    replicas: &Replicas,
    partition: &Partition,
    offsets: &Range<i64>,
    source: &str,
) {
    let Range { start, end } = *offsets;
    let counts = &replicas.repairs.counts;
    counts
        .repaired_offsets
        .fetch_add((end - start) as u64, Relaxed);

    let text = format!("offsets {start} to {} are repaired from {source}", end - 1);
    tell(replicas, partition, /* is_warning */ false, &text);
    partition.repairs().note_repair();
}

/// Names offsets that no replica has.
pub(super) fn tell_of_loss(replicas: &Replicas, partition: &Partition, loss: &DamagedRange) {
    let count = (loss.offsets.end - loss.offsets.start) as u64;
    replicas
        .repairs
        .counts
        .lost_offsets
        .fetch_add(count, Relaxed);
    tell(
        replicas,
        partition,
        /* is_warning */ true,
        &format!("{loss}. No replica has these records; see `klamm manual disasters`"),
    );
}

fn tell(replicas: &Replicas, partition: &Partition, is_warning: bool, text: &str) {
    let name = partition.name();
    let event = Event::new(EventKind::Repair, &name, &format!("{name}: {text}"));
    replicas.node().tell(event.warning_if(is_warning));
}

/// Tries to repair each suspect copy, again and again while any is left. Returns when the broker stops.
async fn run(replicas: Arc<Replicas>) {
    let repairs = &replicas.repairs;
    let mut progress = BTreeMap::new();
    loop {
        if repairs.has_news.swap(false, Relaxed) {
            let hosted = replicas.hosted().clone();
            let flawed = hosted
                .partitions()
                .filter(|partition| !partition.log().damage().is_empty());
            repairs
                .watched
                .lock()
                .extend(flawed.map(|partition| (key_of(partition), partition.clone())));
            // The heartbeat reports the suspect copies to the controller.
            replicas.node().heartbeat_soon();
        }

        let mut suspects = repairs.watched();
        suspects.retain(|partition| repairs.needs_repair(partition));
        repairs.removed_segments.update(&suspects);
        repairs.is_repairing.store(!suspects.is_empty(), SeqCst);

        let mut awaited = BTreeMap::new();
        let mut repaired = Vec::new();
        // Only the partitions that are still suspect keep their progress.
        let mut earlier = std::mem::take(&mut progress);
        for partition in &suspects {
            let mut repair = Repair {
                replicas: &replicas,
                partition,
                progress: earlier.remove(&key_of(partition)).unwrap_or_default(),
                awaited: Vec::new(),
                is_throttled: false,
            };
            if repair.go_on().await.is_err() {
                return tracing::debug!("stopping repairs: the broker is stopping");
            }
            // A throttled repair adds many small segments, and they are joined once at its end.
            if !repair.is_throttled {
                let ranges = repair.progress.repaired.drain(..);
                repaired.extend(ranges.map(|offsets| (partition, offsets)));
            }
            progress.insert(key_of(partition), repair.progress);
            awaited.insert(key_of(partition), repair.awaited);
        }
        for copy in earlier
            .into_values()
            .filter_map(|progress: Progress| progress.copy)
        {
            // A stopping broker leaves the copy for the next startup to remove.
            let _ = copy.discard(&replicas).await;
        }
        *repairs.awaited.lock() = awaited;
        repairs.is_repairing.store(false, SeqCst);
        repairs.unwatch_settled();

        // The controller keeps leaders away from a copy until it hears that the copy is whole.
        if suspects
            .iter()
            .any(|partition| !partition.log().damage().is_suspect())
        {
            replicas.node().heartbeat_soon();
        }

        // A join copies a whole segment, so all repairs and their news come first.
        for (partition, offsets) in repaired {
            join_segments(&replicas, partition, offsets).await;
        }

        if suspects.is_empty() {
            repairs.woken.notified().await;
        } else {
            let _ = tokio::time::timeout(
                Duration::from_millis(REPAIR_RETRY_MS),
                repairs.woken.notified(),
            )
            .await;
        }
    }
}

/// Makes one file again of the segments around repaired offsets. The log is whole without that, so it is tried once.
async fn join_segments(replicas: &Replicas, partition: &Arc<Partition>, offsets: Range<i64>) {
    let environment = replicas.node().environment();
    let log = Arc::clone(&partition.log());
    let now_ms = environment.clock.now_ms();
    let joining = log.clone();
    let outcome = environment
        .blocking(move || joining.join_segments(offsets, now_ms))
        .await;
    partition.check_log();

    if let Ok(Err(error)) = outcome {
        tracing::warn!(
            "{}: cannot merge the repaired segments: {error}",
            partition.name()
        );
        note_error(replicas, &log, &error);
    }
}

fn note_error(replicas: &Replicas, log: &Arc<Log>, error: &StorageError) {
    if log.is_failed() {
        replicas.log_dirs().suspects().give_up(log, error);
    } else {
        replicas.log_dirs().suspects().note_error(error);
    }
}

/// The broker's helper threads have ended.
struct ShutdownError;

/// One attempt at one partition.
struct Repair<'a> {
    replicas: &'a Replicas,
    partition: &'a Arc<Partition>,
    progress: Progress,
    awaited: Vec<i32>,
    /// Whether a replication throttle has postponed a request.
    is_throttled: bool,
}

/// The state that a partition's repair keeps between attempts.
#[derive(Default)]
struct Progress {
    /// The texts of the events so far. An attempt reports only what is new.
    told: Vec<String>,
    /// The fetched offsets whose segments are not joined yet.
    repaired: Vec<Range<i64>>,
    /// When the holes are tried again, after the disk had no space for one.
    retry_at_ms: Option<i64>,
    copy: Option<WholeCopy>,
    /// The leader epoch in which a whole copy from each of these brokers has failed.
    failed_sources: BTreeMap<i32, i32>,
}

impl Repair<'_> {
    /// Repairs as much as the disk and the other replicas allow now.
    async fn go_on(&mut self) -> Result<(), ShutdownError> {
        let dirs = Arc::clone(self.replicas.log_dirs());
        let name = TopicPartition::new(&**self.partition.topic(), self.partition.index());
        self.on_log(move |_, _| dirs.suspects().restore_folder(&name))
            .await?;

        while let Some(inspected) = self
            .on_log(|log, now_ms| log.repair().inspect(now_ms))
            .await?
            .flatten()
        {
            self.tell_of_inspection(&inspected);
        }
        self.tell_of_findings();

        if whole_copy::run(self).await? {
            return Ok(());
        }
        let now_ms = self.now_ms();
        if self
            .progress
            .retry_at_ms
            .is_some_and(|at_ms| now_ms < at_ms)
        {
            return Ok(());
        }

        // A later hole may be filled while an earlier one waits for a replica that is down.
        let mut passed_to = i64::MIN;
        loop {
            let holes = self.partition.log().repair().holes();
            let Some(hole) = holes.into_iter().find(|hole| hole.offsets.end > passed_to) else {
                return Ok(());
            };
            if !self.fill(&hole).await? {
                passed_to = hole.offsets.end;
            }
        }
    }

    /// Fills the start of a hole from another replica, or gives it up if none has it. Returns whether the hole has
    /// become smaller.
    async fn fill(&mut self, hole: &Hole) -> Result<bool, ShutdownError> {
        match sources::fetch(self, hole).await? {
            Outcome::Repaired { offsets, source } => {
                let source = format!("broker {source}");
                tell_of_repair(self.replicas, self.partition, &offsets, &source);
                // Adjacent ranges are merged, so that their segments are joined only once.
                match self.progress.repaired.last_mut() {
                    Some(last) if last.end == offsets.start => last.end = offsets.end,
                    _ => self.progress.repaired.push(offsets),
                }
                Ok(true)
            }
            Outcome::Lost(offsets) => {
                let losses = self
                    .on_log(move |log, now_ms| log.repair().give_up_offsets(offsets, now_ms))
                    .await?;
                for loss in losses.iter().flatten() {
                    tell_of_loss(self.replicas, self.partition, loss);
                }
                // Reads pass over the lost offsets now, so the requests that wait are woken.
                self.partition.repairs().note_repair();
                Ok(losses.is_some())
            }
            Outcome::Refetch => {
                self.tell_once(
                    /* is_warning */ true,
                    "the leader has no batches that match the damaged range, or does not support repairs, so this \
                     replica fetches the log again"
                        .to_owned(),
                );
                // The fetcher truncates the log only after the controller has taken this replica out of the ISR, which
                // the heartbeat asks for.
                self.partition.repairs().set_gap_policy(GapPolicy::Refetch);
                self.replicas.node().heartbeat_soon();
                Ok(false)
            }
            Outcome::Waiting(broker_ids) => {
                self.awaited.extend(broker_ids);
                self.awaited.sort_unstable();
                self.awaited.dedup();
                Ok(false)
            }
            Outcome::NoSpace => {
                self.wait_for_space();
                Ok(false)
            }
        }
    }

    fn wait_for_space(&mut self) {
        self.progress.retry_at_ms = Some(self.now_ms() + REPAIR_NO_SPACE_RETRY_MS);
        // The wait may be long, and new records need this replica meanwhile.
        let repairs = self.partition.repairs();
        if repairs.gap_policy() == GapPolicy::Wait {
            repairs.set_gap_policy(GapPolicy::Keep);
        }

        let text = "this replica's missing records are not fetched from other replicas, because they need too much of \
            the free disk space; add space, or remove them from all replicas with `klamm topic delete-records`";
        self.tell_once(/* is_warning */ true, text.to_owned());
    }

    fn now_ms(&self) -> i64 {
        self.replicas.node().environment().clock.monotonic_ms()
    }

    fn tell_of_inspection(&self, inspected: &Inspected) {
        self.partition.repairs().note_repair();
        if inspected.holes.is_empty() {
            self.replicas
                .repairs
                .counts
                .reindexed_segments
                .fetch_add(1, Relaxed);
            let text = format!(
                "a segment's records are intact, and its indexes have been rebuilt ({})",
                inspected.doubt.cause
            );
            tell(
                self.replicas,
                self.partition,
                /* is_warning */ true,
                &text,
            );
        }
    }

    fn tell_of_findings(&mut self) {
        for flaw in self.partition.log().damage().iter() {
            let is_finding =
                flaw.is_reported && matches!(flaw.kind, DamageKind::Missing | DamageKind::Short);
            // A repair moves the start of a flaw, so only its end and its cause tell it from another.
            let key = format!("{} {}", flaw.offsets.end, flaw.cause);
            if is_finding && !self.progress.told.contains(&key) {
                self.progress.told.push(key);
                self.replicas.repairs.counts.findings.fetch_add(1, Relaxed);
                tell(
                    self.replicas,
                    self.partition,
                    /* is_warning */ true,
                    &format!("this replica is suspect: {flaw}"),
                );
            }
        }
    }

    fn tell_once(&mut self, is_warning: bool, text: String) {
        if !self.progress.told.contains(&text) {
            tell(self.replicas, self.partition, is_warning, &text);
            self.progress.told.push(text);
        }
    }

    /// Does something to the log on a helper thread. `None` if the disk has refused it.
    async fn on_log<T: Send + 'static>(
        &mut self,
        act: impl FnOnce(&Log, i64) -> Result<T, StorageError> + Send + 'static,
    ) -> Result<Option<T>, ShutdownError> {
        let environment = self.replicas.node().environment();
        let log = Arc::clone(&self.partition.log());
        let now_ms = environment.clock.now_ms();
        let acting = log.clone();
        let outcome = environment.blocking(move || act(&acting, now_ms)).await;
        self.partition.check_log();

        match outcome.map_err(|_| ShutdownError)? {
            Ok(done) => Ok(Some(done)),
            Err(error) => {
                note_error(self.replicas, &log, &error);
                self.tell_once(
                    /* is_warning */ true,
                    format!("the repair failed and will be retried: {error}"),
                );
                Ok(None)
            }
        }
    }
}
