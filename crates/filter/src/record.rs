//! A record as a filter sees it. Its key and its value are parsed when a field of them is first asked for.

use std::borrow::Cow;
use std::cell::OnceCell;

use crate::path::follow;
use crate::{Json, Part, Path};

/// A record whose key and value are JSON or plain text. Data with a schema must be decoded to JSON first.
#[derive(Default)]
pub struct Record<'r> {
    key: Lazy<'r>,
    value: Lazy<'r>,
    key_envelope: Lazy<'r>,
    value_envelope: Lazy<'r>,
    headers: Vec<(&'r [u8], Option<&'r [u8]>)>,
    partition: i32,
    offset: i64,
    timestamp_ms: i64,
}

#[derive(Default)]
struct Lazy<'r> {
    bytes: Option<&'r [u8]>,
    json: OnceCell<Json<'r>>,
}

impl<'r> Record<'r> {
    /// Returns a record without headers.
    pub fn new(key: Option<&'r [u8]>, value: Option<&'r [u8]>) -> Self {
        Self {
            key: Lazy::new(key),
            value: Lazy::new(value),
            ..Self::default()
        }
    }

    /// Sets `@partition`, `@offset` and `@timestamp`.
    #[must_use]
    pub fn at(self, partition: i32, offset: i64, timestamp_ms: i64) -> Self {
        Self {
            partition,
            offset,
            timestamp_ms,
            ..self
        }
    }

    /// Sets the names and values of the headers.
    #[must_use]
    pub fn with_headers(self, headers: Vec<(&'r [u8], Option<&'r [u8]>)>) -> Self {
        Self { headers, ..self }
    }

    /// Sets the envelopes that the key and the value were taken out of. A field that they lack is
    /// looked for there, so that `payload.id` finds what `id` does.
    #[must_use]
    pub fn with_envelopes(self, key: Option<&'r [u8]>, value: Option<&'r [u8]>) -> Self {
        Self {
            key_envelope: Lazy::new(key),
            value_envelope: Lazy::new(value),
            ..self
        }
    }

    /// Returns the value; as a string if it is not JSON.
    pub fn value(&self) -> &Json<'r> {
        self.value.get()
    }

    /// Returns every value of a field. There are several if the way leads through a list.
    pub fn select(&self, path: &Path) -> Vec<Cow<'_, Json<'r>>> {
        let number = |number: i64| vec![Cow::Owned(Json::Number(number.to_string().into()))];
        let (start, envelope) = match &path.part {
            Part::Value => (&self.value, &self.value_envelope),
            Part::Key => (&self.key, &self.key_envelope),
            Part::Header(wanted) => {
                let named = self
                    .headers
                    .iter()
                    .filter(|(name, _)| *name == wanted.as_bytes());
                return named
                    .map(|(_, value)| Cow::Owned(value.map_or(Json::Null, as_text)))
                    .collect();
            }
            Part::Partition => return number(self.partition.into()),
            Part::Offset => return number(self.offset),
            Part::Timestamp => return number(self.timestamp_ms),
        };

        let mut found = Vec::new();
        follow(start.get(), &path.steps, &mut found);
        if found.is_empty() && matches!(path.names().next(), Some("payload" | "schema")) {
            follow(envelope.get(), &path.steps, &mut found);
        }
        found.into_iter().map(Cow::Borrowed).collect()
    }

    /// Returns the number that `read` finds in a whole key or value that is not JSON.
    pub(crate) fn integer(&self, path: &Path, read: fn(&[u8]) -> Option<i64>) -> Option<Json<'r>> {
        let bytes = match path.part {
            Part::Key if path.steps.is_empty() => self.key.bytes?,
            Part::Value if path.steps.is_empty() => self.value.bytes?,
            _ => return None,
        };
        let number = read(bytes)?;
        let is_json = str::from_utf8(bytes).ok().and_then(Json::parse).is_some();
        (!is_json).then(|| Json::Number(number.to_string().into()))
    }

    /// Returns whether the path leads into a key or value that has no fields, because it is not JSON.
    pub(crate) fn is_opaque_for(&self, path: &Path) -> bool {
        let start = if path.part == Part::Key {
            &self.key
        } else {
            &self.value
        };
        !path.steps.is_empty()
            && !matches!(start.get(), Json::Object(_) | Json::List(_) | Json::Null)
            && self.select(path).is_empty()
    }
}

impl<'r> Lazy<'r> {
    fn new(bytes: Option<&'r [u8]>) -> Self {
        Self {
            bytes,
            json: OnceCell::new(),
        }
    }

    fn get(&self) -> &Json<'r> {
        let read = |bytes| {
            str::from_utf8(bytes)
                .ok()
                .and_then(Json::parse)
                .unwrap_or_else(|| as_text(bytes))
        };
        self.json
            .get_or_init(|| self.bytes.map_or(Json::Null, read))
    }
}

fn as_text(bytes: &[u8]) -> Json<'_> {
    Json::Text(String::from_utf8_lossy(bytes))
}
