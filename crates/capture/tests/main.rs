//! What holds for all connectors of this crate: the settings that they would ignore, and their logger.
//!
//! As unit tests, these would generate the machine code of every connector a second time.

#![cfg(feature = "all")]

use std::fs;
use std::path::PathBuf;

use klamm_connect_api::Plugins;
use klamm_connect_api::config::Harm::{self, Exposes, Misleads, Unknown};
use klamm_connect_api::config::Settings;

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
        "database.server.name=a & topic.prefix=b",
        Some(Unknown),
    ),
    (
        "MySqlConnector",
        "database.server.name=a & topic.prefix=b",
        Some(Unknown),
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
        "mongodb-source",
        "column.mask.with.8.chars=shop.customers.card",
        Some(Exposes),
    ),
];

/// Parses `a=1 & b=2`.
fn settings(text: &str) -> Settings {
    text.split(" & ")
        .map(|pair| pair.split_once('=').unwrap())
        .map(|(name, value)| (name.to_owned(), value.to_owned()))
        .collect()
}

#[test]
fn ignored_settings_are_judged_by_their_harm() {
    let plugins = Plugins::none().with_all(klamm_capture::plugins());
    for (class, text, harm) in CASES {
        let remarks = plugins.connector(class).unwrap().review(&settings(text));
        let harms: Vec<_> = remarks.iter().map(|remark| remark.harm).collect();
        assert_eq!(harms, harm.as_slice(), "{text}: {remarks:?}");
    }
}

#[test]
fn every_connector_of_this_crate_reports_unknown_names() {
    for plugin in klamm_capture::plugins() {
        let remarks = plugin.review(&settings("colour=blue"));
        assert_eq!(remarks.len(), 1, "{}", plugin.class());
    }
}

#[test]
fn every_line_of_the_log_is_below_the_logger_of_the_connectors() {
    let mut paths = vec![PathBuf::from(env!("CARGO_MANIFEST_DIR")).join("src")];
    let mut line_count = 0;
    while let Some(path) = paths.pop() {
        if path.is_dir() {
            let entries = fs::read_dir(path).unwrap();
            paths.extend(entries.map(|entry| entry.unwrap().path()));
            continue;
        }

        // An import of a macro fails too, since its calls would not be seen.
        let code = fs::read_to_string(&path).unwrap();
        for call in code.split("tracing::").skip(1) {
            let arguments = call
                .trim_start_matches(char::is_alphabetic)
                .strip_prefix("!(");
            let first = arguments.unwrap_or_default().trim_start();
            assert!(
                first.starts_with("target: \"klamm_connectors::"),
                "{} logs without that target",
                path.display()
            );
            line_count += 1;
        }
    }
    assert!(line_count > 0);
}
