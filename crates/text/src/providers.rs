//! Values that are kept elsewhere: `${provider:[path:]key}` in a setting, resolved by Kafka's own
//! three providers.
//!
//! `config.providers` names them, `config.providers.NAME.class` says what each is,
//! `config.providers.NAME.param.…` what it may see: `${env:NAME}` is a variable of the environment,
//! `${file:PATH:KEY}` a property in a file, `${directory:PATH:NAME}` a file's whole content. Kafka leaves a
//! variable that it cannot resolve as it is; here it is an error, since a node would otherwise keep its data
//! in a folder called `${env:DATA}`.
//!
//! Providers that need the network, such as those for Kubernetes, are [`OtherProviders`] of the caller.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::{env, fs};

use crate::encoding;
use crate::pattern::Pattern;
use crate::properties;

/// Where the classes of Kafka's providers are.
const PACKAGE: &str = "org.apache.kafka.common.config.provider.";

/// A variable without a value.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{variable} has no value: {reason}")]
pub struct Unresolved {
    /// The variable as it is written.
    pub variable: String,
    /// Why it has no value.
    pub reason: String,
}

/// Returns the value of a variable, or why it has none, given the class of its provider. `None` leaves the
/// variable to Kafka's own providers.
pub type OtherProviders<'o> = dyn FnMut(&str, &Variable<'_>) -> Option<Result<String, String>> + 'o;

/// The providers that some settings name.
#[derive(Debug, Clone, Default)]
pub struct Providers {
    by_name: BTreeMap<String, Provider>,
}

/// A provider and the limits it was given.
#[derive(Debug, Clone, Default)]
struct Provider {
    class: String,
    /// `allowlist.pattern`: names of the environment that may be seen.
    pattern: Option<String>,
    /// `allowed.paths`, separated by commas.
    paths: Option<String>,
}

impl Providers {
    /// Returns the providers that some settings name; `setting` looks a setting up.
    pub fn new<'s>(setting: impl Fn(&str) -> Option<&'s str>) -> Self {
        let names = setting("config.providers")
            .unwrap_or_default()
            .split(',')
            .map(str::trim);
        let provider = |name: &str| {
            let value = |what: &str| {
                Some(
                    setting(&format!("config.providers.{name}.{what}"))?
                        .trim()
                        .to_owned(),
                )
            };
            let class = value("class").unwrap_or_default();
            Provider {
                class,
                pattern: value("param.allowlist.pattern"),
                paths: value("param.allowed.paths"),
            }
        };

        let named = names.filter(|name| !name.is_empty());
        Self {
            by_name: named
                .map(|name| (name.to_owned(), provider(name)))
                .collect(),
        }
    }

    /// Returns the value with its variables replaced; `None` if it has no variables.
    pub fn resolve(&self, value: &str) -> Result<Option<String>, Unresolved> {
        self.resolve_with(value, &mut |_, _| None)
    }

    /// Resolves as [`Self::resolve`] does, but asks `others` first.
    pub fn resolve_with(
        &self,
        value: &str,
        others: &mut OtherProviders<'_>,
    ) -> Result<Option<String>, Unresolved> {
        let mut resolved = String::new();
        let mut rest = value;
        while let Some(variable) = Variable::find(rest) {
            resolved.push_str(&rest[..variable.start]);
            let replacement = self
                .look_up(&variable, others)
                .map_err(|reason| Unresolved {
                    variable: rest[variable.start..variable.end].to_owned(),
                    reason,
                })?;
            resolved.push_str(&replacement);
            rest = &rest[variable.end..];
        }

        if rest.len() == value.len() {
            return Ok(None);
        }
        Ok(Some(resolved + rest))
    }

    fn look_up(
        &self,
        variable: &Variable<'_>,
        others: &mut OtherProviders<'_>,
    ) -> Result<String, String> {
        let name = variable.provider;
        let provider = self.by_name.get(name).ok_or_else(|| {
            format!(
                "config.providers does not list {name}; add it, and set config.providers.{name}.class"
            )
        })?;
        if let Some(answer) = others(&provider.class, variable) {
            return answer;
        }

        match provider.class.strip_prefix(PACKAGE) {
            Some("EnvVarConfigProvider") => provider.variable_of_environment(variable),
            Some("FileConfigProvider") => provider.property_of_file(variable),
            Some("DirectoryConfigProvider") => provider.file_of_directory(variable),
            _ => Err(format!(
                "config.providers.{name}.class is '{}'; it can be {PACKAGE}EnvVarConfigProvider, \
                 FileConfigProvider or DirectoryConfigProvider",
                provider.class
            )),
        }
    }
}

impl Provider {
    fn variable_of_environment(&self, variable: &Variable<'_>) -> Result<String, String> {
        let Variable { path, key, .. } = variable;
        if !path.is_empty() {
            return Err(
                "a reference to an environment variable must not have a path: write ${provider:NAME}"
                    .to_owned(),
            );
        }

        if let Some(pattern) = &self.pattern {
            let allowed = Pattern::new(pattern).map_err(|_| {
                format!("allowlist.pattern '{pattern}' is not a regular expression")
            })?;
            if !allowed
                .matches(key)
                .map_err(|error| format!("allowlist.pattern: {error}"))?
            {
                return Err(format!(
                    "allowlist.pattern '{pattern}' does not allow {key}"
                ));
            }
        }

        env::var(key).map_err(|_| format!("the environment variable {key} is not set"))
    }

    fn property_of_file(&self, variable: &Variable<'_>) -> Result<String, String> {
        let path = self.allowed_path(variable.path)?;
        let failed = |error: String| format!("{}: {error}", path.display());
        let text = encoding::read_file(&path).map_err(|error| failed(error.to_string()))?;
        let properties =
            properties::parse_text(&text).map_err(|error| failed(error.to_string()))?;

        let found = properties
            .into_iter()
            .rev()
            .find(|property| property.key == variable.key);
        found
            .map(|property| property.value)
            .ok_or_else(|| failed(format!("there is no {}", variable.key)))
    }

    fn file_of_directory(&self, variable: &Variable<'_>) -> Result<String, String> {
        let path = self.allowed_path(variable.path)?.join(variable.key);
        if variable.key.contains('/') || !path.is_file() {
            return Err(format!(
                "{} is not a file directly inside the directory that the config provider variable specifies",
                path.display()
            ));
        }
        encoding::read_file(&path).map_err(|error| format!("{}: {error}", path.display()))
    }

    fn allowed_path(&self, path: &str) -> Result<PathBuf, String> {
        if path.is_empty() {
            return Err("it needs a path: write ${provider:PATH:KEY}".to_owned());
        }
        let Some(allowed) = self.paths.as_ref().filter(|paths| !paths.is_empty()) else {
            return Ok(PathBuf::from(path));
        };

        let real = fs::canonicalize(path).map_err(|error| format!("{path}: {error}"))?;
        let holds = |folder: &str| {
            fs::canonicalize(Path::new(folder)).is_ok_and(|folder| real.starts_with(folder))
        };
        if allowed.split(',').any(|folder| holds(folder.trim())) {
            Ok(real)
        } else {
            Err(format!("allowed.paths ({allowed}) does not include {path}"))
        }
    }
}

/// A `${provider:[path:]key}`, and where it is in its value.
#[derive(Debug, PartialEq)]
pub struct Variable<'v> {
    start: usize,
    end: usize,
    /// The provider's name in `config.providers`.
    pub provider: &'v str,
    /// Empty if the variable has none.
    pub path: &'v str,
    /// The thing that is looked up at the path.
    pub key: &'v str,
}

impl<'v> Variable<'v> {
    /// Finds the first variable in a text. Braces without a colon, such as `${name}`, are not a
    /// variable.
    fn find(text: &'v str) -> Option<Self> {
        let mut from = 0;
        loop {
            let start = from + text[from..].find("${")?;
            let end = start + text[start..].find('}')?;
            if let Some((provider, rest)) = text[start + 2..end].split_once(':') {
                let (path, key) = rest.split_once(':').unwrap_or(("", rest));
                return Some(Self {
                    start,
                    end: end + 1,
                    provider,
                    path,
                    key,
                });
            }
            from = start + 2;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn providers(settings: &[(&str, &str)]) -> Providers {
        Providers::new(|name| {
            settings
                .iter()
                .find(|(known, _)| *known == name)
                .map(|(_, value)| *value)
        })
    }

    const THREE: [(&str, &str); 4] = [
        ("config.providers", "env, file,directory"),
        (
            "config.providers.env.class",
            "org.apache.kafka.common.config.provider.EnvVarConfigProvider",
        ),
        (
            "config.providers.file.class",
            "org.apache.kafka.common.config.provider.FileConfigProvider",
        ),
        (
            "config.providers.directory.class",
            "org.apache.kafka.common.config.provider.DirectoryConfigProvider",
        ),
    ];

    #[test]
    fn variables_are_found_as_kafka_finds_them() {
        let found = |text| Variable::find(text).map(|v| (v.provider, v.path, v.key));
        assert_eq!(found("a ${env:X} b"), Some(("env", "", "X")));
        assert_eq!(found("${file:/a/b:c:d}"), Some(("file", "/a/b", "c:d")));
        assert_eq!(found("${x} ${env:Y}"), Some(("env", "", "Y")));
        for text in ["", "$1", "${x}", "${env:X", "{env:X}"] {
            assert_eq!(found(text), None, "{text}");
        }
    }

    #[test]
    fn the_three_providers_of_kafka_resolve() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().to_str().unwrap();
        fs::write(
            folder.path().join("secrets"),
            "\u{feff}user=bob\r\npassword = ü\\=1\n",
        )
        .unwrap();
        let providers = providers(&THREE);
        let table = [
            ("plain".to_owned(), None),
            (
                format!("${{file:{path}/secrets:user}}:${{file:{path}/secrets:password}}!"),
                Some("bob:ü=1!"),
            ),
            (
                format!("${{directory:{path}:secrets}}"),
                Some("user=bob\r\npassword = ü\\=1\n"),
            ),
            ("${env:CARGO_PKG_NAME}".to_owned(), Some("klamm-text")),
        ];
        for (value, expected) in table {
            assert_eq!(
                providers.resolve(&value).unwrap().as_deref(),
                expected,
                "{value}"
            );
        }
    }

    #[test]
    fn what_cannot_be_resolved_says_why() {
        let mut settings = THREE.to_vec();
        settings.push(("config.providers.env.param.allowlist.pattern", "CARGO_.*"));
        settings.push(("config.providers.file.param.allowed.paths", "/proc"));
        settings[0].1 = "env,file,directory,vault";
        let providers = providers(&settings);
        let table = [
            ("${other:X}", "does not list other"),
            ("${vault:X}", "config.providers.vault.class is ''"),
            ("${env:CARGO_NO_SUCH}", "CARGO_NO_SUCH is not set"),
            ("${env:PATH}", "does not allow PATH"),
            ("${env:a:b}", "must not have a path"),
            ("${file:x}", "needs a path"),
            ("${file:/etc/passwd:x}", "does not include /etc/passwd"),
            (
                "${directory:/etc:../etc/passwd}",
                "not a file directly inside the directory",
            ),
        ];
        for (value, part) in table {
            let error = providers.resolve(value).unwrap_err().to_string();
            assert!(error.starts_with(value) && error.contains(part), "{error}");
        }
    }
}
