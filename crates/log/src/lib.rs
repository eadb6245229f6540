//! The partition log on disk.
//!
//! [`LogDirs`] is a node's log directories, a [`Log`] is one partition in one of them. Everything goes
//! through the [`disk`] seam, has Kafka's file formats, and takes the time from its caller.
//!
//! Three rules run through the crate:
//! - positions and offsets, not cursors: files are read and written at given places, so readers share them
//!   freely;
//! - what a reader may see is published after it is written, and never changes below that;
//! - the log file is the truth: indexes, snapshots and checkpoints can be made again from it.

pub mod bounds;
mod checkpoint;
mod config;
mod dirs;
pub mod disk;
pub mod dump;
mod epochs;
mod error;
mod files;
mod forgiving;
mod index;
mod journal;
mod log;
mod producers;
mod published;
pub mod remote;
mod scan;
mod segment;
pub mod sync;
mod unpacking;
mod verify;
mod volume;

pub use checkpoint::{
    CleanShutdown, MetaProperties, OffsetCheckpoint, PartitionMetadata, read_offsets,
};
pub use config::LogConfig;
pub use dirs::{
    Catalog, Checkpointer, Claim, CopyProgress, CreateError, CutFolders, DeletedTopic, Directories,
    DirectoryDescription, DirsError, FailedReplica, HeldReplica, LoadReport, Loading, LogDirectory,
    LogDirs, Move, MoveError, Moves, Placement, Removal, RemovalCause, Replacement,
    ReplacementError, ReplacementSource, Replica, ReplicaDescription, ScrubSchedule, Suspects,
    Trash, TrashError, TrashKind, TrashListing, TrashedFolder,
};
pub use epochs::EpochEnd;
pub use error::StorageError;
pub use files::FileHandle;
pub use files::open_files::OpenFiles;
pub use files::trash::{CutDescription, REASON_FILE};
pub use index::{
    AbortedTransaction, OffsetPosition, TimestampOffset, read_offset_index, read_time_index,
    read_transaction_index,
};
pub use journal::{Journal, Retirement, has_journal};
pub use log::{
    AppendError, Appended, Cleanable, CleanerLimits, Compacted, CompactionError, DamageKind,
    DamageList, DamageTracker, DamagedRange, DeletedSegments, FileSlice, Filled, FlushDue,
    FlushOutcome, Hole, Inspected, LastWriter, LeaderAppend, Log, LogOpening, LogRepair,
    ManifestWriter, Offer, Pace, ReadError, ReadHint, RecoveryReport, ScrubPosition, ScrubStep,
    Scrubber, Slice, Truncation, stored_damage,
};
pub use log::{
    Cleaner, ClosedSegment, Flusher, JournalWriter, Lifecycle, LocalSegments, LocalTier, LogReader,
    LogRetention, LogWriter, PreparedTruncation, ProducerTable, SegmentSummary, TierStart,
    TierStartError, Truncator, flush_together, sync_records,
};
pub use producers::{
    AppendOrigin, BatchMetadata, ProducerError, ProducerState, VerificationGuard, read_snapshot,
};
pub use segment::RecordPosition;
pub use unpacking::unpack;
pub use verify::{Finding, verify};
