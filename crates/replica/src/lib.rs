//! The leader and the followers of a partition, as machines without I/O.
//!
//! - [`Leader`]: follower states, in-sync replicas, the high watermark.
//! - [`follower`]: where a follower truncates its log, and where it fetches next.
//! - [`Fetcher`]: what a follower's broker asks a leader's broker for, in one session.
//! - [`FetchSession`]: what a client fetches (KIP-227), so that a request names only what changed and an answer holds only what is
//!   new.
//! - [`SessionSlots`]: which fetch sessions a broker keeps.
//! - [`Pipeline`]: what a leader has sent to a follower that keeps several fetches in flight.
//! - [`Window`]: how many fetches and bytes such a follower keeps in flight.
//! - [`relay`]: which records a leader sends through the object store, and which directly.
//! - [`share`]: the delivery state and the sessions of share groups (KIP-932).
//! - [`tier`]: the segments in tiered storage, and what is copied, evicted and removed next (KIP-405).
//! - [`Throttle`]: a bound on the bytes of replication.
//!
//! Invariants:
//! - No clock and no randomness: the caller passes both.
//! - A session's epoch rises by one with every request that uses it; a request out of step changes nothing.

mod epoch_end;
mod fetch_session;
mod fetcher;
pub mod follower;
mod follower_state;
mod leader;
mod pipeline;
pub mod relay;
mod session_slots;
pub mod share;
mod throttle;
pub mod tier;
mod window;

pub use epoch_end::EpochEnd;
pub use fetch_session::{
    CachedPartition, FetchParams, FetchPlan, FetchSession, PartitionAnswer, PartitionKey,
    SessionRequest, TopicKey,
};
pub use fetcher::{FetchKey, Fetcher, FetcherRequest, Position, RunPosition};
pub use follower_state::{FollowerFetch, FollowerState, LogPosition};
pub use leader::{FetchRefused, IsrProposal, Leader, LeaderStep, ProposalAnswer};
pub use pipeline::{Pipeline, PipelineEntry, SessionChanges};
pub use session_slots::{SessionRank, SessionSlots, SessionUsage};
pub use throttle::Throttle;
pub use window::Window;
