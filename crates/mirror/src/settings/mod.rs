//! The settings of MirrorMaker's three connectors, with Kafka's names, types and defaults.

mod security;

use klamm_connect::config::Importance::{High, Low};
use klamm_connect::config::{ConfigDef, Setting};

use crate::policy::{DEFAULT_POLICY, IDENTITY_POLICY};

pub(crate) const BANDWIDTH: &str = "klamm.bandwidth.bytes.per.second";

/// Settings that name a Java class, and the only class that each can have here.
pub(crate) const FIXED_CLASSES: [(&str, &str); 4] =
    [ADMIN, TOPIC_FILTER, GROUP_FILTER, CONFIG_FILTER];

const ADMIN: (&str, &str) = (
    "forwarding.admin.class",
    "org.apache.kafka.clients.admin.ForwardingAdmin",
);
const TOPIC_FILTER: (&str, &str) = (
    "topic.filter.class",
    "org.apache.kafka.connect.mirror.DefaultTopicFilter",
);
const GROUP_FILTER: (&str, &str) = (
    "group.filter.class",
    "org.apache.kafka.connect.mirror.DefaultGroupFilter",
);
const CONFIG_FILTER: (&str, &str) = (
    "config.property.filter.class",
    "org.apache.kafka.connect.mirror.DefaultConfigPropertyFilter",
);

const EXCLUDED_CONFIGS: &str = "follower.replication.throttled.replicas,leader.replication.throttled.replicas,\
    message.timestamp.difference.max.ms,log.message.timestamp.before.max.ms,log.message.timestamp.after.max.ms,\
    message.timestamp.type,unclean.leader.election.enable,min.insync.replicas";

/// Returns the settings that any of the connectors defines.
pub(crate) fn all() -> ConfigDef {
    source().and(checkpoint()).and(heartbeat())
}

pub(crate) fn source() -> ConfigDef {
    let filters = [
        patterns("topics", ".*", "topics to copy"),
        patterns(
            "topics.exclude",
            r"mm2.*\.internal,.*\.replica,__.*",
            "topics to leave out",
        ),
        patterns(
            "config.properties.exclude",
            EXCLUDED_CONFIGS,
            "topic settings to leave out",
        ),
        fixed_class(TOPIC_FILTER),
        fixed_class(CONFIG_FILTER),
        poll_timeout(),
    ];

    let copies = [
        minor(
            Setting::int("replication.factor"),
            "2",
            "The replication factor of new remote topics.",
        ),
        replicas("offset-syncs"),
        minor(
            Setting::long("offset.lag.max"),
            "100",
            "Maximum number of records between two offset syncs of a partition.",
        ),
        syncs_location(),
        minor(
            Setting::boolean("emit.offset-syncs.enabled"),
            "true",
            "Whether offset syncs are written.",
        ),
        minor(
            Setting::boolean("heartbeats.replication.enabled"),
            "true",
            "Whether heartbeat topics are copied even if the filters leave them out.",
        ),
        metric_names(),
    ];

    connector(&[
        &filters,
        &periodic(
            "refresh.topics",
            "true",
            "600",
            "look for new topics and partitions (every 10 s unless set)",
        ),
        &periodic("sync.topic.configs", "true", "600", "copy topic settings"),
        &periodic("sync.topic.acls", "true", "600", "copy topic ACLs"),
        &copies,
    ])
}

pub(crate) fn checkpoint() -> ConfigDef {
    let filters = [
        poll_timeout(),
        patterns("groups", ".*", "groups whose offsets are translated"),
        patterns(
            "groups.exclude",
            "console-consumer-.*,connect-.*,__.*",
            "groups to leave out",
        ),
        fixed_class(GROUP_FILTER),
    ];

    connector(&[
        &filters,
        &periodic(
            "refresh.groups",
            "true",
            "600",
            "look for new groups (every 60 s unless set)",
        ),
        &periodic("emit.checkpoints", "true", "60", "write checkpoints"),
        &periodic(
            "sync.group.offsets",
            "false",
            "60",
            "commit translated offsets on the target",
        ),
        &[
            replicas("checkpoints"),
            syncs_location(),
            fixed_class(TOPIC_FILTER),
            metric_names(),
        ],
    ])
}

pub(crate) fn heartbeat() -> ConfigDef {
    connector(&[
        &periodic("emit.heartbeats", "true", "1", "write heartbeats"),
        &[replicas("heartbeats")],
    ])
}

/// Returns a connector's definition: Connect's settings, those that all three connectors share, and its `own`.
fn connector(own: &[&[Setting]]) -> ConfigDef {
    let general = [
        minor(
            Setting::boolean("enabled"),
            "true",
            "Whether records and offsets are copied.",
        ),
        Setting::string("source.cluster.alias")
            .importance(High)
            .doc("The source cluster's name."),
        Setting::string("target.cluster.alias")
            .default("target")
            .importance(High)
            .doc("The target cluster's name."),
        minor(
            Setting::long("admin.timeout.ms"),
            "60000",
            "Timeout of an admin request, including its retries.",
        ),
        minor(
            Setting::class("replication.policy.class"),
            DEFAULT_POLICY,
            "The class that determines the names of remote topics.",
        )
        .check(|class| match class {
            DEFAULT_POLICY | IDENTITY_POLICY => Ok(()),
            _ => Err(format!("Class {class} could not be found.")),
        }),
        minor(
            Setting::string("replication.policy.separator"),
            ".",
            "The separator between the cluster alias and the topic name in remote topic names.",
        ),
        minor(
            Setting::boolean("replication.policy.internal.topic.separator.enabled"),
            "true",
            "Whether the checkpoints and offset syncs topics also use replication.policy.separator.",
        ),
        fixed_class(ADMIN),
        minor(
            Setting::list("metric.reporters"),
            "org.apache.kafka.common.metrics.JmxReporter",
            "Has no effect; metrics are served at /metrics.",
        ),
        security::protocol(),
        minor(
            Setting::list("config.providers"),
            "",
            "Names of the worker's config providers.",
        ),
    ];

    let all = general
        .into_iter()
        .chain(security::settings())
        .chain(own.concat());
    all.fold(ConfigDef::of_every_connector(), ConfigDef::define)
}

fn minor(setting: Setting, default: &str, doc: &str) -> Setting {
    setting.default(default).importance(Low).doc(doc)
}

fn patterns(name: &str, default: &str, subject: &str) -> Setting {
    Setting::list(name)
        .default(default)
        .importance(High)
        .doc(format!("Names or patterns of {subject}."))
}

/// Returns `NAME.enabled` and `NAME.interval.seconds`, with `is_on` and `seconds` as their defaults. The two
/// `refresh.*` intervals show Kafka's default, but run at a shorter one unless the user sets them.
fn periodic(name: &str, is_on: &str, seconds: &str, work: &str) -> [Setting; 2] {
    [
        minor(
            Setting::boolean(format!("{name}.enabled")),
            is_on,
            &format!("Whether to {work}."),
        ),
        minor(
            Setting::long(format!("{name}.interval.seconds")),
            seconds,
            &format!("How often to {work}."),
        ),
    ]
}

fn replicas(topic: &str) -> Setting {
    minor(
        Setting::short(format!("{topic}.topic.replication.factor")),
        "3",
        &format!("Replicas of the {topic} topic."),
    )
}

fn fixed_class((name, class): (&str, &str)) -> Setting {
    minor(
        Setting::class(name),
        class,
        "Only the default works, because Java classes cannot be loaded.",
    )
}

fn poll_timeout() -> Setting {
    minor(
        Setting::long("consumer.poll.timeout.ms"),
        "1000",
        "Has no effect; a poll ends when records arrive.",
    )
}

fn syncs_location() -> Setting {
    minor(
        Setting::string("offset-syncs.topic.location"),
        "source",
        "The cluster that holds the offset syncs.",
    )
    .one_of(&["source", "target"])
}

fn metric_names() -> Setting {
    minor(
        Setting::list("metric.names.formats"),
        "legacy",
        "The format of metric names: legacy, new or both.",
    )
    .check(|list| {
        let is_known = list
            .split(',')
            .all(|format| ["legacy", "new"].contains(&format));
        if is_known {
            Ok(())
        } else {
            Err("String must be one of: legacy, new".to_owned())
        }
    })
}
