//! FetchSnapshot v0–1, on the controller listener: a piece of a metadata snapshot (KIP-630), from its file to
//! the socket.
//!
//! The snapshot that formatting wrote is not given out: its records are in the log of the first leader.

use std::io;
use std::os::fd::BorrowedFd;
use std::sync::Arc;

use klamm_log::disk::File;
use klamm_metadata::snapshot::SnapshotId;
use klamm_net::{FileSlice, FileSource};
use klamm_protocol::messages::{FetchSnapshotRequest, FetchSnapshotResponse};
use klamm_protocol::{ErrorCode, Reader};
use klamm_quorum::message::EpochInfo;
use klamm_quorum::wire::{SnapshotPiece, SnapshotRequest, check_cluster_id};

use crate::broker::Broker;
use crate::controller::{
    MetadataLog, ReplicaRequest, ReplicaResponse, SnapshotFile, SuspectedDamage,
};
use crate::requests::RequestContext;
use crate::response::{HandlerResult, Outcome, RequestError, Responder, Response};

pub(crate) fn handle(context: &RequestContext<'_>, mut body: Reader<'_>) -> HandlerResult {
    let request: FetchSnapshotRequest<'_> = context.decode(&mut body)?;
    let checked = check_cluster_id(request.cluster_id.as_deref(), context.broker.cluster_id())
        .and_then(|()| SnapshotRequest::from_wire(&request));
    let wanted = match checked {
        Ok(wanted) => wanted,
        Err(error_code) => {
            return context.respond(&FetchSnapshotResponse {
                error_code,
                ..Default::default()
            });
        }
    };

    Ok(Outcome::Later(Box::pin(run(
        context.broker.clone(),
        context.responder(),
        context.peer.listener.clone(),
        wanted,
    ))))
}

async fn run(
    broker: Arc<Broker>,
    responder: Responder,
    listener: Arc<str>,
    wanted: SnapshotRequest,
) -> Result<Response, RequestError> {
    // This node's replica of the metadata log decides whether the request is served, and names the quorum's leader.
    let asked = broker
        .controller()
        .ask_replica(|reply| ReplicaRequest::FetchSnapshot(wanted, reply))
        .await;
    let ReplicaResponse {
        answer: info,
        leader,
        log,
    } = asked.map_err(|_| RequestError::Stopping)?;

    let found = match info.error {
        ErrorCode::NONE => {
            let opened = broker
                .environment()
                .blocking_for_quorum(move || find(&log, &wanted))
                .await;
            opened.map_err(|_| RequestError::Stopping)?
        }
        error => Err(error),
    };

    let (piece, slices) = match found {
        Ok((size, slice)) => {
            let id = wanted.id;
            let position = wanted.position;
            let length = slice.length;
            let slices = Some(slice)
                // The slice is empty if `max_bytes` allows no byte.
                .filter(|slice| slice.length > 0)
                .into_iter()
                .collect();
            (
                SnapshotPiece {
                    info,
                    id,
                    size,
                    position,
                    length,
                },
                slices,
            )
        }
        Err(error) => (
            SnapshotPiece::refused(EpochInfo { error, ..info }, wanted.id),
            Vec::new(),
        ),
    };

    // Sending a slice that is not in the page cache would make the worker wait for the disk.
    let cold = slices
        .iter()
        .filter(|slice| !slice.is_cached())
        .cloned()
        .collect();
    warm(&broker, cold).await?;
    responder.encode_with_slices(&piece.to_wire(leader.on(&listener).as_ref()), slices)
}

/// Loads slices into the page cache on a helper thread, so that the worker does not wait for the disk.
async fn warm(broker: &Broker, cold: Vec<FileSlice>) -> Result<(), RequestError> {
    if cold.is_empty() {
        return Ok(());
    }
    let warmed = broker
        .environment()
        .blocking_for_quorum(move || cold.iter().try_for_each(FileSlice::warm))
        .await;

    if let Err(error) = warmed.map_err(|_| RequestError::Stopping)? {
        // The connection meets the same error when it sends, and ends.
        tracing::error!("a snapshot cannot be read: {error}");
    }
    Ok(())
}

/// Returns the size of the snapshot's file, and the piece of it that is wanted.
fn find(log: &MetadataLog, wanted: &SnapshotRequest) -> Result<(i64, FileSlice), ErrorCode> {
    let opened = match wanted.id {
        SnapshotId::BOOTSTRAP => None,
        // The checksums are verified only for the first piece, since a download that fails begins there again.
        id if wanted.position == 0
            && log.is_snapshot_intact(id).is_ok_and(|is_intact| !is_intact) =>
        {
            // This has the metadata log's files checked. The damaged snapshot is answered as not found.
            log.doubt(SuspectedDamage::Snapshot);
            None
        }
        id => log.open_snapshot(id).map_err(|error| {
            tracing::error!("cannot read a metadata snapshot that another node requested: {error}");
            ErrorCode::UNKNOWN_SERVER_ERROR
        })?,
    };
    let SnapshotFile { file, size } = opened.ok_or(ErrorCode::SNAPSHOT_NOT_FOUND)?;

    let position = u64::try_from(wanted.position).map_err(|_| ErrorCode::POSITION_OUT_OF_RANGE)?;
    let left = size
        .checked_sub(position)
        .filter(|left| *left > 0)
        .ok_or(ErrorCode::POSITION_OUT_OF_RANGE)?;
    let length = left.min(wanted.max_bytes.max(0) as u64) as usize;
    Ok((
        size as i64,
        FileSlice {
            source: Arc::new(SentFile(file)),
            position,
            length,
        },
    ))
}

/// A snapshot's file that answers are sent from.
struct SentFile(Box<dyn File>);

impl FileSource for SentFile {
    fn as_fd(&self) -> Option<BorrowedFd<'_>> {
        self.0.descriptor()
    }

    fn is_cached(&self, position: u64, length: usize) -> bool {
        self.0.is_cached(position, length)
    }

    fn prefetch(&self, position: u64, length: usize) {
        self.0.prefetch(position, length);
    }

    fn read_at(&self, buffer: &mut [u8], position: u64) -> io::Result<usize> {
        self.0.read_at(buffer, position)
    }
}
