//! Kafka Connect's REST API.
//!
//! A request passes the [`guard`], is looked up in [`routes`], which name the right that it needs, and is
//! forwarded if only another worker can answer it. That may be a [`java`] worker.

mod body;
mod connectors;
mod dead_letters;
mod guard;
mod java;
mod lifecycle;
mod listeners;
mod node;
mod offsets;
mod path;
mod plugins;
mod response_headers;
mod routes;
mod withheld;
mod worker;

use std::sync::{Arc, LazyLock};

use axum::body::{Body, Bytes};
use axum::http::request::Parts;
use axum::http::{HeaderValue, StatusCode, header};
use axum::response::Response;
use futures_util::future::BoxFuture;
use klamm_callers::{Deed, challenge, host_of};
use klamm_http::server::Bodies;
use serde_json::{Value, json};
use tokio::time::timeout;

use self::body::Node;
use self::guard::Guard;
pub(crate) use self::lifecycle::status_json;
pub(crate) use self::listeners::Listeners;
pub(crate) use self::node::NodeState;
pub(crate) use self::offsets::offsets_json;
use self::response_headers::ResponseHeaders;
use crate::Context;
use crate::herder::{ALGORITHM_HEADER, Herder, Refusal, SIGNATURE_HEADER};
use crate::job::Job;
use crate::limits::{BODY_BYTES_MAX, REQUEST_TIMEOUT};
use crate::rest_client::{CANNOT_COMPLETE, JSON};
use crate::rights::{Logins, Rights, Sight};

const METRICS: &str = klamm_http::exposition::CONTENT_TYPE;
/// Tells a console that this worker checks the rights of its visitors.
const RIGHTS_HEADER: &str = "klamm-authorization";

/// The workers of a process share its memory.
static BODIES: LazyLock<Bodies> = LazyLock::new(Bodies::default);

type Answer = Result<Response, Refusal>;

/// The API as one listener serves it.
struct Api {
    herder: Arc<Herder>,
    /// `None` if the worker checks no rights.
    logins: Option<Arc<Logins>>,
    scheme: &'static str,
    serves_connectors: bool,
    serves_admin: bool,
    guard: Guard,
    headers: ResponseHeaders,
}

struct Request {
    herder: Arc<Herder>,
    /// `None` if the worker checks no rights, or the route needs no login.
    rights: Option<Rights>,
    head: Parts,
    /// The path's segments, decoded.
    path: Vec<String>,
    body: Bytes,
}

impl Api {
    async fn serve(self: Arc<Self>, request: axum::extract::Request) -> Response {
        let (head, body) = request.into_parts();
        let api = Arc::clone(&self);
        let request = head.clone();
        let mut response = finish(Box::pin(async move { api.answer(request, body).await })).await;

        if let Some(path) = header_text(response.headers(), "location")
            .and_then(|url| Some(&url[url.find("/connectors/")?..]))
        {
            let host = header_text(&head.headers, "host").unwrap_or(&self.herder.id);
            let location = format!("{}://{host}{path}", self.scheme);
            set_header(&mut response, "location", &location);
        }

        if self.logins.is_some() {
            set_header(&mut response, RIGHTS_HEADER, "acls");
            if response.status() == StatusCode::UNAUTHORIZED {
                let sent = head
                    .headers
                    .get(header::AUTHORIZATION)
                    .map(HeaderValue::as_bytes);
                set_header(&mut response, "www-authenticate", challenge(sent));
            }
        }

        self.guard.add_cors_headers(&head, &mut response);
        self.headers.apply(response.headers_mut());
        response
    }

    async fn answer(&self, head: Parts, body: Body) -> Response {
        let path = match path::segments(head.uri.path()) {
            Ok(path) => path,
            Err(problem) => return path::bad_request(&head.method, problem),
        };

        let is_signed =
            routes::is_internal(&head.method, &path) && self.herder.role.borrow().is_sessioned;
        if let Some(refusal) = self.guard.refusal(&head, is_signed) {
            return refusal;
        }

        let is_admin = path.first().is_some_and(|first| first == "admin");
        if !(if is_admin {
            self.serves_admin
        } else {
            self.serves_connectors
        }) {
            return routes::http_error(StatusCode::NOT_FOUND);
        }

        match self.log_in(&head, &path).await {
            Ok(rights) => Request::answer(Arc::clone(&self.herder), rights, head, path, body).await,
            Err(refusal) => refused(refusal),
        }
    }

    async fn log_in(&self, head: &Parts, path: &[String]) -> Result<Option<Rights>, Refusal> {
        let Some(logins) = &self.logins else {
            return Ok(None);
        };
        if !routes::needs_login(&head.method, path) {
            return Ok(None);
        }

        let caller = logins
            .callers
            .identify(header_text(&head.headers, "authorization"), host_of(head))
            .await?;
        caller
            .charge(head)
            .map_err(|spent| Refusal::new(429, spent.to_string()))?;
        Ok(Some(Rights::new(caller, Arc::clone(logins))))
    }
}

/// Answers in a task of its own, which finishes the request even if the client hangs up.
async fn finish(answering: BoxFuture<'static, Response>) -> Response {
    match tokio::spawn(timeout(REQUEST_TIMEOUT, answering)).await {
        Ok(answered) => answered.unwrap_or_else(|_| error(500, "Request timed out")),
        Err(panic) => error(500, &panic.to_string()),
    }
}

impl Request {
    /// Answers a request that has passed the guard.
    async fn answer(
        herder: Arc<Herder>,
        rights: Option<Rights>,
        head: Parts,
        path: Vec<String>,
        body: Body,
    ) -> Response {
        // `BODIES` limits how many large bodies are read at once, and `_turn` is the permit. It is released right
        // away, because the request may be forwarded to a worker of the same process, which needs a permit too.
        let body = match BODIES.read(body, BODY_BYTES_MAX).await {
            Ok((body, _turn)) => body.into(),
            Err(StatusCode::REQUEST_TIMEOUT) => {
                return error(408, "Timed out reading the request body");
            }
            Err(_) => {
                return error(
                    413,
                    &format!(
                        "The request body is incomplete or larger than {BODY_BYTES_MAX} bytes"
                    ),
                );
            }
        };

        let request = Self {
            herder,
            rights,
            head,
            path,
            body,
        };
        let answer = match routes::dispatch(&request).await {
            // Only the worker at this URL can answer: the leader, or the one that runs the connector or task.
            Err(Refusal::Forward(Some(url))) => request.forward(&url).await,
            answer => answer,
        };
        request.audit(&answer);
        answer.unwrap_or_else(refused)
    }

    /// Writes a change or a refusal to the audit log, if the worker checks rights.
    fn audit(&self, answer: &Answer) {
        let Some(Rights { caller, logins, .. }) = &self.rights else {
            return;
        };

        // The path of `POST /connectors` lacks the new connector's name, so the answer's `Location` is logged
        // instead.
        let created = answer
            .as_ref()
            .ok()
            .and_then(|response| header_text(response.headers(), "location"));
        let own = self
            .head
            .uri
            .path_and_query()
            .map_or("", |target| target.as_str());
        let deed = Deed {
            // `None` would mean a port without logins, so a caller whose name is unknown gets an empty one.
            user: Some(caller.name.as_deref().unwrap_or_default()),
            host: host_of(&self.head),
            method: self.head.method.as_str(),
            target: created
                .and_then(|url| Some(&url[url.find("/connectors/")?..]))
                .unwrap_or(own),
            is_forwarded: self.flag("forward").is_some(),
        };

        let audit = logins.callers.audit();
        match answer {
            Err(Refusal::Status(403, message)) => audit.refused(&deed, message),
            // Reads are not logged. Neither is a validation, which is a `PUT` that changes nothing.
            _ if self.head.method.is_safe()
                || self
                    .path
                    .first()
                    .is_some_and(|first| first == "connector-plugins") => {}
            Ok(response) => audit.change(&deed, response.status().as_u16()),
            Err(Refusal::Status(status, _)) => audit.change(&deed, *status),
            // No worker was known to forward it to, so the request was not carried out.
            Err(Refusal::Forward(_)) => {}
        }
    }

    /// Returns what the caller may see of a connector.
    async fn sight(&self, connector: &str) -> Result<Sight, Refusal> {
        match &self.rights {
            Some(rights) => Ok(rights.sights(&[connector.to_owned()]).await?[connector]),
            None => Ok(Sight::ALL),
        }
    }

    /// Returns the connector or plug-in that the path names.
    fn name(&self) -> &str {
        &self.path[1]
    }

    /// Returns the task that the path names.
    fn task(&self) -> Result<Job, Refusal> {
        Ok(Job::task(
            self.name(),
            self.path[3]
                .parse()
                .map_err(|_| Refusal::new(404, "HTTP 404 Not Found"))?,
        ))
    }

    fn json(&self) -> Result<Node<'_>, Refusal> {
        Node::root(&self.body)
    }

    fn header(&self, name: &str) -> Option<&str> {
        header_text(&self.head.headers, name)
    }

    fn query(&self) -> form_urlencoded::Parse<'_> {
        form_urlencoded::parse(self.head.uri.query().unwrap_or_default().as_bytes())
    }

    fn parameter(&self, name: &str) -> Option<String> {
        self.query()
            .find(|(known, _)| known == name)
            .map(|(_, value)| value.into_owned())
    }

    /// Any value but `true` is false, as in Java.
    fn flag(&self, name: &str) -> Option<bool> {
        self.parameter(name)
            .map(|value| value.eq_ignore_ascii_case("true"))
    }

    /// A request makes at most two hops: to the leader, and from there to a job's worker.
    /// The parameter `forward` counts them: a client sends none, the first hop has `true`, and the second `false`.
    async fn forward(&self, worker: &str) -> Answer {
        if self.flag("forward") == Some(false) {
            return Err(Refusal::new(
                409,
                format!(
                    "{CANNOT_COMPLETE} because of a conflicting operation (e.g. worker rebalance)"
                ),
            ));
        }

        let query = form_urlencoded::Serializer::new(String::new())
            .extend_pairs(self.query().filter(|(name, _)| name != "forward"))
            .append_pair("forward", &self.flag("forward").is_none().to_string())
            .finish();
        let url = format!(
            "{}{}?{query}",
            worker.trim_end_matches('/'),
            self.head.uri.path()
        );

        let mut request = self
            .herder
            .http()?
            .request(self.head.method.clone(), url)
            .body(self.body.clone());
        // The other worker checks the login or the signature itself.
        for name in [
            "content-type",
            "authorization",
            SIGNATURE_HEADER,
            ALGORITHM_HEADER,
        ] {
            if let Some(value) = self.header(name) {
                request = request.header(name, value);
            }
        }

        const FAILED: &str = "IO Error trying to forward REST request";
        let answer = request.send().await.context(FAILED)?;
        let mut response = empty(answer.status().as_u16());
        for name in [header::CONTENT_TYPE, header::LOCATION] {
            if let Some(value) = answer.headers().get(&name) {
                response.headers_mut().insert(name, value.clone());
            }
        }
        *response.body_mut() = answer.bytes().await.context(FAILED)?.into();
        Ok(response)
    }
}

fn refused(refusal: Refusal) -> Response {
    match refusal {
        Refusal::Status(status, message) => error(status, &message),
        Refusal::Forward(_) => error(
            409,
            &format!(
                "{CANNOT_COMPLETE} momentarily due to no known leader URL, \
                 likely because a rebalance was underway."
            ),
        ),
    }
}

fn header_text<'a>(headers: &'a header::HeaderMap, name: &str) -> Option<&'a str> {
    headers.get(name).map(|value| value.to_str().unwrap_or("?"))
}

fn set_header(response: &mut Response, name: &'static str, value: &str) {
    if let Ok(value) = HeaderValue::from_str(value) {
        response.headers_mut().insert(name, value);
    }
}

fn empty(status: u16) -> Response {
    let mut response = Response::default();
    *response.status_mut() =
        StatusCode::from_u16(status).unwrap_or(StatusCode::INTERNAL_SERVER_ERROR);
    response
}

fn text(status: u16, content_type: &str, body: String) -> Response {
    let mut response = empty(status).map(|_| body.into());
    set_header(&mut response, "content-type", content_type);
    response
}

fn reply(status: u16, body: Value) -> Answer {
    Ok(text(status, JSON, body.to_string()))
}

fn error(status: u16, message: &str) -> Response {
    text(
        status,
        JSON,
        json!({ "error_code": status, "message": message }).to_string(),
    )
}
