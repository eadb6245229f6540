//! The routes of a dedicated node: `/metrics`, `/health`, and its workers' internal requests below
//! `/SOURCE/TARGET`.
//!
//! A dedicated node is a MirrorMaker process, with one worker for each pair of a source and a target cluster.

use std::collections::BTreeMap;
use std::sync::Arc;

use axum::http::StatusCode;
use axum::response::Response;
use parking_lot::Mutex;
use serde_json::json;

use super::{Guard, JSON, METRICS, Request, finish, path, routes, text};
use crate::herder::{Herder, NO_URL};
use crate::{MetricSource, Samples};

/// The part of a node that its listener reads.
#[derive(Default)]
pub(crate) struct NodeState {
    /// `None` until the worker has joined its group.
    pub(crate) herders: Mutex<BTreeMap<[String; 2], Option<Arc<Herder>>>>,
    pub(crate) sources: Mutex<Vec<Arc<dyn MetricSource>>>,
}

impl NodeState {
    pub(crate) fn waiting(&self) -> Vec<String> {
        let herders = self.herders.lock();
        let waiting = herders.iter().filter(|(_, herder)| {
            herder
                .as_ref()
                .is_none_or(|herder| herder.role.borrow().leader_url.is_none())
        });
        waiting.map(|(flow, _)| flow.join("->")).collect()
    }

    fn metrics(&self) -> Samples {
        let mut samples = Samples::default();
        for ([source, target], herder) in &*self.herders.lock() {
            if let Some(herder) = herder {
                herder.collect_metrics(&[("source", source), ("target", target)], &mut samples);
            }
        }
        for source in self.sources.lock().iter() {
            source.collect(&mut samples);
        }
        crate::metrics::collect_clients(&mut samples);
        samples
    }
}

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

        // A worker is found only if the path has `SOURCE/TARGET`, so `path[2..]` exists. Of its routes, only those
        // that workers call on each other are served.
        let herder = match self.herder(&path) {
            Some(herder) if routes::is_internal(&head.method, &path[2..]) => Some(herder),
            _ => None,
        };
        // With the `sessioned` protocol the route's handler checks a signature, so the guard asks for no password.
        let is_signed = herder
            .as_ref()
            .is_some_and(|herder| herder.role.borrow().is_sessioned);
        if let Some(refusal) = self.guard.refusal(&head, is_signed) {
            return refusal;
        }

        match herder {
            Some(herder) => {
                let caller_rights = None;
                // `finish` completes the request in a task of its own, even if the client hangs up.
                finish(Box::pin(Request::answer(
                    herder,
                    caller_rights,
                    head,
                    path[2..].to_vec(),
                    body,
                )))
                .await
            }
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
            .filter(|herder| !herder.url.starts_with(NO_URL))
    }

    fn health(&self) -> Response {
        let waiting = self.node.waiting();
        let (code, status) = if waiting.is_empty() {
            (200, "healthy")
        } else {
            (503, "unhealthy")
        };
        text(
            code,
            JSON,
            json!({ "status": status, "waiting": waiting }).to_string(),
        )
    }
}
