//! A member joins a large consumer group (KIP-848): the time until the group is stable again.
//!
//! Members that are behind heartbeat without a pause, and nodes assign without an interval. With the
//! usual five seconds between heartbeats, the figure would measure that timer on any broker.

use std::net::SocketAddr;
use std::time::{Duration, Instant};

use klamm_protocol::ErrorCode;
use klamm_protocol::messages::consumer_group_heartbeat_request::TopicPartitions;
use klamm_protocol::messages::{ConsumerGroupDescribeRequest, ConsumerGroupHeartbeatRequest};

use super::Goal::AtMost;
use super::{Figures, Metric, Scenario, Stage};
use crate::failure::{Failure, Result, accepted};
use crate::wire::{Connection, Coordinator, Topic, retrying};

/// The group's size with the member that joins. Each gets one partition, so a join moves one.
const MEMBERS: usize = 1_000;
const VERSION: i16 = 1;
const LEAVING_EPOCH: i32 = -1;
const SETTLE_TIME_MAX: Duration = Duration::from_secs(60);

pub(super) fn scenario() -> Scenario {
    Scenario {
        name: "rebalance".to_owned(),
        about: format!(
            "member number {MEMBERS} joins a group of group.protocol=consumer with {MEMBERS} partitions; \
             each member has a connection and heartbeats without a pause until the group is stable"
        ),
        floor: None,
        is_quick: false,
        metrics: vec![Metric::new("ms until stable").against_kafka(AtMost(0.2))],
        rounds_max: u32::MAX,
        run: Box::new(run),
    }
}

fn run(stage: &Stage<'_>) -> Result<Figures> {
    let node = stage.node()?;
    stage.with_topic(&node, MEMBERS as i32, &[], |topic| {
        let mut group = Group::form(node.address(), topic)?;
        group.rejoin_for(stage.warm_up().time)?;
        let mut times = group.rejoin_for(stage.counted().time)?;
        group.check_stable()?;
        group.members.iter_mut().try_for_each(Member::leave)?;
        times.sort();
        Ok(Figures::new([times[times.len() / 2].as_secs_f64() * 1e3]))
    })
}

/// A group that is named after its topic.
struct Group<'t> {
    members: Vec<Member<'t>>,
}

impl<'t> Group<'t> {
    fn form(address: SocketAddr, topic: &'t Topic) -> Result<Self> {
        Coordinator::Group.find(&mut Connection::open(address)?, &topic.name)?;
        let mut members = Vec::new();
        for number in 0..MEMBERS {
            let (connection, id) = (Connection::open(address)?, format!("member-{number:015}"));
            let mut member = Member {
                connection,
                topic,
                id,
                epoch: 0,
                owned: Vec::new(),
            };
            member.join()?;
            members.push(member);
        }
        settle(&mut members, 0)?;
        Ok(Self { members })
    }

    /// Has the first member leave and join again and again. Returns the time of each join.
    fn rejoin_for(&mut self, time: Duration) -> Result<Vec<Duration>> {
        let (begin, mut times) = (Instant::now(), Vec::new());
        while times.is_empty() || begin.elapsed() < time {
            let epoch = self.members[0].epoch;
            self.members[0].leave()?;
            settle(&mut self.members[1..], epoch + 1)?;
            let joined = Instant::now();
            self.members[0].join()?;
            settle(&mut self.members, epoch + 2)?;
            times.push(joined.elapsed());
        }
        Ok(times)
    }

    /// Fails unless the coordinator agrees with [`settle`].
    fn check_stable(&mut self) -> Result<()> {
        let Member {
            connection, topic, ..
        } = &mut self.members[0];
        let request = ConsumerGroupDescribeRequest {
            group_ids: vec![topic.name.as_str().into()],
            ..Default::default()
        };
        let group = connection
            .call(&request, VERSION)?
            .groups
            .pop()
            .unwrap_or_default();
        match (&*group.group_state, group.members.len()) {
            ("Stable", MEMBERS) => Ok(()),
            (state, count) => Err(Failure::Other(format!(
                "the group is {state} with {count} members"
            ))),
        }
    }
}

/// Heartbeats until all members have the same epoch, at least `epoch_min`, and their partitions.
fn settle(members: &mut [Member<'_>], epoch_min: i32) -> Result<()> {
    let begin = Instant::now();
    while begin.elapsed() < SETTLE_TIME_MAX {
        let epoch = members
            .iter()
            .map(|member| member.epoch)
            .fold(epoch_min, i32::max);
        let mut behind: Vec<_> = members
            .iter_mut()
            .filter(|member| member.epoch < epoch || member.owned.is_empty())
            .collect();
        if behind.is_empty() {
            return Ok(());
        }
        behind.iter_mut().try_for_each(|member| member.send())?;
        behind
            .iter_mut()
            .try_for_each(|member| accepted("ConsumerGroupHeartbeat", member.receive()?))?;
    }
    Err(Failure::Other(
        "the group does not become stable".to_owned(),
    ))
}

struct Member<'t> {
    connection: Connection,
    topic: &'t Topic,
    id: String,
    epoch: i32,
    owned: Vec<TopicPartitions>,
}

impl Member<'_> {
    fn join(&mut self) -> Result<()> {
        self.start_over(0)
    }

    fn leave(&mut self) -> Result<()> {
        self.start_over(LEAVING_EPOCH)
    }

    fn start_over(&mut self, epoch: i32) -> Result<()> {
        retrying("ConsumerGroupHeartbeat", || {
            (self.epoch, self.owned) = (epoch, Vec::new());
            self.send()?;
            Ok((self.receive()?, ()))
        })
    }

    fn send(&mut self) -> Result<()> {
        let (name, is_joining) = (self.topic.name.as_str(), self.epoch == 0);
        let request = ConsumerGroupHeartbeatRequest {
            group_id: name.into(),
            member_id: self.id.as_str().into(),
            member_epoch: self.epoch,
            rebalance_timeout_ms: if is_joining { 300_000 } else { -1 },
            subscribed_topic_names: is_joining.then(|| vec![name.into()]),
            topic_partitions: Some(self.owned.clone()),
            ..Default::default()
        };
        self.connection.ask(&request, VERSION)
    }

    fn receive(&mut self) -> Result<ErrorCode> {
        let answer = self
            .connection
            .answer::<ConsumerGroupHeartbeatRequest<'_>>(VERSION)?;
        self.epoch = answer.member_epoch;
        if let Some(assignment) = answer.assignment {
            let topics = assignment.topic_partitions.into_iter();
            self.owned = topics
                .map(|it| TopicPartitions {
                    topic_id: it.topic_id,
                    partitions: it.partitions,
                })
                .collect();
        }
        Ok(answer.error_code)
    }
}
