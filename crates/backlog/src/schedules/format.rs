//! What the scheduler stores, in its changelogs and on its disk. This is the format *schedule 1*.
//!
//! | Store | Key | Value |
//! |---|---|---|
//! | [`PENDING`] | [`EntryKey`] | [`Entry`] |
//! | [`IDS`] | [`id_key`] | the [`EntryKey`] of the pending record with this key and id |
//! | [`IDS`] | [`Owed`] | the value of its [`ACCEPTED_BEFORE`] |
//! | [`TOTALS`] | [`TOTALS_KEY`] | [`Totals`] as JSON |
//!
//! Each partition of an inbox has its own three stores, and one transaction changes all of them.

use std::collections::BTreeSet;

use klamm_client::Header;
use klamm_client::schedule::SCHEDULE_ID;
use serde::{Deserialize, Serialize};

/// The store of the pending records, in the order of their delivery.
pub const PENDING: &str = "pending";
/// The store that finds a pending record by its key and id.
pub const IDS: &str = "ids";
/// The store with the one row of a partition's totals.
pub const TOTALS: &str = "totals";
/// The key of that row.
pub const TOTALS_KEY: &str = "totals";

/// The header of the records with which the scheduler reads the broker's clock. It has the scheduler's time.
pub const TICK: &str = "klamm-tick";
/// The header that cancels a record by its [`EntryKey`], so that a record without an id can be cancelled too.
pub const CANCEL_ENTRY: &str = "klamm-cancel-entry";
/// The header of a cancellation whose outcome is wanted among [`Totals::receipts`].
pub const RECEIPT: &str = "klamm-receipt";
/// The header of a cancellation that a scheduler has passed on to the other partitions. It has
/// the append time and the partition of the record that cancels or replaces, as `1800000000000-3`.
pub const ACCEPTED_BEFORE: &str = "klamm-accepted-before";
/// The header that an entry with an id and no `klamm-delay-ms` has while it is pending, with its append time.
pub const ACCEPTED_AT: &str = "klamm-accepted-at";

/// The largest record that can be pending, with its key and headers.
pub const RECORD_BYTES_MAX: usize = 8 << 20;
/// The `max.message.bytes` of the topics that hold such a record with the scheduler's additions.
pub const MESSAGE_BYTES_MAX: usize = RECORD_BYTES_MAX + (1 << 20);

const VERSION: u8 = 1;
/// The length of a field that is null.
const NULL: u32 = u32::MAX;
/// No key of a record has this length, so it sets the rows of [`Owed`] apart from those of [`id_key`].
const OWED: u32 = u32::MAX - 1;

/// A pending record's place in the order of delivery.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct EntryKey {
    /// The due time, or the append time if that is later.
    pub time_ms: u64,
    /// Counts the records of the partition. An offset would repeat in an inbox that was created again.
    pub sequence: u64,
}

impl EntryKey {
    /// Returns bytes that sort as the keys do.
    pub fn to_bytes(self) -> Vec<u8> {
        [self.time_ms.to_be_bytes(), self.sequence.to_be_bytes()].concat()
    }

    /// `None` unless the bytes are a key.
    pub fn from_bytes(bytes: &[u8]) -> Option<Self> {
        let (time, sequence) = bytes.split_first_chunk()?;
        Some(Self {
            time_ms: u64::from_be_bytes(*time),
            sequence: u64::from_be_bytes(sequence.try_into().ok()?),
        })
    }

    /// Returns the time as Kafka's timestamps have it.
    pub fn time(self) -> i64 {
        i64::try_from(self.time_ms).unwrap_or(i64::MAX)
    }

    /// Returns the value of [`CANCEL_ENTRY`].
    pub fn to_text(self) -> String {
        format!("{}-{}", self.time_ms, self.sequence)
    }

    /// `None` unless the text is a key.
    pub fn from_text(text: &str) -> Option<Self> {
        let (time_ms, sequence) = text.split_once('-')?;
        Some(Self {
            time_ms: time_ms.parse().ok()?,
            sequence: sequence.parse().ok()?,
        })
    }
}

/// A pending record.
///
/// Its bytes are the version, the two numbers, the three fields, and then each header's name and value. All
/// numbers are big-endian, and a field is a 32-bit length with its bytes.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Entry<'a> {
    /// The time that was asked for.
    pub due_ms: i64,
    /// The record's offset in the inbox.
    pub offset: i64,
    /// Why the record goes to the dead letters instead of the target.
    pub fault: Option<&'a str>,
    /// The record's key.
    pub key: Option<&'a [u8]>,
    /// The record's value.
    pub value: Option<&'a [u8]>,
    /// All of the record's headers.
    pub headers: Vec<Header<'a>>,
}

impl<'a> Entry<'a> {
    /// Returns the stored form.
    pub fn to_bytes(&self) -> Vec<u8> {
        let mut bytes = Vec::with_capacity(self.size() + 64);
        bytes.push(VERSION);
        bytes.extend(self.due_ms.to_be_bytes());
        bytes.extend(self.offset.to_be_bytes());

        let headers = self
            .headers
            .iter()
            .flat_map(|header| [Some(header.key), header.value]);
        for field in [self.fault.map(str::as_bytes), self.key, self.value]
            .into_iter()
            .chain(headers)
        {
            push_field(&mut bytes, field);
        }
        bytes
    }

    /// `None` if the bytes are damaged, or of a later format.
    pub fn from_bytes(bytes: &'a [u8]) -> Option<Self> {
        let (due_ms, rest) = bytes.strip_prefix(&[VERSION])?.split_first_chunk()?;
        let (offset, mut rest) = rest.split_first_chunk()?;
        let mut entry = Self {
            due_ms: i64::from_be_bytes(*due_ms),
            offset: i64::from_be_bytes(*offset),
            fault: take_field(&mut rest)?
                .map(str::from_utf8)
                .transpose()
                .ok()?,
            key: take_field(&mut rest)?,
            value: take_field(&mut rest)?,
            headers: Vec::new(),
        };

        while !rest.is_empty() {
            entry.headers.push(Header {
                key: take_field(&mut rest)??,
                value: take_field(&mut rest)?,
            });
        }
        Some(entry)
    }

    /// Returns the record's `klamm-schedule-id`. A bad record has none, so it neither replaces nor is replaced.
    pub fn id(&self) -> Option<&'a [u8]> {
        if self.fault.is_some() {
            return None;
        }
        let header = self
            .headers
            .iter()
            .rfind(|header| header.key == SCHEDULE_ID.as_bytes());
        header?.value
    }

    /// Returns about the size of the key, the value and the headers as they are stored.
    pub fn size(&self) -> usize {
        let length = |field: Option<&[u8]>| size_of::<u32>() + field.map_or(0, <[u8]>::len);
        let headers = self
            .headers
            .iter()
            .map(|header| length(Some(header.key)) + length(header.value));
        length(self.key) + length(self.value) + headers.sum::<usize>()
    }
}

/// Returns the key in [`IDS`] of a record's key and id.
pub fn id_key(key: Option<&[u8]>, id: &[u8]) -> Vec<u8> {
    let mut bytes = Vec::new();
    push_field(&mut bytes, key);
    bytes.extend(id);
    bytes
}

/// A cancellation that waits to be passed on, since its partition of the inbox takes no writes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Owed<'a> {
    /// The partition that is to get it.
    pub partition: i32,
    /// The key of the record that it means.
    pub key: Option<&'a [u8]>,
    /// That record's id.
    pub id: &'a [u8],
}

impl<'a> Owed<'a> {
    /// Returns the bytes with which all rows for a partition begin.
    pub fn prefix(partition: i32) -> Vec<u8> {
        [OWED.to_be_bytes(), partition.to_be_bytes()].concat()
    }

    /// Returns its key in [`IDS`].
    pub fn to_bytes(self) -> Vec<u8> {
        [Self::prefix(self.partition), id_key(self.key, self.id)].concat()
    }

    /// `None` unless the bytes are such a key.
    pub fn from_bytes(bytes: &'a [u8]) -> Option<Self> {
        let rest = bytes.strip_prefix(&OWED.to_be_bytes())?;
        let (partition, mut rest) = rest.split_first_chunk()?;
        Some(Self {
            partition: i32::from_be_bytes(*partition),
            key: take_field(&mut rest)?,
            id: rest,
        })
    }
}

fn push_field(bytes: &mut Vec<u8>, field: Option<&[u8]>) {
    bytes.extend(field.map_or(NULL, |field| field.len() as u32).to_be_bytes());
    bytes.extend(field.unwrap_or_default());
}

/// The outer `None` means that the bytes end too early.
fn take_field<'a>(bytes: &mut &'a [u8]) -> Option<Option<&'a [u8]>> {
    let (length, rest) = bytes.split_first_chunk()?;
    let length = u32::from_be_bytes(*length);
    let (field, rest) = rest.split_at_checked(if length == NULL { 0 } else { length as usize })?;
    *bytes = rest;
    Some((length != NULL).then_some(field))
}

/// The state of one partition of an inbox, as of the scheduler's last commit.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Totals {
    /// The topic that the pending records were accepted for.
    pub target: String,
    /// The topic id of the changelog that has the counted entries.
    pub changelog_id: String,
    /// The offset after the last record that was read.
    pub read_offset: i64,
    /// The highest append time that was read.
    pub read_ms: i64,
    /// The number of records that were ever stored, which is the next one's sequence.
    pub accepted: u64,
    /// The number of entries.
    pub pending: u64,
    /// No entry has a lower key. `None` if there is no entry.
    pub next: Option<EntryKey>,
    /// Records that went to the target.
    pub delivered: u64,
    /// Records that a later one with their id has replaced.
    pub replaced: u64,
    /// Records that were cancelled.
    pub cancelled: u64,
    /// Cancellations that found no pending record.
    pub missed_cancellations: u64,
    /// Records that went to the dead letters.
    pub dead_letters: u64,
    /// Entries and offsets of the inbox that were deleted, and not by the scheduler, or skipped for lack of totals.
    pub lost: u64,
    /// When the last of those was noticed.
    pub lost_at_ms: i64,
    /// Why the scheduler delivers nothing, or late.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub problem: Option<String>,
    /// The `compression.type` that the scheduler has taken over from the inbox's producers.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub compression: Option<String>,
    /// The greatest common divisor of all numbers of partitions that the inbox has had.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub key_modulus: Option<i32>,
    /// Whether an entry has had an id.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub has_ids: bool,
    /// The partitions for which [`IDS`] has rows of [`Owed`].
    #[serde(skip_serializing_if = "BTreeSet::is_empty")]
    pub owed: BTreeSet<i32>,
    /// The outcomes of the latest cancellations with [`RECEIPT`].
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub receipts: Vec<Receipt>,
}

/// The outcome of a cancellation.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Receipt {
    /// The cancellation's offset in the inbox.
    pub offset: i64,
    /// Its append time.
    pub at_ms: i64,
    /// Whether it found a pending record.
    pub has_found: bool,
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_bytes_of_an_entry_are_those_of_schedule_1() {
        let headers = vec![Header {
            key: b"h",
            value: None,
        }];
        let entry = Entry {
            due_ms: 258,
            offset: 3,
            fault: None,
            key: Some(b""),
            value: Some(b"v"),
            headers,
        };
        let stored = b"\x01\0\0\0\0\0\0\x01\x02\0\0\0\0\0\0\0\x03\xff\xff\xff\xff\0\0\0\0\0\0\0\x01v\0\0\0\x01h\xff\xff\xff\xff";
        assert_eq!(entry.to_bytes(), stored);
        assert_eq!(Entry::from_bytes(stored), Some(entry));
        assert_eq!(Entry::from_bytes(&stored[..stored.len() - 1]), None);
        assert_eq!(
            EntryKey {
                time_ms: 1,
                sequence: 2
            }
            .to_bytes(),
            b"\0\0\0\0\0\0\0\x01\0\0\0\0\0\0\0\x02"
        );
    }

    #[test]
    fn an_owed_cancellation_has_a_row_that_no_id_has() {
        let owed = Owed {
            partition: 2,
            key: Some(b"k"),
            id: b"id",
        };
        let stored = b"\xff\xff\xff\xfe\0\0\0\x02\0\0\0\x01kid";
        assert_eq!(owed.to_bytes(), stored);
        assert_eq!(Owed::from_bytes(stored), Some(owed));
        assert_eq!(Owed::from_bytes(&id_key(None, stored)), None);
    }

    #[test]
    fn keys_and_ids_do_not_run_into_each_other() {
        let keys = [
            id_key(Some(b"ab"), b"c"),
            id_key(Some(b"a"), b"bc"),
            id_key(Some(b""), b"abc"),
            id_key(None, b"abc"),
        ];
        assert_eq!(BTreeSet::from(keys).len(), 4);
    }
}
