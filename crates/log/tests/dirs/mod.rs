//! Log directories: identity, locks, placement, loading and stopping.

mod deletions;
mod failures;

use std::path::{Path, PathBuf};
use std::sync::Arc;

use crate::support::dirs::{
    append, checkpointed, claim, create, formatted, load, metadata, moved, open, partition,
    trash_kinds,
};
use crate::support::{GOLDEN, batch, copy_golden, read_all, values};
use klamm_layout::names::TopicPartition;
use klamm_log::disk::simulated::{Crash, SimulatedDisk};
use klamm_log::disk::{self, Disk, RealDisk};
use klamm_log::{
    Claim, CreateError, DirsError, LeaderAppend, Loading, LogConfig, LogDirs, MetaProperties,
    TrashKind,
};
use klamm_protocol::Uuid;

#[test]
fn a_clean_stop_brings_everything_back_without_recovery() {
    let disk = SimulatedDisk::seeded(1);
    let dirs = formatted(&disk, &["/a", "/b"]);
    load(&dirs, 1);
    for number in 0..30 {
        let replica = create(&dirs, number);
        append(&replica, &format!("value {number}"));
        replica.log.advance_high_watermark(1);
    }
    let (meta, _) = dirs
        .open_separately(
            &dirs.directories()[0],
            &metadata(),
            Arc::new(LogConfig::default()),
            0,
        )
        .unwrap();
    meta.append_as_leader(&[batch(0, &["record"])], LeaderAppend::coordinator(0, 0))
        .unwrap();
    drop(meta);
    dirs.close(42, 2).unwrap();
    drop(dirs);

    disk.restart(Crash::Power);
    let dirs = open(&disk, &["/a", "/b"]).unwrap();
    assert_eq!(dirs.directories()[0].previous_broker_epoch(), Some(42));
    let report = load(&dirs, 3);
    assert_eq!(
        (report.loaded, report.recovered.len(), report.failed.len()),
        (30, 0, 0)
    );
    for (partition, replica) in dirs.replicas() {
        assert_eq!(
            values(&replica.log, 0),
            [(0, format!("value {}", partition.partition))]
        );
        assert_eq!(
            (replica.log.high_watermark(), replica.log.recovery_point()),
            (1, 1)
        );
        assert_eq!(replica.topic_id, Some(Uuid::from_u128(7)));
    }
    let described = dirs.describe();
    assert_eq!(
        described
            .iter()
            .map(|dir| dir.replicas.len())
            .collect::<Vec<_>>(),
        [15, 15]
    );
    assert!(
        described[0]
            .space
            .is_some_and(|space| space.usable_bytes < space.total_bytes)
    );
    let config = Arc::new(LogConfig::default());
    let (meta, report) = dirs
        .open_separately(&dirs.directories()[0], &metadata(), config, 0)
        .unwrap();
    assert_eq!((meta.log_end_offset(), report.segments_verified), (1, 0));
    drop((meta, dirs));

    // The mark of the clean stop is gone since the start. The epoch of that stop is known still.
    disk.restart(Crash::Power);
    let dirs = open(&disk, &["/a", "/b"]).unwrap();
    let first = &dirs.directories()[0];
    assert_eq!(
        (first.was_clean(), first.previous_broker_epoch()),
        (false, Some(42))
    );
}

#[test]
fn checkpoints_shorten_recovery_and_a_damaged_one_costs_only_time() {
    let disk = SimulatedDisk::seeded(1);
    let dirs = formatted(&disk, &["/a"]);
    load(&dirs, 1);
    let replica = create(&dirs, 0);
    append(&replica, "a");
    replica.log.advance_high_watermark(1);
    replica.log.flush(1).unwrap();
    dirs.checkpointer().checkpoint_offsets().unwrap();
    dirs.checkpointer().checkpoint_high_watermarks().unwrap();
    append(&replica, "b");
    drop(dirs);
    disk.restart(Crash::Process);
    let dirs = open(&disk, &["/a"]).unwrap();
    load(&dirs, 1);
    let log = dirs.get(&partition(0)).unwrap().log;
    assert_eq!(
        (
            log.recovery_point(),
            log.high_watermark(),
            log.log_end_offset()
        ),
        (1, 1, 2)
    );
    drop(dirs);
    disk.restart(Crash::Process);
    disk.corrupt(Path::new("/a/recovery-point-offset-checkpoint"), 0, b"?")
        .unwrap();
    let dirs = open(&disk, &["/a"]).unwrap();
    load(&dirs, 1);
    let log = dirs.get(&partition(0)).unwrap().log;
    assert_eq!((log.recovery_point(), log.log_end_offset()), (0, 2));
}

/// They are known until they are there again, or nobody has them.
#[test]
fn records_that_are_missing_in_the_middle_are_known_after_an_orderly_stop() {
    let disk = SimulatedDisk::seeded(1);
    let config = Arc::new(LogConfig {
        segment_bytes: 150,
        ..LogConfig::default()
    });
    let start = || {
        disk.restart(Crash::Process);
        let dirs = open(&disk, &["/a"]).unwrap();
        let config_of = |_: &TopicPartition| Arc::clone(&config);
        dirs.load(&Loading {
            config_of: &config_of,
            except: &metadata(),
            threads: 1,
            now_ms: 0,
        })
        .unwrap();
        let log = dirs.get(&partition(0)).unwrap().log;
        (dirs, log)
    };
    let dirs = formatted(&disk, &["/a"]);
    load(&dirs, 1);
    let replica = dirs
        .create(&partition(0), None, None, Arc::clone(&config), 0)
        .unwrap();
    (0..4).for_each(|n| {
        append(
            &replica,
            &format!("value {n}, which fills a segment that is this small"),
        )
    });
    assert_eq!(replica.log.segment_base_offsets(), [0, 1, 2, 3]);
    drop((dirs, replica));
    disk.remove(Path::new("/a/topic-0/00000000000000000001.log"))
        .unwrap();

    let (dirs, log) = start();
    assert_eq!(log.damage().first_missing_offset(), Some(1));
    log.flush(4).unwrap();
    dirs.checkpointer().checkpoint_offsets().unwrap();
    drop((dirs, log));
    let (dirs, log) = start();
    assert_eq!(
        (log.damage().first_missing_offset(), log.log_end_offset()),
        (Some(1), 4),
        "after a crash"
    );
    log.begin_epoch(1, false);
    dirs.close(7, 1).unwrap();
    drop((dirs, log));
    let (dirs, log) = start();
    assert_eq!(
        (log.damage().first_missing_offset(), log.log_end_offset()),
        (Some(1), 4),
        "after a stop"
    );
    assert_eq!(
        log.repair().give_up_offsets(0..i64::MAX, 0).unwrap()[0].offsets,
        1..2
    );
    assert_eq!(log.damage().first_missing_offset(), None);
    dirs.close(8, 1).unwrap();
    drop((dirs, log));
    let (dirs, log) = start();
    assert_eq!(
        (
            dirs.directories()[0].was_clean(),
            log.damage().first_missing_offset()
        ),
        (true, None)
    );
}

#[test]
fn a_second_process_is_refused() {
    let temporary = tempfile::tempdir().unwrap();
    let paths = [temporary.path().to_owned()];
    let first = LogDirs::open(Arc::new(RealDisk), &paths, 10).unwrap();
    let error = LogDirs::open(Arc::new(RealDisk), &paths, 10).unwrap_err();
    assert!(
        error
            .to_string()
            .ends_with("is in use by another process, which holds its .lock file"),
        "{error}"
    );
    first.close(1, 1).unwrap();
    LogDirs::open(Arc::new(RealDisk), &paths, 10).unwrap();
}

#[test]
fn directories_must_belong_together() {
    let disk = SimulatedDisk::seeded(1);
    drop(formatted(&disk, &["/a"]));
    let other = open(&disk, &["/b"]).unwrap();
    other
        .directories()
        .format("another", 1, || Uuid::from_u128(5))
        .unwrap();
    drop(other);
    let error = open(&disk, &["/a", "/b"]).unwrap_err().to_string();
    assert_eq!(
        error,
        "log directory /b: belongs to node 1 of cluster another, but /a belongs to node 1 of cluster cluster"
    );
    assert!(matches!(open(&disk, &[]), Err(DirsError::None)));
    disk.corrupt(Path::new("/b/meta.properties"), 2, b"x")
        .unwrap();
    let error = open(&disk, &["/b"]).unwrap_err().to_string();
    assert_eq!(error, "cannot read /b/meta.properties: node.id is missing");
}

#[test]
fn kafkas_own_directory_is_read() {
    let meta = MetaProperties::read(&RealDisk, &Path::new(GOLDEN).join("log-dir"))
        .unwrap()
        .unwrap();
    assert_eq!(
        (meta.node_id, meta.cluster_id.as_str()),
        (1, "qaQUwpWNRjuY0Ipg0pqDoA")
    );
    assert_eq!(
        meta.directory_id.unwrap().to_string(),
        "vJFxmYduShmm2svOZLeA8Q"
    );

    let temporary = tempfile::tempdir().unwrap();
    let dir = copy_golden("log-dir", temporary.path());
    for folder in [
        "golden-1",
        "txn-0",
        "__consumer_offsets-1",
        "__cluster_metadata-0",
    ] {
        copy_golden(folder, &dir);
    }
    let dirs = LogDirs::open(Arc::new(RealDisk), std::slice::from_ref(&dir), 10).unwrap();
    assert_eq!(dirs.directories()[0].previous_broker_epoch(), Some(17));
    let report = load(&dirs, 2);
    assert_eq!((report.loaded, report.recovered.len()), (3, 0));
    let golden = dirs.get(&TopicPartition::new("golden", 1)).unwrap().log;
    assert_eq!(
        (
            golden.log_start_offset(),
            golden.high_watermark(),
            golden.log_end_offset()
        ),
        (3, 23, 23)
    );
    dirs.close(17, 2).unwrap();
    let written = std::fs::read_to_string(dir.join(".kafka_cleanshutdown")).unwrap();
    let theirs =
        std::fs::read_to_string(Path::new(GOLDEN).join("log-dir/.kafka_cleanshutdown")).unwrap();
    assert_eq!(written, theirs);
    let starts = std::fs::read_to_string(dir.join("log-start-offset-checkpoint")).unwrap();
    assert!(
        starts.starts_with("0\n2\ngolden 1 3\nklamm.checksum -1 "),
        "{starts}"
    );
}

#[test]
fn partitions_are_made_once_and_deleted_with_a_delay() {
    let disk = SimulatedDisk::seeded(1);
    let dirs = formatted(&disk, &["/a", "/b"]);
    load(&dirs, 1);
    let replica = create(&dirs, 0);
    append(&replica, "a");
    assert_eq!(
        disk.metadata(Path::new("/a/topic-0/partition.metadata"))
            .unwrap()
            .size,
        43
    );
    let again = dirs.create(&partition(0), None, None, Arc::new(LogConfig::default()), 0);
    assert!(matches!(again, Err(CreateError::Exists { .. })));
    let nowhere = dirs.create(
        &partition(1),
        None,
        Some(Uuid::ZERO),
        Arc::new(LogConfig::default()),
        0,
    );
    assert!(matches!(nowhere, Err(CreateError::NoDirectory)));
    assert!(dirs.delete(&partition(0), 100).unwrap());
    assert!(!dirs.delete(&partition(0), 100).unwrap());
    assert!(dirs.get(&partition(0)).is_none());
    let folders = |disk: &SimulatedDisk| {
        let entries = disk.list(Path::new("/a")).unwrap();
        entries
            .into_iter()
            .filter(|entry| entry.is_dir)
            .map(|entry| entry.name)
            .collect::<Vec<_>>()
    };
    assert!(folders(&disk)[0].ends_with("-delete"));
    assert_eq!(
        read_all(&replica.log, 0).len() as u64,
        replica.log.size(),
        "readers go on"
    );
    dirs.trash().remove_deleted(60_099).unwrap();
    assert_eq!(folders(&disk).len(), 1);
    dirs.trash().remove_deleted(60_100).unwrap();
    assert_eq!(folders(&disk), Vec::<String>::new());
    // What was not removed before the stop goes after the next start.
    create(&dirs, 0);
    dirs.delete(&partition(0), 0).unwrap();
    drop(dirs);
    disk.restart(Crash::Process);
    let dirs = open(&disk, &["/a", "/b"]).unwrap();
    load(&dirs, 1);
    dirs.trash().remove_deleted(60_000).unwrap();
    assert_eq!(folders(&disk), Vec::<String>::new());
}

/// The records of a new partition 0 are all there after the process was killed, and nothing is known of them
/// but that.
fn assert_begins_anew(dirs: LogDirs, disk: &SimulatedDisk, case: &str) {
    let replica = create(&dirs, 0);
    for n in 0..3 {
        append(&replica, &format!("new {n}"));
    }
    drop((dirs, replica));
    disk.restart(Crash::Process);
    let dirs = open(disk, &["/a"]).unwrap();
    load(&dirs, 1);
    let log = dirs.get(&partition(0)).unwrap().log;
    assert_eq!(values(&log, 0).len(), 3, "{case}");
    let offsets = (
        log.log_start_offset(),
        log.recovery_point(),
        log.high_watermark(),
    );
    assert_eq!(offsets, (0, 0, 0), "{case}");
}

/// A way for partition 0 to go.
type Removal = fn(&LogDirs);

#[test]
fn a_new_partition_inherits_nothing_from_a_deleted_one_of_its_name() {
    let remove: [(&str, Removal); 3] = [
        ("deleted", |dirs| {
            assert!(dirs.delete(&partition(0), 0).unwrap())
        }),
        ("deleted with others", |dirs| {
            create(dirs, 1);
            assert!(dirs.delete_all(&[0, 1, 2].map(moved), 0).is_empty());
            assert_eq!(dirs.replicas().len(), 0);
        }),
        ("set aside", |dirs| {
            assert!(dirs.set_aside(&partition(0), |_| true, "", 0).unwrap());
        }),
    ];
    for (case, remove) in remove {
        let disk = SimulatedDisk::seeded(1);
        let dirs = formatted(&disk, &["/a"]);
        load(&dirs, 1);
        checkpointed(&dirs);
        remove(&dirs);
        assert_begins_anew(dirs, &disk, case);
    }
}

/// The stop came when the folder had its new name, and before the checkpoints followed.
#[test]
fn checkpoints_of_folders_that_are_gone_are_dropped_on_the_next_start() {
    let disk = SimulatedDisk::seeded(1);
    let dirs = formatted(&disk, &["/a"]);
    load(&dirs, 1);
    checkpointed(&dirs);
    drop(dirs);
    disk.rename(
        Path::new("/a/topic-0"),
        Path::new("/a/topic-0.00000000000000000000000000000001-delete"),
    )
    .unwrap();
    disk.restart(Crash::Process);
    let dirs = open(&disk, &["/a"]).unwrap();
    assert_eq!(load(&dirs, 1).loaded, 0);
    assert_begins_anew(dirs, &disk, "renamed");
}

#[test]
fn checkpoints_are_written_by_one_thread_at_a_time() {
    let disk = SimulatedDisk::seeded(1);
    let dirs = formatted(&disk, &["/a"]);
    load(&dirs, 1);
    checkpointed(&dirs);
    let write = || (0..200).try_for_each(|_| dirs.checkpointer().checkpoint_offsets());
    std::thread::scope(|scope| {
        let writers: Vec<_> = (0..4).map(|_| scope.spawn(write)).collect();
        writers
            .into_iter()
            .for_each(|writer| writer.join().unwrap().unwrap());
    });
}

#[test]
fn a_new_replica_goes_to_its_preferred_directory_unless_that_is_cordoned() {
    let disk = SimulatedDisk::seeded(1);
    let dirs = formatted(&disk, &["/a", "/b"]);
    load(&dirs, 1);
    let first = create(&dirs, 0).directory;
    let (existing, _) = dirs.replicas().remove(0);
    for number in 1..=3 {
        let coming = TopicPartition::new(&*existing.topic, number);
        dirs.placement()
            .prefer_directory(&coming, first.id().unwrap());
    }

    for number in 1..=2 {
        assert_eq!(create(&dirs, number).directory.path(), first.path());
    }
    dirs.placement()
        .set_cordoned([first.path().to_owned()].into());
    assert_ne!(create(&dirs, 3).directory.path(), first.path());
}

#[test]
fn cordoned_directories_get_new_replicas_last() {
    let disk = SimulatedDisk::seeded(1);
    let dirs = formatted(&disk, &["/a", "/b"]);
    load(&dirs, 1);
    dirs.placement().set_cordoned([PathBuf::from("/a")].into());
    for number in 0..2 {
        assert_eq!(create(&dirs, number).directory.path(), Path::new("/b"));
    }
    assert!(dirs.describe()[0].is_cordoned && !dirs.describe()[1].is_cordoned);
    dirs.placement()
        .set_cordoned(["/a", "/b"].map(PathBuf::from).into());
    assert_eq!(
        create(&dirs, 2).directory.path(),
        Path::new("/a"),
        "there is nowhere else"
    );
}

/// One directory alone, as while the other is offline.
fn alone(disk: &SimulatedDisk, path: &str) -> LogDirs {
    disk.restart(Crash::Process);
    let dirs = open(disk, &[path]).unwrap();
    load(&dirs, 1);
    dirs
}

/// Makes partition 0 of a topic with as many records of a leader's epoch.
fn fill(dirs: &LogDirs, topic_id: u128, leader_epoch: i32, records: usize) {
    let topic_id = Some(Uuid::from_u128(topic_id));
    let log = dirs
        .create(
            &partition(0),
            topic_id,
            None,
            Arc::new(LogConfig::default()),
            0,
        )
        .unwrap()
        .log;
    for _ in 0..records {
        log.append_as_leader(
            &[batch(0, &["value"])],
            LeaderAppend::client(leader_epoch, 0),
        )
        .unwrap();
    }
}

/// A topic was deleted and made anew while the directory was offline that had it.
#[test]
fn replicas_of_two_topics_of_one_name_are_both_kept() {
    let disk = SimulatedDisk::seeded(1);
    drop(formatted(&disk, &["/a", "/b"]));
    fill(&alone(&disk, "/a"), 7, 0, 3);
    fill(&alone(&disk, "/b"), 8, 0, 1);
    disk.restart(Crash::Process);
    let dirs = open(&disk, &["/a", "/b"]).unwrap();
    assert_eq!(load(&dirs, 1).loaded, 2);
    let newer = Claim {
        topic_id: Uuid::from_u128(8),
        ..claim(0)
    };
    assert_eq!(dirs.claim(&newer, 0).unwrap().log.log_end_offset(), 1);
    dirs.close(1, 1).unwrap();
    drop(dirs);
    disk.restart(Crash::Process);
    let dirs = open(&disk, &["/a", "/b"]).unwrap();
    assert_eq!(load(&dirs, 1).loaded, 1);
    assert_eq!(
        dirs.get(&partition(0)).unwrap().topic_id,
        Some(Uuid::from_u128(8))
    );
    let kept = disk.list(Path::new("/a")).unwrap();
    assert!(
        kept.iter().any(|entry| entry.name.ends_with("-stray")),
        "{kept:?}"
    );
}

#[test]
fn a_new_replica_sets_others_of_its_name_aside() {
    let disk = SimulatedDisk::seeded(1);
    drop(formatted(&disk, &["/a", "/b"]));
    fill(&alone(&disk, "/a"), 7, 0, 3);
    fill(&alone(&disk, "/b"), 8, 0, 1);
    disk.restart(Crash::Process);
    let dirs = open(&disk, &["/a", "/b"]).unwrap();
    load(&dirs, 1);
    dirs.delete(&partition(0), 0).unwrap();
    for directory in dirs.directories() {
        let config = Arc::new(LogConfig::default());
        dirs.create(
            &partition(0),
            Some(Uuid::from_u128(9)),
            directory.id(),
            config,
            0,
        )
        .unwrap();
        dirs.delete(&partition(0), 0).unwrap();
    }
}

#[test]
fn of_two_copies_that_of_the_latest_leader_is_kept() {
    let disk = SimulatedDisk::seeded(1);
    drop(formatted(&disk, &["/a", "/b"]));
    fill(&alone(&disk, "/a"), 7, 1, 3);
    fill(&alone(&disk, "/b"), 7, 2, 1);
    disk.restart(Crash::Process);
    let dirs = open(&disk, &["/a", "/b"]).unwrap();
    assert_eq!(load(&dirs, 1).loaded, 1);
    assert_eq!(
        dirs.get(&partition(0)).unwrap().directory.path(),
        Path::new("/b")
    );
    assert_eq!(
        trash_kinds(&dirs),
        [TrashKind::Stray],
        "it has other records"
    );
}

#[test]
fn a_truncation_that_comes_after_a_clean_stop_changes_nothing() {
    let disk = SimulatedDisk::seeded(1);
    let dirs = formatted(&disk, &["/a"]);
    load(&dirs, 1);
    let replica = create(&dirs, 0);
    ["a", "b"].iter().for_each(|value| append(&replica, value));
    dirs.close(1, 1).unwrap();
    assert!(!replica.log.truncate_to(1, 0).unwrap());
    replica.log.truncate_fully_and_start_at(7, 7, 0).unwrap();
    drop((replica, dirs));

    disk.restart(Crash::Power);
    let dirs = open(&disk, &["/a"]).unwrap();
    load(&dirs, 1);
    let log = dirs.get(&partition(0)).unwrap().log;
    assert_eq!(values(&log, 0), [(0, "a".to_owned()), (1, "b".to_owned())]);
}

#[test]
fn a_folder_with_files_is_never_taken_for_a_new_one() {
    let disk = SimulatedDisk::seeded(1);
    let dirs = formatted(&disk, &["/a"]);
    load(&dirs, 1);
    disk.create_dir(Path::new("/a/topic-0")).unwrap();
    disk.open(
        Path::new("/a/topic-0/00000000000000000000.log"),
        disk::Access::Create,
    )
    .unwrap();
    let created = dirs.create(&partition(0), None, None, Arc::new(LogConfig::default()), 0);
    assert!(
        matches!(created, Err(CreateError::NotEmpty { .. })),
        "{created:?}"
    );
    // An attempt that ended early leaves a folder that may be used.
    disk.create_dir(Path::new("/a/topic-1")).unwrap();
    create(&dirs, 1);
}

#[test]
fn a_replica_without_a_topic_is_set_aside_and_kept() {
    let disk = SimulatedDisk::seeded(1);
    let dirs = formatted(&disk, &["/a"]);
    load(&dirs, 1);
    append(&create(&dirs, 0), "kept");
    assert!(
        !dirs
            .set_aside(&partition(0), |id| id.is_none(), "", 5)
            .unwrap(),
        "that of a topic with an id is not meant"
    );
    assert!(dirs.set_aside(&partition(0), |_| true, "", 5).unwrap());
    assert!(!dirs.set_aside(&partition(0), |_| true, "", 5).unwrap());
    create(&dirs, 0);
    dirs.close(1, 1).unwrap();
    drop(dirs);
    disk.restart(Crash::Power);
    let dirs = open(&disk, &["/a"]).unwrap();
    assert_eq!(load(&dirs, 1).loaded, 1);
    let names: Vec<_> = disk
        .list(Path::new("/a"))
        .unwrap()
        .into_iter()
        .map(|entry| entry.name)
        .collect();
    let stray = names.iter().find(|name| name.ends_with("-stray")).unwrap();
    let log_file = Path::new("/a").join(stray).join("00000000000000000000.log");
    assert!(disk.metadata(&log_file).unwrap().size > 0);
}

/// The metadata log: its name is nobody else's, its directory is unclean from `begin` on, and checkpoints
/// include it.
#[test]
fn a_log_that_is_opened_separately_is_looked_after() {
    let disk = SimulatedDisk::seeded(1);
    let dirs = formatted(&disk, &["/a"]);
    dirs.close(1, 1).unwrap();
    drop(dirs);
    disk.restart(Crash::Process);
    let dirs = open(&disk, &["/a"]).unwrap();
    let config = Arc::new(LogConfig::default());
    // A start that looks at it and goes no further.
    dirs.open_separately(&dirs.directories()[0], &metadata(), config.clone(), 0)
        .unwrap();
    drop(dirs);
    disk.restart(Crash::Process);
    let dirs = open(&disk, &["/a"]).unwrap();
    assert!(dirs.directories()[0].was_clean());
    let (meta, _) = dirs
        .open_separately(&dirs.directories()[0], &metadata(), config.clone(), 0)
        .unwrap();
    dirs.directories().begin(&dirs.directories()[0]).unwrap();
    let created = dirs.create(&metadata(), None, None, config.clone(), 0);
    assert!(
        matches!(created, Err(CreateError::Reserved(_))),
        "{created:?}"
    );
    meta.append_as_leader(&[batch(0, &["record"])], LeaderAppend::coordinator(0, 0))
        .unwrap();
    meta.flush(1).unwrap();
    dirs.checkpointer().checkpoint_offsets().unwrap();
    drop((dirs, meta));
    disk.restart(Crash::Power);
    let dirs = open(&disk, &["/a"]).unwrap();
    assert!(!dirs.directories()[0].was_clean());
    let (meta, _) = dirs
        .open_separately(&dirs.directories()[0], &metadata(), config, 0)
        .unwrap();
    assert_eq!((meta.recovery_point(), meta.log_end_offset()), (1, 1));
}
