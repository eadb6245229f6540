//! Documents and their changes as records in Debezium's envelope.
//!
//! An `op` is Debezium's: `r` for a read of a snapshot, and `c`, `u` or `d` for a create, an update
//! or a delete.

use std::collections::HashMap;
use std::sync::{Arc, LazyLock};

use bson::raw::cstr;
use bson::{RawBsonRef, RawDocument, RawDocumentBuf, Timestamp};
use klamm_columns::copy::Definition;
use klamm_connect_api::data::{Schema, SchemaAndValue, Struct, Value};
use klamm_connect_api::{Error, SourceRecord};

use super::selection::Decisions;
use super::{Form, Source};
use crate::engine::{Job, TopicConflict, Topics};
use crate::limits::MONGODB_NAMES_MAX;
use crate::mongodb::extended_json::{self, malformed};
use crate::mongodb::from_bson;

static SOURCE: LazyLock<Schema> = LazyLock::new(|| {
    [
        "version",
        "connector",
        "name",
        "snapshot",
        "db",
        "collection",
    ]
    .into_iter()
    .fold(
        Schema::structure().named("io.debezium.connector.mongo.Source"),
        |schema, name| schema.field(name, Schema::string()),
    )
    .field("ts_ms", Schema::int64())
    .field("ord", Schema::int64())
});

/// The key and the row of a copy. Documents' fields vary, so a document is one column.
static COPY_KEY: LazyLock<Schema> =
    LazyLock::new(|| Schema::structure().field("id", Schema::string()));
static COPY_ROW: LazyLock<Schema> = LazyLock::new(|| {
    COPY_KEY
        .clone()
        .field("document", from_bson::json_schema().optional())
        .optional()
});

pub(super) struct Change<'d> {
    pub(super) op: &'static str,
    /// The database and the collection.
    pub(super) namespace: (&'d str, &'d str),
    pub(super) time: Timestamp,
    /// A document that has the `_id`.
    pub(super) key: &'d RawDocument,
    pub(super) before: Option<&'d RawDocument>,
    pub(super) after: Option<&'d RawDocument>,
    /// The stream's event; `None` for a document that a snapshot has read.
    pub(super) event: Option<&'d RawDocument>,
    /// It belongs to a snapshot on request.
    pub(super) is_in_chunk: bool,
}

impl<'d> Change<'d> {
    pub(super) fn read(
        namespace: (&'d str, &'d str),
        time: Timestamp,
        document: &'d RawDocument,
        is_in_chunk: bool,
    ) -> Self {
        Self {
            op: "r",
            namespace,
            time,
            key: document,
            before: None,
            after: Some(document),
            event: None,
            is_in_chunk,
        }
    }

    pub(super) fn id(&self) -> Result<RawBsonRef<'d>, Error> {
        self.key
            .get("_id")
            .map_err(malformed)?
            .ok_or_else(|| Error::data("it has no _id"))
    }
}

pub(super) struct Events<'s> {
    source: &'s Source,
    topics: Topics,
    /// By `DATABASE.COLLECTION`; `None` for one that is left out.
    collections: HashMap<String, Option<Collection>>,
}

/// The names of a collection, and the schemas of its last event.
pub(super) struct Collection {
    pub(super) name: String,
    pub(super) topic: Arc<str>,
    pub(super) decisions: Decisions,
    /// This task has had an event of it.
    has_events: bool,
    empty_key: Schema,
    empty_value: Schema,
    pub(super) key: Option<Schema>,
    value: Option<Schema>,
    pub(super) envelope: Option<Schema>,
}

impl<'s> Events<'s> {
    pub(super) fn new(source: &'s Source) -> Self {
        Self {
            source,
            topics: Topics::default(),
            collections: HashMap::new(),
        }
    }

    /// Whether the collection is captured. Halts if another collection has the same topic, where
    /// their keys would replace each other.
    pub(super) fn includes(&mut self, namespace: (&str, &str)) -> Result<bool, Error> {
        Ok(self.collection(namespace)?.is_some())
    }

    /// Adds the records of a change. It adds none if the collection is left out, or if it fails.
    pub(super) fn add(
        &mut self,
        change: &Change<'_>,
        records: &mut Vec<SourceRecord>,
    ) -> Result<(), Error> {
        let source = self.source;
        let Some(collection) = self.collection(change.namespace)? else {
            return Ok(());
        };
        // At a collection's first event, `coverage` compares its schemas and its key with those that earlier tasks
        // have sent. A difference may open a gap.
        if !std::mem::replace(&mut collection.has_events, true) {
            if source.coverage.is_copy() {
                source
                    .coverage
                    .note_definition(&collection.name, copy_definition());
            }
            source.coverage.note_key(&collection.name, "_id");
        }
        // A copy counts the documents of its snapshots, for its status and its hourly limit.
        if change.op == "r" && source.coverage.is_copy() {
            source.coverage.note_read(&collection.name, 1);
        }

        let made = match &source.form {
            Form::Struct | Form::Json => collection.event(source, change).map(Some),
            Form::Debezium => super::debezium::record(source, collection, change).map(Some),
            Form::Vendor(form) => form.record(&collection.topic, change),
        };
        match made {
            // The form of MongoDB's own connector may skip a change that has no document.
            Ok(None) => Ok(()),
            Ok(Some(event)) => {
                let has_tombstone = change.op == "d" && source.sends_tombstones;
                let tombstone = || {
                    SourceRecord::new(Arc::clone(&event.topic), SchemaAndValue::null())
                        .key(event.key.clone())
                };
                let tombstone = has_tombstone.then(tombstone);
                records.extend([event].into_iter().chain(tombstone));
                Ok(())
            }
            Err(error) if error.is_data() => self.refuse(change, &error),
            Err(error) => Err(error),
        }
    }

    /// Returns the record with which a job of a copy ends. `None` for other connectors.
    pub(super) fn definition_record(&mut self, job: &Job) -> Result<Option<SourceRecord>, Error> {
        let coverage = &self.source.coverage;
        let namespace = (job.table.0.as_str(), job.table.1.as_str());
        let Some(collection) = self.collection(namespace)? else {
            return Ok(None);
        };
        if !coverage.is_copy() {
            return Ok(None);
        }
        coverage.note_definition(&collection.name, copy_definition());
        let is_complete = coverage.note_description(job, /* is_numbered */ false);
        Ok(Some(
            copy_definition().record(&collection.topic, is_complete),
        ))
    }

    /// Halts at a document that cannot be expressed, or skips it with a gap. The document stays in
    /// the oplog even after it is corrected, so only a setting gets the task past it.
    fn refuse(&self, change: &Change<'_>, error: &Error) -> Result<(), Error> {
        let id = change
            .key
            .get("_id")
            .ok()
            .flatten()
            .and_then(|id| extended_json::write(id).ok())
            .unwrap_or_default();
        let name = format!("{}.{}", change.namespace.0, change.namespace.1);
        let problem = format!(
            "the document {id:.200} of {name} cannot be converted to a record, because {error}"
        );

        // In a copy only this collection waits, until a snapshot finds the document corrected.
        let coverage = &self.source.coverage;
        if self.source.tolerates_documents || coverage.is_copy() {
            let collection = (change.namespace.0.to_owned(), change.namespace.1.to_owned());
            coverage.note_failure(&collection, Some(&problem));
            let place = format!("{} {id}", change.time);
            self.source
                .coverage
                .open_gap(&name, &place, &format!("{problem}; it was skipped"));
            return Ok(());
        }
        Err(Error::halt(format!(
            "{problem}; leave the field out with field.exclude.list, or set errors.tolerance=all to skip it"
        )))
    }

    fn collection(
        &mut self,
        (database, collection): (&str, &str),
    ) -> Result<Option<&mut Collection>, Error> {
        let name = format!("{database}.{collection}");
        if !self.collections.contains_key(&name) {
            if self.collections.len() >= MONGODB_NAMES_MAX {
                // The claims stay, or a later collection could take a forgotten one's topic. There
                // is only one for each topic of the connector.
                self.collections = HashMap::new();
            }

            let is_included = self.source.collections.includes(database, collection)?;
            let new = is_included
                .then(|| Collection::new(self.source.topic(database, collection), &name));
            if let Some(new) = &new
                && let Err(TopicConflict { owner }) = self.topics.claim(&new.topic, &name)
            {
                return Err(Error::halt(format!(
                    "{name} and {owner} would share the topic {}; leave one out with collection.exclude.list, and give it \
                     a connector with another topic.prefix",
                    new.topic
                )));
            }
            self.collections.insert(name.clone(), new);
        }
        Ok(self.collections.get_mut(&name).and_then(Option::as_mut))
    }
}

impl Collection {
    fn new(topic: String, name: &str) -> Self {
        Self {
            name: name.to_owned(),
            decisions: Decisions::new(),
            has_events: false,
            empty_key: Schema::structure().named(format!("{topic}.Key")),
            empty_value: Schema::structure()
                .named(format!("{topic}.Value"))
                .optional(),
            topic: topic.into(),
            key: None,
            value: None,
            envelope: None,
        }
    }

    /// Returns the record of a change in the form `Struct` or `Json`.
    fn event(&mut self, source: &Source, change: &Change<'_>) -> Result<SourceRecord, Error> {
        let id = change.id()?;
        let mut only_id = RawDocumentBuf::new();
        only_id.append(cstr!("_id"), id);
        let key = if matches!(source.form, Form::Json) {
            let schema = self
                .key
                .get_or_insert_with(|| self.empty_key.clone().field("id", Schema::string()));
            Struct::from_values(schema, vec![extended_json::write(id)?.into()])
        } else {
            // The last key's schema is reused if it fits. Otherwise a new one is built on `empty_key`.
            from_bson::document(&only_id, &self.empty_key, self.key.as_ref())?
        };
        self.key = Some(key.schema().clone());

        // Without a pre-image, the `before` of a delete has only the `_id`.
        let before = change.before.or((change.op == "d").then_some(&only_id));
        let mut images = [
            self.image(source, before)?,
            self.image(source, change.after)?,
        ];
        // A copy always has the form `Json`. Its row is the key's `id` and the document's text.
        if source.coverage.is_copy() {
            for image in images.iter_mut().filter(|image| !image.is_null()) {
                let values = vec![key.values()[0].clone(), std::mem::take(image)];
                *image = Struct::from_values(&COPY_ROW, values).into();
            }
        }
        let envelope = self.envelope(
            images
                .each_ref()
                .map(|image| image.as_struct().map(Struct::schema)),
        );

        // These are the fields of `SOURCE`, in their order.
        let (database, collection) = change.namespace;
        let snapshot = if change.op == "r" { "true" } else { "false" };
        let texts = [
            env!("CARGO_PKG_VERSION"),
            "mongodb",
            &source.prefix,
            snapshot,
            database,
            collection,
        ];
        let numbers = [
            i64::from(change.time.time) * 1000,
            change.time.increment.into(),
        ];
        let origin = Struct::from_values(
            &SOURCE,
            texts
                .map(Value::from)
                .into_iter()
                .chain(numbers.map(Value::from))
                .collect(),
        );

        let rest = [
            origin.into(),
            change.op.into(),
            jiff::Timestamp::now().as_millisecond().into(),
        ];
        let value = Struct::from_values(&envelope, images.into_iter().chain(rest).collect());
        Ok(SourceRecord::new(Arc::clone(&self.topic), value).key(key))
    }

    fn image(&mut self, source: &Source, document: Option<&RawDocument>) -> Result<Value, Error> {
        let Some(document) = document else {
            return Ok(Value::Null);
        };

        let chosen = source
            .fields
            .apply(&self.name, document, &mut self.decisions)?;
        let document = chosen.as_deref().unwrap_or(document);
        if matches!(source.form, Form::Json) {
            return Ok(extended_json::write(document.into())?.into());
        }
        let value = from_bson::document(document, &self.empty_value, self.value.as_ref())?;
        self.value = Some(value.schema().clone());
        Ok(value.into())
    }

    /// Returns the schema of an event whose images have these schemas. JSON text and an absent image have none.
    fn envelope(&mut self, [before, after]: [Option<&Schema>; 2]) -> Schema {
        let images = [before.or(after), after.or(before)]
            .map(|image| image.cloned().unwrap_or_else(from_bson::json_schema));
        self.envelope.take_if(|last| {
            last.fields()
                .iter()
                .zip(&images)
                .any(|(field, image)| field.schema != *image)
        });

        let [before, after] = images;
        let new = || {
            Schema::structure()
                .named(format!("{}.Envelope", self.topic))
                .field("before", before)
                .field("after", after)
                .field("source", SOURCE.clone())
                .field("op", Schema::string())
                .field("ts_ms", Schema::int64().optional())
        };
        self.envelope.get_or_insert_with(new).clone()
    }
}

fn copy_definition() -> Definition<'static> {
    Definition {
        key: &COPY_KEY,
        row: &COPY_ROW,
    }
}

#[cfg(test)]
mod tests {
    use klamm_connect_api::Reader;
    use klamm_connect_api::config::Config;

    use super::*;

    #[test]
    fn two_included_collections_never_share_a_topic() {
        let settings = [
            ("mongodb.connection.string", "mongodb://127.0.0.1"),
            ("topic.prefix", "live"),
            ("collection.exclude.list", "shop.商品"),
        ];
        let settings = settings.map(|(name, value)| (name.to_owned(), value.to_owned()));
        let source = Source::new(&Config::new(Source::config(), settings.into()).unwrap()).unwrap();
        let mut events = Events::new(&source);
        assert!(events.includes(("shop", "订单")).unwrap());
        assert!(!events.includes(("shop", "商品")).unwrap());
        assert!(events.includes(("shop", "客户")).unwrap_err().is_halt());
    }

    #[test]
    fn a_topic_stays_claimed_when_its_collection_is_forgotten() {
        let settings = [
            ("mongodb.connection.string", "mongodb://127.0.0.1"),
            ("topic.prefix", "live"),
        ];
        let settings = settings.map(|(name, value)| (name.to_owned(), value.to_owned()));
        let source = Source::new(&Config::new(Source::config(), settings.into()).unwrap()).unwrap();
        let mut events = Events::new(&source);
        assert!(events.includes(("shop", "订单")).unwrap());

        for number in 0..MONGODB_NAMES_MAX {
            let temporary = format!("tmp.agg_out.{number}");
            assert!(!events.includes(("shop", &temporary)).unwrap());
        }

        assert!(events.includes(("shop", "客户")).unwrap_err().is_halt());
        assert!(events.includes(("shop", "订单")).unwrap());
    }
}
