//! Putting a compacted segment in the place of those it was made from.
//!
//! `Log::failed` returns its error, and ends all changes to the log unless the cause is temporary.

use std::sync::Arc;

use super::CompactionError;
use super::filter::Retention;
use crate::StorageError;
use crate::files::Stage;
use crate::log::Generation;
use crate::log::record_sync::sync_own_files;
use crate::log::segment_list::SegmentView;
use crate::log::{Cleaner, LockedState, Segments};
use crate::segment::Segment;

impl Cleaner<'_> {
    /// Replaces `group` by `cleaned`, whose content is on the device.
    ///
    /// Once its files end with `.swap`, a start finishes an interrupted replacement. A folder loses
    /// only its newest changes of names, so the old files are never gone unless the new ones are
    /// there.
    ///
    /// Sets `is_left_to_start` once only a start may clean up after an error. The files of `cleaned` must then stay,
    /// since they may be the only copy of the records. After any other error they end with `.cleaned` again.
    pub(super) fn replace(
        &self,
        group: &[Arc<Segment>],
        cleaned: &Arc<Segment>,
        retention: &Retention<'_>,
        is_left_to_start: &mut bool,
    ) -> Result<(), CompactionError> {
        // Records are removed because of later ones and of transaction markers, which must be durable first.
        sync_own_files(self.log)?;
        // The log stores up to where tombstones and markers are removed, before any of them is gone.
        self.log
            .manifest()
            .raise_purged_offset(retention.purged_offset.get())?;

        // Neither a truncation nor a flush meets the files half-way.
        let exclusion = self.log.flush.exclude();
        self.check_unchanged(&self.log.lock(), group, retention.generation)?;
        // The directory's journal must not replay old bytes into the new file after a crash.
        self.log.journal_writer().leave_journal(&exclusion)?;

        // A checkpoint must not list the old segments again while a start would replace them. A later one lists the
        // new segment, or the old ones after an error.
        self.log.lock().is_replacing = true;
        let prepared = self.prepare_swap(group, cleaned);

        // The lock was free during the syncs, so the round may have been ended meanwhile.
        let mut state = self.log.lock();
        let checked =
            prepared.and_then(|()| self.check_unchanged(&state, group, retention.generation));
        let segments = match checked {
            Ok(segments) => segments,
            Err(error) => {
                drop(state);
                let withdrawn = self.withdraw_swap(cleaned, is_left_to_start);
                self.log.lock().is_replacing = false;
                withdrawn?;
                return Err(error);
            }
        };

        state.is_replacing = false;
        *is_left_to_start = true;
        let swapped = self.swap(&mut state, &segments, group, cleaned, retention.now_ms);
        // Only a start can finish a partial swap, so even a temporary error fails the log.
        swapped.inspect_err(|_| self.log.fail())?;

        drop(state);
        Ok(self.log.home.sync_names().map_err(|e| self.log.failed(e))?)
    }

    /// Durably renames the files of `cleaned` to `.swap`.
    fn prepare_swap(
        &self,
        group: &[Arc<Segment>],
        cleaned: &Segment,
    ) -> Result<(), CompactionError> {
        // This comes first, or the next startup would report the replacement as damage.
        self.log
            .manifest()
            .prepare_compaction(cleaned, &group[group.len() - 1])?;

        cleaned
            .change_stage(Stage::Swap)
            .and_then(|()| self.log.home.sync_names())
            .map_err(|e| self.log.failed(e).into())
    }

    /// Renames the files of `cleaned` back, before a truncation can run. Otherwise a start would install them, and
    /// bring truncated records back.
    ///
    /// One `.cleaned` file makes a start drop them all. Removing them one by one has no such single step: a start would
    /// put the remaining indexes beside the old log file.
    fn withdraw_swap(
        &self,
        cleaned: &Segment,
        is_left_to_start: &mut bool,
    ) -> Result<(), StorageError> {
        if let Err(error) = cleaned.change_stage(Stage::Cleaned) {
            *is_left_to_start = true;
            self.log.fail();
            return Err(error);
        }

        match self.log.home.sync_names() {
            // The folder of a deleted log may be gone by now.
            Err(error) if !self.log.has_left() => Err(self.log.failed(error)),
            _ => Ok(()),
        }
    }

    /// The segments, if `group` is still among them as it was, and the round has not been ended.
    fn check_unchanged(
        &self,
        state: &LockedState,
        group: &[Arc<Segment>],
        generation: Generation,
    ) -> Result<Arc<SegmentView>, CompactionError> {
        let segments = self.log.segments.load_full();
        let is_there = segments.windows(group.len()).any(|window| {
            window
                .iter()
                .zip(group)
                .all(|(present, expected)| present.id() == expected.id())
        });
        let is_same = is_there && self.log.rewrites.generation() == generation;
        // A tombstone must stay while a repair may yet bring back what it deletes.
        let is_whole = self.log.damage().first_suspect_offset().is_none();
        // The policy may have changed during the round, and the records are then to stay.
        let is_wanted = self.log.config().compact;
        if is_same && is_whole && is_wanted && !state.is_closed && !self.log.is_failed() {
            Ok(segments)
        } else {
            Err(CompactionError::Interrupted)
        }
    }

    /// Renames the old files to `.deleted`, gives the new ones their final names, and publishes the new list of
    /// segments.
    fn swap(
        &self,
        state: &mut LockedState,
        segments: &Segments,
        group: &[Arc<Segment>],
        cleaned: &Arc<Segment>,
        now_ms: i64,
    ) -> Result<(), StorageError> {
        let due_ms = now_ms.saturating_add(self.log.config().file_delete_delay_ms);
        for segment in group {
            state.deletions.retire(segment, due_ms)?;
        }
        // A producer snapshot belongs to a segment's base offset, and only the first of those remains.
        for segment in &group[1..] {
            state
                .snapshots
                .remove(&self.log.home, segment.base_offset())?;
        }

        cleaned.change_stage(Stage::InUse)?;
        let first =
            segments.partition_point(|segment| segment.base_offset() < group[0].base_offset());
        let mut replaced = segments.to_vec();
        replaced.splice(first..first + group.len(), [Arc::clone(cleaned)]);
        self.log.segments.publish(replaced);
        state.is_changed = true;
        Ok(())
    }
}
