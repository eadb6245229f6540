//! A file of client settings: that of `--command-config`, or a profile. One file may serve all clients and tools of a
//! project, so most of what it holds may be for others.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, PoisonError};

use klamm_client::unstable::Secrets;
use klamm_client::{AdminConfig, ClientConfig, ConfigError, ConsumerConfig, ProducerConfig};
use klamm_text::properties::{self, Property as Line};
use klamm_text::providers::Providers;
use klamm_text::{encoding, spelling};

use crate::connection::kcat_file;
use crate::connection::property::{Origin, Properties, Property};
use crate::terminal::failure::{Context, Failure};

const LOG_TARGET: &str = "klamm::connection::client_file";

/// The files that this process has read. A pipe, as the shell's `<(…)` is, can be read only once.
static READ: Mutex<BTreeMap<PathBuf, ClientFile>> = Mutex::new(BTreeMap::new());

/// The settings of a file, with the variables of config providers still in them.
#[derive(Clone)]
pub(super) struct ClientFile {
    shown: String,
    lines: Arc<[Line]>,
    /// Whether it is a file for kcat or librdkafka, whose names for TLS and SASL settings then apply.
    is_for_kcat: bool,
}

impl std::fmt::Debug for ClientFile {
    /// Leaves the settings out, since they hold passwords.
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(&self.shown)
    }
}

impl ClientFile {
    /// Reads a user's file, which may be Java's or kcat's. `option` is how the user has named it.
    pub(super) fn read(path: &Path, option: &str) -> Result<Self, Failure> {
        Self::read_once(path, option, |shown, bytes| {
            match kcat_file::parse(path, bytes) {
                Some(lines) => Ok(Self {
                    shown,
                    lines: lines.into(),
                    is_for_kcat: true,
                }),
                None => Self::parse(shown, bytes),
            }
        })
    }

    /// Reads a profile, which always has Java's syntax.
    pub(super) fn read_profile(path: &Path) -> Result<Self, Failure> {
        Self::read_once(path, "the profile", Self::parse)
    }

    fn read_once(
        path: &Path,
        option: &str,
        parse: impl FnOnce(String, &[u8]) -> Result<Self, Failure>,
    ) -> Result<Self, Failure> {
        let mut read = READ.lock().unwrap_or_else(PoisonError::into_inner);
        if let Some(file) = read.get(path) {
            return Ok(file.clone());
        }

        let shown = path.display().to_string();
        let bytes = std::fs::read(path).context(|| format!("cannot read {option} {shown}"))?;
        let file = parse(shown, &bytes)?;
        read.insert(path.to_owned(), file.clone());
        Ok(file)
    }

    pub(super) fn parse(shown: String, bytes: &[u8]) -> Result<Self, Failure> {
        let lines = properties::parse(bytes)
            .context(|| format!("{shown} is not a valid properties file"))?;
        Ok(Self {
            shown,
            lines: lines.into(),
            is_for_kcat: false,
        })
    }

    pub(super) fn lines(&self) -> &[Line] {
        &self.lines
    }

    /// Returns a setting without blanks around it. `None` if it is unset or empty.
    pub(super) fn get(&self, name: &str) -> Result<Option<String>, Failure> {
        let last = self.select(|key| key == name)?.pop();
        let value = last.map(|property| property.value.trim().to_owned());
        Ok(value.filter(|value| !value.is_empty()))
    }

    fn providers(&self) -> Providers {
        Providers::new(|name| {
            let line = self.lines.iter().rfind(|line| line.key == name);
            line.map(|line| line.value.as_str())
        })
    }

    /// Returns the TLS and login settings that come from config providers.
    pub(super) fn secrets(&self) -> Secrets {
        let providers = self.providers();
        let written = self.lines.iter().map(|line| (&*line.key, &*line.value));
        Secrets::of_variables(written, move |text| providers.resolve(text))
    }

    /// Returns the wanted settings, with their variables resolved.
    pub(super) fn select(&self, is_wanted: impl Fn(&str) -> bool) -> Result<Properties, Failure> {
        let providers = self.providers();
        let resolve = |line: &Line| {
            let resolved = providers
                .resolve(&line.value)
                .context(|| format!("{}: {}", self.place(line), line.key))?;
            Ok(Property::new(
                &line.key,
                resolved.unwrap_or_else(|| line.value.clone()),
                Origin::File(self.shown.clone(), line.line),
            ))
        };
        let wanted = self.lines.iter().filter(|line| is_wanted(&line.key));
        wanted.map(resolve).collect()
    }

    /// Returns the settings that are in `known`. Those of other clients are skipped, and so are those that the caller
    /// `uses_elsewhere`. Any other gets a warning, or is an error if its name is similar to a known one.
    pub(super) fn client_settings(
        &self,
        known: &[&str],
        uses_elsewhere: impl Fn(&str) -> bool,
    ) -> Result<Properties, Failure> {
        let is_known =
            |name: &str| known.contains(&name) || self.is_for_kcat && is_security_setting(name);
        for line in self.lines.iter() {
            let name = line.key.as_str();
            if !is_known(name) && !uses_elsewhere(name) {
                pass_over(name, &self.place(line))?;
            } else if encoding::is_misread_utf_8(&line.value) {
                tracing::warn!(target: LOG_TARGET,
                    "{}: {name} contains UTF-8, but is read as ISO 8859-1, as in Kafka",
                    self.place(line)
                );
            }
        }
        self.select(is_known)
    }

    pub(super) fn place(&self, line: &Line) -> String {
        format!("{}:{}", self.shown, line.line)
    }
}

/// Whether every client has this TLS or SASL setting, under Kafka's name or librdkafka's.
pub(super) fn is_security_setting(name: &str) -> bool {
    (name.starts_with("ssl.") || name.starts_with("sasl."))
        && !ClientConfig::names_without_effect().contains(&name)
        && !matches!(
            AdminConfig::default().set(name, ""),
            Err(ConfigError::Unknown { .. })
        )
}

/// Skips a setting that the client at hand does not have.
pub(super) fn pass_over(name: &str, place: &str) -> Result<(), Failure> {
    let names = [
        AdminConfig::names(),
        ProducerConfig::names(),
        ConsumerConfig::names(),
    ]
    .concat();
    if names.contains(&name) || is_without_effect(name) {
        return Ok(());
    }

    if name == "partitioner" {
        tracing::warn!(target: LOG_TARGET,
            "{place}: partitioner has no effect; to place keys as librdkafka's consistent_random does, \
             run klamm produce with --partitioner crc32"
        );
        return Ok(());
    }

    // Settings of TLS and SASL differ in few letters, and a file may hold those of brokers or of librdkafka.
    if name.starts_with("ssl.") || name.starts_with("sasl.") || name.starts_with("security.inter.")
    {
        let hint =
            spelling::nearest(name, names, 2).map(|nearest| format!("; did you mean {nearest}?"));
        tracing::warn!(target: LOG_TARGET, "{place}: {name} has no effect{}", hint.unwrap_or_default());
        return Ok(());
    }

    let distance_max = 2.max(name.len() / 5);
    if let Some(nearest) = spelling::nearest(name, names, distance_max) {
        return Err(Failure::new(format!(
            "{place}: there is no setting {name}; did you mean {nearest}?"
        )));
    }
    tracing::warn!(target: LOG_TARGET, "{place}: {name} is not a setting of a Kafka client and has no effect");
    Ok(())
}

/// Whether Kafka's own clients or the console have the setting, while Klamm's clients ignore it.
fn is_without_effect(name: &str) -> bool {
    let groups = ["config.providers", "klamm.console.", "transaction"];
    groups.iter().any(|prefix| name.starts_with(prefix))
        || ClientConfig::names_without_effect().contains(&name)
}
