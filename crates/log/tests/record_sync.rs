//! Records that are synced without a flush survive a power loss.

use std::io;
use std::sync::Arc;

use klamm_log::disk::simulated::{Crash, Fault, Operation, SimulatedDisk};
use klamm_log::{Log, LogConfig, LogDirs, flush_together, sync_records, verify};

use crate::support::dirs::{append, create, formatted, load, open, partition};
use crate::support::values;

/// Enough logs for a sync of the volume.
const MANY: i32 = 20;
const VALUES: [&str; 3] = ["first", "second", "third"];

/// Returns new logs with unsynced records, each record in a segment of its own.
fn written(disk: &SimulatedDisk, count: i32) -> (LogDirs, Vec<Arc<Log>>) {
    let dirs = formatted(disk, &["/a"]);
    load(&dirs, 1);
    let logs = Vec::from_iter((0..count).map(|number| {
        let replica = create(&dirs, number);
        replica.log.set_config(Arc::new(LogConfig {
            segment_bytes: 100,
            ..LogConfig::default()
        }));
        for value in VALUES {
            append(&replica, value);
        }
        replica.log
    }));
    (dirs, logs)
}

fn assert_all_survive_a_power_loss(disk: &SimulatedDisk, dirs: LogDirs, count: i32) {
    drop(dirs);
    disk.restart(Crash::Power);
    let dirs = open(disk, &["/a"]).unwrap();
    load(&dirs, 1);
    for number in 0..count {
        let log = dirs.get(&partition(number)).unwrap().log;
        let found = Vec::from_iter(values(&log, 0).into_iter().map(|(_, value)| value));
        assert_eq!(found, VALUES);
        assert_eq!(log.latest_epoch(), Some(0));
    }
}

#[test]
fn few_and_many_new_logs_keep_their_records_in_a_power_loss() {
    for seed in 0..10 {
        for count in [1, 3, MANY] {
            let disk = SimulatedDisk::seeded(seed);
            let (dirs, logs) = written(&disk, count);
            assert!(sync_records(&logs).iter().all(Result::is_ok));
            assert!(logs.iter().all(|log| log.durable_offset() == 3));
            assert_all_survive_a_power_loss(&disk, dirs, count);
        }
    }
}

#[test]
fn a_power_loss_after_retention_leaves_no_torn_snapshot() {
    for seed in 0..20 {
        let disk = SimulatedDisk::seeded(seed);
        let (dirs, logs) = written(&disk, 1);
        assert!(sync_records(&logs).iter().all(Result::is_ok));
        logs[0].advance_high_watermark(3);
        assert!(logs[0].retention().advance_log_start(2));
        assert_eq!(logs[0].retention().delete_old_segments(0).unwrap().count, 2);
        let folder = logs[0].dir();

        drop((dirs, logs));
        disk.restart(Crash::Power);
        let dirs = open(&disk, &["/a"]).unwrap();
        load(&dirs, 1);
        assert_eq!(verify(&disk, &folder).unwrap(), [], "seed {seed}");
    }
}

#[test]
fn many_logs_share_one_sync() {
    let disk = SimulatedDisk::seeded(1);
    let (_dirs, logs) = written(&disk, MANY);
    disk.take_elapsed_us();
    assert!(sync_records(&logs).iter().all(Result::is_ok));
    // The simulated disk counts 1,000 microseconds for a sync.
    assert_eq!(disk.take_elapsed_us() / 1000, 1);
}

#[test]
fn a_failed_sync_makes_no_record_durable() {
    for count in [1, MANY] {
        let disk = SimulatedDisk::seeded(1);
        let (_dirs, logs) = written(&disk, count);
        disk.inject(Fault::always(Operation::Sync, "/a", io::ErrorKind::Other));
        assert!(sync_records(&logs).iter().all(Result::is_err));
        assert!(logs.iter().all(|log| log.durable_offset() == 0));
        assert!(logs.iter().all(|log| log.is_failed()));
    }
}

#[test]
fn records_that_replace_truncated_ones_are_not_durable_yet() {
    let disk = SimulatedDisk::seeded(1);
    let (dirs, logs) = written(&disk, MANY);
    assert!(sync_records(&logs).iter().all(Result::is_ok));
    logs[0].truncate_to(1, 0).unwrap();
    append(&dirs.get(&partition(0)).unwrap(), "other");
    assert_eq!(logs[0].durable_offset(), 1);
}

#[test]
fn a_flush_makes_records_durable_without_space_for_the_leader_epochs() {
    let disk = SimulatedDisk::seeded(1);
    let (dirs, logs) = written(&disk, 1);
    let full = io::ErrorKind::StorageFull;
    disk.inject(Fault::always(Operation::Write, "leader-epoch", full));
    assert!(flush_together(&logs).iter().all(Result::is_ok));
    assert_eq!((logs[0].recovery_point(), logs[0].durable_offset()), (0, 3));

    disk.heal();
    assert_all_survive_a_power_loss(&disk, dirs, 1);
}
