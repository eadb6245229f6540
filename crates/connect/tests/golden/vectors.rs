//! Runs the vectors of a folder and compares their outcomes.

use std::fs;

use klamm_connect::config::Settings;
use klamm_connect::{Error, Plugin, Plugins};
use serde_json::Value as Json;

/// An error with the step at which it came.
pub(crate) type Failure = (&'static str, Error);

pub(crate) fn read(kind: &str) -> Vec<Json> {
    let mut paths: Vec<_> = fs::read_dir(crate::golden::folder().join(kind))
        .unwrap()
        .map(|entry| entry.unwrap().path())
        .collect();
    paths.sort();
    let text: String = paths
        .iter()
        .map(|path| fs::read_to_string(path).unwrap())
        .collect();
    serde_json::Deserializer::from_str(&text)
        .into_iter()
        .map(Result::unwrap)
        .collect()
}

/// Fails with all vectors whose outcome is not the recorded one. Results are compared as canonical text.
pub(crate) fn check(
    vectors: &[Json],
    run: impl Fn(&Json) -> Result<String, Failure>,
    expected: impl Fn(&Json) -> String,
) {
    assert!(!vectors.is_empty(), "there are no vectors");
    let difference = |vector: &Json| match (run(vector), vector.get("error")) {
        (Ok(found), None) if found == expected(vector) => None,
        (Err(failure), Some(error)) if is_recorded(&failure, error) => None,
        (found, _) => Some(format!("{vector}\n  gave {found:?}")),
    };
    let wrong: Vec<_> = vectors.iter().filter_map(difference).collect();
    assert!(
        wrong.is_empty(),
        "{} of {} vectors differ:\n{}",
        wrong.len(),
        vectors.len(),
        wrong.join("\n")
    );
}

/// Step, class and message must be equal. Of a cause only the class is, since its text comes from Java's
/// libraries.
fn is_recorded((step, error): &Failure, recorded: &Json) -> bool {
    let simple = |error: &Error| error.class().rsplit('.').next().unwrap();
    let cause = recorded["cause"]
        .as_str()
        .and_then(|cause| cause.split(':').next());
    // Without a `toString`, Java prints an object as its class and address; Klamm names the thing instead.
    let message = recorded["message"].as_str().unwrap_or("null");
    let is_same_message = match message.rsplit_once(' ') {
        Some((head, object)) if object.starts_with("org.apache.") && object.contains('@') => {
            error.message().starts_with(head)
        }
        _ => error.message() == message,
    };
    recorded["at"] == *step
        && recorded["class"] == simple(error)
        && is_same_message
        && (cause.is_none() || error.cause().map(simple) == cause)
}

pub(crate) fn plugin(name: &Json) -> Plugin {
    let ending = format!(".{}", name.as_str().unwrap());
    Plugins::built_in()
        .iter()
        .find(|plugin| plugin.class().ends_with(&ending))
        .expect(&ending)
        .clone()
}

pub(crate) fn settings(vector: &Json) -> Settings {
    let given = vector["config"]
        .as_object()
        .into_iter()
        .flatten()
        .filter(|(_, value)| !value.is_null());
    given
        .map(|(name, value)| {
            (
                name.clone(),
                value
                    .as_str()
                    .map_or_else(|| value.to_string(), str::to_owned),
            )
        })
        .collect()
}
