//! Keeps a node from following a quorum that has another history, such as controllers that were formatted again.
//!
//! Such a quorum has the cluster's id, and counts offsets and epochs from the start. KRaft's messages cannot tell it from
//! the old one, so a node would cut or replace what may be the last copy of the metadata. Three checks prevent that:
//! - The quorum cuts no record that an earlier run has seen committed.
//! - An observer first fetches its last committed batch again, and compares it.
//! - A broker loads no snapshot that knows neither the broker nor any of its topics.

use klamm_metadata::log_batch::{BatchContents, LogBatch};
use klamm_metadata::{MetadataImage, MetadataRecord};
use klamm_protocol::ErrorCode;
use klamm_quorum::Quorum;
use klamm_quorum::message::{Fetched, FetchedContents, Request};

/// Returns the last batch below `committed_offset` that has changed the metadata. To lose the later ones is no loss.
pub(crate) fn last_change(batches: &[LogBatch], committed_offset: i64) -> Option<&LogBatch> {
    let is_change = |record: &MetadataRecord<'_>| !matches!(record, MetadataRecord::NoOp(_));
    batches.iter().rfind(|batch| match &batch.contents {
        BatchContents::Metadata(records) => {
            batch.last_offset < committed_offset && records.iter().any(is_change)
        }
        BatchContents::Control(_) => false,
    })
}

/// Distinguishes a batch from any other at the same offset. Rewriting the log preserves these fields.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct BatchIdentity {
    pub(crate) base_offset: i64,
    pub(crate) last_offset: i64,
    pub(crate) leader_epoch: i32,
    timestamp_ms: i64,
}

impl BatchIdentity {
    pub(crate) fn of(batch: &LogBatch) -> Self {
        Self {
            base_offset: batch.base_offset,
            last_offset: batch.last_offset,
            leader_epoch: batch.leader_epoch,
            timestamp_ms: batch.timestamp_ms,
        }
    }
}

/// How far an observer has compared its log with the leader's.
pub(super) struct History {
    /// The batch that every Fetch asks for, until a leader has answered.
    witness: Option<BatchIdentity>,
    is_confirmed: bool,
}

/// The leader lacks the committed batch that ends here.
pub(super) struct OtherHistory {
    pub(super) end_offset: i64,
}

impl History {
    pub(super) fn new(quorum: &Quorum, last_change: Option<&LogBatch>) -> Self {
        let is_confirmed = quorum.is_voter() || quorum.log().end_offset == 0;
        Self {
            witness: if is_confirmed {
                None
            } else {
                last_change.map(BatchIdentity::of)
            },
            is_confirmed,
        }
    }

    /// Whether the node may turn to the leader as its controller. A registration would make a broker known to
    /// another history.
    pub(super) fn is_confirmed(&self) -> bool {
        self.is_confirmed
    }

    /// Notes that the leader's records or snapshot continue this log, or that this node leads.
    pub(super) fn confirm(&mut self) {
        self.witness = None;
        self.is_confirmed = true;
    }

    /// Makes a Fetch ask for the witness.
    pub(super) fn redirect(&self, request: &mut Request) {
        if let (Request::Fetch(fetch), Some(witness)) = (request, self.witness) {
            fetch.offset = witness.base_offset;
            fetch.last_fetched_epoch = witness.leader_epoch;
        }
    }

    /// Judges the answer to a Fetch, whose first batch is `first`. An answer about the witness is emptied, since it
    /// says nothing about the log's end.
    pub(super) fn judge(
        &mut self,
        fetched: &mut Fetched,
        first: Option<&LogBatch>,
    ) -> Result<(), OtherHistory> {
        if fetched.info.error != ErrorCode::NONE {
            return Ok(());
        }
        let Some(witness) = self.witness else {
            self.is_confirmed |= matches!(fetched.contents, FetchedContents::Batches(_));
            return Ok(());
        };

        let is_same = match fetched.contents {
            FetchedContents::Batches(_) => first.map(BatchIdentity::of) == Some(witness),
            FetchedContents::Diverging(_) => false,
            // The leader has deleted that part of its log.
            FetchedContents::Snapshot(_) => true,
        };
        if !is_same {
            let end_offset = witness.last_offset + 1;
            return Err(OtherHistory { end_offset });
        }

        self.witness = None;
        fetched.contents = FetchedContents::Batches(Vec::new());
        fetched.high_watermark = -1;
        Ok(())
    }
}

/// Whether a snapshot's image cannot have come from the one that a broker has. In one history, somebody would have had to
/// unregister the broker and to delete every topic.
pub(crate) fn is_unrelated(own: &MetadataImage, loaded: &MetadataImage, node_id: i32) -> bool {
    let mut topics = own.topics.iter();
    own.cluster.broker(node_id).is_some()
        && loaded.cluster.broker(node_id).is_none()
        && !own.topics.is_empty()
        && topics.all(|topic| loaded.topics.by_id(topic.id).is_none())
}
