//! Tells which settings of a connector's Kafka clients could expose the worker's login or files.
//!
//! The overrides change clients that have the worker's login. The consumer of signals has only its own settings, but
//! it dials brokers of the author's choice.

use klamm_security::jaas;

use crate::config::Settings;

const SIGNALS: &str = "signal.consumer.";
const LOGIN: &str = "sasl.jaas.config";
const PROTOCOL: &str = "security.protocol";
const EXPOSES: &str = "the setting could expose the worker's credentials or files";

/// Client settings that change neither where the worker's login is sent, nor which files or resources are used.
const HARMLESS: &[&str] = &[
    "acks",
    "auto.offset.reset",
    "batch.size",
    "buffer.memory",
    "client.id",
    "client.rack",
    "compression.type",
    "default.api.timeout.ms",
    "delivery.timeout.ms",
    "enable.idempotence",
    "fetch.max.bytes",
    "fetch.max.wait.ms",
    "fetch.min.bytes",
    "group.protocol",
    "heartbeat.interval.ms",
    "isolation.level",
    "linger.ms",
    "max.block.ms",
    "max.in.flight.requests.per.connection",
    "max.partition.fetch.bytes",
    "max.poll.interval.ms",
    "max.poll.records",
    "max.request.size",
    "metadata.max.age.ms",
    "partition.assignment.strategy",
    "request.timeout.ms",
    "retries",
    "retry.backoff.ms",
    "sasl.mechanism",
    "session.timeout.ms",
    "transaction.timeout.ms",
];
/// The options of a login module that are the login itself. Others can name a file or the endpoint for tokens.
const LOGIN_OPTIONS: [&str; 6] = [
    "username",
    "password",
    "tokenauth",
    "clientId",
    "clientSecret",
    "scope",
];

/// Returns why only an administrator may write this setting; `None` if it is harmless, or no client's.
pub(crate) fn danger(name: &str, value: &str, settings: &Settings) -> Option<&'static str> {
    let own = match (name.strip_prefix(SIGNALS), name.split_once(".override.")) {
        (Some(PROTOCOL), _) => return danger_of_signals_protocol(value, settings),
        // A file among these needs the right on that file.
        (Some(own), _) if own.starts_with("ssl.") => return None,
        (Some(own), _) | (_, Some(("producer" | "consumer" | "admin", own))) => own,
        _ => return None,
    };
    match own {
        // Another login is harmless, since the connector's topics are checked all the same.
        LOGIN if is_only_a_login(value) => None,
        LOGIN => Some(
            "the JAAS configuration is not a login module that uses only a password or a client secret",
        ),
        _ => (!HARMLESS.contains(&own)).then_some(EXPOSES),
    }
}

/// Returns the settings whose values decide whether this one is a [`danger`]. None do if its name decides.
pub(super) fn deciders(name: &str) -> Vec<String> {
    match name.strip_prefix(SIGNALS) {
        Some(PROTOCOL) => vec![name.to_owned(), format!("{SIGNALS}{LOGIN}")],
        _ if name.ends_with(LOGIN) => vec![name.to_owned()],
        _ => Vec::new(),
    }
}

/// A client without a login module takes the one from the worker's JAAS file.
fn danger_of_signals_protocol(protocol: &str, settings: &Settings) -> Option<&'static str> {
    let logs_in = !["PLAINTEXT", "SSL"]
        .iter()
        .any(|plain| plain.eq_ignore_ascii_case(protocol.trim()));
    let modules = settings
        .get(&format!("{SIGNALS}{LOGIN}"))
        .and_then(|text| jaas::parse(text).ok());
    (logs_in && modules.unwrap_or_default().is_empty()).then_some(
        "the consumer could use the worker's credentials; set signal.consumer.sasl.jaas.config",
    )
}

fn is_only_a_login(text: &str) -> bool {
    let is_harmless = |option: &String| {
        LOGIN_OPTIONS.contains(&option.as_str()) || option.starts_with("extension_")
    };
    jaas::parse(text).is_ok_and(|modules| {
        modules
            .iter()
            .all(|module| module.options.keys().all(is_harmless))
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_client_may_have_its_own_login_and_nothing_of_the_workers() {
        let password = "PlainLoginModule required username=ann password=pw;";
        let endpoint =
            r#"OAuthBearerLoginModule required oauth.token.endpoint.uri="file:/ops/token";"#;
        let keytab = r#"Krb5LoginModule required principal=ops keyTab="/ops/keytab";"#;
        let (of_sink, of_signals) = (
            "consumer.override.sasl.jaas.config",
            "signal.consumer.sasl.jaas.config",
        );
        let protocol = "signal.consumer.security.protocol";
        let table: [(&[(&str, &str)], bool); 11] = [
            (
                &[
                    (of_sink, password),
                    ("consumer.override.max.poll.records", "5"),
                ],
                false,
            ),
            (&[(of_sink, endpoint)], true),
            (&[(of_sink, keytab)], true),
            (
                &[("consumer.override.security.protocol", "PLAINTEXT")],
                true,
            ),
            (&[("topic.override.orders.collection", "orders")], false),
            (
                &[
                    (protocol, "SSL"),
                    ("signal.consumer.ssl.truststore.type", "PEM"),
                ],
                false,
            ),
            (&[(protocol, "SASL_SSL"), (of_signals, password)], false),
            (&[(protocol, "SASL_SSL")], true),
            (&[(protocol, "SASL_SSL"), (of_signals, " ")], true),
            (&[(protocol, "SASL_SSL"), (of_signals, endpoint)], true),
            (
                &[(
                    "signal.consumer.sasl.oauthbearer.token.endpoint.url",
                    "file:/ops/token",
                )],
                true,
            ),
        ];
        for (pairs, is_dangerous) in table {
            let settings: Settings = pairs
                .iter()
                .map(|&(name, value)| (name.to_owned(), value.to_owned()))
                .collect();
            let found = pairs
                .iter()
                .any(|(name, value)| danger(name, value, &settings).is_some());
            assert_eq!(found, is_dangerous, "{pairs:?}");
        }
    }
}
