//! The formats of files. A record is checked when it arrives, so that no single one can spoil a whole file.

use std::io::Write;

use flate2::Compression;
use flate2::write::GzEncoder;
use klamm_connect_api::Error;
use klamm_connect_api::config::Config;
use klamm_connect_api::data::{SchemaAndValue, Value, json};

use super::shape::{Shape, Types};
use crate::change::Typed;
use crate::plain::Plain;
use crate::text_format::TextFormat;

#[derive(Clone)]
pub(super) struct Format {
    pub(super) encoding: Encoding,
    pub(super) types: Types,
    /// The end of a file's name, with its dot.
    pub(super) extension: String,
}

#[derive(Clone)]
pub(super) enum Encoding {
    Lines {
        line: Line,
        end: String,
        is_gzip: bool,
    },
    #[cfg(feature = "avro")]
    Avro { is_deflated: bool },
    #[cfg(feature = "parquet")]
    Parquet(::parquet::basic::Compression),
}

#[derive(Clone, Copy)]
pub(super) enum Line {
    Json,
    /// JSON as Confluent's sink writes it.
    PlainJson(Plain),
    Bytes,
}

/// The prepared records of one future file.
pub(super) struct Draft {
    pub(super) first_offset: i64,
    pub(super) shape: Shape,
    pub(super) values: Vec<Value>,
}

impl Format {
    pub(super) fn new(config: &Config) -> Result<Self, Error> {
        let (encoding, extension) = match config.get::<String>("format")?.as_str() {
            "json" => (
                Encoding::Lines {
                    line: Line::Json,
                    end: "\n".to_owned(),
                    is_gzip: false,
                },
                ".jsonl",
            ),
            #[cfg(feature = "avro")]
            "avro" => (Encoding::Avro { is_deflated: true }, ".avro"),
            #[cfg(feature = "parquet")]
            "parquet" => (
                Encoding::Parquet(::parquet::basic::Compression::SNAPPY),
                ".parquet",
            ),
            other => {
                return Err(Error::config(format!(
                    "format={other} needs a build with the cargo feature {other}"
                )));
            }
        };
        Ok(Self {
            encoding,
            types: Types::All,
            extension: extension.to_owned(),
        })
    }

    pub(super) fn has_schema(&self) -> bool {
        !matches!(self.encoding, Encoding::Lines { .. })
    }

    pub(super) fn is_parquet(&self) -> bool {
        #[cfg(feature = "parquet")]
        return matches!(self.encoding, Encoding::Parquet(_));
        #[cfg(not(feature = "parquet"))]
        false
    }

    /// Converts a record's value for its file. For Avro and Parquet it returns the row with its shape, the types of
    /// its columns. For lines, which have no columns, it returns the line's bytes and `Shape::Unknown`.
    pub(super) fn prepare(&self, value: &SchemaAndValue) -> Result<(Shape, Value), Error> {
        let whole = Typed::from(value);
        let line = match (&self.encoding, &value.value) {
            (
                Encoding::Lines {
                    line: Line::Json, ..
                },
                _,
            ) => TextFormat::Json.print(value),
            (
                Encoding::Lines {
                    line: Line::PlainJson(plain),
                    ..
                },
                _,
            ) => json::to_vec(&plain.value(whole)),
            (Encoding::Lines { .. }, Value::Bytes(bytes)) => bytes.clone(),
            (Encoding::Lines { .. }, _) => {
                return Err(Error::data(
                    "the record's value is not a byte array; use ByteArrayConverter",
                ));
            }
            #[cfg(any(feature = "avro", feature = "parquet"))]
            _ => {
                // A row needs a column, so a value without fields becomes the column `value`.
                let fields = whole.fields().filter(|fields| !fields.is_empty());
                return super::shape::of_fields(
                    fields.unwrap_or_else(|| vec![("value", whole)]),
                    self.types,
                );
            }
        };
        Ok((Shape::Unknown, line.into()))
    }

    pub(super) fn encode(
        &self,
        draft: &Draft,
    ) -> Result<Vec<u8>, Box<dyn std::error::Error + Send + Sync>> {
        Ok(match &self.encoding {
            Encoding::Lines { end, is_gzip, .. } => {
                let lines = draft.values.iter().filter_map(Value::as_bytes);
                let text = lines
                    .flat_map(|line| [line, end.as_bytes()])
                    .collect::<Vec<_>>()
                    .concat();
                if *is_gzip { gzip(&text)? } else { text }
            }
            #[cfg(feature = "avro")]
            Encoding::Avro { is_deflated } => super::avro::encode(draft, *is_deflated)?,
            #[cfg(feature = "parquet")]
            Encoding::Parquet(compression) => super::parquet::encode(draft, *compression)?,
        })
    }
}

fn gzip(text: &[u8]) -> std::io::Result<Vec<u8>> {
    let mut encoder = GzEncoder::new(Vec::new(), Compression::default());
    encoder.write_all(text)?;
    encoder.finish()
}
