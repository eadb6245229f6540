//! Finds where a copy and its source diverge.
//!
//! The clusters have unrelated leader epochs, so the logs are compared by content. Each side compacts on its
//! own, so a record that only one side has proves nothing.

use std::cmp::Ordering;
use std::ops::Range;

use klamm_client::BrokerConnection;
use klamm_client::unstable::RangeReader;
use klamm_records::{AnyBatch, BatchHeader, DecompressLimits, RecordError};

use super::site::{PartitionView, Site};
use crate::error::{Context, Error};
use crate::limits::COMPARED_OFFSETS;

/// A partition's log on its leader.
pub(crate) struct RemoteLog<'a> {
    pub(crate) site: &'a Site,
    pub(crate) leader: &'a BrokerConnection,
    pub(crate) view: &'a PartitionView,
    pub(crate) offsets: Range<i64>,
}

impl<'a> RemoteLog<'a> {
    /// Returns a reader of the batches that hold these offsets.
    pub(crate) fn reader(&self, offsets: Range<i64>) -> RangeReader<'a> {
        RangeReader::new(
            self.leader,
            self.view.fetch_from(offsets.start),
            offsets.end,
        )
    }
}

/// Whether the copy's end contradicts the source. Read the source's offsets after the copy's: another mirror
/// may be appending.
pub(crate) async fn has_diverged(
    source: &RemoteLog<'_>,
    copy: &RemoteLog<'_>,
) -> Result<bool, Error> {
    Ok(source.offsets.end < copy.offsets.end
        || scan(source, copy, COMPARED_OFFSETS).await?.has_difference)
}

/// Returns the offset after the last batch that both logs provably share; 0 if there is none.
pub(crate) async fn common_end(source: &RemoteLog<'_>, copy: &RemoteLog<'_>) -> Result<i64, Error> {
    let Range { start, end } = overlap(source, copy);
    let mut count = COMPARED_OFFSETS;
    loop {
        match scan(source, copy, count).await?.same_until {
            Some(offset) => return Ok(offset),
            None if count >= end - start => return Ok(0),
            None => count = count.saturating_mul(4),
        }
    }
}

fn overlap(source: &RemoteLog<'_>, copy: &RemoteLog<'_>) -> Range<i64> {
    source.offsets.start.max(copy.offsets.start)..source.offsets.end.min(copy.offsets.end)
}

#[derive(Default)]
struct Scan {
    same_until: Option<i64>,
    has_difference: bool,
}

/// Compares the last `count` offsets that both logs have, up to the first difference.
async fn scan(source: &RemoteLog<'_>, copy: &RemoteLog<'_>, count: i64) -> Result<Scan, Error> {
    let Range { start, end } = overlap(source, copy);
    let offsets = start.max(end - count)..end;
    let mut ours = copy.reader(offsets.clone());
    let mut theirs = source.reader(offsets);

    let mut scan = Scan::default();
    while let (Some(our), Some(their)) = (
        copy.site.explain(ours.peek().await)?,
        source.site.explain(theirs.peek().await)?,
    ) {
        let order = our.last_offset().cmp(&their.last_offset());
        match are_same(&our, &their).context("a compared batch is damaged")? {
            Some(true) => scan.same_until = Some(our.last_offset() + 1),
            Some(false) => {
                return Ok(Scan {
                    has_difference: true,
                    ..scan
                });
            }
            None => {}
        }
        if order.is_le() {
            ours.advance();
        }
        if order.is_ge() {
            theirs.advance();
        }
    }
    Ok(scan)
}

/// Whether two batches stem from the same append; `None` if they have no offset or no record in common.
pub(crate) fn are_same(a: &AnyBatch<'_>, b: &AnyBatch<'_>) -> Result<Option<bool>, RecordError> {
    if let (AnyBatch::V2(a), AnyBatch::V2(b)) = (a, b) {
        let a = a.header();
        let b = b.header();
        if a.last_offset() < b.base_offset || b.last_offset() < a.base_offset {
            return Ok(None);
        }

        // An empty batch proves nothing if compaction has left it, which keeps its offsets, or if
        // it fills a gap in a copy, where it has one offset. Any other replaces lost records.
        if a.count == 0 || b.count == 0 {
            let replaces = |empty: &BatchHeader, other: &BatchHeader| {
                let has_same_offsets = empty.base_offset == other.base_offset
                    && empty.last_offset_delta == other.last_offset_delta;
                other.count > 0 && empty.last_offset_delta > 0 && !has_same_offsets
            };
            return Ok((replaces(a, b) || replaces(b, a)).then_some(false));
        }

        let kept_by_compaction = |header: &BatchHeader| {
            (
                header.base_offset,
                header.last_offset_delta,
                header.producer_id,
                header.producer_epoch,
                header.base_sequence,
            )
        };
        if kept_by_compaction(a) != kept_by_compaction(b) {
            return Ok(Some(false));
        }
        if a.crc == b.crc {
            return Ok(Some(true));
        }
    }

    // Compaction changes the checksum, and the old formats lack these header fields, so the records decide. Batches
    // of an old format that end at different offsets are not compared.
    if a.last_offset() == b.last_offset() {
        have_same_records(a, b)
    } else {
        Ok(None)
    }
}

fn have_same_records(a: &AnyBatch<'_>, b: &AnyBatch<'_>) -> Result<Option<bool>, RecordError> {
    let limits = DecompressLimits::default();
    let mut a = a.records(limits)?;
    let mut b = b.records(limits)?;
    let mut next_a = a.next_record()?;
    let mut next_b = b.next_record()?;

    let mut verdict = None;
    while let (Some(of_a), Some(of_b)) = (next_a, next_b) {
        match of_a.offset.cmp(&of_b.offset) {
            Ordering::Less => next_a = a.next_record()?,
            Ordering::Greater => next_b = b.next_record()?,
            Ordering::Equal if of_a != of_b => return Ok(Some(false)),
            Ordering::Equal => {
                verdict = Some(true);
                next_a = a.next_record()?;
            }
        }
    }
    Ok(verdict)
}

#[cfg(test)]
mod tests {
    use klamm_records::{Batch, BatchBuilder, NewRecord};

    use super::*;

    /// A batch with one record for each letter. Compaction has removed those that are `-`.
    fn batch(base_offset: i64, letters: &str) -> Vec<u8> {
        let mut builder = BatchBuilder::new(base_offset);
        letters.bytes().for_each(|letter| {
            builder.append(&NewRecord {
                value: Some(&[letter]),
                ..Default::default()
            })
        });
        let whole = builder.build();
        let whole = Batch::parse(&whole).unwrap();
        let mut compacted = BatchBuilder::rewriting(whole.header());
        let mut records = whole.records(DecompressLimits::default()).unwrap();
        while let Some(record) = records.next_record().unwrap() {
            if record.value != Some(b"-") {
                compacted.retain(&record);
            }
        }
        compacted.build()
    }

    #[test]
    fn compaction_is_no_divergence() {
        let cases = [
            ("abc", 0, "abc", Some(true)),
            ("ab-", 0, "-bc", Some(true)),
            ("a--", 0, "--c", None),
            ("abc", 0, "---", None),
            ("abc", 1, "-", None),
            ("abc", 0, "-----", Some(false)),
            ("-----", 2, "c", Some(false)),
            ("abc", 3, "abc", None),
            ("abc", 0, "-bx", Some(false)),
            ("abc", 0, "ab", Some(false)),
            ("abc", 1, "bc", Some(false)),
        ];
        for (ours, base_offset, theirs, expected) in cases {
            let (a, b) = (batch(0, ours), batch(base_offset, theirs));
            let verdict = are_same(&AnyBatch::parse(&a).unwrap(), &AnyBatch::parse(&b).unwrap());
            assert_eq!(verdict.unwrap(), expected, "{ours} and {theirs}");
        }
    }
}
