//! Validation that finds everything that is wrong, not only the first thing.

use std::collections::BTreeMap;

use super::{Config, ConfigDef, Setting, Settings};
use crate::Error;

/// A setting's value as it was understood, and what is wrong with it.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct ConfigValue {
    /// The setting's name.
    pub name: String,
    /// The value that is used; `None` if there is none or it cannot be read.
    pub value: Option<String>,
    /// What is wrong with it.
    pub errors: Vec<String>,
    /// Values that tools propose.
    pub recommended: Vec<String>,
}

/// The outcome of a validation: one entry for each setting.
#[derive(Debug, Clone, Default)]
pub struct Report {
    values: Vec<ConfigValue>,
}

impl Report {
    /// Adds a problem to a setting, which may be one that is not defined.
    ///
    /// A connector's own `validate` uses it for problems that no single setting shows, such as two
    /// settings that exclude each other, or a server that cannot be reached.
    pub fn error(&mut self, name: &str, message: impl Into<String>) {
        let index = match self.values.iter().position(|value| value.name == name) {
            Some(index) => index,
            None => {
                self.values.push(ConfigValue {
                    name: name.to_owned(),
                    ..ConfigValue::default()
                });
                self.values.len() - 1
            }
        };
        self.values[index].errors.push(message.into());
    }

    /// Adds the error of `build` for settings that are valid one by one, under the first setting that the
    /// error names.
    pub fn check_with<T>(
        &mut self,
        definition: ConfigDef,
        settings: &Settings,
        build: fn(&Config) -> Result<T, Error>,
    ) {
        let Ok(Err(error)) =
            Config::new(definition.clone(), settings.clone()).map(|config| build(&config))
        else {
            return;
        };

        let message = error.to_string();
        let name = message
            .split([' ', ':', '=', ','])
            .find(|word| definition.setting(word).is_some());
        self.error(name.unwrap_or("connector.class"), &message);
    }

    /// Returns all settings in the order of their definition.
    pub fn values(&self) -> &[ConfigValue] {
        &self.values
    }

    /// Returns the number of problems.
    pub fn error_count(&self) -> usize {
        self.values.iter().map(|value| value.errors.len()).sum()
    }
}

impl ConfigDef {
    /// Reads and checks every defined setting. A value of `None` is an explicit null.
    pub fn validate(&self, settings: &BTreeMap<String, Option<String>>) -> Report {
        Report {
            values: self
                .settings()
                .iter()
                .map(|setting| setting.validate(settings))
                .collect(),
        }
    }
}

impl Setting {
    fn validate(&self, settings: &BTreeMap<String, Option<String>>) -> ConfigValue {
        let mut errors = Vec::new();
        let value = match self.given(settings) {
            Some(None) => None,
            given => match self.read(given.and_then(Option::as_deref)) {
                Ok(value) => value,
                Err(problem) => {
                    errors.push(problem);
                    None
                }
            },
        };
        errors.extend(self.run_checks(value.as_deref()).err());

        ConfigValue {
            name: self.name.clone(),
            value,
            errors,
            recommended: self.recommended.clone(),
        }
    }
}
