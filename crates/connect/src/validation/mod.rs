//! Validates a connector's settings, and finds every error rather than the first, in Kafka Connect's words.
//!
//! `Findings::validate` checks settings against a definition, and lists each defined one with its value and errors.
//! Its first argument is a prefix for the listed names, which is empty for a connector's own settings.

mod findings;
mod missing;
pub(crate) mod other_side;
mod plugin_settings;

use std::collections::BTreeMap;
use std::fmt;

pub(crate) use self::findings::{Findings, definition_json};
use self::versions::VersionRange;
use crate::config::{ConfigDef, Harm, Pattern, Settings};
use crate::topic_scope::{TOPIC_SCOPE, TopicScope};
use crate::unstable::{PluginKind, PluginRole, SourceFactory, items};
pub(crate) use crate::unstable::{definitions, versions};
use crate::worker_settings::{ExactlyOnce, WorkerSettings};
use crate::{Error, Plugin, Plugins};

/// Settings as a request has them: a value may be null.
pub(crate) type SubmittedSettings = BTreeMap<String, Option<String>>;

pub(crate) const BAD_REQUEST: &str =
    "org.apache.kafka.connect.runtime.rest.errors.BadRequestException";
/// The advice for a class that Klamm does not have.
const JAVA_PLUGINS: &str = "Klamm runs no Java plug-ins. Run this one in Apache Kafka's own worker, with Klamm's \
    brokers as bootstrap.servers and with a group.id and storage topics of its own, and name that worker in \
    klamm.java.worker.url; see `klamm manual connect`";
pub(crate) const DEAD_LETTERS: &str = "errors.deadletterqueue.topic.name";

/// A right that the author of a setting lacks.
pub(crate) struct Lack {
    pub(crate) setting: String,
    pub(crate) message: String,
}

impl fmt::Display for Lack {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}: {}", self.setting, self.message)
    }
}

/// Fails only if the settings cannot be examined at all. While their author lacks a right, no variable is resolved and
/// the connector's own code does not see them.
pub(crate) async fn validate(
    worker: &WorkerSettings,
    plugins: &Plugins,
    submitted: &SubmittedSettings,
    lacks: &[Lack],
) -> Result<Findings, Error> {
    let written = without_nulls(submitted);
    let resolved = if lacks.is_empty() {
        worker.resolve(&written)
    } else {
        written.clone()
    };
    let given = submitted
        .keys()
        .map(|name| (name.clone(), resolved.get(name).cloned()))
        .collect();
    let mut validation = Validation {
        worker,
        plugins,
        given: &given,
        resolved: &resolved,
        findings: Findings::default(),
    };

    let class = validation
        .text("connector.class")
        .ok_or_else(|| no_class(&written))?;
    let plugin = find_connector(plugins, class)
        .map_err(|error| Error::of_class(BAD_REQUEST, error.message()))?;

    let range = VersionRange::parse(validation.text("connector.plugin.version"));
    if let Err(problem) = range
        .map_err(|problem| Error::of_class(BAD_REQUEST, problem))?
        .check(plugin)
    {
        // The wanted version is not installed, so only the settings that every connector has are checked.
        validation
            .findings
            .validate("", &definitions::for_any_connector(plugin), &given);
        validation.findings.error("connector.class", &problem);
        validation
            .findings
            .error("connector.plugin.version", problem);
    } else {
        validation.connect_settings(plugin)?;
        match lacks {
            [] => validation.own_settings(plugin).await,
            _ => validation.findings.validate("", &plugin.config(), &given),
        }
        validation.ignored_settings(plugin);
        validation.overrides(plugin);
        validation.converters();
    }

    // A resolved value may be a secret, so the findings show its variable instead, also inside of errors.
    for (name, variable) in written
        .iter()
        .filter(|(name, text)| resolved[*name] != **text)
    {
        validation
            .findings
            .hide(name, variable, resolved[name].trim());
    }
    // A variable that its provider cannot resolve was left as it is written, and is reported here.
    if lacks.is_empty() {
        for (name, text) in &written {
            if let Some(unresolved) = worker.unresolved(text) {
                validation
                    .findings
                    .error(name, format!("{name}: {unresolved}"));
            }
        }
    }
    for lack in lacks {
        validation.findings.error(&lack.setting, &lack.message);
    }
    Ok(validation.findings)
}

pub(crate) fn find_connector<'a>(plugins: &'a Plugins, class: &str) -> Result<&'a Plugin, Error> {
    plugins.connector(class).ok_or_else(|| {
        let available: Vec<_> = plugins.iter().filter(|plugin| plugin.is_connector()).map(Plugin::class).collect();
        let build_advice = plugins.build_advice().map(|advice| format!(" {advice}")).unwrap_or_default();
        Error::new(format!(
            "Failed to find any class that implements Connector and which name matches {class}, available connectors are: {}.{} \
             {JAVA_PLUGINS}{build_advice}",
            available.join(", "),
            missing::explanation(class)
        ))
    })
}

pub(crate) fn without_nulls(submitted: &SubmittedSettings) -> Settings {
    submitted
        .iter()
        .filter_map(|(name, value)| Some((name.clone(), value.clone()?)))
        .collect()
}

pub(crate) fn submit(settings: Settings) -> SubmittedSettings {
    settings
        .into_iter()
        .map(|(name, value)| (name, Some(value)))
        .collect()
}

fn no_class(settings: &Settings) -> Error {
    let pairs: Vec<_> = settings
        .iter()
        .map(|(name, value)| format!("{name}={value}"))
        .collect();
    Error::of_class(
        BAD_REQUEST,
        format!(
            "Connector config {{{}}} contains no connector type",
            pairs.join(", ")
        ),
    )
}

struct Validation<'a> {
    worker: &'a WorkerSettings,
    plugins: &'a Plugins,
    /// With variables resolved.
    given: &'a SubmittedSettings,
    /// `given` without nulls.
    resolved: &'a Settings,
    findings: Findings,
}

impl<'a> Validation<'a> {
    fn text(&self, name: &str) -> Option<&'a str> {
        self.resolved.get(name).map(|text| text.trim())
    }

    fn filled(&self, name: &str) -> Option<&'a str> {
        self.text(name).filter(|text| !text.is_empty())
    }

    /// Validates the settings that Connect itself defines for a source or a sink.
    fn connect_settings(&mut self, plugin: &Plugin) -> Result<(), Error> {
        self.findings.validate(
            "",
            &self.with_worker_converters(definitions::for_connector(plugin)),
            self.given,
        );

        // `klamm.topics` confines a connector to some topics. Kafka has no such setting, so it is listed only if it
        // is given or the worker checks ACLs.
        if self.worker.checks_rights || self.given.contains_key(TOPIC_SCOPE) {
            self.findings.validate(
                "",
                &ConfigDef::new().define(TopicScope::definition()),
                self.given,
            );
        }

        // These check the class and the settings of each alias in `transforms` and `predicates`.
        self.chain("Transforms", PluginRole::Transformation);
        self.chain("Predicates", PluginRole::Predicate);
        if let PluginKind::Source(factory) = plugin.kind() {
            self.exactly_once(&**factory);
        } else if self.given.get(DEAD_LETTERS) == Some(&None) {
            // An explicit null for a sink's dead-letter topic fails the whole validation, with Kafka's exception.
            let message = "Cannot invoke \"String.trim()\" because the return value of \
                           \"java.util.Map.getOrDefault(Object, Object)\" is null";
            return Err(Error::of_class("java.lang.NullPointerException", message));
        } else {
            self.subscription();
            self.consumer_group();
        }

        for (name, _) in self.given.iter().filter(|(_, value)| value.is_none()) {
            self.findings.error(
                name,
                "Null value can not be supplied as the configuration value.",
            );
        }
        Ok(())
    }

    async fn own_settings(&mut self, plugin: &Plugin) {
        let definition = plugin.config();
        let mut report = definition.validate(self.given);
        match plugin.kind() {
            PluginKind::Source(factory) => factory.validate(self.resolved, &mut report).await,
            PluginKind::Sink(factory) => factory.validate(self.resolved, &mut report).await,
            _ => {}
        }

        self.findings.validate("", &definition, self.given);
        for value in report.values() {
            self.findings
                .value(&value.name)
                .errors
                .clone_from(&value.errors);
        }
    }

    fn ignored_settings(&mut self, plugin: &Plugin) {
        for remark in plugin
            .review(self.resolved)
            .into_iter()
            .filter(|remark| remark.name != TOPIC_SCOPE)
        {
            match remark.harm {
                Harm::Unknown => self.findings.warning(&remark.name, remark.message),
                _ => self.findings.error(&remark.name, remark.message),
            }
        }
    }

    fn exactly_once(&mut self, factory: &dyn SourceFactory) {
        const SUPPORT: &str = "exactly.once.support";
        const BOUNDARY: &str = "transaction.boundary";
        if self
            .text(SUPPORT)
            .is_some_and(|text| text.eq_ignore_ascii_case("required"))
        {
            if self.worker.exactly_once != ExactlyOnce::Enabled {
                self.findings.error(
                    SUPPORT,
                    "This worker does not have exactly-once source support enabled.",
                );
            }
            match factory.exactly_once_support(self.resolved) {
                Some(true) => {}
                Some(false) => self.findings.error(SUPPORT, "The connector does not support exactly-once semantics with the provided configuration."),
                None => self.findings.error(SUPPORT,
                    "The connector does not implement the API required for preflight validation of exactly-once source \
                     support. Please consult the documentation for the connector to determine whether it supports \
                     exactly-once semantics, and then consider reconfiguring the connector to use the value \"requested\" \
                     for this property (which will disable this preflight check and allow the connector to be created)."),
            }
        }

        if self
            .text(BOUNDARY)
            .is_some_and(|text| text.eq_ignore_ascii_case("connector"))
            && !factory.can_define_transaction_boundaries(self.resolved)
        {
            self.findings.error(BOUNDARY,
                "The connector does not support connector-defined transaction boundaries with the given configuration. \
                 Please reconfigure it to use a different transaction boundary definition.");
        }
    }

    /// Checks that a sink has either `topics` or `topics.regex`, and would not consume its own dead letters.
    fn subscription(&mut self) {
        let topics = self.filled("topics");
        let pattern = self.filled("topics.regex");
        for name in ["topics", "topics.regex"] {
            match (topics, pattern) {
                (None, None) => self
                    .findings
                    .error(name, "Must configure one of topics or topics.regex"),
                (Some(_), Some(_)) => self.findings.error(
                    name,
                    "topics and topics.regex are mutually exclusive options, but both are set.",
                ),
                _ => {}
            }
        }

        let Some(queue) = self.filled(DEAD_LETTERS) else {
            return;
        };
        let circle = |how: String| {
            format!("The DLQ topic '{queue}' may not be {how} consumed by the connector")
        };
        let topics: Vec<_> = items(topics.unwrap_or_default()).collect();
        if topics.contains(&queue) {
            self.findings.error(
                "topics",
                circle(format!(
                    "included in the list of topics ('topics=[{}]')",
                    topics.join(", ")
                )),
            );
        }

        // A pattern that cannot be compiled is reported by its setting's own check.
        let Some(pattern) = pattern.and_then(|text| Pattern::new(text).ok()) else {
            return;
        };
        match pattern.matches(queue) {
            Ok(false) => {}
            Ok(true) => self.findings.error(
                "topics.regex",
                circle(format!(
                    "matched by the regex for the topics ('topics.regex={pattern}')"
                )),
            ),
            Err(error) => self.findings.error("topics.regex", error.to_string()),
        }
    }

    fn consumer_group(&mut self) {
        const OVERRIDE: &str = "consumer.override.group.id";
        let group = &self.worker.group;
        let (setting, whose) = match (self.text(OVERRIDE), self.text("name")) {
            _ if self.worker.is_standalone => return,
            (Some(own), _) if own == group => (OVERRIDE, own.to_owned()),
            (None, Some(name)) if format!("connect-{name}") == *group => {
                ("name", format!("for sink connector named {name}"))
            }
            _ => return,
        };
        self.findings.error(
            setting,
            format!("Consumer group {whose} conflicts with Connect worker group {group}"),
        );
    }

    /// Checks the overrides of those clients that the connector will have.
    fn overrides(&mut self, plugin: &Plugin) {
        let has_offsets_topic = self.worker.exactly_once == ExactlyOnce::Enabled
            || self.filled("offsets.storage.topic").is_some();
        let creates_topics = self
            .resolved
            .keys()
            .any(|name| name.starts_with("topic.creation."));
        let clients: &[&str] = match plugin.kind() {
            PluginKind::Source(_) if !has_offsets_topic && !creates_topics => &["producer"],
            PluginKind::Sink(_) if self.filled(DEAD_LETTERS).is_none() => &["consumer"],
            _ => &["producer", "admin", "consumer"],
        };

        for (name, value) in self.resolved {
            let Some((_, setting)) = name
                .split_once(".override.")
                .filter(|(client, _)| clients.contains(client))
            else {
                continue;
            };
            let found = self.findings.value(name);
            found.value = Some(value.clone());
            found
                .errors
                .extend(self.worker.check_override(setting).err());
        }
    }
}
