//! The SQL source and sink under the class names of Confluent's JDBC connectors and of Debezium's sink.

mod debezium;
mod fields;
mod front;
mod offsets;
mod sink;
mod source;
mod tables;
mod url;

use klamm_connect_api::Error;
use klamm_connect_api::config::{Config, ConfigDef, Setting};
use klamm_connect_api::unstable::{choice, chosen};

pub(super) use self::debezium::Manner;
pub(crate) use self::source::JdbcSource;
use super::dialect::Dialect;

pub(crate) type JdbcSink = front::Front<sink::Confluent>;
pub(crate) type DebeziumSink = front::Front<debezium::Debezium>;

/// The settings of both connectors.
fn config() -> ConfigDef {
    ConfigDef::new()
        .define(
            Setting::password("connection.url")
                .doc("A JDBC URL of PostgreSQL, MySQL, MariaDB or SQLite."),
        )
        .define(
            Setting::string("db.timezone")
                .default("UTC")
                .doc("The time zone for timestamps without one."),
        )
        .define(choice(
            "quote.sql.identifiers",
            &["always", "never"],
            "Whether SQL identifiers are quoted; with never, the database applies its own case rules to them.",
        ))
}

/// Names are always quoted, so `never` has to do what PostgreSQL does with a name that is not.
fn folds_names(config: &Config, dialect: Dialect) -> Result<bool, Error> {
    Ok(dialect == Dialect::Postgres && chosen(config, "quote.sql.identifiers")? == "never")
}
