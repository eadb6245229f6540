//! Finds the keys that are alive in a compacted copy and gone in its source: sans-IO.
//!
//! Each side compacts on its own, so a record that only the copy has is usually replaced by a later one. If none
//! follows, the source has removed the record's tombstone or abort marker before the mirror came to copy it.

use std::collections::{BTreeSet, HashMap};
use std::hash::{BuildHasher, RandomState};

use klamm_records::{AnyBatch, DecompressLimits, EndTxnMarker, RecordError};

use crate::limits::LEFTOVER_KEYS_MAX;

/// The part of a copy's batch that the source also has.
#[derive(Clone, Copy)]
pub(crate) enum InSource<'a> {
    All,
    Nothing,
    /// The records of this batch of the source.
    Those(&'a AnyBatch<'a>),
}

/// The last record of a key.
#[derive(Clone, Copy)]
struct LatestRecord {
    offset: i64,
    /// Whether it has a value, and only the copy has it.
    is_left_over: bool,
}

/// Takes the batches of one partition's copy, in order.
#[derive(Default)]
pub(crate) struct Leftovers {
    hasher: RandomState,
    /// By the hash of the key: the offset of a committed record that only the copy has, and that nothing has replaced.
    alive: HashMap<u64, i64>,
    /// By producer and hash of the key: the records of open transactions, which count once they are committed.
    open: HashMap<i64, HashMap<u64, LatestRecord>>,
    /// The offset at which there were too many keys to follow.
    given_up_at: Option<i64>,
}

impl Leftovers {
    /// Notes the keys of the copy's next batch. `shared` says which of its records the source has too.
    pub(crate) fn take(
        &mut self,
        batch: &AnyBatch<'_>,
        shared: InSource<'_>,
    ) -> Result<(), RecordError> {
        let header = if let AnyBatch::V2(batch) = batch {
            Some(*batch.header())
        } else {
            None
        };
        let producer = header
            .filter(|header| header.attributes.is_transactional())
            .map(|header| header.producer_id);

        // While both sides agree there is nothing to replace, and no batch has to be decompressed.
        let is_idle =
            self.alive.is_empty() && self.open.is_empty() && matches!(shared, InSource::All);
        if is_idle || self.given_up_at.is_some() {
            return Ok(());
        }

        let mut records = batch.records(DecompressLimits::default())?;
        if header.is_some_and(|header| header.attributes.is_control()) {
            // A marker ends its producer's transaction, whose records count only after a commit.
            let marker = records
                .next_record()?
                .and_then(|record| EndTxnMarker::parse(&record).ok());
            let ended = producer.and_then(|producer| self.open.remove(&producer));
            if let Some(ended) = ended
                && marker.is_some_and(|marker| marker.committed)
            {
                for (key, latest) in ended {
                    self.commit(key, latest);
                }
            }
            return Ok(());
        }

        let shared_offsets = if let InSource::Those(other) = shared {
            offsets_of(other)?
        } else {
            BTreeSet::new()
        };
        while let Some(record) = records.next_record()? {
            let is_shared =
                matches!(shared, InSource::All) || shared_offsets.contains(&record.offset);
            let latest = LatestRecord {
                offset: record.offset,
                is_left_over: !is_shared && record.value.is_some(),
            };
            // A record without a key neither replaces another nor can be replaced.
            let Some(key) = record.key.map(|key| self.hasher.hash_one(key)) else {
                continue;
            };
            match producer {
                Some(producer) => {
                    self.open.entry(producer).or_default().insert(key, latest);
                }
                None => self.commit(key, latest),
            }
        }

        // The limit bounds the memory. Beyond it, `verdict` says that deleted keys cannot be ruled out.
        if self.alive.len() + self.open.values().map(HashMap::len).sum::<usize>()
            > LEFTOVER_KEYS_MAX
        {
            self.alive = HashMap::new();
            self.open = HashMap::new();
            self.given_up_at = Some(batch.last_offset());
        }
        Ok(())
    }

    /// A transaction is committed after records of other producers, so the offsets decide which record is the last.
    fn commit(&mut self, key: u64, latest: LatestRecord) {
        for records in self.open.values_mut() {
            if records
                .get(&key)
                .is_some_and(|earlier| earlier.offset < latest.offset)
            {
                records.remove(&key);
            }
        }

        if self
            .alive
            .get(&key)
            .is_none_or(|offset| *offset < latest.offset)
        {
            if latest.is_left_over {
                self.alive.insert(key, latest.offset);
            } else {
                self.alive.remove(&key);
            }
        }
    }

    /// Returns a sentence if the copy has keys that its source lacks, or may have.
    pub(crate) fn verdict(&self) -> Option<String> {
        if let Some(offset) = self.given_up_at {
            return Some(format!(
                "up to offset {offset}, the source has compacted more than {LEFTOVER_KEYS_MAX} keys that the copy \
                 has not compacted, so the copy may still contain deleted keys"
            ));
        }
        let count = self.alive.len();
        let first = self.alive.values().min()?;
        Some(format!(
            "the copy has values that the source has deleted or aborted: {count} in total, the first at offset {first}"
        ))
    }
}

fn offsets_of(batch: &AnyBatch<'_>) -> Result<BTreeSet<i64>, RecordError> {
    let mut records = batch.records(DecompressLimits::default())?;
    let mut offsets = BTreeSet::new();
    while let Some(record) = records.next_record()? {
        offsets.insert(record.offset);
    }
    Ok(offsets)
}

#[cfg(test)]
mod tests {
    use klamm_records::{BatchBuilder, NewRecord};

    use super::*;

    /// A word for each batch: its key, then `?` if only the copy has it, `-` for a tombstone, and `T` in a
    /// transaction. `+` and `!` commit and abort.
    fn first_leftover(words: &str) -> Option<i64> {
        let mut leftovers = Leftovers::default();
        for (word, offset) in words.split(' ').zip(0..) {
            let mut builder = BatchBuilder::new(offset);
            let value = (!word.contains('-')).then_some(&b"value"[..]);
            builder.append(&NewRecord {
                key: Some(&word.as_bytes()[..1]),
                value,
                ..NewRecord::default()
            });
            let mut bytes = builder.build();
            if word.contains('T') {
                // The attributes' flag for transactions, and the producer id 1.
                bytes[22] |= 0x10;
                bytes[43..51].copy_from_slice(&1i64.to_be_bytes());
            } else if let "+" | "!" = word {
                bytes = EndTxnMarker {
                    committed: word == "+",
                    coordinator_epoch: 0,
                }
                .to_batch(1, 0, 5)
                .into_bytes();
            }
            let shared = if word.contains('?') {
                InSource::Nothing
            } else {
                InSource::All
            };
            leftovers
                .take(&AnyBatch::parse(&bytes).unwrap(), shared)
                .unwrap();
        }
        assert_eq!(leftovers.verdict().is_some(), !leftovers.alive.is_empty());
        leftovers.alive.into_values().min()
    }

    #[test]
    fn a_value_that_only_the_copy_has_must_be_replaced_or_aborted() {
        let cases = [
            ("a? b", Some(0)),
            ("a? b a", None),
            ("a? a-? b", None),
            ("a? a? b", Some(1)),
            ("aT? ! b", None),
            ("aT? bT + c", Some(0)),
            ("aT? a +", None),
            ("a? aT !", Some(0)),
            ("a? aT +", None),
            ("a? aT a? +", Some(2)),
        ];
        for (words, expected) in cases {
            assert_eq!(first_leftover(words), expected, "{words}");
        }
    }
}
