//! Sequence numbers of an idempotent producer on one partition: sans-IO.
//!
//! The broker accepts a producer's batches only in the order of their sequence numbers, and
//! recognizes the last five as duplicates. So a batch keeps its number through all retries, and a
//! partition's numbers may have no hole. A batch that is given up leaves a hole. The partition then
//! starts over at 0 under the next epoch, but only once it is known of every numbered batch whether
//! it is in the log. A batch in the log would be there twice if it got another number.
//!
//! Invariants:
//! - `outstanding` holds the first numbers of all batches numbered but not yet acknowledged, in order.
//! - While `broken`, no new number is given out.
//! - No batch is numbered that would make the broker forget an outstanding one.

use std::collections::VecDeque;

/// The number of a producer's latest batches that a partition recognizes as duplicates.
const REMEMBERED_BATCHES: usize = 5;

/// A producer's identity as InitProducerId gave it, or with an epoch raised since.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct ProducerIdentity {
    pub(crate) id: i64,
    pub(crate) epoch: i16,
}

/// The producer identity and the base sequence of a numbered batch.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Sequence {
    pub(crate) identity: ProducerIdentity,
    pub(crate) first: i32,
}

/// One partition's numbering.
#[derive(Debug, Default)]
pub(crate) struct Sequences {
    identity: Option<ProducerIdentity>,
    next: i32,
    outstanding: VecDeque<i32>,
    /// The first numbers of the latest batches, acknowledged or not. The parts of a split batch count
    /// singly, so a split can make this longer than [`REMEMBERED_BATCHES`].
    latest: VecDeque<i32>,
    broken: bool,
}

impl Sequences {
    /// Numbers a batch of `count` records, or `None` while the partition waits to start over or
    /// for an old batch to be acknowledged.
    pub(crate) fn assign(&mut self, current: ProducerIdentity, count: i32) -> Option<Sequence> {
        if self.broken {
            return None;
        }

        // The in-flight limit does not ensure this. If a batch is stored and its retries fail, later
        // batches succeed and free their slots.
        while self.latest.len() >= REMEMBERED_BATCHES {
            if self.outstanding.contains(&self.latest[0]) {
                return None;
            }
            self.latest.pop_front();
        }

        let identity = *self.identity.get_or_insert(current);
        let first = self.next;
        self.next = klamm_records::increment_sequence(first, count);
        self.outstanding.push_back(first);
        self.latest.push_back(first);
        Some(Sequence { identity, first })
    }

    /// Divides a batch's numbers between its two parts, of which the first has `count` records.
    pub(crate) fn split(&mut self, sequence: Sequence, count: i32) -> [Sequence; 2] {
        let second = Sequence {
            first: klamm_records::increment_sequence(sequence.first, count),
            ..sequence
        };
        if self.identity == Some(sequence.identity) {
            for batches in [&mut self.outstanding, &mut self.latest] {
                if let Some(at) = batches.iter().position(|first| *first == sequence.first) {
                    batches.insert(at + 1, second.first);
                }
            }
        }
        [sequence, second]
    }

    /// Notes that the batch is in the log.
    pub(crate) fn acknowledged(&mut self, sequence: Sequence) {
        self.forget(sequence);
    }

    /// Notes that the batch will not be sent with these numbers, which leaves a hole.
    pub(crate) fn given_up(&mut self, sequence: Sequence) {
        if self.forget(sequence) {
            self.broken = true;
        }
    }

    /// Returns whether no earlier batch is undecided. Only then is a sequence error about this
    /// batch.
    pub(crate) fn is_first_outstanding(&self, sequence: Sequence) -> bool {
        self.identity == Some(sequence.identity)
            && self.outstanding.front() == Some(&sequence.first)
    }

    /// Returns whether the partition must start over before it can number a batch.
    pub(crate) fn is_broken(&self) -> bool {
        self.broken
    }

    /// Starts over at 0 with nothing in flight. `None` if the epochs of this producer id are used up: the
    /// partition then takes the next identity it is given.
    pub(crate) fn start_over(&mut self) -> Option<ProducerIdentity> {
        self.next = 0;
        self.outstanding.clear();
        self.latest.clear();
        self.broken = false;
        self.identity = self.identity.and_then(|identity| {
            let epoch = identity
                .epoch
                .checked_add(1)
                .filter(|epoch| *epoch < i16::MAX)?;
            Some(ProducerIdentity { epoch, ..identity })
        });
        self.identity
    }

    /// Removes the batch from `outstanding`. Returns whether it was there.
    fn forget(&mut self, sequence: Sequence) -> bool {
        if self.identity != Some(sequence.identity) {
            return false;
        }
        let at = self
            .outstanding
            .iter()
            .position(|first| *first == sequence.first);
        at.and_then(|at| self.outstanding.remove(at)).is_some()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const PRODUCER: ProducerIdentity = ProducerIdentity { id: 7, epoch: 0 };

    #[test]
    fn numbers_follow_the_record_counts() {
        let mut sequences = Sequences::default();
        let firsts: Vec<_> = [3, 1, 5]
            .iter()
            .filter_map(|count| sequences.assign(PRODUCER, *count))
            .map(|s| s.first)
            .collect();
        assert_eq!(firsts, [0, 3, 4]);
    }

    #[test]
    fn numbers_wrap_after_the_largest() {
        let mut sequences = Sequences {
            next: i32::MAX,
            ..Sequences::default()
        };
        assert_eq!(
            sequences.assign(PRODUCER, 2).map(|s| s.first),
            Some(i32::MAX)
        );
        assert_eq!(sequences.assign(PRODUCER, 1).map(|s| s.first), Some(1));
    }

    #[test]
    fn a_hole_stops_numbering_until_the_next_epoch() {
        let mut sequences = Sequences::default();
        let first = sequences.assign(PRODUCER, 1).expect("numbered");
        let second = sequences.assign(PRODUCER, 1).expect("numbered");
        assert!(sequences.is_first_outstanding(first) && !sequences.is_first_outstanding(second));
        sequences.given_up(first);
        assert_eq!(sequences.assign(PRODUCER, 1), None);
        sequences.acknowledged(second);
        assert_eq!(
            sequences.start_over(),
            Some(ProducerIdentity { id: 7, epoch: 1 })
        );
        let again = sequences.assign(PRODUCER, 1).expect("numbered");
        assert_eq!((again.first, again.identity.epoch), (0, 1));
        sequences.given_up(second);
        assert!(
            !sequences.is_broken(),
            "a batch of an older epoch leaves no hole in this one"
        );
    }

    #[test]
    fn no_part_of_a_split_batch_leaves_the_batches_that_the_broker_remembers() {
        for numbered_before_split in 0..REMEMBERED_BATCHES {
            let mut sequences = Sequences::default();
            let too_large = sequences.assign(PRODUCER, 2).expect("numbered");
            for _ in 0..numbered_before_split {
                sequences.assign(PRODUCER, 1).expect("numbered");
            }
            let [first_part, second_part] = sequences.split(too_large, 1);
            sequences.acknowledged(first_part);

            let numbered_after_split = (0..2 * REMEMBERED_BATCHES)
                .filter_map(|_| sequences.assign(PRODUCER, 1))
                .count();
            assert_eq!(
                numbered_before_split + numbered_after_split,
                REMEMBERED_BATCHES - 1
            );

            sequences.acknowledged(second_part);
            assert!(sequences.assign(PRODUCER, 1).is_some());
        }
    }

    #[test]
    fn used_up_epochs_need_a_new_identity() {
        let last = ProducerIdentity {
            id: 7,
            epoch: i16::MAX - 1,
        };
        let mut sequences = Sequences::default();
        let batch = sequences.assign(last, 1).expect("numbered");
        sequences.given_up(batch);
        assert_eq!(sequences.start_over(), None);
        let fresh = ProducerIdentity { id: 8, epoch: 0 };
        assert_eq!(sequences.assign(fresh, 1).map(|s| s.identity), Some(fresh));
    }
}
