//! Messages between quorum nodes, without the parts of the wire that are always the same. [`crate::wire`]
//! translates.

use klamm_metadata::snapshot::SnapshotId;
use klamm_protocol::ErrorCode;

use crate::log_state::OffsetAndEpoch;
use crate::voters::ReplicaKey;

/// A request to another node.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Request {
    /// Asks for a vote, or whether one would be given.
    Vote(VoteRequest),
    /// Announces the leader to a voter.
    BeginEpoch(BeginEpochRequest),
    /// Tells a voter that the leader steps down.
    EndEpoch(EndEpochRequest),
    /// Asks for records, and for the current leader.
    Fetch(FetchRequest),
}

/// Asks for a vote. A pre-vote (KIP-996) changes nothing at the voter, so a node that was cut off
/// does not disturb the quorum.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct VoteRequest {
    /// Whom the request is for.
    /// The voter that receives the request.
    pub voter: ReplicaKey,
    /// The candidate that requests the vote.
    /// The candidate, which sends it.
    pub candidate: ReplicaKey,
    /// The epoch the candidate is in.
    pub epoch: i32,
    /// The end of the candidate's log.
    pub log_end: OffsetAndEpoch,
    /// Whether this only asks how the vote would go.
    pub pre_vote: bool,
}

/// Announces the epoch's leader to a voter.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct BeginEpochRequest {
    /// The voter that receives the request.
    pub voter: ReplicaKey,
    /// The leader, which sends it.
    pub leader_id: i32,
    /// The epoch it leads.
    pub epoch: i32,
}

/// Tells a voter that the leader steps down.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct EndEpochRequest {
    /// The leader, which sends it.
    pub leader_id: i32,
    /// The epoch it led.
    pub epoch: i32,
    /// The voters that should stand for election, the one with the longest log first.
    pub preferred_candidates: Vec<ReplicaKey>,
}

/// Asks for records from an offset on.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct FetchRequest {
    /// The fetching replica. A reader that is no replica has a negative id.
    pub replica: ReplicaKey,
    /// The epoch it is in.
    pub epoch: i32,
    /// Its log end offset.
    pub offset: i64,
    /// The epoch of its last record.
    pub last_fetched_epoch: i32,
    /// The high watermark that the replica knows, or −1 while it knows none. Before version 18 the
    /// request lacks it, and this is the largest number.
    pub high_watermark: i64,
}

/// A node's listener address.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct NodeAddress {
    /// The node.
    pub id: i32,
    /// Its host.
    pub host: String,
    /// Its port.
    pub port: u16,
}

/// The part that every response has: an error, and the epoch and leader that the other node knows.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct EpochInfo {
    /// The error code, if the request failed.
    pub error: ErrorCode,
    /// The epoch the other node is in.
    pub epoch: i32,
    /// Its leader, if known.
    pub leader_id: Option<i32>,
}

/// The answer to a Vote.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct VoteResponse {
    /// Error, epoch and leader.
    pub info: EpochInfo,
    /// Whether the vote is, or would be, given.
    pub granted: bool,
}

/// The leader's answer to a fetching replica.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum FetchAnswer {
    /// The records from the fetch offset up to `end_offset`. There may be none, and the caller may
    /// then wait for more before it answers.
    Records {
        /// The log's end.
        end_offset: i64,
    },
    /// The fetching replica has to truncate to here and ask again.
    Diverging(OffsetAndEpoch),
    /// The fetching replica has to load this snapshot first.
    Snapshot(SnapshotId),
    /// The request failed with the reply's error.
    Refused,
}

/// The response to a Fetch, without the records themselves.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct FetchReply {
    /// Error, epoch and leader.
    pub info: EpochInfo,
    /// Everything before it is committed; −1 while unknown.
    pub high_watermark: i64,
    /// The range of records, or what the replica must do first.
    pub answer: FetchAnswer,
}

/// The response to a Fetch, as the fetching replica received it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Fetched {
    /// Error, epoch and leader.
    pub info: EpochInfo,
    /// The leader's high watermark.
    pub high_watermark: i64,
    /// The batches, or what the replica must do first.
    pub contents: FetchedContents,
}

/// The contents of a Fetch response.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum FetchedContents {
    /// Whole batches, in order; their bytes stay with the driver.
    Batches(Vec<FetchedBatch>),
    /// The log has to be truncated to here.
    Diverging(OffsetAndEpoch),
    /// This snapshot has to be loaded.
    Snapshot(SnapshotId),
}

/// One batch that was fetched.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct FetchedBatch {
    /// Offset of its first record.
    pub base_offset: i64,
    /// Offset after its last record.
    pub end_offset: i64,
    /// Epoch of the leader that wrote it.
    pub epoch: i32,
}
