//! Connections to the cluster's other nodes.
//!
//! An idle connection in the pool holds no buffer. It is checked before it is used again, so one
//! that its peer has closed meanwhile is not mistaken for a dead peer.

mod dialer;
mod pool;
mod reach;
#[cfg(test)]
mod tests;

pub(crate) use dialer::{Dialer, Outgoing};
pub(crate) use klamm_net::peer::{PeerAddress, PeerConnection, PeerError};
pub(crate) use pool::Peers;
pub(crate) use reach::{Reach, reach};
