//! Names of topics, and names that are made of them.

/// Replaces the characters that a topic's name cannot have by underscores.
pub fn topic_name(name: &str) -> String {
    name.replace(
        |c: char| !c.is_ascii_alphanumeric() && !".-".contains(c),
        "_",
    )
}

/// Fills in `${topic}`, and `${table}`: the topic's name after its last dot.
pub fn expand(template: &str, topic: &str) -> String {
    template
        .replace("${topic}", topic)
        .replace("${table}", topic.rsplit('.').next().unwrap_or(topic))
}
