//! Tells how a connector's settings could get at the worker's login, files and machine.
//!
//! The REST API demands a right for each such way when the settings are written. A variable's value can change after
//! that check, so a variable may never open a way. [`through_variable`] is asked at each start.

pub(crate) mod clients;
pub(crate) mod machine;

use crate::config::Settings;

/// The worker's setting that lets variables open such ways.
pub(crate) const TRUSTS_VARIABLES: &str = "klamm.variables.trusted";

/// A way to the worker's login, files or machine that the value of a variable has opened.
pub(crate) struct ExposedSetting {
    /// The setting that has the variable.
    pub(crate) setting: String,
    reason: &'static str,
}

impl ExposedSetting {
    /// Returns the refusal, which does not show the variable's value.
    pub(crate) fn message(&self) -> String {
        format!(
            "The config provider variable in {} has a value that requires additional permissions, because {}. Correct \
             that value, or write it into the connector's settings. If only administrators can change such values, \
             give the workers {TRUSTS_VARIABLES}=true",
            self.setting, self.reason
        )
    }
}

/// `None` if no variable has a part in a way to the worker's login, files or machine.
pub(crate) fn through_variable(
    class: &str,
    written: &Settings,
    resolved: &Settings,
) -> Option<ExposedSetting> {
    let opened_by = |decider: &str, reason| {
        (written.get(decider) != resolved.get(decider)).then(|| ExposedSetting {
            setting: decider.to_owned(),
            reason,
        })
    };
    let of_setting =
        |(name, value): (&String, &String)| match clients::danger(name, value, resolved) {
            Some(reason) => clients::deciders(name)
                .iter()
                .find_map(|decider| opened_by(decider, reason)),
            None if machine::names_file(name, value) => opened_by(name, "it names a file"),
            None => None,
        };

    resolved.iter().find_map(of_setting).or_else(|| {
        let reach = machine::reach(class, resolved, machine::is_in_environment)?;
        reach
            .deciders()
            .into_iter()
            .find_map(|decider| opened_by(decider, reach.reason))
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_variable_opens_no_way_but_may_stand_beside_one() {
        const URL: (&str, &str) = ("connection.url", "postgresql://ann@db/shop");
        const BUCKET: (&str, &str) = ("store.url", "s3://shop");
        const KEY_ID: (&str, &str) = ("aws.access.key.id", "a");
        const SASL: (&str, &str) = ("signal.consumer.security.protocol", "SASL_SSL");
        const KEYTAB: &str = r#"Krb5LoginModule required keyTab="/ops/keytab";"#;
        const LOGIN: &str = "PlainLoginModule required username=ann password=pw;";
        // Each row has the class, the plain settings, the setting with a variable and its value, and the verdict.
        let table: [(_, &[_], _, _, _); 15] = [
            ("sql-sink", &[URL], "connection.password", "pw", false),
            ("sql-sink", &[URL], "connection.password", "", true),
            (
                "sql-sink",
                &[],
                "connection.url",
                "postgresql://ann:pw@db/shop",
                false,
            ),
            (
                "sql-sink",
                &[],
                "connection.url",
                "postgresql://ann@db/shop",
                true,
            ),
            (
                "sql-sink",
                &[],
                "connection.url",
                "jdbc:sqlite:/data/ops.db",
                true,
            ),
            ("sql-sink", &[URL], "table.name.format", "orders", false),
            (
                "object-sink",
                &[BUCKET, KEY_ID],
                "aws.secret.access.key",
                "b",
                false,
            ),
            (
                "object-sink",
                &[BUCKET, KEY_ID],
                "aws.secret.access.key",
                " ",
                true,
            ),
            ("postgres-source", &[], "database.sslkey", "/ops/key", true),
            (
                "postgres-source",
                &[SASL],
                "signal.consumer.sasl.jaas.config",
                LOGIN,
                false,
            ),
            (
                "postgres-source",
                &[SASL],
                "signal.consumer.sasl.jaas.config",
                "",
                true,
            ),
            (
                "http-sink",
                &[],
                "consumer.override.sasl.jaas.config",
                LOGIN,
                false,
            ),
            (
                "http-sink",
                &[],
                "consumer.override.sasl.jaas.config",
                KEYTAB,
                true,
            ),
            (
                "http-sink",
                &[],
                "consumer.override.ssl.key.password",
                "pw",
                false,
            ),
            ("file-sink", &[], "file", "/data/out", false),
        ];
        for (class, plain, name, value, is_refused) in table {
            let with = |value: &str| -> Settings {
                plain
                    .iter()
                    .chain(&[(name, value)])
                    .map(|&(name, text)| (name.into(), text.into()))
                    .collect()
            };
            let opened = through_variable(class, &with("${file:/shop/db:word}"), &with(value));
            assert_eq!(
                opened.map(|it| it.setting).as_deref(),
                is_refused.then_some(name),
                "{name}={value}"
            );
        }
    }
}
