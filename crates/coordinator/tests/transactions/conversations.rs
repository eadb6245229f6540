//! What producers are told, call by call. The conversations recorded with Kafka are played to a whole broker.

use klamm_protocol::ErrorCode;

use crate::transactions::driver::Coordinator;

#[test]
fn a_committed_transaction_is_complete_when_all_markers_are_written() {
    let mut it = Coordinator::new(2);
    let producer = it.init("t", None).unwrap();
    assert_eq!(producer.1, 0);
    assert_eq!(it.add("t", producer, "a"), ErrorCode::NONE);
    let next = it.end("t", producer, true).unwrap();
    assert_eq!(next, (producer.0, 1));
    assert_eq!(it.state("t"), "PrepareCommit");
    // Until then nothing else happens to the id.
    assert_eq!(it.init("t", None), Err(ErrorCode::CONCURRENT_TRANSACTIONS));
    let markers = it.take_markers();
    let [marker] = &markers[..] else {
        panic!("{markers:?}")
    };
    assert_eq!(
        (
            marker.producer_epoch,
            marker.is_commit,
            marker.partitions.len()
        ),
        (1, true, 1)
    );
    it.write_markers(&markers, false);
    assert!(it.take_markers().is_empty());
    it.now_ms += 1_000;
    it.run_timers();
    assert_eq!(it.take_markers(), markers);
    it.write_markers(&markers, true);
    assert_eq!(it.state("t"), "CompleteCommit");
    // The answer was lost: the producer asks again, and is told the same.
    assert_eq!(it.end("t", producer, true), Ok(next));
    assert_eq!(
        it.end("t", producer, false),
        Err(ErrorCode::INVALID_TXN_STATE)
    );
}

#[test]
fn a_decision_outlives_the_coordinator() {
    let mut it = Coordinator::new(2);
    let producer = it.init("t", None).unwrap();
    it.add("t", producer, "a");
    it.end("t", producer, true).unwrap();
    let taken = it.take_markers();
    it.fail_over();
    it.run_timers();
    let markers = it.take_markers();
    assert_eq!(markers[0].partitions, taken[0].partitions);
    assert!(markers[0].is_commit && markers[0].coordinator_epoch > taken[0].coordinator_epoch);
    it.write_markers(&markers, true);
    assert_eq!(it.state("t"), "CompleteCommit");
}

#[test]
fn a_transaction_that_takes_too_long_is_aborted_and_its_producer_fenced() {
    for version in [0, 1, 2] {
        let mut it = Coordinator::new(version);
        let producer = it.init("t", None).unwrap();
        it.version = 0;
        it.add("t", producer, "a");
        it.now_ms += 75_000;
        it.run_timers();
        assert_eq!(it.state("t"), "PrepareAbort");
        assert_eq!(
            it.add("t", producer, "a"),
            ErrorCode::CONCURRENT_TRANSACTIONS
        );
        let markers = it.take_markers();
        assert_eq!(
            (markers[0].producer_epoch, markers[0].is_commit),
            (1, false)
        );
        it.write_markers(&markers, true);
        assert_eq!(it.add("t", producer, "a"), ErrorCode::PRODUCER_FENCED);
        // Only producers that follow their epoch may go on with the one that they have not been told.
        let expected = if version == 2 {
            Ok((producer.0, 1))
        } else {
            Err(ErrorCode::PRODUCER_FENCED)
        };
        assert_eq!(it.init("t", Some(producer)), expected);
    }
}

#[test]
fn a_producer_whose_epochs_are_used_up_gets_another_id() {
    let mut it = Coordinator::new(2);
    let mut producer = it.init("t", None).unwrap();
    while producer.1 < i16::MAX - 1 {
        producer = it.init("t", None).unwrap();
    }
    it.add("t", producer, "a");
    let next = it.end("t", producer, true).unwrap();
    assert!(next.0 != producer.0 && next.1 == 0);
    let markers = it.take_markers();
    assert_eq!(
        (markers[0].producer_id, markers[0].producer_epoch),
        (producer.0, i16::MAX)
    );
    it.write_markers(&markers, true);
    assert_eq!(it.end("t", producer, true), Ok(next));
    assert_eq!(it.add("t", next, "a"), ErrorCode::NONE);
}

#[test]
fn an_old_producer_is_fenced_at_the_largest_epoch() {
    let mut coordinator = Coordinator::new(1);
    let mut producer = coordinator.init("t", None).unwrap();
    while producer.1 < i16::MAX - 1 {
        producer = coordinator.init("t", None).unwrap();
    }
    coordinator.add("t", producer, "a");

    // Before transaction version 2, the abort raises the epoch and keeps the producer id.
    assert_eq!(
        coordinator.init("t", None),
        Err(ErrorCode::CONCURRENT_TRANSACTIONS)
    );
    let markers = coordinator.take_markers();
    assert_eq!(markers[0].producer_epoch, i16::MAX);
    coordinator.write_markers(&markers, true);
    coordinator.run_timers();

    assert_eq!(
        coordinator.init("t", Some((producer.0, 0))),
        Err(ErrorCode::PRODUCER_FENCED)
    );
}

#[test]
fn an_id_that_is_not_used_is_forgotten() {
    let mut it = Coordinator::new(2);
    let producer = it.init("t", None).unwrap();
    it.now_ms += 8 * 24 * 3_600_000;
    it.run_timers();
    assert_eq!(
        it.shard.describe("t"),
        Err(ErrorCode::TRANSACTIONAL_ID_NOT_FOUND)
    );
    assert_eq!(it.log.last().unwrap().1, None);
    assert_eq!(
        it.add("t", producer, "a"),
        ErrorCode::INVALID_PRODUCER_ID_MAPPING
    );
}

#[test]
fn an_id_expires_although_the_clock_was_ahead() {
    const DAY_MS: i64 = 24 * 3_600_000;
    let mut coordinator = Coordinator::new(2);
    coordinator.set_back_ms = -365 * DAY_MS;
    coordinator.init("t", None).unwrap();
    coordinator.set_back_ms = 0;

    for (days, ids) in [(1, 1), (5, 1), (3, 0)] {
        coordinator.now_ms += days * DAY_MS;
        coordinator.run_timers();
        assert_eq!(coordinator.shard.list().unwrap().count(), ids);
    }
}

#[test]
fn what_cannot_be_written_has_not_happened() {
    let mut it = Coordinator::new(2);
    it.append_error = Some(ErrorCode::NOT_ENOUGH_REPLICAS);
    assert_eq!(
        it.init("t", None),
        Err(ErrorCode::COORDINATOR_NOT_AVAILABLE)
    );
    assert_eq!(
        it.shard.describe("t"),
        Err(ErrorCode::TRANSACTIONAL_ID_NOT_FOUND)
    );
    it.append_error = None;
    let producer = it.init("t", None).unwrap();
    it.add("t", producer, "a");
    it.append_error = Some(ErrorCode::NOT_LEADER_OR_FOLLOWER);
    assert_eq!(it.end("t", producer, true), Err(ErrorCode::NOT_COORDINATOR));
    assert_eq!(it.state("t"), "Ongoing");
}

#[test]
fn a_late_report_of_markers_does_not_complete_the_next_transaction() {
    let mut it = Coordinator::new(0);
    let producer = it.init("t", None).unwrap();
    it.add("t", producer, "a");
    it.end("t", producer, true).unwrap();
    let late = it.take_markers();
    it.fail_over();
    it.run_timers();
    let again = it.take_markers();
    it.write_markers(&again, true);
    it.add("t", producer, "a");
    it.end("t", producer, true).unwrap();
    it.write_markers(&late, true);
    assert_eq!(it.state("t"), "PrepareCommit");
}

#[test]
fn many_time_outs_wait_for_a_log_that_refuses_appends() {
    let mut it = Coordinator::new(2);
    let ids: Vec<_> = (0..150).map(|number| format!("t{number}")).collect();
    for id in &ids {
        let producer = it.init(id, None).unwrap();
        it.add(id, producer, "a");
    }
    for (error, state) in [
        (Some(ErrorCode::NOT_ENOUGH_REPLICAS), "Ongoing"),
        (None, "PrepareAbort"),
    ] {
        it.append_error = error;
        it.now_ms += 75_000;
        it.run_timers();
        assert!(ids.iter().all(|id| it.state(id) == state));
    }
}

#[test]
fn a_transaction_times_out_although_the_clock_is_set_back() {
    let mut it = Coordinator::new(2);
    let producer = it.init("t", None).unwrap();
    it.add("t", producer, "a");
    it.set_back_ms = 3_600_000;
    for (seconds, state) in [(15, "Ongoing"), (40, "Ongoing"), (25, "PrepareAbort")] {
        it.now_ms += seconds * 1000;
        it.run_timers();
        assert_eq!(it.state("t"), state);
    }
}

#[test]
fn a_time_out_in_the_last_epoch_leads_to_another_producer_id() {
    let mut it = Coordinator::new(2);
    let last = std::iter::repeat_with(|| it.init("t", None).unwrap())
        .find(|it| it.1 == i16::MAX - 1)
        .unwrap();
    it.add("t", last, "a");
    it.now_ms += 75_000;
    it.run_timers();
    let markers = it.take_markers();
    it.write_markers(&markers, true);
    assert_eq!(it.end("t", last, true), Err(ErrorCode::PRODUCER_FENCED));
    let next = it.end("t", last, false).unwrap();
    assert!(next.0 != last.0 && next.1 == 0, "{next:?}");
    it.run_timers();
    assert_eq!(it.end("t", last, false), Ok(next));
    assert_eq!(it.add("t", next, "a"), ErrorCode::NONE);
}

#[test]
fn many_large_transactions_time_out_and_expire_in_batches_that_fit() {
    let mut it = Coordinator::new(2);
    let ids: Vec<_> = (0..80).map(|number| format!("{number:x<30000}")).collect();
    for id in &ids {
        let producer = it.init(id, None).unwrap();
        it.add(id, producer, "a");
    }
    it.now_ms += 70_000;
    it.run_timers();
    assert!(ids.iter().all(|id| it.state(id) == "PrepareAbort"));
    for markers in it.take_markers() {
        it.write_markers(&[markers], true);
    }
    it.now_ms += 8 * 24 * 3_600_000;
    it.run_timers();
    assert_eq!(it.shard.list().unwrap().count(), 0);
}

#[test]
fn producers_are_sent_away_while_a_commit_is_overdue() {
    let mut it = Coordinator::new(2);
    let producer = it.init("t", None).unwrap();
    it.add("t", producer, "a");
    it.commits = false;
    it.now_ms += 70_000;
    it.run_timers();
    assert_eq!(it.init("t", None), Err(ErrorCode::CONCURRENT_TRANSACTIONS));
    it.now_ms += 30_000;
    assert_eq!(
        it.init("t", None),
        Err(ErrorCode::COORDINATOR_NOT_AVAILABLE)
    );
    assert_eq!(
        it.add("t", producer, "b"),
        ErrorCode::COORDINATOR_NOT_AVAILABLE
    );
    assert_eq!(
        it.end("t", producer, false),
        Err(ErrorCode::COORDINATOR_NOT_AVAILABLE)
    );
    it.commit();
    assert_eq!(it.state("t"), "PrepareAbort");
}

#[test]
fn a_transaction_with_a_short_timeout_is_aborted_on_time() {
    for has_failed_over in [false, true] {
        let mut coordinator = Coordinator::new(2);
        coordinator.timeout_ms = 3_000;
        let open = |coordinator: &mut Coordinator, id| {
            let producer = coordinator.init(id, None).unwrap();
            assert_eq!(coordinator.add(id, producer, "a"), ErrorCode::NONE);
        };
        open(&mut coordinator, "first");
        coordinator.now_ms += 1_000;
        open(&mut coordinator, "second");
        if has_failed_over {
            coordinator.fail_over();
        }
        let mut states_after = |wait_ms| {
            coordinator.now_ms += wait_ms;
            coordinator.run_timers();
            ["first", "second"].map(|id| coordinator.state(id))
        };
        assert_eq!(states_after(2_000), ["Ongoing", "Ongoing"]);
        assert_eq!(states_after(1), ["PrepareAbort", "Ongoing"]);
        assert_eq!(states_after(1_000), ["PrepareAbort", "PrepareAbort"]);
    }
}

#[test]
fn a_commit_after_the_coordinators_abort_is_fenced_in_every_version() {
    for version in [0, 1, 2] {
        let mut coordinator = Coordinator::new(version);
        let producer = coordinator.init("t", None).unwrap();
        coordinator.add("t", producer, "a");
        coordinator.now_ms += 75_000;
        coordinator.run_timers();
        let markers = coordinator.take_markers();
        coordinator.write_markers(&markers, true);

        for _ in 0..2 {
            assert_eq!(
                coordinator.end("t", producer, true),
                Err(ErrorCode::PRODUCER_FENCED)
            );
            assert_eq!(coordinator.state("t"), "CompleteAbort");
            coordinator.fail_over();
        }
    }
}

#[test]
fn an_empty_transaction_commits_through_the_log() {
    let mut coordinator = Coordinator::new(2);
    let mut producer = coordinator.init("t", None).unwrap();
    // A commit follows each of Empty, CompleteCommit and CompleteAbort.
    for is_commit in [true, true, false, true] {
        let next = coordinator.end("t", producer, is_commit).unwrap();
        assert_eq!(next, (producer.0, producer.1 + 1));
        let markers = coordinator.take_markers();
        assert!(markers.iter().all(|marker| marker.partitions.is_empty()));
        coordinator.write_markers(&markers, true);
        coordinator.run_timers();
        assert_eq!(coordinator.end("t", producer, is_commit), Ok(next));
        producer = next;
    }
    assert_eq!(coordinator.state("t"), "CompleteCommit");

    // A deposed coordinator has missed the open transaction, and cannot write.
    coordinator.append_error = Some(ErrorCode::NOT_LEADER_OR_FOLLOWER);
    assert_eq!(
        coordinator.end("t", producer, true),
        Err(ErrorCode::NOT_COORDINATOR)
    );
}
