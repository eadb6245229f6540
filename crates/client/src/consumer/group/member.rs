//! A member of a group by either protocol.

use klamm_protocol::ErrorCode;

use super::assigned::AssignedMembership;
use super::membership::{Action, Identity, Membership};

/// A member of either protocol, with the calls that the driver makes on both.
#[derive(Debug)]
pub(crate) enum GroupMember {
    /// `group.protocol=classic`: an elected member assigns.
    Classic(Membership),
    /// `group.protocol=consumer`: the coordinator assigns.
    Consumer(AssignedMembership),
}

/// Calls the same method on the member of either protocol.
macro_rules! either {
    ($member:expr, $method:ident($($argument:expr),*)) => {
        match $member {
            GroupMember::Classic(member) => member.$method($($argument),*),
            GroupMember::Consumer(member) => member.$method($($argument),*),
        }
    };
}

impl GroupMember {
    pub(crate) fn subscribe(&mut self, topics: Vec<String>) {
        either!(self, subscribe(topics));
    }

    pub(crate) fn identity(&self) -> Option<&Identity> {
        either!(self, identity())
    }

    pub(crate) fn instance_id(&self) -> Option<&str> {
        either!(self, instance_id())
    }

    pub(crate) fn next_ms(&self) -> Option<i64> {
        either!(self, next_ms())
    }

    pub(crate) fn poll(&mut self, now_ms: i64) -> Vec<Action> {
        either!(self, poll(now_ms))
    }

    pub(crate) fn coordinator_found(&mut self, found: bool, now_ms: i64) {
        either!(self, coordinator_found(found, now_ms));
    }

    pub(crate) fn fail(&mut self, code: ErrorCode) {
        either!(self, fail(code));
    }

    pub(crate) fn gave_up(&mut self) {
        either!(self, gave_up());
    }

    pub(crate) fn group_said(&mut self, code: ErrorCode, now_ms: i64) {
        either!(self, group_said(code, now_ms));
    }

    /// Returns the member id to leave with when the consumer is closed. `None` for a static member
    /// of the classic protocol, which is expected back.
    pub(crate) fn leaving_id(&self) -> Option<&str> {
        match self {
            Self::Classic(member) if member.instance_id().is_some() => None,
            Self::Classic(member) => member.member_id(),
            Self::Consumer(member) => member
                .identity()
                .map(|identity| identity.member_id.as_str()),
        }
    }

    /// Returns the member if it uses the classic protocol.
    pub(crate) fn classic(&mut self) -> Option<&mut Membership> {
        match self {
            Self::Classic(member) => Some(member),
            Self::Consumer(_) => None,
        }
    }

    /// Returns the member if it uses the consumer protocol.
    pub(crate) fn consumer(&mut self) -> Option<&mut AssignedMembership> {
        match self {
            Self::Classic(_) => None,
            Self::Consumer(member) => Some(member),
        }
    }
}
