//! The system properties in `KAFKA_OPTS`, and the JAAS file that one of them names.

use std::collections::BTreeMap;
use std::fs::File;
use std::io::{self, Read};

use klamm_net::{SecuritySettings, SettingError};
use klamm_security::jaas::{self, LoginModule};
use klamm_security::sasl::Mechanism;

use crate::JAAS;

const JAAS_FILE: &str = "java.security.auth.login.config";
/// Room for 100,000 users.
const FILE_BYTES_MAX: u64 = 16 * 1024 * 1024;

/// The options `-DNAME=VALUE` that Kafka's scripts would hand to Java.
pub struct JavaOptions(BTreeMap<String, String>);

impl JavaOptions {
    /// Reads the environment variable `KAFKA_OPTS`.
    pub fn of_process() -> Self {
        let mut options = Self::parse(&std::env::var("KAFKA_OPTS").unwrap_or_default());
        // Java sets these itself.
        for (name, variable) in [
            ("user.home", "HOME"),
            ("user.name", "USER"),
            ("user.dir", "PWD"),
        ] {
            if let Ok(value) = std::env::var(variable) {
                options.0.entry(name.to_owned()).or_insert(value);
            }
        }
        options
    }

    /// Splits at white space and ignores quotation marks, as Kafka's scripts do.
    fn parse(text: &str) -> Self {
        let properties = text
            .split_whitespace()
            .filter_map(|word| word.strip_prefix("-D")?.split_once('='));
        Self(
            properties
                .map(|(name, value)| (name.to_owned(), value.to_owned()))
                .collect(),
        )
    }

    /// Returns a system property.
    pub fn get(&self, name: &str) -> Option<&str> {
        self.0.get(name).map(String::as_str)
    }

    pub(crate) fn names(&self) -> impl Iterator<Item = &str> {
        self.0.keys().map(String::as_str)
    }

    /// Sets `sasl.jaas.config` to the JAAS file's module for a mechanism, if there is one. Only the first of
    /// the `sections` that the file has counts. Waits for the disk.
    ///
    /// # Errors
    /// When a file is named and cannot be used.
    pub fn complete(
        &self,
        settings: &mut SecuritySettings,
        sections: &[&str],
        mechanism: Mechanism,
    ) -> Result<(), SettingError> {
        let Some(named) = self.get(JAAS_FILE) else {
            return Ok(());
        };

        // Java takes a second `=` to mean that no other file counts, and takes URLs.
        let path = named.trim_start_matches('=');
        let path = path
            .strip_prefix("file://")
            .or(path.strip_prefix("file:"))
            .unwrap_or(path);

        let module = read(path)
            .map_err(|error| error.to_string())
            .and_then(|text| self.module(&text, sections, mechanism));
        let module = module.map_err(|reason| {
            SettingError::new("KAFKA_OPTS", format!("the JAAS file {path}: {reason}"))
        })?;
        if let Some(module) = module {
            settings.set(JAAS, &module.to_text());
        }
        Ok(())
    }

    /// Returns the mechanism's modules in a JAAS file as one. `None` if the section has none, or is missing.
    fn module(
        &self,
        text: &str,
        sections: &[&str],
        mechanism: Mechanism,
    ) -> Result<Option<LoginModule>, String> {
        let class = match mechanism {
            Mechanism::Plain => "PlainLoginModule",
            Mechanism::Scram(_) => "ScramLoginModule",
            Mechanism::OauthBearer => "OAuthBearerLoginModule",
            Mechanism::Gssapi => "Krb5LoginModule",
        };

        // Some editors begin a file with a byte order mark.
        let mut file = jaas::parse_file(text.trim_start_matches('\u{feff}'))
            .map_err(|error| error.to_string())?;
        let section = sections
            .iter()
            .find_map(|name| file.remove(*name))
            .unwrap_or_default();

        let mut merged: Option<LoginModule> = None;
        // Kafka takes an option from the first module that has it, so the modules are merged from
        // the last on.
        for module in section
            .into_iter()
            .rev()
            .filter(|module| module.class == class)
        {
            let merged = merged.get_or_insert_with(|| LoginModule {
                class: module.class,
                ..LoginModule::default()
            });
            for (name, value) in module.options {
                let unset = || {
                    format!(
                        "option {name} has a ${{...}} placeholder whose system property is not set with -D \
                        in KAFKA_OPTS"
                    )
                };
                let value = self.expand(&value).ok_or_else(unset)?;
                merged.options.insert(name, value);
            }
        }
        Ok(merged)
    }

    /// Fills in `${NAME}`, as Java does in a file. `None` if a name is unset, since it would
    /// otherwise become the password.
    fn expand(&self, value: &str) -> Option<String> {
        let mut expanded = String::new();
        let mut rest = value;
        while let Some((before, after)) = rest.split_once("${")
            && let Some((name, after)) = after.split_once('}')
        {
            expanded += before;
            expanded += if matches!(name, "/" | "file.separator") {
                "/"
            } else {
                self.get(name)?
            };
            rest = after;
        }
        Some(expanded + rest)
    }
}

fn read(path: &str) -> io::Result<String> {
    let mut text = String::new();
    let size = File::open(path)?
        .take(FILE_BYTES_MAX + 1)
        .read_to_string(&mut text)?;
    if size as u64 > FILE_BYTES_MAX {
        return Err(io::Error::other(format!(
            "it has more than {FILE_BYTES_MAX} bytes"
        )));
    }
    Ok(text)
}

#[cfg(test)]
mod tests {
    use super::*;

    const FILE: &str = r#"
        KafkaServer {
            a.PlainLoginModule required user_a="1" user_b="${secret}${/}${";
            a.ScramLoginModule required username="s";
            a.PlainLoginModule required user_a="2" user_c="3";
        };
        own.KafkaServer { a.PlainLoginModule required user_d="${unset}"; };"#;

    fn module(sections: &[&str], mechanism: Mechanism) -> Result<Option<String>, String> {
        let options = JavaOptions::parse("-Xmx1g  -Dsecret=x=y");
        Ok(options
            .module(FILE, sections, mechanism)?
            .map(|module| module.to_text()))
    }

    #[test]
    fn the_first_section_gives_the_modules_of_a_mechanism() {
        let merged = r#"PlainLoginModule required "user_a"="1" "user_b"="x=y/${" "user_c"="3";"#;
        assert_eq!(
            module(&["other.KafkaServer", "KafkaServer"], Mechanism::Plain)
                .unwrap()
                .unwrap(),
            merged
        );
        assert_eq!(module(&["KafkaServer"], Mechanism::OauthBearer), Ok(None));
        assert_eq!(module(&["KafkaClient"], Mechanism::Plain), Ok(None));
    }

    #[test]
    fn a_property_without_a_value_is_no_password() {
        let error = module(&["own.KafkaServer", "KafkaServer"], Mechanism::Plain).unwrap_err();
        assert!(error.starts_with("option user_d has"), "{error}");
    }
}
