//! Validation of a heartbeat, before its group is looked up.
//!
//! A member sends `JOINING_EPOCH` (0) to join and -1 to leave. A static member sends `AWAY_EPOCH` (-2) to leave for
//! a while.

use klamm_protocol::messages::StreamsGroupHeartbeatRequest;
use klamm_protocol::messages::streams_group_heartbeat_request::{TaskIds, Topology};

use super::error::Refusal;
use super::member::{AWAY_EPOCH, JOINING_EPOCH};

/// The rebalance timeout in a request that leaves it as it is.
const TIMEOUT_UNCHANGED: i32 = -1;

/// Refuses a heartbeat that no group could accept.
pub(crate) fn validate(request: &StreamsGroupHeartbeatRequest<'_>) -> Result<(), Refusal> {
    let epoch = request.member_epoch;
    let is_blank = |text: Option<&str>| text.is_some_and(|text| text.trim().is_empty());
    let refuse = |reason| Err(Refusal::Invalid(reason));
    let has_regex = |topology: &Topology<'_>| {
        topology
            .subtopologies
            .iter()
            .any(|subtopology| !subtopology.source_topic_regex.is_empty())
    };

    if request.topology.as_ref().is_some_and(has_regex) {
        return refuse("Regular expressions for source topics are not supported");
    }
    if is_blank(Some(&request.member_id)) {
        return refuse("MemberId can't be empty.");
    }
    if is_blank(Some(&request.group_id)) {
        return refuse("GroupId can't be empty.");
    }
    if is_blank(request.instance_id.as_deref()) {
        return refuse("InstanceId can't be empty.");
    }
    if is_blank(request.rack_id.as_deref()) {
        return refuse("RackId can't be empty.");
    }

    if epoch < AWAY_EPOCH {
        return refuse("MemberEpoch is invalid");
    }
    if epoch == AWAY_EPOCH && request.instance_id.is_none() {
        return refuse("InstanceId can't be null");
    }
    if epoch == JOINING_EPOCH {
        validate_join(request)?;
    } else if request.topology.is_some() {
        return refuse("Topology can only be given when joining");
    }

    let given = [
        &request.active_tasks,
        &request.standby_tasks,
        &request.warmup_tasks,
    ]
    .map(Option::is_some);
    let is_consistent = given[0] == given[1] && given[1] == given[2];
    if is_consistent {
        Ok(())
    } else {
        refuse("Active, standby and warm-up tasks must be given together, or not at all")
    }
}

fn validate_join(request: &StreamsGroupHeartbeatRequest<'_>) -> Result<(), Refusal> {
    if request.rebalance_timeout_ms == TIMEOUT_UNCHANGED {
        return Err(Refusal::Invalid(
            "RebalanceTimeoutMs must be provided in the first request",
        ));
    }

    let is_empty = |tasks: &Option<Vec<TaskIds<'_>>>| tasks.as_ref().is_some_and(Vec::is_empty);
    if ![
        &request.active_tasks,
        &request.standby_tasks,
        &request.warmup_tasks,
    ]
    .into_iter()
    .all(is_empty)
    {
        return Err(Refusal::Invalid(
            "All lists of tasks must be given and empty when joining",
        ));
    }

    let Some(topology) = &request.topology else {
        return Err(Refusal::Invalid("Topology must be given when joining"));
    };
    if topology.epoch < 0 {
        let reason = format!(
            "the topology epoch is {}, but must not be negative",
            topology.epoch
        );
        return Err(Refusal::InvalidTopology(reason));
    }

    let mut changelogs = topology
        .subtopologies
        .iter()
        .flat_map(|subtopology| &subtopology.state_changelog_topics);
    // A changelog gets one partition for each task. The count 0 leaves the number to the coordinator.
    if let Some(topic) = changelogs.find(|topic| topic.partitions != 0) {
        let reason = format!(
            "changelog topic {} must not specify a number of partitions",
            topic.name
        );
        return Err(Refusal::InvalidTopology(reason));
    }
    Ok(())
}
