//! One connection: its handshake, its requests, and its end by time limit, eviction or stop.
//!
//! A port caps its connections, and each holds one place under that cap. A full port evicts an idle connection to
//! give its place to a new one.

use std::convert::Infallible;
use std::io;
use std::net::SocketAddr;
use std::pin::{Pin, pin};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Weak};
use std::task::{Context, Poll};

use axum::body::{Body, Bytes, HttpBody};
use axum::http::Extensions;
use hyper::body::{Frame, Incoming, SizeHint};
use hyper::server::conn::http1;
use hyper_util::rt::{TokioIo, TokioTimer};
use klamm_net::AsyncStream;
use klamm_net::tls::RenewingAcceptor;
use tokio::net::TcpStream;
use tokio::sync::watch;
use tokio::time::{sleep, timeout};

use super::Handler;
use crate::budget::{Budget, Spent};
use crate::limits::{HEAD_BYTES_MAX, IDLE_TIMEOUT, STEP_TIMEOUT};
use crate::places::ConnectionPlace;

/// What the connections of a port share.
#[derive(Clone)]
pub(super) struct Port {
    pub(super) tls: Option<Arc<RenewingAcceptor>>,
    pub(super) handler: Handler,
    /// Its sender is dropped when the server stops.
    pub(super) stopped: watch::Receiver<()>,
    pub(super) budget: Budget,
}

/// Counts the connection of a request in its user's budget, until the end of the answer, streamed
/// or not. For that time it leaves its place in the port's cap to others. `user` is `None` on a
/// port without logins.
///
/// Call it once for a request, after the login and before the body is read.
///
/// # Errors
/// If the user has too many requests under way. The answer should have the status 429.
pub fn charge_connection(request: &Extensions, user: Option<&str>) -> Result<(), Spent> {
    // There is nothing to count once the client has hung up.
    if let Some(busy) = request.get::<Weak<BusyGuard>>().and_then(Weak::upgrade) {
        let BusyGuard(connection) = &*busy;
        let share = connection.port.budget.take(user)?;
        connection.place.move_to_budget(share);
    }
    Ok(())
}

struct Connection {
    port: Port,
    place: ConnectionPlace,
    has_had_request: AtomicBool,
}

impl Port {
    pub(super) async fn serve(self, socket: TcpStream, peer: SocketAddr, place: ConnectionPlace) {
        let connection = Arc::new(Connection {
            port: self,
            place,
            has_had_request: AtomicBool::new(false),
        });
        if let Err(error) = connection.run(socket, peer).await {
            tracing::debug!("the HTTP connection from {peer} ended: {error}");
        }
    }
}

impl Connection {
    async fn run(self: Arc<Self>, socket: TcpStream, peer: SocketAddr) -> io::Result<()> {
        socket.set_nodelay(true)?;
        // A peer that stops reading would otherwise keep its place and its answer for ever.
        klamm_net::limit_blocked_writes(&socket, STEP_TIMEOUT)?;

        let mut unwanted = pin!(self.unwanted());
        let stream = tokio::select! {
            stream = self.secure(socket, peer) => stream?,
            () = &mut unwanted => return Ok(()),
        };

        let this = self.clone();
        let service = hyper::service::service_fn(move |mut request: hyper::Request<Incoming>| {
            request.extensions_mut().insert(peer);
            // The answer's body owns `busy`. The request gets a weak reference for `charge_connection`, so a handler
            // that keeps the request does not keep the connection busy.
            let busy = Arc::new(BusyGuard::new(this.clone()));
            request.extensions_mut().insert(Arc::downgrade(&busy));
            let answer = (this.port.handler)(request.map(Body::new));
            async move { Ok::<_, Infallible>(answer.await.map(|body| Answer { body, busy })) }
        });

        let mut http = http1::Builder::new();
        http.timer(TokioTimer::new())
            .header_read_timeout(IDLE_TIMEOUT)
            .max_buf_size(HEAD_BYTES_MAX);
        let mut requests = pin!(http.serve_connection(TokioIo::new(stream), service));
        // `unwanted` is polled first, so that an evicted or stopped connection begins no further request.
        tokio::select! {
            biased;
            () = unwanted => {}
            ended = &mut requests => return ended.map_err(io::Error::other),
        }

        // The connection is unwanted, but a request in flight still gets its answer. Before the first request it is
        // simply closed, because hyper's shutdown would wait for the rest of a head that has begun.
        if !self.has_had_request.load(Ordering::Relaxed) {
            return Ok(());
        }
        requests.as_mut().graceful_shutdown();
        timeout(IDLE_TIMEOUT, requests)
            .await?
            .map_err(io::Error::other)
    }

    async fn secure(
        &self,
        socket: TcpStream,
        peer: SocketAddr,
    ) -> io::Result<Box<dyn AsyncStream>> {
        let Some(tls) = &self.port.tls else {
            return Ok(Box::new(socket));
        };
        let secured = tokio_rustls::TlsAcceptor::from(tls.config().await)
            .accept(socket)
            .await;
        Ok(Box::new(secured.inspect_err(|error| {
            tracing::info!("the TLS handshake with {peer} failed: {error}")
        })?))
    }

    /// Waits until the server stops, the place is needed, or the first request is overdue.
    async fn unwanted(&self) {
        let mut stopped = self.port.stopped.clone();
        let overdue = async {
            sleep(STEP_TIMEOUT).await;
            if self.has_had_request.load(Ordering::Relaxed) {
                std::future::pending::<()>().await;
            }
        };
        tokio::select! {
            _ = stopped.changed() => {}
            () = self.place.evicted() => {}
            () = overdue => {}
        }
    }
}

/// Marks a connection as busy from a request's head to the end of its answer.
struct BusyGuard(Arc<Connection>);

impl BusyGuard {
    fn new(connection: Arc<Connection>) -> Self {
        connection.has_had_request.store(true, Ordering::Relaxed);
        connection.place.set_busy(true);
        Self(connection)
    }
}

impl Drop for BusyGuard {
    fn drop(&mut self) {
        self.0.place.set_busy(false);
    }
}

/// The body of an answer. One of unknown length is a stream, and ends when the server stops.
struct Answer {
    body: Body,
    busy: Arc<BusyGuard>,
}

impl HttpBody for Answer {
    type Data = Bytes;
    type Error = axum::Error;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, Self::Error>>> {
        if self.body.size_hint().exact().is_none()
            && self.busy.0.port.stopped.has_changed().is_err()
        {
            return Poll::Ready(Some(Err(axum::Error::new("the server has stopped"))));
        }
        Pin::new(&mut self.body).poll_frame(cx)
    }

    fn is_end_stream(&self) -> bool {
        self.body.is_end_stream()
    }

    fn size_hint(&self) -> SizeHint {
        self.body.size_hint()
    }
}
