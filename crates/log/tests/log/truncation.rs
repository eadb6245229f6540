//! Removing records: truncation and retention.

use super::*;

#[test]
fn truncation_takes_everything_that_follows_back() {
    let (disk, log) = new_log(small());
    for n in 0..6 {
        log.append_as_leader(
            &[batch_of((1, 0), n, &["0123456789"])],
            LeaderAppend {
                leader_epoch: n,
                ..LEADER
            },
        )
        .unwrap();
    }
    log.append_as_leader(
        &[transactional((2, 0), 0, &["t"])],
        LeaderAppend {
            leader_epoch: 9,
            ..LEADER
        },
    )
    .unwrap();
    log.flush(7).unwrap();
    log.advance_high_watermark(7);
    assert!(log.truncate_to(3, 0).unwrap());
    assert_eq!(
        (
            log.log_end_offset(),
            log.high_watermark(),
            log.recovery_point()
        ),
        (3, 3, 3)
    );
    assert_eq!(log.last_stable_offset(), 3);
    assert_eq!(log.segment_base_offsets(), [0, 2]);
    assert_eq!(
        log.epochs()
            .iter()
            .map(|epoch| epoch.epoch)
            .collect::<Vec<_>>(),
        [0, 1, 2]
    );
    let states = log.producer_table().producers();
    assert_eq!((states.len(), states[0].last_sequence()), (1, 2));
    log.check_invariants();
    let next = LeaderAppend {
        leader_epoch: 10,
        ..LEADER
    };
    log.append_as_leader(&[batch_of((1, 0), 3, &["again"])], next)
        .unwrap();
    assert_eq!(values(&log, 3), [(3, "again".to_owned())]);
    assert!(!log.truncate_to(10, 0).unwrap());
    log.close(true).unwrap();
    assert_eq!(verify(&disk, Path::new(DIR)).unwrap(), []);
}

/// A follower's log is cut while consumers read from it: what they find in the files is neither damage nor a
/// broken disk.
#[test]
fn who_reads_while_the_log_is_cut_gets_what_is_left() {
    let disk = simulated(1);
    let interposed = InterposedDisk::new(&disk);
    let (log, _) = open_on(Arc::new(interposed.clone()), with(LogConfig::default()));
    let log = Arc::new(log);
    for n in 0..6 {
        append(&log, batch_of((1, 0), n, &["0123456789"])).unwrap();
    }
    log.advance_high_watermark(3);
    let (told, reads) = std::sync::mpsc::channel();
    let (reader, meanwhile) = (log.clone(), interposed.clone());
    interposed.during(Moment::FileSync, ".log", move || {
        let (begun, begins) = std::sync::mpsc::channel();
        meanwhile.during(Moment::FileRead, ".log", move || begun.send(()).unwrap());
        std::thread::spawn(move || {
            let read = reader.read(0, reader.high_watermark(), usize::MAX, true, None);
            told.send(read.map(|slice| slice.end_offset)).unwrap();
        });
        // From here on the reader goes by what was in the files before the cut.
        begins.recv().unwrap();
    });
    assert!(log.truncate_to(3, 0).unwrap());
    assert!(interposed.is_done());
    assert_eq!(reads.recv().unwrap().unwrap(), 3);
}

#[test]
fn a_log_that_was_cut_below_its_snapshots_gets_new_ones() {
    let (disk, log) = new_log(LogConfig::default());
    append(&log, batch_of((1, 0), 0, &["a"])).unwrap();
    append(&log, batch_of((1, 0), 1, &["b"])).unwrap();
    append(&log, batch_of((1, 0), 2, &["c"])).unwrap();
    log.close(true).unwrap();
    drop(log);
    let (log, _) = open_simulated(&disk, with(LogConfig::default()));
    log.truncate_to(1, 0).unwrap();
    append(&log, batch_of((1, 0), 1, &["d"])).unwrap();
    log.close(true).unwrap();
    let snapshots = disk
        .list(Path::new(DIR))
        .unwrap()
        .into_iter()
        .filter(|it| it.name.ends_with(".snapshot"));
    assert_eq!(
        snapshots.map(|it| it.name).collect::<Vec<_>>(),
        ["00000000000000000002.snapshot"]
    );
}

#[test]
fn a_log_that_starts_over_keeps_its_place() {
    let (disk, log) = new_log(small());
    append(&log, batch_of((1, 0), 0, &["a"])).unwrap();
    log.truncate_fully_and_start_at(100, 90, 0).unwrap();
    assert_eq!(
        (
            log.log_start_offset(),
            log.high_watermark(),
            log.log_end_offset()
        ),
        (90, 100, 100)
    );
    assert_eq!(
        (log.producer_table().producer_count(), log.epochs().len()),
        (0, 0)
    );
    log.truncate_fully_and_start_at(100, 100, 0).unwrap();
    drop(log);
    // Nothing was written since, yet the place survives.
    let (log, _) = open_simulated(
        &disk,
        LogOpening {
            was_clean: false,
            ..with(small())
        },
    );
    assert_eq!((log.log_start_offset(), log.log_end_offset()), (100, 100));
    append(&log, batch(0, &["b"])).unwrap();
    assert_eq!(values(&log, 100), [(100, "b".to_owned())]);
}

#[test]
fn retention_deletes_from_the_front() {
    let filled = |config: LogConfig| {
        let (disk, log) = new_log(LogConfig {
            segment_bytes: 160,
            file_delete_delay_ms: 10,
            ..config
        });
        for n in 0..6 {
            append(&log, batch(n * 100, &["0123456789"])).unwrap();
        }
        log.advance_high_watermark(6);
        (disk, log)
    };
    let unlimited = LogConfig {
        retention_ms: -1,
        ..LogConfig::default()
    };

    let (_, log) = filled(LogConfig {
        retention_ms: 200,
        ..LogConfig::default()
    });
    assert_eq!(log.retention().delete_old_segments(300).unwrap().count, 0);
    assert_eq!(
        log.retention()
            .delete_old_segments(301)
            .unwrap()
            .log_start_offset,
        2
    );
    let all = log.retention().delete_old_segments(10_000).unwrap();
    assert_eq!((all.count, all.log_start_offset), (2, 6));
    assert_eq!(
        (log.segment_base_offsets(), log.log_end_offset()),
        (vec![6], 6)
    );
    log.check_invariants();

    let (_, log) = filled(LogConfig {
        retention_bytes: 200,
        ..unlimited.clone()
    });
    assert_eq!(
        log.retention()
            .delete_old_segments(0)
            .unwrap()
            .log_start_offset,
        2
    );

    let (disk, log) = filled(unlimited.clone());
    let held = log
        .read(0, i64::MAX, 1 << 20, true, None)
        .unwrap()
        .data
        .unwrap();
    assert!(log.retention().advance_log_start(3));
    assert!(!log.retention().advance_log_start(2));
    assert_eq!(log.retention().delete_old_segments(0).unwrap().count, 1);
    assert_eq!(log.segment_base_offsets(), [2, 4]);
    assert!(matches!(
        log.read(2, i64::MAX, 1, true, None),
        Err(ReadError::OffsetOutOfRange { .. })
    ));
    let mut byte = [0];
    assert_eq!(
        held.file.read_at(&mut byte, held.position).unwrap(),
        1,
        "a reader goes on"
    );
    let names = |disk: &SimulatedDisk| {
        use klamm_log::disk::Disk;
        let names = disk.list(Path::new(DIR)).unwrap();
        names
            .into_iter()
            .filter(|entry| entry.name.ends_with(".deleted"))
            .count()
    };
    assert_eq!(
        (
            log.retention().remove_deleted_files(9).unwrap(),
            names(&disk)
        ),
        (Some(10), 3)
    );
    assert_eq!(
        (
            log.retention().remove_deleted_files(10).unwrap(),
            names(&disk)
        ),
        (None, 0)
    );

    let (_, log) = filled(LogConfig {
        delete: false,
        retention_ms: 0,
        ..unlimited
    });
    assert_eq!(
        log.retention().delete_old_segments(10_000).unwrap().count,
        0
    );
    log.set_high_watermark(0);
    assert!(
        !log.retention().advance_log_start(5),
        "nothing above the high watermark goes"
    );
}

#[test]
fn a_segment_that_begins_within_the_one_before_is_cut_off() {
    let disk = simulated(1);
    let config = Arc::new(LogConfig {
        segment_bytes: 150,
        ..LogConfig::default()
    });
    let opening = LogOpening {
        config,
        ..opening(DIR)
    };
    let (log, _) = open_simulated(&disk, opening.clone());
    for _ in 0..2 {
        log.append_as_leader(
            &[batch(1000, &["one", "two", "three"])],
            LeaderAppend::client(0, 0),
        )
        .unwrap();
    }
    assert_eq!(log.segment_base_offsets(), [0, 3]);
    log.close(true).unwrap();
    let file = |name: &str| Path::new(DIR).join(name);
    disk.rename(
        &file("00000000000000000003.log"),
        &file("00000000000000000002.log"),
    )
    .unwrap();
    let (log, report) = open_simulated(
        &disk,
        LogOpening {
            was_clean: false,
            is_contiguous: false,
            ..opening
        },
    );
    assert_eq!(
        report.truncation.unwrap().reason,
        "offsets 2 to 2 overlap the previous segment"
    );
    assert_eq!(
        (log.segment_base_offsets(), log.log_end_offset()),
        (vec![0], 3)
    );
    log.check_invariants();
}

/// Returns a log with six committed records in one segment.
fn committed(disk: Arc<dyn Disk>) -> Log {
    let (log, _) = open_on(disk, with(LogConfig::default()));
    for n in 0..6 {
        append(&log, batch(n, &["old"])).unwrap();
    }
    log.flush(6).unwrap();
    log.advance_high_watermark(6);
    log
}

fn bytes_of(slice: &klamm_log::Slice) -> Vec<u8> {
    let data = slice.data.as_ref().unwrap();
    let mut bytes = vec![0; data.length];
    klamm_log::disk::read_exact_at(&*data.file, &mut bytes, data.position).unwrap();
    bytes
}

#[test]
fn a_slice_of_committed_records_outlives_their_truncation() {
    for offset in [0, 3, 5] {
        let disk = simulated(1);
        let log = committed(Arc::new(disk.clone()));
        let slice = log.read(0, 6, usize::MAX, true, None).unwrap();
        let before = bytes_of(&slice);
        assert!(log.reader().aborted_transactions_in(0, &slice).is_ok());
        log.truncate_to(offset, 0).unwrap();
        assert_eq!(bytes_of(&slice), before);
        for n in offset..6 {
            append(&log, batch(n, &["new"])).unwrap();
        }
        assert_eq!(bytes_of(&slice), before);
        assert!(
            log.reader().aborted_transactions_in(0, &slice).is_err(),
            "the list would be another history's"
        );
        let expected = (0..6).map(|n| (n, if n < offset { "old" } else { "new" }.to_owned()));
        assert_eq!(values(&log, 0), expected.collect::<Vec<_>>());
        log.close(true).unwrap();
        assert_eq!(verify(&disk, Path::new(DIR)).unwrap(), []);
    }
}

#[test]
fn a_read_that_a_truncation_overtakes_starts_again() {
    let interposed = InterposedDisk::new(&simulated(1));
    let log = Arc::new(committed(Arc::new(interposed.clone())));
    let cutter = log.clone();
    interposed.during(Moment::FileRead, ".log", move || {
        assert!(cutter.truncate_to(3, 0).unwrap())
    });
    assert_eq!(
        log.read(0, 6, usize::MAX, true, None).unwrap().end_offset,
        3
    );
    assert!(interposed.is_done());
}

#[test]
fn a_follower_refuses_epochs_that_go_down() {
    let at = |offset: i64, leader_epoch| {
        let (_, leader) = new_log(LogConfig::default());
        leader
            .truncate_fully_and_start_at(offset, offset, 0)
            .unwrap();
        leader
            .append_as_leader(
                &[batch(0, &["a"])],
                LeaderAppend {
                    leader_epoch,
                    ..LEADER
                },
            )
            .unwrap();
        read_all(&leader, offset)
    };
    let (_, log) = new_log(LogConfig::default());
    log.append_as_follower(&at(0, 4), 9, 0).unwrap();
    for mixed in [at(1, 3), [at(1, 6), at(2, 5)].concat()] {
        let refused = log.append_as_follower(&mixed, 9, 0);
        assert!(
            matches!(refused, Err(AppendError::EpochGoesDown { .. })),
            "{refused:?}"
        );
        assert_eq!((log.log_end_offset(), log.latest_epoch()), (1, Some(4)));
    }
    log.assign_epoch(7);
    log.append_as_follower(&[at(1, 4), at(2, 5)].concat(), 9, 0)
        .unwrap();
    assert_eq!(
        log.latest_epoch(),
        Some(5),
        "an epoch without records binds nobody"
    );
    assert!(log.append_as_follower(&at(3, 1), 9, 0).is_err());
    log.append_as_follower(&at(3, 1), 9, 0)
        .expect("a batch that comes again is in the leader's log");
}

#[test]
fn a_crash_during_a_truncation_leaves_one_history_and_no_copy() {
    use klamm_log::disk::simulated::Crash;
    let mut ends = std::collections::BTreeSet::new();
    for (seed, operations) in
        (0..4).flat_map(|seed| (0..40).map(move |operations| (seed, operations)))
    {
        let disk = simulated(seed);
        crate::support::sync_folders(&disk);
        let log = committed(Arc::new(disk.clone()));
        disk.crash_after(operations);
        let is_cut = log.truncate_to(3, 0).is_ok();
        drop(log);
        disk.restart(if seed == 0 {
            Crash::Process
        } else {
            Crash::Power
        });
        let (log, _) = open_simulated(
            &disk,
            LogOpening {
                was_clean: false,
                ..opening(DIR)
            },
        );
        let end = log.log_end_offset();
        assert!(
            end == 3 || end == 6 && !is_cut,
            "seed {seed}, {operations} operations: {end}"
        );
        assert_eq!(
            values(&log, 0),
            (0..end).map(|n| (n, "old".to_owned())).collect::<Vec<_>>()
        );
        assert!(
            disk.list(Path::new(DIR))
                .unwrap()
                .iter()
                .all(|entry| !entry.name.ends_with(".deleted"))
        );
        ends.insert((end, is_cut));
    }
    assert!(
        ends.contains(&(6, false)) && ends.contains(&(3, true)),
        "{ends:?}"
    );
}

#[test]
fn only_committed_records_need_room_for_their_truncation() {
    let disk = simulated(1);
    let log = committed(Arc::new(disk.clone()));
    append(&log, batch(6, &["not committed"])).unwrap();
    disk.inject(Fault::always(
        Operation::Write,
        ".shortened",
        io::ErrorKind::StorageFull,
    ));
    assert!(log.truncate_to(6, 0).unwrap());
    assert!(log.truncate_to(3, 0).unwrap_err().postpones_truncation());
    assert_eq!(
        (values(&log, 0).len(), log.high_watermark(), log.is_failed()),
        (6, 6, false)
    );
    disk.heal();
    drop(log.truncator().prepare_truncation(4));
    assert!(
        disk.list(Path::new(DIR))
            .unwrap()
            .iter()
            .all(|entry| !entry.name.ends_with(".deleted"))
    );
    let _prepared = log.truncator().prepare_truncation(3);
    disk.inject(Fault::always(
        Operation::Write,
        ".shortened",
        io::ErrorKind::StorageFull,
    ));
    assert!(
        log.truncate_to(3, 0).unwrap(),
        "the copy was made beforehand"
    );
    assert_eq!(values(&log, 0).len(), 3);
}

/// Returns a log with an epoch for each of six records. Its epochs are saved, and its last index entries are not.
fn without_room(operation: Operation) -> (SimulatedDisk, Log) {
    let (disk, log) = new_log(LogConfig {
        index_interval_bytes: 50,
        ..LogConfig::default()
    });
    for n in 0..6 {
        log.append_as_leader(
            &[batch(n.into(), &["old"])],
            LeaderAppend {
                leader_epoch: n,
                ..LEADER
            },
        )
        .unwrap();
    }
    log.flush(6).unwrap();
    for n in 6..9 {
        log.append_as_leader(
            &[batch(n, &["old"])],
            LeaderAppend {
                leader_epoch: 5,
                ..LEADER
            },
        )
        .unwrap();
    }
    for path in ["index", "checkpoint.tmp", "0020.log"] {
        disk.inject(Fault::always(operation, path, io::ErrorKind::StorageFull));
    }
    (disk, log)
}

#[test]
fn a_truncation_needs_no_room_for_indexes_and_epochs() {
    let epochs = |log: &Log| {
        log.epochs()
            .iter()
            .map(|epoch| epoch.epoch)
            .collect::<Vec<_>>()
    };
    let (disk, log) = without_room(Operation::Write);
    assert!(log.truncate_to(3, 0).unwrap());
    assert_eq!((values(&log, 0).len(), epochs(&log)), (3, vec![0, 1, 2]));
    // The epoch of this record is below those that the checkpoint had.
    log.append_as_leader(
        &[batch(3, &["new", "new"])],
        LeaderAppend {
            leader_epoch: 2,
            ..LEADER
        },
    )
    .unwrap();
    log.check_invariants();
    drop(log);
    disk.heal();
    let (log, _) = open_simulated(&disk, with(LogConfig::default()));
    assert_eq!((values(&log, 0).len(), epochs(&log)), (5, vec![0, 1, 2]));
}

#[test]
fn a_log_starts_over_on_a_disk_that_takes_no_new_file() {
    let (disk, log) = without_room(Operation::Open);
    log.truncate_fully_and_start_at(20, 20, 0).unwrap();
    assert_eq!(
        (log.log_start_offset(), log.log_end_offset(), log.epochs()),
        (20, 20, Vec::new())
    );
    disk.heal();
    append(&log, batch(20, &["new"])).unwrap();
    log.close(true).unwrap();
    assert_eq!(verify(&disk, Path::new(DIR)).unwrap(), []);
    assert_eq!(
        values(&open_simulated(&disk, with(LogConfig::default())).0, 20),
        [(20, "new".to_owned())]
    );
}

#[test]
fn a_tiered_log_postpones_what_it_has_no_room_for() {
    let (disk, log) = new_log(LogConfig {
        is_tiered: true,
        ..LogConfig::default()
    });
    for n in 0..3 {
        log.append_as_leader(
            &[batch(n.into(), &["old"])],
            LeaderAppend {
                leader_epoch: n,
                ..LEADER
            },
        )
        .unwrap();
    }
    log.flush(3).unwrap();
    for path in ["checkpoint.tmp", ".snapshot"] {
        disk.inject(Fault::always(
            Operation::Open,
            path,
            io::ErrorKind::StorageFull,
        ));
    }
    assert!(log.truncate_to(1, 0).unwrap_err().postpones_truncation());
    assert_eq!((values(&log, 0).len(), log.epochs().len()), (3, 3));

    let epochs = vec![klamm_layout::epochs::EpochStart {
        epoch: 7,
        start_offset: 0,
    }];
    let start = klamm_log::TierStart {
        offset: 20,
        log_start_offset: 0,
        epochs,
        producers: Vec::new(),
    };
    assert!(
        log.tier()
            .start_from_tier(&start, 0)
            .unwrap_err()
            .postpones_truncation()
    );
    assert_eq!(
        (log.log_end_offset(), log.recovery_point(), log.is_failed()),
        (0, 0, false)
    );
    log.check_invariants();
    disk.heal();
    log.tier().start_from_tier(&start, 0).unwrap();
    assert_eq!((log.log_end_offset(), log.epochs()), (20, start.epochs));
}

#[test]
fn a_start_from_a_tier_that_was_disabled_meanwhile_leaves_no_remote_records() {
    let (_disk, log) = new_log(small());
    log.begin_epoch(7, false);
    let start = klamm_log::TierStart {
        offset: 20,
        log_start_offset: 0,
        epochs: Vec::new(),
        producers: Vec::new(),
    };

    log.tier().start_from_tier(&start, 0).unwrap();
    assert_eq!(log.log_start_offset(), 20);
    log.check_invariants();
}
