//! The manifest across crashes, full disks, edited checkpoints and other brokers.

use std::io::ErrorKind;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use klamm_log::disk::simulated::{Crash, Fault, Operation, SimulatedDisk};
use klamm_log::disk::{self, Disk};
use klamm_log::{DamageKind, LeaderAppend, LogConfig};
use klamm_records::BatchBuilder;

use super::{FOLDER, INTACT, Node, files, flip, manifest};
use crate::support::{batch, marker, read_all, transactional};

const HIGH_WATERMARKS: &str = "/data/replication-offset-checkpoint";
const LOG_STARTS: &str = "/data/log-start-offset-checkpoint";

fn in_folder(name: &str) -> PathBuf {
    Path::new(FOLDER).join(name)
}

fn read(disk: &SimulatedDisk, path: impl AsRef<Path>) -> String {
    String::from_utf8(disk::read_file(disk, path.as_ref(), u64::MAX).unwrap()).unwrap()
}

fn write(disk: &SimulatedDisk, path: impl AsRef<Path>, text: &str) {
    disk::replace_file(disk, path.as_ref(), text.as_bytes(), true).unwrap();
}

/// Returns a file of release 0.3.0 with one line.
fn marker_text(line: &str) -> String {
    let body = format!("1\n{line}");
    format!("{body}\ncrc32c {:08x}\n", crc32c::crc32c(body.as_bytes()))
}

fn write_checkpoint_of_0_3_0(disk: &SimulatedDisk) {
    write(disk, HIGH_WATERMARKS, "0\n1\nklamm.inventories -1 1\n");
}

fn reject_manifest_writes(disk: &SimulatedDisk) {
    disk.inject(Fault::always(
        Operation::Write,
        ".klamm-manifest",
        ErrorKind::StorageFull,
    ));
}

fn private_files(disk: &SimulatedDisk) -> Vec<String> {
    let names = disk
        .list(Path::new(FOLDER))
        .unwrap()
        .into_iter()
        .map(|entry| entry.name);
    names.filter(|name| name.starts_with('.')).collect()
}

#[test]
fn a_log_with_one_segment_has_no_manifest() {
    let node = Node::start(SimulatedDisk::seeded(1));
    node.log()
        .append_as_leader(&[batch(0, &["a"])], LeaderAppend::client(0, 0))
        .unwrap();

    let disk = Node::start(node.stop(false)).stop(true);
    assert_eq!(private_files(&disk), [""; 0]);
}

#[test]
fn the_loss_of_a_flushed_segment_is_reported_after_a_power_loss() {
    for seed in 0..8 {
        let node = Node::start(SimulatedDisk::seeded(seed));
        let log = node.log();
        while log.segment_base_offsets().len() < 4 {
            log.append_as_leader(&[batch(0, &["a"])], LeaderAppend::client(0, 0))
                .unwrap();
        }
        log.flush(log.log_end_offset()).unwrap();
        let checkpointer = node.dirs.checkpointer();
        checkpointer.checkpoint_high_watermarks().unwrap();
        checkpointer.checkpoint_offsets().unwrap();

        let disk = node.stop(false);
        disk.restart(Crash::Power);
        disk.erase(&files(&disk, ".log")[1]).unwrap();

        let damage = Node::start(disk).log().damage();
        assert!(damage[0].is_reported, "seed {seed}: {damage:?}");
    }
}

#[test]
fn gaps_that_were_copied_from_a_once_compacted_log_are_legal() {
    let mut node = Node::start(SimulatedDisk::seeded(1));
    node.dirs
        .checkpointer()
        .checkpoint_high_watermarks()
        .unwrap();
    for offset in (0..400).step_by(10) {
        let bytes = BatchBuilder::new(offset).partition_leader_epoch(0).build();
        node.log().append_as_follower(&bytes, i32::MAX, 0).unwrap();
    }

    for is_clean in [false, false, true, false] {
        node = Node::start(node.stop(is_clean));
        assert_eq!(node.kinds(), INTACT);
    }

    let second = node.log().segment_base_offsets()[1];
    let disk = node.stop(false);
    disk.erase(&files(&disk, ".log")[1]).unwrap();
    assert_eq!(
        Node::start(disk).log().damage().first_missing_offset(),
        Some(second)
    );
}

#[test]
fn deleted_records_stay_deleted_if_the_checkpoints_are_edited_or_removed() {
    for is_removed in [false, true] {
        let node = Node::filled();
        node.log().retention().advance_log_start(3);
        let disk = node.stop(true);
        for path in [HIGH_WATERMARKS, LOG_STARTS] {
            write(
                &disk,
                path,
                &read(&disk, path).replace("topic 0", "topic 1"),
            );
            if is_removed {
                disk.erase(Path::new(path)).unwrap();
            }
        }

        let node = Node::start(Node::start(disk).stop(false));
        assert_eq!(node.log().log_start_offset(), 3);
    }
}

#[test]
fn a_damaged_or_missing_manifest_costs_nothing_and_is_rebuilt() {
    let harms: [fn(&SimulatedDisk, &Path); 4] = [
        |disk, path| disk.erase(path).unwrap(),
        |disk, path| disk.cut_short(path, 0).unwrap(),
        |disk, path| flip(disk, path, 12, 4),
        |disk, path| flip(disk, path, 70, 1),
    ];
    for harm in harms {
        let node = Node::filled();
        node.log().retention().advance_log_start(2);
        let records = node.consume();
        let disk = node.stop(true);
        let intact = read(&disk, manifest(&disk));
        harm(&disk, &manifest(&disk));

        let node = Node::start(disk);
        assert_eq!(node.consume(), records);
        let disk = node.stop(true);
        assert_eq!(read(&disk, manifest(&disk)), intact);
    }
}

#[test]
fn retention_and_truncation_work_on_a_full_disk_and_keep_the_purged_offset() {
    let node = Node::start(Node::filled().stop(true));
    let log = node.log();
    log.manifest().raise_purged_offset(30).unwrap();
    let base_offsets = log.segment_base_offsets();
    reject_manifest_writes(&node.disk);

    log.retention().advance_log_start(base_offsets[1]);
    assert_eq!(log.retention().delete_old_segments(0).unwrap().count, 1);
    node.dirs
        .checkpointer()
        .lower_high_watermark(&log, base_offsets[3]);
    log.truncate_to(base_offsets[3], 0).unwrap();

    let node = Node::start(node.stop(false));
    assert_eq!(node.kinds(), INTACT);
    assert_eq!(node.log().segment_base_offsets(), base_offsets[1..4]);
    assert_eq!(node.log().purged_offset(), 30);
}

#[test]
fn a_truncation_below_the_log_start_lowers_it_even_on_a_full_disk() {
    for is_full in [false, true] {
        let node = Node::filled();
        let log = node.log();
        log.retention().advance_log_start(4);
        log.manifest().save().unwrap();
        if is_full {
            reject_manifest_writes(&node.disk);
        }

        log.truncate_to(2, 0).unwrap();
        node.dirs.checkpointer().checkpoint_cut(&log).unwrap();
        assert_eq!(Node::start(node.stop(false)).log().log_start_offset(), 2);
    }
}

#[test]
fn retention_by_a_kafka_that_crashed_before_its_first_checkpoint_is_no_damage() {
    let disk = Node::start(Node::filled().stop(true)).stop(true);
    disk.erase(Path::new("/data/.kafka_cleanshutdown")).unwrap();
    disk.erase(&files(&disk, ".log")[0]).unwrap();

    let node = Node::start(disk);
    assert_eq!(node.kinds(), INTACT);
    node.dirs
        .checkpointer()
        .checkpoint_high_watermarks()
        .unwrap();
    let start = node.log().log_start_offset();

    // The manifest is trusted again, so it shows the next loss and only that one.
    let disk = node.stop(false);
    disk.restart(Crash::Power);
    disk.erase(&files(&disk, ".log")[0]).unwrap();
    assert_eq!(
        Node::start(disk).log().damage().first_missing_offset(),
        Some(start)
    );
}

#[test]
fn the_files_of_release_0_3_0_are_imported_and_removed_once_there_is_space() {
    for is_full in [false, true] {
        let node = Node::filled();
        let base_offsets = node.log().segment_base_offsets();
        let mut disk = node.stop(true);
        disk.erase(&manifest(&disk)).unwrap();

        write_checkpoint_of_0_3_0(&disk);
        let entry = format!("{} {} 500 0 0 0 0 1", base_offsets[2], base_offsets[3]);
        write(&disk, in_folder(".klamm-segments"), &marker_text(&entry));
        write(&disk, in_folder(".klamm-start-0"), "");
        write(&disk, in_folder(".klamm-purged"), &marker_text("30"));
        write(
            &disk,
            in_folder(".klamm-suspect"),
            &marker_text("accepted 50 51 x"),
        );
        disk.erase(&files(&disk, ".log")[2]).unwrap();
        if is_full {
            reject_manifest_writes(&disk);
        }

        disk = Node::start(disk).stop(false);
        disk.heal();
        let node = Node::start(disk);
        let damage = node.log().damage();
        let kinds: Vec<_> = damage.iter().map(|range| range.kind).collect();
        assert_eq!(kinds, [DamageKind::Missing, DamageKind::Lost]);
        // Without space, the segment list is dropped, and only the gap shows the loss.
        assert_eq!(damage[0].is_reported, !is_full);
        assert_eq!(node.log().purged_offset(), 30);
        assert_eq!(private_files(&node.disk), [".klamm-manifest-0"]);
    }
}

#[test]
fn a_repair_by_0_3_0_after_a_rollback_from_0_4_0_is_noticed() {
    let disk = Node::filled().stop(true);
    let segment = files(&disk, ".log").remove(2);
    let bytes = disk::read_file(&disk, &segment, u64::MAX).unwrap();
    disk.erase(&segment).unwrap();
    let node = Node::start(disk);
    assert_ne!(node.kinds(), INTACT);
    let disk = node.stop(true);
    assert_eq!(private_files(&disk), [".klamm-manifest-0"]);

    // Release 0.4.0 noted its export in the header, and 0.3.0 removed the exported file after the repair.
    let text = read(&disk, manifest(&disk));
    let (header, rest) = text.split_once("\ncrc32c ").unwrap();
    let (_version, lines) = header.split_once('\n').unwrap();
    let (_checksum, list) = rest.split_once('\n').unwrap();
    let exported = marker_text(&format!("{lines}\nexported")) + list;
    write(&disk, manifest(&disk), &exported);
    disk::replace_file(&disk, &segment, &bytes, true).unwrap();
    write_checkpoint_of_0_3_0(&disk);
    assert_eq!(Node::start(disk).kinds(), INTACT);
}

/// Does what `rm DIRECTORY/*` does, which leaves the manifest.
fn remove_visible_files(disk: &SimulatedDisk) {
    for entry in disk.list(Path::new(FOLDER)).unwrap() {
        if !entry.name.starts_with('.') {
            disk.erase(&in_folder(&entry.name)).unwrap();
        }
    }
}

#[test]
fn larger_segments_that_an_operator_has_copied_from_another_replica_are_no_damage() {
    let source = Node::filled_with(Arc::new(LogConfig {
        segment_bytes: 900,
        ..LogConfig::clone(&super::config())
    }));
    let records = source.consume();
    let source = source.stop(true);

    let disk = Node::filled().stop(true);
    remove_visible_files(&disk);
    for (path, bytes) in source.files_below(Path::new(FOLDER)) {
        if path != manifest(&source) {
            disk::replace_file(&disk, &path, &bytes, true).unwrap();
        }
    }

    let mut node = Node::start(disk);
    for _ in 0..2 {
        assert_eq!(node.kinds(), INTACT);
        assert_eq!(node.consume(), records);
        node = Node::start(node.stop(true));
    }
}

#[test]
fn the_loss_of_all_segments_does_not_include_the_offsets_that_retention_has_deleted() {
    let node = Node::filled();
    let log = node.log();
    let kept = log.segment_base_offsets()[2]..log.log_end_offset();
    log.retention().advance_log_start(kept.start);
    log.retention().delete_old_segments(0).unwrap();
    let disk = node.stop(true);
    remove_visible_files(&disk);

    let mut node = Node::start(disk);
    for _ in 0..2 {
        assert_eq!(node.log().log_start_offset(), kept.start);
        assert_eq!(node.log().damage()[0].offsets, kept);
        node = Node::start(node.stop(true));
    }
}

#[test]
fn a_log_that_a_power_loss_has_left_below_its_start_keeps_that_start() {
    let node = Node::start(SimulatedDisk::seeded(1));
    let log = node.log();
    log.append_as_leader(&[batch(0, &["a", "b"])], LeaderAppend::client(0, 0))
        .unwrap();
    log.advance_high_watermark(2);
    log.retention().advance_log_start(2);
    // DeleteRecords waits only for this checkpoint.
    let checkpointer = node.dirs.checkpointer();
    checkpointer.checkpoint_starts_of(&[log]).unwrap();
    let disk = node.stop(false);
    disk.cut_short(&files(&disk, ".log")[0], 0).unwrap();

    let node = Node::start(Node::start(disk).stop(true));
    assert_eq!(node.log().log_end_offset(), 2);
    assert_eq!(node.kinds(), INTACT);
}

/// A follower appends several batches at once, and so indexes an abort with a later last stable offset than a replay.
#[test]
fn a_transaction_index_that_a_recovery_has_rebuilt_is_intact_at_the_next_startup() {
    const TRANSACTIONS: i32 = 6;
    let leader = Node::start(SimulatedDisk::seeded(1)).log();
    let mut node = Node::start(SimulatedDisk::seeded(2));
    for sequence in 0..TRANSACTIONS {
        let start_offset = leader.log_end_offset();
        let client = LeaderAppend::client(0, 0);
        let coordinator = LeaderAppend::coordinator(0, 0);
        let appends = [
            (transactional((9, 0), sequence, &["aborted"]), client),
            (marker((9, 0), true, 0), coordinator),
            (batch(0, &["plain"]), client),
            (transactional((8, 0), sequence, &["committed"]), client),
            (marker((8, 0), false, 0), coordinator),
        ];
        for (batch, append) in appends {
            leader.append_as_leader(&[batch], append).unwrap();
        }
        let fetched = read_all(&leader, start_offset);
        node.log().append_as_follower(&fetched, 0, 0).unwrap();
    }

    // The first kill comes after the manifest has listed the flushed segments, and before the recovery point is stored.
    let end_offset = leader.log_end_offset();
    for stores_recovery_point in [false, true] {
        node.log().flush(end_offset).unwrap();
        let checkpointer = node.dirs.checkpointer();
        checkpointer.checkpoint_high_watermarks().unwrap();
        if stores_recovery_point {
            checkpointer.checkpoint_offsets().unwrap();
        }

        node = Node::start(node.stop(false));
        let aborted = node.log().reader().aborted_transactions(0, end_offset);
        assert_eq!(aborted.unwrap().len(), TRANSACTIONS as usize);
    }
}
