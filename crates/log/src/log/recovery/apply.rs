//! Carries out a plan: rebuilds indexes, verifies the unflushed batches, and loads the producer state.
//!
//! A bad batch that may be a torn write is truncated. Any other is returned as an error about its
//! segment, which the caller salvages.

use std::sync::Arc;

use klamm_layout::names::{FileKind, file_name};

use super::epochs::{self, EpochOrder};
use super::listing::Listing;
use super::plan::{Action, RecoveryPlan, SegmentPlan};
use super::survey::LogSurvey;
use crate::epochs::LeaderEpochs;
use crate::error::StorageError;
use crate::files::PartitionDir;
use crate::index::AbortedTransaction;
use crate::log::open::LogContents;
use crate::log::producer_loader::{ProducerLoader, replay};
use crate::log::snapshots::{self, Snapshots};
use crate::log::{DamageKind, DamageList, LogOpening, RecoveryReport, Segments, Truncation};
use crate::producers::{EndMarker, ProducerStates};
use crate::segment::{RecoveryStart, Segment, SegmentEnd, VerifiedBatches};
use crate::volume::has_room;

/// Returns the log's state, with at least one segment.
pub(super) fn apply(
    home: &Arc<PartitionDir>,
    survey: &LogSurvey,
    plan: &RecoveryPlan,
    listing: &Listing,
    stored_damage: &DamageList,
    report: &mut RecoveryReport,
) -> Result<LogContents, StorageError> {
    let executor = PlanExecutor {
        home,
        survey,
        opening: &survey.opening,
        plan,
        stored_damage,
        snapshots: Snapshots::new(listing.snapshots.clone()),
        epochs: epochs::load(home, survey, report)?,
        report,
    };
    executor.run(listing)
}

struct PlanExecutor<'a> {
    home: &'a Arc<PartitionDir>,
    survey: &'a LogSurvey,
    opening: &'a LogOpening,
    plan: &'a RecoveryPlan,
    stored_damage: &'a DamageList,
    snapshots: Snapshots,
    epochs: LeaderEpochs,
    report: &'a mut RecoveryReport,
}

/// The bad end that recovery has cut off one segment.
struct Cut {
    bytes: u64,
    /// The reason why the first discarded batch is invalid.
    reason: String,
}

impl<'a> PlanExecutor<'a> {
    fn run(mut self, listing: &Listing) -> Result<LogContents, StorageError> {
        let planned = self.plan.segments.iter();
        let mut segments: Segments = planned.map(|planned| self.open(planned)).collect();

        // A tiered log has a second copy of its first producer snapshot, which applies even if the original is gone.
        self.snapshots
            .adopt_copies(self.home, &listing.snapshot_copies, &segments)?;
        if segments.is_empty() {
            // The snapshots describe records that are gone.
            self.snapshots.retain(self.home, |_| false)?;
        }

        // The indexes come first, because loading the producer state looks offsets up in them.
        self.restore_indexes(&mut segments)?;
        self.check_unsealed_aborts(&segments)?;
        let mut producers = self.recover_tail(&mut segments)?;

        let log_start_offset = self.opening.log_start_offset;
        if producers.end_offset() < log_start_offset {
            producers = self.start_empty(&mut segments, producers.end_offset())?;
        }
        if segments.is_empty() {
            let segment = Segment::empty(self.home, log_start_offset);
            // The next checkpoint omits this log start, so the file's name has to keep it. On a full
            // disk the first append creates the file.
            if log_start_offset > 0 && !self.opening.is_contiguous {
                let _ = segment.file().handle_or_create();
            }
            segments.push(Arc::new(segment));
        }
        epochs::complete(&mut self.epochs, &segments, self.survey, self.report)?;

        // Only the snapshots at the segments' base offsets and the newest one stay.
        let base_offsets: Vec<i64> = segments
            .iter()
            .map(|segment| segment.base_offset())
            .collect();
        self.snapshots.remove_strays(self.home, &base_offsets)?;

        Ok(LogContents {
            segments,
            producers,
            snapshots: self.snapshots,
            epochs: self.epochs,
        })
    }

    fn open(&self, planned: &SegmentPlan) -> Arc<Segment> {
        let base_offset = planned.files.base_offset;
        let next_offset = planned.end_offset;
        if self.plan.placeholder == Some(base_offset) {
            return Arc::new(Segment::empty(self.home, base_offset));
        }

        self.sealed(match self.plan.manifest.entry(base_offset) {
            // The last segment becomes the active one, so its file determines its end.
            Some(entry) if entry.is_final() && next_offset < i64::MAX => {
                let end = SegmentEnd {
                    next_offset,
                    size: entry.size,
                };
                Segment::existing(self.home, base_offset, end, entry.largest)
            }
            _ => planned.files.open(self.home, next_offset),
        })
    }

    /// Has a segment's transaction index checked against the manifest at its first use.
    fn sealed(&self, segment: Segment) -> Arc<Segment> {
        let base_offset = segment.base_offset();
        if let Some(entry) = self.plan.manifest.entry(base_offset) {
            segment.transaction_index().expect(entry.transactions);
        }

        // An inspection that a crash has interrupted may have left the segment without its aborts.
        let mut unverified = self.stored_damage.of_kind(DamageKind::Unverified);
        if unverified.any(|range| range.offsets.contains(&base_offset)) {
            segment.transaction_index().distrust();
        }
        Arc::new(segment)
    }

    /// Rebuilds the offset and time indexes that the plan names. On a full disk a segment stays without.
    fn restore_indexes(&mut self, segments: &mut Segments) -> Result<(), StorageError> {
        let mut producers = None;
        for (number, planned) in self.plan.segments.iter().enumerate() {
            // The producers that one segment has left serve the next one only.
            let before = producers.take();
            if planned.action != Action::Reindex {
                continue;
            }

            // The transaction index may have been removed with the offset index. It is rebuilt first,
            // since only the missing offset index makes the next startup look again.
            let segment = Arc::clone(&segments[number]);
            let is_missing = !planned.files.has_offset_index;
            if is_missing && !planned.files.has_transaction_index {
                producers = Some(self.restore_aborts(segments, &segment, before)?);
            }

            let path = segment.file().path();
            let index_interval_bytes = self.opening.config.index_interval_bytes;
            let is_rebuilt = if self.has_room() {
                match segment.rebuild_indexes(index_interval_bytes) {
                    Ok(()) => true,
                    Err(error) if error.is_full() => false,
                    Err(error) => return Err(error),
                }
            } else {
                false
            };
            if !is_rebuilt {
                self.report.repairs.push(format!(
                    "{} has no index, and there is no disk space to build one",
                    path.display()
                ));
                segments[number] = self.sealed(segment.without_indexes(self.home)?);
            } else if is_missing {
                self.report.repairs.push(format!(
                    "{} had no index and was scanned to rebuild it",
                    path.display()
                ));
            }
        }
        Ok(())
    }

    /// Compares each flushed transaction index that has no seal with its segment's batches. These are a
    /// few segments after a crash, and all of them only if the manifest was damaged.
    fn check_unsealed_aborts(&mut self, segments: &Segments) -> Result<(), StorageError> {
        let mut producers = None;
        for (pair, planned) in segments.windows(2).zip(&self.plan.segments) {
            let base_offset = pair[0].base_offset();
            let snapshot = self.snapshots.latest_in(-1, base_offset);
            // A snapshot also knows the transactions of a lost segment.
            if snapshot == Some(base_offset) {
                producers = None;
            }
            let before = producers.take();

            // The index knows more than a replay that skips missing batches.
            let replayed = snapshot.unwrap_or(0)..pair[1].base_offset();
            let is_replayable = !self.plan.manifest.damage.touches(replayed);
            if planned.lacks_seal && planned.action != Action::Verify && is_replayable {
                producers = Some(self.restore_aborts(segments, &pair[0], before)?);
            }
        }
        Ok(())
    }

    /// Makes a closed segment's transaction index agree with its batches. Returns the producers at its end.
    fn restore_aborts(
        &mut self,
        segments: &Segments,
        segment: &Segment,
        before: Option<ProducerStates>,
    ) -> Result<ProducerStates, StorageError> {
        let mut producers = match before {
            Some(producers) => producers,
            None => {
                let (producers, _) = self.producers_at(segments, segment.base_offset())?;
                producers
            }
        };
        let aborted = self.loader(segments).aborts_in(segment, &mut producers)?;
        let index = segment.transaction_index();
        if index.entries().is_ok_and(|known| known == aborted) {
            return Ok(producers);
        }

        match index.replace(&aborted) {
            Ok(()) => self.home.sync_names()?,
            // The index refuses every use now, so its first reader has it built again.
            Err(error) if error.is_full() => {}
            Err(error) => return Err(error),
        }
        Ok(producers)
    }

    fn has_room(&self) -> bool {
        has_room(self.home.disk(), &self.home.path())
    }

    /// Finds the log end, and returns the producer state there.
    fn recover_tail(&mut self, segments: &mut Segments) -> Result<ProducerStates, StorageError> {
        let planned = &self.plan.segments;
        if let Some(first) = planned
            .iter()
            .position(|segment| segment.action == Action::Verify)
        {
            return self.verify_from(segments, first, self.trusted_to(&planned[first]));
        }
        let Some(last) = planned.len().checked_sub(1) else {
            return Ok(ProducerStates::starting_at(self.opening.log_start_offset));
        };

        match self.end_after_clean_stop(&segments[last]) {
            Ok(end_offset) => {
                segments[last] = self.sealed(planned[last].files.open(self.home, end_offset));
                let (producers, _) = self.producers_at(segments, end_offset)?;
                Ok(producers)
            }
            // A clean shutdown leaves no torn batch, so this is damage. The metadata log must not
            // continue without its records, and fails.
            Err(error) if error.is_damage() && !self.opening.is_contiguous => {
                self.report
                    .repairs
                    .push(format!("{error}: verifying the segment"));
                self.verify_from(segments, last, /* trusted_to */ 0)
            }
            Err(error) => Err(error),
        }
    }

    /// Returns the offset below which the first verified segment needs no verification.
    fn trusted_to(&self, planned: &SegmentPlan) -> i64 {
        let verify_from = self.survey.verify_from().unwrap_or(0);
        // A replay checks the aborts after the latest snapshot. Only a seal vouches for those before it.
        let snapshot = self
            .snapshots
            .latest_in(planned.files.base_offset, verify_from);
        if snapshot.is_some() && planned.lacks_seal {
            0
        } else {
            verify_from
        }
    }

    /// Returns where the last segment ends, by its index and the headers behind that.
    fn end_after_clean_stop(&self, last: &Segment) -> Result<i64, StorageError> {
        let next_offset = last.find_next_offset()?;
        // A clean stop checkpoints the log end as the recovery point.
        let stopped_at = self.opening.recovery_point;
        if self.opening.last_writer.lists_segments()
            && stopped_at > 0
            && next_offset != stopped_at
            && last.size() > 0
        {
            let what = format!(
                "the segment ends at offset {next_offset}, but previously ended at {stopped_at}"
            );
            return Err(StorageError::damaged("read", &last.file().path(), what));
        }
        Ok(next_offset)
    }

    /// Returns where the verification of the first segment begins, and the producers there.
    fn starting_point(
        &mut self,
        segments: &Segments,
        first: usize,
        trusted_to: i64,
    ) -> Result<(RecoveryStart, ProducerStates), StorageError> {
        let segment = &segments[first];
        let start = segment.recovery_start(trusted_to);
        let (producers, mut aborted) = self.producers_at(segments, start.offset)?;

        // The entries below the start are kept, so they must have the aborts that the replay has just met.
        aborted.retain(|entry| entry.last_offset >= segment.base_offset());
        let indexed = segment.transaction_index().entries().unwrap_or_default();
        let is_indexed = |entry: &AbortedTransaction| {
            let found = indexed.binary_search_by_key(&entry.last_offset, |known| known.last_offset);
            found.is_ok_and(|number| {
                indexed[number].producer_id == entry.producer_id
                    && indexed[number].first_offset == entry.first_offset
            })
        };
        if aborted.iter().all(is_indexed) {
            return Ok((start, producers));
        }

        let start = segment.recovery_start(segment.base_offset());
        let (producers, _) = self.producers_at(segments, start.offset)?;
        Ok((start, producers))
    }

    /// Verifies the segments from number `first` on, and truncates the log at the first bad batch.
    /// Returns the producer state at the resulting end.
    fn verify_from(
        &mut self,
        segments: &mut Segments,
        first: usize,
        trusted_to: i64,
    ) -> Result<ProducerStates, StorageError> {
        let (start, mut states) = self.starting_point(segments, first, trusted_to)?;

        // Later snapshots may be torn, or describe records that were lost. They are removed, and
        // written again at each segment's start. The one that a clean stop left at the recovery
        // point stays if the log has been idle since.
        let last_base_offset = segments[segments.len() - 1].base_offset();
        let stop_snapshot = self
            .snapshots
            .latest_in(start.offset.max(last_base_offset), trusted_to);
        self.snapshots.retain(self.home, |offset| {
            offset <= start.offset || Some(offset) == stop_snapshot
        })?;

        let mut order = EpochOrder::behind(self.epochs.epoch_for_offset(start.offset - 1));
        for number in first..segments.len() {
            let segment = Arc::clone(&segments[number]);
            let start = if number == first {
                start
            } else {
                segment.recovery_start(segment.base_offset())
            };

            if let Some(reason) = self.discontinuity(&segments[first..number], &segment) {
                let lost = segments.split_off(number);
                let end_offset = segments[number - 1].end().next_offset;
                self.cut(&lost, end_offset, /* bytes */ 0, reason)?;
                break;
            }

            if number > first {
                states.set_end_offset(states.end_offset().max(segment.base_offset()));
                // A full disk is no reason to fail: without this snapshot the next recovery only
                // has more to read.
                match self.snapshots.take(self.home, &states) {
                    Err(e) if !e.is_full() => return Err(e),
                    _ => {}
                }
            }

            let next_base = segments.get(number + 1).map(|next| next.base_offset());
            let cut = self.recover_segment(&segment, start, next_base, &mut states, &mut order)?;
            if let Some(Cut { bytes, reason }) = cut {
                let later = segments.split_off(number + 1);
                self.cut(&later, segment.end().next_offset, bytes, reason)?;
                break;
            }
        }

        let end_offset = segments.last().map_or(0, |last| last.end().next_offset);
        states.set_end_offset(end_offset);

        // The snapshot of the clean stop goes too if the log ends elsewhere now, or if it cannot be read.
        if let Some(offset) =
            stop_snapshot.filter(|at| *at != end_offset || snapshots::read(self.home, *at).is_err())
        {
            self.snapshots.remove(self.home, offset)?;
        }
        Ok(states)
    }

    /// Returns the reason to truncate before `segment`: it overlaps the one before, or a log that
    /// must be contiguous lacks offsets there.
    fn discontinuity(&self, before: &[Arc<Segment>], segment: &Segment) -> Option<String> {
        let expected = before.last()?.end().next_offset;
        let base_offset = segment.base_offset();
        if base_offset < expected {
            return Some(format!(
                "offsets {base_offset} to {} overlap the previous segment",
                expected - 1
            ));
        }
        (self.opening.is_contiguous && expected < base_offset)
            .then(|| format!("offsets {expected} to {} are missing", base_offset - 1))
    }

    /// Removes `lost` segments behind `offset`, where the log ends now, and notes it.
    fn cut(
        &mut self,
        lost: &[Arc<Segment>],
        offset: i64,
        bytes: u64,
        reason: String,
    ) -> Result<(), StorageError> {
        let bytes = bytes + lost.iter().map(|segment| segment.size()).sum::<u64>();
        self.report.truncation = Some(Truncation {
            offset,
            bytes,
            reason,
        });
        self.remove(lost)
    }

    /// Verifies a segment, and replays its batches into the leader epochs, the producer state and
    /// the transaction index.
    fn recover_segment(
        &mut self,
        segment: &Segment,
        start: RecoveryStart,
        next_base: Option<i64>,
        states: &mut ProducerStates,
        order: &mut EpochOrder,
    ) -> Result<Option<Cut>, StorageError> {
        // On a full disk the segment gets no offset and time index.
        let index_interval_bytes = self
            .has_room()
            .then_some(self.opening.config.index_interval_bytes);
        let epochs = &mut self.epochs;
        let verified = segment.verify(start, index_interval_bytes, |batch, bytes| {
            // A message set of magic 0 or 1 has neither a leader epoch nor a producer.
            let Some(header) = &batch.header else {
                return Ok(());
            };

            order.meet(segment.base_offset(), batch);

            // The batches override the checkpoint, which may have an epoch that was truncated
            // since. Assigning drops the later epochs too, and the batches that follow bring them
            // back.
            if epochs.epoch_for_offset(header.base_offset) != Some(header.partition_leader_epoch) {
                epochs.assign(header.partition_leader_epoch, header.base_offset);
            }

            // The producer state includes the batches below its end already.
            if !header.has_producer_id() || header.base_offset < states.end_offset() {
                return Ok(());
            }
            let body = &bytes[klamm_records::BatchHeader::SIZE..];
            let marker = header
                .attributes
                .is_control()
                .then(|| EndMarker::parse(header, body))
                .flatten();
            replay(states, batch, marker)
                .into_iter()
                .try_for_each(|aborted| segment.transaction_index().append(aborted))
        })?;
        self.report.segments_verified += 1;

        // A wrong epoch has just wiped out true ones, so the recovery starts again after the salvage.
        let may_salvage = |base_offset: &&i64| self.survey.may_salvage(**base_offset);
        if let Some(base_offset) = order.suspects.iter().find(may_salvage) {
            let path = self.home.join(&file_name(*base_offset, FileKind::Log));
            let what = "a batch in this segment may have an out-of-order leader epoch";
            return Err(StorageError::damaged("read", &path, what));
        }
        if let Some(what) = self.damage_in(segment, &verified, next_base) {
            return Err(StorageError::damaged("read", &segment.file().path(), what));
        }

        // Any bad bytes that remain count as a torn write, and `finish_recovery` cuts them off.
        let cut = verified.reason.clone().map(|reason| Cut {
            bytes: verified.bad_bytes,
            reason,
        });
        segment.finish_recovery(verified)?;
        Ok(cut)
    }

    /// Describes what is wrong with a segment, if a torn write does not explain it and a salvage may help.
    fn damage_in(
        &self,
        segment: &Segment,
        verified: &VerifiedBatches,
        next_base: Option<i64>,
    ) -> Option<String> {
        if !self.survey.may_salvage(segment.base_offset()) {
            return None;
        }

        // A base offset that is too high makes the next batch look bad, and the log look long. `last` is the last
        // verified batch, and `expected` is the offset behind the one before it.
        let misplaced = verified.last.filter(|(expected, last)| {
            let is_contradicted = match next_base {
                Some(next_base) => last.next_offset() > next_base,
                // No segment follows, so this asks whether one flipped bit explains the jump.
                None => self.survey.is_misplaced(*expected, last),
            };
            // A message set of magic 0 or 1 has no header and names only its last offset, so it may seem to jump.
            last.header.is_some()
                && last.base_offset > *expected
                && (is_contradicted || verified.reason.is_some())
        });
        if let Some((_, last)) = misplaced {
            return Some(format!(
                "the batch with base offset {} may be out of order",
                last.base_offset
            ));
        }

        // The records below `durable_end` were committed or flushed, so a bad one there is no torn write.
        let is_below_end = verified.next_offset() < self.survey.durable_end();
        if is_below_end {
            verified.reason.clone()
        } else {
            None
        }
    }

    /// Returns the producer state at `offset`, from the newest usable snapshot and the batches behind it. Also returns
    /// the transactions that those batches abort.
    fn producers_at(
        &mut self,
        segments: &Segments,
        offset: i64,
    ) -> Result<(ProducerStates, Vec<AbortedTransaction>), StorageError> {
        let loader = self.loader(segments);
        loader.load_with_aborts(&mut self.snapshots, offset, &mut self.report.repairs)
    }

    fn loader<'s>(&self, segments: &'s Segments) -> ProducerLoader<'s>
    where
        'a: 's,
    {
        let expiration_ms = self.opening.config.producer_id_expiration_ms;
        ProducerLoader {
            home: self.home,
            segments,
            log_start_offset: self.opening.log_start_offset,
            expired_before_ms: self.opening.now_ms.saturating_sub(expiration_ms),
        }
    }

    /// Empties a log that ends below its log start offset. Files were lost, and all records that
    /// remain were deleted.
    fn start_empty(
        &mut self,
        segments: &mut Segments,
        end_offset: i64,
    ) -> Result<ProducerStates, StorageError> {
        let start = self.opening.log_start_offset;
        self.report.repairs.push(format!(
            "the log ended at offset {end_offset}, before its log start offset {start}, so it is now empty"
        ));
        self.remove(&std::mem::take(segments))?;
        self.snapshots.retain(self.home, |_| false)?;
        self.epochs.clear();
        Ok(ProducerStates::starting_at(start))
    }

    fn remove(&self, segments: &[Arc<Segment>]) -> Result<(), StorageError> {
        segments
            .iter()
            .try_for_each(|segment| segment.remove_files())
    }
}
