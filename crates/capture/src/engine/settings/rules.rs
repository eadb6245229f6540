//! Debezium's common settings beyond those that [`CommonSettings`](crate::engine::CommonSettings) defines.

use klamm_connect_api::config::Harm::{Exposes, Misleads, Unknown};
use klamm_connect_api::config::{ConfigDef, NameRule};

use crate::engine::{CHANNELS_RULE, CONSUMER_RULE};

pub(crate) const REMOVE: &str =
    "remove the setting if the behaviour described in `klamm manual capture` is acceptable";

/// Present names, each with that of Debezium 1. [`RULES`] refuse a former name only if it is not obeyed.
const FORMER_NAMES: [(&str, &str); 11] = [
    ("topic.prefix", "database.server.name"),
    ("topic.heartbeat.prefix", "heartbeat.topics.prefix"),
    ("unavailable.value.placeholder", "toasted.value.placeholder"),
    ("database.include.list", "database.whitelist"),
    ("database.exclude.list", "database.blacklist"),
    ("schema.include.list", "schema.whitelist"),
    ("schema.exclude.list", "schema.blacklist"),
    ("table.include.list", "table.whitelist"),
    ("table.exclude.list", "table.blacklist"),
    ("column.include.list", "column.whitelist"),
    ("column.exclude.list", "column.blacklist"),
];

/// Lets a connector's settings have the names of Debezium 1 too.
pub(crate) fn with_former_names(definition: ConfigDef) -> ConfigDef {
    FORMER_NAMES
        .into_iter()
        .fold(definition, |definition, (name, former_name)| {
            definition.formerly(name, former_name)
        })
}

/// Debezium 2 and 3 ignore the former name, which many configurations still have beside the present
/// one. Without `topic.prefix` it is obeyed, or that setting is reported as missing.
pub(crate) const SERVER_NAME_RULE: NameRule = NameRule::ignored(
    &["database.server.name"],
    Unknown,
    "this setting was replaced by topic.prefix, so remove it",
)
.unless(|value, settings| {
    settings
        .get("topic.prefix")
        .is_some_and(|prefix| prefix.trim() == value)
});

/// A connector puts its own rules before these.
pub(crate) const RULES: &[NameRule] = &[
    NameRule::hiding(&[
        "schema.include.list",
        "schema.exclude.list",
        "database.include.list",
        "database.exclude.list",
        "table.include.list",
        "table.exclude.list",
        "column.include.list",
        "column.exclude.list",
        "column.mask.*",
        "column.truncate.*",
        "snapshot.include.collection.list",
        "snapshot.select.statement.overrides*",
    ]),
    NameRule::ignored(
        &[
            "schema.whitelist",
            "schema.blacklist",
            "database.whitelist",
            "database.blacklist",
            "table.whitelist",
            "table.blacklist",
            "column.whitelist",
            "column.blacklist",
        ],
        Exposes,
        "the setting was renamed, and now ends in include.list or exclude.list",
    ),
    SERVER_NAME_RULE,
    NameRule::ignored(
        &["heartbeat.topics.prefix"],
        Misleads,
        "the setting was renamed to topic.heartbeat.prefix",
    )
    .unless_is(&["__debezium-heartbeat"]),
    NameRule::ignored(
        &["sanitize.field.names"],
        Misleads,
        "use field.name.adjustment.mode=avro",
    )
    .unless_is(&["false"]),
    NameRule::ignored(
        &["topic.naming.strategy"],
        Misleads,
        "use the transform RegexRouter",
    )
    .unless_is(&[
        "io.debezium.schema.SchemaTopicNamingStrategy",
        "io.debezium.schema.DefaultTopicNamingStrategy",
    ]),
    NameRule::ignored(
        &[
            "converters",
            "post.processors",
            "sourceinfo.struct.maker",
            "transaction.metadata.factory",
        ],
        Misleads,
        "the setting specifies Java classes; if you need them, run the connector in an Apache Kafka Connect worker",
    ),
    NameRule::ignored(
        &["snapshot.query.mode"],
        Exposes,
        "use snapshot.select.statement.overrides",
    )
    .unless_is(&["select_all"]),
    CHANNELS_RULE,
    CONSUMER_RULE,
    NameRule::ignored(
        &["signal.file"],
        Misleads,
        "send signals through a table or a topic",
    ),
    NameRule::ignored(
        &["notification.enabled.channels"],
        Misleads,
        "snapshot progress is shown in the task's status instead",
    )
    .unless(|channels, _| !channels.contains("sink")),
    NameRule::ignored(
        &["include.schema.comments"],
        Misleads,
        "schemas have no comments",
    )
    .unless_is(&["false"]),
    // These tune Debezium's threads, queues, retries and metrics.
    NameRule::accepted(&[
        "max.batch.size",
        "max.queue.size",
        "max.queue.size.in.bytes",
        "poll.interval.ms",
        "query.fetch.size",
        "snapshot.fetch.size",
        "snapshot.max.threads",
        "snapshot.lock.timeout.ms",
        "snapshot.tables.order.by.row.count",
        "incremental.snapshot.watermarking.strategy",
        "incremental.snapshot.allow.schema.changes",
        "read.only",
        "topic.cache.size",
        "errors.max.retries",
        "retriable.restart.connector.wait.ms",
        "custom.metric.tags",
        "database.query.timeout.ms",
    ]),
];
