//! Fault injection, for testing programs that use Kafka.
//!
//! A [`Fault`] waits for requests, and makes them fail. The other methods of [`Faults`] change the cluster at once.
//! Users get these types from `klamm_embedded::faults`, and other languages reach them through the HTTP API of
//! `klamm-node`.
//!
//! Invariants:
//! - The nodes of a cluster share one list of faults, so a fault hits exactly as often as it was asked to.
//! - A fault that no request could ever match is rejected.
//! - Replication and a node's internal clients are not hit by accident.

mod actions;
mod error;
mod fault;
mod faults;
mod injected;
mod limits;
mod responses;
mod topics;

pub use klamm_protocol::{ApiKey, ErrorCode};

pub use self::error::Error;
pub use self::fault::{Effect, Fault, api_named, error_named};
pub use self::faults::{Faults, Nodes};
pub use self::injected::Injected;
