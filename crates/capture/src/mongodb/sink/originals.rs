//! The sink under the class names of Debezium's and MongoDB's own sinks, with their documents and ids.
//!
//! Both store Debezium's logical types as the numbers and texts that they are.

use bson::oid::ObjectId;
use bson::{Bson, Document, doc};
use klamm_connect_api::config::{Config, ConfigDef, Setting};
use klamm_connect_api::data::Value;
use klamm_connect_api::{Error, Problem, SinkRecord, Writer};

use super::Sink;
use super::write::Write;
use crate::change::{Change, Typed, unsupported_truncate};
use crate::engine::{choice, chosen};
use crate::mongodb::server::Server;
use crate::mongodb::to_bson::Timestamps;
use crate::mongodb::{extended_json, translated};

const COLLECTION_FORMAT: &str = "collection.name.format";
const STRATEGY: &str = "document.id.strategy";
const OVERWRITES: &str = "document.id.strategy.overwrite.existing";
const STRATEGIES: &[&str] = &[
    "com.mongodb.kafka.connect.sink.processor.id.strategy.BsonOidStrategy",
    "com.mongodb.kafka.connect.sink.processor.id.strategy.ProvidedInKeyStrategy",
    "com.mongodb.kafka.connect.sink.processor.id.strategy.ProvidedInValueStrategy",
    "com.mongodb.kafka.connect.sink.processor.id.strategy.FullKeyStrategy",
    "com.mongodb.kafka.connect.sink.processor.id.strategy.KafkaMetaDataStrategy",
];

/// Applies the change events of relational databases. The `_id` is the whole key, and the other fields follow it.
pub(in crate::mongodb) struct DebeziumSink {
    sink: Sink,
    collection_format: String,
}

pub(in crate::mongodb) struct VendorSink {
    sink: Sink,
    /// Empty for the topic's name.
    collection: String,
    strategy: Strategy,
    /// The strategy also replaces an `_id` that the value has.
    overwrites: bool,
    deletes: bool,
}

/// The origin of a document's `_id`.
#[derive(Clone, Copy, PartialEq)]
enum Strategy {
    NewObjectId,
    InKey,
    InValue,
    FullKey,
    /// The record's topic, partition and offset.
    Coordinates,
}

impl Writer for DebeziumSink {
    fn config() -> ConfigDef {
        Server::config()
            .define(
                Setting::string("sink.database")
                    .non_empty()
                    .doc("The database to write to."),
            )
            .define(
                Setting::string(COLLECTION_FORMAT)
                    .default("${topic}")
                    .doc("The collection name; ${topic} stands for the topic name with each dot replaced by _."),
            )
    }

    fn new(config: &Config) -> Result<Self, Error> {
        let collection_format: String = config.get(COLLECTION_FORMAT)?;
        if collection_format.replace("${topic}", "").contains("${") {
            return Err(Error::config(format!(
                "{COLLECTION_FORMAT} supports only the placeholder ${{topic}}; use the RegexRouter transform for other \
                 names"
            )));
        }
        let own = [("database", config.get("sink.database")?)];
        Ok(Self {
            sink: Sink::new(&translated(config, &Self::config(), Sink::config(), own)?)?,
            collection_format,
        })
    }

    async fn check(self) -> Result<Vec<Problem>, Error> {
        self.sink.check().await
    }

    async fn connect(&mut self) -> Result<(), Error> {
        self.sink.connect().await
    }

    async fn write(&mut self, records: &[SinkRecord]) -> Result<(), Error> {
        let mut writes = Vec::new();
        // The delete event before a tombstone has removed its document.
        for record in records
            .iter()
            .filter(|record| !record.value.value.is_null())
        {
            let collection = self
                .collection_format
                .replace("${topic}", &record.topic.replace('.', "_"));
            writes.push((collection, apply_event(record)?));
        }
        self.sink.apply(records, &writes).await
    }
}

/// Returns the write for one of Debezium's change events.
fn apply_event(record: &SinkRecord) -> Result<Write, Error> {
    if record.value.value.field("op").is_none() {
        return Err(Error::data(
            "the record is not a change event; use the mongodb-sink connector for other records",
        ));
    }

    let no_key = || {
        Error::data(
            "the change event has no key, so later changes could not be matched to its document; set \
             message.key.columns in the source connector",
        )
    };
    let key = Typed::from(&record.key)
        .fields()
        .filter(|fields| !fields.is_empty())
        .ok_or_else(no_key)?;
    let key = Timestamps::AsGiven.document(key)?;

    match Change::of(record) {
        Change::Truncate => Err(unsupported_truncate()),
        Change::Delete => Write::delete(key.into()),
        Change::Put(row) => {
            let mut fields = row
                .fields()
                .ok_or_else(|| Error::data("the change event's field `after` is not a row"))?;
            // The columns of the key are stored only within `_id`.
            fields.retain(|(name, _)| !key.contains_key(name));
            if fields.iter().any(|(name, _)| *name == "_id") {
                return Err(Error::data(
                    "the row has a column _id outside its key, but the document's _id is reserved for the key",
                ));
            }

            // An unchanged field has a placeholder for a value that was not in the source's log. A partial write keeps
            // the value that the document has.
            let count = fields.len();
            fields.retain(|(_, field)| !field.is_unchanged());
            let is_partial = fields.len() < count;
            Write::put(
                key.into(),
                Timestamps::AsGiven.document(fields)?,
                is_partial,
            )
        }
    }
}

impl Writer for VendorSink {
    fn config() -> ConfigDef {
        let flag = |name, doc| Setting::boolean(name).default("false").doc(doc);
        Server::vendor_config()
            .define(
                Setting::string("database")
                    .non_empty()
                    .doc("The database to write to."),
            )
            .define(
                Setting::string("collection")
                    .default("")
                    .doc("The collection; the topic's name if empty."),
            )
            .define(
                choice(STRATEGY, STRATEGIES)
                    .doc("The strategy that provides the _id for a document without one."),
            )
            .define(flag(
                OVERWRITES,
                "Whether the id strategy also overwrites an existing _id.",
            ))
            .define(flag(
                "delete.on.null.values",
                "Whether a tombstone deletes the document with its key.",
            ))
    }

    fn new(config: &Config) -> Result<Self, Error> {
        let strategy = match chosen(config, STRATEGY)?.rsplit('.').next() {
            Some("providedinkeystrategy") => Strategy::InKey,
            Some("providedinvaluestrategy") => Strategy::InValue,
            Some("fullkeystrategy") => Strategy::FullKey,
            Some("kafkametadatastrategy") => Strategy::Coordinates,
            _ => Strategy::NewObjectId,
        };

        let deletes = config.get("delete.on.null.values")?;
        if deletes && ![Strategy::InKey, Strategy::FullKey].contains(&strategy) {
            return Err(Error::config(
                "delete.on.null.values needs ProvidedInKeyStrategy or FullKeyStrategy",
            ));
        }

        let own = translated(
            config,
            &Self::config(),
            Sink::config(),
            Server::from_vendor(config)?,
        )?;
        Ok(Self {
            sink: Sink::new(&own)?,
            collection: config.get("collection")?,
            strategy,
            overwrites: config.get(OVERWRITES)?,
            deletes,
        })
    }

    async fn check(self) -> Result<Vec<Problem>, Error> {
        self.sink.check().await
    }

    async fn connect(&mut self) -> Result<(), Error> {
        self.sink.connect().await
    }

    async fn write(&mut self, records: &[SinkRecord]) -> Result<(), Error> {
        let collection = |record: &SinkRecord| {
            if self.collection.is_empty() {
                record.topic.to_string()
            } else {
                self.collection.clone()
            }
        };
        let writes: Result<Vec<_>, Error> = records
            .iter()
            .map(|record| Ok((collection(record), self.statement(record)?)))
            .collect();
        self.sink.apply(records, &writes?).await
    }
}

impl VendorSink {
    fn statement(&self, record: &SinkRecord) -> Result<Write, Error> {
        if record.value.value.is_null() {
            return if self.deletes {
                Write::delete(self.id(record, None)?)
            } else {
                Err(Error::data(
                    "the record is a tombstone; set delete.on.null.values=true",
                ))
            };
        }

        let mut fields = document(Typed::from(&record.value), "value")?;
        let id = match fields.remove("_id") {
            Some(id) if !self.overwrites => id,
            own => self.id(record, own)?,
        };
        Write::put(id, fields, false)
    }

    /// `own` is the `_id` of the record's value.
    fn id(&self, record: &SinkRecord, own: Option<Bson>) -> Result<Bson, Error> {
        let key = || document(Typed::from(&record.key), "key");
        let provided = |id: Option<Bson>, part: &str| {
            id.filter(|id| *id != Bson::Null)
                .ok_or_else(|| Error::data(format!("its {part} has no field _id")))
        };
        match self.strategy {
            Strategy::NewObjectId => Ok(ObjectId::new().into()),
            Strategy::InKey => provided(key()?.remove("_id"), "key"),
            Strategy::InValue => provided(own, "value"),
            Strategy::FullKey if record.key.value.is_null() => Ok(doc! {}.into()),
            Strategy::FullKey => key().map(Bson::from),
            Strategy::Coordinates => Ok(format!(
                "{}#{}#{}",
                record.topic, record.original_partition, record.offset
            )
            .into()),
        }
    }
}

/// Reads a struct, a map, or Extended JSON text.
fn document(data: Typed<'_>, part: &str) -> Result<Document, Error> {
    let read = match (data.value, data.fields()) {
        (_, Some(fields)) => return Timestamps::AsGiven.document(fields),
        (Value::String(text), _) => Some(extended_json::read(text)?),
        _ => None,
    };
    match read {
        Some(Bson::Document(fields)) => Ok(fields),
        _ => Err(Error::data(format!(
            "the record's {part} is neither a struct, a map nor a JSON object"
        ))),
    }
}
