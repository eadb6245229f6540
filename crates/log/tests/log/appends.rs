//! Appends of leaders and followers, and rolling segments.

use super::*;

#[test]
fn nothing_is_written_before_the_first_append() {
    use klamm_log::disk::Disk;
    let (disk, log) = new_log(LogConfig::default());
    assert_eq!(disk.list(Path::new(DIR)).unwrap(), []);
    log.close(true).unwrap();
    assert_eq!(disk.list(Path::new(DIR)).unwrap(), []);
}

#[test]
fn several_batches_are_appended_as_one() {
    let (_, log) = new_log(LogConfig::default());
    let batches = [batch(10, &["a", "b"]), batch(20, &["c"])];
    let appended = log
        .append_as_leader(
            &batches,
            LeaderAppend {
                leader_epoch: 5,
                ..LEADER
            },
        )
        .unwrap();
    assert_eq!((appended.base_offset, appended.last_offset), (0, 2));
    assert_eq!(
        (appended.is_duplicate, appended.flush_due),
        (false, FlushDue::No)
    );
    let bytes = read_all(&log, 0);
    let epochs: Vec<_> = klamm_records::batches(&bytes)
        .map(|b| b.unwrap().header().partition_leader_epoch)
        .collect();
    assert_eq!(epochs, [5, 5]);
    assert_eq!(values(&log, 1), [(1, "b".to_owned()), (2, "c".to_owned())]);
    assert_eq!(log.latest_epoch(), Some(5));
}

#[test]
fn batches_larger_than_a_segment_are_refused() {
    let (_, log) = new_log(LogConfig {
        segment_bytes: 100,
        ..LogConfig::default()
    });
    let error = append(&log, batch(0, &[&"x".repeat(100)])).unwrap_err();
    assert_eq!(
        error.to_string(),
        "the batches have 170 bytes, more than the segment size of 100"
    );
    assert_eq!(log.log_end_offset(), 0);
}

#[test]
fn segments_roll_by_size_time_index_and_offset() {
    let bases = |config: LogConfig, timestamps: &[i64]| {
        let (_, log) = new_log(config);
        for timestamp in timestamps {
            append(&log, batch(*timestamp, &["0123456789"])).unwrap();
        }
        log.check_invariants();
        log.segment_base_offsets()
    };
    assert_eq!(bases(small(), &[0, 0, 0, 0, 0]), [0, 2, 4]);
    let by_time = LogConfig {
        segment_ms: 100,
        ..LogConfig::default()
    };
    assert_eq!(bases(by_time.clone(), &[5, 105, 106, 107, 250]), [0, 2, 4]);
    let jitter = LogConfig {
        segment_jitter_ms: 100,
        ..by_time
    };
    assert!(bases(jitter, &[0, 99]).len() <= 2);
    let by_index = LogConfig {
        index_bytes_max: 36,
        index_interval_bytes: 1,
        ..LogConfig::default()
    };
    assert_eq!(bases(by_index, &[1, 2, 3, 4, 5, 6, 7, 8]), [0, 3, 6]);

    let (_, log) = new_log(LogConfig::default());
    for offset in [0, 1 << 31] {
        let mut copied = batch(0, &["far"]);
        copied.stamp(offset, 0);
        log.append_as_follower(&copied.into_bytes(), 0, 0).unwrap();
    }
    assert_eq!(log.segment_base_offsets(), [0, 1 << 31]);
    assert_eq!(values(&log, 0).len(), 2);
    assert_eq!(values(&log, 5).len(), 1);
}

#[test]
fn followers_take_what_continues_their_log() {
    let (_, leader) = new_log(LogConfig::default());
    for epoch in 0..3 {
        leader
            .append_as_leader(
                &[batch(0, &["a"])],
                LeaderAppend {
                    leader_epoch: epoch,
                    ..LEADER
                },
            )
            .unwrap();
    }
    let bytes = read_all(&leader, 0);
    let (_, follower) = new_log(LogConfig::default());
    // The last batch is cut short, the one before is of an epoch that was not asked for.
    let appended = follower
        .append_as_follower(&bytes[..bytes.len() - 1], 0, 0)
        .unwrap();
    assert_eq!((appended.base_offset, appended.last_offset), (0, 0));
    let again = follower.append_as_follower(&bytes, 2, 0).unwrap_err();
    assert!(matches!(
        again,
        AppendError::UnexpectedOffset {
            found: 0,
            log_end_offset: 1
        }
    ));
    let mut damaged = bytes.clone();
    *damaged.last_mut().unwrap() ^= 1;
    assert!(matches!(
        follower.append_as_follower(&damaged[70..], 2, 0),
        Err(AppendError::Corrupt(_))
    ));
    assert_eq!(follower.log_end_offset(), 1);
    let rest = read_all(&leader, 1);
    follower.append_as_follower(&rest, 2, 0).unwrap();
    assert_eq!(read_all(&follower, 0), bytes);
    assert_eq!(follower.epochs(), leader.epochs());
    assert!(matches!(
        follower.append_as_follower(&[], 2, 0),
        Err(AppendError::Empty)
    ));
}

/// Messages of magic 0 and 1, and a compressed set of two, as Kafka before 0.11 wrote them.
const OLD_FORMATS: [&str; 3] = [
    "00000000000000000000000f51df3a320000ffffffff0000000161",
    "000000000000000100000018fce4af9001000000000000000006000000016b0000000162",
    "00000000000000030000004b6d2f55a601010000000000000008ffffffff000000351f8b08000000000002ff6360800371eb841d7b18613cf6ff4000a41993a1022019f110feb24970251c30252900458677d246000000",
];

#[test]
fn followers_copy_batches_of_old_formats_as_they_are() {
    let disk = simulated(1);
    let digits = OLD_FORMATS.concat();
    let old: Vec<u8> = (0..digits.len())
        .step_by(2)
        .map(|at| u8::from_str_radix(&digits[at..at + 2], 16).unwrap())
        .collect();
    let file = disk
        .open(
            &Path::new(DIR).join("00000000000000000000.log"),
            Access::Create,
        )
        .unwrap();
    write_all_at(&*file, &mut [io::IoSlice::new(&old)], 0).unwrap();
    let (leader, _) = open_simulated(
        &disk,
        LogOpening {
            was_clean: false,
            ..with(LogConfig::default())
        },
    );
    append(&leader, batch(10, &["new"])).unwrap();
    let bytes = read_all(&leader, 0);
    assert!(bytes.starts_with(&old));

    let (_, follower) = new_log(LogConfig {
        segment_bytes: 100,
        ..LogConfig::default()
    });
    let appended = follower.append_as_follower(&bytes, 0, 0).unwrap();
    assert_eq!(
        (
            appended.base_offset,
            appended.last_offset,
            follower.log_end_offset()
        ),
        (0, 4, 5)
    );
    assert_eq!(read_all(&follower, 0), bytes);
    assert_eq!(follower.segment_base_offsets(), [0, 2, 4]);
    assert_eq!(follower.epochs(), leader.epochs());
    follower.check_invariants();
    let again = follower.append_as_follower(&old, 0, 0).unwrap_err();
    assert!(matches!(
        again,
        AppendError::UnexpectedOffset {
            found: 0,
            log_end_offset: 5
        }
    ));
    let (_, other) = new_log(LogConfig::default());
    let mut damaged = old;
    damaged[26] ^= 1;
    assert!(matches!(
        other.append_as_follower(&damaged, 0, 0),
        Err(AppendError::Corrupt(_))
    ));
}

/// A fetch may bring batches of several epochs. The first may be one that the log has already.
#[test]
fn what_cannot_be_written_leaves_no_epoch() {
    let (_, leader) = new_log(LogConfig::default());
    for epoch in [1, 1, 2] {
        leader
            .append_as_leader(
                &[batch(0, &["a"])],
                LeaderAppend {
                    leader_epoch: epoch,
                    ..LEADER
                },
            )
            .unwrap();
    }
    let bytes = read_all(&leader, 0);
    let second = bytes.len() / 3;
    let (disk, follower) = new_log(LogConfig::default());
    follower.append_as_follower(&bytes[..second], 2, 0).unwrap();
    disk.inject(Fault::once(
        Operation::Write,
        ".log",
        io::ErrorKind::StorageFull,
    ));
    follower
        .append_as_follower(&bytes[second..], 2, 0)
        .unwrap_err();
    assert_eq!(follower.epochs(), leader.epochs()[..1]);
    follower.append_as_follower(&bytes[second..], 2, 0).unwrap();
    assert_eq!(follower.epochs(), leader.epochs());
}

#[test]
fn who_appends_for_an_epoch_that_is_over_is_refused() {
    let (_, log) = new_log(LogConfig::default());
    let as_leader = |leader_epoch| {
        log.append_as_leader(
            &[batch(1000, &["a"])],
            LeaderAppend {
                leader_epoch,
                ..LEADER
            },
        )
    };
    log.begin_epoch(3, false);
    assert_eq!(as_leader(3).unwrap().last_offset, 0);
    log.begin_epoch(5, false);
    assert!(matches!(
        as_leader(4),
        Err(AppendError::Fenced {
            leader_epoch: 4,
            current: 5
        })
    ));
    let copied = read_all(&log, 0);
    let as_follower = log.append_as_follower(&copied, 4, 0);
    assert!(matches!(
        as_follower,
        Err(AppendError::Fenced {
            leader_epoch: 4,
            current: 5
        })
    ));
    assert_eq!((log.log_end_offset(), log.high_watermark()), (1, 0));
}

#[test]
fn reserved_blocks_never_show_in_the_length_and_are_freed_by_the_close() {
    use std::os::unix::fs::MetadataExt;
    let folder = tempfile::tempdir().unwrap();
    let (log, _) = crate::support::open_real(opening(folder.path()));
    let file = || std::fs::metadata(folder.path().join("00000000000000000000.log")).unwrap();
    let batches = [batch(0, &[&"v".repeat(1 << 20)])];
    for _ in 0..4 {
        log.append_as_leader(&batches, LeaderAppend::client(0, 0))
            .unwrap();
        assert_eq!(file().len(), log.size());
    }
    log.close(true).unwrap();
    assert!(
        file().blocks() * 512 < log.size() + (256 << 10),
        "{:?}",
        file()
    );
}

#[test]
fn a_segment_that_is_nearly_full_has_no_blocks_to_free_at_its_roll() {
    use std::os::unix::fs::MetadataExt;
    const SEGMENT_BYTES: u64 = 16 << 20;
    let folder = tempfile::tempdir().unwrap();
    let mut opening = opening(folder.path());
    Arc::make_mut(&mut opening.config).segment_bytes = SEGMENT_BYTES;
    let (log, _) = crate::support::open_real(opening);
    // The next batch would not fit, and a megabyte of the segment stays unused.
    let batches = [batch(0, &[&"v".repeat(1 << 20)])];
    for _ in 0..15 {
        log.append_as_leader(&batches, LeaderAppend::client(0, 0))
            .unwrap();
    }
    let file = std::fs::metadata(folder.path().join("00000000000000000000.log")).unwrap();
    assert_eq!(file.len(), log.size());
    assert!(file.blocks() * 512 < log.size() + (256 << 10), "{file:?}");
}

/// The follower has offsets 0 and 1. Its leader has compacted 2 away, and another one has not.
#[test]
fn a_roll_beyond_the_end_leaves_a_true_end_whichever_file_is_refused() {
    let (_, leader) = new_log(small());
    for value in ["a", "b", "c", "d"] {
        append(&leader, batch(10, &[value])).unwrap();
    }
    let all = read_all(&leader, 0);
    let batches: Vec<&[u8]> = all.chunks(all.len() / 4).collect();

    let refusals = [
        (Operation::Write, "3.snapshot", 2),
        (Operation::Open, "3.log", 2),
        (Operation::Write, "3.log", 3),
    ];
    for (operation, file, end_offset) in refusals {
        let (disk, follower) = new_log(small());
        follower
            .append_as_follower(&batches[..2].concat(), 0, 0)
            .unwrap();
        disk.inject(Fault::once(operation, file, io::ErrorKind::StorageFull));

        follower.append_as_follower(batches[3], 0, 0).unwrap_err();
        follower.check_invariants();
        assert_eq!(follower.log_end_offset(), end_offset, "{file}");

        let rest = batches[end_offset as usize..].concat();
        follower.append_as_follower(&rest, 0, 0).unwrap();
        follower.close(true).unwrap();
        assert_eq!(values(&follower, 2).last(), Some(&(3, "d".to_owned())));
        assert_eq!(verify(&disk, Path::new(DIR)).unwrap(), [], "{file}");
    }
}
