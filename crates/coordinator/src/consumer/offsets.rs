//! Which offsets members may commit and fetch.

use std::sync::Arc;

use klamm_protocol::{ErrorCode, Uuid};

use super::group::ConsumerGroup;
use super::member::Member;

/// From this version on OffsetCommit can be answered with the errors of this protocol.
const COMMIT_KNOWS_EPOCHS_FROM: i16 = 9;

/// The partitions for which a member may commit offsets.
#[derive(Debug)]
pub(crate) enum CommitPermission {
    /// Every partition.
    All,
    /// The commit is from an earlier epoch than the member's. It may contain only partitions that
    /// the member has owned since that epoch.
    HeldSince { member: Arc<Member>, epoch: i32 },
}

impl CommitPermission {
    /// Whether the offset of a partition may be committed.
    pub(crate) fn check(&self, topic: Uuid, partition: i32) -> ErrorCode {
        let Self::HeldSince { member, epoch } = self else {
            return ErrorCode::NONE;
        };

        let held = [&member.assigned, &member.revoking];
        let since = held
            .iter()
            .find_map(|held| held.get(&topic)?.get(&partition));
        if since.is_some_and(|since| since <= epoch) {
            ErrorCode::NONE
        } else {
            stale(member)
        }
    }
}

fn stale(member: &Member) -> ErrorCode {
    if member.is_classic() {
        ErrorCode::ILLEGAL_GENERATION
    } else {
        ErrorCode::STALE_MEMBER_EPOCH
    }
}

impl ConsumerGroup {
    /// Returns what this member may commit in this epoch. A commit without a member and an epoch
    /// comes from an administrator or from a consumer that assigns itself, and needs an empty
    /// group.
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
        if !member.is_classic() && api_version < COMMIT_KNOWS_EPOCHS_FROM {
            return Err(ErrorCode::UNSUPPORTED_VERSION);
        }

        match epoch.cmp(&member.epoch) {
            std::cmp::Ordering::Equal => Ok(CommitPermission::All),
            std::cmp::Ordering::Greater => Err(stale(member)),
            std::cmp::Ordering::Less => Ok(CommitPermission::HeldSince {
                member: Arc::clone(member),
                epoch,
            }),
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
            Err(stale(member))
        }
    }
}
