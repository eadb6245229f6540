//! How a listener secures its connections, and how a node secures those it opens.
//!
//! Each setting is looked up for the listener first, `listener.name.<listener>.<setting>`, then for the
//! node.

use crate::layers::{Layers, Values};
use crate::setting::{Kind, Scope, Setting};
use crate::snapshot::snapshot;
use crate::table;
use crate::value::Value;

snapshot! {
    /// The settings of TLS and SASL, as they apply to one listener.
    pub SecurityConfig of Broker {
        acl_wildcard_topics_only: bool = "klamm.acl.wildcard.topics.only",
        authorizer_class_name: String = "authorizer.class.name",
        connection_failed_authentication_delay_ms: i32 = "connection.failed.authentication.delay.ms",
        delegation_token_expiry_check_interval_ms: i64 = "delegation.token.expiry.check.interval.ms",
        delegation_token_expiry_time_ms: i64 = "delegation.token.expiry.time.ms",
        delegation_token_max_lifetime_ms: i64 = "delegation.token.max.lifetime.ms",
        delegation_token_secret_key: Option<String> = "delegation.token.secret.key",
        controller_quota_window_num: i32 = "controller.quota.window.num",
        controller_quota_window_size_seconds: i32 = "controller.quota.window.size.seconds",
        quota_window_num: i32 = "quota.window.num",
        quota_window_size_seconds: i32 = "quota.window.size.seconds",
        sasl_enabled_mechanisms: Vec<String> = "sasl.enabled.mechanisms",
        sasl_mechanism_controller_protocol: String = "sasl.mechanism.controller.protocol",
        sasl_mechanism_inter_broker_protocol: String = "sasl.mechanism.inter.broker.protocol",
        sasl_oauthbearer_clock_skew_seconds: i32 = "sasl.oauthbearer.clock.skew.seconds",
        sasl_oauthbearer_expected_audience: Vec<String> = "sasl.oauthbearer.expected.audience",
        sasl_oauthbearer_expected_issuer: Option<String> = "sasl.oauthbearer.expected.issuer",
        sasl_oauthbearer_scope_claim_name: String = "sasl.oauthbearer.scope.claim.name",
        sasl_oauthbearer_sub_claim_name: String = "sasl.oauthbearer.sub.claim.name",
        sasl_server_max_receive_size: i32 = "sasl.server.max.receive.size",
    }
}

/// Settings that are handed on as text, to code that brokers share with clients.
pub(crate) const TEXT_NAMES: &[&str] = &[
    "connections.max.reauth.ms",
    "klamm.sasl.oauthbearer.groups.claim.name",
    "klamm.ssl.crl.location",
    "principal.builder.class",
    "sasl.enabled.mechanisms",
    "sasl.jaas.config",
    "sasl.kerberos.principal.to.local.rules",
    "sasl.kerberos.service.name",
    "sasl.login.callback.handler.class",
    "sasl.login.connect.timeout.ms",
    "sasl.login.read.timeout.ms",
    "sasl.login.refresh.window.factor",
    "sasl.oauthbearer.allow.unverified.audience",
    "sasl.oauthbearer.allow.unverified.issuer",
    "sasl.oauthbearer.assertion.algorithm",
    "sasl.oauthbearer.assertion.claim.aud",
    "sasl.oauthbearer.assertion.claim.exp.seconds",
    "sasl.oauthbearer.assertion.claim.iss",
    "sasl.oauthbearer.assertion.claim.jti.include",
    "sasl.oauthbearer.assertion.claim.nbf.seconds",
    "sasl.oauthbearer.assertion.claim.sub",
    "sasl.oauthbearer.assertion.file",
    "sasl.oauthbearer.assertion.private.key.file",
    "sasl.oauthbearer.assertion.private.key.passphrase",
    "sasl.oauthbearer.assertion.template.file",
    "sasl.oauthbearer.client.credentials.client.id",
    "sasl.oauthbearer.client.credentials.client.secret",
    "sasl.oauthbearer.jwks.endpoint.refresh.ms",
    "sasl.oauthbearer.jwks.endpoint.retry.backoff.max.ms",
    "sasl.oauthbearer.jwks.endpoint.retry.backoff.ms",
    "sasl.oauthbearer.jwks.endpoint.url",
    "sasl.oauthbearer.jwt.retriever.class",
    "sasl.oauthbearer.jwt.validator.class",
    "sasl.oauthbearer.scope",
    "sasl.oauthbearer.token.endpoint.url",
    "sasl.server.callback.handler.class",
    "ssl.allow.dn.changes",
    "ssl.allow.san.changes",
    "ssl.cipher.suites",
    "ssl.client.auth",
    "ssl.enabled.protocols",
    "ssl.endpoint.identification.algorithm",
    "ssl.engine.factory.class",
    "ssl.key.password",
    "ssl.keystore.certificate.chain",
    "ssl.keystore.key",
    "ssl.keystore.location",
    "ssl.keystore.password",
    "ssl.keystore.type",
    "ssl.principal.mapping.rules",
    "ssl.protocol",
    "ssl.truststore.certificates",
    "ssl.truststore.location",
    "ssl.truststore.password",
    "ssl.truststore.type",
];

impl SecurityConfig {
    /// Returns the node's settings, without those of its listeners.
    pub fn new(layers: &Layers) -> Self {
        Self::read(|setting| layers.effective(setting))
    }

    /// Returns the settings of a listener.
    pub fn for_listener(layers: &Layers, listener: &str) -> Self {
        Self::read(|setting| of_listener(layers, listener, setting))
    }

    /// Returns the texts that are set for TLS and SASL on a listener, by their plain names. With a mechanism,
    /// `listener.name.<listener>.<mechanism>.<setting>` comes first.
    pub fn texts(layers: &Layers, listener: &str, mechanism: Option<&str>) -> Values {
        let of_listener = format!("listener.name.{}.", listener.to_lowercase());
        let of_mechanism =
            mechanism.map(|mechanism| format!("{of_listener}{}.", mechanism.to_lowercase()));
        let prefixes: Vec<_> = of_mechanism
            .into_iter()
            .chain([of_listener, String::new()])
            .collect();

        let text = |name| {
            prefixes
                .iter()
                .find_map(|prefix| layers.text(&format!("{prefix}{name}")))
        };
        TEXT_NAMES
            .iter()
            .filter_map(|&name| Some((name.to_owned(), as_parsed(name, text(name)?))))
            .collect()
    }
}

/// Returns the text of the value that was checked, so that a second parser cannot read another
/// value from it. A list is only trimmed, because lists of rules may repeat an entry. A password
/// stays as it was written.
fn as_parsed(name: &str, text: &str) -> String {
    let setting = table::known(Scope::Broker, name);
    match setting.kind {
        Kind::Password => text.to_owned(),
        Kind::List => text.trim().to_owned(),
        _ => setting
            .parse(text)
            .expect("layers hold valid values only")
            .to_text()
            .unwrap_or_default(),
    }
}

fn of_listener(layers: &Layers, listener: &str, setting: &'static Setting) -> Value {
    let text = |mechanism| {
        layers.text(&format!(
            "listener.name.{}.{mechanism}{}",
            listener.to_lowercase(),
            setting.name
        ))
    };
    let of_mechanism = if setting.name.starts_with("sasl.oauthbearer.") {
        text("oauthbearer.")
    } else {
        None
    };
    match of_mechanism.or(text("")) {
        Some(text) => setting.parse(text).expect("layers hold valid values only"),
        None => layers.effective(setting),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_listeners_settings_come_before_the_nodes() {
        let values = [
            ("sasl.enabled.mechanisms", "PLAIN"),
            (
                "listener.name.internal.sasl.enabled.mechanisms",
                "SCRAM-SHA-512",
            ),
            ("listener.name.internal.plain.sasl.jaas.config", "a"),
            ("sasl.jaas.config", "b"),
        ];
        let values = values.map(|(name, value)| (name.to_owned(), value.to_owned()));
        let layers = Layers::new(values.into()).unwrap();
        let mechanisms =
            |listener| SecurityConfig::for_listener(&layers, listener).sasl_enabled_mechanisms;
        assert_eq!(mechanisms("INTERNAL"), ["SCRAM-SHA-512"]);
        assert_eq!(mechanisms("OTHER"), ["PLAIN"]);
        let texts = |mechanism| SecurityConfig::texts(&layers, "INTERNAL", Some(mechanism));
        assert_eq!(texts("PLAIN")["sasl.jaas.config"], "a");
        assert_eq!(texts("SCRAM-SHA-512")["sasl.jaas.config"], "b");
    }
}
