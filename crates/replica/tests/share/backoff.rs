//! Records that wait between their deliveries.

use klamm_replica::share::{
    Backoff, FetchedBatches, RecordState, SharePartition, ShareRecordSettings, StateBatch, Wait,
};

use crate::share::random::StoredShareState;
use crate::share::steps::{SETTINGS, acknowledge, acknowledgement, acquire, log, partition, wish};

const BACKING_OFF: ShareRecordSettings = ShareRecordSettings {
    backoff: Some(Backoff {
        first_ms: 100,
        max_ms: 300,
        jitter_percent: 0,
    }),
    ..SETTINGS
};
const NOTHING: [&str; 0] = [];
const GAP: i8 = 0;
const ACCEPT: i8 = 1;
const RELEASE: i8 = 2;
const REJECT: i8 = 3;

fn pass_time(partition: &mut SharePartition, now_ms: i64) {
    if let Some(write) = partition.on_timer(now_ms) {
        partition.written(write.id, true);
    }
    partition.check_invariants();
}

#[test]
fn the_wait_doubles_up_to_its_limit() {
    let mut partition = partition(BACKING_OFF);
    let log = log(0, 1, 1);
    let mut now_ms = 0;
    for (delivery, wait_ms) in [(1, 100), (2, 200), (3, 300), (4, 300)] {
        assert_eq!(
            acquire(&mut partition, &wish("a", 10), &log, now_ms),
            [format!("0-0*{delivery}")]
        );
        let write = partition
            .acknowledge("a", &[acknowledgement(0, 0, &[RELEASE])], now_ms)
            .unwrap()
            .unwrap();
        assert_eq!(
            write.batches[0].state,
            RecordState::Available,
            "the stored state is Kafka's"
        );
        partition.written(write.id, true);
        pass_time(&mut partition, now_ms + wait_ms - 1);
        assert_eq!(
            acquire(&mut partition, &wish("a", 10), &log, now_ms + wait_ms - 1),
            NOTHING
        );
        now_ms += wait_ms;
        pass_time(&mut partition, now_ms);
    }
    assert_eq!(
        Backoff {
            first_ms: 86_400_000,
            max_ms: 1 << 40,
            jitter_percent: 0,
        }
        .wait_ms(i16::MAX),
        1 << 40
    );
}

#[test]
fn an_expired_lock_waits_and_a_member_that_leaves_causes_no_wait() {
    let mut partition = partition(BACKING_OFF);
    let log = log(0, 2, 1);
    acquire(&mut partition, &wish("a", 1), &log, 0);
    acquire(&mut partition, &wish("b", 1), &log, 500);
    pass_time(&mut partition, 1000);
    let write = partition.release("b").unwrap();
    partition.written(write.id, true);
    assert_eq!(
        acquire(&mut partition, &wish("c", 10), &log, 1000),
        ["1-1*2"]
    );
    assert_eq!(partition.next_deadline_ms(), Some(1100));
    pass_time(&mut partition, 1100);
    assert_eq!(
        acquire(&mut partition, &wish("c", 10), &log, 1100),
        ["0-0*2"]
    );
}

#[test]
fn a_waiting_record_holds_no_other_back_and_the_stored_state_stays_small() {
    let (mut partition, mut log) = (partition(BACKING_OFF), log(0, 3001, 1));
    // Aborted records are finished without a write, and markers are acknowledged as gaps.
    log.iter_mut()
        .filter(|batch| batch.base_offset % 30 == 15)
        .for_each(|batch| batch.is_aborted = true);
    let mut stored = StoredShareState::default();
    assert_eq!(acquire(&mut partition, &wish("a", 1), &log, 0), ["0-0*1"]);
    acknowledge(&mut partition, "a", &[acknowledgement(0, 0, &[RELEASE])]);
    for offset in (1..=3000).filter(|offset| offset % 30 != 15) {
        let mut acquired = acquire(&mut partition, &wish("a", 1), &log, 0);
        if acquired.is_empty() {
            acquired = acquire(&mut partition, &wish("a", 1), &log, 0);
        }
        assert_eq!(acquired, [format!("{offset}-{offset}*1")]);
        let kind = [if offset % 7 == 0 { GAP } else { ACCEPT }];
        let write = partition
            .acknowledge("a", &[acknowledgement(offset, offset, &kind)], 0)
            .unwrap()
            .unwrap();
        partition.written(write.id, true);
        if offset == 3000 {
            stored.store(&write);
            assert_eq!(write.delivery_complete_count, 3000);
        }
    }
    let is_finished =
        |batch: &StateBatch| (batch.state, batch.delivery_count) == (RecordState::Archived, 5);
    assert_eq!(
        stored.batches().into_iter().filter(is_finished).count(),
        3000,
        "the last write covers all"
    );
    pass_time(&mut partition, 100);
    assert_eq!(partition.last_offset_to_read(0), Some(0));
    assert_eq!(
        acquire(&mut partition, &wish("a", 10), &log, 100),
        ["0-0*2"]
    );
    acknowledge(&mut partition, "a", &[acknowledgement(0, 0, &[ACCEPT])]);
    assert_eq!(partition.start_offset(), 3001);
}

#[test]
fn the_partition_pauses_while_all_locks_wait_and_goes_on_without_back_off() {
    let mut partition = partition(BACKING_OFF);
    let log = log(0, 200, 10);
    assert_eq!(
        acquire(&mut partition, &wish("a", 500), &log, 0),
        ["0-99*1"]
    );
    acknowledge(&mut partition, "a", &[acknowledgement(0, 99, &[RELEASE])]);
    assert_eq!(acquire(&mut partition, &wish("a", 500), &log, 0), ["full"]);
    partition.set_settings(SETTINGS);
    assert_eq!(
        acquire(&mut partition, &wish("a", 500), &log, 0),
        ["0-99*2"]
    );
}

#[test]
fn a_new_leader_begins_the_wait_again_and_the_same_leader_continues_it() {
    let stored = [StateBatch {
        first_offset: 1,
        last_offset: 2,
        state: RecordState::Available,
        delivery_count: 2,
    }];
    let load = || {
        SharePartition::load(BACKING_OFF, (0, 0), 0, &stored)
            .unwrap()
            .0
    };
    let mut partition = load();
    partition.resume_waits(None, 1000);
    assert_eq!(
        partition.waits().collect::<Vec<_>>(),
        [Wait {
            first_offset: 1,
            last_offset: 2,
            until_ms: 1200
        }]
    );

    let mut partition = load();
    partition.resume_waits(
        Some(&[Wait {
            first_offset: 2,
            last_offset: 2,
            until_ms: 1050,
        }]),
        1000,
    );
    assert_eq!(
        acquire(&mut partition, &wish("a", 10), &log(0, 3, 1), 1000),
        ["0-0*1", "1-1*3"]
    );
    assert_eq!(partition.next_deadline_ms(), Some(1050));
}

#[test]
fn the_records_of_a_member_that_crashes_wait() {
    let mut partition = partition(BACKING_OFF);
    let log = log(0, 1, 1);
    acquire(&mut partition, &wish("a", 1), &log, 0);
    let write = partition.abandon("a", 10).unwrap();
    partition.written(write.id, true);
    pass_time(&mut partition, 109);
    assert_eq!(acquire(&mut partition, &wish("b", 1), &log, 109), NOTHING);

    pass_time(&mut partition, 110);
    assert_eq!(acquire(&mut partition, &wish("b", 1), &log, 110), ["0-0*2"]);
}

#[test]
fn jitter_spreads_records_that_failed_together_and_lengthens_no_wait() {
    let backoff = Backoff {
        first_ms: 10_000,
        max_ms: 10_000,
        jitter_percent: 20,
    };
    let mut partition = partition(ShareRecordSettings {
        backoff: Some(backoff),
        ..SETTINGS
    });
    acquire(&mut partition, &wish("a", 100), &log(0, 100, 100), 0);
    acknowledge(&mut partition, "a", &[acknowledgement(0, 99, &[RELEASE])]);

    let waits: Vec<Wait> = partition.waits().collect();
    let lengths = waits
        .iter()
        .map(|wait| wait.last_offset - wait.first_offset + 1);
    assert_eq!(lengths.sum::<i64>(), 100);
    assert!(
        waits
            .iter()
            .all(|wait| (8_000..=10_000).contains(&wait.until_ms))
    );
    for quarter in [8_000..8_500, 8_500..9_000, 9_000..9_500, 9_500..10_001] {
        let is_used = waits.iter().any(|wait| quarter.contains(&wait.until_ms));
        assert!(is_used, "no wait ends in {quarter:?}");
    }
}

#[test]
fn a_wait_can_be_ended() {
    let mut partition = partition(BACKING_OFF);
    let log = log(0, 3, 1);
    acquire(&mut partition, &wish("a", 3), &log, 0);
    acknowledge(&mut partition, "a", &[acknowledgement(0, 2, &[RELEASE])]);

    assert_eq!(partition.end_waits(1, 1), 1);
    assert_eq!(acquire(&mut partition, &wish("a", 3), &log, 0), ["1-1*2"]);
    assert_eq!(partition.end_waits(0, i64::MAX), 2);
    assert_eq!(partition.end_waits(7, i64::MAX), 0);
}

#[test]
fn a_dead_letter_that_is_kept_holds_no_other_record_back() {
    let mut partition = partition(ShareRecordSettings {
        has_dead_letter_topic: true,
        ..SETTINGS
    });
    let log = log(0, 300, 1);
    acquire(&mut partition, &wish("a", 1), &log, 0);
    acknowledge(&mut partition, "a", &[acknowledgement(0, 0, &[REJECT])]);

    for offset in 1..300 {
        let acquired = acquire(&mut partition, &wish("a", 1), &log, 0);
        assert_eq!(acquired, [format!("{offset}-{offset}*1")]);
        acknowledge(
            &mut partition,
            "a",
            &[acknowledgement(offset, offset, &[ACCEPT])],
        );
    }
    assert_eq!(partition.dead_letters_due(), 1);
}

#[test]
fn a_record_is_described_as_finished_only_once_that_is_stored() {
    let mut partition = partition(BACKING_OFF);
    let log = log(0, 5, 1);
    acquire(&mut partition, &wish("a", 5), &log, 0);
    let types = [RELEASE, ACCEPT, REJECT];
    acknowledge(&mut partition, "a", &[acknowledgement(0, 2, &types)]);
    let pending = partition.acknowledge("a", &[acknowledgement(3, 3, &[ACCEPT])], 0);
    assert!(pending.unwrap().is_some());

    let described = partition.describe(30).into_iter().map(|range| {
        let offsets = range.first_offset..=range.last_offset;
        format!(
            "{offsets:?} {:?}*{} {}",
            range.state, range.delivery_count, range.wait_ms
        )
    });
    assert_eq!(
        described.collect::<Vec<_>>(),
        [
            "0..=0 Available*1 70",
            "1..=2 Archived*0 0",
            "3..=4 Acquired*1 0"
        ]
    );
}

#[test]
fn markers_without_a_record_are_finished_and_not_delivered() {
    let mut log = log(0, 3, 1);
    log[0].is_marker = true;
    log[2].is_marker = true;
    let pass = |settings, batch_count: usize| {
        let mut partition = partition(settings);
        let batches = &log[..batch_count];
        let fetched = FetchedBatches {
            fetch_offset: 0,
            batches,
        };
        let acquired = partition.acquire(&wish("a", 10), fetched, 0);
        if let Some(write) = partition.pass_markers(&acquired, batches, 0) {
            partition.written(write.id, true);
        }
        partition.check_invariants();
        partition.start_offset()
    };

    assert_eq!(pass(BACKING_OFF, 1), 1);
    assert_eq!(pass(BACKING_OFF, 3), 0, "a record is among them");
    assert_eq!(pass(SETTINGS, 1), 0, "as in Kafka");
}
