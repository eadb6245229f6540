//! The records of one partition between their fetch and their acknowledgement: sans-IO.
//!
//! A record is *queued* in its batch, and *opened* in the order of the offsets. An open record is
//! *running* once it is handed out, and may first wait for an earlier record of its key. It is a
//! copy, so a key that is stuck keeps no batch in memory.
//!
//! Invariants:
//! - A key has at most one running record, also with those of the windows before this one.
//! - Once a window ends, it hands out nothing more. Its [`Gaps`] tell the next owner what is left.

use std::collections::hash_map::Entry;
use std::collections::{BTreeMap, HashMap, VecDeque};
use std::sync::Arc;

use super::gaps::Gaps;
use super::metadata::AcknowledgedOffsets;
use crate::consumer::{ConsumerRecord, UnreadRecords};

/// The memory that an open record takes beside its bytes and its key.
const OPEN_OVERHEAD_BYTES: usize = 512;

/// The records that may not run at the same time.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Order {
    Partition,
    Key,
    Unordered,
}

/// The bounds of a window. It opens one record even if that exceeds them.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Bounds {
    pub(super) running_max: usize,
    /// No batch is wanted while the window holds this much, and no record is opened while the open
    /// ones take this much.
    pub(super) bytes: usize,
    /// The room for [`Gaps`] in the metadata of a commit.
    pub(super) marks_bits: usize,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Phase {
    Reading,
    /// Nothing more is handed out, and running records may finish.
    Ending,
    /// Running records are to be given up.
    Cancelled,
}

type Key = Arc<[u8]>;

#[derive(Debug)]
pub(super) struct Window {
    order: Order,
    bounds: Bounds,
    phase: Phase,
    queued: VecDeque<UnreadRecords>,
    queued_bytes: usize,
    open_bytes: usize,
    /// `None` before the first batch.
    gaps: Option<Gaps>,
    /// The last attempt to open a record found no room in the metadata.
    is_metadata_full: bool,
    /// The keys that are running or ready, each with the later records that wait for it.
    busy_keys: HashMap<Key, VecDeque<Work>>,
    /// Records whose key has become free, by offset.
    ready: BTreeMap<i64, Work>,
    running: usize,
    /// Records of earlier windows that still run.
    outdated: usize,
    /// Records that were running when the window was cancelled, and were then dropped.
    cancelled: usize,
}

/// An open record.
#[derive(Debug)]
pub(super) struct Work {
    pub(super) record: ConsumerRecord,
    pub(super) ticket: Ticket,
}

/// The part of an open record that the window needs back at its end.
#[derive(Debug)]
pub(super) struct Ticket {
    pub(super) offset: i64,
    key: Option<Key>,
    bytes: usize,
}

impl Window {
    pub(super) fn new(order: Order, bounds: Bounds) -> Self {
        Self {
            order,
            bounds,
            phase: Phase::Reading,
            queued: VecDeque::new(),
            queued_bytes: 0,
            open_bytes: 0,
            gaps: None,
            is_metadata_full: false,
            busy_keys: HashMap::new(),
            ready: BTreeMap::new(),
            running: 0,
            outdated: 0,
            cancelled: 0,
        }
    }

    /// Becomes the window of the partition's next assignment. The records that still run keep their
    /// keys busy until [`Window::outdated_ended`].
    pub(super) fn begin_again(&mut self) {
        self.cancel();
        *self = Self {
            busy_keys: std::mem::take(&mut self.busy_keys),
            outdated: self.outdated + self.running,
            ..Self::new(self.order, self.bounds)
        };
    }

    pub(super) fn set_bounds(&mut self, bounds: Bounds) {
        self.bounds = bounds;
    }

    /// Takes what is done already, before the first batch.
    pub(super) fn start(&mut self, gaps: Gaps) {
        self.gaps = Some(gaps);
    }

    /// Adds a batch behind the others.
    pub(super) fn push(&mut self, batch: UnreadRecords) {
        if self.phase == Phase::Reading {
            self.queued_bytes += batch.memory_bytes();
            self.queued.push_back(batch);
        }
    }

    /// Drops the queued batches. Returns the offset from which they must be pushed again.
    pub(super) fn unqueue(&mut self) -> Option<i64> {
        self.queued_bytes = 0;
        std::mem::take(&mut self.queued)
            .iter()
            .find_map(UnreadRecords::offset)
    }

    /// Notes that all records before `offset` have been pushed.
    pub(super) fn pushed_to(&mut self, offset: i64) {
        if self.phase == Phase::Reading
            && self.queued.is_empty()
            && let Some(gaps) = &mut self.gaps
        {
            gaps.pass(offset);
        }
    }

    /// Hands out the oldest record that may be worked on.
    pub(super) fn take(&mut self) -> Option<Work> {
        let is_busy = match self.order {
            Order::Partition => self.running + self.outdated > 0,
            Order::Key | Order::Unordered => self.running >= self.bounds.running_max,
        };
        if is_busy {
            return None;
        }

        let work = match self.ready.pop_first() {
            Some((_, work)) => work,
            None => self.open_until_free()?,
        };
        self.running += 1;
        Some(work)
    }

    /// Opens records until one need not wait for its key.
    fn open_until_free(&mut self) -> Option<Work> {
        loop {
            let work = self.open()?;
            let Some(key) = work.ticket.key.clone() else {
                return Some(work);
            };
            match self.busy_keys.entry(key) {
                Entry::Occupied(waiting) => waiting.into_mut().push_back(work),
                Entry::Vacant(free) => {
                    free.insert(VecDeque::new());
                    return Some(work);
                }
            }
        }
    }

    /// Opens the next queued record that is not done, if the bounds allow it.
    fn open(&mut self) -> Option<Work> {
        let gaps = self.gaps.as_mut()?;
        while self.open_bytes < self.bounds.bytes {
            let batch = self.queued.front_mut()?;
            let mut is_done = true;
            if let Some(offset) = batch.offset() {
                is_done = gaps.reach(offset, batch.batch().header().partition_leader_epoch);
                self.is_metadata_full = !is_done && !gaps.open(offset, self.bounds.marks_bits);
                if self.is_metadata_full {
                    return None;
                }
            }

            // No position has the version 0, so only an acknowledgement stores this record's offset.
            let record = batch.take(0);
            if batch.offset().is_none() {
                self.queued_bytes -= batch.memory_bytes();
                self.queued.pop_front();
            }

            if let Some(record) = record
                && !is_done
            {
                let work = Work::of(record.copied(), self.order);
                self.open_bytes += work.ticket.bytes;
                return Some(work);
            }
        }
        None
    }

    /// Takes the acknowledgement of a running record.
    pub(super) fn done(&mut self, ticket: &Ticket) {
        self.finish(ticket);
        if let Some(gaps) = &mut self.gaps {
            gaps.done(ticket.offset);
        }
    }

    /// Notes that a running record will never be acknowledged. The window ends, since the later
    /// records of its key must not pass it.
    pub(super) fn dropped(&mut self, ticket: &Ticket) {
        self.end();
        self.finish(ticket);
        self.cancelled += usize::from(self.phase == Phase::Cancelled);
    }

    /// Notes that a record of an earlier window no longer runs.
    pub(super) fn outdated_ended(&mut self, ticket: &Ticket) {
        self.outdated -= 1;
        self.free_key(ticket);
    }

    fn finish(&mut self, ticket: &Ticket) {
        self.running -= 1;
        self.open_bytes -= ticket.bytes;
        self.free_key(ticket);
    }

    fn free_key(&mut self, ticket: &Ticket) {
        let Some(key) = &ticket.key else {
            return;
        };
        match self.busy_keys.get_mut(key).and_then(VecDeque::pop_front) {
            Some(next) => {
                self.ready.insert(next.ticket.offset, next);
            }
            None => {
                self.busy_keys.remove(key);
            }
        }
    }

    /// Hands out nothing more. Only the keys of running records stay busy.
    pub(super) fn end(&mut self) {
        if self.phase != Phase::Reading {
            return;
        }
        self.phase = Phase::Ending;
        self.unqueue();

        for waiting in self.busy_keys.values_mut().flat_map(std::mem::take) {
            self.open_bytes -= waiting.ticket.bytes;
        }
        for ready in std::mem::take(&mut self.ready).into_values() {
            self.open_bytes -= ready.ticket.bytes;
            self.free_key(&ready.ticket);
        }
    }

    /// Ends the window, and asks for the running records to be given up.
    pub(super) fn cancel(&mut self) {
        self.end();
        self.phase = Phase::Cancelled;
    }

    pub(super) fn phase(&self) -> Phase {
        self.phase
    }

    /// Returns whether it has ended, and no acknowledgement is to come.
    pub(super) fn is_drained(&self) -> bool {
        self.phase != Phase::Reading && self.running == 0
    }

    /// Returns whether further batches may be fetched.
    pub(super) fn has_room(&self) -> bool {
        self.phase == Phase::Reading && self.held_bytes() < self.bounds.bytes
    }

    /// Returns whether a window that was full should be filled again. That is at half its size, or
    /// earlier if a busy key holds more and the other keys have nothing left.
    pub(super) fn wants_refill(&self) -> bool {
        self.has_room() && (self.queued.is_empty() || self.held_bytes() <= self.bounds.bytes / 2)
    }

    pub(super) fn is_metadata_full(&self) -> bool {
        self.is_metadata_full
    }

    /// Returns the number of records that still run, or were cancelled.
    pub(super) fn unacknowledged(&self) -> usize {
        self.running + self.cancelled
    }

    /// Returns what is to be committed; `None` before the first batch.
    pub(super) fn acknowledged(&self) -> Option<AcknowledgedOffsets> {
        self.gaps.as_ref().map(Gaps::acknowledged)
    }

    /// Returns the offset of the first record that is open or queued.
    pub(super) fn oldest(&self) -> Option<i64> {
        let open = self.gaps.as_ref()?.oldest_open();
        open.or_else(|| self.queued.iter().find_map(UnreadRecords::offset))
    }

    pub(super) fn held_bytes(&self) -> usize {
        self.queued_bytes + self.open_bytes
    }
}

impl Work {
    fn of(record: ConsumerRecord, order: Order) -> Self {
        let key = if order == Order::Key {
            record.key().map(Key::from)
        } else {
            None
        };
        let key_bytes = key.as_ref().map_or(0, |key| key.len());
        let ticket = Ticket {
            offset: record.offset(),
            key,
            bytes: record.size() + key_bytes + OPEN_OVERHEAD_BYTES,
        };
        Self { record, ticket }
    }
}

#[cfg(test)]
mod tests;
