//! Turns the new records of relayed partitions into objects. All of this waits for the disk.
//!
//! The *relay* replicates to other racks through an object store. At each *beat* a leader stores its new records in an
//! object, with a *section* for each follower. A *loss* is a range of offsets that no replica has any more.

use std::collections::BTreeMap;
use std::io;
use std::ops::Range;
use std::sync::Arc;

use klamm_log::{DamagedRange, FileSlice};
use klamm_replica::relay::Span;
use klamm_replica::relay::section::{self, Head};

use crate::replicas::partition::Partition;
use crate::replicas::replication::key_of;

/// The records of a partition that no beat has taken yet.
pub(super) struct Tail {
    pub(super) partition: Arc<Partition>,
    pub(super) span: Span,
    /// The followers that get them through the store.
    pub(super) followers: Arc<[i32]>,
}

/// Whole batches of a tail, within one segment.
pub(super) struct Piece {
    partition: Arc<Partition>,
    followers: Arc<[i32]>,
    head: Head,
    end_offset: i64,
    batches: FileSlice,
}

/// The content of one beat.
pub(super) struct Object {
    pub(super) spans: Vec<Span>,
    pub(super) bytes: Vec<u8>,
    /// The bytes and the checksum of each follower's section.
    pub(super) sections: BTreeMap<i32, (Range<u64>, u32)>,
}

impl Piece {
    fn span(&self) -> Span {
        let Head {
            key,
            leader_epoch,
            start_offset,
            ..
        } = self.head;
        Span {
            key,
            leader_epoch,
            offsets: start_offset..self.end_offset,
        }
    }

    fn read_into(&self, object: &mut Vec<u8>) -> io::Result<()> {
        self.head.write(self.batches.length, object);
        let start = object.len();
        object.resize(start + self.batches.length, 0);
        klamm_log::disk::read_exact_at(
            &*self.batches.file,
            &mut object[start..],
            self.batches.position,
        )?;
        // A leader that has lost the partition meanwhile may have truncated it, and appended other records.
        if self
            .partition
            .mirror()
            .leads_untruncated_in(self.head.leader_epoch)
        {
            Ok(())
        } else {
            Err(io::Error::other("a partition's leader has changed"))
        }
    }
}

/// Finds the batches of a tail, in pieces of at most `bytes_max`. They end early if the log cannot be read or has a
/// loss, which a follower's Fetch then reports.
pub(super) fn pieces(tail: &Tail, bytes_max: usize) -> Vec<Piece> {
    let log = tail.partition.log();
    let Span {
        leader_epoch,
        offsets,
        ..
    } = tail.span.clone();

    let no_hint = None;
    let mut pieces = Vec::new();
    let mut start_offset = offsets.start;
    while start_offset < offsets.end {
        let Ok(slice) = log.read(
            start_offset,
            offsets.end,
            bytes_max,
            /* min_one_batch */ true,
            no_hint,
        ) else {
            break;
        };
        let Some(batches) = slice.data else { break };
        // A section cannot name a loss. The flaws are read last, since a read passes over offsets that were just lost.
        let passes = |flaw: &DamagedRange| {
            flaw.is_reported_loss()
                && flaw.offsets.start < slice.end_offset
                && start_offset < flaw.offsets.end
        };
        if log.damage().iter().any(passes) {
            break;
        }

        // The follower compares this with its own last epoch, to see that the piece continues its log.
        let previous_epoch = log.epoch_for_offset(start_offset - 1).unwrap_or(-1);
        pieces.push(Piece {
            partition: tail.partition.clone(),
            followers: tail.followers.clone(),
            head: Head {
                key: key_of(&tail.partition),
                leader_epoch,
                start_offset,
                previous_epoch,
            },
            end_offset: slice.end_offset,
            batches,
        });
        start_offset = slice.end_offset;
    }
    pieces
}

pub(super) fn batch_bytes(pieces: &[Piece]) -> usize {
    pieces.iter().map(|piece| piece.batches.length).sum()
}

/// Reads pieces into objects that each hold at most `bytes_max` of different batches, or one piece.
pub(super) fn read(pieces: &[Piece], bytes_max: usize) -> io::Result<Vec<Object>> {
    let mut bytes = pieces.first().map_or(0, |piece| piece.batches.length);
    let fits = |_: &Piece, next: &Piece| {
        let fits = bytes + next.batches.length <= bytes_max;
        bytes = if fits {
            bytes + next.batches.length
        } else {
            next.batches.length
        };
        fits
    };
    pieces.chunk_by(fits).map(read_one).collect()
}

/// Reads pieces into one object. A follower's section has all its pieces in one range of bytes.
fn read_one(pieces: &[Piece]) -> io::Result<Object> {
    let mut by_follower: BTreeMap<i32, Vec<usize>> = BTreeMap::new();
    for (number, piece) in pieces.iter().enumerate() {
        for id in piece.followers.iter() {
            by_follower.entry(*id).or_default().push(number);
        }
    }

    let mut object = Object {
        spans: pieces.iter().map(Piece::span).collect(),
        bytes: Vec::with_capacity(batch_bytes(pieces) + pieces.len() * section::HEAD_BYTES),
        sections: BTreeMap::new(),
    };

    // Followers of the same partitions share a section. With three brokers that halves the upload.
    let mut written: BTreeMap<Vec<usize>, (Range<u64>, u32)> = BTreeMap::new();
    for (follower_id, numbers) in by_follower {
        let section = match written.get(&numbers) {
            Some(section) => section.clone(),
            None => {
                let start = object.bytes.len();
                for number in &numbers {
                    pieces[*number].read_into(&mut object.bytes)?;
                }
                (
                    start as u64..object.bytes.len() as u64,
                    section::checksum(&object.bytes[start..]),
                )
            }
        };
        written.insert(numbers, section.clone());
        object.sections.insert(follower_id, section);
    }
    Ok(object)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::replicas::partition::tests::{append, partition};

    #[test]
    fn the_records_from_a_loss_on_are_left_to_a_fetch() {
        let partition = partition("t");
        for _ in 0..3 {
            append(&partition.log(), 1);
        }
        let tail = Tail {
            span: Span {
                key: key_of(&partition),
                leader_epoch: 5,
                offsets: 0..3,
            },
            partition,
            followers: Arc::from([2]),
        };
        assert_eq!(pieces(&tail, 1).len(), 3);

        tail.partition
            .log()
            .damage_tracker()
            .inherit_loss(1..2, "a test");
        assert_eq!(pieces(&tail, 1).len(), 1);
    }
}
