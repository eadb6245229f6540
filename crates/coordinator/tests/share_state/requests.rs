//! Who may change a state, what is answered when, and what may be deleted from the log.

use klamm_coordinator::{
    ShareStateBatch, ShareStateChange, ShareStateKey, ShareStateReply, ShareStateSettings,
    ShareStateShard,
};
use klamm_protocol::{ErrorCode, Uuid};

use crate::share_state::driver::{Driver, SETTINGS};

fn key(partition: i32) -> ShareStateKey {
    ShareStateKey {
        group_id: "g".to_owned(),
        topic_id: Uuid([7; 16]),
        partition,
    }
}

fn change(
    state_epoch: i32,
    leader_epoch: i32,
    start_offset: i64,
    last_offset: i64,
) -> ShareStateChange {
    let acknowledged = ShareStateBatch {
        first_offset: start_offset,
        last_offset,
        delivery_state: 2,
        delivery_count: 1,
    };
    ShareStateChange {
        state_epoch,
        leader_epoch,
        start_offset,
        delivery_complete_count: (last_offset - start_offset + 1) as i32,
        batches: vec![acknowledged],
    }
}

fn initialized(settings: ShareStateSettings) -> Driver {
    let mut driver = Driver::new(settings);
    let result = driver.call(|shard, context| shard.initialize(context, &key(0), (3, 0), true));
    assert_eq!(result, Some(Ok(ShareStateReply::Stored)));
    driver
}

#[test]
fn whose_epoch_is_over_changes_nothing() {
    let mut driver = initialized(SETTINGS);
    let mut write = |at, change: ShareStateChange, exists| {
        driver
            .call(|shard, context| shard.write(context, &key(at), &change, exists))
            .unwrap()
    };
    assert_eq!(
        write(0, change(2, 5, 0, 1), true),
        Err(ErrorCode::FENCED_STATE_EPOCH)
    );
    assert_eq!(
        write(1, change(3, 5, 0, 1), true),
        Err(ErrorCode::INVALID_REQUEST)
    );
    assert_eq!(
        write(-1, change(3, 5, 0, 1), true),
        Err(ErrorCode::INVALID_REQUEST)
    );
    assert_eq!(
        write(0, change(3, -1, 0, 1), true),
        Err(ErrorCode::INVALID_REQUEST)
    );
    assert_eq!(
        write(0, change(3, 5, 0, 1), false),
        Err(ErrorCode::UNKNOWN_TOPIC_OR_PARTITION)
    );
    assert_eq!(
        write(0, change(3, 5, 0, 1), true),
        Ok(ShareStateReply::Stored)
    );

    let read = driver
        .call(|shard, context| shard.read(context, &key(0), 6, true))
        .unwrap();
    assert!(matches!(
        read,
        Ok(ShareStateReply::State {
            state_epoch: 3,
            start_offset: 0,
            ..
        })
    ));
    let late =
        driver.call(|shard, context| shard.write(context, &key(0), &change(3, 5, 2, 2), true));
    assert_eq!(
        late,
        Some(Err(ErrorCode::FENCED_LEADER_EPOCH)),
        "another leader has read the state"
    );

    let anew = driver.call(|shard, context| shard.initialize(context, &key(0), (2, 0), true));
    assert_eq!(anew, Some(Err(ErrorCode::FENCED_STATE_EPOCH)));
    driver.call(|shard, context| shard.initialize(context, &key(0), (4, 9), true));
    let stale = driver.call(|shard, context| shard.read(context, &key(0), 5, true));
    assert_eq!(
        stale,
        Some(Err(ErrorCode::FENCED_LEADER_EPOCH)),
        "known beyond a new beginning"
    );
}

#[test]
fn answers_tell_only_what_is_committed() {
    let mut driver = initialized(SETTINGS);
    driver.holds_commits = true;
    assert_eq!(
        driver.call(|shard, context| shard.write(context, &key(0), &change(3, 0, 0, 1), true)),
        None
    );
    assert_eq!(
        driver.call(|shard, context| shard.read_summary(context, &key(0), true)),
        None
    );
    let answers = driver.shard.committed(2);
    let summary = ShareStateReply::Summary {
        state_epoch: 3,
        leader_epoch: 0,
        start_offset: 0,
        delivery_complete_count: 2,
    };
    let results: Vec<_> = answers.into_iter().map(|answer| answer.result).collect();
    assert_eq!(results, [Ok(ShareStateReply::Stored), Ok(summary)]);

    driver.call(|shard, context| shard.write(context, &key(0), &change(3, 0, 0, 2), true));
    driver.now_ms = 5_000;
    assert_eq!(driver.shard.next_deadline_ms(), Some(5_000));
    let step = driver.shard.on_timer(driver.now());
    let results: Vec<_> = step
        .answers
        .into_iter()
        .map(|answer| answer.result)
        .collect();
    assert_eq!(results, [Err(ErrorCode::COORDINATOR_NOT_AVAILABLE)]);
}

#[test]
fn snapshots_make_the_records_before_them_redundant() {
    let settings = ShareStateSettings {
        updates_per_snapshot: 3,
        ..SETTINGS
    };
    let mut driver = initialized(settings.clone());
    driver.call(|shard, context| shard.initialize(context, &key(1), (1, 0), true));
    for last in 0..9 {
        driver.call(|shard, context| shard.write(context, &key(0), &change(3, 0, 0, last), true));
    }
    assert_eq!(
        driver.shard.redundant_below(),
        1,
        "the other share partition has an old snapshot"
    );

    driver.now_ms = 300_000;
    driver.run_timers();
    let redundant_below = driver.shard.redundant_below();
    assert_eq!((redundant_below, driver.log.len()), (11, 13));
    let mut all = driver.replayed(settings.clone(), 0);
    let mut rest = driver.replayed(settings, redundant_below);
    let mut read = |shard: &mut ShareStateShard, partition| {
        std::mem::swap(&mut driver.shard, shard);
        let read = driver.call(|shard, context| shard.read(context, &key(partition), 0, true));
        std::mem::swap(&mut driver.shard, shard);
        read.expect("all is committed").expect("it exists")
    };
    for partition in 0..2 {
        assert_eq!(read(&mut all, partition), read(&mut rest, partition));
    }
}

#[test]
fn deleted_topics_and_partitions_leave_nothing_behind() {
    let mut driver = initialized(SETTINGS);
    driver.call(|shard, context| shard.initialize(context, &key(1), (1, 0), true));
    let deleted = driver.call(|shard, context| shard.delete(context, &key(1), true));
    assert_eq!(deleted, Some(Ok(ShareStateReply::Stored)));
    let again = driver.call(|shard, context| shard.delete(context, &key(1), true));
    assert_eq!(
        (again, driver.log.len()),
        (Some(Ok(ShareStateReply::Stored)), 3)
    );
    driver.shard.topics_deleted([Uuid([7; 16])].into_iter());
    driver.run_timers();
    assert_eq!(
        driver.shard.redundant_below(),
        4,
        "the log may be deleted whole"
    );
}

#[test]
fn a_shard_that_does_not_lead_sends_away() {
    let mut driver = initialized(SETTINGS);
    driver.holds_commits = true;
    driver.call(|shard, context| shard.write(context, &key(0), &change(3, 0, 0, 1), true));
    let results: Vec<_> = driver
        .shard
        .unload()
        .into_iter()
        .map(|answer| answer.result)
        .collect();
    assert_eq!(results, [Err(ErrorCode::NOT_COORDINATOR)]);
    let read = driver.call(|shard, context| shard.read(context, &key(0), 0, true));
    assert_eq!(read, Some(Err(ErrorCode::NOT_COORDINATOR)));
    driver.shard.start_loading();
    let read = driver.call(|shard, context| shard.read(context, &key(0), 0, true));
    assert_eq!(read, Some(Err(ErrorCode::COORDINATOR_LOAD_IN_PROGRESS)));
}

#[test]
fn what_the_log_does_not_take_is_tried_again_later() {
    let mut driver = initialized(SETTINGS);
    driver.shard.topics_deleted([Uuid([7; 16])].into_iter());
    let write = driver
        .shard
        .on_timer(driver.now())
        .write
        .expect("a tombstone");
    assert!(
        driver
            .shard
            .append_failed(write, ErrorCode::NOT_ENOUGH_REPLICAS, driver.now())
            .is_empty()
    );
    assert_eq!(driver.shard.next_deadline_ms(), Some(10_000));
    driver.now_ms = 10_000;
    driver.run_timers();
    assert_eq!(driver.shard.redundant_below(), driver.log.len() as i64);
}

#[test]
fn a_snapshot_or_a_tombstone_supersedes_nothing_before_it_is_committed() {
    for is_tombstone in [false, true] {
        let mut driver = initialized(ShareStateSettings {
            updates_per_snapshot: 1,
            ..SETTINGS
        });
        driver.call(|shard, context| shard.write(context, &key(0), &change(3, 0, 0, 1), true));
        driver.holds_commits = true;
        driver.call(|shard, context| match is_tombstone {
            true => shard.delete(context, &key(0), true),
            false => shard.write(context, &key(0), &change(3, 0, 0, 2), true),
        });
        assert!(driver.shard.committed(2).is_empty());
        assert_eq!(
            driver.shard.redundant_below(),
            0,
            "the next leader may not have the last record"
        );
        assert_eq!(driver.shard.committed(3).len(), 1);
        assert_eq!(
            driver.shard.redundant_below(),
            if is_tombstone { 3 } else { 2 }
        );
    }
}

#[test]
fn idle_snapshots_and_tombstones_of_a_group_with_a_long_name_come_in_batches_that_fit() {
    let mut driver = Driver::new(SETTINGS);
    for partition in 0..80 {
        let key = ShareStateKey {
            group_id: "g".repeat(30_000),
            ..key(partition)
        };
        driver.call(|shard, context| shard.initialize(context, &key, (1, 0), true));
    }
    driver.now_ms = 300_000;
    driver.run_timers();
    assert_eq!(driver.shard.redundant_below(), 80);
    driver.shard.topics_deleted([Uuid([7; 16])].into_iter());
    driver.run_timers();
    assert_eq!(driver.shard.redundant_below(), 240);
}

#[test]
fn updates_after_an_idle_snapshot_are_pruned_too() {
    let mut driver = initialized(SETTINGS);
    driver.now_ms = 300_000;
    driver.run_timers();
    assert_eq!((driver.shard.redundant_below(), driver.log.len()), (1, 2));

    driver.call(|shard, context| shard.write(context, &key(0), &change(3, 0, 0, 1), true));
    // The second round finds nothing new, and writes nothing.
    for now_ms in [600_000, 900_000] {
        driver.now_ms = now_ms;
        driver.run_timers();
        assert_eq!((driver.shard.redundant_below(), driver.log.len()), (3, 4));
    }
}

#[test]
fn a_repeated_initialization_keeps_the_progress_but_a_reset_applies() {
    let mut driver = Driver::new(SETTINGS);
    driver.call(|shard, context| shard.initialize(context, &key(0), (3, -1), true));
    driver.call(|shard, context| shard.write(context, &key(0), &change(3, 0, 7, 8), true));

    for (request, expected_offset) in [((3, -1), 7), ((3, 2), 2), ((4, -1), -1)] {
        let stored =
            driver.call(|shard, context| shard.initialize(context, &key(0), request, true));
        assert_eq!(stored, Some(Ok(ShareStateReply::Stored)));
        let summary = driver.call(|shard, context| shard.read_summary(context, &key(0), true));
        let Some(Ok(ShareStateReply::Summary { start_offset, .. })) = summary else {
            panic!("{summary:?}")
        };
        assert_eq!(start_offset, expected_offset, "{request:?}");
    }
}

#[test]
fn a_batch_that_no_leader_could_load_is_not_stored() {
    let mut driver = initialized(SETTINGS);
    let flaws: [fn(&mut ShareStateBatch); 5] = [
        |batch| batch.first_offset = -1,
        |batch| batch.first_offset = batch.last_offset + 1,
        |batch| batch.delivery_count = -1,
        |batch| batch.delivery_state = -1,
        |batch| batch.delivery_state = 5,
    ];
    for flaw in flaws {
        let mut invalid = change(3, 0, 0, 1);
        flaw(&mut invalid.batches[0]);
        let result = driver.call(|shard, context| shard.write(context, &key(0), &invalid, true));
        assert_eq!(result, Some(Err(ErrorCode::INVALID_REQUEST)), "{invalid:?}");
    }
    assert_eq!(driver.log.len(), 1);
}
