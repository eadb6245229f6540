//! The start's one decision for a partition, from all its folders and its assigned directory.

use std::io;
use std::path::Path;

use klamm_log::disk::simulated::{Crash, Fault, Operation, SimulatedDisk};
use klamm_log::disk::{Access, Disk};
use klamm_log::{Claim, CreateError, LogDirs, MoveError, TrashKind};
use klamm_protocol::Uuid;

use crate::support::dirs::{
    append, claim, create, formatted, load, open, partition, restarted, trash_kinds,
};
use crate::support::values;

const RECORDS: usize = 10;

/// Partition 0 is in `/a`, and all its records are copied to `/b`.
fn moving() -> (SimulatedDisk, LogDirs) {
    let disk = SimulatedDisk::seeded(1);
    let dirs = formatted(&disk, &["/a", "/b"]);
    load(&dirs, 1);
    let replica = create(&dirs, 0);
    for number in 0..RECORDS {
        append(&replica, &format!("value {number}"));
    }

    let target = dirs.directories()[1].id().unwrap();
    dirs.moves().start_move(&partition(0), target, 0).unwrap();
    let moving = dirs.moves().move_of(&partition(0)).unwrap();
    assert!(
        dirs.moves()
            .copy_step(&moving, 1 << 20, 0)
            .unwrap()
            .is_caught_up
    );
    (disk, dirs)
}

fn replicated() -> Claim {
    Claim {
        is_alone: false,
        ..claim(0)
    }
}

fn records_of(dirs: &LogDirs, claim: &Claim) -> usize {
    let replica = dirs.claim(claim, 0).unwrap();
    assert!(replica.log.dir().ends_with("topic-0"));
    values(&replica.log, 0).len()
}

#[test]
fn a_move_whose_original_is_there_goes_on() {
    let (disk, dirs) = moving();
    let dirs = restarted(&disk, dirs, &["/a", "/b"]);
    assert_eq!(records_of(&dirs, &claim(0)), RECORDS);
    let future = dirs.catalog().future(&partition(0)).unwrap();
    assert_eq!(future.log.log_end_offset(), RECORDS as i64);
}

#[test]
fn the_copy_of_a_move_is_adopted_if_it_is_assigned_or_the_last_one() {
    for is_alone in [true, false] {
        let (disk, dirs) = moving();
        let dirs = restarted(&disk, dirs, &["/b"]);
        let claim = Claim {
            directory: if is_alone {
                None
            } else {
                dirs.directories()[0].id()
            },
            is_alone,
            ..claim(0)
        };
        assert_eq!(records_of(&dirs, &claim), RECORDS);
        assert!(dirs.catalog().futures().is_empty() && dirs.directories()[0].is_online());

        let dirs = restarted(&disk, dirs, &["/b"]);
        assert_eq!(records_of(&dirs, &claim), RECORDS);
    }
}

#[test]
fn an_unfinished_copy_does_not_pass_for_a_replica_that_others_have() {
    let (disk, dirs) = moving();
    let dirs = restarted(&disk, dirs, &["/b"]);
    assert_eq!(records_of(&dirs, &replicated()), 0);
    assert!(dirs.catalog().futures().is_empty());
    assert_eq!(trash_kinds(&dirs), [TrashKind::Stray]);
}

#[test]
fn the_copy_waits_while_its_original_may_be_in_an_offline_directory() {
    let (disk, dirs) = moving();
    drop(dirs);
    disk.restart(Crash::Process);
    disk.inject(Fault::always(Operation::Read, "/a/", io::ErrorKind::Other));
    let dirs = open(&disk, &["/a", "/b"]).unwrap();
    load(&dirs, 1);

    let claimed = dirs.claim(&claim(0), 0);
    assert!(
        matches!(claimed, Err(CreateError::NoDirectory)),
        "{claimed:?}"
    );
    assert!(dirs.catalog().future(&partition(0)).is_some());
}

/// Earlier releases made that replica when the original's disk was gone.
#[test]
fn an_empty_replica_beside_the_copy_gives_way_to_it() {
    let (disk, dirs) = moving();
    let dirs = restarted(&disk, dirs, &["/b"]);
    create(&dirs, 0);

    let dirs = restarted(&disk, dirs, &["/b"]);
    assert_eq!(records_of(&dirs, &claim(0)), RECORDS);
    assert_eq!(trash_kinds(&dirs), [TrashKind::Moved]);
}

#[test]
fn a_copy_with_records_that_the_original_has_lost_is_kept_and_the_move_begins_again() {
    let (disk, dirs) = moving();
    let original = dirs.get(&partition(0)).unwrap().log;
    original.truncate_to(4, 0).unwrap();
    drop(original);

    let dirs = restarted(&disk, dirs, &["/a", "/b"]);
    assert_eq!(records_of(&dirs, &claim(0)), 4);
    assert_eq!(trash_kinds(&dirs), [TrashKind::Stray]);
    assert_eq!(dirs.catalog().future(&partition(0)).unwrap().log.size(), 0);
}

#[test]
fn a_name_that_is_taken_is_no_failed_disk() {
    let (disk, dirs) = moving();
    let take_name = |folder: &str| {
        disk.create_dir(Path::new(folder)).unwrap();
        let file = Path::new(folder).join("notes.txt");
        disk.open(&file, Access::Create).unwrap();
    };

    take_name("/b/topic-0");
    let finished = dirs
        .moves()
        .finish_move(&dirs.moves().move_of(&partition(0)).unwrap(), 0);
    let is_taken = matches!(
        finished,
        Err(MoveError::Create(CreateError::NotEmpty { .. }))
    );
    assert!(is_taken, "{finished:?}");
    append(&dirs.get(&partition(0)).unwrap(), "it stays where it was");

    take_name("/a/topic-1");
    let new = Claim {
        directory: dirs.directories()[0].id(),
        ..claim(1)
    };
    append(&dirs.claim(&new, 0).unwrap(), "it has the name now");
    assert_eq!(trash_kinds(&dirs), [TrashKind::Stray]);
    assert!(
        dirs.directories()
            .iter()
            .all(|directory| directory.is_online())
    );
}

#[test]
fn a_folder_that_has_lost_its_topic_id_is_known_by_its_directorys_list() {
    let later_topic = Claim {
        topic_id: Uuid::from_u128(u128::MAX),
        ..replicated()
    };
    for (is_listed, claim, records) in [
        (true, replicated(), RECORDS),
        (true, later_topic, 0),
        (false, replicated(), 0),
    ] {
        let disk = SimulatedDisk::seeded(1);
        let dirs = formatted(&disk, &["/a"]);
        load(&dirs, 1);
        let replica = create(&dirs, 0);
        for number in 0..RECORDS {
            append(&replica, &format!("value {number}"));
        }
        if is_listed {
            dirs.checkpointer().checkpoint_high_watermarks().unwrap();
        }
        drop(replica);

        disk.cut_short(Path::new("/a/topic-0/partition.metadata"), 20)
            .unwrap();
        let dirs = restarted(&disk, dirs, &["/a"]);
        dirs.checkpointer().checkpoint_high_watermarks().unwrap();
        assert_eq!(records_of(&dirs, &claim), records);

        let dirs = restarted(&disk, dirs, &["/a"]);
        let topic_id = dirs.get(&partition(0)).unwrap().topic_id;
        assert_eq!(topic_id, Some(claim.topic_id));
    }
}

#[test]
fn an_only_replica_gives_the_offsets_of_its_lost_end_to_no_new_record() {
    for kept_bytes in [0, 100] {
        let disk = SimulatedDisk::seeded(1);
        let dirs = formatted(&disk, &["/a"]);
        load(&dirs, 1);
        let replica = create(&dirs, 0);
        for number in 0..RECORDS {
            append(&replica, &format!("value {number}"));
        }
        replica.log.advance_high_watermark(i64::MAX);
        dirs.checkpointer().checkpoint_high_watermarks().unwrap();
        drop(replica);
        let segment = Path::new("/a/topic-0/00000000000000000000.log");
        disk.cut_short(segment, kept_bytes).unwrap();

        let mut dirs = dirs;
        for _ in 0..2 {
            dirs = restarted(&disk, dirs, &["/a"]);
            let log = dirs.claim(&claim(0), 0).unwrap().log;
            assert_eq!(log.log_end_offset(), RECORDS as i64);
            assert_eq!(
                log.damage().first_missing_offset(),
                Some(kept_bytes as i64 / 100)
            );
        }

        // A reader or a follower reaches the end although no record follows the loss.
        let log = dirs.get(&partition(0)).unwrap().log;
        assert_eq!(
            log.repair().give_up_offsets(0..i64::MAX, 0).unwrap().len(),
            1
        );
        let slice = log.read(1, i64::MAX, 1000, true, None).unwrap();
        assert!(slice.data.is_some() && slice.end_offset == RECORDS as i64);
    }
}

#[test]
fn an_end_that_is_lost_twice_leaves_a_segment_behind_each_hole() {
    let disk = SimulatedDisk::seeded(1);
    let mut dirs = formatted(&disk, &["/a"]);
    load(&dirs, 1);
    create(&dirs, 0);

    for (base_offset, kept_bytes) in [(0, 100), (RECORDS, 0)] {
        let replica = dirs.get(&partition(0)).unwrap();
        for number in 0..RECORDS {
            append(&replica, &format!("value {number}"));
        }
        replica.log.advance_high_watermark(i64::MAX);
        dirs.checkpointer().checkpoint_high_watermarks().unwrap();
        drop(replica);

        let segment = format!("/a/topic-0/{base_offset:020}.log");
        disk.cut_short(Path::new(&segment), kept_bytes).unwrap();
        dirs = restarted(&disk, dirs, &["/a"]);
        dirs.claim(&claim(0), 0).unwrap();
    }

    let log = dirs.get(&partition(0)).unwrap().log;
    assert_eq!(log.segment_base_offsets(), [0, 10, 20]);
}
