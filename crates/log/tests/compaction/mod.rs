//! Compaction: what stays and what goes.

mod crashes;
mod legacy;

use std::cell::Cell;
use std::collections::BTreeMap;
use std::path::Path;
use std::sync::Arc;

use crate::support::dirs::{formatted, partition};
use crate::support::interposed::{InterposedDisk, Moment};
use crate::support::{
    DIR, batch, marker, open_simulated, opening, read_all, simulated, sync_folders,
};
use klamm_log::disk::simulated::{Crash, Fault, Operation, SimulatedDisk};
use klamm_log::disk::{self, Disk};
use klamm_log::{
    AbortedTransaction, CleanerLimits, Compacted, CompactionError, LeaderAppend, Log, LogConfig,
    LogDirs, LogOpening, OpenFiles, Pace, verify,
};
use klamm_random::Random;
use klamm_records::{AcceptedBatch, BatchBuilder, Compression, NewRecord};

const MAP_BYTES: u64 = 1 << 20;

fn config() -> LogConfig {
    LogConfig {
        segment_bytes: 400,
        index_interval_bytes: 100,
        compact: true,
        delete_retention_ms: 1000,
        ..LogConfig::default()
    }
}

fn new_log(config: LogConfig) -> (SimulatedDisk, Log) {
    let disk = simulated(1);
    sync_folders(&disk);
    let log = open_simulated(
        &disk,
        LogOpening {
            config: Arc::new(config),
            ..opening(DIR)
        },
    )
    .0;
    (disk, log)
}

fn keyed(builder: BatchBuilder, records: &[(&str, Option<&str>)]) -> AcceptedBatch<'static> {
    let mut builder = builder;
    for (key, value) in records {
        let (key, value) = (Some(key.as_bytes()), value.map(str::as_bytes));
        builder.append(&NewRecord {
            timestamp: 10,
            key,
            value,
            headers: &[],
        });
    }
    builder.finish()
}

fn append(log: &Log, batch: AcceptedBatch<'static>) {
    log.append_as_leader(&[batch], LeaderAppend::client(0, 0))
        .unwrap();
    log.advance_high_watermark(log.log_end_offset());
}

fn put(log: &Log, records: &[(&str, Option<&str>)]) {
    append(log, keyed(BatchBuilder::new(0), records));
}

/// Ends the active segment, so that all before may be compacted.
fn roll(log: &Log) {
    let filler = "x".repeat(300);
    put(log, &[("filler", Some(&filler))]);
    put(log, &[("filler", Some(&filler))]);
}

fn compact_at(log: &Log, now_ms: i64) -> Compacted {
    log.cleaner()
        .compact(&log.cleaner().cleanable(now_ms).unwrap(), MAP_BYTES, now_ms)
        .unwrap()
}

/// Offset, key and value of each record; control records are left out.
fn records(log: &Log) -> Vec<(i64, String, Option<String>)> {
    let text = |bytes: &[u8]| String::from_utf8_lossy(bytes).into_owned();
    let bytes = read_all(log, log.log_start_offset());
    let mut found = Vec::new();
    for batch in klamm_records::batches(&bytes) {
        let batch = batch.unwrap();
        batch.check_crc().unwrap();
        let mut records = batch.records(Default::default()).unwrap();
        while let Some(record) = records.next_record().unwrap() {
            if !batch.header().attributes.is_control() {
                found.push((
                    record.offset,
                    text(record.key.unwrap_or_default()),
                    record.value.map(text),
                ));
            }
        }
    }
    found
}

/// The same without the filler of [`roll`].
fn kept(log: &Log) -> Vec<(i64, String, Option<String>)> {
    records(log)
        .into_iter()
        .filter(|(_, key, _)| key != "filler")
        .collect()
}

fn record(offset: i64, key: &str, value: Option<&str>) -> (i64, String, Option<String>) {
    (offset, key.to_owned(), value.map(str::to_owned))
}

fn assert_verified(disk: &SimulatedDisk, log: &Log) {
    log.check_invariants();
    log.flush(log.log_end_offset()).unwrap();
    assert_eq!(verify(disk, Path::new(DIR)).unwrap(), []);
}

#[test]
fn the_newest_record_of_a_key_stays_at_its_offset() {
    for codec in [Compression::None, Compression::Lz4] {
        let (disk, log) = new_log(config());
        let batch = |records| keyed(BatchBuilder::new(0).codec(codec), records);
        append(
            &log,
            batch(&[("a", Some("1")), ("b", Some("1")), ("a", Some("2"))]),
        );
        append(&log, batch(&[("c", Some("1")), ("a", Some("3"))]));
        roll(&log);
        let end_offset = log.log_end_offset();
        let compacted = compact_at(&log, 0);
        assert!(
            compacted.bytes_after < compacted.bytes_before,
            "{compacted:?}"
        );
        let expected = [(1, "b", "1"), (3, "c", "1"), (4, "a", "3")];
        assert_eq!(
            kept(&log),
            expected.map(|(offset, key, value)| record(offset, key, Some(value)))
        );
        assert_eq!(log.log_end_offset(), end_offset);
        assert_verified(&disk, &log);
        assert_eq!(log.cleaner().cleanable(0).unwrap().cleanable_bytes, 0);
    }
}

#[test]
fn small_segments_become_one() {
    let (disk, log) = new_log(config());
    for n in 0..20 {
        put(
            &log,
            &[
                ("key", Some(&format!("{n:0100}"))),
                (&format!("{n}"), Some(&"y".repeat(40))),
            ],
        );
    }
    roll(&log);
    let before = log.segment_base_offsets().len();
    compact_at(&log, 0);
    compact_at(&log, 0);
    assert!(
        log.segment_base_offsets().len() < before,
        "{:?}",
        log.segment_base_offsets()
    );
    assert_verified(&disk, &log);
}

#[test]
fn a_tombstone_goes_when_its_time_is_over_and_not_before() {
    let (disk, log) = new_log(config());
    put(&log, &[("a", Some("1")), ("b", Some("1"))]);
    put(&log, &[("a", None)]);
    roll(&log);
    compact_at(&log, 5000);
    let with_tombstone = [record(1, "b", Some("1")), record(2, "a", None)];
    assert_eq!(kept(&log), with_tombstone);
    roll(&log);
    compact_at(&log, 5999);
    assert_eq!(kept(&log), with_tombstone);
    roll(&log);
    compact_at(&log, 6000);
    assert_eq!(kept(&log), with_tombstone[..1]);
    assert_verified(&disk, &log);
}

#[test]
fn what_is_young_undecided_or_being_written_stays() {
    let (_, log) = new_log(LogConfig {
        min_compaction_lag_ms: 100,
        ..config()
    });
    put(&log, &[("a", Some("1")), ("a", Some("2"))]);
    roll(&log);
    assert_eq!(
        log.cleaner().cleanable(110).unwrap().cleanable_bytes,
        log.cleaner().cleanable(1 << 40).unwrap().cleanable_bytes
    );
    assert_eq!(log.cleaner().cleanable(109).unwrap().cleanable_bytes, 0);

    let (_, log) = new_log(config());
    let open = BatchBuilder::new(0).producer(7, 0, 0).transactional(true);
    append(&log, keyed(open, &[("a", Some("1")), ("a", Some("2"))]));
    roll(&log);
    assert_eq!(log.cleaner().cleanable(0).unwrap().cleanable_bytes, 0);
}

#[test]
fn an_old_record_makes_a_round_due() {
    let (_, log) = new_log(LogConfig {
        max_compaction_lag_ms: 100,
        ..config()
    });
    put(&log, &[("a", Some("1"))]);
    roll(&log);
    assert!(!log.cleaner().cleanable(110).unwrap().is_overdue);
    let cleanable = log.cleaner().cleanable(111).unwrap();
    assert!(cleanable.is_overdue && cleanable.is_due(1.0));
}

#[test]
fn keys_that_do_not_fit_wait_for_the_next_round() {
    let (disk, log) = new_log(LogConfig {
        segment_bytes: 100_000,
        ..config()
    });
    for round in ["1", "2"] {
        for n in 0..3000 {
            put(&log, &[(&format!("{n}"), Some(round))]);
        }
    }
    let filler = "x".repeat(60_000);
    put(&log, &[("filler", Some(&filler))]);
    put(&log, &[("filler", Some(&filler))]);
    let mut rounds = 0;
    while log.cleaner().cleanable(0).unwrap().cleanable_bytes > 0 {
        let compacted = log
            .cleaner()
            .compact(&log.cleaner().cleanable(0).unwrap(), 0, 0)
            .unwrap();
        assert!(compacted.segments > 0);
        rounds += 1;
    }
    assert!(rounds > 1);
    let newest: BTreeMap<_, _> = kept(&log)
        .into_iter()
        .map(|(_, key, value)| (key, value))
        .collect();
    assert_eq!(newest.len(), 3000);
    assert!(newest.values().all(|value| value.as_deref() == Some("2")));
    assert_verified(&disk, &log);
}

#[test]
fn aborted_records_go_and_markers_follow_when_nothing_needs_them() {
    let (disk, log) = new_log(config());
    let data = |producer, sequence| {
        BatchBuilder::new(0)
            .producer(producer, 0, sequence)
            .transactional(true)
    };
    append(&log, keyed(data(7, 0), &[("a", Some("aborted"))]));
    append(&log, keyed(data(8, 0), &[("b", Some("committed"))]));
    append(&log, marker((7, 0), true, 1));
    append(&log, marker((8, 0), false, 1));
    put(&log, &[("c", Some("1"))]);
    roll(&log);
    compact_at(&log, 0);
    assert_eq!(
        kept(&log),
        [record(1, "b", Some("committed")), record(4, "c", Some("1"))]
    );
    let aborted: Vec<AbortedTransaction> = log.reader().aborted_transactions(0, i64::MAX).unwrap();
    assert_eq!(
        aborted
            .iter()
            .map(|entry| (entry.producer_id, entry.last_offset))
            .collect::<Vec<_>>(),
        [(7, 2)]
    );
    put(&log, &[("b", Some("newer"))]);
    roll(&log);
    compact_at(&log, 1);
    // The aborted batch stays without its records for as long as its producer is remembered, and its marker
    // with it.
    assert_eq!(
        (
            log.reader()
                .aborted_transactions(0, i64::MAX)
                .unwrap()
                .len(),
            log.producer_table().producer_count()
        ),
        (1, 2)
    );
    log.producer_table().remove_expired_producers(i64::MAX);
    for now_ms in [2, 10, 2000] {
        roll(&log);
        log.cleaner()
            .compact(
                &log.cleaner().cleanable(now_ms).unwrap().replicated_below(2),
                MAP_BYTES,
                now_ms,
            )
            .unwrap();
    }
    let bytes = read_all(&log, 0);
    let markers = klamm_records::batches(&bytes)
        .filter(|batch| batch.as_ref().unwrap().header().attributes.is_control());
    assert_eq!(markers.count(), 2, "another replica may lack them");
    roll(&log);
    compact_at(&log, 2000);
    assert_eq!(log.reader().aborted_transactions(0, i64::MAX).unwrap(), []);
    assert!(
        klamm_records::batches(&read_all(&log, 0))
            .all(|batch| !batch.unwrap().header().has_producer_id())
    );
    assert_verified(&disk, &log);
}

#[test]
fn a_producer_goes_on_behind_its_compacted_records() {
    let (disk, log) = new_log(config());
    let data = |sequence| BatchBuilder::new(0).producer(7, 3, sequence);
    append(&log, keyed(data(0), &[("a", Some("1")), ("a", Some("2"))]));
    put(&log, &[("a", Some("3"))]);
    roll(&log);
    compact_at(&log, 0);
    assert_eq!(kept(&log), [record(2, "a", Some("3"))]);
    let recovery_point = log.flush(log.log_end_offset()).unwrap().recovery_point;
    drop(log);
    disk.restart(Crash::Power);
    for name in disk_files(&disk, ".snapshot") {
        Disk::remove(&disk, &Path::new(DIR).join(name)).unwrap();
    }
    let after = LogOpening {
        config: Arc::new(config()),
        was_clean: false,
        recovery_point,
        ..opening(DIR)
    };
    let (log, _) = open_simulated(
        &disk,
        LogOpening {
            recovery_point: 0,
            ..after
        },
    );
    log.append_as_leader(
        &[keyed(data(2), &[("a", Some("4"))])],
        LeaderAppend::client(0, 0),
    )
    .unwrap();
}

fn disk_files(disk: &SimulatedDisk, suffix: &str) -> Vec<String> {
    let entries = Disk::list(disk, Path::new(DIR)).unwrap();
    entries
        .into_iter()
        .map(|entry| entry.name)
        .filter(|name| name.ends_with(suffix))
        .collect()
}

#[test]
fn who_reads_meanwhile_is_not_disturbed() {
    let (_, log) = new_log(config());
    for n in 0..8 {
        put(&log, &[("a", Some(&format!("{n:0200}")))]);
    }
    roll(&log);
    let slice = log.read(0, i64::MAX, usize::MAX, true, None).unwrap();
    let read = |slice: &klamm_log::Slice| {
        let data = slice.data.as_ref().unwrap();
        let mut bytes = vec![0; data.length];
        disk::read_exact_at(&*data.file, &mut bytes, data.position).unwrap();
        bytes
    };
    let before = read(&slice);
    compact_at(&log, 0);
    assert_eq!(read(&slice), before);
    log.retention().remove_deleted_files(i64::MAX).unwrap();
    assert_eq!(read(&slice), before);
    // And who comes to an offset that is gone now goes on behind it.
    let next = log
        .read(slice.end_offset, i64::MAX, usize::MAX, true, slice.next)
        .unwrap();
    assert!(next.data.is_some());
}

#[test]
fn a_log_that_is_cut_meanwhile_is_left_alone() {
    let (disk, log) = new_log(config());
    put(&log, &[("a", Some("1")), ("a", Some("2"))]);
    roll(&log);
    let cleanable = log.cleaner().cleanable(0).unwrap();
    log.close(true).unwrap();
    assert!(matches!(
        log.cleaner().compact(&cleanable, MAP_BYTES, 0),
        Err(CompactionError::Interrupted)
    ));
    assert_eq!(disk_files(&disk, ".cleaned"), [""; 0]);
    assert_eq!(kept(&log).len(), 2);
}

#[test]
fn a_tombstone_stays_until_every_replica_has_it() {
    let (disk, log) = new_log(config());
    put(&log, &[("a", Some("1"))]);
    put(&log, &[("a", None)]);
    let compact = |replicated_offset, now_ms| {
        roll(&log);
        let cleanable = log
            .cleaner()
            .cleanable(now_ms)
            .unwrap()
            .replicated_below(replicated_offset);
        log.cleaner()
            .compact(&cleanable, MAP_BYTES, now_ms)
            .unwrap();
        kept(&log)
    };
    assert_eq!(
        compact(0, 5000),
        [record(1, "a", None)],
        "old values go all the same"
    );
    assert_eq!(compact(1, 9000), [record(1, "a", None)]);
    assert_eq!(compact(2, 9000), []);
    assert_verified(&disk, &log);
}

#[test]
fn an_uncleanable_log_is_tried_again_later_or_once_the_damage_is_deleted() {
    let (disk, log) = new_log(config());
    put(&log, &[("a", Some("1"))]);
    roll(&log);
    put(&log, &[("b", Some("1")), ("b", Some("2"))]);
    roll(&log);
    // The magic byte of the first batch.
    disk.corrupt(&Path::new(DIR).join("00000000000000000000.log"), 16, &[9])
        .unwrap();
    assert!(
        log.cleaner()
            .compact(&log.cleaner().cleanable(0).unwrap(), MAP_BYTES, 0)
            .is_err()
    );
    assert!(log.cleaner().is_uncleanable());
    assert_eq!(
        [1000, 600_000].map(|now_ms| log.cleaner().awaits_repair(now_ms)),
        [true, false]
    );
    log.retention()
        .advance_log_start(log.segment_base_offsets()[1]);
    log.retention().delete_old_segments(0).unwrap();
    assert!(!log.cleaner().is_uncleanable() && !log.cleaner().awaits_repair(0));
    compact_at(&log, 0);
    assert_eq!(kept(&log), [record(4, "b", Some("2"))]);
}

/// The tombstone that comes in place of what was cut would otherwise be taken for compacted already, and go
/// before the value that it deletes.
#[test]
fn what_comes_in_place_of_what_was_cut_meanwhile_is_not_compacted() {
    let (_, log) = new_log(config());
    put(&log, &[("a", Some("1"))]);
    put(&log, &[("b", Some("1"))]);
    roll(&log);

    // So small a round calls its throttle only once, when all segments are done.
    let remaining = 1;
    let cut = |_| {
        log.truncate_to(remaining, 0).unwrap();
        Pace::GoOn
    };
    assert!(matches!(
        compact_throttled(&log, &cut),
        Err(CompactionError::Interrupted)
    ));
    assert_eq!(log.log_end_offset(), remaining);
    assert!(log.compacted_to() <= remaining, "{}", log.compacted_to());
    assert!(!log.cleaner().is_uncleanable());
}

/// The compacted segment takes the name of the old one, which a reader is about to open.
#[test]
fn a_reader_that_opens_a_segment_while_it_is_replaced_gets_the_old_file() {
    let (interposed, files) = (InterposedDisk::new(&simulated(1)), OpenFiles::new(100));
    let opening = LogOpening {
        config: Arc::new(config()),
        ..opening(DIR)
    };
    let log = Arc::new(
        Log::open(Arc::new(interposed.clone()), files.clone(), opening)
            .unwrap()
            .0,
    );
    for (key, value) in [("a", "1"), ("a", "2"), ("b", "1"), ("c", "1")] {
        put(&log, &[(key, Some(value))]);
    }
    roll(&log);
    log.flush(i64::MAX).unwrap();
    let first_batch = || {
        let data = log.read(0, i64::MAX, 1, true, None).unwrap().data.unwrap();
        let mut bytes = vec![0; data.length];
        disk::read_exact_at(&*data.file, &mut bytes, data.position).unwrap();
        bytes
    };
    let before = first_batch();
    files.close_unused();
    files.close_unused();

    let compacted = log.clone();
    interposed.during(Moment::FileOpen, "00000000000000000000.log", move || {
        _ = compact_at(&compacted, 0)
    });
    assert_eq!(first_batch(), before);
    assert!(interposed.is_done());
    assert_ne!(first_batch(), before);
}

/// Records without a key cannot be compacted; they get into such a log when a topic's policy changes.
#[test]
fn records_without_a_key_go() {
    let (_, log) = new_log(config());
    append(&log, batch(0, &["no key"]));
    put(&log, &[("a", Some("1"))]);
    roll(&log);
    compact_at(&log, 0);
    assert_eq!(kept(&log), [record(1, "a", Some("1"))]);
}

/// What every reader from the beginning must end up with.
type Model = BTreeMap<String, Option<String>>;

fn state(log: &Log) -> Model {
    records(log)
        .into_iter()
        .map(|(_, key, value)| (key, value))
        .collect()
}

fn without_tombstones(model: &Model) -> Model {
    model
        .iter()
        .filter(|(_, value)| value.is_some())
        .map(|(key, value)| (key.clone(), value.clone()))
        .collect()
}

fn fill(log: &Log, draw: &mut Random, model: &mut Model, count: u64) {
    for _ in 0..count {
        let records: Vec<(String, Option<String>)> = (0..1 + draw.below(4))
            .map(|_| {
                let key = format!("key-{}", draw.below(12));
                let value = (draw.below(5) > 0).then(|| format!("value-{}", draw.below(1 << 30)));
                (key, value)
            })
            .collect();
        let borrowed: Vec<_> = records
            .iter()
            .map(|(key, value)| (key.as_str(), value.as_deref()))
            .collect();
        put(log, &borrowed);
        model.extend(records);
    }
}

#[test]
fn readers_from_the_beginning_end_up_with_the_same() {
    for seed in 0..30 {
        let (disk, log) = new_log(config());
        let (mut draw, mut model) = (Random::new(seed), Model::new());
        for round in 0..8 {
            let count = draw.below(25);
            fill(&log, &mut draw, &mut model, count);
            let now_ms = round * 600;
            compact_at(&log, now_ms);
            let found = state(&log);
            assert_eq!(
                without_tombstones(&found),
                without_tombstones(&model),
                "seed {seed}"
            );
            let dirty = records(&log)
                .into_iter()
                .filter(|(offset, ..)| *offset < log.compacted_to());
            let mut seen = BTreeMap::new();
            for (offset, key, _) in dirty {
                assert_eq!(
                    seen.insert(key, offset),
                    None,
                    "seed {seed}: two records of a key"
                );
            }
            assert_verified(&disk, &log);
        }
    }
}

/// A partition of which a record and its tombstone are to be compacted.
fn with_a_deleted_key() -> (LogDirs, Arc<Log>) {
    let dirs = formatted(&SimulatedDisk::seeded(1), &["/a", "/b"]);
    let log = dirs
        .create(&partition(0), None, None, Arc::new(config()), 0)
        .unwrap()
        .log;
    put(&log, &[("key", Some("deleted"))]);
    put(&log, &[("key", None)]);
    roll(&log);
    (dirs, log)
}

/// A tombstone that is not copied yet must not go as long as what it deletes is in the copy.
#[test]
fn a_round_that_a_move_meets_ends() {
    let (dirs, log) = with_a_deleted_key();
    let cleanable = log.cleaner().cleanable(0).unwrap();
    dirs.moves()
        .start_move(&partition(0), dirs.directories()[1].id().unwrap(), 0)
        .unwrap();
    let round = log.cleaner().compact(&cleanable, 1 << 20, 0);
    assert!(
        matches!(round, Err(CompactionError::Interrupted)),
        "{round:?}"
    );
    assert_eq!(
        kept(&log),
        [record(0, "key", Some("deleted")), record(1, "key", None)]
    );
}

/// The copy has what a round took out of the log after it was copied, and must not come back when its
/// tombstone goes.
#[test]
fn a_log_that_was_compacted_during_its_move_is_compacted_again() {
    let (dirs, log) = with_a_deleted_key();
    dirs.moves()
        .start_move(&partition(0), dirs.directories()[1].id().unwrap(), 0)
        .unwrap();
    let moving = dirs.moves().move_of(&partition(0)).unwrap();
    while !dirs
        .moves()
        .copy_step(&moving, 1 << 20, 0)
        .unwrap()
        .is_caught_up
    {}
    compact_at(&log, 0);
    assert_eq!(kept(&log), [record(1, "key", None)]);
    let moved = dirs.moves().finish_move(&moving, 0).unwrap().log;
    compact_at(&moved, 0);
    assert_eq!(kept(&moved), [record(1, "key", None)]);
    compact_at(&moved, 10_000);
    roll(&moved);
    compact_at(&moved, 20_000);
    assert_eq!(kept(&moved), []);
}

#[test]
fn a_segment_is_written_only_from_its_first_change_on() {
    let (disk, log) = new_log(config());
    put(&log, &[("a", Some("1"))]);
    put(&log, &[("b", Some("1"))]);
    put(&log, &[("c", Some(&"x".repeat(300)))]);
    put(&log, &[("d", Some(&"x".repeat(300)))]);
    let refusal = std::io::ErrorKind::Other;
    disk.inject(Fault::always(Operation::Write, ".cleaned", refusal));
    let compacted = compact_at(&log, 0);
    assert_eq!(compacted.segments, 2);
    assert_eq!(compacted.bytes_after, compacted.bytes_before);

    disk.heal();
    put(&log, &[("b", Some("2"))]);
    roll(&log);
    compact_at(&log, 0);
    let offsets: Vec<i64> = kept(&log).iter().map(|(offset, ..)| *offset).collect();
    assert_eq!(offsets, [0, 2, 3, 4]);
    assert_verified(&disk, &log);
}

fn compact_throttled(
    log: &Log,
    throttle: &dyn Fn(u64) -> Pace,
) -> Result<Compacted, CompactionError> {
    let limits = CleanerLimits {
        throttle,
        ..CleanerLimits::unthrottled(MAP_BYTES)
    };
    log.cleaner()
        .compact_within(&log.cleaner().cleanable(0).unwrap(), limits, 0)
}

#[test]
fn the_throttle_is_told_of_all_that_is_read_and_written() {
    let (_, log) = new_log(config());
    put(&log, &[("a", Some("1")), ("a", Some("2"))]);
    put(&log, &[("b", Some(&"x".repeat(300)))]);

    let told = Cell::new(0);
    let count = |bytes: u64| {
        told.set(told.get() + bytes);
        Pace::GoOn
    };
    let compacted = compact_throttled(&log, &count).unwrap();
    assert!(compacted.bytes_after < compacted.bytes_before);
    assert_eq!(
        told.get(),
        2 * compacted.bytes_before + compacted.bytes_after
    );
}

/// A repair and a stop would otherwise wait for as long as the throttle holds the round.
#[test]
fn a_throttled_round_ends_when_its_log_is_doubted_or_closed() {
    let interruptions: [fn(&Log); 2] = [
        |log| log.damage_tracker().doubt(0, "a test"),
        |log| _ = log.close(true).unwrap(),
    ];
    for interrupt in interruptions {
        let (_, log) = new_log(LogConfig {
            segment_bytes: 100_000,
            ..config()
        });
        for _ in 0..2 {
            put(&log, &[("a", Some(&"x".repeat(70_000)))]);
        }

        let asked = Cell::new(0);
        let hold = |_: u64| {
            asked.set(asked.get() + 1);
            assert!(asked.get() <= 3, "the round goes on waiting");
            if asked.get() == 3 {
                interrupt(&log);
            }
            Pace::Wait
        };
        let round = compact_throttled(&log, &hold);
        assert!(
            matches!(round, Err(CompactionError::Interrupted)),
            "{round:?}"
        );
        assert_eq!(asked.get(), 3);
    }
}

#[test]
fn a_round_removes_nothing_once_the_policy_has_changed() {
    for change_at in 0.. {
        let (_, log) = new_log(LogConfig {
            segment_bytes: 250_000,
            ..config()
        });
        for _ in 0..4 {
            put(&log, &[("a", Some(&"x".repeat(70_000)))]);
        }

        let asked = Cell::new(0);
        let size_at_change = Cell::new(None);
        let change = |_: u64| {
            if asked.replace(asked.get() + 1) == change_at {
                let compact = false;
                log.set_config(Arc::new(LogConfig {
                    compact,
                    ..config()
                }));
                size_at_change.set(Some(log.size()));
            }
            Pace::GoOn
        };
        let round = compact_throttled(&log, &change);

        let Some(size) = size_at_change.get() else {
            assert!(change_at > 3 && round.unwrap().bytes_after < 100_000);
            break;
        };
        assert_eq!(log.size(), size, "{change_at}");
    }
}

/// Begins a new segment with a record that is more than `segment.ms` younger than the active segment.
fn roll_at(log: &Log, timestamp: i64) {
    let mut later = BatchBuilder::new(0);
    later.append(&NewRecord {
        timestamp,
        key: Some(b"filler"),
        value: Some(b""),
        headers: &[],
    });
    append(log, later.finish());
}

#[test]
fn large_compressed_records_are_kept_and_dropped_like_any_others() {
    let large_value = "v".repeat(9 << 20);
    let large_key = "k".repeat(200_000);
    let similar_key = large_key.clone() + "2";
    for codec in Compression::ALL {
        let (disk, log) = new_log(LogConfig {
            segment_bytes: 32 << 20,
            segment_ms: 1,
            ..config()
        });
        let records = [
            ("replaced", Some(large_value.as_str())),
            ("kept", Some(large_value.as_str())),
            (large_key.as_str(), Some("old")),
            (similar_key.as_str(), None),
        ];
        append(&log, keyed(BatchBuilder::new(0).codec(codec), &records));
        put(
            &log,
            &[("replaced", Some("new")), (&large_key, Some("new"))],
        );
        roll_at(&log, 1000);

        let expected = [
            record(1, "kept", Some(&large_value)),
            record(3, &similar_key, None),
            record(4, "replaced", Some("new")),
            record(5, &large_key, Some("new")),
        ];
        compact_at(&log, 2000);
        assert!(kept(&log) == expected, "{codec}");

        // The second round finds the keys of the first by their hashes, and removes the tombstone.
        let newest = [(large_key.as_str(), Some("newest"))];
        append(&log, keyed(BatchBuilder::new(0).codec(codec), &newest));
        roll_at(&log, 3000);
        let expected = [
            record(1, "kept", Some(&large_value)),
            record(4, "replaced", Some("new")),
            record(7, &large_key, Some("newest")),
        ];
        compact_at(&log, 5000);
        assert!(kept(&log) == expected, "{codec}");
        assert_verified(&disk, &log);
    }
}
