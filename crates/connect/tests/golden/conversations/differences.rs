//! The differences from Kafka Connect that the replay accepts. Each rule changes what is expected, and says
//! why.

use regex::Regex;
use serde_json::{Value, json};

use super::{Scenario, text};
use crate::golden::broker::items;

/// Returns the pattern that a recorded text has to match.
pub(super) fn of_text(recorded: &str) -> String {
    // A trace has no Java frames, and causes outside of Connect are in the words of other libraries.
    if recorded.contains("<frames>") {
        let plain = recorded.replace("<frames>", "");
        let own = plain
            .trim_end_matches('\n')
            .split("\nCaused by: ")
            .take_while(|it| it.starts_with("org.apache.kafka.connect."));
        return of_text(&own.collect::<Vec<_>>().join("\nCaused by: ")) + "<any>";
    }
    // The broker has its own words for a refusal, and Java lists the choices in another order in each run.
    for cue in ["Unable to replicate the partition", "(case insensitive): "] {
        if let Some((start, _)) = recorded.split_once(cue) {
            return format!("{start}<any>");
        }
    }
    // The connectors on offer are listed by name. Kafka adds the exception's class from the second request
    // on.
    if let Some((start, _)) = recorded.split_once("PluginDesc{") {
        return start.replace("org.apache.kafka.connect.errors.ConnectException: ", "") + "<any>";
    }
    recorded.to_owned()
}

/// Returns a status without its warning of skipped records, which Kafka does not have. `None` for all else.
pub(super) fn without_skips(status: &Value) -> Option<Value> {
    let [warning] = &status.get("warnings")?.as_array()?[..] else {
        return None;
    };
    let mut plain = status.clone();
    plain.as_object_mut()?.remove("warnings");
    text(warning)
        .starts_with("errors.tolerance=all has skipped")
        .then_some(plain)
}

/// Takes the test's own plug-ins out of lists.
pub(super) fn drop_foreign_plugins(body: &mut Value) {
    match body {
        Value::Array(list) => {
            list.retain(|it| !text(it.get("class").unwrap_or(it)).starts_with("golden."));
            list.iter_mut().for_each(drop_foreign_plugins);
        }
        Value::Object(members) => members.values_mut().for_each(drop_foreign_plugins),
        _ => {}
    }
}

impl Scenario {
    /// Changes a recorded response, whose body is parsed, to the one that Klamm should give.
    pub(super) fn adjust(&self, request: &Value, recorded: &mut Value, actual: &Value) {
        let (path, message) = (
            text(&request["path"]),
            text(&recorded["body"]["message"]).to_owned(),
        );
        // A column depends on the length of the work folder's path.
        if let Some((start, rest)) = message.rsplit_once("column: ")
            && text(&request["body"]).contains(&self.marks["<dir>"])
        {
            recorded["body"]["message"] = json!(format!(
                "{start}column: <any>{}",
                rest.trim_start_matches(char::is_numeric)
            ));
        }
        // Every transform has a logger from the start, not only once its class is loaded.
        // So Klamm may name more loggers, but only below the one that was changed.
        let changed = items(&recorded["body"]);
        if let Some(logger) = path
            .strip_prefix("/admin/loggers/")
            .and_then(|rest| rest.split('?').next())
            && changed.len() > 1
            && items(&actual["body"])
                .iter()
                .all(|name| logger == "root" || text(name).starts_with(logger))
            && changed.iter().all(|it| items(&actual["body"]).contains(it))
        {
            recorded["body"] = actual["body"].clone();
        }
        // The recording's topics were renamed everywhere but in lists of offsets.
        for offset in recorded
            .pointer_mut("/body/offsets")
            .and_then(Value::as_array_mut)
            .into_iter()
            .flatten()
        {
            let is_made = |topic: &Value| {
                self.steps.iter().any(|step| {
                    [&step["create_topic"], &step["produce"], &step["topic"]].contains(&topic)
                })
            };
            if let Some(topic) = offset
                .pointer_mut("/partition/kafka_topic")
                .filter(|topic| !is_made(topic))
            {
                *topic = json!("<any>");
            }
        }
        hide_secrets(request, recorded);
        if self.is_standalone() {
            adjust_standalone(path, recorded, self.has_reset_topics.get());
        }
    }

    /// Whether a topic may hold more than was recorded: with a small `batch.size`, Kafka's file source holds
    /// lines back until the file grows.
    pub(super) fn is_held_back(&self, topic: &str) -> bool {
        let mut bodies = self
            .steps
            .iter()
            .flat_map(|step| text(&step["request"]["body"]).parse::<Value>());
        bodies.any(|settings| settings["topic"] == topic && settings["batch.size"] == "1")
    }
}

/// Kafka's standalone worker has faults that its distributed one has not.
fn adjust_standalone(path: &str, recorded: &mut Value, has_reset_topics: bool) {
    // The restart of an unknown connector ends in a NullPointerException.
    if text(&recorded["body"]["message"]).contains("\"connProps\" is null") {
        recorded["status"] = json!(404);
        recorded["body"] = json!({ "error_code": 404, "message": "Unknown connector: <any>" });
    }
    // The restart of an unknown task leaves a failed one behind.
    if let Some(Value::Array(tasks)) = recorded.pointer_mut("/body/tasks") {
        tasks.retain(|task| !text(&task["trace"]).contains("\"inputMap\" is null"));
    }
    // Used topics are never listed. This source has written to its topic, and writes nothing after the reset.
    if path == "/connectors/sa-1/topics" && !has_reset_topics {
        recorded["body"] = json!({ "sa-1": { "topics": ["sa-topic"] } });
    }
}

/// Kafka 4.3.1 shows the value of a config provider in an error. Kafka 4.4 and Klamm hide it.
fn hide_secrets(request: &Value, recorded: &mut Value) {
    let body: Value = text(&request["body"]).parse().unwrap_or_default();
    let settings = body
        .get("config")
        .unwrap_or(&body)
        .as_object()
        .into_iter()
        .flatten();
    for (name, _) in settings.filter(|(_, value)| text(value).contains("${file:")) {
        let shown = Regex::new(&format!(
            r#"Invalid value [^"$\\]* for configuration {name}: [^"\\]*"#
        ))
        .unwrap();
        let hidden = format!("Invalid value for configuration '{name}': <any>");
        *recorded = shown
            .replace_all(&recorded.to_string(), hidden)
            .parse()
            .unwrap();
    }
}
