//! Records on their way from the thread that reads the input to the one that sends them.
//!
//! Keys and values share one buffer. With an allocation for each record, one thread would free what the other has
//! just allocated, and both would wait for the same cache lines.

use std::fmt::{self, Display};
use std::ops::Range;

use crate::commands::produce::record::{Header, NewRecord};

/// A chunk with this many records is full.
const RECORDS_MAX: usize = 1_000;
/// A chunk with this many bytes of keys, values and headers is full.
const BYTES_MAX: usize = 1024 * 1024;

/// A file, or standard input.
#[derive(Clone, Debug)]
pub(crate) struct Origin {
    pub(crate) name: String,
    /// What is counted: `line`, or `record` with another delimiter. `None` if the whole file is one record.
    pub(crate) unit: Option<&'static str>,
}

impl Origin {
    /// Returns the position of a record. The first has the number 1.
    pub(crate) fn at(&self, number: u64) -> InputPosition<'_> {
        InputPosition {
            origin: self,
            number,
        }
    }
}

/// The position of a record in the input, for messages.
#[derive(Clone, Copy, Debug)]
pub(crate) struct InputPosition<'a> {
    origin: &'a Origin,
    number: u64,
}

impl Display for InputPosition<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.origin.unit {
            None => f.write_str(&self.origin.name),
            Some(unit) => write!(f, "{}, {unit} {}", self.origin.name, self.number),
        }
    }
}

/// Records that were read together from one origin.
pub(crate) struct Chunk {
    origin: Origin,
    keys_and_values: Vec<u8>,
    header_bytes: usize,
    entries: Vec<Entry>,
}

/// A record whose key and value are ranges of its chunk's buffer.
struct Entry {
    number: u64,
    key: Option<Range<usize>>,
    value: Option<Range<usize>>,
    headers: Vec<Header>,
    partition: Option<i32>,
    timestamp_ms: Option<i64>,
}

/// A [`NewRecord`] that is borrowed from a chunk.
pub(crate) struct InputRecord<'a> {
    pub(crate) position: InputPosition<'a>,
    pub(crate) key: Option<&'a [u8]>,
    pub(crate) value: Option<&'a [u8]>,
    pub(crate) headers: &'a [Header],
    pub(crate) partition: Option<i32>,
    pub(crate) timestamp_ms: Option<i64>,
}

impl Chunk {
    pub(crate) fn new(origin: Origin) -> Self {
        Self {
            origin,
            keys_and_values: Vec::new(),
            header_bytes: 0,
            entries: Vec::new(),
        }
    }

    /// Adds the record that has this number in the origin.
    pub(crate) fn push(&mut self, number: u64, record: NewRecord) {
        for (name, value) in &record.headers {
            self.header_bytes += name.len() + value.as_ref().map_or(0, Vec::len);
        }

        let entry = Entry {
            number,
            key: record.key.map(|key| self.append(&key)),
            value: record.value.map(|value| self.append(&value)),
            headers: record.headers,
            partition: record.partition,
            timestamp_ms: record.timestamp_ms,
        };
        self.entries.push(entry);
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.entries.is_empty()
    }

    pub(crate) fn is_full(&self) -> bool {
        self.entries.len() >= RECORDS_MAX
            || self.keys_and_values.len() + self.header_bytes >= BYTES_MAX
    }

    /// Returns the records, and leaves an empty chunk with room for about as many.
    pub(crate) fn take(&mut self) -> Self {
        let mut next = Self::new(self.origin.clone());
        next.keys_and_values
            .reserve(self.keys_and_values.capacity().min(BYTES_MAX));
        next.entries.reserve(self.entries.len());
        std::mem::replace(self, next)
    }

    pub(crate) fn records(&self) -> impl Iterator<Item = InputRecord<'_>> {
        self.entries.iter().map(|entry| InputRecord {
            position: self.origin.at(entry.number),
            key: entry.key.clone().map(|range| &self.keys_and_values[range]),
            value: entry
                .value
                .clone()
                .map(|range| &self.keys_and_values[range]),
            headers: &entry.headers,
            partition: entry.partition,
            timestamp_ms: entry.timestamp_ms,
        })
    }

    fn append(&mut self, bytes: &[u8]) -> Range<usize> {
        let start = self.keys_and_values.len();
        self.keys_and_values.extend_from_slice(bytes);
        start..self.keys_and_values.len()
    }
}
