//! The one thread beside the stream threads: it sends their heartbeats, logs their stalls and
//! serves `/metrics`.

use std::net::SocketAddr;
use std::sync::Arc;

use axum::http::request::Parts;
use axum::http::{Method, StatusCode};
use axum::response::{IntoResponse, Response};
use klamm_http::guard::Guard;
use klamm_http::server::Handler;
use tokio::net::TcpListener;
use tokio::runtime::Builder;

use super::application::Application;
use super::{State, StreamsError};
use crate::limits::METRICS_INTERVAL;

/// Starts the thread, which ends with the instance. Returns the address of the metrics.
pub(super) fn start(application: &Arc<Application>) -> Result<Option<SocketAddr>, StreamsError> {
    let listener = application.config.metrics_listener.as_ref().map(listen);
    let (listener, address) = listener
        .transpose()
        .map_err(StreamsError::MetricsListener)?
        .unzip();

    let runtime = Builder::new_current_thread()
        .enable_all()
        .build()
        .map_err(StreamsError::Thread)?;
    application
        .background
        .get_or_init(|| runtime.handle().clone());
    if let Some(listener) = listener {
        runtime.spawn(serve(listener, application.clone()));
    }

    runtime.spawn(watch(application.clone()));

    let application = application.clone();
    let thread = std::thread::Builder::new().name("StreamsHeartbeat".to_owned());
    thread
        .spawn(move || runtime.block_on(application.wait_for(State::has_ended)))
        .map_err(StreamsError::Thread)?;
    Ok(address)
}

async fn watch(application: Arc<Application>) {
    loop {
        tokio::time::sleep(METRICS_INTERVAL).await;
        application.warn_of_stalls();
    }
}

fn listen(address: &(String, u16)) -> std::io::Result<(std::net::TcpListener, SocketAddr)> {
    let listener = std::net::TcpListener::bind(address)?;
    listener.set_nonblocking(true)?;
    listener.local_addr().map(|address| (listener, address))
}

async fn serve(
    listener: std::net::TcpListener,
    application: Arc<Application>,
) -> std::io::Result<()> {
    let addresses = application
        .config
        .metrics_listener
        .iter()
        .chain(&application.config.application_server);
    let guard = Guard::new(
        &Vec::from_iter(addresses.map(|(host, _)| host.clone())),
        &[],
    );

    let handler: Handler = Arc::new(move |request| {
        Box::pin(std::future::ready(answer(
            &application,
            &guard,
            &request.into_parts().0,
        )))
    });
    match klamm_http::server::serve(TcpListener::from_std(listener)?, None, handler).await {}
}

fn answer(application: &Application, guard: &Guard, request: &Parts) -> Response {
    if let Err(foreign) = guard.check_head(request) {
        return (
            StatusCode::FORBIDDEN,
            format!("{foreign}; use an IP address\n"),
        )
            .into_response();
    }

    match request.uri.path() {
        "/metrics" | "/health" | "/ready"
            if !matches!(request.method, Method::GET | Method::HEAD) =>
        {
            (StatusCode::METHOD_NOT_ALLOWED, [("allow", "GET,HEAD")]).into_response()
        }
        "/metrics" => application.exposition().into_response(),
        "/health" => probe(application, &[State::Rebalancing, State::Running]),
        "/ready" => probe(application, &[State::Running]),
        _ => StatusCode::NOT_FOUND.into_response(),
    }
}

fn probe(application: &Application, good: &[State]) -> Response {
    let state = *application.state.borrow();
    let status = if good.contains(&state) {
        StatusCode::OK
    } else {
        StatusCode::SERVICE_UNAVAILABLE
    };
    (status, format!("{state:?}\n")).into_response()
}
