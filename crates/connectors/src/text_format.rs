//! The setting `format` of connectors that exchange one piece of text for each record.

use klamm_connect_api::config::{Config, Setting};
use klamm_connect_api::data::{SchemaAndValue, Value, json};
use klamm_connect_api::{Error, SinkRecord};

use crate::change::Typed;

#[derive(Clone, Copy, PartialEq)]
pub(crate) enum TextFormat {
    Text,
    Json,
}

impl TextFormat {
    pub(crate) fn setting(default: &str) -> Setting {
        Setting::string("format")
            .default(default)
            .one_of(&["text", "json"])
            .doc("The format of record values: text or json.")
    }

    pub(crate) fn new(config: &Config) -> Result<Self, Error> {
        Ok(if config.get::<String>("format")? == "text" {
            Self::Text
        } else {
            Self::Json
        })
    }

    pub(crate) fn parse(self, bytes: &[u8]) -> Result<SchemaAndValue, Error> {
        match self {
            Self::Text => Ok(String::from_utf8_lossy(bytes).into_owned().into()),
            Self::Json => json::from_slice(without_mark(bytes)).map(SchemaAndValue::schemaless),
        }
    }

    pub(crate) fn print(self, value: &SchemaAndValue) -> Vec<u8> {
        match (self, &value.value) {
            (Self::Text, Value::Bytes(bytes)) => bytes.clone(),
            (Self::Text, _) => Typed::from(value).text().into(),
            (Self::Json, _) => json::to_vec(&Typed::from(value).readable()),
        }
    }

    /// Returns one line for each record that is no tombstone.
    pub(crate) fn lines(self, records: &[SinkRecord]) -> Vec<u8> {
        let mut lines = Vec::new();
        for value in values(records) {
            lines.extend(self.print(value));
            lines.push(b'\n');
        }
        lines
    }
}

/// Returns the values of the records that are no tombstones.
pub(crate) fn values(records: &[SinkRecord]) -> impl Iterator<Item = &SchemaAndValue> {
    records
        .iter()
        .map(|record| &record.value)
        .filter(|value| !value.value.is_null())
}

/// Strips the byte-order mark of UTF-8.
pub(crate) fn without_mark(bytes: &[u8]) -> &[u8] {
    bytes.strip_prefix("\u{feff}".as_bytes()).unwrap_or(bytes)
}

pub(crate) fn without_line_end(line: &[u8]) -> &[u8] {
    let line = line.strip_suffix(b"\n").unwrap_or(line);
    line.strip_suffix(b"\r").unwrap_or(line)
}
