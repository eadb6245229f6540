//! `ExtractNewRecordState`: replaces a change event by its row.

use std::sync::Once;

use klamm_connect_api::config::{Config, ConfigDef, Setting};
use klamm_connect_api::data::{Field, Schema, SchemaAndValue, Struct, Type, Value};
use klamm_connect_api::unstable::SchemaCache;
use klamm_connect_api::{Error, Header, Record, Transform, TransformPlugin};

use super::metadata::Metadata;
use super::{envelope, nullable, routing_text, text_of, warn_of_missing_schema, word, word_of};

const MODE: &str = "delete.tombstone.handling.mode";
const DELETED: &str = "__deleted";

pub(super) struct NewRecordState {
    deletes: Deletes,
    keeps_tombstones: bool,
    fills_defaults: bool,
    route_field: Option<String>,
    fields: Vec<Metadata>,
    headers: Vec<Metadata>,
    dropped: Option<DroppedFields>,
    /// The schemas of the results by that of their envelope, for rows from `after` and from `before`.
    schemas: [SchemaCache; 2],
    warned: Once,
}

/// The result of a delete event.
#[derive(Clone, Copy, PartialEq)]
enum Deletes {
    Drop,
    /// A null with the row's schema.
    Null,
    /// A null without a schema.
    Tombstone,
    /// The old row. All rows then have the field `__deleted`.
    Rewrite,
}

/// Fields that a header of each record names for removal.
struct DroppedFields {
    header: String,
    from_key: bool,
    only_optional: bool,
}

impl TransformPlugin for NewRecordState {
    fn config() -> ConfigDef {
        let modes = &[
            "tombstone",
            "drop",
            "rewrite",
            "rewrite-with-tombstone",
            "delete-to-tombstone",
        ];
        let flag = |name, default| Setting::boolean(name).default(default);
        let list = |name| Setting::list(name).default("");
        [
            word(MODE, modes)
                .doc("How to handle a delete event and its tombstone; the default is tombstone."),
            Setting::string("route.by.field")
                .default("")
                .doc("A field of the row whose value becomes the topic name."),
            list("add.fields")
                .doc("Fields of the envelope to add to the row, such as op or source.ts_ms:TIME."),
            Setting::string("add.fields.prefix")
                .default("__")
                .doc("The name prefix of added fields."),
            list("add.headers").doc("Fields of the envelope to add as headers."),
            Setting::string("add.headers.prefix")
                .default("__")
                .doc("The name prefix of added headers."),
            flag("replace.null.with.default", "true").doc(
                "Whether a null in a rewritten row is replaced with its field's default value.",
            ),
            Setting::string("drop.fields.header.name")
                .optional()
                .doc("A header that lists fields to remove."),
            flag("drop.fields.from.key", "false").doc(
                "Whether the fields listed in the header named by \
                drop.fields.header.name are also removed from the key.",
            ),
            flag("drop.fields.keep.schema.compatible", "true").doc(
                "Whether only optional fields are removed, which keeps the schema compatible.",
            ),
            word("delete.handling.mode", &["drop", "rewrite", "none"])
                .doc("Legacy setting: how delete events are handled."),
            Setting::boolean("drop.tombstones")
                .optional()
                .doc("Legacy setting: whether tombstones are dropped."),
            flag("operation.header", "false")
                .doc("Legacy setting: whether the __op header is added."),
            list("add.source.fields")
                .doc("Legacy setting: fields of the event's source block to add to the row."),
        ]
        .into_iter()
        .fold(ConfigDef::new(), ConfigDef::define)
    }

    fn new(config: &Config) -> Result<Self, Error> {
        let (deletes, keeps_tombstones) = delete_handling(config)?;
        let mut fields = Metadata::list(config, "add.fields")?;
        let mut headers = Metadata::list(config, "add.headers")?;
        // The older settings name their fields `__FIELD`, whatever the prefix is.
        let source_fields: Vec<String> = config.get("add.source.fields")?;
        fields.extend(
            source_fields
                .iter()
                .map(|field| Metadata::fixed(Some("source"), field)),
        );
        if config.get::<bool>("operation.header")?
            && headers.iter().all(|header| header.new_name != "__op")
        {
            let no_parent = None;
            headers.push(Metadata::fixed(no_parent, "op"));
        }

        let from_key = config.get("drop.fields.from.key")?;
        let only_optional = config.get("drop.fields.keep.schema.compatible")?;
        let dropped = text_of(config, "drop.fields.header.name")?;
        Ok(Self {
            deletes,
            keeps_tombstones,
            fills_defaults: deletes == Deletes::Rewrite
                && config.get("replace.null.with.default")?,
            route_field: text_of(config, "route.by.field")?,
            fields: without_repeats(fields),
            headers,
            dropped: dropped.map(|header| DroppedFields {
                header,
                from_key,
                only_optional,
            }),
            schemas: Default::default(),
            warned: Once::new(),
        })
    }
}

/// Keeps the first of equal items, since a struct cannot have a field twice. Different items with one name all
/// stay: an envelope may have only one of them.
fn without_repeats(items: Vec<Metadata>) -> Vec<Metadata> {
    let mut distinct = Vec::new();
    for item in items {
        if !distinct.contains(&item) {
            distinct.push(item);
        }
    }
    distinct
}

/// Returns the result of deletes, and whether tombstones stay. The older settings count only without the new
/// one, and then with their own defaults, as in Debezium 2.
fn delete_handling(config: &Config) -> Result<(Deletes, bool), Error> {
    let mode = word_of(config, MODE)?;
    let old_mode = word_of(config, "delete.handling.mode")?;
    let drops_tombstones: Option<bool> = config.get("drop.tombstones")?;
    Ok(
        match (mode.as_deref(), old_mode.as_deref(), drops_tombstones) {
            (Some("drop"), ..) => (Deletes::Drop, false),
            (Some("rewrite"), ..) => (Deletes::Rewrite, false),
            (Some("rewrite-with-tombstone"), ..) => (Deletes::Rewrite, true),
            (Some("delete-to-tombstone"), ..) => (Deletes::Tombstone, false),
            (Some(_), ..) | (None, None, None) => (Deletes::Null, false),
            (None, Some("rewrite"), drops) => (Deletes::Rewrite, drops == Some(false)),
            (None, Some("none"), drops) => (Deletes::Null, drops == Some(false)),
            (None, _, drops) => (Deletes::Drop, drops == Some(false)),
        },
    )
}

impl Transform for NewRecordState {
    fn apply(&self, mut record: Record, _: Option<i64>) -> Result<Option<Record>, Error> {
        // A tombstone has no envelope. Of the added headers only its operation is known: `d`, a delete.
        if record.value.value.is_null() {
            let operations = self.headers.iter().filter(|header| header.is_operation());
            record.headers.extend(operations.map(|header| Header {
                key: header.new_name.clone(),
                value: "d".into(),
            }));
            return Ok(self.keeps_tombstones.then_some(record));
        }

        // Other records than change events, such as heartbeats, pass. The warning is only for an event without its
        // schema.
        let Some(event) = envelope(&record) else {
            warn_of_missing_schema(&record, &self.warned);
            return Ok(Some(record));
        };

        let has = |name| event.get(name).is_some_and(|row| !row.is_null());
        let is_delete = !has("after");
        // A truncate has no row at all. A delete may lack its old row too, so `op` tells them apart.
        let is_truncate =
            is_delete && !has("before") && event.get("op").and_then(Value::as_str) != Some("d");
        if is_truncate || (is_delete && self.deletes == Deletes::Drop) {
            return Ok(None);
        }

        let row = row_of(event, if is_delete { "before" } else { "after" })?;
        // The record keeps its topic if the routing field is null or blank.
        let topic = row
            .zip(self.route_field.as_deref())
            .map(|(row, field)| routing_text(row, field));
        let topic = topic
            .transpose()?
            .flatten()
            .filter(|topic| !topic.trim().is_empty());
        let topic = topic.map_or_else(|| record.topic.clone(), Into::into);

        let value = match (row, self.deletes) {
            (Some(row), deletes) if !is_delete || deletes == Deletes::Rewrite => {
                self.extended(row, event, is_delete)?.into()
            }
            (_, Deletes::Tombstone) => SchemaAndValue::null(),
            // This is `Deletes::Null`, or a delete that has no old row to rewrite.
            _ => SchemaAndValue {
                schema: event.schema().field_schema("after").cloned(),
                value: Value::Null,
            },
        };

        let headers: Vec<_> = self
            .headers
            .iter()
            .filter_map(|item| header(item, event))
            .collect();
        record.headers.extend(headers);
        let mut record = Record {
            topic,
            value,
            ..record
        };

        if let Some(dropped) = &self.dropped {
            dropped.apply(&mut record)?;
        }
        Ok(Some(record))
    }
}

impl NewRecordState {
    /// Returns the row with `__deleted` and the added fields.
    fn extended(&self, row: &Struct, event: &Struct, is_delete: bool) -> Result<Struct, Error> {
        let is_marked = self.deletes == Deletes::Rewrite;
        // `find` returns a field's schema and value. A field that the envelope lacks is left out.
        let added = || {
            self.fields
                .iter()
                .filter_map(|item| Some((&item.new_name, item.find(event)?)))
        };
        let schema = self.schemas[usize::from(is_delete)].get(event.schema(), || {
            let mut schema = with_fields(row.schema(), row.schema().fields().iter());
            if is_marked {
                schema = schema.try_field(DELETED, Schema::string().optional())?;
            }
            added().try_fold(schema, |schema, (name, (kind, _))| {
                schema.try_field(name, nullable(kind))
            })
        })?;

        let mut values = Vec::with_capacity(schema.fields().len());
        // `value_at` replaces a null by the default of its field.
        for (index, value) in row.values().iter().enumerate() {
            values.push(
                if self.fills_defaults {
                    row.value_at(index)
                } else {
                    value
                }
                .clone(),
            );
        }
        if is_marked {
            values.push(Value::from(is_delete.to_string()));
        }
        values.extend(added().map(|(_, (_, value))| value.clone()));

        // The schema is cached by that of the envelope, so it may be another row's. `from_values` would panic at a
        // wrong count.
        if values.len() != schema.fields().len() {
            return Err(Error::data(
                "the row's schema differs from the one in its envelope",
            ));
        }
        Ok(Struct::from_values(&schema, values))
    }
}

fn row_of<'e>(event: &'e Struct, name: &str) -> Result<Option<&'e Struct>, Error> {
    match event.get(name) {
        None | Some(Value::Null) => Ok(None),
        Some(Value::Struct(row)) => Ok(Some(row)),
        Some(_) => Err(Error::data(format!(
            "the field {name} of the change event is not a struct; for MongoDB, set document.format=struct \
             in the source"
        ))),
    }
}

fn header(item: &Metadata, event: &Struct) -> Option<Header> {
    let (schema, value) = item.find(event)?;
    Some(Header {
        key: item.new_name.clone(),
        value: SchemaAndValue::new(nullable(schema), value.clone()),
    })
}

/// Returns a required struct with the name of `model` and these fields.
fn with_fields<'f>(model: &Schema, fields: impl Iterator<Item = &'f Field>) -> Schema {
    fields.fold(model.described_as(Type::Struct), |schema, field| {
        schema.field(&field.name, field.schema.clone())
    })
}

impl DroppedFields {
    fn apply(&self, record: &mut Record) -> Result<(), Error> {
        let names = match record
            .headers
            .iter()
            .find(|header| header.key == self.header)
            .map(|header| &header.value.value)
        {
            None | Some(Value::Null) => return Ok(()),
            Some(Value::Array(names)) => names,
            Some(_) => {
                return Err(Error::data(format!(
                    "the header {} is not a list of fields",
                    self.header
                )));
            }
        };

        if self.from_key {
            self.remove(names, &mut record.key);
        }
        self.remove(names, &mut record.value);
        Ok(())
    }

    fn remove(&self, names: &[Value], part: &mut SchemaAndValue) {
        let Some(row) = part.value.as_struct() else {
            return;
        };
        let stays = |field: &Field| {
            (self.only_optional && !field.schema.is_optional())
                || names.iter().all(|name| name.as_str() != Some(&field.name))
        };
        let fields = row.schema().fields();
        if !fields.iter().all(stays) {
            let schema = with_fields(row.schema(), fields.iter().filter(|field| stays(field)));
            let kept = (0..fields.len()).filter(|index| stays(&fields[*index]));
            *part = Struct::from_values(
                &schema,
                kept.map(|index| row.value_at(index).clone()).collect(),
            )
            .into();
        }
    }
}
