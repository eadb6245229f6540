//! Loading a snapshot from the leader, piece by piece (KIP-630).
//!
//! The pieces go to a file of their own beside the snapshots, which gets its name once it is whole, checked
//! and durable.

use std::pin::Pin;
use std::sync::Arc;

use klamm_log::disk::{self, File};
use klamm_metadata::snapshot::{QuorumRecords, Snapshot, SnapshotId};
use klamm_metadata::{ApplyError, MetadataImage, Provenance};
use klamm_protocol::ErrorCode;
use klamm_protocol::messages::FetchSnapshotResponse;
use klamm_quorum::ReplicaKey;
use klamm_quorum::wire::{SnapshotPiece, SnapshotRequest};
use klamm_text::endpoint::HostPort;

use super::metadata_log::{MetadataLog, MetadataLogError};
use super::outbound::{Outbound, PeerAnswer};
use crate::environment::ExecutorStopped;
use crate::limits::SNAPSHOT_BYTES_MAX;
use crate::peers::PeerError;

/// A snapshot that is being downloaded.
pub(super) struct Download {
    pub(super) id: SnapshotId,
    /// The leader.
    pub(super) from: i32,
    /// The epoch it leads.
    pub(super) epoch: i32,
    pub(super) loading: Pin<Box<dyn Future<Output = Result<LoadedSnapshot, DownloadError>>>>,
}

/// A downloaded snapshot, replayed into an image.
pub(super) struct LoadedSnapshot {
    pub(super) image: Result<MetadataImage, ApplyError>,
    pub(super) quorum: QuorumRecords,
}

impl LoadedSnapshot {
    fn new(id: SnapshotId, snapshot: Snapshot) -> Self {
        let provenance = Provenance {
            last_offset: id.end_offset - 1,
            last_epoch: id.epoch,
            last_timestamp_ms: snapshot.last_contained_log_timestamp_ms,
        };
        Self {
            image: MetadataImage::from_snapshot(&snapshot.records, provenance),
            quorum: snapshot.quorum,
        }
    }
}

/// Why a snapshot could not be loaded.
#[derive(Debug, thiserror::Error)]
pub(super) enum DownloadError {
    #[error("the address of the metadata quorum leader is unknown")]
    NoAddress,
    #[error(transparent)]
    Peer(#[from] PeerError),
    #[error("the leader returned {0}")]
    Refused(ErrorCode),
    #[error("the leader sent a snapshot chunk that does not start at byte {position}")]
    OtherPiece { position: i64 },
    #[error("the snapshot has {size} bytes, more than the limit of {SNAPSHOT_BYTES_MAX}")]
    TooLarge { size: i64 },
    #[error(transparent)]
    Log(#[from] MetadataLogError),
    #[error("cannot write the snapshot file: {0}")]
    Write(std::io::Error),
    #[error(transparent)]
    Stopped(#[from] ExecutorStopped),
}

/// The snapshot to download, and the node that has it.
pub(super) struct Source {
    pub(super) id: SnapshotId,
    pub(super) from: i32,
    pub(super) epoch: i32,
    pub(super) address: Option<HostPort>,
    /// This node, which loads it.
    pub(super) replica: ReplicaKey,
    /// `controller.quorum.fetch.snapshot.max.bytes`.
    pub(super) piece_bytes_max: i32,
}

impl Download {
    pub(super) fn start(outbound: &Outbound, log: Arc<MetadataLog>, source: Source) -> Self {
        let Source {
            id, from, epoch, ..
        } = source;
        let loader = Loader {
            environment: outbound.environment().clone(),
            peers: outbound.peers().clone(),
            cluster_id: outbound.config().cluster_id.clone(),
            timeout: outbound.config().request_timeout,
            answers: outbound.answers(),
            log,
            source,
        };
        Self {
            id,
            from,
            epoch,
            loading: Box::pin(loader.load()),
        }
    }
}

struct Loader {
    environment: crate::environment::Environment,
    peers: Arc<crate::peers::Peers>,
    cluster_id: String,
    timeout: std::time::Duration,
    answers: tokio::sync::mpsc::UnboundedSender<PeerAnswer>,
    log: Arc<MetadataLog>,
    source: Source,
}

impl Loader {
    async fn load(self) -> Result<LoadedSnapshot, DownloadError> {
        let log = self.log.clone();
        let id = self.source.id;
        // `blocking` runs disk work on a helper thread. Its own error says that the node is stopping.
        let file = self
            .environment
            .blocking_for_quorum(move || log.begin_snapshot(id))
            .await??;
        let file: Arc<dyn File> = Arc::from(file);

        let mut position = 0;
        loop {
            let (piece, bytes) = self.piece(position).await?;
            position += piece.length as i64;
            let to = file.clone();
            let at = piece.position as u64;
            let write = move || disk::write_all_at(&*to, &mut [std::io::IoSlice::new(&bytes)], at);
            self.environment
                .blocking_for_quorum(write)
                .await?
                .map_err(DownloadError::Write)?;

            // Progress shows that the leader is alive, and restarts the fetch timeout. The driver may be gone.
            let _ = self
                .answers
                .send(PeerAnswer::snapshot_progress(self.source.from));
            // `size` is that of the whole snapshot.
            if position >= piece.size {
                break;
            }
        }

        // The file is synced and replayed here, and gets its name when the driver installs it.
        let log = self.log.clone();
        let load = move || {
            let snapshot = log.check_snapshot(id, &*file);
            snapshot.map(|snapshot| LoadedSnapshot::new(id, snapshot))
        };
        Ok(self.environment.blocking_for_quorum(load).await??)
    }

    async fn piece(&self, position: i64) -> Result<(SnapshotPiece, Vec<u8>), DownloadError> {
        let Source {
            id,
            epoch,
            replica,
            piece_bytes_max,
            ..
        } = self.source;
        let HostPort { host, port } = self
            .source
            .address
            .as_ref()
            .ok_or(DownloadError::NoAddress)?;

        let request = SnapshotRequest {
            replica,
            epoch,
            id,
            position,
            max_bytes: piece_bytes_max,
        };
        let request = request.to_wire(&self.cluster_id);
        let response: FetchSnapshotResponse<'static> =
            self.peers.call(host, *port, &request, self.timeout).await?;

        let (piece, bytes) = SnapshotPiece::from_wire(response).map_err(DownloadError::Refused)?;
        piece.info.error.check().map_err(DownloadError::Refused)?;
        // An empty piece would make `load` ask for the same position for ever.
        if piece.id != id || piece.position != position || bytes.is_empty() {
            return Err(DownloadError::OtherPiece { position });
        }
        if piece.size > SNAPSHOT_BYTES_MAX as i64 {
            return Err(DownloadError::TooLarge { size: piece.size });
        }
        Ok((piece, bytes))
    }
}
