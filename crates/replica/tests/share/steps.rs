//! One share partition, step by step.

use klamm_replica::share::{
    AcknowledgeError, Acknowledgement, AcquireMode, AcquiredRecords, Acquisition, DeadLetter,
    DeadLetterCause, FetchedBatches, LogBatch, RecordState, SharePartition, ShareRecordSettings,
    StateBatch, are_well_formed, mark_aborted,
};

pub(crate) const SETTINGS: ShareRecordSettings = ShareRecordSettings {
    delivery_count_limit: 5,
    record_lock_duration_ms: 1000,
    max_record_locks: 100,
    renew_acknowledge_enable: true,
    has_dead_letter_topic: false,
    backoff: None,
};

pub(crate) fn partition(settings: ShareRecordSettings) -> SharePartition {
    SharePartition::load(settings, (3, 1), 0, &[])
        .expect("nothing is stored")
        .0
}

/// Batches of `length` records each, from `first` up to `end`.
pub(crate) fn log(first: i64, end: i64, length: usize) -> Vec<LogBatch> {
    let bases = (first..end).step_by(length);
    let batch = |base_offset| LogBatch {
        base_offset,
        last_offset: (base_offset + length as i64 - 1).min(end - 1),
        ..LogBatch::default()
    };
    bases.map(batch).collect()
}

pub(crate) fn wish(member_id: &str, records_max: i64) -> Acquisition<'_> {
    Acquisition {
        member_id,
        mode: AcquireMode::BatchOptimized,
        batch_size: 500,
        records_max,
    }
}

/// What a member gets, as `first-last*deliveries`.
pub(crate) fn acquire(
    partition: &mut SharePartition,
    wish: &Acquisition<'_>,
    batches: &[LogBatch],
    now_ms: i64,
) -> Vec<String> {
    let Some(fetch_offset) = partition.next_fetch_offset() else {
        return vec!["full".to_owned()];
    };
    let batches: Vec<_> = batches
        .iter()
        .filter(|batch| batch.last_offset >= fetch_offset)
        .copied()
        .collect();
    let acquired = partition.acquire(
        wish,
        FetchedBatches {
            fetch_offset,
            batches: &batches,
        },
        now_ms,
    );
    partition.check_invariants();
    let text = |it: &AcquiredRecords| {
        format!(
            "{}-{}*{}",
            it.first_offset, it.last_offset, it.delivery_count
        )
    };
    acquired.iter().map(text).collect()
}

pub(crate) fn acknowledgement(
    first_offset: i64,
    last_offset: i64,
    types: &[i8],
) -> Acknowledgement<'_> {
    Acknowledgement {
        first_offset,
        last_offset,
        types,
    }
}

/// Acknowledges, and has the state stored.
pub(crate) fn acknowledge(
    partition: &mut SharePartition,
    member_id: &str,
    batches: &[Acknowledgement<'_>],
) -> Vec<DeadLetter> {
    let write = partition
        .acknowledge(member_id, batches, 0)
        .expect("acquired")
        .expect("something to store");
    partition.check_invariants();
    let settled = partition.written(write.id, true);
    partition.check_invariants();
    settled
}

#[test]
fn released_records_come_again_and_the_start_offset_follows_what_is_finished() {
    let mut partition = partition(SETTINGS);
    let log = log(0, 5, 1);
    assert_eq!(acquire(&mut partition, &wish("a", 500), &log, 0), ["0-4*1"]);
    let types = [
        acknowledgement(0, 0, &[1]),
        acknowledgement(1, 2, &[2]),
        acknowledgement(3, 3, &[3]),
    ];
    let write = partition
        .acknowledge("a", &types, 0)
        .expect("acquired")
        .expect("something to store");
    let batch = |first_offset, last_offset, state| StateBatch {
        first_offset,
        last_offset,
        state,
        delivery_count: 1,
    };
    assert_eq!(
        (write.leader_epoch, write.state_epoch, write.start_offset),
        (3, 1, 0)
    );
    assert_eq!(write.delivery_complete_count, 2);
    let expected = [
        batch(0, 0, RecordState::Acknowledged),
        batch(1, 2, RecordState::Available),
        batch(3, 3, RecordState::Archived),
    ];
    assert_eq!(write.batches, expected);
    assert_eq!(
        acquire(&mut partition, &wish("b", 500), &log, 0),
        [] as [&str; 0],
        "not stored yet"
    );
    assert_eq!(partition.written(write.id, true), []);
    assert_eq!(partition.start_offset(), 1);
    assert_eq!(acquire(&mut partition, &wish("b", 500), &log, 0), ["1-2*2"]);
    acknowledge(&mut partition, "b", &[acknowledgement(1, 2, &[1])]);
    assert_eq!(partition.start_offset(), 4);
}

#[test]
fn one_record_that_is_not_acquired_refuses_all() {
    let mut partition = partition(SETTINGS);
    acquire(&mut partition, &wish("a", 500), &log(0, 8, 8), 0);
    acknowledge(&mut partition, "a", &[acknowledgement(3, 3, &[1])]);
    let mut refused =
        |member, batches: &[Acknowledgement<'_>]| partition.acknowledge(member, batches, 0);
    assert_eq!(
        refused("a", &[acknowledgement(0, 7, &[1])]),
        Err(AcknowledgeError::NotAcquired(3))
    );
    assert_eq!(
        refused("b", &[acknowledgement(0, 1, &[1])]),
        Err(AcknowledgeError::NotAcquired(0))
    );
    assert_eq!(
        refused("a", &[acknowledgement(4, 20, &[1])]),
        Err(AcknowledgeError::NeverDelivered(20))
    );
    let twice = [acknowledgement(0, 2, &[1]), acknowledgement(2, 2, &[1])];
    assert_eq!(refused("a", &twice), Err(AcknowledgeError::NotAcquired(2)));
    let settled = acknowledge(&mut partition, "a", &[acknowledgement(0, 2, &[1, 2, 3])]);
    assert_eq!((settled, partition.start_offset()), (vec![], 1));
}

#[test]
fn a_change_that_is_not_stored_is_undone() {
    let mut partition = partition(SETTINGS);
    let log = log(0, 4, 4);
    acquire(&mut partition, &wish("a", 500), &log, 0);
    let write = partition
        .acknowledge("a", &[acknowledgement(0, 3, &[1])], 0)
        .unwrap()
        .unwrap();
    assert_eq!(partition.written(write.id, false), []);
    partition.check_invariants();
    acknowledge(&mut partition, "a", &[acknowledgement(0, 1, &[1])]);
    assert_eq!(partition.start_offset(), 2);
    let write = partition
        .on_timer(1000)
        .expect("the lock of the others has expired");
    assert_eq!(partition.written(write.id, false), []);
    assert_eq!(
        acquire(&mut partition, &wish("b", 500), &log, 1000),
        ["2-3*2"]
    );
}

#[test]
fn a_lock_expires_unless_it_is_renewed() {
    let mut partition = partition(SETTINGS);
    let log = log(0, 2, 2);
    acquire(&mut partition, &wish("a", 500), &log, 0);
    let renewal = [acknowledgement(0, 0, &[4])];
    assert_eq!(partition.acknowledge("a", &renewal, 900), Ok(None));
    assert_eq!(partition.next_deadline_ms(), Some(1000));
    let write = partition.on_timer(1000).expect("one lock has expired");
    assert_eq!((write.batches[0].first_offset, write.batches.len()), (1, 1));
    assert_eq!(partition.next_deadline_ms(), Some(1900));
    assert_eq!(
        acquire(&mut partition, &wish("b", 500), &log, 1000),
        ["1-1*2"]
    );
    assert_eq!(partition.on_timer(1899), None);
    partition.set_settings(ShareRecordSettings {
        renew_acknowledge_enable: false,
        ..SETTINGS
    });
    assert_eq!(
        partition.acknowledge("a", &renewal, 1000),
        Err(AcknowledgeError::RenewDisabled)
    );
}

#[test]
fn so_many_records_are_in_flight_and_the_rest_of_a_batch() {
    let mut partition = partition(SETTINGS);
    let log = log(0, 150, 30);
    assert_eq!(
        acquire(&mut partition, &wish("a", 500), &log, 0),
        ["0-119*1"]
    );
    assert_eq!(acquire(&mut partition, &wish("a", 500), &log, 0), ["full"]);
    acknowledge(&mut partition, "a", &[acknowledgement(0, 29, &[1])]);
    assert_eq!(
        acquire(&mut partition, &wish("a", 500), &log, 0),
        ["120-149*1"]
    );
}

#[test]
fn the_record_limit_splits_batches_and_the_other_mode_does_not() {
    let mut partition = partition(SETTINGS);
    let log = log(0, 8, 8);
    let exactly = |records_max| Acquisition {
        mode: AcquireMode::RecordLimit,
        ..wish("a", records_max)
    };
    assert_eq!(acquire(&mut partition, &exactly(3), &log, 0), ["0-2*1"]);
    assert_eq!(acquire(&mut partition, &exactly(2), &log, 0), ["3-4*1"]);
    assert_eq!(acquire(&mut partition, &wish("a", 2), &log, 0), ["5-7*1"]);
}

#[test]
fn large_acquisitions_are_split_where_batches_begin() {
    let mut partition = partition(SETTINGS);
    let wish = Acquisition {
        batch_size: 4,
        ..wish("a", 500)
    };
    assert_eq!(
        acquire(&mut partition, &wish, &log(0, 14, 3), 0),
        ["0-5*1", "6-11*1", "12-13*1"]
    );
}

#[test]
fn records_that_fail_again_and_again_are_delivered_with_few_others() {
    let mut partition = partition(SETTINGS);
    let log = log(0, 8, 8);
    let mut got = Vec::new();
    for round in 0..7 {
        got.push(acquire(&mut partition, &wish("a", 500), &log, round * 1000).join(" "));
        let write = partition
            .on_timer((round + 1) * 1000)
            .expect("nobody acknowledges");
        assert_eq!(partition.written(write.id, true), []);
    }
    assert_eq!(
        got,
        [
            "0-7*1", "0-7*2", "0-7*3", "0-3*4", "0-0*5", "1-1*5", "2-2*5"
        ]
    );
    assert_eq!(
        partition.start_offset(),
        3,
        "given up after five deliveries"
    );
}

#[test]
fn what_is_given_up_goes_to_the_dead_letter_topic_first() {
    let settings = ShareRecordSettings {
        delivery_count_limit: 2,
        has_dead_letter_topic: true,
        ..SETTINGS
    };
    let mut partition = partition(settings);
    let log = log(0, 3, 1);
    acquire(&mut partition, &wish("a", 500), &log, 0);
    let types = [acknowledgement(0, 2, &[3, 2, 1])];
    let letter = |offset, delivery_count, cause| DeadLetter {
        first_offset: offset,
        last_offset: offset,
        delivery_count,
        cause,
    };
    let rejected = letter(0, 1, DeadLetterCause::Rejected);
    assert_eq!(acknowledge(&mut partition, "a", &types), [rejected]);
    assert_eq!(partition.start_offset(), 0, "on its way");

    assert_eq!(acquire(&mut partition, &wish("a", 500), &log, 0), ["1-1*2"]);
    let settled = acknowledge(&mut partition, "a", &[acknowledgement(1, 1, &[2])]);
    let too_often = letter(1, 2, DeadLetterCause::DeliveryLimit);
    assert_eq!(settled, [too_often]);
    for letter in [rejected, too_often] {
        let write = partition
            .dead_lettered(&letter)
            .expect("it is archived now");
        assert_eq!(partition.written(write.id, true), []);
        partition.check_invariants();
    }
    assert_eq!(
        (partition.start_offset(), partition.in_flight_count()),
        (3, 0)
    );
}

#[test]
fn aborted_records_are_finished_and_their_marker_is_delivered() {
    let mut partition = partition(SETTINGS);
    let mut log = log(0, 5, 1);
    log[1].transactional_producer = Some(7);
    log[3].transactional_producer = Some(7);
    log[3].is_abort_marker = true;
    log[4].transactional_producer = Some(7);
    mark_aborted(&mut log, &[(7, 1)]);
    assert_eq!(
        log.iter().map(|batch| batch.is_aborted).collect::<Vec<_>>(),
        [false, true, false, false, false]
    );
    assert_eq!(
        acquire(&mut partition, &wish("a", 500), &log, 0),
        ["0-0*1", "2-4*1"]
    );
    acknowledge(&mut partition, "a", &[acknowledgement(0, 0, &[1])]);
    assert_eq!(partition.start_offset(), 2);
}

#[test]
fn a_new_leader_delivers_what_nothing_is_stored_of() {
    let batch = |first_offset, last_offset, state, delivery_count| StateBatch {
        first_offset,
        last_offset,
        state,
        delivery_count,
    };
    let stored = [
        batch(10, 11, RecordState::Acknowledged, 1),
        batch(14, 14, RecordState::Available, 2),
        batch(15, 16, RecordState::Archiving, 1),
    ];
    let (mut partition, letters) = SharePartition::load(SETTINGS, (4, 1), 10, &stored).unwrap();
    partition.check_invariants();
    assert_eq!(letters.len(), 1);
    assert_eq!(
        (partition.start_offset(), partition.next_fetch_offset()),
        (12, Some(12))
    );
    assert_eq!(
        acquire(&mut partition, &wish("a", 500), &log(12, 20, 1), 0),
        ["12-13*1", "14-14*3", "17-19*1"]
    );
    let overlapping = [
        batch(3, 5, RecordState::Available, 1),
        batch(5, 6, RecordState::Available, 1),
    ];
    assert!(SharePartition::load(SETTINGS, (4, 1), 3, &overlapping).is_err());
}

#[test]
fn records_that_left_the_log_are_finished() {
    let mut partition = partition(SETTINGS);
    acquire(&mut partition, &wish("a", 500), &log(0, 6, 1), 0);
    acknowledge(&mut partition, "a", &[acknowledgement(0, 5, &[2])]);
    assert_eq!(partition.log_start_moved(2), 2);
    partition.check_invariants();
    assert_eq!(partition.start_offset(), 2);
    // Compaction has taken 2 and 3.
    assert_eq!(
        acquire(&mut partition, &wish("a", 500), &log(4, 6, 1), 0),
        ["4-5*2"]
    );
    assert_eq!(partition.start_offset(), 4);
    assert_eq!(partition.log_start_moved(10), 6);
    assert_eq!(partition.write_start().start_offset, 10);
    assert_eq!(
        (partition.start_offset(), partition.next_fetch_offset()),
        (10, Some(10))
    );
    assert_eq!(
        partition.acknowledge("a", &[acknowledgement(4, 5, &[1])], 0),
        Ok(None)
    );
}

#[test]
fn acknowledgements_are_well_formed_or_not() {
    let good: [&[Acknowledgement<'_>]; 3] = [
        &[],
        &[
            acknowledgement(0, 9, &[1]),
            acknowledgement(10, 11, &[0, 3]),
        ],
        &[acknowledgement(5, 5, &[2]), acknowledgement(5, 5, &[2])],
    ];
    let bad: [&[Acknowledgement<'_>]; 7] = [
        &[acknowledgement(4, 5, &[1, 1, 1])],
        &[acknowledgement(4, 4, &[9])],
        &[acknowledgement(4, 4, &[-1])],
        &[acknowledgement(6, 5, &[1])],
        &[acknowledgement(5, 5, &[1]), acknowledgement(4, 4, &[1])],
        &[acknowledgement(4, 4, &[])],
        &[acknowledgement(i64::MIN, i64::MAX, &[1, 1])],
    ];
    assert!(good.iter().all(|batches| are_well_formed(batches, false)));
    assert!(!bad.iter().any(|batches| are_well_formed(batches, true)));
    let renewal = [acknowledgement(4, 4, &[4])];
    assert!(are_well_formed(&renewal, true) && !are_well_formed(&renewal, false));
}
