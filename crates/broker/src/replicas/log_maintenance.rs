//! Periodic work on logs: retention, flushes by time, checkpoints, expiry of producers, removal
//! and closing of files.
//!
//! All of it waits on the disk, and so runs on helper threads, one piece of work at a time.

use std::collections::BTreeMap;
use std::ops::RangeInclusive;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use klamm_log::{Log, LogDirs, StorageError};
use klamm_replica::FetchKey;
use parking_lot::Mutex;
use tokio::sync::Notify;

use crate::condition::DiskState;
use crate::condition::room::wanted_bytes;
use crate::environment::TaskThread;
use crate::replicas::partition::{Partition, TopicFeature};
use crate::replicas::replication::key_of;
use crate::replicas::{Replicas, cleaner, trash};

/// How often files whose deletion is due are looked for.
const SWEEP_MS: i64 = 1000;

/// How often retention is applied while a disk is low on space.
const URGENT_RETENTION_MS: i64 = 2000;

/// The bounds of the time between two looks for logs that are due for a flush by time.
const FLUSH_PERIOD_MS: RangeInclusive<i64> = 10..=1000;

/// How often new records are synced, with `klamm.durable.writes.enable`.
const BACKGROUND_SYNC_MS: i64 = 1000;

/// How often the logs that were not written since the last time give up the bytes that they keep in memory.
const IDLE_TAILS_MS: i64 = 5000;

/// The shortest time between two checkpoints for the log starts of followers.
const LOG_STARTS_PAUSE_MS: u64 = 1000;

/// How often files are closed that were not used since the last time.
const UNUSED_FILES_MS: i64 = 30_000;

/// A task: how long to wait for the next one, and what it does.
struct PeriodicTask {
    name: &'static str,
    interval_ms: fn(&Replicas) -> i64,
    first_delay_ms: fn(&Replicas) -> i64,
    work: fn(&MaintenanceContext),
}

/// The replicas and directories that the tasks work on.
#[derive(Clone)]
struct MaintenanceContext {
    replicas: Arc<Replicas>,
    /// Set if the metadata log has a directory of its own.
    metadata_dirs: Option<Arc<LogDirs>>,
}

const TASKS: &[PeriodicTask] = &[
    PeriodicTask {
        name: "retention",
        interval_ms: |replicas| replicas.node().config().log_retention_check_interval_ms,
        first_delay_ms: |replicas| replicas.node().config().log_initial_task_delay_ms,
        work: delete_old_segments,
    },
    PeriodicTask {
        name: "retention on a disk that fills up",
        interval_ms: |_| URGENT_RETENTION_MS,
        first_delay_ms: |_| URGENT_RETENTION_MS,
        work: delete_old_segments_if_space_is_low,
    },
    PeriodicTask {
        name: "recovery point and log start offset checkpoint",
        interval_ms: checkpoint_interval_ms,
        first_delay_ms: |replicas| replicas.node().config().log_initial_task_delay_ms,
        work: checkpoint_offsets,
    },
    PeriodicTask {
        name: "high watermark checkpoint",
        interval_ms: |replicas| {
            replicas
                .node()
                .config()
                .replica_high_watermark_checkpoint_interval_ms
        },
        // This checkpoint also shows the next startup that the manifests can be trusted.
        first_delay_ms: |_| 0,
        work: checkpoint_high_watermarks,
    },
    PeriodicTask {
        name: "producer expiration",
        interval_ms: |replicas| {
            i64::from(
                replicas
                    .node()
                    .config()
                    .producer_id_expiration_check_interval_ms,
            )
        },
        first_delay_ms: |replicas| {
            i64::from(
                replicas
                    .node()
                    .config()
                    .producer_id_expiration_check_interval_ms,
            )
        },
        work: forget_producers,
    },
    PeriodicTask {
        name: "sweep",
        interval_ms: |_| SWEEP_MS,
        first_delay_ms: |_| SWEEP_MS,
        work: delete_files,
    },
    PeriodicTask {
        name: "cleanup of truncated segments",
        interval_ms: |_| SWEEP_MS,
        first_delay_ms: |_| SWEEP_MS,
        work: sweep_cuts,
    },
    PeriodicTask {
        name: "periodic flush",
        interval_ms: flush_period_ms,
        first_delay_ms: flush_period_ms,
        work: flush_by_time,
    },
    PeriodicTask {
        name: "background sync",
        interval_ms: |_| BACKGROUND_SYNC_MS,
        first_delay_ms: |_| BACKGROUND_SYNC_MS,
        work: |context| context.replicas.flush_queues.background.start_rounds(),
    },
    PeriodicTask {
        name: "check for failed syncs",
        interval_ms: |_| SWEEP_MS,
        first_delay_ms: |_| SWEEP_MS,
        work: note_failed_syncs,
    },
    PeriodicTask {
        name: "sync of new directories",
        interval_ms: |_| SWEEP_MS,
        first_delay_ms: |_| SWEEP_MS,
        work: sync_new_folders,
    },
    PeriodicTask {
        name: "release of cached records of idle partitions",
        interval_ms: |_| IDLE_TAILS_MS,
        first_delay_ms: |_| IDLE_TAILS_MS,
        work: release_idle_tails,
    },
    PeriodicTask {
        name: "closing of unused files",
        interval_ms: |_| UNUSED_FILES_MS,
        first_delay_ms: |_| UNUSED_FILES_MS,
        work: close_unused_files,
    },
];

/// Starts all tasks, and compaction.
pub(crate) fn start(replicas: &Arc<Replicas>, metadata_dirs: Option<Arc<LogDirs>>) {
    for task in TASKS {
        let context = MaintenanceContext {
            replicas: replicas.clone(),
            metadata_dirs: metadata_dirs.clone(),
        };
        replicas
            .node()
            .environment()
            .spawn(TaskThread::Control, move || run(context, task));
    }

    cleaner::start(replicas);

    let storing = replicas.clone();
    replicas
        .node()
        .environment()
        .spawn(TaskThread::Control, move || {
            store_followers_log_starts(storing)
        });
}

/// The logs whose start a follower has moved, and that are not in a checkpoint yet.
#[derive(Default)]
pub(super) struct MovedLogStarts {
    logs: Mutex<BTreeMap<FetchKey, Arc<Log>>>,
    added: Notify,
}

impl MovedLogStarts {
    pub(super) fn note(&self, partition: &Partition) {
        self.logs
            .lock()
            .insert(key_of(partition), partition.log().clone());
        self.added.notify_one();
    }
}

/// Writes the log starts down as soon as a follower has moved one, so that deleted records stay deleted if it leads
/// after a crash.
async fn store_followers_log_starts(replicas: Arc<Replicas>) {
    loop {
        replicas.moved_log_starts.added.notified().await;
        let storing = replicas.clone();
        let store = move || {
            let moved = std::mem::take(&mut *storing.moved_log_starts.logs.lock());
            if let Err(error) = storing
                .log_dirs()
                .checkpointer()
                .checkpoint_starts_of(&Vec::from_iter(moved.values().cloned()))
            {
                storing.note_storage_error(&error);
                // A full disk may have room by the next time.
                let mut logs = storing.moved_log_starts.logs.lock();
                let newer = std::mem::replace(&mut *logs, moved);
                logs.extend(newer);
            }
        };
        if replicas.node().environment().blocking(store).await.is_err() {
            return;
        }
        tokio::time::sleep(Duration::from_millis(LOG_STARTS_PAUSE_MS)).await;
    }
}

async fn run(context: MaintenanceContext, task: &'static PeriodicTask) {
    let replicas = context.replicas.clone();
    let mut wait_ms = (task.first_delay_ms)(&replicas);
    loop {
        tokio::time::sleep(Duration::from_millis(wait_ms.max(1) as u64)).await;
        let context = context.clone();
        if replicas
            .node()
            .environment()
            .blocking(move || (task.work)(&context))
            .await
            .is_err()
        {
            return tracing::debug!("ending the task '{}': the broker is stopping", task.name);
        }
        wait_ms = (task.interval_ms)(&replicas);
    }
}

/// Recovery points and log starts are written together, as often as the more frequent of the two is wanted.
fn checkpoint_interval_ms(replicas: &Replicas) -> i64 {
    let config = replicas.node().config();
    let recovery_points = config.log_flush_offset_checkpoint_interval_ms;
    let log_starts = config.log_flush_start_offset_checkpoint_interval_ms;
    i64::from(recovery_points.min(log_starts))
}

/// An operator who shortens the retention to free a disk must not wait for `log.retention.check.interval.ms`.
fn delete_old_segments_if_space_is_low(context: &MaintenanceContext) {
    let node = context.replicas.node();
    let free_bytes_min = node.config().klamm_disk_free_bytes_min.max(0) as u64;
    let disks = node.condition().disks();
    let mut spaces = disks.iter().filter_map(|disk| disk.space);
    if spaces.any(|space| space.usable_bytes < wanted_bytes(space.total_bytes, free_bytes_min)) {
        delete_old_segments(context);
    }

    // A full disk may have no space for a new segment's files.
    let nearly_full = disks
        .iter()
        .filter(|disk| disk.state == DiskState::NearlyFull);
    for disk in nearly_full {
        roll_compacted_logs(&context.replicas, &disk.path);
    }
}

/// Compaction skips the active segment, and a disk that rejects appends would never get another one.
fn roll_compacted_logs(replicas: &Replicas, directory: &Path) {
    let now_ms = replicas.node().environment().clock.now_ms();
    for partition in replicas.hosted().partitions() {
        let log = Arc::clone(&partition.log());
        if !log.config().compact || log.dir().parent() != Some(directory) {
            continue;
        }

        if let Err(error) = log.writer().roll_if_overdue(now_ms) {
            note_error_of(replicas, &log, &error);
        }
        partition.check_log();
    }
}

fn delete_old_segments(MaintenanceContext { replicas, .. }: &MaintenanceContext) {
    let now_ms = replicas.node().environment().clock.now_ms();
    for partition in replicas.hosted().partitions() {
        // Without the checkpoint, a tiered log keeps the segments below its start. The tier knows which of them
        // can go without leaving a gap, and evicts them.
        let log = Arc::clone(&partition.log());
        let start = replicas.log_dirs().checkpointer().checkpoint_start(&log);
        let start = start
            .inspect_err(|error| replicas.note_storage_error(error))
            .unwrap_or(0);

        match log.retention().delete_old_segments_up_to(start, now_ms) {
            Ok(deleted) if deleted.count > 0 => tracing::info!(
                "{}-{}: {} old segments of {} bytes deleted; the log start offset is now {}",
                partition.topic(),
                partition.index(),
                deleted.count,
                deleted.bytes,
                deleted.log_start_offset,
            ),
            Ok(_) => {}
            Err(error) => note_error_of(replicas, &log, &error),
        }
        partition.check_log();
    }
}

fn checkpoint_offsets(
    MaintenanceContext {
        replicas,
        metadata_dirs,
    }: &MaintenanceContext,
) {
    if let Err(error) = replicas.log_dirs().checkpointer().checkpoint_offsets() {
        replicas.note_storage_error(&error);
    }
    if let Some(Err(error)) = metadata_dirs
        .as_ref()
        .map(|dirs| dirs.checkpointer().checkpoint_offsets())
    {
        tracing::error!("{error}");
    }
}

fn checkpoint_high_watermarks(MaintenanceContext { replicas, .. }: &MaintenanceContext) {
    if let Err(error) = replicas
        .log_dirs()
        .checkpointer()
        .checkpoint_high_watermarks()
    {
        replicas.note_storage_error(&error);
    }
}

fn sync_new_folders(MaintenanceContext { replicas, .. }: &MaintenanceContext) {
    if let Err(error) = replicas.log_dirs().directories().sync_new_folders() {
        tracing::warn!(
            "{error}; each new partition directory is synced to disk individually instead. Check the disk"
        );
    }
}

fn note_failed_syncs(
    MaintenanceContext {
        replicas,
        metadata_dirs,
    }: &MaintenanceContext,
) {
    replicas.log_dirs().suspects().note_failed_syncs();
    if let Some(dirs) = metadata_dirs {
        dirs.suspects().note_failed_syncs();
    }
}

fn release_idle_tails(
    MaintenanceContext {
        replicas,
        metadata_dirs,
    }: &MaintenanceContext,
) {
    replicas.log_dirs().directories().release_idle_tails();
    if let Some(dirs) = metadata_dirs {
        dirs.directories().release_idle_tails();
    }
}

fn close_unused_files(
    MaintenanceContext {
        replicas,
        metadata_dirs,
    }: &MaintenanceContext,
) {
    replicas.log_dirs().directories().close_unused_files();
    if let Some(dirs) = metadata_dirs {
        dirs.directories().close_unused_files();
    }
}

fn forget_producers(MaintenanceContext { replicas, .. }: &MaintenanceContext) {
    let now_ms = replicas.node().environment().clock.now_ms();
    for partition in replicas.hosted().partitions() {
        partition
            .log()
            .producer_table()
            .remove_expired_producers(now_ms);
    }
}

fn delete_files(MaintenanceContext { replicas, .. }: &MaintenanceContext) {
    trash::sweep(replicas);
}

/// This is a separate task, because it can be slow and must not delay freeing a full disk.
fn sweep_cuts(MaintenanceContext { replicas, .. }: &MaintenanceContext) {
    let cuts = replicas.log_dirs().trash().cuts();
    cuts.sweep(&|| replicas.node().is_stopping());
}

/// Reports an error of work on a log, unless the log has gone to the trash meanwhile.
pub(super) fn note_error_of(replicas: &Replicas, log: &Log, error: &StorageError) {
    if log.has_left() {
        tracing::debug!("{error}");
    } else {
        replicas.note_storage_error(error);
    }
}

fn flush_period_ms(replicas: &Replicas) -> i64 {
    replicas
        .node()
        .config()
        .log_flush_scheduler_interval_ms
        .clamp(*FLUSH_PERIOD_MS.start(), *FLUSH_PERIOD_MS.end())
}

fn flush_by_time(MaintenanceContext { replicas, .. }: &MaintenanceContext) {
    let now_ms = replicas.node().environment().clock.monotonic_ms();
    let period_ms = flush_period_ms(replicas);
    for partition in replicas.hosted().partitions_with(TopicFeature::FlushByTime) {
        partition.flusher().flush_if_due(now_ms, period_ms);
    }

    for partition in replicas.hosted().partitions_with(TopicFeature::Relay) {
        partition.flusher().flush_if_grown();
    }
}
