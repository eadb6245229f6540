//! How members leave: permanently, temporarily, or because their session expired.
//!
//! A `Draft` is a view of the group that a decision changes. Its `write` collects a record and applies it to the
//! draft at once. The group itself changes only when the records are in the log.

use std::collections::BTreeSet;
use std::sync::Arc;

use klamm_protocol::messages::{ConsumerGroupHeartbeatRequest, ConsumerGroupHeartbeatResponse};

use super::conversion::Downgrade;
use super::draft::{Draft, GroupContext};
use super::error::Refusal;
use super::member::{AWAY_EPOCH, EpochedPartitions, Member};
use super::record;
use crate::record::CoordinatorRecord;

/// The outcome for a group after members have left it.
pub(crate) enum Departure {
    /// The same group.
    Records(Vec<CoordinatorRecord<'static>>),
    /// A classic group, since no member of the consumer protocol is left.
    Downgrade(Downgrade),
}

impl Draft<'_> {
    /// Handles a heartbeat with which a member leaves.
    pub(crate) fn leave(
        self,
        surroundings: &mut GroupContext<'_>,
        request: &ConsumerGroupHeartbeatRequest<'_>,
    ) -> Result<(Departure, ConsumerGroupHeartbeatResponse<'static>), Refusal> {
        let member = self.leaving_member(&request.member_id, request.instance_id.as_deref())?;
        let response = ConsumerGroupHeartbeatResponse {
            member_id: Some(request.member_id.to_string().into()),
            member_epoch: request.member_epoch,
            ..ConsumerGroupHeartbeatResponse::default()
        };

        let departure = if request.member_epoch == AWAY_EPOCH {
            Departure::Records(self.let_go_for_a_while(&member))
        } else {
            self.remove_members(surroundings, &[Arc::clone(&member.id)].into())
        };
        Ok((departure, response))
    }

    /// The member that wants to leave, or that an administrator names by its instance id alone.
    pub(super) fn leaving_member(
        &self,
        member_id: &str,
        instance_id: Option<&str>,
    ) -> Result<Arc<Member>, Refusal> {
        let Some(instance_id) = instance_id else {
            let member = self.state.members.get(member_id);
            return member
                .cloned()
                .ok_or_else(|| Refusal::UnknownMember(member_id.into()));
        };

        match self.state.static_member(instance_id) {
            None => Err(Refusal::UnknownInstance(instance_id.into())),
            Some(holder) if *holder.id != *member_id => {
                Err(Refusal::FencedInstance(Arc::clone(&holder.id)))
            }
            Some(holder) => Ok(Arc::clone(holder)),
        }
    }

    /// A static member keeps its assignment until its session ends. The partitions get epoch 0, so
    /// its successor counts as having owned them all along.
    fn let_go_for_a_while(mut self, member: &Member) -> Vec<CoordinatorRecord<'static>> {
        let mut away = Member {
            epoch: AWAY_EPOCH,
            revoking: EpochedPartitions::new(),
            ..member.clone()
        };
        for partitions in away.assigned.values_mut() {
            for epoch in partitions.values_mut() {
                *epoch = 0;
            }
        }
        self.write(record::current(self.group_id, &away));
        self.records
    }

    /// Removes members. The group becomes a classic one if all remaining members use the classic
    /// protocol.
    pub(crate) fn remove_members(
        mut self,
        surroundings: &mut GroupContext<'_>,
        members: &BTreeSet<Arc<str>>,
    ) -> Departure {
        if members.is_empty() {
            return Departure::Records(self.records);
        }

        let had_consumer_protocol =
            self.state.subscriptions.classic_members() < self.state.members.len();
        for member_id in members {
            let regex = self
                .state
                .members
                .get(member_id)
                .map(|member| Arc::clone(&member.subscription.regex));
            self.remove_member(member_id);
            // A regular expression's record is deleted with its last subscriber. An empty one stands for none.
            let regex = regex.filter(|regex| !regex.is_empty());
            if let Some(regex) =
                regex.filter(|regex| self.state.subscriptions.regex_count(regex) == 0)
            {
                self.write(record::regex_tombstone(self.group_id, &regex));
            }
        }

        if had_consumer_protocol && self.may_downgrade(surroundings) {
            return Departure::Downgrade(self.downgrade(surroundings, /* is_outdated */ true));
        }

        // The new epoch makes a later heartbeat assign the freed partitions. Its record has a hash of the
        // subscribed topics, by which changes to them are noticed.
        let metadata_hash = surroundings
            .cluster
            .hash_of(self.state.subscriptions.topics());
        let epoch = self.state.epoch + 1;
        self.write(record::epoch(self.group_id, epoch, metadata_hash));
        if self.state.members.is_empty() {
            // With no time of assignment, the next member to join need not wait for the assignment interval.
            let never_ms = 0;
            self.write(record::target_epoch(self.group_id, epoch, never_ms));
        }
        Departure::Records(self.records)
    }
}
