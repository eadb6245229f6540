//! Connections to the cluster's other nodes.
//!
//! An idle connection in the pool holds no buffer. It is checked before it is used again, so one
//! that its peer has closed meanwhile is not mistaken for a dead peer.

mod batcher;
mod dialer;
mod pool;
mod reach;
mod stragglers;
#[cfg(test)]
mod tests;
mod window;

pub(crate) use batcher::{BatchError, Batcher, Entry, Outcomes, Recipient};
pub(crate) use dialer::{Dialer, OutgoingSecurity};
pub(crate) use klamm_net::peer::{PeerAddress, PeerConnection, PeerError};
pub(crate) use pool::{PeerTraffic, Peers};
pub(crate) use reach::{Reach, reach};
pub(crate) use stragglers::join_without_stragglers;
