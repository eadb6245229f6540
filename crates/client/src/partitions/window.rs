//! The records of one partition between their fetch and their acknowledgement: sans-IO.
//!
//! Records enter the window in the order of their offsets, and leave it in that order once they are done. In
//! between they may be handed out, or wait for an earlier record of their key.
//!
//! Invariants:
//! - Every record before `done_to` is acknowledged.
//! - After [`Window::end`], the records that were and will be handed out have no gap. So once they are all
//!   acknowledged, a commit of `done_to` leaves nothing to be processed twice.

use std::collections::btree_map::Entry;
use std::collections::{BTreeMap, VecDeque};

use crate::consumer::{ConsumerRecord, Unread};

/// The memory that a batch takes beside its records.
const BATCH_OVERHEAD_BYTES: usize = 256;

#[derive(Debug)]
pub(super) struct Window {
    slots_max: usize,
    orders_keys: bool,
    /// Batches whose records have not all entered the window.
    queued: VecDeque<Unread>,
    /// All batches that are not done, and the sum of their sizes.
    held: VecDeque<Held>,
    held_bytes: usize,
    slots: VecDeque<Slot>,
    /// The keys that are handed out or ready, each with the later records that wait for it.
    busy_keys: BTreeMap<Vec<u8>, VecDeque<ConsumerRecord>>,
    /// Records whose key has become free, by offset.
    ready: BTreeMap<i64, ConsumerRecord>,
    /// Records that are handed out, and neither acknowledged nor dropped.
    outstanding: usize,
    last_handed_out: Option<i64>,
    done_to: Option<i64>,
    is_ending: bool,
}

/// A batch that is not done.
#[derive(Debug)]
struct Held {
    last_offset: i64,
    bytes: usize,
}

/// A record in the window.
#[derive(Debug)]
struct Slot {
    offset: i64,
    is_done: bool,
}

/// The answer to a reader.
#[derive(Debug)]
pub(super) enum Taken {
    Record(ConsumerRecord),
    Wait,
    End,
}

impl Window {
    pub(super) fn new(slots_max: usize, orders_keys: bool) -> Self {
        Self {
            slots_max,
            orders_keys,
            queued: VecDeque::new(),
            held: VecDeque::new(),
            held_bytes: 0,
            slots: VecDeque::new(),
            busy_keys: BTreeMap::new(),
            ready: BTreeMap::new(),
            outstanding: 0,
            last_handed_out: None,
            done_to: None,
            is_ending: false,
        }
    }

    /// Adds a batch behind the others.
    pub(super) fn push(&mut self, batch: Unread) {
        if self.is_ending {
            return;
        }
        let Some(last_offset) = batch.last_offset() else {
            return;
        };

        let bytes = batch.batch().body_size() + BATCH_OVERHEAD_BYTES;
        self.held.push_back(Held { last_offset, bytes });
        self.held_bytes += bytes;
        self.queued.push_back(batch);
    }

    /// Hands out the oldest record that may be worked on.
    pub(super) fn take(&mut self) -> Taken {
        let Some(record) = self
            .ready
            .pop_first()
            .map(|(_, record)| record)
            .or_else(|| self.admit())
        else {
            let has_ended = self.is_ending && self.busy_keys.values().all(VecDeque::is_empty);
            return if has_ended { Taken::End } else { Taken::Wait };
        };
        self.outstanding += 1;
        self.last_handed_out = self.last_handed_out.max(Some(record.offset()));
        Taken::Record(record)
    }

    /// Lets records enter the window until one need not wait for its key.
    fn admit(&mut self) -> Option<ConsumerRecord> {
        while self.slots.len() < self.slots_max {
            // No position has the version 0, so only an acknowledgement stores this record's offset.
            let Some(record) = self.queued.front_mut()?.take(0) else {
                self.queued.pop_front();
                continue;
            };
            self.slots.push_back(Slot {
                offset: record.offset(),
                is_done: false,
            });

            let Some(key) = self.ordered_key(&record) else {
                return Some(record);
            };
            match self.busy_keys.entry(key) {
                Entry::Occupied(waiting) => waiting.into_mut().push_back(record),
                Entry::Vacant(free) => {
                    free.insert(VecDeque::new());
                    return Some(record);
                }
            }
        }
        None
    }

    /// Returns the key that the record's acknowledgement frees.
    pub(super) fn ordered_key(&self, record: &ConsumerRecord) -> Option<Vec<u8>> {
        if self.orders_keys {
            record.key().map(<[u8]>::to_vec)
        } else {
            None
        }
    }

    /// Takes the acknowledgement of a record that was handed out.
    pub(super) fn done(&mut self, offset: i64, key: Option<&[u8]>) {
        self.outstanding -= 1;
        if let Some(key) = key {
            match self.busy_keys.get_mut(key).and_then(VecDeque::pop_front) {
                Some(next) => {
                    self.ready.insert(next.offset(), next);
                }
                None => {
                    self.busy_keys.remove(key);
                }
            }
        }

        if let Ok(index) = self.slots.binary_search_by_key(&offset, |slot| slot.offset) {
            self.slots[index].is_done = true;
        }
        while let Some(slot) = self.slots.pop_front_if(|slot| slot.is_done) {
            self.done_to = Some(slot.offset + 1);
            if let Some(batch) = self
                .held
                .pop_front_if(|batch| batch.last_offset == slot.offset)
            {
                self.held_bytes -= batch.bytes;
            }
        }
    }

    /// Notes that a record which was handed out will never be acknowledged.
    pub(super) fn dropped(&mut self) {
        self.outstanding -= 1;
        self.abandon();
    }

    /// Ends the window. From now on it hands out only the records before the last one that was
    /// handed out.
    pub(super) fn end(&mut self) {
        self.is_ending = true;
        self.queued.clear();
        let last = self.last_handed_out;
        let is_needed = |record: &ConsumerRecord| Some(record.offset()) < last;
        self.ready.retain(|_, record| is_needed(record));
        for waiting in self.busy_keys.values_mut() {
            waiting.retain(is_needed);
        }
    }

    /// Hands out nothing more.
    pub(super) fn abandon(&mut self) {
        self.is_ending = true;
        self.queued.clear();
        self.ready.clear();
        self.busy_keys.clear();
    }

    pub(super) fn is_ending(&self) -> bool {
        self.is_ending
    }

    /// Returns whether it has ended, and no acknowledgement is to come. Waiting records need no
    /// check, since each has an outstanding or ready record of its key before it.
    pub(super) fn is_drained(&self) -> bool {
        self.is_ending && self.outstanding == 0 && self.ready.is_empty()
    }

    /// Returns whether every record that it was given is acknowledged. An ending window may have
    /// dropped some.
    pub(super) fn is_caught_up(&self) -> bool {
        !self.is_ending && self.held.is_empty()
    }

    /// Returns the number of records that are handed out or must still be, and are not acknowledged.
    pub(super) fn unacknowledged(&self) -> usize {
        self.outstanding
            + self.ready.len()
            + self.busy_keys.values().map(VecDeque::len).sum::<usize>()
    }

    /// Returns the offset to commit; `None` before the first record is done.
    pub(super) fn done_to(&self) -> Option<i64> {
        self.done_to
    }

    /// Returns the offset of the first record that is not done.
    pub(super) fn oldest(&self) -> Option<i64> {
        self.slots
            .front()
            .map(|slot| slot.offset)
            .or_else(|| self.queued.iter().find_map(Unread::offset))
    }

    pub(super) fn held_bytes(&self) -> usize {
        self.held_bytes
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;
    use std::sync::Arc;

    use klamm_random::Random;
    use klamm_records::{BatchBuilder, NewRecord};

    use super::*;
    use crate::{Records, TopicPartition};

    const RECORDS: i64 = 60;
    const SLOTS_MAX: usize = 12;

    fn filled(orders_keys: bool, random: &mut Random) -> Window {
        let mut window = Window::new(SLOTS_MAX, orders_keys);
        for base_offset in (0..RECORDS).step_by(5) {
            let mut builder = BatchBuilder::new(base_offset);
            for _ in 0..5 {
                builder.append(&NewRecord {
                    key: Some(&[random.below(4) as u8]),
                    ..NewRecord::default()
                });
            }
            let frame = Arc::new(builder.build());
            let records =
                Records::read(TopicPartition::new("t", 0), &frame, 0..frame.len(), 0, None);
            window.push(Unread::new(records.unwrap()).unwrap());
        }
        window
    }

    #[test]
    fn the_gapless_prefix_is_done_keys_keep_their_order_and_an_end_leaves_no_gap() {
        for seed in 0..300 {
            let (mut random, orders_keys) = (Random::new(seed), seed % 2 == 0);
            let mut window = filled(orders_keys, &mut random);
            let (mut working, mut done) = (Vec::<ConsumerRecord>::new(), BTreeSet::new());
            let mut last_of_key = BTreeMap::new();
            let end_at = random.below(300);
            for step in 0.. {
                if step == end_at {
                    window.end();
                }
                if random.percent(60) {
                    match window.take() {
                        Taken::Record(record) => {
                            let earlier =
                                last_of_key.insert(record.key().unwrap().to_vec(), record.offset());
                            assert!(earlier < Some(record.offset()), "seed {seed}");
                            assert!(
                                !orders_keys || earlier.is_none_or(|offset| done.contains(&offset)),
                                "seed {seed}"
                            );
                            assert!(
                                record.offset() < window.done_to().unwrap_or(0) + SLOTS_MAX as i64,
                                "seed {seed}"
                            );
                            working.push(record);
                        }
                        Taken::End if working.is_empty() => break,
                        Taken::End => {}
                        Taken::Wait => {
                            assert!(
                                !working.is_empty() || done.len() as i64 == RECORDS,
                                "seed {seed}"
                            )
                        }
                    }
                } else if !working.is_empty() {
                    let record = working.swap_remove(random.index(working.len()));
                    window.done(record.offset(), window.ordered_key(&record).as_deref());
                    done.insert(record.offset());
                }
                let first_undone = (0..).find(|offset| !done.contains(offset));
                assert_eq!(
                    Some(window.done_to().unwrap_or(0)),
                    first_undone,
                    "seed {seed}"
                );
            }
            assert!(window.is_drained(), "seed {seed}");
            assert_eq!(
                window.done_to().unwrap_or(0),
                done.len() as i64,
                "seed {seed}"
            );
            assert_eq!(
                window.held_bytes() == 0,
                done.len() as i64 == RECORDS,
                "seed {seed}"
            );
        }
    }
}
