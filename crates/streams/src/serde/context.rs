//! What a serde may know of the record whose key or value it reads or writes.

use std::borrow::Cow;

use crate::record::Headers;

/// The topic and the headers of a record that a source reads or a sink writes.
#[derive(Debug)]
pub struct SerdeContext<'r> {
    topic: &'r str,
    is_key: bool,
    is_internal: bool,
    headers: Cow<'r, Headers>,
}

impl<'r> SerdeContext<'r> {
    /// Returns the context of a record's key.
    pub fn of_key(topic: &'r str, headers: &'r Headers) -> Self {
        Self {
            topic,
            is_key: true,
            is_internal: false,
            headers: Cow::Borrowed(headers),
        }
    }

    /// Returns the context of a record's value.
    pub fn of_value(topic: &'r str, headers: &'r Headers) -> Self {
        Self {
            is_key: false,
            ..Self::of_key(topic, headers)
        }
    }

    /// Says whether the topic is a repartition topic.
    pub(crate) fn internal(self, is_internal: bool) -> Self {
        Self {
            is_internal,
            ..self
        }
    }

    /// Turns from the key to the value, and keeps what the key's serde has done to the headers.
    pub(crate) fn turn_to_value(&mut self) {
        self.is_key = false;
    }

    /// Returns the topic's full name.
    pub fn topic(&self) -> &str {
        self.topic
    }

    /// Returns whether the bytes are the record's key.
    pub fn is_key(&self) -> bool {
        self.is_key
    }

    /// Returns whether a sink writes to one of the application's repartition topics.
    pub fn is_internal(&self) -> bool {
        self.is_internal
    }

    /// Returns the record's headers.
    pub fn headers(&self) -> &Headers {
        &self.headers
    }

    /// Returns the headers that the record is written with. The first call copies them.
    pub fn headers_mut(&mut self) -> &mut Headers {
        self.headers.to_mut()
    }
}
