//! The accumulator by what it hands out and what it decides.

use klamm_records::BatchHeader;

use super::*;
use crate::producer::batch::Batch;

const LIMITS: Limits = Limits {
    batch_size: 200,
    linger_ms: 10,
    buffer_memory: 10_000,
    max_request_size: 5_000,
    delivery_timeout_ms: 1_000,
    retries: 10,
    retry_backoff_ms: 100,
    retry_backoff_max_ms: 1_000,
    partition_in_flight_max: 5,
    idempotent: true,
    ignore_keys: false,
    transactional: false,
};

const ACK: Answer = Answer::Acknowledged(BatchAck {
    base_offset: Some(40),
    log_append_time_ms: None,
});

/// Returns the accumulator of a producer that its partitions know.
fn accumulator(limits: Limits) -> Accumulator {
    let mut accumulator = of_new_producer(limits);
    accumulator
        .queues
        .iter_mut()
        .for_each(|queue| queue.known_producer_id = Some(9));
    accumulator
}

fn of_new_producer(limits: Limits) -> Accumulator {
    let mut accumulator = Accumulator::new(limits, 1);
    accumulator.set_partition_count("t", Uuid::ZERO, 2);
    accumulator.set_identity(ProducerIdentity { id: 9, epoch: 0 });
    accumulator
}

fn send(accumulator: &mut Accumulator, partition: i32, bytes: usize, now_ms: i64) -> Delivery {
    let value = vec![7; bytes];
    let record = NewRecord {
        value: Some(&value),
        ..NewRecord::default()
    };
    let appended = accumulator
        .append("t", Some(partition), &record, now_ms)
        .expect("room");
    accumulator.check_invariants();
    appended.delivery
}

/// Drains with node 1 leading every partition and taking everything.
fn drain(accumulator: &mut Accumulator, now_ms: i64) -> Vec<Batch> {
    let mut drained = accumulator.drain(now_ms, |_, _| Some(1), |_| true);
    accumulator.check_invariants();
    drained.by_node.remove(&1).unwrap_or_default()
}

fn settle(
    accumulator: &mut Accumulator,
    batch: Batch,
    answer: Answer,
    now_ms: i64,
) -> SettleOutcome {
    let settled = accumulator.settle(batch, answer, now_ms);
    accumulator.check_invariants();
    settled
}

fn refused(code: ErrorCode) -> Answer {
    Answer::Refused {
        code,
        message: None,
    }
}

fn lost() -> Answer {
    Answer::Lost {
        reason: "cut".to_owned(),
    }
}

fn sequence(batch: &Batch) -> (i16, i32) {
    batch.sequence.map_or((-1, -1), |sequence| {
        (sequence.identity.epoch, sequence.first)
    })
}

#[test]
fn a_batch_leaves_when_it_is_full_or_has_lingered() {
    let mut accumulator = accumulator(LIMITS);
    drop(send(&mut accumulator, 0, 10, 0));
    let waiting = accumulator.drain(9, |_, _| Some(1), |_| true);
    assert_eq!((waiting.by_node.len(), waiting.next_ms), (0, Some(10)));
    assert_eq!(drain(&mut accumulator, 10).len(), 1);

    drop(send(&mut accumulator, 1, 90, 20));
    drop(send(&mut accumulator, 1, 90, 20));
    let full = drain(&mut accumulator, 20);
    assert_eq!(
        full.iter().map(|batch| batch.count).collect::<Vec<_>>(),
        [1],
        "the second did not fit in"
    );
}

#[test]
fn one_batch_of_a_partition_a_request_and_no_more_than_a_request_holds() {
    let mut accumulator = accumulator(Limits {
        max_request_size: 400,
        ..LIMITS
    });
    for _ in 0..3 {
        drop(send(&mut accumulator, 0, 180, 0));
        drop(send(&mut accumulator, 1, 180, 0));
    }
    let partitions: Vec<i32> = drain(&mut accumulator, 0)
        .iter()
        .map(|batch| batch.partition)
        .collect();
    assert_eq!(partitions.len(), 1, "two would exceed max.request.size");
    let others: Vec<i32> = drain(&mut accumulator, 0)
        .iter()
        .map(|batch| batch.partition)
        .collect();
    assert_ne!(partitions, others, "partitions take turns");
}

#[test]
fn nothing_is_handed_to_a_busy_node_or_without_a_leader() {
    let mut accumulator = accumulator(LIMITS);
    drop(send(&mut accumulator, 0, 10, 0));
    assert!(
        accumulator
            .drain(10, |_, _| Some(1), |_| false)
            .by_node
            .is_empty()
    );
    let without = accumulator.drain(10, |_, _| None, |_| true);
    assert!(without.by_node.is_empty() && without.leader_unknown);
    assert_eq!(drain(&mut accumulator, 10).len(), 1);
}

#[test]
fn a_full_buffer_refuses_and_hurries() {
    let mut accumulator = accumulator(Limits {
        buffer_memory: 300,
        ..LIMITS
    });
    drop(send(&mut accumulator, 0, 150, 0));
    let record = NewRecord {
        value: Some(&[0; 150]),
        ..NewRecord::default()
    };
    assert_eq!(
        accumulator.append("t", Some(0), &record, 0).err(),
        Some(AppendError::Full)
    );
    let batch = drain(&mut accumulator, 0).remove(0);
    settle(&mut accumulator, batch, ACK, 0);
    assert!(accumulator.append("t", Some(0), &record, 0).is_ok());
    let too_large = NewRecord {
        value: Some(&[0; 6000]),
        ..NewRecord::default()
    };
    let error = accumulator.append("t", Some(0), &too_large, 0).err();
    assert!(
        matches!(error, Some(AppendError::TooLarge { max: 5_000, .. })),
        "{error:?}"
    );
}

#[test]
fn records_find_their_partition() {
    let mut accumulator = accumulator(LIMITS);
    let keyed = NewRecord {
        key: Some(b"21"),
        ..NewRecord::default()
    };
    let delivery = accumulator
        .append("t", None, &keyed, 0)
        .expect("room")
        .delivery;
    assert_eq!(delivery.partition, partition_for_key(b"21", 2));
    let error = accumulator.append("t", Some(2), &keyed, 0).err();
    assert_eq!(error, Some(AppendError::NoSuchPartition { count: 2 }));
    assert_eq!(
        accumulator.append("u", None, &keyed, 0).err(),
        Some(AppendError::UnknownTopic)
    );
}

#[test]
fn the_future_knows_offset_and_time() {
    let mut accumulator = accumulator(LIMITS);
    let first = send(&mut accumulator, 0, 1, 0);
    let second = send(&mut accumulator, 0, 1, 0);
    let batch = drain(&mut accumulator, 10).remove(0);
    assert_eq!(first.try_get(), None);
    let ack = BatchAck {
        base_offset: Some(40),
        log_append_time_ms: Some(77),
    };
    assert_eq!(
        settle(&mut accumulator, batch, Answer::Acknowledged(ack), 10),
        SettleOutcome::Acknowledged
    );
    let offsets: Vec<_> = [first, second]
        .map(|d| d.try_get().and_then(Result::ok))
        .into();
    let expected = |offset| {
        Some(crate::Delivered {
            partition: 0,
            offset: Some(offset),
            timestamp_ms: 77,
        })
    };
    assert_eq!(offsets, [expected(40), expected(41)]);
}

/// Three batches of one partition in flight.
fn three_in_flight(accumulator: &mut Accumulator) -> Vec<Batch> {
    (0..3).for_each(|_| drop(send(accumulator, 0, 180, 0)));
    let mut batches = Vec::new();
    for _ in 0..3 {
        batches.append(&mut drain(accumulator, 20));
    }
    assert_eq!(
        batches.iter().map(sequence).collect::<Vec<_>>(),
        [(0, 0), (0, 1), (0, 2)]
    );
    batches
}

#[test]
fn the_first_batch_to_a_partition_goes_alone() {
    let mut accumulator = of_new_producer(LIMITS);
    (0..3).for_each(|_| drop(send(&mut accumulator, 0, 180, 0)));
    let first = drain(&mut accumulator, 20).remove(0);
    assert!(drain(&mut accumulator, 20).is_empty());
    settle(&mut accumulator, first, ACK, 20);
    assert_eq!(
        [(); 2].map(|()| sequence(&drain(&mut accumulator, 20)[0])),
        [(0, 1), (0, 2)]
    );
}

#[test]
fn retries_keep_numbers_and_order() {
    let mut accumulator = accumulator(LIMITS);
    let mut batches = three_in_flight(&mut accumulator);
    let third = batches.remove(2);
    let second = batches.remove(1);
    let first = batches.remove(0);
    assert_eq!(
        settle(
            &mut accumulator,
            first,
            refused(ErrorCode::NOT_LEADER_OR_FOLLOWER),
            20
        ),
        SettleOutcome::Retried
    );
    assert!(
        drain(&mut accumulator, 200).is_empty(),
        "the others are still in flight"
    );
    let out_of_order = || refused(ErrorCode::OUT_OF_ORDER_SEQUENCE_NUMBER);
    assert_eq!(
        settle(&mut accumulator, third, out_of_order(), 20),
        SettleOutcome::Retried
    );
    assert_eq!(
        settle(&mut accumulator, second, out_of_order(), 20),
        SettleOutcome::Retried
    );
    for expected in [0, 1, 2] {
        let mut batches = drain(&mut accumulator, 500);
        assert_eq!(
            batches.iter().map(sequence).collect::<Vec<_>>(),
            [(0, expected)]
        );
        assert!(
            drain(&mut accumulator, 500).is_empty(),
            "retries go one by one"
        );
        assert_eq!(
            settle(&mut accumulator, batches.remove(0), ACK, 500),
            SettleOutcome::Acknowledged
        );
    }
    assert!(accumulator.is_flushed(u64::MAX));
}

#[test]
fn a_retried_batch_stays_among_the_five_that_the_broker_remembers() {
    let mut accumulator = accumulator(LIMITS);
    (0..6).for_each(|_| drop(send(&mut accumulator, 0, 180, 0)));
    let first = drain(&mut accumulator, 20).remove(0);
    settle(&mut accumulator, first, lost(), 20);

    let retry = drain(&mut accumulator, 200).remove(0);
    let later = [(); 4].map(|()| drain(&mut accumulator, 200).remove(0));
    let rejection = refused(ErrorCode::NOT_ENOUGH_REPLICAS);
    settle(&mut accumulator, retry, rejection, 200);
    for batch in later {
        settle(&mut accumulator, batch, ACK, 200);
    }

    let retry = drain(&mut accumulator, 500).remove(0);
    assert!(drain(&mut accumulator, 500).is_empty());
    settle(&mut accumulator, retry, ACK, 500);
    assert_eq!(sequence(&drain(&mut accumulator, 500)[0]), (0, 5));
}

#[test]
fn a_duplicate_is_a_success_without_an_offset() {
    let mut accumulator = accumulator(LIMITS);
    let delivery = send(&mut accumulator, 0, 1, 0);
    let batch = drain(&mut accumulator, 10).remove(0);
    settle(&mut accumulator, batch, lost(), 10);
    let batch = drain(&mut accumulator, 110).remove(0);
    let answer = refused(ErrorCode::DUPLICATE_SEQUENCE_NUMBER);
    assert_eq!(
        settle(&mut accumulator, batch, answer, 120),
        SettleOutcome::Acknowledged
    );
    assert_eq!(
        delivery.try_get().and_then(Result::ok).map(|d| d.offset),
        Some(None)
    );
}

#[test]
fn a_hole_in_the_numbers_starts_a_new_epoch() {
    let mut accumulator = accumulator(LIMITS);
    let mut batches = three_in_flight(&mut accumulator);
    let third = batches.remove(2);
    let second = batches.remove(1);
    let first = batches.remove(0);
    let answer = refused(ErrorCode::MESSAGE_TOO_LARGE);
    assert_eq!(
        settle(&mut accumulator, first, answer, 20),
        SettleOutcome::GivenUp
    );
    let out_of_order = || refused(ErrorCode::OUT_OF_ORDER_SEQUENCE_NUMBER);
    assert_eq!(
        settle(&mut accumulator, second, out_of_order(), 20),
        SettleOutcome::Retried
    );
    assert_eq!(
        settle(&mut accumulator, third, out_of_order(), 20),
        SettleOutcome::Retried
    );
    let mut again = drain(&mut accumulator, 500);
    assert_eq!(again.iter().map(sequence).collect::<Vec<_>>(), [(1, 0)]);
    settle(&mut accumulator, again.remove(0), ACK, 500);
    assert_eq!(
        drain(&mut accumulator, 500)
            .iter()
            .map(sequence)
            .collect::<Vec<_>>(),
        [(1, 1)]
    );
}

#[test]
fn a_batch_too_large_for_the_topic_goes_on_in_halves_with_the_same_numbers() {
    let mut accumulator = accumulator(LIMITS);
    let deliveries: Vec<_> = (0..5).map(|_| send(&mut accumulator, 0, 10, 0)).collect();
    let behind = send(&mut accumulator, 0, 150, 0);
    let take = |accumulator: &mut Accumulator| {
        let mut batch = drain(accumulator, 20).remove(0);
        batch.seal(klamm_records::Compression::Lz4.into(), false);
        batch
    };
    let [whole, next] = [take(&mut accumulator), take(&mut accumulator)];
    let too_large = || refused(ErrorCode::MESSAGE_TOO_LARGE);
    assert_eq!(
        settle(&mut accumulator, whole, too_large(), 20),
        SettleOutcome::Retried
    );
    let out_of_order = refused(ErrorCode::OUT_OF_ORDER_SEQUENCE_NUMBER);
    assert_eq!(
        settle(&mut accumulator, next, out_of_order, 20),
        SettleOutcome::Retried
    );
    let mut offset = 40;
    for (expected, fits) in [
        ((0, 0, 2), true),
        ((0, 2, 3), false),
        ((0, 2, 1), true),
        ((0, 3, 2), true),
    ] {
        let batch = take(&mut accumulator);
        let (epoch, first) = sequence(&batch);
        assert_eq!((epoch, first, batch.count), expected);
        assert!(!accumulator.is_flushed(1));
        let ack = BatchAck {
            base_offset: Some(offset),
            log_append_time_ms: None,
        };
        let answer = if fits {
            Answer::Acknowledged(ack)
        } else {
            too_large()
        };
        offset += if fits { i64::from(batch.count) } else { 0 };
        settle(&mut accumulator, batch, answer, 20);
    }
    let offsets = deliveries
        .iter()
        .map(|delivery| delivery.try_get().unwrap().unwrap().offset.unwrap());
    assert_eq!(offsets.collect::<Vec<_>>(), [40, 41, 42, 43, 44]);
    let mut last = drain(&mut accumulator, 500);
    assert_eq!(last.iter().map(sequence).collect::<Vec<_>>(), [(0, 5)]);
    assert_eq!(
        settle(&mut accumulator, last.remove(0), too_large(), 500),
        SettleOutcome::GivenUp
    );
    assert!(
        behind.try_get().is_some_and(|result| result.is_err()),
        "one record cannot be split"
    );
    assert!(accumulator.is_flushed(u64::MAX));
}

/// Three batches in flight of which nothing is heard; the first has waited longer, and is given up.
fn the_first_given_up(accumulator: &mut Accumulator) {
    for at_ms in [0, 500, 500] {
        drop(send(accumulator, 0, 180, at_ms));
    }
    let batches = [(); 3].map(|()| drain(accumulator, 600).remove(0));
    for batch in batches {
        settle(accumulator, batch, lost(), 600);
    }
    drop(send(accumulator, 0, 180, 650));
    assert!(accumulator.drain(1_000, |_, _| None, |_| true).freed);
}

#[test]
fn what_may_be_in_the_log_keeps_its_number_behind_a_hole() {
    let mut accumulator = accumulator(LIMITS);
    the_first_given_up(&mut accumulator);
    for expected in [(0, 1), (0, 2), (1, 0)] {
        let mut batches = drain(&mut accumulator, 1_050);
        assert_eq!(batches.iter().map(sequence).collect::<Vec<_>>(), [expected]);
        assert!(drain(&mut accumulator, 1_050).is_empty(), "one by one");
        assert_eq!(
            settle(&mut accumulator, batches.remove(0), ACK, 1_050),
            SettleOutcome::Acknowledged
        );
    }
}

#[test]
fn what_is_not_in_the_log_starts_over_behind_a_hole() {
    let mut accumulator = accumulator(LIMITS);
    the_first_given_up(&mut accumulator);
    let batch = drain(&mut accumulator, 1_050).remove(0);
    let out_of_order = refused(ErrorCode::OUT_OF_ORDER_SEQUENCE_NUMBER);
    assert_eq!(
        settle(&mut accumulator, batch, out_of_order, 1_050),
        SettleOutcome::Retried
    );
    let again = drain(&mut accumulator, 1_300).remove(0);
    assert_eq!(sequence(&again), (1, 0));
}

#[test]
fn an_error_about_the_first_batch_is_final() {
    let mut accumulator = accumulator(LIMITS);
    let delivery = send(&mut accumulator, 0, 1, 0);
    let batch = drain(&mut accumulator, 10).remove(0);
    let answer = refused(ErrorCode::OUT_OF_ORDER_SEQUENCE_NUMBER);
    assert_eq!(
        settle(&mut accumulator, batch, answer, 10),
        SettleOutcome::GivenUp
    );
    let error = delivery
        .try_get()
        .and_then(Result::err)
        .map(|error| error.to_string());
    assert_eq!(
        error.as_deref(),
        Some("t-0: the broker answered OUT_OF_ORDER_SEQUENCE_NUMBER")
    );
}

#[test]
fn a_forgotten_producer_starts_over_with_the_same_batch() {
    let mut accumulator = accumulator(LIMITS);
    drop(send(&mut accumulator, 0, 1, 0));
    let batch = drain(&mut accumulator, 10).remove(0);
    let answer = refused(ErrorCode::UNKNOWN_PRODUCER_ID);
    assert_eq!(
        settle(&mut accumulator, batch, answer, 10),
        SettleOutcome::Retried
    );
    assert_eq!(
        drain(&mut accumulator, 200)
            .iter()
            .map(sequence)
            .collect::<Vec<_>>(),
        [(1, 0)]
    );
}

#[test]
fn what_takes_too_long_is_given_up() {
    let mut accumulator = accumulator(LIMITS);
    let delivery = send(&mut accumulator, 0, 1, 0);
    let batch = drain(&mut accumulator, 10).remove(0);
    assert_eq!(
        settle(&mut accumulator, batch, lost(), 10),
        SettleOutcome::Retried
    );
    let drained = accumulator.drain(999, |_, _| None, |_| true);
    assert_eq!(drained.next_ms, Some(1000));
    assert!(accumulator.drain(1000, |_, _| None, |_| true).freed);
    let error = delivery
        .try_get()
        .and_then(Result::err)
        .map(|error| error.to_string());
    assert_eq!(
        error.as_deref(),
        Some("t-0: not acknowledged within 1000 ms, last answer: cut")
    );

    let mut once = self::accumulator(Limits {
        retries: 0,
        idempotent: false,
        ..LIMITS
    });
    drop(send(&mut once, 0, 1, 0));
    let batch = drain(&mut once, 10).remove(0);
    assert_eq!(settle(&mut once, batch, lost(), 10), SettleOutcome::GivenUp);
}

#[test]
fn a_flush_waits_for_what_was_there() {
    let mut accumulator = accumulator(LIMITS);
    drop(send(&mut accumulator, 0, 1, 0));
    let mark = accumulator.begin_flush();
    drop(send(&mut accumulator, 0, 1, 0));
    let mut batches = drain(&mut accumulator, 0);
    assert_eq!(
        batches.len(),
        1,
        "without lingering, and without what came later"
    );
    assert!(!accumulator.is_flushed(mark));
    settle(&mut accumulator, batches.remove(0), ACK, 0);
    assert!(accumulator.is_flushed(mark) && !accumulator.is_flushed(u64::MAX));
}

#[test]
fn without_an_identity_nothing_idempotent_leaves() {
    let mut accumulator = Accumulator::new(LIMITS, 1);
    accumulator.set_partition_count("t", Uuid::ZERO, 1);
    let delivery = send(&mut accumulator, 0, 1, 0);
    let drained = accumulator.drain(10, |_, _| Some(1), |_| true);
    assert!(drained.needs_identity && drained.by_node.is_empty());
    accumulator.give_up_waiting("denied", /* code */ None);
    let error = delivery
        .try_get()
        .and_then(Result::err)
        .map(|error| error.to_string());
    assert_eq!(error.as_deref(), Some("no producer id: denied"));
    accumulator.set_identity(ProducerIdentity { id: 1, epoch: 0 });
    drop(send(&mut accumulator, 0, 1, 20));
    assert_eq!(
        drain(&mut accumulator, 30)
            .iter()
            .map(sequence)
            .collect::<Vec<_>>(),
        [(0, 0)]
    );
}

#[test]
fn a_sealed_batch_carries_its_numbers() {
    let mut accumulator = accumulator(LIMITS);
    drop(send(&mut accumulator, 0, 1, 0));
    let mut batch = drain(&mut accumulator, 10).remove(0);
    batch.seal(klamm_records::Compression::Lz4.into(), false);
    let header = BatchHeader::parse(batch.bytes()).expect("a batch");
    assert_eq!(
        (
            header.producer_id,
            header.producer_epoch,
            header.base_sequence
        ),
        (9, 0, 0)
    );
    settle(
        &mut accumulator,
        batch,
        refused(ErrorCode::UNKNOWN_PRODUCER_ID),
        10,
    );
    let mut batch = drain(&mut accumulator, 200).remove(0);
    batch.seal(klamm_records::Compression::Lz4.into(), false);
    let restamped = klamm_records::Batch::parse(batch.bytes()).expect("a batch");
    assert_eq!(restamped.header().producer_epoch, 1);
    assert_eq!(restamped.check_crc(), Ok(()));
}

#[test]
fn takes_records_of_many_topics() {
    let mut accumulator = accumulator(LIMITS);
    for topic in ["b", "a", "c"] {
        accumulator.set_partition_count(topic, Uuid::ZERO, 1);
    }
    let names: Vec<String> = accumulator
        .topics()
        .iter()
        .map(ToString::to_string)
        .collect();
    assert_eq!(names, ["a", "b", "c", "t"]);
}

#[test]
fn a_transactional_producer_never_raises_its_own_epoch() {
    let mut accumulator = accumulator(Limits {
        transactional: true,
        ..LIMITS
    });
    accumulator.set_phase(Phase::Open { is_used: false });
    drop(send(&mut accumulator, 0, 10, 0));
    let first = drain(&mut accumulator, 10).remove(0);
    assert_eq!(
        settle(&mut accumulator, first, lost(), 20),
        SettleOutcome::Retried
    );
    drop(send(&mut accumulator, 0, 10, 900));
    assert!(
        drain(&mut accumulator, 1_000).is_empty(),
        "the first batch has expired"
    );
    assert!(matches!(accumulator.phase(), Some(Phase::Failed { .. })));
}
