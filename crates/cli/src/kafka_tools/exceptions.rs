//! Refusals as Java's admin client words them, for the lines of output that runbooks search.

use klamm_client::{ErrorCode, Refusal};

/// Returns the exception with its message, as Java prints one.
pub(super) fn exception(refusal: &Refusal) -> String {
    format!("{}: {}", class(refusal.code), message(refusal))
}

/// Returns the name of the exception's class. Most follow from the name of the code.
pub(super) fn class(code: ErrorCode) -> String {
    let name = match code {
        ErrorCode::REQUEST_TIMED_OUT => "TIMEOUT",
        ErrorCode::TOPIC_AUTHORIZATION_FAILED => "TOPIC_AUTHORIZATION",
        ErrorCode::CLUSTER_AUTHORIZATION_FAILED => "CLUSTER_AUTHORIZATION",
        _ => code.name().unwrap_or("UNKNOWN_SERVER"),
    };

    let mut class = "org.apache.kafka.common.errors.".to_owned();
    for word in name
        .split('_')
        .filter(|word| !["ERROR", "EXCEPTION"].contains(word))
    {
        let (initial, rest) = word.split_at(1);
        class.push_str(initial);
        class.push_str(&rest.to_lowercase());
    }
    class + "Exception"
}

/// Returns the broker's message, or the one that Java's client has for a bare code.
pub(super) fn message(refusal: &Refusal) -> String {
    let text = match (&refusal.message, refusal.code) {
        (Some(message), _) => message.as_str(),
        (_, ErrorCode::OFFSET_OUT_OF_RANGE) => {
            "The requested offset is not within the range of offsets maintained by the server."
        }
        (_, ErrorCode::UNKNOWN_TOPIC_OR_PARTITION) => {
            "This server does not host this topic-partition."
        }
        (_, ErrorCode::POLICY_VIOLATION) => {
            "Request parameters do not satisfy the configured policy."
        }
        (_, ErrorCode::TOPIC_AUTHORIZATION_FAILED) => "Topic authorization failed.",
        (_, ErrorCode::CLUSTER_AUTHORIZATION_FAILED) => "Cluster authorization failed.",
        (_, ErrorCode::PREFERRED_LEADER_NOT_AVAILABLE) => "The preferred leader was not available.",
        (_, ErrorCode::ELIGIBLE_LEADERS_NOT_AVAILABLE) => {
            "Eligible topic partition leaders are not available."
        }
        (_, code) => return code.to_string(),
    };
    text.to_owned()
}
