//! The TLS handshake of an accepted connection. It runs on the connection's thread, so a slow client never
//! holds up the listener.

use std::time::Duration;

use klamm_net::Stream;
use klamm_net::tls::TlsFailure;

use crate::broker::Broker;
use crate::limits::AUTHENTICATION_MS_MAX;
use crate::security::authentication::Session;
use crate::security::peer::Peer;

/// Returns the stream to serve, and gives the peer the principal of its certificate. `None` if the client is
/// refused or gone.
pub(super) async fn secure(broker: &Broker, stream: Stream, peer: &mut Peer) -> Option<Stream> {
    let security = broker.security().listener(&peer.listener)?;
    let Some(tls) = &security.tls else {
        return Some(stream);
    };

    let idle_ms = u64::try_from(broker.config().connections_max_idle_ms).unwrap_or(u64::MAX);
    let limit = Duration::from_millis(AUTHENTICATION_MS_MAX.min(idle_ms));
    let accepted = tokio::time::timeout(limit, Box::pin(tls.acceptor.accept(stream))).await;

    let address = peer.address;
    let audit = broker.security().audit();
    let (stream, subject) = (accepted.unwrap_or_else(|late| Err(late.into())))
        .inspect_err(|error| match TlsFailure::within(error) {
            Some(failure) => audit.failed_login(peer, "TLS", None, failure),
            None => tracing::debug!("the TLS handshake with {address} did not complete: {error}"),
        })
        .ok()?;

    if let Some(subject) = subject
        && !security.protocol.has_sasl()
    {
        let principal = tls.principal(&subject);
        let principal =
            principal.inspect_err(|error| audit.failed_login(peer, "TLS", Some(&subject), error));
        peer.session = Session::begin(Some(&security), principal.ok()?);
    }
    Some(stream)
}
