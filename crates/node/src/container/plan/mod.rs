//! From variables, mounted files and flags to a node's settings, with the defaults of Kafka's images.
//!
//! Flags override variables, variables override the file, and the file overrides defaults. Messages
//! about a setting name the variable that made it.

mod alone;
mod older;
mod steps;
mod zookeeper;

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use klamm_broker::InitialController;
use klamm_config::load::{LoadedConfig, Note, Options, Origin, Problem, load};
use klamm_security::InitialUser;
use klamm_text::properties;

use super::bitnami;
use super::variables::{DerivedSetting, Variables, read_secret};
use super::volumes::{self, Mounts};
use crate::error::{Context, Error};
use crate::process::keytab;

const DEFAULT: &str = "default";
const MOUNTED_FILE: &str = "mnt/shared/config/server.properties";
const SECRETS: &str = "etc/kafka/secrets";

/// Kafka's sample settings set these to 1. Bitnami's image always begins with them, and Apache's
/// does if no variables are set.
pub(super) const ONE_REPLICA: [&str; 5] = [
    "offsets.topic.replication.factor",
    "share.coordinator.state.topic.min.isr",
    "share.coordinator.state.topic.replication.factor",
    "transaction.state.log.min.isr",
    "transaction.state.log.replication.factor",
];

/// A node's settings while they are put together, and what its first start formats.
pub(super) struct Plan {
    pub(super) variables: Variables,
    /// The images' paths are below this folder.
    pub(super) root: PathBuf,
    /// The variables or the mounted file were written for Bitnami's image.
    pub(super) is_bitnami: bool,
    pub(super) is_image: bool,
    /// The variables ask for ZooKeeper, and the node runs alone instead.
    pub(super) replaces_zookeeper: bool,
    /// A start script may have formatted the folders with another id than the variables give.
    pub(super) keeps_stored_id: bool,
    pub(super) users: Vec<InitialUser>,
    pub(super) initial_controllers: Vec<InitialController>,
    pub(super) warnings: Vec<String>,
    /// The flags: `--config`, `--set`, `--data` and `--listen`.
    options: Options,
    in_file: BTreeMap<String, String>,
    /// The settings from variables and defaults, each with its origin.
    made: BTreeMap<String, DerivedSetting>,
}

impl Plan {
    /// Begins a plan with the settings of the variables, the flags and the file of `--config`.
    pub(super) fn new(variables: Variables, options: Options, root: &Path) -> Result<Self, Error> {
        if let Some(name) = variables.names().find(|name| name.ends_with("_COMMAND")) {
            let setting = name.trim_end_matches("_COMMAND");
            return Err(Error::new(format!(
                "{name} is a shell command, which Klamm does not run; set {setting}"
            )));
        }

        let list = variables
            .get("KAFKA_INITIAL_CONTROLLERS")
            .into_iter()
            .flat_map(|list| list.split(','));
        let initial_controllers: Result<_, _> = list
            .map(|text| text.trim().parse::<InitialController>())
            .collect();
        let mut plan = Self {
            initial_controllers: initial_controllers
                .context(|| "KAFKA_INITIAL_CONTROLLERS".to_owned())?,
            is_bitnami: bitnami::is_meant(&variables),
            made: variables.settings(),
            in_file: options
                .file
                .as_deref()
                .map(read_file)
                .transpose()?
                .unwrap_or_default(),
            root: root.to_owned(),
            is_image: false,
            replaces_zookeeper: false,
            keeps_stored_id: false,
            users: Vec::new(),
            warnings: Vec::new(),
            variables,
            options,
        };

        plan.drop_trailing_commas();
        // Compose files that share variables between nodes leave this one empty for controllers.
        plan.made
            .retain(|name, made| name != "advertised.listeners" || !made.value.is_empty());
        let of_java = plan.variables.of_java().join(", ");
        if !of_java.is_empty() {
            plan.warnings.push(format!(
                "Klamm has no JVM, JMX or Log4j, so these variables have no effect: {of_java}"
            ));
        }

        // Bitnami's `KAFKA_TLS_*CLIENT_AUTH` count for every image, since a listener would be open without them.
        bitnami::take_client_auth(&mut plan);
        plan.read_secret_files()?;
        if plan.is_bitnami {
            // This adds the stores, users and login modules that Bitnami's image derives from its own variables.
            bitnami::complete(&mut plan)?;
        } else {
            plan.warnings.extend(bitnami::unread(&plan.variables));
        }
        Ok(plan)
    }

    /// Adds the mounted file, and the images' folders and listeners.
    pub(super) fn complete_for_image(&mut self, mounts: &Mounts) -> Result<(), Error> {
        self.is_image = true;
        self.take_mounted_file()?;
        self.warnings.extend(bitnami::unrun_scripts(&self.root));
        if self.get("log.dirs").or(self.get("log.dir")).is_none() {
            let folder = volumes::data_folder(self.is_bitnami, mounts, &self.root);
            self.default("log.dirs", &folder.to_string_lossy());
        }

        self.take_older_names();
        self.leave_zookeeper()?;
        self.listen_as_advertised();
        // A migration from ZooKeeper has no roles either, and is refused when the settings are loaded.
        if self.get("process.roles").is_none() {
            self.stand_alone();
        }
        self.replicate_like_offsets();
        Ok(())
    }

    /// Returns the JAAS file that is mounted for Bitnami's image, unless `KAFKA_OPTS` names one.
    pub(super) fn jaas_file(&self) -> Option<PathBuf> {
        let is_named = std::env::var("KAFKA_OPTS")
            .is_ok_and(|options| options.contains(bitnami::JAAS_PROPERTY));
        if is_named {
            None
        } else {
            bitnami::mounted(self, bitnami::JAAS_FILE)
        }
    }

    /// Returns a setting as it stands so far; `None` if it is unset or empty.
    pub(super) fn get(&self, name: &str) -> Option<&str> {
        let flags = self
            .options
            .set
            .iter()
            .rev()
            .filter_map(|text| text.split_once('='));
        let flag = flags
            .filter(|(given, _)| given.trim() == name)
            .map(|(_, value)| value)
            .next();
        let made = || {
            self.made
                .get(name)
                .map(|made| &made.value)
                .or(self.in_file.get(name))
                .map(String::as_str)
        };
        flag.or_else(made)
            .map(str::trim)
            .filter(|value| !value.is_empty())
    }

    pub(super) fn default(&mut self, name: &str, value: &str) {
        self.put_missing(name, value, DEFAULT);
    }

    pub(super) fn put_missing(&mut self, name: &str, value: &str, origin: &str) {
        if self.get(name).is_none() {
            self.made.insert(
                name.to_owned(),
                DerivedSetting {
                    value: value.to_owned(),
                    origin: origin.to_owned(),
                },
            );
        }
    }

    /// Overrides a variable or the file. Messages keep naming the variable.
    fn replace(&mut self, name: &str, value: &str) {
        let origin = self
            .made
            .get(name)
            .map_or(DEFAULT, |made| &made.origin)
            .to_owned();
        self.made.insert(
            name.to_owned(),
            DerivedSetting {
                value: value.to_owned(),
                origin,
            },
        );
    }

    /// Returns the variable that made a setting, or else the setting's name.
    fn origin(&self, name: &str) -> String {
        self.made
            .get(name)
            .map_or(name, |made| &made.origin)
            .to_owned()
    }

    /// Checks the settings, and logs what has no effect.
    pub(super) fn load(&self) -> Result<LoadedConfig, Error> {
        self.refuse_zookeeper()?;

        // The variables are passed as `--set` flags, before the real ones, since the last counts. `--set` also
        // overrides `--data`, so with that flag the variables for the log directories are left out.
        let is_flagged = |name: &str| self.options.data.is_some() && name.starts_with("log.dir");
        let made = self.made.iter().filter(|(name, _)| !is_flagged(name));
        let set = made
            .map(|(name, made)| format!("{name}={}", made.value))
            .chain(self.options.set.clone());
        let mut loaded = load(&Options {
            set: set.collect(),
            ..self.options.clone()
        })
        .map_err(|mut error| {
            for problem in &mut error.problems {
                match problem {
                    Problem::Unknown { origin, name, .. }
                    | Problem::Unresolved { origin, name, .. } => {
                        self.name_variable(origin, name);
                    }
                    Problem::Value { origin, error } => self.name_variable(origin, &error.name),
                    _ => {}
                }
            }
            Error::from(error)
        })?;

        // With a Kerberos keytab, the process executes itself again here. Warnings come later, to be logged once.
        keytab::adopt(&loaded, self.options.file.as_deref())?;
        for warning in &self.warnings {
            tracing::warn!("{warning}");
        }
        for warning in &mut loaded.warnings {
            self.name_variable(&mut warning.origin, &warning.name);
            // The user need not hear that a default of this plan tunes something that Klamm lacks.
            if warning.origin != Origin::Flag(DEFAULT) || warning.note != Note::Moot {
                tracing::warn!("{warning}");
            }
        }
        Ok(loaded)
    }

    /// Replaces the origin of a setting by the variable that made it, unless a flag has set it.
    fn name_variable(&self, origin: &mut Origin, name: &str) {
        let is_flag = |text: &String| {
            text.split_once('=')
                .is_some_and(|(given, _)| given.trim() == name)
        };
        if let Some(made) = self.made.get(name)
            && !self.options.set.iter().any(is_flag)
        {
            // An origin is a static text. These few bytes are leaked once, at the start.
            *origin = Origin::Flag(made.origin.clone().leak());
        }
    }

    /// Reads a mounted `server.properties`, unless `--config` names a file. Bitnami's file replaces all settings and
    /// users of the variables, while Apache's is overridden by them.
    fn take_mounted_file(&mut self) -> Result<(), Error> {
        if self.options.file.is_some() {
            return Ok(());
        }
        let of_bitnami = bitnami::mounted(self, "server.properties");
        let of_apache = Some(self.root.join(MOUNTED_FILE)).filter(|file| file.exists());
        let Some(file) = of_bitnami.clone().or(of_apache) else {
            return Ok(());
        };

        if of_bitnami.is_some() {
            let made = self.variables.settings();
            let unread: Vec<_> = made.values().map(|made| made.origin.as_str()).collect();
            if !unread.is_empty() {
                let file = file.display();
                let unread = unread.join(", ");
                self.warnings.push(format!(
                    "{file} is mounted, so these variables are ignored, as in Bitnami's image: {unread}"
                ));
            }
            self.is_bitnami = true;
            self.made.clear();
            self.users.clear();
        }

        self.in_file = read_file(&file)?;
        // Defaults were added before the file was known, and must not override it.
        self.made
            .retain(|name, made| made.origin != DEFAULT || !self.in_file.contains_key(name));
        self.options.file = Some(file);
        Ok(())
    }

    /// Apache's and Confluent's images name stores, and files with their passwords, inside one folder.
    fn read_secret_files(&mut self) -> Result<(), Error> {
        let has_tls = self
            .get("advertised.listeners")
            .is_some_and(|list| list.contains("SSL://"));
        // The value is `required` or `requested`.
        let asks_clients = self
            .get("ssl.client.auth")
            .is_some_and(|client_auth| client_auth.starts_with("requ"));

        let files = [
            (
                "KAFKA_SSL_KEYSTORE_FILENAME",
                "ssl.keystore.location",
                has_tls,
            ),
            (
                "KAFKA_SSL_KEYSTORE_CREDENTIALS",
                "ssl.keystore.password",
                has_tls,
            ),
            ("KAFKA_SSL_KEY_CREDENTIALS", "ssl.key.password", has_tls),
            (
                "KAFKA_SSL_TRUSTSTORE_FILENAME",
                "ssl.truststore.location",
                has_tls && asks_clients,
            ),
            (
                "KAFKA_SSL_TRUSTSTORE_CREDENTIALS",
                "ssl.truststore.password",
                has_tls && asks_clients,
            ),
        ];

        for (variable, name, is_needed) in files {
            let Some(file) = self.variables.get(variable) else {
                continue;
            };
            let path = self.root.join(SECRETS).join(file.trim_start_matches('/'));
            // A needed file overrides the setting and must exist. Any other only fills an unset setting, if it exists.
            if !is_needed && (self.get(name).is_some() || !path.exists()) {
                if self.get(name).is_none() {
                    self.warnings.push(format!(
                        "{variable} has no effect: no such file in /{SECRETS}"
                    ));
                }
                continue;
            }

            let is_store = name.ends_with("location");
            let value = if is_store {
                path.display().to_string()
            } else {
                read_secret(&path, variable)?
            };
            self.made.insert(
                name.to_owned(),
                DerivedSetting {
                    value,
                    origin: variable.to_owned(),
                },
            );
        }
        Ok(())
    }
}

fn read_file(path: &Path) -> Result<BTreeMap<String, String>, Error> {
    let place = || path.display().to_string();
    let file = properties::parse(&std::fs::read(path).context(place)?).context(place)?;
    Ok(file
        .into_iter()
        .map(|property| (property.key, property.value))
        .collect())
}

/// Turns `A://host:1` into `A://:1`.
fn on_all_addresses(listener: &str) -> String {
    match listener
        .trim()
        .split_once("://")
        .zip(listener.rsplit_once(':'))
    {
        Some(((name, _), (_, port))) => format!("{name}://:{}", port.trim()),
        None => listener.to_owned(),
    }
}

#[cfg(test)]
mod tests;
