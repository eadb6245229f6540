//! From a record to the cells of a row, by `pk.mode` and `pk.fields`.

use klamm_connect_api::config::Config;
use klamm_connect_api::data::Value;
use klamm_connect_api::{Error, SinkRecord};

use super::debezium;
use super::dialect::Dialect;
use crate::change::Typed;

pub(super) struct Cell {
    pub(super) name: String,
    pub(super) literal: String,
    /// `None` for a null without a schema, which cannot create a column.
    pub(super) column_type: Option<String>,
    pub(super) is_key: bool,
    /// The literal of a Debezium time or decimal as the record has it, for a column that holds that form.
    pub(super) raw: Option<String>,
    /// The value is a placeholder, and an upsert has to keep what the row has.
    pub(super) is_unchanged: bool,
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
    key_names: Vec<String>,
}

impl Layout {
    pub(super) fn new(config: &Config, dialect: Dialect) -> Result<Self, Error> {
        let mut key_names: Vec<String> = config.get("pk.fields")?;
        let mode = match (config.get::<String>("pk.mode")?.as_str(), key_names.len()) {
            ("kafka", 0) => {
                key_names.extend(["topic", "partition", "offset"].map(|part| format!("__connect_{part}")));
                KeyMode::Kafka
            }
            ("kafka", 3) => KeyMode::Kafka,
            ("record_key", _) => KeyMode::RecordKey,
            ("record_value", 1..) => KeyMode::RecordValue,
            ("none", 0) => KeyMode::None,
            (mode, count) => {
                return Err(Error::config(format!(
                    "pk.fields cannot have {count} names with pk.mode={mode}"
                )));
            }
        };
        Ok(Self { dialect, mode, key_names })
    }

    /// Returns the cells of the primary key, and then those of the other fields of `row`.
    pub(super) fn cells(&self, record: &SinkRecord, row: Option<Typed<'_>>) -> Result<Vec<Cell>, Error> {
        let fields = row.map(|row| row.fields_or("value")).unwrap_or_default();
        let mut cells = match self.mode {
            KeyMode::None => Vec::new(),
            KeyMode::Kafka => {
                let values: [Value; 3] =
                    [(*record.original_topic).into(), record.original_partition.into(), record.offset.into()];
                let named = self
                    .key_names
                    .iter()
                    .zip(&values)
                    .map(|(name, value)| (name.as_str(), Typed { schema: None, value }));
                self.key(&named.collect::<Vec<_>>())?
            }
            KeyMode::RecordKey => self.key(
                &Typed::from(&record.key).fields_or(self.key_names.first().map_or("key", String::as_str)),
            )?,
            KeyMode::RecordValue => self.key(&fields)?,
        };
        let key_count = cells.len();
        for (name, field) in fields {
            if cells[..key_count].iter().all(|key| key.name != name) {
                cells.push(self.cell(name, field, false)?);
            }
        }
        Ok(cells)
    }

    fn key(&self, fields: &[(&str, Typed<'_>)]) -> Result<Vec<Cell>, Error> {
        let names: Vec<_> = match self.key_names.as_slice() {
            // A delete without a key would have no condition.
            [] if fields.is_empty() => return Err(Error::data("its key has no fields")),
            [] => fields.iter().map(|(name, _)| *name).collect(),
            names => names.iter().map(String::as_str).collect(),
        };
        let cell = |name| match fields.iter().find(|(known, field)| *known == name && !field.value.is_null())
        {
            Some((_, field)) => self.cell(name, *field, true),
            None => Err(Error::data(format!(
                "it has no value for the primary key column {name}; check pk.mode and pk.fields"
            ))),
        };
        names.into_iter().map(cell).collect()
    }

    fn cell(&self, name: &str, field: Typed<'_>, is_key: bool) -> Result<Cell, Error> {
        self.dialect.check_name(name)?;
        let cell = |field, raw| Cell {
            name: name.to_owned(),
            literal: self.dialect.literal(field),
            column_type: self.dialect.column_type(field, is_key),
            is_key,
            raw,
            is_unchanged: !is_key && field.is_unchanged(),
        };
        match debezium::read(field) {
            None => Ok(cell(field, None)),
            Some((kind, None)) if !field.value.is_null() => {
                Err(Error::data(format!("its field {name} is no {kind:?}")))
            }
            Some((kind, text)) => Ok(cell(
                Typed { schema: Some(&kind.schema()), value: &text.into() },
                Some(self.dialect.literal(field)),
            )),
        }
    }
}
