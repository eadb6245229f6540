//! Relay replication: a leader's records reach followers in other racks through an object store
//! (docs/decisions/037-relay-replication.md).
//!
//! At each *beat* the leader puts its new records into one object, with a [`section`] for each follower. A follower
//! asks for the pointers to its sections, reads them, and says in its next Fetch which beats it has finished. The
//! leader withholds the records of later beats, and sends all that the follower still lacks directly. So every
//! failure has the same remedy: the beat counts as finished.

mod backlog;
mod beats;
mod breaker;
mod gate;
pub mod section;

pub use backlog::{Backlog, ProducedBytes, Way};
pub use beats::{Beats, NO_BEAT, News, Pointer, Span};
pub use breaker::{Breaker, Permit};
pub use gate::Gate;
