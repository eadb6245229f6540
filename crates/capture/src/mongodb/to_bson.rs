//! Values as BSON: exactly, or refused.

use bson::oid::ObjectId;
use bson::spec::BinarySubtype;
use bson::{Binary, Bson, DateTime, Document, Uuid};
use klamm_connect_api::Error;
use klamm_connect_api::data::Value;

use super::extended_json;
use super::from_bson::{EXTENDED, OBJECT_ID};
use crate::change::Typed;
use crate::logical;
use crate::types::Kind;

/// The form of timestamps. MongoDB's dates end at milliseconds.
#[derive(Clone, Copy, PartialEq)]
pub(super) enum Timestamps {
    Date,
    Truncate,
    Text,
    /// As the Java sinks have it: Connect's own dates and times are dates, and no other name of a schema counts.
    AsGiven,
}

impl Timestamps {
    pub(super) fn document(self, fields: Vec<(&str, Typed<'_>)>) -> Result<Document, Error> {
        let named = |name, error: Error| Error::data(format!("{name}: {error}"));
        let field = |(name, field)| {
            Ok((
                String::from(name),
                self.value(field).map_err(|error| named(name, error))?,
            ))
        };
        fields.into_iter().map(field).collect()
    }

    pub(super) fn value(self, field: Typed<'_>) -> Result<Bson, Error> {
        match (field.value, field.schema) {
            (Value::Null, _) => return Ok(Bson::Null),
            (Value::Timestamp(ms) | Value::Date(ms), _) if self != Self::Text => {
                return Ok(DateTime::from_millis(*ms).into());
            }
            (Value::Time(ms), _) if self == Self::AsGiven => {
                return Ok(DateTime::from_millis(*ms).into());
            }
            _ if self == Self::AsGiven => return self.plain(field),
            (Value::String(text), Some(schema)) if schema.name() == Some(OBJECT_ID) => {
                return Ok(ObjectId::parse_str(text)
                    .map_err(|_| Error::data("it is not an ObjectId"))?
                    .into());
            }
            (Value::String(text), Some(schema)) if schema.parameters().contains_key(EXTENDED) => {
                return extended_json::read(text);
            }
            _ => {}
        }

        match (logical::read(field)?, field.schema) {
            (Some(logical), _) => self.logical(field, logical.kind, &logical.value),
            (None, Some(schema)) if schema.name().is_some() => {
                self.logical(field, Kind::of_schema(schema), field.value)
            }
            _ => self.plain(field),
        }
    }

    fn logical(self, field: Typed<'_>, kind: Kind, value: &Value) -> Result<Bson, Error> {
        match (kind, value) {
            (Kind::Numeric, Value::String(text)) => decimal(text),
            (Kind::Uuid, Value::String(text)) => Ok(Uuid::parse_str(text)
                .map_err(|_| Error::data("it is not a UUID"))?
                .into()),
            (Kind::Date | Kind::Timestamp | Kind::Instant, _) if self != Self::Text => {
                self.date(field, kind, value)
            }
            (Kind::Date | Kind::Timestamp | Kind::Instant | Kind::Time, _) => {
                Ok(field.text().into())
            }
            _ => self.plain(Typed {
                schema: field.schema,
                value,
            }),
        }
    }

    fn date(self, field: Typed<'_>, kind: Kind, value: &Value) -> Result<Bson, Error> {
        const SETTING: &str = "timestamp.handling.mode";
        // The text has the digits beyond microseconds too.
        let text = field.text();
        let us = if text.ends_with("infinity") {
            None
        } else {
            kind.micros(value)
        };
        let us = us.ok_or_else(|| {
            Error::data(format!(
                "{text:.40} is not a valid MongoDB date; set {SETTING}=string"
            ))
        })?;

        let fraction = text.split_once('.').map_or("", |(_, fraction)| fraction);
        if self == Self::Date
            && fraction
                .bytes()
                .take_while(u8::is_ascii_digit)
                .skip(3)
                .any(|digit| digit != b'0')
        {
            return Err(Error::data(format!(
                "{text:.40} is finer than MongoDB's milliseconds; set {SETTING} to truncate or string"
            )));
        }
        Ok(DateTime::from_millis(us.div_euclid(1000)).into())
    }

    /// Converts a value by its type alone, without regard to its schema's name.
    fn plain(self, field: Typed<'_>) -> Result<Bson, Error> {
        Ok(match field.value {
            Value::Null => Bson::Null,
            Value::Boolean(truth) => Bson::Boolean(*truth),
            Value::Int8(number) => Bson::Int32((*number).into()),
            Value::Int16(number) => Bson::Int32((*number).into()),
            Value::Int32(number) => Bson::Int32(*number),
            Value::Int64(number) => Bson::Int64(*number),
            Value::Float32(number) => Bson::Double((*number).into()),
            Value::Float64(number) => Bson::Double(*number),
            Value::String(text) => Bson::String(text.clone()),
            Value::Bytes(bytes) => Binary {
                subtype: BinarySubtype::Generic,
                bytes: bytes.clone(),
            }
            .into(),
            Value::Decimal(number) => decimal(&format!(
                "{}E{}",
                number.unscaled(),
                -i64::from(number.scale())
            ))?,
            // `value` has already handled those that become BSON dates.
            Value::Date(_) | Value::Time(_) | Value::Timestamp(_) => Bson::String(field.text()),
            Value::Array(items) => Bson::Array(
                items
                    .iter()
                    .map(|item| self.value(field.item(item)))
                    .collect::<Result<_, _>>()?,
            ),
            Value::Map(_) | Value::Struct(_) => {
                let fields = field.fields().ok_or_else(|| {
                    Error::data(
                        "a map whose keys are not strings cannot be stored as a MongoDB document",
                    )
                })?;
                Bson::Document(self.document(fields)?)
            }
        })
    }
}

fn decimal(text: &str) -> Result<Bson, Error> {
    let refused = |_| {
        Error::data(format!(
            "{text:.60} does not fit the 34 digits of Decimal128; convert it to a string with the transform Cast"
        ))
    };
    text.parse().map(Bson::Decimal128).map_err(refused)
}
