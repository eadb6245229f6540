//! Finds the rights that a connector's settings demand of their author.
//!
//! A connector runs with the worker's login, on the worker's machine. Its author must not gain
//! rights through that. A plug-in or a client setting that is not known here to be harmless demands
//! a right of its own.

use klamm_client::AclOperation::{self, Alter, Create, Read, Write};

use crate::Plugin;
use crate::config::Settings;
use crate::exposure::{clients, machine};
use crate::topic_scope::{TOPIC_SCOPE, TopicScope, Topics, has_topic_letters};
use crate::unstable::{PluginKind, items};
use crate::validation::DEAD_LETTERS;

const OFFSETS_TOPIC: &str = "offsets.storage.topic";
const GROUP: &str = "consumer.override.group.id";
/// The settings that decide which rights are checked. A provider's value could change after the check.
const DECIDING: [&str; 7] = [
    "connector.class",
    "topics",
    "topics.regex",
    TOPIC_SCOPE,
    DEAD_LETTERS,
    OFFSETS_TOPIC,
    GROUP,
];

/// A right that a setting needs.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct Demand {
    pub(super) setting: String,
    pub(super) need: Need,
}

#[derive(Debug, PartialEq, Eq)]
pub(super) enum Need {
    /// A right on a topic, or on a resource that is named like one.
    Topic(AclOperation, String),
    /// A right on every topic with this prefix, present or future.
    Prefix(AclOperation, String),
    /// ALTER on a plug-in's resource. The reason lets an author change the settings instead of
    /// asking for the right.
    Plugin {
        resource: String,
        reason: &'static str,
    },
    /// READ on a consumer group.
    Group(String),
    /// ALTER on the cluster, for this reason. Such a user could grant themselves every right.
    Administrator(&'static str),
}

/// Returns the demands of settings whose variables are not resolved yet.
pub(super) fn of_variables(written: &Settings, providers: &[String]) -> Vec<Demand> {
    let mut demands = Vec::new();
    for (name, value) in written {
        let mut demand = |need| {
            demands.push(Demand {
                setting: name.clone(),
                need,
            })
        };
        let is_provided = |variable: &&str| {
            variable
                .split_once(':')
                .is_some_and(|(provider, _)| providers.iter().any(|known| known == provider))
        };

        // This finds every variable that a provider would, and perhaps more.
        for variable in value
            .split("${")
            .skip(1)
            .map(|rest| rest.split('}').next().unwrap_or(rest))
            .filter(is_provided)
        {
            demand(secret(variable));
            if DECIDING.contains(&name.as_str()) {
                demand(Need::Administrator(
                    "the setting's value determines which permissions are required, and a config provider variable can \
                     change later",
                ));
            }
        }

        // With nested variables, a provider might read another path than the one that was checked above.
        if value.split('}').any(|part| part.matches("${").count() > 1) && !providers.is_empty() {
            demand(Need::Administrator(
                "the setting has a config provider variable nested inside another",
            ));
        }
    }
    demands
}

/// Returns the demands of resolved settings.
pub(super) fn of_connector(plugin: &Plugin, settings: &Settings) -> Vec<Demand> {
    let mut demands = Vec::new();
    let mut demand = |setting: &str, need| {
        demands.push(Demand {
            setting: setting.to_owned(),
            need,
        })
    };
    let filled = |name: &str| {
        settings
            .get(name)
            .map(|text| text.trim())
            .filter(|text| !text.is_empty())
    };

    let is_source = matches!(plugin.kind(), PluginKind::Source(_));
    let creates_topics = settings
        .keys()
        .any(|name| name.starts_with("topic.creation."));
    // The topics of a source or of a pattern are not known in advance. So the rights are checked on the scope,
    // `klamm.topics`, to which tasks are confined. A sink's list of topics is checked name by name below.
    let operations: &[_] = if is_source && creates_topics {
        &[Write, Create]
    } else if is_source {
        &[Write]
    } else if filled("topics.regex").is_some() {
        &[Read]
    } else {
        &[]
    };
    // The validation refuses a scope that cannot be read, and so does a task.
    for part in TopicScope::of(settings).iter().flat_map(TopicScope::parts) {
        for &operation in operations {
            demand(
                TOPIC_SCOPE,
                match part {
                    Topics::Named(name) => Need::Topic(operation, name.clone()),
                    Topics::Prefixed(prefix) => Need::Prefix(operation, prefix.clone()),
                },
            );
        }
    }

    if is_source {
        if let Some(name) = filled(OFFSETS_TOPIC) {
            demand(OFFSETS_TOPIC, topic(Read, name));
            demand(OFFSETS_TOPIC, topic(Write, name));
        }
    } else {
        for name in items(filled("topics").unwrap_or_default()) {
            demand("topics", topic(Read, name));
        }
        if let Some(name) = filled(DEAD_LETTERS) {
            demand(DEAD_LETTERS, topic(Write, name));
        }
    }

    for (name, value) in settings {
        if name == GROUP {
            demand(name, Need::Group(value.clone()));
        } else if let Some(reason) = clients::danger(name, value, settings) {
            // This is a setting of a Kafka client that is not known to be harmless.
            demand(name, Need::Administrator(reason));
        } else if machine::names_file(name, value) {
            // The path of a key or a trust store needs a right on that file, as a variable does.
            demand(name, secret(&format!("file:{}", value.trim())));
        }
    }

    // A connector that can reach the worker's files, programs or cloud identity needs a right on its plug-in.
    if let Some(reach) = machine::reach(plugin.class(), settings, machine::is_in_environment) {
        let resource = format!("/connector-plugins/{}", plugin.class());
        demand(
            reach.setting,
            Need::Plugin {
                resource,
                reason: reach.reason,
            },
        );
    }
    demands
}

/// A client might drop the odd characters of a name, and then use a topic that was not checked.
fn topic(operation: AclOperation, name: &str) -> Need {
    if has_topic_letters(name) {
        Need::Topic(operation, name.to_owned())
    } else {
        Need::Administrator("the setting contains an invalid topic name")
    }
}

/// The right is ALTER, as for a mask, because many users have READ on the topic `*`, which covers every name.
fn secret(variable: &str) -> Need {
    // Such a path could begin with a prefix that an ACL allows, or avoid one that an ACL denies.
    if variable
        .split(['/', ':'])
        .any(|part| matches!(part, "." | ".."))
        || variable.contains("//")
    {
        Need::Administrator("its path has ., .. or //")
    } else {
        Need::Topic(Alter, format!("/secrets/{variable}"))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_variable_of_a_provider_is_a_demand() {
        let needs = |name: &str, value: &str| -> Vec<Need> {
            let settings = Settings::from([(name.to_owned(), value.to_owned())]);
            of_variables(&settings, &["file".to_owned()])
                .into_iter()
                .map(|demand| demand.need)
                .collect()
        };
        let right = |name: &str| Need::Topic(Alter, name.to_owned());
        assert_eq!(
            needs("url", "${file:/a:user}:${file:/b:word}@${topic}${other:x}"),
            [
                right("/secrets/file:/a:user"),
                right("/secrets/file:/b:word")
            ]
        );
        let suspicious = [
            ("url", "${file:/shop/../ops/db:word}"),
            ("url", "${file:/ops//db:word}"),
            ("url", "${file:/shop/${x/../../ops/db:word}"),
            ("topics", "${file:/shop/db:topics}"),
        ];
        for (name, value) in suspicious {
            assert!(
                needs(name, value)
                    .iter()
                    .any(|need| matches!(need, Need::Administrator(_))),
                "{value}"
            );
        }
    }
}
