//! Flushing with group commit. One flush runs at a time, and covers all that was appended before it
//! began.

use std::slice;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicI64, AtomicU8, AtomicU64, Ordering};

use klamm_log::{Journal, Log, StorageError};
use tokio::time::Instant;

use super::background_sync::BackgroundSync;
use super::flush_queues::Requester;
use super::{FlushQueues, Partition};
use crate::limits::RELAY_FLUSH_STEP_BYTES;

/// No flush is running.
const IDLE: u8 = 0;
/// A flush is running.
const RUNNING: u8 = 1;
/// A flush is running, and something was appended since it began.
const RUNNING_AND_DUE: u8 = 2;

/// The value of `unflushed_since_ms` while nothing is unflushed.
const NEVER: i64 = i64::MIN;

pub(super) struct FlushState {
    phase: AtomicU8,
    /// The log's size at the last flush by [`Flusher::flush_if_grown`].
    size_at_last_step: AtomicU64,
    /// Since when there may have been unflushed records, as [`Flusher::flush_if_due`] knows it.
    unflushed_since_ms: AtomicI64,
    /// Whether the partition is listed for the next background sync.
    is_listed: AtomicBool,
    /// Shared by all partitions of the node.
    queues: Arc<FlushQueues>,
}

impl FlushState {
    pub(super) fn new(queues: Arc<FlushQueues>) -> Self {
        Self {
            phase: AtomicU8::new(IDLE),
            size_at_last_step: AtomicU64::new(0),
            unflushed_since_ms: AtomicI64::new(NEVER),
            is_listed: AtomicBool::new(false),
            queues,
        }
    }

    pub(super) fn background(&self) -> &BackgroundSync {
        &self.queues.background
    }

    #[cfg(test)]
    pub(super) fn is_running(&self) -> bool {
        self.phase.load(Ordering::Acquire) != IDLE
    }

    /// Returns whether the caller must start the flush.
    fn request(&self) -> bool {
        let next = |phase| {
            Some(if phase == IDLE {
                RUNNING
            } else {
                RUNNING_AND_DUE
            })
        };
        self.phase
            .try_update(Ordering::AcqRel, Ordering::Acquire, next)
            == Ok(IDLE)
    }

    /// Call it before each flush. A request from now on needs another one.
    fn begin(&self) {
        self.phase.store(RUNNING, Ordering::Release);
    }

    /// Returns false if another flush is due.
    fn end(&self) -> bool {
        self.phase
            .compare_exchange(RUNNING, IDLE, Ordering::AcqRel, Ordering::Acquire)
            .is_ok()
    }
}

/// The flushes that the appends of one request have made due. They start together when this is
/// dropped. Otherwise the journal would be synced repeatedly for a few partitions, while the others
/// are still being appended to.
#[derive(Default)]
pub(crate) struct DueFlushes(Vec<Arc<Partition>>);

impl DueFlushes {
    pub(super) fn add(&mut self, partition: &Arc<Partition>) {
        self.0.push(partition.clone());
    }
}

impl Drop for DueFlushes {
    fn drop(&mut self) {
        self.0.retain(|partition| partition.flush.request());
        flush_on_helpers(&self.0);
    }
}

/// Starts a partition's flushes, and wakes the requests that wait for them.
#[derive(Clone, Copy)]
pub(crate) struct Flusher<'a> {
    pub(super) partition: &'a Arc<Partition>,
}

impl Flusher<'_> {
    /// Whether records wait for the flush that `flush.messages` requires. A Fetch would acknowledge
    /// them.
    pub(crate) fn owes_flush(&self) -> bool {
        let log = self.partition.log();
        own_offset(&log) < log.log_end_offset()
    }

    /// Whether this broker is the only in-sync replica, and has records that are not both synced
    /// and committed. Records that another job has synced still need a flush to commit them.
    pub(super) fn is_awaited_by_commit(&self) -> bool {
        let partition = self.partition;
        if !partition
            .leadership()
            .syncs_before_commit(&partition.settings())
        {
            return false;
        }
        let log = partition.log();
        log.high_watermark().min(log.durable_offset()) < log.log_end_offset()
    }

    /// Starts the flush that a leader's commit waits for, and has any other records synced soon.
    pub(super) fn resume(&self) {
        let partition = self.partition;
        if self.is_awaited_by_commit() || partition.leadership().is_here && self.owes_flush() {
            self.start();
        }
        if partition.log().flusher().unflushed_records() > 0 {
            self.sync_soon();
        }
    }

    /// Lists the partition for the next background sync. Call it after an append.
    pub(super) fn sync_soon(&self) {
        let partition = self.partition;
        let state = &partition.flush;
        if partition.settings().has_durable_writes && !state.is_listed.swap(true, Ordering::AcqRel)
        {
            state.background().list(partition);
        }
    }

    /// Takes the partition off the list, and returns whether the round must sync it.
    pub(super) fn enter_background_round(&self) -> bool {
        let partition = self.partition;
        // This comes before the log end is read, so an append is either seen here or lists the
        // partition again.
        partition.flush.is_listed.swap(false, Ordering::AcqRel);
        let log = partition.log();
        if partition.is_retired() || log.is_failed() {
            return false;
        }

        // A request that waits needs the group commit, which does not wait for other programs' writes.
        if self.is_awaited_by_commit() || self.owes_flush() {
            self.start();
            return false;
        }
        log.flusher().unflushed_records() > 0
    }

    /// Starts a flush if a record would be unflushed for more than `flush.ms` at the next call,
    /// which comes after `period_ms`.
    pub(crate) fn flush_if_due(&self, now_ms: i64, period_ms: i64) {
        let unflushed_since_ms = &self.partition.flush.unflushed_since_ms;
        let log = self.partition.log();
        let flush_ms = log.config().flush_ms;
        if flush_ms == i64::MAX || log.flusher().unflushed_records() == 0 {
            return unflushed_since_ms.store(NEVER, Ordering::Relaxed);
        }

        // The first of the records may have come right after the last call.
        let since_ms = match unflushed_since_ms.load(Ordering::Relaxed) {
            NEVER => now_ms - period_ms,
            since_ms => since_ms,
        };
        let is_due = now_ms + period_ms - since_ms > flush_ms;
        unflushed_since_ms.store(if is_due { NEVER } else { since_ms }, Ordering::Relaxed);
        if is_due {
            self.start();
        }
    }

    /// Starts a flush if the log's size has changed much since the last one of this kind. All
    /// replicas of a busy topic roll at about the same time. Syncing their whole segments then
    /// would stall the appends, and with them the relay.
    pub(crate) fn flush_if_grown(&self) {
        let size_at_last_step = &self.partition.flush.size_at_last_step;
        let size = self.partition.log().size();
        if size.abs_diff(size_at_last_step.load(Ordering::Relaxed)) >= RELAY_FLUSH_STEP_BYTES {
            size_at_last_step.store(size, Ordering::Relaxed);
            self.start();
        }
    }

    /// Returns the journal into which the next flush would probably go.
    pub(crate) fn suitable_journal(&self) -> Option<Arc<Journal>> {
        let partition = self.partition;
        let log = partition.log();
        let journal = log.journal()?;

        // An occasional flush, such as that of a full segment, is not worth a journal.
        let config = log.config();
        let is_frequent = config.flush_messages != i64::MAX
            || config.flush_ms != i64::MAX
            || partition
                .leadership()
                .syncs_before_commit(&partition.settings());
        if !is_frequent || !log.journal_writer().suits_journal() {
            return None;
        }
        Some(Arc::clone(journal))
    }

    /// Flushes the whole log on a helper thread. The waiters for the high watermark are woken
    /// afterwards.
    pub(super) fn start(&self) {
        if self.partition.flush.request() {
            flush_on_helpers(slice::from_ref(self.partition));
        }
    }

    /// Wakes the appends that waited for the flush, and lets the flushed records count for the high
    /// watermark.
    pub(super) fn note_flushed(&self, log: &Log) {
        let waiters = &self.partition.waiters;
        waiters.flush().advance(log.durable_offset());
        if let Some((_, high_watermark)) = log.advance_if_alone(log.durable_offset()) {
            waiters.high_watermark().advance(high_watermark);
        } else {
            self.partition.leader().note_own_append();
        }
    }

    /// Wakes the waiting requests, which fail if the log has failed. Otherwise the cause may pass,
    /// and the next background sync tries again.
    pub(super) fn note_failure(&self, error: &StorageError) {
        let partition = self.partition;
        tracing::error!("{} cannot be flushed: {error}", partition.name());
        partition.waiters.wake_all();
        self.sync_soon();
    }

    fn finish(&self, outcome: Result<Arc<Log>, StorageError>) {
        let partition = self.partition;
        match outcome {
            Ok(log) => self.note_flushed(&log),
            Err(error) => self.note_failure(&error),
        }
        if !partition.flush.end() {
            self.flush_after_a_turn();
        }
    }

    /// Flushes again after a worker has had a turn. The producers that were just acknowledged can
    /// then send their next records in time for this flush.
    fn flush_after_a_turn(&self) {
        let environment = &self.partition.environment;
        let partition = Arc::clone(self.partition);
        let worker =
            environment.worker_for(partition.index.unsigned_abs() as usize, Instant::now());
        environment.spawn(worker, move || async move {
            tokio::task::yield_now().await;
            flush_on_helpers(&[partition]);
        });
    }

    /// A retirement flushes many logs, so it gets a thread of its own.
    fn retire_journal_file_if_due(&self, log: &Log) {
        let Some(retirement) = log.journal().and_then(|journal| journal.take_retirement()) else {
            return;
        };
        let log_dirs = self.partition.log_dirs.clone();
        let executors = &self.partition.environment.executors;
        executors.run_blocking(Box::new(move || {
            if let Err(error) = retirement.run() {
                tracing::debug!("cannot reuse the older write-ahead journal file yet; its records stay in the journal: \
                    {error}");
                log_dirs.suspects().note_error(&error);
            }
        }));
    }
}

/// Returns the offset up to which this replica's records count for a commit: the log end, or the
/// durable offset while `flush.messages` requires a flush.
pub(super) fn own_offset(log: &Log) -> i64 {
    let end_offset = log.log_end_offset();
    let durable_offset = log.durable_offset();
    if end_offset - durable_offset < log.config().flush_messages {
        end_offset
    } else {
        durable_offset
    }
}

/// Makes the records of these partitions durable, and returns each one's log. Waits for the disk.
pub(crate) fn flush_together(partitions: &[Arc<Partition>]) -> Vec<Result<Arc<Log>, StorageError>> {
    let logs = Vec::from_iter(partitions.iter().map(|partition| partition.log.load_full()));
    let outcomes = klamm_log::flush_together(&logs);
    let mut flushed = Vec::with_capacity(logs.len());
    for ((partition, log), outcome) in partitions.iter().zip(logs).zip(outcomes) {
        partition.flusher().retire_journal_file_if_due(&log);
        flushed.push(
            outcome
                .map(|()| log)
                .inspect_err(|error| partition.log_dirs.suspects().note_error(error)),
        );
    }
    flushed
}

/// Flushes these partitions together, and gives each requester its outcome. Waits for the disk.
pub(super) fn flush_as_requested(requests: Vec<(Arc<Partition>, Requester)>) {
    // This comes before the flush reads the log end. An append after it is then either flushed now,
    // or requests another flush.
    for (partition, requester) in &requests {
        if matches!(requester, Requester::Partition) {
            partition.flush.begin();
        }
    }

    let (partitions, requesters): (Vec<_>, Vec<_>) = requests.into_iter().unzip();
    let outcomes = flush_together(&partitions);
    for ((partition, requester), outcome) in partitions.into_iter().zip(requesters).zip(outcomes) {
        match requester {
            Requester::Partition => partition.flusher().finish(outcome),
            Requester::Fetcher(fetcher) => drop(fetcher.send(outcome.map(drop))),
        }
    }
}

/// Queues the partitions that suit their journal, and gives each of the others a helper thread.
fn flush_on_helpers(partitions: &[Arc<Partition>]) {
    let mut journaled = Vec::new();
    for partition in partitions {
        if let Some(journal) = partition.flusher().suitable_journal() {
            journaled.push((journal, partition));
            continue;
        }
        let requests = vec![(partition.clone(), Requester::Partition)];
        let executors = &partition.environment.executors;
        executors.run_blocking(Box::new(move || flush_as_requested(requests)));
    }

    if let Some((_, first)) = journaled.first() {
        let mut requests = journaled
            .iter()
            .map(|(journal, partition)| (journal, *partition, Requester::Partition));
        first.flush.queues.push(&mut requests);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn requests_during_a_flush_share_the_next_one() {
        let flushes = FlushState::new(Arc::default());
        assert!(flushes.request());
        flushes.begin();
        assert!(!flushes.request());
        assert!(!flushes.request());
        assert!(!flushes.end());
        flushes.begin();
        assert!(flushes.end());
        assert!(flushes.request());
    }
}
