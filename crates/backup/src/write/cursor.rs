//! The copy of one partition during a round: sans-IO.
//!
//! A round fetches the last copied batch again. If the partition has another batch there, it has
//! lost records that the backup has. It is then copied again into a new log, and earlier restore
//! points keep the old one.
//!
//! A `Log` is the backup's record of one history of the partition. It has the offsets from `start` to `end`, and the
//! round copies up to `target`. An `Extent` describes the batches that one fetch adds to it.

use std::ops::Range;

use klamm_records::{AnyBatch, BatchError, any_batches};

use crate::cluster::PartitionLeader;
use crate::format::{Extent, LastBatch, Log, checksum};

pub(super) struct Cursor {
    pub(super) led: PartitionLeader,
    pub(super) log: Log,
    pub(super) is_compacted: bool,
    /// Whether the last copied batch still has to be compared with the partition's.
    must_compare: bool,
    /// Whether the log has just begun, so that offsets below the start are no loss.
    is_fresh: bool,
    /// The losses that it has noticed, as sentences.
    pub(super) notices: Vec<String>,
    /// The records that were deleted before it could copy them, as sentences.
    pub(super) gaps: Vec<String>,
}

/// The result of one fetch.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum FetchOutcome {
    /// The answer had nothing new.
    Nothing,
    /// The cursor has moved, without new batches.
    Moved,
    /// These bytes of the answer are new.
    Extent(Extent, Range<usize>),
}

/// Gives out the ids of new logs.
pub(super) type Ids = std::cell::Cell<u64>;

impl Cursor {
    /// `log` is the partition's log in the last manifest. `is_first` says that the backup cannot
    /// have missed its first offsets. `is_known` says that this process has already compared the
    /// log with the partition.
    pub(super) fn new(
        led: PartitionLeader,
        log: Option<Log>,
        ids: &Ids,
        is_first: bool,
        is_known: bool,
    ) -> Self {
        let is_fresh = is_first && log.as_ref().is_none_or(|log| log.end == 0);
        let log = log.map_or_else(
            || new_log(ids, 0),
            |log| Log {
                problem: None,
                ..log
            },
        );

        let must_compare = !is_known || log.leader_epoch != led.leader_epoch;
        Self {
            led,
            log,
            is_compacted: false,
            must_compare,
            is_fresh,
            notices: Vec::new(),
            gaps: Vec::new(),
        }
    }

    /// Sets the round's target to the end of `offsets`, which are those that the partition has.
    pub(super) fn aim(&mut self, offsets: Range<i64>, ids: &Ids) {
        self.must_compare |= offsets.end != self.log.end;
        self.log.target = offsets.end;
        self.align(offsets.clone(), ids);
        self.log.start = self.log.start.max(offsets.start);
    }

    /// Adjusts the log and its target to the offsets that the partition has now.
    pub(super) fn align(&mut self, offsets: Range<i64>, ids: &Ids) {
        if offsets.end < self.log.end {
            // The new log begins at this start.
            self.log.start = offsets.start;
            self.diverge(&format!("it ends at offset {}", offsets.end), ids);
        }

        // The target falls if the partition was truncated, and rises if the log start has passed it.
        self.log.target = self
            .log
            .target
            .min(offsets.end)
            .max(self.log.end)
            .max(offsets.start);

        if offsets.start > self.log.end {
            if !self.is_fresh {
                let name = &self.led.name;
                let first = self.log.end;
                let last = offsets.start - 1;
                // Kafka Streams deletes the records of these topics as soon as it has read them.
                // A gap makes the backup fail until a person accepts it, and a notice does not.
                let list = if name.topic.ends_with("-repartition") {
                    &mut self.notices
                } else {
                    &mut self.gaps
                };
                list.push(format!(
                    "{name}: offsets {first} to {last} were deleted before they were copied"
                ));
            }
            self.log.start = offsets.start;
            self.log.end = offsets.start;
        }

        // A batch that the cluster has deleted cannot be compared.
        self.must_compare &= self
            .log
            .last
            .is_some_and(|last| last.offset >= offsets.start);
        self.is_fresh = false;
    }

    /// Starts a new log, without a notice.
    pub(super) fn begin_anew(&mut self, ids: &Ids) {
        self.log = Log {
            target: self.log.target,
            ..new_log(ids, self.log.start)
        };
        self.must_compare = false;
    }

    /// Notes a new leader, which may have another history.
    pub(super) fn follow(&mut self, led: PartitionLeader) {
        self.must_compare |= led.leader_epoch != self.led.leader_epoch && self.log.last.is_some();
        self.led = led;
    }

    pub(super) fn has_work(&self) -> bool {
        self.log.problem.is_none() && (self.must_compare || self.log.end < self.log.target)
    }

    pub(super) fn fetch_offset(&self) -> i64 {
        match self.log.last {
            Some(last) if self.must_compare => last.offset,
            _ => self.log.end,
        }
    }

    /// Takes the answer to a fetch from [`Self::fetch_offset`].
    pub(super) fn take(&mut self, bytes: &[u8], ids: &Ids) -> Result<FetchOutcome, BatchError> {
        let mut new_bytes = 0..0;
        let mut has_compared = false;
        let mut oldest_ms = i64::MAX;
        let mut newest_ms = 0;
        let mut end = self.log.end;
        let mut last = self.log.last;

        for batch in any_batches(bytes) {
            let batch = batch?;
            let (base_offset, first_ms, mark) = describe(&batch);
            if self.must_compare && last.is_some_and(|last| mark.offset >= last.offset) {
                has_compared = true;
                if !self.compare(base_offset, mark, ids) {
                    return Ok(FetchOutcome::Moved);
                }
            }

            if mark.offset < end && new_bytes.is_empty() {
                // The backup already has this batch.
                let skipped_end = new_bytes.end + batch.bytes().len();
                new_bytes = skipped_end..skipped_end;
            } else if end >= self.log.target
                || base_offset.is_some_and(|base| base >= self.log.target)
            {
                // Compaction has removed any offsets that are left below the target.
                end = end.max(self.log.target);
                break;
            } else {
                new_bytes.end += batch.bytes().len();
                end = mark.offset.saturating_add(1);
                last = Some(mark);
                oldest_ms = oldest_ms.min(first_ms);
                newest_ms = newest_ms.max(batch.max_timestamp());
            }
        }

        if new_bytes.is_empty() && end == self.log.end {
            return Ok(if has_compared {
                FetchOutcome::Moved
            } else {
                FetchOutcome::Nothing
            });
        }

        let extent = Extent {
            log: self.log.id,
            start: self.log.end,
            end,
            bytes: new_bytes.len() as u32,
            crc: checksum(&bytes[new_bytes.clone()])?,
            oldest_ms,
            newest_ms,
        };

        // The log advances only after the checksum has accepted every new batch.
        self.log.bytes += new_bytes.len() as u64;
        self.log.end = end;
        self.log.last = last;
        self.log.leader_epoch = self.led.leader_epoch;
        Ok(FetchOutcome::Extent(extent, new_bytes))
    }

    /// Returns whether the partition still has the log's history, and starts a new log if not.
    /// `found` is the partition's first batch that reaches the last copied offset.
    fn compare(&mut self, base_offset: Option<i64>, found: LastBatch, ids: &Ids) -> bool {
        let Some(last) = self.log.last else {
            return true;
        };

        // Compaction keeps a batch's offsets and epoch, or removes it whole.
        let is_rewritten =
            self.is_compacted && (found.offset, found.epoch) == (last.offset, last.epoch);
        let is_removed = self.is_compacted && base_offset.is_some_and(|base| base > last.offset);
        if found == last
            || is_rewritten
            || is_removed && self.log.leader_epoch == self.led.leader_epoch
        {
            self.must_compare = false;
            self.log.leader_epoch = self.led.leader_epoch;
            return true;
        }

        if is_removed {
            // Nothing proves that the new leader has the same history.
            self.begin_anew(ids)
        } else {
            self.diverge(
                &format!(
                    "the partition now has different records at offset {}",
                    last.offset
                ),
                ids,
            )
        }
        false
    }

    /// Notes that the partition has lost records that the backup has, and starts a new log.
    fn diverge(&mut self, evidence: &str, ids: &Ids) {
        let name = &self.led.name;
        let end = self.log.end;
        self.notices.push(format!(
            "{name} was truncated: the backup has it up to offset {end}, and {evidence}. It is copied again; earlier \
             restore points keep the lost records"
        ));
        self.begin_anew(ids);
    }
}

fn new_log(ids: &Ids, start: i64) -> Log {
    ids.set(ids.get() + 1);
    Log {
        id: ids.get(),
        start,
        end: start,
        target: start,
        leader_epoch: -1,
        ..Log::default()
    }
}

/// Returns a batch's base offset if it has one, its first timestamp, and the mark that identifies
/// it.
fn describe(batch: &AnyBatch<'_>) -> (Option<i64>, i64, LastBatch) {
    let offset = batch.last_offset();
    match batch {
        AnyBatch::V2(batch) => {
            let header = batch.header();
            let first_ms = if header.count > 0 {
                header.base_timestamp.min(header.max_timestamp)
            } else {
                i64::MAX
            };
            let mark = LastBatch {
                offset,
                epoch: header.partition_leader_epoch,
                crc: header.crc,
            };
            (Some(header.base_offset), first_ms, mark)
        }
        AnyBatch::Legacy(_) => (
            None,
            batch.max_timestamp(),
            LastBatch {
                offset,
                epoch: -1,
                crc: crc32c::crc32c(batch.bytes()),
            },
        ),
    }
}

#[cfg(test)]
mod tests {
    use klamm_client::{TopicPartition, Uuid};
    use klamm_random::Random;
    use klamm_records::{BatchBuilder, NewRecord};

    use super::*;

    /// Returns a batch for each letter, from offset 0 on. Compaction has removed those that are `-`.
    fn batches(letters: &str, from: i64) -> Vec<u8> {
        let kept = letters
            .bytes()
            .zip(0..)
            .filter(|(letter, offset)| *letter != b'-' && *offset >= from);
        let batches = kept.flat_map(|(letter, offset)| {
            let mut builder = BatchBuilder::new(offset);
            builder.append(&NewRecord {
                value: Some(&[letter]),
                ..NewRecord::default()
            });
            builder.build()
        });
        batches.collect()
    }

    /// Copies up to `target` from a partition that has the letters from `start` on.
    fn round(
        log: Option<Log>,
        letters: &str,
        offsets: Range<i64>,
        leader_epoch: i32,
    ) -> (Cursor, Vec<Range<i64>>) {
        let led = PartitionLeader {
            name: TopicPartition::new("t", 0),
            topic_id: Uuid::ZERO,
            leader: Some(1),
            leader_epoch,
        };
        let ids = Ids::new(log.as_ref().map_or(0, |log| log.id));
        let (mut cursor, mut extents) = (Cursor::new(led, log, &ids, true, false), Vec::new());
        cursor.is_compacted = letters.contains('-');
        cursor.aim(offsets, &ids);
        while cursor.has_work() {
            match cursor
                .take(&batches(letters, cursor.fetch_offset()), &ids)
                .unwrap()
            {
                FetchOutcome::Extent(extent, _) => extents.push(extent.start..extent.end),
                taken => assert_eq!(taken, FetchOutcome::Moved),
            }
        }
        (cursor, extents)
    }

    #[test]
    fn a_round_goes_on_or_begins_anew_and_says_what_was_lost() {
        // The partition, its offsets and its leader's epoch; then the log's id, the new offsets and the notice.
        let cases = [
            ("abcde", 0..5, 0, 1, Some(3..5), ""),
            ("abcde", 0..4, 1, 1, Some(3..4), ""),
            ("abc", 0..3, 1, 1, None, ""),
            ("ab", 0..2, 1, 2, Some(0..2), "it ends at offset 2"),
            (
                "abx",
                0..3,
                0,
                2,
                Some(0..3),
                "different records at offset 2",
            ),
            (
                "abxyz",
                1..5,
                1,
                2,
                Some(1..5),
                "different records at offset 2",
            ),
            ("abcde", 3..5, 0, 1, Some(3..5), ""),
            (
                "abcdef",
                5..6,
                0,
                1,
                Some(5..6),
                "offsets 3 to 4 were deleted",
            ),
            ("a--de", 0..5, 0, 1, Some(3..5), ""),
            ("a--de", 0..5, 1, 2, Some(0..5), ""),
            ("abc--f", 0..5, 0, 1, Some(3..5), ""),
        ];
        for (letters, offsets, epoch, id, new, notice) in cases {
            let first = round(None, "abc", 0..3, 0).0.log;
            let (cursor, extents) = round(Some(first), letters, offsets.clone(), epoch);
            assert_eq!(
                (cursor.log.id, extents),
                (id, Vec::from_iter(new)),
                "{letters} {offsets:?}"
            );
            assert_eq!(cursor.log.start..cursor.log.end, offsets, "{letters}");
            assert_eq!(
                cursor.gaps.len(),
                usize::from(notice.contains("deleted")),
                "{letters}"
            );
            let said = cursor.notices.concat() + &cursor.gaps.concat();
            assert!(
                said.contains(notice) && said.is_empty() == notice.is_empty(),
                "{letters}: {said}"
            );
        }
    }

    #[test]
    fn a_damaged_answer_never_becomes_an_extent_that_fails_its_check() {
        let mut random = Random::new(7);
        for _ in 0..2000 {
            let (mut cursor, ids) = (round(None, "abc", 0..3, 0).0, Ids::new(1));
            cursor.aim(0..6, &ids);
            let mut bytes = batches("abcdef", 2);
            let at = random.below(bytes.len() as u64) as usize;
            bytes[at] = random.below(256) as u8;
            if let Ok(FetchOutcome::Extent(extent, new)) = cursor.take(&bytes, &ids) {
                extent.check("key", &bytes[new]).unwrap();
            }
        }
    }
}
