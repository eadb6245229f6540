//! The files of `klamm console --oidc` and `--cluster`. Their settings have the names that they have in a broker.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use klamm_client::SecuritySettings;
use klamm_client::unstable::Secrets;
use klamm_console::{Access, Cluster, OpenId};
use klamm_text::providers::Providers;
use klamm_text::{properties, spelling};

use crate::connection::Connection;
use crate::terminal::failure::{Context, Failure};

const CONNECT: &str = "klamm.console.connect.url";
const READ_ONLY: &str = "klamm.console.read.only";
const REGISTRY: &str = "klamm.console.registry.url";

/// A name within this edit distance of a known one counts as a misspelling.
const TYPOS_MAX: usize = 3;

/// A file's settings, without the empty ones.
pub(super) struct Settings {
    path: PathBuf,
    values: BTreeMap<String, String>,
    pub(super) secrets: Secrets,
}

/// Reads the file of `--oidc`. One without a provider is refused, since it would leave the console without
/// that login.
pub(super) fn openid(path: &Path) -> Result<Settings, Failure> {
    Settings::read(path, &[])?.with("klamm.console.oidc.issuer.url")
}

impl Settings {
    /// Reads a file of `--cluster`. It must name its brokers, or the default ones would appear under its name.
    pub(super) fn of_cluster(path: &Path) -> Result<Self, Failure> {
        Self::read(path, &[CONNECT, READ_ONLY, REGISTRY])?.with("bootstrap.servers")
    }

    pub(super) fn get(&self, name: &str) -> Option<String> {
        self.values.get(name).cloned()
    }

    pub(super) fn cluster(
        &self,
        name: &str,
        access: impl FnOnce(&SecuritySettings) -> Result<Access, Failure>,
    ) -> Result<Cluster, Failure> {
        let place = |setting: &str| format!("{}: {setting}", self.path.display());
        let client = Connection::patient(None, Some(self.path.clone()), Vec::new())
            .consumer_config(&[])?
            .client;
        let access = access(&client.security)?;
        let mut cluster = Cluster::new(name, client, access);

        let is_read_only = self
            .get(READ_ONLY)
            .map(|text| text.to_lowercase().parse::<bool>());
        cluster.is_read_only = is_read_only
            .transpose()
            .context(|| place(READ_ONLY))?
            .unwrap_or_default();

        let registry = self
            .get(REGISTRY)
            .map(|url| klamm_registry::Client::new(&url));
        cluster.registry = registry.transpose().context(|| place(REGISTRY))?;
        cluster.connect_url = self.get(CONNECT);
        Ok(cluster)
    }

    /// Reads a file. The known names are `further` and those of OpenID Connect. It refuses a likely misspelling of
    /// one, and any other name with `klamm.` in it. The rest may be settings of a Kafka client.
    fn read(path: &Path, further: &[&str]) -> Result<Self, Failure> {
        let reading = || format!("cannot read {}", path.display());
        let file = properties::parse(&std::fs::read(path).context(reading)?).context(reading)?;
        // The file's `config.providers` resolve variables such as `${file:..}`. Of a repeated name, the last line
        // counts.
        let providers = Providers::new(|name| {
            file.iter()
                .rfind(|property| property.key == name)
                .map(|property| property.value.as_str())
        });

        let openid = OpenId::NAMES.map(|name| format!("klamm.console.oidc.{name}"));
        let known: Vec<_> = openid
            .iter()
            .map(String::as_str)
            .chain(further.iter().copied())
            .collect();

        let mut values = BTreeMap::new();
        for property in &file {
            let name = &property.key;
            let place = || format!("{}:{}", path.display(), property.line);
            let nearest = spelling::nearest(name, known.iter().copied(), TYPOS_MAX);
            if !known.contains(&&**name)
                && (nearest.is_some() || name.to_lowercase().contains("klamm."))
            {
                let hint = nearest
                    .map(|nearest| format!("; did you mean {nearest}?"))
                    .unwrap_or_default();
                return Err(Failure::new(format!(
                    "{}: the setting {name} is not allowed in this file{hint}",
                    place()
                )));
            }

            let resolved = providers
                .resolve(&property.value)
                .context(|| format!("{}: {name}", place()))?;
            values.insert(
                name.clone(),
                resolved
                    .as_ref()
                    .unwrap_or(&property.value)
                    .trim()
                    .to_owned(),
            );
        }

        values.retain(|_, value| !value.is_empty());
        let written = file.iter().map(|line| (&*line.key, &*line.value));
        Ok(Self {
            path: path.to_owned(),
            values,
            secrets: Secrets::of_variables(written, move |text| providers.resolve(text)),
        })
    }

    fn with(self, name: &str) -> Result<Self, Failure> {
        if self.values.contains_key(name) {
            Ok(self)
        } else {
            Err(Failure::new(format!(
                "{} needs the setting {name}",
                self.path.display()
            )))
        }
    }
}
