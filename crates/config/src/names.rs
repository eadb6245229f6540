//! Classifies the names in a broker's settings that are not in the table: those for one listener,
//! those of plugins, removed ones and mistyped ones.

use crate::setting::{Scope, Setting, Status};
use crate::{rule_clause, table};

/// What a name in a broker's settings stands for.
#[derive(Debug, Clone, Copy)]
pub enum Name {
    /// A row of the table, or a clause of a rule for topics.
    Known(&'static Setting),
    /// A row of the table, for one listener: `listener.name.<listener>.<setting>`, for some also
    /// `listener.name.<listener>.<mechanism>.<setting>`.
    OfListener(&'static Setting),
    /// A setting of the authorizer, which Kafka's table does not have.
    OfAuthorizer,
    /// A setting that a plugin of Kafka's would read.
    OfPlugin,
    /// A setting that Kafka had before 4.0.
    Removed,
    /// No such setting exists. It holds a similar name, if there is one, which was perhaps meant.
    /// Other unknown names are for programs beside the broker.
    Unknown(Option<&'static str>),
}

/// Settings that may also name a SASL mechanism, beside those of OAUTHBEARER.
const PER_MECHANISM: &[&str] = &[
    "sasl.jaas.config",
    "sasl.login.callback.handler.class",
    "sasl.login.class",
    "sasl.server.callback.handler.class",
    "connections.max.reauth.ms",
];

const AUTHORIZER_NAMES: &[&str] = &["super.users", "allow.everyone.if.no.acl.found"];

const PLUGIN_PREFIXES: &[&str] = &[
    "config.providers.",
    "confluent.",
    "metrics.jmx.",
    "remote.log.metadata.admin.",
    "remote.log.metadata.common.client.",
    "remote.log.metadata.consumer.",
    "remote.log.metadata.producer.",
    "rlmm.config.",
    "rsm.config.",
];

const REMOVED_NAMES: &[&str] = &[
    "advertised.host.name",
    "advertised.port",
    "alter.config.policy.kraft.compatibility.enable",
    "auto.include.jmx.reporter",
    "broker.id.generation.enable",
    "brokerid",
    "control.plane.listener.name",
    "controlled.shutdown.max.retries",
    "controlled.shutdown.retry.backoff.ms",
    "controller.message.queue.size",
    "delegation.token.master.key",
    "eligible.leader.replicas.enable",
    "enable.zookeeper",
    "group.coordinator.new.enable",
    "group.share.enable",
    "group.share.max.groups",
    "host.name",
    "hostname",
    "inter.broker.protocol.version",
    "leader.imbalance.per.broker.percentage",
    "log.cleanup.interval.mins",
    "log.default.flush.interval.ms",
    "log.default.flush.scheduler.interval.ms",
    "log.file.size",
    "log.flush.interval",
    "log.flush.interval.ms.per.topic",
    "log.message.downconversion.enable",
    "log.message.format.version",
    "log.message.timestamp.difference.max.ms",
    "log.retention.bytes.per.topic",
    "log.retention.hours.per.topic",
    "log.retention.size",
    "log.roll.hours.per.topic",
    "log.segment.bytes.per.topic",
    "max.message.size",
    "max.socket.request.bytes",
    "max.topic.name.length",
    "metadata.log.max.record.bytes",
    "monitoring.period.secs",
    "num.threads",
    "offsets.commit.required.acks",
    "port",
    "quota.consumer.default",
    "quota.producer.default",
    "replica.lag.max.messages",
    "reserved.broker.max.id",
    "socket.receive.buffer",
    "socket.send.buffer",
];

const REMOVED_PREFIXES: &[&str] = &[
    "password.encoder.",
    "topic.flush.",
    "topic.log.",
    "zk.",
    "zookeeper.",
];

/// Settings whose default can grant access, or put data into another folder, store or cluster. The
/// names of one row are alternatives to each other.
const UNSAFE_TO_MISS: &[&[&str]] = &[
    &["authorizer.class.name"],
    &["klamm.console.oidc.issuer.url"],
    &["klamm.console.read.only"],
    &["klamm.sasl.oauthbearer.groups.claim.name"],
    &["klamm.ssl.crl.location"],
    &["listener.security.protocol.map"],
    &["listeners"],
    &["principal.builder.class"],
    &["sasl.oauthbearer.expected.audience"],
    &["sasl.oauthbearer.expected.issuer"],
    &["sasl.oauthbearer.jwks.endpoint.url"],
    &["ssl.client.auth"],
    &["ssl.principal.mapping.rules"],
    &["ssl.truststore.location", "ssl.truststore.certificates"],
    &[
        "controller.quorum.voters",
        "controller.quorum.bootstrap.servers",
    ],
    &["klamm.remote.endpoint"],
    &["klamm.remote.prefix"],
    &["log.dirs", "log.dir"],
    &["metadata.log.dir"],
    &["process.roles"],
];

/// Whether a node must not start if `name` was meant and mistyped.
pub(crate) fn is_unsafe_to_miss(name: &str, is_set: impl Fn(&str) -> bool) -> bool {
    UNSAFE_TO_MISS
        .iter()
        .any(|row| row.contains(&name) && !row.iter().any(|name| is_set(name)))
}

/// Returns the listener in a name `listener.name.<listener>.…`.
pub(crate) fn listener_of(name: &str) -> Option<&str> {
    Some(name.strip_prefix("listener.name.")?.split_once('.')?.0)
}

/// Returns what `name` stands for in a broker's settings.
pub fn classify(name: &str) -> Name {
    let has_prefix = |prefixes: &[&str]| prefixes.iter().any(|prefix| name.starts_with(prefix));
    if let Some(setting) = table::find(Scope::Broker, name) {
        Name::Known(setting)
    } else if let Some(setting) = listener_setting(name) {
        Name::OfListener(setting)
    } else if rule_clause::is_clause(name) {
        Name::Known(rule_clause::CLAUSE)
    } else if AUTHORIZER_NAMES.contains(&name) {
        Name::OfAuthorizer
    } else if has_prefix(PLUGIN_PREFIXES) {
        Name::OfPlugin
    } else if REMOVED_NAMES.contains(&name) || has_prefix(REMOVED_PREFIXES) {
        Name::Removed
    } else {
        Name::Unknown(table::nearest(Scope::Broker, name))
    }
}

/// Returns the setting that a name of the table, or a name for one listener, stands for.
pub(crate) fn setting_of(name: &str) -> Option<&'static Setting> {
    // `classify` would also search the whole table for a similar name.
    table::find(Scope::Broker, name)
        .or_else(|| listener_setting(name))
        .or_else(|| rule_clause::is_clause(name).then_some(rule_clause::CLAUSE))
}

/// Whether Klamm acts on this setting if it is set for one listener. It does for those of TLS and
/// SASL, and for the bounds on connections.
pub(crate) fn counts_for_listeners(setting: &Setting) -> bool {
    let security_prefixes = [
        "ssl.",
        "klamm.ssl.",
        "klamm.sasl.",
        "sasl.",
        "connections.max.reauth",
        "principal.",
    ];
    let is_of_security = security_prefixes
        .into_iter()
        .any(|prefix| setting.name.starts_with(prefix));
    let is_bound = matches!(
        setting.name,
        "max.connections" | "max.connection.creation.rate"
    );
    setting.status == Status::Done && (is_of_security || is_bound)
}

/// Whether a value names a plugin where Klamm acts on Kafka's own classes and goes on without others.
pub(crate) fn is_ignored_class(setting: &Setting, value: &str) -> bool {
    setting.name == "sasl.oauthbearer.jwt.retriever.class"
        && !value
            .trim()
            .starts_with("org.apache.kafka.common.security.")
}

fn listener_setting(name: &str) -> Option<&'static Setting> {
    let (_listener, rest) = name.strip_prefix("listener.name.")?.split_once('.')?;
    table::find(Scope::Broker, rest).or_else(|| {
        let (_mechanism, rest) = rest.split_once('.')?;
        table::find(Scope::Broker, rest).filter(|setting| {
            PER_MECHANISM.contains(&setting.name)
                || setting
                    .name
                    .trim_start_matches("klamm.")
                    .starts_with("sasl.oauthbearer.")
        })
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn shown(name: &str) -> String {
        match classify(name) {
            Name::Known(setting) => setting.name.to_owned(),
            Name::OfListener(setting) => format!("listener: {}", setting.name),
            Name::OfAuthorizer => "authorizer".to_owned(),
            Name::OfPlugin => "plugin".to_owned(),
            Name::Removed => "removed".to_owned(),
            Name::Unknown(nearest) => format!("unknown: {nearest:?}"),
        }
    }

    #[test]
    fn the_settings_that_are_unsafe_to_miss_exist() {
        for name in UNSAFE_TO_MISS.concat() {
            assert!(table::find(Scope::Broker, name).is_some(), "{name}");
        }
    }

    #[test]
    fn names_are_told_apart() {
        let cases = [
            ("num.partitions", "num.partitions"),
            (
                "listener.name.external.ssl.keystore.location",
                "listener: ssl.keystore.location",
            ),
            (
                "listener.name.external.max.connections",
                "listener: max.connections",
            ),
            (
                "listener.name.sasl_ssl.scram-sha-256.sasl.jaas.config",
                "listener: sasl.jaas.config",
            ),
            ("listener.name.sasl_ssl.plain.ssl.protocol", "unknown: None"),
            ("listener.name.x", "unknown: None"),
            ("super.users", "authorizer"),
            ("rsm.config.bucket", "plugin"),
            (
                "rlmm.config.remote.log.metadata.topic.min.isr",
                "rlmm.config.remote.log.metadata.topic.min.isr",
            ),
            ("zookeeper.connect", "removed"),
            ("inter.broker.protocol.version", "removed"),
            ("num.partitons", "unknown: Some(\"num.partitions\")"),
            ("retention.ms", "unknown: None"),
            ("leader.imbalance.per.broker.percentage", "removed"),
        ];
        for (name, expected) in cases {
            assert_eq!(shown(name), expected, "{name}");
        }
    }

    /// Images and Kubernetes write their own variables into the file, and Kafka takes no notice of them.
    #[test]
    fn names_that_images_write_are_near_none() {
        let names = [
            "cluster.id",
            "controller.port",
            "gc.log.opts",
            "heap.opts",
            "home",
            "jmx.hostname",
            "jmx.opts",
            "jmx.port",
            "kraft.mode",
            "log4j.loggers",
            "log4j.root.loglevel",
            "my.own.setting",
            "opts",
            "port.9092.tcp",
            "port.9092.tcp.addr",
            "port.9092.tcp.port",
            "port.9092.tcp.proto",
            "service.host",
            "service.port",
            "service.port.kafka",
            "tools.log4j.loglevel",
            "version",
            "cruise.control.metrics.topic",
            "strimzi.authorization.delegate",
            "schema.registry.url",
        ];
        for name in names {
            assert_eq!(shown(name), "unknown: None", "{name}");
        }
    }
}
