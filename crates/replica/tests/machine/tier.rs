//! Plans of tiered storage from records, as a broker replays them. A record of a log has one byte.

use std::ops::Range;

use klamm_metadata::{MetadataImage, TopicIdPartition};
use klamm_protocol::Uuid;
use klamm_protocol::remote_log_record::RemoteLogRecord;
use klamm_replica::tier::Transition::{Abandon, Expire, Finish, Removed};
use klamm_replica::tier::*;

const ID: TopicIdPartition = TopicIdPartition {
    topic_id: Uuid::from_u128(7),
    partition: 0,
};
const AUTHOR: Author<'_> = Author {
    topic: "t",
    partition: ID,
    broker_id: 1,
    now_ms: 0,
};
const EAGER: Policy = Policy {
    is_tiered: true,
    retention: Limit::NONE,
    local_retention: bytes(1),
    copy_lag: Limit { ms: 0, bytes: -1 },
};

const fn bytes(bytes: i64) -> Limit {
    Limit { ms: -1, bytes }
}

#[derive(Default)]
struct Topic(Catalog);

impl Topic {
    fn write(&mut self, record: &RemoteLogRecord<'_>) {
        self.0
            .replay(0, self.0.position(0), &record.to_bytes(0).unwrap())
            .unwrap();
        self.0.check_invariants();
    }

    fn segment(
        &mut self,
        offsets: Range<i64>,
        epochs: &[(i32, i64)],
        changes: &[Transition],
    ) -> Uuid {
        let id = Uuid::from_u128(self.0.position(0) as u128);
        self.write(&announcement(id, offsets, epochs));
        changes
            .iter()
            .for_each(|change| self.write(&AUTHOR.change(id, *change)));
        id
    }

    fn plan(&self, local: &LocalLog, policy: Policy) -> Plan {
        plan(self.0.log(ID), local, &policy, 1000)
    }
}

fn announcement(id: Uuid, offsets: Range<i64>, epochs: &[(i32, i64)]) -> RemoteLogRecord<'static> {
    let sizes = [(offsets.end - offsets.start) as u32, 0, 0, 0, 1, 1];
    let stamp = Stamp {
        metadata_offset: 50,
        log_start_offset: 0,
        object_bytes: 1024,
        sizes,
    };
    AUTHOR.announce(&RemoteSegment {
        id,
        max_timestamp: offsets.end,
        offsets,
        epochs: epochs.into(),
        stamp,
    })
}

/// A leader's log with segments between these offsets. A segment's time is its end.
fn leader(bounds: &[i64], epochs: &[(i32, i64)]) -> LocalLog {
    let segment = |at: &[i64]| LocalSegment {
        offsets: at[0]..at[1],
        bytes: (at[1] - at[0]) as u64,
        max_timestamp: at[1],
        written_ms: at[1],
    };
    let (end, segments) = (
        bounds[bounds.len() - 1],
        bounds.windows(2).map(segment).collect(),
    );
    LocalLog {
        log_start_offset: 0,
        high_watermark: end,
        last_stable_offset: end,
        epochs: epochs.into(),
        segments,
        leads_at: Some(50),
    }
}

fn copied(plan: &Plan) -> Option<Range<i64>> {
    plan.copy.clone().map(|segment| segment.offsets)
}

#[test]
fn a_segment_is_copied_once_it_is_stable_and_beyond_the_lag() {
    let (topic, log) = (Topic::default(), leader(&[0, 100, 150], &[(0, 0)]));
    assert_eq!(copied(&topic.plan(&log, EAGER)), Some(0..100));
    assert!(
        topic
            .plan(
                &LocalLog {
                    last_stable_offset: 99,
                    ..log.clone()
                },
                EAGER
            )
            .is_idle()
    );
    assert!(
        topic
            .plan(
                &LocalLog {
                    leads_at: None,
                    ..log.clone()
                },
                EAGER
            )
            .is_idle()
    );
    for (ms, bytes, is_due) in [
        (900, -1, true),
        (901, 51, false),
        (-1, 50, true),
        (-1, -1, false),
    ] {
        let plan = topic.plan(
            &log,
            Policy {
                copy_lag: Limit { ms, bytes },
                ..EAGER
            },
        );
        assert_eq!(
            (plan.copy.is_some(), plan.copied_to),
            (is_due, Some(0)),
            "{ms} {bytes}"
        );
    }
}

#[test]
fn the_first_of_finish_and_abandon_wins() {
    let log = leader(&[0, 100, 150], &[(0, 0)]);
    let plan_after = |changes: &[Transition]| {
        let mut topic = Topic::default();
        topic.segment(0..100, &[(0, 0)], changes);
        let plan = topic.plan(&log, EAGER);
        (
            plan.evict_below,
            plan.changes.first().map(|(_, change)| *change),
            plan.remove.len(),
            copied(&plan),
        )
    };
    assert_eq!(plan_after(&[]), (None, Some(Abandon), 0, Some(0..100)));
    assert_eq!(plan_after(&[Finish, Abandon]), (Some(100), None, 0, None));
    assert_eq!(
        plan_after(&[Abandon, Finish]),
        (None, None, 1, Some(0..100))
    );
}

#[test]
fn a_deposed_leader_leaves_its_successors_segments_alone() {
    let mut topic = Topic::default();
    topic.segment(0..100, &[(0, 0)], &[]);
    let deposed = LocalLog {
        leads_at: Some(49),
        ..leader(&[0, 100, 150], &[(0, 0)])
    };
    assert!(topic.plan(&deposed, EAGER).is_idle());
    assert!(
        topic
            .plan(
                &deposed,
                Policy {
                    is_tiered: false,
                    ..EAGER
                }
            )
            .is_idle()
    );
}

#[test]
fn segments_of_another_history_are_neither_read_nor_relied_on() {
    let mut topic = Topic::default();
    [0..100, 100..200, 200..300]
        .into_iter()
        .for_each(|at| _ = topic.segment(at.clone(), &[(0, at.start)], &[Finish]));
    let unclean = leader(&[0, 100, 200, 300, 310], &[(0, 0), (1, 130)]);
    let spans: Vec<_> = topic
        .0
        .log(ID)
        .spans(20, unclean.lineage())
        .map(|span| span.offsets)
        .collect();
    assert_eq!(spans, [20..100, 100..130]);
    let plan = topic.plan(&unclean, EAGER);
    assert_eq!(
        (plan.evict_below, copied(&plan)),
        (Some(100), Some(100..200))
    );
}

#[test]
fn retention_counts_overlapping_records_once_and_moves_the_start_first() {
    let mut topic = Topic::default();
    let first = topic.segment(0..100, &[(0, 0)], &[Finish]);
    topic.segment(50..200, &[(0, 50)], &[Finish]);
    let log = leader(&[150, 250], &[(0, 0)]);
    let table = [
        (bytes(151), None),
        (bytes(150), Some(100)),
        (Limit { ms: 799, bytes: -1 }, Some(200)),
        (bytes(0), Some(250)),
    ];
    for (retention, start) in table {
        let plan = topic.plan(&log, Policy { retention, ..EAGER });
        assert_eq!(
            (plan.log_start_offset, plan.changes),
            (start, vec![]),
            "{retention:?}"
        );
    }
    assert_eq!(
        topic
            .plan(
                &LocalLog {
                    log_start_offset: 100,
                    ..log
                },
                EAGER
            )
            .changes,
        [(first, Expire)]
    );
}

#[test]
fn stale_checkpoints_are_repaired_from_the_segments() {
    let mut topic = Topic::default();
    topic.segment(0..100, &[(0, 0)], &[Finish, Expire, Removed]);
    topic.segment(100..200, &[(0, 100), (2, 170)], &[Finish]);
    topic.segment(200..300, &[(2, 200)], &[Finish]);
    let restore = Plan {
        earlier_epochs: vec![(0, 100), (2, 170)],
        ..Plan::default()
    };
    assert_eq!(
        topic.plan(&leader(&[300, 310], &[(3, 300)]), EAGER),
        restore
    );
    assert_eq!(
        topic
            .plan(&leader(&[300, 310], &[(0, 100), (2, 170), (3, 300)]), EAGER)
            .log_start_offset,
        Some(100)
    );
    assert_eq!(topic.0.needed_from(0), 4);
}

#[test]
fn a_copiers_log_start_counts_only_in_its_own_history() {
    let (mut topic, id) = (Topic::default(), Uuid::from_u128(1));
    let stamp = Stamp {
        metadata_offset: 50,
        log_start_offset: 40,
        object_bytes: 1024,
        sizes: [1; 6],
    };
    let segment = RemoteSegment {
        id,
        max_timestamp: 0,
        offsets: 0..100,
        epochs: vec![(0, 0)],
        stamp,
    };
    topic.write(&AUTHOR.announce(&segment));
    topic.write(&AUTHOR.change(id, Finish));
    let known = |start, epoch| {
        topic
            .0
            .log(ID)
            .known_start(start..100, leader(&[100, 110], &[(epoch, 0)]).lineage())
    };
    assert_eq!(
        [0, 39, 40, 41].map(|start| known(start, 0)),
        [40, 40, 40, 41]
    );
    assert_eq!(known(0, 1), 0);
}

#[test]
fn records_of_a_kafka_plug_in_are_not_given_up() {
    let RemoteLogRecord::RemoteLogSegmentMetadata(mut record) =
        announcement(Uuid::ZERO, 0..100, &[(0, 0)])
    else {
        panic!()
    };
    record.custom_metadata = None;
    let mut topic = Topic::default();
    topic.write(&RemoteLogRecord::RemoteLogSegmentMetadata(record));
    let plan = topic.plan(&leader(&[100, 110], &[(0, 0)]), EAGER);
    assert!(
        plan.is_idle() && plan.unlisted_offset == Some(0),
        "{plan:?}"
    );
}

#[test]
fn lost_metadata_moves_no_log_start_and_removes_nothing() {
    let (mut topic, log) = (Topic::default(), leader(&[200, 210], &[(0, 0)]));
    let idle = Plan {
        copied_to: Some(200),
        ..Plan::default()
    };
    assert_eq!(
        topic.plan(&log, EAGER),
        Plan {
            unlisted_offset: Some(0),
            ..idle.clone()
        }
    );
    topic.segment(0..100, &[(0, 0)], &[Finish]);
    topic.segment(100..200, &[(0, 100)], &[]);
    assert_eq!(
        topic.plan(&log, EAGER),
        Plan {
            unlisted_offset: Some(100),
            ..idle
        }
    );
}

#[test]
fn nothing_is_removed_without_evidence() {
    let mut topic = Topic::default();
    let abandoned = topic.segment(0..100, &[(0, 0)], &[Abandon, Removed]);
    let live = topic.segment(0..100, &[(0, 0)], &[Finish]);
    let orphans =
        [abandoned, live, Uuid::from_u128(99)].map(|id| topic.0.log(ID).is_orphan(id, 99, 500));
    assert_eq!(orphans, [true, false, false]);
    let mut image = MetadataImage::default();
    for (offset, is_deleted) in [(49, false), (50, true)] {
        image.provenance.last_offset = offset;
        assert_eq!(topic.0.is_deleted(ID, &image), is_deleted);
    }
    assert!(
        !topic
            .0
            .is_deleted(TopicIdPartition { partition: 1, ..ID }, &image)
    );
}

#[test]
fn no_damaged_record_breaks_the_replay_or_a_plan() {
    let (id, log) = (Uuid::from_u128(1), leader(&[100, 200, 210], &[(1, 100)]));
    let sound = announcement(id, 0..100, &[(0, 0), (1, 50)])
        .to_bytes(0)
        .unwrap();
    for (at, byte) in
        (0..sound.len()).flat_map(|at| [0, 1, 0x7f, 0x80, 0xff].map(|byte| (at, byte)))
    {
        let (mut topic, mut damaged) = (Topic::default(), sound.clone());
        damaged[at] = byte;
        let _ = topic.0.replay(0, 0, &damaged);
        topic.write(&AUTHOR.change(id, Finish));
        for epochs in [vec![(1, 100)], vec![(0, 0), (1, 50)]] {
            let plan = topic.plan(
                &LocalLog {
                    epochs,
                    ..log.clone()
                },
                Policy {
                    retention: bytes(10),
                    ..EAGER
                },
            );
            assert!(plan.log_start_offset <= Some(210), "byte {at}: {plan:?}");
        }
    }
}

#[test]
fn a_plan_names_the_segments_that_the_store_must_have() {
    let mut topic = Topic::default();
    assert_eq!(
        topic
            .plan(&leader(&[0, 100, 150], &[(0, 0)]), EAGER)
            .copy_follows,
        None
    );
    let ids = [0..100, 100..200].map(|at| topic.segment(at.clone(), &[(0, at.start)], &[Finish]));
    let relied_on = |log: &LocalLog| {
        let plan = topic.plan(log, EAGER);
        let evicted: Vec<_> = plan
            .evicted_copies
            .iter()
            .map(|span| span.segment.id)
            .collect();
        (
            plan.evict_below,
            evicted,
            plan.copy_follows.map(|segment| segment.id),
        )
    };
    let log = leader(&[0, 100, 200, 300, 310], &[(0, 0)]);
    assert_eq!(relied_on(&log), (Some(200), ids.into(), Some(ids[1])));
    let follower = LocalLog {
        leads_at: None,
        ..leader(&[0, 150, 310], &[(0, 0)])
    };
    assert_eq!(relied_on(&follower), (Some(150), ids.into(), None));
    let deleted = LocalLog {
        log_start_offset: 200,
        ..log
    };
    assert_eq!(
        relied_on(&deleted),
        (Some(200), vec![], None),
        "deleted records need no copy"
    );

    topic.segment(200..300, &[(0, 200)], &[]);
    assert_eq!(
        topic
            .0
            .newest_segments()
            .map(|it| it.2.id)
            .collect::<Vec<_>>(),
        [ids[1]]
    );
}

#[test]
fn the_store_may_have_the_rest_of_a_hole_whose_start_it_lacks() {
    let mut topic = Topic::default();
    topic.segment(100..200, &[(0, 100)], &[Finish]);
    let log = leader(&[0, 200, 210], &[(0, 0)]);

    let first = |offset| topic.0.log(ID).first_copied_from(offset, log.lineage());
    assert_eq!([50, 150, 200].map(first), [Some(100), Some(150), None]);
}
