//! Share partitions: a partition leader's delivery state for share groups (KIP-932).
//!
//! - [`SharePartition`]: one partition for one group. Which records are acquired, by whom and until
//!   when, how often each was delivered, and what the share coordinator is to store of it.
//! - [`ShareSessions`]: which partitions each member fetches, and with which connection.
//!
//! A record is delivered until it is acknowledged, or until it was delivered as often as the group
//! allows. It is never lost: a change of its state counts once the share coordinator has stored it,
//! and a change that could not be stored is undone.

mod aborted;
mod acknowledge;
mod acquire;
mod backoff;
mod description;
mod in_flight;
mod partition;
mod record_state;
mod sessions;
mod writes;

pub use aborted::{LogBatch, mark_aborted};
pub use acknowledge::{AcknowledgeError, Acknowledgement, are_well_formed};
pub use acquire::{AcquireMode, AcquiredRecords, Acquisition, FetchedBatches};
pub use backoff::{Backoff, Wait};
pub use description::DescribedRange;
pub use partition::{CorruptState, SharePartition, ShareRecordSettings};
pub use record_state::RecordState;
pub use sessions::{SessionPartition, ShareSessionKey, ShareSessions};
pub use writes::{DeadLetter, DeadLetterCause, StateBatch, StateWrite};
