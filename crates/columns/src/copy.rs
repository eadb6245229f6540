//! The agreement between the source of a database's copy and its sinks.
//!
//! A table has one topic with one partition, so its records are in the order of the table's history. A sink gives
//! its table the [`Definition`] of each record before it writes that record:
//!
//! - It adds, renames and drops columns by their [ids](crate::ids), and widens integers in place.
//! - It may empty a column whose [signature] changes, that comes back after a drop, or that is renamed without an id.
//! - It may empty the table when the signature of the key changes, and ignores the deletes of other keys.
//!
//! In the last two cases the source reads the table again. So that a table without changes of rows follows its
//! migrations too, the source also sends records that have only a definition. Such a record also says when the topic
//! [is complete](is_complete), so that a sink can put a rebuilt table in service.

use std::collections::HashMap;

use klamm_connect_api::config::{Config, ConfigDef, Setting};
use klamm_connect_api::data::{Schema, Struct, Type, Value};
use klamm_connect_api::{Error, Record, SourceRecord};

use crate::names::{lettered_topic_name, with_letters};
use crate::native;

/// The setting with the copy's name.
pub const NAME: &str = "database.copy";
/// The key of the rows of a table that has none.
pub const ROW_NUMBER: &str = "_klamm_row";

/// The start of the names of the tables that a sink keeps for itself in a SQL target.
pub const OWN_TABLES: &str = "_klamm_copy";

const ID: &str = "database.copy.id";
const HOME: &str = "database.copy.home";
const STARTS: &str = "database.copy.starts";
/// The name of the schema of a record that has only a definition. This is a stored format.
const DEFINITION: &str = "klamm.copy.Definition";
/// The end of such a record's key if the topic is complete. This is a stored format.
const COMPLETE: &str = ":complete";

/// The key and the columns that a table had at one of its records.
#[derive(Clone, Copy)]
pub struct Definition<'r> {
    pub key: &'r Schema,
    pub row: &'r Schema,
}

/// The settings of a sink that writes a copy.
pub struct Destination {
    name: String,
    id: String,
    /// The source's schema whose tables keep their plain names, as topics spell it.
    home: String,
    starts: HashMap<String, Start>,
}

/// The place in its topic from which a table was made again.
struct Start {
    topic_id: String,
    offset: i64,
}

impl<'r> Definition<'r> {
    /// `None` for a delete, whose schemas may be those of an older record.
    pub fn of(record: &'r Record) -> Option<Self> {
        let envelope = record.value.schema.as_ref()?;
        let key = match record.value.value.field("op")?.as_str()? {
            "s" => envelope.field_schema("key")?,
            "c" | "u" | "r" => record.key.schema.as_ref()?,
            _ => return None,
        };
        Some(Self {
            key,
            row: envelope.field_schema("after")?,
        })
    }

    /// Returns a record that has only this definition. Each definition has a key of its own, so that
    /// compaction does not hide that a column was gone for a while.
    pub fn record(self, topic: &str, is_complete: bool) -> SourceRecord {
        let mut id = format!("{:08x}{:08x}", signature(self.key), signature(self.row));
        if is_complete {
            id.push_str(COMPLETE);
        }
        let key = Schema::structure()
            .named(format!("{DEFINITION}Key"))
            .field("definition", Schema::string());
        let value = Schema::structure()
            .named(DEFINITION)
            .field("key", self.key.clone().optional())
            .field("after", self.row.clone().optional())
            .field("op", Schema::string());

        let value = Struct::from_values(&value, vec![Value::Null, Value::Null, "s".into()]);
        SourceRecord::new(topic, value).key(Struct::from_values(&key, vec![id.into()]))
    }
}

/// Whether a record has a definition and no row.
pub fn is_definition(record: &Record) -> bool {
    record.value.schema.as_ref().and_then(Schema::name) == Some(DEFINITION)
}

/// Whether a record says that the source has sent all rows that a new key, a rebuild or the first snapshot needs.
pub fn is_complete(record: &Record) -> bool {
    let id = || record.key.value.field("definition")?.as_str();
    is_definition(record) && id().is_some_and(|id| id.ends_with(COMPLETE))
}

/// Whether two records have the same schemas, and so the same definition if both have one.
pub fn is_alike(one: &Record, other: &Record) -> bool {
    one.value.schema == other.value.schema && one.key.schema == other.key.schema
}

/// Returns a hash of a type, in which all integers are alike. It is never 0, and is a stored format.
pub fn signature(schema: &Schema) -> u32 {
    let mut text = String::new();
    describe(schema, &mut text);
    hash(&text)
}

/// Returns the FNV-1a hash of a text, or 1 in place of 0.
pub fn hash(text: &str) -> u32 {
    let step = |hash: u32, byte: u8| (hash ^ u32::from(byte)).wrapping_mul(0x0100_0193);
    text.bytes().fold(0x811c_9dc5, step).max(1)
}

/// Appends the text that `signature` hashes: `TYPE[NAME],SCALE,PRECISION(PARTS)`. Plain integers of all widths get
/// one text, because a sink widens them in place. A named one, such as a date, keeps its type.
fn describe(schema: &Schema, text: &mut String) {
    let kind = schema.kind();
    let is_integer = matches!(kind, Type::Int8 | Type::Int16 | Type::Int32 | Type::Int64);
    text.push_str(if is_integer && schema.name().is_none() {
        "integer"
    } else {
        kind.name()
    });

    // The name of a row's or a key's struct says nothing about its values.
    if kind != Type::Struct {
        text.extend(schema.name());
    }
    for parameter in ["scale", "connect.decimal.precision"] {
        text.push(',');
        text.extend(schema.parameters().get(parameter).map(String::as_str));
    }

    text.extend(native::distinction(schema));

    text.push('(');
    for field in schema.fields() {
        text.extend([field.name.as_str(), ":"]);
        describe(&field.schema, text);
    }
    // These are the keys and values of a map, or the items of an array.
    for part in [schema.key_schema(), schema.value_schema()]
        .into_iter()
        .flatten()
    {
        describe(part, text);
    }
    text.push(')');
}

impl Destination {
    pub fn config() -> ConfigDef {
        let text = |name, doc| Setting::string(name).default("").doc(doc);
        ConfigDef::new()
            .define(text(
                NAME,
                "The database copy that this connector belongs to; klamm database copy sets it.",
            ))
            .define(text(
                ID,
                "Identifies this database copy's tables, to distinguish them from those of an earlier copy with the \
                 same name.",
            ))
            .define(text(
                HOME,
                "The source schema whose tables are created in the target without a schema prefix.",
            ))
            .define(
                Setting::list(STARTS)
                    .default("")
                    .doc("The tables that were rebuilt, as TOPIC:TOPIC_ID:OFFSET."),
            )
    }

    /// `None` for a sink that is no part of a copy.
    pub fn new(config: &Config) -> Result<Option<Self>, Error> {
        let name: String = config.get(NAME)?;
        if name.is_empty() {
            return Ok(None);
        }

        let parse = |entry: &str| {
            let (topic, rest) = entry.split_once(':')?;
            let (topic_id, offset) = rest.split_once(':')?;
            let start = Start {
                topic_id: topic_id.to_owned(),
                offset: offset.parse().ok()?,
            };
            Some((topic.to_owned(), start))
        };
        let entries: Vec<String> = config.get(STARTS)?;
        let starts: Option<_> = entries.iter().map(|entry| parse(entry)).collect();
        Ok(Some(Self {
            name,
            id: config.get(ID)?,
            home: lettered_topic_name(&config.get::<String>(HOME)?),
            starts: starts.ok_or_else(|| {
                Error::config(format!(
                    "each entry of {STARTS} must have the form TOPIC:TOPIC_ID:OFFSET"
                ))
            })?,
        }))
    }

    /// Returns the schema and the name of a topic's table. A table of the source's usual schema has none.
    pub fn table(&self, topic: &str) -> (Option<String>, String) {
        let (_, rest) = topic.split_once('.').unwrap_or(("", topic));
        let at_home = rest
            .strip_prefix(&self.home)
            .and_then(|rest| rest.strip_prefix('.'));
        let (schema, table) = match (at_home, rest.split_once('.')) {
            (Some(table), _) => (None, table),
            (None, Some((schema, table))) => (Some(schema), table),
            (None, None) => (None, rest),
        };
        (schema.map(with_letters), with_letters(table))
    }

    /// Returns the name of a topic's table in a target without schemas.
    pub fn flat_table(&self, topic: &str) -> String {
        match self.table(topic) {
            (Some(schema), table) => format!("{schema}__{table}"),
            (None, table) => table,
        }
    }

    /// Returns the offset before which a topic's records are passed over.
    pub fn start(&self, topic: &str, topic_id: Option<&str>) -> i64 {
        let start = self.starts.get(topic);
        start
            .filter(|start| topic_id == Some(&start.topic_id))
            .map_or(0, |start| start.offset)
    }

    /// Returns a text that changes when the topic's table has to be made again. This is a stored format.
    pub fn run(&self, topic: &str) -> String {
        let start = self.starts.get(topic);
        let start = start.map(|start| format!(":{}:{}", start.topic_id, start.offset));
        format!("{}{}", self.id, start.unwrap_or_default())
    }

    /// Returns the mark of the table that this sink fills from a topic, with a key of this signature.
    /// This is a stored format.
    pub fn mark(&self, topic: &str, key: u32) -> String {
        format!("{}{key:08x}.", self.mark_before_key(topic))
    }

    /// Returns the signature of the key in the mark of a topic's table. `None` if the table is from
    /// before a rebuild or from an earlier copy of this name, so that it has to be made again. Fails
    /// if the table is not the copy's.
    pub fn key_in(&self, table: &str, topic: &str, mark: &str) -> Result<Option<u32>, Error> {
        if !mark.starts_with(&self.owner(topic)) {
            return Err(Error::new(format!(
                "the target has a table {table} that this copy did not create for {topic}; rename or drop it"
            )));
        }
        let key = mark.strip_prefix(&self.mark_before_key(topic));
        Ok(key.and_then(|key| u32::from_str_radix(key.trim_end_matches('.'), 16).ok()))
    }

    fn owner(&self, topic: &str) -> String {
        format!("Klamm's copy {} fills this table from {topic}, ", self.name)
    }

    fn mark_before_key(&self, topic: &str) -> String {
        format!("{}run {}, key ", self.owner(topic), self.run(topic))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const TOPIC: &str = "copy-shop.public.orders";

    fn destination(id: &str, starts: &str) -> Destination {
        let settings = [(NAME, "shop"), (ID, id), (HOME, "public"), (STARTS, starts)];
        let settings = settings.map(|(name, value)| (name.to_owned(), value.to_owned()));
        let config = Config::new(Destination::config(), settings.into()).unwrap();
        Destination::new(&config).unwrap().unwrap()
    }

    #[test]
    fn the_stored_mark_and_signature_stay_as_they_are() {
        let key = |schema| signature(&Schema::structure().named("Key").field("id", schema));
        assert_eq!(key(Schema::int32()), key(Schema::int64().optional()));
        assert_ne!(key(Schema::int32()), key(Schema::string()));
        assert_ne!(key(Schema::decimal(2)), key(Schema::decimal(3)));
        assert_eq!(
            destination("7", "").mark(TOPIC, key(Schema::int32())),
            "Klamm's copy shop fills this table from copy-shop.public.orders, run 7, key 78b361b9."
        );
    }

    #[test]
    fn only_a_table_of_this_run_is_kept_and_a_foreign_one_is_refused() {
        let mark = destination("7", "").mark(TOPIC, 5);
        let read = |id, starts, topic| destination(id, starts).key_in("orders", topic, &mark).ok();

        assert_eq!(read("7", "", TOPIC), Some(Some(5)));
        assert_eq!(read("8", "", TOPIC), Some(None));
        assert_eq!(read("7", "copy-shop.public.orders:id:9", TOPIC), Some(None));
        assert_eq!(read("7", "", "copy-shop.public.order"), None);
    }

    #[test]
    fn a_start_holds_only_in_its_own_topic() {
        let rebuilt = destination("7", "copy-shop.public.orders:id:9");
        assert_eq!(rebuilt.start(TOPIC, Some("id")), 9);
        assert_eq!(rebuilt.start(TOPIC, Some("another")), 0);
    }

    #[test]
    fn a_table_keeps_its_letters_beyond_ascii() {
        assert_eq!(lettered_topic_name("größe €"), "gr-xc3b6c39f-e__");
        for table in [
            "订单",
            "счёт_2",
            "éxé",
            "a-xé",
            "a-x41-b",
            "a-x-",
            "tax-xml",
        ] {
            let topic = lettered_topic_name(&format!("copy-shop.süd.{table}"));
            assert!(topic.is_ascii());
            assert_eq!(
                destination("7", "").flat_table(&topic),
                format!("süd__{table}")
            );
        }
    }

    #[test]
    fn tables_of_two_schemas_get_distinct_names() {
        let names = [
            "public.orders",
            "eu.orders",
            "public.eu_orders",
            "public2.orders",
        ]
        .map(|table| destination("7", "").flat_table(&format!("copy-shop.{table}")));
        assert_eq!(
            names,
            ["orders", "eu__orders", "eu_orders", "public2__orders"]
        );
    }
}
