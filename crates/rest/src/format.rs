//! The forms that a key or value has in JSON.

use std::str::FromStr;

use base64::Engine;
use base64::alphabet::STANDARD;
use base64::engine::{DecodePaddingMode, GeneralPurpose, GeneralPurposeConfig};
use klamm_serdes::{Deserializer, Payload, SchemaType};
use serde_json::Value;
use serde_json::value::RawValue;

use crate::problem::{Problem, Result, UNFIT_VALUE};

const BASE64: GeneralPurpose = GeneralPurpose::new(
    &STANDARD,
    GeneralPurposeConfig::new().with_decode_padding_mode(DecodePaddingMode::Indifferent),
);

#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub(crate) enum Format {
    Binary,
    Json,
    String,
    Avro,
    JsonSchema,
    Protobuf,
}

/// Each with its name and its media type in version 2.
const FORMATS: [(Format, &str, &str); 6] = [
    (
        Format::Binary,
        "BINARY",
        "application/vnd.kafka.binary.v2+json",
    ),
    (Format::Json, "JSON", "application/vnd.kafka.json.v2+json"),
    (
        Format::String,
        "STRING",
        "application/vnd.kafka.string.v2+json",
    ),
    (Format::Avro, "AVRO", "application/vnd.kafka.avro.v2+json"),
    (
        Format::JsonSchema,
        "JSONSCHEMA",
        "application/vnd.kafka.jsonschema.v2+json",
    ),
    (
        Format::Protobuf,
        "PROTOBUF",
        "application/vnd.kafka.protobuf.v2+json",
    ),
];

impl FromStr for Format {
    type Err = String;

    fn from_str(name: &str) -> std::result::Result<Self, String> {
        let found = FORMATS
            .iter()
            .find(|(_, own, _)| own.eq_ignore_ascii_case(name));
        found.map(|(format, ..)| *format).ok_or_else(|| {
            format!(
                "{name:.100} is not one of {}",
                FORMATS.map(|(_, own, _)| own).join(", ")
            )
        })
    }
}

impl Format {
    /// Returns the formats that a header `Content-Type` or `Accept` names.
    pub(crate) fn named_in(header: &str) -> Vec<Self> {
        let header = header.to_ascii_lowercase();
        FORMATS
            .iter()
            .filter(|(.., media_type)| header.contains(media_type))
            .map(|(format, ..)| *format)
            .collect()
    }

    pub(crate) fn of_schema(schema_type: &SchemaType) -> Option<Self> {
        FORMATS
            .iter()
            .map(|(format, ..)| *format)
            .find(|format| format.schema_type().as_ref() == Some(schema_type))
    }

    pub(crate) fn name(self) -> &'static str {
        let (_, name, _) = FORMATS[self as usize];
        name
    }

    pub(crate) fn media_type(self) -> &'static str {
        let (.., media_type) = FORMATS[self as usize];
        media_type
    }

    pub(crate) fn schema_type(self) -> Option<SchemaType> {
        match self {
            Self::Avro => Some(SchemaType::Avro),
            Self::JsonSchema => Some(SchemaType::Json),
            Self::Protobuf => Some(SchemaType::Protobuf),
            Self::Binary | Self::Json | Self::String => None,
        }
    }

    /// Returns the bytes of a value in a format without a schema. Numbers in JSON keep their digits.
    pub(crate) fn encode(self, data: &RawValue) -> Result<Vec<u8>> {
        let unfit =
            |wanted| Problem::new(400, format!("data={:.100} is not {wanted}.", data.get()));
        let text = || serde_json::from_str::<String>(data.get());
        match self {
            Self::Binary => text()
                .ok()
                .and_then(|encoded| BASE64.decode(encoded).ok())
                .ok_or_else(|| unfit("a valid base64 string")),
            Self::String => text()
                .map(String::into_bytes)
                .map_err(|_| unfit("a string")),
            _ => Ok(klamm_serdes::unstable::compact_json(data.get()).into_bytes()),
        }
    }

    /// Returns a key or value as one line of JSON.
    pub(crate) async fn decode(
        self,
        payload: Option<Payload<'_>>,
        schemas: &mut Deserializer,
    ) -> Result<String> {
        let Some(payload) = payload else {
            return Ok("null".to_owned());
        };
        let text = || {
            str::from_utf8(payload.bytes).map_err(|_| Problem::new(UNFIT_VALUE, "it is not UTF-8"))
        };
        match self {
            Self::Binary => Ok(format!("\"{}\"", BASE64.encode(payload.bytes))),
            Self::String => Ok(Value::from(text()?).to_string()),
            Self::Json if payload.bytes.is_empty() => Ok("null".to_owned()),
            Self::Json => match serde_json::from_str::<&RawValue>(text()?) {
                Ok(json) => Ok(klamm_serdes::unstable::compact_json(json.get())),
                Err(error) => Err(Problem::new(
                    UNFIT_VALUE,
                    format!("it is not JSON: {error}"),
                )),
            },
            _ => Ok(schemas.to_standard_json(payload).await?),
        }
    }
}

pub(crate) fn to_base64(bytes: &[u8]) -> String {
    BASE64.encode(bytes)
}

pub(crate) fn from_base64(text: &str) -> Option<Vec<u8>> {
    BASE64.decode(text).ok()
}
