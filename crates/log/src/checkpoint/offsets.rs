//! The checkpoints that hold one offset for each partition of a log directory.

use std::collections::BTreeMap;
use std::fmt::Write;
use std::path::Path;

use klamm_layout::checkpoint::{VERSION, parse_lines};

use super::{read_replaceable_text, write_text};
use crate::disk::Disk;
use crate::error::StorageError;
use klamm_layout::names::TopicPartition;

/// Up to where each log is known to be on the device.
pub(crate) const RECOVERY_POINT_CHECKPOINT: &str = "recovery-point-offset-checkpoint";
/// The file with the start offsets of logs that do not start at their first segment.
pub(crate) const LOG_START_OFFSET_CHECKPOINT: &str = "log-start-offset-checkpoint";
/// The high watermarks.
pub(crate) const REPLICATION_OFFSET_CHECKPOINT: &str = "replication-offset-checkpoint";
/// Up to where each log is compacted.
pub(crate) const CLEANER_OFFSET_CHECKPOINT: &str = "cleaner-offset-checkpoint";

/// An entry among the high watermarks that is no partition's. Apache Kafka and earlier releases drop
/// it, so it shows that the last broker in a directory has kept the manifests up to date.
pub(crate) const OWN_ENTRY: (&str, i32) = ("klamm.manifests", -1);
/// The same for release 0.3.0 and its marker files.
pub(crate) const LEGACY_ENTRY: (&str, i32) = ("klamm.inventories", -1);

/// The last entry of a checkpoint, whose offset is the CRC-32C of the entries before it. One wrong digit in a log start
/// would delete records on all replicas. Other brokers drop the entry, and their checkpoints are taken unchecked.
const CHECKSUM_ENTRY: (&str, i32) = ("klamm.checksum", -1);

/// An offset for each partition.
pub type OffsetCheckpoint = BTreeMap<TopicPartition, i64>;

/// Reads an offset checkpoint; empty when there is no such file.
pub fn read_offsets(disk: &dyn Disk, path: &Path) -> Result<OffsetCheckpoint, StorageError> {
    let table = OffsetTable::read(disk, path)?;
    Ok(table
        .entries()
        .filter(|(topic, index, _)| ![OWN_ENTRY, LEGACY_ENTRY].contains(&(*topic, *index)))
        .map(|(topic, index, offset)| (TopicPartition::new(topic, index), offset))
        .collect())
}

/// An offset checkpoint in 16 bytes for each partition: by topic, the offsets sorted by partition.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct OffsetTable(BTreeMap<String, Vec<(i32, i64)>>);

impl OffsetTable {
    /// Reads a checkpoint; empty when there is no such file.
    pub(crate) fn read(disk: &dyn Disk, path: &Path) -> Result<Self, StorageError> {
        let mut table = Self::default();
        // A bad sector counts as damage to this file, and not as a failure of the whole disk.
        let Some(text) = read_replaceable_text(disk, path)? else {
            return Ok(table);
        };
        // Kafka creates its checkpoints as empty files, and fills each only once it has something to say.
        if text.is_empty() {
            return Ok(table);
        }

        let mut checksum = None;
        let parsed = parse_lines(&text, |fields| {
            let [topic, index, offset] = fields else {
                return None;
            };
            let index = index.parse().ok()?;
            let offset = offset.parse().ok()?;
            if (*topic, index) == CHECKSUM_ENTRY {
                checksum = Some(offset);
            } else {
                table.insert(topic, index, offset);
            }
            Some(())
        });
        parsed.map_err(|error| StorageError::damaged("read", path, error))?;

        if checksum.is_some_and(|checksum| checksum != checksum_of(&table.lines())) {
            return Err(StorageError::damaged("read", path, "its checksum is wrong"));
        }
        Ok(table)
    }

    /// Replaces a checkpoint; durable on return.
    pub(crate) fn write(&self, disk: &dyn Disk, path: &Path) -> Result<(), StorageError> {
        let lines = self.lines();
        let (name, index) = CHECKSUM_ENTRY;
        let text = match self.len() {
            0 => format!("{VERSION}\n0\n"),
            count => format!(
                "{VERSION}\n{}\n{lines}{name} {index} {}\n",
                count + 1,
                checksum_of(&lines)
            ),
        };
        write_text(disk, path, &text, /* sync */ true)
    }

    fn lines(&self) -> String {
        let mut lines = String::new();
        for (topic, index, offset) in self.entries() {
            writeln!(lines, "{topic} {index} {offset}").expect("a string takes any text");
        }
        lines
    }

    pub(crate) fn len(&self) -> usize {
        self.0.values().map(Vec::len).sum()
    }

    pub(crate) fn get(&self, name: &TopicPartition) -> Option<i64> {
        self.offset((&name.topic, name.partition))
    }

    pub(crate) fn offset(&self, (topic, index): (&str, i32)) -> Option<i64> {
        let offsets = self.0.get(topic)?;
        Some(offsets[find(offsets, index).ok()?].1)
    }

    /// Adds or replaces an entry. Entries that come in order need no search.
    pub(crate) fn insert(&mut self, topic: &str, index: i32, offset: i64) {
        let offsets = match self.0.last_entry().filter(|last| last.key() == topic) {
            Some(last) => last.into_mut(),
            None => self.0.entry(topic.to_owned()).or_default(),
        };
        match find(offsets, index) {
            Ok(at) => offsets[at].1 = offset,
            Err(at) => offsets.insert(at, (index, offset)),
        }
    }

    /// Returns the table without the entries for which `is_gone` holds.
    pub(crate) fn without(&self, is_gone: impl Fn(&TopicPartition) -> bool) -> Self {
        let mut kept = self.clone();
        kept.0.retain(|topic, offsets| {
            let mut name = TopicPartition::new(topic, 0);
            offsets.retain(|(index, _)| {
                name.partition = *index;
                !is_gone(&name)
            });
            !offsets.is_empty()
        });
        kept
    }

    pub(crate) fn entries(&self) -> impl Iterator<Item = (&str, i32, i64)> {
        self.0.iter().flat_map(|(topic, offsets)| {
            offsets
                .iter()
                .map(|(index, offset)| (topic.as_str(), *index, *offset))
        })
    }
}

fn checksum_of(lines: &str) -> i64 {
    crc32c::crc32c(lines.as_bytes()).into()
}

fn find(offsets: &[(i32, i64)], index: i32) -> Result<usize, usize> {
    match offsets.last() {
        Some((last, _)) if *last < index => Err(offsets.len()),
        _ => offsets.binary_search_by_key(&index, |(index, _)| *index),
    }
}
