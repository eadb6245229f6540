//! Recovery: finds the segments, the log end and the producer state from a folder's files, and
//! repairs what a crash has left.
//!
//! A power loss may take the end of an unflushed segment and leave the next one. The metadata log
//! is truncated at such a hole, because its later records depend on the missing ones. In a
//! partition's log, compaction may have left the hole, under current or earlier settings, and the
//! files do not tell. Truncating there could destroy flushed records, so the records behind the
//! hole are kept, as in Kafka.
//!
//! The metadata log is the one that is opened with `is_contiguous`. A seal is the stored checksum of a segment's
//! transaction index, and `Evidence::seal` has the index checked against it at its first use. If the recovery returns
//! an error of damage, the caller rescues that segment: it keeps the intact batches, and starts the recovery again.
//! Each segment of a partition's log gets at most one rescue.

use std::collections::BTreeSet;
use std::ops::ControlFlow;
use std::sync::Arc;

use klamm_layout::names::{FileKind, file_name};

use super::flaws::{Flaw, FlawKind};
use super::listing::Listing;
use super::open::{LogOpening, RecoveryReport, Truncation};
use super::producer_loader::{ProducerLoader, replay};
use super::rescue::Evidence;
use super::snapshots::{self, Snapshots};
use super::{Segments, floor};
use crate::epochs::LeaderEpochs;
use crate::error::StorageError;
use crate::files::Home;
use crate::index::AbortedTransaction;
use crate::producers::{EndMarker, ProducerStates};
use crate::scan::BatchEntry;
use crate::segment::{RecoveryStart, Segment, SegmentEnd, Verified};
use crate::volume::has_room;

pub(super) struct Recovery<'a> {
    pub(super) home: &'a Arc<Home>,
    pub(super) opening: &'a LogOpening,
    pub(super) evidence: &'a mut Evidence,
    pub(super) snapshots: Snapshots,
    pub(super) epochs: &'a mut LeaderEpochs,
    pub(super) report: &'a mut RecoveryReport,
}

/// The bad end that recovery has cut off one segment.
struct Cut {
    bytes: u64,
    /// What is wrong with the first batch that was not kept.
    reason: String,
}

/// Watches that leader epochs never fall. No checksum covers a batch's epoch.
struct EpochOrder {
    last_epoch: Option<i32>,
    /// The base offset of the segment that has the last batch.
    last_segment: Option<i64>,
    /// The base offsets of the segments on both sides of each fall. Either batch may be the wrong one.
    suspects: BTreeSet<i64>,
}

impl EpochOrder {
    fn behind(last_epoch: Option<i32>) -> Self {
        Self {
            last_epoch,
            last_segment: None,
            suspects: BTreeSet::new(),
        }
    }

    fn meet(&mut self, base_offset: i64, batch: &BatchEntry) {
        let Some(epoch) = batch.leader_epoch() else {
            return;
        };
        if self.last_epoch > Some(epoch) {
            self.suspects.extend(self.last_segment);
            self.suspects.insert(base_offset);
        }
        self.last_epoch = Some(epoch);
        self.last_segment = Some(base_offset);
    }
}

impl<'a> Recovery<'a> {
    /// The segments, of which there is at least one, and the producer state at the log end.
    pub(super) fn run(
        &mut self,
        mut segments: Segments,
        listing: &Listing,
    ) -> Result<(Segments, ProducerStates), StorageError> {
        // A tiered log has a second copy of its first producer snapshot, which counts even if the original is gone.
        self.snapshots
            .adopt_copies(self.home, &listing.snapshot_copies, &segments)?;
        self.remove_orphaned_snapshots(&segments)?;
        // The indexes come first, because loading the producer state looks offsets up in them.
        self.restore_indexes(&mut segments, listing)?;
        self.check_unsealed_aborts(&segments, listing)?;
        let mut states = self.recover_tail(&mut segments, listing)?;

        // This needs the true log end, so it follows the verification.
        if states.end_offset() < self.opening.log_start_offset {
            states = self.start_empty(&mut segments, states.end_offset())?;
        }
        if segments.is_empty() {
            segments.push(Arc::new(Segment::empty(
                self.home,
                self.opening.log_start_offset,
            )));
        }

        let log_start_offset = self.opening.log_start_offset.max(segments[0].base_offset());
        match self.epochs.earliest() {
            None => self.rebuild_epochs(&segments, i64::MAX)?,
            // The checkpoint of the log start is older than that of the epochs, so the first
            // records have no epoch.
            Some(first) if !self.opening.was_clean && first.start_offset > log_start_offset => {
                self.rebuild_epochs(&segments, first.start_offset)?
            }
            Some(_) if self.are_epochs_outdated(&segments) => {
                let repair = "leader-epoch-checkpoint lacks the latest epoch: leader epochs are taken from the batches";
                self.report.repairs.push(repair.to_owned());
                self.epochs.clear();
                self.rebuild_epochs(&segments, i64::MAX)?;
            }
            Some(_) => {}
        }

        // Only the snapshots at the segments' base offsets and the newest one stay.
        let base_offsets: Vec<i64> = segments
            .iter()
            .map(|segment| segment.base_offset())
            .collect();
        self.snapshots.remove_strays(self.home, &base_offsets)?;
        Ok((segments, states))
    }

    /// Removes all producer snapshots if there is no segment, since they describe records that are gone.
    fn remove_orphaned_snapshots(&mut self, segments: &Segments) -> Result<(), StorageError> {
        if segments.is_empty() {
            self.snapshots.retain(self.home, |_| false)
        } else {
            Ok(())
        }
    }

    /// Rebuilds the missing indexes of flushed segments from their batches. On a full disk such a
    /// segment stays without indexes.
    ///
    /// After a crash it also rebuilds those of a segment that ends at the recovery point. A roll has written their last
    /// entries after the flush, and without the right largest timestamp retention could take the segment at once.
    fn restore_indexes(
        &mut self,
        segments: &mut Segments,
        listing: &Listing,
    ) -> Result<(), StorageError> {
        let unflushed = self.first_unflushed(segments);
        let is_at_roll = segments
            .get(unflushed)
            .is_some_and(|segment| segment.base_offset() == self.opening.recovery_point);

        let mut producers = None;
        for number in 0..unflushed {
            // The producers that one segment has left serve the next one only.
            let before = producers.take();
            let segment = Arc::clone(&segments[number]);
            let is_missing = listing.without_index.contains(&segment.base_offset());
            let may_be_torn = !self.opening.was_clean && is_at_roll && number + 1 == unflushed;
            if !is_missing && !may_be_torn || segment.size() == 0 {
                continue;
            }

            // Whoever has removed the offset index may have removed the transaction index too. That one comes first,
            // since only the missing offset index makes the next start look again.
            if is_missing && !listing.with_aborts.contains(&segment.base_offset()) {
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
                    "{} has no index, and no room for one",
                    path.display()
                ));
                segments[number] = Arc::new(segment.without_indexes(self.home)?);
                self.evidence.seal(&segments[number]);
            } else if is_missing {
                self.report.repairs.push(format!(
                    "{} had no index and was read to make it",
                    path.display()
                ));
            }
        }
        Ok(())
    }

    /// Compares each flushed transaction index that has no seal with its segment's batches. A log with aborts syncs its
    /// inventory, so these are a few segments after a crash, and all of them only if that file was damaged.
    fn check_unsealed_aborts(
        &mut self,
        segments: &Segments,
        listing: &Listing,
    ) -> Result<(), StorageError> {
        let flushed = &segments[..self.first_unflushed(segments)];
        let has_aborts =
            |segment: &Arc<Segment>| listing.with_aborts.contains(&segment.base_offset());
        // Other software seals nothing, and the first start after it must not read every log.
        if !self.opening.is_own || !flushed.iter().any(has_aborts) {
            return Ok(());
        }

        let mut producers = None;
        for (segment, next) in flushed.iter().zip(segments.iter().skip(1)) {
            let snapshot = self.snapshots.latest_in(-1, segment.base_offset());
            // A snapshot also knows the transactions of a segment whose loss is not noticed yet.
            let before = producers
                .take()
                .filter(|_| snapshot != Some(segment.base_offset()));
            let replayed = snapshot.unwrap_or(0)..next.base_offset();
            // The index knows more than a replay that passes over missing batches.
            if !self.evidence.has_final_seal(segment) && !self.evidence.flaws.touches(replayed) {
                producers = Some(self.restore_aborts(segments, segment, before)?);
            }
        }
        Ok(())
    }

    /// Whether the last stop's seal of a segment with a transaction index is gone.
    fn lacks_seal(&self, segment: &Segment, listing: &Listing) -> bool {
        self.opening.is_own
            && listing.with_aborts.contains(&segment.base_offset())
            && !self.evidence.has_sealed_aborts(segment)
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

    /// Returns the index of the first segment that may have unflushed bytes. After a clean stop it
    /// is the last one, whose end has to be found.
    fn first_unflushed(&self, segments: &Segments) -> usize {
        if self.opening.was_clean {
            segments.len().saturating_sub(1)
        } else {
            floor(segments, self.opening.recovery_point)
        }
    }

    /// Finds the log end: after a clean stop by the last segment's index, else by verifying what may not be
    /// flushed.
    fn recover_tail(
        &mut self,
        segments: &mut Segments,
        listing: &Listing,
    ) -> Result<ProducerStates, StorageError> {
        let Some(last) = segments.last() else {
            return Ok(ProducerStates::starting_at(self.opening.log_start_offset));
        };

        // Only a verification builds all three indexes.
        let needs_indexes = last.size() > 0
            && (listing.without_index.contains(&last.base_offset())
                || self.lacks_seal(last, listing));
        // The metadata log is never verified after a clean stop, since a verification would cut it at any damage.
        if self.opening.was_clean && (self.opening.is_contiguous || !needs_indexes) {
            match self.end_after_clean_stop(last) {
                Ok(next_offset) => {
                    // The listing has left the last segment's end offset open.
                    let end = SegmentEnd {
                        next_offset,
                        size: last.size(),
                    };
                    let last = Segment::existing(
                        self.home,
                        last.base_offset(),
                        end,
                        /* largest */ None,
                    );
                    self.evidence.seal(&last);
                    segments.pop();
                    segments.push(Arc::new(last));
                    let (producers, _) = self.producers_at(segments, next_offset)?;
                    return Ok(producers);
                }
                // A clean stop leaves no torn batch, so the disk has damaged this one. A
                // partition's log is verified. The metadata log must not continue without
                // its records, and fails.
                Err(e) if e.is_damage() && !self.opening.is_contiguous => self
                    .report
                    .repairs
                    .push(format!("{e}: the segment is verified")),
                Err(e) => return Err(e),
            }
        }

        let first = self.first_unflushed(segments);
        let trusted_to = self.trusted_to(&segments[first], listing);
        self.verify_from(segments, first, trusted_to)
    }

    /// Returns the offset below which the first unflushed segment needs no verification.
    fn trusted_to(&self, segment: &Segment, listing: &Listing) -> i64 {
        let recovery_point = self.opening.recovery_point;
        // A replay checks the aborts behind the latest snapshot. Only a seal vouches for those before it.
        let snapshot = self
            .snapshots
            .latest_in(segment.base_offset(), recovery_point);
        if self.opening.was_clean || snapshot.is_some() && self.lacks_seal(segment, listing) {
            0
        } else {
            recovery_point
        }
    }

    /// Returns where the last segment ends, by its index and the headers behind that.
    fn end_after_clean_stop(&self, last: &Segment) -> Result<i64, StorageError> {
        let next_offset = last.find_next_offset()?;
        // A clean stop checkpoints the log end as the recovery point.
        let stopped_at = self.opening.recovery_point;
        if self.opening.is_own && stopped_at > 0 && next_offset != stopped_at && last.size() > 0 {
            let what = format!("it ends at offset {next_offset}, and has ended at {stopped_at}");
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
        // The producer state is built without the records of any hole from here on, so their repair must rebuild it.
        self.evidence
            .note_verification_from(segments[first].base_offset());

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

            if let Some(reason) = self.hole(&segments[first..number], &segment) {
                let lost = segments.split_off(number);
                let end_offset = segments[number - 1].end().next_offset;
                self.cut(&lost, end_offset, /* bytes */ 0, reason)?;
                break;
            }
            self.note_gap(&segments[first..number], &segment);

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
    fn hole(&self, before: &[Arc<Segment>], segment: &Segment) -> Option<String> {
        let expected = before.last()?.end().next_offset;
        let base_offset = segment.base_offset();
        if base_offset < expected {
            return Some(format!(
                "offsets {base_offset} to {} are there already",
                expected - 1
            ));
        }
        (self.opening.is_contiguous && expected < base_offset)
            .then(|| format!("offsets {expected} to {} are missing", base_offset - 1))
    }

    /// Notes a gap between two segments. Those of a compacted log are judged before the recovery.
    fn note_gap(&mut self, before: &[Arc<Segment>], segment: &Segment) {
        let Some(expected) = before.last().map(|before| before.end().next_offset) else {
            return;
        };
        let offsets = expected..segment.base_offset();
        let first = expected.max(self.opening.log_start_offset);
        let may_be_compacted = self.opening.config.compact || first < self.opening.compacted_to;
        if first >= offsets.end || may_be_compacted || self.evidence.flaws.explains(first) {
            return;
        }

        self.report.gap = self.report.gap.or(Some(first));
        let cause = "they were not on the disk after an unclean stop";
        self.evidence
            .flaws
            .add(Flaw::new(FlawKind::Gap, offsets, cause));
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
        let epochs = &mut *self.epochs;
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

        // A wrong epoch has just wiped out true ones, so the recovery starts again after the rescue.
        let may_rescue = |base_offset: &&i64| self.evidence.may_rescue(**base_offset, self.opening);
        if let Some(base_offset) = order.suspects.iter().find(may_rescue) {
            let path = self.home.join(&file_name(*base_offset, FileKind::Log));
            let what = "a leader epoch may be out of order";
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

    /// Describes what is wrong with a segment, if a torn write does not explain it and a rescue may help.
    fn damage_in(
        &self,
        segment: &Segment,
        verified: &Verified,
        next_base: Option<i64>,
    ) -> Option<String> {
        if !self
            .evidence
            .may_rescue(segment.base_offset(), self.opening)
        {
            return None;
        }

        // A base offset that is too high makes the next batch look bad, and the log look long. `last` is the last
        // verified batch, and `expected` is the offset behind the one before it.
        let misplaced = verified.last.filter(|(expected, last)| {
            let is_contradicted = match next_base {
                Some(next_base) => last.next_offset() > next_base,
                // No segment follows, so this asks whether one flipped bit explains the jump.
                None => self.evidence.is_misplaced(*expected, last, self.opening),
            };
            // A message set of magic 0 or 1 has no header and names only its last offset, so it may seem to jump.
            last.header.is_some()
                && last.base_offset > *expected
                && (is_contradicted || verified.reason.is_some())
        });
        if let Some((_, last)) = misplaced {
            return Some(format!(
                "the offset {} may be out of order",
                last.base_offset
            ));
        }

        // The records below `durable_end` were committed or flushed, so a bad one there is no torn write.
        let is_below_end = verified.next_offset() < self.evidence.durable_end;
        verified.reason.clone().filter(|_| is_below_end)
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
            "the log ended at {end_offset}, before its start {start}: it is empty now"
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

    /// Whether the checkpoint is an old copy. A leader with one would tell its followers to truncate for ever.
    ///
    /// No checksum covers a batch's epoch, so the log's last two batches must both contradict the checkpoint.
    fn are_epochs_outdated(&self, segments: &Segments) -> bool {
        // This gets the base offset and the epoch of the last two batches, which may lie in two segments.
        let mut latest = Vec::new();
        for segment in segments
            .iter()
            .rev()
            .filter(|segment| segment.size() > 0)
            .take(2)
        {
            let mut batches = Vec::new();
            let position = segment.indexed_position(segment.end().next_offset - 1, segment.size());
            let read = position.and_then(|position| {
                // The last entry of the index may lead to the last batch alone, so the walk begins one entry earlier.
                let first = segment.batch_at(position, segment.size())?;
                let before = first
                    .map_or(0, |batch| batch.base_offset - 1)
                    .max(segment.base_offset());
                segment.for_each_header(
                    segment.indexed_position(before, segment.size())?,
                    |batch| {
                        batches.push((batch.base_offset, batch.leader_epoch()));
                        Ok(ControlFlow::Continue(()))
                    },
                )
            });
            // A damaged segment proves nothing here. Its first read by a fetch has it repaired.
            if read.is_err() {
                return false;
            }

            latest.extend(batches.into_iter().rev().take(2 - latest.len()));
            if latest.len() == 2 {
                break;
            }
        }

        let is_unknown = |(offset, epoch): &(i64, Option<i32>)| {
            let known = self.epochs.epoch_for_offset(*offset);
            known.is_some() && *epoch > known
        };
        latest.len() == 2 && latest.iter().all(is_unknown)
    }

    /// Rebuilds the leader epochs below `end` from the batches, and keeps the known ones from there
    /// on.
    fn rebuild_epochs(&mut self, segments: &Segments, end: i64) -> Result<(), StorageError> {
        let known = std::mem::take(self.epochs);
        let epochs = &mut *self.epochs;

        for segment in segments
            .iter()
            .take_while(|segment| segment.base_offset() < end)
        {
            segment.for_each_header(0, |batch| {
                if batch.base_offset >= end {
                    return Ok(ControlFlow::Break(()));
                }
                let epoch = batch
                    .header
                    .map_or(-1, |header| header.partition_leader_epoch);
                if epochs.latest().is_none_or(|latest| epoch > latest.epoch) {
                    epochs.assign(epoch, batch.base_offset);
                }
                Ok(ControlFlow::Continue(()))
            })?;
        }

        for entry in known.entries() {
            epochs.assign(entry.epoch, entry.start_offset);
        }
        Ok(())
    }
}
