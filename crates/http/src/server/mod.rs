//! The server loop: it accepts connections within the cap, and runs each as a task.
//!
//! Nothing here is generic, so hyper's state machine is compiled once and not in every user.

mod bodies;
mod connection;

use std::convert::Infallible;
use std::sync::Arc;

use axum::extract::Request;
use axum::response::Response;
use klamm_net::BoxFuture;
use klamm_net::tls::{RenewingAcceptor, TlsAcceptor};
use tokio::net::TcpListener;
use tokio::sync::watch;

pub use self::bodies::{Bodies, Turn};
use self::connection::Port;
pub use self::connection::charge_connection;
use crate::budget::Budget;
use crate::limits::{
    ACCEPT_PAUSE, BUDGETED_CONNECTIONS_MAX, CONNECTIONS_MAX, OPEN_FILES_PER_BUDGETED_CONNECTION,
    USER_CONNECTIONS_MAX,
};
use crate::places::Places;

/// Answers a request. It limits the size of the body that it reads, and its own time. The request's
/// extensions hold the peer's `SocketAddr`. A handler that knows its user calls [`charge_connection`].
pub type Handler = Arc<dyn Fn(Request) -> BoxFuture<'static, Response> + Send + Sync>;

/// Serves HTTP/1.1 on the current runtime, or HTTPS if `tls` is given.
///
/// Dropping the future stops the server. That closes the port and the idle connections, and ends streamed
/// answers. Other requests that are under way still get their answers while the runtime lives.
pub fn serve(
    socket: TcpListener,
    tls: Option<&TlsAcceptor>,
    handler: Handler,
) -> BoxFuture<'static, Infallible> {
    let (running, stopped) = watch::channel(());
    let tls = tls.map(|tls| Arc::new(RenewingAcceptor::new(tls.clone())));
    let port = Port {
        tls,
        handler,
        stopped,
        budget: connection_budget(),
    };

    Box::pin(async move {
        // The sender is dropped with this future, which tells all connections to stop.
        let _running = running;
        let mut places = Places::default();
        loop {
            match socket.accept().await {
                Ok((stream, mut peer)) => {
                    // A dual-stack socket reports an IPv4 client as `::ffff:a.b.c.d`.
                    peer.set_ip(peer.ip().to_canonical());
                    // At the cap, this evicts an idle connection or waits for room.
                    let place = places.take().await;
                    tokio::spawn(port.clone().serve(stream, peer, place));
                }
                Err(error) => {
                    tracing::warn!("an HTTP port cannot accept a connection: {error}");
                    // An error such as a lack of file descriptors would repeat at once.
                    tokio::time::sleep(ACCEPT_PAUSE).await;
                }
            }
        }
    })
}

/// Returns a port's budget of connections. A port inside a broker must leave most file descriptors
/// to the logs and to Kafka's clients.
fn connection_budget() -> Budget {
    #[cfg(unix)]
    let open_files_max = rustix::process::getrlimit(rustix::process::Resource::Nofile).current;
    #[cfg(not(unix))]
    let open_files_max: Option<u64> = None;
    let affordable = open_files_max.unwrap_or(u64::MAX) / OPEN_FILES_PER_BUDGETED_CONNECTION;
    let all = affordable.clamp(CONNECTIONS_MAX as u64, BUDGETED_CONNECTIONS_MAX as u64);
    Budget::new("connections", all as usize).with_user_max(USER_CONNECTIONS_MAX)
}
