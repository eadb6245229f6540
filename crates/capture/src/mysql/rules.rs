//! The settings of Debezium's connector that the MySQL source does not obey.
//!
//! A name belongs here if it decides what is copied, masked or where it goes. Any other unknown name only gets a
//! warning. The first rule that has a name counts.

use klamm_connect_api::config::Harm::{Exposes, Misleads};
use klamm_connect_api::config::NameRule;

use crate::engine::REMOVE;

/// The rules that all of Debezium's connectors share follow these.
pub(super) const SOURCE: &[NameRule] = &[
    NameRule::ignored(
        &["schema.include.list", "schema.exclude.list"],
        Exposes,
        "use database.include.list or database.exclude.list",
    ),
    NameRule::ignored(
        &["gtid.source.includes", "gtid.source.excludes"],
        Exposes,
        "changes from all source servers are always captured",
    )
    .unless_is(&[".*"]),
    NameRule::ignored(
        &["gtid.ignore.on.recovery"],
        Misleads,
        "GTIDs are always used if the stored offset contains them",
    )
    .unless_is(&["false"]),
    NameRule::ignored(
        &["database.initial.statements", "snapshot.mode.*"],
        Misleads,
        REMOVE,
    ),
    NameRule::ignored(
        &[
            "database.sslmode",
            "database.sslMode",
            "database.requireSSL",
        ],
        Exposes,
        "use database.ssl.mode",
    ),
    NameRule::ignored(
        &["database.tinyInt1isBit", "driver.tinyInt1isBit"],
        Misleads,
        "TINYINT(1) is a number",
    )
    .unless_is(&["false"]),
    // The definitions of tables are kept with the offsets. TIMESTAMP is read in UTC, whatever the server's zone.
    NameRule::accepted(&[
        "schema.history.internal*",
        "database.history*",
        "database.connectionTimeZone",
        "database.serverTimezone",
        "database.allowPublicKeyRetrieval",
        "database.characterEncoding",
        "database.dbname",
        "database.protocol",
        "database.jdbc.driver",
        "database.server.id.offset",
        "connect.timeout.ms",
        "connect.keep.alive*",
        "use.nongraceful.disconnect",
        "converters",
        "binlog.net.*",
        "min.row.count.to.stream.results",
        "gtid.source.filter.dml.events",
        "ddl.parser.type",
        "resolve.create.table.like.schema",
        "include.unknown.datatypes",
    ]),
    NameRule::ignored(
        &[
            "event.deserialization.failure.handling.mode",
            "inconsistent.schema.handling.mode",
        ],
        klamm_connect_api::config::Harm::Unknown,
        "event.processing.failure.handling.mode applies to all rows that cannot be read",
    )
    .unless_is(&["fail"]),
];
