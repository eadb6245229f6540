//! Converts classic groups to consumer groups and back, while their members keep reading (KIP-848,
//! online migration).
//!
//! An upgrade happens when a member of the consumer protocol joins a classic consumer group. A
//! downgrade happens when the last such member leaves. The epoch continues from the generation, and
//! the generation from the epoch, so members notice the change.

use std::sync::Arc;

use super::draft::{Draft, GroupContext};
use super::error::Refusal;
use super::member::{ClassicMember, Member, MemberState, Subscription};
use super::record;
use super::state::StoredConsumerGroup;
use crate::assignor::Partitions;
use crate::classic::{ClassicGroup, MigratedMember};
use crate::cluster::ClusterView;
use crate::consumer_protocol;
use crate::record::CoordinatorRecord;

/// The classic group that takes the place of a consumer group.
#[derive(Debug, PartialEq)]
pub(crate) struct Downgrade {
    pub(crate) records: Vec<CoordinatorRecord<'static>>,
    pub(crate) group: Box<ClassicGroup>,
    /// Whether its members have to join again.
    pub(crate) rebalances: bool,
}

impl<'g> Draft<'g> {
    /// The consumer group that takes the place of a classic one with members.
    pub(crate) fn upgrade(
        group_id: &'g str,
        classic: &ClassicGroup,
        surroundings: &mut GroupContext<'_>,
    ) -> Result<Self, Refusal> {
        let settings = &surroundings.settings.consumer;
        if !settings.migration_policy.allows_upgrade() {
            return Err(Refusal::NotConvertible(
                "group.consumer.migration.policy does not allow upgrades",
            ));
        }
        // This asks for the protocol type `consumer`, as opposed to that of Connect, for example.
        if !classic.uses_consumer_protocol() {
            return Err(Refusal::NotConvertible(
                "the group's protocol type is not 'consumer'",
            ));
        }
        if classic.size() > settings.max_size {
            return Err(Refusal::NotConvertible(
                "the group exceeds the maximum size of a consumer group",
            ));
        }

        let mut members = Vec::new();
        for member in classic.migrated_members() {
            members.push(upgraded(
                &member,
                classic.generation(),
                surroundings.cluster,
            )?);
        }

        // A draft is a group with the records that create it. The first one deletes the classic group.
        let mut draft = Self::new(group_id, vec![CoordinatorRecord::group_tombstone(group_id)]);
        draft.write_upgraded(&members, classic.generation(), surroundings.cluster);
        Ok(draft)
    }

    fn write_upgraded(
        &mut self,
        members: &[(Member, Partitions)],
        generation: i32,
        cluster: &mut ClusterView,
    ) {
        for (member, _) in members {
            self.write(record::subscription(
                self.group_id,
                &member.id,
                &member.subscription,
            ));
        }

        let metadata_hash = cluster.hash_of(self.state.subscriptions.topics());
        self.write(record::epoch(self.group_id, generation, metadata_hash));
        for (member, target) in members {
            self.write(record::target(self.group_id, &member.id, target));
        }
        self.write(record::target_epoch(self.group_id, generation, 0));

        for (member, _) in members {
            self.write(record::current(self.group_id, member));
        }
    }

    /// Whether the group, as it is now, may become a classic one.
    pub(super) fn may_downgrade(&self, surroundings: &GroupContext<'_>) -> bool {
        let count = self.state.members.len();
        count > 0
            && self.state.subscriptions.classic_members() == count
            && surroundings
                .settings
                .consumer
                .migration_policy
                .allows_downgrade()
            && count <= surroundings.settings.group_max_size
    }

    /// Returns the classic group of the same members, all of which `may_downgrade` has found to be classic.
    /// `rebalances` says that they have to join again. Without it, each is assigned its target.
    pub(super) fn downgrade(
        mut self,
        surroundings: &GroupContext<'_>,
        rebalances: bool,
    ) -> Downgrade {
        let members = self
            .state
            .members
            .values()
            .filter_map(|member| downgraded(member))
            .collect();

        // Members that have to join again keep reading their partitions until then, so no other
        // member may get those meanwhile.
        let assigned = |member_id: &str| match self.state.members.get(member_id) {
            Some(member) if rebalances => Arc::new(member.held_partitions()),
            _ => self.state.target(member_id),
        };
        let assignment = |member_id: &str, version: i16| {
            consumer_protocol::write_assignment(&assigned(member_id), version, surroundings.cluster)
        };
        let group = ClassicGroup::migrated(
            self.group_id.into(),
            self.state.epoch,
            members,
            surroundings.now.wall_ms,
            assignment,
        );

        self.records.extend(tombstones(self.group_id, &self.state));
        self.records.push(group.present_record());
        Downgrade {
            records: self.records,
            group: Box::new(group),
            rebalances,
        }
    }
}

/// The records that delete a group; its own last, so that a reader in between still sees a group.
pub(crate) fn tombstones(
    group_id: &str,
    state: &StoredConsumerGroup,
) -> Vec<CoordinatorRecord<'static>> {
    let members = || state.members.keys();
    let mut records: Vec<_> = members()
        .map(|id| record::current_tombstone(group_id, id))
        .collect();
    records.extend(
        state
            .targets
            .keys()
            .map(|id| record::target_tombstone(group_id, id)),
    );
    records.push(record::target_epoch_tombstone(group_id));
    records.extend(members().map(|id| record::subscription_tombstone(group_id, id)));
    records.extend(
        state
            .regexes
            .keys()
            .map(|regex| record::regex_tombstone(group_id, regex)),
    );
    records.push(record::partition_metadata_tombstone(group_id));
    records.push(record::epoch_tombstone(group_id));
    records
}

/// Converts a member of a classic group, and returns it with its partitions. The generation becomes
/// its epoch, so it keeps them without a rebalance.
fn upgraded(
    member: &MigratedMember<'_>,
    generation: i32,
    cluster: &ClusterView,
) -> Result<(Member, Partitions), Refusal> {
    let unreadable =
        Refusal::NotConvertible("a member's subscription or assignment cannot be read");
    let subscription =
        consumer_protocol::read_subscription(member.metadata).ok_or(unreadable.clone())?;
    let assigned = assigned(member.assignment, cluster).ok_or(unreadable)??;

    let classic = ClassicMember {
        session_timeout_ms: member.session_timeout_ms,
        protocols: member.protocols.clone(),
    };
    let subscription = Subscription {
        instance_id: member.instance_id.map(Into::into),
        rack_id: subscription
            .rack_id
            .as_deref()
            .filter(|rack| !rack.is_empty())
            .map(Into::into),
        client_id: member.client_id.into(),
        client_host: member.client_host.into(),
        topics: Arc::new(
            subscription
                .topics
                .iter()
                .map(|topic| topic.as_ref().into())
                .collect(),
        ),
        rebalance_timeout_ms: member.rebalance_timeout_ms,
        classic: Some(Arc::new(classic)),
        ..Subscription::default()
    };

    // Each partition is stored with the epoch in which it was assigned.
    let epoched = assigned.iter().map(|(topic, indexes)| {
        (
            *topic,
            indexes.iter().map(|index| (*index, generation)).collect(),
        )
    });
    let upgraded = Member {
        id: Arc::clone(member.id),
        subscription,
        epoch: generation,
        previous_epoch: generation,
        state: MemberState::Stable,
        assigned: epoched.collect(),
        revoking: Default::default(),
    };
    Ok((upgraded, assigned))
}

/// Returns the partitions that a classic member was assigned; `None` if they cannot be read. Fails
/// if a client's assignor added user data, which the coordinator could not preserve.
fn assigned(assignment: &[u8], cluster: &ClusterView) -> Option<Result<Partitions, Refusal>> {
    if assignment.is_empty() {
        return Some(Ok(Partitions::new()));
    }
    let assignment = consumer_protocol::read_assignment(assignment)?;
    if assignment
        .user_data
        .as_ref()
        .is_some_and(|data| !data.is_empty())
    {
        return Some(Err(Refusal::NotConvertible(
            "its assignor is not supported by the coordinator",
        )));
    }

    let topics = assignment
        .assigned_partitions
        .iter()
        .map(|topic| (&*topic.topic, &*topic.partitions));
    Some(Ok(consumer_protocol::by_id(topics, cluster)))
}

fn downgraded(member: &Member) -> Option<MigratedMember<'_>> {
    let classic = member.subscription.classic.as_deref()?;
    Some(MigratedMember {
        id: &member.id,
        instance_id: member.subscription.instance_id.as_deref(),
        client_id: &member.subscription.client_id,
        client_host: &member.subscription.client_host,
        rebalance_timeout_ms: member.subscription.rebalance_timeout_ms,
        session_timeout_ms: classic.session_timeout_ms,
        protocols: classic.protocols.clone(),
        metadata: &[],
        assignment: &[],
    })
}
