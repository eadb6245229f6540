//! Offsets of streams groups: which ones members may commit and fetch, and the changelog offsets
//! that members report for their state.

use std::collections::BTreeMap;
use std::sync::Arc;

use klamm_protocol::ErrorCode;
use klamm_protocol::messages::StreamsGroupHeartbeatRequest;
use klamm_protocol::messages::streams_group_heartbeat_request::TaskOffset;

use super::error::Refusal;
use super::group::StreamsGroup;
use super::member::Member;
use super::topology::{self, Topology};
use crate::assignor::TaskId;

/// From this version on OffsetCommit can be answered with the errors of this protocol.
const COMMIT_KNOWS_EPOCHS_FROM: i16 = 9;

/// How far the changelogs of tasks are copied to a member's disk, and where they end.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct TaskOffsets {
    pub(super) reached: BTreeMap<TaskId, i64>,
    pub(super) ends: BTreeMap<TaskId, i64>,
}

/// The partitions for which a member may commit offsets.
#[derive(Debug)]
pub(crate) enum CommitPermission {
    /// Every partition.
    All,
    /// The commit is from an earlier epoch than the member's. It may contain only partitions of
    /// tasks that the member has run since that epoch.
    RunSince {
        member: Arc<Member>,
        topology: Option<Arc<Topology>>,
        epoch: i32,
    },
}

impl CommitPermission {
    /// Whether the offset of a partition may be committed.
    pub(crate) fn check(&self, topic: &str, partition: i32) -> ErrorCode {
        let Self::RunSince {
            member,
            topology,
            epoch,
        } = self
        else {
            return ErrorCode::NONE;
        };

        let reader = topology
            .as_ref()
            .and_then(|topology| topology::reader(topology, topic));
        let since = reader.and_then(|reader| {
            let task = (Arc::from(reader.subtopology_id.as_ref()), partition);
            let held = [&member.assigned.active, &member.revoking.active];
            held.into_iter().find_map(|held| held.get(&task))
        });
        if since.is_some_and(|since| since <= epoch) {
            ErrorCode::NONE
        } else {
            ErrorCode::STALE_MEMBER_EPOCH
        }
    }
}

impl StreamsGroup {
    /// Returns what this member may commit in this epoch. A commit without a member and an epoch
    /// comes from an administrator, and needs an empty group.
    pub(crate) fn admit_commit(
        &self,
        member_id: &str,
        epoch: i32,
        api_version: i16,
    ) -> Result<CommitPermission, ErrorCode> {
        if epoch < 0 && self.is_empty() {
            return Ok(CommitPermission::All);
        }

        let member = self
            .state
            .members
            .get(member_id)
            .ok_or(ErrorCode::UNKNOWN_MEMBER_ID)?;
        if api_version < COMMIT_KNOWS_EPOCHS_FROM {
            return Err(ErrorCode::UNSUPPORTED_VERSION);
        }

        match epoch.cmp(&member.epoch) {
            std::cmp::Ordering::Equal => Ok(CommitPermission::All),
            std::cmp::Ordering::Greater => Err(ErrorCode::STALE_MEMBER_EPOCH),
            std::cmp::Ordering::Less => {
                let topology = self.state.topology.clone();
                Ok(CommitPermission::RunSince {
                    member: Arc::clone(member),
                    topology,
                    epoch,
                })
            }
        }
    }

    /// Checks that this member may fetch offsets in this epoch. A request without either is always
    /// allowed.
    pub(crate) fn admit_fetch(&self, member_id: Option<&str>, epoch: i32) -> Result<(), ErrorCode> {
        if member_id.is_none() && epoch < 0 {
            return Ok(());
        }
        let member = member_id.and_then(|member_id| self.state.members.get(member_id));
        let member = member.ok_or(ErrorCode::UNKNOWN_MEMBER_ID)?;
        if member.epoch == epoch {
            Ok(())
        } else {
            Err(ErrorCode::STALE_MEMBER_EPOCH)
        }
    }

    /// Returns the member's task offsets after this request; `None` if it reports none. A list that
    /// the request leaves out has not changed.
    pub(super) fn offsets_after(
        &self,
        request: &StreamsGroupHeartbeatRequest<'_>,
    ) -> Result<Option<TaskOffsets>, Refusal> {
        if request.task_offsets.is_none() && request.task_end_offsets.is_none() {
            return Ok(None);
        }

        let mut offsets = self
            .task_offsets(&request.member_id)
            .cloned()
            .unwrap_or_default();
        if let Some(reached) = &request.task_offsets {
            offsets.reached = read(reached)?;
        }
        if let Some(ends) = &request.task_end_offsets {
            offsets.ends = read(ends)?;
        }
        Ok(Some(offsets))
    }
}

fn read(listed: &[TaskOffset<'_>]) -> Result<BTreeMap<TaskId, i64>, Refusal> {
    let mut offsets = BTreeMap::new();
    for task in listed {
        let id = (Arc::from(task.subtopology_id.as_ref()), task.partition);
        if offsets.insert(id, task.offset).is_some() {
            return Err(Refusal::Invalid(
                "The task offsets list a task more than once",
            ));
        }
    }
    Ok(offsets)
}
