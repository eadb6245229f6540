//! The kinds of plug-in that Kafka Connect's REST API tells apart.

use serde::Serialize;

use super::{Plugin, PluginKind, Plugins};

/// Named after Java's interfaces.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize)]
#[serde(rename_all = "snake_case")]
#[allow(missing_docs)]
pub enum PluginRole {
    Sink,
    Source,
    Transformation,
    Predicate,
    Converter,
    HeaderConverter,
}

impl PluginRole {
    /// In the order of the REST API's list, connectors first.
    pub const ALL: [Self; 6] = [
        Self::Sink,
        Self::Source,
        Self::Transformation,
        Self::Predicate,
        Self::Converter,
        Self::HeaderConverter,
    ];
}

impl Plugin {
    #[doc(hidden)]
    pub fn roles(&self) -> &'static [PluginRole] {
        match self.kind {
            PluginKind::Source(_) => &[PluginRole::Source],
            PluginKind::Sink(_) => &[PluginRole::Sink],
            PluginKind::Transform(_) => &[PluginRole::Transformation],
            PluginKind::Predicate(_) => &[PluginRole::Predicate],
            PluginKind::Converter(_) if self.class.ends_with("HeaderConverter") => {
                &[PluginRole::HeaderConverter]
            }
            PluginKind::Converter(_) => &[PluginRole::Converter, PluginRole::HeaderConverter],
        }
    }

    /// Kafka's converters for numbers work, but its REST API does not list them.
    #[doc(hidden)]
    pub fn is_listed(&self) -> bool {
        let name = self
            .class
            .strip_prefix("org.apache.kafka.connect.converters.");
        name.is_none_or(|name| ["BooleanConverter", "ByteArrayConverter"].contains(&name))
    }
}

impl Plugins {
    #[doc(hidden)]
    pub fn listed(&self, role: PluginRole) -> impl Iterator<Item = &Plugin> {
        self.iter()
            .filter(move |plugin| plugin.is_listed() && plugin.roles().contains(&role))
    }
}
