//! A profile while it is made or changed. It is stored only if clients can be made from it.
//!
//! A profile is a file with one cluster's addresses and logins.

use std::collections::BTreeMap;
use std::fmt::Write;
use std::path::{self, Path};

use klamm_client::{AdminConfig, ClientConfig};
use klamm_security::jaas::{self, LoginModule};

use super::client_file::{ClientFile, is_security_setting, pass_over};
use super::profile::{Profile, READ_ONLY};
use super::service::{self, Service};
use super::{Connection, brokers_of, is_loopback};
use crate::files::{self, OWNER_ONLY, PRIVATE_DIRECTORY};
use crate::terminal::failure::{Context, Failure};

const BROKERS: &str = "bootstrap.servers";
const JAAS: &str = "sasl.jaas.config";
const MECHANISM: &str = "sasl.mechanism";
const PROTOCOL: &str = "security.protocol";

/// The settings of a profile that is not stored yet.
#[derive(Clone, Default)]
pub(crate) struct Draft {
    settings: BTreeMap<String, String>,
}

impl Draft {
    /// Begins with the settings of a stored profile, even if they are wrong.
    pub(crate) fn of_stored(name: &str) -> Result<Self, Failure> {
        let file = ClientFile::read_profile(&Profile::existing_path(name)?)?;
        let lines = file.lines().iter();
        Ok(Self {
            settings: lines
                .map(|line| (line.key.clone(), line.value.clone()))
                .collect(),
        })
    }

    /// Takes the addresses and logins from a client's file. Returns the names of its other settings.
    ///
    /// Those belong to the application, and would do harm in a command: its `transactional.id` would fence it.
    pub(crate) fn import(&mut self, path: &Path) -> Result<Vec<String>, Failure> {
        let file = ClientFile::read(path, "--from")?;
        let mut left_out = Vec::new();
        for line in file.lines() {
            let value = absolute(&line.key, &line.value, path.parent());
            let is_taken = line.key != "client.id"
                && self.take(&line.key, &value).context(|| file.place(line))?;
            if !is_taken {
                pass_over(&line.key, &file.place(line))?;
                left_out.push(line.key.clone());
            }
        }
        Ok(left_out)
    }

    /// Sets a setting. An empty value removes it, except where Kafka gives the empty value a meaning.
    pub(crate) fn set(&mut self, name: &str, value: &str) -> Result<(), Failure> {
        if value.is_empty() && name != "ssl.endpoint.identification.algorithm" {
            self.settings.remove(name);
        } else if !self.take(name, &absolute(name, value, None))? {
            pass_over(name, "--property")?;
            return Err(Failure::usage(format!(
                "a profile stores only addresses, credentials and timeouts, not {name}"
            )));
        }
        Ok(())
    }

    /// Sets the user and the password, and SASL's protocol and mechanism unless the settings have them.
    pub(crate) fn log_in(&mut self, user: &str, password: &str) {
        let get = |name: &str| {
            self.settings
                .get(name)
                .map(|text| text.trim().to_uppercase())
        };
        let brokers = brokers_of(self.settings.get(BROKERS).map_or("", String::as_str));
        // A password goes without TLS only where the settings say so, or where it stays on this machine.
        let has_tls = match get(PROTOCOL) {
            Some(protocol) => protocol.ends_with("SSL"),
            None => {
                !brokers.iter().all(|broker| is_loopback(broker))
                    || self.settings.keys().any(|name| name.starts_with("ssl."))
            }
        };
        // Any other mechanism takes no password, so it is replaced.
        let mechanism = get(MECHANISM)
            .filter(|mechanism| mechanism == "PLAIN" || mechanism.starts_with("SCRAM-"))
            .unwrap_or_else(|| "SCRAM-SHA-512".to_owned());

        let class = match mechanism.as_str() {
            "PLAIN" => "plain.PlainLoginModule",
            _ => "scram.ScramLoginModule",
        };
        let options = [("username", user), ("password", password)];
        let module = LoginModule {
            class: format!("org.apache.kafka.common.security.{class}"),
            options: options
                .map(|(name, value)| (name.to_owned(), value.to_owned()))
                .into(),
        };

        let protocol = if has_tls {
            "SASL_SSL"
        } else {
            "SASL_PLAINTEXT"
        };
        // An earlier login under librdkafka's names must not stay in the file beside the new one.
        self.settings.remove("sasl.username");
        self.settings.remove("sasl.password");
        self.settings.insert(PROTOCOL.into(), protocol.into());
        self.settings.insert(MECHANISM.into(), mechanism);
        self.settings.insert(JAAS.into(), module.to_text());
    }

    /// Returns the services that have kept their addresses, if none of the earlier brokers is left.
    pub(crate) fn services_left_behind(&self, earlier: &Self) -> Vec<Service> {
        let [before, now] = [earlier, self]
            .map(|draft| brokers_of(draft.settings.get(BROKERS).map_or("", String::as_str)));
        if before.iter().any(|broker| now.contains(broker)) {
            return Vec::new();
        }

        let is_kept = |service: &Service| {
            let url = self.settings.get(service.setting());
            url.is_some() && url == earlier.settings.get(service.setting())
        };
        Service::ALL.into_iter().filter(is_kept).collect()
    }

    /// Checks the settings, without a connection, and stores them.
    pub(crate) fn store(&self, name: &str) -> Result<Profile, Failure> {
        let path = Profile::path(name)?;
        let text = self.to_text();
        let file = ClientFile::parse(format!("profile {name}"), text.as_bytes())?;
        let profile = Profile::of_file(name, file)?;

        let connection = Connection::of_profile(&profile);
        let client: ClientConfig = connection.consumer_config(&[])?.client;
        klamm_login::link_security(&client.security).context(|| format!("profile {name}"))?;
        for service in Service::ALL {
            service.check_settings(&profile.file)?;
        }

        files::create_directory(path.parent().unwrap_or(&path), PRIVATE_DIRECTORY)?;
        files::write(&path, OWNER_ONLY, &text)?;
        Ok(profile)
    }

    /// Stores a setting if a profile can have it, and returns whether it can. librdkafka's names become Kafka's.
    fn take(&mut self, name: &str, value: &str) -> Result<bool, Failure> {
        let name = match name {
            "metadata.broker.list" => BROKERS,
            "sasl.mechanisms" => MECHANISM,
            other => other,
        };
        if self.change_login_module(name, value) {
            return Ok(true);
        }

        // A profile always names brokers, and a client refuses controllers beside them. The services are the registry,
        // the Connect worker and the Iceberg catalog.
        let is_kept = (AdminConfig::names().contains(&name) && name != "bootstrap.controllers")
            || name.starts_with("config.providers")
            || name == READ_ONLY
            || service::has_setting(name);
        if is_kept {
            self.settings.insert(name.to_owned(), value.to_owned());
            return Ok(true);
        }

        // The client knows librdkafka's names of the security settings, and shows which of Kafka's it has set.
        if !is_security_setting(name) {
            return Ok(false);
        }
        let mut translated = AdminConfig::default();
        translated
            .set(name, value)
            .map_err(|error| Failure::new(error.to_string()))?;

        for name in AdminConfig::names() {
            if let Some(value) = translated.client.security.get(name) {
                self.settings.insert(name.to_owned(), value.to_owned());
            }
        }
        Ok(true)
    }

    /// Writes librdkafka's user or password into a stored login module, which would override it.
    /// Returns whether it did.
    fn change_login_module(&mut self, name: &str, value: &str) -> bool {
        let Some(option @ ("username" | "password")) = name.strip_prefix("sasl.") else {
            return false;
        };
        let stored = self
            .settings
            .get(JAAS)
            .and_then(|text| jaas::parse(text).ok()?.pop());
        let Some(mut module) = stored.filter(|module| module.option(option).is_some()) else {
            return false;
        };

        module
            .options
            .insert(option.to_owned(), value.trim().to_owned());
        self.settings.insert(JAAS.into(), module.to_text());
        true
    }

    pub(crate) fn to_text(&self) -> String {
        let line = |(name, value): (&String, &String)| {
            format!("{}={}\n", escaped(name, " =:#!"), escaped(value, ""))
        };
        self.settings.iter().map(line).collect()
    }
}

/// Makes the name of a store's file absolute, since a profile is used from any folder. As for Java's clients, it is
/// relative to the working folder; if no such file is there, to the folder of the imported file.
fn absolute(name: &str, value: &str, imported_from: Option<&Path>) -> String {
    let file = Path::new(value.trim());
    let is_store = name.contains("ssl.") && name.ends_with(".location");
    let is_of_assertion = name.contains(".assertion.") && name.ends_with(".file");
    let is_file = (is_store || is_of_assertion) && !value.contains("${");
    let beside = imported_from.map(|folder| folder.join(file));
    let found = [Some(file), beside.as_deref()]
        .into_iter()
        .flatten()
        .find(|candidate| is_file && candidate.exists());

    match found.and_then(|found| path::absolute(found).ok()) {
        Some(found) => found.display().to_string(),
        None => value.to_owned(),
    }
}

/// Escapes a text for a properties file, in ASCII. `special` are further characters that need a backslash.
pub(crate) fn escaped(text: &str, special: &str) -> String {
    let mut escaped = String::new();
    for (index, character) in text.chars().enumerate() {
        match character {
            '\\' => escaped.push_str("\\\\"),
            ' ' if index == 0 => escaped.push_str("\\ "),
            _ if special.contains(character) => escaped.extend(['\\', character]),
            ' '..='~' => escaped.push(character),
            _ => {
                for unit in character.encode_utf16(&mut [0; 2]) {
                    let _ = write!(escaped, "\\u{unit:04x}");
                }
            }
        }
    }
    escaped
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn any_text_is_read_back_as_it_was() {
        let pieces = [
            "", " ", "\\", "\n", "\r", "=", ":", "#", "!", "\t", "ü", "😀", "\\u00", "a",
        ];
        for first in pieces {
            for second in pieces {
                let text = format!("{first}{second}");
                let settings = BTreeMap::from([(format!("{text}k"), text)]);
                let written = Draft {
                    settings: settings.clone(),
                }
                .to_text();

                let lines = klamm_text::properties::parse(written.as_bytes()).unwrap();
                let read = BTreeMap::from_iter(lines.into_iter().map(|it| (it.key, it.value)));
                assert_eq!(read, settings, "{written}");
            }
        }
    }

    #[test]
    fn a_password_leaves_this_machine_only_over_tls_unless_the_settings_say_otherwise() {
        let table = [
            ("127.0.0.1:1", "", "SASL_PLAINTEXT"),
            ("127.0.0.1:1", "SSL", "SASL_SSL"),
            ("localhost:1,kafka:2", "", "SASL_SSL"),
            ("kafka:2", "sasl_plaintext", "SASL_PLAINTEXT"),
        ];
        for (brokers, given, expected) in table {
            let mut draft = Draft::default();
            draft.set(BROKERS, brokers).unwrap();
            draft.set(PROTOCOL, given).unwrap();
            draft.log_in("ann", "secret");
            assert_eq!(draft.settings[PROTOCOL], expected, "{brokers} {given}");
        }
    }
}
