//! The outcome of a request: an encoded response, now or later, or the closing of its connection.

use std::future::Future;
use std::pin::Pin;

use klamm_net::FileSlice;
use klamm_protocol::{ApiKey, DecodeError, Encode, EncodeError, ErrorCode, Writer, frame};
use tokio::time::Instant;

/// Most answers to Produce, Fetch and Heartbeat are not longer.
const USUAL_ANSWER_BYTES: usize = 128;

/// The data needed to respond to a request later, after its frame is released.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Responder {
    pub(crate) api: ApiKey,
    pub(crate) version: i16,
    pub(crate) correlation_id: i32,
    pub(crate) received_at: Instant,
}

/// An encoded answer: bytes, and slices of files each with the index in the bytes before which it goes.
pub(crate) struct Response {
    pub(crate) bytes: Vec<u8>,
    pub(crate) slices: Vec<(usize, FileSlice)>,
    pub(crate) api: ApiKey,
    /// When the request's last bytes were read.
    pub(crate) received_at: Instant,
    /// The errors that the answer reports.
    pub(crate) error_codes: Vec<ErrorCode>,
}

/// The answer to a request that had to wait.
pub(crate) type LaterResponse = Pin<Box<dyn Future<Output = Result<Response, RequestError>>>>;

/// The outcome of a handler.
pub(crate) enum Outcome {
    /// The answer is there.
    Respond(Response),
    /// The answer is there, and the connection ends after it: the client could not log in.
    Last(Response),
    /// The request has no answer (Produce with acks=0).
    Silent,
    /// The answer comes when something else has happened. Later requests of the connection need not wait for
    /// it.
    Later(LaterResponse),
    /// The answer comes when the request is carried out, and later requests of the connection wait until it
    /// is: what they ask may depend on it. `Peer::release_hold` ends their wait before the answer.
    BlocksConnection(LaterResponse),
}

/// Why a connection is closed instead of a request being answered.
#[derive(Debug, thiserror::Error)]
pub(crate) enum RequestError {
    /// The frame is shorter than a request header, or its header cannot be read.
    #[error("cannot decode the request header: {0}")]
    Header(DecodeError),
    /// The API is not served on this listener.
    #[error("{0} is not supported on this listener")]
    NotServed(ApiKey),
    /// The version is not served.
    #[error("{api} version {version} is not supported")]
    UnsupportedVersion {
        /// The API.
        api: ApiKey,
        /// The version asked for.
        version: i16,
    },
    /// The body cannot be read.
    #[error("cannot decode the {api} request: {error}")]
    Body {
        /// The API.
        api: ApiKey,
        /// The decoding error.
        error: DecodeError,
    },
    /// The answer does not exist in the request's version. A flaw of the broker.
    #[error("cannot encode the {api} response: {error}")]
    Answer {
        /// The API.
        api: ApiKey,
        /// The encoding error.
        error: EncodeError,
    },
    /// A Produce request without acknowledgement failed; closing tells the client.
    #[error("records sent with acks=0 were rejected: {0}")]
    Unacknowledged(String),
    /// The client has to log in first.
    #[error("the client sent a {0} request before authenticating")]
    NotAuthenticated(ApiKey),
    /// The client's credential has ended, and it has not logged in again.
    #[error("the session has expired, and the client has not re-authenticated")]
    SessionExpired,
    /// A login without request headers failed; closing tells the client.
    #[error("authentication failed: {0}")]
    LoginFailed(String),
    /// The client may not call the API, whose answers have no room for an error.
    #[error("the client is not authorized to call {0}")]
    NotAllowed(ApiKey),
    /// Only the active controller can do it, and that is not here.
    #[error("this node is not the active controller")]
    NotController,
    /// The request names more of something than may be.
    #[error("the {api} request has more than {max} {what}")]
    OverLimit {
        /// The API.
        api: ApiKey,
        /// The limit.
        max: usize,
        /// The kind of item that is counted.
        what: &'static str,
    },
    /// The request has had no effect yet, and begins again on the thread for heavy requests. No connection is
    /// closed for this.
    #[error(
        "the request is too expensive for a worker thread, and is passed to a background thread"
    )]
    Heavy,
    /// The broker has just lost its cluster, and the client would act on a stale answer for seconds.
    #[error("the broker is degraded or partitioned, so the client must use another broker")]
    CutOff,
    /// A test has asked for the end of the connection.
    #[error("a fault was injected")]
    Fault,
    /// The broker is stopping.
    #[error("the broker is stopping")]
    Stopping,
}

/// A handler's result.
pub(crate) type HandlerResult = Result<Outcome, RequestError>;

impl Outcome {
    /// Waits for the response. That of a request without one is empty.
    pub(crate) async fn response(
        self,
        api: ApiKey,
        received_at: Instant,
    ) -> Result<Response, RequestError> {
        match self {
            Self::Respond(response) | Self::Last(response) => Ok(response),
            Self::Later(later) | Self::BlocksConnection(later) => later.await,
            Self::Silent => Ok(Response {
                bytes: Vec::new(),
                slices: Vec::new(),
                api,
                received_at,
                error_codes: Vec::new(),
            }),
        }
    }
}

impl Responder {
    /// The whole frame of an answer.
    pub(crate) fn encode(&self, message: &impl Encode) -> Result<Response, RequestError> {
        self.encode_with_slices(message, Vec::new())
    }

    /// The whole frame of an answer whose external records are `slices`, in the order in which they occur.
    // The message is erased, so that the framing is not compiled again for each type of response.
    #[inline(never)]
    pub(crate) fn encode_with_slices(
        &self,
        message: &dyn Encode,
        slices: Vec<FileSlice>,
    ) -> Result<Response, RequestError> {
        let mut writer = Writer::appending_to(Vec::with_capacity(USUAL_ANSWER_BYTES));
        let Self {
            api,
            version,
            correlation_id,
            received_at,
        } = *self;
        frame::encode_response(&mut writer, api, version, correlation_id, message)
            .map_err(|error| RequestError::Answer { api, error })?;

        let error_codes = writer.take_error_codes();
        let (bytes, gaps) = writer.into_parts();
        debug_assert_eq!(gaps.len(), slices.len());
        let slices = gaps.iter().map(|gap| gap.position).zip(slices).collect();
        Ok(Response {
            bytes,
            slices,
            api,
            received_at,
            error_codes,
        })
    }
}
