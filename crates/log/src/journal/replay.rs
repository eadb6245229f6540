//! Puts the records of a journal back into their segments, before the logs are recovered.
//!
//! The journal is removed only after the segments are synced, so a replay that is interrupted can be repeated. It
//! creates no file: a segment's name is durable before its first entry, so one that is missing was deleted.
//!
//! A journal writes its generations into two files in turn: the even ones into file 0, and the odd ones into file 1. A
//! `Retired` entry says that the logs have synced all records of the generation before. A `Void` entry cancels the
//! earlier entries of one folder.

use std::collections::BTreeMap;
use std::io::{self, IoSlice};
use std::path::{Path, PathBuf};

use klamm_records::BatchHeader;

use super::entry::{self, Content, Entry, Records};
use super::files;
use crate::bounds::{JOURNAL_READ_BYTES_MAX, SCAN_BYTES, UNREADABLE_ATTEMPTS};
use crate::checkpoint::PartitionMetadata;
use crate::disk::{self, Access, Disk, File};
use crate::error::{SYNC, StorageError};
use crate::forgiving::ZeroFillingFile;
use klamm_layout::names::{FileKind, KEPT_SUFFIX, TopicPartition, file_name, parse_file_name};

/// The end of a batch's base offset and length. The length counts the bytes from there on.
const LENGTH_END: usize = 12;

/// The operation of a replay's errors. It warns an operator who frees space not to remove the
/// journal.
const RESTORE: &str =
    "restore acknowledged records from .klamm-journal-* (do not delete these files) to";

/// The outcome of one entry.
enum RestoreOutcome {
    Bytes(usize),
    /// The segment has other records there, or ends before them.
    Conflict,
}

/// The notes and losses that a journal replay reports.
#[derive(Debug, Default)]
pub(crate) struct ReplayReport {
    /// A sentence for each partition that was changed or left out.
    pub(crate) notes: Vec<(TopicPartition, String)>,
    /// A sentence for each file whose damage may have taken acknowledged records.
    pub(crate) losses: Vec<String>,
}

/// The bytes of a file of the journal, up to its first bad sector.
#[derive(Default)]
struct ReadablePrefix {
    bytes: Vec<u8>,
    is_cut_short: bool,
}

/// Replays and removes a directory's journal. A damaged file is replayed up to its damage, and is kept under another
/// name. The logs then fetch what they lack from other replicas, since the stop was unclean.
pub(crate) fn run(
    disk: &dyn Disk,
    directory: &Path,
    was_clean: bool,
) -> Result<ReplayReport, StorageError> {
    let paths = [files::path(directory, 0), files::path(directory, 1)];
    let readable = [read(disk, &paths[0])?, read(disk, &paths[1])?];
    let [first, second] = [0, 1].map(|number| parse(&paths[number], &readable[number].bytes));
    let mut contents = [first?, second?];
    // `Content::bytes` is the length of a file's valid entries. Damage behind them matters only for a replay.
    let damaged_at = [0, 1].map(|number| {
        let is_damaged =
            !was_clean && ends_at_damage(&readable[number], &contents[number], &contents);
        is_damaged.then_some(contents[number].bytes)
    });

    // Cutting off what the replay does not need gives a full disk the room for it.
    for (number, content) in contents.iter().enumerate() {
        let other = &contents[1 - number];
        let is_retired =
            other.generation > content.generation && other.entries.contains(&Entry::Retired);
        let path = &paths[number];
        let needed_bytes = if is_retired { 0 } else { content.bytes };
        if needed_bytes < readable[number].bytes.len() && damaged_at[number].is_none() {
            let cut = disk
                .open(path, Access::Write)
                .and_then(|file| file.set_size(needed_bytes as u64));
            cut.map_err(|e| StorageError::new("truncate", path, e))?;
        }
    }

    contents.sort_by_key(|content| content.generation);
    let mut notes = Vec::new();
    let by_folder = live_records(&contents);
    // Klamm's clean stop removes the journal, so another broker has stopped here since, and may have changed the logs.
    if was_clean && !by_folder.is_empty() {
        tracing::warn!(
            "the write-ahead journal of {} is dropped, because Apache Kafka or an older Klamm has used that directory \
             without replaying it; if the machine had lost power, records that were only in the journal are lost",
            directory.display()
        );
    }

    if !was_clean {
        for (folder, entries) in by_folder {
            // Only a folder with a partition's plain name is restored. A name with a slash would lead to another place.
            if folder.contains('/') {
                continue;
            }
            let Some(partition) = TopicPartition::parse(folder) else {
                continue;
            };
            notes.extend(
                restore_log(disk, &directory.join(folder), &entries)?.map(|note| (partition, note)),
            );
        }
    }

    // The older file goes first, since it may have entries that the newer one voids. It is the file that the next
    // generation would use.
    let newest_generation = contents[1].generation;
    let mut losses = Vec::new();
    for generation in [newest_generation + 1, newest_generation] {
        let path = files::path(directory, generation);
        match damaged_at[(generation % 2) as usize] {
            Some(position) => losses.push(keep_damaged(disk, &path, position)?),
            None => files::remove_one(disk, directory, &path)?,
        }
    }
    Ok(ReplayReport { notes, losses })
}

/// Gives a damaged file another name, and returns what it may have cost.
fn keep_damaged(disk: &dyn Disk, path: &Path, position: usize) -> Result<String, StorageError> {
    let kept = PathBuf::from(format!("{}{KEPT_SUFFIX}", path.display()));
    disk.rename(path, &kept)
        .and_then(|()| disk.sync_dir(path.parent().unwrap_or(path)))
        .map_err(|e| StorageError::new("set aside", path, e))?;
    Ok(format!(
        "{} is damaged at byte {position}, so the logs in that log directory may lack acknowledged records",
        kept.display()
    ))
}

fn read(disk: &dyn Disk, path: &Path) -> Result<ReadablePrefix, StorageError> {
    let error = match disk::read_file(disk, path, JOURNAL_READ_BYTES_MAX) {
        Ok(bytes) => {
            return Ok(ReadablePrefix {
                bytes,
                is_cut_short: false,
            });
        }
        Err(e) if e.kind() == io::ErrorKind::NotFound => return Ok(ReadablePrefix::default()),
        Err(e) => StorageError::new("read", path, e),
    };
    if !error.may_be_bad_sector() {
        return Err(error);
    }

    // The file is read again block by block, to get the entries before the bad sector.
    let file = disk
        .open(path, Access::Read)
        .map_err(|e| StorageError::new("open", path, e))?;
    let mut readable = ReadablePrefix::default();
    let mut block = [0; SCAN_BYTES];
    while (readable.bytes.len() as u64) < JOURNAL_READ_BYTES_MAX {
        let position = readable.bytes.len() as u64;
        let mut attempts = (0..UNREADABLE_ATTEMPTS).map(|_| file.read_at(&mut block, position));
        match attempts.find_map(Result::ok) {
            Some(0) => return Ok(readable),
            Some(count) => readable.bytes.extend(&block[..count]),
            None => break,
        }
    }
    readable.is_cut_short = true;
    Ok(readable)
}

fn parse<'a>(path: &Path, bytes: &'a [u8]) -> Result<Content<'a>, StorageError> {
    entry::parse(bytes).ok_or_else(|| {
        StorageError::damaged(
            "read",
            path,
            "it contains an entry from a newer release; start the node with that release",
        )
    })
}

/// Whether a file's entries end at damage, behind which may be entries that a replay needs.
fn ends_at_damage(
    file: &ReadablePrefix,
    content: &Content<'_>,
    contents: &[Content<'_>; 2],
) -> bool {
    let newer = &contents[usize::from(contents[1].generation > contents[0].generation)];
    let oldest = newer
        .generation
        .saturating_sub(u64::from(!newer.entries.contains(&Entry::Retired)));
    let needed = oldest.max(1)..=newer.generation + 1;
    file.is_cut_short || entry::has_later_write(&file.bytes[content.bytes..], &needed)
}

/// Returns the records that are neither retired nor void, in their order.
fn live_records<'a>([older, newer]: &[Content<'a>; 2]) -> BTreeMap<&'a str, Vec<Records<'a>>> {
    let older = if newer.entries.contains(&Entry::Retired) {
        &[][..]
    } else {
        &older.entries
    };
    let mut by_folder: BTreeMap<_, Vec<_>> = BTreeMap::new();
    for entry in older.iter().chain(&newer.entries) {
        match entry {
            Entry::Records(records) => by_folder.entry(records.folder).or_default().push(*records),
            Entry::Void { folder } => drop(by_folder.remove(folder)),
            Entry::Retired => {}
        }
    }
    by_folder
}

/// Puts the entries of one folder back, and syncs their segments. Returns a sentence if there is something to report.
fn restore_log(
    disk: &dyn Disk,
    folder: &Path,
    entries: &[Records<'_>],
) -> Result<Option<String>, StorageError> {
    // Entries with another id are those of an earlier topic with this name. A folder whose id is damaged, zeroed or
    // missing takes all entries, so that it loses no records.
    let topic_id = match PartitionMetadata::read(disk, folder) {
        // Whether such a folder is trusted is decided after it is loaded.
        Err(error) if error.is_damage() => None,
        read => match read? {
            Some(metadata) => Some(metadata.topic_id).filter(|id| !id.is_zero()),
            None if disk.metadata(folder).is_ok() => None,
            // The folder was deleted.
            None => return Ok(None),
        },
    };

    let own = Vec::from_iter(
        entries
            .iter()
            .filter(|records| topic_id.is_none_or(|id| id == records.topic_id)),
    );

    let names = disk
        .list(folder)
        .map_err(|e| StorageError::new("list", folder, e))?;
    let files = names.iter().filter_map(|file| parse_file_name(&file.name));
    let segments = files.filter(|(_, kind, suffix)| *kind == FileKind::Log && suffix.is_empty());
    let base_offsets = Vec::from_iter(segments.map(|(base_offset, ..)| base_offset));

    let mut restored_bytes = 0;
    for of_segment in own.chunk_by(|one, next| one.base_offset == next.base_offset) {
        let path = folder.join(file_name(of_segment[0].base_offset, FileKind::Log));
        let file = match disk.open(&path, Access::Write) {
            Err(e) if e.kind() == io::ErrorKind::NotFound => continue,
            opened => opened.map_err(|e| StorageError::new("open", &path, e))?,
        };

        let later = base_offsets
            .iter()
            .copied()
            .filter(|offset| *offset > of_segment[0].base_offset);
        let end_offset = later.min().unwrap_or(i64::MAX);

        let mut conflict = None;
        for records in of_segment {
            // A bad sector reads as zeros here, so it is written again like a lost block.
            match restore(&ZeroFillingFile::new(&*file), records, end_offset)
                .map_err(|e| StorageError::new(RESTORE, &path, e))?
            {
                RestoreOutcome::Bytes(count) => restored_bytes += count,
                RestoreOutcome::Conflict => {
                    conflict = Some(records.position);
                    break;
                }
            }
        }

        file.sync_data()
            .map_err(|e| StorageError::new(SYNC, &path, e))?;
        if let Some(position) = conflict {
            return Ok(Some(format!(
                "{} does not match the write-ahead journal at byte {position}, so another program has changed it; the \
                 journal's records from that position onward are dropped",
                path.display()
            )));
        }
    }
    Ok((restored_bytes > 0)
        .then(|| format!("{restored_bytes} bytes were restored from the write-ahead journal")))
}

/// Writes one entry's batches at their position, unless the segment has other records there. `end_offset` is the base
/// offset of the next segment.
fn restore(file: &dyn File, records: &Records<'_>, end_offset: i64) -> io::Result<RestoreOutcome> {
    if file.size()? < records.position {
        return Ok(RestoreOutcome::Conflict);
    }

    // Bytes behind the file's end stay zero, like those of a lost block.
    let mut present = vec![0; records.batches.len()];
    let count = disk::read_up_to_at(file, &mut present, records.position)?;
    if count == present.len() && present == records.batches {
        // Equal bytes are written too. After a failed write-back, Linux keeps the lost bytes in its cache as if they
        // were on the device.
        disk::write_all_at(file, &mut [IoSlice::new(records.batches)], records.position)?;
        return Ok(RestoreOutcome::Bytes(0));
    }

    let mut batches = klamm_records::batches(records.batches).map_while(Result::ok);
    let overlaps = batches.any(|batch| batch.header().last_offset() >= end_offset);
    // Compaction has moved the batches if none begins where the entry does.
    if overlaps || !is_torn(&present, records.batches) && !begins_batch(file, records.position)? {
        return Ok(RestoreOutcome::Conflict);
    }

    // Torn or damaged batches may be overwritten. An intact one with other bytes was written by another program.
    let mut at = 0;
    while let Some(length) =
        batch_length(&records.batches[at..]).filter(|length| at + length <= present.len())
    {
        // The checksum leaves out a batch's first bytes, so one that lacks only those would pass as intact.
        if !is_torn(&present[at..at + length], &records.batches[at..])
            && is_intact_batch(file, records.position + at as u64)?
        {
            return Ok(RestoreOutcome::Conflict);
        }
        at += length;
    }

    disk::write_all_at(file, &mut [IoSlice::new(records.batches)], records.position)?;
    Ok(RestoreOutcome::Bytes(records.batches.len()))
}

/// Whether a file's bytes differ from the journal's only where they are zero.
fn is_torn(present: &[u8], own: &[u8]) -> bool {
    present
        .iter()
        .zip(own)
        .all(|(present, own)| present == own || *present == 0)
}

/// Whether the batches from the file's start lead to this position. It reads the length of each.
fn begins_batch(file: &dyn File, position: u64) -> io::Result<bool> {
    let mut at = 0;
    while at < position {
        let mut front = [0; LENGTH_END];
        disk::read_up_to_at(file, &mut front, at)?;
        let Some(length) = batch_length(&front) else {
            break;
        };
        at += length as u64;
    }
    Ok(at == position)
}

/// Returns the length that the first batch claims.
fn batch_length(batches: &[u8]) -> Option<usize> {
    let field = batches.get(..LENGTH_END)?.last_chunk()?;
    Some(LENGTH_END + u32::from_be_bytes(*field) as usize)
        .filter(|length| *length >= BatchHeader::SIZE)
}

fn is_intact_batch(file: &dyn File, position: u64) -> io::Result<bool> {
    let mut front = [0; LENGTH_END];
    disk::read_up_to_at(file, &mut front, position)?;
    let left = file.size()?.saturating_sub(position);
    let Some(length) = batch_length(&front).filter(|length| *length as u64 <= left) else {
        return Ok(false);
    };

    let mut bytes = vec![0; length];
    disk::read_exact_at(file, &mut bytes, position)?;
    let batch = klamm_records::batches(&bytes).next().and_then(Result::ok);
    Ok(batch.is_some_and(|batch| batch.check_crc().is_ok()))
}
