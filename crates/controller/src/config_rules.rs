//! The controller's interface to the table of settings.

use std::collections::BTreeMap;
use std::sync::Arc;

use klamm_metadata::configs::{ConfigMap, ConfigResource, ConfigResourceType, ConfigsImage};

/// The rules of settings that the controller does not know itself: which values are valid, which
/// settings are lists, and their defaults.
pub trait ConfigRules: Send + Sync {
    /// Checks changes to the resource's `stored` settings; the message says what is wrong. A stored
    /// setting that does not change is accepted, even if its name is no longer known. If a broker
    /// has checked its settings against its own file (`by_broker`), only names and single values
    /// are checked again.
    fn validate(
        &self,
        stored: &ConfigsImage,
        resource: &ConfigResource,
        changes: &ConfigChanges,
        by_broker: bool,
    ) -> Result<(), String>;

    /// Whether the setting is a list, so that entries can be appended and subtracted.
    fn is_list(&self, kind: ConfigResourceType, name: &str) -> bool;

    /// Returns the value without dynamic settings: from this node's file, or the built-in default.
    fn static_value(&self, kind: ConfigResourceType, name: &str) -> Option<String>;

    /// Returns the value of a topic's setting that is a number; `None` if the text is not valid.
    fn number(&self, name: &str, text: &str) -> Option<i64>;

    /// Returns the value of a topic's setting that is a boolean; `None` if the text is not valid.
    fn boolean(&self, name: &str, text: &str) -> Option<bool>;

    /// Returns all settings of a topic with these overrides, each with its source, for the response
    /// to CreateTopics.
    fn effective_topic_configs(
        &self,
        overrides: &BTreeMap<Arc<str>, Arc<str>>,
        node: &ConfigMap,
        cluster: &ConfigMap,
    ) -> Vec<EffectiveConfig>;
}

/// One setting in force.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct EffectiveConfig {
    /// Its name.
    pub name: String,
    /// Its value; none where it is a secret or not set.
    pub value: Option<String>,
    /// Whether it cannot be altered.
    pub read_only: bool,
    /// The setting's source, as in DescribeConfigs: 1 topic, 2 broker, 3 cluster, 4 file, 5
    /// default.
    pub source: i8,
    /// Whether the value is a secret.
    pub is_sensitive: bool,
}

/// Settings by name: a value, or none to remove it.
pub type ConfigChanges = BTreeMap<Arc<str>, Option<Arc<str>>>;
