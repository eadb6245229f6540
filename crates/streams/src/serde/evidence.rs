//! Tests stored bytes against a store's serdes, and records whether those can read their own output.
//!
//! A row that fails the test does not prove a change, because a serde may be lossy or write-only. So
//! each version commits its [`Evidence`], which tells the next one what a failure means.

use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::atomic::{AtomicU8, Ordering};

use serde::{Deserialize, Serialize};

use crate::error::{SerdeError, panic_message};

/// The known behaviour of the key serde or value serde of a store. Later variants override earlier
/// ones.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(from = "u8", into = "u8")]
pub(crate) enum Evidence {
    #[default]
    Unknown = 0,
    /// The stored rows do not fit it, and `klamm.allow.changed.stores` has accepted that.
    Accepted = 1,
    /// It has read what it wrote.
    Reversible = 2,
    /// One of its own keys has failed the round trip.
    Lossy = 3,
}

impl Evidence {
    pub(crate) fn is_unknown(&self) -> bool {
        *self == Self::Unknown
    }

    /// Returns whether rows are expected to fail the test although nothing has changed.
    pub(crate) fn explains_mismatches(self) -> bool {
        matches!(self, Self::Accepted | Self::Lossy)
    }
}

impl From<u8> for Evidence {
    fn from(number: u8) -> Self {
        match number {
            1 => Self::Accepted,
            2 => Self::Reversible,
            3 => Self::Lossy,
            _ => Self::Unknown,
        }
    }
}

impl From<Evidence> for u8 {
    fn from(evidence: Evidence) -> Self {
        evidence as Self
    }
}

/// The evidence that all threads of an instance collect.
#[derive(Default)]
pub(crate) struct SharedEvidence(AtomicU8);

impl SharedEvidence {
    #[inline]
    pub(crate) fn add(&self, evidence: Evidence) {
        // This runs for every row that is read, so it must not write to the shared cache line.
        if self.0.load(Ordering::Relaxed) < evidence as u8 {
            self.0.fetch_max(evidence as u8, Ordering::Relaxed);
        }
    }

    pub(crate) fn get(&self) -> Evidence {
        self.0.load(Ordering::Relaxed).into()
    }
}

/// Why a stored key or value does not fit a serde.
#[derive(Debug, thiserror::Error)]
pub(crate) enum Mismatch {
    #[error(transparent)]
    Serde(#[from] SerdeError),
    #[error("the serde panicked: {0}")]
    Panicked(String),
    /// The bytes are left out, since keys may be personal data.
    #[error(
        "a key of {stored} bytes changes when it is deserialized and serialized again, to {rewritten} different \
        bytes"
    )]
    Rewritten { stored: usize, rewritten: usize },
    #[error(
        "a stored row that was written with an earlier schema cannot be read with the new schema: {0}"
    )]
    Unresolved(SerdeError),
}

/// The key serde or the value serde of a store, for callers that do not know its type.
pub(crate) trait StoreSerde: Send + Sync {
    fn format(&self) -> Option<&'static str>;

    fn evidence(&self) -> &SharedEvidence;

    /// Tests the bytes of a stored key or value, without adding evidence.
    fn test(&self, bytes: &[u8]) -> Result<(), Mismatch>;

    /// Like [`Self::test`], for a serde whose `deserialize` may be `unimplemented!()`.
    fn mismatch(&self, bytes: &[u8]) -> Option<Mismatch> {
        match catch_unwind(AssertUnwindSafe(|| self.test(bytes))) {
            Ok(result) => result.err(),
            Err(panic) => Some(Mismatch::Panicked(panic_message(&*panic).to_owned())),
        }
    }
}
