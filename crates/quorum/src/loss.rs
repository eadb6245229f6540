//! The data that a replica's disk has lost, as detected at startup.

use crate::log_state::OffsetAndEpoch;

/// The data that a replica has lost. The default is no loss.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Loss {
    /// `Some` while the log lacks records that it has had.
    pub end: Option<LostEnd>,
    /// Whether the replica may have been in a later epoch than it knows, or has forgotten its vote.
    pub is_vote_lost: bool,
}

/// The end of a log before it was damaged.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LostEnd {
    /// The replica has acknowledged nothing behind this end.
    At {
        /// The former end.
        end: OffsetAndEpoch,
        /// How many voters the log had there.
        voter_count: usize,
    },
    /// Nothing tells.
    Unknown,
}

impl Loss {
    /// Whether nothing is lost.
    pub fn is_none(&self) -> bool {
        *self == Self::default()
    }

    /// Whether a log that ends at `end` has all that is lost, or a later leader's records in its place.
    pub fn is_covered_by(&self, end: OffsetAndEpoch) -> bool {
        match self.end {
            None => true,
            Some(LostEnd::At { end: former, .. }) => end >= former,
            Some(LostEnd::Unknown) => false,
        }
    }
}
