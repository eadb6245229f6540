//! Checks the metadata log's files while the node runs, and writes them again if they are damaged.

use std::path::PathBuf;

use klamm_log::{ReadError, ScrubPosition, StorageError};
use klamm_metadata::snapshot::SnapshotId;
use klamm_records::batches;

use super::{
    MetadataLog, MetadataLogError, QUORUM_STATE_FILE, READ_BYTES, UNFINISHED_SUFFIX,
    read_election_state,
};
use crate::controller::stored::{
    Contents, Damage, LEDGER_FILE, Survey, is_evidence, is_same_election, keep_aside,
};
use crate::limits::METADATA_SCAN_BYTES;

/// Why the files are to be checked at once.
#[derive(Clone, Copy)]
pub(crate) enum SuspectedDamage {
    /// The batches from this offset on could not be read for another node.
    Batches(i64),
    /// A snapshot could not be read.
    Snapshot,
}

/// The minimum that the files must contain. It is a lower bound because appends continue during a check.
pub(in crate::controller) struct ExpectedContents {
    pub(in crate::controller) end_offset: i64,
    pub(in crate::controller) log_bytes: u64,
    pub(in crate::controller) snapshot: Option<SnapshotId>,
    pub(in crate::controller) doubt: Option<SuspectedDamage>,
}

impl MetadataLog {
    /// Has the driver check the files.
    pub(crate) fn doubt(&self, doubt: SuspectedDamage) {
        *self.doubt.lock() = Some(doubt);
    }

    pub(in crate::controller) fn take_doubt(&self) -> Option<SuspectedDamage> {
        self.doubt.lock().take()
    }

    /// Reads all files, and returns the first damage.
    pub(in crate::controller) fn check(
        &self,
        expected: ExpectedContents,
    ) -> Result<Option<Damage>, MetadataLogError> {
        // The survey reads all snapshots and segments. Its `tail` is about bad bytes behind the last usable batch,
        // and its `damage` about all others.
        let survey = Survey::of(&*self.disk, &self.dir, /* epoch_max */ None)?;
        let damaged = |what: String| Ok(Some(Damage::new(&self.dir, what)));
        if survey.damage.is_some() {
            return Ok(survey.damage);
        }

        if let Some(gone) = expected
            .snapshot
            .filter(|id| survey.snapshot_id() < Some(*id))
        {
            return damaged(format!("{gone} is missing"));
        }
        // Bad bytes behind all that is expected are those of an append that is under way.
        if survey.end.offset < expected.end_offset || survey.intact_bytes < expected.log_bytes {
            return match survey.tail {
                Some(tail) => Ok(Some(tail)),
                None => damaged("a segment is missing or truncated".to_owned()),
            };
        }

        // The survey uses no index.
        if let Some(error) = self.scrub()? {
            return damaged(error.to_string());
        }
        if let Some(SuspectedDamage::Batches(offset)) = expected.doubt {
            // The read that has failed is repeated. It is no damage if the log has dropped that offset since.
            match self.read(offset, READ_BYTES) {
                Err(MetadataLogError::Read(ReadError::OffsetOutOfRange { .. })) | Ok(_) => {}
                Err(error) if error.may_be_damage() => return damaged(error.to_string()),
                Err(error) => return Err(error),
            }
        }
        self.check_election_state()
    }

    /// Compares the indexes with the batches. Returns what is wrong.
    fn scrub(&self) -> Result<Option<StorageError>, MetadataLogError> {
        let mut next = Some(ScrubPosition::default());
        while let Some(position) = next {
            let step = self
                .log()
                .scrubber()
                .scrub(position, METADATA_SCAN_BYTES as u64);
            match step.error {
                Some(error) if error.is_shortage() => return Err(error.into()),
                Some(error) => return Ok(Some(error)),
                None => next = step.next,
            }
        }
        Ok(None)
    }

    fn check_election_state(&self) -> Result<Option<Damage>, MetadataLogError> {
        let mut ledger = self.ledger.lock();
        if ledger.restore()? {
            tracing::info!("{LEDGER_FILE} was missing or damaged, and has been rewritten");
        }

        let what = match read_election_state(&*self.disk, &self.dir) {
            Ok(stored) => {
                let stored = stored.unwrap_or_default();
                if is_same_election(&stored, &ledger.ledger().election) {
                    return Ok(None);
                }
                "the file is missing or has been modified".to_owned()
            }
            Err(MetadataLogError::ElectionState { source, .. }) => source.to_string(),
            Err(MetadataLogError::File { source, .. }) if is_evidence(&source) => {
                source.to_string()
            }
            Err(error) => return Err(error),
        };
        Ok(Some(Damage::new(&self.dir.join(QUORUM_STATE_FILE), what)))
    }

    /// Does the part of a rewrite that needs room: writes the snapshot, and keeps the old files aside. Returns their
    /// folder. The log is as usable as before after an error.
    pub(in crate::controller) fn prepare_rewrite(
        &self,
        contents: &Contents,
        unique: u128,
        reason: &str,
    ) -> Result<Option<PathBuf>, MetadataLogError> {
        let Some((id, bytes)) = &contents.snapshot else {
            return keep_aside(&*self.disk, &self.dir, unique, reason);
        };

        // A damaged snapshot may have the new one's name.
        let unfinished = format!("{id}.new{UNFINISHED_SUFFIX}");
        self.replace_file(&unfinished, bytes)?;
        let kept = keep_aside(&*self.disk, &self.dir, unique, reason)?;

        let name = id.to_string();
        self.disk
            .rename(&self.dir.join(unfinished), &self.dir.join(&name))
            .and_then(|()| self.disk.sync_dir(&self.dir))
            .map_err(|source| self.file_error(&name, source))?;
        Ok(kept)
    }

    /// Replaces the segments by the batches behind the prepared snapshot. A crash in between loses them, which the
    /// ledger then shows.
    pub(in crate::controller) fn rewrite(
        &self,
        contents: &Contents,
        epoch: i32,
        now_ms: i64,
    ) -> Result<(), MetadataLogError> {
        let start = contents.offsets.start;
        self.log.truncate_fully_and_start_at(start, start, now_ms)?;
        self.dirs.checkpointer().checkpoint_offsets()?;

        // One append for each batch, since no append may exceed a segment.
        for batch in batches(&contents.batches) {
            let batch = batch.map_err(|source| self.damaged(start, source))?;
            self.append(batch.bytes(), epoch, now_ms)?;
        }
        self.flush()?;

        match &contents.snapshot {
            Some((id, _)) => self.remove_snapshots_before(*id),
            None => Ok(()),
        }
    }
}
