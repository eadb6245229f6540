//! The states of a transactional producer: sans-IO.

/// What may be done next.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Phase {
    /// The producer has no epoch yet.
    Uninitialized,
    /// No transaction is open.
    Ready,
    /// Records are accepted. `is_used` once there was anything.
    Open { is_used: bool },
    /// Something of the transaction failed: it can only be aborted.
    Failed { reason: String },
    /// The end was asked for, and it is not known whether the coordinator has heard of it.
    Ending { is_commit: bool },
    /// Another producer has taken the transactional id over.
    Fenced,
}

impl Phase {
    /// What is wrong with calling something that needs another phase.
    pub(crate) fn name(&self) -> &'static str {
        match self {
            Self::Uninitialized => "init_transactions has not been called",
            Self::Ready => "no transaction is open",
            Self::Open { .. } => "a transaction is open",
            Self::Failed { .. } => "the transaction has failed and must be aborted",
            Self::Ending { is_commit: true } => "the transaction is being committed",
            Self::Ending { is_commit: false } => "the transaction is being aborted",
            Self::Fenced => "another producer has taken the transactional id over",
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

    /// Whether what still waits to be sent has no transaction to go into.
    pub(crate) fn drops_waiting(&self) -> bool {
        matches!(
            self,
            Self::Failed { .. } | Self::Ending { is_commit: false } | Self::Fenced
        )
    }
}
