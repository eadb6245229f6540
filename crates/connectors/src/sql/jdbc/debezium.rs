//! The SQL sink with the settings and the tables' names of Debezium's JDBC sink.

use klamm_columns::merges::Merges;
use klamm_connect_api::config::{Config, ConfigDef, Setting, Settings};
use klamm_connect_api::data::Value;
use klamm_connect_api::unstable::{choice, chosen, given};
use klamm_connect_api::{Error, Writer};

use super::front::Original;
use super::url::JdbcUrl;
use crate::sql::SqlSink;
use crate::sql::database::Database;
use crate::sql::dialect::Dialect;
use crate::sql::row::JdbcLayout;
use crate::zone::Zone;

const FORMAT: &str = "collection.name.format";
const FROM_SOURCE: &str = "${source.";
/// Each of Debezium's names with that of `sql-sink`.
const NAMES: [(&str, &str); 11] = [
    ("connection.url", "connection.url"),
    ("connection.username", "connection.user"),
    ("connection.password", "connection.password"),
    ("insert.mode", "insert.mode"),
    ("delete.enabled", "delete.enabled"),
    ("rounding.enabled", "rounding.enabled"),
    ("primary.key.mode", "pk.mode"),
    ("primary.key.fields", "pk.fields"),
    ("topics", "topics"),
    ("transforms", "transforms"),
    ("write.timeout.ms", "write.timeout.ms"),
];

pub(crate) struct Debezium;

/// The rules in which Debezium's sink differs from Confluent's.
pub(in crate::sql) struct Manner {
    format: String,
    pub(in crate::sql) truncates: bool,
}

impl Original for Debezium {
    fn config() -> ConfigDef {
        let flag = |name, doc| Setting::boolean(name).default("false").doc(doc);
        let list = |name, doc| Setting::list(name).default("").doc(doc);
        ConfigDef::new()
            // This setting turns off the warning about two topics that share a table.
            .define(Merges::setting())
            .define(
                Setting::password("connection.url")
                    .doc("A JDBC URL of PostgreSQL, MySQL, MariaDB or SQLite."),
            )
            .define(
                Setting::string("connection.username")
                    .optional()
                    .doc("The user, unless the URL has one."),
            )
            .define(
                Setting::password("connection.password")
                    .optional()
                    .doc("The user's password."),
            )
            .define(
                Setting::string(FORMAT)
                    .default("${topic}")
                    .non_empty()
                    .doc("It may hold ${topic} or ${source.FIELD}."),
            )
            .define(choice(
                "insert.mode",
                &["insert", "upsert", "update"],
                "insert, upsert or update.",
            ))
            .define(choice(
                "primary.key.mode",
                &["none", "kafka", "record_key", "record_value"],
                "Where the primary key comes from.",
            ))
            .define(list(
                "primary.key.fields",
                "The columns of the primary key.",
            ))
            .define(flag(
                "delete.enabled",
                "Whether tombstones and delete events delete rows.",
            ))
            .define(flag(
                "truncate.enabled",
                "Whether a truncate event empties its table.",
            ))
            .define(choice(
                "schema.evolution",
                &["none", "basic"],
                "With basic, missing tables and columns are created.",
            ))
            .define(flag(
                "quote.identifiers",
                "Whether table and column names are quoted, so that they keep their case in PostgreSQL.",
            ))
            .define(list(
                "field.include.list",
                "The only fields to write, each as FIELD or TOPIC:FIELD.",
            ))
            .define(list(
                "field.exclude.list",
                "The fields to exclude, each as FIELD or TOPIC:FIELD.",
            ))
            .define(
                Setting::string("use.time.zone")
                    .default("UTC")
                    .doc("The time zone for timestamps without one."),
            )
            .define(flag(
                "rounding.enabled",
                "Allows columns to round numbers and truncate times.",
            ))
            .formerly(FORMAT, "table.name.format")
            .formerly("use.time.zone", "database.time_zone")
    }

    /// Builds `sql-sink` from Debezium's settings: it translates those that have a counterpart, and then sets the
    /// rest.
    fn sink(config: &Config) -> Result<SqlSink, Error> {
        let evolves = (chosen(config, "schema.evolution")? == "basic").to_string();
        let mut settings = Settings::from(
            ["auto.create", "auto.evolve"].map(|name| (name.to_owned(), evolves.clone())),
        );
        for (theirs, ours) in NAMES {
            settings.extend(given(config, theirs)?.map(|value| (ours.to_owned(), value)));
        }

        let own = Config::new(SqlSink::config(), settings)?;
        let url = JdbcUrl::parse(&own.get::<String>("connection.url")?)?;
        let database = Database::at(&own, &url.native)?;
        let layout = JdbcLayout {
            fields: config.get("field.include.list")?,
            excluded_fields: config.get("field.exclude.list")?,
            value_column: "record_value".to_owned(),
            // A null stays a null, even if its field has a default.
            uses_defaults: false,
            // The sink always quotes names, so it puts them in lower case where PostgreSQL would without quotes.
            folds_names: database.dialect == Dialect::Postgres
                && !config.get::<bool>("quote.identifiers")?,
            zone: Zone::new(config, "use.time.zone")?,
            // Errors name `primary.key.mode` instead of `pk.mode`.
            key_prefix: "primary.key",
        };

        let mut sink = SqlSink::with(&own, database, Some(layout))?;
        // A table's name may begin with this database.
        sink.catalog = url.database;
        let format: String = config.get(FORMAT)?;
        // The warning about topics that share a table depends on the name's format, which `own` does not have.
        sink.merges = Merges::new(config, &format)?;
        sink.debezium = Some(Manner {
            format,
            truncates: config.get("truncate.enabled")?,
        });
        Ok(sink)
    }
}

impl Manner {
    /// Returns the name of a record's table. `None` for a tombstone if the name comes from the `source` block: the
    /// delete event before it has removed the row.
    pub(in crate::sql) fn table(
        &self,
        topic: &str,
        value: &Value,
    ) -> Result<Option<String>, Error> {
        let format = self.format.replace("${topic}", &topic.replace('.', "_"));
        let mut parts = format.split(FROM_SOURCE);
        let mut name = parts.next().unwrap_or_default().to_owned();
        for part in parts {
            if value.is_null() {
                return Ok(None);
            }

            let (field, rest) = part.split_once('}').unwrap_or((part, ""));
            let text = value
                .field("source")
                .and_then(|source| source.field(field))
                .and_then(Value::as_str);
            name.extend([
                text.ok_or_else(|| {
                    Error::data(format!(
                        "the record has no source.{field}, which {FORMAT} refers to"
                    ))
                })?,
                rest,
            ]);
        }
        Ok(Some(name))
    }
}

#[cfg(feature = "sqlite")]
#[cfg(test)]
mod tests {
    use std::time::Duration;

    use klamm_connect_api::{SinkConnector, WriterConnector};

    use super::*;
    use crate::sql::DebeziumSink;

    #[test]
    fn the_database_gets_the_write_timeout() {
        let settings =
            Settings::from([("connection.url".to_owned(), "jdbc:sqlite:unused".to_owned())]);
        let config = Config::new(WriterConnector::<DebeziumSink>::config(), settings).unwrap();
        let sink = Debezium::sink(&config).unwrap();
        assert_eq!(sink.database.patience, Some(Duration::from_secs(60)));
    }
}
