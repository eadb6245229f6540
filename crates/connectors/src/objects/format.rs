//! The formats of files. A record is checked when it arrives, so that no single one can spoil a whole file.

use klamm_connect_api::Error;
use klamm_connect_api::config::Config;
use klamm_connect_api::data::{SchemaAndValue, Value};

use super::shape::{self, Shape};
use crate::change::Typed;
use crate::text_format::TextFormat;

#[derive(Clone, Copy, PartialEq)]
pub(super) enum Format {
    Json,
    #[cfg(feature = "avro")]
    Avro,
    #[cfg(feature = "parquet")]
    Parquet,
}

/// The prepared records of one future file.
pub(super) struct Draft {
    pub(super) first_offset: i64,
    pub(super) shape: Shape,
    pub(super) values: Vec<Value>,
}

impl Format {
    pub(super) fn new(config: &Config) -> Result<Self, Error> {
        match config.get::<String>("format")?.as_str() {
            "json" => Ok(Self::Json),
            #[cfg(feature = "avro")]
            "avro" => Ok(Self::Avro),
            #[cfg(feature = "parquet")]
            "parquet" => Ok(Self::Parquet),
            other => {
                Err(Error::config(format!("format={other} needs a build with the cargo feature {other}")))
            }
        }
    }

    pub(super) fn extension(self) -> &'static str {
        match self {
            Self::Json => "jsonl",
            #[cfg(feature = "avro")]
            Self::Avro => "avro",
            #[cfg(feature = "parquet")]
            Self::Parquet => "parquet",
        }
    }

    pub(super) fn prepare(self, value: &SchemaAndValue) -> Result<(Shape, Value), Error> {
        if self == Self::Json {
            return Ok((Shape::Unknown, TextFormat::Json.print(value).into()));
        }
        let whole = Typed::from(value);
        shape::of_fields(
            whole.fields().filter(|fields| !fields.is_empty()).unwrap_or_else(|| vec![("value", whole)]),
        )
    }

    pub(super) fn encode(self, draft: &Draft) -> Result<Vec<u8>, Box<dyn std::error::Error + Send + Sync>> {
        Ok(match self {
            Self::Json => draft
                .values
                .iter()
                .filter_map(Value::as_bytes)
                .flat_map(|line| [line, b"\n"])
                .collect::<Vec<_>>()
                .concat(),
            #[cfg(feature = "avro")]
            Self::Avro => super::avro::encode(draft)?,
            #[cfg(feature = "parquet")]
            Self::Parquet => super::parquet::encode(draft)?,
        })
    }
}
