//! A connection between two requests, and how it is set up: dialled, encrypted, versions agreed on, logged
//! in.

use std::future::poll_fn;
use std::io;
use std::sync::Arc;
use std::task::{Context, Waker};
use std::time::Duration;

use klamm_protocol::{ApiKey, Decode, IntoStatic, Reader, Request, Writer, frame, header};
use tokio::time::Instant;

use super::error::{PeerAddress, PeerError, Unreadable};
use super::login::{Authenticator, LinkSecurity};
use super::versions::{self, Versions};
use crate::{FrameError, Network, Outbound, Stream};

/// The largest answer while a connection is set up. Those to ApiVersions have some hundred bytes for each
/// request.
const SETUP_FRAME_BYTES_MAX: usize = 1024 * 1024;
/// The first bytes of the alert with which a TLS listener answers plaintext.
const TLS_ALERT: [u8; 2] = [0x15, 3];

/// A connection that is idle between two requests. Any thread can take it up.
pub struct Link {
    pub(super) stream: Stream,
    pub(super) peer: PeerAddress,
    client_id: Arc<str>,
    pub(super) versions: Versions,
    next_correlation_id: i32,
    pub(super) sasl: Option<Arc<dyn Authenticator>>,
    pub(super) login_due: Option<Instant>,
}

impl Link {
    /// Moves the stream, as [`Stream::move_to_this_thread`] does.
    ///
    /// # Errors
    /// The connection is unusable after any error.
    pub fn move_to_this_thread(&mut self) -> io::Result<()> {
        self.stream.move_to_this_thread()
    }

    /// Opens a connection, secures it and agrees on versions, all within `timeout`. `client_id` is how this
    /// side names itself.
    ///
    /// # Errors
    /// When the node cannot be reached, does not speak the protocol, or authentication fails.
    pub async fn dial(
        network: &dyn Network,
        host: &str,
        port: u16,
        client_id: &str,
        security: &LinkSecurity,
        timeout: Duration,
    ) -> Result<Self, PeerError> {
        Self::dial_within(network, host, port, client_id, security, timeout, timeout).await
    }

    /// Dials as [`Link::dial`] does, but gives up on a socket that is not open after `connect_timeout`.
    ///
    /// # Errors
    /// As [`Link::dial`].
    #[doc(hidden)]
    pub async fn dial_within(
        network: &dyn Network,
        host: &str,
        port: u16,
        client_id: &str,
        security: &LinkSecurity,
        connect_timeout: Duration,
        timeout: Duration,
    ) -> Result<Self, PeerError> {
        let peer = PeerAddress {
            host: host.to_owned(),
            port,
        };
        // A timeout during the look-up is blamed on the name servers, since the node was never tried.
        let late = |limit: Duration| {
            if !network.is_looking_up(host) {
                return PeerError::timed_out(&peer, limit);
            }
            let reason = format!(
                "the DNS lookup of {host} timed out after {} ms",
                limit.as_millis()
            );
            PeerError::Unreachable {
                peer: peer.clone(),
                source: io::Error::new(io::ErrorKind::TimedOut, reason),
            }
        };

        let opening = async {
            let dialled = tokio::time::timeout(connect_timeout, network.dial(host, port)).await;
            let dialled = dialled.map_err(|_| late(connect_timeout))?;
            let mut stream = dialled.map_err(|source| not_dialled(peer.clone(), source))?;
            if let Some(tls) = &security.tls {
                let secured = Box::pin(tls.connect(stream, host)).await;
                stream = secured.map_err(|source| PeerError::broken(&peer, source))?;
            }

            // The link can send only ApiVersions until the node has answered that.
            let versions = Versions::only_negotiation();
            let peer = peer.clone();
            let client_id = client_id.into();
            let sasl = security.sasl.clone();
            let mut link = Self {
                stream,
                peer,
                client_id,
                versions,
                next_correlation_id: 0,
                sasl,
                login_due: None,
            };
            link.versions = versions::negotiate(&mut link).await?;
            link.log_in(timeout).await?;
            Ok(link)
        };

        match tokio::time::timeout(timeout, opening).await {
            Ok(opened) => opened,
            Err(_) => Err(late(timeout)),
        }
    }

    /// Returns the stream, for a caller that has many requests in flight at once.
    pub fn stream(&mut self) -> &mut Stream {
        &mut self.stream
    }

    /// Returns the versions that both sides speak.
    pub fn versions(&self) -> &Versions {
        &self.versions
    }

    /// Returns whether the node has closed the connection, or has sent bytes that no request asked
    /// for.
    pub fn is_stale(&mut self) -> bool {
        let mut byte = [0];
        self.stream
            .poll_read(&mut Context::from_waker(Waker::noop()), &mut byte)
            .is_ready()
    }

    /// Returns a request's frame, and the correlation id that its answer must have.
    pub(super) fn encode<R: Request>(
        &mut self,
        request: &R,
        version: i16,
    ) -> Result<(Writer, i32), PeerError> {
        let id = self.next_correlation_id;
        self.next_correlation_id = id.wrapping_add(1) & i32::MAX;
        let mut writer = Writer::new();
        frame::encode_request(&mut writer, request, version, id, Some(&self.client_id)).map_err(
            |source| PeerError::Encode {
                peer: self.peer.clone(),
                api: R::KEY,
                source,
            },
        )?;
        Ok((writer, id))
    }

    /// Checks that a frame answers the request with the correlation id `expected`.
    pub(super) fn check_answer(
        &self,
        api: ApiKey,
        frame: &[u8],
        expected: i32,
    ) -> Result<(), PeerError> {
        match Reader::new(frame).i32() {
            Ok(found) if found == expected => Ok(()),
            Ok(found) => Err(self.unreadable(api, Unreadable::Correlation { expected, found })),
            Err(error) => Err(self.unreadable(api, error.into())),
        }
    }

    pub(super) fn version_of(&self, api: ApiKey) -> Result<i16, PeerError> {
        self.versions
            .newest(api)
            .ok_or_else(|| PeerError::Unsupported {
                peer: self.peer.clone(),
                api,
            })
    }

    pub(super) fn refused(&self, reason: String) -> PeerError {
        PeerError::Authentication {
            peer: self.peer.clone(),
            reason,
            sasl_message: None,
        }
    }

    pub(super) fn unreadable(&self, api: ApiKey, reason: Unreadable) -> PeerError {
        PeerError::Unreadable {
            peer: self.peer.clone(),
            api,
            reason,
        }
    }

    /// Runs one exchange of the set-up. The caller limits its time. The answer may come in version
    /// 0 whatever was asked for, as that to ApiVersions does.
    pub(super) async fn set_up<R: Request>(
        &mut self,
        request: &R,
        version: i16,
    ) -> Result<R::Response<'static>, PeerError> {
        let (writer, id) = self.encode(request, version)?;
        let mut outbound = Outbound::default();
        outbound.push_bytes(writer.as_bytes());
        let sent = poll_fn(|cx| outbound.poll_send(&mut self.stream, cx)).await;
        if let Err(source) = sent {
            // A server that refused the certificate has said why before it closed the connection.
            self.read(1).await?;
            return Err(PeerError::broken(&self.peer, source));
        }

        let frame = self.read_frame(R::KEY).await?;
        self.check_answer(R::KEY, &frame, id)?;
        let decoded =
            decode::<R>(&frame, version).or_else(|error| decode::<R>(&frame, 0).map_err(|_| error));
        Ok(decoded
            .map_err(|error| self.unreadable(R::KEY, error.into()))?
            .into_static())
    }

    async fn read_frame(&mut self, api: ApiKey) -> Result<Vec<u8>, PeerError> {
        let prefix = self.read(4).await?;
        if prefix.starts_with(&TLS_ALERT) {
            return Err(self.refused(
                "the server speaks TLS; set security.protocol to SSL or SASL_SSL".to_owned(),
            ));
        }

        let size = prefix
            .first_chunk()
            .map_or(-1, |prefix| i32::from_be_bytes(*prefix));
        let size = usize::try_from(size)
            .map_err(|_| self.unreadable(api, FrameError::NegativeSize(size).into()))?;
        if size > SETUP_FRAME_BYTES_MAX {
            let error = FrameError::TooLarge {
                size,
                max: SETUP_FRAME_BYTES_MAX,
            };
            return Err(self.unreadable(api, error.into()));
        }
        self.read(size).await
    }

    async fn read(&mut self, size: usize) -> Result<Vec<u8>, PeerError> {
        let mut bytes = vec![0; size];
        let mut filled = 0;
        while filled < size {
            let read = poll_fn(|cx| self.stream.poll_read(cx, &mut bytes[filled..])).await;
            let ended = || io::ErrorKind::UnexpectedEof.into();
            filled += read
                .and_then(|count| if count == 0 { Err(ended()) } else { Ok(count) })
                .map_err(|source| PeerError::broken(&self.peer, source))?;
        }
        Ok(bytes)
    }
}

/// Reads header and body of the response to an `R`.
///
/// # Errors
/// When either cannot be decoded.
pub fn decode<R: Request>(
    frame: &[u8],
    version: i16,
) -> Result<R::Response<'_>, klamm_protocol::DecodeError> {
    let mut reader = Reader::new(frame);
    header::decode_response(&mut reader, R::KEY, version)?;
    R::Response::decode(&mut reader, version)
}

fn not_dialled(peer: PeerAddress, source: io::Error) -> PeerError {
    match source.kind() {
        io::ErrorKind::ConnectionRefused => PeerError::Refused { peer, source },
        io::ErrorKind::ConnectionReset | io::ErrorKind::ConnectionAborted => {
            PeerError::Disconnected { peer, source }
        }
        _ => PeerError::Unreachable { peer, source },
    }
}
