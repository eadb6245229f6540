//! Converts classic groups to consumer groups and back, while their members keep reading (KIP-848,
//! online migration).
//!
//! An upgrade happens when a member of the consumer protocol joins a classic consumer group. A
//! downgrade happens when the last such member leaves. The epoch continues from the generation, and
//! the generation from the epoch, so members notice the change.
//!
//! Either can happen in the middle of a rebalance. Both carry over every partition that a member may
//! still read, so that no other member gets it meanwhile.

use std::collections::BTreeSet;
use std::sync::Arc;

use klamm_protocol::Uuid;

use super::draft::{Draft, GroupContext};
use super::error::Refusal;
use super::member::{ClassicMember, EpochedPartitions, Member, MemberState, Subscription};
use super::record;
use super::state::{FIRST_EPOCH, StoredConsumerGroup};
use crate::assignor::Partitions;
use crate::classic::{ClassicGroup, GroupState, MigratedMember};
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

/// A member of a classic group, with the partitions that it may be reading.
struct Arrival {
    id: Arc<str>,
    subscription: Subscription,
    /// Its part of the leader's last assignment.
    assigned: Partitions,
    /// The partitions that its last JoinGroup reported as owned.
    reported: Partitions,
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

        let mut arrivals = Vec::new();
        for member in classic.migrated_members() {
            arrivals.push(arrival(&member, surroundings.cluster)?);
        }

        // A draft is a group with the records that create it. The first one deletes the classic group.
        let mut draft = Self::new(group_id, vec![CoordinatorRecord::group_tombstone(group_id)]);
        draft.write_upgraded(arrivals, classic, surroundings.cluster);
        Ok(draft)
    }

    fn write_upgraded(
        &mut self,
        mut arrivals: Vec<Arrival>,
        classic: &ClassicGroup,
        cluster: &mut ClusterView,
    ) {
        for arrival in &arrivals {
            self.write(record::subscription(
                self.group_id,
                &arrival.id,
                &arrival.subscription,
            ));
        }

        // All assignments are claimed before any report, since a report is older than the assignment
        // that followed it.
        let mut claimed = BTreeSet::new();
        let mut has_overlap = false;
        for arrival in &mut arrivals {
            let unclaimed = claim(&arrival.assigned, &mut claimed);
            has_overlap |= unclaimed != arrival.assigned;
            arrival.assigned = unclaimed;
        }

        // The generation becomes the members' epoch, so they go on without a rebalance. Epoch 0 is
        // reserved for joining members.
        let epoch = classic.generation().max(FIRST_EPOCH);
        let is_outdated = classic.state() != GroupState::Stable
            || has_overlap
            || self.has_unassigned(&claimed, cluster);
        let metadata_hash = cluster.hash_of(self.state.subscriptions.topics());
        let group_epoch = epoch + i32::from(is_outdated);
        self.write(record::epoch(self.group_id, group_epoch, metadata_hash));
        for arrival in &arrivals {
            self.write(record::target(
                self.group_id,
                &arrival.id,
                &arrival.assigned,
            ));
        }
        self.write(record::target_epoch(self.group_id, epoch, 0));

        for arrival in arrivals {
            // A partition that moves in a cooperative rebalance is in no assignment. Its owner reads it
            // until it has fetched its own.
            let revoking = claim(&arrival.reported, &mut claimed);
            let member = Member {
                id: arrival.id,
                subscription: arrival.subscription,
                epoch,
                previous_epoch: epoch,
                state: if revoking.is_empty() {
                    MemberState::Stable
                } else {
                    MemberState::UnrevokedPartitions
                },
                assigned: with_epoch(&arrival.assigned, epoch),
                revoking: with_epoch(&revoking, epoch),
            };
            self.write(record::current(self.group_id, &member));
        }
    }

    /// Whether a subscribed topic has a partition outside `assigned`.
    fn has_unassigned(&self, assigned: &BTreeSet<(Uuid, i32)>, cluster: &ClusterView) -> bool {
        let names = self.state.subscriptions.topics();
        names.filter_map(|name| cluster.topic(name)).any(|topic| {
            (0..topic.partition_count() as i32).any(|index| !assigned.contains(&(topic.id, index)))
        })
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
    /// They have to join again if the target assignment `is_outdated`, if one has not reached it, or if
    /// one was told another assignor than the group chooses.
    pub(super) fn downgrade(
        mut self,
        surroundings: &GroupContext<'_>,
        is_outdated: bool,
    ) -> Downgrade {
        let members = self
            .state
            .members
            .values()
            .filter_map(|member| downgraded(member))
            .collect();

        // Members that have to join again keep reading their partitions until then, so no other
        // member may get those meanwhile.
        let assignment = |member_id: &str, version: i16| {
            let member = self.state.members.get(member_id);
            let held = member.map(|member| member.held_partitions());
            consumer_protocol::write_assignment(
                &held.unwrap_or_default(),
                version,
                surroundings.cluster,
            )
        };
        let group = ClassicGroup::migrated(
            self.group_id.into(),
            self.state.epoch,
            members,
            surroundings.now.wall_ms,
            assignment,
        );

        let epoch = self.state.assignment_epoch;
        let is_reconciled = self
            .state
            .members
            .values()
            .all(|member| member.has_reached(epoch));
        let rebalances = is_outdated || !is_reconciled || !group.is_protocol_preferred_by_all();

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

/// Reads the subscription and the assignment of a classic group's member.
fn arrival(member: &MigratedMember<'_>, cluster: &ClusterView) -> Result<Arrival, Refusal> {
    let unreadable =
        Refusal::NotConvertible("a member's subscription or assignment cannot be read");
    let subscription = member
        .protocols
        .first()
        .and_then(|(_, metadata)| consumer_protocol::read_subscription(metadata))
        .ok_or(unreadable.clone())?;
    let assigned = assigned(member.assignment, cluster).ok_or(unreadable)??;
    let reported = consumer_protocol::owned_partitions(&subscription, cluster);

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

    Ok(Arrival {
        id: Arc::clone(member.id),
        subscription,
        assigned: existing(assigned, cluster),
        reported: existing(reported, cluster),
    })
}

/// Drops the partitions that do not exist. Classic members know topics by name, and a topic may have
/// been recreated with fewer partitions.
fn existing(mut partitions: Partitions, cluster: &ClusterView) -> Partitions {
    partitions.retain(|id, indexes| {
        let count = cluster
            .topic_by_id(*id)
            .map_or(0, |topic| topic.partition_count() as i32);
        indexes.retain(|index| (0..count).contains(index));
        !indexes.is_empty()
    });
    partitions
}

/// Returns those of `partitions` that are not `claimed` yet, and claims them.
fn claim(partitions: &Partitions, claimed: &mut BTreeSet<(Uuid, i32)>) -> Partitions {
    let mut unclaimed = Partitions::new();
    for (topic, indexes) in partitions {
        for index in indexes {
            if claimed.insert((*topic, *index)) {
                unclaimed.entry(*topic).or_default().insert(*index);
            }
        }
    }
    unclaimed
}

fn with_epoch(partitions: &Partitions, epoch: i32) -> EpochedPartitions {
    let epoched = partitions.iter().map(|(topic, indexes)| {
        (
            *topic,
            indexes.iter().map(|index| (*index, epoch)).collect(),
        )
    });
    epoched.collect()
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
        assignment: &[],
    })
}
