//! A routed request, and the forms of its answer.

use std::str::FromStr;
use std::sync::Arc;

use axum::body::Body;
use axum::http::request::Parts;
use axum::http::{HeaderValue, StatusCode, header};
use axum::response::Response;
use klamm_client::{Admin, Topic};
use klamm_http::server::Turn;
use serde::de::DeserializeOwned;
use serde_json::Value;

use crate::limits::PLAIN_BODY_BYTES_MAX;
use crate::problem::{NO_PARTITION, NO_TOPIC, Problem, Result};
use crate::proxy::Proxy;
use crate::users::User;

pub(crate) const V2: &str = "application/vnd.kafka.v2+json";
pub(crate) const V3: &str = "application/json";
const BYTE_ORDER_MARK: &[u8] = b"\xef\xbb\xbf";

pub(crate) struct Call {
    pub(crate) proxy: Arc<Proxy>,
    pub(crate) user: User,
    pub(crate) scheme: &'static str,
    pub(crate) head: Parts,
    /// The parts of the path that its route leaves open.
    pub(crate) parameters: Vec<String>,
}

impl Call {
    pub(crate) fn admin(&self) -> &Admin {
        &self.user.caller.admin
    }

    pub(crate) fn header(&self, name: &str) -> Option<&str> {
        self.head.headers.get(name)?.to_str().ok()
    }

    /// Returns the type of the body in lower case, without its parameters.
    pub(crate) fn media_type(&self) -> String {
        let named = self.header("content-type").unwrap_or_default();
        named
            .split(';')
            .next()
            .unwrap_or_default()
            .trim()
            .to_ascii_lowercase()
    }

    pub(crate) fn query<T: FromStr>(&self, name: &str) -> Result<Option<T>> {
        let mut pairs =
            url::form_urlencoded::parse(self.head.uri.query().unwrap_or_default().as_bytes());
        let Some((_, text)) = pairs.find(|(given, _)| given == name) else {
            return Ok(None);
        };
        text.parse()
            .map(Some)
            .map_err(|_| Problem::new(400, format!("The parameter {name} cannot be {text:.100}")))
    }

    /// Returns the URL under which the caller reaches this proxy.
    pub(crate) fn base_url(&self) -> String {
        let own = || {
            format!(
                "{}://{}",
                self.scheme,
                self.header("host").unwrap_or("localhost")
            )
        };
        self.proxy.config.advertised_url.clone().unwrap_or_else(own)
    }

    pub(crate) async fn bytes(&self, body: Body, bytes_max: usize) -> Result<(Vec<u8>, Turn<'_>)> {
        let (mut bytes, turn) =
            self.proxy
                .bodies
                .read(body, bytes_max)
                .await
                .map_err(|status| match status {
                    StatusCode::PAYLOAD_TOO_LARGE => {
                        Problem::new(413, format!("The request body exceeds {bytes_max} bytes"))
                    }
                    status => status.into(),
                })?;

        self.proxy
            .rates
            .count_bytes(&self.user.account, bytes.len());
        if bytes.starts_with(BYTE_ORDER_MARK) {
            bytes.drain(..BYTE_ORDER_MARK.len());
        }
        Ok((bytes, turn))
    }

    /// Reads a body without records; `None` if it is empty or null.
    pub(crate) async fn optional<T: DeserializeOwned>(&self, body: Body) -> Result<Option<T>> {
        let (bytes, _) = self.bytes(body, PLAIN_BODY_BYTES_MAX).await?;
        if bytes.trim_ascii().is_empty() {
            Ok(None)
        } else {
            Ok(serde_json::from_slice(&bytes)?)
        }
    }

    pub(crate) async fn required<T: DeserializeOwned>(&self, body: Body) -> Result<T> {
        self.optional(body)
            .await?
            .ok_or_else(|| Problem::new(422, "The request needs a body"))
    }

    /// Describes a topic as it is now, and creates none.
    pub(crate) async fn topic(&self, name: &str) -> Result<Arc<Topic>> {
        let (_, topic) = self
            .admin()
            .describe_topics([name])
            .await?
            .pop()
            .ok_or(StatusCode::NOT_FOUND)?;
        topic
            .map_err(Problem::from)
            .map_err(|problem| match problem.code {
                NO_TOPIC => Problem::new(NO_TOPIC, "Topic not found."),
                _ => problem,
            })
    }

    pub(crate) async fn cluster_id(&self) -> Result<&str> {
        let ask = || async {
            self.admin()
                .describe_cluster(false)
                .await
                .map(|cluster| cluster.cluster_id)
        };
        Ok(self.proxy.cluster_id.get_or_try_init(ask).await?)
    }

    /// Fails unless the first parameter is the id of this proxy's cluster.
    pub(crate) async fn check_cluster(&self) -> Result<()> {
        if self.cluster_id().await? == self.parameters[0] {
            Ok(())
        } else {
            Err(Problem::new(
                404,
                format!("Cluster {} cannot be found.", self.parameters[0]),
            ))
        }
    }
}

pub(crate) fn no_partition() -> Problem {
    Problem::new(NO_PARTITION, "Partition not found.")
}

pub(crate) fn reply(
    status: StatusCode,
    content_type: &'static str,
    body: impl Into<Body>,
) -> Response {
    let mut response = Response::new(body.into());
    *response.status_mut() = status;
    response
        .headers_mut()
        .insert(header::CONTENT_TYPE, HeaderValue::from_static(content_type));
    response
}

pub(crate) fn ok(json: &Value) -> Result<Response> {
    Ok(reply(StatusCode::OK, V2, json.to_string()))
}

pub(crate) fn no_content() -> Result<Response> {
    let mut response = Response::new(Body::empty());
    *response.status_mut() = StatusCode::NO_CONTENT;
    Ok(response)
}
