//! Serves HTTP: turns each request into a [`Request`] for the node, and its [`Response`] back.

use std::sync::{Arc, Weak};

use axum::body::Body;
use axum::http::header::{ACCEPT, AUTHORIZATION, CONTENT_TYPE, WWW_AUTHENTICATE, X_CONTENT_TYPE_OPTIONS};
use axum::http::{HeaderValue, StatusCode};
use klamm_http::guard::Guard;
use klamm_http::server::Bodies;

use super::login::Login;
use super::node::Node;
use crate::api::Refusal;
use crate::limits::REQUEST_BYTES_MAX;
use crate::{Config, Request, Response};

/// The handler of all listeners. Requests that are under way outlive the server, so they hold the node weakly.
pub(super) struct Api {
    node: Weak<Node>,
    login: Option<Login>,
    guard: Guard,
    bodies: Bodies,
}

impl Api {
    pub(super) fn new(config: &Config, node: Weak<Node>, login: Option<Login>) -> Self {
        let mut hosts = config.allowed_hosts.clone();
        hosts.extend(config.listeners.iter().map(|(_, address)| address.host.clone()));
        hosts.extend(config.host_name.clone());
        Self { node, login, guard: Guard::new(&hosts, &config.allowed_origins), bodies: Bodies::default() }
    }

    pub(super) async fn serve(self: Arc<Self>, request: axum::extract::Request) -> axum::response::Response {
        let mut response = encode(answer(&self, request).await.unwrap_or_else(Response::from));
        if let Some(login) = self.login.as_ref().filter(|_| response.status() == StatusCode::UNAUTHORIZED) {
            response.headers_mut().insert(WWW_AUTHENTICATE, login.challenge.clone());
        }
        response
    }
}

async fn answer(api: &Api, request: axum::extract::Request) -> Result<Response, Refusal> {
    let (head, body) = request.into_parts();
    let advice = "see klamm.allowed.origins and klamm.allowed.hosts, or klamm.console.hosts inside a broker";
    api.guard.check_head(&head).map_err(|foreign| Refusal::new(403, format!("{foreign}; {advice}")))?;
    let authorization = head.headers.get(AUTHORIZATION);
    api.login.iter().try_for_each(|login| login.check(head.uri.path(), authorization))?;
    let (body, _turn) = api.bodies.read(body, REQUEST_BYTES_MAX).await.map_err(Refusal::http)?;
    let header = |name| Some(String::from_utf8_lossy(head.headers.get(name)?.as_bytes()).into_owned());
    let target = head.uri.path_and_query().map(ToString::to_string).unwrap_or_default();
    let request = Request {
        method: head.method.to_string(),
        target,
        content_type: header(CONTENT_TYPE),
        accept: header(ACCEPT),
        body,
    };
    let node = api.node.upgrade().ok_or_else(|| Refusal::http(StatusCode::SERVICE_UNAVAILABLE))?;
    node.answer(&Arc::new(request), head.headers.contains_key("X-Forward"), authorization).await
}

fn encode(response: Response) -> axum::response::Response {
    let mut encoded = axum::response::Response::new(Body::from(response.body));
    *encoded.status_mut() =
        StatusCode::from_u16(response.status).unwrap_or(StatusCode::INTERNAL_SERVER_ERROR);
    encoded.headers_mut().insert(X_CONTENT_TYPE_OPTIONS, HeaderValue::from_static("nosniff"));
    if let Some(content_type) = response.content_type {
        encoded.headers_mut().insert(CONTENT_TYPE, HeaderValue::from_static(content_type));
    }
    encoded
}
