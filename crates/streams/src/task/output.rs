//! Records that a task wants to send, in order.
//!
//! Keys and values of all records since the last commit lie in one buffer, which is reused.

use std::ops::Range;
use std::sync::Arc;

use super::graph::Source;
use crate::record::Headers;

const TOPICS_SEARCHED: usize = 8;

/// How the partition of a record is chosen.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Partitioning {
    /// The producer chooses it by the record's key.
    Producer,
    /// The hash of this many leading bytes of the key chooses it.
    KeyPrefix(usize),
    /// The topology has chosen it.
    Exact(i32),
}

/// A record to send.
#[derive(Debug)]
pub(crate) struct Output<'o> {
    /// The topic's full name.
    pub topic: &'o Arc<str>,
    /// Its partition.
    pub partitioning: &'o Partitioning,
    /// The key.
    pub key: Option<&'o [u8]>,
    /// The value.
    pub value: Option<&'o [u8]>,
    /// The timestamp; `None` stands for the time of sending.
    pub timestamp: Option<i64>,
    /// The headers.
    pub headers: &'o Headers,
}

/// A record whose key and value are ranges of the shared buffer.
#[derive(Debug)]
struct BufferedOutput {
    /// The index of its topic.
    topic: usize,
    partitioning: Partitioning,
    key: Option<Range<usize>>,
    value: Option<Range<usize>>,
    timestamp: Option<i64>,
    headers: Headers,
    cause: Option<Box<Cause>>,
}

/// The origin of a sink's record, kept for the production error handler.
#[derive(Debug)]
pub(crate) struct Cause {
    pub node: usize,
    pub source: Source,
    pub timestamp: i64,
    pub headers: Headers,
}

/// The records, and the buffer of their bytes.
#[derive(Debug, Default)]
pub(crate) struct Outputs {
    bytes: Vec<u8>,
    entries: Vec<BufferedOutput>,
    /// The topics of the entries. Counting a reference for each record would cost more than its copy.
    topics: Vec<Arc<str>>,
}

impl Outputs {
    /// The records in the order in which they were sent.
    pub(crate) fn iter(&self) -> impl Iterator<Item = Output<'_>> {
        let slice = |range: &Option<Range<usize>>| range.clone().map(|range| &self.bytes[range]);
        self.entries.iter().map(move |entry| Output {
            topic: &self.topics[entry.topic],
            partitioning: &entry.partitioning,
            key: slice(&entry.key),
            value: slice(&entry.value),
            timestamp: entry.timestamp,
            headers: &entry.headers,
        })
    }

    /// Takes the causes of the records, in order.
    pub(crate) fn take_causes(&mut self) -> Vec<Option<Box<Cause>>> {
        self.entries
            .iter_mut()
            .map(|entry| entry.cause.take())
            .collect()
    }

    /// Number of records.
    pub(crate) fn len(&self) -> usize {
        self.entries.len()
    }

    /// The bytes of all keys and values.
    pub(crate) fn size(&self) -> usize {
        self.bytes.len()
    }

    /// Whether there is none.
    pub(crate) fn is_empty(&self) -> bool {
        self.entries.is_empty()
    }

    /// Forgets all records and keeps the buffer.
    pub(crate) fn clear(&mut self) {
        self.bytes.clear();
        self.entries.clear();
        self.topics.clear();
    }

    pub(crate) fn push(&mut self, output: Output<'_>, cause: Option<Box<Cause>>) {
        let key = output.key.map(|key| self.append(key));
        let value = output.value.map(|value| self.append(value));
        let topic = self.index_of(output.topic);
        self.entries.push(BufferedOutput {
            topic,
            partitioning: output.partitioning.clone(),
            key,
            value,
            timestamp: output.timestamp,
            headers: output.headers.clone(),
            cause,
        });
    }

    /// Only the newest topics are searched, since a sink that chooses its topic has a new name each time.
    fn index_of(&mut self, topic: &Arc<str>) -> usize {
        let mut newest = self.topics.iter().enumerate().rev().take(TOPICS_SEARCHED);
        if let Some((index, _)) = newest.find(|(_, known)| Arc::ptr_eq(known, topic)) {
            return index;
        }
        self.topics.push(topic.clone());
        self.topics.len() - 1
    }

    fn append(&mut self, bytes: &[u8]) -> Range<usize> {
        let start = self.bytes.len();
        self.bytes.extend_from_slice(bytes);
        start..self.bytes.len()
    }
}
