//! The REST API as a machine without I/O.
//!
//! [`Registry::handle`] decides and changes nothing: it returns a response and the records that make it true.
//! The caller appends them to the topic, and [`Registry::apply`] takes them when they are read back. So a
//! node that has restarted, a follower and the leader all have the state that the topic gives.

mod associations;
mod call;
mod compatibility;
mod delete;
mod error;
mod lookup;
mod media;
mod read;
mod register;
mod rights;
mod routes;
mod settings;
mod submitted;
mod tags;

use serde_json::json;

pub(crate) use self::error::{Refusal, SCHEMA_NOT_FOUND};
pub(crate) use self::media::MEDIA_TYPE;
pub(crate) use self::rights::Rights;
pub use self::routes::routes;
use crate::Config;
use crate::store::record::Record;
use crate::store::{Store, UnknownRecord};

/// The state of a registry, and its answers to requests. A clone is a cheap snapshot.
#[derive(Clone)]
pub struct Registry {
    pub(crate) store: Store,
    config: std::sync::Arc<Config>,
    cluster_id: String,
}

/// An HTTP request.
#[derive(Debug, Clone, Default)]
pub struct Request {
    /// `GET`, `POST`, `PUT` or `DELETE`.
    pub method: String,
    /// The path and query, percent-encoded.
    pub target: String,
    /// The header `Content-Type`.
    pub content_type: Option<String>,
    /// The header `Accept`.
    pub accept: Option<String>,
    /// The body.
    pub body: Vec<u8>,
}

/// An HTTP response, and the records that it depends on.
#[derive(Debug, Clone)]
pub struct Response {
    /// The status.
    pub status: u16,
    /// The header `Content-Type`.
    pub content_type: Option<&'static str>,
    /// The body.
    pub body: String,
    /// These must be in the topic, and applied, before the response is sent and before the next change is
    /// decided.
    pub records: Vec<Record>,
}

impl Registry {
    /// Returns an empty registry.
    pub fn new(config: Config, cluster_id: String) -> Self {
        Self {
            store: Store::default(),
            config: config.into(),
            cluster_id,
        }
    }

    /// Applies the next record of the topic.
    pub fn apply(
        &mut self,
        key: &[u8],
        value: Option<&[u8]>,
        timestamp_ms: i64,
    ) -> Result<(), UnknownRecord> {
        self.store.apply(key, value, timestamp_ms)
    }

    /// Decides on a request.
    pub fn handle(&self, request: &Request) -> Response {
        self.handle_with(request, &Rights::default())
    }

    pub(crate) fn handle_with(&self, request: &Request, rights: &Rights) -> Response {
        routes::dispatch(self, request, rights)
    }
}

impl Request {
    /// Whether the route can change anything. Lookups and compatibility checks are sent with POST, and
    /// cannot.
    pub(crate) fn is_change(&self) -> bool {
        routes::is_change(self)
    }
}

impl From<Refusal> for Response {
    fn from(Refusal { code, message }: Refusal) -> Self {
        let status = if code < 1000 { code } else { code / 100 } as u16;
        let body = json!({"error_code": code, "message": message}).to_string();
        Self {
            status,
            content_type: Some(MEDIA_TYPE),
            body,
            records: Vec::new(),
        }
    }
}
