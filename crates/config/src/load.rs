//! Loads the settings of a node from a file and a command line.
//!
//! Without `process.roles`, a node is a single-node cluster: broker and controller, on loopback. A
//! file then only adds to that. All errors are reported together, each with its origin.

mod problems;

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use klamm_text::endpoint::HostPort;
use klamm_text::providers::{OtherProviders, Providers};
use klamm_text::{encoding, properties};

pub use self::problems::{LoadError, Note, Origin, Problem, Warning};
use crate::broker_config::BrokerConfig;
use crate::layers::{Layers, Values};
use crate::names::{self, Name};
use crate::node_config::NodeConfig;
use crate::topic_rules;
use crate::value::InvalidValue;

/// The options of `klamm start` that decide the settings.
#[derive(Debug, Clone, Default)]
pub struct Options {
    /// `--config`: a file of settings.
    pub file: Option<PathBuf>,
    /// `--set key=value`, in order; the last counts.
    pub set: Vec<String>,
    /// `--data`: folder for data.
    pub data: Option<PathBuf>,
    /// `--listen`: where a single node listens, as `host:port`.
    pub listen: Option<String>,
}

/// The settings of a node, complete and checked.
#[derive(Debug, Clone)]
pub struct LoadedConfig {
    /// The values that are set, for all later look-ups.
    pub layers: Layers,
    /// The node's identity and listeners.
    pub node: NodeConfig,
    /// The broker's settings at the start.
    pub broker: BrokerConfig,
    /// Warnings for the user.
    pub warnings: Vec<Warning>,
}

/// Folder for data when neither file nor command line names one.
pub const DEFAULT_DATA_DIR: &str = "klamm-data";

/// Where a single node listens for clients. Its controller listens on the next port.
const DEFAULT_LISTEN: &str = "127.0.0.1:9092";

/// The defaults of a single node. It has one replica of everything. Its groups rebalance without an
/// initial delay, because many members seldom start together there.
const SINGLE_NODE: &[(&str, &str)] = &[
    ("process.roles", "broker,controller"),
    ("controller.listener.names", "CONTROLLER"),
    ("group.initial.rebalance.delay.ms", "0"),
    ("offsets.topic.replication.factor", "1"),
    ("share.coordinator.state.topic.min.isr", "1"),
    ("share.coordinator.state.topic.replication.factor", "1"),
    ("transaction.state.log.min.isr", "1"),
    ("transaction.state.log.replication.factor", "1"),
];

/// Reads, completes and checks the settings of a node.
pub fn load(options: &Options) -> Result<LoadedConfig, LoadError> {
    load_with(options, &mut |_, _| None)
}

/// Loads as [`load`] does, with further config providers. Their values are never read again, so a setting
/// that has one stays as it is for the life of the node.
pub fn load_with(
    options: &Options,
    others: &mut OtherProviders<'_>,
) -> Result<LoadedConfig, LoadError> {
    let mut draft = Draft::default();
    if let Some(path) = &options.file {
        draft.read_file(path)?;
    }
    draft.read_flags(options)?;

    draft.resolve_variables(others)?;
    draft.complete(options.listen.as_deref())?;
    draft.check_names_and_values()?;

    let values: Values = draft
        .entries
        .iter()
        .map(|(name, (value, _))| (name.clone(), value.clone()))
        .collect();
    // Each value was checked above, with its origin. This second check knows no origins.
    let layers = Layers::new(values).map_err(|error| Problem::Value {
        origin: Origin::BuiltIn,
        error,
    })?;

    let node = NodeConfig::new(&layers).map_err(Problem::from)?;
    let broker = BrokerConfig::new(&layers).map_err(Problem::from)?;
    broker
        .check_cordoned(&node.log_dirs)
        .map_err(Problem::from)?;

    draft.check_listener_names(&node);
    Ok(LoadedConfig {
        // The variables are kept so that a renewed key or password can be read later.
        layers: layers.with_variables(draft.variables),
        node,
        broker,
        warnings: draft.warnings,
    })
}

/// The settings collected so far: the last value of each name, and its origin.
#[derive(Default)]
struct Draft {
    entries: BTreeMap<String, (String, Origin)>,
    /// The values that had variables, as they were written.
    variables: Values,
    warnings: Vec<Warning>,
}

impl Draft {
    fn read_file(&mut self, path: &Path) -> Result<(), Problem> {
        let failed = |reason: String| Problem::File {
            path: path.to_owned(),
            reason,
        };
        let bytes = std::fs::read(path).map_err(|error| failed(error.to_string()))?;
        for property in properties::parse(&bytes).map_err(|error| failed(error.to_string()))? {
            let origin = Origin::File(path.to_owned(), property.line);
            // As in Kafka, the file is read as ISO 8859-1, which turns `ü` in UTF-8 into `Ã¼`.
            if encoding::is_misread_utf_8(&property.value) {
                let origin = origin.clone();
                let name = property.key.clone();
                self.warnings.push(Warning {
                    origin,
                    name,
                    note: Note::Misread,
                });
            }

            let overridden = self
                .entries
                .insert(property.key.clone(), (property.value, origin));
            if let Some((_, origin)) = overridden {
                self.warnings.push(Warning {
                    origin,
                    name: property.key,
                    note: Note::Overridden,
                });
            }
        }
        Ok(())
    }

    fn read_flags(&mut self, options: &Options) -> Result<(), Problem> {
        if let Some(data) = &options.data {
            self.entries.remove("log.dir");
            self.put("log.dirs", &data.to_string_lossy(), Origin::Flag("--data"));
        }
        for text in &options.set {
            let (name, value) = text
                .split_once('=')
                .ok_or_else(|| Problem::Set { text: text.clone() })?;
            self.put(name.trim(), value.trim(), Origin::Flag("--set"));
        }
        Ok(())
    }

    /// Resolves the variables in the values. An unresolved variable is an error only in a known
    /// setting.
    fn resolve_variables(&mut self, others: &mut OtherProviders<'_>) -> Result<(), LoadError> {
        let providers =
            Providers::new(|name| self.entries.get(name).map(|(value, _)| value.as_str()));
        let mut problems = Vec::new();

        for (name, (value, origin)) in &mut self.entries {
            // A value from one of the other providers is never read again, so its variable is not
            // kept.
            let mut is_fixed = false;
            let resolved = providers.resolve_with(value, &mut |class, variable| {
                let answer = others(class, variable);
                is_fixed |= answer.is_some();
                answer
            });
            match resolved {
                Ok(Some(resolved)) if is_fixed => *value = resolved,
                Ok(Some(resolved)) => {
                    let written = std::mem::replace(value, resolved);
                    self.variables.insert(name.clone(), written);
                }
                // The value has no variable.
                Ok(None) => {}
                Err(error) if names::setting_of(name).is_some() => {
                    problems.push(Problem::Unresolved {
                        origin: origin.clone(),
                        name: name.clone(),
                        error,
                    });
                }
                Err(_) => {}
            }
        }

        if problems.is_empty() {
            Ok(())
        } else {
            Err(LoadError { problems })
        }
    }

    /// Adds the defaults of a single node, and sets `node.id` and `broker.id` from each other.
    fn complete(&mut self, listen: Option<&str>) -> Result<(), Problem> {
        if !self.entries.contains_key("process.roles") {
            if let Some((_, origin)) = self.entries.get("zookeeper.connect") {
                return Err(Problem::ZooKeeper {
                    origin: origin.clone(),
                });
            }
            self.complete_single_node(listen)?;
        } else if let Some(text) = listen {
            let reason =
                "the settings specify process.roles; set listeners there instead".to_owned();
            return Err(Problem::Listen {
                text: text.to_owned(),
                reason,
            });
        }

        for (name, other) in [("node.id", "broker.id"), ("broker.id", "node.id")] {
            if let Some((value, origin)) = self.entries.get(other).cloned() {
                self.entries
                    .entry(name.to_owned())
                    .or_insert((value, origin));
            }
        }
        Ok(())
    }

    fn complete_single_node(&mut self, listen: Option<&str>) -> Result<(), Problem> {
        if !self.entries.contains_key("broker.id") {
            self.put_missing("node.id", "1");
        }
        for (name, value) in SINGLE_NODE {
            self.put_missing(name, value);
        }

        if self
            .entries
            .contains_key("remote.log.storage.system.enable")
        {
            self.put_missing(
                "rlmm.config.remote.log.metadata.topic.replication.factor",
                "1",
            );
        }
        if !self.entries.contains_key("log.dir") {
            self.put_missing("log.dirs", DEFAULT_DATA_DIR);
        }
        self.complete_listeners(listen)
    }

    /// Adds a single node's default `listeners`, and makes the node the only voter unless the settings name the
    /// controllers. `listen` is the value of `--listen`.
    fn complete_listeners(&mut self, listen: Option<&str>) -> Result<(), Problem> {
        let text = listen.unwrap_or(DEFAULT_LISTEN);
        let failed = |reason: String| Problem::Listen {
            text: text.to_owned(),
            reason,
        };

        let client: HostPort = text
            .parse()
            .map_err(|error: klamm_text::endpoint::AddressError| failed(error.to_string()))?;
        if listen.is_some() && self.entries.contains_key("listeners") {
            return Err(failed(
                "the setting listeners is set as well; use either it or --listen".to_owned(),
            ));
        }

        let controller = HostPort {
            host: "127.0.0.1".to_owned(),
            port: controller_port(client.port),
        };
        self.put_missing(
            "listeners",
            &format!("PLAINTEXT://{client},CONTROLLER://{controller}"),
        );

        if !self
            .entries
            .contains_key("controller.quorum.bootstrap.servers")
        {
            let id = ["node.id", "broker.id"]
                .iter()
                .find_map(|name| self.entries.get(*name));
            let id = id.map_or("1", |(value, _)| value.trim()).to_owned();
            self.put_missing("controller.quorum.voters", &format!("{id}@{controller}"));
        }
        Ok(())
    }

    fn put(&mut self, name: &str, value: &str, origin: Origin) {
        self.entries
            .insert(name.to_owned(), (value.to_owned(), origin));
    }

    fn put_missing(&mut self, name: &str, value: &str) {
        self.entries
            .entry(name.to_owned())
            .or_insert_with(|| (value.to_owned(), Origin::BuiltIn));
    }

    /// Checks each setting by itself. Collects the warnings, and fails with all errors at once.
    fn check_names_and_values(&mut self) -> Result<(), LoadError> {
        let mut problems = Vec::new();
        for (name, (value, origin)) in &self.entries {
            let is_set = |name: &str| {
                self.entries
                    .get(name)
                    .is_some_and(|(_, origin)| *origin != Origin::BuiltIn)
            };
            match check(name, value, origin) {
                // A misspelling is fatal if the intended setting stays unset, and its default could grant access or
                // put data elsewhere.
                Ok(Some(Note::Near(nearest))) if names::is_unsafe_to_miss(nearest, is_set) => {
                    let origin = origin.clone();
                    let name = name.clone();
                    problems.push(Problem::Unknown {
                        origin,
                        name,
                        nearest: Some(nearest),
                    });
                }
                // The user is not warned of defaults that this module has added.
                Ok(Some(note)) if *origin != Origin::BuiltIn => {
                    self.warnings.push(Warning {
                        origin: origin.clone(),
                        name: name.clone(),
                        note,
                    });
                }
                Ok(_) => {}
                Err(problem) => problems.push(problem),
            }
        }

        if problems.is_empty() {
            Ok(())
        } else {
            Err(LoadError { problems })
        }
    }

    /// Warns of settings that have no effect only because of the listener that they name.
    fn check_listener_names(&mut self, node: &NodeConfig) {
        for (name, (_, origin)) in &self.entries {
            let counts = names::setting_of(name).is_some_and(names::counts_for_listeners);
            if !counts {
                continue;
            }
            let note = match names::listener_of(name) {
                Some(listener) if !node.has_listener(&listener.to_lowercase()) => {
                    Note::NoSuchListener
                }
                Some(listener) if !node.has_listener(listener) => Note::ListenerInCapitals,
                _ => continue,
            };
            self.warnings.push(Warning {
                origin: origin.clone(),
                name: name.clone(),
                note,
            });
        }
    }
}

/// Returns the port after the client port. If the system chooses that one (0), it chooses this one
/// too.
fn controller_port(client: u16) -> u16 {
    match client {
        0 => 0,
        u16::MAX => u16::MAX - 1,
        port => port + 1,
    }
}

/// Checks one setting. Returns the reason for a warning, if it is accepted with one.
fn check(name: &str, value: &str, origin: &Origin) -> Result<Option<Note>, Problem> {
    match names::classify(name) {
        // `klamm.topic.rule.*` can only be set at run time, for the whole cluster.
        Name::Known(_) if topic_rules::is_clause(name) => Err(Problem::Value {
            origin: origin.clone(),
            error: InvalidValue::new(name, value, topic_rules::ONLY_FOR_THE_CLUSTER),
        }),
        Name::Known(setting) | Name::OfListener(setting)
            if names::is_ignored_class(setting, value) =>
        {
            Ok(Some(Note::JavaClass))
        }
        Name::Known(setting) => {
            let parsed = setting.parse(value).map_err(|error| Problem::Value {
                origin: origin.clone(),
                error,
            })?;
            // `Note::of` says why Klamm ignores a setting, if it does. An ignored default needs no warning.
            if parsed == setting.default_value() {
                Ok(None)
            } else {
                Ok(Note::of(setting))
            }
        }
        Name::OfListener(setting) => {
            setting.parse(value).map_err(|mut error| {
                // The error shows the name as it was written, with its listener's prefix.
                error.name = name.to_owned();
                Problem::Value {
                    origin: origin.clone(),
                    error,
                }
            })?;
            let misplaced =
                (!names::counts_for_listeners(setting)).then_some(Note::NotForListeners);
            Ok(Note::of(setting).or(misplaced))
        }
        // These configure the resolution of variables, which has already read them.
        Name::OfPlugin if name.starts_with("config.providers.") => Ok(None),
        // The authorizer reads these itself; the table of settings does not have them.
        Name::OfAuthorizer => Ok(None),
        Name::OfPlugin => Ok(Some(Note::OfPlugin)),
        Name::Removed => Ok(Some(Note::Removed)),
        Name::Unknown(nearest) => Ok(Some(nearest.map_or(Note::Unknown, Note::Near))),
    }
}
