//! The internal topics that rules spare.
//!
//! The registry, Connect, mirrors and backups create their topics as ordinary clients do. A name alone proves nothing,
//! so such a topic is spared only in the shape that its service gives it.

use super::TopicFacts;
use crate::value::Value;

/// Whether the brokers keep their own state in the topic. No rule covers it.
pub(super) fn is_of_brokers(topic: &str) -> bool {
    matches!(
        topic,
        "__consumer_offsets"
            | "__transaction_state"
            | "__share_group_state"
            | "__remote_log_metadata"
    )
}

/// Whether a clause does not apply, because the topic is a service's. The settings that a user adds are judged.
pub(super) fn is_spared(topic: &TopicFacts, clause: &str) -> bool {
    let Some(partitions_max) = partitions_of_service(&topic.name) else {
        return false;
    };
    let is_compacted =
        topic.setting("cleanup.policy") == Some(Value::List(vec!["compact".to_owned()]));
    let has_shape = is_compacted && topic.partitions.is_none_or(|count| count <= partitions_max);

    let is_users_choice = match clause {
        // Retention has no effect on a topic that is only compacted.
        "cleanup.policy" | "retention.bytes" | "retention.ms" => false,
        "segment.ms" if topic.name == "_klamm-backups" => false,
        _ => topic.sets(clause),
    };
    has_shape && !is_users_choice
}

/// Returns the default number of partitions, if a service has a topic of this name by default.
fn partitions_of_service(topic: &str) -> Option<usize> {
    let parts: Vec<_> = topic.split('.').collect();
    match parts[..] {
        ["connect-offsets"] | ["mm2-offsets", _, "internal"] => Some(25),
        ["connect-status" | "connect-statuses"] | ["mm2-status", _, "internal"] => Some(5),
        ["_schemas" | "_klamm-backups" | "connect-configs" | "heartbeats"]
        | ["mm2-configs" | "mm2-offset-syncs", _, "internal"]
        | [_, "heartbeats"]
        | [_, "checkpoints", "internal"] => Some(1),
        _ => None,
    }
}
