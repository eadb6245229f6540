//! The client tags with which Klamm's own Streams library asks for help with deployments.
//!
//! Tags are part of Kafka's member record, so they survive a change of coordinators without a new format.
//! A member without them, such as Java's, is treated exactly as Kafka treats it.

use klamm_protocol::messages::StreamsGroupHeartbeatRequest;

use super::member::Member;
use super::state::StoredStreamsGroup;

/// The ids of the subtopologies that the member can run, with commas. This tag asks for the help.
const SUBTOPOLOGIES: &str = "klamm.subtopologies";
/// A random id of this start of the member's process.
pub(super) const START: &str = "klamm.start";
/// The number of members that the process starts with.
pub(super) const THREADS: &str = "klamm.threads";
/// The stream thread has been a member before.
pub(super) const REJOINS: &str = "klamm.rejoins";
/// The member may run with less than the group's topology.
pub(super) const MAY_BE_OLDER: &str = "klamm.may.be.older";
/// The member's process is about to close, and wants others to take its tasks first.
pub(super) const LEAVING: &str = "klamm.leaving";

/// Returns the value of a tag in a heartbeat.
pub(super) fn of_request<'r>(
    request: &'r StreamsGroupHeartbeatRequest<'_>,
    key: &str,
) -> Option<&'r str> {
    request
        .client_tags
        .iter()
        .flatten()
        .find(|tag| tag.key == key)
        .map(|tag| &*tag.value)
}

/// Returns whether the sender of a joining heartbeat asks for help with deployments.
pub(super) fn asks_for_help(request: &StreamsGroupHeartbeatRequest<'_>) -> bool {
    of_request(request, SUBTOPOLOGIES).is_some()
}

impl Member {
    pub(super) fn tag(&self, key: &str) -> Option<&str> {
        self.profile
            .client_tags
            .iter()
            .find(|tag| tag.key == key)
            .map(|tag| &*tag.value)
    }

    pub(super) fn asks_for_help(&self) -> bool {
        self.tag(SUBTOPOLOGIES).is_some()
    }

    pub(super) fn can_run(&self, subtopology: &str) -> bool {
        self.tag(SUBTOPOLOGIES)
            .is_none_or(|ids| ids.split(',').any(|id| id == subtopology))
    }
}

impl StoredStreamsGroup {
    /// Returns whether all members understand warm-up tasks and changes of the topology.
    pub(super) fn all_ask_for_help(&self) -> bool {
        self.members.values().all(|member| member.asks_for_help())
    }

    /// Returns whether the member's process is about to close. One thread's word counts for all.
    pub(super) fn is_leaving(&self, member: &Member) -> bool {
        let says_so = |thread: &Member| {
            thread.tag(LEAVING).is_some() && thread.tag(START) == member.tag(START)
        };
        says_so(member) || self.companions(member).any(|companion| says_so(companion))
    }

    /// Returns whether the member lacks a part of the group's topology.
    pub(super) fn is_stale(&self, member: &Member) -> bool {
        self.topology
            .as_ref()
            .is_some_and(|topology| member.profile.topology_epoch < topology.epoch)
    }
}
