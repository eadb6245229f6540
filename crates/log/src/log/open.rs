//! Opening a partition's folder, whatever state the last stop left it in.

use std::fmt;
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::AtomicBool;

use arc_swap::ArcSwap;

use super::abort_search;
use super::damage::DamageState;
use super::flush::FlushState;
use super::journaled::JournalState;
use super::manifest::{ManifestFile, ManifestStore};
use super::recovery::{self, RecoveredLog};
use super::snapshots::Snapshots;
use super::{
    CompactionState, EpochCache, LockedState, Log, LogOffsets, PendingDeletions, RetentionState,
    RewriteControl, SegmentList, Segments,
};
use crate::config::LogConfig;
use crate::disk::Disk;
use crate::epochs::LeaderEpochs;
use crate::error::StorageError;
use crate::files::PartitionDir;
use crate::files::open_files::OpenFiles;
use crate::producers::ProducerStates;
use crate::segment::{Appender, Segment};
use crate::sync::Mutex;

/// The inputs for opening a partition's log.
#[derive(Clone, Debug)]
pub struct LogOpening {
    /// The folder, which exists.
    pub dir: PathBuf,
    /// The settings.
    pub config: Arc<LogConfig>,
    /// The log start that was checkpointed, 0 without.
    pub log_start_offset: i64,
    /// The recovery point that was checkpointed, 0 without.
    pub recovery_point: i64,
    /// The high watermark that was checkpointed, 0 without. A log that ends below it is suspect.
    pub high_watermark: i64,
    /// The offset up to which the log was compacted by its checkpoint, 0 without.
    pub compacted_to: i64,
    /// The broker that has used the directory last.
    pub last_writer: LastWriter,
    /// Whether the last stop was clean, so that nothing needs to be verified.
    pub was_clean: bool,
    /// Whether offsets that are missing between segments are known to be lost ones: the log was never
    /// compacted.
    pub is_contiguous: bool,
    /// The time.
    pub now_ms: i64,
}

/// The broker that has used a log directory last. It determines how much of a manifest applies.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LastWriter {
    /// A release that keeps the manifests up to date.
    ThisRelease,
    /// Release 0.3.0, whose marker files are imported.
    Release030,
    /// Apache Kafka or an earlier release, which may have changed any segment and offset.
    Other,
    /// The checkpoint that would show it is missing or damaged.
    Unknown,
}

impl LastWriter {
    /// Whether it is known to have listed its segments and sealed their transaction indexes.
    pub(super) fn lists_segments(self) -> bool {
        matches!(self, Self::ThisRelease | Self::Release030)
    }
}

/// The repairs that opening a log has made.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct RecoveryReport {
    /// Segments whose batches were verified.
    pub segments_verified: usize,
    /// The truncation that recovery made, if any.
    pub truncation: Option<Truncation>,
    /// The first offset that is missing between two segments. The later records are kept, since they
    /// may be the only copy.
    pub gap: Option<i64>,
    /// All other repairs, each as a sentence.
    pub repairs: Vec<String>,
}

/// A log was cut at its first batch that is not whole and intact.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Truncation {
    /// The log end after the truncation.
    pub offset: i64,
    /// Bytes that were cut off, those of later segments included.
    pub bytes: u64,
    /// The reason why the first discarded batch is invalid.
    pub reason: String,
}

impl RecoveryReport {
    /// Whether there is nothing to report.
    pub fn is_empty(&self) -> bool {
        self.truncation.is_none() && self.gap.is_none() && self.repairs.is_empty()
    }
}

impl fmt::Display for RecoveryReport {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} segments verified", self.segments_verified)?;
        if let Some(Truncation {
            offset,
            bytes,
            reason,
        }) = &self.truncation
        {
            write!(f, "; {bytes} bytes truncated at offset {offset} ({reason})")?;
        }
        if let Some(gap) = self.gap {
            write!(f, "; records from offset {gap} onward are missing")?;
        }
        self.repairs
            .iter()
            .try_for_each(|repair| write!(f, "; {repair}"))
    }
}

/// The state of a log as its folder or its summary has it.
pub(super) struct LogContents {
    pub(super) segments: Segments,
    pub(super) producers: ProducerStates,
    pub(super) snapshots: Snapshots,
    pub(super) epochs: LeaderEpochs,
}

impl Log {
    /// Opens the log in an existing folder. After an unclean stop, batches from the recovery point on are
    /// verified, and indexes, producer state and leader epochs are made to agree with them.
    ///
    /// The log is cut at a bad batch that may be a torn write. One that was committed or flushed is damage: the
    /// batches behind it stay, and the log is [suspect](Self::damage). The high watermark starts at the log start.
    pub fn open(
        disk: Arc<dyn Disk>,
        files: Arc<OpenFiles>,
        opening: LogOpening,
    ) -> Result<(Self, RecoveryReport), StorageError> {
        let home = PartitionDir::new(disk, files, opening.dir.clone());
        let RecoveredLog {
            opening,
            mut contents,
            manifest,
            report,
        } = recovery::recover(&home, opening)?;

        // The topic id is synced before a log's first record. It may be unsynced only in an empty
        // log or after an unclean stop, and the next append then syncs it.
        if !opening.was_clean || contents.segments.iter().all(|segment| segment.size() == 0) {
            home.topic_id_changed();
        }
        if !opening.was_clean {
            // These snapshots may be only in the page cache, so the next flush syncs them.
            contents.snapshots.unsynced_from(opening.recovery_point);
        }

        let is_damage_unsaved = manifest.is_unsaved() && !manifest.manifest().damage.is_empty();
        let log = Self::assemble(home, opening, contents, manifest);
        if is_damage_unsaved {
            log.damage.note_unsaved();
        }
        // A tiered log keeps its first producer snapshot twice. This restores either file from the other.
        log.reconcile_first_snapshot();
        Ok((log, report))
    }

    /// Returns the empty log of a folder that was just made.
    pub(crate) fn in_new_folder(
        disk: Arc<dyn Disk>,
        files: Arc<OpenFiles>,
        opening: LogOpening,
    ) -> Self {
        let home = PartitionDir::new(disk, files, opening.dir.clone());
        home.topic_id_changed();
        home.folder_changed();
        let contents = LogContents {
            segments: vec![Arc::new(Segment::empty(&home, opening.log_start_offset))],
            producers: ProducerStates::starting_at(opening.log_start_offset),
            snapshots: Snapshots::default(),
            epochs: LeaderEpochs::default(),
        };
        Self::assemble(home, opening, contents, ManifestFile::default())
    }

    pub(super) fn assemble(
        home: Arc<PartitionDir>,
        opening: LogOpening,
        contents: LogContents,
        manifest: ManifestFile,
    ) -> Self {
        let LogContents {
            segments,
            producers,
            snapshots,
            mut epochs,
        } = contents;

        let end_offset = producers.end_offset();
        // A tiered log may start below its first local segment.
        let start_offset_min = if opening.config.is_tiered {
            0
        } else {
            segments[0].base_offset()
        };
        let log_start_offset = opening.log_start_offset.max(start_offset_min);

        // The checkpoint may have epochs of records that were lost or deleted since it was written.
        epochs.truncate_from_end(end_offset);
        epochs.truncate_from_start(log_start_offset);

        let recovery_point = if opening.was_clean {
            end_offset
        } else {
            opening.recovery_point.min(end_offset)
        };
        let log = Self {
            home,
            config: ArcSwap::new(opening.config),
            segments: SegmentList::new(segments),
            offsets: LogOffsets::new(log_start_offset, end_offset),
            epochs: EpochCache::new(epochs),
            state: Mutex::new(LockedState {
                appender: Appender::new(opening.now_ms),
                producers,
                snapshots,
                deletions: PendingDeletions::default(),

                is_replacing: false,
                is_changed: false,
                is_closed: false,
                // The replica has begun no epoch yet.
                leader_epoch: -1,
                is_alone: false,
                unverified: Vec::new(),
            }),
            flush: FlushState::new(recovery_point),
            journaled: JournalState::default(),
            rewrites: RewriteControl::default(),
            compaction: CompactionState::new(log_start_offset),
            retention: RetentionState::default(),
            prepared: Mutex::default(),
            damage: DamageState::new(manifest.manifest().damage.clone()),
            manifest: ManifestStore::new(manifest),
            is_failed: AtomicBool::new(false),
        };
        // This also publishes the last stable offset, and raises the high watermark to the first local offset.
        log.set_high_watermark(log_start_offset);
        abort_search::survey(&log);
        log
    }
}
