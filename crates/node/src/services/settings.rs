//! How a service takes its settings from the environment, a file and flags.

use std::fmt::Display;
use std::path::Path;

use klamm_config::{Layers, Values};
use klamm_net::Secrets;
use klamm_text::properties;
use klamm_text::providers::Providers;

use crate::error::{Context, Error};
use crate::notices::note;

const PROVIDERS: &str = "config.providers";

/// Names and values. If a name is repeated, the last value counts.
pub(super) type Settings = Vec<(String, String)>;

/// The configuration of a service, which is set name by name. A later value replaces an earlier one.
pub trait Configurable {
    /// Why a setting is refused.
    type Refusal: Display;

    /// Sets one setting.
    fn set_one(&mut self, name: &str, value: &str) -> Result<(), Self::Refusal>;

    /// Whether the service has no setting of that name.
    fn is_unknown(error: &Self::Refusal) -> bool;

    /// Takes the source of the settings that come from config providers.
    fn follow_secrets(&mut self, secrets: Secrets);

    /// Takes pairs of an environment variable and its setting. An empty variable counts as unset.
    fn set_from_environment(&mut self, variables: &[(&str, &str)]) -> Result<(), Error> {
        for (variable, name) in variables {
            if let Some(value) = std::env::var(variable)
                .ok()
                .filter(|value| !value.is_empty())
            {
                self.set_one(name, &value)
                    .context(|| (*variable).to_owned())?;
            }
        }
        Ok(())
    }

    /// Takes the settings of a file. An unknown name gets only a note, so that the file of
    /// Confluent's service works as it is.
    fn set_from_file(&mut self, path: Option<&Path>) -> Result<(), Error> {
        let Some(path) = path else { return Ok(()) };
        let properties = read_properties(path)?;
        let written = || {
            properties
                .iter()
                .map(|property| (&*property.key, &*property.value))
        };
        let providers = Providers::new(|name| Some(written().rfind(|(key, _)| *key == name)?.1));
        let has_providers = written().any(|(key, _)| key == PROVIDERS);

        for property in properties
            .iter()
            .filter(|property| !property.key.starts_with(PROVIDERS))
        {
            let place = format!("{}, line {}", path.display(), property.line);
            // Without providers, `${a:b}` is part of the value.
            let resolved = if has_providers {
                providers
                    .resolve(&property.value)
                    .context(|| place.clone())?
            } else {
                None
            };
            match self.set_one(&property.key, resolved.as_ref().unwrap_or(&property.value)) {
                Err(error) if Self::is_unknown(&error) => {
                    note(&format!("{place}: {error}; it is ignored"))
                }
                result => result.context(|| place)?,
            }
        }
        self.follow_secrets(Secrets::of_variables(written(), move |text| {
            providers.resolve(text)
        }));
        Ok(())
    }

    /// Takes the flags that stand for a setting, and then the pairs of `--set`.
    fn set_from_flags(
        &mut self,
        flags: &[(&str, &Option<String>)],
        pairs: &[(String, String)],
    ) -> Result<(), Error> {
        let flags = flags
            .iter()
            .filter_map(|(name, value)| Some((*name, value.as_ref()?)));
        for (name, value) in flags.chain(pairs.iter().map(|(name, value)| (name.as_str(), value))) {
            self.set_one(name, value).map_err(Error::new)?;
        }
        Ok(())
    }
}

/// Returns the value of a node's setting without blanks. `None` if it is unset or empty.
pub(super) fn text<'l>(layers: &'l Layers, name: &str) -> Option<&'l str> {
    layers
        .text(name)
        .map(str::trim)
        .filter(|text| !text.is_empty())
}

/// Returns the node's settings with the prefix `from` that come from config providers, with `to` in its place.
pub(super) fn secrets(layers: &Layers, from: &str, to: &str) -> Secrets {
    let mut initial = Values::new();
    let mut texts = Values::new();
    for (name, text) in layers.variables() {
        if let (Some(rest), Some(value)) = (name.strip_prefix(from), layers.file().get(name)) {
            initial.insert(format!("{to}{rest}"), value.clone());
            texts.insert(format!("{to}{rest}"), text.clone());
        }
    }

    let providers = layers.file_providers();
    Secrets::resolving(initial, texts, move |text| providers.resolve(text))
}

/// Reads a file in the format of Java's properties.
pub fn read_properties(path: &Path) -> Result<Vec<properties::Property>, Error> {
    let reading = || format!("cannot read {}", path.display());
    properties::parse(&std::fs::read(path).context(reading)?).context(reading)
}
