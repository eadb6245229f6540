//! The remote segments of one partition, and which of them belong to a replica's history.
//!
//! Replicas roll at different offsets, so segments overlap. After an unclean election they may also
//! contradict each other. Two logs with the same leader epoch at an offset are equal up to that offset.

use std::collections::{BTreeMap, VecDeque};
use std::ops::Range;
use std::sync::Arc;

use klamm_protocol::Uuid;

use super::Transition;

/// Abandoned copies that a partition remembers, because their objects may still arrive.
const ABANDONED_MAX: usize = 128;

/// Leader epochs with their first offsets, both ascending.
pub type Epochs = Vec<(i32, i64)>;

/// A segment in the store, as its copier announced it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RemoteSegment {
    /// New for each attempt to copy.
    pub id: Uuid,
    /// Its offsets.
    pub offsets: Range<i64>,
    /// Its largest timestamp.
    pub max_timestamp: i64,
    /// The epochs of its records.
    pub epochs: Epochs,
    /// Klamm's additions.
    pub stamp: Stamp,
}

/// The content of the field that Kafka's record leaves to the storage plug-in.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Stamp {
    /// The copier's offset in the cluster metadata. A broker that is behind it may not know the topic or its
    /// leader yet.
    pub metadata_offset: i64,
    /// The copier's log start.
    pub log_start_offset: i64,
    /// The size of objects, a power of two.
    pub object_bytes: u32,
    /// The sizes of log, offset index, time index, transaction index, producer snapshot and leader epochs.
    pub sizes: [u32; 6],
}

impl RemoteSegment {
    /// Returns the size of its batches.
    pub fn bytes(&self) -> u64 {
        self.stamp.sizes[0].into()
    }

    /// Whether it has the marker of an aborted transaction.
    pub fn has_aborts(&self) -> bool {
        self.stamp.sizes[3] > 0
    }

    pub(super) fn lineage(&self) -> Lineage<'_> {
        Lineage {
            epochs: &self.epochs,
            end_offset: self.offsets.end,
        }
    }
}

/// The state of a remote segment.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum SegmentState {
    /// Announced; its objects may be incomplete.
    Copying,
    /// Whole and readable.
    Copied,
    /// Given up before it was whole; its objects are to be removed.
    Abandoned,
    /// No longer part of the log; its objects are to be removed.
    Expired,
}

/// The history of a log.
#[derive(Debug, Clone, Copy)]
pub struct Lineage<'a> {
    /// Its leader epochs with their first offsets.
    pub epochs: &'a [(i32, i64)],
    /// Its end.
    pub end_offset: i64,
}

impl Lineage<'_> {
    /// Returns the epochs of the records within `offsets`.
    pub fn within(&self, offsets: &Range<i64>) -> Epochs {
        let cut = self.epochs.iter().filter_map(|&(epoch, start)| {
            let start = start.max(offsets.start);
            (start < self.end_of(epoch)?.min(offsets.end)).then_some((epoch, start))
        });
        cut.collect()
    }

    pub(super) fn epoch_at(&self, offset: i64) -> Option<i32> {
        if offset >= self.end_offset {
            return None;
        }
        let above = self.epochs.partition_point(|(_, start)| *start <= offset);
        self.epochs[..above].last().map(|(epoch, _)| *epoch)
    }

    fn end_of(&self, epoch: i32) -> Option<i64> {
        let at = self
            .epochs
            .binary_search_by_key(&epoch, |(epoch, _)| *epoch)
            .ok()?;
        Some(
            self.epochs
                .get(at + 1)
                .map_or(self.end_offset, |(_, start)| *start),
        )
    }

    /// Returns the offset up to which the segment is part of this history.
    fn shared_end(&self, segment: &RemoteSegment) -> Option<i64> {
        if segment.epochs.is_empty() {
            // Records from before Kafka 0.11 have no epoch, and come first.
            let first = self
                .epochs
                .first()
                .map_or(self.end_offset, |(_, start)| *start);
            return Some(first.min(segment.offsets.end));
        }

        let end = |&(epoch, _): &(i32, i64)| {
            Some(self.end_of(epoch)?.min(segment.lineage().end_of(epoch)?))
        };
        segment.epochs.iter().rev().find_map(end)
    }
}

/// Offsets of a log, and the segment to read them from.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Span {
    /// The offsets.
    pub offsets: Range<i64>,
    /// The segment.
    pub segment: Arc<RemoteSegment>,
}

/// The remote segments of a partition.
#[derive(Debug, Default)]
pub struct RemoteLog {
    pub(super) topic: String,
    /// The partition of the metadata topic that has its records.
    pub(super) home: i32,
    /// The largest [`Stamp::metadata_offset`].
    pub(super) metadata_offset: i64,
    /// The end of the segments that a plug-in of Apache Kafka stored, which cannot be read.
    pub(super) foreign_end: i64,
    /// By end offset and id.
    segments: BTreeMap<(i64, Uuid), ListedSegment>,
    ends: BTreeMap<Uuid, i64>,
    abandoned: VecDeque<Uuid>,
    /// The largest end of a segment that expired.
    expired_end: i64,
    /// The largest [`Stamp::log_start_offset`].
    stamped_start: i64,
}

#[derive(Debug)]
struct ListedSegment {
    segment: Arc<RemoteSegment>,
    state: SegmentState,
    /// The offset of the record that announced it.
    announced_at: i64,
}

impl RemoteLog {
    /// Returns the topic's name.
    pub fn topic(&self) -> &str {
        &self.topic
    }

    /// Returns all segments, by their end.
    pub fn segments(&self) -> impl Iterator<Item = (&Arc<RemoteSegment>, SegmentState)> {
        self.segments
            .values()
            .map(|entry| (&entry.segment, entry.state))
    }

    /// Returns the readable segments that end beyond `offset`, of any history, by their end.
    pub fn copied_beyond(
        &self,
        offset: i64,
    ) -> impl DoubleEndedIterator<Item = &Arc<RemoteSegment>> {
        let entries = self
            .segments
            .range((offset.saturating_add(1), Uuid::ZERO)..)
            .map(|(_, entry)| entry);
        entries
            .filter(|entry| entry.state == SegmentState::Copied)
            .map(|entry| &entry.segment)
    }

    /// Returns the spans that follow each other without a gap from `offset` on.
    pub fn spans<'a>(
        &'a self,
        mut offset: i64,
        lineage: Lineage<'a>,
    ) -> impl Iterator<Item = Span> + 'a {
        std::iter::from_fn(move || {
            let span = self
                .spans_beyond(offset, lineage)
                .find(|span| span.offsets.start == offset)?;
            offset = span.offsets.end;
            Some(span)
        })
    }

    /// Returns the first offset from `offset` on that the store has of this history.
    pub fn first_copied_from(&self, offset: i64, lineage: Lineage<'_>) -> Option<i64> {
        let spans = self.spans_beyond(offset, lineage);
        spans.map(|span| span.offsets.start).min()
    }

    /// Returns the part from `offset` on of each readable segment that belongs to the history.
    pub(super) fn spans_beyond<'a>(
        &'a self,
        offset: i64,
        lineage: Lineage<'a>,
    ) -> impl Iterator<Item = Span> + 'a {
        self.copied_beyond(offset).filter_map(move |segment| {
            let offsets = segment.offsets.start.max(offset)..lineage.shared_end(segment)?;
            (!offsets.is_empty()).then(|| Span {
                offsets,
                segment: segment.clone(),
            })
        })
    }

    /// Returns the offset up to which the log is in the store from `offset` on. Only the end of a segment
    /// counts, because a new follower needs the producer snapshot there.
    pub fn copied_to(&self, offset: i64, lineage: Lineage<'_>) -> i64 {
        let whole = self
            .spans(offset, lineage)
            .filter(|span| span.offsets.end == span.segment.offsets.end);
        whole.last().map_or(offset, |span| span.offsets.end)
    }

    /// Returns the largest end of a segment that was copied, even if it has expired since; 0 if there is none.
    pub fn highest_end(&self) -> i64 {
        self.copied_beyond(self.expired_end)
            .next_back()
            .map_or(self.expired_end, |last| last.offsets.end)
    }

    /// Returns the log start of a replica that takes `offsets` for remote.
    ///
    /// The log start is checkpointed only now and then, and an earlier leader may have moved it further. Expired
    /// segments, the first leader epoch and copiers' stamps show that it moved. Absent segments do not.
    pub fn known_start(&self, offsets: Range<i64>, lineage: Lineage<'_>) -> i64 {
        let deleted = lineage
            .epochs
            .first()
            .map_or(0, |(_, start)| *start)
            .max(self.expired_end);
        // Every request for the earliest offset comes here, so a log start that is current reads no segment.
        if deleted.max(self.stamped_start) <= offsets.start {
            return offsets.start;
        }

        let spans = || self.spans_beyond(offsets.start, lineage);
        let readable = spans()
            .map(|span| span.offsets.start)
            .fold(offsets.end, i64::min);
        let first = readable.min(deleted).max(offsets.start);
        let whole = spans().filter(|span| span.offsets.end == span.segment.offsets.end);
        whole
            .map(|span| span.segment.stamp.log_start_offset)
            .fold(first, i64::max)
    }

    /// Whether a folder in the store is certainly the remains of a deleted segment.
    pub fn is_orphan(&self, id: Uuid, last_offset: i64, log_start_offset: i64) -> bool {
        let is_expired = last_offset < self.expired_end.min(log_start_offset);
        !self.ends.contains_key(&id) && (is_expired || self.abandoned.contains(&id))
    }

    /// Returns the offset of the oldest record that a replay needs.
    pub(super) fn oldest_record(&self) -> Option<i64> {
        let foreign = (self.foreign_end > 0).then_some(0);
        self.segments
            .values()
            .map(|entry| entry.announced_at)
            .chain(foreign)
            .min()
    }

    pub(super) fn announce(&mut self, segment: RemoteSegment, announced_at: i64) {
        if self.ends.contains_key(&segment.id) || self.abandoned.contains(&segment.id) {
            return;
        }

        self.metadata_offset = self.metadata_offset.max(segment.stamp.metadata_offset);
        self.stamped_start = self.stamped_start.max(segment.stamp.log_start_offset);
        self.ends.insert(segment.id, segment.offsets.end);
        let key = (segment.offsets.end, segment.id);
        self.segments.insert(
            key,
            ListedSegment {
                segment: Arc::new(segment),
                state: SegmentState::Copying,
                announced_at,
            },
        );
    }

    /// An old leader's `Finish` and a new leader's `Abandon` may race. The first in the topic wins.
    pub(super) fn change(&mut self, id: Uuid, transition: Transition) {
        let Some(&end) = self.ends.get(&id) else {
            return;
        };
        let Some(ListedSegment { state, .. }) = self.segments.get_mut(&(end, id)) else {
            return;
        };

        match (*state, transition) {
            (SegmentState::Copying, Transition::Finish) => *state = SegmentState::Copied,
            (SegmentState::Copying, Transition::Abandon | Transition::Expire) => {
                *state = SegmentState::Abandoned;
                self.abandoned.truncate(ABANDONED_MAX - 1);
                self.abandoned.push_front(id);
            }
            (SegmentState::Copied, Transition::Expire) => {
                *state = SegmentState::Expired;
                self.expired_end = self.expired_end.max(end);
            }
            (SegmentState::Abandoned | SegmentState::Expired, Transition::Removed) => {
                self.segments.remove(&(end, id));
                self.ends.remove(&id);
            }
            _ => {}
        }
    }

    pub(super) fn check_invariants(&self) {
        assert_eq!(self.segments.len(), self.ends.len());
        for ((end, id), entry) in &self.segments {
            assert_eq!(self.ends.get(id), Some(end));
            assert!(
                entry.segment.stamp.log_start_offset <= self.stamped_start,
                "{entry:?}"
            );
            assert!(
                entry.state == SegmentState::Abandoned || !self.abandoned.contains(id),
                "{entry:?}"
            );
        }
    }
}
