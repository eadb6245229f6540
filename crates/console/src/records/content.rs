//! Keys and values as people read them: decoded by their schema, as text, or as bytes.

use std::collections::HashMap;

use klamm_serdes::{Client, Deserializer, Error, Payload};
use maud::{Markup, html};

use crate::limits::{
    CALL_TIMEOUT, DECODED_BYTES_MAX, DECODED_MEMORY_MAX, PREVIEW_BYTES, UNKNOWN_SCHEMAS_MAX,
};
use crate::masks::MASKED;
use crate::text::{binary_integer, cut, hex};

pub(crate) enum Content<'r> {
    Null,
    Text(&'r str),
    /// JSON that was decoded with a registered schema, or in which fields are masked.
    Decoded(String),
    /// Data that is hidden whole.
    Masked,
    /// Bytes, and the reason if they seem to name a schema and could not be decoded.
    Bytes(&'r [u8], Option<String>),
}

pub(super) struct Decoder {
    /// The error says why no registry is asked.
    registry: Result<Deserializer, String>,
    unknown_schemas: HashMap<Vec<u8>, String>,
    outage: Option<String>,
}

impl<'r> Content<'r> {
    /// Binary numbers are often valid UTF-8, but hold zero bytes, which text rarely does.
    pub(crate) fn plain(bytes: Option<&'r [u8]>) -> Self {
        let Some(bytes) = bytes else {
            return Self::Null;
        };
        str::from_utf8(bytes)
            .ok()
            .filter(|_| !bytes.contains(&0))
            .map_or(Self::Bytes(bytes, None), Self::Text)
    }

    pub(crate) fn text(&self) -> Option<&str> {
        match self {
            Self::Null | Self::Bytes(..) => None,
            Self::Text(text) => Some(text),
            Self::Decoded(json) => Some(json),
            Self::Masked => Some(MASKED),
        }
    }

    /// Returns the bytes that searches and filters look through; `None` for null.
    pub(super) fn bytes(&self) -> Option<&[u8]> {
        if let Self::Bytes(bytes, _) = self {
            Some(bytes)
        } else {
            self.text().map(str::as_bytes)
        }
    }

    /// Returns whether a visitor means this key. Binary keys are typed in hex or as their integer.
    pub(super) fn is(&self, typed: &str) -> bool {
        match self {
            Self::Decoded(json) => json == typed || json.trim_matches('"') == typed,
            Self::Bytes(bytes, _) => {
                self.integer()
                    .is_some_and(|number| typed.parse() == Ok(number))
                    || bytes.len() <= typed.len() && hex(bytes).eq_ignore_ascii_case(typed)
            }
            _ => self.bytes() == Some(typed.as_bytes()),
        }
    }

    /// Returns the number that Kafka's integer or long serializer would have written as these bytes.
    pub(crate) fn integer(&self) -> Option<i64> {
        let Self::Bytes(bytes, _) = *self else {
            return None;
        };
        binary_integer(bytes)
    }

    /// Returns the reason if the data names a schema and could not be decoded with it.
    pub(super) fn decoding_failure(&self) -> Option<&String> {
        let Self::Bytes(_, reason) = self else {
            return None;
        };
        reason.as_ref().filter(|_| self.integer().is_none())
    }

    pub(crate) fn preview(&self) -> Markup {
        html! {
            @match self {
                Self::Null => span.muted { "null" },
                Self::Masked => span.masked { (MASKED) },
                Self::Text("") => span.muted { "empty" },
                Self::Text(text) => (cut(text, PREVIEW_BYTES)),
                Self::Decoded(json) => (cut(json, PREVIEW_BYTES)),
                Self::Bytes(bytes, _) => {
                    @if let Some(number) = self.integer() { (number) " " }
                    span.muted { (cut(&hex(&bytes[..bytes.len().min(PREVIEW_BYTES / 2)]), PREVIEW_BYTES)) }
                }
            }
        }
    }
}

impl Decoder {
    pub(super) fn new(registry: Option<Client>) -> Self {
        let absent =
            "the console knows no schema registry (--registry, klamm.console.registry.url)";
        let bounded = |client| Deserializer::new(client).with_decoded_bytes_max(DECODED_MEMORY_MAX);
        let registry = registry.map(bounded).ok_or(absent.to_owned());
        Self {
            registry,
            unknown_schemas: HashMap::new(),
            outage: None,
        }
    }

    /// Returns the reason if the registry has failed, refuses this visitor, or is no longer asked.
    pub(super) fn outage(&self) -> Option<&str> {
        self.outage.as_deref()
    }

    pub(super) async fn decode<'r>(&mut self, payload: Option<Payload<'r>>) -> Content<'r> {
        let Some(payload) = payload else {
            return Content::Null;
        };

        // The prefix is the byte 0 with an id of 4 bytes, or the byte 1 with a GUID of 16.
        let id = match payload.header.unwrap_or(payload.bytes) {
            // No schema has the id 0, and most 64-bit counters begin like this.
            [0, 0, 0, 0, 0, ..] => None,
            prefix @ [0, ..] => prefix.get(..5),
            prefix @ [1, ..] => prefix.get(..17),
            _ => None,
        };
        let Some(id) = id else {
            return Content::plain(Some(payload.bytes));
        };

        match self.with_schema(id, payload).await {
            Ok(json) => Content::Decoded(json),
            Err(reason) => Content::Bytes(payload.bytes, Some(reason)),
        }
    }

    async fn with_schema(&mut self, id: &[u8], payload: Payload<'_>) -> Result<String, String> {
        if let Some(reason) = self.unknown_schemas.get(id) {
            return Err(reason.clone());
        }
        if payload.bytes.len() > DECODED_BYTES_MAX {
            return Err("it is too large; use klamm consume --schema".to_owned());
        }

        let registry = self.registry.as_mut().map_err(|reason| reason.clone())?;
        let decoded = tokio::time::timeout(CALL_TIMEOUT / 2, registry.to_json_text(payload)).await;
        let error = match decoded.unwrap_or_else(|late| Err(Error::Unreachable(late.to_string()))) {
            Ok(json) => return Ok(json),
            Err(error) => error,
        };

        if !matches!(
            error,
            Error::Value(..)
                | Error::NoSchemaId
                | Error::Schema(_)
                | Error::Refused {
                    code: 404 | 40400..40500,
                    ..
                }
        ) {
            self.outage = Some(error.to_string());
        }
        match error {
            Error::Value(..) | Error::NoSchemaId => {}
            Error::Refused { .. } | Error::Schema(_)
                if self.unknown_schemas.len() < UNKNOWN_SCHEMAS_MAX =>
            {
                self.unknown_schemas.insert(id.to_vec(), error.to_string());
            }
            _ => {
                self.registry = Err(error.to_string());
                self.outage = Some(error.to_string());
            }
        }
        Err(error.to_string())
    }
}
