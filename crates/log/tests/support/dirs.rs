//! Log directories on a simulated disk.

use std::path::PathBuf;
use std::sync::Arc;

use klamm_layout::names::TopicPartition;
use klamm_log::disk::Disk;
use klamm_log::disk::simulated::{Crash, SimulatedDisk};
use klamm_log::{
    Claim, DirsError, LeaderAppend, LoadReport, Loading, LogConfig, LogDirs, Removal, RemovalCause,
    Replica, TrashKind,
};
use klamm_protocol::Uuid;

use super::batch;

pub(crate) const TOPIC_ID: Uuid = Uuid::from_u128(7);

pub(crate) fn open(disk: &SimulatedDisk, paths: &[&str]) -> Result<LogDirs, DirsError> {
    let paths: Vec<PathBuf> = paths.iter().map(PathBuf::from).collect();
    LogDirs::open(Arc::new(disk.clone()), &paths, 10)
}

pub(crate) fn formatted(disk: &SimulatedDisk, paths: &[&str]) -> LogDirs {
    formatted_on(Arc::new(disk.clone()), paths)
}

/// The same on a disk of another kind.
pub(crate) fn formatted_on(disk: Arc<dyn Disk>, paths: &[&str]) -> LogDirs {
    let paths: Vec<PathBuf> = paths.iter().map(PathBuf::from).collect();
    let dirs = LogDirs::open(disk, &paths, 10).unwrap();
    let mut id = 1000;
    dirs.directories()
        .format("cluster", 1, || {
            id += 1;
            Uuid::from_u128(id)
        })
        .unwrap();
    dirs
}

pub(crate) fn metadata() -> TopicPartition {
    TopicPartition::new("__cluster_metadata", 0)
}

pub(crate) fn load(dirs: &LogDirs, threads: usize) -> LoadReport {
    let config_of = |_: &TopicPartition| Arc::new(LogConfig::default());
    dirs.load(&Loading {
        config_of: &config_of,
        except: &metadata(),
        threads,
        now_ms: 0,
    })
    .unwrap()
}

pub(crate) fn partition(number: i32) -> TopicPartition {
    TopicPartition::new("topic", number)
}

pub(crate) fn create(dirs: &LogDirs, number: i32) -> Replica {
    let topic_id = Some(TOPIC_ID);
    dirs.create(
        &partition(number),
        topic_id,
        None,
        Arc::new(LogConfig::default()),
        0,
    )
    .unwrap()
}

/// The claim of an only replica, whose directory the broker chooses.
pub(crate) fn claim(number: i32) -> Claim {
    Claim {
        partition: partition(number),
        topic_id: TOPIC_ID,
        directory: None,
        is_alone: true,
        is_mirrored: false,
        config: Arc::default(),
    }
}

/// Kills the process, and loads these directories.
pub(crate) fn restarted(disk: &SimulatedDisk, dirs: LogDirs, paths: &[&str]) -> LogDirs {
    drop(dirs);
    disk.restart(Crash::Process);
    let dirs = open(disk, paths).unwrap();
    load(&dirs, 1);
    dirs
}

pub(crate) fn trash_kinds(dirs: &LogDirs) -> Vec<TrashKind> {
    let folders = dirs.trash().list_trash(true, usize::MAX).unwrap().folders;
    folders.iter().map(|folder| folder.kind).collect()
}

/// The removal of a partition that has moved to other brokers.
pub(crate) fn moved(number: i32) -> Removal {
    Removal {
        partition: partition(number),
        topic_id: TOPIC_ID,
        cause: RemovalCause::Moved,
    }
}

pub(crate) fn append(replica: &Replica, value: &str) {
    replica
        .log
        .append_as_leader(&[batch(0, &[value])], LeaderAppend::client(0, 0))
        .unwrap();
}

/// A partition whose records below 5 are deleted, as the checkpoints have it.
pub(crate) fn checkpointed(dirs: &LogDirs) {
    let replica = create(dirs, 0);
    for n in 0..8 {
        append(&replica, &format!("old {n}"));
    }
    replica.log.advance_high_watermark(8);
    replica.log.flush(8).unwrap();
    replica.log.retention().advance_log_start(5);
    dirs.checkpointer().checkpoint_offsets().unwrap();
    dirs.checkpointer().checkpoint_high_watermarks().unwrap();
}
