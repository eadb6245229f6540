//! Lists the records that are due next, by reading the changelog of the pending records once.
//!
//! A scheduler stores each record of its inbox topic there as an `Entry`, under an `EntryKey` that sorts in the order
//! of delivery. A tombstone removes the entry.

use std::collections::BTreeMap;
use std::fmt;
use std::str::FromStr;

use klamm_client::{Admin, ErrorCode, Record};

use super::Inbox;
use super::format::{Entry, EntryKey, PENDING};
use super::reading::{find_inbox, totals};
use crate::topics::{Reader, find_topic};
use crate::{Error, Operation};

/// Records that are kept beyond the limit while reading, since later tombstones may remove the first ones.
const SPARE_RECORDS: usize = 10_000;
/// Longer keys and ids are cut in a listing.
const SHOWN_BYTES_MAX: usize = 1024;

/// Names a pending record, as `PARTITION-TIME-SEQUENCE`. Positions sort in the order of delivery.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Position {
    pub(super) key: EntryKey,
    pub(super) partition: i32,
}

impl fmt::Display for Position {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(formatter, "{}-{}", self.partition, self.key.to_text())
    }
}

impl FromStr for Position {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let read = |(partition, key): (&str, &str)| {
            Some(Self {
                partition: partition.parse().ok()?,
                key: EntryKey::from_text(key)?,
            })
        };
        text.split_once('-')
            .and_then(read)
            .ok_or("expected the id of a delayed record, which consists of three numbers, such as 0-1790000000000-17")
    }
}

/// A record that waits for its delivery.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Pending {
    /// Its name for a cancellation.
    pub position: Position,
    /// When it is due.
    pub due_ms: i64,
    /// Its partition in the inbox.
    pub partition: i32,
    /// Its offset there.
    pub offset: i64,
    /// The first KiB of its key.
    pub key: Option<Vec<u8>>,
    /// The first KiB of its `klamm-schedule-id`.
    pub id: Option<Vec<u8>>,
    /// The size of its value.
    pub value_bytes: usize,
}

/// Which pending records to list.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct Selection {
    /// Only records with this key.
    pub key: Option<Vec<u8>>,
    /// Only records with this id.
    pub id: Option<Vec<u8>>,
    /// The most records.
    pub limit: usize,
    /// The listing fails if the changelog is larger.
    pub bytes_max: usize,
}

impl Default for Selection {
    fn default() -> Self {
        Self {
            key: None,
            id: None,
            limit: 100,
            bytes_max: usize::MAX,
        }
    }
}

/// The selected records that are due first, in the order of their delivery.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Listing {
    /// The records.
    pub records: Vec<Pending>,
    /// Whether later ones may be left out.
    pub has_more: bool,
}

/// Lists pending records. The time grows with the changelog, and the memory with the limit.
pub fn pending<'a>(
    admin: &'a Admin,
    inbox: &'a Inbox,
    selection: &'a Selection,
) -> Operation<'a, Listing> {
    Box::pin(async move {
        // A missing inbox is an error. An inbox without the changelog has nothing pending.
        find_inbox(admin, inbox).await?;
        let Some(topic) = find_topic(admin, &inbox.changelog(PENDING)).await? else {
            return Ok(Listing::default());
        };

        let totals = totals(admin, inbox).await?;
        let mut first = FirstRecords {
            selection,
            kept: BTreeMap::new(),
            dropped_from: None,
        };
        let mut bytes_left = selection.bytes_max;
        for reader in Reader::of_topic(admin, &topic).await? {
            let partition = reader.partition.partition;
            // `next` is the scheduler's lower bound of the pending keys, and `None` if nothing is pending. Entries
            // below it are gone, and would push pending ones out of `kept` until their tombstones are read.
            let Some(next) = totals.get(&partition).and_then(|totals| totals.next) else {
                continue;
            };

            let mut is_damaged = false;
            let mut replay = |record: &Record<'_>| {
                is_damaged |= first.replay(partition, next, record).is_none();
            };
            let bytes = reader
                .read(
                    reader.start_offset..reader.end_offset,
                    bytes_left,
                    &mut replay,
                )
                .await?;
            if is_damaged {
                return Err(reader.refused(ErrorCode::CORRUPT_MESSAGE));
            }

            let too_large = || {
                Error::Obstacles(vec![format!(
                    "the pending delayed records cannot be listed here, because topic {} is too large",
                    topic.name
                )])
            };
            // A read that has exceeded its limit may have stopped early.
            bytes_left = bytes_left.checked_sub(bytes).ok_or_else(too_large)?;
        }

        let has_more = first.dropped_from.is_some() || first.kept.len() > selection.limit;
        Ok(Listing {
            records: first.kept.into_values().take(selection.limit).collect(),
            has_more,
        })
    })
}

struct FirstRecords<'a> {
    selection: &'a Selection,
    kept: BTreeMap<Position, Pending>,
    /// Nothing from here on is kept any more, so that `kept` has no holes.
    dropped_from: Option<Position>,
}

impl FirstRecords<'_> {
    /// Applies a record of the changelog to `kept`, unless its key is below `next`. `None` if the record cannot be
    /// read.
    fn replay(&mut self, partition: i32, next: EntryKey, record: &Record<'_>) -> Option<()> {
        let position = Position {
            key: EntryKey::from_bytes(record.key?)?,
            partition,
        };
        if position.key < next || self.dropped_from.is_some_and(|dropped| position >= dropped) {
            return Some(());
        }
        let Some(value) = record.value else {
            self.kept.remove(&position);
            return Some(());
        };

        let entry = Entry::from_bytes(value)?;
        let matches = |wanted: &Option<Vec<u8>>, own: Option<&[u8]>| {
            wanted.is_none() || wanted.as_deref() == own
        };
        if !matches(&self.selection.key, entry.key) || !matches(&self.selection.id, entry.id()) {
            return Some(());
        }

        let shown = |bytes: &[u8]| bytes[..bytes.len().min(SHOWN_BYTES_MAX)].to_vec();
        let pending = Pending {
            position,
            due_ms: entry.due_ms,
            partition,
            offset: entry.offset,
            key: entry.key.map(shown),
            id: entry.id().map(shown),
            value_bytes: entry.value.map_or(0, <[u8]>::len),
        };
        self.kept.insert(position, pending);
        if self.kept.len() > self.selection.limit.saturating_add(SPARE_RECORDS) {
            self.dropped_from = self.kept.pop_last().map(|(position, _)| position);
        }
        Some(())
    }
}
