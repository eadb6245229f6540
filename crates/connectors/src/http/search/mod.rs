//! The sink for OpenSearch and Elasticsearch. This file turns records into actions, and `bulk.rs` carries them out.
//!
//! A placeholder is Debezium's stand-in for a large value that an update has left unchanged. The sink keeps the
//! stored value of such a field.

mod bulk;
mod conflicts;
mod confluent;
mod mapping;
mod nodes;

use klamm_columns::merges::Merges;
use klamm_connect_api::config::{Config, ConfigDef, Setting};
use klamm_connect_api::data::{Value, json};
use klamm_connect_api::{Error, Problem, SinkRecord, SinkTaskContext, Writer};

use self::bulk::{Action, Bulk, Operation};
pub(crate) use self::confluent::ElasticsearchSink;
use self::mapping::Dates;
use super::endpoint::Endpoint;
use crate::change::{Change, Typed, key_text, unsupported_truncate};
use crate::names::expand;

pub(crate) struct SearchSink {
    bulk: Bulk,
    index: String,
    merges: Merges,
    ignores_keys: bool,
    ignores_schemas: bool,
}

impl Writer for SearchSink {
    fn config() -> ConfigDef {
        Endpoint::config("URL of OpenSearch or Elasticsearch.")
            .define(
                Setting::string("index")
                    .default("${topic}")
                    .non_empty()
                    .doc("Name of the index; it is converted to lower case."),
            )
            .define(
                Setting::boolean("key.ignore")
                    .default("false")
                    .doc("Whether document ids are topic+partition+offset even if the record has a key."),
            )
            .define(
                Setting::boolean("schema.ignore")
                    .default("false")
                    .doc("Whether the server infers the mapping of a new index, instead of the connector deriving it \
                        from record schemas."),
            )
            .define(Merges::setting())
    }

    fn new(config: &Config) -> Result<Self, Error> {
        let index: String = config.get("index")?;
        Ok(Self {
            bulk: Bulk::new(vec![Endpoint::new(config)?], Dates::Text),
            merges: Merges::new(config, &index)?,
            index,
            ignores_keys: config.get("key.ignore")?,
            ignores_schemas: config.get("schema.ignore")?,
        })
    }

    async fn check(mut self) -> Result<Vec<Problem>, Error> {
        self.bulk.check().await
    }

    fn attach(&mut self, context: &SinkTaskContext) {
        self.bulk.context = context.clone();
    }

    async fn write(&mut self, records: &[SinkRecord]) -> Result<(), Error> {
        // Without keys, each id names its topic.
        if !self.ignores_keys {
            let index_of = |topic: &str| expand(&self.index, topic).to_lowercase();
            self.merges.note_all(&self.bulk.context, records, index_of);
        }

        let actions = records
            .iter()
            .filter_map(|record| self.action(record).transpose());
        let actions = actions.collect::<Result<Vec<_>, _>>()?;
        self.bulk.write(&actions).await
    }
}

impl SearchSink {
    /// Returns the action for a record; `None` for a delete that names no document.
    fn action(&self, record: &SinkRecord) -> Result<Option<Action>, Error> {
        let index = expand(&self.index, &record.topic).to_lowercase();
        let key = if self.ignores_keys {
            None
        } else {
            key_text(record)
        };
        let (id, operation, schema) = match (Change::of(record), key) {
            (Change::Put(row), key) => {
                let place = || {
                    format!(
                        "{}+{}+{}",
                        record.original_topic, record.original_partition, record.offset
                    )
                };
                // A value without fields becomes the only field, `value`.
                let mut fields = row.fields_or("value");
                // The server refuses a field `_id`, in which MongoDB's documents have their key. It is left out
                // only if it equals the document's id, so that no data is lost.
                fields.retain(|(name, field)| *name != "_id" || key != Some(field.text()));
                let (document, kept) = document(fields, Typed::readable);
                (
                    key.unwrap_or_else(place),
                    Operation::Replace { document, kept },
                    row.schema,
                )
            }
            (Change::Delete, Some(key)) => (key, Operation::Delete, None),
            (Change::Delete, None) => {
                let message =
                    "tombstones and deletes are skipped, because no key identifies their documents";
                self.bulk.context.warnings().set("deletes", message);
                return Ok(None);
            }
            (Change::Truncate, _) => return Err(unsupported_truncate()),
        };

        let schema = if self.ignores_schemas {
            None
        } else {
            schema.cloned()
        };
        Ok(Some(Action {
            index,
            id,
            operation,
            // `Bulk` takes the time of the write as the version.
            version: None,
            schema,
        }))
    }
}

/// Returns a row as JSON without its placeholders, and the names of their fields.
fn document<'r>(
    fields: Vec<(&str, Typed<'r>)>,
    print: impl Fn(Typed<'r>) -> Value,
) -> (String, Vec<String>) {
    let (kept, fields): (Vec<_>, Vec<_>) = fields
        .into_iter()
        .partition(|(_, field)| field.is_unchanged());
    let fields = fields
        .into_iter()
        .map(|(name, field)| (name.into(), print(field)));
    (
        json::to_string(&Value::Map(fields.collect())),
        kept.into_iter().map(|(name, _)| name.to_owned()).collect(),
    )
}
