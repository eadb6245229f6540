//! A worker's settings, under Kafka's names. Unlike in Kafka, each one has a default.

use std::sync::Arc;
use std::time::Duration;

use klamm_client::unstable::Backoff;
use klamm_client::unstable::Secrets;
use klamm_client::{ConsumerConfig, NewTopic, ProducerConfig};
use klamm_text::providers::{Providers, Unresolved};

use crate::config::{Config, ConfigDef, Setting, Settings};
use crate::exposure::{self, ExposedSetting, TRUSTS_VARIABLES};
use crate::java_worker::{JAVA_WORKER, JavaWorker};
use crate::{Error, Plugins};

const JSON_CONVERTER: &str = "org.apache.kafka.connect.json.JsonConverter";
pub(crate) const AUTHORIZATION: &str = "klamm.authorization";
/// The prefix of the settings for the callers' logins.
pub(crate) const CALLERS: &str = "klamm.callers.";
pub(crate) const NAME_CLAIM: &str = "klamm.callers.name.claim";
pub(crate) const CREDENTIALS: &str = "klamm.rest.credentials.file";

fn definition() -> ConfigDef {
    let text = |name, default| Setting::string(name).default(default);
    let ms = |name, default, min| Setting::int(name).default(default).at_least(min);
    let on = |name| Setting::boolean(name).default("true");
    let settings = [
        text("bootstrap.servers", "127.0.0.1:9092"),
        text("group.id", "connect-cluster"),
        text("listeners", "http://127.0.0.1:8083"),
        text("key.converter", JSON_CONVERTER),
        text("value.converter", JSON_CONVERTER),
        text(
            "header.converter",
            "org.apache.kafka.connect.storage.SimpleHeaderConverter",
        ),
        text("config.storage.topic", "connect-configs"),
        text("offset.storage.topic", "connect-offsets"),
        text("status.storage.topic", "connect-status"),
        text("offset.storage.file.filename", "connect.offsets"),
        Setting::int("offset.storage.partitions").default("25"),
        Setting::int("status.storage.partitions").default("5"),
        ms("offset.flush.interval.ms", "60000", 0),
        ms("offset.flush.timeout.ms", "5000", 0),
        ms("task.shutdown.graceful.timeout.ms", "5000", 0),
        ms("session.timeout.ms", "10000", 1),
        ms("heartbeat.interval.ms", "3000", 1),
        ms("rebalance.timeout.ms", "60000", 1),
        ms("scheduled.rebalance.max.delay.ms", "300000", 0),
        ms("inter.worker.key.ttl.ms", "3600000", 0),
        text("inter.worker.signature.algorithm", "HmacSHA256").one_of(&[
            "HmacSHA256",
            "HmacSHA384",
            "HmacSHA512",
        ]),
        text("inter.worker.verification.algorithms", "HmacSHA256"),
        text("connect.protocol", "sessioned").one_of(&["compatible", "sessioned"]),
        text("exactly.once.source.support", "disabled"),
        text("connector.client.config.override.policy", "All"),
        text("connector.client.config.override.allowlist", ""),
        on("internal.topics.automatic.creation.enable"),
        on("topic.creation.enable"),
        on("topic.tracking.enable"),
        on("topic.tracking.allow.reset"),
        text("access.control.allow.origin", ""),
        text("access.control.allow.methods", ""),
        text("response.http.headers.config", ""),
        text("rest.extension.classes", ""),
        text("klamm.rest.allowed.hosts", ""),
        // The URL of the Java worker may hold a password.
        Setting::password(JAVA_WORKER).default(""),
        text(AUTHORIZATION, "none").one_of(&["none", "acls"]),
        text(NAME_CLAIM, "sub"),
        Setting::boolean(TRUSTS_VARIABLES).default("false"),
        on("klamm.restart.enable"),
        ms("klamm.restart.backoff.ms", "1000", 1),
        ms("klamm.restart.backoff.max.ms", "60000", 1),
    ];
    settings
        .into_iter()
        .fold(ConfigDef::new(), ConfigDef::define)
}

fn is_known(name: &str) -> bool {
    const FAMILIES: &str = "admin. consumer. producer. key.converter. value.converter. header.converter. config.providers \
        config.storage. offset.storage. status.storage. listeners.https. rest.advertised. ssl. \
        klamm.callers. klamm.exec.allow klamm.rest.credentials.file";
    FAMILIES.split(' ').any(|prefix| name.starts_with(prefix))
        || definition().setting(name).is_some()
        || [ProducerConfig::names(), ConsumerConfig::names()]
            .concat()
            .contains(&name)
}

/// `exactly.once.source.support`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum ExactlyOnce {
    Disabled,
    /// The leader writes in transactions, tasks don't yet.
    Preparing,
    Enabled,
}

/// Checked settings. Those that are read only at start-up stay in `config`.
#[derive(Clone)]
pub(crate) struct WorkerSettings {
    pub(crate) config: Config,
    pub(crate) is_standalone: bool,
    pub(crate) group: String,
    pub(crate) exactly_once: ExactlyOnce,
    pub(crate) flush_interval: Duration,
    pub(crate) flush_timeout: Duration,
    pub(crate) shutdown_timeout: Duration,
    pub(crate) tracks_topics: bool,
    /// Whether callers log in to the cluster, whose ACLs give them their rights.
    pub(crate) checks_rights: bool,
    /// The worker of Kafka that runs the classes which this one lacks.
    pub(crate) java_worker: Option<Arc<JavaWorker>>,
    /// `None` if failed jobs stay failed.
    pub(crate) restart: Option<Backoff>,
    /// The override policy's name and the client settings that it allows; `None` allows all.
    overrides: Option<(&'static str, Vec<String>)>,
    providers: Providers,
    /// The worker's TLS and login settings that come from config providers.
    pub(crate) secrets: Secrets,
    /// Whether a variable's value may give a connector more access than its written settings show.
    trusts_variables: bool,
    /// Tells the class of a connector whose variables are checked.
    plugins: Plugins,
}

impl WorkerSettings {
    pub(crate) fn new(
        settings: &Settings,
        is_standalone: bool,
        plugins: &Plugins,
    ) -> Result<Self, Error> {
        let providers = Providers::new(|name| settings.get(name).map(String::as_str));
        let config = Config::new(definition(), resolve(&providers, settings))?;
        for name in settings.keys().filter(|name| !is_known(name)) {
            tracing::warn!("worker setting {name} has no effect");
        }

        let backoff = Backoff::within(
            config.get("klamm.restart.backoff.ms")?,
            config.get("klamm.restart.backoff.max.ms")?,
        );
        Ok(Self {
            is_standalone,
            group: config.get("group.id")?,
            exactly_once: exactly_once(&config, is_standalone)?,
            // The setting allows 0, with which an idle task would commit without any pause.
            flush_interval: config
                .get::<Duration>("offset.flush.interval.ms")?
                .max(Duration::from_millis(1)),
            flush_timeout: config.get("offset.flush.timeout.ms")?,
            shutdown_timeout: config.get("task.shutdown.graceful.timeout.ms")?,
            tracks_topics: config.get("topic.tracking.enable")?,
            checks_rights: checks_rights(&config)?,
            java_worker: JavaWorker::of(&config)?,
            restart: config
                .get::<bool>("klamm.restart.enable")?
                .then_some(backoff),
            overrides: override_policy(&config)?,
            secrets: secrets(&providers, settings),
            providers,
            trusts_variables: config.get(TRUSTS_VARIABLES)?,
            plugins: plugins.clone(),
            config,
        })
    }

    /// Replaces `${provider:path:key}` in the values.
    pub(crate) fn resolve(&self, settings: &Settings) -> Settings {
        resolve(&self.providers, settings)
    }

    /// Returns the registry logins of a connector's converters that come from config providers. Its TLS settings are
    /// left out, because a changed value could name a file that [`Self::opened_by_variable`] has not seen.
    pub(crate) fn converter_logins(&self, written: &Settings) -> Secrets {
        let mut logins = written.clone();
        logins.retain(|name, _| name.contains(".converter.") && name.contains(".auth."));
        secrets(&self.providers, &logins)
    }

    /// Returns the first variable that one of the worker's providers has no value for, as with a
    /// missing file. A variable of no provider may be a template of the connector.
    pub(crate) fn unresolved(&self, value: &str) -> Option<Unresolved> {
        let unresolved = self.providers.resolve(value).err()?;
        let names = self.config.settings().get("config.providers")?;
        let is_its_provider = |name: &str| {
            let start = format!("${{{}:", name.trim());
            unresolved.variable.starts_with(&start)
        };
        names.split(',').any(is_its_provider).then_some(unresolved)
    }

    /// `None` unless the worker checks rights, and the value of a variable gives a connector more than its settings
    /// show.
    pub(crate) fn opened_by_variable(
        &self,
        written: &Settings,
        resolved: &Settings,
    ) -> Option<ExposedSetting> {
        if !self.checks_rights || self.trusts_variables {
            return None;
        }
        let plugin = self
            .plugins
            .connector(resolved.get("connector.class")?.trim())?;
        exposure::through_variable(plugin.class(), written, resolved)
    }

    /// Resolves a task's settings. A connector makes them from data that its author may control. So
    /// a worker that checks rights resolves only values of the connector's own settings, whose
    /// variables were checked.
    pub(crate) fn resolve_for_task(&self, task: &Settings, connector: &Settings) -> Settings {
        if !self.checks_rights {
            return self.resolve(task);
        }

        // A paused task gets here long after its connector's variables were checked.
        let resolved = self.resolve(connector);
        if let Some(opened) = self.opened_by_variable(connector, &resolved) {
            tracing::warn!(
                "the task's variables are left unresolved: {}",
                opened.message()
            );
            return task.clone();
        }

        let checked = |value: &String| {
            connector
                .iter()
                .find(|(_, own)| *own == value)
                .map(|(name, _)| &resolved[name])
        };
        task.iter()
            .map(|(name, value)| (name.clone(), checked(value).unwrap_or(value).clone()))
            .collect()
    }

    /// Fails if connectors may not override this client setting.
    pub(crate) fn check_override(&self, name: &str) -> Result<(), String> {
        match &self.overrides {
            Some((policy, allowed)) if !allowed.iter().any(|listed| listed == name) => {
                Err(format!(
                    "The '{policy}' policy does not allow '{name}' to be overridden in the connector configuration."
                ))
            }
            _ => Ok(()),
        }
    }

    /// Returns the `config`, `offset` or `status` topic as it is created.
    pub(crate) fn internal_topic(&self, kind: &str) -> Result<NewTopic, Error> {
        let prefix = format!("{kind}.storage.");
        let mut configs = self.config.with_prefix(&prefix);
        configs.retain(|name, _| {
            !["topic", "partitions", "replication.factor", "file.filename"].contains(&&**name)
        });
        configs.insert("cleanup.policy".to_owned(), "compact".to_owned());
        Ok(NewTopic {
            name: self.config.get(&format!("{prefix}topic"))?,
            partitions: if kind == "config" {
                Some(1)
            } else {
                self.config.get(&format!("{prefix}partitions"))?
            },
            replication_factor: self.config.get(&format!("{prefix}replication.factor"))?,
            configs,
            ..NewTopic::default()
        })
    }
}

/// An unresolved variable stays as it is, as in Kafka: it may be a template of the connector.
fn resolve(providers: &Providers, settings: &Settings) -> Settings {
    let mut resolved = settings.clone();
    for (name, value) in &mut resolved {
        match providers.resolve(value) {
            Ok(Some(text)) => *value = text,
            Ok(None) => {}
            Err(error) => tracing::warn!("setting {name} is left unresolved: {error}"),
        }
    }
    resolved
}

fn secrets(providers: &Providers, settings: &Settings) -> Secrets {
    let providers = providers.clone();
    let written = settings.iter().map(|(name, text)| (&**name, &**text));
    Secrets::of_variables(written, move |text| providers.resolve(text))
}

fn checks_rights(config: &Config) -> Result<bool, Error> {
    let refusal = |problem: &str| Err(Error::invalid_value(AUTHORIZATION, "acls", problem));
    if config.get::<String>(AUTHORIZATION)? == "none" {
        Ok(false)
    } else if config.settings().contains_key(CREDENTIALS) {
        refusal(&format!(
            "clients authenticate as the Kafka cluster's users; remove {CREDENTIALS}"
        ))
    } else if config.get::<String>("connect.protocol")? != "sessioned" {
        refusal("workers must sign their requests; set connect.protocol=sessioned")
    } else {
        Ok(true)
    }
}

fn exactly_once(config: &Config, is_standalone: bool) -> Result<ExactlyOnce, Error> {
    const NAME: &str = "exactly.once.source.support";
    match config.get::<String>(NAME)?.to_lowercase().as_str() {
        "disabled" => Ok(ExactlyOnce::Disabled),
        other if is_standalone => Err(Error::invalid_value(
            NAME,
            other,
            "exactly-once needs a distributed worker",
        )),
        "preparing" => Ok(ExactlyOnce::Preparing),
        "enabled" => Ok(ExactlyOnce::Enabled),
        other => Err(Error::invalid_value(
            NAME,
            other,
            "String must be one of: disabled, preparing, enabled",
        )),
    }
}

fn override_policy(config: &Config) -> Result<Option<(&'static str, Vec<String>)>, Error> {
    const NAME: &str = "connector.client.config.override.policy";
    let class: String = config.get(NAME)?;
    let simple = class.trim_start_matches("org.apache.kafka.connect.connector.policy.");
    let principal = ["sasl.jaas.config", "sasl.mechanism", "security.protocol"];
    match simple.trim_end_matches("ConnectorClientConfigOverridePolicy") {
        "All" => Ok(None),
        "None" => Ok(Some(("None", Vec::new()))),
        "Principal" => Ok(Some(("Principal", principal.map(str::to_owned).into()))),
        "Allowlist" => Ok(Some((
            "Allowlist",
            config.get("connector.client.config.override.allowlist")?,
        ))),
        _ => Err(Error::invalid_value(
            NAME,
            &class,
            "String must be one of: All, None, Principal, Allowlist",
        )),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_task_gets_an_emptied_login_only_if_variables_are_trusted() {
        let file = tempfile::NamedTempFile::new().unwrap();
        let variable = format!("${{file:{}:word}}", file.path().display());
        let settings = |pairs: &[(&str, &str)]| {
            pairs
                .iter()
                .map(|&(name, text)| (name.into(), text.into()))
                .collect()
        };
        let connector: Settings = settings(&[
            ("connector.class", "FileStreamSink"),
            ("signal.consumer.security.protocol", "SASL_SSL"),
            ("signal.consumer.sasl.jaas.config", &variable),
        ]);
        let login = "PlainLoginModule required username=ann password=pw;";
        for (trusts, stored, expected) in [
            ("false", login, login),
            ("false", "", &variable),
            ("true", "", ""),
        ] {
            std::fs::write(file.path(), format!("word={stored}")).unwrap();
            let own = settings(&[
                (AUTHORIZATION, "acls"),
                (TRUSTS_VARIABLES, trusts),
                ("config.providers", "file"),
                (
                    "config.providers.file.class",
                    "org.apache.kafka.common.config.provider.FileConfigProvider",
                ),
            ]);
            let worker = WorkerSettings::new(&own, false, &Plugins::built_in()).unwrap();
            assert_eq!(
                worker.resolve_for_task(&connector, &connector)["signal.consumer.sasl.jaas.config"],
                expected
            );
        }
    }
}
