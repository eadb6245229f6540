//! The settings of Debezium's connector that the PostgreSQL source does not obey.
//!
//! A name belongs here if it decides what is copied, masked or where it goes. Any other unknown name only gets a
//! warning. The first rule that has a name counts.

use std::sync::LazyLock;

use klamm_connect_api::config::Harm::{Exposes, Misleads};
use klamm_connect_api::config::NameRule;

use crate::engine::{CHANNELS_RULE, CONSUMER_RULE, REMOVE, RULES};

pub(super) const SOURCE: &[NameRule] = &[
    CHANNELS_RULE,
    CONSUMER_RULE,
    NameRule::hiding(&[
        "schema.include.list",
        "schema.exclude.list",
        "table.include.list",
        "table.exclude.list",
        "column.include.list",
        "column.exclude.list",
    ]),
    NameRule::ignored(
        &["column.mask.*", "column.truncate.*"],
        Exposes,
        "use the class io.debezium.connector.postgresql.PostgresConnector, or column.exclude.list",
    ),
    NameRule::ignored(
        &[
            "schema.whitelist",
            "schema.blacklist",
            "table.whitelist",
            "table.blacklist",
            "column.whitelist",
            "column.blacklist",
        ],
        Exposes,
        "the setting was renamed, and now ends in include.list or exclude.list",
    ),
    NameRule::ignored(
        &[
            "snapshot.select.statement.overrides*",
            "snapshot.include.collection.list",
        ],
        Exposes,
        "a snapshot always includes all published rows, so filter them in the publication",
    ),
    crate::engine::SERVER_NAME_RULE,
    NameRule::ignored(
        &["time.precision.mode"],
        Misleads,
        "times and timestamps always have microsecond precision",
    ),
    NameRule::ignored(&["binary.handling.mode"], Misleads, REMOVE).unless_is(&["bytes"]),
    NameRule::ignored(&["interval.handling.mode"], Misleads, "intervals are text")
        .unless_is(&["string"]),
    NameRule::ignored(
        &["topic.delimiter"],
        Misleads,
        "use the transform RegexRouter",
    )
    .unless_is(&["."]),
    NameRule::ignored(
        &["topic.naming.strategy"],
        Misleads,
        "use the transform RegexRouter",
    )
    .unless_is(&["io.debezium.schema.SchemaTopicNamingStrategy"]),
    NameRule::ignored(
        &["schema.name.adjustment.mode", "field.name.adjustment.mode"],
        Misleads,
        REMOVE,
    )
    .unless_is(&["none"]),
    NameRule::ignored(
        &["unavailable.value.placeholder", "toasted.value.placeholder"],
        Misleads,
        REMOVE,
    )
    .unless_is(&["__debezium_unavailable_value"]),
    NameRule::ignored(
        &[
            "provide.transaction.metadata",
            "skip.messages.without.change",
            "slot.drop.on.stop",
        ],
        Misleads,
        REMOVE,
    )
    .unless_is(&["false"]),
    NameRule::ignored(
        &[
            "message.key.columns",
            "converters",
            "post.processors",
            "hstore.handling.mode",
            "replica.identity.autoset.values",
            "database.initial.statements",
            "slot.stream.params",
            "message.prefix.include.list",
            "column.propagate.source.type",
            "datatype.propagate.source.type",
        ],
        Misleads,
        REMOVE,
    ),
    NameRule::ignored(&["plugin.name"], Misleads, "only pgoutput is used").unless_is(&["pgoutput"]),
];

pub(super) static DEBEZIUM_SOURCE: LazyLock<Vec<NameRule>> = LazyLock::new(|| {
    let own = [
        NameRule::hiding(&["message.prefix.include.list", "message.prefix.exclude.list"]),
        NameRule::ignored(&["plugin.name"], Misleads, "only pgoutput is used")
            .unless_is(&["pgoutput"]),
        NameRule::ignored(
            &["toasted.value.placeholder"],
            Misleads,
            "use unavailable.value.placeholder",
        ),
        NameRule::ignored(
            &["slot.drop.on.stop"],
            Misleads,
            "dropping the slot on stop would lose changes; drop it manually when it is no longer needed",
        )
        .unless_is(&["false"]),
        NameRule::ignored(
            &["slot.stream.params"],
            Exposes,
            "filter in the publication",
        ),
        NameRule::ignored(
            &["database.initial.statements"],
            Misleads,
            "set session parameters with ALTER ROLE ... SET instead",
        ),
        NameRule::ignored(
            &["database.sslfactory"],
            Misleads,
            "use database.sslmode and database.sslrootcert",
        )
        .unless_is(&["org.postgresql.ssl.NonValidatingFactory"]),
        NameRule::ignored(
            &["flush.lsn.source", "lsn.flush.mode"],
            Misleads,
            "the connector always advances its replication slot",
        )
        .unless_is(&["true", "connector", "connector_and_driver"]),
        NameRule::ignored(
            &["offset.mismatch.strategy"],
            Misleads,
            "the task always stops if the replication slot is ahead of the stored offset",
        )
        .unless_is(&["no_validation", "trust_offset"]),
        NameRule::ignored(&["xmin.fetch.interval.ms"], Misleads, "source.xmin is null")
            .unless_is(&["0"]),
        // These tune Debezium's sessions, or belong to its other connectors and have no effect in it either.
        NameRule::accepted(&[
            "slot.max.retries",
            "slot.retry.delay.ms",
            "status.update.interval.ms",
            "lsn.flush.timeout.ms",
            "lsn.flush.timeout.action",
            "schema.refresh.mode",
            "snapshot.isolation.mode",
            "snapshot.locking.mode",
            "database.tcpKeepAlive",
            "database.server.id",
            "include.schema.changes",
            "schema.history.internal.*",
            "database.history.*",
        ]),
        NameRule::ignored(
            &["database.include.list", "database.exclude.list"],
            Exposes,
            "use schema.include.list",
        )
        .unless(|value, settings| {
            !settings.contains_key("database.exclude.list")
                && settings
                    .get("database.dbname")
                    .is_some_and(|name| name.trim() == value)
        }),
    ];
    [&own, RULES].concat()
});
