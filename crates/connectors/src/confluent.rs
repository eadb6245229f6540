//! The settings of Confluent's connectors that are not obeyed under their class names. `originals.rs` has the
//! rules of the short names.

use klamm_connect_api::config::Harm::{Exposes, Misleads, Unknown};
use klamm_connect_api::config::NameRule;

const REMOVE: &str = "remove the setting if the behaviour described in `klamm manual confluent-connectors` is \
    acceptable, or run the Java connector in an Apache Kafka Connect worker";
pub(crate) const ASSUME_ROLE: &str =
    "io.confluent.connect.s3.auth.AwsAssumeRoleCredentialsProvider";
const NO_EFFECT: &str = "the setting has no effect on the data";

const JDBC_TUNING: NameRule = NameRule::ignored(
    &[
        "connection.attempts",
        "connection.backoff.ms",
        "query.retry.attempts",
        "max.buffer.size",
        "poll.linger.ms",
        "table.monitoring.startup.polling.limit.ms",
        "mssql.use.merge.holdlock",
    ],
    Unknown,
    NO_EFFECT,
);
const JDBC_DIALECT: NameRule = NameRule::ignored(
    &["dialect.name"],
    Misleads,
    "connection.url decides the dialect",
)
.unless_is(&[
    "PostgreSqlDatabaseDialect",
    "MySqlDatabaseDialect",
    "SqliteDatabaseDialect",
]);
const JDBC_CALENDAR: NameRule = NameRule::ignored(
    &["date.calendar.system"],
    Misleads,
    "the Gregorian calendar is always used, even for dates before 1582",
)
.unless_is(&["PROLEPTIC_GREGORIAN"]);
const JDBC_LOGIN: NameRule = NameRule::ignored(
    &["jdbc.credentials.provider.*"],
    Misleads,
    "use connection.user and connection.password",
);

pub(crate) const JDBC_SOURCE: &[NameRule] = &[
    JDBC_TUNING,
    JDBC_DIALECT,
    JDBC_CALENDAR,
    JDBC_LOGIN,
    NameRule::hiding(&[
        "table.whitelist",
        "table.blacklist",
        "table.include.list",
        "table.exclude.list",
        "schema.pattern",
        "catalog.pattern",
        "query.suffix",
    ]),
    NameRule::ignored(&["tables"], Exposes, "use table.whitelist"),
    NameRule::ignored(
        &["transaction.isolation.mode"],
        Misleads,
        "each query always reads the data that is committed when it begins",
    )
    .unless_is(&["DEFAULT", "READ_COMMITTED", "REPEATABLE_READ"]),
];

pub(crate) const JDBC_SINK: &[NameRule] = &[
    JDBC_TUNING,
    JDBC_DIALECT,
    JDBC_CALENDAR,
    JDBC_LOGIN,
    NameRule::hiding(&["fields.whitelist"]),
    // Views are found in any case.
    NameRule::accepted(&["table.types"]),
    NameRule::ignored(
        &["trim.sensitive.log"],
        Exposes,
        "error messages are not redacted, and may contain record values",
    )
    .unless_is(&["false"]),
    NameRule::ignored(
        &["date.timezone"],
        Misleads,
        "dates are stored without time zone conversion",
    )
    .unless_is(&["UTC"]),
    NameRule::ignored(
        &["timestamp.fields.list", "timestamp.precision.mode"],
        Misleads,
        "use the transform TimestampConverter",
    ),
];

pub(crate) const S3_SINK: &[NameRule] = &[
    NameRule::ignored(
        &[
            "s3.part.*",
            "s3.retry.backoff.ms",
            "retry.backoff.ms",
            "s3.wan.mode",
            "s3.http.send.expect.continue",
            "s3.elastic.buffer.*",
            "s3.send.digest",
            "s3.compression.level",
            "s3.path.style.access.enabled",
            "schemas.cache.config",
            "shutdown.timeout.ms",
            "schema.generator.class",
            "enhanced.avro.schema.support",
            "connect.meta.data",
            "enable.conditional.writes",
            "keys.format.class",
            "headers.format.class",
        ],
        Unknown,
        NO_EFFECT,
    ),
    NameRule::ignored(&["storage.class"], Misleads, REMOVE)
        .unless_is(&["io.confluent.connect.s3.storage.S3Storage"]),
    NameRule::ignored(
        &["schema.compatibility"],
        Misleads,
        "each file always includes all fields of the earlier files",
    )
    .unless_is(&["NONE", "BACKWARD", "FULL"]),
    NameRule::ignored(
        &["s3.ssea.name", "s3.sse.*"],
        Exposes,
        "configure server-side encryption as the bucket's default, and remove the setting",
    ),
    NameRule::ignored(
        &[
            "s3.credentials.provider.sts.role.arn",
            "s3.credentials.provider.sts.role.session.name",
            "s3.credentials.provider.sts.role.external.id",
            "s3.credentials.provider.sts.endpoint",
        ],
        Misleads,
        "the setting applies only if s3.credentials.provider.class is Confluent's AwsAssumeRoleCredentialsProvider",
    )
    .unless(|_, settings| {
        settings
            .get("s3.credentials.provider.class")
            .is_some_and(|class| class.trim() == ASSUME_ROLE)
    }),
    NameRule::ignored(
        &["s3.credentials.provider.*"],
        Misleads,
        "Klamm cannot run Java classes. It supports AWS's default chain and Confluent's \
         AwsAssumeRoleCredentialsProvider",
    )
    .unless_is(&[
        ASSUME_ROLE,
        "com.amazonaws.auth.DefaultAWSCredentialsProviderChain",
        "com.amazonaws.auth.EnvironmentVariableCredentialsProvider",
        "software.amazon.awssdk.auth.credentials.DefaultCredentialsProvider",
    ]),
    NameRule::ignored(
        &["store.kafka.keys", "store.kafka.headers"],
        Misleads,
        "only values are stored",
    )
    .unless_is(&["false"]),
    NameRule::ignored(&["mode"], Misleads, "only values are stored").unless_is(&["GENERIC"]),
    NameRule::ignored(
        &["format.json.schema.enable"],
        Misleads,
        "JSON is always written without its schema",
    )
    .unless_is(&["false"]),
    NameRule::ignored(&["directory.delim"], Misleads, REMOVE).unless_is(&["/"]),
    NameRule::ignored(&["s3.schema.partition.affix.type"], Misleads, REMOVE).unless_is(&["NONE"]),
    NameRule::ignored(&["s3.object.tagging"], Misleads, REMOVE).unless_is(&["false"]),
    NameRule::ignored(&["s3.acl.canned"], Misleads, REMOVE).unless_is(&["private"]),
];

pub(crate) const ELASTICSEARCH_SINK: &[NameRule] = &[
    NameRule::accepted(&["http.header.*"]),
    NameRule::ignored(
        &[
            "type.name",
            "bulk.size.bytes",
            "max.in.flight.requests",
            "max.buffered.records",
            "linger.ms",
            "flush.timeout.ms",
            "flush.synchronously",
            "connection.compression",
            "max.connection.idle.time.ms",
            "connection.timeout.ms",
            "read.timeout.ms",
            "max.external.resource.mappings",
            "auto.create.indices.at.start",
        ],
        Unknown,
        NO_EFFECT,
    ),
    NameRule::ignored(
        &["index"],
        Misleads,
        "use topic.to.external.resource.mapping",
    ),
    NameRule::ignored(
        &["topic.index.map"],
        Misleads,
        "topic.to.external.resource.mapping names all indexes",
    )
    .unless(|_, settings| !settings.contains_key("topic.to.external.resource.mapping")),
    NameRule::ignored(&["connection.user"], Misleads, "use connection.username"),
    NameRule::ignored(
        &["compact.map.entries"],
        Misleads,
        "a map with string keys is always written as a JSON object",
    )
    .unless_is(&["true"]),
    NameRule::ignored(&["use.autogenerated.ids"], Misleads, "use key.ignore").unless_is(&["false"]),
    NameRule::ignored(
        &["data.stream.*"],
        Misleads,
        "data streams are not supported",
    )
    .unless_is(&["none"]),
    NameRule::ignored(
        &["elastic.security.protocol"],
        Misleads,
        "TLS is enabled through connection.url, so use https://",
    )
    .unless(|protocol, settings| {
        !protocol.eq_ignore_ascii_case("SSL")
            || settings
                .get("connection.url")
                .is_some_and(|urls| !urls.contains("http://"))
    }),
    NameRule::ignored(
        &["elastic.https.*"],
        Misleads,
        "specify the CA certificates in connection.ca.file; client certificates are not supported",
    ),
    NameRule::ignored(
        &["proxy.*"],
        Misleads,
        "set HTTPS_PROXY in the worker's environment",
    ),
    NameRule::ignored(&["kerberos.*"], Misleads, REMOVE),
];
