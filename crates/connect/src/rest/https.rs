//! HTTPS for the REST API. The `listeners.https.ssl.*` settings count if there are any, otherwise the
//! worker's `ssl.*`.

use std::io;
use std::net::SocketAddr;

use axum::serve::Listener;
use klamm_net::SecuritySettings;
use klamm_net::tls::{TlsAcceptor, TlsConnector};
use tokio::net::{TcpListener, TcpStream};
use tokio::task::JoinSet;
use tokio::time::timeout;
use tokio_rustls::server::TlsStream;

use crate::config::Config;
use crate::limits::HANDSHAKE_TIMEOUT;
use crate::{Context, Error};

/// Handshakes run side by side, so a silent client holds no other up.
pub(super) struct HttpsListener {
    socket: TcpListener,
    acceptor: tokio_rustls::TlsAcceptor,
    handshakes: JoinSet<io::Result<(TlsStream<TcpStream>, SocketAddr)>>,
}

impl HttpsListener {
    /// `setting` is `listeners` or `admin.listeners`.
    pub(super) fn new(socket: TcpListener, config: &Config, setting: &str) -> Result<Self, Error> {
        let acceptor = TlsAcceptor::new(&security(config, setting))
            .context(format!("Cannot serve HTTPS ({setting})"))?;
        Ok(Self { socket, acceptor: acceptor.config().into(), handshakes: JoinSet::new() })
    }
}

impl Listener for HttpsListener {
    type Io = TlsStream<TcpStream>;
    type Addr = SocketAddr;

    async fn accept(&mut self) -> (Self::Io, SocketAddr) {
        loop {
            tokio::select! {
                (stream, peer) = Listener::accept(&mut self.socket) => {
                    let handshake = timeout(HANDSHAKE_TIMEOUT, self.acceptor.accept(stream));
                    self.handshakes.spawn(async move { Ok((handshake.await??, peer)) });
                }
                Some(Ok(handshake)) = self.handshakes.join_next() => match handshake {
                    Ok(secured) => return secured,
                    Err(error) => tracing::info!("a TLS handshake with a REST client failed: {error}"),
                },
            }
        }
    }

    fn local_addr(&self) -> io::Result<SocketAddr> {
        self.socket.local_addr()
    }
}

/// Returns a builder for the client with which this worker calls others.
pub(crate) fn peer_client(config: &Config) -> Result<reqwest::ClientBuilder, Error> {
    if !config.get::<String>("listeners")?.to_lowercase().contains("https://") {
        return Ok(klamm_net::http::client_builder());
    }
    let connector =
        TlsConnector::new(&security(config, "listeners")).context("Cannot call other workers over HTTPS")?;
    Ok(klamm_net::http::client_builder_with(&connector))
}

fn security(config: &Config, setting: &str) -> SecuritySettings {
    let own = config.with_prefix(&format!("{setting}.https."));
    let mut security = SecuritySettings::default();
    let chosen = if own.is_empty() { config.settings() } else { &own };
    chosen.iter().for_each(|(name, value)| security.set(name, value));
    security
}
