//! Converts a record into the cells of a row, by `pk.mode` and `pk.fields`.
//!
//! A placeholder is Debezium's stand-in for a large value that an update has left unchanged.

use klamm_connect_api::config::Config;
use klamm_connect_api::data::{TIMESTAMP, Value};
use klamm_connect_api::unstable::chosen;
use klamm_connect_api::{Error, SinkRecord};

use super::dialect::Dialect;
use crate::change::{Typed, UNAVAILABLE};
use crate::logical::{self, Form};
use crate::types::{Kind, moment_text};
use crate::zone::Zone;

pub(super) struct Cell {
    pub(super) name: String,
    pub(super) literal: String,
    /// `None` for a null without a schema, which cannot create a column.
    pub(super) column_type: Option<String>,
    /// The kind that its schema declares. A value alone never widens a column, since it may be a bad one.
    pub(super) kind: Option<Kind>,
    pub(super) is_key: bool,
    /// Other literals of the value, each for an existing column that holds that form.
    pub(super) forms: Vec<(Holder, String)>,
    /// The value is a placeholder, and an upsert has to keep what the row has.
    pub(super) is_unchanged: bool,
}

/// A kind of column.
#[derive(Clone, Copy)]
pub(super) enum Holder {
    Integer,
    Json,
    Binary,
    Bits,
    /// An array of PostgreSQL.
    Array,
    /// A timestamp without a zone.
    LocalTime,
}

/// The settings with which Confluent's and Debezium's sinks make a row.
pub(super) struct JdbcLayout {
    /// The fields besides the key that are written; all if it is empty. An entry is `FIELD` or `TOPIC:FIELD`.
    pub(super) fields: Vec<String>,
    pub(super) excluded_fields: Vec<String>,
    /// The column for a value that has no fields.
    pub(super) value_column: String,
    pub(super) uses_defaults: bool,
    /// Names are in lower case, as PostgreSQL reads them without quotes.
    pub(super) folds_names: bool,
    pub(super) zone: Zone,
    /// The connector's word in place of `pk` in the names `pk.mode` and `pk.fields`.
    pub(super) key_prefix: &'static str,
}

#[derive(Clone, Copy, PartialEq)]
pub(super) enum KeyMode {
    None,
    /// Topic, partition and offset.
    Kafka,
    RecordKey,
    RecordValue,
}

pub(super) struct Layout {
    dialect: Dialect,
    pub(super) mode: KeyMode,
    pub(super) key_names: Vec<String>,
    /// For errors, which name the settings of the key as the user writes them.
    pub(super) key_prefix: &'static str,
    pub(super) jdbc: Option<JdbcLayout>,
}

impl JdbcLayout {
    fn wants(&self, topic: &str, field: &str) -> bool {
        let has = |entries| for_topic(entries, topic).any(|name| name == field);
        (self.fields.is_empty() || has(&self.fields)) && !has(&self.excluded_fields)
    }
}

/// Returns the fields that the entries of a list name in this topic.
fn for_topic<'e>(entries: &'e [String], topic: &'e str) -> impl Iterator<Item = &'e str> {
    entries
        .iter()
        .filter_map(move |entry| match entry.split_once(':') {
            Some((listed, field)) => (listed == topic).then_some(field),
            None => Some(entry.as_str()),
        })
}

impl Layout {
    /// Reads the settings of the key. `jdbc` is set under the class names of Confluent's and Debezium's sinks.
    pub(super) fn new(
        config: &Config,
        dialect: Dialect,
        jdbc: Option<JdbcLayout>,
    ) -> Result<Self, Error> {
        let key_prefix = jdbc.as_ref().map_or("pk", |jdbc| jdbc.key_prefix);
        let mut key_names: Vec<String> = config.get("pk.fields")?;
        let mode = match (chosen(config, "pk.mode")?.as_str(), key_names.len()) {
            ("kafka", 0) => {
                key_names.extend(
                    ["topic", "partition", "offset"].map(|part| format!("__connect_{part}")),
                );
                KeyMode::Kafka
            }
            ("kafka", 3) => KeyMode::Kafka,
            ("record_key", _) => KeyMode::RecordKey,
            ("record_value", 1..) => KeyMode::RecordValue,
            // These classes are more lenient: without names all fields are the key, and `none` ignores any names.
            ("record_value", 0) if jdbc.is_some() => KeyMode::RecordValue,
            ("none", count) if count == 0 || jdbc.is_some() => KeyMode::None,
            (mode, count) => {
                return Err(Error::config(format!(
                    "{key_prefix}.fields cannot have {count} names with {key_prefix}.mode={mode}"
                )));
            }
        };

        Ok(Self {
            dialect,
            mode,
            key_names,
            key_prefix,
            jdbc,
        })
    }

    /// Returns the cells of the primary key, and then those of the other fields of `row`.
    /// A delete has no `row`. A key or a value without fields counts as a single field.
    pub(super) fn cells(
        &self,
        record: &SinkRecord,
        row: Option<Typed<'_>>,
    ) -> Result<Vec<Cell>, Error> {
        let value_column = self
            .jdbc
            .as_ref()
            .map_or("value", |jdbc| &jdbc.value_column);
        let mut fields = row
            .map(|row| row.fields_or(value_column))
            .unwrap_or_default();
        if self.jdbc.as_ref().is_some_and(|jdbc| jdbc.uses_defaults) {
            for (_, field) in fields.iter_mut().filter(|(_, field)| field.value.is_null()) {
                field.value = field
                    .schema
                    .and_then(|schema| schema.default_value())
                    .unwrap_or(field.value);
            }
        }

        let mut cells = match self.mode {
            KeyMode::None => Vec::new(),
            KeyMode::Kafka => {
                // `sql-sink` takes the name from before the transforms, so that merged topics cannot share a key.
                let topic = if self.jdbc.is_some() {
                    &record.topic
                } else {
                    &record.original_topic
                };
                let values: [Value; 3] = [
                    (**topic).into(),
                    record.original_partition.into(),
                    record.offset.into(),
                ];
                let named = self.key_names.iter().zip(&values).map(|(name, value)| {
                    (
                        name.as_str(),
                        Typed {
                            schema: None,
                            value,
                        },
                    )
                });
                self.key(&named.collect::<Vec<_>>())?
            }
            KeyMode::RecordKey => self.key(
                &Typed::from(&record.key)
                    .fields_or(self.key_names.first().map_or("key", String::as_str)),
            )?,
            KeyMode::RecordValue => self.key(&fields)?,
        };

        let key_count = cells.len();
        if let Some(jdbc) = self
            .jdbc
            .as_ref()
            .filter(|jdbc| !jdbc.excluded_fields.is_empty())
        {
            let mut excluded =
                for_topic(&jdbc.excluded_fields, &record.topic).map(|name| self.name(name));
            if let Some(name) = excluded.find(|name| cells.iter().any(|key| key.name == *name)) {
                return Err(Error::new(format!(
                    "the field {name} is excluded, but the primary key needs it"
                )));
            }
        }

        // A field that is a column of the key has its cell already.
        let is_key = false;
        for (name, field) in fields {
            let column = self.name(name);
            if self
                .jdbc
                .as_ref()
                .is_none_or(|jdbc| jdbc.wants(&record.topic, name))
                && cells[..key_count].iter().all(|key| key.name != column)
            {
                cells.push(self.cell(name, field, is_key)?);
            }
        }
        Ok(cells)
    }

    fn key(&self, fields: &[(&str, Typed<'_>)]) -> Result<Vec<Cell>, Error> {
        let names: Vec<_> = match self.key_names.as_slice() {
            // A delete without a key would have no condition.
            [] if fields.is_empty() => return Err(Error::data("the record's key has no fields")),
            [] => fields.iter().map(|(name, _)| *name).collect(),
            names => names.iter().map(String::as_str).collect(),
        };

        let cell = |name| match fields
            .iter()
            .find(|(known, field)| *known == name && !field.value.is_null())
        {
            Some((_, field)) => self.cell(name, *field, true),
            None => Err(Error::data(format!(
                "the record has no value for the primary key column {name}; check {0}.mode and {0}.fields",
                self.key_prefix
            ))),
        };
        names.into_iter().map(cell).collect()
    }

    /// Returns the name of a table or column in the database.
    pub(super) fn name(&self, name: &str) -> String {
        let folds = self.jdbc.as_ref().is_some_and(|jdbc| jdbc.folds_names);
        if folds {
            name.to_ascii_lowercase()
        } else {
            name.to_owned()
        }
    }

    /// Returns the cell of a field: its literal and type for a new column, and its forms for columns of other
    /// types.
    pub(super) fn cell(&self, name: &str, field: Typed<'_>, is_key: bool) -> Result<Cell, Error> {
        let dialect = self.dialect;
        dialect.check_name(name)?;
        let is_unchanged = !is_key && field.is_unchanged();
        let cell = |field: Typed<'_>| Cell {
            name: self.name(name),
            literal: dialect.literal(field),
            column_type: dialect.column_type(field, is_key),
            kind: if is_unchanged {
                None
            } else {
                field.schema.map(Kind::of_schema)
            },
            is_key,
            forms: Vec::new(),
            is_unchanged,
        };

        // A placeholder may still be sent, and a JSON column accepts it only as a JSON string.
        if is_unchanged {
            return Ok(Cell {
                forms: vec![(Holder::Json, dialect.string(&format!("\"{UNAVAILABLE}\"")))],
                ..cell(field)
            });
        }
        // `logical::read` converts those of Debezium's types that need it, and returns `None` for any other field.
        let Some(logical) =
            logical::read(field).map_err(|error| Error::data(format!("field {name}: {error}")))?
        else {
            let plain = Cell {
                forms: Vec::from_iter(other_form(dialect, field)),
                ..cell(field)
            };
            return self.for_jdbc_tables(plain, field);
        };

        // Such a type is written as readable text. `form` says how the record encodes it, and a column that holds
        // this encoding gets the raw value instead.
        let kind = logical.kind;
        let form = logical.form;
        let text = logical.readable();
        let mut cell = cell(Typed {
            schema: Some(&kind.schema()),
            value: &text,
        });

        let raw = dialect.literal(Typed {
            schema: None,
            value: field.value,
        });
        // Without a kind the cell widens no column. A column of numbers takes the raw value, and must not become
        // text.
        if kind == Kind::Text {
            cell.kind = None;
        }
        match form {
            Form::Iso => {}
            Form::ScaleAndBytes => cell.forms.push((Holder::Json, raw)),
            Form::Bits => cell.forms.push((Holder::Binary, raw)),
            Form::Millis | Form::Nanos | Form::Duration => cell.forms.push((Holder::Integer, raw)),
        }
        match (dialect, form, text.as_str()) {
            (Dialect::MySql, Form::Bits, Some(bits)) => {
                cell.forms.push((Holder::Bits, format!("b'{bits}'")))
            }
            (Dialect::Postgres, Form::Duration, _) => {
                cell.column_type = Some("interval".to_owned())
            }
            _ => {}
        }
        Ok(cell)
    }

    /// Adds the forms for tables that Confluent's sink has created. That sink stores Debezium's times as numbers,
    /// Connect's too in SQLite, and otherwise a timestamp as the local time in `db.timezone`.
    fn for_jdbc_tables(&self, mut cell: Cell, field: Typed<'_>) -> Result<Cell, Error> {
        let (Some(jdbc), Some(schema)) = (&self.jdbc, field.schema) else {
            return Ok(cell);
        };

        // `as_ms` has a value for Connect's times. Debezium's are integers whose schema has a name.
        let stored_ms = if self.dialect == Dialect::Sqlite {
            field.value.as_ms()
        } else {
            None
        };
        let number = stored_ms.or(schema.name().and(field.value.as_i64()));
        if let Some(number) = number {
            cell.forms.push((Holder::Integer, number.to_string()));
        }
        // A new column gets no zone either, where `sql-sink` would choose `timestamptz`.
        if schema.name() == Some(TIMESTAMP) && self.dialect == Dialect::Postgres {
            cell.column_type = Some("timestamp".to_owned());
        }

        if matches!(field.value, Value::Timestamp(_)) && !jdbc.zone.is_utc() {
            let local = Kind::Instant
                .micros(field.value)
                .and_then(|us| jdbc.zone.local(us));
            let local = local.ok_or_else(|| {
                Error::data(format!(
                    "the timestamp in the record's field {} cannot be converted to the time zone in db.timezone",
                    cell.name
                ))
            })?;
            let without_zone = Some("");
            cell.forms.push((
                Holder::LocalTime,
                self.dialect.string(&moment_text(local, without_zone)),
            ));
        }
        Ok(cell)
    }
}

/// Returns a value as a column of PostgreSQL takes it whose type is not the one that the sink would choose.
fn other_form(dialect: Dialect, field: Typed<'_>) -> Option<(Holder, String)> {
    if dialect != Dialect::Postgres {
        return None;
    }
    match field.value {
        // MySQL's BOOLEAN is a number in a snapshot, and a boolean after a statement that names it so.
        Value::Boolean(truth) => Some((Holder::Integer, u8::from(*truth).to_string())),
        // Debezium's numbers without a scale are structs, so a new column for an array of them is JSON.
        Value::Array(items) => {
            let schema = field.schema?.value_schema()?;
            if schema.kind().is_primitive() {
                return None;
            }
            let number = |item| {
                let logical = logical::read(field.item(item)).ok()??;
                Some(match logical.value.as_str() {
                    Some(digits) => format!("\"{digits}\""),
                    None => "NULL".to_owned(),
                })
            };
            let numbers: Vec<_> = items.iter().map(number).collect::<Option<_>>()?;
            let array = format!("{{{}}}", numbers.join(","));
            Some((Holder::Array, dialect.string(&array)))
        }
        _ => None,
    }
}
