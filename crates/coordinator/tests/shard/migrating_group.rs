//! A group whose clients use both protocols as Java's consumer does, with a cooperative assignor.
//!
//! After every step it checks that no two clients own a partition, whatever the group's type. It
//! counts what the clients read and report, not what the coordinator believes.

use std::collections::{BTreeMap, BTreeSet};

use klamm_coordinator::{
    Answer, BoundedSetting, ConsumerGroupSettings, GroupSettings, MigrationPolicy, Response, Step,
};
use klamm_protocol::messages::consumer_group_heartbeat_request::TopicPartitions;
use klamm_protocol::messages::join_group_request::JoinGroupRequestProtocol;
use klamm_protocol::messages::leave_group_request::MemberIdentity;
use klamm_protocol::messages::sync_group_request::SyncGroupRequestAssignment;
use klamm_protocol::messages::{
    ConsumerGroupHeartbeatRequest, ConsumerProtocolAssignment, ConsumerProtocolSubscription,
    HeartbeatRequest, JoinGroupRequest, JoinGroupResponse, LeaveGroupRequest, SyncGroupRequest,
    consumer_protocol_assignment, consumer_protocol_subscription,
};
use klamm_protocol::{Decode, Encode, ErrorCode, Reader, Writer};

use crate::shard::driver::{Driver, Event};

pub(crate) const GROUP: &str = "g";
pub(crate) const TOPIC: &str = "t";
pub(crate) const CLIENTS: usize = 5;
/// The client that has an instance id.
pub(crate) const STATIC: usize = 2;
/// Clients start with the classic protocol, except this one and those after it.
pub(crate) const CONSUMER: usize = 3;
const SESSION_MS: i32 = 10_000;
const REBALANCE_MS: i32 = 60_000;
/// The version of subscriptions and assignments.
const LAYOUT: i16 = 3;

#[derive(Debug, Clone, Default, PartialEq)]
enum NextRequest {
    #[default]
    Join,
    /// A leader has an assignment for each member.
    Sync(BTreeMap<String, BTreeSet<i32>>),
    Heartbeat,
}

#[derive(Debug, Clone, Default)]
pub(crate) struct Client {
    pub(crate) is_classic: bool,
    pub(crate) id: String,
    pub(crate) epoch: i32,
    pub(crate) owned: BTreeSet<i32>,
    /// An assignor that it prefers to the one that all clients offer.
    pub(crate) preferred_assignor: Option<&'static str>,
    protocol: Option<String>,
    next: NextRequest,
    waits_for: Option<u64>,
}

pub(crate) struct MigratingGroup {
    pub(crate) driver: Driver,
    pub(crate) clients: Vec<Client>,
    pub(crate) partitions: i32,
    /// Makes a leader give every partition to every member, so the check of the owners is off.
    pub(crate) has_faulty_assignor: bool,
    settings: GroupSettings,
    next_id: u128,
}

impl MigratingGroup {
    pub(crate) fn new(migration_policy: MigrationPolicy) -> Self {
        let setting = |default| BoundedSetting {
            default,
            min: 0,
            max: i32::MAX,
        };
        let settings = GroupSettings {
            group_initial_rebalance_delay_ms: 0,
            consumer: ConsumerGroupSettings {
                session_timeout_ms: setting(SESSION_MS),
                assignment_interval_ms: setting(0),
                migration_policy,
                ..ConsumerGroupSettings::default()
            },
            ..GroupSettings::default()
        };
        let client = |index| Client {
            is_classic: index < CONSUMER,
            ..Client::default()
        };
        let mut group = Self {
            driver: Driver::new(settings.clone()),
            clients: (0..CLIENTS).map(client).collect(),
            partitions: 6,
            has_faulty_assignor: false,
            settings,
            next_id: 0,
        };
        group.driver.ensure_topic(TOPIC, group.partitions);
        group
    }

    /// Lets each of these clients send its next request, unless it waits for a response.
    pub(crate) fn step(&mut self, clients: &[usize]) {
        for &index in clients {
            if self.clients[index].waits_for.is_some() {
                continue;
            }

            let step = match self.clients[index].next.clone() {
                _ if !self.clients[index].is_classic => self.beat(index, self.clients[index].epoch),
                NextRequest::Join => self.join(index),
                NextRequest::Sync(assignments) => self.sync(index, assignments),
                NextRequest::Heartbeat => self.heartbeat(index),
            };
            self.clients[index].waits_for = Some(self.driver.last_request());
            self.carry_out(step);
        }
    }

    /// Runs these clients for longer than a session, so members without a client are removed.
    pub(crate) fn settle(&mut self, clients: &[usize]) {
        self.driver.next_append_error = None;
        self.release_commits();
        for _ in 0..16 {
            self.step(clients);
            self.step(clients);
            let mut events = Vec::new();
            self.driver.advance(1_000, &mut events);
            self.take_in(events);
        }
    }

    /// Stops a client. A static one keeps its place in the group.
    pub(crate) fn stop(&mut self, index: usize) {
        let step = match self.clients[index].is_classic {
            false => self.beat(index, if index == STATIC { -2 } else { -1 }),
            true if index == STATIC => Step::default(),
            true => self.leave(index),
        };
        self.forget(index);
        self.carry_out(step);
    }

    /// Restarts a client with the other protocol.
    pub(crate) fn switch_protocol(&mut self, index: usize) {
        self.stop(index);
        self.clients[index].is_classic ^= true;
    }

    pub(crate) fn release_commits(&mut self) {
        let mut events = Vec::new();
        self.driver.holds_commits = false;
        self.driver.commit(&mut events);
        self.take_in(events);
    }

    pub(crate) fn fail_over(&mut self) {
        let answers = self.driver.shard.unload(self.driver.now());
        self.driver.committed = self.driver.log.len();
        self.driver.shard = self.driver.replayed(self.settings.clone());
        self.take_in(answers.into_iter().map(Event::Answered).collect());
    }

    pub(crate) fn is_classic(&self) -> bool {
        self.driver.shard.describe_group(GROUP, 6).error_code == ErrorCode::NONE
    }

    /// The state of the classic group.
    pub(crate) fn state(&self) -> String {
        self.driver
            .shard
            .describe_group(GROUP, 6)
            .group_state
            .into_owned()
    }

    pub(crate) fn assert_all_are_read(&self) {
        let mut read: Vec<i32> = self
            .clients
            .iter()
            .flat_map(|client| client.owned.clone())
            .collect();
        read.sort_unstable();
        assert_eq!(
            read,
            Vec::from_iter(0..self.partitions),
            "{:#?}",
            self.clients
        );
    }

    fn forget(&mut self, index: usize) {
        let Client {
            is_classic,
            preferred_assignor,
            ..
        } = self.clients[index];
        self.clients[index] = Client {
            is_classic,
            preferred_assignor,
            ..Client::default()
        };
    }

    fn beat(&mut self, index: usize, member_epoch: i32) -> Step<'static> {
        let client = &mut self.clients[index];
        if client.id.is_empty() {
            self.next_id += 1;
            client.id = format!("m{}", self.next_id);
        }

        let owned = (!client.owned.is_empty()).then(|| TopicPartitions {
            topic_id: self.driver.topic_id(TOPIC),
            partitions: client.owned.iter().copied().collect(),
        });
        let request = ConsumerGroupHeartbeatRequest {
            group_id: GROUP.into(),
            member_id: client.id.clone().into(),
            member_epoch,
            instance_id: (index == STATIC).then(|| "i".into()),
            rebalance_timeout_ms: REBALANCE_MS,
            subscribed_topic_names: Some(vec![TOPIC.into()]),
            topic_partitions: Some(owned.into_iter().collect()),
            ..ConsumerGroupHeartbeatRequest::default()
        };
        let context = self.driver.context(1, "consumer");
        self.driver
            .shard
            .consumer_group_heartbeat(&context, &request, &|_| true, 0)
    }

    fn join(&mut self, index: usize) -> Step<'static> {
        let client = &self.clients[index];
        let owned =
            (!client.owned.is_empty()).then(|| consumer_protocol_subscription::TopicPartition {
                topic: TOPIC.into(),
                partitions: client.owned.iter().copied().collect(),
            });
        let subscription = encoded(&ConsumerProtocolSubscription {
            topics: vec![TOPIC.into()],
            owned_partitions: owned.into_iter().collect(),
            ..ConsumerProtocolSubscription::default()
        });
        let offered = client.preferred_assignor.into_iter().chain(["cooperative"]);
        let protocols = offered.map(|name| JoinGroupRequestProtocol {
            name: name.into(),
            metadata: subscription.clone().into(),
        });
        let request = JoinGroupRequest {
            group_id: GROUP.into(),
            session_timeout_ms: SESSION_MS,
            rebalance_timeout_ms: REBALANCE_MS,
            member_id: client.id.clone().into(),
            group_instance_id: (index == STATIC).then(|| "i".into()),
            protocol_type: "consumer".into(),
            protocols: protocols.collect(),
            ..JoinGroupRequest::default()
        };

        // In version 3, a dynamic member joins with one request.
        let context = self
            .driver
            .context(if index == STATIC { 9 } else { 3 }, "classic");
        self.next_id += 1;
        self.driver
            .shard
            .join_group(&context, &request, self.next_id)
    }

    fn sync(
        &mut self,
        index: usize,
        assignments: BTreeMap<String, BTreeSet<i32>>,
    ) -> Step<'static> {
        let assignments = assignments.into_iter().map(|(member_id, partitions)| {
            let topic = consumer_protocol_assignment::TopicPartition {
                topic: TOPIC.into(),
                partitions: partitions.into_iter().collect(),
            };
            let assignment = ConsumerProtocolAssignment {
                assigned_partitions: vec![topic],
                user_data: None,
            };
            SyncGroupRequestAssignment {
                member_id: member_id.into(),
                assignment: encoded(&assignment).into(),
            }
        });
        let client = &self.clients[index];
        let request = SyncGroupRequest {
            group_id: GROUP.into(),
            generation_id: client.epoch,
            member_id: client.id.clone().into(),
            group_instance_id: None,
            protocol_type: Some("consumer".into()),
            protocol_name: client.protocol.clone().map(Into::into),
            assignments: assignments.collect(),
        };
        let context = self.driver.context(5, "classic");
        self.driver.shard.sync_group(&context, &request)
    }

    fn heartbeat(&mut self, index: usize) -> Step<'static> {
        let request = HeartbeatRequest {
            group_id: GROUP.into(),
            generation_id: self.clients[index].epoch,
            member_id: self.clients[index].id.clone().into(),
            group_instance_id: None,
        };
        let context = self.driver.context(4, "classic");
        self.driver.shard.heartbeat(&context, &request)
    }

    fn leave(&mut self, index: usize) -> Step<'static> {
        let member = MemberIdentity {
            member_id: self.clients[index].id.clone().into(),
            ..MemberIdentity::default()
        };
        let request = LeaveGroupRequest {
            group_id: GROUP.into(),
            members: vec![member],
            ..LeaveGroupRequest::default()
        };
        let context = self.driver.context(5, "classic");
        self.driver.shard.leave_group(&context, &request)
    }

    fn carry_out(&mut self, step: Step<'_>) {
        let mut events = Vec::new();
        self.driver.drive(step, &mut events);
        if let Some(job) = self.driver.take_assignment_job() {
            self.driver.finish_job(job, &mut events);
        }
        self.driver.run_timers(&mut events);
        self.take_in(events);
    }

    fn take_in(&mut self, events: Vec<Event>) {
        self.driver.shard.check_invariants();
        for event in events {
            let Event::Answered(Answer { request, response }) = event else {
                continue;
            };
            let is_waiting = |client: &Client| client.waits_for == Some(request.0);
            if let Some(index) = self.clients.iter().position(is_waiting) {
                self.clients[index].waits_for = None;
                self.take_response(index, response);
            }
        }

        let mut read = BTreeSet::new();
        for partition in self.clients.iter().flat_map(|client| &client.owned) {
            let is_only_owner = read.insert(partition) || self.has_faulty_assignor;
            assert!(
                is_only_owner,
                "{partition} has two owners: {:#?}",
                self.clients
            );
        }
    }

    fn take_response(&mut self, index: usize, response: Response) {
        match response {
            Response::JoinGroup(joined) if joined.error_code == ErrorCode::NONE => {
                let assignments = self.assign(&joined);
                let client = &mut self.clients[index];
                client.id = joined.member_id.into_owned();
                client.epoch = joined.generation_id;
                client.protocol = joined.protocol_name.map(Into::into);
                client.next = NextRequest::Sync(assignments);
            }
            Response::SyncGroup(synced) if synced.error_code == ErrorCode::NONE => {
                let assignment: Option<ConsumerProtocolAssignment<'_>> =
                    decoded(&synced.assignment);
                let topics = assignment
                    .into_iter()
                    .flat_map(|assignment| assignment.assigned_partitions);
                let assigned: BTreeSet<i32> = topics.flat_map(|topic| topic.partitions).collect();

                // A member that has revoked partitions starts the rebalance that hands them on.
                let client = &mut self.clients[index];
                client.next = if client.owned.is_subset(&assigned) {
                    NextRequest::Heartbeat
                } else {
                    NextRequest::Join
                };
                client.owned = assigned;
            }
            Response::ConsumerGroupHeartbeat(beat) if beat.error_code == ErrorCode::NONE => {
                let client = &mut self.clients[index];
                client.epoch = beat.member_epoch;
                assert!(client.epoch > 0, "epoch 0 is for joining members");
                if let Some(assignment) = beat.assignment {
                    let topics = assignment.topic_partitions.into_iter();
                    client.owned = topics.flat_map(|topic| topic.partitions).collect();
                }
            }
            Response::JoinGroup(response) => self.take_error(index, response.error_code),
            Response::SyncGroup(response) => self.take_error(index, response.error_code),
            Response::Heartbeat(response) => self.take_error(index, response.error_code),
            Response::ConsumerGroupHeartbeat(response) => {
                self.take_error(index, response.error_code)
            }
            other => panic!("{other:?}"),
        }
    }

    fn take_error(&mut self, index: usize, error: ErrorCode) {
        let client = &mut self.clients[index];
        match error {
            ErrorCode::NONE => {}
            ErrorCode::REBALANCE_IN_PROGRESS
            | ErrorCode::NOT_COORDINATOR
            | ErrorCode::COORDINATOR_NOT_AVAILABLE
            | ErrorCode::UNRELEASED_INSTANCE_ID => client.next = NextRequest::Join,
            ErrorCode::ILLEGAL_GENERATION | ErrorCode::FENCED_MEMBER_EPOCH => {
                client.owned.clear();
                client.epoch = 0;
                client.next = NextRequest::Join;
            }
            ErrorCode::UNKNOWN_MEMBER_ID | ErrorCode::FENCED_INSTANCE_ID => self.forget(index),
            fatal => panic!("client {index} fails with {fatal}: {:#?}", self.clients),
        }
    }

    /// Deals the partitions out in turn. One that another member reports as owned is left out.
    fn assign(&self, joined: &JoinGroupResponse<'_>) -> BTreeMap<String, BTreeSet<i32>> {
        let mut assignments: BTreeMap<String, BTreeSet<i32>> = BTreeMap::new();
        let members = joined.members.iter().filter(|_| !joined.skip_assignment);
        for (partition, member) in (0..self.partitions).zip(members.clone().cycle()) {
            let mut others = members
                .clone()
                .filter(|other| other.member_id != member.member_id);
            if !others.any(|other| reports(&other.metadata, partition)) {
                assignments
                    .entry(member.member_id.to_string())
                    .or_default()
                    .insert(partition);
            }
        }

        for member in members.filter(|_| self.has_faulty_assignor) {
            assignments.insert(member.member_id.to_string(), (0..self.partitions).collect());
        }
        assignments
    }
}

fn reports(subscription: &[u8], partition: i32) -> bool {
    let subscription: ConsumerProtocolSubscription<'_> =
        decoded(subscription).expect("a subscription");
    let mut topics = subscription.owned_partitions.iter();
    topics.any(|topic| topic.partitions.contains(&partition))
}

fn encoded(message: &impl Encode) -> Vec<u8> {
    let mut writer = Writer::new();
    writer.i16(LAYOUT);
    message
        .encode(&mut writer, LAYOUT)
        .expect("it can be written");
    writer.into_bytes()
}

/// `None` for a member that its leader has left out.
fn decoded<'m, M: Decode<'m>>(message: &'m [u8]) -> Option<M> {
    let (_, fields) = message.split_first_chunk::<2>()?;
    Some(M::decode(&mut Reader::new(fields), LAYOUT).expect("it can be read"))
}
