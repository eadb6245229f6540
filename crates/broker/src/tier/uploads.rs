//! Decides which uploads run at a time.
//!
//! A copy uploads several objects at once, so a few copies that hang could take all slots. Only half of the slots are
//! therefore for a copy's further uploads, and one copy never has all slots, unless there is only one. Its reads, which
//! hang with its disk, take at most half of the tier's helper threads.
//!
//! Behind a narrow line, many uploads at once all time out, and no copy ever ends. A partition whose upload has failed
//! therefore sends one object at a time, and only a few such partitions copy at once: their window shrinks while uploads
//! fail or are slow. The other partitions do not wait for it.

use std::collections::BTreeSet;
use std::time::Duration;

use klamm_metadata::TopicIdPartition;
use parking_lot::Mutex;
use tokio::sync::{Semaphore, SemaphorePermit};

use super::throttles::Slots;
use crate::limits::TIER_DISK_JOBS_MAX;

/// An upload is slow if it takes longer than a request's time-out divided by this.
const SLOW_UPLOADS_PER_TIMEOUT: u32 = 4;
/// With fewer slots, a copy's second upload would take the last one.
const SLOTS_FOR_FURTHER_MIN: i32 = 3;

/// The uploads of a broker.
pub(super) struct Uploads {
    all: Slots,
    /// For the uploads of a copy beyond its first.
    further: Slots,
    /// For the copies of strained partitions.
    window: Slots,
    pace: Mutex<Pace>,
}

#[derive(Default)]
struct Pace {
    slots: i32,
    window: i32,
    slow: Duration,
    /// The partitions that have had a failed upload, and since then no copy without a slow one.
    strained: BTreeSet<TopicIdPartition>,
}

/// The uploads of one segment.
pub(super) struct SegmentUploads<'a> {
    uploads: &'a Uploads,
    partition: TopicIdPartition,
    /// Only a strained partition needs one.
    place_in_window: Option<SemaphorePermit<'a>>,
    first: Semaphore,
    reads: Semaphore,
    slowest: Mutex<Duration>,
}

impl Uploads {
    pub(super) fn new() -> Self {
        Self {
            all: Slots::new(),
            further: Slots::new(),
            window: Slots::new(),
            pace: Mutex::default(),
        }
    }

    pub(super) fn configure(&self, slots: i32, request_timeout: Duration) {
        self.all.resize(slots);
        self.further.resize(slots / 2);
        let old_slots = {
            let mut pace = self.pace.lock();
            pace.slow = request_timeout / SLOW_UPLOADS_PER_TIMEOUT;
            std::mem::replace(&mut pace.slots, slots)
        };
        // A change of the settings does not widen the line, so a window that has shrunk stays as it is.
        self.change_window(|window| if window == old_slots { slots } else { window });
    }

    /// Waits until the partition may copy a segment.
    pub(super) async fn of_segment(&self, partition: TopicIdPartition) -> SegmentUploads<'_> {
        let is_strained = self.pace.lock().strained.contains(&partition);
        let place_in_window = if is_strained {
            self.window.take().await
        } else {
            None
        };
        SegmentUploads {
            uploads: self,
            partition,
            place_in_window,
            first: Semaphore::new(1),
            reads: Semaphore::new(TIER_DISK_JOBS_MAX / 2),
            slowest: Mutex::default(),
        }
    }

    pub(super) fn forget_all_but(&self, partitions: &BTreeSet<TopicIdPartition>) {
        self.pace
            .lock()
            .strained
            .retain(|id| partitions.contains(id));
    }

    fn change_window(&self, change: impl FnOnce(i32) -> i32) {
        let mut pace = self.pace.lock();
        pace.window = change(pace.window).min(pace.slots).max(1);
        self.window.resize(pace.window);
    }
}

impl SegmentUploads<'_> {
    /// Waits until another upload may run. The upload must hold the returned permits.
    pub(super) async fn turn(&self) -> [Option<SemaphorePermit<'_>>; 2] {
        let has_spare_slots = self.uploads.pace.lock().slots >= SLOTS_FOR_FURTHER_MIN;
        let may_overlap = has_spare_slots && self.place_in_window.is_none();

        let lane = tokio::select! {
            biased;
            first = self.first.acquire() => first.ok(),
            further = self.uploads.further.take(), if may_overlap => further,
        };
        [lane, self.uploads.all.take().await]
    }

    /// Waits until another object may be read from the disk. The read must hold the returned permit.
    pub(super) async fn turn_to_read(&self) -> Option<SemaphorePermit<'_>> {
        self.reads.acquire().await.ok()
    }

    /// Notes how long the store took for an object. Indexes are quick on any line, so only records widen the window.
    pub(super) fn note_success(&self, took: Duration, has_records: bool) {
        let mut slowest = self.slowest.lock();
        *slowest = took.max(*slowest);
        let is_slow = took > self.uploads.pace.lock().slow;
        self.uploads.change_window(|window| {
            if is_slow {
                window - 1
            } else {
                window + i32::from(has_records)
            }
        });
    }

    pub(super) fn note_failure(&self) {
        self.uploads.pace.lock().strained.insert(self.partition);
        self.uploads.change_window(|window| window / 2);
    }

    /// Notes that all objects of the segment are stored.
    pub(super) fn finish(self) {
        let mut pace = self.uploads.pace.lock();
        if self.slowest.into_inner() <= pace.slow {
            pace.strained.remove(&self.partition);
        }
    }
}

#[cfg(test)]
mod tests {
    use futures_util::FutureExt;
    use klamm_protocol::Uuid;

    use super::*;
    use crate::limits::TIER_REQUESTS_PER_REPLICA_MAX;

    const SLOTS: i32 = 10;
    const TIMEOUT: Duration = Duration::from_secs(30);
    const QUICK: Duration = Duration::from_secs(1);

    fn uploads() -> Uploads {
        let uploads = Uploads::new();
        uploads.configure(SLOTS, TIMEOUT);
        uploads
    }

    /// Begins the copies that need not wait.
    fn copies(uploads: &Uploads, partitions: std::ops::Range<i32>) -> Vec<SegmentUploads<'_>> {
        let id = |partition| TopicIdPartition {
            topic_id: Uuid::from_u128(1),
            partition,
        };
        partitions
            .filter_map(|partition| uploads.of_segment(id(partition)).now_or_never())
            .collect()
    }

    /// Begins all uploads that need not wait.
    fn running<'a>(copies: &'a [SegmentUploads<'_>]) -> Vec<[Option<SemaphorePermit<'a>>; 2]> {
        let asked = copies
            .iter()
            .flat_map(|copy| [copy; TIER_REQUESTS_PER_REPLICA_MAX]);
        asked
            .filter_map(|copy| copy.turn().now_or_never())
            .collect()
    }

    #[test]
    fn four_copies_that_hang_leave_a_slot() {
        let uploads = uploads();
        assert_eq!(
            running(&copies(&uploads, 0..1)).len(),
            TIER_REQUESTS_PER_REPLICA_MAX
        );
        assert_eq!(running(&copies(&uploads, 0..20)).len(), SLOTS as usize);
        let hanging = copies(&uploads, 0..4);
        let _hanging = running(&hanging);
        assert_eq!(running(&copies(&uploads, 4..5)).len(), 1);
    }

    #[test]
    fn one_copy_that_hangs_leaves_a_slot_however_few_there_are() {
        for slots in 2..=SLOTS {
            let uploads = Uploads::new();
            uploads.configure(slots, TIMEOUT);
            let hanging = copies(&uploads, 0..1);
            let _hanging = running(&hanging);

            let other = copies(&uploads, 1..2);
            assert!(!running(&other).is_empty(), "{slots} slots");
        }
    }

    #[test]
    fn one_copy_whose_disk_hangs_leaves_helper_threads() {
        let uploads = uploads();
        let hanging = copies(&uploads, 0..1).remove(0);
        let reads: Vec<_> = (0..TIER_REQUESTS_PER_REPLICA_MAX)
            .filter_map(|_| hanging.turn_to_read().now_or_never())
            .collect();
        assert!((1..TIER_DISK_JOBS_MAX).contains(&reads.len()));
    }

    #[test]
    fn new_settings_keep_a_window_that_has_shrunk() {
        let uploads = uploads();
        uploads.configure(2 * SLOTS, TIMEOUT);
        assert_eq!(uploads.pace.lock().window, 2 * SLOTS);
        copies(&uploads, 0..10)
            .iter()
            .for_each(SegmentUploads::note_failure);
        uploads.configure(SLOTS, TIMEOUT);
        assert_eq!(copies(&uploads, 0..10).len(), 1);
    }

    #[test]
    fn partitions_whose_uploads_failed_take_turns_until_the_store_is_quick() {
        let uploads = uploads();
        copies(&uploads, 0..10)
            .iter()
            .for_each(SegmentUploads::note_failure);
        let mut strained = copies(&uploads, 0..10);
        assert_eq!(running(&strained).len(), 1);
        assert_eq!(
            running(&copies(&uploads, 10..11)).len(),
            TIER_REQUESTS_PER_REPLICA_MAX
        );

        let (first, others) = (strained.remove(0), || {
            running(&copies(&uploads, 1..10)).len()
        });
        first.note_success(QUICK, false);
        assert_eq!(others(), 0);
        first.note_success(QUICK, true);
        assert_eq!(others(), 1);
        first.note_success(TIMEOUT / 2, true);
        assert_eq!(others(), 0);
        first.finish();

        let mut again = copies(&uploads, 0..1);
        assert_eq!(running(&again).len(), 1, "its last copy had a slow upload");
        again.remove(0).finish();
        assert_eq!(
            running(&copies(&uploads, 0..1)).len(),
            TIER_REQUESTS_PER_REPLICA_MAX
        );
    }
}
