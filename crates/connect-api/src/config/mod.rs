//! Settings: what a plug-in accepts ([`ConfigDef`]), and what it was given ([`Config`]).

pub(crate) mod choice;
mod def;
pub(crate) mod parse;
pub(crate) mod patterns;
pub(crate) mod review;
mod secrets;
mod validate;

use std::collections::BTreeMap;
use std::fmt;
use std::sync::Arc;

pub use klamm_text::pattern::{MatchError, Pattern, PatternError};

pub use self::def::{ConfigDef, Importance, Kind, Setting, Width};
pub use self::parse::FromSetting;
pub use self::patterns::whole as whole_pattern;
pub use self::review::{Harm, NameRule, Remark};
pub use self::secrets::{HIDDEN, Secrets, is_secret};
pub use self::validate::{ConfigValue, Report};
use crate::Error;

/// Settings as they were written: names and values.
pub type Settings = BTreeMap<String, String>;

/// A plug-in's settings, with the defaults of its definition. Cheap to clone. Its `Debug` hides
/// secrets.
#[derive(Clone)]
pub struct Config {
    definition: Arc<ConfigDef>,
    settings: Arc<Settings>,
    rotation: Arc<Rotation>,
}

/// The sources of the settings that can change while a plug-in runs.
#[doc(hidden)]
#[derive(Default)]
pub struct Rotation {
    /// The config providers' values.
    pub sources: Vec<klamm_client::unstable::Secrets>,
    /// The prefix that the plug-in's settings have there.
    pub prefix: String,
}

impl Config {
    /// Checks the settings of a plug-in against its `definition`. Fails with the first setting that
    /// is missing or wrong.
    pub fn new(definition: ConfigDef, settings: Settings) -> Result<Self, Error> {
        definition.check(&settings)?;
        Ok(Self {
            definition: Arc::new(definition),
            settings: Arc::new(settings),
            rotation: Arc::default(),
        })
    }

    pub(crate) fn with_rotation(self, rotation: Rotation) -> Self {
        Self {
            rotation: Arc::new(rotation),
            ..self
        }
    }

    /// Returns the sources of the settings that can be rotated.
    #[doc(hidden)]
    pub fn rotation(&self) -> &Rotation {
        &self.rotation
    }

    /// Returns a setting's value, or its default. `Option` stands for settings that may be missing.
    ///
    /// Settings that are not defined can be read too: a task is given what its connector's `task_configs`
    /// wrote.
    ///
    /// ```
    /// use klamm_connect_api::config::{Config, ConfigDef, Setting};
    ///
    /// let definition = ConfigDef::new().define(Setting::int("batch.size").default("2000"));
    /// let config = Config::new(definition, [("file".to_owned(), "a.log".to_owned())].into())?;
    /// assert_eq!(config.get::<usize>("batch.size")?, 2000);
    /// assert_eq!(config.get::<Option<String>>("topic")?, None);
    /// # Ok::<(), klamm_connect_api::Error>(())
    /// ```
    // Inlining this into its hundreds of callers would only add machine code.
    #[inline(never)]
    pub fn get<T: FromSetting>(&self, name: &str) -> Result<T, Error> {
        let given = self.settings.get(name).map(String::as_str);
        let otherwise = || {
            let setting = self.definition.setting(name)?;
            setting
                .given(&self.settings)
                .map(String::as_str)
                .or(setting.default_text())
        };
        T::from_setting(name, given.or_else(otherwise))
    }

    /// Returns all settings as they were written, without defaults.
    pub fn settings(&self) -> &Settings {
        &self.settings
    }

    /// Returns the settings whose names begin with `prefix`, without it.
    pub fn with_prefix(&self, prefix: &str) -> Settings {
        let matching = self
            .settings
            .range(prefix.to_owned()..)
            .take_while(|(name, _)| name.starts_with(prefix));
        matching
            .map(|(name, value)| (name[prefix.len()..].to_owned(), value.clone()))
            .collect()
    }
}

impl fmt::Debug for Config {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let secrets = Secrets::of(&self.settings, |name| self.definition.is_password(name));
        f.debug_tuple("Config").field(secrets.shown()).finish()
    }
}
