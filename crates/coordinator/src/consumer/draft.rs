//! The draft of a change to a consumer group.

use std::borrow::Cow;

use super::error::Refusal;
use super::state::StoredConsumerGroup;
use crate::cluster::ClusterView;
use crate::moment::Moment;
use crate::record::CoordinatorRecord;
use crate::settings::GroupSettings;

/// The inputs of a decision, besides the group.
pub(crate) struct GroupContext<'s> {
    pub(crate) now: Moment,
    pub(crate) settings: &'s GroupSettings,
    pub(crate) cluster: &'s mut ClusterView,
}

/// A group with the records that a decision has written so far. Each record is applied to the draft
/// at once, so later steps see it. The group itself changes only when the records are in the log.
pub(crate) struct Draft<'g> {
    pub(super) group_id: &'g str,
    pub(super) state: Cow<'g, StoredConsumerGroup>,
    pub(super) records: Vec<CoordinatorRecord<'static>>,
}

impl<'g> Draft<'g> {
    pub(crate) fn of(group_id: &'g str, state: &'g StoredConsumerGroup) -> Self {
        Self {
            group_id,
            state: Cow::Borrowed(state),
            records: Vec::new(),
        }
    }

    /// Returns the draft of a new group. `records` delete the group that had its id.
    pub(crate) fn new(group_id: &'g str, records: Vec<CoordinatorRecord<'static>>) -> Self {
        Self {
            group_id,
            state: Cow::Owned(StoredConsumerGroup::default()),
            records,
        }
    }

    pub(crate) fn into_state(self) -> StoredConsumerGroup {
        self.state.into_owned()
    }

    pub(super) fn write(&mut self, record: CoordinatorRecord<'static>) {
        self.state
            .to_mut()
            .apply(&record.key, record.value.as_ref());
        self.records.push(record);
    }

    pub(super) fn refuse_if_full(
        &self,
        surroundings: &GroupContext<'_>,
        member_id: &str,
        instance_id: Option<&str>,
    ) -> Result<(), Refusal> {
        let size_max = surroundings.settings.consumer.max_size;
        let is_known = self.state.members.contains_key(member_id)
            || instance_id.is_some_and(|id| self.state.static_members.contains_key(id));
        if is_known || self.state.members.len() < size_max {
            Ok(())
        } else {
            Err(Refusal::Full(size_max))
        }
    }
}

impl GroupContext<'_> {
    pub(crate) fn session_timeout_ms(&self, group_id: &str) -> i64 {
        let own = self.cluster.overrides(group_id).consumer_session_timeout_ms;
        self.settings
            .consumer
            .session_timeout_ms
            .with_override(own)
            .into()
    }

    pub(super) fn heartbeat_interval_ms(&self, group_id: &str) -> i64 {
        let own = self
            .cluster
            .overrides(group_id)
            .consumer_heartbeat_interval_ms;
        self.settings
            .consumer
            .heartbeat_interval_ms
            .with_override(own)
            .into()
    }

    pub(super) fn assignment_interval_ms(&self, group_id: &str) -> i64 {
        let own = self
            .cluster
            .overrides(group_id)
            .consumer_assignment_interval_ms;
        self.settings
            .consumer
            .assignment_interval_ms
            .with_override(own)
            .into()
    }
}
