//! Settings whose values are kept elsewhere and can be rotated, such as a password from a config provider.

use std::collections::BTreeMap;
use std::fmt::Display;
use std::sync::Arc;

use crate::setting_error::SettingError;

/// A setting is about trust or credentials if its name contains one of these.
const NAME_PARTS: [&str; 5] = [
    "sasl.",
    "ssl.",
    "basic.auth.",
    "bearer.auth.",
    "oidc.client.secret",
];

/// Values by the name of their setting.
type Values = BTreeMap<String, String>;
type Read = dyn Fn() -> Result<Values, SettingError> + Send + Sync;

/// The values that a program started with, and a way to read them again.
/// [`SecuritySettings::follow`](crate::SecuritySettings::follow) makes a client use the current ones. Only clones are
/// equal.
#[doc(hidden)]
#[derive(Clone)]
pub struct Secrets(Arc<Source>);

struct Source {
    initial: Values,
    read: Box<Read>,
}

impl Secrets {
    /// `read` may wait for the disk.
    pub fn new(
        initial: Values,
        read: impl Fn() -> Result<Values, SettingError> + Send + Sync + 'static,
    ) -> Self {
        let read = Box::new(read);
        Self(Arc::new(Source { initial, read }))
    }

    /// Takes the TLS and login settings that contain variables. `resolve` returns `None` for a text without any. A
    /// setting that cannot be resolved now is left out. Waits for the disk.
    pub fn of_variables<'s, E: Display>(
        written: impl IntoIterator<Item = (&'s str, &'s str)>,
        resolve: impl Fn(&str) -> Result<Option<String>, E> + Send + Sync + 'static,
    ) -> Self {
        let mut initial = Values::new();
        let mut texts = Values::new();
        for (name, text) in written {
            let is_security = NAME_PARTS.iter().any(|part| name.contains(part));
            if is_security && let Ok(Some(value)) = resolve(text) {
                initial.insert(name.to_owned(), value);
                texts.insert(name.to_owned(), text.to_owned());
            }
        }
        Self::resolving(initial, texts, resolve)
    }

    /// Takes settings that are resolved already: their values, and their texts with the variables.
    pub fn resolving<E: Display>(
        initial: Values,
        texts: Values,
        resolve: impl Fn(&str) -> Result<Option<String>, E> + Send + Sync + 'static,
    ) -> Self {
        Self::new(initial, move || {
            let current = |(name, text): (&String, &String)| {
                let value =
                    resolve(text).map_err(|error| SettingError::new("config.providers", error))?;
                Ok((name.clone(), value.unwrap_or_default()))
            };
            texts.iter().map(current).collect()
        })
    }

    pub(crate) fn initial(&self) -> &Values {
        &self.0.initial
    }

    pub(crate) fn read(&self) -> Result<Values, SettingError> {
        (self.0.read)()
    }
}

impl PartialEq for Secrets {
    fn eq(&self, other: &Self) -> bool {
        Arc::ptr_eq(&self.0, &other.0)
    }
}

impl Eq for Secrets {}

#[cfg(test)]
mod tests {
    use std::sync::Mutex;

    use super::*;
    use crate::SecuritySettings;

    const PASSWORD: &str = "sasl.password";

    /// Returns a password that can be changed, and the secrets that read it. An empty one cannot be read.
    fn rotating() -> (Arc<Mutex<&'static str>>, Secrets) {
        let password = Arc::new(Mutex::new("first"));
        let stored = password.clone();
        let secrets =
            Secrets::of_variables([("producer.sasl.password", "${file:x:y}")], move |_| {
                match *stored.lock().unwrap() {
                    "" => Err("the file is missing"),
                    value => Ok(Some(value.to_owned())),
                }
            });
        (password, secrets)
    }

    #[test]
    fn a_followed_setting_gets_the_current_value() {
        let (password, secrets) = rotating();
        let mut settings = SecuritySettings::from_iter([(PASSWORD, "first")]);
        settings.follow(&secrets, "producer.");

        *password.lock().unwrap() = "second";
        assert_eq!(settings.current().unwrap().get(PASSWORD), Some("second"));
        *password.lock().unwrap() = "";
        assert_eq!(
            settings.current().unwrap_err().reason,
            "the file is missing"
        );
    }

    #[test]
    fn a_login_of_someone_else_never_gets_the_secret() {
        let (password, secrets) = rotating();
        let mut overridden = SecuritySettings::from_iter([(PASSWORD, "own")]);
        overridden.follow(&secrets, "producer.");
        let mut other_client = SecuritySettings::from_iter([(PASSWORD, "first")]);
        other_client.follow(&secrets, "consumer.");
        let mut caller = SecuritySettings::from_iter([(PASSWORD, "first")]);
        caller.follow(&secrets, "producer.");
        caller.set(PASSWORD, "first");

        *password.lock().unwrap() = "second";
        for settings in [overridden, other_client, caller] {
            assert_eq!(
                settings.current().unwrap().get(PASSWORD),
                settings.get(PASSWORD)
            );
        }
    }
}
