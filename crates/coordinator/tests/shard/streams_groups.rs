//! Streams groups whose members do anything in any order, over a log that fails, lags and forgets what was
//! not committed.
//!
//! Checked all the while: the shard's invariants; that no task runs twice, by what the members themselves
//! were told; that a shard that replays the log has the same group as the one that wrote it; and that the
//! members come to rest with all tasks running when they are left alone.

use std::collections::{BTreeMap, BTreeSet};

use klamm_coordinator::{
    Answer, BoundedSetting, GroupJob, GroupSettings, Response, Shard, StreamsGroupSettings,
};
use klamm_metadata::MetadataRecord;
use klamm_protocol::messages::join_group_request::JoinGroupRequestProtocol;
use klamm_protocol::messages::streams_group_heartbeat_request::{
    KeyValue, Subtopology, TaskIds, TaskOffset, TopicInfo, Topology,
};
use klamm_protocol::messages::streams_group_heartbeat_response::TaskIds as GivenTasks;
use klamm_protocol::messages::{
    JoinGroupRequest, PartitionRecord, StreamsGroupHeartbeatRequest, StreamsGroupHeartbeatResponse,
    TopicRecord,
};
use klamm_protocol::{ErrorCode, Uuid};
use proptest::prelude::*;

use crate::shard::driver::{Driver, Event};

const GROUP: &str = "g";
/// The process and the instance id of each member.
const MEMBERS: [(&str, Option<&str>); 4] =
    [("p0", None), ("p0", None), ("p1", Some("i")), ("p2", None)];
/// The application reads one and keeps its state in the other.
const SOURCE: &str = "in";
const CHANGELOG: &str = "state";
const STEPS_PER_REPLAY: usize = 10;

type Tasks = BTreeSet<(String, i32)>;

#[derive(Debug, Clone)]
enum Op {
    Beat {
        member: usize,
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
    Grow,
    FinishJobs,
    Hold,
    Release,
    FailNextAppend,
    Restart {
        loses_uncommitted: bool,
    },
}

fn op() -> impl Strategy<Value = Op> {
    let member = 0..MEMBERS.len();
    prop_oneof![
        20 => member.clone().prop_map(|member| Op::Beat { member }),
        2 => (member.clone(), any::<bool>()).prop_map(|(member, is_for_good)| Op::Leave { member, is_for_good }),
        1 => member.prop_map(|member| Op::Crash { member }),
        3 => prop_oneof![Just(1), Just(1_000), Just(6_000), Just(12_000)].prop_map(|ms| Op::Advance { ms }),
        1 => Just(Op::Grow),
        5 => Just(Op::FinishJobs),
        1 => Just(Op::Hold),
        3 => Just(Op::Release),
        1 => Just(Op::FailNextAppend),
        1 => any::<bool>().prop_map(|loses_uncommitted| Op::Restart { loses_uncommitted }),
    ]
}

/// What a member knows.
#[derive(Debug, Clone, Default)]
struct Member {
    id: String,
    epoch: i32,
    active: Tasks,
    standby: Tasks,
    warmup: Tasks,
    /// How far its copies are behind their changelogs.
    lag: i64,
    statuses: Vec<i8>,
    /// The request that it waits for the answer of.
    waits_for: Option<u64>,
}

struct World {
    driver: Driver,
    settings: GroupSettings,
    members: Vec<Member>,
    partitions: i32,
    next_id: usize,
    steps: usize,
    /// Whether members have the tags of Klamm's library.
    asks_for_help: bool,
    /// How often each process has started again.
    restarts: BTreeMap<&'static str, usize>,
    /// Running jobs, also those of shards that were unloaded since.
    jobs: Vec<GroupJob>,
}

impl World {
    fn new() -> Self {
        Self::with_inline_work_max(GroupSettings::default().inline_work_max)
    }

    fn with_inline_work_max(inline_work_max: usize) -> Self {
        let range = |default| BoundedSetting {
            default,
            min: 0,
            max: i32::MAX,
        };
        let streams = StreamsGroupSettings {
            session_timeout_ms: range(10_000),
            assignment_interval_ms: range(500),
            initial_rebalance_delay_ms: range(700),
            standby_replicas: range(1),
            ..StreamsGroupSettings::default()
        };
        let settings = GroupSettings {
            streams,
            inline_work_max,
            ..GroupSettings::default()
        };
        let driver = Driver::new(settings.clone());
        let mut world = Self {
            driver,
            settings,
            members: Vec::new(),
            partitions: 0,
            next_id: 0,
            steps: 0,
            asks_for_help: false,
            restarts: BTreeMap::new(),
            jobs: Vec::new(),
        };
        for (topic, name) in [SOURCE, CHANGELOG].into_iter().enumerate() {
            let record = TopicRecord {
                name: name.into(),
                topic_id: Uuid::from_u128(1 + topic as u128),
            };
            world.driver.change_cluster(&[record.into()]);
        }
        (0..3).for_each(|_| world.grow());
        world.members = MEMBERS.iter().map(|_| world.newcomer()).collect();
        world
    }

    fn newcomer(&mut self) -> Member {
        self.next_id += 1;
        Member {
            id: format!("m{}", self.next_id),
            ..Member::default()
        }
    }

    /// Both topics grow: internal topics have to keep up with what they belong to.
    fn grow(&mut self) {
        for topic_id in [1, 2].map(Uuid::from_u128) {
            let record = PartitionRecord {
                partition_id: self.partitions,
                topic_id,
                replicas: vec![1],
                isr: vec![1],
                leader: 1,
                directories: vec![Uuid::from_u128(1)],
                ..PartitionRecord::default()
            };
            self.driver.change_cluster(&[MetadataRecord::from(record)]);
        }
        self.partitions += 1;
    }

    fn run(&mut self, op: Op) {
        let mut events = Vec::new();
        match op {
            Op::Beat { member } => self.beat(member, &mut events),
            Op::Leave {
                member,
                is_for_good,
            } => self.leave(member, is_for_good, &mut events),
            Op::Crash { member } if self.asks_for_help => self.kill_process(MEMBERS[member].0),
            Op::Crash { member } => self.members[member] = self.newcomer(),
            Op::Advance { ms } => self.driver.advance(ms, &mut events),
            Op::Grow => self.grow(),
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
        self.check_runners();
        self.steps += 1;
        if self.steps.is_multiple_of(STEPS_PER_REPLAY) {
            self.compare_with_replay();
        }
    }

    fn kill_process(&mut self, process: &'static str) {
        *self.restarts.entry(process).or_default() += 1;
        for member in (0..MEMBERS.len()).filter(|member| MEMBERS[*member].0 == process) {
            self.members[member] = self.newcomer();
        }
    }

    fn tags(&self, process: &str) -> Vec<KeyValue<'static>> {
        let threads = MEMBERS
            .iter()
            .filter(|(other, _)| *other == process)
            .count();
        let start = self.restarts.get(process).copied().unwrap_or(0);
        let tags = [
            ("klamm.subtopologies", 0),
            ("klamm.start", start),
            ("klamm.threads", threads),
        ];
        tags.map(|(key, value)| KeyValue {
            key: key.into(),
            value: value.to_string().into(),
        })
        .into()
    }

    /// Lets these members send a heartbeat each second. Jobs finish within that second.
    fn beat_for(&mut self, seconds: usize, members: &[usize]) {
        for _ in 0..seconds {
            self.run(Op::Advance { ms: 1_000 });
            members
                .iter()
                .for_each(|&member| self.run(Op::Beat { member }));
            self.run(Op::FinishJobs);
        }
    }

    fn beat(&mut self, index: usize, events: &mut Vec<Event>) {
        if self.members[index].waits_for.is_some() {
            return;
        }
        let member = self.members[index].clone();
        let (process, instance_id) = MEMBERS[index];
        let is_joining = member.epoch == 0;
        let request = StreamsGroupHeartbeatRequest {
            group_id: GROUP.into(),
            member_id: member.id.clone().into(),
            member_epoch: member.epoch,
            instance_id: instance_id.map(Into::into),
            rebalance_timeout_ms: if is_joining { 8_000 } else { -1 },
            topology: is_joining.then(topology),
            active_tasks: Some(listed(&member.active)),
            standby_tasks: Some(listed(&member.standby)),
            warmup_tasks: Some(listed(&member.warmup)),
            client_tags: (is_joining && self.asks_for_help).then(|| self.tags(process)),
            task_offsets: self.asks_for_help.then(|| copies_at(&member, 0)),
            task_end_offsets: self.asks_for_help.then(|| copies_at(&member, member.lag)),
            process_id: is_joining.then(|| process.into()),
            ..StreamsGroupHeartbeatRequest::default()
        };
        let context = self.driver.context(1, "streams");
        let step = self
            .driver
            .shard
            .streams_group_heartbeat(&context, &request);
        self.members[index].waits_for = Some(self.driver.last_request());
        self.driver.drive(step, events);
        self.jobs.extend(self.driver.take_assignment_job());
    }

    fn leave(&mut self, index: usize, is_for_good: bool, events: &mut Vec<Event>) {
        let instance_id = MEMBERS[index].1;
        let request = StreamsGroupHeartbeatRequest {
            group_id: GROUP.into(),
            member_id: self.members[index].id.clone().into(),
            member_epoch: if is_for_good || instance_id.is_none() {
                -1
            } else {
                -2
            },
            instance_id: instance_id.map(Into::into),
            ..StreamsGroupHeartbeatRequest::default()
        };
        let context = self.driver.context(1, "streams");
        let step = self
            .driver
            .shard
            .streams_group_heartbeat(&context, &request);
        self.driver.drive(step, events);
        self.members[index] = self.newcomer();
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
        let (Some(index), Response::StreamsGroupHeartbeat(answer)) = (waiting, response) else {
            return;
        };
        self.members[index].waits_for = None;
        self.take_heartbeat(index, answer.0);
    }

    fn take_heartbeat(&mut self, index: usize, response: StreamsGroupHeartbeatResponse<'_>) {
        match response.error_code {
            ErrorCode::NONE => {
                let member = &mut self.members[index];
                member.epoch = response.member_epoch;
                if let (Some(active), Some(standby)) =
                    (response.active_tasks, response.standby_tasks)
                {
                    (member.active, member.standby) = (tasks(&active), tasks(&standby));
                    member.warmup = tasks(&response.warmup_tasks.unwrap_or_default());
                }
                member.statuses = response
                    .status
                    .iter()
                    .flatten()
                    .map(|status| status.status_code)
                    .collect();
            }
            // Nothing is known of the request: the next one tells.
            ErrorCode::COORDINATOR_NOT_AVAILABLE
            | ErrorCode::NOT_COORDINATOR
            | ErrorCode::UNRELEASED_INSTANCE_ID => {}
            ErrorCode::FENCED_MEMBER_EPOCH => {
                let id = self.members[index].id.clone();
                self.members[index] = Member {
                    id,
                    ..Member::default()
                };
            }
            _ => self.members[index] = self.newcomer(),
        }
    }

    /// No member runs what another one runs. Those whose time is up do not count: they have yet to learn of
    /// it. Nor do those who wait for an answer: what they were told may be old.
    fn check_runners(&self) {
        let group = self.driver.shard.describe_streams_group(GROUP);
        let mut running = BTreeMap::new();
        for member in &self.members {
            let described = group
                .members
                .iter()
                .find(|described| *described.member_id == *member.id);
            if described.is_none_or(|described| described.member_epoch != member.epoch) {
                continue;
            }
            for task in &member.active {
                let other = running.insert(task, &member.id);
                assert_eq!(other, None, "{task:?} runs at {} too", member.id);
            }
        }
    }

    fn compare_with_replay(&self) {
        let replayed = self.driver.replayed(self.settings.clone());
        let described = |shard: &Shard| {
            let mut group = shard.describe_streams_group(GROUP);
            // Members repeat these in every heartbeat, and the log does not have them.
            for member in &mut group.members {
                (member.task_offsets, member.task_end_offsets) = (Vec::new(), Vec::new());
            }
            group
        };
        assert_eq!(described(&self.driver.shard), described(&replayed));
    }

    /// Left alone, the members come to rest, every task runs, and its state is copied once.
    fn settle(mut self) {
        self.run(Op::Release);
        self.driver.next_append_error = None;
        self.beat_for(if self.asks_for_help { 40 } else { 25 }, &[0, 1, 2, 3]);
        assert!(
            self.members.iter().all(|member| member.warmup.is_empty()),
            "{:#?}",
            self.members
        );
        let group = self.driver.shard.describe_streams_group(GROUP);
        assert_eq!(group.group_state, "Stable", "{group:#?}");
        let count = |tasks: fn(&Member) -> &Tasks| {
            self.members.iter().map(|it| tasks(it).len()).sum::<usize>()
        };
        let wanted = self.partitions as usize;
        assert_eq!(
            (count(|it| &it.active), count(|it| &it.standby)),
            (wanted, wanted),
            "{group:#?}"
        );
    }
}

fn topology() -> Topology<'static> {
    let changelog = TopicInfo {
        name: CHANGELOG.into(),
        ..TopicInfo::default()
    };
    let subtopology = Subtopology {
        subtopology_id: "0".into(),
        source_topics: vec![SOURCE.into()],
        state_changelog_topics: vec![changelog],
        ..Subtopology::default()
    };
    Topology {
        epoch: 0,
        subtopologies: vec![subtopology],
    }
}

fn copies_at(member: &Member, offset: i64) -> Vec<TaskOffset<'static>> {
    let copies = member.standby.union(&member.warmup);
    copies
        .map(|(_, partition)| TaskOffset {
            subtopology_id: "0".into(),
            partition: *partition,
            offset,
        })
        .collect()
}

fn listed(tasks: &Tasks) -> Vec<TaskIds<'static>> {
    let partitions: Vec<i32> = tasks.iter().map(|(_, partition)| *partition).collect();
    let ids = TaskIds {
        subtopology_id: "0".into(),
        partitions,
    };
    if tasks.is_empty() {
        Vec::new()
    } else {
        vec![ids]
    }
}

fn tasks(listed: &[GivenTasks<'_>]) -> Tasks {
    let all = listed.iter().flat_map(|ids| {
        ids.partitions
            .iter()
            .map(|partition| (ids.subtopology_id.to_string(), *partition))
    });
    all.collect()
}

#[test]
fn a_task_whose_answer_was_lost_is_told_again() {
    let mut world = World::new();
    let (beat, advance) = (|member| Op::Beat { member }, |ms| Op::Advance { ms });
    let ops = [
        beat(0),
        beat(2),
        beat(3),
        advance(1_000),
        beat(2),
        advance(6_000),
        beat(1),
        beat(0),
        beat(2),
    ];
    let loss = [
        advance(6_000),
        Op::Hold,
        beat(1),
        Op::Restart {
            loses_uncommitted: false,
        },
    ];
    ops.into_iter().chain(loss).for_each(|op| world.run(op));
    world.settle();
}

#[test]
fn a_static_member_joins_again_after_a_lost_response_or_a_fence() {
    let holder = 2;
    let mut world = World::new();
    // The join is stored, but the coordinator moves before it answers.
    world.run(Op::Hold);
    world.run(Op::Beat { member: holder });
    world.run(Op::Restart {
        loses_uncommitted: false,
    });
    world.run(Op::Release);
    assert_eq!(world.members[holder].epoch, 0);

    world.beat_for(3, &[holder]);
    let joined = world.members[holder].clone();
    assert!(!joined.active.is_empty(), "{joined:?}");

    world.members[holder].epoch += 5;
    world.run(Op::Beat { member: holder });
    assert!(world.members[holder].active.is_empty(), "it was fenced");
    world.run(Op::Beat { member: holder });
    assert_eq!(world.members[holder].active, joined.active);

    world.run(Op::Crash { member: holder });
    world.run(Op::Beat { member: holder });
    assert_eq!(world.members[holder].epoch, 0, "the instance is in use");
}

#[test]
fn an_empty_group_survives_a_classic_join_that_cannot_be_written() {
    let mut world = World::new();
    world.run(Op::Beat { member: 0 });
    world.run(Op::Leave {
        member: 0,
        is_for_good: true,
    });
    let before = world.driver.shard.describe_streams_group(GROUP);
    assert_eq!(before.group_state, "Empty");

    let request = JoinGroupRequest {
        group_id: GROUP.into(),
        session_timeout_ms: 10_000,
        rebalance_timeout_ms: 8_000,
        protocol_type: "consumer".into(),
        protocols: vec![JoinGroupRequestProtocol {
            name: "range".into(),
            ..JoinGroupRequestProtocol::default()
        }],
        ..JoinGroupRequest::default()
    };
    world.run(Op::FailNextAppend);
    let context = world.driver.context(9, "classic");
    let step = world.driver.shard.join_group(&context, &request, 1);
    world.driver.drive(step, &mut Vec::new());

    assert_eq!(world.driver.append_failures, 1);
    assert_eq!(world.driver.shard.describe_streams_group(GROUP), before);
}

#[test]
fn a_task_moves_only_after_its_new_owner_has_caught_up() {
    const TASKS_PENDING: i8 = 101;
    let mut world = World {
        asks_for_help: true,
        ..World::new()
    };
    world.beat_for(3, &[0]);
    world.members[3].lag = 10_001;
    world.beat_for(8, &[0, 3]);
    let (owner, newcomer) = (&world.members[0], &world.members[3]);
    assert_eq!(
        (
            owner.active.len(),
            newcomer.active.len(),
            newcomer.warmup.len()
        ),
        (3, 0, 1)
    );
    assert!(newcomer.statuses.contains(&TASKS_PENDING));

    let warmed = newcomer.warmup.clone();
    world.members[3].lag = 10_000;
    world.beat_for(5, &[0, 3]);
    assert_eq!(
        (world.members[0].active.len(), &world.members[3].active),
        (2, &warmed)
    );
    assert!(!world.members[3].statuses.contains(&TASKS_PENDING));
}

#[test]
fn members_without_the_tags_get_no_warm_up_and_no_status_of_klamm() {
    let mut world = World::new();
    world.beat_for(3, &[0]);
    world.beat_for(4, &[0, 3]);
    let newcomer = &world.members[3];
    assert_eq!(
        (
            newcomer.active.len(),
            newcomer.warmup.len(),
            newcomer.statuses.len()
        ),
        (1, 0, 0)
    );
}

#[test]
fn a_process_that_starts_again_has_its_tasks_with_its_first_heartbeat() {
    // Two threads, a static member, and one thread.
    for threads in [&[0, 1][..], &[2], &[3]] {
        let mut world = World {
            asks_for_help: true,
            ..World::new()
        };
        world.beat_for(8, &[0, 1, 2, 3]);
        let tasks = |world: &World| -> Tasks {
            threads
                .iter()
                .flat_map(|thread| world.members[*thread].active.clone())
                .collect()
        };
        let before = tasks(&world);
        assert!(!before.is_empty());
        world.run(Op::Crash { member: threads[0] });
        threads
            .iter()
            .for_each(|&member| world.run(Op::Beat { member }));
        assert_eq!(tasks(&world), before, "{threads:?}");
        assert_eq!(
            world
                .driver
                .shard
                .describe_streams_group(GROUP)
                .members
                .len(),
            MEMBERS.len()
        );
    }
}

#[test]
fn the_task_of_a_dead_member_goes_to_its_standby() {
    for dead in [2, 3] {
        let mut world = World {
            asks_for_help: true,
            ..World::new()
        };
        (0..5).for_each(|_| world.grow());
        world.beat_for(8, &[0, 1, 2, 3]);
        let (before, alive) = (world.members.clone(), [0, 1, 5 - dead]);
        world.beat_for(11, &alive);
        for task in &before[dead].active {
            let owner = alive
                .into_iter()
                .find(|member| world.members[*member].active.contains(task))
                .unwrap();
            let has_copy = |member: usize| {
                MEMBERS[member].0 == MEMBERS[owner].0 && before[member].standby.contains(task)
            };
            assert!(
                alive.into_iter().any(has_copy),
                "{task:?} runs at {owner}, which had no copy"
            );
        }
    }
}

#[test]
fn a_job_assigns_the_tasks_of_a_large_group_after_the_initial_delay() {
    const ASSIGNMENT_DELAYED: i8 = 5;
    for asks_for_help in [false, true] {
        let mut world = World {
            asks_for_help,
            ..World::with_inline_work_max(0)
        };
        world.run(Op::Beat { member: 0 });
        assert!(world.jobs.is_empty());

        world.run(Op::Advance { ms: 1_000 });
        for _ in 0..2 {
            world.run(Op::Beat { member: 0 });
            assert_eq!(world.jobs.len(), 1);
            assert!(world.members[0].active.is_empty());
            assert!(world.members[0].statuses.contains(&ASSIGNMENT_DELAYED));
        }

        world.run(Op::FinishJobs);
        world.run(Op::Beat { member: 0 });
        assert_eq!(world.members[0].active.len(), 3);
        assert!(!world.members[0].statuses.contains(&ASSIGNMENT_DELAYED));
        assert!(world.jobs.is_empty());
    }
}

#[test]
fn a_large_group_is_assigned_although_members_join_and_leave_during_every_job() {
    let assignment_epoch = |world: &World| {
        let group = world.driver.shard.describe_streams_group(GROUP);
        group.assignment_epoch
    };
    let join = Op::Beat { member: 3 };
    let leave = Op::Leave {
        member: 3,
        is_for_good: true,
    };

    let mut world = World::with_inline_work_max(0);
    world.run(Op::Beat { member: 0 });
    for meanwhile in [&join, &leave, &join, &leave] {
        world.run(Op::Advance { ms: 1_000 });
        world.run(Op::Beat { member: 0 });
        world.run(meanwhile.clone());

        let before = assignment_epoch(&world);
        world.run(Op::FinishJobs);
        assert!(assignment_epoch(&world) > before);
    }
    world.settle();
}

#[test]
fn a_streams_job_is_discarded_after_a_reload_or_the_replacement_of_a_static_member() {
    let reload = vec![Op::Restart {
        loses_uncommitted: false,
    }];
    let replacement = vec![
        Op::Leave {
            member: 2,
            is_for_good: false,
        },
        Op::Beat { member: 2 },
    ];
    for meanwhile in [reload, replacement] {
        let mut world = World::with_inline_work_max(0);
        world.beat_for(3, &[2]);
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
fn a_restarted_process_of_a_large_group_has_its_tasks_in_a_new_epoch_before_the_job_ends() {
    let mut world = World {
        asks_for_help: true,
        ..World::with_inline_work_max(0)
    };
    world.beat_for(8, &[0, 1, 2, 3]);
    let dead = world.members[3].clone();
    assert!(!dead.active.is_empty());

    world.run(Op::Crash { member: 3 });
    world.run(Op::Beat { member: 3 });
    assert_eq!(world.members[3].active, dead.active);
    assert!(world.members[3].epoch > dead.epoch);
    assert_eq!(world.jobs.len(), 1);
    world.settle();
}

#[test]
fn a_task_runs_once_whatever_happens() {
    run_random_operations(12);
}

#[test]
#[ignore = "stress: many cases"]
fn stress_a_task_runs_once_whatever_happens() {
    run_random_operations(80);
}

fn run_random_operations(cases: u32) {
    let config = ProptestConfig {
        failure_persistence: None,
        ..ProptestConfig::with_cases(cases)
    };
    proptest!(config, |(ops in prop::collection::vec(op(), 1..120), asks_for_help in any::<bool>())| {
        // All assignments are computed by jobs, or none.
        for inline_work_max in [0, usize::MAX] {
            let mut world = World { asks_for_help, ..World::with_inline_work_max(inline_work_max) };
            for op in &ops {
                world.run(op.clone());
            }
            world.settle();
        }
    });
}
