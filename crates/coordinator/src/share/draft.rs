//! The draft of a change to a share group.

use std::borrow::Cow;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use klamm_protocol::{ErrorCode, Uuid};

use super::intervals::Intervals;
use super::partitions::StatePartitions;
use super::record;
use super::state::StoredShareGroup;
use crate::assignor::{Subscriber, Subscribers, simple};
use crate::cluster::ClusterView;
use crate::moment::Moment;
use crate::new_target::NewTarget;
use crate::record::CoordinatorRecord;

/// Why a request about a share group is refused.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub(crate) enum ShareRefusal {
    #[error("{0}")]
    Invalid(&'static str),
    #[error("there is no such share group")]
    NoSuchGroup,
    #[error("the group still has members")]
    NotEmpty,
    #[error("the group has reached its maximum size of {0} members")]
    Full(usize),
    #[error("member {0} is not in the group")]
    UnknownMember(Box<str>),
    #[error(
        "the member epoch is {known}, not {given}: the member must give up all its partitions and rejoin"
    )]
    FencedEpoch { known: i32, given: i32 },
}

impl ShareRefusal {
    pub(crate) fn code(&self) -> ErrorCode {
        match self {
            Self::Invalid(_) => ErrorCode::INVALID_REQUEST,
            Self::NoSuchGroup => ErrorCode::GROUP_ID_NOT_FOUND,
            Self::NotEmpty => ErrorCode::NON_EMPTY_GROUP,
            Self::Full(_) => ErrorCode::GROUP_MAX_SIZE_REACHED,
            Self::UnknownMember(_) => ErrorCode::UNKNOWN_MEMBER_ID,
            Self::FencedEpoch { .. } => ErrorCode::FENCED_MEMBER_EPOCH,
        }
    }
}

/// A group with the records that a decision has written so far. Each record is applied to the draft
/// at once, so later steps see it. The group itself changes only when the records are in the log.
pub(crate) struct Draft<'g> {
    pub(super) group_id: &'g str,
    pub(super) state: Cow<'g, StoredShareGroup>,
    pub(crate) records: Vec<CoordinatorRecord<'static>>,
}

impl<'g> Draft<'g> {
    pub(crate) fn of(group_id: &'g str, state: &'g StoredShareGroup) -> Self {
        Self {
            group_id,
            state: Cow::Borrowed(state),
            records: Vec::new(),
        }
    }

    /// A group that does not exist yet.
    pub(crate) fn new(group_id: &'g str) -> Self {
        Self {
            group_id,
            state: Cow::Owned(StoredShareGroup::default()),
            records: Vec::new(),
        }
    }

    pub(crate) fn into_state(self) -> StoredShareGroup {
        self.state.into_owned()
    }

    pub(super) fn write(&mut self, record: CoordinatorRecord<'static>) {
        self.state
            .to_mut()
            .apply(&record.key, record.value.as_ref());
        self.records.push(record);
    }

    /// Changes which partitions have a state, and writes the result if it is new.
    pub(super) fn change_partitions(&mut self, change: impl FnOnce(&mut StatePartitions)) {
        let before = self.partitions();
        let mut partitions = (*before).clone();
        change(&mut partitions);
        if self.state.partitions.is_none() || *before != partitions {
            self.write(record::partitions(self.group_id, &partitions));
        }
    }

    pub(super) fn partitions(&self) -> Arc<StatePartitions> {
        self.state.partitions.clone().unwrap_or_default()
    }

    /// Begins the next epoch if `is_asked_for`, or if the group's topics have changed.
    pub(super) fn advance_epoch(&mut self, cluster: &mut ClusterView, is_asked_for: bool) {
        let metadata_hash = cluster.hash_of(self.state.subscribed_topics());
        if is_asked_for || metadata_hash != self.state.metadata_hash {
            self.write(record::epoch(
                self.group_id,
                self.state.epoch + 1,
                metadata_hash,
            ));
        }
    }

    /// Computes and writes the target assignment of the present epoch.
    pub(super) fn assign(&mut self, cluster: &ClusterView, now: Moment) {
        for record in self.target_records(self.new_target(cluster), now) {
            self.write(record);
        }
    }

    /// Whether the present epoch has no assignment, and the assignment interval has passed.
    pub(crate) fn is_assignment_due(&self, intervals: &Intervals, now: Moment) -> bool {
        self.state.assignment_epoch < self.state.epoch
            && now.has_waited(self.state.assigned_ms, intervals.assignment_interval_ms)
    }

    /// Whether a heartbeat leaves the assignment to a job.
    pub(crate) fn is_assignment_large(&self, intervals: &Intervals) -> bool {
        self.state.entry_count() > intervals.inline_work_max
    }

    pub(crate) fn new_target(&self, cluster: &ClusterView) -> NewTarget {
        let subscribers = self.subscribers(cluster);
        let assigned = simple::assign(&subscribers, &self.partitions().assignable());
        NewTarget::new(self.state.epoch, &self.state.targets, subscribers, assigned)
    }

    /// Returns the records that store `target` for the members that are still in the group; none
    /// if it is outdated.
    pub(crate) fn target_records(
        &self,
        target: NewTarget,
        now: Moment,
    ) -> Vec<CoordinatorRecord<'static>> {
        if !target.applies_to(self.state.assignment_epoch, &self.state.targets) {
            return Vec::new();
        }

        let epoch = record::target_epoch(self.group_id, target.epoch, now.wall_ms);
        target
            .changed
            .into_iter()
            .filter(|(member_id, _)| self.state.members.contains_key(member_id))
            .map(|(member_id, partitions)| record::target(self.group_id, &member_id, &partitions))
            .chain([epoch])
            .collect()
    }

    fn subscribers(&self, cluster: &ClusterView) -> Subscribers {
        // Most members subscribe to the same, so most share one set.
        let mut known: BTreeMap<&BTreeSet<Arc<str>>, Arc<BTreeSet<Uuid>>> = BTreeMap::new();
        let members = self.state.members.iter().map(|(id, member)| {
            let names = &*member.subscription.topics;
            let topics = known.entry(names).or_insert_with(|| {
                let existing = names.iter().filter_map(|name| cluster.topic(name));
                Arc::new(existing.map(|topic| topic.id).collect())
            });
            Subscriber {
                id: Arc::clone(id),
                instance_id: None,
                topics: Arc::clone(topics),
                assigned: self.state.target(id),
            }
        });

        let members = members.collect();
        Subscribers {
            members,
            partition_counts: BTreeMap::new(),
            is_uniform: known.len() < 2,
        }
    }
}
