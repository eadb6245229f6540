//! The source under Debezium's class name: its settings, its events and its offsets.

use std::sync::{Arc, LazyLock};

use base64::prelude::{BASE64_STANDARD, Engine};
use bson::{RawBsonRef, RawDocument, RawDocumentBuf, Timestamp};
use klamm_connect_api::config::{Config, ConfigDef, Setting};
use klamm_connect_api::data::{Map, Schema, Struct, Type, Value};
use klamm_connect_api::unstable::given;
use klamm_connect_api::{Error, Outbox, Problem, Reader, SourceRecord, SourceTaskContext};

use super::events::{Change, Collection};
use super::position::{InheritedPosition, Position, malformed};
use super::selection::literal;
use super::{Form, Source};
use crate::engine::{
    Phase, TRANSACTION_BLOCK, choice, chosen, context_headers, logical, source_schema,
    source_values_of,
};
use crate::mongodb::connection::{documents, integer, strings};
use crate::mongodb::extended_json;
use crate::mongodb::java_json::{JavaJson, Mode};
use crate::mongodb::translated;
use crate::mongodb::url::SETTING;

const DOCUMENTS: JavaJson = JavaJson::compact(Mode::Strict);
const KEYS: JavaJson = JavaJson::compact(Mode::Relaxed);
const UPDATED_FIELDS: JavaJson = JavaJson::spaced(Mode::Relaxed);
const EXCLUDED: &str = "field.exclude.list";
/// Ends a collection's name in the path of a field. No collection has it in its name.
const ROOT_END: &str = "$";
const HOSTS: &str = "mongodb.hosts";
const TOKEN: &str = "resume_token";
const IS_COPYING: &str = "initsync";
const MODES: &[&str] = &[
    "change_streams_update_full",
    "change_streams_update_full_with_pre_image",
    "change_streams",
    "change_streams_with_pre_image",
];

static SOURCE: LazyLock<Schema> = LazyLock::new(|| {
    source_schema("mongo")
        .field("collection", Schema::string())
        .field("ord", Schema::int32())
        .field("lsid", Schema::string().optional())
        .field("txnNumber", Schema::int64().optional())
        .field("wallTime", Schema::int64().optional())
});
static TRUNCATED_ARRAY: LazyLock<Schema> = LazyLock::new(|| {
    logical(
        Type::Struct,
        "connector.mongodb.changestream.truncatedarray",
    )
    .field("field", Schema::string())
    .field("size", Schema::int32())
});
static DESCRIPTION: LazyLock<Schema> = LazyLock::new(|| {
    (logical(
        Type::Struct,
        "connector.mongodb.changestream.updatedescription",
    )
    .optional())
    .field("removedFields", Schema::array(Schema::string()).optional())
    .field("updatedFields", json_schema())
    .field(
        "truncatedArrays",
        Schema::array(TRUNCATED_ARRAY.clone()).optional(),
    )
});

pub(in crate::mongodb) struct DebeziumSource {
    source: Source,
    has_headers: bool,
}

impl Reader for DebeziumSource {
    fn config() -> ConfigDef {
        // These are the settings of Klamm's own source, without two that Debezium lacks. A setting that is defined
        // again gets Debezium's values and default.
        let own = Source::config();
        let is_shared = |setting: &&Setting| {
            !["document.format", "field.include.list"].contains(&setting.name())
        };
        (own.settings()
            .iter()
            .filter(is_shared)
            .cloned()
            .fold(ConfigDef::new(), ConfigDef::define))
        .define(
            choice("capture.mode", MODES)
                .doc("Which full documents update and delete events include."),
        )
        .define(
            Setting::list(EXCLUDED)
                .default("")
                .doc("Fields to exclude, as DATABASE.COLLECTION.FIELD.FIELD; the database and collection may contain \
                    *."),
        )
        .define(
            choice("collection.drop.behavior", &["warn", "halt"])
                .doc("What to do when a collection is dropped or renamed."),
        )
        .define(
            Setting::boolean("extended.headers.enabled")
                .default("true")
                .doc("Whether records get headers that identify the connector and its current run."),
        )
        .define(
            Setting::password(SETTING)
                .optional()
                .doc("mongodb://HOST:PORT,HOST:PORT/?OPTIONS, or mongodb+srv://NAME."),
        )
        .define(
            Setting::string(HOSTS).optional().doc(
                "Hosts in Debezium 1 format, [REPLICA_SET/]HOST:PORT,HOST:PORT; used if there is no connection string.",
            ),
        )
        .formerly("topic.prefix", "mongodb.name")
        .formerly("database.include.list", "database.whitelist")
        .formerly("database.exclude.list", "database.blacklist")
        .formerly("collection.include.list", "collection.whitelist")
        .formerly("collection.exclude.list", "collection.blacklist")
        .formerly(EXCLUDED, "field.blacklist")
    }

    fn new(config: &Config) -> Result<Self, Error> {
        let mode = chosen(config, "capture.mode")?;
        let excluded: Vec<_> = config
            .get::<Vec<String>>(EXCLUDED)?
            .iter()
            .map(|path| pattern(path))
            .collect::<Result<_, _>>()?;

        let own_mode = if mode.ends_with("with_pre_image") {
            MODES[1]
        } else {
            MODES[0]
        };
        let own = [
            ("capture.mode", own_mode.to_owned()),
            (EXCLUDED, excluded.join(",")),
            (SETTING, connection_string(config)?),
        ];

        let mut source = Source::new(&translated(config, &Self::config(), Source::config(), own)?)?;
        source.form = Form::Debezium;
        if !mode.contains("update_full") {
            source.full_document = None;
            source.has_post_images = false;
        }
        Ok(Self {
            source,
            has_headers: config.get("extended.headers.enabled")?,
        })
    }

    async fn check(self) -> Result<Vec<Problem>, Error> {
        self.source.check().await
    }

    async fn run(self, context: SourceTaskContext, outbox: Outbox) -> Result<(), Error> {
        if self.has_headers {
            context
                .common_headers()
                .set(context_headers(&self.source.prefix, "mongodb"), Vec::new());
        }
        self.source.run(context, outbox).await
    }
}

fn connection_string(config: &Config) -> Result<String, Error> {
    if let Some(text) = given(config, SETTING)? {
        return Ok(text);
    }
    let hosts = given(config, HOSTS)?
        .ok_or_else(|| Error::config(format!("{SETTING} is required")))?
        .replace(' ', "");
    if hosts.contains(';') {
        return Err(Error::config(format!(
            "{HOSTS} lists several shards; specify a mongos router in {SETTING} instead"
        )));
    }
    Ok(match hosts.split_once('/') {
        Some((replica_set, hosts)) => format!("mongodb://{hosts}/?replicaSet={replica_set}"),
        None => format!("mongodb://{hosts}"),
    })
}

/// Turns an entry of `field.exclude.list` into a regular expression. Only the names of fields keep their case.
fn pattern(path: &str) -> Result<String, Error> {
    let [database, collection, field] = Vec::from_iter(path.splitn(3, '.'))[..] else {
        return Err(Error::invalid_value(
            EXCLUDED,
            path,
            "an entry is DATABASE.COLLECTION.FIELD",
        ));
    };
    let glob =
        |name: &str| Vec::from_iter(name.split('*').map(literal)).join(&format!("[^{ROOT_END}]*"));
    Ok(format!(
        "{}\\.{}{}\\.(?-i:{})",
        glob(database),
        glob(collection),
        literal(ROOT_END),
        literal(field)
    ))
}

fn json_schema() -> Schema {
    logical(Type::String, "data.Json").optional()
}

/// Returns a change as Debezium's event, without an offset.
pub(super) fn record(
    source: &Source,
    collection: &mut Collection,
    change: &Change<'_>,
) -> Result<SourceRecord, Error> {
    let topic = Arc::clone(&collection.topic);
    let root = format!("{}{ROOT_END}", collection.name);

    // `apply` removes the excluded fields, and returns `None` if no setting names any. `decisions` is its cache.
    let mut image = |document: Option<&RawDocument>| {
        let Some(document) = document else {
            return Ok::<_, Error>(Value::Null);
        };
        let chosen = source
            .fields
            .apply(&root, document, &mut collection.decisions)?;
        Ok(DOCUMENTS
            .text(chosen.as_deref().unwrap_or(document).into())?
            .into())
    };
    let before = image(change.before)?;
    let after = image(change.after)?;
    let description = match change
        .event
        .and_then(|event| event.get_document("updateDescription").ok())
    {
        Some(description) => describe(source, collection, &root, description)?,
        None => Value::Null,
    };

    let now_ms = jiff::Timestamp::now().as_millisecond();
    // The values are in the order of `envelope`. The last is `transaction`, which is never filled.
    let values = vec![
        before,
        after,
        description,
        origin(source, change)?,
        change.op.into(),
        now_ms.into(),
        Value::Null,
    ];
    let envelope = collection.envelope.get_or_insert_with(|| envelope(&topic));
    let value = Struct::from_values(envelope, values);

    let key_schema = || {
        Schema::structure()
            .named(format!("{topic}.Key"))
            .field("id", Schema::string())
    };
    let key = Struct::from_values(
        collection.key.get_or_insert_with(key_schema),
        vec![KEYS.text(change.id()?)?.into()],
    );
    Ok(SourceRecord::new(topic, value).key(key))
}

fn envelope(topic: &str) -> Schema {
    Schema::structure()
        .named(format!("{topic}.Envelope"))
        .field("before", json_schema())
        .field("after", json_schema())
        .field("updateDescription", DESCRIPTION.clone())
        .field("source", SOURCE.clone())
        .field("op", Schema::string().optional())
        .field("ts_ms", Schema::int64().optional())
        .field("transaction", TRANSACTION_BLOCK.clone())
}

/// Returns the `source` block.
fn origin(source: &Source, change: &Change<'_>) -> Result<Value, Error> {
    let field = |name: &str| {
        change
            .event
            .and_then(|event| event.get(name).ok().flatten())
    };
    let wall_ms = field("wallTime")
        .and_then(|time| time.as_datetime())
        .map(|time| time.timestamp_millis());
    // A document that a snapshot has read has no event.
    let phase = match change.event {
        Some(_) => Phase::Stream,
        None if change.is_in_chunk => Phase::Incremental,
        None => Phase::Snapshot,
    };
    // Without a wall time, the seconds of the cluster time count.
    let time_us = wall_ms
        .unwrap_or(i64::from(change.time.time) * 1000)
        .saturating_mul(1000);

    // The fields that all of Debezium's connectors have come first, and then those that `SOURCE` adds.
    let (database, collection) = change.namespace;
    let sequence = Value::Null;
    let mut values = source_values_of(
        "mongodb",
        &source.prefix,
        time_us,
        phase,
        database,
        sequence,
    );

    // The session is named only for a change within a transaction.
    let number = field("txnNumber").and_then(|number| number.as_i64());
    let session = match field("lsid") {
        Some(session) if number.is_some() => Some(DOCUMENTS.text(session)?),
        _ => None,
    };
    let ord = change.time.increment as i32;
    values.extend([
        Value::from(collection),
        ord.into(),
        session.into(),
        number.into(),
        wall_ms.into(),
    ]);
    Ok(Struct::from_values(&SOURCE, values).into())
}

/// Returns an update's description without the excluded fields. An empty list is null.
fn describe(
    source: &Source,
    collection: &mut Collection,
    root: &str,
    description: &RawDocument,
) -> Result<Value, Error> {
    let fields = &source.fields;
    // This caches for each path whether it is kept.
    let known = &mut collection.decisions;
    let mut removed = Vec::<Value>::new();
    let mut truncated = Vec::<Value>::new();
    for path in strings(description, "removedFields") {
        if fields.keeps_path(root, path, known)? {
            removed.push(path.into());
        }
    }

    for array in documents(description, "truncatedArrays").unwrap_or_default() {
        let path = array.get_str("field").map_err(extended_json::malformed)?;
        let size = integer(array, "newSize");
        let values = vec![path.into(), (size.unwrap_or_default() as i32).into()];
        if fields.keeps_path(root, path, known)? {
            truncated.push(Struct::from_values(&TRUNCATED_ARRAY, values).into());
        }
    }

    let updated = description
        .get_document("updatedFields")
        .map_err(extended_json::malformed)?;
    let updated = UPDATED_FIELDS.text(RawBsonRef::Document(
        &fields.apply_to_paths(root, updated, known)?,
    ))?;

    let list = |items: Vec<Value>| {
        if items.is_empty() {
            Value::Null
        } else {
            Value::Array(items)
        }
    };
    Ok(Struct::from_values(
        &DESCRIPTION,
        vec![list(removed), updated.into(), list(truncated)],
    )
    .into())
}

/// Returns an offset that Debezium can read too: it has the token as BSON in Base64.
pub(super) fn offset(position: &Position) -> Result<Map, Error> {
    let mut offset = position.to_offset();
    if let Some(token) = &position.resume_token {
        let token = extended_json::read(token)?;
        let bytes = token
            .as_document()
            .and_then(|token| RawDocumentBuf::try_from(token).ok())
            .ok_or_else(malformed)?;
        offset.insert(TOKEN, BASE64_STANDARD.encode(bytes.as_bytes()));
    }
    if position.copied.is_none() {
        offset.insert(IS_COPYING, true);
    }
    Ok(offset)
}

/// Reads what [`offset`] has written.
pub(super) fn read_position(offset: &Map) -> Result<Position, Error> {
    let mut position = Position::from_offset(offset)?;
    position.resume_token = position.resume_token.as_deref().map(token).transpose()?;
    Ok(position)
}

/// Reads an offset of Debezium's. `None` if its snapshot was not complete.
pub(super) fn inherited(offset: &Map) -> Result<Option<InheritedPosition>, Error> {
    if offset.get(IS_COPYING).and_then(Value::as_bool) == Some(true) {
        return Ok(None);
    }
    if let Some(text) = offset.get(TOKEN).and_then(Value::as_str) {
        return token(text).map(|token| Some(InheritedPosition::Token(token)));
    }
    let number = |name: &str| u32::try_from(offset.get(name)?.as_i64()?).ok();
    let (time, increment) = number("sec")
        .filter(|sec| *sec > 0)
        .zip(number("ord"))
        .ok_or_else(malformed)?;
    Ok(Some(InheritedPosition::Time(Timestamp { time, increment })))
}

/// Returns a stored token as Extended JSON. Older releases of Debezium stored only its digits.
fn token(text: &str) -> Result<String, Error> {
    if text.bytes().all(|byte| byte.is_ascii_hexdigit()) {
        return Ok(serde_json::json!({ "_data": text }).to_string());
    }
    let token = BASE64_STANDARD
        .decode(text)
        .ok()
        .and_then(|bytes| RawDocumentBuf::from_bytes(bytes).ok());
    extended_json::write(RawBsonRef::Document(&token.ok_or_else(malformed)?))
}
