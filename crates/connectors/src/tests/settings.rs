//! Settings that a connector would ignore.

use klamm_connect_api::config::Harm::{self, Exposes, Misleads, Unknown};

use super::*;

const CASES: &[(&str, &str, Option<Harm>)] = &[
    (
        "postgres-source",
        "column.mask.with.8.chars=public.t.card",
        Some(Exposes),
    ),
    (
        "postgres-source",
        "colume.mask.with.8.chars=public.t.card",
        Some(Exposes),
    ),
    (
        "postgres-source",
        "column.exclude.lists=public.t.card",
        Some(Exposes),
    ),
    (
        "postgres-source",
        "COLUMN_EXCLUDE_LIST=public.t.card",
        Some(Exposes),
    ),
    ("postgres-source", "table.whitelist=public.t", Some(Exposes)),
    ("postgres-source", "_transforms=mask", Some(Unknown)),
    (
        "PostgresConnector",
        "database.server.name=a & table.whitelist=public.t",
        None,
    ),
    (
        "PostgresConnector",
        "table.whitelist=public.t & table.include.list=.*",
        Some(Exposes),
    ),
    (
        "PostgresConnector",
        "database.whitelist=shop",
        Some(Exposes),
    ),
    (
        "MySqlConnector",
        "database.whitelist=shop & converters=b & b.type=x",
        None,
    ),
    ("postgres-source", "transform=mask", Some(Exposes)),
    (
        "postgres-source",
        "time.precision.mode=connect",
        Some(Misleads),
    ),
    ("postgres-source", "snapshot.mod=never", Some(Misleads)),
    (
        "postgres-source",
        "heartbeat.interval.ms=1000",
        Some(Unknown),
    ),
    (
        "postgres-source",
        "plugin.name=pgoutput & table.whitelist= & column.include.list=a",
        None,
    ),
    (
        "postgres-source",
        "name=a & transforms.a.type=b & producer.override.acks=1 & errors.tolerance=all",
        None,
    ),
    (
        "sql-source",
        "mode=incrementing & timestamp.delay.interval.ms=8000",
        Some(Misleads),
    ),
    (
        "sql-source",
        "mode=timestamp & timestamp.delay.interval.ms=8000 & db.timezone=utc",
        None,
    ),
    ("sql-source", "db.timezone=America/Bogota", Some(Misleads)),
    ("sql-sink", "fields.whitelist=id", Some(Exposes)),
    (
        "s3-sink",
        "partition.time.format='year'=YYYY/'month'=MM",
        Some(Misleads),
    ),
    ("s3-sink", "partition.time.format='Year'=yyyy", None),
    ("s3-sink", "partition.time.format=YYYY-ww", None),
    (
        "elasticsearch-sink",
        "behavior.on.null.values=ignore",
        Some(Misleads),
    ),
    (
        "sql-sink",
        "connection.url=jdbc:postgresql://h/d?currentSchema=s",
        Some(Misleads),
    ),
    (
        "JdbcSink",
        "connection.url=jdbc:postgresql://h/d?currentSchema=s & fields.whitelist=id",
        None,
    ),
    ("JdbcSink", "field.whitelist=id", Some(Exposes)),
    ("JdbcSource", "table.whitlist=t", Some(Exposes)),
    ("JdbcSource", "connection.attempts=3", Some(Unknown)),
    ("S3Sink", "s3.ssea.name=aws:kms", Some(Exposes)),
    ("S3Sink", "store.kafka.keys=true", Some(Misleads)),
    ("S3Sink", "mode=BACKUP_FULL_RECORD", Some(Misleads)),
    ("S3Sink", "format.json.schema.enable=true", Some(Misleads)),
    (
        "S3Sink",
        "mode=GENERIC & format.json.schema.enable=false",
        None,
    ),
    (
        "S3Sink",
        "s3.credentials.provider.sts.role.arn=a",
        Some(Misleads),
    ),
    (
        "S3Sink",
        "s3.credentials.provider.class=example.Own",
        Some(Misleads),
    ),
    (
        "PostgresConnector",
        "signal.enabled.channels=source,kafka",
        Some(Misleads),
    ),
    (
        "PostgresConnector",
        "signal.enabled.channels=jmx",
        Some(Misleads),
    ),
    (
        "postgres-source",
        "signal.enabled.channels=kafka & signal.kafka.bootstrap.servers=b:1",
        None,
    ),
    (
        "MongoDbConnector",
        "mongodb.name=a & collection.whitelist=d.c & mongodb.hosts=h",
        None,
    ),
    (
        "MongoDbConnector",
        "mongodb.hosts=h & mongodb.connection.string=mongodb://h",
        Some(Unknown),
    ),
    (
        "MongoDbConnector",
        "field.include.list=d.c.a",
        Some(Exposes),
    ),
    ("MongoDbConnector", "cursor.pipeline=[{}]", Some(Exposes)),
    ("MongoSource", "pipeline=[{}]", Some(Exposes)),
    (
        "MongoSource",
        "pipeline=[] & output.format.value=schema",
        Some(Misleads),
    ),
    ("MongoSink", "value.projection.list=card", Some(Exposes)),
    (
        "io.debezium.connector.jdbc.JdbcSinkConnector",
        "field.exclude.lst=card",
        Some(Exposes),
    ),
    (
        "mongodb-source",
        "column.mask.with.8.chars=shop.customers.card",
        Some(Exposes),
    ),
    (
        "ElasticsearchSink",
        "elastic.security.protocol=SSL & connection.url=http://h",
        Some(Misleads),
    ),
    (
        "http-sink",
        "http.header.X-Id=1 & batch.size=1 & topics=t",
        None,
    ),
];

#[test]
fn ignored_settings_are_judged_by_their_harm() {
    let plugins = crate::plugins();
    for (class, settings, harm) in CASES {
        let remarks = plugins
            .connector(class)
            .unwrap()
            .review(config(ConfigDef::new(), settings).settings());
        assert_eq!(
            Vec::from_iter(remarks.iter().map(|it| it.harm)),
            harm.as_slice(),
            "{settings}: {remarks:?}"
        );
    }
}

#[test]
fn every_connector_of_this_crate_reports_unknown_names() {
    let plugins = crate::plugins().with_all(crate::exec_plugins());
    let settings = config(ConfigDef::new(), "colour=blue");
    for plugin in plugins
        .iter()
        .filter(|it| !it.class().starts_with("org.apache."))
    {
        assert_eq!(
            plugin.review(settings.settings()).len(),
            1,
            "{}",
            plugin.class()
        );
    }
}
