//! The kinds of columns, and how each reads the text of its values.

use base64::prelude::{BASE64_STANDARD, Engine};

use super::{Value, array, from_hex, json, number, time};

#[derive(Debug, Clone, PartialEq)]
pub(crate) enum Kind {
    /// Also every type that is known only by its text, such as an enum, a range or a UUID.
    Text,
    Boolean,
    Number,
    Float32,
    Float64,
    Bytes,
    /// A date or a timestamp.
    Moment,
    /// The value of a `TIME` column.
    Clock,
    Json,
    /// A shape of MySQL: four bytes of its reference system, and its well-known binary.
    Geometry,
    /// A value of MongoDB. JSON columns do not keep the order of fields, so it counts only in a key.
    Bson {
        is_key: bool,
    },
    Array(Box<Kind>),
}

impl Kind {
    /// Reads a value's text. A text that is no value of this kind stays as it is.
    pub(crate) fn read(&self, text: &str) -> Value {
        self.parse(text)
            .unwrap_or_else(|| Value::Text(text.to_owned()))
    }

    /// Gives a value of a column of another kind the form of this one, where that loses nothing.
    pub(crate) fn adopt(&self, value: Value) -> Value {
        match (self, value) {
            (Self::Text, Value::Number(text)) => Value::Text(text),
            (Self::Text, value) => value,
            (_, Value::Text(text)) => self.parse(&text).unwrap_or(Value::Text(text)),
            (Self::Array(_) | Self::Geometry | Self::Bson { .. }, Value::Json(text)) => {
                self.parse(&text).unwrap_or(Value::Json(text))
            }
            (Self::Array(item), Value::List(items)) => {
                let adopt = |value| match value {
                    Value::List(_) => self.adopt(value),
                    _ => item.adopt(value),
                };
                Value::List(items.into_iter().map(adopt).collect())
            }
            (_, value) => value,
        }
    }

    /// Returns the value in a form in which equal values are identical, however their sides write them.
    /// `None` if the text stays as it is, because this kind is `Text` or the text is no value of it.
    fn parse(&self, text: &str) -> Option<Value> {
        Some(match self {
            Self::Text => return None,
            Self::Boolean => match text {
                "t" | "true" | "1" => Value::truth(true),
                "f" | "false" | "0" => Value::truth(false),
                _ => return None,
            },
            Self::Number => Value::Number(number::normalized(text)?),
            // The text is rounded to 32 bits first, since `0.1` is another number there than in 64 bits.
            Self::Float32 => Value::float(text.parse::<f32>().ok()?.into()),
            Self::Float64 => Value::float(text.parse().ok()?),
            // PostgreSQL writes hexadecimal digits, and JSON has Base64.
            Self::Bytes => Value::Bytes(match text.strip_prefix("\\x") {
                Some(digits) => from_hex(digits.as_bytes())?,
                None => BASE64_STANDARD.decode(text).ok()?,
            }),
            Self::Moment => Value::Moment(time::parse_moment(text)?),
            Self::Clock => Value::Clock(time::parse_clock(text)?),
            Self::Json => Value::Json(json::normalized(text)?),
            // A change event has a shape as JSON. MySQL stores 0 for a shape without a reference system.
            Self::Geometry => {
                let shape: serde_json::Value = serde_json::from_str(text).ok()?;
                let binary = BASE64_STANDARD.decode(shape["wkb"].as_str()?).ok()?;
                Self::geometry(shape["srid"].as_i64().unwrap_or(0), &binary)?
            }
            #[cfg(feature = "mongodb")]
            Self::Bson { is_key } => super::document::from_json(text, *is_key)?,
            #[cfg(not(feature = "mongodb"))]
            Self::Bson { .. } => return None,
            Self::Array(item) => array::parse(text, item)?,
        })
    }

    /// Returns a shape as MySQL stores it.
    pub(crate) fn geometry(reference_system: i64, binary: &[u8]) -> Option<Value> {
        let system = i32::try_from(reference_system).ok()?;
        Some(Value::Bytes([&system.to_le_bytes(), binary].concat()))
    }
}
