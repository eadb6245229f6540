//! Turns records into rows, and finds the columns that they need.
//!
//! The table's type decides how a value is stored. A value that the type cannot hold exactly is a data error, whose
//! message names the field and never quotes the value. With a rescue column, such a value goes there instead.

pub(crate) mod declared;
mod encode;
pub(crate) mod envelope;
pub(crate) mod evolve;
pub(crate) mod following;
pub(crate) mod infer;
mod input;
mod misfit;
pub(crate) mod names;
mod scalar;
pub(crate) mod shape;

use klamm_columns::change::Typed;
use klamm_columns::ids::Series;
use klamm_columns::plan::Fields;
use klamm_connect_api::data::{self, SchemaAndValue};
use klamm_connect_api::{Error, SinkRecord};
use klamm_formats::json::Tape;

use self::encode::StructWriter;
use self::infer::Trust;
use self::input::{Input, Scalar};
use self::misfit::Misfit;
use self::shape::Shape;
use crate::format::schema::{Field, Primitive, Type};
use crate::limits::DEPTH_MAX;

/// The column of a value that has no fields.
const VALUE_COLUMN: &str = "value";

/// The parts of a record that can be columns besides its value, each with the name of its column.
pub(crate) const EXTRAS: [(&str, Extra, &str); 6] = [
    ("topic", Extra::Topic, "_kafka_topic"),
    ("partition", Extra::Partition, "_kafka_partition"),
    ("offset", Extra::Offset, "_kafka_offset"),
    ("timestamp", Extra::Timestamp, "_kafka_timestamp"),
    ("key", Extra::Key, "_kafka_key"),
    ("headers", Extra::Headers, "_kafka_headers"),
];

#[derive(Clone, Copy, PartialEq)]
pub(crate) enum Extra {
    Topic,
    Partition,
    Offset,
    Timestamp,
    Key,
    Headers,
}

/// The settings that say which row a record is.
pub(crate) struct Shaping {
    pub(crate) is_upsert: bool,
    /// Whether the values of upserts are change events. `None` leaves that to the table.
    pub(crate) has_events: Option<bool>,
    /// Whether the key, and the value, are texts or bytes with JSON.
    pub(crate) is_json: [bool; 2],
    /// The column of a key that has no fields.
    pub(crate) key_column: String,
    pub(crate) extras: Vec<(Extra, &'static str)>,
}

/// A record as a row to add, or as a key to delete.
pub(crate) struct Change<'r> {
    shaping: &'r Shaping,
    record: &'r SinkRecord,
    key: Input<'r>,
    /// Null for a tombstone or a delete event.
    value: Input<'r>,
    pub(crate) is_event: bool,
}

impl Shaping {
    /// `None` for a tombstone that makes no row. `has_events` says whether the table was made for Debezium's change
    /// events. The tapes are the memory for parsing JSON.
    pub(crate) fn change<'r>(
        &'r self,
        record: &'r SinkRecord,
        has_events: Option<bool>,
        [key_tape, value_tape]: &'r mut [Tape; 2],
    ) -> Result<Option<Change<'r>>, Error> {
        let [is_key_json, is_value_json] = self.is_json;
        let has_key = self.is_upsert || self.extras.iter().any(|(extra, _)| *extra == Extra::Key);
        let key = if has_key {
            input("key", &record.key, is_key_json, key_tape)?
        } else {
            Input::NULL
        };

        let mut value = input("value", &record.value, is_value_json, value_tape)?;
        // The setting decides first, then the table, and then the form of the value.
        let is_event = self.is_upsert
            && !value.is_null()
            && self
                .has_events
                .map_or_else(|| envelope::is_event(value, record, has_events), Ok)?;
        if is_event {
            // The row is the event's `after`, or null for a delete.
            value = envelope::row(value, record)?;
        }

        if self.is_upsert && key.is_null() {
            return Err(Error::data(
                "the record has no key, which mode=upsert needs",
            ));
        }
        Ok((has_key || !value.is_null()).then_some(Change {
            shaping: self,
            record,
            key,
            value,
            is_event,
        }))
    }
}

/// Makes the columns of an upsert's key required. Fails if Iceberg does not allow them as identifier fields.
fn require_key(columns: &mut [Field]) -> Result<(), Error> {
    for column in &mut *columns {
        column.required = true;
    }
    let is_plain = |column: &Field| match column.of {
        Type::Primitive(of) => !matches!(of, Primitive::Float | Primitive::Double),
        _ => false,
    };
    if columns.is_empty() || !columns.iter().all(is_plain) {
        return Err(Error::data(
            "a key's fields must not be null, nested or floating-point numbers",
        ));
    }
    Ok(())
}

fn input<'r>(
    part: &str,
    data: &'r SchemaAndValue,
    is_json: bool,
    tape: &'r mut Tape,
) -> Result<Input<'r>, Error> {
    if !is_json || data.value.is_null() {
        return Ok(Input::Typed(Typed::from(data)));
    }
    let unfit = || {
        Error::new(format!(
            "{part}.format=json needs {part}.converter=ByteArrayConverter or StringConverter"
        ))
    };
    let parsed = tape.parse(data.value.as_bytes().ok_or_else(unfit)?, DEPTH_MAX);
    parsed.map(Input::Json).map_err(|error| {
        Error::data(format!(
            "the {part} is not valid JSON at byte {}",
            error.offset()
        ))
    })
}

impl<'r> Change<'r> {
    pub(crate) fn is_delete(&self) -> bool {
        self.shaping.is_upsert && self.value.is_null()
    }

    /// A tombstone may have the schema of bytes, which says nothing about the table's columns.
    pub(crate) fn has_value(&self) -> bool {
        !self.value.is_null()
    }

    /// Returns the schemas of the key and the value, which decide the columns that the record needs.
    pub(crate) fn schemas(&self) -> [Option<&'r data::Schema>; 2] {
        [self.key.schema(), self.value.schema()]
    }

    /// Returns the row's fields, if they have ids.
    pub(crate) fn fields(&self) -> Option<Fields> {
        let row = self
            .value
            .schema()
            .filter(|row| Series::of(row).is_some())?;
        self.has_value().then(|| Fields::of_row(row, self.record))
    }

    /// Whether the row is a document of MongoDB. Each has a schema of its own, which says as little as plain JSON.
    pub(crate) fn is_document(&self) -> bool {
        let connector = self
            .record
            .value
            .value
            .field("source")
            .and_then(|source| source.field("connector"));
        self.is_event && connector.and_then(data::Value::as_str) == Some("mongodb")
    }

    /// Returns the columns that the record needs. Those of an upsert's key are required.
    pub(crate) fn columns(&self) -> Result<Vec<Field>, Error> {
        let mut columns = Vec::new();
        if self.shaping.is_upsert {
            columns = infer::columns(self.key, &self.shaping.key_column, Trust::Schema)?;
            require_key(&mut columns)?;
        }

        // A document's schema has only guessed the types of its nulls and empty arrays.
        let trust = if self.is_document() {
            Trust::Scalars
        } else {
            Trust::Schema
        };
        // A field that both the key and the value have becomes one column.
        evolve::unite(
            &mut columns,
            infer::columns(self.value, VALUE_COLUMN, trust)?,
        );

        for (extra, name) in &self.shaping.extras {
            let of = match extra {
                Extra::Topic => Some(Primitive::String.into()),
                Extra::Partition => Some(Primitive::Int.into()),
                Extra::Offset => Some(Primitive::Long.into()),
                Extra::Timestamp => Some(Primitive::Timestamptz.into()),
                // A null key without a schema has no type, and gets no column yet.
                Extra::Key => infer::of(self.key)?,
                Extra::Headers => Some(Type::list(Type::Struct(vec![
                    Field::optional("key", Primitive::String),
                    Field::optional("value", Primitive::Binary),
                ]))),
            };
            evolve::unite(
                &mut columns,
                Vec::from_iter(of.map(|of| Field::optional(name, of))),
            );
        }
        Ok(columns)
    }

    /// Adds the row; for a delete, its key. Returns whether a field keeps the value that the table has. After an
    /// error `out` has a part of the row.
    pub(crate) fn write(
        &self,
        shape: &Shape,
        allows_rescue: bool,
        out: &mut Vec<u8>,
    ) -> Result<bool, Error> {
        let schema = &shape.schema;
        let mut row = StructWriter::new(shape, names::ROOT, &schema.fields, out);
        if self.shaping.is_upsert {
            row.put_all(self.key, &self.shaping.key_column)?;
            if !row.has_exactly(&schema.identifier_field_ids) {
                return Err(Error::data(
                    "the key's fields are not the identifier fields of the table, or one is null",
                ));
            }
            if self.is_delete() {
                return Ok(false);
            }
            // From here on, Debezium's placeholder stands for the value that the table has.
            row.allow_unchanged();
        }

        // A key is never rescued, since it finds the row.
        if allows_rescue {
            row.allow_rescue();
        }
        let advised = |misfit: Misfit| match shape.declared.rescue {
            // The error suggests `rescue.column`, except in a database's copy, which refuses that setting.
            None if !shape.declared.is_copy => misfit.advising_rescue(),
            _ => misfit.into(),
        };
        row.put_all(self.value, VALUE_COLUMN).map_err(advised)?;

        let record = self.record;
        for (extra, name) in &self.shaping.extras {
            let input = match extra {
                Extra::Topic => Input::Plain(Scalar::Text(&record.original_topic)),
                Extra::Partition => Input::Plain(Scalar::Integer(record.original_partition.into())),
                Extra::Offset => Input::Plain(Scalar::Integer(record.offset)),
                Extra::Timestamp => {
                    Input::Plain(record.timestamp_ms.map_or(Scalar::Null, Scalar::Millis))
                }
                Extra::Key => self.key,
                Extra::Headers => Input::Headers(&record.headers),
            };
            row.put(name, input).map_err(advised)?;
        }

        // Even with nothing rescued, a row with an unchanged field has to keep its earlier rescue column.
        if allows_rescue || shape.rescue_id.is_some() {
            row.put_rescued()?;
        }
        Ok(row.finish()?)
    }
}
