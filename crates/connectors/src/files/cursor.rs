//! The reading position in one file.
//!
//! A position comes with hashes of the bytes before it and of the file's first bytes, which each read checks.
//! If they differ, the file was truncated or overwritten or its inode was reused, and it is read from the start.
//!
//! The hashes are xxHash32 with the seed 0. An entry is a line, or a CSV row, which may span lines.

use std::fs::File;
use std::hash::Hasher;
use std::io::{self, Read, Seek, SeekFrom};
use std::path::PathBuf;
use std::sync::Arc;
use std::time::{Duration, SystemTime};

use klamm_connect_api::data::{Map, Value};
use klamm_connect_api::{Error, Header, SourceRecord};
use twox_hash::XxHash32;

use super::Format;
use super::encoding::Encoding;
use super::syntax::{Entry, Syntax};
use crate::limits::{BATCH_BYTES, TEXT_BYTES_MAX};

/// Bytes before a position that its hash covers.
const HASHED_BYTES: u64 = 256;
/// The most bytes at a file's start that the other hash covers.
const START_BYTES: u64 = 64 << 10;

/// The settings with which all files of a source are read.
pub(super) struct Rules {
    pub(super) format: Format,
    pub(super) encoding: Encoding,
    pub(super) skipped_lines: usize,
    pub(super) topic: Arc<str>,
    pub(super) malformed_topic: Option<String>,
    /// After this time without a change, a last line without a line end counts as complete.
    pub(super) settle_time: Option<Duration>,
}

/// A file's size and modification time, and whether its last line counts as complete.
pub(super) type Version = (u64, SystemTime, bool);

#[derive(Default)]
pub(super) struct Cursor {
    pub(super) path: PathBuf,
    pub(super) partition: Map,
    /// The version that was read to its end.
    pub(super) finished: Option<Version>,
    position: u64,
    /// Line ends before the position.
    lines: u64,
    /// `None` at a position that a user has set.
    hash: Option<i64>,
    /// The hash of the file's start, up to the position.
    start_hash: Option<i64>,
    /// Known once the head of the file was read.
    layout: Option<(Encoding, Syntax)>,
}

impl Cursor {
    pub(super) fn new(partition: Map, offset: &Map) -> Self {
        let number = |name| offset.get(name).and_then(Value::as_i64);
        let count = |name| number(name).unwrap_or(0).max(0) as u64;
        Self {
            partition,
            position: count("position"),
            lines: count("lines"),
            hash: number("hash"),
            start_hash: number("start_hash"),
            ..Self::default()
        }
    }

    /// Whether the file still has the bytes that were read before the position.
    pub(super) fn fits(&self, file: &File) -> io::Result<bool> {
        let size = self.position.min(HASHED_BYTES);
        let before = read_at(file, self.position - size, size as usize)?;
        let start = read_at(file, 0, self.position.min(START_BYTES) as usize)?;
        Ok(before.len() as u64 == size
            && self.hash.is_none_or(|known| known == hash(&before))
            && self
                .start_hash
                .is_none_or(|known| known == i64::from(XxHash32::oneshot(0, &start))))
    }

    /// Appends one batch to `records`, also if it then fails. Returns whether the file has more.
    /// If the file `is_settled`, its last line counts as complete without a line end.
    pub(super) fn read(
        &mut self,
        file: &File,
        rules: &Rules,
        is_settled: bool,
        records: &mut Vec<SourceRecord>,
    ) -> Result<bool, Error> {
        if !self.fits(file)? {
            tracing::info!(
                "{} was truncated or replaced; reading it from the start",
                self.path.display()
            );
            self.position = 0;
            self.lines = 0;
            self.hash = None;
            self.start_hash = None;
            self.layout = None;
        }

        // At position 0 no hash can reveal a replaced file, so the head is read again.
        if self.layout.is_none() || self.position == 0 {
            self.layout = self.read_head(file, rules)?;
        }
        // The layout is taken out because `record` borrows the whole cursor. Without one, the head is not complete
        // yet.
        let Some((encoding, syntax)) = self.layout.take() else {
            return Ok(false);
        };

        // The window grows until it holds a whole entry. It starts before the position, since each
        // offset has a hash of the bytes before it.
        let mut size = BATCH_BYTES;
        while size <= TEXT_BYTES_MAX {
            // `start` is the window's place in the file, and `end` is the position within the window.
            let mut end = self.position.min(HASHED_BYTES) as usize;
            let start = self.position - end as u64;
            let bytes = read_at(file, start, size)?;
            let text = encoding.decode(bytes.get(end..).unwrap_or_default());
            let has_more = bytes.len() == size;
            let entries = syntax.entries(&text, is_settled && !has_more);
            if entries.is_empty() && has_more {
                size *= 4;
                continue;
            }

            // The hash of the file's start grows with the position, up to `START_BYTES`. Each entry adds only the
            // bytes that are not hashed yet.
            let first = read_at(file, 0, START_BYTES as usize)?;
            let mut start_hasher = XxHash32::with_seed(0);
            for (raw, value) in entries {
                // `raw` was converted to UTF-8, so its length may differ from that in the file.
                end += encoding.size_in_file(raw);
                self.position = start + end as u64;
                self.hash = Some(hash(&bytes[..end]));

                let hashed = start_hasher.total_len() as usize;
                start_hasher.write(&first[hashed..first.len().min(self.position as usize)]);
                self.start_hash = Some(start_hasher.finish_32().into());

                records.extend(self.record((raw, value), rules)?);
            }
            self.layout = Some((encoding, syntax));
            return Ok(has_more);
        }

        Err(Error::data(format!(
            "line {} is longer than 16 MiB, or has a quote that is never closed",
            self.lines + 1
        )))
    }

    /// Reads the byte-order mark, the skipped lines and the header. `None` if the file does not have them all
    /// yet.
    fn read_head(
        &mut self,
        file: &File,
        rules: &Rules,
    ) -> Result<Option<(Encoding, Syntax)>, Error> {
        let bytes = read_at(file, 0, BATCH_BYTES)?;
        let (encoding, mark_size) = rules.encoding.or_marked(&bytes);
        let text = encoding.decode(&bytes[mark_size..]);
        let skipped: usize = text
            .split_inclusive(|byte| *byte == b'\n')
            .take(rules.skipped_lines)
            .map(<[u8]>::len)
            .sum();

        // This is the syntax, with the size of its header. Only CSV has a header.
        let header = match rules.format {
            // Nothing follows the skipped lines yet, and the last of them may be incomplete.
            _ if skipped == text.len() => None,
            Format::Lines(format) => Some((Syntax::Lines(format), 0)),
            Format::Csv { delimiter } => Syntax::csv(&text[skipped..], delimiter)?,
        };
        let Some((syntax, header_size)) = header else {
            return if bytes.len() < BATCH_BYTES {
                Ok(None)
            } else {
                Err(Error::data("the header does not end within 256 KiB"))
            };
        };

        let head = &text[..skipped + header_size];
        let end = mark_size + encoding.size_in_file(head);
        // A new cursor moves past the head. One that was resumed further on keeps its position.
        if self.position < end as u64 {
            self.position = end as u64;
            self.lines = line_ends(head);
            self.hash = Some(hash(&bytes[..end]));
            self.start_hash =
                Some(XxHash32::oneshot(0, &bytes[..end.min(START_BYTES as usize)]).into());
        }
        Ok(Some((encoding, syntax)))
    }

    /// Counts an entry's lines and returns its record; `None` for a blank entry. The position and the hashes must
    /// be those after the entry already, since they become the record's offset.
    fn record(
        &mut self,
        (raw, value): Entry<'_>,
        rules: &Rules,
    ) -> Result<Option<SourceRecord>, Error> {
        self.lines += line_ends(raw);
        // This is the line on which the entry's text begins, counted from 1. Line ends may precede a CSV row.
        let line = || self.lines + 1 - line_ends(raw.trim_ascii_start());
        let file = self.path.to_string_lossy();
        let record = match (value, &rules.malformed_topic) {
            (Ok(None), _) => return Ok(None),
            (Ok(Some(value)), _) => SourceRecord::new(Arc::clone(&rules.topic), value),
            (Err(error), None) => {
                return Err(Error::data(format!(
                    "line {}: {error}. To continue after such lines, set malformed.topic",
                    line()
                )));
            }
            (Err(error), Some(topic)) => {
                let mut record =
                    SourceRecord::new(topic.as_str(), &*String::from_utf8_lossy(raw.trim_ascii()));
                record.headers.push(Header {
                    key: "error".to_owned(),
                    value: format!("line {} of {file}: {error}", line()).into(),
                });
                record
            }
        };

        let [position, lines] = [self.position, self.lines].map(|count| Value::Int64(count as i64));
        let offset = Map::from([
            ("file", (*file).into()),
            ("position", position),
            ("lines", lines),
            ("hash", self.hash.into()),
            ("start_hash", self.start_hash.into()),
        ]);
        Ok(Some(record.at(self.partition.clone(), offset)))
    }
}

fn read_at(mut file: &File, position: u64, size_max: usize) -> io::Result<Vec<u8>> {
    let mut bytes = Vec::with_capacity(size_max);
    file.seek(SeekFrom::Start(position))?;
    file.take(size_max as u64).read_to_end(&mut bytes)?;
    Ok(bytes)
}

fn hash(before: &[u8]) -> i64 {
    XxHash32::oneshot(
        0,
        &before[before.len().saturating_sub(HASHED_BYTES as usize)..],
    )
    .into()
}

fn line_ends(text: &[u8]) -> u64 {
    text.iter().filter(|byte| **byte == b'\n').count() as u64
}
