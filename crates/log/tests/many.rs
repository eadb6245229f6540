//! A directory with many logs: few open files, syncs of the volume, and starts from summaries.

use std::io::ErrorKind;
use std::path::Path;
use std::sync::Arc;

use crate::support::dirs::{
    append, create, formatted, formatted_on, load, metadata, moved, open, partition,
};
use crate::support::{batch, batch_of, marker, transactional, values};
use klamm_log::bounds::MANY_LOGS;
use klamm_log::disk::simulated::{Crash, Fault, Operation, SimulatedDisk};
use klamm_log::disk::{self, Access, Disk, RealDisk};
use klamm_log::{LeaderAppend, Loading, Log, LogConfig, LogDirs, read_offsets};

const SUMMARIES: &str = "/a/.klamm_log_summaries";
const COUNT: i32 = MANY_LOGS as i32;

fn log(dirs: &LogDirs, number: i32) -> Arc<Log> {
    dirs.get(&partition(number)).unwrap().log
}

/// Creates many logs. The first six have segments, producers, transactions and epochs; the others are empty.
fn fill(dirs: LogDirs) -> LogDirs {
    load(&dirs, 1);
    (0..COUNT).for_each(|number| _ = create(&dirs, number).log.assign_epoch(0));
    for number in 0..6 {
        let log = log(&dirs, number);
        log.set_config(Arc::new(LogConfig {
            segment_bytes: 200,
            ..LogConfig::default()
        }));
        let batches = [
            batch(5000, &["plain"]),
            batch_of((1, 0), 0, &["once", "only"]),
            transactional((2, 0), 0, &["aborted"]),
            marker((2, 0), true, 0),
            transactional((3, 0), 0, &["open"]),
            batch(9000, &["last"]),
        ];
        for (epoch, batch) in (0..=number).zip(batches) {
            log.append_as_leader(&[batch], LeaderAppend::coordinator(epoch, 0))
                .unwrap();
        }
        log.assign_epoch(9);
        log.advance_high_watermark(6);
        log.retention().advance_log_start(i64::from(number % 2));
    }
    dirs
}

fn restart(disk: &SimulatedDisk) -> (LogDirs, usize) {
    disk.restart(Crash::Power);
    let dirs = open(disk, &["/a"]).unwrap();
    let report = load(&dirs, 1);
    assert!(report.failed.is_empty(), "{report:?}");
    (dirs, report.summarized)
}

fn stopped(seed: u64) -> SimulatedDisk {
    let disk = SimulatedDisk::seeded(seed);
    fill(formatted(&disk, &["/a"])).close(1, 1).unwrap();
    disk
}

/// Everything that a broker can ask of the first logs.
fn seen(dirs: &LogDirs) -> Vec<String> {
    let describe = |number| {
        let replica = dirs.get(&partition(number)).unwrap();
        let log = replica.log;
        log.check_invariants();
        let (start, end) = (log.log_start_offset(), log.log_end_offset());
        let offsets = [
            start,
            log.last_stable_offset(),
            log.high_watermark(),
            log.recovery_point(),
            end,
        ];
        let transactions = (
            log.producer_table().producers(),
            log.reader().aborted_transactions(start, end).unwrap(),
        );
        let files = (replica.topic_id, log.segment_base_offsets(), log.size());
        format!(
            "{:?}",
            (
                offsets,
                files,
                log.epochs(),
                transactions,
                values(&log, start)
            )
        )
    };
    (0..8).map(describe).collect()
}

#[test]
fn logs_from_summaries_equal_logs_from_files_and_stay_so() {
    let (with, without) = (stopped(1), stopped(1));
    for round in 0..4 {
        without.remove(Path::new(SUMMARIES)).unwrap();
        without.sync_volume(Path::new("/a")).unwrap();
        with.inject(Fault::always(Operation::Open, "topic-", ErrorKind::Other));
        let ((fast, summarized), (slow, none)) = (restart(&with), restart(&without));
        with.heal();
        assert_eq!((summarized, none), (MANY_LOGS, 0));
        assert_eq!(seen(&fast), seen(&slow), "round {round}");
        for dirs in [fast, slow] {
            // A follower continues the last epoch that has records.
            for log in [log(&dirs, round), log(&dirs, 6)] {
                let how = LeaderAppend::client(log.latest_epoch().unwrap_or(0), 0);
                log.append_as_leader(&[batch(1, &["more"])], how).unwrap();
            }
            log(&dirs, 5).truncate_to(i64::from(6 - round), 0).unwrap();
            dirs.close(i64::from(round) + 2, 1).unwrap();
        }
    }
    with.corrupt(Path::new(SUMMARIES), 50, b"damage").unwrap();
    let (from_files, summarized) = restart(&with);
    assert_eq!(
        (seen(&from_files), summarized),
        (seen(&restart(&without).0), 0)
    );
}

#[test]
fn summaries_are_ignored_after_a_program_that_does_not_know_them() {
    for is_stopped_cleanly in [true, false] {
        let disk = stopped(1);
        let old = disk::read_file(&disk, Path::new(SUMMARIES), u64::MAX).unwrap();
        let (dirs, _) = restart(&disk);
        if is_stopped_cleanly {
            dirs.close(2, 1).unwrap();
        }
        disk::replace_file(&disk, Path::new(SUMMARIES), &old, true).unwrap();
        assert_eq!(restart(&disk).1, 0);
    }
}

#[test]
fn folders_that_changed_during_the_stop_are_read() {
    let folder = tempfile::tempdir().unwrap();
    let open = || formatted_on(Arc::new(RealDisk), &[folder.path().to_str().unwrap()]);
    fill(open()).close(1, 2).unwrap();
    let segment = |number| {
        folder
            .path()
            .join(format!("topic-{number}/00000000000000000000.log"))
    };
    RealDisk
        .open(&segment(0), Access::Write)
        .unwrap()
        .set_size(30)
        .unwrap();
    std::fs::remove_file(segment(4)).unwrap();
    // The clock may not have ticked since the stop.
    std::fs::File::open(folder.path().join("topic-4"))
        .unwrap()
        .set_modified(std::time::UNIX_EPOCH)
        .unwrap();
    let dirs = open();
    let summarized = load(&dirs, 2).summarized;
    assert_eq!(
        summarized,
        if RealDisk.syncs_volume(folder.path()) {
            MANY_LOGS - 2
        } else {
            0
        }
    );
    assert_eq!(
        (
            log(&dirs, 0).log_end_offset(),
            log(&dirs, 4).damage().first_missing_offset()
        ),
        (0, Some(0))
    );
}

#[test]
fn a_start_after_a_kill_recovers_only_the_logs_that_changed() {
    let folder = tempfile::tempdir().unwrap();
    let open = || formatted_on(Arc::new(RealDisk), &[folder.path().to_str().unwrap()]);
    fill(open()).close(1, 2).unwrap();
    let modified_ms = |name| {
        RealDisk
            .metadata(&folder.path().join(name))
            .unwrap()
            .modified_ms
    };
    let stopped_ms = modified_ms(".kafka_cleanshutdown");
    while std::fs::write(folder.path().join("clock"), "tick").is_ok()
        && modified_ms("clock") <= stopped_ms
    {}
    let dirs = open();
    let config_of = &|_: &_| Arc::default();
    dirs.load(&Loading {
        config_of,
        except: &metadata(),
        threads: 2,
        now_ms: stopped_ms + 3000,
    })
    .unwrap();
    let write = |number, value| {
        log(&dirs, number)
            .append_as_leader(&[batch(5000, &[value])], LeaderAppend::client(9, 0))
            .unwrap();
    };
    // Only the modification time tells of this change, since the segment gets its old size.
    log(&dirs, 0).truncate_to(0, 0).unwrap();
    write(0, "other");
    write(1, "more");
    log(&dirs, 2)
        .truncate_fully_and_start_at(20, 20, 0)
        .unwrap();
    log(&dirs, 3).retention().advance_log_start(4);
    assert!(
        log(&dirs, 3)
            .retention()
            .delete_old_segments(0)
            .unwrap()
            .count
            > 0
    );
    write(6, "first");
    drop(dirs);

    let start = || {
        let dirs = open();
        let summarized = load(&dirs, 2).summarized;
        (seen(&dirs), summarized)
    };
    let is_supported = RealDisk.syncs_volume(folder.path()) && RealDisk.boot_id().is_some();
    let (first, second) = (start(), start());
    assert_eq!(first.1, if is_supported { MANY_LOGS - 5 } else { 0 });
    assert!(first.0[0].contains("other"), "{}", first.0[0]);
    assert_eq!(first, second);
    let _ = std::fs::remove_file(folder.path().join(".klamm_log_summaries"));
    assert_eq!(start(), (first.0, 0));
}

#[test]
fn a_kill_recovers_logs_whose_modification_time_may_come_again() {
    let folder = tempfile::tempdir().unwrap();
    let open = || formatted_on(Arc::new(RealDisk), &[folder.path().to_str().unwrap()]);
    fill(open()).close(1, 2).unwrap();
    load(&open(), 2);
    assert_eq!(load(&open(), 2).summarized, 0);
}

#[test]
fn deleted_segments_do_not_outlive_a_start() {
    let disk = SimulatedDisk::seeded(1);
    let dirs = fill(formatted(&disk, &["/a"]));
    log(&dirs, 5).retention().advance_log_start(4);
    assert_eq!(
        log(&dirs, 5)
            .retention()
            .delete_old_segments(0)
            .unwrap()
            .count,
        1
    );
    dirs.close(1, 1).unwrap();
    assert_eq!(restart(&disk).1, MANY_LOGS - 1);
    assert!(
        disk.list(Path::new("/a/topic-5"))
            .unwrap()
            .iter()
            .all(|file| !file.name.ends_with(".deleted"))
    );
}

#[test]
fn a_power_loss_during_the_stop_keeps_flushed_records() {
    let all = |dirs: &LogDirs| {
        (0..6)
            .map(|number| values(&log(dirs, number), 1))
            .collect::<Vec<_>>()
    };
    for seed in 0.. {
        let disk = SimulatedDisk::seeded(seed);
        let dirs = fill(formatted(&disk, &["/a"]));
        (0..6).for_each(|number| _ = log(&dirs, number).flush(i64::MAX).unwrap());
        let expected = all(&dirs);
        disk.crash_after(seed * seed * 2);
        let is_done = dirs.close(1, 1).is_ok() && !disk.is_down();
        let (dirs, summarized) = restart(&disk);
        assert_eq!(all(&dirs), expected, "seed {seed}");
        if is_done {
            return assert_eq!(summarized, MANY_LOGS);
        }
    }
}

#[test]
fn appends_to_more_logs_than_open_files_never_wait_for_the_device() {
    let disk = SimulatedDisk::seeded(1);
    let dirs = fill(formatted(&disk, &["/a"]));
    dirs.directories().sync_new_folders().unwrap();
    disk.inject(Fault::always(Operation::Sync, "", ErrorKind::Other));
    (10..50).for_each(|number| append(&dirs.get(&partition(number)).unwrap(), "value"));
    disk.heal();
    log(&dirs, 10).flush(1).unwrap();
    let (dirs, _) = restart(&disk);
    assert_eq!(values(&log(&dirs, 10), 0), [(0, "value".to_owned())]);
    assert_eq!(
        dirs.replicas()
            .iter()
            .filter(|(_, replica)| replica.topic_id.is_some())
            .count(),
        MANY_LOGS
    );
}

#[test]
fn a_failed_sync_of_the_volume_fails_every_log_that_relied_on_it() {
    let disk = SimulatedDisk::seeded(1);
    let dirs = fill(formatted(&disk, &["/a"]));
    (10..50).for_each(|number| append(&dirs.get(&partition(number)).unwrap(), "value"));
    disk.inject(Fault::once(Operation::Sync, "/a", ErrorKind::Other));
    for number in [10, 11] {
        assert_eq!(
            log(&dirs, number).flush(1).unwrap_err().path,
            Path::new("/a")
        );
    }
    dirs.close(1, 1).unwrap_err();
    assert!(!restart(&disk).0.directories()[0].was_clean());
}

#[test]
fn logs_that_closed_are_synced_even_if_another_cannot_close() {
    let disk = SimulatedDisk::seeded(1);
    let dirs = fill(formatted(&disk, &["/a"]));
    (10..20).for_each(|number| append(&dirs.get(&partition(number)).unwrap(), "value"));
    disk.inject(Fault::once(
        Operation::Write,
        ".snapshot",
        ErrorKind::StorageFull,
    ));
    dirs.close(1, 1).unwrap_err();
    let (dirs, _) = restart(&disk);
    assert!((10..20).all(|number| log(&dirs, number).log_end_offset() == 1));
}

#[test]
fn recovery_frees_no_blocks_of_logs_that_were_idle_since_a_clean_stop() {
    let disk = stopped(1);
    let expected = seen(&restart(&disk).0);
    for operation in [Operation::Truncate, Operation::Name] {
        disk.inject(Fault::always(operation, "topic-1/", ErrorKind::Other));
    }
    let (dirs, summarized) = restart(&disk);
    assert_eq!((&seen(&dirs)[..2], summarized), (&expected[..2], 0));
}

#[test]
fn checkpoints_are_written_only_when_they_have_to_change() {
    let disk = SimulatedDisk::seeded(1);
    let dirs = fill(formatted(&disk, &["/a"]));
    let log = log(&dirs, 4);
    log.flush(6).unwrap();
    log.append_as_leader(&[batch(1, &["diverging"])], LeaderAppend::client(9, 0))
        .unwrap();
    dirs.checkpointer().checkpoint_offsets().unwrap();
    dirs.checkpointer().checkpoint_high_watermarks().unwrap();
    let cut = |offset| {
        assert!(log.truncate_to(offset, 0).unwrap());
        dirs.checkpointer()
            .checkpoint_cut(&log)
            .and_then(|()| dirs.checkpointer().checkpoint_high_watermarks())
            .unwrap();
    };
    disk.inject(Fault::always(
        Operation::Write,
        "offset-checkpoint",
        ErrorKind::Other,
    ));
    cut(6);
    disk.heal();
    cut(3);
    for name in [
        "/a/recovery-point-offset-checkpoint",
        "/a/replication-offset-checkpoint",
    ] {
        assert_eq!(
            read_offsets(&disk, Path::new(name)).unwrap()[&partition(4)],
            3
        );
    }
}

#[test]
fn a_deletion_rewrites_no_checkpoint_and_leaves_nothing_to_the_next_partition_of_its_name() {
    for (crashes_between, is_full) in [(false, false), (true, false), (true, true)] {
        let disk = SimulatedDisk::seeded(1);
        let mut dirs = fill(formatted(&disk, &["/a"]));
        create(&dirs, COUNT);
        log(&dirs, 5).flush(6).unwrap();
        dirs.checkpointer()
            .checkpoint_offsets()
            .and_then(|()| dirs.checkpointer().checkpoint_high_watermarks())
            .unwrap();
        disk.inject(Fault::always(
            Operation::Write,
            "offset-checkpoint",
            ErrorKind::Other,
        ));
        assert!(dirs.delete_all(&[moved(5)], 0).is_empty());
        create(&dirs, COUNT + 1);
        disk.heal();
        if is_full {
            disk.inject(Fault::always(
                Operation::Write,
                "offset-checkpoint",
                ErrorKind::StorageFull,
            ));
        }
        if crashes_between {
            dirs = restart(&disk).0;
            disk.heal();
        }
        let replica = create(&dirs, 5);
        (0..3).for_each(|_| append(&replica, "new"));
        replica.log.flush(3).unwrap();
        let log = log(&restart(&disk).0, 5);
        assert_eq!(
            (
                log.log_start_offset(),
                log.high_watermark(),
                log.log_end_offset()
            ),
            (0, 0, 3)
        );
    }
}

#[test]
fn the_high_watermark_checkpoint_follows_each_change_after_an_idle_round() {
    let disk = SimulatedDisk::seeded(1);
    let dirs = fill(formatted(&disk, &["/a"]));
    let checkpointed = |number| {
        dirs.checkpointer().checkpoint_high_watermarks().unwrap();
        let path = Path::new("/a/replication-offset-checkpoint");
        let offsets = read_offsets(&**dirs.disk(), path).unwrap();
        offsets.get(&partition(number)).copied()
    };
    for offset in [1, 1, 3, 3] {
        log(&dirs, 5).set_high_watermark(offset);
        assert_eq!(checkpointed(5), Some(offset));
    }

    // The file changes, but the log does not.
    dirs.checkpointer().lower_high_watermark(&log(&dirs, 5), 1);
    assert_eq!(checkpointed(5), Some(3));

    create(&dirs, COUNT);
    assert_eq!(checkpointed(COUNT), Some(0));

    log(&dirs, 5).set_high_watermark(4);
    disk.set_capacity(disk.used_bytes());
    assert!(dirs.checkpointer().checkpoint_high_watermarks().is_err());
    disk.set_capacity(u64::MAX);
    assert_eq!(checkpointed(5), Some(4));
}
