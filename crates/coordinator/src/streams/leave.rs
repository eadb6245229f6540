//! How members leave: permanently, temporarily, or because their session expired.

use std::sync::Arc;

use klamm_protocol::messages::StreamsGroupHeartbeatRequest;
use klamm_protocol::messages::StreamsGroupMetadataValue;

use super::draft::Draft;
use super::error::Refusal;
use super::member::{AWAY_EPOCH, HeldTasks, Member};
use super::record;
use crate::record::CoordinatorRecord;

impl Draft<'_> {
    /// Handles a heartbeat with which a member leaves.
    pub(crate) fn leave(
        self,
        request: &StreamsGroupHeartbeatRequest<'_>,
    ) -> Result<Vec<CoordinatorRecord<'static>>, Refusal> {
        let member = self.leaving_member(&request.member_id, request.instance_id.as_deref())?;
        let is_back_soon = request.member_epoch == AWAY_EPOCH;
        Ok(if is_back_soon {
            self.let_go_for_a_while(&member)
        } else {
            self.remove_member(&member.id)
        })
    }

    fn leaving_member(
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

    /// A static member keeps its tasks until its session ends. The tasks get epoch 0, so its
    /// successor counts as having run them all along.
    fn let_go_for_a_while(mut self, member: &Member) -> Vec<CoordinatorRecord<'static>> {
        let mut away = Member {
            epoch: AWAY_EPOCH,
            revoking: HeldTasks::default(),
            ..member.clone()
        };
        for epoch in away.assigned.active.values_mut() {
            *epoch = 0;
        }
        self.write(record::current(self.group_id, &away));
        self.records
    }

    /// Takes a member out.
    pub(crate) fn remove_member(mut self, member_id: &str) -> Vec<CoordinatorRecord<'static>> {
        if !self.state.members.contains_key(member_id) {
            return self.records;
        }

        for tombstone in record::member_tombstones(self.group_id, member_id) {
            self.write(tombstone);
        }

        let epoch = self.state.group.epoch + 1;
        let group = StreamsGroupMetadataValue {
            epoch,
            ..self.state.group.clone()
        };
        self.write(record::group(self.group_id, group));
        if self.state.members.is_empty() {
            // The next member to join need not wait for the assignment interval.
            self.write(record::target_epoch(self.group_id, epoch, 0));
        }
        self.records
    }
}
