//! The settings of Debezium's and MongoDB's own connectors that these do not obey.

use std::sync::LazyLock;

use klamm_connect_api::config::Harm::{Exposes, Misleads, Unknown};
use klamm_connect_api::config::NameRule;

use crate::engine::{CHANNELS_RULE, CONSUMER_RULE, REMOVE};

const TLS: NameRule = NameRule::ignored(
    &["connection.ssl.*"],
    Exposes,
    "this connector's TLS settings begin with mongodb.ssl",
)
.unless_is(&["false"]);
/// The file itself shows its type.
const STORE_TYPES: NameRule =
    NameRule::accepted(&["mongodb.ssl.truststore.type", "mongodb.ssl.keystore.type"]);
const JAVA: &str = "remove the setting if the behaviour described in `klamm manual mongodb-originals` is acceptable, \
    or run the Java connector in an Apache Kafka Connect worker";
const DEBEZIUM_TUNING: NameRule = NameRule::accepted(&[
    "mongodb.connect.timeout.ms",
    "mongodb.server.selection.timeout.ms",
    "mongodb.socket.timeout.ms",
    "mongodb.heartbeat.frequency.ms",
    "mongodb.poll.interval.ms",
]);
const DEBEZIUM_LOGIN: NameRule = NameRule::ignored(
    &["mongodb.authentication.class"],
    Misleads,
    "use mongodb.user and mongodb.password",
);
const VENDOR_ERRORS: NameRule = NameRule::ignored(
    &["mongo.errors.*"],
    Misleads,
    "use the worker's errors.* settings",
);
const HOSTS: NameRule = NameRule::ignored(
    &["connection.uri", "mongodb.hosts"],
    Misleads,
    "use mongodb.connection.string",
);

pub(super) static SOURCE: LazyLock<Vec<NameRule>> = LazyLock::new(|| [&[HOSTS], SOURCES].concat());

pub(super) static DEBEZIUM_SOURCE: LazyLock<Vec<NameRule>> = LazyLock::new(|| {
    let own = [
        DEBEZIUM_TUNING,
        DEBEZIUM_LOGIN,
        NameRule::ignored(
            &["mongodb.hosts"],
            Unknown,
            "mongodb.connection.string overrides it",
        )
        .unless(|_, settings| !settings.contains_key("mongodb.connection.string")),
        NameRule::accepted(&["mongodb.members.auto.discover", "cursor.max.await.time.ms"]),
        NameRule::accepted(&["schema.history.internal.*", "database.history.*"]),
        NameRule::ignored(
            &["field.include.list"],
            Exposes,
            "use field.exclude.list, or the mongodb-source connector",
        ),
        NameRule::ignored(&["json.serialization.mode"], Misleads, JAVA).unless_is(&["legacy"]),
        NameRule::ignored(&["field.renames"], Misleads, JAVA),
    ];
    [&own, SOURCES, crate::engine::RULES].concat()
});

/// The rules of `mongodb-source` that hold under Debezium's class name too.
const SOURCES: &[NameRule] = &[
    TLS,
    STORE_TYPES,
    CHANNELS_RULE,
    CONSUMER_RULE,
    NameRule::hiding(&[
        "database.include.list",
        "database.exclude.list",
        "collection.include.list",
        "collection.exclude.list",
        "field.include.list",
        "field.exclude.list",
    ]),
    NameRule::ignored(
        &[
            "database",
            "collection",
            "database.whitelist",
            "database.blacklist",
            "collection.whitelist",
            "collection.blacklist",
            "field.blacklist",
            "table.include.list",
            "table.exclude.list",
            "column.*",
            "pipeline",
            "cursor.pipeline*",
            "snapshot.collection.filter.overrides*",
            "snapshot.include.collection.list",
            "startup.mode.copy.existing.*",
        ],
        Exposes,
        "select the data with the include.list and exclude.list settings for database, collection and field",
    ),
    NameRule::ignored(
        &["filters.match.mode"],
        Exposes,
        "include and exclude lists are always regular expressions",
    )
    .unless_is(&["regex"]),
    NameRule::ignored(
        &["field.renames"],
        Misleads,
        "use the transforms ExtractNewRecordState and ReplaceField",
    ),
    NameRule::ignored(
        &["mongodb.name"],
        Misleads,
        "the setting was renamed to topic.prefix",
    ),
    NameRule::ignored(
        &["startup.mode", "copy.existing"],
        Misleads,
        "use snapshot.mode",
    ),
    NameRule::ignored(&["skipped.operations"], Misleads, REMOVE).unless_is(&["none", "t"]),
    NameRule::ignored(
        &["provide.transaction.metadata", "publish.full.document.only"],
        Misleads,
        REMOVE,
    )
    .unless_is(&["false"]),
    NameRule::ignored(
        &["schema.name.adjustment.mode", "field.name.adjustment.mode"],
        Misleads,
        REMOVE,
    )
    .unless_is(&["none"]),
    NameRule::ignored(
        &[
            "topic.delimiter",
            "topic.naming.strategy",
            "topic.namespace.map",
        ],
        Misleads,
        "use the transform RegexRouter",
    ),
    NameRule::ignored(
        &[
            "signal.file",
            "capture.start.op.time",
            "cursor.oversize.*",
            "output.*",
            "change.stream.*",
        ],
        Misleads,
        REMOVE,
    ),
];

pub(super) const SINK: &[NameRule] = &[
    TLS,
    STORE_TYPES,
    HOSTS,
    NameRule::ignored(
        &[
            "key.projection.*",
            "value.projection.*",
            "post.processor.chain",
            "field.include.list",
            "field.exclude.list",
        ],
        Exposes,
        "use the transform ReplaceField instead",
    ),
    NameRule::ignored(
        &["field.renamer.*"],
        Misleads,
        "use the transform ReplaceField instead",
    ),
    NameRule::ignored(
        &["document.id.strategy*"],
        Misleads,
        "the record's key is always used as the document's _id",
    ),
    NameRule::ignored(
        &["delete.on.null.values"],
        Misleads,
        "a tombstone deletes its document",
    )
    .unless_is(&["true"]),
    NameRule::ignored(
        &["sink.database", "collection.name.format"],
        Misleads,
        "use database and collection",
    ),
    NameRule::ignored(
        &[
            "writemodel.strategy",
            "delete.writemodel.strategy",
            "change.data.capture.handler",
            "namespace.mapper*",
            "topic.override.*",
            "timeseries.*",
        ],
        Misleads,
        REMOVE,
    ),
];

pub(super) const DEBEZIUM_SINK: &[NameRule] = &[
    STORE_TYPES,
    DEBEZIUM_TUNING,
    DEBEZIUM_LOGIN,
    NameRule::ignored(
        &["field.include.list", "field.exclude.list"],
        Exposes,
        "exclude the columns in the source connector instead",
    ),
    NameRule::ignored(
        &[
            "collection.naming.strategy",
            "column.naming.strategy",
            "table.name.format",
        ],
        Misleads,
        JAVA,
    ),
];

pub(super) const VENDOR_SOURCE: &[NameRule] = &[
    VENDOR_ERRORS,
    NameRule::hiding(&["database", "collection"]),
    NameRule::ignored(
        &[
            "pipeline",
            "startup.mode.copy.existing.pipeline",
            "startup.mode.copy.existing.namespace.regex",
            "copy.existing.pipeline",
            "copy.existing.namespace.regex",
        ],
        Exposes,
        "Klamm does not support aggregation pipelines; use the database and collection settings, or the include and \
         exclude lists of mongodb-source",
    )
    .unless_is(&["[]"]),
    NameRule::ignored(
        &["output.format.key", "output.format.value"],
        Misleads,
        "keys and values are always JSON text; use the mongodb-source connector for documents with schemas",
    )
    .unless_is(&["json"]),
    NameRule::ignored(&["topic.namespace.map", "topic.mapper"], Misleads, "use the transform RegexRouter")
        .unless_is(&["com.mongodb.kafka.connect.source.topic.mapping.DefaultTopicMapper"]),
    NameRule::ignored(&["change.stream.show.expanded.events"], Misleads, JAVA).unless_is(&["false"]),
    NameRule::ignored(&["collation", "server.api.*", "mongo.custom.auth.*"], Misleads, JAVA),
    // These tune the Java connector, or describe a format that is refused above.
    NameRule::accepted(&[
        "batch.size",
        "poll.max.batch.size",
        "poll.await.time.ms",
        "output.schema.*",
        "startup.mode.copy.existing.*",
        "copy.existing.*",
    ]),
];

pub(super) const VENDOR_SINK: &[NameRule] = &[
    VENDOR_ERRORS,
    NameRule::ignored(
        &["key.projection.*", "value.projection.*"],
        Exposes,
        "use the transform ReplaceField instead",
    )
    .unless_is(&["none"]),
    NameRule::ignored(&["post.processor.chain"], Exposes, "use transforms instead")
        .unless_is(&["com.mongodb.kafka.connect.sink.processor.DocumentIdAdder"]),
    NameRule::ignored(
        &["field.renamer.*"],
        Misleads,
        "use the transform ReplaceField instead",
    )
    .unless_is(&["[]"]),
    NameRule::ignored(
        &["writemodel.strategy"],
        Misleads,
        "a record always replaces the document with the same _id",
    )
    .unless_is(&[
        "com.mongodb.kafka.connect.sink.writemodel.strategy.DefaultWriteModelStrategy",
        "com.mongodb.kafka.connect.sink.writemodel.strategy.ReplaceOneDefaultStrategy",
    ]),
    NameRule::ignored(
        &["change.data.capture.handler"],
        Misleads,
        "use the mongodb-sink connector to apply change events",
    ),
    NameRule::ignored(
        &[
            "delete.writemodel.strategy",
            "document.id.strategy.partial.*",
            "document.id.strategy.uuid.format",
            "namespace.mapper*",
            "topic.override.*",
            "timeseries.*",
            "field.value.transformer*",
            "server.api.*",
            "mongo.custom.auth.*",
        ],
        Misleads,
        JAVA,
    ),
    NameRule::accepted(&[
        "max.batch.size",
        "bulk.write.ordered",
        "rate.limiting.*",
        "max.num.retries",
        "retries.defer.timeout",
    ]),
];
