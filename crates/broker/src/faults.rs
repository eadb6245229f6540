//! The seam through which a test makes requests fail.
//!
//! The broker shows each client's request to [`Faults`], and does what the [`Verdict`] says. Which requests fail is
//! decided behind the seam. Only the program that has started a node can fill it, so no request or setting can. While
//! it is empty, a request pays one atomic load.

use std::time::Duration;

use klamm_metadata::MetadataImage;
use klamm_protocol::header::RequestHeader;
use klamm_protocol::{ApiKey, ErrorCode, Reader, Writer};

/// Chooses the requests that fail.
pub trait Faults: Send + Sync {
    /// `None` leaves the request alone. It is called on the connection's worker, so it must not wait.
    fn judge(&self, request: &ClientRequest<'_>) -> Option<Verdict>;
}

/// A request of a client that has logged in. Those of other brokers are never shown.
pub struct ClientRequest<'r> {
    /// Its API.
    pub api: ApiKey,
    /// Its header.
    pub header: &'r RequestHeader<'r>,
    /// Its body, not yet decoded.
    pub body: Reader<'r>,
    /// The listener that it came through.
    pub listener: &'r str,
    /// The cluster's id.
    pub cluster_id: &'r str,
    /// The metadata that the broker would answer from.
    pub image: &'r MetadataImage,
}

/// The action to take on a request.
pub enum Verdict {
    /// It is not carried out, and this whole frame is its response.
    Answer(Writer),
    /// It is not carried out, and gets this error. Only for an API that [has a refusal](crate::has_refusal).
    Refuse(ErrorCode),
    /// It is not carried out, and its connection is closed.
    Cut,
    /// It is carried out, and its response leaves this much later.
    Delay(Duration),
    /// It is carried out. If its response has no error, the function is called, and the connection is closed in
    /// place of the response.
    LoseResponse(Box<dyn FnOnce()>),
}

/// Whether a client id is one that brokers use with each other: `7`, or `broker-7-` and a purpose.
pub(crate) fn is_of_broker(client_id: &str, image: &MetadataImage) -> bool {
    let with_purpose = client_id
        .strip_prefix("broker-")
        .and_then(|rest| rest.split_once('-'));
    let id = with_purpose.map_or(client_id, |(id, _)| id);
    id.parse()
        .is_ok_and(|id| image.cluster.broker(id).is_some())
}
