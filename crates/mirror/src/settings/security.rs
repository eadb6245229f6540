//! The security settings of Kafka's clients, which MirrorMaker's connectors list as their own.

use klamm_connect::config::Importance::{self, High, Low, Medium};
use klamm_connect::config::{Kind, Setting};

const DOC: &str =
    "A client setting. It takes effect with the prefix source.cluster. or target.cluster.";

const SETTINGS: &[(&str, Kind, Importance, Option<&str>)] = &[
    ("ssl.protocol", Kind::String, Medium, Some("TLSv1.3")),
    ("ssl.provider", Kind::String, Medium, None),
    ("ssl.cipher.suites", Kind::List, Low, Some("")),
    (
        "ssl.enabled.protocols",
        Kind::List,
        Medium,
        Some("TLSv1.2,TLSv1.3"),
    ),
    ("ssl.keystore.type", Kind::String, Medium, Some("JKS")),
    ("ssl.keystore.location", Kind::String, High, None),
    ("ssl.keystore.password", Kind::Password, High, None),
    ("ssl.key.password", Kind::Password, High, None),
    ("ssl.keystore.key", Kind::Password, High, None),
    ("ssl.keystore.certificate.chain", Kind::Password, High, None),
    ("ssl.truststore.certificates", Kind::Password, High, None),
    ("ssl.truststore.type", Kind::String, Medium, Some("JKS")),
    ("ssl.truststore.location", Kind::String, High, None),
    ("ssl.truststore.password", Kind::Password, High, None),
    (
        "ssl.keymanager.algorithm",
        Kind::String,
        Low,
        Some("SunX509"),
    ),
    (
        "ssl.trustmanager.algorithm",
        Kind::String,
        Low,
        Some("PKIX"),
    ),
    (
        "ssl.endpoint.identification.algorithm",
        Kind::String,
        Low,
        Some("https"),
    ),
    ("ssl.secure.random.implementation", Kind::String, Low, None),
    ("ssl.engine.factory.class", Kind::Class, Low, None),
    ("sasl.kerberos.service.name", Kind::String, Medium, None),
    (
        "sasl.kerberos.kinit.cmd",
        Kind::String,
        Low,
        Some("/usr/bin/kinit"),
    ),
    (
        "sasl.kerberos.ticket.renew.window.factor",
        Kind::Double,
        Low,
        Some("0.8"),
    ),
    (
        "sasl.kerberos.ticket.renew.jitter",
        Kind::Double,
        Low,
        Some("0.05"),
    ),
    (
        "sasl.kerberos.min.time.before.relogin",
        Kind::Long,
        Low,
        Some("60000"),
    ),
    (
        "sasl.login.refresh.window.factor",
        Kind::Double,
        Low,
        Some("0.8"),
    ),
    (
        "sasl.login.refresh.window.jitter",
        Kind::Double,
        Low,
        Some("0.05"),
    ),
    (
        "sasl.login.refresh.min.period.seconds",
        Kind::Short,
        Low,
        Some("60"),
    ),
    (
        "sasl.login.refresh.buffer.seconds",
        Kind::Short,
        Low,
        Some("300"),
    ),
    ("sasl.mechanism", Kind::String, Medium, Some("GSSAPI")),
    ("sasl.jaas.config", Kind::Password, Medium, None),
    (
        "sasl.client.callback.handler.class",
        Kind::Class,
        Medium,
        None,
    ),
    (
        "sasl.login.callback.handler.class",
        Kind::Class,
        Medium,
        None,
    ),
    ("sasl.login.class", Kind::Class, Medium, None),
    ("sasl.login.connect.timeout.ms", Kind::Int, Low, None),
    ("sasl.login.read.timeout.ms", Kind::Int, Low, None),
    (
        "sasl.login.retry.backoff.max.ms",
        Kind::Long,
        Low,
        Some("10000"),
    ),
    ("sasl.login.retry.backoff.ms", Kind::Long, Low, Some("100")),
    (
        "sasl.oauthbearer.jwt.retriever.class",
        Kind::Class,
        Medium,
        Some("org.apache.kafka.common.security.oauthbearer.DefaultJwtRetriever"),
    ),
    (
        "sasl.oauthbearer.jwt.validator.class",
        Kind::Class,
        Medium,
        Some("org.apache.kafka.common.security.oauthbearer.DefaultJwtValidator"),
    ),
    ("sasl.oauthbearer.scope", Kind::String, Medium, None),
    (
        "sasl.oauthbearer.client.credentials.client.id",
        Kind::String,
        Medium,
        None,
    ),
    (
        "sasl.oauthbearer.client.credentials.client.secret",
        Kind::Password,
        Medium,
        None,
    ),
    (
        "sasl.oauthbearer.assertion.algorithm",
        Kind::String,
        Medium,
        Some("RS256"),
    ),
    (
        "sasl.oauthbearer.assertion.claim.aud",
        Kind::String,
        Medium,
        None,
    ),
    (
        "sasl.oauthbearer.assertion.claim.exp.seconds",
        Kind::Int,
        Low,
        Some("300"),
    ),
    (
        "sasl.oauthbearer.assertion.claim.iss",
        Kind::String,
        Medium,
        None,
    ),
    (
        "sasl.oauthbearer.assertion.claim.jti.include",
        Kind::Boolean,
        Medium,
        Some("false"),
    ),
    (
        "sasl.oauthbearer.assertion.claim.nbf.seconds",
        Kind::Int,
        Low,
        Some("60"),
    ),
    (
        "sasl.oauthbearer.assertion.claim.sub",
        Kind::String,
        Medium,
        None,
    ),
    (
        "sasl.oauthbearer.assertion.file",
        Kind::String,
        Medium,
        None,
    ),
    (
        "sasl.oauthbearer.assertion.private.key.file",
        Kind::String,
        Medium,
        None,
    ),
    (
        "sasl.oauthbearer.assertion.private.key.passphrase",
        Kind::Password,
        Medium,
        None,
    ),
    (
        "sasl.oauthbearer.assertion.template.file",
        Kind::String,
        Medium,
        None,
    ),
    (
        "sasl.oauthbearer.scope.claim.name",
        Kind::String,
        Low,
        Some("scope"),
    ),
    (
        "sasl.oauthbearer.sub.claim.name",
        Kind::String,
        Low,
        Some("sub"),
    ),
    (
        "sasl.oauthbearer.token.endpoint.url",
        Kind::String,
        Medium,
        None,
    ),
    (
        "sasl.oauthbearer.jwks.endpoint.url",
        Kind::String,
        Medium,
        None,
    ),
    (
        "sasl.oauthbearer.jwks.endpoint.refresh.ms",
        Kind::Long,
        Low,
        Some("3600000"),
    ),
    (
        "sasl.oauthbearer.jwks.endpoint.retry.backoff.max.ms",
        Kind::Long,
        Low,
        Some("10000"),
    ),
    (
        "sasl.oauthbearer.jwks.endpoint.retry.backoff.ms",
        Kind::Long,
        Low,
        Some("100"),
    ),
    (
        "sasl.oauthbearer.clock.skew.seconds",
        Kind::Int,
        Low,
        Some("30"),
    ),
    (
        "sasl.oauthbearer.expected.audience",
        Kind::List,
        High,
        Some(""),
    ),
    ("sasl.oauthbearer.expected.issuer", Kind::String, High, None),
    (
        "sasl.oauthbearer.header.urlencode",
        Kind::Boolean,
        Low,
        Some("false"),
    ),
];

pub(super) fn protocol() -> Setting {
    Setting::string("security.protocol")
        .default("PLAINTEXT")
        .doc(DOC)
        .check(|name| {
            let known = ["PLAINTEXT", "SSL", "SASL_PLAINTEXT", "SASL_SSL"];
            if known.contains(&&*name.to_uppercase()) {
                return Ok(());
            }
            Err(format!(
                "String must be one of (case insensitive): {}",
                known.join(", ")
            ))
        })
}

pub(super) fn settings() -> impl Iterator<Item = Setting> {
    SETTINGS.iter().map(|&(name, kind, importance, default)| {
        let setting = Setting::new(name, kind)
            .optional()
            .importance(importance)
            .doc(DOC);
        match default {
            Some(default) => setting.default(default),
            None => setting,
        }
    })
}
