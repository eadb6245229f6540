//! The web console for any Kafka cluster.
//!
//! [`Server`] renders pages from the answers of `klamm-client`. Links and forms do everything; one small
//! script swaps in the parts of a page that server-sent events have rendered again.
//!
//! A request passes `http` (connection, guards, login) and reaches a function in `pages` as a `visit`. That
//! function asks `cluster` or `records`, and builds its markup from the parts in `view`.
//!
//! Invariants:
//! - A page shows only what its user's own connections have fetched. Users share no cache and no history.
//! - GET changes nothing in the cluster.
//! - Names and records stay text: `maud` escapes markup, and control characters are shown as escapes.
//! - The console has no connection to the cluster before its first visit, and none an hour after its last.

mod address;
mod cluster;
mod config;
mod connect;
mod error;
mod http;
mod limits;
mod masks;
mod openid;
mod pages;
mod problem;
mod records;
mod text;
mod view;
mod visit;

pub use self::config::{Access, BrokerToken, Cluster, Config, OpenId, PASSWORD_MECHANISMS};
pub use self::error::ServerError;
pub use self::http::Server;
pub use self::masks::{Masks, MasksError};
pub use self::pages::{RouteKind, routes};
