//! Klamm's one HTTP server and client, and Prometheus' text format.
//!
//! The console, the registry, Connect, the webhook source and Streams each hand a function to
//! `server::serve`. The broker's metrics port also runs on a simulated network, so it has a parser of its
//! own and shares only the parts that need no feature.
//!
//! Invariants:
//! - A port has a bounded number of connections, and silent ones make way for new ones ([`places`]).
//! - No user of a port that keeps a budget can take all of its connections ([`budget`]).
//! - Every wait for a peer has a time limit ([`limits`]).
//! - Pages of other web sites cannot use a port ([`guard`]).

pub mod budget;
#[cfg(feature = "client")]
mod client;
pub mod exposition;
pub mod guard;
pub mod limits;
pub mod places;
#[cfg(feature = "requester")]
pub mod requester;
#[cfg(feature = "server")]
pub mod server;

#[cfg(feature = "client")]
pub use self::client::{
    client_builder, client_builder_for_own_trust, client_builder_for_service, client_builder_with,
    retry_after,
};
