//! Choosing a share group's dead-letter topic requires WRITE on that topic.
//!
//! The broker writes dead-letter records with its own permissions. Without this check, anyone who may configure a
//! group could write to another team's topic.

use klamm_metadata::configs::ConfigResourceType;
use klamm_protocol::ErrorCode;
use klamm_security::acl::Operation;

use crate::handlers::describe_configs::dynamic_values;
use crate::requests::RequestContext;
use crate::security::authorization::Resource;

const TOPIC_SETTING: &str = "errors.deadletterqueue.topic.name";

/// Checks a new value for one of a group's settings. Keeping or removing the current topic needs no permission, so
/// that tools which send all of a group's settings keep working.
pub(super) fn check(
    context: &RequestContext<'_>,
    group_id: &str,
    setting: &str,
    value: &str,
) -> Result<(), (ErrorCode, String)> {
    let topic = value.trim();
    if setting != TOPIC_SETTING || topic.is_empty() {
        return Ok(());
    }
    let current = dynamic_values(&context.broker.image(), ConfigResourceType::Group, group_id);
    if current.get(TOPIC_SETTING).map(|name| name.trim()) == Some(topic) {
        return Ok(());
    }

    let checked = context.check(Operation::Write, Resource::Topic(topic));
    checked.map_err(|error_code| {
        let message =
            format!("setting {TOPIC_SETTING} requires WRITE on the topic that it specifies");
        (error_code, message)
    })
}
