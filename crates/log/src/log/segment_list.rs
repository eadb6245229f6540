//! A log's segments, published to readers as immutable views.
//!
//! Appends, rolls, retention and compaction leave the files of an older view valid. Truncating or
//! repairing committed records does not, so such a revision ends the log's [`History`]. A lock-free
//! read is valid if the history in which it began is still the current one when it ends.
//!
//! A view is one slice, which keeps lookups fast. To avoid copying it, a roll extends the view that
//! the previous roll replaced, so two vectors take turns. A roll copies the list only if a reader
//! still holds that older view, or if the list has changed in another way since the previous roll.

use std::ops::Deref;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use arc_swap::{ArcSwap, Guard};

use super::abort_search::AbortFreeRun;
use crate::segment::Segment;
use crate::sync::{Mutex, switch_point};

/// Segments in the order of their base offsets.
pub(super) type Segments = Vec<Arc<Segment>>;

/// Identifies a period in which no committed record was truncated or repaired.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct History(u64);

/// The segments at one moment. There is at least one.
#[derive(Debug)]
pub(super) struct SegmentView {
    segments: Segments,
    /// `None` during a revision.
    history: Option<History>,
    pub(super) abort_free: Mutex<AbortFreeRun>,
}

/// The current view. Changes require the log's lock.
#[derive(Debug)]
pub(super) struct SegmentList {
    view: ArcSwap<SegmentView>,
    /// The length of the view.
    count: AtomicUsize,
    /// The view that the last roll replaced. It is a prefix of the current view, so it keeps no
    /// removed segment alive. Every other change clears it.
    spare: Mutex<Option<Arc<SegmentView>>>,
}

/// Committed records are being truncated or repaired. Dropping it begins the next history.
pub(super) struct Revision<'a> {
    list: &'a SegmentList,
    /// `None` within another revision, which then continues.
    next: Option<History>,
}

impl SegmentList {
    pub(super) fn new(segments: Segments) -> Self {
        let history = Some(History(0));
        Self {
            count: AtomicUsize::new(segments.len()),
            view: ArcSwap::from_pointee(SegmentView {
                segments,
                history,
                abort_free: Mutex::default(),
            }),
            spare: Mutex::default(),
        }
    }

    /// Returns the number of segments without loading the view, for a task that visits all logs.
    pub(super) fn count(&self) -> usize {
        self.count.load(Ordering::Acquire)
    }

    /// Returns the view, for a short use.
    pub(super) fn load(&self) -> Guard<Arc<SegmentView>> {
        switch_point();
        self.view.load()
    }

    /// Returns the view, for a long use.
    pub(super) fn load_full(&self) -> Arc<SegmentView> {
        Guard::into_inner(self.load())
    }

    pub(super) fn active(&self) -> Arc<Segment> {
        let segments = self.load();
        Arc::clone(&segments[segments.len() - 1])
    }

    pub(super) fn contains(&self, segment: &Segment) -> bool {
        let segments = self.load();
        segments[floor(&segments, segment.base_offset())].id() == segment.id()
    }

    /// `None` during a revision.
    pub(super) fn history(&self) -> Option<History> {
        self.load().history
    }

    /// Whether no revision was running when `history` was read, and none has begun since.
    pub(super) fn is_current(&self, history: Option<History>) -> bool {
        history.is_some() && self.history() == history
    }

    pub(super) fn publish(&self, segments: Segments) {
        self.store(segments, self.history());
    }

    /// Adds a new active segment, in amortized constant time.
    pub(super) fn push(&self, segment: Arc<Segment>) {
        let current = self.load_full();
        let spare = self.spare.lock().take();
        let mut segments = match spare.and_then(Arc::into_inner) {
            Some(unused) => unused.segments,
            None => Vec::with_capacity(current.len() + 1),
        };
        let shared_count = segments.len();
        segments.extend_from_slice(&current[shared_count..]);
        segments.push(segment);

        // No segment changes its position, so the run remains valid.
        let abort_free = current.abort_free.lock().clone();
        self.store_view(SegmentView {
            segments,
            history: current.history,
            abort_free: Mutex::new(abort_free),
        });
        *self.spare.lock() = Some(current);
    }

    /// Invalidates the reads that overlap with the life of the result.
    pub(super) fn begin_revision(&self) -> Revision<'_> {
        let view = self.load_full();
        self.store(view.to_vec(), None);
        Revision {
            list: self,
            next: view.history.map(|History(number)| History(number + 1)),
        }
    }

    fn store(&self, segments: Segments, history: Option<History>) {
        *self.spare.lock() = None;
        self.store_view(SegmentView {
            segments,
            history,
            abort_free: Mutex::default(),
        });
    }

    fn store_view(&self, view: SegmentView) {
        debug_assert!(!view.is_empty(), "a log always has a segment");
        self.count.store(view.len(), Ordering::Release);
        self.view.store(Arc::new(view));
    }
}

impl Drop for Revision<'_> {
    fn drop(&mut self) {
        self.list.store(self.list.load().to_vec(), self.next);
    }
}

impl Deref for SegmentView {
    type Target = Segments;

    fn deref(&self) -> &Segments {
        &self.segments
    }
}

/// Returns the index of the last segment that begins at or before `offset`, or else 0.
pub(super) fn floor(segments: &[Arc<Segment>], offset: i64) -> usize {
    segments
        .partition_point(|segment| segment.base_offset() <= offset)
        .saturating_sub(1)
}

#[cfg(test)]
pub(super) mod tests {
    use std::path::PathBuf;

    use super::*;
    use crate::disk::simulated::SimulatedDisk;
    use crate::files::PartitionDir;
    use crate::files::open_files::OpenFiles;

    /// Returns empty segments with the base offsets from 0 to `count`.
    pub(in crate::log) fn empty_segments(count: i64) -> Segments {
        let disk = Arc::new(SimulatedDisk::seeded(1));
        let home = PartitionDir::new(disk, OpenFiles::new(10), PathBuf::from("/data/topic-0"));
        (0..count)
            .map(|base_offset| Arc::new(Segment::empty(&home, base_offset)))
            .collect()
    }

    fn ids(segments: &[Arc<Segment>]) -> Vec<u64> {
        segments.iter().map(|segment| segment.id()).collect()
    }

    #[test]
    fn rolls_reuse_the_vectors_of_earlier_views() {
        // The capacity identifies the first vector, because a copy would be smaller.
        const CAPACITY: usize = 10_000;
        let all = empty_segments(101);
        let mut first = Vec::with_capacity(CAPACITY);
        first.push(Arc::clone(&all[0]));
        let list = SegmentList::new(first);

        for pair in all[1..].chunks(2) {
            for segment in pair {
                // A reader of the current view must not force a copy.
                let _reader = list.load();
                list.push(Arc::clone(segment));
            }
            assert!(list.load().segments.capacity() >= CAPACITY);
        }
        assert_eq!(ids(&list.load()), ids(&all));
    }

    #[test]
    fn the_list_matches_a_vector_and_held_views_never_change() {
        const STEPS: u32 = 5;
        const ACTIONS: u32 = 5;
        let all = empty_segments(i64::from(STEPS) + 1);

        // Each script is a sequence of actions, written as the digits of a number.
        for script in 0..ACTIONS.pow(STEPS) {
            let mut model = vec![Arc::clone(&all[0])];
            let list = SegmentList::new(model.clone());
            let mut held = Vec::new();

            for (step, next) in (0..STEPS).zip(&all[1..]) {
                match script / ACTIONS.pow(step) % ACTIONS {
                    0 => {
                        let history = list.history();
                        model.push(Arc::clone(next));
                        list.push(Arc::clone(next));
                        assert!(list.is_current(history));
                    }
                    1 => held.push((list.load(), ids(&model))),
                    2 => drop(list.begin_revision()),
                    3 => {
                        model.remove(0);
                        model.push(Arc::clone(next));
                        list.publish(model.clone());
                    }
                    _ => {
                        model.truncate(1);
                        list.publish(model.clone());
                    }
                }

                assert_eq!(ids(&list.load()), ids(&model), "script {script}");
                assert_eq!(list.count(), model.len(), "script {script}");
                for (view, expected) in &held {
                    assert_eq!(ids(view), *expected, "script {script}");
                }
            }
        }
    }

    #[test]
    fn a_removed_segment_is_not_kept_alive() {
        let all = empty_segments(3);
        let list = SegmentList::new(all[..2].to_vec());
        list.push(Arc::clone(&all[2]));

        list.publish(all[1..].to_vec());
        assert_eq!(Arc::strong_count(&all[0]), 1);
    }
}
