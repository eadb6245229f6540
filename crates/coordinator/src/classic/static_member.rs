//! Static members (KIP-345, KIP-814). A restarted member with the same instance id replaces its
//! predecessor. The group does not rebalance if that changes nothing for the other members.

use std::collections::BTreeMap;
use std::sync::Arc;

use klamm_protocol::ErrorCode;
use klamm_protocol::messages::JoinGroupResponse;

use super::group::{ClassicGroup, GroupState};
use super::join::{Join, join_error};
use super::sync::sync_error;
use crate::answer::ParkedRequest;
use crate::completion::{Completion, StaticReplacement};
use crate::turn::Turn;

/// From this version on, a restarted leader can be told to skip the assignment (KIP-814). Older
/// versions are told that the old member id still leads, so that they do not assign.
const SKIP_ASSIGNMENT_FROM: i16 = 9;

impl ClassicGroup {
    /// Replaces the static member `old_id` by `new_id`, which is joining.
    pub(super) fn replace_static_member(
        &mut self,
        turn: &mut Turn<'_>,
        join: Join<'_>,
        old_id: &Arc<str>,
        new_id: &Arc<str>,
    ) {
        // `old_id` comes from `static_members`, so the member exists.
        let Some(old_member) = self.members.get(old_id) else {
            return;
        };
        // This is kept until the record is committed, for `confirm_replacement` or `revert_replacement`.
        let replacement = StaticReplacement {
            group_id: Arc::clone(&self.id),
            request: join.parked.request,
            old_id: Arc::clone(old_id),
            new_id: Arc::clone(new_id),
            old_subscription: old_member.subscription.clone(),
            old_leader: self.leader.clone(),
        };

        // The member gets the new id and subscription. Its join waits for a response, and `hear_from` restarts its
        // session.
        self.fence(turn, old_id, new_id);
        self.resubscribe(new_id, join.subscription);
        self.wait_for_join(turn, new_id, join.parked);
        self.hear_from(turn, new_id);

        match self.state {
            // The members would still vote for the same protocol, so the assignment stays valid.
            GroupState::Stable if self.select_protocol() == self.protocol_name => {
                self.write_replacement(turn, replacement);
            }
            // The leader may already have been told of the old id; an assignment to it would reach nobody.
            GroupState::Stable | GroupState::CompletingRebalance => {
                self.prepare_rebalance(turn, format!("static member {new_id} has restarted"))
            }
            GroupState::PreparingRebalance | GroupState::Empty => {
                self.complete_join_if_all_joined(turn)
            }
        }
    }

    fn fence(&mut self, turn: &mut Turn<'_>, old_id: &Arc<str>, new_id: &Arc<str>) {
        let Some((join, sync)) = self.rename(old_id, new_id) else {
            return;
        };
        if let Some(parked) = join {
            turn.answer_join(parked, join_error(old_id, ErrorCode::FENCED_INSTANCE_ID));
        }
        if let Some(parked) = sync {
            turn.answer_sync(parked, sync_error(ErrorCode::FENCED_INSTANCE_ID));
        }
    }

    fn write_replacement(&mut self, turn: &mut Turn<'_>, replacement: StaticReplacement) {
        self.subscribed_topics = self.compute_subscribed_topics();
        let assignments: BTreeMap<Arc<str>, Vec<u8>> = self
            .members
            .values()
            .map(|member| (Arc::clone(&member.id), member.assignment.clone()))
            .collect();

        let record = self.metadata_record(&assignments);
        turn.write(
            vec![record],
            Completion::StaticReplacement(Box::new(replacement)),
        );
    }

    /// The replacement is committed. If the group rebalances meanwhile, that answers the join.
    pub(crate) fn confirm_replacement(
        &mut self,
        turn: &mut Turn<'_>,
        replacement: &StaticReplacement,
    ) {
        if self.state != GroupState::Stable {
            return;
        }
        // The join has its response already if the member was removed or replaced, or has joined again.
        let Some(parked) = self.take_replacing_join(replacement) else {
            return;
        };

        let new_id = &replacement.new_id;
        let response = if parked.api_version >= SKIP_ASSIGNMENT_FROM {
            let leads = self.is_leader(new_id);
            let members = if leads {
                self.joined_members()
            } else {
                Vec::new()
            };
            JoinGroupResponse {
                members,
                skip_assignment: leads,
                ..self.joined(new_id)
            }
        } else {
            let leader = replacement
                .old_leader
                .as_deref()
                .unwrap_or_default()
                .to_owned()
                .into();
            JoinGroupResponse {
                leader,
                ..self.joined(new_id)
            }
        };

        turn.answer_join(parked, response);
        // The session restarts with the response, since the member sends no heartbeats while it waits.
        self.hear_from(turn, new_id);
    }

    /// The replacement could not be committed. Restores the old member, unless a rebalance has
    /// answered the new one meanwhile.
    pub(crate) fn revert_replacement(
        &mut self,
        turn: &mut Turn<'_>,
        replacement: StaticReplacement,
        error: ErrorCode,
    ) {
        let Some(parked) = self.take_replacing_join(&replacement) else {
            return;
        };
        turn.answer_join(parked, join_error("", error));

        let StaticReplacement {
            old_id,
            new_id,
            old_subscription,
            ..
        } = replacement;
        self.fence(turn, &new_id, &old_id);
        self.resubscribe(&old_id, old_subscription);
        self.subscribed_topics = self.compute_subscribed_topics();
        self.hear_from(turn, &old_id);
    }

    fn take_replacing_join(&mut self, replacement: &StaticReplacement) -> Option<ParkedRequest> {
        let parked = self.members.get(&replacement.new_id)?.parked_join?;
        if parked.request == replacement.request {
            self.take_join(&replacement.new_id)
        } else {
            None
        }
    }
}
