//! The resource whose settings a command is about: a topic, a broker, a group or all brokers. Also
//! the texts that describe their changes.

use clap::Args;
use klamm_client::{
    AlterConfig, ConfigChange, ConfigEntry, ConfigResource, ConfigSource, ResourceType,
};
use klamm_config::Name;
use klamm_config::load::Note;
use klamm_config::setting::Scope;
use klamm_config::table;
use klamm_operations::units::without_unit;

/// Exactly one of these says whose settings are meant.
#[derive(Args, Debug)]
#[group(id = "resource", required = true, multiple = false)]
#[command(next_help_heading = "Resource (choose one)")]
pub(crate) struct Resource {
    /// A topic's settings
    #[arg(short, long, value_name = "NAME")]
    topic: Option<String>,

    /// One broker's settings
    #[arg(long, value_name = "ID", value_parser = clap::value_parser!(i32).range(0..))]
    broker: Option<i32>,

    /// Cluster-wide defaults for all brokers
    #[arg(long)]
    cluster: bool,

    /// A group's settings
    #[arg(short, long, value_name = "NAME")]
    group: Option<String>,

    /// The settings of a client metrics subscription
    #[arg(long, value_name = "NAME")]
    client_metrics: Option<String>,
}

impl Resource {
    pub(crate) fn resource(&self) -> ConfigResource {
        match (&self.topic, &self.group, &self.client_metrics) {
            (Some(topic), ..) => ConfigResource::topic(topic),
            (_, Some(group), _) => ConfigResource::group(group),
            (.., Some(name)) => ConfigResource {
                kind: ResourceType::ClientMetrics,
                name: name.clone(),
            },
            _ => ConfigResource::broker(self.broker),
        }
    }
}

/// Returns the resource's name in messages.
pub(crate) fn name_of(resource: &ConfigResource) -> String {
    match (resource.kind, resource.name.as_str()) {
        (ResourceType::Topic, name) => format!("topic {name}"),
        (ResourceType::Broker, "") => "cluster".to_owned(),
        (ResourceType::Broker, id) => format!("broker {id}"),
        (ResourceType::BrokerLogger, id) => format!("loggers of broker {id}"),
        (ResourceType::ClientMetrics, name) => format!("client metrics {name}"),
        (ResourceType::Group, name) => format!("group {name}"),
    }
}

/// Whether the value was set at run time for this very resource.
pub(crate) fn is_own(resource: &ConfigResource, entry: &ConfigEntry) -> bool {
    let own = match (resource.kind, resource.name.as_str()) {
        (ResourceType::Topic, _) => ConfigSource::DynamicTopic,
        (ResourceType::Broker, "") => ConfigSource::DynamicDefaultBroker,
        (ResourceType::Broker, _) => ConfigSource::DynamicBroker,
        (ResourceType::BrokerLogger, _) => ConfigSource::DynamicBrokerLogger,
        (ResourceType::ClientMetrics, _) => ConfigSource::ClientMetrics,
        (ResourceType::Group, _) => ConfigSource::Group,
    };
    entry.source == own
}

/// Returns the source of a value, in a word or two.
pub(crate) fn source_text(source: ConfigSource) -> &'static str {
    match source {
        ConfigSource::DynamicTopic => "topic",
        ConfigSource::DynamicBroker => "broker",
        ConfigSource::DynamicDefaultBroker => "cluster",
        ConfigSource::StaticBroker => "broker's file",
        ConfigSource::Default => "default",
        ConfigSource::DynamicBrokerLogger => "logger",
        ConfigSource::ClientMetrics => "client metrics",
        ConfigSource::Group => "group",
        ConfigSource::Unknown(_) => "unknown",
    }
}

/// Returns the value, or a marker that says why it is not shown.
pub(crate) fn shown_value(entry: &ConfigEntry) -> &str {
    match &entry.value {
        Some(value) => value,
        None if entry.is_sensitive => "(hidden)",
        None => "(none)",
    }
}

/// Returns a change that sets a value. The value may have a unit, as `7d`.
pub(crate) fn set(kind: ResourceType, name: &str, value: &str) -> AlterConfig {
    let value = scope_of(kind).map_or_else(
        || value.to_owned(),
        |scope| without_unit(scope, name, value),
    );
    AlterConfig {
        name: name.to_owned(),
        change: ConfigChange::Set(value),
    }
}

pub(crate) fn delete(name: &str) -> AlterConfig {
    AlterConfig {
        name: name.to_owned(),
        change: ConfigChange::Delete,
    }
}

/// Warns of those settings that Klamm's brokers accept without acting on them.
pub(crate) fn warn_of_no_effect<'a>(kind: ResourceType, names: impl IntoIterator<Item = &'a str>) {
    for name in names {
        if let Some(note) = no_effect(kind, name) {
            tracing::warn!(target: "klamm::config::resource", "{name} {note}");
        }
    }
}

fn no_effect(kind: ResourceType, name: &str) -> Option<Note> {
    if let (ResourceType::Broker, Name::Unknown(_)) = (kind, klamm_config::classify(name)) {
        return Some(Note::Unknown);
    }
    table::find(scope_of(kind)?, name).and_then(Note::of)
}

/// Returns the scope of a resource's settings in the table. Loggers have none.
pub(crate) fn scope_of(kind: ResourceType) -> Option<Scope> {
    match kind {
        ResourceType::Topic => Some(Scope::Topic),
        ResourceType::Broker => Some(Scope::Broker),
        ResourceType::Group => Some(Scope::Group),
        ResourceType::ClientMetrics => Some(Scope::ClientMetrics),
        ResourceType::BrokerLogger => None,
    }
}

/// Returns the text that reports a change.
pub(crate) fn describe_change(alter: &AlterConfig) -> String {
    let named = klamm_config::classify(&alter.name);
    let is_secret =
        matches!(named, Name::Known(setting) | Name::OfListener(setting) if setting.is_sensitive());
    match &alter.change {
        ConfigChange::Set(_) if is_secret => format!("{}=(hidden)", alter.name),
        ConfigChange::Set(value) => format!("{}={value}", alter.name),
        ConfigChange::Delete => format!("{} deleted", alter.name),
        ConfigChange::Append(value) => format!("{}: appended {value}", alter.name),
        ConfigChange::Subtract(value) => format!("{}: removed {value}", alter.name),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn settings_without_effect_are_told_from_those_with_one() {
        let cases = [
            (
                ResourceType::Broker,
                "sasl.login.class",
                Some(Note::JavaClass),
            ),
            (ResourceType::Broker, "num.io.threads", Some(Note::Moot)),
            (ResourceType::Broker, "log.retention.ms", None),
            (ResourceType::Topic, "retention.ms", None),
            (ResourceType::Topic, "no.such.setting", None),
            (ResourceType::Broker, "no.such.setting", Some(Note::Unknown)),
        ];
        for (kind, name, expected) in cases {
            assert_eq!(no_effect(kind, name), expected, "{name}");
        }
    }
}
