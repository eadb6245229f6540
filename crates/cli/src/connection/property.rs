//! A client setting with its origin, so that an error can name the place that has to change.

use std::fmt::{self, Display};

use klamm_client::ConfigError;

use crate::terminal::failure::Failure;

/// Settings in the order in which they are applied: the last one of a name counts.
pub(super) type Properties = Vec<Property>;

#[derive(Clone, Debug, PartialEq)]
pub(super) struct Property {
    pub(super) name: String,
    pub(super) value: String,
    pub(super) origin: Origin,
}

impl Property {
    pub(super) fn new(name: &str, value: impl Into<String>, origin: Origin) -> Self {
        Self {
            name: name.to_owned(),
            value: value.into(),
            origin,
        }
    }
}

/// Where a setting was set.
#[derive(Clone, Debug, PartialEq)]
pub(super) enum Origin {
    Default,
    /// In this variable.
    Environment(&'static str),
    /// In a file, with the line.
    File(String, usize),
    /// By an option of the command that stands for it.
    Option,
    /// With `--property`.
    Property,
}

/// The options that stand for settings.
const OPTIONS: [(&str, &str); 6] = [
    ("acks", "--acks"),
    ("auto.offset.reset", "--from"),
    ("bootstrap.controllers", "--bootstrap-controller"),
    ("bootstrap.servers", "--bootstrap-server"),
    ("compression.type", "--compression"),
    ("group.id", "--group"),
];

impl Display for Property {
    /// Writes the setting nearly as the user wrote it.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self {
            name,
            value,
            origin,
        } = self;
        // The name may be misspelt, so all of these count as secret.
        let is_secret = ["ssl", "sasl", "jaas", "password", "secret"]
            .iter()
            .any(|word| name.contains(word));
        let value = if is_secret { "[hidden]" } else { value };

        match origin {
            Origin::Default => write!(f, "{name}={value}"),
            Origin::Environment(variable) => write!(f, "{variable}={value}"),
            Origin::File(file, line) => write!(f, "{file}:{line}: {name}={value}"),
            Origin::Property => write!(f, "--property {name}={value}"),
            Origin::Option => match OPTIONS.iter().find(|(setting, _)| setting == name) {
                Some((_, option)) => write!(f, "{option} {value}"),
                None => write!(f, "{name}={value}"),
            },
        }
    }
}

/// Returns the failure for a wrong setting, with the place where it was set.
pub(super) fn wrong_setting(error: ConfigError, properties: &[Property]) -> Failure {
    let name = match &error {
        ConfigError::Unknown { name, .. } => name.as_str(),
        ConfigError::Invalid { name, .. }
        | ConfigError::Missing { name }
        | ConfigError::Conflict { name, .. } => name,
    };

    let made = properties
        .iter()
        .rev()
        .find(|property| property.name == name);
    Failure::new(match (made, &error) {
        // The client's own reason names a function to call.
        (Some(made), ConfigError::Invalid { .. }) if name == "partitioner" => {
            format!(
                "{made}: remove this setting, and use klamm produce --partitioner crc32 for librdkafka's default"
            )
        }
        (Some(made), ConfigError::Invalid { reason, .. }) => format!("{made}: {reason}"),
        (Some(made), _) => format!("{made}: {error}"),
        (None, _) => error.to_string(),
    })
}

#[cfg(test)]
mod tests {
    use klamm_client::ProducerConfig;

    use super::*;

    #[test]
    fn errors_name_the_place() {
        let table = [
            (
                Property::new("acks", "2", Origin::Option),
                "--acks 2: expected one of",
            ),
            (
                Property::new("acks", "2", Origin::Property),
                "--property acks=2: expected one of",
            ),
            (
                Property::new("acks", "2", Origin::File("c".to_owned(), 3)),
                "c:3: acks=2: expected one of",
            ),
            (
                Property::new("bootstrap.servers", "h:x", Origin::Environment("B")),
                "B=h:x: `h:x` is not host:port",
            ),
            (
                Property::new("akcs", "1", Origin::Property),
                "--property akcs=1: unknown setting",
            ),
            (
                Property::new("sasl.pasword", "x", Origin::Property),
                "--property sasl.pasword=[hidden]: unknown",
            ),
        ];
        for (property, expected) in table {
            let error = ProducerConfig::default()
                .set(&property.name, &property.value)
                .unwrap_err();
            let message = wrong_setting(error, &[property]).to_string();
            assert!(message.starts_with(expected), "{message}");
        }
    }
}
