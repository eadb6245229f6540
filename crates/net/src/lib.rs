//! Sockets: listening, looking names up, dialling, TLS, framing and sending.
//!
//! This is the only crate that names sockets. The rest of Klamm sees a [`Network`] (the seam that a
//! simulation replaces), [`Stream`]s, and two buffers: [`Inbound`] cuts frames out of what a peer sends,
//! [`Outbound`] holds what is to be sent, part of it as slices of files that leave straight from the page
//! cache.
//!
//! Invariants:
//! - A frame's announced length never allocates memory: an inbound buffer grows with the bytes that have
//!   arrived.
//! - Bytes leave in the order in which they were queued, whether they come from memory or from a file.
//! - An idle connection holds no buffer ([`BufferPool`]).

mod backoff;
mod buffer_pool;
mod credential_cache;
mod file_slice;
mod inbound;
mod network;
mod outbound;
pub mod peer;
pub mod resolver;
mod secrets;
mod security_settings;
mod setting_error;
mod stream;
pub mod tls;
mod tls_failure;

pub use backoff::Backoff;
pub use buffer_pool::BufferPool;
pub use credential_cache::{CredentialCache, Password};
pub use file_slice::{FileSlice, FileSource};
pub use inbound::{FrameError, Inbound};
pub use network::{
    Accepted, BoxFuture, Listener, Network, SocketBuffers, TcpNetwork, bind_all_interfaces,
    fix_send_buffer, limit_blocked_writes,
};
pub use outbound::Outbound;
pub use resolver::resolve;
pub use secrets::Secrets;
pub use security_settings::{HeldToken, SecuritySettings};
pub use setting_error::SettingError;
pub use stream::{AsyncStream, Cutter, Stream};
