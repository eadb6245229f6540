//! Keeps a node from following a quorum that has another history, such as controllers that were formatted again.
//!
//! Such a quorum has the cluster's id, and counts offsets and epochs from the start. KRaft's messages cannot tell it from
//! the old one, so a node would cut or replace what may be the last copy of the metadata. It would also append one
//! history to another. Voters and observers make the same checks:
//! - The quorum cuts no record that an earlier run has seen committed.
//! - A node first fetches its last committed batch again, and compares it.
//! - A node's log never ends within a batch of its leader.
//! - A node loads no snapshot that knows neither its brokers nor any of its topics.

use klamm_metadata::log_batch::{BatchContents, LogBatch};
use klamm_metadata::{MetadataImage, MetadataRecord};
use klamm_protocol::ErrorCode;
use klamm_quorum::message::{Fetched, FetchedContents, Request};
use klamm_quorum::{Quorum, ReplicaKey};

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

/// How far a node has compared its log with the leader's.
pub(super) struct History {
    /// The batch that every Fetch asks for, until a leader has answered.
    witness: Option<BatchIdentity>,
    is_confirmed: bool,
}

/// The leader lacks the batch that ends here.
pub(super) struct OtherHistory {
    pub(super) end_offset: i64,
}

impl History {
    /// `witness` is the last committed batch that the node must not lose.
    pub(super) fn new(quorum: &Quorum, witness: Option<BatchIdentity>) -> Self {
        Self {
            witness,
            is_confirmed: quorum.log().end_offset == 0,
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

    /// Makes a Fetch ask for the witness. It has no replica id, because the leader would take its offset for the end of
    /// this node's log, and a voter's end counts towards commits.
    pub(super) fn redirect(&self, request: &mut Request) {
        if let (Request::Fetch(fetch), Some(witness)) = (request, self.witness) {
            fetch.replica = ReplicaKey::of_id(-1);
            fetch.offset = witness.base_offset;
            fetch.last_fetched_epoch = witness.leader_epoch;
        }
    }

    /// Judges the answer to a Fetch, whose first batch is `first`. An answer about the witness is emptied, since it
    /// says nothing about the log's end.
    pub(super) fn judge(
        &mut self,
        quorum: &Quorum,
        fetched: &mut Fetched,
        first: Option<&LogBatch>,
    ) -> Result<(), OtherHistory> {
        if fetched.info.error != ErrorCode::NONE {
            return Ok(());
        }
        let Some(witness) = self.witness else {
            // A late response of an earlier leader may have batches that were never committed.
            let end_offset = quorum.log().end_offset;
            let spans_end = |batch: &LogBatch| {
                batch.base_offset < end_offset && end_offset <= batch.last_offset
            };
            if fetched.info.epoch == quorum.epoch() && first.is_some_and(spans_end) {
                return Err(OtherHistory { end_offset });
            }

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

/// Whether `other` cannot have come from the image of the node `node_id`. In one history, an operator would have had to
/// delete every topic, and to unregister either that node's broker or all brokers.
pub(crate) fn is_unrelated(
    own: &MetadataImage,
    other: &MetadataImage,
    node_id: Option<i32>,
) -> bool {
    let is_unknown = |broker_id: &i32| other.cluster.broker(*broker_id).is_none();
    let broker_ids: Vec<i32> = own.cluster.brokers().map(|broker| broker.id).collect();
    let own_broker = node_id.filter(|id| broker_ids.contains(id));
    let lacks_brokers = own_broker.is_some_and(|id| is_unknown(&id))
        || !broker_ids.is_empty() && broker_ids.iter().all(is_unknown);

    let mut topics = own.topics.iter();
    lacks_brokers
        && !own.topics.is_empty()
        && topics.all(|topic| other.topics.by_id(topic.id).is_none())
}
