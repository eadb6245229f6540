//! Topics by pattern: `^orders-.*` on a command line stands for every topic whose name matches it.
//!
//! A topic's name never begins with `^`, so the two cannot be mixed up; kcat does the same.

use klamm_client::Admin;
use klamm_text::pattern::Pattern;

use crate::terminal::failure::{Failure, note};

/// The topics in which the schema registry and Connect keep their state, under their usual names.
const OF_SERVICES: [&str; 5] = [
    "_schemas",
    "connect-configs",
    "connect-offsets",
    "connect-status",
    "connect-statuses",
];

/// Whether this stands for several topics.
pub(crate) fn is_pattern(name: &str) -> bool {
    name.starts_with('^')
}

/// Returns the names, each once, with every pattern replaced by the topics that match it. A pattern
/// that matches nothing is an error.
pub(crate) async fn topics_matching(
    admin: &Admin,
    names: &[String],
) -> Result<Vec<String>, Failure> {
    if !names.iter().any(|name| is_pattern(name)) {
        return Ok(names.to_vec());
    }
    let existing = admin.list_topics(false).await?;
    expand(
        names,
        &existing
            .iter()
            .map(|topic| &*topic.name)
            .collect::<Vec<_>>(),
    )
}

/// Returns what [`topics_matching`] does, without the services' topics that the names do not ask for.
pub(crate) async fn users_topics_matching(
    admin: &Admin,
    names: &[String],
) -> Result<Vec<String>, Failure> {
    let mut topics = topics_matching(admin, names).await?;
    let spared: Vec<_> = topics
        .extract_if(.., |topic| is_left_out(topic, names))
        .collect();
    if !spared.is_empty() {
        note(&format!(
            "the pattern skips the internal topics of services such as the schema registry and Connect, which \
             must be specified by name: {}",
            spared.join(", ")
        ));
    }
    Ok(topics)
}

/// Whether a topic is a service's, and no name asks for it. A pattern does if it begins as the topic does: with `^_`
/// or `^connect`.
pub(crate) fn is_left_out(topic: &str, names: &[String]) -> bool {
    let start = if topic.starts_with('_') {
        "^_"
    } else {
        "^connect"
    };
    let asks = |name: &String| name == topic || name.starts_with(start);
    OF_SERVICES.contains(&topic) && !names.iter().any(asks)
}

fn expand(names: &[String], existing: &[&str]) -> Result<Vec<String>, Failure> {
    let mut topics: Vec<String> = Vec::new();
    for name in names {
        let mut found = if is_pattern(name) {
            matching(name, existing)?
        } else {
            vec![name.clone()]
        };
        found.retain(|topic| !topics.contains(topic));
        topics.append(&mut found);
    }
    Ok(topics)
}

fn matching(pattern: &str, existing: &[&str]) -> Result<Vec<String>, Failure> {
    let regex = Pattern::new(pattern).map_err(|error| {
        Failure::usage(format!("'{pattern}' is not a regular expression: {error}"))
    })?;

    let mut found = Vec::new();
    for &name in existing {
        if regex
            .is_found_in(name)
            .map_err(|error| Failure::new(error.to_string()))?
        {
            found.push(name.to_owned());
        }
    }

    if found.is_empty() {
        Err(Failure::new(format!(
            "no topic matches {pattern}; klamm topic list shows the topics"
        )))
    } else {
        Ok(found)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_services_topic_has_to_be_asked_for() {
        let table = [
            ("_schemas", "^.*", true),
            ("connect-status", "^c", true),
            ("connect-status", "^connect-", false),
            ("_schemas", "^_", false),
            ("_schemas", "_schemas", false),
            ("connect-orders", "^.*", false),
        ];
        for (topic, name, expected) in table {
            assert_eq!(
                is_left_out(topic, &[name.to_owned()]),
                expected,
                "{topic} {name}"
            );
        }
    }

    #[test]
    fn patterns_stand_for_the_topics_that_match() {
        let existing = ["orders-de", "orders-fr", "payments"];
        let table: [(&[&str], Option<&[&str]>); 6] = [
            (&["^orders-"], Some(&["orders-de", "orders-fr"])),
            (
                &["orders-fr", "^orders-.*$", "new"],
                Some(&["orders-fr", "orders-de", "new"]),
            ),
            (&["^(?!orders-de)\\w+-"], Some(&["orders-fr"])),
            (&["orders"], Some(&["orders"])),
            (&["^nothing"], None),
            (&["^("], None),
        ];
        for (names, expected) in table {
            let names: Vec<String> = names.iter().map(|name| (*name).to_owned()).collect();
            let expected =
                expected.map(|topics| topics.iter().map(|t| (*t).to_owned()).collect::<Vec<_>>());
            assert_eq!(expand(&names, &existing).ok(), expected, "{names:?}");
        }
    }
}
