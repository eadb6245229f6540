//! The first search for aborted transactions after a log with many segments is opened.

use klamm_log::LastWriter;
use klamm_log::bounds::ABORT_SURVEY_SEGMENTS_MIN;

use super::*;

const PRODUCER: (i64, i16) = (7, 0);

/// Returns settings with which each batch gets a segment of its own.
fn tiny() -> LogConfig {
    LogConfig {
        segment_bytes: 100,
        ..LogConfig::default()
    }
}

fn add_segments(log: &Log, count: usize) {
    for _ in 0..count {
        append(log, batch(1000, &["a"])).unwrap();
    }
}

fn close(log: Log) {
    assert!(log.segment_base_offsets().len() >= ABORT_SURVEY_SEGMENTS_MIN);
    log.flush(log.log_end_offset()).unwrap();
    log.manifest().save().unwrap();
    log.close(true).unwrap();
}

fn reopen(disk: &SimulatedDisk) -> Log {
    let opening = LogOpening {
        last_writer: LastWriter::ThisRelease,
        ..with(tiny())
    };
    open_simulated(disk, opening).0
}

/// Returns a log whose first record belongs to an open transaction.
fn log_with_open_transaction() -> (SimulatedDisk, Log) {
    let (disk, log) = new_log(tiny());
    append(&log, transactional(PRODUCER, 0, &["a"])).unwrap();
    add_segments(&log, ABORT_SURVEY_SEGMENTS_MIN);
    (disk, log)
}

fn abort(log: &Log) {
    let markers = [marker(PRODUCER, true, 0)];
    log.append_as_leader(&markers, LeaderAppend::coordinator(0, 0))
        .unwrap();
}

fn aborted_producers(log: &Log) -> Vec<i64> {
    let found = log.reader().aborted_transactions(0, 1).unwrap();
    Vec::from_iter(found.iter().map(|entry| entry.producer_id))
}

#[test]
fn the_first_search_looks_up_no_missing_transaction_index() {
    let (disk, log) = new_log(tiny());
    add_segments(&log, ABORT_SURVEY_SEGMENTS_MIN);
    close(log);

    let log = reopen(&disk);
    let fault = Fault::always(Operation::Look, ".txnindex", io::ErrorKind::Other);
    disk.inject(fault);
    assert!(aborted_producers(&log).is_empty());
}

#[test]
fn an_abort_after_many_segments_is_found_before_and_after_a_restart() {
    let (disk, log) = log_with_open_transaction();
    close(log);

    let log = reopen(&disk);
    add_segments(&log, 3);
    assert!(aborted_producers(&log).is_empty());
    abort(&log);
    add_segments(&log, 3);
    assert_eq!(aborted_producers(&log), [PRODUCER.0]);
    close(log);

    assert_eq!(aborted_producers(&reopen(&disk)), [PRODUCER.0]);
}

#[test]
fn a_lost_transaction_index_does_not_pass_for_an_empty_one() {
    let (disk, log) = log_with_open_transaction();
    abort(&log);
    let marker_offset = log.log_end_offset() - 1;
    add_segments(&log, 3);
    close(log);
    let index = format!("{DIR}/{marker_offset:020}.txnindex");
    disk.erase(Path::new(&index)).unwrap();

    match reopen(&disk).reader().aborted_transactions(0, 1) {
        Ok(rebuilt) => assert_eq!(rebuilt.len(), 1),
        Err(error) => assert!(error.is_damage(), "{error}"),
    }
}
