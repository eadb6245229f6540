//! Consumer groups (KIP-848) and streams groups (KIP-1071), from the heartbeats on the wire.
//!
//! - A partition, or an active task, has one owner in a member epoch.
//! - It goes to another member only after its owner has given it up or was fenced. So a member that
//!   still reported it at that moment gets no heartbeat and no commit of its epoch accepted any more.
//!
//! A coordinator that has lost its lead without knowing accepts heartbeats that write nothing, as
//! Kafka's does.

use std::collections::{BTreeMap, BTreeSet};

use klamm_protocol::ApiKey;
use klamm_protocol::messages::{
    ConsumerGroupHeartbeatRequest, ConsumerGroupHeartbeatResponse, OffsetCommitRequest,
    OffsetCommitResponse, StreamsGroupHeartbeatRequest, StreamsGroupHeartbeatResponse,
    TxnOffsetCommitRequest, TxnOffsetCommitResponse,
};

use super::nodes::Nodes;
use super::read;
use crate::call::Call;
use crate::names::MIGRATING_GROUP;

/// Partitions or tasks, by name.
type Units = BTreeSet<String>;

/// The model of all groups whose coordinator assigns.
#[derive(Default)]
pub(super) struct Owners {
    groups: BTreeMap<String, Group>,
    pub(super) assignments: u64,
}

#[derive(Default)]
struct Group {
    members: BTreeMap<String, Member>,
    /// By member epoch and unit.
    owners: BTreeMap<(i32, String), String>,
}

#[derive(Default)]
struct Member {
    epoch: i32,
    reported: Units,
    fenced: Option<Fenced>,
}

/// A unit went to another member while this one reported it.
struct Fenced {
    epoch: i32,
    since: u64,
    unit: String,
}

/// The member of a request or response.
struct Claim {
    group: String,
    member: String,
    epoch: i32,
    /// `None` if they have not changed.
    units: Option<Units>,
}

impl Owners {
    /// A request leaves.
    pub(super) fn sent(&mut self, call: &Call) {
        let Some(Claim {
            group,
            member,
            epoch,
            units,
        }) = heartbeat(call)
        else {
            return;
        };
        let member = self
            .groups
            .entry(group)
            .or_default()
            .members
            .entry(member)
            .or_default();
        member.epoch = epoch;
        if epoch <= 0 || units.is_some() {
            member.reported = units.unwrap_or_default();
        }
    }

    /// A request is answered at the moment `now`.
    pub(super) fn answered(
        &mut self,
        call: &Call,
        body: &[u8],
        nodes: &Nodes,
        now: u64,
    ) -> Result<(), String> {
        if let Some(commit) = accepted_commit(call, body) {
            return self.check_not_fenced(&commit, call);
        }
        let Some(asked) = heartbeat(call) else {
            return Ok(());
        };
        let Some(told) = accepted_heartbeat(call, body, &asked.group) else {
            return Ok(());
        };
        if !nodes.is_deposed_coordinator(call, &asked.group) {
            self.check_not_fenced(&asked, call)?;
        }
        self.assignments += u64::from(told.units.is_some());
        let group = self.groups.entry(asked.group).or_default();
        told.units
            .iter()
            .flatten()
            .try_for_each(|unit| group.assign(unit, &told, now))
    }

    fn check_not_fenced(
        &self,
        Claim {
            group,
            member,
            epoch,
            ..
        }: &Claim,
        call: &Call,
    ) -> Result<(), String> {
        let fenced = self
            .groups
            .get(group)
            .and_then(|group| group.members.get(member)?.fenced.as_ref());
        match fenced
            .filter(|fenced| fenced.since < call.sent_at && (1..=fenced.epoch).contains(epoch))
        {
            Some(Fenced { unit, .. }) => Err(format!(
                "{} of {member} in epoch {epoch} is accepted, though another member got its {unit}",
                call.key.name()
            )),
            None => Ok(()),
        }
    }
}

impl Group {
    fn assign(
        &mut self,
        unit: &str,
        Claim { member, epoch, .. }: &Claim,
        now: u64,
    ) -> Result<(), String> {
        let owner = self
            .owners
            .entry((*epoch, unit.to_owned()))
            .or_insert_with(|| member.clone());
        if owner != member {
            return Err(format!(
                "{unit} belongs to {owner} and to {member} in epoch {epoch}"
            ));
        }
        for (_, other) in self
            .members
            .iter_mut()
            .filter(|(id, it)| *id != member && it.epoch < *epoch)
        {
            if other.reported.remove(unit) {
                other.fenced = Some(Fenced {
                    epoch: other.epoch,
                    since: now,
                    unit: unit.to_owned(),
                });
            }
        }
        Ok(())
    }
}

impl Claim {
    fn new(group: &str, member: &str, epoch: i32, units: Option<Units>) -> Self {
        Self {
            group: group.to_owned(),
            member: member.to_owned(),
            epoch,
            units,
        }
    }
}

fn heartbeat(call: &Call) -> Option<Claim> {
    let claim = match call.key {
        ApiKey::ConsumerGroupHeartbeat => {
            let request = read::<ConsumerGroupHeartbeatRequest<'_>>(&call.request, call)?;
            let owned = units(request.topic_partitions, |it| (it.topic_id, it.partitions));
            Claim::new(
                &request.group_id,
                &request.member_id,
                request.member_epoch,
                owned,
            )
        }
        ApiKey::StreamsGroupHeartbeat => {
            let request = read::<StreamsGroupHeartbeatRequest<'_>>(&call.request, call)?;
            let owned = units(request.active_tasks, |it| {
                (it.subtopology_id, it.partitions)
            });
            Claim::new(
                &request.group_id,
                &request.member_id,
                request.member_epoch,
                owned,
            )
        }
        _ => return None,
    };
    (claim.group != MIGRATING_GROUP).then_some(claim)
}

fn accepted_heartbeat(call: &Call, body: &[u8], group: &str) -> Option<Claim> {
    if call.key == ApiKey::StreamsGroupHeartbeat {
        let response = read::<StreamsGroupHeartbeatResponse<'_>>(body, call)?;
        response.error_code.check().ok()?;
        let assigned = units(response.active_tasks, |it| {
            (it.subtopology_id, it.partitions)
        });
        return Some(Claim::new(
            group,
            &response.member_id,
            response.member_epoch,
            assigned,
        ));
    }
    let response = read::<ConsumerGroupHeartbeatResponse<'_>>(body, call)?;
    response.error_code.check().ok()?;
    let topics = response
        .assignment
        .map(|assignment| assignment.topic_partitions);
    let assigned = units(topics, |it| (it.topic_id, it.partitions));
    Some(Claim::new(
        group,
        &response.member_id?,
        response.member_epoch,
        assigned,
    ))
}

fn accepted_commit(call: &Call, body: &[u8]) -> Option<Claim> {
    match call.key {
        ApiKey::OffsetCommit => {
            let topics = read::<OffsetCommitResponse<'_>>(body, call)?.topics;
            topics
                .iter()
                .flat_map(|topic| &topic.partitions)
                .find(|it| !it.error_code.is_error())?;
            let request = read::<OffsetCommitRequest<'_>>(&call.request, call)?;
            Some(Claim::new(
                &request.group_id,
                &request.member_id,
                request.generation_id_or_member_epoch,
                None,
            ))
        }
        ApiKey::TxnOffsetCommit => {
            let topics = read::<TxnOffsetCommitResponse<'_>>(body, call)?.topics;
            topics
                .iter()
                .flat_map(|topic| &topic.partitions)
                .find(|it| !it.error_code.is_error())?;
            let request = read::<TxnOffsetCommitRequest<'_>>(&call.request, call)?;
            Some(Claim::new(
                &request.group_id,
                &request.member_id,
                request.generation_id_or_member_epoch,
                None,
            ))
        }
        _ => None,
    }
}

fn units<T, N: std::fmt::Display>(
    list: Option<Vec<T>>,
    parts: impl Fn(T) -> (N, Vec<i32>),
) -> Option<Units> {
    let names = |(name, indexes): (N, Vec<i32>)| {
        indexes
            .into_iter()
            .map(move |index| format!("{name}_{index}"))
    };
    Some(list?.into_iter().map(parts).flat_map(names).collect())
}
