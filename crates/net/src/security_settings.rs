//! Kafka's `ssl.*` and `sasl.*` settings as text, in the one form that brokers and clients share.

use std::collections::BTreeMap;
use std::fmt;
use std::str::FromStr;
use std::sync::{Arc, PoisonError, RwLock};

use crate::network::BoxFuture;
use crate::secrets::Secrets;
use crate::setting_error::SettingError;

/// Names and values of security settings. `{:?}` prints only the names, since values include passwords and
/// keys.
#[derive(Clone, Default, PartialEq, Eq)]
pub struct SecuritySettings {
    texts: BTreeMap<String, String>,
    token: Option<HeldToken>,
    provider: Option<TokenProvider>,
    /// The settings that can be rotated, each with its source and its name there.
    followed: BTreeMap<String, (Secrets, String)>,
}

/// Returns an OAuth token, or why there is none.
type ProvideToken = Arc<dyn Fn() -> BoxFuture<'static, Result<String, String>> + Send + Sync>;

/// Only clones are equal.
#[derive(Clone)]
struct TokenProvider(ProvideToken);

impl PartialEq for TokenProvider {
    fn eq(&self, other: &Self) -> bool {
        Arc::ptr_eq(&self.0, &other.0)
    }
}

impl Eq for TokenProvider {}

/// An OAuth token that the program obtains and renews itself. Clones share it, and only they are equal.
#[doc(hidden)]
#[derive(Clone)]
pub struct HeldToken(Arc<RwLock<String>>);

impl SecuritySettings {
    /// Sets a value.
    pub fn set(&mut self, name: &str, value: &str) {
        self.followed.remove(name);
        self.texts.insert(name.to_owned(), value.trim().to_owned());
    }

    /// Makes the settings that came from `secrets` follow their rotation. Their names have `prefix` there. A setting
    /// that has another value, or is set again later, keeps its own.
    #[doc(hidden)]
    pub fn follow(&mut self, secrets: &Secrets, prefix: &str) {
        for (source_name, value) in secrets.initial() {
            if let Some(name) = source_name.strip_prefix(prefix)
                && self.get_even_empty(name) == Some(value.trim())
            {
                let source = (secrets.clone(), source_name.clone());
                self.followed.insert(name.to_owned(), source);
            }
        }
    }

    /// Returns the settings with the current values of those that are followed. Waits for the disk if there are any.
    ///
    /// # Errors
    /// When their source cannot be read.
    #[doc(hidden)]
    pub fn current(&self) -> Result<Self, SettingError> {
        let mut current = self.clone();
        for (name, (secrets, source_name)) in &self.followed {
            let values = secrets.read()?;
            if let Some(value) = values.get(source_name) {
                current.set(name, value);
            }
        }
        Ok(current)
    }

    /// Returns whether any setting is followed.
    #[doc(hidden)]
    pub fn can_rotate(&self) -> bool {
        !self.followed.is_empty()
    }

    /// Makes OAUTHBEARER log in with this token, whatever source the texts name.
    #[doc(hidden)]
    pub fn hold_token(&mut self, token: HeldToken) {
        self.token = Some(token);
    }

    /// Returns the token of [`Self::hold_token`].
    #[doc(hidden)]
    pub fn held_token(&self) -> Option<&HeldToken> {
        self.token.as_ref()
    }

    /// Makes OAUTHBEARER ask this function for the token of each login, whatever source the texts name.
    #[doc(hidden)]
    pub fn set_token_provider(&mut self, provider: ProvideToken) {
        self.provider = Some(TokenProvider(provider));
    }

    /// Returns the function of [`Self::set_token_provider`].
    #[doc(hidden)]
    pub fn token_provider(&self) -> Option<ProvideToken> {
        self.provider
            .as_ref()
            .map(|provider| Arc::clone(&provider.0))
    }

    /// Returns a value; `None` if it is unset or empty.
    pub fn get(&self, name: &str) -> Option<&str> {
        self.get_even_empty(name).filter(|value| !value.is_empty())
    }

    /// Returns a value; `None` if it is unset.
    pub fn get_even_empty(&self, name: &str) -> Option<&str> {
        self.texts.get(name).map(String::as_str)
    }

    /// Returns the items of a value that is a comma-separated list.
    pub fn list(&self, name: &str) -> Vec<&str> {
        let items = self.get(name).unwrap_or_default().split(',');
        items
            .map(str::trim)
            .filter(|item| !item.is_empty())
            .collect()
    }

    /// Returns whether a value is `true`, in any case.
    pub fn is_true(&self, name: &str) -> bool {
        self.get(name)
            .is_some_and(|value| value.eq_ignore_ascii_case("true"))
    }

    /// Returns a value that is a number.
    ///
    /// # Errors
    /// When it is no number of this type.
    pub fn number<T: FromStr>(&self, name: &'static str, default: T) -> Result<T, SettingError> {
        let Some(text) = self.get(name) else {
            return Ok(default);
        };
        text.parse()
            .map_err(|_| SettingError::new(name, format!("{text} is not a valid number")))
    }
}

impl<N: AsRef<str>, V: AsRef<str>> FromIterator<(N, V)> for SecuritySettings {
    fn from_iter<I: IntoIterator<Item = (N, V)>>(pairs: I) -> Self {
        let mut settings = Self::default();
        for (name, value) in pairs {
            settings.set(name.as_ref(), value.as_ref());
        }
        settings
    }
}

impl fmt::Debug for SecuritySettings {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_set().entries(self.texts.keys()).finish()
    }
}

impl HeldToken {
    /// Holds the first token.
    pub fn new(token: &str) -> Self {
        Self(Arc::new(RwLock::new(token.to_owned())))
    }

    /// Returns the present token.
    pub fn get(&self) -> String {
        self.0
            .read()
            .unwrap_or_else(PoisonError::into_inner)
            .clone()
    }

    /// Replaces the token for all later logins.
    pub fn renew(&self, token: &str) {
        token.clone_into(&mut self.0.write().unwrap_or_else(PoisonError::into_inner));
    }
}

impl PartialEq for HeldToken {
    fn eq(&self, other: &Self) -> bool {
        Arc::ptr_eq(&self.0, &other.0)
    }
}

impl Eq for HeldToken {}
