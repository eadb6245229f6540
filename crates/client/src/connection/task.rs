//! The task of one connection: requests out in order, responses matched to them.
//!
//! Kafka answers the requests of a connection in the order in which they came, so the in-flight
//! requests are a queue and a response belongs to its front. A response out of that order means
//! that one side has lost count, and the connection ends. Waiting requests then fail, because their
//! senders are dropped.
//!
//! When the SASL session is due for renewal, the next request waits until those in flight are answered and
//! the login is done.

use std::collections::VecDeque;
use std::io;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use klamm_net::peer::Link;
use tokio::sync::{mpsc, oneshot};

use super::frames::FrameReader;
use super::request_frame::RequestFrame;
use super::traffic::Meter;

/// A queued request. `frame` is complete except for the correlation id.
#[derive(Debug)]
pub(super) struct QueuedRequest {
    pub(super) frame: RequestFrame,
    pub(super) response_buffer: Vec<u8>,
    /// Where the response goes; a request without a response (produce with `acks=0`) is done when it is
    /// written.
    pub(super) reply: oneshot::Sender<Vec<u8>>,
    pub(super) expects_response: bool,
}

/// The most requests in flight at once. Further ones wait in the channel.
const IN_FLIGHT_MAX: usize = 64;

#[derive(Debug)]
struct InFlight {
    correlation_id: i32,
    reply: oneshot::Sender<Vec<u8>>,
}

/// Why the task stops polling its connection.
enum Pause {
    /// All handles are gone, so no request can follow.
    Unused,
    LoginDue,
}

struct Task {
    link: Link,
    meter: Meter,
    requests: mpsc::Receiver<QueuedRequest>,
    writing: Option<QueuedRequest>,
    written: usize,
    /// Whether `writing` waits for a new login.
    awaits_login: bool,
    /// The correlation id of the request that was begun last.
    correlation_id: i32,
    in_flight: VecDeque<InFlight>,
    reader: FrameReader,
    /// Whether a request was begun or answered in this idle period.
    busy: bool,
}

/// Serves a connection until it stays unused for too long or fails. Its last handle aborts it.
pub(super) async fn run(
    link: Link,
    meter: Meter,
    requests: mpsc::Receiver<QueuedRequest>,
    idle_max: Duration,
    login_timeout: Duration,
) {
    let mut task = Task {
        link,
        meter,
        requests,
        writing: None,
        written: 0,
        awaits_login: false,
        // `begin` counts up first, so the first request has 0.
        correlation_id: -1,
        in_flight: VecDeque::new(),
        reader: FrameReader::default(),
        busy: false,
    };

    loop {
        task.busy = false;
        let ended = tokio::time::timeout(idle_max, std::future::poll_fn(|cx| task.poll(cx))).await;
        match ended {
            Ok(Ok(Pause::Unused)) => return,
            Ok(Ok(Pause::LoginDue)) => match task.link.log_in(login_timeout).await {
                Ok(()) => task.awaits_login = false,
                Err(error) => return tracing::debug!(%error, "SASL re-authentication failed"),
            },
            Ok(Err(error)) => {
                tracing::debug!(%error, "connection lost");
                return;
            }
            // The timer is not reset by requests. The connection ends after a whole period without any.
            Err(_) if task.busy || !task.in_flight.is_empty() => {}
            Err(_) => return,
        }
    }
}

impl Task {
    fn poll(&mut self, cx: &mut Context<'_>) -> Poll<io::Result<Pause>> {
        if let Poll::Ready(ended) = self.poll_write(cx) {
            return Poll::Ready(ended);
        }
        self.poll_read(cx)
    }

    /// Writes the queued requests. It is ready when all handles are gone or a login is due.
    fn poll_write(&mut self, cx: &mut Context<'_>) -> Poll<io::Result<Pause>> {
        loop {
            if self.writing.is_none() {
                // This wait and the one for a login need no waker: `poll_read` calls this again after an answer.
                if self.in_flight.len() >= IN_FLIGHT_MAX {
                    return Poll::Pending;
                }
                match ready!(self.requests.poll_recv(cx)) {
                    Some(request) => self.begin(request),
                    None => return Poll::Ready(Ok(Pause::Unused)),
                }
            }

            if self.awaits_login {
                return if self.in_flight.is_empty() {
                    Poll::Ready(Ok(Pause::LoginDue))
                } else {
                    Poll::Pending
                };
            }

            if let Some(request) = &self.writing {
                // `more` tells the socket that further bytes follow at once, so that they can share a packet.
                let more = !self.requests.is_empty();
                let stream = self.link.stream();
                // A frame has several parts if large batches have stayed in their own buffers.
                while let Some(part) = request.frame.after(self.written) {
                    let more = more || request.frame.after(self.written + part.len()).is_some();
                    self.written += ready!(stream.poll_write(cx, part, more))?;
                }
                // The stream's `poll_read` continues a pending flush, so only a request without a response waits for
                // it here. Such a request counts as sent once it is finished.
                if stream.poll_flush(cx)?.is_pending() && !request.expects_response {
                    return Poll::Pending;
                }
                self.finish_writing();
            }
        }
    }

    fn begin(&mut self, mut request: QueuedRequest) {
        self.correlation_id = self.correlation_id.wrapping_add(1) & i32::MAX;
        request.frame.set_correlation_id(self.correlation_id);
        self.writing = Some(request);
        self.written = 0;
        self.busy = true;
        self.awaits_login = self.link.is_login_due();
    }

    fn finish_writing(&mut self) {
        let Some(request) = self.writing.take() else {
            return;
        };
        self.meter.sent(self.written);
        if request.expects_response {
            self.reader.recycle(request.response_buffer);
            self.in_flight.push_back(InFlight {
                correlation_id: self.correlation_id,
                reply: request.reply,
            });
        } else {
            // The caller may have stopped waiting.
            let _ = request.reply.send(Vec::new());
        }
    }

    fn poll_read(&mut self, cx: &mut Context<'_>) -> Poll<io::Result<Pause>> {
        loop {
            let count = ready!(self.link.stream().poll_read(cx, self.reader.spare()))?;
            if count == 0 {
                return Poll::Ready(Err(io::ErrorKind::UnexpectedEof.into()));
            }
            self.reader.filled(count);

            let was_held = self.in_flight.len() >= IN_FLIGHT_MAX || self.awaits_login;
            while let Some(frame) = self.reader.next_frame().map_err(io::Error::other)? {
                self.answer(frame)?;
            }
            // `poll_write` has stopped without registering a waker, and the answers may let it
            // continue.
            if was_held && let Poll::Ready(ended) = self.poll_write(cx) {
                return Poll::Ready(ended);
            }
        }
    }

    fn answer(&mut self, frame: Vec<u8>) -> io::Result<()> {
        self.meter.received(frame.len());
        let id = frame.first_chunk::<4>().map(|id| i32::from_be_bytes(*id));
        match self.in_flight.pop_front() {
            Some(request) if id == Some(request.correlation_id) => {
                self.busy = true;
                // The caller may have timed out and stopped waiting.
                let _ = request.reply.send(frame);
                Ok(())
            }
            expected => {
                let expected = expected.map(|request| request.correlation_id);
                Err(io::Error::other(format!(
                    "received correlation id {id:?}, expected {expected:?}"
                )))
            }
        }
    }
}
