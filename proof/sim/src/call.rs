//! A request on the wire, as checks and planted bugs see it.

use std::sync::Arc;
use std::sync::atomic::AtomicBool;

use klamm_metadata::MetadataImage;
use klamm_protocol::ApiKey;

/// A request on its way, with its response when that has come.
#[derive(Clone, Debug)]
pub(crate) struct Call {
    /// On which connection.
    pub(crate) link: u64,
    /// Who asks.
    pub(crate) client: String,
    /// Whom.
    pub(crate) server: String,
    /// Whether one node asks another.
    pub(crate) is_from_node: bool,
    /// The request's kind.
    pub(crate) key: ApiKey,
    /// Its version.
    pub(crate) version: i16,
    /// Its body.
    pub(crate) request: Vec<u8>,
    /// The moment at which it left, by the checks' count.
    pub(crate) sent_at: u64,
    /// The server's metadata at that moment; `None` while it starts.
    pub(crate) server_image: Option<Arc<MetadataImage>>,
    /// Set once the server does nothing more for this connection.
    pub(crate) is_server_done: Arc<AtomicBool>,
}
