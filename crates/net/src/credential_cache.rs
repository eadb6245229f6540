//! Credentials that are loaded again once their settings or files have changed.
//!
//! Kafka clients, object stores and HTTP logins all ask a cache before each login, so a long-lived program picks up a
//! renewed certificate, key or password. A change that cannot be used leaves the earlier credentials in force.

use std::fmt::Display;
use std::sync::Arc;

use tokio::sync::Mutex;

use crate::tls::StoreDigest;
use crate::{Secrets, SecuritySettings, SettingError};

/// The credentials that were last loaded.
#[doc(hidden)]
pub struct CredentialCache<T>(Mutex<Option<Entry<T>>>);

#[derive(Clone)]
struct Entry<T> {
    credentials: T,
    /// The inputs that were last tried. `None` if the credentials were given.
    tried: Option<Inputs>,
    /// Whether the log has said that the inputs cannot be read.
    is_unreadable: bool,
}

#[derive(Clone, PartialEq)]
struct Inputs {
    settings: SecuritySettings,
    files: StoreDigest,
}

/// One password or token, which follows its config provider if it has one. Clones share the cache.
#[doc(hidden)]
#[derive(Clone)]
pub struct Password {
    name: String,
    settings: SecuritySettings,
    cache: Arc<CredentialCache<String>>,
}

impl<T> Default for CredentialCache<T> {
    fn default() -> Self {
        Self(Mutex::new(None))
    }
}

impl<T: Clone + Send + 'static> CredentialCache<T> {
    /// Returns a cache that falls back on these credentials until it has loaded others.
    pub fn starting_with(credentials: T) -> Self {
        Self(Mutex::new(Some(Entry {
            credentials,
            tried: None,
            is_unreadable: false,
        })))
    }

    /// Returns the current credentials. `load` gets the current settings if they or their files have changed, and may
    /// wait for the disk.
    ///
    /// # Errors
    /// When the cache is empty, and the credentials cannot be loaded.
    pub async fn get(
        &self,
        settings: &SecuritySettings,
        load: impl FnOnce(&SecuritySettings) -> Result<T, SettingError> + Send + 'static,
    ) -> Result<T, SettingError> {
        // The lock is held while the files are read, so that only one caller loads a change.
        let mut cached = self.0.lock().await;
        let settings = settings.clone();
        let before = cached.clone();
        let entry = tokio::task::spawn_blocking(move || match before {
            Some(entry) => Ok(entry.reloaded(&settings, load)),
            None => Entry::load(&settings, load),
        });

        let entry = entry.await;
        let entry = entry.map_err(|error| SettingError::new("config.providers", error))??;
        Ok(cached.insert(entry).credentials.clone())
    }
}

impl<T> Entry<T> {
    fn load(
        settings: &SecuritySettings,
        load: impl FnOnce(&SecuritySettings) -> Result<T, SettingError>,
    ) -> Result<Self, SettingError> {
        let inputs = Inputs::read(settings)?;
        Ok(Self {
            credentials: load(&inputs.settings)?,
            tried: Some(inputs),
            is_unreadable: false,
        })
    }

    fn reloaded(
        mut self,
        settings: &SecuritySettings,
        load: impl FnOnce(&SecuritySettings) -> Result<T, SettingError>,
    ) -> Self {
        let inputs = Inputs::read(settings);
        let was_unreadable = std::mem::replace(&mut self.is_unreadable, inputs.is_err());
        match inputs {
            Ok(inputs) if self.tried.as_ref() != Some(&inputs) => {
                match load(&inputs.settings) {
                    Ok(credentials) => self.credentials = credentials,
                    Err(error) => warn(&error),
                }
                self.tried = Some(inputs);
            }
            Err(error) if !was_unreadable => warn(&error),
            _ => {}
        }
        self
    }
}

impl Inputs {
    fn read(settings: &SecuritySettings) -> Result<Self, SettingError> {
        let settings = settings.current()?;
        let files = StoreDigest::read(&settings);
        Ok(Self { settings, files })
    }
}

impl Password {
    /// Takes the value of the setting `name`, which has `prefix` in the `sources`.
    pub fn new(name: &str, value: &str, sources: &[Secrets], prefix: &str) -> Self {
        let mut settings = SecuritySettings::from_iter([(name, value)]);
        for secrets in sources {
            settings.follow(secrets, prefix);
        }
        Self {
            name: name.to_owned(),
            settings,
            cache: Arc::new(CredentialCache::starting_with(value.to_owned())),
        }
    }

    /// Returns the current value.
    pub async fn current(&self) -> String {
        let first = self.settings.get(&self.name).unwrap_or_default();
        if !self.settings.can_rotate() {
            return first.to_owned();
        }

        let name = self.name.clone();
        // A file that is being rewritten is empty for a moment.
        let load = move |settings: &SecuritySettings| {
            let value = settings.get(&name).map(str::to_owned);
            value.ok_or_else(|| SettingError::new("config.providers", format!("{name} is empty")))
        };
        let current = self.cache.get(&self.settings, load).await;
        current.unwrap_or_else(|_| first.to_owned())
    }
}

fn warn(error: &impl Display) {
    tracing::warn!("{error}; keeping the credentials that were loaded before");
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_password_keeps_its_last_value_while_its_source_is_unusable() {
        const NAME: &str = "basic.auth.user.info";
        let stored = Arc::new(std::sync::Mutex::new(Ok("first")));
        let source = stored.clone();
        let secrets = Secrets::of_variables([(NAME, "${file:x:y}")], move |_| {
            let value = *source.lock().unwrap();
            value.map(|value: &str| Some(value.to_owned()))
        });
        let password = Password::new(NAME, "first", &[secrets], "");

        for (value, expected) in [
            (Err("the file is missing"), "first"),
            (Ok("second"), "second"),
            (Ok(""), "second"),
            (Err("the file is missing"), "second"),
            (Ok("third"), "third"),
        ] {
            *stored.lock().unwrap() = value;
            assert_eq!(password.current().await, expected);
        }
    }
}
