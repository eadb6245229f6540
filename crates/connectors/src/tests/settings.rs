//! Settings that a connector would ignore.

use klamm_connect_api::config::Harm::{self, Exposes, Misleads, Unknown};

use super::*;

const CASES: &[(&str, &str, Option<Harm>)] = &[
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
        "io.debezium.connector.jdbc.JdbcSinkConnector",
        "field.exclude.lst=card",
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
