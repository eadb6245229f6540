//! Reads Debezium's placeholder, and its logical types that have no [`Kind`] of their own. Every
//! sink uses this module for them.

use klamm_connect_api::Error;
use klamm_connect_api::data::{Decimal, Value};

use crate::types::{Kind, Typed, clock_text, moment_text, time_text};

/// Debezium's stand-in for a large value that an update did not change, and that is not in the log.
pub const UNAVAILABLE: &str = "__debezium_unavailable_value";

/// PostgreSQL's limit. A larger scale would be printed as that many zeros.
const SCALE_MAX: i64 = 16_383;
/// A longer declared length is the bound of a `varbit`, and not the count of its bits.
const PADDED_BITS_MAX: usize = 1 << 16;
/// Milliseconds beyond this are Debezium's infinite timestamps.
const INFINITE_MS: u64 = 9_223_372_036_000_000_000;
/// The placeholder as the item of an array of UUIDs, and as bytes in JSON without a schema.
const UNAVAILABLE_UUID: &str = "b68a35a7-17ad-35b3-af2a-ae46edb4545a";
const UNAVAILABLE_BASE64: &str = "X19kZWJleml1bV91bmF2YWlsYWJsZV92YWx1ZQ==";

/// How a type is written in a record.
#[derive(Clone, Copy, PartialEq)]
pub enum Form {
    Millis,
    Nanos,
    /// ISO 8601 with a `Z` that means nothing.
    Iso,
    ScaleAndBytes,
    /// An interval in microseconds.
    Duration,
    /// Bytes, the least significant one first.
    Bits,
}

const TYPES: [(&str, Kind, Form); 10] = [
    ("time.Timestamp", Kind::Timestamp, Form::Millis),
    ("time.Time", Kind::Time, Form::Millis),
    ("time.NanoTimestamp", Kind::Timestamp, Form::Nanos),
    ("time.NanoTime", Kind::Time, Form::Nanos),
    ("time.IsoTimestamp", Kind::Timestamp, Form::Iso),
    ("time.IsoTime", Kind::Time, Form::Iso),
    ("time.IsoDate", Kind::Date, Form::Iso),
    ("time.MicroDuration", Kind::Text, Form::Duration),
    (
        "data.VariableScaleDecimal",
        Kind::Numeric,
        Form::ScaleAndBytes,
    ),
    ("data.Bits", Kind::Text, Form::Bits),
];

/// A field of one of these types.
pub struct Logical {
    pub kind: Kind,
    pub form: Form,
    /// Microseconds for [`Form::Millis`], and otherwise the exact text; or null.
    pub value: Value,
}

impl Logical {
    /// Returns the value as text, or null.
    pub fn readable(self) -> Value {
        if self.form == Form::Millis {
            time_text(&self.kind.schema(), &self.value).into()
        } else {
            self.value
        }
    }
}

/// Converts a field of one of these types; `None` for a field of any other type. Fails if the value
/// does not fit its schema.
pub fn read(field: Typed<'_>) -> Result<Option<Logical>, Error> {
    let name = field
        .schema
        .and_then(|schema| schema.name()?.strip_prefix("io.debezium."));
    let Some(&(name, kind, form)) =
        name.and_then(|name| TYPES.iter().find(|(known, ..)| *known == name))
    else {
        return Ok(None);
    };

    let value = if field.value.is_null() {
        Some(Value::Null)
    } else {
        convert(field, kind, form)
    };
    let value =
        value.ok_or_else(|| Error::data(format!("a field is not a valid io.debezium.{name}")))?;
    Ok(Some(Logical { kind, form, value }))
}

/// Returns the `value` of a `Logical`; `None` if the field does not have this form or is out of range.
fn convert(Typed { schema, value }: Typed<'_>, kind: Kind, form: Form) -> Option<Value> {
    Some(match form {
        Form::Millis => match value.as_i64()? {
            // Infinity has the same number in milliseconds and in microseconds.
            ms if ms.unsigned_abs() >= INFINITE_MS => ms.into(),
            ms => ms.checked_mul(1000)?.into(),
        },
        Form::Nanos => nanos_text(kind, value.as_i64()?).into(),
        Form::Iso => value.as_str()?.trim_end_matches('Z').into(),
        Form::Duration => duration_text(value.as_i64()?).into(),
        Form::ScaleAndBytes => {
            let scale = value
                .field("scale")?
                .as_i64()
                .filter(|scale| (-SCALE_MAX..=SCALE_MAX).contains(scale))?;
            Decimal::from_bytes(value.field("value")?.as_bytes()?, scale as i32)
                .to_plain_string()
                .into()
        }
        Form::Bits => {
            let length = schema?
                .parameters()
                .get("length")
                .and_then(|text| text.parse().ok());
            let width = length
                .filter(|length| *length <= PADDED_BITS_MAX)
                .unwrap_or(0);

            let bits: String = value
                .as_bytes()?
                .iter()
                .rev()
                .map(|byte| format!("{byte:08b}"))
                .collect();
            // Whole bytes bring zeros of their own, so those are dropped before padding to the declared length.
            let bits = bits.trim_start_matches('0');
            ("0".repeat(width.saturating_sub(bits.len())) + bits).into()
        }
    })
}

fn nanos_text(kind: Kind, ns: i64) -> String {
    let digits = |rest: i64| {
        if rest == 0 {
            String::new()
        } else {
            format!("{rest:03}")
        }
    };
    if kind == Kind::Timestamp {
        return moment_text(ns.div_euclid(1000), Some(&digits(ns.rem_euclid(1000))));
    }

    let sign = if ns < 0 { "-" } else { "" };
    format!(
        "{sign}{}{}",
        clock_text((ns / 1000).abs()),
        digits((ns % 1000).abs())
    )
}

/// Returns a duration in ISO 8601 as Java and PostgreSQL read it, with a sign for each part.
fn duration_text(us: i64) -> String {
    let sign = if us < 0 { "-" } else { "" };
    let us = us.unsigned_abs();
    let minutes = us / 60_000_000;
    let seconds = us / 1_000_000 % 60;
    format!(
        "PT{sign}{}H{sign}{}M{sign}{seconds}.{:06}S",
        minutes / 60,
        minutes % 60,
        us % 1_000_000
    )
}

/// Returns the digits of a time's text that are finer than microseconds, without zeros at their end.
pub fn finer_digits(value: &Value) -> &str {
    let fraction = value
        .as_str()
        .and_then(|text| text.split_once('.'))
        .map_or("", |(_, fraction)| fraction);
    let digits = fraction
        .split(|c: char| !c.is_ascii_digit())
        .next()
        .unwrap_or_default();
    digits.get(6..).unwrap_or_default().trim_end_matches('0')
}

/// Whether a value is [`UNAVAILABLE`] in the form of its type.
pub fn is_placeholder(value: &Value) -> bool {
    match value {
        Value::Array(items) => match items.as_slice() {
            [only] => is_placeholder(only) || only.as_str() == Some(UNAVAILABLE_UUID),
            _ => items
                .iter()
                .map(Value::as_f64)
                .eq(UNAVAILABLE.bytes().map(|byte| Some(byte.into()))),
        },
        Value::Map(map) => map.len() == 1 && map.get(UNAVAILABLE).is_some(),
        Value::String(text) => text.trim_matches('"') == UNAVAILABLE || text == UNAVAILABLE_BASE64,
        _ => value.as_bytes() == Some(UNAVAILABLE.as_bytes()),
    }
}

#[cfg(test)]
mod tests {
    use klamm_connect_api::data::{Schema, Type};

    use super::*;

    #[test]
    fn each_type_has_its_exact_text() {
        for (name, value, text) in [
            (
                "time.Timestamp",
                Value::Int64(-1),
                "1969-12-31T23:59:59.999000",
            ),
            (
                "time.Timestamp",
                Value::Int64(9_223_372_036_825_200_000),
                "infinity",
            ),
            ("time.Time", Value::Int32(34_200_001), "09:30:00.001000"),
            (
                "time.NanoTimestamp",
                Value::Int64(-1),
                "1969-12-31T23:59:59.999999999",
            ),
            ("time.NanoTime", Value::Int64(-1), "-00:00:00.000000001"),
            ("time.IsoDate", "2019-06-25Z".into(), "2019-06-25"),
            (
                "time.MicroDuration",
                Value::Int64(-93_600_000_001),
                "PT-26H-0M-0.000001S",
            ),
            ("data.Bits", Value::Bytes(vec![0b10, 1]), "0100000010"),
        ] {
            let schema = Schema::new(value.kind().unwrap_or(Type::String))
                .named(format!("io.debezium.{name}"));
            assert_eq!(
                Typed {
                    schema: Some(&schema.parameter("length", "10")),
                    value: &value
                }
                .text(),
                text
            );
        }
    }

    #[test]
    fn the_placeholder_reads_the_same_in_every_type() {
        let numbers = Value::Array(
            UNAVAILABLE
                .bytes()
                .map(|it| Value::Int32(it.into()))
                .collect(),
        );
        let uuids = Value::Array(vec![UNAVAILABLE_UUID.into()]);
        for (schema, value) in [
            (Schema::bytes(), UNAVAILABLE.as_bytes().into()),
            (Schema::array(Schema::int32()), numbers),
            (Schema::array(Schema::string()), uuids),
        ] {
            assert_eq!(
                Typed {
                    schema: Some(&schema),
                    value: &value
                }
                .text(),
                UNAVAILABLE
            );
        }
    }
}
