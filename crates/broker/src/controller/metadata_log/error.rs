//! The errors of the metadata log, and which of them a repair may cure.

use std::io;
use std::path::{Path, PathBuf};

use klamm_log::{ReadError, StorageError};
use klamm_metadata::log_batch::LogBatchError;
use klamm_metadata::snapshot::SnapshotError;
use klamm_quorum::election_state::ElectionStateError;
use klamm_records::BatchError;

use crate::controller::stored::is_evidence;

/// The metadata log cannot be used as it is.
#[derive(Debug, thiserror::Error)]
pub enum MetadataLogError {
    /// The disk refused.
    #[error(transparent)]
    Storage(#[from] StorageError),
    /// The log cannot be read.
    #[error("the metadata log cannot be read: {0}")]
    Read(#[from] ReadError),
    /// The log takes no batch.
    #[error("cannot append to the metadata log: {0}")]
    Append(#[from] klamm_log::AppendError),
    /// A file of the folder cannot be read or written.
    #[error("{}: {source}", path.display())]
    File {
        /// The file.
        path: PathBuf,
        /// The operating system's error.
        source: io::Error,
    },
    /// A batch is damaged.
    #[error("{}: the metadata log is damaged after offset {offset}: {source}", dir.display())]
    Batch {
        /// The log's folder.
        dir: PathBuf,
        /// Everything before it is intact.
        offset: i64,
        /// The reason why the batch is invalid.
        source: BatchError,
    },
    /// Between two batches some are missing, which no controller leaves out.
    #[error("{}: the metadata log has a gap between offsets {offset} and {found}", dir.display())]
    Gap {
        /// The log's folder.
        dir: PathBuf,
        /// Everything before it is intact.
        offset: i64,
        /// The first offset behind the gap.
        found: i64,
    },
    /// A batch has another offset or epoch than the log has at its place.
    #[error("{}: the batch at offset {offset} of the metadata log is out of order", dir.display())]
    Misplaced {
        /// The log's folder.
        dir: PathBuf,
        /// Everything before it is intact.
        offset: i64,
    },
    /// The indexes or checkpoints contradict the batches.
    #[error("{}: an index or checkpoint of the metadata log does not match its batches", dir.display())]
    Derived {
        /// The log's folder.
        dir: PathBuf,
    },
    /// A batch's records are of newer software, or never were what a controller writes.
    #[error("{}: the metadata log cannot be read: {source}", dir.display())]
    Records {
        /// The log's folder.
        dir: PathBuf,
        /// Which record it is, and what is wrong with it.
        source: LogBatchError,
    },
    /// A batch is damaged in a way that hides those behind it.
    #[error("{}: nothing can be read from offset {offset} onward, although the log ends at {end}: the log is \
        damaged on disk", dir.display())]
    Unreadable {
        /// The folder.
        dir: PathBuf,
        /// The offset at which reading stopped.
        offset: i64,
        /// The log end offset.
        end: i64,
    },
    /// A snapshot is damaged.
    #[error("{}: {source}", path.display())]
    Snapshot {
        /// The file.
        path: PathBuf,
        /// The reason why the snapshot is invalid.
        source: SnapshotError,
    },
    /// The election state is damaged.
    #[error("{}: {source}", path.display())]
    ElectionState {
        /// The file.
        path: PathBuf,
        /// The reason why the election state is invalid.
        source: ElectionStateError,
    },
}

impl MetadataLogError {
    pub(crate) fn file(path: &Path, source: io::Error) -> Self {
        Self::File {
            path: path.to_owned(),
            source,
        }
    }

    /// Whether a file's content or an unreadable part of it may be the cause, so that writing it again may help.
    pub(crate) fn may_be_damage(&self) -> bool {
        match self {
            Self::Storage(error) | Self::Read(ReadError::Storage(error)) => {
                is_evidence(&error.source)
                    && (error.is_damage()
                        || error.operation == "read"
                        || error.postpones_truncation()
                        || error.source.kind() == io::ErrorKind::NotFound)
            }
            Self::File { source, .. } => is_evidence(source),
            Self::Append(_) | Self::Records { .. } => false,
            _ => true,
        }
    }
}
