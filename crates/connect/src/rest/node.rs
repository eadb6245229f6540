//! The routes of a dedicated node: `/metrics`, `/health`, and its workers' internal requests below
//! `/SOURCE/TARGET`.

use std::sync::Arc;

use axum::http::StatusCode;
use axum::response::Response;
use serde_json::json;

use super::{Guard, JSON, METRICS, Request, finish, path, routes, text};
use crate::dedicated::NodeState;
use crate::herder::{Herder, NO_URL};

pub(super) struct NodeApi {
    pub(super) node: Arc<NodeState>,
    pub(super) guard: Guard,
}

impl NodeApi {
    pub(super) async fn serve(self: Arc<Self>, request: axum::extract::Request) -> Response {
        let (head, body) = request.into_parts();
        let path = match path::segments(head.uri.path()) {
            Ok(path) => path,
            Err(problem) => return path::bad_request(&head.method, problem),
        };
        let herder = self.herder(&path).filter(|_| routes::is_internal(&head.method, &path[2..]));
        let is_signed = herder.as_ref().is_some_and(|it| it.role.borrow().is_sessioned);
        if let Some(refusal) = self.guard.refusal(&head, is_signed) {
            return refusal;
        }
        match herder {
            Some(herder) => finish(Box::pin(Request::answer(herder, head, path[2..].to_vec(), body))).await,
            None if path == ["metrics"] => text(200, METRICS, self.node.metrics().to_string()),
            None if path == ["health"] => self.health(),
            None => routes::http_error(StatusCode::NOT_FOUND),
        }
    }

    /// Returns the worker that a path begins with, if it takes requests.
    fn herder(&self, path: &[String]) -> Option<Arc<Herder>> {
        self.node
            .herders
            .lock()
            .get(path.first_chunk::<2>()?)?
            .clone()
            .filter(|it| !it.url.starts_with(NO_URL))
    }

    fn health(&self) -> Response {
        let waiting = self.node.waiting();
        let (code, status) = if waiting.is_empty() { (200, "healthy") } else { (503, "unhealthy") };
        text(code, JSON, json!({ "status": status, "waiting": waiting }).to_string())
    }
}
