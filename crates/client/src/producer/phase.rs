//! The states of a transactional producer: sans-IO.

/// The state of a transactional producer, which decides what it may do next.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Phase {
    /// The producer has no epoch yet.
    Uninitialized,
    /// No transaction is open.
    Ready,
    /// Records are accepted. `is_used` is set by the first record or offset.
    Open { is_used: bool },
    /// A part of the transaction failed, so it can only be aborted.
    Failed { reason: String },
    /// A commit or abort has begun, and the coordinator may or may not have received it.
    Ending { is_commit: bool },
    /// Another producer has taken the transactional id over.
    Fenced,
}

impl Phase {
    /// Returns the phase in words, for the error of a call that needs another phase.
    pub(crate) fn name(&self) -> &'static str {
        match self {
            Self::Uninitialized => "init_transactions has not been called",
            Self::Ready => "no transaction is open",
            Self::Open { .. } => "a transaction is open",
            Self::Failed { .. } => "the transaction has failed and must be aborted",
            Self::Ending { is_commit: true } => "the transaction is being committed",
            Self::Ending { is_commit: false } => "the transaction is being aborted",
            Self::Fenced => "another producer has taken over the transactional id",
        }
    }

    /// Notes that a part of the open transaction is lost.
    pub(crate) fn fail(&mut self, reason: &str) {
        if matches!(self, Self::Open { .. }) {
            *self = Self::Failed {
                reason: reason.to_owned(),
            };
        }
    }

    /// Returns whether waiting batches must be dropped, because they have no transaction to go
    /// into.
    pub(crate) fn drops_waiting(&self) -> bool {
        matches!(
            self,
            Self::Failed { .. } | Self::Ending { is_commit: false } | Self::Fenced
        )
    }
}
