//! A power loss never keeps a deletion and takes the records that caused it.

use std::sync::Arc;

use klamm_log::disk::simulated::{Crash, SimulatedDisk};
use klamm_log::{LeaderAppend, Log, LogConfig, LogDirs};
use klamm_records::{BatchBuilder, NewRecord};

use crate::support::batch_of;
use crate::support::dirs::{create, formatted, load, open, partition};

/// Each record has a segment of its own, and spans several blocks of the disk.
const VALUE_BYTES: usize = 2000;

/// Stores a log start, or deletes the segments below it.
type Deletion = fn(&LogDirs, &Arc<Log>);

/// Returns a log whose record `old` is durable, and whose later record `new` of the same key is not.
fn superseded(disk: &SimulatedDisk, compact: bool) -> (LogDirs, Arc<Log>) {
    let dirs = formatted(disk, &["/a"]);
    load(&dirs, 1);
    let log = create(&dirs, 0).log;
    log.set_config(Arc::new(LogConfig {
        segment_bytes: VALUE_BYTES as u64 + 500,
        compact,
        ..LogConfig::default()
    }));

    put(&log, "state", "old");
    log.flush(1).unwrap();
    put(&log, "state", "new");
    put(&log, "other", "other");
    (dirs, log)
}

fn put(log: &Log, key: &str, value: &str) {
    let mut builder = BatchBuilder::new(0);
    builder.append(&NewRecord {
        timestamp: 0,
        key: Some(key.as_bytes()),
        value: Some(format!("{value:VALUE_BYTES$}").as_bytes()),
        headers: &[],
    });
    log.append_as_leader(&[builder.finish()], LeaderAppend::client(0, 0))
        .unwrap();
    log.advance_high_watermark(i64::MAX);
}

/// Cuts the power, and returns the log as the next startup finds it.
fn after_power_loss(disk: &SimulatedDisk, dirs: LogDirs) -> Arc<Log> {
    drop(dirs);
    disk.restart(Crash::Power);
    let dirs = open(disk, &["/a"]).unwrap();
    load(&dirs, 1);
    dirs.get(&partition(0)).unwrap().log
}

/// Returns whether `old` or `new` can be read. Unsynced records after `old` may be missing.
fn has_state(log: &Log) -> bool {
    (log.log_start_offset()..2).any(|offset| {
        let slice = log.read(offset, 2, usize::MAX, true, None);
        slice.is_ok_and(|slice| slice.data.is_some() && slice.end_offset <= 2)
    })
}

#[test]
fn a_log_start_is_stored_only_with_the_records_after_it() {
    let deletions: [Deletion; 4] = [
        |dirs, _| dirs.checkpointer().checkpoint_offsets().unwrap(),
        |dirs, _| dirs.checkpointer().checkpoint_high_watermarks().unwrap(),
        |dirs, log| {
            let logs = [Arc::clone(log)];
            dirs.checkpointer().checkpoint_starts_of(&logs).unwrap();
        },
        |_, log| assert_eq!(log.retention().delete_old_segments(0).unwrap().count, 1),
    ];
    for (number, delete) in deletions.into_iter().enumerate() {
        for seed in 0..20 {
            let disk = SimulatedDisk::seeded(seed);
            let (dirs, log) = superseded(&disk, /* compact */ false);
            assert!(log.retention().advance_log_start(1));
            delete(&dirs, &log);

            let log = after_power_loss(&disk, dirs);
            assert!(has_state(&log), "deletion {number}, seed {seed}");
        }
    }
}

#[test]
fn compaction_removes_a_record_only_after_its_successor_is_durable() {
    for operations in 0.. {
        let disk = SimulatedDisk::seeded(operations);
        let (dirs, log) = superseded(&disk, /* compact */ true);
        let cleanable = log.cleaner().cleanable(0).unwrap();
        disk.crash_after(operations);
        let is_complete = log.cleaner().compact(&cleanable, 1 << 20, 0).is_ok();

        let log = after_power_loss(&disk, dirs);
        assert!(has_state(&log), "after {operations} operations");
        if is_complete {
            break;
        }
    }
}

#[test]
fn a_producer_outlives_a_power_loss_after_the_deletion_of_its_records() {
    for seed in 0..20 {
        let disk = SimulatedDisk::seeded(seed);
        let dirs = formatted(&disk, &["/a"]);
        load(&dirs, 1);
        let log = create(&dirs, 0).log;
        log.append_as_leader(&[batch_of((7, 0), 0, &["a"])], LeaderAppend::client(0, 0))
            .unwrap();
        log.advance_high_watermark(1);
        log.flush(1).unwrap();

        let deleted = log.retention().delete_old_segments(i64::MAX).unwrap();
        assert_eq!(deleted.count, 1);

        let log = after_power_loss(&disk, dirs);
        assert_eq!(log.producer_table().producer_count(), 1, "seed {seed}");
    }
}
