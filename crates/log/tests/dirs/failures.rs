//! Log directories on a broken or full disk: what goes offline, and what fails to load.

use std::io;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use crate::support::dirs::{
    append, checkpointed, create, formatted, load, metadata, open, partition,
};
use crate::support::values;
use klamm_layout::names::TopicPartition;
use klamm_log::disk::simulated::{Crash, Fault, Operation, SimulatedDisk};
use klamm_log::disk::{self, Disk};
use klamm_log::{CreateError, Loading, LogConfig};
use klamm_protocol::Uuid;

#[test]
fn a_broken_disk_takes_its_directory_offline_and_no_other() {
    let disk = SimulatedDisk::seeded(1);
    let dirs = formatted(&disk, &["/a", "/b"]);
    load(&dirs, 1);
    let replica = create(&dirs, 0);
    append(&replica, "a");
    disk.inject(Fault::always(Operation::Sync, "/a/", io::ErrorKind::Other));
    let error = replica.log.flush(1).unwrap_err();
    let told = Arc::new(AtomicUsize::new(0));
    let counted = told.clone();
    dirs.directories()
        .tell_failures(move || _ = counted.fetch_add(1, Ordering::Relaxed));
    dirs.suspects().note_error(&error);
    dirs.suspects().note_error(&error);
    assert_eq!(told.load(Ordering::Relaxed), 1, "it is told once");
    assert!(dirs.directories().is_offline(&replica.log.dir()));
    assert!(dirs.directories()[1].is_online());
    assert_eq!(create(&dirs, 1).directory.path(), Path::new("/b"));
    assert!(dirs.describe()[0].error.is_some());

    let disk = SimulatedDisk::seeded(1);
    disk.inject(Fault::always(
        Operation::Name,
        "/a",
        io::ErrorKind::PermissionDenied,
    ));
    let dirs = open(&disk, &["/a", "/b"]).unwrap();
    assert!(!dirs.directories()[0].is_online() && dirs.directories()[1].is_online());
    disk.inject(Fault::always(
        Operation::Name,
        "/c",
        io::ErrorKind::PermissionDenied,
    ));
    let error = open(&disk, &["/c"]).unwrap_err().to_string();
    assert_eq!(
        error,
        "no usable log directory is left: cannot create /c: permission denied"
    );
}

#[test]
fn a_cut_that_cannot_be_written_down_ends_all_changes() {
    let disk = SimulatedDisk::seeded(1);
    let dirs = formatted(&disk, &["/a"]);
    load(&dirs, 1);
    let replica = create(&dirs, 0);
    (0..4).for_each(|_| append(&replica, "a"));
    replica.log.flush(4).unwrap();
    dirs.checkpointer().checkpoint_offsets().unwrap();
    assert!(replica.log.truncate_to(3, 0).unwrap());
    dirs.checkpointer().checkpoint_cut(&replica.log).unwrap();
    assert!(!replica.log.is_failed());

    let other = create(&dirs, 1);
    append(&other, "b");
    disk.inject(Fault::once(Operation::Sync, ".log", io::ErrorKind::Other));
    dirs.suspects().note_error(&other.log.flush(1).unwrap_err());
    assert!(replica.log.truncate_to(2, 0).unwrap());
    assert!(
        dirs.checkpointer().checkpoint_cut(&replica.log).is_err(),
        "the directory is offline"
    );
    assert!(replica.log.is_failed());
}

#[test]
fn a_cut_on_a_full_disk_drops_the_recovery_points() {
    let disk = SimulatedDisk::seeded(1);
    let dirs = formatted(&disk, &["/a"]);
    load(&dirs, 1);
    let replica = create(&dirs, 0);
    (0..4).for_each(|_| append(&replica, "a"));
    replica.log.flush(4).unwrap();
    dirs.checkpointer().checkpoint_offsets().unwrap();
    let has_recovery_points = || {
        disk.list(Path::new("/a"))
            .unwrap()
            .iter()
            .any(|file| file.name == "recovery-point-offset-checkpoint")
    };
    assert!(has_recovery_points() && replica.log.truncate_to(3, 0).unwrap());
    disk.set_capacity(disk.used_bytes());
    dirs.checkpointer().checkpoint_cut(&replica.log).unwrap();
    assert!(
        !has_recovery_points() && !replica.log.is_failed() && dirs.directories()[0].is_online()
    );
}

#[test]
fn a_tiered_log_that_starts_over_on_a_full_disk_leaves_its_directory_online() {
    let disk = SimulatedDisk::seeded(1);
    let dirs = formatted(&disk, &["/a"]);
    load(&dirs, 1);
    let log = create(&dirs, 0).log;
    log.set_config(Arc::new(LogConfig {
        is_tiered: true,
        ..LogConfig::default()
    }));

    log.truncate_fully_and_start_at(63, 49, 0).unwrap();
    disk.set_capacity(disk.used_bytes());
    dirs.checkpointer().checkpoint_cut(&log).unwrap();

    assert!(!log.is_failed() && dirs.directories()[0].is_online());
}

/// Elsewhere a full disk passes. A log that takes no more changes does not, and nobody would miss it while
/// its directory is online.
#[test]
fn a_cut_that_cannot_be_written_down_on_a_full_disk_takes_the_directory_offline() {
    let disk = SimulatedDisk::seeded(1);
    let dirs = formatted(&disk, &["/a"]);
    load(&dirs, 1);
    let replica = create(&dirs, 0);
    (0..4).for_each(|_| append(&replica, "a"));
    assert!(replica.log.truncate_to(3, 0).unwrap());
    disk.set_capacity(disk.used_bytes());
    disk.inject(Fault::always(
        Operation::Name,
        "offset-checkpoint",
        io::ErrorKind::StorageFull,
    ));
    assert!(
        dirs.checkpointer()
            .checkpoint_cut(&replica.log)
            .unwrap_err()
            .is_full()
    );
    assert!(replica.log.is_failed() && !dirs.directories()[0].is_online());
}

/// A pending deletion in an offline directory must not block the deletions in other directories.
#[test]
fn files_go_although_another_directory_is_offline() {
    let disk = SimulatedDisk::seeded(1);
    let dirs = formatted(&disk, &["/a", "/b"]);
    load(&dirs, 1);
    let replicas = [create(&dirs, 0), create(&dirs, 1)];
    for (number, replica) in (0..).zip(&replicas) {
        append(replica, "a");
        dirs.delete(&partition(number), 0).unwrap();
    }
    disk.inject(Fault::always(Operation::Name, "/a/", io::ErrorKind::Other));
    dirs.checkpointer().checkpoint_offsets().unwrap_err();
    assert!(!dirs.directories()[0].is_online());
    disk.heal();
    dirs.trash().remove_deleted(i64::MAX).unwrap();
    let left = |path| {
        disk.list(Path::new(path))
            .unwrap()
            .iter()
            .filter(|entry| entry.is_dir)
            .count()
    };
    assert_eq!((left("/a"), left("/b")), (1, 0));
}

/// Without room at the sync, what was written before may be gone: unlike at a write, that is no state that
/// passes.
#[test]
fn a_sync_without_room_takes_the_directory_offline() {
    let disk = SimulatedDisk::seeded(1);
    let dirs = formatted(&disk, &["/a"]);
    load(&dirs, 1);
    let replica = create(&dirs, 0);
    append(&replica, "a");
    disk.inject(Fault::once(
        Operation::Sync,
        ".log",
        io::ErrorKind::StorageFull,
    ));
    let error = replica.log.flush(1).unwrap_err();
    assert!(!error.is_full(), "{error}");
    assert!(replica.log.is_failed());
    dirs.suspects().note_error(&error);
    assert!(!dirs.directories()[0].is_online());
}

#[test]
fn a_sync_that_fails_when_a_file_is_closed_takes_the_directory_offline() {
    let disk = SimulatedDisk::seeded(1);
    let dirs = formatted(&disk, &["/a"]);
    load(&dirs, 1);
    let replica = create(&dirs, 0);
    append(&replica, "a");
    // A file that was flushed is synced before it is closed.
    replica.log.flush(1).unwrap();
    append(&replica, "b");
    disk.inject(Fault::once(Operation::Sync, ".log", io::ErrorKind::Other));
    (1..30).for_each(|number| append(&create(&dirs, number), "takes a descriptor"));
    assert!(dirs.directories()[0].is_online());
    dirs.suspects().note_failed_syncs();
    assert!(!dirs.directories()[0].is_online());
}

#[test]
fn nothing_is_begun_where_a_folder_could_not_be_loaded() {
    let disk = SimulatedDisk::seeded(1);
    let dirs = formatted(&disk, &["/a"]);
    load(&dirs, 1);
    for number in 0..2 {
        append(&create(&dirs, number), "kept");
    }
    dirs.close(1, 1).unwrap();
    drop(dirs);
    disk.restart(Crash::Process);
    let log_file = Path::new("/a/topic-0/00000000000000000000.log");
    let bytes = disk::read_file(&disk, log_file, 1000).unwrap();
    disk.inject(Fault::always(
        Operation::Look,
        "/a/topic-0/00000000000000000000.log",
        io::ErrorKind::InvalidData,
    ));
    let dirs = open(&disk, &["/a"]).unwrap();
    let report = load(&dirs, 1);
    assert_eq!((report.loaded, report.failed.len()), (1, 1));
    disk.heal();
    let created = dirs.create(&partition(0), None, None, Arc::new(LogConfig::default()), 0);
    assert!(
        matches!(created, Err(CreateError::Failed { .. })),
        "{created:?}"
    );
    assert_eq!(
        dirs.catalog().failed(&partition(0)).unwrap().topic_id,
        Some(Uuid::from_u128(7))
    );
    assert_eq!(disk::read_file(&disk, log_file, 1000).unwrap(), bytes);
    // Deleting the topic, or setting the folder aside, makes the name free again.
    assert!(dirs.delete(&partition(0), 0).unwrap());
    create(&dirs, 0);
}

#[test]
fn a_folder_that_was_not_loaded_keeps_its_log_start_and_is_still_recovered() {
    let disk = SimulatedDisk::seeded(1);
    let dirs = formatted(&disk, &["/a"]);
    load(&dirs, 1);
    checkpointed(&dirs);
    drop(dirs);
    disk.restart(Crash::Process);
    disk.inject(Fault::always(
        Operation::Look,
        "00000000000000000000.log",
        io::ErrorKind::InvalidData,
    ));
    let dirs = open(&disk, &["/a"]).unwrap();
    assert_eq!(load(&dirs, 1).failed.len(), 1);
    dirs.close(1, 1).unwrap();
    drop(dirs);

    disk.heal();
    disk.restart(Crash::Process);
    let dirs = open(&disk, &["/a"]).unwrap();
    assert!(!dirs.directories()[0].was_clean());
    load(&dirs, 1);
    assert_eq!(dirs.get(&partition(0)).unwrap().log.log_start_offset(), 5);
}

/// Returns a disk after a crash, with a flushed and an unflushed segment that have no indexes.
fn crashed_without_indexes() -> SimulatedDisk {
    let disk = SimulatedDisk::seeded(1);
    let dirs = formatted(&disk, &["/a"]);
    load(&dirs, 1);
    let replica = create(&dirs, 0);
    replica.log.set_config(Arc::new(LogConfig {
        segment_bytes: 100,
        ..LogConfig::default()
    }));
    ["a", "b"].iter().for_each(|value| append(&replica, value));
    replica.log.flush(2).unwrap();
    dirs.checkpointer().checkpoint_offsets().unwrap();
    drop((replica, dirs));
    disk.restart(Crash::Process);
    let folder = Path::new("/a/topic-0");
    for file in disk
        .list(folder)
        .unwrap()
        .iter()
        .filter(|file| file.name.ends_with("index"))
    {
        disk.remove(&folder.join(&file.name)).unwrap();
    }
    disk
}

#[test]
fn a_log_is_recovered_on_a_volume_that_has_free_bytes_and_takes_no_index() {
    let disk = crashed_without_indexes();
    disk.inject(Fault::always(
        Operation::Write,
        "index",
        io::ErrorKind::QuotaExceeded,
    ));
    let dirs = open(&disk, &["/a"]).unwrap();
    assert_eq!(load(&dirs, 1).loaded, 1);
    let log = dirs.get(&partition(0)).unwrap().log;
    assert_eq!(values(&log, 0), [(0, "a".to_owned()), (1, "b".to_owned())]);
}

#[test]
fn a_log_that_cannot_be_loaded_for_a_reason_that_passes_ends_the_start() {
    let disk = crashed_without_indexes();
    disk.inject(Fault::always(
        Operation::Open,
        "00000000000000000001.log",
        io::ErrorKind::QuotaExceeded,
    ));
    let config_of = |_: &TopicPartition| Arc::new(LogConfig::default());
    let loading = Loading {
        config_of: &config_of,
        except: &metadata(),
        threads: 1,
        now_ms: 0,
    };
    assert!(
        open(&disk, &["/a"])
            .unwrap()
            .load(&loading)
            .unwrap_err()
            .is_full()
    );
}

#[test]
fn a_directory_that_cannot_be_loaded_ends_the_start_or_goes_offline() {
    for (error, is_temporary) in [
        (io::ErrorKind::StorageFull, true),
        (io::ErrorKind::Other, false),
    ] {
        let disk = crashed_without_indexes();
        let dirs = open(&disk, &["/a"]).unwrap();
        disk.inject(Fault::once(Operation::Name, "cleanshutdown", error));

        let config_of = |_: &TopicPartition| Arc::new(LogConfig::default());
        let loaded = dirs.load(&Loading {
            config_of: &config_of,
            except: &metadata(),
            threads: 1,
            now_ms: 0,
        });
        assert_eq!(loaded.is_err(), is_temporary);
        assert_eq!(dirs.directories()[0].is_online(), is_temporary);
    }
}
