//! The present values of a listener's security settings, where config providers supply them.
//!
//! The file's variables are resolved at the start, and again here, so that a renewed key or
//! password takes effect. A stored setting's variables are resolved only here, and only in
//! passwords. No response and no error shows a password, so a user who may change settings cannot
//! read the node's files through them.

use std::sync::Arc;

use crate::layers::{Layers, Values};
use crate::names;
use crate::security_config::TEXT_NAMES;
use crate::setting::Setting;
use klamm_text::providers::Providers;

/// A variable of a security setting has no usable value.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{name}: {reason}")]
pub struct SecretError {
    /// The setting, without the prefix of a listener.
    pub name: &'static str,
    /// Why.
    pub reason: String,
}

impl Layers {
    /// Returns the layers with the current values of the variables in a listener's security
    /// settings. Waits for the disk if there are any.
    pub fn with_current_secrets(&self, listener: &str) -> Result<Self, SecretError> {
        let mut current = self.clone();
        let listener = listener.to_lowercase();
        // `TEXT_NAMES` has the TLS and SASL settings. They apply with this listener's prefix, or without any.
        let setting = |name: &str| {
            let is_own = names::listener_of(name).is_none_or(|named| named == listener);
            names::setting_of(name).filter(|setting| is_own && TEXT_NAMES.contains(&setting.name))
        };

        // `variables` has the file's values as they were written. The file's own providers resolve them again.
        let in_file = |name: &str| self.file.get(name).map(String::as_str);
        let of_file = self.file_providers();
        for (name, text) in self.variables.iter() {
            if let Some(setting) = setting(name) {
                Arc::make_mut(&mut current.file)
                    .insert(name.clone(), resolve(&of_file, setting, text)?);
            }
        }

        // Without providers, `${a:b}` in a stored password is part of the password.
        if self
            .text("config.providers")
            .is_some_and(|names| !names.trim().is_empty())
        {
            // The limits that the file gives a provider cannot be lifted at run time.
            let providers = Providers::new(|name| match name {
                "config.providers" => self.text(name),
                _ => in_file(name).or(self.text(name)),
            });
            // These two layers are the stored settings: those for all brokers, and those for this one.
            for (name, text) in current.cluster.iter_mut().chain(&mut current.broker) {
                if let Some(setting) = setting(name).filter(|setting| setting.is_sensitive()) {
                    *text = resolve(&providers, setting, text)?;
                }
            }
        }
        Ok(current)
    }

    /// Returns the file's values that have variables, as they are written.
    pub fn variables(&self) -> &Values {
        &self.variables
    }

    /// Returns the providers that resolve [`Self::variables`].
    pub fn file_providers(&self) -> Providers {
        Providers::new(|name| self.file.get(name).map(String::as_str))
    }

    /// Remembers the file's values that have variables, as they are written.
    pub(crate) fn with_variables(self, variables: Values) -> Self {
        Self {
            variables: Arc::new(variables),
            ..self
        }
    }
}

fn resolve(providers: &Providers, setting: &Setting, text: &str) -> Result<String, SecretError> {
    let failed = |reason: String| SecretError {
        name: setting.name,
        reason,
    };
    let resolved = providers
        .resolve(text)
        .map_err(|error| failed(error.to_string()))?;
    let resolved = resolved.unwrap_or_else(|| text.to_owned());
    setting.parse(&resolved).map_err(|_| {
        failed("its config provider variable now resolves to an invalid value".to_owned())
    })?;
    Ok(resolved)
}

#[cfg(test)]
mod tests {
    use std::fs;

    use super::*;
    use crate::load::{Options, load, load_with};

    #[test]
    fn values_of_other_providers_are_read_once() {
        let set = [
            "config.providers=vault",
            "config.providers.vault.class=Vault",
            "ssl.keystore.key=${vault:a/b:c}",
        ];
        let options = Options {
            set: set.map(str::to_owned).to_vec(),
            ..Options::default()
        };
        let loaded = load_with(&options, &mut |class, variable| {
            Some(Ok(format!("{class} {} {}", variable.path, variable.key)))
        });
        let current = loaded.unwrap().layers.with_current_secrets("A").unwrap();
        assert_eq!(current.text("ssl.keystore.key"), Some("Vault a/b c"));
    }

    #[test]
    fn variables_follow_their_files_and_stored_ones_count_only_in_passwords() {
        let folder = tempfile::tempdir().unwrap();
        let (file, variable) = (
            folder.path().join("key"),
            format!("${{dir:{}:key}}", folder.path().display()),
        );
        fs::write(&file, "old").unwrap();
        let set = vec![
            "config.providers=dir".to_owned(),
            "config.providers.dir.class=org.apache.kafka.common.config.provider.DirectoryConfigProvider"
                .to_owned(),
            format!("ssl.keystore.key={variable}"),
        ];
        let layers = load(&Options {
            set,
            ..Options::default()
        })
        .unwrap()
        .layers;
        let stored = [
            "listener.name.a.ssl.key.password",
            "listener.name.a.ssl.keystore.location",
        ];
        let values = stored
            .map(|name| (name.to_owned(), variable.clone()))
            .into();
        let (layers, _) = layers.with_dynamic(&Values::new(), &values);
        fs::write(&file, "new").unwrap();

        let current = layers.with_current_secrets("A").unwrap();
        let texts =
            ["ssl.keystore.key", stored[0], stored[1]].map(|name| current.text(name).unwrap());
        assert_eq!(texts, ["new", "new", variable.as_str()]);
        assert_eq!(
            layers.with_current_secrets("B").unwrap().text(stored[0]),
            Some(variable.as_str())
        );
        fs::remove_file(&file).unwrap();
        assert_eq!(
            layers.with_current_secrets("A").unwrap_err().name,
            "ssl.keystore.key"
        );
    }
}
