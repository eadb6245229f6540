//! Client connections: accepting them, reading frames, finding each request's handler, answering.

pub(crate) mod connection;
pub(crate) mod connection_count;
pub(crate) mod dispatch;
pub(crate) mod forwarding;
mod handshake;
pub(crate) mod listener;
pub(crate) mod peer;
mod refusals;
pub(crate) mod request;
pub(crate) mod throttle_time;
