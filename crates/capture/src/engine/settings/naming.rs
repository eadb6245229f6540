//! The names of topics, schemas and fields.

use klamm_connect_api::Error;
use klamm_connect_api::config::{Config, ConfigDef, Setting};

use crate::adjustment::Adjustment;
use crate::names::{lettered_topic_name, topic_name};

pub(in crate::engine) const TOPIC_BYTES_MAX: usize = 249;

pub(in crate::engine) struct Naming {
    prefix: String,
    delimiter: String,
    is_copy: bool,
    pub(in crate::engine) heartbeat_topic: String,
    pub(in crate::engine) transaction_topic: String,
    schemas: Adjustment,
    fields: Adjustment,
}

impl Naming {
    pub(in crate::engine) fn config() -> ConfigDef {
        let text = |name, default, doc| Setting::string(name).default(default).doc(doc);
        ConfigDef::new()
            .define(text(
                "topic.delimiter",
                ".",
                "Separates the parts of a topic name.",
            ))
            .define(text(
                "topic.transaction",
                "transaction",
                "The suffix of the transaction topic's name.",
            ))
            .define(text(
                "topic.heartbeat.prefix",
                "__debezium-heartbeat",
                "The prefix of the heartbeat topic's name.",
            ))
            .define(text(
                "topic.heartbeat.name",
                "",
                "The full name of the heartbeat topic.",
            ))
            .define(
                Adjustment::setting("schema.name.adjustment.mode")
                    .doc("How schema names are adjusted to be valid in Avro."),
            )
            .define(
                Adjustment::setting("field.name.adjustment.mode")
                    .doc("How field names are adjusted to be valid in Avro."),
            )
    }

    pub(in crate::engine) fn new(config: &Config) -> Result<Self, Error> {
        let text = |name| config.get::<String>(name);
        let prefix = text("topic.prefix")?;
        let delimiter = text("topic.delimiter")?;
        let heartbeat_topic = match text("topic.heartbeat.name")? {
            name if name.is_empty() => {
                format!("{}{delimiter}{prefix}", text("topic.heartbeat.prefix")?)
            }
            name => name,
        };

        Ok(Self {
            heartbeat_topic: topic_name(&heartbeat_topic),
            transaction_topic: topic_name(&format!(
                "{prefix}{delimiter}{}",
                text("topic.transaction")?
            )),
            schemas: Adjustment::new(config, "schema.name.adjustment.mode")?,
            fields: Adjustment::new(config, "field.name.adjustment.mode")?,
            prefix,
            delimiter,
            is_copy: !text(klamm_columns::copy::NAME)?.is_empty(),
        })
    }

    pub(in crate::engine) fn topic(&self, namespace: &str, table: &str) -> String {
        let name = [&self.prefix, namespace, table].join(&self.delimiter);
        let mut topic = if self.is_copy {
            lettered_topic_name(&name)
        } else {
            topic_name(&name)
        };
        topic.truncate(TOPIC_BYTES_MAX);
        topic
    }

    pub(in crate::engine) fn schema(&self, name: &str) -> String {
        self.schemas.schema_name(name)
    }

    pub(in crate::engine) fn field(&self, name: &str) -> String {
        self.fields.field_name(name)
    }
}
