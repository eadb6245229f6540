//! The `ssl.*` and `sasl.*` settings. They are kept as text, and checked together when the first connection
//! is opened.

use super::client::HasClient;
use super::{Setting, parse};

macro_rules! texts {
    ($($name:literal,)+) => {
        &[
            Setting { name: "security.protocol", set: set_protocol },
            $(Setting { name: $name, set: |c, v| set_text(c, $name, v) },)+
        ]
    };
}

/// Returns the table of `security.protocol` and of the settings that are kept as text.
pub(super) const fn settings<C: HasClient>() -> &'static [Setting<C>] {
    texts![
        "sasl.jaas.config",
        "sasl.kerberos.service.name",
        "sasl.login.callback.handler.class",
        "sasl.login.connect.timeout.ms",
        "sasl.login.read.timeout.ms",
        "sasl.login.refresh.window.factor",
        "sasl.mechanism",
        "sasl.mechanisms",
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
        "sasl.oauthbearer.header.urlencode",
        "sasl.oauthbearer.jwt.retriever.class",
        "sasl.oauthbearer.scope",
        "sasl.oauthbearer.token.endpoint.url",
        "sasl.password",
        "sasl.username",
        "ssl.cipher.suites",
        "ssl.crl.location",
        "ssl.enabled.protocols",
        "ssl.endpoint.identification.algorithm",
        "ssl.key.password",
        "ssl.keystore.certificate.chain",
        "ssl.keystore.key",
        "ssl.keystore.location",
        "ssl.keystore.password",
        "ssl.keystore.type",
        "ssl.protocol",
        "ssl.truststore.certificates",
        "ssl.truststore.location",
        "ssl.truststore.password",
        "ssl.truststore.type",
    ]
}

fn set_protocol<C: HasClient>(config: &mut C, value: &str) -> Result<(), String> {
    let protocols = ["PLAINTEXT", "SSL", "SASL_PLAINTEXT", "SASL_SSL"].map(|name| (name, name));
    set_text(
        config,
        "security.protocol",
        parse::one_of(value, &protocols)?,
    )
}

fn set_text<C: HasClient>(config: &mut C, name: &str, value: &str) -> Result<(), String> {
    config.client_mut().security.set(name, value);
    Ok(())
}
