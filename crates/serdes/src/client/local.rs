//! A client of a registry in the same process, which needs no port and no login.

use std::sync::Arc;

use klamm_http::requester::{Method, StatusCode};
use klamm_net::BoxFuture;
use serde_json::Value;
use url::Url;

use super::{Client, Error, Failure, interpret};

pub(crate) type LocalHandler =
    Arc<dyn Fn(LocalRequest) -> BoxFuture<'static, LocalAnswer> + Send + Sync>;

/// A request of the REST API.
#[allow(missing_docs)]
pub struct LocalRequest {
    pub method: String,
    /// The path and the query.
    pub target: String,
    pub body: Vec<u8>,
}

/// The answer to it.
#[allow(missing_docs)]
pub struct LocalAnswer {
    pub status: u16,
    pub body: String,
}

impl Client {
    /// Returns a client whose requests go to a function.
    #[doc(hidden)]
    pub fn local(local: LocalHandler) -> Result<Self, Error> {
        Ok(Self {
            local: Some(local),
            ..Self::new("http://localhost")?
        })
    }
}

pub(super) async fn call(
    local: &LocalHandler,
    method: &Method,
    url: &Url,
    body: &Value,
) -> Result<Value, Failure> {
    let answer = local(LocalRequest {
        method: method.to_string(),
        target: url[url::Position::BeforePath..].to_owned(),
        body: if body.is_null() {
            Vec::new()
        } else {
            body.to_string().into_bytes()
        },
    });
    let LocalAnswer { status, body } = answer.await;
    interpret(
        StatusCode::from_u16(status).unwrap_or_default(),
        url,
        body.as_bytes(),
    )
}
