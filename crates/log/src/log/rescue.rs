//! What a log's opening knows beyond its segments, and the rescue of a segment that it finds damaged.
//!
//! A bad batch at the end of a log is a torn write, and recovery cuts it off. A bad batch among committed or flushed
//! ones is damage, and a cut would destroy the intact batches behind it. Such a segment is rewritten without the
//! damage, and the recovery starts again.
//!
//! The evidence comes from three files of Klamm. The flaws are the ranges of offsets that the log lacks or doubts. The
//! inventory lists the segments that it must have, each with a seal: the checksum of its transaction index. A bare
//! entry only says that a segment begins there. Below the purged offset, compaction has removed tombstones or markers.
//! Without `is_own`, another broker has used the folder, and the last two files may be outdated.
//!
//! An entry's `offsets.end` is final only if it is closed. The open entry of an active segment has the end at the last
//! clean stop, and a bare one has its start plus one.
//!
//! The start mark is an empty file whose name says where the first local segment begins. Retention moves it, and so
//! does eviction, which deletes the local segments that tiered storage has copied.
//!
//! A hole is a flaw between two segments, and ends at the later one's base offset. It is `Missing` if its records are
//! gone, a `Gap` if the producer state was also built without them, and `Unexplained` if it may never have had any. A
//! `Short` flaw lies behind the log's end, and a `Doubted` one covers a segment that may be damaged. A log with any of
//! these is suspect.
//!
//! A survey divides a segment into runs of intact batches. The metadata log is the one that is opened with
//! `is_contiguous`.

use std::collections::BTreeSet;
use std::ops::Range;
use std::sync::Arc;

use klamm_layout::epochs::LEADER_EPOCH_CHECKPOINT;
use klamm_layout::names::{FileKind, file_name};

use super::flaws::{Flaw, FlawKind, FlawList};
use super::inventory::{self, Listed};
use super::listing::Listing;
use super::open::{LogOpening, Opened, RecoveryReport, Truncation};
use super::{Segments, floor, neighbours, purged};
use crate::epochs::LeaderEpochs;
use crate::error::StorageError;
use crate::files::Home;
use crate::scan::BatchEntry;
use crate::segment::{Segment, SegmentEnd, Surroundings, Survey};

/// What the checkpoints and Klamm's own files say of a log, and what its opening has found so far.
#[derive(Debug, Default)]
pub(super) struct Evidence {
    pub(super) flaws: FlawList,
    /// The flaws as their file has them. `None` if it is damaged.
    stored_flaws: Option<FlawList>,
    inventory: Vec<Listed>,
    purged_offset: i64,
    /// The purged offset of a log whose file cannot tell.
    pub(super) assumed_purged_offset: i64,
    /// The records below it were committed or flushed, so no torn write explains a bad one.
    pub(super) durable_end: i64,
    /// The base offsets of the segments that have had their rescue.
    rescued: BTreeSet<i64>,
    /// The damage that has taken the log's end, if any has.
    cause_of_end: Option<String>,
}

impl Evidence {
    /// Reads Klamm's own files, and removes an inventory that cannot be trusted. Lowers the recovery point to a gap
    /// whose repair a stop has interrupted.
    pub(super) fn recover(
        home: &Home,
        listing: &Listing,
        opening: &mut LogOpening,
        report: &mut RecoveryReport,
    ) -> Result<Self, StorageError> {
        let mut evidence = Self {
            stored_flaws: Some(FlawList::default()),
            durable_end: opening.high_watermark.max(opening.recovery_point),
            ..Self::default()
        };
        // This is 0 without a file, and `None` if the file is damaged.
        let mut purged_offset = Some(0);

        if listing.has_own_files {
            match FlawList::read(home) {
                Ok(flaws) => evidence.stored_flaws = Some(flaws),
                // A lack of descriptors or memory must not pass for a damaged file.
                Err(error) if error.is_shortage() => return Err(error),
                Err(error) => {
                    report
                        .repairs
                        .push(format!("{error}: the segments are checked again"));
                    evidence.stored_flaws = None;
                }
            }
            // The inventory is dropped if the flaws are lost. Its segments are then checked for missing offsets when
            // they are listed again.
            evidence.inventory =
                inventory::read_or_remove(home, opening.is_own && evidence.stored_flaws.is_some())?;
            purged_offset = purged::read(home)?;
        }

        evidence.flaws = evidence.stored_flaws.clone().unwrap_or_default();
        evidence.purged_offset = purged_offset.unwrap_or(0);
        // Without a reliable file, compaction may have removed tombstones wherever it has been.
        if purged_offset.is_none() || !opening.is_own {
            evidence.assumed_purged_offset = opening.compacted_to;
        }
        if let Some(gap) = evidence.flaws.of_kind(|kind| kind == FlawKind::Gap).next() {
            verify_from(opening, gap.offsets.start);
        }
        Ok(evidence)
    }

    /// Returns the segments for the recovery, and notes a flaw wherever the folder has less than the evidence says.
    ///
    /// If the first segment is lost, this writes the file of flaws and creates an empty segment in its place.
    pub(super) fn restore_segments(
        &mut self,
        home: &Arc<Home>,
        listing: &Listing,
        opening: &LogOpening,
    ) -> Result<Segments, StorageError> {
        let mut segments = listing.segments(home);
        // The last segment becomes the active one, so the recovery finds its end from its file.
        let closed_count = segments.len().saturating_sub(1);
        for segment in &mut segments[..closed_count] {
            if let Some(entry) = inventory::find(&self.inventory, segment.base_offset())
                .filter(|entry| entry.is_closed)
            {
                *segment = Arc::new(compare_closed(home, segment, entry, &mut self.flaws));
            }
        }

        // The inventory may still list deleted segments, so holes are dropped after the lost segments are noted.
        // Two steps may find the same loss: `add` joins overlapping holes into one, with the earlier cause.
        // The search for unexplained offsets comes last, since it takes only those that have no flaw yet.
        self.note_lost_segments(listing, opening);
        self.drop_deleted_holes(listing, opening);
        self.note_lost_start(listing, opening);
        self.widen_holes(&segments, opening)?;
        self.note_unexplained(&segments, opening)?;

        // This must follow the widening, or it would drop a hole whose next segment is lost too. A hole that still ends
        // at no segment was truncated since, or was stored for a rewrite or a roll that a crash has prevented.
        self.flaws
            .0
            .retain(|flaw| !flaw.kind.is_hole() || listing.logs.contains_key(&flaw.offsets.end));
        for segment in &segments {
            self.seal(segment);
        }

        // The holes must be final here, since this may store them.
        self.end_or_create_segments_before_holes(home, &mut segments);
        Ok(segments)
    }

    /// A listed segment without a file is lost, unless it lies below the log start or had no records.
    fn note_lost_segments(&mut self, listing: &Listing, opening: &LogOpening) {
        for entry in &self.inventory {
            let start = entry.offsets.start;
            let is_deleted = entry.offsets.end <= opening.log_start_offset;
            let is_empty = entry.is_closed && entry.size == 0;
            if listing.logs.contains_key(&start) || is_deleted || is_empty {
                continue;
            }
            let cause = format!("{} is gone", file_name(start, FileKind::Log));
            let flaw = match listing.logs.range(start..).next() {
                Some((next_base, _)) => Flaw::new(FlawKind::Missing, start..*next_base, cause),
                None => Flaw::new(FlawKind::Short, start..entry.offsets.end, cause),
            };
            self.flaws.add(flaw);
        }
    }

    /// Widens each hole whose following segment is gone. A suspect log lists no new segments, so the inventory does
    /// not show that.
    ///
    /// # Errors
    /// If the segment before such a hole cannot be read. The hole stays, for the attempt after a rescue or a restart.
    fn widen_holes(
        &mut self,
        segments: &Segments,
        opening: &LogOpening,
    ) -> Result<(), StorageError> {
        let holes: Vec<Flaw> = self.flaws.of_kind(FlawKind::is_hole).cloned().collect();
        for hole in holes {
            let Range { start, end } = hole.offsets;
            let above = segments.partition_point(|segment| segment.base_offset() <= start);
            let Some(next) = segments.get(above).filter(|next| next.base_offset() > end) else {
                continue;
            };

            // Records within the hole show that it is outdated.
            let is_open = match segments[..above].last() {
                None => true,
                Some(before) => match before.find_next_offset() {
                    Ok(next_offset) => next_offset <= start,
                    // Damage that no rescue can remove, as on a full disk, is left to the recovery.
                    Err(error)
                        if error.is_damage() && !self.may_rescue(before.base_offset(), opening) =>
                    {
                        false
                    }
                    Err(error) => return Err(error),
                },
            };
            if is_open {
                let offsets = start..next.base_offset();
                self.flaws.add(Flaw { offsets, ..hole });
            }
        }
        Ok(())
    }

    /// Notes the gaps of a compacted log that the inventory cannot judge and its own compaction has not made. A follower
    /// may have copied such a gap, so only the other replicas can tell whether it had records.
    ///
    /// # Errors
    /// If a read fails. A later read may succeed and show nothing, so the search is repeated after a rescue or restart.
    fn note_unexplained(
        &mut self,
        segments: &Segments,
        opening: &LogOpening,
    ) -> Result<(), StorageError> {
        if !opening.config.compact || !opening.is_own || opening.is_contiguous {
            return Ok(());
        }

        let uncompacted_from = opening.compacted_to.max(opening.log_start_offset);
        for pair in segments.windows(2) {
            let end = pair[1].base_offset();
            let is_listed = |segment: &Arc<Segment>| {
                inventory::find(&self.inventory, segment.base_offset()).is_some()
            };
            if end <= uncompacted_from || pair.iter().all(is_listed) {
                continue;
            }

            let next_offset = match pair[0].find_next_offset() {
                Ok(next_offset) => next_offset,
                // The recovery or the first read meets a damaged, short or missing file again.
                Err(error) if error.may_be_of_a_cut() => continue,
                Err(error) => return Err(error),
            };
            let start = next_offset.max(uncompacted_from);
            if start < end && !self.flaws.touches(start..end) {
                let cause = "no segment has them";
                self.flaws
                    .add(Flaw::new(FlawKind::Unexplained, start..end, cause));
            }
        }
        Ok(())
    }

    /// Drops the holes that eviction or retention has passed since the flaws were stored. Such a hole would move the
    /// log's start back to an offset that has no producer snapshot.
    fn drop_deleted_holes(&mut self, listing: &Listing, opening: &LogOpening) {
        let first = listing.logs.keys().next();
        if let Some(start) = first
            && opening.is_own
            && first == listing.start_marks.last()
        {
            self.flaws
                .0
                .retain(|flaw| !flaw.kind.is_hole() || flaw.offsets.end > *start);
        }
    }

    /// Notes the offsets between the start mark and the first segment.
    fn note_lost_start(&mut self, listing: &Listing, opening: &LogOpening) {
        let (Some(start), Some(first)) = (listing.start_marks.last(), listing.logs.keys().next())
        else {
            return;
        };
        let is_trusted = opening.is_own && !opening.is_contiguous;
        if is_trusted && opening.log_start_offset.max(*start) < *first {
            let cause = format!("{} is gone", file_name(*start, FileKind::Log));
            self.flaws
                .add(Flaw::new(FlawKind::Missing, *start..*first, cause));
        }
    }

    /// Has a segment's transaction index checked at its first use.
    pub(super) fn seal(&self, segment: &Segment) {
        inventory::seal(&self.inventory, segment);

        // An inspection that a crash has interrupted may have left the segment without its aborted transactions.
        let mut stored = self.stored_flaws.iter().flat_map(|flaws| &flaws.0);
        if stored.any(|flaw| {
            flaw.kind == FlawKind::Doubted && flaw.offsets.contains(&segment.base_offset())
        }) {
            segment.transaction_index().distrust();
        }
    }

    /// Whether the inventory has the seal of all that a closed segment's transaction index must hold.
    pub(super) fn has_final_seal(&self, segment: &Segment) -> bool {
        inventory::find(&self.inventory, segment.base_offset()).is_some_and(|entry| entry.is_closed)
    }

    /// Whether a clean stop has sealed aborts in the transaction index of the segment that was active.
    pub(super) fn has_sealed_aborts(&self, segment: &Segment) -> bool {
        inventory::find(&self.inventory, segment.base_offset())
            .is_some_and(|entry| entry.transactions.count > 0)
    }

    /// Ends each segment where the hole behind it begins. An empty segment keeps the log's start before a first hole.
    fn end_or_create_segments_before_holes(&self, home: &Arc<Home>, segments: &mut Segments) {
        for hole in self.flaws.of_kind(FlawKind::is_hole) {
            let start = hole.offsets.start;
            match segments.partition_point(|segment| segment.base_offset() <= start) {
                0 => {
                    let empty = Segment::empty(home, start);
                    // The file hides that the first segment is gone, so the hole is stored first. If either write
                    // fails, the next start finds the hole again. `Log::open` stores new flaws once more, and fails
                    // at any error but a full disk.
                    if self.flaws.write(home).is_ok() {
                        let _ = empty.file().handle_or_create();
                    }
                    segments.insert(0, Arc::new(empty));
                }
                above if segments[above - 1].base_offset() < start => {
                    segments[above - 1].end_at(start)
                }
                _ => {}
            }
        }
    }

    /// Notes that the producer state is built from the batches from `offset` on, and so without those of any hole.
    pub(super) fn note_verification_from(&mut self, offset: i64) {
        for flaw in &mut self.flaws.0 {
            if flaw.kind == FlawKind::Missing && flaw.offsets.end > offset {
                flaw.kind = FlawKind::Gap;
            }
        }
    }

    /// The metadata log must not go on with a hole, since its later records depend on the missing ones.
    pub(super) fn may_rescue(&self, base_offset: i64, opening: &LogOpening) -> bool {
        !opening.is_contiguous && !self.rescued.contains(&base_offset)
    }

    /// Whether a log's last batch lies above `expected` because of one wrong bit. No successor can show that.
    pub(super) fn is_misplaced(
        &self,
        expected: i64,
        last: &BatchEntry,
        opening: &LogOpening,
    ) -> bool {
        let is_confirmed = [self.durable_end, opening.high_watermark].contains(&last.next_offset());
        let end_without_jump = expected + (last.next_offset() - last.base_offset);
        // Compaction leaves jumps of any size, so there the checkpoint must agree.
        let is_likely = !opening.config.compact || end_without_jump == self.durable_end;
        let is_one_bit = (expected ^ last.base_offset).count_ones() == 1;
        last.header.is_some()
            && last.base_offset > expected
            && is_one_bit
            && is_likely
            && !is_confirmed
    }

    /// Rewrites the segment at which a recovery has failed without its damage, and stores the holes that this leaves.
    ///
    /// # Errors
    /// `error` itself, unless it is about a segment that has not had its rescue.
    pub(super) fn rescue(
        &mut self,
        home: &Arc<Home>,
        opening: &mut LogOpening,
        error: StorageError,
        report: &mut RecoveryReport,
    ) -> Result<(), StorageError> {
        let file = error.unreadable_file();
        let Some((base_offset, kind)) =
            file.filter(|(base_offset, _)| self.may_rescue(*base_offset, opening))
        else {
            return Err(error);
        };
        let segments = Listing::tidy_and_read(home, report)?.segments(home);
        let Some(number) = segments
            .iter()
            .position(|segment| segment.base_offset() == base_offset)
        else {
            return Err(error);
        };
        self.rescued.insert(base_offset);
        report
            .repairs
            .push(format!("{error}: its intact batches are kept"));

        let segment = &segments[number];
        let end_offset = segments.get(number + 1).map(|next| next.base_offset());
        let survey = self.survey(home, &segments, segment, end_offset, opening)?;

        for (offsets, cause) in survey.holes(end_offset) {
            self.flaws.add(Flaw::new(FlawKind::Gap, offsets, cause));
        }
        // Damage at the end of the last segment leaves no hole. It is the cause of a `Short` flaw, if there is one.
        if end_offset.is_none() {
            self.cause_of_end = survey.runs.last().and_then(|run| run.damage.clone());
        }

        // The entry would call the rewritten segment damaged.
        let mut entries = self.inventory.iter_mut();
        let entry = entries.find(|entry| entry.offsets.start == base_offset);
        let is_listed = entry.is_some();
        if let Some(entry) = entry {
            *entry = entry.bare();
        }

        // The holes are stored before the entry and the damaged bytes go, since those are their evidence.
        let rewritten = self.flaws.write(home).and_then(|()| {
            if is_listed {
                inventory::replace(home, self.inventory.clone())?;
            }
            rewrite(home, segment, &survey, opening, report)
        });
        match rewritten {
            // The recovery then cuts the log at the damage, and it is suspect for its end.
            Err(error) if error.is_full() => report.repairs.push(error.to_string()),
            rewritten => rewritten?,
        }

        // The verification builds the unreadable index again.
        if kind == FileKind::TransactionIndex {
            home.remove_file(&file_name(base_offset, kind))?;
        }
        verify_from(opening, base_offset);
        Ok(())
    }

    /// Returns the batches of a segment that stay.
    fn survey(
        &self,
        home: &Home,
        segments: &Segments,
        segment: &Segment,
        end_offset: Option<i64>,
        opening: &LogOpening,
    ) -> Result<Survey, StorageError> {
        // The checkpoint only helps to correct a batch's wrong epoch, so the survey can do without it.
        let epochs = LeaderEpochs::load(home.disk(), &home.join(LEADER_EPOCH_CHECKPOINT));
        let epochs = epochs.ok().flatten().unwrap_or_default();
        let around = Surroundings {
            end_offset,
            epoch_before: neighbours::epoch_before(segments, segment)?,
            epoch_after: neighbours::epoch_after(segments, segment)?,
            // The checkpoint may lack the epoch of unflushed batches.
            epoch_at: &|offset| {
                epochs
                    .epoch_for_offset(offset)
                    .filter(|_| offset < opening.recovery_point)
            },
            is_misplaced: &|expected, last| {
                end_offset.is_none() && self.is_misplaced(expected, last, opening)
            },
        };
        let mut survey = segment.survey(home, &around)?;

        // Damage from `durable_end` on may be a torn write, so the runs behind it are dropped. A producer sends the
        // torn batches again, and they must not follow the later ones.
        if end_offset.is_none() {
            let torn = survey
                .runs
                .iter()
                .position(|run| run.offsets.end >= self.durable_end);
            survey
                .runs
                .truncate(torn.map_or(usize::MAX, |number| number + 1));
        }
        Ok(survey)
    }

    /// Gives the recovered log its flaws and its inventory. If the recovery has outdated entries, it first rewrites
    /// both files. Returns whether the flaws differ from those that the opening has read.
    pub(super) fn store_and_hand_over(
        &mut self,
        home: &Home,
        opening: &LogOpening,
        opened: &mut Opened,
    ) -> Result<bool, StorageError> {
        let end_offset = opened.producers.end_offset();
        let has_segment_at = |offset| {
            opened
                .segments
                .iter()
                .any(|segment| segment.base_offset() == offset)
        };
        // The recovery may have cut off a doubted segment, or the segment at which a hole ends.
        self.flaws.0.retain(|flaw| match flaw.kind {
            FlawKind::Doubted => flaw.offsets.start < end_offset,
            kind => !kind.is_hole() || has_segment_at(flaw.offsets.end),
        });

        if end_offset < opening.high_watermark && !opening.is_contiguous {
            let cause = self.cause_of_end.take();
            let cause =
                cause.unwrap_or_else(|| "the log ended below its high watermark".to_owned());
            self.flaws.add(Flaw::new(
                FlawKind::Short,
                end_offset..opening.high_watermark,
                cause,
            ));
        }

        if !opening.is_contiguous {
            self.drop_outdated_entries(home, opening, &opened.segments)?;
        }

        let is_news = self.stored_flaws.as_ref() != Some(&self.flaws);
        opened.flaws = std::mem::take(&mut self.flaws);
        opened.inventory = std::mem::take(&mut self.inventory);
        opened.purged_offset = self.purged_offset;
        Ok(is_news)
    }

    /// Takes what the recovery has outdated off the inventory, once the flaws that it shows are stored.
    fn drop_outdated_entries(
        &mut self,
        home: &Home,
        opening: &LogOpening,
        segments: &Segments,
    ) -> Result<(), StorageError> {
        let segment_of = |entry: &Listed| {
            let segment = &segments[floor(segments, entry.offsets.start)];
            (segment.base_offset() == entry.offsets.start).then_some(segment)
        };
        // `compare_closed` gives a closed segment its entry's size. So only the last segment, one with an open entry,
        // or one that the recovery has resized can be smaller.
        let matches_segment =
            |entry: &Listed| segment_of(entry).is_some_and(|segment| segment.size() >= entry.size);
        if self.rescued.is_empty() && self.inventory.iter().all(matches_segment) {
            return Ok(());
        }

        // The recovery may have rebuilt any index from the recovery point on. The seals below it still hold.
        let mut kept = Vec::new();
        for entry in &self.inventory {
            if matches_segment(entry)
                && entry.is_closed
                && entry.offsets.end <= opening.recovery_point
            {
                kept.push(entry.clone());
            } else if segment_of(entry).is_some() {
                kept.push(entry.bare());
            }
        }

        self.inventory = match self.flaws.write(home) {
            Ok(()) => inventory::replace(home, kept)?,
            // The file stays, so that the next start finds the flaws again.
            Err(error) if error.is_full() => kept,
            Err(error) => return Err(error),
        };
        Ok(())
    }
}

/// Has the next recovery verify the log from `offset` on.
fn verify_from(opening: &mut LogOpening, offset: i64) {
    opening.recovery_point = if opening.was_clean {
        offset
    } else {
        opening.recovery_point.min(offset)
    };
    opening.was_clean = false;
}

/// Returns a closed segment as its entry describes it, and doubts it if its file is shorter.
fn compare_closed(
    home: &Arc<Home>,
    found: &Segment,
    entry: &Listed,
    flaws: &mut FlawList,
) -> Segment {
    let next_base = found.end().next_offset;
    if found.size() < entry.size {
        let name = found.file().name();
        let cause = format!(
            "{name} has only {} of its {} bytes",
            found.size(),
            entry.size
        );
        flaws.add(Flaw::new(
            FlawKind::Doubted,
            entry.offsets.start..next_base,
            cause,
        ));
    }

    let end = SegmentEnd {
        next_offset: entry.offsets.end.min(next_base),
        size: entry.size,
    };
    Segment::existing(home, entry.offsets.start, end, Some(entry.largest))
}

/// Leaves only the survey's batches in the folder, without their offset indexes if those may be at fault.
fn rewrite(
    home: &Arc<Home>,
    segment: &Segment,
    survey: &Survey,
    opening: &LogOpening,
    report: &mut RecoveryReport,
) -> Result<(), StorageError> {
    let base_offset = segment.base_offset();
    // A single run begins at the file's start, so cutting off the rest is enough. It still needs a copy if it has a
    // wrong leader epoch or unreadable bytes.
    if let [only] = &survey.runs[..]
        && !survey.needs_copy()
    {
        home.remove_file(&file_name(base_offset, FileKind::OffsetIndex))?;
        home.remove_file(&file_name(base_offset, FileKind::TimeIndex))?;
        let Some(reason) = only.damage.clone() else {
            return Ok(());
        };
        report.truncation = Some(Truncation {
            offset: only.offsets.end,
            bytes: segment.size() - only.bytes.end,
            reason,
        });
        return segment.cut_log(only.bytes.end);
    }

    // The recovery that follows builds the transaction indexes.
    let aborted = &[];
    let replacements = segment.salvage(home, survey, aborted, &opening.config, opening.now_ms)?;

    // The damaged file is kept for a person to look at. The rescue goes on even if that fails.
    let damage = survey.runs[0].damage.as_deref();
    let reason = damage.unwrap_or("it has a wrong leader epoch, or bytes that cannot be read");
    let offsets = base_offset..survey.runs[survey.runs.len() - 1].offsets.end;
    if let Err(error) = home.keep_in_trash(&[base_offset], &offsets, reason) {
        report.repairs.push(error.to_string());
    }

    // `commit` renames the new files to `.swap`. The old ones may be gone after an error, so `abandon` leaves the new
    // ones to the next start, which finishes the replacement.
    if let Err(error) = replacements
        .commit(home)
        .and_then(|()| segment.remove_files())
    {
        replacements.abandon();
        return Err(error);
    }
    replacements.install()?;
    home.sync_names()
}
