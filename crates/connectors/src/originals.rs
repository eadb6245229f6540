//! The settings of Debezium's and Confluent's connectors that those of this crate do not obey.
//!
//! A name belongs here if it decides what is copied, masked or where it goes. Any other unknown name only gets a
//! warning. The first rule that has a name counts.

use klamm_connect_api::config::Harm::{Exposes, Misleads};
use klamm_connect_api::config::NameRule;

const REMOVE: &str =
    "remove the setting if the behaviour described in `klamm manual connectors` is acceptable";
const REPLACE_FIELD: &str = "use the transform ReplaceField instead";
const HEADERS: NameRule = NameRule::accepted(&["http.header.*"]);
const UTC_ONLY: NameRule =
    NameRule::ignored(&["db.timezone", "timezone"], Misleads, "times are in UTC")
        .unless_is(&["UTC", "Etc/UTC", "GMT", "Z"]);
const QUOTING: NameRule = NameRule::ignored(
    &["quote.sql.identifiers"],
    Misleads,
    "names are always quoted",
)
.unless_is(&["always"]);
const SKIPS_TOMBSTONES: NameRule = NameRule::ignored(
    &["behavior.on.null.values"],
    Misleads,
    "tombstones are skipped",
)
.unless_is(&["ignore"]);

pub(crate) const NONE: &[NameRule] = &[];

/// Under the short names, the driver passes over the parameters of JDBC.
const JDBC_PARAMETERS: NameRule = NameRule::ignored(
    &["connection.url"],
    Misleads,
    "the URL's JDBC parameters for the schema or TLS are supported only under the class names of Confluent's \
     connectors",
)
.unless(|url, _| {
    let is_of_jdbc = |parameter: &str| {
        parameter.starts_with("currentschema=")
            || ["ssl=true", "usessl=true", "requiressl=true"].contains(&parameter)
    };
    !url.to_ascii_lowercase().split(['?', '&']).skip(1).any(is_of_jdbc)
});

pub(crate) const SQL_SOURCE: &[NameRule] = &[
    JDBC_PARAMETERS,
    UTC_ONLY,
    QUOTING,
    NameRule::ignored(
        &["timestamp.delay.interval.ms"],
        Misleads,
        "the setting needs a mode with a timestamp; mode=incrementing misses rows that commit late",
    )
    .unless(|value, settings| {
        value == "0"
            || settings
                .get("mode")
                .is_none_or(|mode| mode.trim() != "incrementing")
    }),
    NameRule::ignored(
        &["table.blacklist", "table.exclude.list"],
        Exposes,
        "list only the tables to read in the tables setting",
    ),
    NameRule::ignored(
        &["query.suffix"],
        Exposes,
        "append the suffix to the query setting instead",
    ),
    NameRule::ignored(
        &[
            "table.whitelist",
            "table.include.list",
            "schema.pattern",
            "catalog.pattern",
        ],
        Misleads,
        "list each SCHEMA.TABLE in the tables setting",
    ),
    NameRule::ignored(
        &["timestamp.initial"],
        Misleads,
        "put the condition into the query setting",
    ),
    NameRule::ignored(
        &["numeric.mapping", "numeric.precision.mapping"],
        Misleads,
        "decimals are strings",
    ),
    NameRule::ignored(
        &[
            "timestamp.granularity",
            "timestamp.columns.mapping",
            "incrementing.column.mapping",
        ],
        Misleads,
        REMOVE,
    ),
];

pub(crate) const SQL_SINK: &[NameRule] = &[
    JDBC_PARAMETERS,
    UTC_ONLY,
    QUOTING,
    NameRule::ignored(
        &[
            "fields.whitelist",
            "field.include.list",
            "field.exclude.list",
        ],
        Exposes,
        REPLACE_FIELD,
    ),
    NameRule::ignored(
        &["primary.key.mode", "primary.key.fields"],
        Misleads,
        "use pk.mode and pk.fields",
    ),
    NameRule::ignored(
        &["schema.evolution"],
        Misleads,
        "use auto.create and auto.evolve",
    ),
    NameRule::ignored(
        &["use.time.zone", "database.time_zone"],
        Misleads,
        "times are in UTC",
    )
    .unless_is(&["UTC"]),
    NameRule::ignored(
        &[
            "collection.name.format",
            "collection.naming.strategy",
            "table.naming.strategy",
        ],
        Misleads,
        "use table.name.format",
    ),
    NameRule::ignored(
        &[
            "column.naming.strategy",
            "timestamp.fields.list",
            "truncate.enabled",
        ],
        Misleads,
        REMOVE,
    ),
];

pub(crate) const DEBEZIUM_JDBC_SINK: &[NameRule] = &[
    NameRule::hiding(&["field.include.list", "field.exclude.list"]),
    NameRule::ignored(
        &["pk.mode", "pk.fields"],
        Misleads,
        "use primary.key.mode and primary.key.fields",
    ),
    NameRule::ignored(
        &["table.name.format"],
        Misleads,
        "the setting was renamed to collection.name.format",
    ),
    NameRule::ignored(
        &[
            "collection.naming.strategy",
            "table.naming.strategy",
            "column.naming.strategy",
        ],
        Misleads,
        "the setting specifies a Java class; use collection.name.format, or the ReplaceField transform",
    ),
    NameRule::ignored(
        &["collection.table.format"],
        Misleads,
        "use collection.name.format",
    )
    .unless_is(&["${table}"]),
    // These tune Debezium's sessions, batches and retries.
    NameRule::accepted(&[
        "connection.provider",
        "connection.pool.*",
        "connection.restart.on.errors",
        "dialect.postgres.unnest.insert.enabled",
        "flush.max.retries",
        "flush.retry.delay.ms",
        "use.reduction.buffer",
    ]),
];

pub(crate) const OBJECT_SINK: &[NameRule] = &[
    UTC_ONLY,
    SKIPS_TOMBSTONES,
    NameRule::ignored(
        &["partition.time.format"],
        Misleads,
        "Y is the week-based year, which puts the last days of December in the next year; use y instead",
    )
    .unless(|pattern, _| {
        let letters: String = pattern.split('\'').step_by(2).collect();
        !letters.contains('Y') || letters.contains('w')
    }),
    NameRule::ignored(
        &["s3.ssea.name", "s3.sse.*"],
        Exposes,
        "configure server-side encryption as the bucket's default, and remove the setting",
    ),
    NameRule::ignored(&["format.class"], Misleads, "use format"),
    NameRule::ignored(
        &["s3.bucket.name", "topics.dir"],
        Misleads,
        "include the bucket and directory in store.url instead",
    ),
    NameRule::ignored(
        &[
            "partitioner.class",
            "path.format",
            "partition.field.name",
            "partition.duration.ms",
            "timestamp.field",
        ],
        Misleads,
        "use partition.fields, partition.time.format and partition.time.field",
    )
    .unless_is(&["io.confluent.connect.storage.partitioner.DefaultPartitioner"]),
    NameRule::ignored(
        &["timestamp.extractor"],
        Misleads,
        "use partition.time.field",
    )
    .unless_is(&["Record"]),
    NameRule::ignored(
        &["store.kafka.keys", "store.kafka.headers"],
        Misleads,
        "only values are stored",
    )
    .unless_is(&["false"]),
    NameRule::ignored(&["s3.compression.type"], Misleads, REMOVE).unless_is(&["none"]),
    NameRule::ignored(
        &["directory.delim", "file.delim", "s3.acl.canned"],
        Misleads,
        REMOVE,
    ),
];

pub(crate) const SEARCH_SINK: &[NameRule] = &[
    HEADERS,
    NameRule::ignored(
        &["behavior.on.null.values"],
        Misleads,
        "a tombstone deletes its document",
    )
    .unless_is(&["delete"]),
    NameRule::ignored(
        &["write.method", "index.write.method"],
        Misleads,
        "a record replaces its document",
    )
    .unless_is(&["insert"]),
    NameRule::ignored(
        &["behavior.on.malformed.documents"],
        Misleads,
        "use errors.tolerance",
    )
    .unless_is(&["fail"]),
    NameRule::ignored(&["connection.username"], Misleads, "use connection.user"),
    NameRule::ignored(
        &["topic.index.map", "topic.to.external.resource.mapping"],
        Misleads,
        "use index",
    ),
    NameRule::ignored(
        &["data.stream.*"],
        Misleads,
        "data streams are not supported",
    )
    .unless_is(&["none", "false"]),
    NameRule::ignored(
        &[
            "topic.key.ignore",
            "key.ignore.id.strategy",
            "external.version.header",
        ],
        Misleads,
        REMOVE,
    ),
];

pub(crate) const HTTP: &[NameRule] = &[
    HEADERS,
    SKIPS_TOMBSTONES,
    NameRule::ignored(
        &["regex.patterns", "regex.replacements"],
        Exposes,
        "use the transform MaskField instead",
    ),
    NameRule::ignored(&["http.api.url"], Misleads, "use connection.url"),
    NameRule::ignored(&["request.method"], Misleads, "use http.method"),
    NameRule::ignored(&["headers"], Misleads, "use http.header.NAME"),
    NameRule::ignored(
        &["request.body.format", "batch.json.as.array"],
        Misleads,
        "use format",
    ),
    NameRule::ignored(
        &[
            "batch.prefix",
            "batch.suffix",
            "batch.separator",
            "batch.key.pattern",
        ],
        Misleads,
        REMOVE,
    ),
];
