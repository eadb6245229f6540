//! Partitions are added behind records that are not committed yet, and no answer rests on such a record.

use klamm_coordinator::TransactionResponse;
use klamm_protocol::ErrorCode;

use crate::transactions::driver::Coordinator;

const ID: &str = "t";
const ADDED: Option<TransactionResponse> = Some(TransactionResponse::Done(ErrorCode::NONE));

fn topics(coordinator: &Coordinator) -> Vec<String> {
    let partitions = coordinator.shard.describe(ID).unwrap().partitions;
    let names = partitions.into_iter().map(|(name, _)| name.into_string());
    names.collect()
}

/// Commits a transaction, and leaves the record of its completion uncommitted. Returns the producer's
/// next id and epoch.
fn completing(version: i16) -> (Coordinator, (i64, i16)) {
    let mut coordinator = Coordinator::new(version);
    let producer = coordinator.init(ID, None).unwrap();
    assert_eq!(coordinator.add(ID, producer, "old"), ErrorCode::NONE);
    let told = coordinator.end(ID, producer, true).unwrap();
    let next = if version == 2 { told } else { producer };

    // The next transaction's records must not reach a partition before its marker.
    let early = coordinator.add(ID, next, "a");
    assert_eq!(early, ErrorCode::CONCURRENT_TRANSACTIONS);

    coordinator.commits = false;
    let markers = coordinator.take_markers();
    coordinator.write_markers(&markers, true);
    assert_eq!(coordinator.state(ID), "PrepareCommit");
    (coordinator, next)
}

#[test]
fn one_commit_completes_a_transaction_and_adds_the_partitions_of_three_leaders() {
    for version in [0, 1, 2] {
        let (mut coordinator, producer) = completing(version);
        let requests = ["a", "b", "c"].map(|topic| coordinator.begin_add(ID, producer, topic));
        for request in requests {
            assert_eq!(coordinator.answer(request), None);
        }

        coordinator.commit();
        for request in requests {
            assert_eq!(coordinator.answer(request), ADDED);
        }
        assert_eq!(topics(&coordinator), ["a", "b", "c"]);
    }
}

#[test]
fn each_answer_waits_for_its_own_record() {
    let (mut coordinator, producer) = completing(2);
    let completed_end = coordinator.log.len();
    let requests = ["a", "a", "b"].map(|topic| coordinator.begin_add(ID, producer, topic));

    for (at, request) in requests.into_iter().enumerate() {
        coordinator.commit_below(completed_end + at);
        assert_eq!(coordinator.answer(request), None);
        coordinator.commit_below(completed_end + at + 1);
        assert_eq!(coordinator.answer(request), ADDED);
    }
}

#[test]
fn the_next_coordinator_continues_from_any_part_of_the_log() {
    let outcomes: [(&str, &[&str]); 4] = [
        ("Ongoing", &["a", "b"]),
        ("Ongoing", &["a"]),
        ("CompleteCommit", &[]),
        ("PrepareCommit", &["old"]),
    ];
    for (lost, (state, expected)) in outcomes.into_iter().enumerate() {
        let (mut coordinator, producer) = completing(2);
        let requests = ["a", "b"].map(|topic| coordinator.begin_add(ID, producer, topic));
        let kept = coordinator.log.len() - lost;
        coordinator.log.truncate(kept);
        coordinator.fail_over();

        for request in requests {
            let refused = TransactionResponse::Done(ErrorCode::NOT_COORDINATOR);
            assert_eq!(coordinator.answer(request), Some(refused));
        }
        assert_eq!(coordinator.state(ID), state);
        assert_eq!(topics(&coordinator), expected);
    }
}

#[test]
fn the_epoch_of_the_completed_transaction_is_fenced() {
    let (mut coordinator, (producer_id, epoch)) = completing(2);
    let late = coordinator.add(ID, (producer_id, epoch - 1), "a");
    assert_eq!(late, ErrorCode::PRODUCER_FENCED);
}

#[test]
fn nothing_else_follows_an_uncommitted_record() {
    let (mut coordinator, producer) = completing(2);
    coordinator.begin_add(ID, producer, "a");
    let busy = Err(ErrorCode::CONCURRENT_TRANSACTIONS);
    assert_eq!(coordinator.end(ID, producer, false), busy);
    assert_eq!(coordinator.init(ID, None), busy);
}

#[test]
fn no_partition_is_added_behind_an_uncommitted_decision() {
    let (mut coordinator, producer) = completing(2);
    coordinator.begin_add(ID, producer, "a");
    coordinator.commit();

    // The abort after the time-out is appended, and not committed.
    coordinator.now_ms += 75_000;
    coordinator.run_timers();
    assert_eq!(coordinator.state(ID), "Ongoing");
    for topic in ["a", "b"] {
        let refused = coordinator.add(ID, producer, topic);
        assert_eq!(refused, ErrorCode::CONCURRENT_TRANSACTIONS);
    }
}

#[test]
fn a_failed_append_leaves_the_earlier_records_as_they_are() {
    let (mut coordinator, producer) = completing(2);
    let request = coordinator.begin_add(ID, producer, "a");
    coordinator.append_error = Some(ErrorCode::NOT_ENOUGH_REPLICAS);
    let refused = coordinator.add(ID, producer, "b");
    assert_eq!(refused, ErrorCode::COORDINATOR_NOT_AVAILABLE);

    coordinator.append_error = None;
    coordinator.commits = true;
    coordinator.commit();
    assert_eq!(coordinator.answer(request), ADDED);
    assert_eq!(topics(&coordinator), ["a"]);

    // The failure has planned no retry, which would send the next markers twice.
    coordinator.end(ID, producer, true).unwrap();
    assert_eq!(coordinator.take_markers().len(), 1);
    coordinator.now_ms += 1_000;
    coordinator.run_timers();
    assert!(coordinator.take_markers().is_empty());
}

#[test]
fn the_uncommitted_records_of_an_id_are_bounded() {
    let (mut coordinator, producer) = completing(2);
    let refusal = (0..100).find_map(|number| {
        let request = coordinator.begin_add(ID, producer, &format!("topic-{number}"));
        coordinator.answer(request)
    });
    let busy = TransactionResponse::Done(ErrorCode::CONCURRENT_TRANSACTIONS);
    assert_eq!(refusal, Some(busy));
}

#[test]
fn no_partition_is_added_while_a_commit_is_overdue() {
    let (mut coordinator, producer) = completing(2);
    coordinator.now_ms += 31_000;
    let refused = coordinator.add(ID, producer, "a");
    assert_eq!(refused, ErrorCode::COORDINATOR_NOT_AVAILABLE);
}
