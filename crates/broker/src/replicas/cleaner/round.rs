//! One round of compaction of a partition: whether it is due, its share of the cleaner's limits, and its report.

use std::cell::Cell;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use klamm_log::{Cleanable, CleanerLimits, CompactionError, Pace};

use super::{Cleaner, Topics};
use crate::limits::CLEANER_PAUSE_MS;
use crate::replicas::Replicas;
use crate::replicas::log_maintenance::note_error_of;
use crate::replicas::partition::Partition;
use crate::replicas::replication::key_of;

/// Returns what a round would compact. `None` unless one is due.
pub(super) fn due(replicas: &Replicas, partition: &Partition, now_ms: i64) -> Option<Cleanable> {
    let log = partition.log();
    let config = log.config();
    if !config.compact || log.has_left() || log.cleaner().awaits_repair(now_ms) {
        return None;
    }

    match log.cleaner().cleanable(now_ms) {
        Ok(cleanable) => {
            // A tombstone that is not copied yet must not go as long as what it deletes is in the copy.
            let is_due = cleanable.is_due(config.min_cleanable_dirty_ratio)
                && replicas
                    .log_dirs()
                    .moves()
                    .move_of(&partition.name())
                    .is_none();
            is_due.then_some(cleanable)
        }
        Err(error) => {
            note_error_of(replicas, &log, &error);
            None
        }
    }
}

/// Compacts the partition if that is still due. Waits for the disk and for the throttle.
pub(super) fn run(cleaner: &Cleaner, topics: Topics, partition: &Partition) {
    let replicas = &*cleaner.replicas;
    let now_ms = replicas.node().environment().clock.now_ms();
    // The log is taken before `due` reads it. If a move to another directory replaces it in between, this one is closed
    // and refuses the round.
    let log = Arc::clone(&partition.log());
    let Some(cleanable) = due(replicas, partition, now_ms) else {
        return;
    };
    // Tombstones and markers stay while a replica may not have fetched them.
    let cleanable = cleanable.replicated_below(replicated_offset(replicas, partition));

    // As in Kafka, the threads divide the memory, and a thread its buffer between reading and writing.
    let config = replicas.node().config();
    let threads = config.log_cleaner_threads.max(1);
    let dedupe_bytes = (config.log_cleaner_dedupe_buffer_size.max(0) as u64)
        .min(replicas.node().memory_budget().cleaner_bytes_max());
    let ticket = Cell::new(0);
    let limits = CleanerLimits {
        map_bytes: dedupe_bytes / threads as u64,
        load_factor: config.log_cleaner_io_buffer_load_factor,
        buffer_bytes: (config.log_cleaner_io_buffer_size / threads / 2).max(0) as usize,
        throttle: &|bytes| pace(cleaner, topics, &ticket, bytes),
    };

    let topic = partition.topic();
    let index = partition.index();
    match log.cleaner().compact_within(&cleanable, limits, now_ms) {
        Ok(compacted) => {
            tracing::info!(
                "{topic}-{index}: {} segments compacted from {} to {} bytes, up to offset {}",
                compacted.segments,
                compacted.bytes_before,
                compacted.bytes_after,
                compacted.end_offset,
            );
            if let Err(error) = replicas.log_dirs().checkpointer().checkpoint_compaction() {
                replicas.note_storage_error(&error);
            }
        }
        Err(CompactionError::Storage(error)) if log.is_failed() => {
            replicas.log_dirs().suspects().give_up(&log, &error)
        }
        Err(CompactionError::Storage(error)) => replicas.note_storage_error(&error),
        Err(CompactionError::Interrupted) => {
            tracing::debug!("postponed the compaction of {topic}-{index}")
        }
        Err(error @ (CompactionError::Record { .. } | CompactionError::Overgrown { .. })) => {
            tracing::error!("{topic}-{index} cannot be compacted; retrying later: {error}")
        }
    }
    // This asserts the log's invariants.
    partition.check_log();
}

/// Counts a round's bytes, and sleeps for a moment if they are not allowed yet. `ticket` is its place in the queue.
fn pace(cleaner: &Cleaner, topics: Topics, ticket: &Cell<u64>, bytes: u64) -> Pace {
    if cleaner.is_stopped.load(Relaxed) {
        return Pace::Stop;
    }

    let node = cleaner.replicas.node();
    let bytes_per_second = node.config().log_cleaner_io_max_bytes_per_second;
    let mut throttles = cleaner.throttles.lock();
    if bytes > 0 {
        ticket.set(throttles.spend(topics, bytes));
    }
    let now_ms = node.environment().clock.monotonic_ms();
    if throttles.allows(topics, ticket.get(), bytes_per_second, now_ms) {
        return Pace::GoOn;
    }

    drop(throttles);
    std::thread::sleep(Duration::from_millis(CLEANER_PAUSE_MS));
    Pace::Wait
}

/// Returns the offset below which compaction may remove tombstones and transaction markers.
fn replicated_offset(replicas: &Replicas, partition: &Partition) -> i64 {
    let node = replicas.node();
    if !node.config().klamm_log_cleaner_wait_for_replicas {
        return i64::MAX;
    }
    // The partition may have a new replica that this broker cannot know of.
    if node.is_cut_off() {
        return 0;
    }
    partition.tombstones().replicated_offset(|| {
        let image = node.image();
        let state = image.topics.partition(key_of(partition));
        state.is_some_and(|state| state.isr.len() == state.replicas.len())
    })
}
