//! The entries of a journal's file. This is a stored format, with little-endian numbers.
//!
//! | Bytes | Field |
//! |---|---|
//! | 4 | the CRC-32C of the rest of the entry, continued from the checksum of the entry before |
//! | 4 | the length of the entry |
//! | 8 | the generation of the file |
//! | 1 | the kind; its highest bit marks the first entry of a write |
//! | 2 + n | the partition's folder, with its length |
//! | 16 + 8 + 8 + n | only for records: the topic id, the segment's base offset, the position in it, and the batches |
//!
//! A file is used again without being cleared. Its entries end before the first one that does not continue the chain
//! of checksums, so neither an entry of an earlier generation nor a record that looks like one is taken.

use std::ops::RangeInclusive;

use klamm_protocol::Uuid;

const CHECKSUM_BYTES: usize = 4;
const GENERATION_AT: usize = 8;
const KIND_AT: usize = 16;

const RECORDS: u8 = 1;
const VOID: u8 = 2;
const RETIRED: u8 = 3;
/// All entries before one with this bit were synced before it was written.
const BEGINS_WRITE: u8 = 0x80;

/// Bounds the search behind a damaged entry, since users' records can look like entries.
const CANDIDATES_MAX: usize = 64;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Entry<'a> {
    /// Bytes that were appended to a segment.
    Records(Records<'a>),
    /// The earlier entries of this folder must not be replayed.
    Void { folder: &'a str },
    /// The logs have all records of the generation before this one, which must not be replayed.
    Retired,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Records<'a> {
    pub(crate) folder: &'a str,
    pub(crate) topic_id: Uuid,
    pub(crate) base_offset: i64,
    pub(crate) position: u64,
    pub(crate) batches: &'a [u8],
}

/// The valid beginning of a file.
#[derive(Debug, Default)]
pub(super) struct Content<'a> {
    /// 0 if there is no entry.
    pub(super) generation: u64,
    pub(super) entries: Vec<Entry<'a>>,
    pub(super) bytes: usize,
}

impl<'a> Entry<'a> {
    /// Adds the entry without its checksum and generation, which [`seal`] fills in.
    pub(super) fn write(&self, out: &mut Vec<u8>) {
        let start = out.len();
        out.resize(start + KIND_AT, 0);

        let (kind, folder) = match self {
            Self::Records(records) => (RECORDS, records.folder),
            Self::Void { folder } => (VOID, *folder),
            Self::Retired => (RETIRED, ""),
        };
        out.push(kind);
        out.extend_from_slice(&(folder.len() as u16).to_le_bytes());
        out.extend_from_slice(folder.as_bytes());

        if let Self::Records(records) = self {
            out.extend_from_slice(&records.topic_id.as_u128().to_le_bytes());
            out.extend_from_slice(&records.base_offset.to_le_bytes());
            out.extend_from_slice(&records.position.to_le_bytes());
            out.extend_from_slice(records.batches);
        }

        let length = (out.len() - start) as u32;
        out[start + CHECKSUM_BYTES..start + GENERATION_AT].copy_from_slice(&length.to_le_bytes());
    }

    /// Reads an entry from its kind on.
    fn read(mut rest: &'a [u8]) -> Option<Self> {
        let [kind] = take(&mut rest)?;
        let folder_bytes = u16::from_le_bytes(take(&mut rest)?);
        let folder = str::from_utf8(rest.split_off(..usize::from(folder_bytes))?).ok()?;
        match kind & !BEGINS_WRITE {
            RECORDS => Some(Self::Records(Records {
                folder,
                topic_id: Uuid::from_u128(u128::from_le_bytes(take(&mut rest)?)),
                base_offset: i64::from_le_bytes(take(&mut rest)?),
                position: u64::from_le_bytes(take(&mut rest)?),
                batches: rest,
            })),
            VOID => Some(Self::Void { folder }),
            RETIRED => Some(Self::Retired),
            _ => None,
        }
    }
}

/// Completes written entries for their place behind one with this checksum, and returns the last checksum.
pub(super) fn seal(mut entries: &mut [u8], generation: u64, mut checksum: u32) -> u32 {
    if let Some(kind) = entries.get_mut(KIND_AT) {
        *kind |= BEGINS_WRITE;
    }

    while let Some(entry) = length_of(entries).and_then(|length| entries.split_off_mut(..length)) {
        entry[GENERATION_AT..KIND_AT].copy_from_slice(&generation.to_le_bytes());
        checksum = crc32c::crc32c_append(checksum, &entry[CHECKSUM_BYTES..]);
        entry[..CHECKSUM_BYTES].copy_from_slice(&checksum.to_le_bytes());
    }
    checksum
}

/// Returns the entries of a file. `None` if an intact one cannot be understood, as one of a later release.
pub(super) fn parse(mut rest: &[u8]) -> Option<Content<'_>> {
    let mut content = Content::default();
    let mut checksum = 0;
    while let Some(entry) = length_of(rest).and_then(|length| rest.split_off(..length)) {
        checksum = crc32c::crc32c_append(checksum, &entry[CHECKSUM_BYTES..]);
        if entry[..CHECKSUM_BYTES] != checksum.to_le_bytes() {
            break;
        }
        content.generation = u64::from_le_bytes(take(&mut &entry[GENERATION_AT..])?);
        content.entries.push(Entry::read(&entry[KIND_AT..])?);
        content.bytes += entry.len();
    }
    Some(content)
}

/// Whether the bytes behind a file's valid beginning have a later write of one of these generations. A power loss
/// tears only the last write, so the file is damaged then.
pub(super) fn has_later_write(rest: &[u8], generations: &RangeInclusive<u64>) -> bool {
    let entry_at = |at: usize| {
        let from = rest.get(at..)?;
        let generation = u64::from_le_bytes(take(&mut from.get(GENERATION_AT..)?)?);
        if !generations.contains(&generation) {
            return None;
        }
        from.get(..length_of(from)?)
    };

    // Most of a file is preallocated zeros. No entry begins there, because its length is never zero.
    let zeros = [0; 4096];
    let blocks = rest.rchunks(zeros.len());
    let unused_bytes = blocks.take_while(|block| *block == zeros).count() * zeros.len();

    let pairs = (0..rest.len() - unused_bytes)
        .filter_map(|at| entry_at(at).and_then(|entry| Some((entry, entry_at(at + entry.len())?))));
    pairs
        .filter(|(_, next)| next[KIND_AT] & BEGINS_WRITE != 0)
        .take(CANDIDATES_MAX)
        .any(|(mut entry, next)| {
            let checksum = take(&mut entry).map_or(0, u32::from_le_bytes);
            next[..CHECKSUM_BYTES]
                == crc32c::crc32c_append(checksum, &next[CHECKSUM_BYTES..]).to_le_bytes()
        })
}

/// Returns the length that the first entry claims, if an entry can be that short.
fn length_of(entries: &[u8]) -> Option<usize> {
    let length = u32::from_le_bytes(take(&mut entries.get(CHECKSUM_BYTES..)?)?) as usize;
    (length > KIND_AT).then_some(length)
}

fn take<const N: usize>(rest: &mut &[u8]) -> Option<[u8; N]> {
    rest.split_off(..N)?.try_into().ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    const ENTRIES: [Entry<'static>; 3] = [
        Entry::Records(Records {
            folder: "t-0",
            topic_id: Uuid::from_u128(7),
            base_offset: 5,
            position: 9,
            batches: b"batches",
        }),
        Entry::Void { folder: "t-0" },
        Entry::Retired,
    ];

    fn sealed(generation: u64) -> Vec<u8> {
        let mut bytes = Vec::new();
        ENTRIES.iter().for_each(|entry| entry.write(&mut bytes));
        seal(&mut bytes, generation, 0);
        bytes
    }

    #[test]
    fn a_cut_or_changed_file_gives_the_entries_before_the_damage() {
        let whole = sealed(1);
        assert_eq!(parse(&whole).unwrap().entries, ENTRIES);
        for at in 0..whole.len() {
            let mut changed = whole.clone();
            changed[at] ^= 0x10;
            for damaged in [&whole[..at], &changed[..]] {
                let content = parse(damaged).unwrap();
                assert!(
                    content.bytes <= at && ENTRIES.starts_with(&content.entries),
                    "at byte {at}"
                );
            }
        }
    }

    #[test]
    fn entries_of_an_earlier_generation_do_not_continue_a_later_one() {
        let first_bytes = length_of(&sealed(3)).unwrap();
        let reused = [&sealed(3)[..first_bytes], &sealed(1)[first_bytes..]].concat();
        let content = parse(&reused).unwrap();
        assert_eq!(
            (content.generation, &content.entries[..]),
            (3, &ENTRIES[..1])
        );
    }
}
