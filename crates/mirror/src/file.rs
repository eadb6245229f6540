//! An `mm2.properties` file, and the settings of workers and connectors that MirrorMaker derives from it.
//!
//! Connectors get exactly the settings that MirrorMaker gives them, so taking over from MirrorMaker
//! rewrites none.

use std::path::Path;

use klamm_client::unstable::Secrets;
use klamm_connect::config::{Config, ConfigDef, Settings};
use klamm_connect::{Context, Error, read_properties};
use klamm_text::providers::Providers;

use crate::flow::is_connection_setting;
use crate::limits::CLUSTERS_MAX;
use crate::{Flow, PACKAGE, SOURCE_CONNECTOR, Side, settings};

const CLIENTS: [&str; 3] = ["producer", "consumer", "admin"];
const BYTES_CONVERTER: &str = "org.apache.kafka.connect.converters.ByteArrayConverter";

/// Prefixes of the top-level settings that connectors get beside those that they define.
const FOR_CONNECTORS: &[&str] = &["config.providers", "replication.policy", "klamm."];
/// Prefixes of the further settings that a connector, its clients or its worker read after
/// `SOURCE->TARGET.`.
const FOR_FLOWS: &[&str] = &[
    "admin.",
    "consumer.",
    "errors.",
    "exactly.once.support",
    "header.converter",
    "key.converter",
    "offsets.storage.topic",
    "predicates",
    "producer.",
    "source.",
    "target.",
    "topic.creation.",
    "transaction.boundary",
    "transforms",
    "use.defaults.from",
    "value.converter",
];
/// Prefixes of the top-level settings that workers get.
const FOR_WORKERS: &[&str] = &[
    "offset.storage",
    "config.storage",
    "status.storage",
    "key.converter",
    "value.converter",
    "header.converter",
    "task.",
    "config.providers",
    "listeners.https.",
    "klamm.restart.",
];
/// Prefixes of the settings of a node's HTTP listener.
const FOR_LISTENER: &[&str] = &[
    "listeners",
    "rest.advertised.",
    "ssl.",
    "config.providers",
    "klamm.rest.",
];

const WORKER_DEFAULTS: [(&str, &str); 7] = [
    ("key.converter", BYTES_CONVERTER),
    ("value.converter", BYTES_CONVERTER),
    ("header.converter", BYTES_CONVERTER),
    // Records arrive in batches, so waiting for more only adds delay.
    ("producer.linger.ms", "0"),
    ("producer.batch.size", "262144"),
    ("offset.flush.interval.ms", "10000"),
    // Tasks have no local state, so those of a lost node move at once.
    ("scheduled.rebalance.max.delay.ms", "0"),
];

/// The clusters and flows of a MirrorMaker 2 file.
#[derive(Clone)]
pub struct MirrorFile {
    pub(crate) config: Config,
    clusters: Vec<String>,
}

impl MirrorFile {
    /// Reads a properties file.
    pub fn read(path: &Path) -> Result<Self, Error> {
        Self::new(read_properties(path)?).context(path.display().to_string())
    }

    /// Takes the settings of such a file.
    pub fn new(mut settings: Settings) -> Result<Self, Error> {
        // In `A->B.enabled = false # comment`, the comment is part of the value. MirrorMaker logs an error for such a
        // flow, leaves it out, and runs the others.
        for (name, value) in settings
            .iter_mut()
            .filter(|(name, _)| is_flows_switch(name))
        {
            if value
                .split_once('#')
                .is_some_and(|(before, _)| before.trim().eq_ignore_ascii_case("false"))
            {
                tracing::warn!("{name} is treated as false; a comment must be on its own line");
                *value = "false".to_owned();
            }
        }

        let config = Config::new(ConfigDef::new(), settings)?;
        let mut clusters = config
            .get::<Option<Vec<String>>>("clusters")?
            .unwrap_or_default();
        clusters.retain(|alias| !alias.is_empty());
        clusters.sort();
        clusters.dedup();
        if !(2..=CLUSTERS_MAX).contains(&clusters.len()) {
            return Err(Error::config(format!(
                "the setting clusters has to name 2 to {CLUSTERS_MAX} clusters, as in `clusters = A, B`"
            )));
        }

        // Such a name is a slip, and would silently match no setting or cluster.
        let is_odd = |c: char| c.is_whitespace() || c == '"' || c == '\'';
        if let Some(name) = config
            .settings()
            .keys()
            .chain(&clusters)
            .find(|name| name.ends_with(is_odd))
        {
            return Err(Error::config(format!(
                "the name {name:?} ends in a quote or a space; remove it"
            )));
        }

        Ok(Self { config, clusters })
    }

    /// Returns the clusters' aliases, sorted.
    pub fn clusters(&self) -> &[String] {
        &self.clusters
    }

    /// Returns the settings as they are written.
    pub fn settings(&self) -> &Settings {
        self.config.settings()
    }

    /// Returns the enabled flows.
    pub fn flows(&self) -> Result<Vec<Flow>, Error> {
        self.flows_into(&[])
    }

    /// Returns the enabled flows into these clusters, or into any if none is given.
    pub fn flows_into(&self, targets: &[String]) -> Result<Vec<Flow>, Error> {
        let mut flows = Vec::new();
        for (source, target) in self.pairs(targets) {
            if self.switch(source, target, "enabled")? == Some(true) {
                flows.push(self.flow(source, target)?);
            }
        }
        Ok(flows)
    }

    /// Returns the flow between two clusters, enabled or not, with the values of config providers.
    pub fn flow(&self, source: &str, target: &str) -> Result<Flow, Error> {
        for alias in [source, target] {
            self.check_cluster(alias)?;
            if !self
                .cluster_settings(alias)
                .contains_key("admin.bootstrap.servers")
            {
                return Err(Error::config(format!(
                    "cluster {alias} has no address; set {alias}.bootstrap.servers"
                )));
            }
        }

        let written = self.connector_settings(source, target, SOURCE_CONNECTOR);
        let providers = self.providers();
        let variables = written.iter().map(|(name, text)| (&**name, &**text));
        let secrets = Secrets::of_variables(variables, move |text| providers.resolve(text));
        let settings = self.resolve(written)?;
        let flow = Flow::new(&settings).context(format!("{source}->{target}"))?;
        // These calls only check the settings, so that a wrong one fails here.
        flow.bandwidth()?;
        flow.consumer_config(Side::Source)?;
        flow.producer_config(Side::Target)?;

        let worker = self.worker_settings(source, target);
        let clusters = [source, target].map(str::to_owned);
        Ok(Flow {
            worker: self.resolve(worker)?,
            secrets: Some(secrets),
            clusters,
            ..flow
        })
    }

    /// Fails unless the file has a cluster of this alias.
    pub fn check_cluster(&self, alias: &str) -> Result<(), Error> {
        if self.clusters.iter().any(|cluster| cluster == alias) {
            return Ok(());
        }
        Err(Error::config(format!(
            "there is no cluster {alias}; the file has {}",
            self.clusters.join(", ")
        )))
    }

    /// Returns the settings that reach no worker and no connector. MirrorMaker ignores them silently.
    pub fn ignored_settings(&self) -> Vec<&str> {
        // These are the settings that MirrorMaker's connectors define.
        let defined = settings::all();
        let scopes: Vec<_> = self
            .clusters
            .iter()
            .map(|alias| format!("{alias}."))
            .collect();
        let mut prefixes = [
            FOR_CONNECTORS,
            FOR_WORKERS,
            FOR_LISTENER,
            // The node reads these itself.
            &["clusters", "dedicated.mode."],
        ]
        .concat();
        prefixes.extend(scopes.iter().map(String::as_str));
        let of_flows = [FOR_CONNECTORS, FOR_FLOWS].concat();

        let is_used = |name: &str| match self.behind_flow(name) {
            Some(name) => has_prefix(name, &of_flows) || defined.setting(name).is_some(),
            None => {
                has_prefix(name, &prefixes)
                    || is_connection_setting(name)
                    || defined.setting(name).is_some()
            }
        };
        self.settings()
            .keys()
            .map(String::as_str)
            .filter(|name| !is_used(name))
            .collect()
    }

    /// Returns what to do about one of the [ignored settings](Self::ignored_settings).
    pub fn advice_on(&self, ignored: &str) -> String {
        match ignored.strip_suffix(".blacklist") {
            Some(filter) => format!("since Kafka 4.0 its name is {filter}.exclude"),
            None if self.behind_flow(ignored).is_some() => "check its spelling".to_owned(),
            None => "check its spelling, or prefix it with ALIAS. or SOURCE->TARGET.".to_owned(),
        }
    }

    /// Returns the rest of a name that begins with `SOURCE->TARGET.`.
    fn behind_flow<'n>(&self, name: &'n str) -> Option<&'n str> {
        self.pairs(&[])
            .find_map(|(source, target)| name.strip_prefix(&format!("{source}->{target}.")))
    }

    /// Returns the pairs of a source and one of `targets`, or any target if none is given.
    pub(crate) fn pairs(&self, targets: &[String]) -> impl Iterator<Item = (&str, &str)> {
        let targets = self
            .clusters
            .iter()
            .filter(|cluster| targets.is_empty() || targets.contains(cluster));
        let pairs = targets.flat_map(|target| {
            self.clusters
                .iter()
                .map(|source| (source.as_str(), target.as_str()))
        });
        pairs.filter(|(source, target)| source != target)
    }

    /// Whether a pair has a worker. One that copies nothing still writes heartbeats.
    pub(crate) fn has_worker(&self, source: &str, target: &str) -> Result<bool, Error> {
        Ok(self.switch(source, target, "enabled")? == Some(true)
            || self.switch(source, target, "emit.heartbeats.enabled")? != Some(false))
    }

    /// Returns a connector's settings as the config topic stores them: with variables, not their values.
    pub(crate) fn connector_settings(
        &self,
        source: &str,
        target: &str,
        connector: &str,
    ) -> Settings {
        // Later settings override earlier ones: the defaults, the top level, the two clusters, and then the flow.
        let defined = settings::all();
        let mut settings = Settings::from([
            ("name".to_owned(), connector.to_owned()),
            (
                "connector.class".to_owned(),
                format!("{PACKAGE}.{connector}"),
            ),
            ("source.cluster.alias".to_owned(), source.to_owned()),
            ("target.cluster.alias".to_owned(), target.to_owned()),
            ("enabled".to_owned(), "false".to_owned()),
        ]);
        settings.extend(
            self.select(|name| defined.setting(name).is_some() || has_prefix(name, FOR_CONNECTORS)),
        );

        // `A.consumer.x` becomes `source.consumer.x`, and `A.x` becomes `source.cluster.x`.
        for (side, alias) in [("source", source), ("target", target)] {
            for (name, value) in self.cluster_settings(alias) {
                let scope = if has_prefix(&name, &CLIENTS) {
                    ""
                } else {
                    "cluster."
                };
                settings.insert(format!("{side}.{scope}{name}"), value);
            }
        }

        settings.extend(self.config.with_prefix(&format!("{source}->{target}.")));
        settings
    }

    pub(crate) fn worker_settings(&self, source: &str, target: &str) -> Settings {
        let mut settings = Settings::from(
            WORKER_DEFAULTS.map(|(name, value)| (name.to_owned(), value.to_owned())),
        );
        settings.insert("client.id".to_owned(), format!("{source}->{target}"));
        settings.insert("group.id".to_owned(), format!("{source}-mm2"));
        for (kind, topic) in [
            ("offset", "offsets"),
            ("status", "status"),
            ("config", "configs"),
        ] {
            settings.insert(
                format!("{kind}.storage.topic"),
                format!("mm2-{topic}.{source}.internal"),
            );
        }

        settings.extend(self.cluster_settings(target));
        settings.extend(self.select(|name| has_prefix(name, FOR_WORKERS)));
        settings
    }

    pub(crate) fn listener_settings(&self) -> Settings {
        self.select(|name| has_prefix(name, FOR_LISTENER))
    }

    /// Returns the `ALIAS.` settings. Each client inherits the cluster's connection settings, and
    /// the cluster inherits the top-level ones.
    fn cluster_settings(&self, alias: &str) -> Settings {
        let mut own = self.select(is_connection_setting);
        own.extend(self.config.with_prefix(&format!("{alias}.")));
        let mut settings = Settings::new();
        for (name, value) in own.iter().filter(|(name, _)| is_connection_setting(name)) {
            settings.extend(CLIENTS.map(|client| (format!("{client}.{name}"), value.clone())));
        }
        settings.extend(
            own.get("client.rack")
                .map(|rack| ("consumer.client.rack".to_owned(), rack.clone())),
        );
        settings.extend(own);
        settings
    }

    fn switch(&self, source: &str, target: &str, name: &str) -> Result<Option<bool>, Error> {
        Ok(self
            .config
            .get::<Option<bool>>(&format!("{source}->{target}.{name}"))?
            .or(self.config.get(name)?))
    }

    fn select(&self, is_wanted: impl Fn(&str) -> bool) -> Settings {
        let wanted = self.settings().iter().filter(|(name, _)| is_wanted(name));
        wanted
            .map(|(name, value)| (name.clone(), value.clone()))
            .collect()
    }

    fn providers(&self) -> Providers {
        Providers::new(|name| self.settings().get(name).map(String::as_str))
    }

    fn resolve(&self, mut settings: Settings) -> Result<Settings, Error> {
        let providers = self.providers();
        // Transforms have templates of their own in the same syntax.
        for (name, value) in settings
            .iter_mut()
            .filter(|(name, _)| !name.starts_with("transforms."))
        {
            if let Some(resolved) = providers
                .resolve(value)
                .context(format!("setting {name}"))?
            {
                *value = resolved;
            }
        }
        Ok(settings)
    }
}

fn is_flows_switch(name: &str) -> bool {
    name.contains("->") && name.ends_with(".enabled")
}

fn has_prefix(name: &str, prefixes: &[&str]) -> bool {
    prefixes.iter().any(|prefix| name.starts_with(prefix))
}
