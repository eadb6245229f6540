//! The entries of a log directory's journal, read by the format in `crates/log/src/journal/entry.rs`.

use std::ops::Range;
use std::path::Path;

const CHECKSUM_BYTES: usize = 4;
const LENGTH: Range<usize> = 4..8;
pub(crate) const GENERATION: Range<usize> = 8..16;
const KIND_AT: usize = 16;
const FOLDER_LENGTH: Range<usize> = 17..19;
pub(crate) const FOLDER_AT: usize = 19;
pub(crate) const TOPIC_ID_BYTES: usize = 16;

const RECORDS: u8 = 1;
const VOID: u8 = 2;
const RETIRED: u8 = 3;
const BEGINS_WRITE: u8 = 0x80;

#[derive(Clone, Debug)]
pub(crate) struct Entry {
    /// Its place in the bytes that were parsed.
    pub(crate) place: Range<usize>,
    pub(crate) generation: u64,
    pub(crate) folder: String,
    pub(crate) kind: Kind,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Kind {
    /// Bytes of a segment, which end at the position `end`.
    Records {
        base_offset: i64,
        end: u64,
    },
    Void,
    Retired,
}

pub(crate) fn is_journal(path: &Path) -> bool {
    path.file_name()
        .and_then(|name| name.to_str())
        .is_some_and(|name| name.starts_with(".klamm-journal"))
}

/// Returns the entries of one write. The zeros of a new file have none.
pub(crate) fn entries(bytes: &[u8]) -> Vec<Entry> {
    std::iter::successors(entry_at(bytes, 0), |entry| entry_at(bytes, entry.place.end)).collect()
}

fn entry_at(bytes: &[u8], at: usize) -> Option<Entry> {
    let length = u32::from_le_bytes(bytes.get(at..)?.get(LENGTH)?.try_into().ok()?) as usize;
    let entry = bytes.get(at..at + length)?;
    let folder_bytes = u16::from_le_bytes(entry.get(FOLDER_LENGTH)?.try_into().ok()?);
    let (folder, rest) = entry[FOLDER_AT..].split_at_checked(usize::from(folder_bytes))?;
    let kind = match entry[KIND_AT] & !BEGINS_WRITE {
        RECORDS => {
            let (base_offset, rest) = rest.get(TOPIC_ID_BYTES..)?.split_first_chunk()?;
            let (position, batches) = rest.split_first_chunk()?;
            let end = u64::from_le_bytes(*position).checked_add(batches.len() as u64)?;
            Kind::Records {
                base_offset: i64::from_le_bytes(*base_offset),
                end,
            }
        }
        VOID => Kind::Void,
        RETIRED => Kind::Retired,
        _ => return None,
    };
    let generation = u64::from_le_bytes(entry[GENERATION].try_into().ok()?);
    Some(Entry {
        place: at..at + length,
        generation,
        folder: str::from_utf8(folder).ok()?.to_owned(),
        kind,
    })
}

/// Gives an entry the checksum that continues the one before it, and returns that checksum.
pub(crate) fn seal(entry: &mut [u8], before: u32) -> u32 {
    let checksum = crc32c::crc32c_append(before, &entry[CHECKSUM_BYTES..]);
    entry[..CHECKSUM_BYTES].copy_from_slice(&checksum.to_le_bytes());
    checksum
}
