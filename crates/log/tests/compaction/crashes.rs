//! A crash or a disk error at any moment of a compaction loses nothing.

use std::path::Path;
use std::sync::Arc;

use super::{
    MAP_BYTES, Model, assert_verified, compact_at, config, disk_files, fill, new_log, put, roll,
    state, without_tombstones,
};
use crate::support::interposed::{InterposedDisk, Moment};
use crate::support::{DIR, open_simulated, opening, simulated, sync_folders};
use klamm_log::disk::Disk;
use klamm_log::disk::simulated::{Crash, Fault, Operation, SimulatedDisk};
use klamm_log::{CompactionError, Log, LogConfig, LogOpening, OpenFiles};
use klamm_random::Random;

/// The machine goes down in every operation of a round, with the power or without.
#[test]
fn a_stop_at_any_moment_loses_nothing() {
    for crash in [Crash::Power, Crash::Process] {
        for operations in 0.. {
            let disk = simulated(operations);
            sync_folders(&disk);
            let opening = LogOpening {
                config: Arc::new(config()),
                ..opening(DIR)
            };
            let (log, _) = open_simulated(&disk, opening.clone());
            let mut model = Model::new();
            fill(&log, &mut Random::new(operations), &mut model, 20);
            let recovery_point = log.flush(log.log_end_offset()).unwrap().recovery_point;
            disk.crash_after(operations);
            let result = log
                .cleaner()
                .compact(&log.cleaner().cleanable(0).unwrap(), MAP_BYTES, 0);
            if result.is_ok() && !disk.is_down() {
                assert!(operations > 20, "the round was too small to tell");
                break;
            }
            drop(log);
            disk.restart(crash);
            let after = LogOpening {
                was_clean: false,
                is_contiguous: false,
                recovery_point,
                ..opening
            };
            let (log, report) = open_simulated(&disk, after);
            assert_eq!(report.truncation, None, "{operations}");
            assert_eq!(
                without_tombstones(&state(&log)),
                without_tombstones(&model),
                "{operations}"
            );
            assert_verified(&disk, &log);
            compact_at(&log, 0);
            assert_eq!(
                without_tombstones(&state(&log)),
                without_tombstones(&model),
                "{operations}"
            );
        }
    }
}

/// Each rename, removal and sync of a round fails in turn.
#[test]
fn an_error_at_any_moment_is_reported_and_loses_nothing() {
    for operation in [Operation::Name, Operation::Sync] {
        let mut has_failed = false;
        for after in 0..40 {
            let (disk, log) = new_log(config());
            for (key, value) in [("a", "1"), ("b", "1"), ("b", "2")] {
                put(&log, &[(key, Some(value))]);
            }
            roll(&log);
            let recovery_point = log.flush(log.log_end_offset()).unwrap().recovery_point;
            let model = state(&log);
            let cleanable = log.cleaner().cleanable(0).unwrap();

            disk.inject(Fault {
                after,
                ..Fault::once(operation, DIR, std::io::ErrorKind::StorageFull)
            });
            let result = log.cleaner().compact(&cleanable, MAP_BYTES, 0);
            disk.heal();
            let case = format!("{operation:?} {after}: {result:?}");
            if log.is_failed() {
                has_failed = true;
                assert!(matches!(result, Err(CompactionError::Storage(_))), "{case}");
            }
            // This must not list a segment that the start replaces. It may fail to read a half-renamed one.
            let _ = log.manifest().save();

            drop(log);
            disk.restart(Crash::Process);
            let opening = LogOpening {
                config: Arc::new(config()),
                last_writer: klamm_log::LastWriter::ThisRelease,
                was_clean: false,
                is_contiguous: false,
                recovery_point,
                ..opening(DIR)
            };
            let (log, _) = open_simulated(&disk, opening);
            assert!(!log.damage().is_suspect(), "{case}");
            assert_eq!(state(&log), model, "{case}");
        }
        assert!(has_failed, "{operation:?}");
    }
}

/// Has `act` called once the new segment's files durably end with `.swap`, while the log's lock is free.
fn before_swap(interposed: &InterposedDisk, disk: &SimulatedDisk, act: Box<dyn FnOnce() + Send>) {
    let again = interposed.clone();
    let disk = disk.clone();
    interposed.during(Moment::FolderSync, DIR, move || {
        if disk_files(&disk, ".swap").is_empty() {
            before_swap(&again, &disk, act);
        } else {
            act();
        }
    });
}

/// Lets `meanwhile` happen just before a swap, and kills the process at each later operation in turn. Returns the
/// repairs of all the starts.
fn assert_no_harm_by_a_kill_after(meanwhile: fn(&Log)) -> String {
    let mut repairs = Vec::new();
    for operations in 0..20 {
        let disk = simulated(1);
        sync_folders(&disk);
        let interposed = InterposedDisk::new(&disk);
        let opening = LogOpening {
            config: Arc::new(config()),
            ..opening(DIR)
        };
        let opened = Log::open(
            Arc::new(interposed.clone()),
            OpenFiles::new(100),
            opening.clone(),
        );
        let log = Arc::new(opened.unwrap().0);
        for key in ["a", "a", "b", "c", "d"] {
            put(&log, &[(key, Some("1"))]);
        }
        roll(&log);
        let recovery_point = log.flush(log.log_end_offset()).unwrap().recovery_point;
        let model = state(&log);

        let same_log = log.clone();
        let same_disk = disk.clone();
        let act = move || {
            meanwhile(&same_log);
            same_disk.crash_after(operations);
        };
        before_swap(&interposed, &disk, Box::new(act));
        let _ = log
            .cleaner()
            .compact(&log.cleaner().cleanable(0).unwrap(), MAP_BYTES, 0);
        assert!(interposed.is_done());

        drop(log);
        disk.restart(Crash::Process);
        let after = LogOpening {
            last_writer: klamm_log::LastWriter::ThisRelease,
            was_clean: false,
            is_contiguous: false,
            recovery_point,
            ..opening
        };
        let (log, report) = open_simulated(&disk, after);
        assert!(
            !log.damage().is_suspect(),
            "{operations}: {:?}",
            log.damage()
        );
        assert_verified(&disk, &log);
        assert_eq!(state(&log), model, "{operations}");
        repairs.extend(report.repairs);
    }
    repairs.join("\n")
}

#[test]
fn a_checkpoint_during_a_swap_does_not_make_it_look_like_damage() {
    assert_no_harm_by_a_kill_after(|log| log.manifest().save().unwrap());
}

#[test]
fn a_refused_swap_leaves_no_new_index_beside_the_old_log_file() {
    let repairs = assert_no_harm_by_a_kill_after(|log| {
        log.set_config(Arc::new(LogConfig {
            compact: false,
            ..config()
        }));
    });
    assert!(
        !repairs.contains("is renamed to match its log file"),
        "{repairs}"
    );
}

/// The log file takes its place first, its indexes follow; a stop in between leaves them with the name they
/// had.
#[test]
fn indexes_that_a_stop_left_behind_follow_their_log_file() {
    let (disk, log) = new_log(config());
    put(&log, &[("a", Some("1"))]);
    roll(&log);
    log.close(true).unwrap();
    let file = |name: &str| Path::new(DIR).join(name);
    let names = [
        "00000000000000000000.index",
        "00000000000000000000.timeindex",
    ];
    for name in names {
        disk.rename(&file(name), &file(&format!("{name}.swap")))
            .unwrap();
    }
    disk.rename(
        &file(names[0]).with_extension("index.swap"),
        &file("00000000000000000077.index.swap"),
    )
    .unwrap();
    let reopen = || {
        open_simulated(
            &disk,
            LogOpening {
                config: Arc::new(config()),
                ..opening(DIR)
            },
        )
    };
    let (log, report) = reopen();
    let repairs = report.repairs.join("\n");
    assert!(
        repairs.contains("00000000000000000000.timeindex.swap is renamed to match its log file"),
        "{repairs}"
    );
    assert!(
        repairs.contains("00000000000000000077.index.swap belongs to no log file and is removed"),
        "{repairs}"
    );
    assert_eq!(disk_files(&disk, ".swap"), [] as [String; 0]);
    log.close(true).unwrap();
    let (log, report) = reopen();
    assert!(report.is_empty(), "{report}");
    assert_verified(&disk, &log);
}

#[test]
fn a_segment_that_goes_with_a_power_loss_right_after_its_compaction_is_missed() {
    let (disk, log) = new_log(config());
    for key in ["a", "b", "c", "d"] {
        put(&log, &[(key, Some(&"x".repeat(300)))]);
    }
    log.flush(i64::MAX).unwrap();
    log.cleaner()
        .compact(&log.cleaner().cleanable(0).unwrap(), MAP_BYTES, 0)
        .unwrap();
    let compacted_to = log.compacted_to();
    assert_eq!(compacted_to, 3);

    drop(log);
    disk.restart(Crash::Power);
    disk.erase(&Path::new(DIR).join("00000000000000000001.log"))
        .unwrap();
    let opening = LogOpening {
        config: Arc::new(config()),
        compacted_to,
        last_writer: klamm_log::LastWriter::ThisRelease,
        ..opening(DIR)
    };
    let (log, _) = open_simulated(&disk, opening);
    assert_eq!(log.damage().first_missing_offset(), Some(1));
}
