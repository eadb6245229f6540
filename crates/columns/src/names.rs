//! Names of topics, and names that are made of them.

/// Replaces the characters that a topic's name cannot have by underscores.
pub fn topic_name(name: &str) -> String {
    name.replace(
        |c: char| !c.is_ascii_alphanumeric() && !".-".contains(c),
        "_",
    )
}

/// Fills in `${topic}`; `${table}`, the topic's name after its last dot; and `${schema}`, the part before that.
pub fn expand(template: &str, topic: &str) -> String {
    template
        .replace("${topic}", topic)
        .replace("${table}", last_part(topic))
        .replace("${schema}", topic.rsplit('.').nth(1).unwrap_or_default())
}

pub(crate) fn last_part(topic: &str) -> &str {
    topic.rsplit('.').next().unwrap_or(topic)
}
