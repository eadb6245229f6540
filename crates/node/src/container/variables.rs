//! The variables of Kafka's images, and the settings that they spell.

use std::collections::BTreeMap;
use std::path::Path;

use klamm_config::{Name, classify};
use klamm_text::properties;

use crate::error::{Context, Error};

/// Variables that tune a JVM or Log4j.
const OF_JAVA: &[&str] = &[
    "KAFKA_DEBUG",
    "KAFKA_GC_LOG_OPTS",
    "KAFKA_HEAP_OPTS",
    "KAFKA_JMX_HOSTNAME",
    "KAFKA_JMX_OPTS",
    "KAFKA_JMX_PORT",
    "KAFKA_JVM_PERFORMANCE_OPTS",
    "KAFKA_LOG4J_LOGGERS",
    "KAFKA_LOG4J_OPTS",
    "KAFKA_LOG4J_ROOT_LOGLEVEL",
    "KAFKA_TOOLS_LOG4J_LOGLEVEL",
];

/// Variables that the images' scripts read themselves, without the prefix `KAFKA_`.
const OF_SCRIPTS: &[&str] = &[
    "BROKER_PASSWORD",
    "BROKER_USER",
    "CERTIFICATE_PASSWORD",
    "CLIENT_LISTENER",
    "CLIENT_LISTENER_NAME",
    "CLIENT_PASSWORDS",
    "CLIENT_SASL_MECHANISM",
    "CLIENT_USERS",
    "CLUSTER_ID",
    "CONTROLLER_PASSWORD",
    "CONTROLLER_USER",
    "ENABLE_KRAFT",
    "HOME",
    "INITIAL_CONTROLLERS",
    "INTER_BROKER_PASSWORD",
    "INTER_BROKER_USER",
    "KRAFT_CLUSTER_ID",
    "MOUNTED_CONF_DIR",
    "OPTS",
    "SKIP_KRAFT_STORAGE_INIT",
    "SSL_KEYSTORE_CREDENTIALS",
    "SSL_KEYSTORE_FILENAME",
    "SSL_KEY_CREDENTIALS",
    "SSL_TRUSTSTORE_CREDENTIALS",
    "SSL_TRUSTSTORE_FILENAME",
    "VERSION",
];

/// The ends of the variables for cluster ids and logins. An empty file must not give them an image's default.
const HAS_PUBLIC_DEFAULT: [&str; 4] = [
    "CLUSTER_ID",
    "BROKER_PASSWORD",
    "CLIENT_PASSWORDS",
    "CONTROLLER_PASSWORD",
];

/// Bitnami's older names for some settings.
const OLDER_NAMES: [(&str, &str); 3] = [
    ("LOGS_DIRS", "log.dirs"),
    ("MAX_MESSAGE_BYTES", "message.max.bytes"),
    ("SEGMENT_BYTES", "log.segment.bytes"),
];

/// A setting that a variable makes.
#[derive(Clone, PartialEq)]
pub(super) struct DerivedSetting {
    pub(super) value: String,
    /// The variable, or another source as a message names it.
    pub(super) origin: String,
}

/// `CLUSTER_ID` and all `KAFKA_*`, with each `NAME_FILE` read into `NAME`.
pub(super) struct Variables {
    given: BTreeMap<String, String>,
    from_files: BTreeMap<String, String>,
}

impl Variables {
    pub(super) fn of_process() -> Result<Self, Error> {
        let mut pairs = Vec::new();
        for (name, value) in std::env::vars_os() {
            let Some(name) = name.to_str().filter(|name| is_kafkas(name)) else {
                continue;
            };
            let value = value
                .into_string()
                .map_err(|_| Error::new(format!("{name} is not UTF-8")))?;
            pairs.push((name.to_owned(), value));
        }
        Self::new(pairs)
    }

    pub(super) fn new(pairs: impl IntoIterator<Item = (String, String)>) -> Result<Self, Error> {
        let mut given = BTreeMap::new();
        let mut from_files = BTreeMap::new();
        for (name, value) in pairs
            .into_iter()
            .filter(|(name, value)| !is_service_link(name, value))
        {
            match name.strip_suffix("_FILE").filter(|stem| takes_file(stem)) {
                Some(_) if value.is_empty() => {}
                Some(stem) => {
                    let secret = read_secret(Path::new(&value), &name)?;
                    if secret.trim().is_empty()
                        && HAS_PUBLIC_DEFAULT.iter().any(|end| stem.ends_with(end))
                    {
                        return Err(Error::new(format!("{name}: {value} is empty")));
                    }
                    from_files.insert(stem.to_owned(), secret);
                }
                None => {
                    given.insert(name, value);
                }
            }
        }

        given.retain(|name, _| !from_files.contains_key(name));
        Ok(Self { given, from_files })
    }

    /// Returns a variable; `None` if it is unset or empty, as in the images' scripts.
    pub(super) fn get(&self, name: &str) -> Option<&str> {
        self.from_files
            .get(name)
            .or(self.given.get(name))
            .map(String::as_str)
            .filter(|value| !value.is_empty())
    }

    pub(super) fn names(&self) -> impl Iterator<Item = &str> {
        self.given
            .keys()
            .chain(self.from_files.keys())
            .map(String::as_str)
    }

    pub(super) fn of_java(&self) -> Vec<&str> {
        let has_agent = |name: &str| {
            self.get(name)
                .is_some_and(|value| value.contains("-javaagent"))
        };
        self.names()
            .filter(|name| OF_JAVA.contains(name) || has_agent(name))
            .collect()
    }

    /// Returns the settings by name. `KAFKA_X` overrides `KAFKA_CFG_X`, in Bitnami's image too.
    pub(super) fn settings(&self) -> BTreeMap<String, DerivedSetting> {
        let given = self
            .given
            .iter()
            .map(|(name, value)| (name, unescaped(value)));
        let mut all: Vec<_> = given
            .chain(
                self.from_files
                    .iter()
                    .map(|(name, secret)| (name, secret.clone())),
            )
            .collect();
        // The map keeps the last value of a name, so the `KAFKA_CFG_*` variables come first.
        all.sort_by_key(|(name, _)| !name.starts_with("KAFKA_CFG_"));

        let made = |(name, value): (&String, String)| {
            Some((
                setting(name)?,
                DerivedSetting {
                    value,
                    origin: name.clone(),
                },
            ))
        };
        all.into_iter().filter_map(made).collect()
    }
}

/// Returns the names that would configure a node in one of the images.
pub(super) fn unread(names: impl Iterator<Item = String>) -> Vec<String> {
    let is_known = |name: String| !matches!(classify(&name), Name::Unknown(_) | Name::Removed);
    let mut names: Vec<_> = names
        .filter(|name| setting(name).is_some_and(is_known) || name == "CLUSTER_ID")
        .collect();
    names.sort();
    // Other programs use the name `CLUSTER_ID` too.
    if names == ["CLUSTER_ID"] {
        Vec::new()
    } else {
        names
    }
}

/// Returns a file's text without the line end that editors and `echo` add, and without blank lines after it.
pub(super) fn read_secret(path: &Path, variable: &str) -> Result<String, Error> {
    let text = klamm_text::encoding::read_file(path)
        .context(|| format!("{variable}: {}", path.display()))?;
    let blanks = text.trim_end().len();
    let end = text[blanks..]
        .find(['\r', '\n'])
        .map_or(text.len(), |at| blanks + at);
    Ok(text[..end].to_owned())
}

fn is_kafkas(name: &str) -> bool {
    name.starts_with("KAFKA_") || name.starts_with("CLUSTER_ID")
}

/// Kubernetes sets these in every pod for a service called `kafka`.
fn is_service_link(name: &str, value: &str) -> bool {
    value.starts_with("tcp://") && name.contains("_PORT")
        || name.contains("_PORT_") && name.contains("_TCP_")
        || name.ends_with("_SERVICE_HOST")
        || name.contains("_SERVICE_PORT")
}

/// Returns whether `STEM_FILE` names a file with the value of `STEM`. Some names end in `_FILE` by
/// themselves, such as `KAFKA_TLS_TRUSTSTORE_FILE`.
fn takes_file(stem: &str) -> bool {
    let is_known = |name: String| {
        matches!(
            classify(&name),
            Name::Known(_) | Name::OfListener(_) | Name::OfAuthorizer
        )
    };
    stem == "CLUSTER_ID"
        || stem
            .strip_prefix("KAFKA_")
            .is_some_and(|rest| OF_SCRIPTS.contains(&rest))
        || setting(stem).is_some_and(is_known)
}

/// Returns the setting that a variable spells: `_` stands for a dot, `__` for an underscore and
/// `___` for a dash.
fn setting(variable: &str) -> Option<String> {
    let dotted = |rest: &str| {
        rest.to_lowercase()
            .replace('_', ".")
            .replace("...", "-")
            .replace("..", "_")
    };
    if let Some(rest) = variable.strip_prefix("KAFKA_CFG_") {
        let listeners = [
            (".sasl.ssl.", ".sasl_ssl."),
            (".sasl.plaintext.", ".sasl_plaintext."),
        ];
        return Some(
            listeners
                .iter()
                .fold(dotted(rest), |name, (from, to)| name.replace(from, to)),
        );
    }

    let rest = variable.strip_prefix("KAFKA_")?;
    if OF_JAVA.contains(&variable) || OF_SCRIPTS.contains(&rest) || rest.starts_with("TLS_") {
        return None;
    }
    let older = OLDER_NAMES.iter().find(|(older, _)| *older == rest);
    Some(older.map_or_else(|| dotted(rest), |(_, name)| (*name).to_owned()))
}

/// The images paste values into a properties file, so compose files hold its escapes and continued lines.
fn unescaped(value: &str) -> String {
    let parsed = value
        .contains('\\')
        .then(|| properties::parse(format!("v={value}").as_bytes()));
    match parsed.as_ref().map(|parsed| parsed.as_deref()) {
        Some(Ok([property])) => property.value.clone(),
        _ => value.to_owned(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn settings(pairs: &[(&str, &str)]) -> Vec<String> {
        let variables = Variables::new(
            pairs
                .iter()
                .map(|(name, it)| (name.to_string(), it.to_string())),
        );
        variables
            .unwrap()
            .settings()
            .iter()
            .map(|(name, made)| format!("{name}={}", made.value))
            .collect()
    }

    #[test]
    fn each_image_spells_settings_its_own_way() {
        let table = [
            ("KAFKA_NODE_ID", Some("node.id")),
            ("KAFKA_CFG_NODE_ID", Some("node.id")),
            (
                "KAFKA_LISTENER_NAME_A__B_SCRAM___SHA___256_X",
                Some("listener.name.a_b.scram-sha-256.x"),
            ),
            (
                "KAFKA_CFG_LISTENER_NAME_SASL_SSL_SSL_CLIENT_AUTH",
                Some("listener.name.sasl_ssl.ssl.client.auth"),
            ),
            ("KAFKA_MAX_MESSAGE_BYTES", Some("message.max.bytes")),
            ("KAFKA_HEAP_OPTS", None),
            ("KAFKA_TLS_TYPE", None),
            ("KAFKA_CLIENT_PASSWORDS", None),
            ("CLUSTER_ID", None),
        ];
        for (variable, expected) in table {
            assert_eq!(setting(variable).as_deref(), expected, "{variable}");
        }
    }

    #[test]
    fn values_are_read_as_the_images_read_them() {
        assert_eq!(
            settings(&[("KAFKA_NODE_ID", "1"), ("KAFKA_CFG_NODE_ID", "2")]),
            ["node.id=1"]
        );
        assert_eq!(
            settings(&[("KAFKA_A", "x required \\\n  y=\"z\";\n")]),
            ["a=x required y=\"z\";"]
        );
        assert_eq!(settings(&[("KAFKA_A", "one\ntwo")]), ["a=one\ntwo"]);
        let links = [
            ("KAFKA_PORT", "tcp://h:1"),
            ("KAFKA_PORT_1_TCP_ADDR", "h"),
            ("KAFKA_SERVICE_PORT", "1"),
        ];
        assert_eq!(settings(&links), [""; 0]);
    }

    #[test]
    fn a_secret_comes_from_its_file_as_it_is() {
        let file = tempfile::NamedTempFile::new().unwrap();
        std::fs::write(&file, "a\\b\r\n").unwrap();
        let path = file.path().to_str().unwrap();
        let pairs = [
            ("KAFKA_SSL_KEY_PASSWORD", "old"),
            ("KAFKA_SSL_KEY_PASSWORD_FILE", path),
        ];
        assert_eq!(settings(&pairs), ["ssl.key.password=a\\b"]);
        assert!(
            Variables::new([("CLUSTER_ID_FILE".to_owned(), format!("{path}.missing"))]).is_err()
        );
    }

    #[test]
    fn blank_lines_are_no_part_of_a_secret_and_an_empty_file_gives_no_default() {
        let file = tempfile::NamedTempFile::new().unwrap();
        let path = file.path().to_str().unwrap();
        std::fs::write(&file, "a \n  \n").unwrap();
        assert_eq!(
            settings(&[("KAFKA_SSL_KEY_PASSWORD_FILE", path)]),
            ["ssl.key.password=a "]
        );
        std::fs::write(&file, "\n").unwrap();
        assert_eq!(
            settings(&[("KAFKA_SSL_KEY_PASSWORD_FILE", path)]),
            ["ssl.key.password="]
        );
        for name in [
            "CLUSTER_ID_FILE",
            "KAFKA_CLIENT_PASSWORDS_FILE",
            "KAFKA_INTER_BROKER_PASSWORD_FILE",
        ] {
            assert!(
                Variables::new([(name.to_owned(), path.to_owned())]).is_err(),
                "{name}"
            );
        }
    }

    #[test]
    fn only_variables_of_a_node_count_as_unread() {
        let unread = |names: &[&str]| unread(names.iter().map(|name| name.to_string()));
        assert_eq!(
            unread(&["KAFKA_LOG_DIRS", "KAFKA_OPTS", "CLUSTER_ID"]),
            ["CLUSTER_ID", "KAFKA_LOG_DIRS"]
        );
        assert_eq!(
            unread(&["CLUSTER_ID", "KAFKA_HOME", "KAFKA_BROKERS", "PATH"]),
            [""; 0]
        );
    }
}
