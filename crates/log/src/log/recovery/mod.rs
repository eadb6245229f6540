//! Builds a log's state from its directory, whatever the last shutdown has left there.
//!
//! [`survey`] reads the directory into plain data, [`plan`] decides without I/O, and [`apply`] does
//! the work. If that meets a damaged segment, [`salvage`] rewrites it without the damage and the
//! steps are repeated. `docs/concepts/recovery.md` explains the rules.

mod apply;
mod epochs;
mod listing;
mod plan;
mod salvage;
mod survey;
#[cfg(test)]
mod tests;

use std::sync::Arc;

use klamm_layout::names::{FileKind, file_name};

use self::listing::Listing;
use self::plan::SegmentExtent;
use self::survey::{LogSurvey, StoredFiles};
use super::manifest::legacy::{self, MarkerFiles};
use super::manifest::{Manifest, ManifestFile, SegmentEntry};
use super::open::LogContents;
use super::{DamageKind, DamageList, DamagedRange, LastWriter, LogOpening, RecoveryReport};
use crate::error::StorageError;
use crate::files::PartitionDir;
use crate::segment::Segment;

/// The result of a recovery.
pub(super) struct RecoveredLog {
    /// The checkpoints, as the manifest and the verification have corrected them.
    pub(super) opening: LogOpening,
    pub(super) contents: LogContents,
    pub(super) manifest: ManifestFile,
    pub(super) report: RecoveryReport,
}

pub(super) fn recover(
    home: &Arc<PartitionDir>,
    opening: LogOpening,
) -> Result<RecoveredLog, StorageError> {
    let mut recovery = Recovery::begin(home, opening)?;
    // Each segment is salvaged at most once, so this ends.
    loop {
        let verify_from = recovery.survey.verify_from();
        match recovery.attempt() {
            Ok(contents) => return recovery.finish(contents, verify_from),
            Err(error) => recovery.salvage(error)?,
        }
    }
}

struct Recovery<'a> {
    home: &'a Arc<PartitionDir>,
    listing: Listing,
    survey: LogSurvey,
    file: ManifestFile,
    /// Whether another broker may have outdated the file. Its correction must then be durable
    /// before the checkpoint has the manifests trusted again.
    is_file_stale: bool,
    /// The damage that was known before this recovery.
    stored_damage: DamageList,
    /// The damage that has destroyed the end of the last segment.
    end_damage: Option<String>,
    report: RecoveryReport,
}

impl<'a> Recovery<'a> {
    fn begin(home: &'a Arc<PartitionDir>, opening: LogOpening) -> Result<Self, StorageError> {
        let mut report = RecoveryReport::default();
        let listing = Listing::tidy_and_read(home, &mut report)?;
        let names = &listing.hidden_files;
        let (file, is_intact) = ManifestFile::read(home, names, &mut report.repairs)?;

        let stored = StoredFiles {
            manifest: file.manifest().clone(),
            is_intact,
            markers: MarkerFiles::read(home, names, opening.compacted_to)?,
        };
        let survey = LogSurvey::new(opening, stored, listing.segments.clone());
        Ok(Self {
            home,
            listing,
            is_file_stale: survey.opening.last_writer != LastWriter::ThisRelease
                && *file.manifest() != Manifest::default(),
            stored_damage: survey.manifest.damage.clone(),
            survey,
            file,
            end_damage: None,
            report,
        })
    }

    fn attempt(&mut self) -> Result<LogContents, StorageError> {
        self.survey.read_ends(self.home)?;
        let plan = plan::plan(&self.survey);

        // The placeholder hides the loss of the first segment, so the hole is stored first. If
        // either write fails, the next startup finds the hole again.
        if let Some(base_offset) = plan.placeholder
            && self.save(plan.manifest.clone()).is_ok()
        {
            let _ = Segment::empty(self.home, base_offset)
                .file()
                .handle_or_create();
        }

        let applied = apply::apply(
            self.home,
            &self.survey,
            &plan,
            &self.listing,
            &self.stored_damage,
            &mut self.report,
        );
        self.survey.manifest = match &applied {
            Ok(contents) => {
                let extents = contents.segments.iter().map(|segment| SegmentExtent {
                    offsets: segment.base_offset()..segment.end().next_offset,
                    size: segment.size(),
                });
                let extents: Vec<SegmentExtent> = extents.collect();
                let mut manifest =
                    plan::conclude(&self.survey, plan, &extents, self.end_damage.as_deref());
                withdraw_outdated_seals(&mut manifest, &contents.segments);
                manifest
            }
            // The files may no longer show these findings to the next attempt.
            Err(_) => plan.manifest,
        };
        applied
    }

    /// Rewrites the segment at which an attempt has failed.
    ///
    /// # Errors
    /// Returns `error` itself, unless it is about a segment that may be salvaged.
    fn salvage(&mut self, error: StorageError) -> Result<(), StorageError> {
        let file = error.unreadable_file();
        let Some((base_offset, kind)) = file.filter(|(base, _)| self.survey.may_salvage(*base))
        else {
            return Err(error);
        };
        self.list_again()?;
        let Some(salvage) = salvage::Salvage::prepare(self.home, &self.survey, base_offset)? else {
            return Err(error);
        };
        self.survey.salvaged.push(base_offset);
        self.report
            .repairs
            .push(format!("{error}: its intact batches are kept"));

        if let Some(cause) = salvage.end_damage() {
            self.end_damage = Some(cause);
        }
        let manifest = &mut self.survey.manifest;
        for (offsets, cause) in salvage.holes() {
            manifest
                .damage
                .add_gap(DamagedRange::new(DamageKind::Missing, offsets, cause));
        }
        manifest.withdraw_for_rewrite(base_offset..base_offset + 1);

        // The holes are stored before the damaged bytes are removed, which are their only evidence.
        let saved = self.save(self.survey.manifest.clone());
        match saved
            .and_then(|()| salvage.rewrite(self.home, &self.survey.opening, &mut self.report))
        {
            // The next attempt then truncates the log at the damage, and finds it short.
            Err(error) if error.is_full() => self.report.repairs.push(error.to_string()),
            rewritten => rewritten?,
        }

        // The verification rebuilds the unreadable index.
        if kind == FileKind::TransactionIndex {
            self.home.remove_file(&file_name(base_offset, kind))?;
        }
        self.list_again()
    }

    fn finish(
        mut self,
        contents: LogContents,
        verified_from: Option<i64>,
    ) -> Result<RecoveredLog, StorageError> {
        let LogSurvey {
            opening, manifest, ..
        } = &self.survey;
        self.report.gap = manifest.damage.first_missing_offset();
        let first_segment = manifest.first_segment;

        self.file.change(|stored| stored.clone_from(manifest));
        let saved = if self.is_file_stale {
            self.file.save_withdrawal(self.home)
        } else {
            self.file.save(self.home)
        };
        match saved {
            // A full disk must not prevent the startup. The old file shows the same damage to the next one.
            Err(error) if !error.is_full() => return Err(error),
            _ => self.file.set_first_segment(self.home, first_segment)?,
        }
        legacy::remove_segment_list(self.home, &self.listing.hidden_files)?;
        if self.is_file_stale {
            self.home.sync_names()?;
        }

        let mut opening = opening.clone();
        if let Some(offset) = verified_from {
            opening.recovery_point = offset;
            opening.was_clean = false;
        }
        Ok(RecoveredLog {
            opening,
            contents,
            manifest: self.file,
            report: self.report,
        })
    }

    fn save(&mut self, manifest: Manifest) -> Result<(), StorageError> {
        self.file.change(|stored| *stored = manifest);
        self.file.save(self.home)
    }

    fn list_again(&mut self) -> Result<(), StorageError> {
        self.listing = Listing::tidy_and_read(self.home, &mut self.report)?;
        self.survey.segments.clone_from(&self.listing.segments);
        Ok(())
    }
}

/// Withdraws the seals of the transaction indexes that the recovery has rebuilt with other bytes, which the next startup
/// would take for damage. An entry's last stable offset depends on which batches were appended together, and on what
/// compaction has removed since, so a replay need not repeat it. The manifest's next save seals the new index.
fn withdraw_outdated_seals(manifest: &mut Manifest, segments: &[Arc<Segment>]) {
    for segment in segments {
        if let Some(entry) = manifest.entry(segment.base_offset())
            && segment.transaction_index().has_outdated(entry.transactions)
        {
            let unsealed = SegmentEntry::provisional(entry.offsets.clone(), entry.size);
            manifest.insert(unsealed);
        }
    }
}
