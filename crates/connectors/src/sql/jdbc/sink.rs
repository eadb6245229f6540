//! The SQL sink with the defaults and names of Confluent's JDBC sink.

use klamm_connect_api::config::{Config, ConfigDef, Setting};
use klamm_connect_api::{Error, Writer};

use super::front::Original;
use super::url::JdbcUrl;
use crate::sql::SqlSink;
use crate::sql::database::Database;
use crate::sql::row::JdbcLayout;
use crate::zone::Zone;

pub(crate) struct Confluent;

impl Original for Confluent {
    fn config() -> ConfigDef {
        SqlSink::config()
            .and(super::config())
            .define(
                Setting::list("fields.whitelist")
                    .default("")
                    .doc("The only fields that are written besides the key."),
            )
            .define(
                Setting::boolean("replace.null.with.default")
                    .default("true")
                    .doc("Whether a null is replaced with its field's default value."),
            )
            .define(
                Setting::string("string.output.value.column.name")
                    .default("record_value")
                    .doc("The column that receives a record value that is not a struct."),
            )
            .define(
                Setting::int("batch.size")
                    .default("3000")
                    .at_least(1)
                    .doc("Maximum number of records per write."),
            )
            .define(
                Setting::int("max.retries")
                    .default("10")
                    .at_least(0)
                    .doc("Retries before the task fails."),
            )
            .define(
                Setting::long("retry.backoff.ms")
                    .default("3000")
                    .at_least(0)
                    .doc("Initial retry backoff; it doubles with each retry."),
            )
    }

    fn sink(config: &Config) -> Result<SqlSink, Error> {
        let url = JdbcUrl::parse(&config.get::<String>("connection.url")?)?;
        let database = Database::at(config, &url.native)?;
        let layout = JdbcLayout {
            fields: config.get("fields.whitelist")?,
            excluded_fields: Vec::new(),
            value_column: config.get("string.output.value.column.name")?,
            uses_defaults: config.get("replace.null.with.default")?,
            folds_names: super::folds_names(config, database.dialect)?,
            zone: Zone::new(config, "db.timezone")?,
            key_prefix: "pk",
        };
        let mut sink = SqlSink::with(config, database, Some(layout))?;
        sink.catalog = url.database;
        Ok(sink)
    }
}
