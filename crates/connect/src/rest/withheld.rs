//! Takes out of an answer what the caller's [`Sight`] lacks, whichever worker has the connector.

use klamm_client::AclOperation::DescribeConfigs;
use serde_json::{Value, json};

use crate::config::HIDDEN;
use crate::herder::Refusal;
use crate::rights::{Sight, by_name};

/// The members of a task's facts whose texts are names. Any other text is a message.
const NAMING_FACTS: [&str; 5] = ["topic", "schema", "table", "state", "lost_topic_gaps"];

/// Filters the status of a connector or of one task. A caller who sees the settings gets a note in
/// place of each message, so that a task with a warning does not look healthy.
pub(super) fn filter_status(sight: Sight, connector: &str, status: &mut Value) {
    match status {
        _ if sight.has_messages => {}
        Value::Array(tasks) => {
            for task in tasks {
                filter_status(sight, connector, task);
            }
        }
        Value::Object(members) => {
            members.retain(|name, _| sight.has_settings || (name != "trace" && name != "warnings"));
            for (name, member) in members {
                match name.as_str() {
                    "trace" | "warnings" | "facts" => hide_messages(connector, member),
                    _ => filter_status(sight, connector, member),
                }
            }
        }
        _ => {}
    }
}

/// Returns the refusal of offsets that are not a sink's. A source's hold keys, cursors and addresses.
pub(super) fn offsets(connector: &str) -> Refusal {
    let right = by_name(DescribeConfigs, connector);
    Refusal::new(
        403,
        format!(
            "User is denied these offsets, which may contain record data. Viewing them requires {right}"
        ),
    )
}

/// Returns the text that stands for a message.
pub(super) fn note(connector: &str) -> String {
    let right = by_name(DescribeConfigs, connector);
    format!("{HIDDEN} The message may contain record data. Viewing it requires {right}")
}

fn hide_messages(connector: &str, value: &mut Value) {
    match value {
        Value::String(_) => *value = json!(note(connector)),
        Value::Array(items) => {
            for item in items {
                hide_messages(connector, item);
            }
        }
        Value::Object(members) => {
            for (name, member) in members {
                if !NAMING_FACTS.contains(&name.as_str()) {
                    hide_messages(connector, member);
                }
            }
        }
        _ => {}
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_status_keeps_its_states_and_figures_and_no_message() {
        let with = |text: &str| {
            let tables = json!([{ "table": "cards", "state": "waiting", "lag": 4, "reason": text, "error": text }]);
            let facts = json!({ "gaps": 1, "tables": tables, "copy": { "tables": tables } });
            let job =
                json!({ "state": "RUNNING", "trace": text, "warnings": [text], "facts": facts });
            json!({ "name": "pay", "connector": job, "tasks": [job] })
        };
        let filtered = |has_settings| {
            let mut status = with("RECORD");
            let sight = Sight {
                has_settings,
                ..Sight::default()
            };
            filter_status(sight, "pay", &mut status);
            status
        };

        assert_eq!(filtered(true), with(&note("pay")));
        let watched = filtered(false).to_string();
        assert!(
            !watched.contains("RECORD") && !watched.contains("trace"),
            "{watched}"
        );
    }
}
