//! A topic as rules see it: by what its values mean, and not by how they are written.

use std::collections::BTreeSet;

use super::rule::{NAME, PARTITIONS, REPLICATION_FACTOR};
use crate::layers::Values;
use crate::setting::Scope;
use crate::table;
use crate::value::Value;

/// A retention without a limit, which is above every other.
pub(super) const UNLIMITED: i64 = i64::MAX;
/// Overrides `segment.bytes`.
const INTERNAL_SEGMENT_BYTES: &str = "internal.segment.bytes";
/// The settings that give others their meaning, or tell a service's topic.
pub(super) const ALWAYS_NEEDED: [&str; 6] = [
    "cleanup.policy",
    INTERNAL_SEGMENT_BYTES,
    "local.retention.bytes",
    "local.retention.ms",
    "retention.bytes",
    "retention.ms",
];

/// A topic as it is, or as it would be. A fact that is missing is not judged.
#[derive(Clone, Debug, Default)]
pub struct TopicFacts {
    /// Its name.
    pub name: String,
    /// The number of its partitions.
    pub partitions: Option<usize>,
    /// The numbers of replicas that its partitions have, once their reassignments are complete.
    pub replicas: BTreeSet<usize>,
    /// The settings that it has itself.
    pub own: Values,
    /// The values that apply where it has none of its own.
    pub inherited: Values,
}

impl TopicFacts {
    /// Returns the values that a clause judges.
    pub(super) fn values(&self, clause: &str) -> Vec<Value> {
        let number = |count: &usize| Value::Integer(*count as i64);
        match clause {
            NAME => vec![Value::Text(self.name.clone())],
            PARTITIONS => self.partitions.iter().map(number).collect(),
            REPLICATION_FACTOR => self.replicas.iter().map(number).collect(),
            _ => self.setting(clause).into_iter().collect(),
        }
    }

    /// Returns the value in force. An invalid one is skipped, as by brokers.
    pub(super) fn setting(&self, name: &str) -> Option<Value> {
        let name = self.deciding(name);
        let setting = table::find(Scope::Topic, name)?;
        let value = [&self.own, &self.inherited]
            .into_iter()
            .find_map(|values| setting.parse(values.get(name)?).ok())
            // DescribeConfigs leaves out some settings that are not set. No broker has a default for those.
            .or_else(|| {
                setting
                    .broker_name
                    .is_none()
                    .then(|| setting.default_value())
            })?;

        match stands_for(name, &value) {
            Some(other) => self.setting(other),
            None => Some(comparable(name, value)),
        }
    }

    pub(super) fn sets(&self, name: &str) -> bool {
        self.own.contains_key(self.deciding(name))
    }

    pub(super) fn inherits(&self, name: &str) -> bool {
        !self.sets(name) && self.inherited.contains_key(name)
    }

    fn deciding<'n>(&self, name: &'n str) -> &'n str {
        if name == "segment.bytes" && self.own.contains_key(INTERNAL_SEGMENT_BYTES) {
            INTERNAL_SEGMENT_BYTES
        } else {
            name
        }
    }
}

/// Returns the other setting that applies in place of this value.
pub(super) fn stands_for(setting: &str, value: &Value) -> Option<&'static str> {
    match (setting, value) {
        ("local.retention.bytes", Value::Integer(-2)) => Some("retention.bytes"),
        ("local.retention.ms", Value::Integer(-2)) => Some("retention.ms"),
        ("remote.copy.lag.bytes", Value::Integer(-1)) => Some("local.retention.bytes"),
        ("remote.copy.lag.ms", Value::Integer(-1)) => Some("local.retention.ms"),
        _ => None,
    }
}

/// Turns a negative retention into [`UNLIMITED`].
pub(super) fn comparable(setting: &str, value: Value) -> Value {
    match value {
        Value::Integer(..0) if setting.contains("retention.") => Value::Integer(UNLIMITED),
        other => other,
    }
}
