//! Consumer groups whose members do anything in any order, over a log that fails, lags and forgets what was
//! not committed.
//!
//! Members of both protocols are in the group. Checked all the while: the shard's invariants; that no two
//! members of the group read the same partition, by what they themselves were told; that a shard that replays
//! the log has the same group as the one that wrote it; and that the members come to rest with all partitions
//! read when they are left alone.

use std::collections::{BTreeMap, BTreeSet};

use klamm_coordinator::{
    Answer, BoundedSetting, ConsumerGroupSettings, GroupJob, GroupSettings, MigrationPolicy,
    Response, Shard, Step,
};
use klamm_metadata::MetadataRecord;
use klamm_protocol::messages::consumer_group_heartbeat_request::TopicPartitions;
use klamm_protocol::messages::join_group_request::JoinGroupRequestProtocol;
use klamm_protocol::messages::leave_group_request::MemberIdentity;
use klamm_protocol::messages::{
    ConsumerGroupHeartbeatRequest, ConsumerGroupHeartbeatResponse, ConsumerProtocolAssignment,
    ConsumerProtocolSubscription, HeartbeatRequest, JoinGroupRequest, LeaveGroupRequest,
    PartitionRecord, RemoveTopicRecord, SyncGroupRequest, TopicRecord,
    consumer_protocol_subscription,
};
use klamm_protocol::{Decode, Encode, ErrorCode, Reader, Uuid, Writer};
use proptest::prelude::*;

use crate::shard::driver::{Driver, Event};

const GROUP: &str = "g";
const SESSION_MS: i64 = 10_000;
/// As in Kafka, a group resolves its regular expressions at most this often.
const REGEX_INTERVAL_MS: i64 = 10_000;
/// Members send one request per second while they settle, and a classic member needs two joins to revoke a partition.
const REBALANCE_MS: i64 = 10_000;
/// The waits can follow each other: a static member joins only when its predecessor's session has expired, its regular
/// expression then waits to be resolved, and that starts another rebalance.
const SETTLE_MS: i64 = SESSION_MS + REGEX_INTERVAL_MS + REBALANCE_MS;
/// Instance ids of the members; the last two are both the same instance. Members from here on speak the
/// classic protocol.
const INSTANCES: [Option<&str>; 6] = [None, None, Some("i"), Some("i"), None, None];
const FIRST_CLASSIC: usize = 4;
/// Replaying the whole log takes far longer than a step.
const STEPS_PER_REPLAY: usize = 10;

type PartitionsByTopic = BTreeMap<Uuid, BTreeSet<i32>>;

#[derive(Debug, Clone)]
enum Op {
    /// Whatever the member would do next of its own accord.
    Beat {
        member: usize,
    },
    Resubscribe {
        member: usize,
        topics: usize,
    },
    Leave {
        member: usize,
        is_for_good: bool,
    },
    /// It forgets all it knows and comes back as somebody else.
    Crash {
        member: usize,
    },
    Advance {
        ms: i64,
    },
    Grow {
        topic: usize,
    },
    Recreate {
        topic: usize,
    },
    FinishJobs,
    Hold,
    Release,
    FailNextAppend,
    Restart {
        loses_uncommitted: bool,
    },
}

fn op() -> impl Strategy<Value = Op> {
    let member = 0..INSTANCES.len();
    prop_oneof![
        20 => member.clone().prop_map(|member| Op::Beat { member }),
        3 => (member.clone(), 0..SUBSCRIPTIONS.len())
            .prop_map(|(member, topics)| Op::Resubscribe { member, topics }),
        2 => (member.clone(), any::<bool>()).prop_map(|(member, is_for_good)| Op::Leave { member, is_for_good }),
        1 => member.prop_map(|member| Op::Crash { member }),
        3 => prop_oneof![Just(1), Just(1_000), Just(6_000), Just(12_000)].prop_map(|ms| Op::Advance { ms }),
        1 => (0..TOPICS.len()).prop_map(|topic| Op::Grow { topic }),
        1 => (0..TOPICS.len()).prop_map(|topic| Op::Recreate { topic }),
        5 => Just(Op::FinishJobs),
        1 => Just(Op::Hold),
        3 => Just(Op::Release),
        1 => Just(Op::FailNextAppend),
        1 => any::<bool>().prop_map(|loses_uncommitted| Op::Restart { loses_uncommitted }),
    ]
}

const TOPICS: [&str; 3] = ["ta", "tb", "u"];
/// Names and a regular expression.
const SUBSCRIPTIONS: [(&[&str], &str); 5] = [
    (&["ta"], ""),
    (&["ta", "tb"], ""),
    (&["u", "ta"], ""),
    (&[], "t.*"),
    (&["u"], "t[b-z]"),
];

/// What a member knows.
#[derive(Debug, Clone, Default)]
struct Member {
    id: String,
    epoch: i32,
    subscription: usize,
    /// What it reads.
    owned: PartitionsByTopic,
    /// A full request is due: it joins, or does not know what became of the last.
    is_new: bool,
    /// A classic member that has joined and has yet to fetch its assignment.
    has_to_sync: bool,
    /// A classic member that was told to join.
    has_to_join: bool,
    /// The ids of `TOPICS` when a classic member sent its last request. The response names topics without ids, and a
    /// topic may be recreated before it arrives.
    topic_ids: Vec<Uuid>,
    /// The request that it waits for the answer of.
    waits_for: Option<u64>,
}

struct World {
    driver: Driver,
    settings: GroupSettings,
    members: Vec<Member>,
    /// By topic: its present id and number of partitions.
    topics: Vec<(Uuid, i32)>,
    next_id: u128,
    steps: usize,
    /// Running jobs, also those of shards that were unloaded since.
    jobs: Vec<GroupJob>,
}

impl World {
    fn new() -> Self {
        Self::with_inline_work_max(usize::MAX)
    }

    fn with_inline_work_max(inline_work_max: usize) -> Self {
        Self::with(inline_work_max, MigrationPolicy::Bidirectional)
    }

    fn with(inline_work_max: usize, migration_policy: MigrationPolicy) -> Self {
        let range = |default| BoundedSetting {
            default,
            min: 0,
            max: i32::MAX,
        };
        let consumer = ConsumerGroupSettings {
            session_timeout_ms: range(SESSION_MS as i32),
            assignment_interval_ms: range(500),
            migration_policy,
            ..ConsumerGroupSettings::default()
        };
        let settings = GroupSettings {
            consumer,
            inline_work_max,
            ..GroupSettings::default()
        };
        let mut world = Self {
            driver: Driver::new(settings.clone()),
            settings,
            members: Vec::new(),
            topics: vec![(Uuid::ZERO, 0); TOPICS.len()],
            next_id: 0,
            steps: 0,
            jobs: Vec::new(),
        };
        (0..TOPICS.len()).for_each(|topic| world.create(topic, 3));
        world.members = (0..INSTANCES.len()).map(|_| world.newcomer(0)).collect();
        world
    }

    fn next_id(&mut self) -> u128 {
        self.next_id += 1;
        self.next_id
    }

    fn newcomer(&mut self, subscription: usize) -> Member {
        let id = format!("m{}", self.next_id());
        Member {
            id,
            subscription,
            is_new: true,
            has_to_join: true,
            ..Member::default()
        }
    }

    fn create(&mut self, topic: usize, partitions: i32) {
        let id = Uuid::from_u128(self.next_id());
        self.topics[topic] = (id, 0);
        let record = TopicRecord {
            name: TOPICS[topic].into(),
            topic_id: id,
        };
        self.driver.change_cluster(&[record.into()]);
        (0..partitions).for_each(|_| self.grow(topic));
    }

    fn grow(&mut self, topic: usize) {
        let (topic_id, partition_id) = self.topics[topic];
        self.topics[topic].1 += 1;
        let record = PartitionRecord {
            partition_id,
            topic_id,
            replicas: vec![1],
            isr: vec![1],
            leader: 1,
            directories: vec![Uuid::from_u128(1)],
            ..PartitionRecord::default()
        };
        self.driver.change_cluster(&[MetadataRecord::from(record)]);
    }

    fn run(&mut self, op: Op) {
        let mut events = Vec::new();
        match op {
            Op::Beat { member } => self.beat(member, &mut events),
            Op::Resubscribe { member, topics } => {
                self.members[member].subscription = topics;
                self.members[member].has_to_join = true;
                self.beat(member, &mut events);
            }
            Op::Leave {
                member,
                is_for_good,
            } => self.leave(member, is_for_good, &mut events),
            Op::Crash { member } => {
                self.members[member] = self.newcomer(self.members[member].subscription)
            }
            Op::Advance { ms } => self.driver.advance(ms, &mut events),
            Op::Grow { topic } => self.grow(topic),
            Op::Recreate { topic } => {
                let record = RemoveTopicRecord {
                    topic_id: self.topics[topic].0,
                };
                self.driver.change_cluster(&[MetadataRecord::from(record)]);
                self.create(topic, 2);
            }
            Op::FinishJobs => {
                for job in self.jobs.drain(..) {
                    self.driver.finish_job(job, &mut events);
                }
            }
            Op::Hold => self.driver.holds_commits = true,
            Op::Release => {
                self.driver.holds_commits = false;
                self.driver.commit(&mut events);
            }
            Op::FailNextAppend => {
                self.driver.next_append_error = Some(ErrorCode::NOT_ENOUGH_REPLICAS)
            }
            Op::Restart { loses_uncommitted } => self.restart(loses_uncommitted, &mut events),
        }
        self.driver.run_timers(&mut events);
        self.driver.shard.check_invariants();
        events.into_iter().for_each(|event| self.take_in(event));
        self.check_readers();
        self.steps += 1;
        if self.steps.is_multiple_of(STEPS_PER_REPLAY) {
            self.compare_with_replay();
        }
    }

    fn beat(&mut self, index: usize, events: &mut Vec<Event>) {
        if self.members[index].waits_for.is_some() {
            return;
        }
        if index >= FIRST_CLASSIC {
            return self.beat_classic(index, events);
        }
        let member = &self.members[index];
        let (names, regex) = SUBSCRIPTIONS[member.subscription];
        let is_full = member.is_new || member.has_to_join;
        let owned = member.owned.iter().map(|(topic, indexes)| TopicPartitions {
            topic_id: *topic,
            partitions: indexes.iter().copied().collect(),
        });
        let request = ConsumerGroupHeartbeatRequest {
            group_id: GROUP.into(),
            member_id: member.id.clone().into(),
            member_epoch: member.epoch,
            instance_id: INSTANCES[index].map(Into::into),
            rebalance_timeout_ms: if is_full { 8_000 } else { -1 },
            subscribed_topic_names: is_full
                .then(|| names.iter().map(|name| (*name).into()).collect()),
            subscribed_topic_regex: is_full.then(|| regex.into()),
            topic_partitions: Some(owned.collect()),
            ..ConsumerGroupHeartbeatRequest::default()
        };
        let context = self.driver.context(1, "consumer");
        let step = self
            .driver
            .shard
            .consumer_group_heartbeat(&context, &request, &|_| true, 0);
        self.drive(index, step, events);
        self.jobs
            .extend(self.driver.take_job(GROUP, &request.member_id));
    }

    fn beat_classic(&mut self, index: usize, events: &mut Vec<Event>) {
        // A member stops reading a deleted topic, and does not report its partitions when it joins.
        let member = &mut self.members[index];
        member.topic_ids = self.topics.iter().map(|(id, _)| *id).collect();
        member.owned.retain(|id, _| member.topic_ids.contains(id));

        let member = member.clone();
        let context = self.driver.context(9, "classic");
        let step = if member.has_to_join || member.is_new {
            let request = JoinGroupRequest {
                group_id: GROUP.into(),
                session_timeout_ms: SESSION_MS as i32,
                rebalance_timeout_ms: 8_000,
                member_id: if member.is_new {
                    "".into()
                } else {
                    member.id.clone().into()
                },
                protocol_type: "consumer".into(),
                protocols: vec![JoinGroupRequestProtocol {
                    name: "range".into(),
                    metadata: self.subscription(&member).into(),
                }],
                ..JoinGroupRequest::default()
            };
            let random = self.next_id();
            self.driver.shard.join_group(&context, &request, random)
        } else if member.has_to_sync {
            let request = SyncGroupRequest {
                group_id: GROUP.into(),
                generation_id: member.epoch,
                member_id: member.id.clone().into(),
                protocol_type: Some("consumer".into()),
                protocol_name: Some("range".into()),
                ..SyncGroupRequest::default()
            };
            self.driver.shard.sync_group(&context, &request)
        } else {
            let request = HeartbeatRequest {
                group_id: GROUP.into(),
                generation_id: member.epoch,
                member_id: member.id.clone().into(),
                group_instance_id: None,
            };
            self.driver.shard.heartbeat(&context, &request)
        };
        self.drive(index, step, events);
        self.jobs.extend(self.driver.take_assignment_job());
    }

    fn subscription(&self, member: &Member) -> Vec<u8> {
        let owned = member.owned.iter().filter_map(|(id, indexes)| {
            let topic = self.topics.iter().position(|(known, _)| known == id)?;
            Some(consumer_protocol_subscription::TopicPartition {
                topic: TOPICS[topic].into(),
                partitions: indexes.iter().copied().collect(),
            })
        });
        let (names, _) = SUBSCRIPTIONS[member.subscription];
        let subscription = ConsumerProtocolSubscription {
            topics: names.iter().map(|name| (*name).into()).collect(),
            owned_partitions: owned.collect(),
            ..ConsumerProtocolSubscription::default()
        };
        let mut writer = Writer::new();
        writer.i16(3);
        subscription
            .encode(&mut writer, 3)
            .expect("a subscription can be written");
        writer.into_bytes()
    }

    fn leave(&mut self, index: usize, is_for_good: bool, events: &mut Vec<Event>) {
        let Member {
            id, subscription, ..
        } = self.members[index].clone();
        let step = if index >= FIRST_CLASSIC {
            let members = vec![MemberIdentity {
                member_id: id.into(),
                ..MemberIdentity::default()
            }];
            let request = LeaveGroupRequest {
                group_id: GROUP.into(),
                members,
                ..LeaveGroupRequest::default()
            };
            let context = self.driver.context(5, "classic");
            self.driver.shard.leave_group(&context, &request)
        } else {
            let request = ConsumerGroupHeartbeatRequest {
                group_id: GROUP.into(),
                member_id: id.into(),
                member_epoch: if is_for_good || INSTANCES[index].is_none() {
                    -1
                } else {
                    -2
                },
                instance_id: INSTANCES[index].map(Into::into),
                ..ConsumerGroupHeartbeatRequest::default()
            };
            let context = self.driver.context(1, "consumer");
            self.driver
                .shard
                .consumer_group_heartbeat(&context, &request, &|_| true, 0)
        };
        self.driver.drive(step, events);
        self.members[index] = self.newcomer(subscription);
    }

    fn drive(&mut self, index: usize, step: Step<'_>, events: &mut Vec<Event>) {
        self.members[index].waits_for = Some(self.driver.last_request());
        self.driver.drive(step, events);
    }

    fn restart(&mut self, loses_uncommitted: bool, events: &mut Vec<Event>) {
        let answers = self.driver.shard.unload(self.driver.now());
        events.extend(answers.into_iter().map(Event::Answered));
        if loses_uncommitted {
            self.driver.log.truncate(self.driver.committed);
        }
        self.driver.committed = self.driver.log.len();
        self.driver.shard = self.driver.replayed(self.settings.clone());
    }

    fn take_in(&mut self, event: Event) {
        let Event::Answered(Answer { request, response }) = event else {
            return;
        };
        let waiting = self
            .members
            .iter()
            .position(|member| member.waits_for == Some(request.0));
        let Some(index) = waiting else { return };
        self.members[index].waits_for = None;
        match response {
            Response::ConsumerGroupHeartbeat(response) => self.take_heartbeat(index, response),
            Response::JoinGroup(response) => {
                let member = &mut self.members[index];
                match response.error_code {
                    ErrorCode::NONE | ErrorCode::MEMBER_ID_REQUIRED => {
                        member.is_new = false;
                        member.id = response.member_id.to_string();
                        member.epoch = response.generation_id;
                        member.has_to_join = response.error_code != ErrorCode::NONE;
                        member.has_to_sync = !member.has_to_join;
                    }
                    error => self.lose(index, error),
                }
            }
            Response::SyncGroup(response) if response.error_code == ErrorCode::NONE => {
                self.members[index].owned = self.assignment(index, &response.assignment);
                self.members[index].has_to_sync = false;
            }
            Response::SyncGroup(response) => self.lose(index, response.error_code),
            Response::Heartbeat(response) => self.lose(index, response.error_code),
            other => panic!("{other:?}"),
        }
    }

    fn take_heartbeat(&mut self, index: usize, response: ConsumerGroupHeartbeatResponse<'_>) {
        if response.error_code != ErrorCode::NONE {
            return self.lose(index, response.error_code);
        }
        let member = &mut self.members[index];
        member.epoch = response.member_epoch;
        (member.is_new, member.has_to_join) = (false, false);
        if let Some(assignment) = response.assignment {
            let topics = assignment.topic_partitions.into_iter();
            member.owned = topics
                .map(|topic| (topic.topic_id, topic.partitions.into_iter().collect()))
                .collect();
        }
    }

    /// What an error tells a member.
    fn lose(&mut self, index: usize, error: ErrorCode) {
        match error {
            ErrorCode::NONE => {}
            ErrorCode::REBALANCE_IN_PROGRESS => self.members[index].has_to_join = true,
            ErrorCode::COORDINATOR_NOT_AVAILABLE | ErrorCode::NOT_COORDINATOR => {
                // Nothing is known of the last request: the next one says everything.
                self.members[index].has_to_join = true;
            }
            ErrorCode::UNRELEASED_INSTANCE_ID => {}
            ErrorCode::FENCED_MEMBER_EPOCH => {
                let Member {
                    id, subscription, ..
                } = self.members[index].clone();
                self.members[index] = Member {
                    id,
                    ..self.newcomer(subscription)
                };
            }
            _ => self.members[index] = self.newcomer(self.members[index].subscription),
        }
    }

    fn assignment(&self, index: usize, bytes: &[u8]) -> PartitionsByTopic {
        let Some((_, fields)) = bytes.split_first_chunk::<2>() else {
            return PartitionsByTopic::new();
        };
        let assignment =
            ConsumerProtocolAssignment::decode(&mut Reader::new(fields), 3).expect("an assignment");
        let topics = assignment.assigned_partitions.into_iter().map(|topic| {
            let known = TOPICS
                .iter()
                .position(|name| *name == &*topic.topic)
                .expect("a known topic");
            let id = self.members[index].topic_ids[known];
            (id, topic.partitions.into_iter().collect())
        });
        topics.collect()
    }

    /// Nobody reads what another member of the group reads. Those whose time is up do not count: they have
    /// yet to learn of it. Nor do those who wait for an answer: what they were told may be old.
    fn check_readers(&self) {
        let group = self.driver.shard.describe_consumer_group(GROUP);
        let mut read = BTreeMap::new();
        for member in &self.members {
            let described = group
                .members
                .iter()
                .find(|described| *described.member_id == *member.id);
            let Some(described) =
                described.filter(|described| described.member_epoch == member.epoch)
            else {
                continue;
            };
            for (topic, indexes) in &member.owned {
                for index in indexes {
                    let other = read.insert((topic, index), &described.member_id);
                    assert_eq!(other, None, "{topic}-{index} is read by {} too", member.id);
                }
            }
        }
    }

    fn compare_with_replay(&self) {
        let replayed = self.driver.replayed(self.settings.clone());
        // A classic group that nobody has a generation of yet is in no record.
        let described = |shard: &Shard| {
            let group = shard.describe_consumer_group(GROUP);
            (group.error_code == ErrorCode::NONE).then_some(group)
        };
        assert_eq!(described(&self.driver.shard), described(&replayed));
    }

    /// Left alone, the members come to rest, and all that they subscribe to is read.
    fn settle(mut self) {
        self.run(Op::Release);
        self.driver.next_append_error = None;
        for _ in 0..SETTLE_MS / 1_000 {
            self.run(Op::FinishJobs);
            self.run(Op::Advance { ms: 1_000 });
            (0..INSTANCES.len()).for_each(|member| self.run(Op::Beat { member }));
        }
        let group = self.driver.shard.describe_consumer_group(GROUP);
        if group.error_code == ErrorCode::NONE {
            assert_eq!(group.group_state, "Stable", "{group:#?}");
            let read = group
                .members
                .iter()
                .flat_map(|member| &member.assignment.topic_partitions);
            let ids: BTreeSet<Uuid> = read.clone().map(|topic| topic.topic_id).collect();
            let count: usize = read.map(|topic| topic.partitions.len()).sum();
            let all = self
                .topics
                .iter()
                .filter(|(id, _)| ids.contains(id))
                .map(|(_, count)| *count as usize);
            assert_eq!(
                count,
                all.sum::<usize>(),
                "partitions that nobody reads: {group:#?}"
            );
        }
    }
}

#[test]
fn a_partition_has_one_reader_whatever_happens() {
    run_random_operations(12);
}

#[test]
#[ignore = "stress: many cases"]
fn stress_a_partition_has_one_reader_whatever_happens() {
    run_random_operations(40);
}

fn run_random_operations(cases: u32) {
    let config = ProptestConfig {
        failure_persistence: None,
        ..ProptestConfig::with_cases(cases)
    };
    proptest!(config, |(ops in prop::collection::vec(op(), 1..120))| {
        // All work is done in jobs, some of it, or none.
        for inline_work_max in [0, 10, usize::MAX] {
            let mut world = World::with_inline_work_max(inline_work_max);
            for op in &ops {
                world.run(op.clone());
            }
            world.settle();
        }
    });
}

/// It comes back under its old name, while somebody else reads its partitions already.
#[test]
fn a_classic_member_whose_session_has_ended_learns_that_it_lost_everything() {
    let mut world = World::new();
    let ops = [
        Op::Beat { member: 0 },
        Op::Beat { member: 5 },
        Op::Crash { member: 0 },
        Op::Resubscribe {
            member: 5,
            topics: 1,
        },
        Op::Beat { member: 5 },
        Op::Beat { member: 0 },
        Op::Advance { ms: 12_000 },
        Op::Resubscribe {
            member: 1,
            topics: 1,
        },
        Op::Resubscribe {
            member: 5,
            topics: 0,
        },
    ];
    ops.into_iter().for_each(|op| world.run(op));
    world.settle();
}

#[test]
fn a_static_member_joins_again_after_a_lost_response_or_a_fence() {
    let (holder, duplicate) = (2, 3);
    let mut world = World::new();
    // The join is stored, but the coordinator moves before it answers.
    world.run(Op::Hold);
    world.run(Op::Beat { member: holder });
    world.run(Op::Restart {
        loses_uncommitted: false,
    });
    world.run(Op::Release);
    assert_eq!(world.members[holder].epoch, 0);

    world.run(Op::Beat { member: holder });
    let joined = world.members[holder].clone();
    assert!(joined.epoch > 0 && !joined.owned.is_empty(), "{joined:?}");

    world.members[holder].epoch += 5;
    world.run(Op::Beat { member: holder });
    assert!(world.members[holder].owned.is_empty(), "it was fenced");
    world.run(Op::Beat { member: holder });
    assert_eq!(world.members[holder].owned, joined.owned);

    world.run(Op::Beat { member: duplicate });
    assert_eq!(world.members[duplicate].epoch, 0, "the instance is in use");
}

#[test]
fn jobs_resolve_a_regular_expression_and_assign_its_topics() {
    let mut world = World::with_inline_work_max(0);
    world.run(Op::Resubscribe {
        member: 0,
        topics: 3,
    });
    for _ in 0..2 {
        world.run(Op::Beat { member: 0 });
        assert_eq!(world.jobs.len(), 1);
        assert!(world.members[0].owned.is_empty());
        world.run(Op::FinishJobs);
        world.run(Op::Advance { ms: 1_000 });
    }

    world.run(Op::Beat { member: 0 });
    assert_eq!(world.members[0].owned.len(), 2);
    assert!(world.jobs.is_empty());
}

#[test]
fn a_job_is_discarded_after_a_reload_or_the_replacement_of_a_static_member() {
    let reload = vec![Op::Restart {
        loses_uncommitted: false,
    }];
    let replacement = vec![
        Op::Leave {
            member: 2,
            is_for_good: false,
        },
        Op::Beat { member: 3 },
    ];
    for meanwhile in [reload, replacement] {
        let mut world = World::with_inline_work_max(0);
        world.run(Op::Beat { member: 2 });
        world.run(Op::FinishJobs);
        world.run(Op::Advance { ms: 1_000 });
        world.run(Op::Beat { member: 0 });
        meanwhile.into_iter().for_each(|op| world.run(op));
        assert_eq!(world.jobs.len(), 1);

        let logged = world.driver.log.len();
        world.run(Op::FinishJobs);
        assert_eq!(world.driver.log.len(), logged);
        world.settle();
    }
}

#[test]
fn a_classic_member_of_a_large_group_rejoins_for_the_result_of_a_job() {
    let classic = FIRST_CLASSIC;
    let mut world = World::with_inline_work_max(0);
    world.run(Op::Beat { member: 0 });
    world.run(Op::FinishJobs);
    world.run(Op::Beat { member: 0 });

    // The member gets an id, joins and syncs while the job runs.
    (0..3).for_each(|_| world.run(Op::Beat { member: classic }));
    let joined = world.members[classic].clone();
    assert_eq!(world.jobs.len(), 1);
    assert!(joined.owned.is_empty() && !joined.has_to_join && !joined.has_to_sync);

    world.run(Op::FinishJobs);
    for _ in 0..4 {
        world.run(Op::Beat { member: 0 });
        world.run(Op::Beat { member: classic });
    }
    let member = &world.members[classic];
    assert_eq!(member.id, joined.id, "the member was not fenced");
    assert!(member.epoch > joined.epoch && !member.owned.is_empty());
    assert!(world.jobs.is_empty());
}

#[test]
fn a_classic_heartbeat_starts_the_job_that_was_not_due_at_the_join() {
    let classic = FIRST_CLASSIC;
    let mut world = World::with_inline_work_max(0);
    world.run(Op::Advance { ms: 1_000 });
    world.run(Op::Beat { member: 0 });
    world.run(Op::FinishJobs);
    (0..3).for_each(|_| world.run(Op::Beat { member: classic }));
    assert!(world.jobs.is_empty(), "the assignment interval lasts");

    world.run(Op::Advance { ms: 1_000 });
    world.run(Op::Beat { member: classic });
    assert_eq!(world.jobs.len(), 1);
    world.settle();
}

#[test]
fn a_classic_member_gets_the_partitions_of_the_last_consumer_without_a_downgrade() {
    let mut world = World::with(usize::MAX, MigrationPolicy::Upgrade);
    let partition_count = |world: &World| -> usize {
        let owned = world.members[FIRST_CLASSIC].owned.values();
        owned.map(BTreeSet::len).sum()
    };
    let run_rounds = |world: &mut World, members: &[usize]| {
        for _ in 0..10 {
            world.run(Op::Advance { ms: 1_000 });
            for &member in members {
                world.run(Op::Beat { member });
            }
            world.run(Op::FinishJobs);
        }
    };
    run_rounds(&mut world, &[0, FIRST_CLASSIC]);
    assert!((1..3).contains(&partition_count(&world)));

    world.run(Op::Leave {
        member: 0,
        is_for_good: true,
    });
    run_rounds(&mut world, &[FIRST_CLASSIC]);
    assert_eq!(partition_count(&world), 3);
}

#[test]
fn a_regular_expression_finds_a_topic_that_was_created_just_before_a_reload() {
    let mut world = World::new();
    world.run(Op::Resubscribe {
        member: 0,
        topics: 3,
    });
    let record = TopicRecord {
        name: "tc".into(),
        topic_id: Uuid::from_u128(world.next_id()),
    };
    let topic_id = record.topic_id;
    world.topics.push((topic_id, 0));
    world.driver.change_cluster(&[record.into()]);
    world.grow(TOPICS.len());
    world.run(Op::Restart {
        loses_uncommitted: false,
    });

    for _ in 0..15 {
        world.run(Op::Advance { ms: 1_000 });
        world.run(Op::Beat { member: 0 });
    }
    assert!(world.members[0].owned.contains_key(&topic_id));
}

/// The broker does not know a classic member's permissions when it starts the job.
#[test]
fn a_classic_member_starts_no_regular_expression_lookup() {
    let classic = FIRST_CLASSIC;
    let mut world = World::with_inline_work_max(0);
    world.run(Op::Resubscribe {
        member: 0,
        topics: 3,
    });
    world.jobs.clear();
    (0..3).for_each(|_| world.run(Op::Beat { member: classic }));
    world.run(Op::FinishJobs);

    (0..4).for_each(|_| world.run(Op::Beat { member: classic }));
    assert!(world.jobs.is_empty());
    world.run(Op::Beat { member: 0 });
    assert_eq!(world.jobs.len(), 1, "the lookup was due");
}
