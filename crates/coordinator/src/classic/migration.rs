//! The migration of members between a classic group and a consumer group.

use std::collections::BTreeMap;
use std::sync::Arc;

use klamm_protocol::ErrorCode;

use super::group::{ClassicGroup, GroupState};
use super::join::join_error;
use super::member::Member;
use crate::classic_subscription::{Protocol, Subscription};
use crate::consumer_protocol;
use crate::record::CoordinatorRecord;
use crate::turn::Turn;

/// The state of a classic-protocol member that both group types share.
pub(crate) struct MigratedMember<'m> {
    pub(crate) id: &'m Arc<str>,
    pub(crate) instance_id: Option<&'m str>,
    pub(crate) client_id: &'m str,
    pub(crate) client_host: &'m str,
    pub(crate) rebalance_timeout_ms: i32,
    pub(crate) session_timeout_ms: i32,
    /// Name and metadata of each assignor that it offers.
    pub(crate) protocols: Vec<(Box<str>, Box<[u8]>)>,
    /// As the leader wrote it; only of members that leave a classic group.
    pub(crate) assignment: &'m [u8],
}

impl ClassicGroup {
    pub(crate) fn size(&self) -> usize {
        self.members.len()
    }

    pub(crate) fn generation(&self) -> i32 {
        self.generation
    }

    /// Returns all members. The group's assignor comes first among each member's own, because a
    /// consumer group expects a SyncGroup to name the first, and reads the subscription from it.
    pub(crate) fn migrated_members(&self) -> impl Iterator<Item = MigratedMember<'_>> {
        self.members.values().map(|member| {
            let mut offered: Vec<&Protocol> = member.subscription.protocols.iter().collect();
            offered.sort_by_key(|protocol| self.protocol_name.as_ref() != Some(&protocol.name));

            MigratedMember {
                id: &member.id,
                instance_id: member.instance_id.as_deref(),
                client_id: &member.client_id,
                client_host: &member.client_host,
                rebalance_timeout_ms: member.subscription.rebalance_timeout_ms,
                session_timeout_ms: member.subscription.session_timeout_ms,
                protocols: offered
                    .iter()
                    .map(|protocol| (protocol.name.clone(), protocol.metadata.clone()))
                    .collect(),
                assignment: &member.assignment,
            }
        })
    }

    /// Prepares for a consumer group to replace this group. Waiting requests get
    /// REBALANCE_IN_PROGRESS, so their members join the new group.
    pub(crate) fn give_way(&mut self, turn: &mut Turn<'_>) {
        let member_ids: Vec<Arc<str>> = self.members.keys().cloned().collect();
        for member_id in member_ids {
            if let Some(parked) = self.take_join(&member_id) {
                turn.answer_join(
                    parked,
                    join_error(&member_id, ErrorCode::REBALANCE_IN_PROGRESS),
                );
                self.hear_from(turn, &member_id);
            }
        }

        self.fail_syncs(turn, ErrorCode::REBALANCE_IN_PROGRESS);
    }

    /// The classic group of members that leave a consumer group. `assignment` gives the bytes for a member id
    /// and the version of its subscription.
    pub(crate) fn migrated(
        id: Arc<str>,
        generation: i32,
        members: Vec<MigratedMember<'_>>,
        wall_ms: i64,
        assignment: impl Fn(&str, i16) -> Vec<u8>,
    ) -> Self {
        let mut group = Self::new(id, wall_ms);
        group.generation = generation;
        for member in members {
            group.add(arriving(member), "consumer", None);
        }

        group.state = GroupState::Stable;
        group.protocol_name = group.select_protocol();
        group.subscribed_topics = group.compute_subscribed_topics();

        let protocol = group.protocol_name.clone().unwrap_or_default();
        for member in group.members.values_mut() {
            let version =
                consumer_protocol::version(member.metadata(&protocol)).unwrap_or_default();
            member.assignment = assignment(&member.id, version);
        }
        group
    }

    /// Whether the group's assignor is each member's first, which a consumer group has told it to use.
    pub(crate) fn is_protocol_preferred_by_all(&self) -> bool {
        self.members.values().all(|member| {
            let preferred = member.subscription.protocols.first();
            preferred.map(|protocol| &protocol.name) == self.protocol_name.as_ref()
        })
    }

    /// The group with the assignment that its members have.
    pub(crate) fn present_record(&self) -> CoordinatorRecord<'static> {
        let assignments: BTreeMap<Arc<str>, Vec<u8>> = self
            .members
            .values()
            .map(|member| (Arc::clone(&member.id), member.assignment.clone()))
            .collect();
        self.metadata_record(&assignments)
    }
}

fn arriving(member: MigratedMember<'_>) -> Member {
    let protocols = member
        .protocols
        .into_iter()
        .map(|(name, metadata)| Protocol { name, metadata });
    Member {
        id: Arc::clone(member.id),
        instance_id: member.instance_id.map(Into::into),
        client_id: member.client_id.into(),
        client_host: member.client_host.into(),
        subscription: Subscription {
            rebalance_timeout_ms: member.rebalance_timeout_ms,
            session_timeout_ms: member.session_timeout_ms,
            protocols: protocols.collect(),
        },
        assignment: Vec::new(),
        is_new: false,
        session: None,
        parked_join: None,
        parked_sync: None,
    }
}
