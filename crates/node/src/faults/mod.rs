//! Fault injection for programs in any language: the HTTP API, and the in-process node that it controls.

mod api;
mod restarts;

use std::convert::Infallible;
use std::net::{SocketAddr, TcpListener};
use std::sync::Arc;

use axum::extract::Request;
use axum::http::StatusCode;
use axum::http::header::CONTENT_TYPE;
use axum::response::{IntoResponse, Response};
use klamm_faults::Faults;
use klamm_http::guard::Guard;
use klamm_http::server::Bodies;

use self::api::Refusal;
pub use self::restarts::run_with_faults;
use crate::error::{Context, Error};

const BODY_BYTES_MAX: usize = 64 << 10;

/// The port of the API. It is bound before the node starts, so that a taken one changes nothing.
pub struct Port {
    socket: TcpListener,
    address: SocketAddr,
}

struct Api {
    faults: Faults,
    guard: Guard,
    bodies: Bodies,
}

impl Port {
    /// Listens on `HOST:PORT`.
    pub fn bind(address: &str) -> Result<Self, Error> {
        let failed = || format!("the fault injection API cannot listen on {address}");
        let socket = TcpListener::bind(address).context(failed)?;
        socket.set_nonblocking(true).context(failed)?;

        let address = socket.local_addr().context(failed)?;
        if !address.ip().to_canonical().is_loopback() {
            tracing::warn!(
                "fault injection is enabled: anyone who can reach {address} can disrupt this node without \
                 authentication"
            );
        }
        Ok(Self { socket, address })
    }

    /// Returns the address that it listens on.
    pub fn address(&self) -> SocketAddr {
        self.address
    }

    /// Serves the API on the current runtime, until the future is dropped.
    pub async fn serve(self, faults: Faults) -> Result<Infallible, Error> {
        let socket = tokio::net::TcpListener::from_std(self.socket)
            .context(|| "cannot start the fault injection API".to_owned())?;
        let api = Arc::new(Api {
            faults,
            guard: Guard::new(&[], &[]),
            bodies: Bodies::default(),
        });

        let handler: klamm_http::server::Handler =
            Arc::new(move |request| Box::pin(api.clone().respond(request)));
        klamm_http::server::serve(socket, None, handler).await
    }
}

impl Api {
    async fn respond(self: Arc<Self>, request: Request) -> Response {
        let (status, body) = match self.answer(request).await {
            Ok(body) => (StatusCode::OK, body),
            Err(Refusal { status, message }) => (status, serde_json::json!({ "message": message })),
        };
        let headers = [(CONTENT_TYPE, "application/json")];
        (status, headers, format!("{body}\n")).into_response()
    }

    async fn answer(&self, request: Request) -> Result<serde_json::Value, Refusal> {
        let (head, body) = request.into_parts();
        self.guard
            .check_head(&head)
            .map_err(|foreign| Refusal::new(StatusCode::FORBIDDEN, foreign))?;
        let read = self.bodies.read(body, BODY_BYTES_MAX).await;
        let (body, _) = read.map_err(|status| Refusal::new(status, "the body cannot be read"))?;

        // The calls block until the cluster has done what they ask for. A thread of the runtime would keep the process
        // from ending meanwhile.
        let faults = self.faults.clone();
        let (answered, answer) = tokio::sync::oneshot::channel();
        std::thread::spawn(move || {
            let result = api::call(&faults, head.method.as_str(), head.uri.path(), &body);
            // The caller may be gone.
            let _ = answered.send(result);
        });
        let lost = |_| Refusal::new(StatusCode::INTERNAL_SERVER_ERROR, "the call has failed");
        answer.await.map_err(lost)?
    }
}
