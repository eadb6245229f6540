//! The outputs of a share state shard.

use klamm_protocol::ErrorCode;

use super::record::ShareStateRecord;
use super::state::ShareStateBatch;
use crate::answer::RequestId;

/// The answer to one request. Every request gets exactly one.
#[derive(Debug, Clone, PartialEq)]
#[must_use]
pub struct ShareStateAnswer {
    /// The request it belongs to.
    pub request: RequestId,
    /// The result to send.
    pub result: ShareStateResult,
}

/// The result of a request about a share partition.
pub type ShareStateResult = Result<ShareStateReply, ErrorCode>;

/// The response to a successful request.
#[derive(Debug, Clone, PartialEq)]
pub enum ShareStateReply {
    /// The change is stored.
    Stored,
    /// To `read`.
    State {
        /// The state's epoch, which a later write must carry.
        state_epoch: i32,
        /// The offset to start at; −1 leaves it to the group's settings.
        start_offset: i64,
        /// The records whose state is known.
        batches: Vec<ShareStateBatch>,
    },
    /// To `read_summary`.
    Summary {
        /// The state's epoch.
        state_epoch: i32,
        /// The epoch of the partition's leader.
        leader_epoch: i32,
        /// All records below are finished; −1 if nobody has begun.
        start_offset: i64,
        /// How many records from there on are finished; −1 if nobody has begun.
        delivery_complete_count: i32,
    },
}

/// The outputs of one input.
#[derive(Debug, Default, PartialEq)]
#[must_use]
pub struct ShareStateStep {
    /// May leave at once.
    pub answers: Vec<ShareStateAnswer>,
    /// Must be appended to the shard's partition before its next input.
    pub write: Option<ShareStateWrite>,
}

/// Records for one batch, and the answer that leaves when they are committed.
#[derive(Debug, PartialEq)]
#[must_use]
pub struct ShareStateWrite {
    /// At least one; to be appended in this order, as one batch.
    pub records: Vec<ShareStateRecord>,
    pub(super) answer: Option<ShareStateAnswer>,
}

pub(super) fn refused(request: RequestId, error: ErrorCode) -> ShareStateAnswer {
    ShareStateAnswer {
        request,
        result: Err(error),
    }
}
