//! The source under the class name of MongoDB's own connector. A record is the change stream's event as JSON text.

use std::collections::HashSet;
use std::sync::Arc;

use bson::raw::cstr;
use bson::{RawDocument, RawDocumentBuf, rawdoc};
use klamm_connect_api::config::{Config, ConfigDef, Setting};
use klamm_connect_api::data::{Map, SchemaAndValue, Value};
use klamm_connect_api::unstable::given;
use klamm_connect_api::{Error, Outbox, Problem, Reader, SourceRecord, SourceTaskContext};

use super::events::Change;
use super::position::{InheritedPosition, Position, malformed};
use super::selection::literal;
use super::{LOOK_UP, POST_IMAGE, Source};
use crate::engine::{Coverage, choice, chosen};
use crate::mongodb::extended_json;
use crate::mongodb::java_json::{JavaJson, Mode};
use crate::mongodb::server::Server;
use crate::mongodb::translated;

const FORMATTER: &str = "output.json.formatter";
const FORMATTERS: &[&str] = &[
    "com.mongodb.kafka.connect.source.json.formatter.DefaultJson",
    "com.mongodb.kafka.connect.source.json.formatter.ExtendedJson",
    "com.mongodb.kafka.connect.source.json.formatter.SimplifiedJson",
];
const FULL_DOCUMENT: &str = "change.stream.full.document";
const PRE_IMAGE: &str = "change.stream.full.document.before.change";
const ONLY_DOCUMENTS: &str = "publish.full.document.only";
const TOMBSTONES: &str = "publish.full.document.only.tombstone.on.delete";
const DOCUMENT_KEYS: &str = "change.stream.document.key.as.key";
const IS_COPYING: &str = "copy";

pub(in crate::mongodb) struct VendorSource(Source);

pub(super) struct Form {
    prefix: String,
    suffix: String,
    separator: String,
    json: JavaJson,
    /// A record has the document in place of the event.
    has_only_documents: bool,
    sends_tombstones: bool,
    /// The key is the document's, and not the event's token.
    has_document_keys: bool,
}

impl Reader for VendorSource {
    fn config() -> ConfigDef {
        let text = |name, default, doc| Setting::string(name).default(default).doc(doc);
        let flag = |name, default, doc| Setting::boolean(name).default(default).doc(doc);
        Server::vendor_config()
            .and(Coverage::config())
            .define(text("database", "", "The database to watch; all if empty."))
            .define(text(
                "collection",
                "",
                "The collection to watch; all if empty.",
            ))
            .define(text("topic.prefix", "", "The prefix of topic names."))
            .define(text("topic.suffix", "", "The suffix of topic names."))
            .define(text("topic.separator", ".", "Separates the parts."))
            .define(choice(FORMATTER, FORMATTERS).doc("The JSON output format."))
            .define(
                choice(
                    FULL_DOCUMENT,
                    &["", "default", "updateLookup", "whenAvailable", "required"],
                )
                .doc("Which full document an update event includes."),
            )
            .define(
                choice(PRE_IMAGE, &["", "default", "off", "whenAvailable"])
                    .doc("Whether change events include the document as it was before the change."),
            )
            .define(flag(
                ONLY_DOCUMENTS,
                "false",
                "Whether records contain only the document instead of the whole change event.",
            ))
            .define(flag(
                TOMBSTONES,
                "false",
                "Whether a delete becomes a tombstone when publish.full.document.only is true.",
            ))
            .define(flag(
                DOCUMENT_KEYS,
                "true",
                "Whether the record key is the document key instead of the event's resume token.",
            ))
            .define(
                choice("startup.mode", &["", "latest", "copy_existing"])
                    .doc("copy_existing copies the documents first."),
            )
            .define(flag(
                "copy.existing",
                "false",
                "Whether the existing documents are copied first; applies only if startup.mode is not set.",
            ))
            .define(text(
                "offset.partition.name",
                "",
                "The source partition name under which offsets are stored; by default it is derived from the hosts.",
            ))
    }

    /// Translates the settings of MongoDB's connector into those of Klamm's own source, and builds that.
    fn new(config: &Config) -> Result<Self, Error> {
        // `given` is `None` for an empty value, and `chosen` returns its value in lower case.
        let database = given(config, "database")?;
        let collection = given(config, "collection")?;
        let mode = chosen(config, "startup.mode")?;
        let full_document = chosen(config, FULL_DOCUMENT)?;
        let copies = mode == "copy_existing" || (mode.is_empty() && config.get("copy.existing")?);

        // The prefix is a placeholder for a required setting. `Form` names the topics and makes the tombstones.
        let mut own = Server::from_vendor(config)?;
        own.extend([
            ("topic.prefix", "mongodb".to_owned()),
            (
                "snapshot.mode",
                if copies { "initial" } else { "no_data" }.to_owned(),
            ),
            ("collection.drop.behavior", "warn".to_owned()),
            ("tombstones.on.delete", "false".to_owned()),
        ]);

        let mut watched = database.clone().unwrap_or_default();
        if let Some(database) = database {
            own.extend([
                ("capture.scope", "database".to_owned()),
                ("capture.target", database),
            ]);
        }
        if let Some(collection) = collection {
            if watched.is_empty() {
                return Err(Error::config("collection needs database"));
            }
            watched = format!("{watched}.{collection}");
            // The list has patterns that ignore case. This one matches only the exact name.
            own.push((
                "collection.include.list",
                format!("(?-i:{})", literal(&watched)),
            ));
        }

        let mut source = Source::new(&translated(config, &Self::config(), Source::config(), own)?)?;
        // Under this class name, `prefix` names the source partition of the offsets.
        source.prefix = given(config, "offset.partition.name")?
            .unwrap_or(format!("{}/{watched}", source.server.origin));

        let form = Form::new(config)?;
        source.full_document = match full_document.as_str() {
            // Without the lookup, an update would have no document to publish.
            _ if form.has_only_documents => Some(LOOK_UP),
            "updatelookup" => Some(LOOK_UP),
            "whenavailable" | "required" => Some(POST_IMAGE),
            _ => None,
        };
        // The server is asked for `whenAvailable` in both modes, and the task itself enforces `required`.
        source.has_post_images = full_document == "required" && !form.has_only_documents;
        source.has_pre_images = chosen(config, PRE_IMAGE)? == "whenavailable";
        source.form = super::Form::Vendor(form);
        Ok(Self(source))
    }

    async fn check(self) -> Result<Vec<Problem>, Error> {
        self.0.check().await
    }

    async fn run(self, context: SourceTaskContext, outbox: Outbox) -> Result<(), Error> {
        self.0.run(context, outbox).await
    }
}

impl Form {
    fn new(config: &Config) -> Result<Self, Error> {
        let has_only_documents = config.get(ONLY_DOCUMENTS)?;
        Ok(Self {
            prefix: config.get("topic.prefix")?,
            suffix: config.get("topic.suffix")?,
            separator: config.get("topic.separator")?,
            json: JavaJson::spaced(match chosen(config, FORMATTER)?.rsplit('.').next() {
                Some("extendedjson") => Mode::Extended,
                Some("simplifiedjson") => Mode::Simplified,
                _ => Mode::Strict,
            }),
            has_only_documents,
            sends_tombstones: has_only_documents && config.get(TOMBSTONES)?,
            has_document_keys: config.get(DOCUMENT_KEYS)?,
        })
    }

    pub(super) fn topic(&self, database: &str, collection: &str) -> String {
        let parts = [&self.prefix, database, collection, &self.suffix];
        Vec::from_iter(parts.into_iter().filter(|part| !part.is_empty())).join(&self.separator)
    }

    /// `None` if the settings want only documents, and the change has none.
    pub(super) fn record(
        &self,
        topic: &Arc<str>,
        change: &Change<'_>,
    ) -> Result<Option<SourceRecord>, Error> {
        let event = match change.event {
            Some(event) => without_fragments(event)?,
            None => copied(change)?,
        };

        let text =
            |document: &RawDocument| self.json.text(document.into()).map(SchemaAndValue::from);
        let value = match change.after {
            _ if !self.has_only_documents => text(&event)?,
            Some(document) => text(document)?,
            // An update whose document is gone has no record.
            None if self.sends_tombstones && change.op != "u" => SchemaAndValue::null(),
            None => return Ok(None),
        };

        // An event without a document, such as a drop, always has its resume token as the key.
        let key = match event.get_document("documentKey") {
            Ok(key) if self.has_document_keys => text(key)?,
            _ => {
                let token = event
                    .get_document("_id")
                    .map_err(extended_json::malformed)?;
                text(&rawdoc! { "_id": token.to_owned() })?
            }
        };
        Ok(Some(SourceRecord::new(Arc::clone(topic), value).key(key)))
    }
}

/// Returns the insert that stands for a document of the copy.
fn copied(change: &Change<'_>) -> Result<RawDocumentBuf, Error> {
    let key = RawDocumentBuf::from_iter([(cstr!("_id"), change.id()?)]);
    let mut token = key.clone();
    token.append(cstr!("copyingData"), true);
    Ok(rawdoc! {
        "_id": token,
        "operationType": "insert",
        "documentKey": key,
        "fullDocument": change.key.to_owned(),
        "ns": { "db": change.namespace.0, "coll": change.namespace.1 },
    })
}

/// An event that was put together has a token and a mark from each of its fragments.
fn without_fragments(event: &RawDocument) -> Result<RawDocumentBuf, Error> {
    let mut whole = RawDocumentBuf::new();
    let mut names = HashSet::from(["splitEvent"]);
    for field in event {
        let (name, value) = field.map_err(extended_json::malformed)?;
        if names.insert(name.as_str()) {
            whole.append(name, value);
        }
    }
    Ok(whole)
}

/// Returns an offset that MongoDB's connector can read too.
pub(super) fn offset(position: &Position) -> Map {
    let mut offset = position.to_offset();
    match &position.resume_token {
        Some(token) => drop(offset.insert("_id", token.as_str())),
        None => drop(offset.insert(IS_COPYING, "true")),
    }
    offset
}

/// Reads an offset of MongoDB's connector. `None` if its copy was not complete.
pub(super) fn inherited(offset: &Map) -> Result<Option<InheritedPosition>, Error> {
    if offset.get(IS_COPYING).is_some() {
        return Ok(None);
    }
    let token = offset
        .get("_id")
        .and_then(Value::as_str)
        .ok_or_else(malformed)?;
    Ok(Some(InheritedPosition::Token(token.to_owned())))
}
