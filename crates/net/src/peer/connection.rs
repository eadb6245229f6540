//! Requests over one connection, one after the other, whose answers stay in its receive buffer.

use std::future::poll_fn;
use std::io;
use std::ops::Range;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use klamm_protocol::{IntoStatic, Request};

use super::error::{PeerAddress, PeerError};
use super::link::{Link, decode};
use crate::{BufferPool, Inbound, Outbound, Stream};

/// A connection to a node that one task owns.
pub struct PeerConnection {
    inbound: Inbound,
    link: Link,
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
            link,
        }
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
        let version = self.link.version_of(R::KEY)?;
        if self.link.is_login_due() {
            self.link.log_in(timeout).await?;
        }
        let range = self.exchange(request, version, timeout).await?;
        Ok(Answer {
            version,
            frame: self.inbound.frame(range),
            peer: &self.link.peer,
        })
    }

    /// Sends a request and receives the frame that answers it.
    async fn exchange<R: Request>(
        &mut self,
        request: &R,
        version: i16,
        timeout: Duration,
    ) -> Result<Range<usize>, PeerError> {
        let (writer, correlation_id) = self.link.encode(request, version)?;
        let mut outbound = Outbound::default();
        outbound.push_bytes(writer.as_bytes());

        let answered = tokio::time::timeout(timeout, async {
            poll_fn(|cx| outbound.poll_send(&mut self.link.stream, cx)).await?;
            self.inbound.release();
            poll_fn(|cx| poll_frame(&mut self.inbound, &mut self.link.stream, cx)).await
        });
        let range = match answered.await {
            Ok(Ok(range)) => range,
            Ok(Err(Broken::Io(source))) => {
                return Err(PeerError::Disconnected {
                    peer: self.link.peer.clone(),
                    source,
                });
            }
            Ok(Err(Broken::Frame(error))) => {
                return Err(self.link.unreadable(R::KEY, error.into()));
            }
            Err(_) => return Err(PeerError::timed_out(&self.link.peer, timeout)),
        };

        self.link
            .check_answer(R::KEY, self.inbound.frame(range.clone()), correlation_id)?;
        Ok(range)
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
enum Broken {
    Io(io::Error),
    Frame(crate::FrameError),
}

impl From<io::Error> for Broken {
    fn from(error: io::Error) -> Self {
        Self::Io(error)
    }
}

fn poll_frame(
    inbound: &mut Inbound,
    stream: &mut Stream,
    cx: &mut Context<'_>,
) -> Poll<Result<Range<usize>, Broken>> {
    loop {
        if let Some(range) = inbound.next_frame().map_err(Broken::Frame)? {
            return Poll::Ready(Ok(range));
        }
        match ready!(stream.poll_read(cx, inbound.spare().map_err(Broken::Frame)?))? {
            0 => return Poll::Ready(Err(Broken::Io(io::ErrorKind::UnexpectedEof.into()))),
            count => inbound.filled(count),
        }
    }
}
