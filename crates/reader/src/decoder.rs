//! Finds out how a key or value is encoded, and decodes it: with the schema that it names in a
//! registry, or out of Connect's envelope.

use std::collections::HashMap;
use std::time::Duration;

use klamm_serdes::{Client, Deserializer, Error, Payload};

use crate::Content;
use crate::envelope::Envelopes;

/// Confluent's code for an unknown id.
const NO_SCHEMA: u32 = 40403;

/// What a decoder may spend.
#[derive(Clone, Copy, Debug)]
pub struct Bounds {
    /// The longest wait for the registry.
    pub patience: Duration,
    /// Larger data with a schema stays bytes.
    pub stored_bytes_max: usize,
    /// The memory of a decoded value; `None` leaves it to the deserializer.
    pub decoded_bytes_max: Option<usize>,
    /// Binary data can look as if it named a schema. After this many unknown ids the registry is no
    /// longer asked.
    pub unknown_schemas_max: usize,
}

/// Decodes the keys and values of any records.
pub struct Decoder {
    /// The error says why no registry is asked.
    registry: Result<Deserializer, String>,
    bounds: Bounds,
    unknown_schemas: HashMap<Vec<u8>, String>,
    outage: Option<String>,
    envelopes: Envelopes,
}

impl Decoder {
    /// Returns a decoder. Without a registry, `absence` is the reason for data that names a schema.
    pub fn new(registry: Option<Client>, absence: &str, bounds: Bounds) -> Self {
        let bounded = |client| match bounds.decoded_bytes_max {
            Some(bytes) => Deserializer::new(client).with_decoded_bytes_max(bytes),
            None => Deserializer::new(client),
        };
        Self {
            registry: registry.map(bounded).ok_or_else(|| absence.to_owned()),
            bounds,
            unknown_schemas: HashMap::new(),
            outage: None,
            envelopes: Envelopes::default(),
        }
    }

    /// Returns the reason if the registry has failed, refuses this user, or is no longer asked. Data
    /// that is not decoded may then be sound.
    pub fn outage(&self) -> Option<&str> {
        self.outage.as_deref()
    }

    /// Decodes a key or a value.
    pub async fn decode<'r>(&mut self, payload: Option<Payload<'r>>) -> Content<'r> {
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
            return self.without_schema(payload.bytes);
        };

        match self.with_schema(id, payload).await {
            Ok(json) => Content::Decoded(json),
            Err(reason) => Content::Bytes(payload.bytes, Some(reason)),
        }
    }

    fn without_schema<'r>(&mut self, bytes: &'r [u8]) -> Content<'r> {
        match Content::plain(Some(bytes)) {
            Content::Text(text) if text.len() <= self.bounds.stored_bytes_max => self
                .envelopes
                .open(text)
                .map_or(Content::Text(text), Content::Enveloped),
            other => other,
        }
    }

    async fn with_schema(&mut self, id: &[u8], payload: Payload<'_>) -> Result<String, String> {
        if let Some(reason) = self.unknown_schemas.get(id) {
            return Err(reason.clone());
        }
        if payload.bytes.len() > self.bounds.stored_bytes_max {
            return Err(
                "the data is too large to decode here; use klamm consume --schema".to_owned(),
            );
        }

        let registry = self.registry.as_mut().map_err(|reason| reason.clone())?;
        let decoded =
            tokio::time::timeout(self.bounds.patience, registry.to_json_text(payload)).await;
        let decoded = decoded.unwrap_or_else(|late| Err(Error::Unreachable(late.to_string())));
        decoded.map_err(|error| {
            self.remember(id, &error);
            reason(&error)
        })
    }

    /// Keeps the registry from being asked again for each record that would get the same error.
    fn remember(&mut self, id: &[u8], error: &Error) {
        let is_of_schema = match error {
            Error::Value(..) | Error::NoSchemaId => return,
            Error::Schema(_)
            | Error::Refused {
                code: 404 | 40400..40500,
                ..
            } => true,
            Error::Refused { .. } => {
                self.outage = Some(error.to_string());
                true
            }
            Error::Address | Error::Unreachable(_) => false,
        };

        if is_of_schema && self.unknown_schemas.len() < self.bounds.unknown_schemas_max {
            self.unknown_schemas.insert(id.to_vec(), reason(error));
        } else {
            self.registry = Err(error.to_string());
            self.outage = Some(error.to_string());
        }
    }
}

/// A registry does not admit that it has a schema which the user may not see.
fn reason(error: &Error) -> String {
    match error {
        Error::Refused {
            code: NO_SCHEMA, ..
        } => format!("{error}, or you lack DESCRIBE on its subject"),
        _ => error.to_string(),
    }
}
