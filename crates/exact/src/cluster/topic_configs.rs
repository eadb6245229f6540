//! The settings of a topic as its cluster describes them.

use std::collections::BTreeMap;

pub(crate) type Configs = BTreeMap<String, Config>;

#[derive(Debug, Clone)]
pub(crate) struct Config {
    pub(crate) value: String,
    /// Whether the topic sets it, as opposed to its broker.
    pub(crate) is_own: bool,
}

/// The settings that fence a topic of Apache Kafka, which has no roles. A transaction marker has 78 bytes and
/// is never compressed. Every other batch is larger once the broker has compressed it with gzip.
pub(crate) const FENCE: [(&str, &str); 2] =
    [("max.message.bytes", "78"), ("compression.type", "gzip")];

pub(crate) fn has_fence(configs: &Configs) -> bool {
    let (name, value) = FENCE[0];
    configs
        .get(name)
        .is_some_and(|config| config.value == value)
}
