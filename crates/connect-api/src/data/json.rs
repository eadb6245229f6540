//! Values as plain JSON, without schemas: for offsets, and for systems that take documents.
//!
//! Bytes are written in Base64, dates and times in ISO 8601, decimals as numbers with all their digits.

use std::borrow::Cow;

use base64::prelude::{BASE64_STANDARD, Engine};
use serde::{Serialize, Serializer};
use serde_json::Value as Json;
use serde_json::value::RawValue;

use super::{Digits, Value, civil_from_ms};
use crate::Error;

/// Returns the value as JSON text.
pub fn to_string(value: &Value) -> String {
    serde_json::to_string(value).expect("all keys are written as strings")
}

/// Returns the value as JSON text in UTF-8.
pub fn to_vec(value: &Value) -> Vec<u8> {
    to_string(value).into_bytes()
}

/// Returns the value as a JSON tree; null if it holds a decimal beyond the range of a double.
pub fn to_json(value: &Value) -> Json {
    serde_json::to_value(value).unwrap_or_default()
}

/// Parses one JSON document. A number that neither an integer nor a double of 64 bits holds becomes a string.
pub fn from_slice(bytes: &[u8]) -> Result<Value, Error> {
    serde_json::from_slice(&with_long_numbers_quoted(bytes))
        .map(from_json)
        .map_err(|error| Error::data(format!("invalid JSON: {error}")))
}

/// Returns JSON text with quotes around each number that a parser would change, so that its digits survive.
pub fn with_long_numbers_quoted(json: &[u8]) -> Cow<'_, [u8]> {
    // `quoted` is the output for `json[..copied]`. Nothing is copied until a number needs quotes.
    let mut quoted = Vec::new();
    let mut copied = 0;
    let mut at = 0;
    while let Some(&byte) = json.get(at) {
        let start = at;
        at += 1;
        if byte == b'"' {
            // A string is skipped whole, with its escapes, since digits in it are no number.
            while json.get(at).is_some_and(|byte| *byte != b'"') {
                at += if json[at] == b'\\' { 2 } else { 1 };
            }
            at += 1;
        } else if byte == b'-' || byte.is_ascii_digit() {
            at += json[at..]
                .iter()
                .take_while(|byte| matches!(byte, b'0'..=b'9' | b'.' | b'e' | b'E' | b'+' | b'-'))
                .count();
            // A number before a colon is invalid JSON. Quotes would turn it into a valid name of a member.
            if is_long(&json[start..at]) && !json[at..].trim_ascii_start().starts_with(b":") {
                quoted.extend([&json[copied..start], b"\"", &json[start..at], b"\""].concat());
                copied = at;
            }
        }
    }

    if copied == 0 {
        Cow::Borrowed(json)
    } else {
        Cow::Owned([&quoted, &json[copied..]].concat())
    }
}

fn is_long(token: &[u8]) -> bool {
    if token.len() <= f64::DIGITS as usize && !token.iter().any(|byte| matches!(byte, b'e' | b'E'))
    {
        return false;
    }
    serde_json::from_slice::<&RawValue>(token)
        .map(RawValue::get)
        .is_ok_and(|text| {
            if text.contains(['.', 'e', 'E']) {
                Digits::parse(text).is_none_or(|digits| !digits.fits_f64())
            } else {
                text.parse::<i64>().is_err()
            }
        })
}

/// Converts a JSON tree: objects become maps, numbers become integers or floats of 64 bits.
/// An integer that fits into 64 bits only without a sign becomes a string.
pub fn from_json(json: Json) -> Value {
    match json {
        Json::Null => Value::Null,
        Json::Bool(truth) => truth.into(),
        // A float would change an unsigned id.
        Json::Number(number) if number.is_u64() && !number.is_i64() => number.to_string().into(),
        Json::Number(number) => number
            .as_i64()
            .map_or_else(|| number.as_f64().into(), Value::Int64),
        Json::String(text) => text.into(),
        Json::Array(items) => Value::Array(items.into_iter().map(from_json).collect()),
        Json::Object(members) => Value::Map(
            members
                .into_iter()
                .map(|(key, value)| (key.into(), from_json(value)))
                .collect(),
        ),
    }
}

/// Returns the JSON text, but without quotes and escapes if that is a string.
pub fn to_unquoted(value: &Value) -> String {
    let date = |ms| {
        let at = civil_from_ms(ms);
        format!("{:04}-{:02}-{:02}", at.year, at.month, at.day)
    };
    let time = |ms| {
        let at = civil_from_ms(ms);
        format!(
            "{:02}:{:02}:{:02}.{:03}",
            at.hour, at.minute, at.second, at.ms
        )
    };

    match value {
        Value::String(text) => text.clone(),
        Value::Bytes(bytes) => BASE64_STANDARD.encode(bytes),
        Value::Date(ms) => date(*ms),
        Value::Time(ms) => time(*ms),
        Value::Timestamp(ms) => format!("{}T{}Z", date(*ms), time(*ms)),
        _ if value.as_f64().is_some_and(|number| !number.is_finite()) => value.to_string(),
        _ => to_string(value),
    }
}

impl Serialize for Value {
    fn serialize<S: Serializer>(&self, out: S) -> Result<S::Ok, S::Error> {
        match self {
            Self::Null => out.serialize_unit(),
            Self::Boolean(truth) => truth.serialize(out),
            Self::Int8(_) | Self::Int16(_) | Self::Int32(_) | Self::Int64(_) => {
                self.as_i64().serialize(out)
            }
            Self::Float32(number) if number.is_finite() => number.serialize(out),
            Self::Float64(number) if number.is_finite() => number.serialize(out),
            Self::String(text) => text.serialize(out),
            Self::Array(items) => items.serialize(out),
            Self::Map(map) => {
                out.collect_map(map.iter().map(|(key, value)| (to_unquoted(key), value)))
            }
            Self::Struct(value) => out.collect_map(
                value
                    .schema()
                    .fields()
                    .iter()
                    .map(|field| &field.name)
                    .zip(value.values()),
            ),
            Self::Decimal(number) => RawValue::from_string(number.to_plain_string())
                .map_err(serde::ser::Error::custom)?
                .serialize(out),
            _ => to_unquoted(self).serialize(out),
        }
    }
}

#[cfg(test)]
mod tests {
    use klamm_random::Random;

    use super::*;

    #[test]
    fn numbers_keep_their_digits() {
        let read = |text: &str| from_slice(text.as_bytes()).map(|value| to_string(&value));
        for long in [
            "99999999999999.99",
            "-12345678901234567890123",
            "1234.123456789012345678",
            "1e400",
            "1e-400",
        ] {
            assert_eq!(
                read(&format!(r#"["\"{long}",{long}]"#)).unwrap(),
                format!(r#"["\"{long}","{long}"]"#)
            );
        }
        assert_eq!(
            read("[9007199254740993,0.10000000000000001,1e2,true]").unwrap(),
            "[9007199254740993,0.1,100.0,true]"
        );
    }

    #[test]
    fn quoting_makes_no_text_valid_or_invalid() {
        const PARTS: [&str; 12] = [
            "[",
            "]",
            "{",
            "}",
            ":",
            ",",
            "\"",
            "\\",
            "-",
            ".",
            "0",
            "99999999999999999999",
        ];
        let mut random = Random::new(1);
        for _ in 0..20_000 {
            let count = 1 + random.next_u64() % 6;
            let text: String = (0..count)
                .map(|_| PARTS[random.next_u64() as usize % PARTS.len()])
                .collect();
            assert_eq!(
                from_slice(text.as_bytes()).is_ok(),
                serde_json::from_str::<Json>(&text).is_ok(),
                "{text}"
            );
        }
    }
}
