//! Imports the marker files of release 0.3.0. A clean shutdown of 0.4.0 also wrote two of them, its *exports*.

use std::path::Path;

use super::SegmentEntry;
use crate::checkpoint::summed;
use crate::disk::Disk;
use crate::error::StorageError;
use crate::files::PartitionDir;
use crate::index::{TimestampOffset, TransactionSeal};
use crate::log::DamageList;

const SEGMENTS_FILE: &str = ".klamm-segments";
const START_PREFIX: &str = ".klamm-start-";
const PURGED_FILE: &str = ".klamm-purged";
const DAMAGE_FILE: &str = ".klamm-suspect";

/// The content of a directory's marker files.
#[derive(Clone, Debug, Default)]
pub(in crate::log) struct MarkerFiles {
    pub(in crate::log) first_segment: Option<i64>,
    pub(in crate::log) segments: Vec<SegmentEntry>,
    pub(in crate::log) purged_offset: i64,
    /// `None` without an intact file.
    pub(in crate::log) damage: Option<DamageList>,
}

impl MarkerFiles {
    /// Reads the marker files among `names`. `compacted_to` replaces a damaged purged offset.
    pub(in crate::log) fn read(
        home: &PartitionDir,
        names: &[String],
        compacted_to: i64,
    ) -> Result<Self, StorageError> {
        let has = |file: &str| names.iter().any(|name| name == file);
        let mut files = Self {
            first_segment: names.iter().filter_map(|name| parse_start(name)).max(),
            ..Self::default()
        };

        if has(PURGED_FILE) {
            let parse = |line: &str| line.parse::<i64>().ok();
            let offsets = read(home.disk(), &home.join(PURGED_FILE), parse)?;
            files.purged_offset = offsets.into_iter().flatten().max().unwrap_or(compacted_to);
        }
        if has(DAMAGE_FILE) {
            files.damage = read_damage(home.disk(), &home.path())?;
        }
        if has(SEGMENTS_FILE) {
            let entries = read(home.disk(), &home.join(SEGMENTS_FILE), parse_entry)?;
            files.segments = entries.unwrap_or_default();
        }

        // In a log without damage, a gap between two listed segments is legal.
        if !has(DAMAGE_FILE) {
            for index in 1..files.segments.len() {
                files.segments[index - 1].offsets.end = files.segments[index].base_offset();
            }
        }
        Ok(files)
    }

    /// Whether 0.3.0 has listed segments here. No export does that.
    pub(in crate::log) fn has_segment_list(&self) -> bool {
        self.first_segment.is_some() || !self.segments.is_empty()
    }
}

/// Whether a file has content that must stay until the manifest has stored it.
pub(super) fn is_export(name: &str) -> bool {
    [PURGED_FILE, DAMAGE_FILE].contains(&name)
}

/// Removes the segment list, which becomes wrong with the log's next change.
pub(in crate::log) fn remove_segment_list(
    home: &PartitionDir,
    names: &[String],
) -> Result<(), StorageError> {
    for name in names {
        if name == SEGMENTS_FILE || parse_start(name).is_some() {
            home.name_changed();
            home.remove_file(name)?;
        }
    }
    Ok(())
}

/// Removes the files of damaged ranges and of the purged offset.
pub(super) fn remove_exports(home: &PartitionDir) -> Result<(), StorageError> {
    home.name_changed();
    home.remove_file(DAMAGE_FILE)?;
    home.remove_file(PURGED_FILE)?;
    // The file of damaged ranges overrides the manifest, so it must not return after a power loss.
    home.sync_names()
}

pub(super) fn read_damage(disk: &dyn Disk, dir: &Path) -> Result<Option<DamageList>, StorageError> {
    let lines = read(disk, &dir.join(DAMAGE_FILE), |line| Some(line.to_owned()))?;
    Ok(lines.and_then(|lines| DamageList::from_lines(lines.iter().map(String::as_str))))
}

/// `None` if the file is missing or damaged.
fn read<T>(
    disk: &dyn Disk,
    path: &Path,
    parse: impl Fn(&str) -> Option<T>,
) -> Result<Option<Vec<T>>, StorageError> {
    match summed::read(disk, path, parse) {
        Err(error) if error.is_damage() => {
            tracing::warn!("{error}; the file is ignored");
            Ok(None)
        }
        read => read,
    }
}

fn parse_start(name: &str) -> Option<i64> {
    name.strip_prefix(START_PREFIX)?.parse().ok()
}

fn parse_entry(line: &str) -> Option<SegmentEntry> {
    let numbers: Option<Vec<i64>> = line.split(' ').map(|field| field.parse().ok()).collect();
    let [start, end, size, timestamp, offset, count, crc, is_closed] = numbers?[..] else {
        return None;
    };
    Some(SegmentEntry {
        offsets: start..end,
        size: size.try_into().ok()?,
        transactions: TransactionSeal {
            count: count.try_into().ok()?,
            crc: crc.try_into().ok()?,
        },
        largest: (is_closed == 1).then_some(TimestampOffset { timestamp, offset }),
    })
}
