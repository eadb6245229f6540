//! Buffers of records that wait for stream time: those of `suppress` and of stream-table joins with
//! grace.
//!
//! Changelog value: the record's time, offset, topic, partition and headers; then length and value
//! of the prior, the old and the new value; then 8 bytes of buffer time. The prior value is the one
//! from before the key was buffered.

use std::sync::Arc;

use super::blob::{Blob, BlobMap};
use super::files::Folder;
use super::timed_rows::TimedRows;
use super::values::{read_header, read_nullable, write_headers};
use crate::error::{ProcessResult, TableError};
use crate::record::Headers;
use crate::task::{Context, Output, Partitioning, Source, TaskGraph};

/// Length that stands for "the same as the prior value".
const SAME_AS_PRIOR: i32 = -2;
const NULL: i32 = -1;
/// The name and the value of the changelog record's header that has the format's version.
const VERSION: (&str, &[u8]) = ("v", &[3]);
/// What every record weighs beside its variable parts.
const FIXED_WEIGHT: usize = 28;

/// The bytes before the record's key in a key of [`JoinBuffer`]: a zero and the time.
const JOIN_KEY_PREFIX_BYTES: usize = 1 + size_of::<i64>();
/// The bytes after it: the sequence number.
const JOIN_KEY_SUFFIX_BYTES: usize = size_of::<i32>();

/// A record that waits, with where it came from.
#[derive(Clone, Debug, Default)]
pub(crate) struct BufferedRecord {
    pub timestamp: i64,
    pub headers: Headers,
    pub source: Source,
    pub prior: Option<Blob>,
    pub old: Option<Blob>,
    pub new: Option<Blob>,
}

/// What a record brings into the buffer.
pub(crate) struct Parts {
    pub old: Option<Blob>,
    pub new: Option<Blob>,
}

impl BufferedRecord {
    pub(crate) fn of(context: &Context<'_>, Parts { old, new }: Parts) -> Self {
        let source = context.graph.source.borrow();
        // The raw record is not kept: dead letters of what comes out of a buffer have none.
        let source = Source {
            key: None,
            value: None,
            ..source.clone()
        };
        let timestamp = context.timestamp;
        let headers = context.headers.clone();
        Self {
            timestamp,
            headers,
            source,
            prior: old.clone(),
            old,
            new,
        }
    }

    pub(super) fn weight(&self, key: &[u8]) -> usize {
        let length = |value: &Option<Blob>| value.as_deref().map_or(0, <[u8]>::len);
        let old = if self.old == self.prior {
            0
        } else {
            length(&self.old)
        };
        let headers = self
            .headers
            .iter()
            .map(|header| header.name.len() + header.value.as_ref().map_or(0, Vec::len));
        let topic = self.source.topic.as_ref().map_or(0, |topic| topic.len());
        FIXED_WEIGHT
            + key.len()
            + topic
            + length(&self.prior)
            + old
            + length(&self.new)
            + headers.sum::<usize>()
    }

    pub(super) fn encode(&self, buffer_time: i64) -> Vec<u8> {
        let topic = self.source.topic.as_deref().unwrap_or_default();
        let mut bytes = Vec::with_capacity(2 * self.weight(&[]));
        bytes.extend_from_slice(&self.timestamp.to_be_bytes());
        bytes.extend_from_slice(&self.source.offset.to_be_bytes());
        write_nullable(Some(topic.as_bytes()), &mut bytes);
        bytes.extend_from_slice(&self.source.partition.to_be_bytes());
        bytes.extend_from_slice(&(self.headers.len() as i32).to_be_bytes());
        write_headers(&self.headers, &mut bytes);

        write_nullable(self.prior.as_deref(), &mut bytes);
        if self.old.is_some() && self.old == self.prior {
            bytes.extend_from_slice(&SAME_AS_PRIOR.to_be_bytes());
        } else {
            write_nullable(self.old.as_deref(), &mut bytes);
        }
        write_nullable(self.new.as_deref(), &mut bytes);
        bytes.extend_from_slice(&buffer_time.to_be_bytes());
        bytes
    }

    /// Reads a changelog value: the record, and its buffer time, from which its wait counts. `None` if the
    /// value is malformed.
    pub(crate) fn decode(bytes: &[u8]) -> Option<(Self, i64)> {
        let (timestamp, rest) = read_i64(bytes)?;
        let (offset, rest) = read_i64(rest)?;
        let (topic, rest) = read_nullable(rest)?;
        let (partition, rest) = read_i32(rest)?;
        let (headers, rest) = read_counted_headers(rest)?;

        let (prior, rest) = read_nullable(rest)?;
        let (old, rest) = match read_i32(rest)? {
            (SAME_AS_PRIOR, rest) => (prior, rest),
            _ => read_nullable(rest)?,
        };
        let (new, rest) = read_nullable(rest)?;
        let (buffer_time, _) = read_i64(rest)?;

        let topic = Some(String::from_utf8_lossy(topic?).into());
        let source = Source {
            topic,
            partition,
            offset,
            key: None,
            value: None,
        };
        let copy = |value: Option<&[u8]>| value.map(Blob::from);
        let buffered = Self {
            timestamp,
            headers,
            source,
            prior: copy(prior),
            old: copy(old),
            new: copy(new),
        };
        Some((buffered, buffer_time))
    }
}

fn read_counted_headers(bytes: &[u8]) -> Option<(Headers, &[u8])> {
    let (count, mut rest) = read_i32(bytes)?;
    let mut headers = Vec::new();
    for _ in 0..count {
        let (header, after) = read_header(rest)?;
        headers.push(header);
        rest = after;
    }
    Some((headers.into_iter().collect(), rest))
}

fn write_nullable(value: Option<&[u8]>, bytes: &mut Vec<u8>) {
    bytes.extend_from_slice(&value.map_or(NULL, |value| value.len() as i32).to_be_bytes());
    bytes.extend_from_slice(value.unwrap_or_default());
}

fn read_i64(bytes: &[u8]) -> Option<(i64, &[u8])> {
    let (number, rest) = bytes.split_first_chunk()?;
    Some((i64::from_be_bytes(*number), rest))
}

fn read_i32(bytes: &[u8]) -> Option<(i32, &[u8])> {
    let (number, rest) = bytes.split_first_chunk()?;
    Some((i32::from_be_bytes(*number), rest))
}

/// The buffer of `suppress`. It holds the newest record of each key, at the time at which the key
/// was first buffered.
pub(crate) struct ChangeBuffer {
    pub rows: TimedRows,
    /// Keys whose changelog record is to be written when the task commits. None of them is spilled.
    changed: BlobMap<()>,
}

impl ChangeBuffer {
    pub(super) fn new(wait_ms: i64) -> Self {
        Self {
            rows: TimedRows::new(wait_ms),
            changed: BlobMap::default(),
        }
    }

    pub(crate) fn put(
        &mut self,
        time: i64,
        key: Blob,
        record: BufferedRecord,
    ) -> Result<(), TableError> {
        self.changed.insert(key.clone(), ());
        self.rows.put(time, key, record)
    }

    /// Takes the record with the earliest buffer time from the buffer.
    pub(crate) fn pop(&mut self) -> Result<(), TableError> {
        self.changed.extend(self.rows.pop()?.map(|key| (key, ())));
        Ok(())
    }

    pub(crate) fn log_changes(
        &mut self,
        graph: &TaskGraph,
        changelog: Option<&Arc<str>>,
    ) -> ProcessResult {
        let mut changed = Vec::from_iter(self.changed.drain(..).map(|(key, ())| key));
        let Some(changelog) = changelog else {
            return Ok(());
        };

        changed.sort_unstable();
        let version = version_header();
        for key in changed {
            let row = self.rows.in_memory(&key);
            let value = row.map(|(record, time)| record.encode(time));
            let headers = if value.is_some() {
                &version
            } else {
                Headers::NONE
            };
            graph.log(changelog, &key, value.as_deref(), None, headers);
        }
        Ok(())
    }

    /// Spills the held rows. Changed ones are logged now, so that a commit need not read them back.
    pub(super) fn spill(
        &mut self,
        folder: &Folder,
        changelog: Option<(&TaskGraph, &Arc<str>)>,
    ) -> Result<(), TableError> {
        let version = version_header();
        self.rows.spill(folder, |key, value| {
            if self.changed.swap_remove(key).is_some()
                && let Some((graph, topic)) = changelog
            {
                graph.log(topic, key, Some(value), None, &version);
            }
        })
    }

    pub(crate) fn restore(&mut self, key: &[u8], value: Option<&[u8]>) -> Result<(), TableError> {
        self.rows.remove(key)?;
        match value.and_then(BufferedRecord::decode) {
            Some((record, time)) => self.rows.put(time, Blob::from(key), record),
            None => Ok(()),
        }
    }
}

fn version_header() -> Headers {
    let mut headers = Headers::default();
    headers.add(VERSION.0, Some(VERSION.1));
    headers
}

/// The buffer of a stream-table join with grace: all records, by time.
///
/// Key: a zero, 8 bytes of time, the record's key, a sequence number.
pub(crate) struct JoinBuffer {
    pub(super) rows: TimedRows,
    observed: Option<i64>,
    sequence: i32,
}

impl JoinBuffer {
    pub(super) fn new(grace_ms: i64) -> Self {
        Self {
            rows: TimedRows::new(grace_ms),
            observed: None,
            sequence: 0,
        }
    }

    /// Buffers a record, unless it is later than the grace period allows. Returns whether it is
    /// buffered.
    pub(crate) fn put(
        &mut self,
        context: &Context<'_>,
        changelog: Option<&Arc<str>>,
        grace_ms: i64,
        key: &[u8],
        record: BufferedRecord,
    ) -> Result<bool, TableError> {
        // `closing_time` is the highest timestamp, adjusted to the upstream watermark if the operator has one.
        if self
            .observed
            .is_some_and(|observed| context.closing_time(observed) - grace_ms > record.timestamp)
        {
            return Ok(false);
        }

        self.observed = self.observed.max(Some(record.timestamp));
        // The number tells records of one key and time apart. The mask makes it wrap to 0.
        self.sequence = self.sequence.wrapping_add(1) & i32::MAX;
        let time = record.timestamp.to_be_bytes();
        let row_key = [&[0], &time[..], key, &self.sequence.to_be_bytes()].concat();

        if let Some(changelog) = changelog {
            // Only `suppress` reads the buffer time back.
            let buffer_time = 0;
            context.graph.log(
                changelog,
                &row_key,
                Some(&record.encode(buffer_time)),
                /* timestamp */ None,
                Headers::NONE,
            );
        }
        self.rows
            .put(record.timestamp, Blob::from(&row_key[..]), record)?;
        Ok(true)
    }

    /// Returns the highest timestamp of all records that it has held.
    pub(crate) fn observed(&self) -> Option<i64> {
        self.observed
    }

    /// Returns the earliest record if it is not after `time`: its key in the buffer, its own key, and
    /// the record.
    pub(crate) fn due(&self, time: i64) -> Option<(Vec<u8>, Vec<u8>, BufferedRecord)> {
        let (row_key, record) = self.rows.first()?;
        let is_due = record.timestamp <= time;
        let own = row_key
            .get(JOIN_KEY_PREFIX_BYTES..row_key.len() - JOIN_KEY_SUFFIX_BYTES)?
            .to_vec();
        is_due.then(|| (row_key.to_vec(), own, record.clone()))
    }

    pub(crate) fn remove(
        &mut self,
        graph: &TaskGraph,
        changelog: Option<&Arc<str>>,
        row_key: &[u8],
    ) -> Result<(), TableError> {
        self.rows.remove(row_key)?;
        if let Some(topic) = changelog {
            let partitioning = &Partitioning::Exact(graph.id.partition);
            let headers = Headers::NONE;
            graph.send(Output {
                topic,
                partitioning,
                key: Some(row_key),
                value: None,
                timestamp: None,
                headers,
            });
        }
        Ok(())
    }

    pub(crate) fn restore(
        &mut self,
        row_key: &[u8],
        value: Option<&[u8]>,
    ) -> Result<(), TableError> {
        // Such a row could never be due, and would hold up all rows behind it.
        if row_key.len() < JOIN_KEY_PREFIX_BYTES + JOIN_KEY_SUFFIX_BYTES {
            tracing::warn!(
                "skipping a record in the changelog of a join's buffer: its key is too short"
            );
            return Ok(());
        }

        match value.and_then(BufferedRecord::decode) {
            Some((record, _)) => {
                self.observed = self.observed.max(Some(record.timestamp));
                let sequence = row_key
                    .last_chunk()
                    .map_or(0, |number| i32::from_be_bytes(*number));
                self.sequence = self.sequence.max(sequence);
                self.rows.put(record.timestamp, Blob::from(row_key), record)
            }
            None => self.rows.remove(row_key),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_restored_key_that_is_too_short_holds_up_no_other_record() {
        let value = BufferedRecord::default().encode(0);
        let row_key = [
            &[0; JOIN_KEY_PREFIX_BYTES][..],
            b"k",
            &[0; JOIN_KEY_SUFFIX_BYTES],
        ]
        .concat();

        for length in 0..JOIN_KEY_PREFIX_BYTES + JOIN_KEY_SUFFIX_BYTES {
            let mut buffer = JoinBuffer::new(0);
            buffer.restore(&vec![0; length], Some(&value)).unwrap();
            buffer.restore(&row_key, Some(&value)).unwrap();

            let key = buffer.due(0).map(|(_, key, _)| key);
            assert_eq!(key, Some(b"k".to_vec()), "{length}");
        }
    }
}
