//! The one thread beside the stream threads: it sends their heartbeats and serves `/metrics`.

use std::net::SocketAddr;
use std::sync::Arc;

use axum::http::StatusCode;
use axum::routing::get;
use axum::{Router, extract};
use tokio::net::TcpListener;
use tokio::runtime::Builder;

use super::application::Application;
use super::metrics::exposition;
use super::{State, StreamsError};

type Shared = extract::State<Arc<Application>>;

/// Starts the thread, which ends with the instance. Returns the address of the metrics.
pub(super) fn start(application: &Arc<Application>) -> Result<Option<SocketAddr>, StreamsError> {
    let listener = application.config.metrics_listener.as_ref().map(listen);
    let (listener, address) = listener.transpose().map_err(StreamsError::MetricsListener)?.unzip();
    let runtime = Builder::new_current_thread().enable_all().build().map_err(StreamsError::Thread)?;
    application.background.get_or_init(|| runtime.handle().clone());
    listener.into_iter().for_each(|listener| drop(runtime.spawn(serve(listener, application.clone()))));
    let (application, thread) =
        (application.clone(), std::thread::Builder::new().name("StreamsHeartbeat".to_owned()));
    thread
        .spawn(move || runtime.block_on(application.wait_for(State::has_ended)))
        .map_err(StreamsError::Thread)?;
    Ok(address)
}

fn listen(address: &(String, u16)) -> std::io::Result<(std::net::TcpListener, SocketAddr)> {
    let listener = std::net::TcpListener::bind(address)?;
    listener.set_nonblocking(true)?;
    listener.local_addr().map(|address| (listener, address))
}

async fn serve(listener: std::net::TcpListener, application: Arc<Application>) -> std::io::Result<()> {
    let routes = Router::new()
        .route("/metrics", get(|application: Shared| async move { exposition(&application.metrics()) }))
        .route(
            "/health",
            get(|application: Shared| probe(application, &[State::Rebalancing, State::Running])),
        )
        .route("/ready", get(|application: Shared| probe(application, &[State::Running])));
    axum::serve(TcpListener::from_std(listener)?, routes.with_state(application)).await
}

async fn probe(application: Shared, good: &[State]) -> (StatusCode, String) {
    let state = *application.state.borrow();
    let status = if good.contains(&state) { StatusCode::OK } else { StatusCode::SERVICE_UNAVAILABLE };
    (status, format!("{state:?}\n"))
}
