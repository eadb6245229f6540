//! One member of a streams group, as its records describe it.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use klamm_protocol::messages::StreamsGroupMemberMetadataValue;

use crate::assignor::TaskId;

/// The epoch of a member that is about to join, or to join again.
pub(crate) const JOINING_EPOCH: i32 = 0;
/// The epoch with which a static member leaves for a while.
pub(crate) const AWAY_EPOCH: i32 = -2;

/// A member's progress towards its target assignment.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum MemberState {
    /// It has reached the epoch it is in.
    Stable,
    /// It still has tasks that it must give up before it can go on.
    UnrevokedTasks,
    /// It has reached the epoch, but others still have some of its tasks.
    UnreleasedTasks,
    /// A newer coordinator wrote a state that is not known here.
    Unknown,
}

impl MemberState {
    pub(super) fn code(self) -> i8 {
        match self {
            Self::Stable => 1,
            Self::UnrevokedTasks => 2,
            Self::UnreleasedTasks => 3,
            Self::Unknown => 127,
        }
    }

    pub(super) fn from_code(code: i8) -> Self {
        match code {
            1 => Self::Stable,
            2 => Self::UnrevokedTasks,
            3 => Self::UnreleasedTasks,
            _ => Self::Unknown,
        }
    }
}

/// The tasks that a member should have, or says it has.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct Tasks {
    /// The member runs these tasks.
    pub(crate) active: BTreeSet<TaskId>,
    /// The member keeps a copy of these tasks' state.
    pub(crate) standby: BTreeSet<TaskId>,
    /// The member copies these tasks' state in order to run them.
    pub(crate) warmup: BTreeSet<TaskId>,
}

/// The tasks that a member has.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct HeldTasks {
    /// Each with the member's epoch in which it was assigned.
    pub(crate) active: BTreeMap<TaskId, i32>,
    pub(crate) standby: BTreeSet<TaskId>,
    pub(crate) warmup: BTreeSet<TaskId>,
}

impl HeldTasks {
    pub(crate) fn is_empty(&self) -> bool {
        self.active.is_empty() && self.standby.is_empty() && self.warmup.is_empty()
    }

    /// Whether a copy of the task's state is kept, for whatever reason.
    pub(crate) fn has_copy(&self, task: &TaskId) -> bool {
        self.standby.contains(task) || self.warmup.contains(task)
    }

    /// Whether any of `tasks` are among these, in the same role.
    pub(crate) fn has_any(&self, tasks: &Tasks) -> bool {
        tasks
            .active
            .iter()
            .any(|task| self.active.contains_key(task))
            || !self.standby.is_disjoint(&tasks.standby)
            || !self.warmup.is_disjoint(&tasks.warmup)
    }

    /// Whether these are exactly `tasks`, in the same roles.
    pub(crate) fn are(&self, tasks: &Tasks) -> bool {
        self.active.keys().eq(&tasks.active)
            && self.standby == tasks.standby
            && self.warmup == tasks.warmup
    }

    /// Whether all of `tasks` are among these, in the same role.
    pub(crate) fn has_all(&self, tasks: &Tasks) -> bool {
        tasks
            .active
            .iter()
            .all(|task| self.active.contains_key(task))
            && tasks.standby.is_subset(&self.standby)
            && tasks.warmup.is_subset(&self.warmup)
    }
}

/// A member.
#[derive(Debug, Clone, PartialEq)]
pub(crate) struct Member {
    pub(crate) id: Arc<str>,
    /// The metadata that it reports about itself.
    pub(crate) profile: Arc<StreamsGroupMemberMetadataValue<'static>>,
    pub(crate) epoch: i32,
    pub(crate) previous_epoch: i32,
    pub(crate) state: MemberState,
    pub(crate) assigned: HeldTasks,
    /// The tasks that it was told to revoke and has not revoked yet.
    pub(crate) revoking: HeldTasks,
}

impl Member {
    /// A member that nothing is known of yet.
    pub(crate) fn new(id: Arc<str>) -> Self {
        let profile = StreamsGroupMemberMetadataValue {
            instance_id: None,
            rack_id: None,
            rebalance_timeout_ms: -1,
            topology_epoch: -1,
            ..StreamsGroupMemberMetadataValue::default()
        };
        Self {
            id,
            profile: Arc::new(profile),
            epoch: JOINING_EPOCH,
            previous_epoch: 0,
            state: MemberState::Stable,
            assigned: HeldTasks::default(),
            revoking: HeldTasks::default(),
        }
    }

    pub(crate) fn instance_id(&self) -> Option<&str> {
        self.profile.instance_id.as_deref()
    }

    /// Whether the member has all of the target assignment of `epoch`.
    pub(crate) fn has_reached(&self, epoch: i32) -> bool {
        self.state == MemberState::Stable && self.epoch == epoch
    }

    /// Whether the member runs the task, or has yet to give it up.
    pub(crate) fn runs(&self, task: &TaskId) -> bool {
        self.assigned.active.contains_key(task) || self.revoking.active.contains_key(task)
    }

    /// Whether the member keeps a copy of the task's state, or has yet to give it up.
    pub(crate) fn has_copy(&self, task: &TaskId) -> bool {
        self.assigned.has_copy(task) || self.revoking.has_copy(task)
    }
}
