//! Keys and values as people read them: decoded, as text, or as bytes.

use base64::prelude::{BASE64_STANDARD, Engine};
use klamm_filter::{Json, Record, binary_integer, evident_integer};
use serde_json::json;

use crate::Envelope;

/// Stands in the place of hidden data.
pub const MASKED: &str = "[masked]";

/// A key, a value or a header's value.
#[derive(Debug)]
pub enum Content<'r> {
    /// No data, which is not the same as empty data.
    Null,
    /// Text as it is stored. It may be JSON.
    Text(&'r str),
    /// JSON that was decoded with a schema, or in which fields are masked.
    Decoded(String),
    /// JSON in Connect's envelope.
    Enveloped(Envelope<'r>),
    /// Data that is hidden whole.
    Masked,
    /// Bytes, and the reason if they should have a schema and could not be decoded.
    Bytes(&'r [u8], Option<String>),
}

impl<'r> Content<'r> {
    /// Tells text from bytes. Binary numbers are often valid UTF-8, but hold zero bytes, which text
    /// rarely does.
    pub fn plain(bytes: Option<&'r [u8]>) -> Self {
        let Some(bytes) = bytes else {
            return Self::Null;
        };
        match str::from_utf8(bytes) {
            Ok(text) if !bytes.contains(&0) => Self::Text(text),
            _ => Self::Bytes(bytes, None),
        }
    }

    /// Returns the text that people see; `None` for null and for bytes.
    pub fn text(&self) -> Option<&str> {
        match self {
            Self::Null | Self::Bytes(..) => None,
            Self::Text(text) => Some(text),
            Self::Decoded(json) => Some(json),
            Self::Enveloped(envelope) => Some(envelope.payload()),
            Self::Masked => Some(MASKED),
        }
    }

    /// Returns the bytes that searches and filters look through; `None` for null.
    pub fn bytes(&self) -> Option<&[u8]> {
        if let Self::Bytes(bytes, _) = self {
            Some(bytes)
        } else {
            self.text().map(str::as_bytes)
        }
    }

    /// Returns the number that Kafka's integer or long serializer would have written as these bytes.
    pub fn integer(&self) -> Option<i64> {
        evident_integer(self.undecoded()?)
    }

    /// Whether this is the binary integer that a user has typed as a decimal number.
    pub fn is_integer(&self, typed: &str) -> bool {
        let number = self.undecoded().and_then(binary_integer);
        number.is_some_and(|number| typed.parse() == Ok(number))
    }

    /// Whether a user who has typed this text means this key. Binary keys are typed in hex or as their integer.
    pub fn is_typed_as(&self, typed: &str) -> bool {
        let is_json = |json: &str| json == typed || json.trim_matches('"') == typed;
        let is_hex = |bytes: &[u8]| {
            let digits = bytes.iter().map(|byte| format!("{byte:02x}"));
            let typed: String = typed.split_whitespace().collect();
            bytes.len() * 2 == typed.len()
                && digits.collect::<String>().eq_ignore_ascii_case(&typed)
        };
        self.is_integer(typed)
            || match self {
                Self::Decoded(json) => is_json(json),
                Self::Enveloped(envelope) => {
                    is_json(envelope.payload()) || envelope.stored() == typed
                }
                Self::Bytes(bytes, _) => is_hex(bytes),
                _ => self.bytes() == Some(typed.as_bytes()),
            }
    }

    fn undecoded(&self) -> Option<&'r [u8]> {
        match *self {
            Self::Bytes(bytes, _) => Some(bytes),
            Self::Text(text) => Some(text.as_bytes()),
            _ => None,
        }
    }

    /// Returns the reason if the data names a schema and could not be decoded with it. A binary
    /// number only looks as if it named one.
    pub fn decoding_failure(&self) -> Option<&str> {
        let Self::Bytes(_, reason) = self else {
            return None;
        };
        if self.integer().is_some() {
            return None;
        }
        reason.as_deref()
    }

    /// Returns the member `"NAME":…` or `"NAME_base64":…` of a JSON line.
    ///
    /// A JSON object stays an object. All other text becomes a string, so that `007` keeps its zeros.
    pub fn json_member(&self, name: &str) -> String {
        let json = match self {
            Self::Null => "null".to_owned(),
            Self::Bytes(bytes, _) => {
                return format!(r#""{name}_base64":"{}""#, BASE64_STANDARD.encode(bytes));
            }
            Self::Decoded(json) => json.clone(),
            Self::Enveloped(envelope) => envelope.payload().to_owned(),
            Self::Masked => json!(MASKED).to_string(),
            Self::Text(text) => match Json::parse(text) {
                Some(json @ (Json::Object(_) | Json::List(_))) => json.to_string(),
                _ => json!(text).to_string(),
            },
        };
        format!(r#""{name}":{json}"#)
    }

    fn envelope_bytes(&self) -> Option<&'r [u8]> {
        let Self::Enveloped(envelope) = self else {
            return None;
        };
        Some(envelope.stored().as_bytes())
    }
}

/// Returns a key and a value for filters and columns.
pub fn fields<'c>(key: &'c Content<'_>, value: &'c Content<'_>) -> Record<'c> {
    Record::new(key.bytes(), value.bytes())
        .with_envelopes(key.envelope_bytes(), value.envelope_bytes())
}
