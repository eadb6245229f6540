//! Inspects an unverified segment: keeps its intact batches, notes the offsets that are missing,
//! and rebuilds its indexes.
//!
//! A survey divides a segment into runs of intact batches, and `salvage` writes those into new files.

use std::sync::Arc;

use super::damage::{DamageKind, DamageList, DamagedRange};
use super::{Generation, LockedState, LogRepair, floor, neighbours};
use crate::error::StorageError;
use crate::segment::{Replacements, Segment, SegmentContext};

/// The findings of an inspection.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Inspected {
    /// The doubt that has led to it.
    pub doubt: DamagedRange,
    /// The offsets that are missing now. None if all records are there, and only derived data was wrong.
    pub holes: Vec<DamagedRange>,
}

impl LogRepair<'_> {
    /// Judges the first unverified segment. `None` if there is none, or the log has changed
    /// meanwhile. An active segment is rolled first. A damaged one is replaced by its intact
    /// batches, and an intact one gets new indexes.
    ///
    /// # Errors
    /// If the disk refuses, as a full one does. The doubt stays then.
    pub fn inspect(&self, now_ms: i64) -> Result<Option<Inspected>, StorageError> {
        match self.inspect_first(now_ms) {
            Err(error) if error.is_of_deleted_segment() => Ok(None),
            inspected => inspected,
        }
    }

    fn inspect_first(&self, now_ms: i64) -> Result<Option<Inspected>, StorageError> {
        let damage = self.log.damage();
        let Some(doubt) = damage.of_kind(DamageKind::Unverified).next().cloned() else {
            return Ok(None);
        };

        // Compaction and repairs write files of the same names.
        let _rewriting = self.log.rewrites.lock();
        let generation = self.log.rewrites.generation();
        let start = doubt.offsets.start.max(self.log.local_log_start_offset());
        let Some((segment, end_offset)) = self.close_segment_at(start, now_ms)? else {
            return Ok(None);
        };

        let around = SegmentContext {
            end_offset: Some(end_offset),
            epoch_before: neighbours::epoch_before(&self.log.segments.load(), &segment)?,
            epoch_after: neighbours::epoch_after(&self.log.segments.load(), &segment)?,
            epoch_at: &|offset| self.log.epoch_for_offset(offset),
            // Only a log's last batch needs this test. Here the next segment shows a base offset that is too high.
            is_misplaced: &|_, _| false,
        };
        // An open descriptor would hide that the file is gone.
        segment.close_files();
        let survey = segment.survey(&self.log.home, &around)?;
        let aborted = segment.transaction_index().entries().ok();

        // The manifest is about to lose the seal that shows the index to be wrong. After a crash, only the stored
        // doubt keeps it from being trusted.
        if aborted.is_none() {
            self.log.damage.note_unsaved();
            self.log.damage_tracker().save()?;
        }

        let holes = survey.holes(Some(end_offset)).into_iter();
        let holes: Vec<DamagedRange> = holes
            .map(|(offsets, cause)| DamagedRange::new(DamageKind::Missing, offsets, cause))
            .collect();
        // Without its transaction index, the segment's aborts are found again without the missing
        // records. The repair then has to rebuild them, and the producer state.
        let add = if aborted.is_some() {
            DamageList::add
        } else {
            DamageList::add_gap
        };
        let add_holes = |damage: &mut DamageList| {
            for hole in &holes {
                add(damage, hole.clone());
            }
        };

        let is_done = if survey.is_intact() {
            self.rebuild_indexes_of(&segment, generation)?
        } else {
            let aborted = aborted.as_deref().unwrap_or_default();
            let replacements =
                segment.salvage(&self.log.home, &survey, aborted, &self.log.config(), now_ms)?;
            // This needs the damaged file under its own name, which the replacement takes.
            let epoch_at = |offset| self.log.epoch_for_offset(offset);
            let kept = survey.keep_damaged(
                &self.log.home,
                segment.base_offset(),
                end_offset,
                epoch_at,
                now_ms,
            );
            if let Err(error) = kept {
                tracing::warn!("{error}; keeping only the segment's intact batches");
            }
            self.replace_segments(
                std::slice::from_ref(&segment),
                replacements,
                add_holes,
                generation,
                now_ms,
            )?
        };

        let mut state = self.log.lock();
        if !is_done || !self.log.is_in_generation(&state, generation) {
            return Ok(None);
        }
        if aborted.is_none() {
            self.log
                .index_transactions(&mut state, segment.base_offset()..end_offset, now_ms)?;
        }
        // The range may cover further segments, if the log has rolled between two findings.
        self.log.damage_tracker().change(&state, |damage| {
            damage.resolve(DamageKind::Unverified, &(start..end_offset))
        })?;
        Ok(Some(Inspected { doubt, holes }))
    }

    /// Returns the segment that holds `offset`, with the next one's base offset. The active segment is rolled first.
    fn close_segment_at(
        &self,
        offset: i64,
        now_ms: i64,
    ) -> Result<Option<(Arc<Segment>, i64)>, StorageError> {
        let mut state = self.log.lock();
        if state.is_closed || self.log.is_failed() {
            return Ok(None);
        }

        let active = self.log.segments.active();
        if offset >= active.base_offset() {
            // A roll finishes the indexes, and must not fail at damaged ones.
            active.abandon_indexes()?;
            self.log
                .writer()
                .roll(&mut state, self.log.log_end_offset(), now_ms)?;
        }

        let segments = self.log.segments.load();
        let number = floor(&segments, offset);
        let next = segments.get(number + 1);
        Ok(next.map(|next| (Arc::clone(&segments[number]), next.base_offset())))
    }

    /// Returns whether the segment is still in the log.
    fn rebuild_indexes_of(
        &self,
        segment: &Segment,
        generation: Generation,
    ) -> Result<bool, StorageError> {
        let state = self.log.lock();
        if !self.log.is_in_generation(&state, generation) || !self.log.segments.contains(segment) {
            return Ok(false);
        }

        // Reads that are under way may see the indexes half built, and start again.
        let _revision = self.log.segments.begin_revision();
        self.log
            .manifest()
            .withdraw_for_rewrite(&state, segment.base_offset()..segment.base_offset() + 1)?;
        segment.rebuild_indexes(self.log.config.load().index_interval_bytes)?;
        segment.accept_odd_epochs();
        segment.sync()?;
        Ok(true)
    }

    /// Puts new segments into the log, in place of `old` or between two others, and notes the holes
    /// that they leave. Returns false if the log has been truncated or closed since `generation`.
    pub(super) fn replace_segments(
        &self,
        old: &[Arc<Segment>],
        replacements: Replacements,
        add_holes: impl FnOnce(&mut DamageList),
        generation: Generation,
        now_ms: i64,
    ) -> Result<bool, StorageError> {
        // Neither a truncation nor a flush meets the files half-way.
        let exclusion = self.log.flush.exclude();
        // The directory's journal must not replay old bytes into the new files after a crash.
        self.log.journal_writer().leave_journal(&exclusion)?;
        let mut state = self.log.lock();
        // Retention or eviction may have passed the hole. A segment there would bring back a gap.
        if !self.log.is_in_generation(&state, generation)
            || old.iter().any(|old| !self.log.segments.contains(old))
            || replacements.begin_below(self.log.segments.load()[0].base_offset())
        {
            return Ok(false);
        }

        // The holes are durable before the damaged bytes go, which are their only other evidence.
        self.log.damage_tracker().change(&state, add_holes)?;
        // The manifest loses the old segments first, or a start would take their replacement for damage.
        if let (Some(first), Some(last)) = (old.first(), old.last()) {
            self.log
                .manifest()
                .withdraw_for_rewrite(&state, first.base_offset()..last.base_offset() + 1)?;
        }

        // Reads that overlap with the life of this guard start again.
        let _revision = self.log.segments.begin_revision();
        // `commit` renames the new files to `.swap`, from which a start can finish the replacement.
        let retired = replacements
            .commit(&self.log.home)
            .and_then(|()| self.retire_segments(&mut state, old, now_ms));
        if let Err(error) = retired {
            // The old files may be gone already, so the new ones are left to the next start.
            replacements.abandon();
            self.log.fail();
            return Err(error);
        }
        let new = replacements.install().inspect_err(|_| self.log.fail())?;

        let mut segments = Vec::clone(&self.log.segments.load());
        segments.retain(|segment| old.iter().all(|old| old.id() != segment.id()));
        segments.extend(new.iter().cloned());
        segments.sort_by_key(|segment| segment.base_offset());
        self.log.segments.publish(segments);
        state.is_changed = true;
        self.log
            .home
            .sync_names()
            .map_err(|error| self.log.failed(error))?;
        self.log.manifest().list_repaired(&state, &new);
        Ok(true)
    }

    fn retire_segments(
        &self,
        state: &mut LockedState,
        old: &[Arc<Segment>],
        now_ms: i64,
    ) -> Result<(), StorageError> {
        let due_ms = now_ms.saturating_add(self.log.config.load().file_delete_delay_ms);
        for segment in old {
            state.deletions.retire(segment, due_ms)?;
        }

        // Of several segments that become one, only the first keeps its base offset.
        for segment in old.iter().skip(1) {
            state
                .snapshots
                .remove(&self.log.home, segment.base_offset())?;
        }
        Ok(())
    }
}
