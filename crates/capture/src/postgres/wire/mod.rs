//! PostgreSQL's protocol: connections, TLS, and the messages of a replication stream.

pub(super) mod connection;
pub(super) mod lookup;
pub(super) mod pgoutput;
mod tls;
