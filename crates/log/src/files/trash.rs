//! Keeps the bytes that a truncation or a repair removes from a log, since they may be a last copy.
//!
//! The segments are hard-linked into a `-stray` folder next to the log, which takes neither time
//! nor space. The trash then trims them to the removed bytes. Apache Kafka opens such folders, so
//! the files have a suffix that it ignores.

use std::ops::Range;
use std::path::{Path, PathBuf};

use klamm_layout::names::{
    FileKind, FolderKind, KEPT_SUFFIX, TopicPartition, file_name, folder_name, parse_folder_name,
};
use klamm_protocol::Uuid;

use super::PartitionDir;
use crate::checkpoint::{PartitionMetadata, summed};
use crate::disk::{self, Disk};
use crate::error::{KEEP_IN_TRASH, StorageError};

/// The file in a folder of the trash that says why its segments are there.
pub const REASON_FILE: &str = "reason.txt";
const CUT_FILE: &str = ".klamm-cut";

/// The content of `.klamm-cut`: what a folder of kept segments holds.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct CutDescription {
    /// The folder's name is no substitute, because it shortens a long topic name.
    pub(crate) partition: TopicPartition,
    /// Zero if the log had none.
    pub(crate) topic_id: Uuid,
    pub(crate) cut: Cut,
}

/// A part that was removed from a log.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Cut {
    pub(crate) cause: CutCause,
    pub(crate) offsets: Range<i64>,
    /// The affected segments. All but the first were removed entirely.
    pub(crate) base_offsets: Vec<i64>,
    /// The bytes that were removed from the first segment, in ascending order.
    pub(crate) first_bytes: Vec<Range<u64>>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum CutCause {
    Truncation,
    /// The bytes are unreadable, so only the leader epoch of the last offset identifies them.
    Damage {
        last_epoch: Option<i32>,
    },
}

impl CutDescription {
    /// Returns `None` if the folder has no description.
    pub(crate) fn read(disk: &dyn Disk, folder: &Path) -> Result<Option<Self>, StorageError> {
        let lines = summed::read(disk, &folder.join(CUT_FILE), Self::parse)?;
        Ok(lines.and_then(|mut lines| lines.pop()))
    }

    /// Parses what [`line`](Self::line) returns.
    pub fn parse(line: &str) -> Option<Self> {
        let fields = Vec::from_iter(line.split(' '));
        let [partition, topic_id, cause, start, end, base_offsets, bounds] = fields[..] else {
            return None;
        };
        let cause = match cause {
            "truncation" => CutCause::Truncation,
            "damage" => CutCause::Damage { last_epoch: None },
            other => CutCause::Damage {
                last_epoch: Some(other.strip_prefix("damage:")?.parse().ok()?),
            },
        };

        let offsets = start.parse().ok()?..end.parse().ok()?;
        let bounds: Vec<u64> = parse_list(bounds)?;
        let (pairs, unpaired) = bounds.as_chunks();
        if !(0..=offsets.end).contains(&offsets.start)
            || !bounds.is_sorted()
            || !unpaired.is_empty()
        {
            return None;
        }
        Some(Self {
            partition: TopicPartition::parse(partition)?,
            topic_id: topic_id.parse().ok()?,
            cut: Cut {
                cause,
                offsets,
                base_offsets: parse_list(base_offsets)?,
                first_bytes: pairs.iter().map(|&[start, end]| start..end).collect(),
            },
        })
    }

    /// Returns the stored form.
    pub fn line(&self) -> String {
        let Self {
            partition,
            topic_id,
            cut,
        } = self;
        let cause = match cut.cause {
            CutCause::Truncation => "truncation".to_owned(),
            CutCause::Damage { last_epoch: None } => "damage".to_owned(),
            CutCause::Damage {
                last_epoch: Some(epoch),
            } => format!("damage:{epoch}"),
        };
        let Range { start, end } = cut.offsets;
        let base_offsets = format_list(cut.base_offsets.iter());
        let bytes = cut.first_bytes.iter();
        let bounds = format_list(bytes.flat_map(|bytes| [bytes.start, bytes.end]));
        format!("{partition} {topic_id} {cause} {start} {end} {base_offsets} {bounds}")
    }
}

fn parse_list<T: std::str::FromStr>(text: &str) -> Option<Vec<T>> {
    text.split(',').map(|item| item.parse().ok()).collect()
}

fn format_list(items: impl Iterator<Item = impl ToString>) -> String {
    Vec::from_iter(items.map(|item| item.to_string())).join(",")
}

/// Returns the path of a kept segment.
pub(crate) fn kept_path(folder: &Path, base_offset: i64) -> PathBuf {
    folder.join(file_name(base_offset, FileKind::Log) + KEPT_SUFFIX)
}

impl PartitionDir {
    /// Keeps a part of the log. Does nothing for a future log, whose original has the records.
    ///
    /// The segment files must be replaced or removed afterwards, and not changed in place.
    pub(crate) fn keep_in_trash(
        &self,
        cut: Cut,
        reason: &str,
        now_ms: i64,
    ) -> Result<(), StorageError> {
        let own = self.path();
        let name = own.file_name().and_then(|name| name.to_str());
        let Some((partition, FolderKind::Current)) = name.and_then(parse_folder_name) else {
            return Ok(());
        };
        let metadata = match PartitionMetadata::read(self.disk(), &own) {
            Err(error) if error.is_damage() => None,
            read => read?,
        };

        // The same offsets can be cut again with other records, so no folder is reused.
        let mut unique = u128::from(now_ms as u64) << 64;
        let folder = loop {
            let folder = own.with_file_name(folder_name(&partition, FolderKind::Stray, unique));
            match self.on(KEEP_IN_TRASH, &folder, |disk| disk.metadata(&folder)) {
                Ok(_) => unique += 1,
                Err(error) if error.is_not_found() => break folder,
                Err(error) => return Err(error),
            }
        };

        let description = CutDescription {
            partition,
            topic_id: metadata.map_or(Uuid::ZERO, |metadata| metadata.topic_id),
            cut,
        };
        if let Err(error) = self.fill_folder(&folder, &description, reason) {
            // The log still has the records.
            let _ = disk::remove_tree(self.disk(), &folder);
            return Err(error);
        }
        tracing::warn!(
            "{}: the records removed from offset {} on are kept in {}",
            description.partition,
            description.cut.offsets.start,
            folder.display()
        );
        self.volume.note_stray(folder);
        Ok(())
    }

    fn fill_folder(
        &self,
        folder: &Path,
        description: &CutDescription,
        reason: &str,
    ) -> Result<(), StorageError> {
        // The description is durable first. Records without one would outlive their topic.
        self.on(KEEP_IN_TRASH, folder, |disk| disk.create_dir(folder))?;
        summed::replace(self.disk(), &folder.join(CUT_FILE), [description.line()])?;

        self.on(KEEP_IN_TRASH, folder, |disk| {
            for &base_offset in &description.cut.base_offsets {
                let segment = self.join(&file_name(base_offset, FileKind::Log));
                disk.link(&segment, &kept_path(folder, base_offset))?;
            }
            let reason_file = folder.join(REASON_FILE);
            disk::replace_file(disk, &reason_file, reason.as_bytes(), /* sync */ false)?;
            disk.sync_dir(folder)?;
            disk.sync_dir(self.volume.path())
        })
    }
}
