//! Damage to one copy of a log: it is noticed, no wrong record is read, and another copy repairs it.

use std::io::{ErrorKind, IoSlice};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use klamm_log::disk::simulated::{Crash, Fault, Operation, SimulatedDisk};
use klamm_log::disk::{self, Access, Disk};
use klamm_log::{
    AbortedTransaction, Claim, Filled, FlawKind, LeaderAppend, Loading, Log, LogConfig, LogDirs,
    ReadError, ScrubPosition, TopicPartition, verify,
};
use klamm_protocol::Uuid;
use klamm_random::Random;

use crate::support::dirs::{claim, formatted, metadata, partition};
use crate::support::{batch, marker, read_all, transactional};

const FOLDER: &str = "/data/topic-0";

/// A node with one partition.
struct Node {
    disk: SimulatedDisk,
    dirs: LogDirs,
}

fn config() -> Arc<LogConfig> {
    Arc::new(LogConfig {
        segment_bytes: 600,
        index_interval_bytes: 100,
        ..LogConfig::default()
    })
}

fn load(disk: &SimulatedDisk) -> LogDirs {
    load_with(disk, &config())
}

fn load_with(disk: &SimulatedDisk, config: &Arc<LogConfig>) -> LogDirs {
    let dirs = formatted(disk, &["/data"]);
    let config_of = |_: &TopicPartition| Arc::clone(config);
    let loading = Loading {
        config_of: &config_of,
        except: &metadata(),
        threads: 1,
        now_ms: 0,
    };
    let report = dirs.load(&loading).unwrap();
    assert!(report.failed.is_empty(), "{:?}", report.failed);

    dirs
}

impl Node {
    /// Has 40 committed batches of three leaders, with transactions that span segments.
    fn filled() -> Self {
        let disk = SimulatedDisk::seeded(1);
        let node = Self::start(disk);
        let log = node.log();

        let mut sequence = 0;
        for number in 0..40 {
            let leader = LeaderAppend::client(number / 15, 0);
            match number % 10 {
                2 | 5 => {
                    log.append_as_leader(&[transactional((9, 0), sequence, &["t"])], leader)
                        .unwrap();
                    sequence += 1;
                }
                9 => {
                    let end = marker((9, 0), number % 20 == 9, 0);
                    log.append_as_leader(&[end], LeaderAppend::coordinator(number / 15, 0))
                        .unwrap();
                }
                _ => {
                    log.append_as_leader(&[batch(number.into(), &["a", "b"])], leader)
                        .unwrap();
                }
            }
        }

        log.advance_high_watermark(i64::MAX);
        node.dirs.checkpoint_high_watermarks().unwrap();
        node
    }

    fn start(disk: SimulatedDisk) -> Self {
        let dirs = load(&disk);
        if dirs.get(&partition(0)).is_none() {
            let topic_id = Some(Uuid::from_u128(7));
            dirs.create(&partition(0), topic_id, None, config(), 0)
                .unwrap();
        }
        Self { disk, dirs }
    }

    fn stop(self, is_clean: bool) -> SimulatedDisk {
        if is_clean {
            self.dirs.close(1, 1).unwrap();
        }
        drop(self.dirs);
        self.disk.restart(Crash::Process);
        self.disk
    }

    fn log(&self) -> Arc<Log> {
        self.dirs.get(&partition(0)).unwrap().log
    }

    fn scrub(&self) {
        let mut next = Some(ScrubPosition::default());
        while let Some(at) = next {
            let step = self.log().scrub(at, 200);
            if let Some(error) = &step.error {
                self.dirs.note_error(error);
            }
            next = step.next;
        }
    }

    /// Does what a broker does for a suspect follower of `source`.
    fn repair_from(&self, source: &Self) {
        let log = self.log();
        while log.inspect(0).unwrap().is_some() {}
        while let Some(hole) = log.holes().first() {
            let offer = source.log().offer(hole.offsets.clone(), 300).unwrap();
            let filled = log.fill(hole, &offer, 0).unwrap();
            assert!(
                matches!(filled, Filled::Repaired(_)),
                "{filled:?} at {hole:?}"
            );
        }

        let rest = read_all(&source.log(), log.log_end_offset());
        if !rest.is_empty() {
            log.append_as_follower(&rest, i32::MAX, 0).unwrap();
        }
        log.advance_high_watermark(i64::MAX);
        log.check_invariants();
    }

    /// Reads from the start as a `read_committed` consumer does, until a read fails.
    fn consume(&self) -> (Vec<u8>, Vec<AbortedTransaction>) {
        let log = self.log();
        let mut bytes = Vec::new();
        let mut aborted = Vec::new();
        let mut offset = log.log_start_offset();

        while offset < log.log_end_offset() {
            let read = log
                .read(offset, i64::MAX, 200, true, None)
                .and_then(|slice| {
                    aborted.extend(log.aborted_transactions_in(offset, &slice)?);
                    Ok(slice)
                });
            let slice = match read {
                Ok(slice) => slice,
                Err(ReadError::Storage(error)) => {
                    self.dirs.note_error(&error);
                    break;
                }
                Err(error) => panic!("{error}"),
            };
            let Some(data) = slice.data else { break };
            let start = bytes.len();
            bytes.resize(start + data.length, 0);
            disk::read_exact_at(&*data.file, &mut bytes[start..], data.position).unwrap();
            offset = slice.end_offset;
        }

        aborted.sort_by_key(|entry| entry.last_offset);
        aborted.dedup();
        (bytes, aborted)
    }

    fn kinds(&self) -> Vec<FlawKind> {
        self.log().flaws().iter().map(|flaw| flaw.kind).collect()
    }
}

fn files(disk: &SimulatedDisk, ending: &str) -> Vec<PathBuf> {
    let entries = disk.list(Path::new(FOLDER)).unwrap().into_iter();
    entries
        .filter(|entry| entry.name.ends_with(ending))
        .map(|entry| Path::new(FOLDER).join(entry.name))
        .collect()
}

fn flip(disk: &SimulatedDisk, path: &Path, position: u64, mask: u8) {
    let content = disk::read_file(disk, path, u64::MAX).unwrap();
    disk.corrupt(path, position, &[content[position as usize] ^ mask])
        .unwrap();
}

/// Damages one file of the folder, and says how.
fn damage(disk: &SimulatedDisk, random: &mut Random) -> String {
    let endings = [
        ".log",
        ".log",
        ".log",
        ".index",
        ".timeindex",
        ".txnindex",
        ".snapshot",
    ];
    let mut paths = files(disk, endings[random.below(endings.len() as u64) as usize]);
    paths.retain(|path| disk.metadata(path).unwrap().size > 0);
    let path = &paths[random.below(paths.len() as u64) as usize];
    let size = disk.metadata(path).unwrap().size;
    let position = random.below(size);

    let how = match random.below(5) {
        0 => {
            disk.remove(path).unwrap();
            "removed"
        }
        1 => {
            disk.open(path, Access::Write)
                .unwrap()
                .set_size(position)
                .unwrap();
            "cut"
        }
        2 => {
            let zeros = vec![0; (size - position).min(150) as usize];
            let file = disk.open(path, Access::Write).unwrap();
            disk::write_all_at(&*file, &mut [IoSlice::new(&zeros)], position).unwrap();
            "zeroed"
        }
        _ => {
            flip(disk, path, position, 1 << random.below(8));
            "flipped"
        }
    };
    format!("{} {how} at {position}", path.display())
}

/// Returns the batches without their leader epochs, which no checksum covers and no consumer hands out.
fn without_epochs(bytes: &[u8]) -> Vec<(i64, &[u8])> {
    klamm_records::batches(bytes)
        .map(|batch| batch.unwrap())
        .map(|batch| (batch.header().base_offset, &batch.bytes()[16..]))
        .collect()
}

#[test]
fn any_damage_to_a_stopped_copy_gives_no_wrong_record_and_is_repaired() {
    let source = Node::filled();
    let (all, aborted) = source.consume();
    assert_eq!(aborted.len(), 2);

    for seed in 0..600 {
        let mut random = Random::new(seed);
        let node = Node::filled();
        let is_clean = seed % 3 == 0;
        if seed % 3 == 1 {
            node.log().flush(i64::MAX).unwrap();
            node.dirs.checkpoint_offsets().unwrap();
        }
        let disk = node.stop(is_clean);
        let what = format!("seed {seed}: {}", damage(&disk, &mut random));
        // Only an inventory shows that the oldest segment is gone, and it lists flushed segments.
        let is_unlisted = seed % 3 == 2 && what.contains("00.log removed");
        if is_unlisted {
            continue;
        }

        let node = Node::start(disk);
        let (read, read_aborted) = node.consume();
        assert!(
            without_epochs(&all).starts_with(&without_epochs(&read)),
            "{what}"
        );
        if read.len() == all.len() {
            assert_eq!(read_aborted, aborted, "{what}");
        }

        node.scrub();
        node.repair_from(&source);

        let node = Node::start(node.stop(seed % 2 == 0));
        let (read, read_aborted) = node.consume();
        assert_eq!(without_epochs(&read), without_epochs(&all), "{what}");
        assert_eq!(read_aborted, aborted, "{what}");
        assert!(!node.log().is_suspect(), "{what}: {:?}", node.log().flaws());
        node.scrub();
        assert_eq!(node.kinds(), [], "{what}");
        assert_eq!(
            node.log().last_stable_offset(),
            node.log().high_watermark(),
            "{what}"
        );
        for time in [0, 8, 21, 38] {
            let found = |node: &Node| {
                node.log()
                    .offset_for_timestamp(time)
                    .unwrap()
                    .map(|record| record.offset)
            };
            assert_eq!(found(&node), found(&source), "{what}");
        }
    }
}

#[test]
fn two_copies_that_are_damaged_in_other_places_repair_each_other() {
    let (all, _) = Node::filled().consume();
    let nodes = [1, 3].map(|number| {
        let node = Node::filled();
        flip(&node.disk, &files(&node.disk, ".log")[number], 100, 1);
        node.scrub();
        node.log().inspect(0).unwrap().unwrap();
        assert_eq!(node.kinds(), [FlawKind::Missing]);
        node
    });

    nodes[0].repair_from(&nodes[1]);
    nodes[1].repair_from(&nodes[0]);
    for node in nodes {
        assert_eq!(node.consume().0, all);
        let disk = node.stop(true);
        assert_eq!(verify(&disk, Path::new(FOLDER)).unwrap(), []);
    }
}

#[test]
fn a_crash_at_any_step_of_a_repair_leaves_the_copy_suspect_or_whole() {
    let source = Node::filled();
    let expected = source.consume();

    for operations in 0.. {
        let node = Node::start(Node::filled().stop(true));
        flip(&node.disk, &files(&node.disk, ".log")[1], 100, 1);
        node.scrub();

        node.disk.crash_after(operations);
        let log = node.log();
        let _ = log.inspect(0);
        for hole in log.holes() {
            let offer = source.log().offer(hole.offsets.clone(), 1000).unwrap();
            let _ = log.fill(&hole, &offer, 0);
        }
        let is_done = !node.disk.is_down();
        let disk = node.disk.clone();
        drop((log, node));
        disk.restart(Crash::Power);

        let node = Node::start(disk);
        assert!(expected.0.starts_with(&node.consume().0), "{operations}");
        node.repair_from(&source);
        assert_eq!(node.consume(), expected, "{operations}");
        if is_done {
            break;
        }
    }
}

#[test]
fn a_crash_while_a_transaction_index_is_rebuilt_does_not_make_the_wrong_one_trusted() {
    let source = Node::filled();
    let expected = source.consume();

    for operations in 0.. {
        let node = Node::start(Node::filled().stop(true));
        let mut indexes = files(&node.disk, ".txnindex");
        indexes.retain(|path| node.disk.metadata(path).unwrap().size > 0);
        node.disk.corrupt(&indexes[0], 0, &[0; 34]).unwrap();
        node.consume();
        assert_eq!(node.kinds(), [FlawKind::Doubted]);

        node.disk.crash_after(operations);
        let _ = node.log().inspect(0);
        let is_done = !node.disk.is_down();
        let disk = node.disk.clone();
        drop(node);
        disk.restart(Crash::Power);

        let node = Node::start(disk);
        node.consume();
        node.repair_from(&source);
        assert_eq!(node.consume(), expected, "{operations}");
        if is_done {
            break;
        }
    }
}

#[test]
fn a_repaired_segment_becomes_one_file_again_and_no_crash_meanwhile_loses_a_record() {
    let source = Node::filled();
    let expected = source.consume();
    let base_offsets = source.log().segment_base_offsets();

    for operations in 0.. {
        let node = Node::start(Node::filled().stop(true));
        flip(&node.disk, &files(&node.disk, ".log")[1], 100, 1);
        node.scrub();
        let inspected = node.log().inspect(0).unwrap().unwrap();
        node.repair_from(&source);
        assert!(node.log().segment_base_offsets().len() > base_offsets.len());

        node.disk.crash_after(operations);
        let joined = node
            .log()
            .join_segments(inspected.holes[0].offsets.clone(), 0);
        let is_done = !node.disk.is_down();
        if is_done {
            joined.unwrap();
            assert_eq!(node.log().segment_base_offsets(), base_offsets);
        }
        let disk = node.disk.clone();
        drop(node);
        disk.restart(Crash::Power);

        // The end of the repair itself is durable only with the folder's next sync.
        let node = Node::start(disk);
        if is_done {
            assert_eq!(node.kinds(), []);
        } else {
            node.repair_from(&source);
        }
        assert_eq!(node.consume(), expected, "{operations}");
        if is_done {
            assert_eq!(verify(&node.stop(true), Path::new(FOLDER)).unwrap(), []);
            break;
        }
    }
}

#[test]
fn offsets_that_nobody_has_are_passed_over_only_once_they_are_named_as_lost() {
    let node = Node::filled();
    let (all, _) = node.consume();
    flip(&node.disk, &files(&node.disk, ".log")[0], 70, 1);
    let node = Node::start(node.stop(false));
    assert_eq!(node.kinds(), [FlawKind::Gap]);
    assert!(node.consume().0.is_empty());

    let losses = node.log().give_up_offsets(0..i64::MAX, 0).unwrap();
    assert_eq!(losses[0].offsets, 0..2);

    let node = Node::start(node.stop(true));
    assert_eq!(node.kinds(), [FlawKind::Lost]);
    assert_eq!(without_epochs(&node.consume().0), without_epochs(&all)[1..]);
    let entries = node.disk.list(Path::new("/data")).unwrap();
    assert!(
        entries.iter().any(|entry| entry.name.ends_with("-stray")),
        "the damaged segment is kept"
    );
}

#[test]
fn a_reader_behind_a_lost_abort_marker_is_not_told_of_that_abort() {
    let node = Node::filled();
    let abort = node.consume().1[0];
    let log = node.log();
    let read_marker = || {
        log.read(abort.last_offset, i64::MAX, 200, true, None)
            .unwrap()
    };

    let base_offsets = log.segment_base_offsets();
    let segment = base_offsets.partition_point(|base| *base <= abort.last_offset) - 1;
    let position = read_marker().data.unwrap().position;
    flip(
        &node.disk,
        &files(&node.disk, ".log")[segment],
        position + 70,
        1,
    );
    node.scrub();
    while log.inspect(0).unwrap().is_some() {}
    let losses = log.give_up_offsets(0..i64::MAX, 0).unwrap();
    assert_eq!(losses[0].offsets.start, abort.last_offset);

    let indexed = log.aborted_transactions(abort.last_offset, i64::MAX);
    assert!(indexed.unwrap().contains(&abort));
    let told = log.aborted_transactions_in(abort.last_offset, &read_marker());
    assert!(!told.unwrap().contains(&abort));
}

#[test]
fn a_copy_whose_folder_is_gone_is_short_until_it_has_fetched_its_records_again() {
    let source = Node::filled();
    let disk = Node::filled().stop(true);
    disk::remove_tree(&disk, Path::new(FOLDER)).unwrap();

    let node = Node::start(disk);
    node.dirs.checkpoint_high_watermarks().unwrap();
    let node = Node::start(node.stop(true));
    assert!(node.log().is_short());

    node.repair_from(&source);
    assert!(!node.log().is_suspect());
}

#[test]
fn a_folder_that_is_gone_is_still_missed_after_a_start_that_did_not_make_it() {
    let disk = Node::filled().stop(true);
    disk::remove_tree(&disk, Path::new(FOLDER)).unwrap();

    let dirs = load(&disk);
    dirs.checkpoint_high_watermarks().unwrap();
    drop(dirs);
    disk.restart(Crash::Process);

    assert!(Node::start(disk).log().is_short());
}

#[test]
fn a_folder_that_the_metadata_does_not_miss_leaves_nothing_to_a_later_topic() {
    let disk = Node::filled().stop(true);
    disk::remove_tree(&disk, Path::new(FOLDER)).unwrap();

    let dirs = load(&disk);
    dirs.forget_vanished();
    dirs.create(&partition(0), Some(Uuid::from_u128(8)), None, config(), 0)
        .unwrap();
    drop(dirs);
    disk.restart(Crash::Process);

    assert_eq!(Node::start(disk).kinds(), []);
}

#[test]
fn a_folder_that_cannot_be_loaded_keeps_its_high_watermark_until_it_is_replaced() {
    let disk = Node::filled().stop(true);
    let load_failing = || {
        let first = "/data/topic-0/00000000000000000000.log";
        disk.inject(Fault::always(
            Operation::Look,
            first,
            ErrorKind::InvalidData,
        ));
        let dirs = formatted(&disk, &["/data"]);
        assert_eq!(crate::support::dirs::load(&dirs, 1).failed.len(), 1);
        disk.heal();
        dirs
    };

    load_failing().checkpoint_high_watermarks().unwrap();
    disk.restart(Crash::Process);

    let claim = Claim {
        topic_id: Uuid::from_u128(7),
        is_alone: false,
        ..claim(0)
    };
    let dirs = load_failing();
    assert!(dirs.claim(&claim, 0).unwrap().log.is_short());
}

#[test]
fn a_short_log_keeps_its_checkpointed_high_watermark_until_its_flaw_is_stored() {
    let disk = Node::filled().stop(true);
    disk::remove_tree(&disk, Path::new(FOLDER)).unwrap();
    disk.inject(Fault::always(
        Operation::Write,
        ".klamm-suspect",
        ErrorKind::StorageFull,
    ));

    let node = Node::start(disk);
    node.dirs.checkpoint_high_watermarks().unwrap();
    node.dirs.lower_high_watermark(&node.log(), 0);
    node.disk.heal();

    assert!(Node::start(node.stop(false)).log().is_short());
}

#[test]
fn a_folder_that_is_gone_is_still_missed_by_its_topic_after_a_claim_that_failed() {
    for later_id in [7, 8] {
        let disk = Node::filled().stop(true);
        disk::remove_tree(&disk, Path::new(FOLDER)).unwrap();
        let claim_of = |topic_id: u128| Claim {
            topic_id: Uuid::from_u128(topic_id),
            is_alone: false,
            ..claim(0)
        };

        let dirs = load(&disk);
        disk.inject(Fault::always(
            Operation::Write,
            FOLDER,
            ErrorKind::StorageFull,
        ));
        assert!(dirs.claim(&claim_of(7), 0).is_err());
        dirs.forget_vanished();
        disk.heal();

        let log = dirs.claim(&claim_of(later_id), 0).unwrap().log;
        assert_eq!(log.is_short(), later_id == 7);
    }
}

#[test]
fn records_that_a_truncation_has_cut_are_not_missed_after_a_crash() {
    let node = Node::filled();
    let log = node.log();
    let batch_start = log.segment_base_offsets()[2];
    node.dirs.lower_high_watermark(&log, batch_start);
    log.truncate_to(batch_start, 0).unwrap();
    node.dirs.checkpoint_cut(&log).unwrap();
    drop(log);

    let node = Node::start(node.stop(false));
    assert_eq!(node.log().log_end_offset(), batch_start);
    assert_eq!(node.kinds(), []);
}

#[test]
fn a_lost_end_is_passed_over_unless_a_mirror_fills_it_again() {
    for is_mirrored in [false, true] {
        let node = Node::filled();
        let end_offset = node.log().log_end_offset();
        let last_base_offset = *node.log().segment_base_offsets().last().unwrap();
        let disk = node.stop(true);
        disk.cut_short(files(&disk, ".log").last().unwrap(), 0)
            .unwrap();

        let node = Node::start(disk);
        let claim = Claim {
            topic_id: Uuid::from_u128(7),
            is_mirrored,
            config: config(),
            ..claim(0)
        };
        let log = node.dirs.claim(&claim, 0).unwrap().log;
        let expected = if is_mirrored {
            last_base_offset
        } else {
            end_offset
        };
        assert_eq!(log.log_end_offset(), expected);
    }
}

#[test]
fn segments_that_another_broker_has_deleted_are_not_missing() {
    let disk = Node::filled().stop(true);
    disk.remove(&files(&disk, ".log")[0]).unwrap();
    let checkpoint = Path::new("/data/replication-offset-checkpoint");
    disk::replace_file(&disk, checkpoint, b"0\n1\ntopic 0 68\n", true).unwrap();

    let node = Node::start(disk);
    assert_eq!(node.kinds(), []);
    assert!(node.log().log_start_offset() > 0);
}

#[test]
fn a_scrub_finds_each_wrong_bit_of_a_time_index_and_of_an_offset_index_position() {
    for (ending, bytes) in [(".timeindex", 0..8), (".index", 4..8)] {
        for position in bytes {
            let node = Node::start(Node::filled().stop(true));
            flip(&node.disk, &files(&node.disk, ending)[1], position, 2);
            node.scrub();
            assert_eq!(node.log().inspect(0).unwrap().unwrap().holes, []);
            assert_eq!(verify(&node.stop(true), Path::new(FOLDER)).unwrap(), []);
        }
    }
}

#[test]
fn a_folder_that_is_removed_under_an_open_log_is_made_and_filled_again() {
    let source = Node::filled();
    let node = Node::filled();
    node.disk.erase(Path::new(FOLDER)).unwrap();

    node.dirs.restore_folder(&partition(0)).unwrap();
    node.repair_from(&source);
    let node = Node::start(node.stop(true));
    assert_eq!(node.consume(), source.consume());
}

#[test]
fn a_first_segment_that_goes_right_after_its_repair_is_missed() {
    let whole = Node::filled();
    let first = Path::new(FOLDER).join("00000000000000000000.log");
    let disk = Node::filled().stop(true);
    flip(&disk, &first, 70, 1);
    let node = Node::start(disk);
    node.scrub();
    node.repair_from(&whole);

    let disk = node.stop(false);
    disk.erase(&first).unwrap();
    assert_eq!(Node::start(disk).log().first_missing_offset(), Some(0));
}

#[test]
fn a_segment_is_not_copied_for_offsets_that_a_repair_has_since_put_behind_it() {
    let disk = Node::filled().stop(true);
    disk.erase(&files(&disk, ".log")[1]).unwrap();
    let node = Node::start(disk);
    node.scrub();
    while node.log().inspect(0).unwrap().is_some() {}

    let seen = node.log().local_segments(0).unwrap();
    let hole = node.log().holes().remove(0).offsets;
    let before = seen
        .segments
        .iter()
        .find(|segment| segment.offsets.end == hole.end);
    node.repair_from(&Node::filled());

    let copied = node
        .log()
        .closed_segment(&seen, before.unwrap().offsets.clone());
    assert!(copied.unwrap().is_none());
}

#[test]
fn a_segment_with_a_wrong_index_is_not_copied() {
    let node = Node::start(Node::filled().stop(true));
    let seen = node.log().local_segments(0).unwrap();
    let offsets = seen.segments[0].offsets.clone();
    let copy = || node.log().closed_segment(&seen, offsets.clone());
    assert!(copy().unwrap().is_some());

    flip(&node.disk, &files(&node.disk, ".index")[0], 7, 1);
    assert!(copy().is_err_and(|error| error.is_damage()));
}

#[test]
fn zeros_that_end_in_a_base_offset_move_no_batch() {
    let whole = Node::filled();
    let first = Path::new(FOLDER).join("00000000000000000000.log");
    let content = disk::read_file(&whole.disk, &first, u64::MAX).unwrap();
    let size = klamm_records::batches(&content)
        .flatten()
        .next()
        .unwrap()
        .bytes()
        .len();

    let disk = Node::filled().stop(true);
    disk.corrupt(&first, size as u64 - 4, &[0; 12]).unwrap();
    let node = Node::start(disk);
    node.scrub();
    node.repair_from(&whole);
    assert!(node.consume() == whole.consume());
}

#[test]
fn a_first_segment_is_missed_without_the_list_of_segments_but_not_after_retention() {
    for is_deleted in [false, true] {
        let node = Node::filled();
        let first = files(&node.disk, ".log").remove(0);
        if is_deleted {
            node.log()
                .advance_log_start(node.log().segment_base_offsets()[1]);
            assert_eq!(node.log().delete_old_segments(0).unwrap().count, 1);
        }

        let disk = node.stop(false);
        for path in [first, Path::new(FOLDER).join(".klamm-segments")] {
            let _ = disk.erase(&path);
        }
        let missing = Node::start(disk).log().first_missing_offset();
        assert_eq!(missing, (!is_deleted).then_some(0));
    }
}

#[test]
fn a_flush_in_a_removed_folder_makes_the_log_suspect_and_does_not_fail_it() {
    let node = Node::filled();
    node.disk.erase(Path::new(FOLDER)).unwrap();

    let error = node.log().flush(node.log().log_end_offset()).unwrap_err();
    node.dirs.note_error(&error);
    assert!(node.log().is_suspect() && !node.log().is_failed());
}

#[test]
fn an_old_checkpoint_of_leader_epochs_is_rebuilt_after_a_clean_stop() {
    let expected = Node::filled().log().epochs();
    let disk = Node::filled().stop(true);
    let checkpoint = Path::new(FOLDER).join("leader-epoch-checkpoint");
    disk::replace_file(&disk, &checkpoint, b"0\n1\n0 0\n", true).unwrap();

    assert_eq!(Node::start(disk).log().epochs(), expected);
}

#[test]
fn a_wrong_leader_epoch_in_a_batch_is_corrected_by_the_recovery() {
    let whole = Node::filled();
    // The second batch of each segment, but not one at which an epoch begins or ends.
    for path in files(&whole.disk, ".log") {
        let content = disk::read_file(&whole.disk, &path, u64::MAX).unwrap();
        let batches: Vec<_> = klamm_records::batches(&content).flatten().collect();
        let epoch_of = |number: usize| Some(batches.get(number)?.header().partition_leader_epoch);
        if epoch_of(0) != epoch_of(2) {
            continue;
        }

        for mask in [1, 64] {
            let disk = Node::filled().stop(false);
            flip(&disk, &path, batches[0].bytes().len() as u64 + 15, mask);
            let node = Node::start(disk);
            assert_eq!(node.log().epochs(), whole.log().epochs(), "{path:?}");
            assert!(node.consume() == whole.consume(), "{path:?}");
        }
    }
}

#[test]
fn a_wrong_digit_in_the_checkpoint_of_log_starts_deletes_nothing() {
    let node = Node::filled();
    node.log().advance_log_start(10);
    let disk = node.stop(true);

    let checkpoint = Path::new("/data/log-start-offset-checkpoint");
    let text = String::from_utf8(disk::read_file(&disk, checkpoint, u64::MAX).unwrap()).unwrap();
    disk.corrupt(checkpoint, text.find(" 10\n").unwrap() as u64, b" 50")
        .unwrap();
    assert!(Node::start(disk).log().log_start_offset() <= 10);
}

#[test]
fn a_batch_inside_a_record_is_not_taken_for_one_of_the_log() {
    let node = Node::start(SimulatedDisk::seeded(1));
    let log = node.log();
    let mut inner = klamm_records::BatchBuilder::new(0);
    let record = |value| klamm_records::NewRecord {
        timestamp: 0,
        key: None,
        value: Some(value),
        headers: &[],
    };
    inner.append(&record(b"forged"));
    let inner = inner.finish().into_bytes();
    let mut outer = klamm_records::BatchBuilder::new(0);
    outer.append(&record(&inner));
    log.append_as_leader(
        &[outer.finish(), batch(0, &["next"])],
        LeaderAppend::client(0, 0),
    )
    .unwrap();

    // The outer batch loses its magic byte, so its length cannot be trusted.
    flip(&node.disk, &files(&node.disk, ".log")[0], 16, 0x40);
    node.dirs.doubt(&log, 0, "a test");
    let inspected = log.inspect(0).unwrap().unwrap();
    assert_eq!(inspected.holes[0].offsets, 0..1);
}

#[test]
fn a_folder_that_is_gone_is_missed_although_the_trash_has_an_earlier_topic_of_its_name() {
    let node = Node::filled();
    node.dirs.delete(&partition(0), 0).unwrap();
    node.dirs
        .create(&partition(0), Some(Uuid::from_u128(8)), None, config(), 0)
        .unwrap();
    node.log()
        .append_as_leader(&[batch(0, &["a"])], LeaderAppend::client(0, 0))
        .unwrap();
    node.log().advance_high_watermark(i64::MAX);

    let disk = node.stop(true);
    disk::remove_tree(&disk, Path::new(FOLDER)).unwrap();
    assert!(Node::start(disk).log().is_short());
}

#[test]
fn a_start_on_a_full_disk_leaves_the_evidence_of_a_missing_segment() {
    for number in [0, 2] {
        let disk = Node::filled().stop(true);
        disk.erase(&files(&disk, ".log")[number]).unwrap();
        disk.inject(Fault::always(
            Operation::Write,
            ".klamm-suspect",
            ErrorKind::StorageFull,
        ));

        let node = Node::start(disk);
        assert_eq!(node.kinds(), [FlawKind::Missing]);
        node.disk.heal();
        assert_eq!(Node::start(node.stop(false)).kinds(), [FlawKind::Missing]);
    }
}

#[test]
fn a_missing_segment_does_not_make_the_transaction_indexes_of_the_others_trusted() {
    let source = Node::filled();
    let disk = Node::filled().stop(true);
    disk.erase(&files(&disk, ".log")[0]).unwrap();

    let disk = Node::start(disk).stop(false);
    disk.erase(&files(&disk, ".txnindex")[0]).unwrap();

    let node = Node::start(disk);
    node.scrub();
    node.repair_from(&source);
    assert_eq!(node.consume(), source.consume());
}

#[test]
fn records_above_the_other_replicas_high_watermark_are_not_taken_for_lost() {
    let source = Node::filled();
    let node = Node::filled();
    let end_offset = node.log().log_end_offset();
    let last = files(&node.disk, ".log").pop().unwrap();
    let size = node.disk.metadata(&last).unwrap().size;

    let disk = node.stop(false);
    disk.cut_short(&last, size - 1).unwrap();
    let node = Node::start(disk);
    let claim = Claim {
        topic_id: Uuid::from_u128(7),
        config: config(),
        ..claim(0)
    };
    let log = node.dirs.claim(&claim, 0).unwrap().log;
    let hole = log.holes().remove(0);
    assert_eq!(hole.offsets.end, end_offset);

    let mut offer = source.log().offer(hole.offsets.clone(), 1000).unwrap();
    offer.high_watermark = hole.offsets.start;
    assert_eq!(log.fill(&hole, &offer, 0).unwrap(), Filled::Unsafe);

    offer.high_watermark = end_offset;
    let filled = log.fill(&hole, &offer, 0).unwrap();
    assert_eq!(filled, Filled::Repaired(hole.offsets));
}

#[test]
fn a_hole_grows_if_the_unlisted_segment_behind_it_is_removed() {
    let node = Node::start(Node::filled().stop(true));
    flip(&node.disk, &files(&node.disk, ".log")[1], 100, 1);
    node.scrub();
    node.log().inspect(0).unwrap();
    let hole = node.log().holes().remove(0).offsets;
    let base_offsets = node.log().segment_base_offsets();
    let behind = base_offsets.binary_search(&hole.end).unwrap();

    let disk = node.stop(true);
    disk.erase(&files(&disk, ".log")[behind]).unwrap();
    let holes = Node::start(disk).log().holes();
    assert_eq!(holes[0].offsets, hole.start..base_offsets[behind + 1]);
}

#[test]
fn a_scrub_finds_a_last_index_entry_whose_offset_no_batch_has() {
    let node = Node::start(Node::filled().stop(true));
    let index = &files(&node.disk, ".index")[1];
    flip(
        &node.disk,
        index,
        node.disk.metadata(index).unwrap().size - 8,
        1,
    );
    node.scrub();
    assert_eq!(node.log().inspect(0).unwrap().unwrap().holes, []);
}

/// A recovery takes the producers from the flushed batches, and the aborts behind them from those producers.
#[test]
fn a_wrong_bit_in_a_flushed_header_hides_no_later_abort() {
    let filled = || {
        let node = Node::start(SimulatedDisk::seeded(1));
        let log = node.log();
        let leader = LeaderAppend::client(0, 0);
        log.append_as_leader(&[batch(0, &["a"])], leader).unwrap();
        log.append_as_leader(&[transactional((9, 0), 0, &["t"])], leader)
            .unwrap();
        for _ in 0..2 {
            log.append_as_leader(&[batch(0, &["a"])], leader).unwrap();
        }
        log.flush(i64::MAX).unwrap();
        node.dirs.checkpoint_offsets().unwrap();

        let abort = marker((9, 0), false, 0);
        log.append_as_leader(&[abort], LeaderAppend::coordinator(0, 0))
            .unwrap();
        log.advance_high_watermark(i64::MAX);
        node.dirs.checkpoint_high_watermarks().unwrap();
        node
    };

    // These are the highest bytes of the first batch's base offset and of its last offset delta.
    let source = filled();
    for position in [0, 23] {
        let disk = filled().stop(false);
        flip(&disk, &files(&disk, ".log")[0], position, 1);

        let node = Node::start(disk);
        node.scrub();
        node.repair_from(&source);
        assert_eq!(node.consume(), source.consume(), "{position}");
    }
}

#[test]
fn an_unlisted_segment_of_a_compacted_log_is_missed_above_its_compaction() {
    let compacted = Arc::new(LogConfig {
        compact: true,
        ..LogConfig::clone(&config())
    });
    let node = Node::filled();
    let base_offsets = node.log().segment_base_offsets();

    let disk = node.stop(false);
    disk.erase(&files(&disk, ".log")[1]).unwrap();
    let _ = disk.erase(&Path::new(FOLDER).join(".klamm-segments"));
    let log = load_with(&disk, &compacted).get(&partition(0)).unwrap().log;
    assert_eq!(log.first_missing_offset(), Some(base_offsets[1]));
}
