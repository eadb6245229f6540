//! Requests over one connection, whose answers come in order and stay in its receive buffer.

use std::future::poll_fn;
use std::io;
use std::ops::Range;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use klamm_protocol::{ApiKey, IntoStatic, Request};
use tokio::time::Instant;

use super::error::{PeerAddress, PeerError};
use super::link::{Link, decode};
use crate::{BufferPool, Inbound, Outbound, Stream};

/// A connection to a node that one task owns.
pub struct PeerConnection {
    inbound: Inbound,
    outbound: Outbound,
    link: Link,
    sent_bytes: usize,
}

/// A request in flight.
#[derive(Debug, Clone, Copy)]
pub struct InFlightRequest {
    api: ApiKey,
    version: i16,
    correlation_id: i32,
}

/// An answer that lies in the connection's receive buffer, header included.
pub struct Answer<'c> {
    /// The version of the request and of the answer.
    pub version: i16,
    /// The answer's frame without its length.
    pub frame: &'c [u8],
    peer: &'c PeerAddress,
}

impl PeerConnection {
    /// Takes up an idle connection. Answers of more than `frame_bytes_max` bytes are refused.
    pub fn resume(link: Link, buffers: BufferPool, frame_bytes_max: usize) -> Self {
        Self {
            inbound: Inbound::new(buffers, frame_bytes_max),
            outbound: Outbound::default(),
            link,
            sent_bytes: 0,
        }
    }

    /// Returns the bytes of the requests that were queued since [`PeerConnection::resume`].
    pub fn sent_bytes(&self) -> usize {
        self.sent_bytes
    }

    /// Frees the receive buffer, and takes the next ones from `buffers`. Received bytes are kept.
    pub fn use_buffers(&mut self, buffers: BufferPool, frame_bytes_max: usize) {
        let pending = self.inbound.pending().to_vec();
        self.inbound = Inbound::resume(buffers, frame_bytes_max, pending);
    }

    /// Returns the idle connection. `None` if the node has sent bytes that no request asked for.
    pub fn rest(self) -> Option<Link> {
        (self.inbound.pending_bytes() == 0).then_some(self.link)
    }

    /// Sends a request at the newest version both know, and waits for its response.
    ///
    /// # Errors
    /// The connection is unusable after any error but `Unsupported` and `Encode`.
    pub async fn call<R: Request>(
        &mut self,
        request: &R,
        timeout: Duration,
    ) -> Result<R::Response<'static>, PeerError> {
        let answer = self.call_frame(request, timeout).await?;
        Ok(answer.decode::<R>()?.into_static())
    }

    /// Sends a request as [`PeerConnection::call`] does. The answer stays in the receive buffer,
    /// and what is decoded from it borrows from there.
    ///
    /// # Errors
    /// As [`PeerConnection::call`].
    pub async fn call_frame<R: Request>(
        &mut self,
        request: &R,
        timeout: Duration,
    ) -> Result<Answer<'_>, PeerError> {
        self.link.version_of(R::KEY)?;
        self.log_in_if_due(timeout).await?;
        let asked = self.send(request)?;
        self.receive(asked, Instant::now(), timeout).await
    }

    /// Returns whether [`PeerConnection::log_in_if_due`] has to run soon.
    pub fn is_login_due(&self) -> bool {
        self.link.is_login_due()
    }

    /// Returns when [`PeerConnection::is_login_due`] becomes true. `None` if the session does not expire.
    pub fn login_due_at(&self) -> Option<Instant> {
        self.link.login_due
    }

    /// Renews a login that is about to expire. No request may be in flight.
    ///
    /// # Errors
    /// As [`Link::log_in`].
    pub async fn log_in_if_due(&mut self, timeout: Duration) -> Result<(), PeerError> {
        if self.link.is_login_due() {
            self.link.log_in(timeout).await?;
        }
        Ok(())
    }

    /// Queues a request behind those in flight. It leaves during [`PeerConnection::receive`].
    ///
    /// # Errors
    /// `Unsupported` and `Encode`.
    pub fn send<R: Request>(&mut self, request: &R) -> Result<InFlightRequest, PeerError> {
        let version = self.link.version_of(R::KEY)?;
        let (writer, correlation_id) = self.link.encode(request, version)?;
        self.outbound.push_bytes(writer.as_bytes());
        self.sent_bytes += writer.as_bytes().len();
        Ok(InFlightRequest {
            api: R::KEY,
            version,
            correlation_id,
        })
    }

    /// Sends the queued requests, and waits until `timeout` after `since` for the answer to the oldest one in flight.
    /// Cancelling it loses nothing.
    ///
    /// # Errors
    /// The connection is unusable after any error.
    pub async fn receive(
        &mut self,
        oldest: InFlightRequest,
        since: Instant,
        timeout: Duration,
    ) -> Result<Answer<'_>, PeerError> {
        // The last answer is no longer borrowed. Its buffer returns to the pool unless it has further bytes.
        self.inbound.release();
        let time_left = timeout.saturating_sub(since.elapsed());
        let answered = tokio::time::timeout(time_left, poll_fn(|cx| self.poll_answer(cx))).await;
        let range = match answered {
            Ok(Ok(range)) => range,
            Ok(Err(ReadFailure::Io(source))) => {
                return Err(PeerError::Disconnected {
                    peer: self.link.peer.clone(),
                    source,
                });
            }
            Ok(Err(ReadFailure::Frame(error))) => {
                return Err(self.link.unreadable(oldest.api, error.into()));
            }
            Err(_) => return Err(PeerError::timed_out(&self.link.peer, timeout)),
        };

        let frame = self.inbound.frame(range);
        self.link
            .check_answer(oldest.api, frame, oldest.correlation_id)?;
        Ok(Answer {
            version: oldest.version,
            frame,
            peer: &self.link.peer,
        })
    }

    /// Reads also while a request cannot be sent, since the node may wait for its answers to be taken.
    fn poll_answer(&mut self, cx: &mut Context<'_>) -> Poll<Result<Range<usize>, ReadFailure>> {
        let stream = &mut self.link.stream;
        if (!self.outbound.is_empty() || stream.has_unsent())
            && let Poll::Ready(Err(error)) = self.outbound.poll_send(stream, cx)
        {
            return Poll::Ready(Err(ReadFailure::Io(error)));
        }
        poll_frame(&mut self.inbound, stream, cx)
    }
}

impl<'c> Answer<'c> {
    /// Reads the response to an `R`.
    ///
    /// # Errors
    /// When it cannot be decoded.
    pub fn decode<R: Request>(&self) -> Result<R::Response<'c>, PeerError> {
        decode::<R>(self.frame, self.version).map_err(|error| PeerError::Unreadable {
            peer: self.peer.clone(),
            api: R::KEY,
            reason: error.into(),
        })
    }
}

/// Why no frame came.
enum ReadFailure {
    Io(io::Error),
    Frame(crate::FrameError),
}

impl From<io::Error> for ReadFailure {
    fn from(error: io::Error) -> Self {
        Self::Io(error)
    }
}

fn poll_frame(
    inbound: &mut Inbound,
    stream: &mut Stream,
    cx: &mut Context<'_>,
) -> Poll<Result<Range<usize>, ReadFailure>> {
    loop {
        if let Some(range) = inbound.next_frame().map_err(ReadFailure::Frame)? {
            return Poll::Ready(Ok(range));
        }
        match ready!(stream.poll_read(cx, inbound.spare().map_err(ReadFailure::Frame)?))? {
            0 => return Poll::Ready(Err(ReadFailure::Io(io::ErrorKind::UnexpectedEof.into()))),
            count => inbound.filled(count),
        }
    }
}
