//! The state of a streams member: heartbeats out, answers in, news for the owner. No I/O. The owner is the stream
//! thread that runs the member's tasks.
//!
//! Invariants:
//! - A task is reported as owned from the answer that assigns it until the owner has given it up, so
//!   the coordinator never hands out a task that may still be running here.
//! - A fenced member has no epoch until its owner rejoins, so work from before cannot be committed.
//! - A fenced member joins again only after a coordinator has answered its leaving. Joining with a known
//!   member id writes nothing, so a deposed coordinator would grant it, with an epoch that the true one still
//!   accepts in commits. Leaving is a write, which only the true one completes, and it ends that epoch.

use std::collections::{BTreeMap, BTreeSet};

use klamm_protocol::messages::{
    StreamsGroupHeartbeatRequest, StreamsGroupHeartbeatResponse,
    streams_group_heartbeat_request as request, streams_group_heartbeat_response as response,
};

use super::{StreamsEndpoint, StreamsProfile, StreamsTask, StreamsTasks};
use crate::{AdminError, TopicPartition};

const JOIN_EPOCH: i32 = 0;
const LEAVE_EPOCH: i32 = -1;
const STATIC_LEAVE_EPOCH: i32 = -2;
/// Brokers that know only version 0 of the heartbeat refuse task offsets.
const TASK_OFFSETS_SINCE: i16 = 1;
/// A rebalance takes several heartbeats, so they come quickly after a change and slow down from here.
const PAUSE_MS_MIN: u64 = 20;
/// The longest pause while the assignment is held up.
const WAITING_PAUSE_MS_MAX: u64 = 250;

/// A change that the owner of a member has to act on.
#[derive(Debug, Clone)]
pub enum StreamsNews {
    /// The member is to have these tasks. Commit and close the others, then acknowledge.
    Assigned(StreamsTasks),
    /// Other members may run this one's tasks already. Discard uncommitted work, then rejoin.
    Fenced,
    /// The conditions that hold now, with the coordinator's words for them.
    Status(Vec<(StreamsStatus, String)>),
    /// All members that serve queries.
    Endpoints(Vec<StreamsEndpoint>),
    /// The coordinator refuses the member permanently.
    Refused(AdminError),
}

/// A condition of a streams group.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum StreamsStatus {
    /// An input topic does not exist.
    MissingSourceTopics,
    /// Topics do not have the partition counts that the topology needs.
    IncorrectlyPartitionedTopics,
    /// Internal topics are being created.
    MissingInternalTopics,
    /// A member has asked all members to stop.
    ShutdownApplication,
    /// The assignment waits for more members.
    AssignmentDelayed,
    /// Another status code, which does not hold up the assignment.
    Other(i8),
}

impl StreamsStatus {
    fn from_code(code: i8) -> Self {
        match code {
            1 => Self::MissingSourceTopics,
            2 => Self::IncorrectlyPartitionedTopics,
            3 => Self::MissingInternalTopics,
            4 => Self::ShutdownApplication,
            5 => Self::AssignmentDelayed,
            code => Self::Other(code),
        }
    }

    /// Returns whether the group assigns no tasks while this holds.
    pub fn holds_up_assignment(self) -> bool {
        !matches!(self, Self::Other(_))
    }
}

#[derive(Default)]
pub(super) struct Membership {
    epoch: i32,
    endpoint_epoch: i32,
    assigned: Option<StreamsTasks>,
    owned: StreamsTasks,
    status: Vec<(StreamsStatus, String)>,
    /// At most one piece of each kind, the latest.
    news: Vec<StreamsNews>,
    pause_ms: u64,
    pub(super) is_fenced: bool,
    /// Set from a fence until a coordinator has answered the heartbeat with which the member leaves.
    pub(super) must_leave: bool,
    pub(super) polled_at_ms: i64,
    pub(super) task_offsets: BTreeMap<StreamsTask, i64>,
    /// `None` unless the owner reports them.
    pub(super) task_end_offsets: Option<BTreeMap<StreamsTask, i64>>,
    /// Tags that the owner has added to those of its profile.
    pub(super) added_tags: BTreeMap<String, String>,
    /// Whether every heartbeat names the tags, and not only the one that joins.
    pub(super) announces_tags: bool,
    /// Set when the owner leaves; true if the whole application is to stop.
    pub(super) leaving: Option<bool>,
}

impl Membership {
    pub(super) fn new(task_offsets: BTreeMap<StreamsTask, i64>, now_ms: i64) -> Self {
        Self {
            task_offsets,
            polled_at_ms: now_ms,
            ..Self::default()
        }
    }

    pub(super) fn poll(&mut self, now_ms: i64) -> Option<StreamsNews> {
        self.polled_at_ms = now_ms;
        if self.news.is_empty() {
            return None;
        }
        Some(self.news.remove(0))
    }

    pub(super) fn tell(&mut self, news: StreamsNews) {
        self.news
            .retain(|earlier| std::mem::discriminant(earlier) != std::mem::discriminant(&news));
        self.news.push(news);
        self.pause_ms = 0;
    }

    pub(super) fn commit_epoch(&self) -> Option<i32> {
        (self.epoch > JOIN_EPOCH).then_some(self.epoch)
    }

    pub(super) fn assign(&mut self, tasks: StreamsTasks) {
        if self.assigned.as_ref() != Some(&tasks) {
            self.owned = self.owned.union(&tasks);
            self.assigned = Some(tasks.clone());
            self.tell(StreamsNews::Assigned(tasks));
        }
    }

    pub(super) fn acknowledge(&mut self, kept: &StreamsTasks) {
        if let Some(assigned) = &self.assigned {
            self.owned = kept.union(assigned);
        }
    }

    pub(super) fn fence(&mut self) {
        self.epoch = JOIN_EPOCH;
        self.assigned = None;
        self.owned = StreamsTasks::default();
        self.is_fenced = true;
        self.must_leave = true;
        self.news
            .retain(|news| !matches!(news, StreamsNews::Assigned(_)));
        self.tell(StreamsNews::Fenced);
    }

    pub(super) fn rejoin(&mut self) {
        self.is_fenced = false;
    }

    /// Returns the next heartbeat. A fenced member sends only the one with which it leaves.
    pub(super) fn request<'p>(
        &self,
        profile: &'p StreamsProfile,
        version: i16,
    ) -> StreamsGroupHeartbeatRequest<'p> {
        let mut request = StreamsGroupHeartbeatRequest {
            group_id: profile.group_id.as_str().into(),
            member_id: profile.member_id.as_str().into(),
            member_epoch: self.epoch,
            instance_id: profile.instance_id.as_ref().map(Into::into),
            // No group has the epoch −1, so the coordinator sends all endpoints to a member that joins.
            endpoint_information_epoch: if self.epoch == JOIN_EPOCH {
                -1
            } else {
                self.endpoint_epoch
            },
            shutdown_application: self.leaving == Some(true),
            ..StreamsGroupHeartbeatRequest::default()
        };

        if self.leaving.is_some() || self.must_leave {
            request.member_epoch = if profile.instance_id.is_some() {
                STATIC_LEAVE_EPOCH
            } else {
                LEAVE_EPOCH
            };
            return request;
        }

        if self.epoch == JOIN_EPOCH {
            // This adds the topology, the rebalance timeout, the process id and the endpoint.
            profile.introduce(&mut request);
        }
        request.active_tasks = Some(task_ids(&self.owned.active));
        request.standby_tasks = Some(task_ids(&self.owned.standby));
        request.warmup_tasks = Some(task_ids(&self.owned.warmup));

        if self.epoch == JOIN_EPOCH || self.announces_tags {
            let tag = |(key, value): (&String, &String)| request::KeyValue {
                key: key.clone().into(),
                value: value.clone().into(),
            };
            request.client_tags = Some(
                profile
                    .tags
                    .iter()
                    .chain(&self.added_tags)
                    .map(tag)
                    .collect(),
            );
        }

        if version >= TASK_OFFSETS_SINCE {
            request.task_offsets = Some(task_offsets(&self.task_offsets));
            request.task_end_offsets = self.task_end_offsets.as_ref().map(task_offsets);
        }
        request
    }

    /// Takes an answer without an error. Returns the pause before the next heartbeat in milliseconds.
    pub(super) fn heard(&mut self, answer: &StreamsGroupHeartbeatResponse<'_>) -> u64 {
        if self.must_leave {
            // The owner has resigned while the heartbeat was under way. The one that leaves follows at once.
            return 0;
        }
        self.epoch = answer.member_epoch;
        self.endpoint_epoch = answer.endpoint_information_epoch;

        let status = answer.status.iter().flatten();
        let status: Vec<_> = status
            .map(|condition| {
                (
                    StreamsStatus::from_code(condition.status_code),
                    condition.status_detail.to_string(),
                )
            })
            .collect();
        if status != self.status {
            self.status.clone_from(&status);
            self.tell(StreamsNews::Status(status));
        }

        // The three lists come together, and are null while the assignment is unchanged.
        if answer.active_tasks.is_some() {
            let lists = [
                &answer.active_tasks,
                &answer.standby_tasks,
                &answer.warmup_tasks,
            ];
            let lists = lists.map(|list| list.as_deref().unwrap_or_default());
            self.assign(StreamsTasks::read(lists, |ids| {
                (&ids.subtopology_id, &ids.partitions)
            }));
        }

        // The pause grows by half with each answer, and `tell` resets it. It is computed before the endpoints are told,
        // so that those do not speed up the heartbeats.
        let mut pause_ms = (self.pause_ms * 3 / 2).max(PAUSE_MS_MIN);
        if self
            .status
            .iter()
            .any(|(status, _)| status.holds_up_assignment())
        {
            pause_ms = pause_ms.min(WAITING_PAUSE_MS_MAX);
        }
        if let Some(endpoints) = &answer.partitions_by_user_endpoint {
            self.tell(StreamsNews::Endpoints(
                endpoints.iter().map(endpoint).collect(),
            ));
        }
        self.pause_ms = pause_ms.min(answer.heartbeat_interval_ms.max(1) as u64);
        self.pause_ms
    }
}

fn task_offsets(offsets: &BTreeMap<StreamsTask, i64>) -> Vec<request::TaskOffset<'static>> {
    let offset = |((id, partition), offset): (&StreamsTask, &i64)| request::TaskOffset {
        subtopology_id: id.clone().into(),
        partition: *partition,
        offset: *offset,
    };
    offsets.iter().map(offset).collect()
}

fn task_ids(tasks: &BTreeSet<StreamsTask>) -> Vec<request::TaskIds<'static>> {
    let tasks: Vec<_> = tasks.iter().collect();
    let ids = |tasks: &[&StreamsTask]| request::TaskIds {
        subtopology_id: tasks[0].0.clone().into(),
        partitions: tasks.iter().map(|(_, partition)| *partition).collect(),
    };
    tasks
        .chunk_by(|left, right| left.0 == right.0)
        .map(ids)
        .collect()
}

fn endpoint(member: &response::EndpointToPartitions<'_>) -> StreamsEndpoint {
    let [active, standby] = [&member.active_partitions, &member.standby_partitions].map(|topics| {
        let topics = topics.iter();
        topics
            .flat_map(|topic| {
                topic
                    .partitions
                    .iter()
                    .map(|index| TopicPartition::new(&topic.topic, *index))
            })
            .collect()
    });

    let address = (
        member.user_endpoint.host.to_string(),
        member.user_endpoint.port,
    );
    StreamsEndpoint {
        address,
        active,
        standby,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn assign(membership: &mut Membership, partitions: &[i32]) {
        let ids = response::TaskIds {
            subtopology_id: "0".into(),
            partitions: partitions.to_vec(),
        };
        let active_tasks = Some(vec![ids]);
        membership.heard(&StreamsGroupHeartbeatResponse {
            member_epoch: 3,
            active_tasks,
            ..Default::default()
        });
    }

    fn reported(membership: &Membership) -> Vec<i32> {
        let profile = StreamsProfile::default();
        let tasks = membership
            .request(&profile, 1)
            .active_tasks
            .into_iter()
            .flatten();
        tasks.flat_map(|ids| ids.partitions).collect()
    }

    #[test]
    fn a_revoked_task_is_reported_until_the_owner_has_given_it_up() {
        let mut membership = Membership::default();
        assign(&mut membership, &[0, 1]);
        let Some(StreamsNews::Assigned(first)) = membership.poll(0) else {
            panic!("no tasks")
        };
        assign(&mut membership, &[0]);
        membership.acknowledge(&first);
        assert_eq!(reported(&membership), [0, 1]);
        let Some(StreamsNews::Assigned(second)) = membership.poll(0) else {
            panic!("no tasks")
        };
        membership.acknowledge(&second);
        assert_eq!(reported(&membership), [0]);
    }

    #[test]
    fn a_fenced_member_cannot_commit_and_rejoins_without_tasks() {
        let mut membership = Membership::default();
        assign(&mut membership, &[0]);
        assert_eq!(membership.commit_epoch(), Some(3));
        membership.fence();
        assert_eq!(membership.commit_epoch(), None);
        assert!(matches!(membership.poll(0), Some(StreamsNews::Fenced)));
        membership.rejoin();
        assert_eq!(
            membership
                .request(&StreamsProfile::default(), 1)
                .member_epoch,
            LEAVE_EPOCH
        );
        membership.must_leave = false;
        assert!(reported(&membership).is_empty());
        assert!(
            membership
                .request(&StreamsProfile::default(), 1)
                .topology
                .is_some()
        );
    }
}
