//! The settings that Connect defines for every connector, as tools are shown them.
//!
//! `shown` places a setting in a tool's form. It takes the group, the position in it, the field's width and its
//! label. `check_whole` adds a check that words the whole error message itself.

#![allow(missing_docs)]

use std::collections::BTreeSet;

use super::PluginKind;
use super::versions::VersionRange;
use crate::Plugin;
use crate::config::Importance::{High, Low};
use crate::config::{ConfigDef, Setting, Width, patterns};
use crate::limits::NAME_BYTES_MAX;

const COMMON: &str = "Common";
const ERRORS: &str = "Error Handling";
const EXACTLY_ONCE: &str = "Exactly Once Support";

/// Returns Connect's settings for a source or a sink.
pub fn for_connector(plugin: &Plugin) -> ConfigDef {
    let own = if matches!(plugin.kind(), PluginKind::Source(_)) {
        source()
    } else {
        sink()
    };
    own.into_iter()
        .fold(for_any_connector(plugin), ConfigDef::define)
}

pub fn for_any_connector(plugin: &Plugin) -> ConfigDef {
    ConfigDef::of_every_connector().define(version_of(connector_version(), plugin))
}

impl ConfigDef {
    /// Returns the settings that Connect itself has for every connector, such as `name` and `tasks.max`.
    pub fn of_every_connector() -> Self {
        let parts = [
            identity(),
            converter("Key", 6),
            converter("Value", 8),
            converter("Header", 10),
            processing(),
            errors(),
        ];
        parts.into_iter().flatten().fold(Self::new(), Self::define)
    }
}

fn connector_version() -> Setting {
    version("connector.plugin.version").shown(COMMON, 3, Width::Medium, "Connector version")
}

fn identity() -> Vec<Setting> {
    vec![
        Setting::string("name")
            .check(check_name)
            .importance(High)
            .shown(COMMON, 1, Width::Medium, "Connector name")
            .doc("The connector's name, unique in its cluster."),
        Setting::string("connector.class")
            .importance(High)
            .shown(COMMON, 2, Width::Long, "Connector class")
            .doc("The plug-in to run, by class name or short name."),
        connector_version(),
        Setting::int("tasks.max")
            .default("1")
            .at_least(1)
            .importance(High)
            .shown(COMMON, 4, Width::Short, "Tasks max")
            .doc("The maximum number of tasks."),
        Setting::boolean("tasks.max.enforce")
            .default("true")
            .importance(Low)
            .shown(COMMON, 5, Width::Short, "Enforce tasks max")
            .doc("Whether a connector fails if it asks for more than tasks.max tasks."),
    ]
}

fn converter(label: &str, order: i32) -> Vec<Setting> {
    let part = label.to_lowercase();
    vec![
        Setting::class(format!("{part}.converter"))
            .optional()
            .importance(Low)
            .shown(
                COMMON,
                order,
                Width::Short,
                &format!("{label} converter class"),
            )
            .doc(format!(
                "The format of {part}s in topics. Overrides the worker's converter."
            )),
        version(&format!("{part}.converter.plugin.version"))
            .importance(Low)
            .shown(
                COMMON,
                order + 1,
                Width::Short,
                &format!("{label} converter version"),
            ),
    ]
}

fn processing() -> Vec<Setting> {
    vec![
        aliases("transforms")
            .shown("Transforms", 12, Width::Long, "Transforms")
            .doc("Names of the transforms, in the order in which they apply."),
        aliases("predicates")
            .shown("Predicates", 13, Width::Long, "Predicates")
            .doc("Names of the predicates that transforms use."),
        Setting::string("config.action.reload")
            .default("restart")
            .one_of(&["none", "restart"])
            .importance(Low)
            .shown(COMMON, 14, Width::Medium, "Reload Action")
            .doc("Has no effect, because values of the built-in config providers do not expire."),
    ]
}

fn errors() -> Vec<Setting> {
    vec![
        Setting::long("errors.retry.timeout")
            .default("0")
            .shown(ERRORS, 1, Width::Medium, "Retry Timeout for Errors")
            .doc("Milliseconds for which a converter or transform is retried; -1 for no limit."),
        Setting::long("errors.retry.delay.max.ms")
            .default("60000")
            .shown(
                ERRORS,
                2,
                Width::Medium,
                "Maximum Delay Between Retries for Errors",
            )
            .doc("The longest pause between two retries."),
        Setting::string("errors.tolerance")
            .default("none")
            .one_of(&["none", "all"])
            .shown(ERRORS, 3, Width::Short, "Error Tolerance")
            .doc("With none, a bad record fails the task. With all, it is skipped."),
        Setting::boolean("errors.log.enable")
            .default("false")
            .shown(ERRORS, 4, Width::Short, "Log Errors")
            .doc("Whether the error of each bad record is logged."),
        Setting::boolean("errors.log.include.messages")
            .default("false")
            .shown(ERRORS, 5, Width::Short, "Log Error Details")
            .doc("Whether the record is included in the error log."),
    ]
}

fn source() -> Vec<Setting> {
    vec![
        aliases("topic.creation.groups")
            .shown("Topic Creation", 1, Width::Long, "Topic Creation Groups")
            .doc("Names of the setting groups that apply to topics created by the connector."),
        word("exactly.once.support", &["REQUIRED", "REQUESTED"])
            .default("requested")
            .shown(EXACTLY_ONCE, 2, Width::Short, "Exactly once support")
            .doc("With required, the connector is rejected unless it delivers exactly once."),
        word("transaction.boundary", &["INTERVAL", "POLL", "CONNECTOR"])
            .default("poll")
            .shown(EXACTLY_ONCE, 3, Width::Short, "Transaction Boundary")
            .doc("A transaction ends after each poll, after an interval, or as the connector defines."),
        Setting::long("transaction.boundary.interval.ms")
            .optional()
            .at_least(0)
            .importance(Low)
            .shown(EXACTLY_ONCE, 4, Width::Short, "Transaction boundary interval")
            .doc("The transaction interval. Overrides offset.flush.interval.ms."),
        Setting::string("offsets.storage.topic")
            .optional()
            .non_empty()
            .importance(Low)
            .shown("offsets.topic", 1, Width::Long, "Offsets topic")
            .doc("A separate topic for this connector's offsets."),
    ]
}

fn sink() -> Vec<Setting> {
    vec![
        Setting::list("topics")
            .default("")
            .check_whole(check_topics)
            .importance(High)
            .shown(COMMON, 4, Width::Long, "Topics")
            .doc("The topics to consume."),
        patterns::setting("topics.regex")
            .default("")
            .importance(High)
            .shown(COMMON, 4, Width::Long, "Topics regex")
            .doc("A regular expression for the topics to consume, as an alternative to topics."),
        Setting::string("errors.deadletterqueue.topic.name")
            .default("")
            .shown(ERRORS, 6, Width::Medium, "Dead Letter Queue Topic Name")
            .doc("The dead-letter topic, which receives failed records unchanged."),
        Setting::short("errors.deadletterqueue.topic.replication.factor")
            .default("3")
            .shown(
                ERRORS,
                7,
                Width::Medium,
                "Dead Letter Queue Topic Replication Factor",
            )
            .doc("The replication factor of the dead-letter topic, if it has to be created."),
        Setting::boolean("errors.deadletterqueue.context.headers.enable")
            .default("false")
            .shown(ERRORS, 8, Width::Medium, "Enable Error Context Headers")
            .doc(
                "Whether dead-letter records get __connect.errors.* headers with their origin and error.",
            ),
    ]
}

/// Returns the settings that every transform has.
pub fn for_any_transform() -> ConfigDef {
    ConfigDef::new()
        .define(
            Setting::string("predicate")
                .optional()
                .doc("The predicate that selects the records to transform."),
        )
        .define(
            Setting::boolean("negate")
                .default("false")
                .doc("Whether the predicate is negated."),
        )
}

pub fn version(name: &str) -> Setting {
    Setting::string(name)
        .optional()
        .check_whole(|text| VersionRange::parse(text).map(drop))
        .doc("The required plug-in version, or a range of versions.")
}

pub fn version_of(setting: Setting, plugin: &Plugin) -> Setting {
    setting
        .default(plugin.plugin_version())
        .recommended([plugin.plugin_version()])
}

fn aliases(name: &str) -> Setting {
    Setting::list(name)
        .default("")
        .importance(Low)
        .check_any(|list| match list {
            None => Err("entry must be non null".to_owned()),
            Some(list) if has_duplicates(list) => Err("Duplicate alias provided.".to_owned()),
            Some(_) => Ok(()),
        })
}

fn word(name: &str, words: &'static [&'static str]) -> Setting {
    Setting::string(name).check(|text| {
        if words.contains(&&*text.to_uppercase()) {
            Ok(())
        } else {
            Err(format!(
                "String must be one of (case insensitive): {}",
                words.join(", ")
            ))
        }
    })
}

fn has_duplicates(list: &str) -> bool {
    let mut seen = BTreeSet::new();
    for item in list.split(',') {
        if !seen.insert(item) {
            return true;
        }
    }
    false
}

fn check_topics(list: Option<&str>) -> Result<(), String> {
    let problem = match list {
        None => "null",
        Some(list) if has_duplicates(list) => "duplicated",
        Some(list) if !list.is_empty() && list.split(',').any(str::is_empty) => "empty",
        Some(_) => return Ok(()),
    };
    Err(format!(
        "Configuration 'topics' values must not be {problem}."
    ))
}

fn check_name(name: &str) -> Result<(), String> {
    let controls: Vec<_> = name
        .chars()
        .filter(|c| c.is_control())
        .map(|c| u32::from(c).to_string())
        .collect();

    match name.len() {
        0 => Err("String may not be empty".to_owned()),
        NAME_BYTES_MAX.. => Err(format!(
            "String must be shorter than {NAME_BYTES_MAX} bytes"
        )),
        _ if controls.is_empty() => Ok(()),
        _ => Err(format!(
            "String may not contain control sequences but had the following ASCII chars: {}",
            controls.join(", ")
        )),
    }
}
