//! The surviving copies of the metadata log, and the choice among them.
//!
//! A copy is one node's folder of the metadata log, and its `Survey` finds the usable part. The `Ledger` is a file
//! beside the folder, with the last flushed end, the committed offset and a second record of the election state.

use std::path::{Path, PathBuf};

use klamm_layout::names::{FolderKind, parse_folder_name};
use klamm_log::MetaProperties;
use klamm_log::disk::Disk;
use klamm_metadata::loader::MetadataLoader;
use klamm_metadata::log_batch::{LogBatch, decode_batch};
use klamm_metadata::snapshot::{QuorumRecords, Snapshot, SnapshotId};
use klamm_metadata::{ControlRecord, MetadataImage, Provenance};
use klamm_records::batches;

use super::{CopySummary, RecoveryError};
use crate::controller::history::{BatchIdentity, is_unrelated, last_change};
use crate::controller::stored::{Contents, Ledger, Survey};
use crate::controller::{
    DriverError, MetadataLogError, apply, control_records, metadata_name, read_election_state,
};

/// The usable part of one copy, replayed.
pub(super) struct MetadataCopy {
    pub(super) dir: PathBuf,
    pub(super) survey: Survey,
    pub(super) contents: Contents,
    /// The records up to the copy's end, committed or not.
    pub(super) loader: MetadataLoader,
    pub(super) quorum: QuorumRecords,
    /// The latest epoch that its node has seen.
    pub(super) epoch_max: i32,
    /// The offset that it has reached before its damage.
    pub(super) former_end_offset: i64,
    /// The end of its last change that is known to be committed.
    pub(super) committed_offset: i64,
    /// `None` for a folder that was copied without its `meta.properties`.
    meta: Option<MetaProperties>,
    batches: Vec<LogBatch>,
}

impl MetadataCopy {
    /// Reads a log directory, its folder of the metadata log, or such a folder that was kept aside.
    pub(super) fn read(
        disk: &dyn Disk,
        path: &Path,
        cluster_id: &str,
    ) -> Result<Self, RecoveryError> {
        let dir = folder_of(disk, path);
        let log_dir = dir.parent().unwrap_or(&dir);
        // A copy is of use even if its `meta.properties` or its `quorum-state` cannot be read.
        let meta = MetaProperties::read(disk, log_dir).ok().flatten();
        if let Some(meta) = meta.as_ref().filter(|meta| meta.cluster_id != cluster_id) {
            return Err(RecoveryError::OtherCluster {
                path: path.to_owned(),
                found: meta.cluster_id.clone(),
                expected: cluster_id.to_owned(),
            });
        }

        // The ledger is about the folder in use only.
        let is_in_use = dir.ends_with(metadata_name().to_string());
        let ledger = Ledger::read(disk, log_dir)?
            .filter(|ledger| is_in_use && ledger.cluster_id == cluster_id);
        let election = read_election_state(disk, &dir).ok().flatten();
        let epochs = [
            election.map(|election| election.epoch),
            ledger.as_ref().map(|ledger| ledger.election.epoch),
        ];
        // The survey takes a batch with a higher epoch for damage. One file alone may be stale or wrong, so there is a
        // bound only if both can be read.
        let epoch_max = epochs[0].zip(epochs[1]).map(|(one, other)| one.max(other));

        let survey = Survey::of(disk, &dir, epoch_max)?;
        let contents = Contents::of(disk, &survey)?;
        let former_end = ledger.as_ref().and_then(|ledger| ledger.end);
        let mut copy = Self {
            epoch_max: epochs
                .into_iter()
                .flatten()
                .fold(survey.end.epoch, i32::max),
            // The names of the segments and snapshots show that the log has reached `named_offset`.
            former_end_offset: former_end
                .map_or(0, |end| end.offset)
                .max(survey.named_offset),
            committed_offset: survey.start_offset,
            loader: MetadataLoader::default(),
            quorum: QuorumRecords::default(),
            batches: Vec::new(),
            dir,
            survey,
            contents,
            meta,
        };
        copy.replay()?;

        // The snapshot is committed. Of the committed batches after it, only those count that change the metadata.
        let committed_offset = ledger.map_or(0, |ledger| ledger.committed_offset);
        if let Some(change) = last_change(&copy.batches, committed_offset) {
            copy.committed_offset = change.last_offset + 1;
        }
        Ok(copy)
    }

    /// Continues this copy with the batches that other folders have behind their own damage. Returns how many offsets
    /// it has gained.
    pub(super) fn complete(
        &mut self,
        disk: &dyn Disk,
        folders: &[PathBuf],
    ) -> Result<i64, DriverError> {
        let own_end = self.survey.end;
        loop {
            let mut best = self.survey.clone();
            for folder in folders {
                let continued = self.survey.continued_from(disk, folder)?;
                if continued.end > best.end {
                    best = continued;
                }
            }
            if best.end == self.survey.end {
                break;
            }
            self.survey = best;
        }

        if self.survey.end != own_end {
            self.epoch_max = self.epoch_max.max(self.survey.end.epoch);
            self.contents = Contents::of(disk, &self.survey)?;
            self.loader = MetadataLoader::default();
            self.quorum = QuorumRecords::default();
            self.batches.clear();
            self.replay()?;
        }
        Ok(self.survey.end.offset - own_end.offset)
    }

    /// Returns this copy's folder, and those beside it in which a start has kept damaged files.
    pub(super) fn folders(&self, disk: &dyn Disk) -> Vec<PathBuf> {
        let mut folders = vec![self.dir.clone()];
        let log_dir = self.dir.parent().unwrap_or(&self.dir);
        for entry in disk.list(log_dir).unwrap_or_default() {
            if parse_folder_name(&entry.name) == Some((metadata_name(), FolderKind::Stray)) {
                folders.push(log_dir.join(&entry.name));
            }
        }
        folders
    }

    /// Builds the image, the quorum's records and the decoded batches from `contents`.
    fn replay(&mut self) -> Result<(), DriverError> {
        if let Some((id, bytes)) = &self.contents.snapshot {
            let snapshot =
                Snapshot::decode(bytes).map_err(|source| MetadataLogError::Snapshot {
                    path: self.dir.join(id.to_string()),
                    source,
                })?;
            // The records of the formatting come again as the log's first.
            if *id != SnapshotId::BOOTSTRAP {
                let provenance = Provenance {
                    last_offset: id.end_offset - 1,
                    last_epoch: id.epoch,
                    last_timestamp_ms: snapshot.last_contained_log_timestamp_ms,
                };
                let image = MetadataImage::from_snapshot(&snapshot.records, provenance)?;
                self.loader = MetadataLoader::new(image);
            }
            self.quorum = snapshot.quorum;
        }

        // The survey has checked these batches.
        for batch in batches(&self.contents.batches).flatten() {
            let batch = decode_batch(&batch).map_err(|source| MetadataLogError::Records {
                dir: self.dir.clone(),
                source,
            })?;
            apply(&mut self.loader, &batch)?;
            for (_, record) in control_records(&batch) {
                match record {
                    ControlRecord::KRaftVersion(level) => {
                        self.quorum.kraft_version = level.kraft_version
                    }
                    ControlRecord::Voters(voters) => self.quorum.voters = Some(voters.clone()),
                    _ => {}
                }
            }
            self.batches.push(batch);
        }
        Ok(())
    }

    pub(super) fn node_id(&self) -> Option<i32> {
        self.meta.as_ref().map(|meta| meta.node_id)
    }

    /// Whether this copy has records that `best` would have too if both were of one history.
    pub(super) fn contradicts(&self, best: &Self) -> bool {
        if self.committed_offset > best.survey.end.offset || self.is_unknown_to(best) {
            return true;
        }

        self.batches.iter().any(|batch| {
            let found = best
                .batches
                .partition_point(|other| other.last_offset < batch.base_offset);
            let Some(other) = best.batches.get(found) else {
                return false;
            };
            let is_replaced = other.base_offset <= batch.base_offset
                && BatchIdentity::of(other) != BatchIdentity::of(batch);

            // In one history, only a later leader replaces a batch, and only an uncommitted one.
            let must_stay = batch.last_offset < self.committed_offset
                || batch.leader_epoch == other.leader_epoch
                || batch.base_offset == 0 && !self.loader.image().topics.is_empty();
            is_replaced && must_stay
        })
    }

    /// Whether `best` knows none of this copy's topics, and neither its broker nor any other. That tells a history whose
    /// snapshot hides the batches to compare.
    fn is_unknown_to(&self, best: &Self) -> bool {
        is_unrelated(self.loader.image(), best.loader.image(), self.node_id())
    }

    pub(super) fn summary(&self) -> CopySummary {
        let image = self.loader.image();
        CopySummary {
            path: self.dir.clone(),
            node_id: self.node_id(),
            epoch: self.survey.end.epoch,
            end_offset: self.survey.end.offset,
            last_timestamp_ms: Some(image.provenance.last_timestamp_ms).filter(|ms| *ms >= 0),
            topic_count: image.topics.len(),
            damage: self.survey.finding().map(ToString::to_string),
        }
    }
}

fn folder_of(disk: &dyn Disk, path: &Path) -> PathBuf {
    let name = path.file_name().and_then(|name| name.to_str());
    let is_folder = name
        .and_then(parse_folder_name)
        .is_some_and(|(partition, kind)| {
            partition == metadata_name() && matches!(kind, FolderKind::Current | FolderKind::Stray)
        });
    let inner = path.join(metadata_name().to_string());
    let is_log_dir =
        disk.metadata(&inner).is_ok() || disk.metadata(&path.join("meta.properties")).is_ok();
    if is_log_dir && !is_folder {
        inner
    } else {
        path.to_owned()
    }
}

/// Returns the index of the copy to go on with: by Raft's rule, the one with the latest epoch, and then the longest. The
/// first copy is the node's own.
///
/// That rule holds only within one history. A controller that was formatted again has another, which must not win by
/// its epoch. So the node's own copy is passed over if it contradicts one that the person has named.
pub(super) fn choose(copies: &[MetadataCopy]) -> Result<usize, RecoveryError> {
    let best_from = |first: usize| {
        let usable = (first..copies.len()).filter(|index| copies[*index].survey.has_metadata);
        // The earlier one wins a tie.
        usable.rev().max_by_key(|index| copies[*index].survey.end)
    };
    let against = |best: usize| {
        copies[1..]
            .iter()
            .find(|copy| copy.contradicts(&copies[best]))
    };

    let mut best = best_from(0).ok_or(RecoveryError::NoCopy)?;
    if best == 0 && against(0).is_some() {
        best = best_from(1).unwrap_or(0);
    }
    match against(best) {
        Some(other) => Err(RecoveryError::Histories {
            one: copies[best].dir.clone(),
            other: other.dir.clone(),
        }),
        None => Ok(best),
    }
}
