//! The sockets of `listeners`, with TLS for those of `https://`.

use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use axum::serve::Listener;
use klamm_net::{Network, TcpNetwork};
use tokio::net::{TcpListener, TcpStream};
use tokio::task::JoinSet;
use tokio_rustls::TlsAcceptor;
use tokio_rustls::server::TlsStream;

use super::ServerError;
use super::election::Identity;
use super::http::{self, Api};
use crate::Config;
use crate::limits::HANDSHAKES_MAX;

const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(10);

/// A bound socket. Connections wait in its backlog until the node has read its topic.
pub(super) struct Socket {
    pub(super) scheme: &'static str,
    pub(super) address: SocketAddr,
    host: String,
    tcp: TcpListener,
    tls: Option<TlsAcceptor>,
}

impl Socket {
    pub(super) async fn bind_all(config: &Config) -> Result<Vec<Self>, ServerError> {
        let mut sockets = Vec::new();
        for (scheme, wanted) in &config.listeners {
            let refused = |error| ServerError::Listen(wanted.to_string(), error);
            let tls = (*scheme == "https").then(|| klamm_net::tls::TlsAcceptor::new(&config.tls));
            let tls = tls.transpose()?.map(|tls| tls.config().into());
            let tcp = TcpListener::bind((wanted.host.as_str(), wanted.port)).await.map_err(refused)?;
            let address = tcp.local_addr().map_err(refused)?;
            sockets.push(Self { scheme, address, host: wanted.host.clone(), tcp, tls });
        }
        Ok(sockets)
    }

    /// Returns how other nodes reach this socket.
    pub(super) fn identity(&self, config: &Config) -> Identity {
        let machine = self.address.ip().is_unspecified().then(|| TcpNetwork.host_name()).flatten();
        let host = config.host_name.clone().or(machine).unwrap_or(self.host.clone());
        Identity::new(self.scheme, host, self.address.port(), config.is_eligible)
    }

    pub(super) async fn serve(self, api: Arc<Api>) -> ServerError {
        match self.tls {
            Some(tls) => http::serve(Https { tcp: self.tcp, tls, handshakes: JoinSet::new() }, api).await,
            None => http::serve(self.tcp, api).await,
        }
    }
}

type Secured = (TlsStream<TcpStream>, SocketAddr);

/// Each handshake is a task, so a slow client delays no other.
struct Https {
    tcp: TcpListener,
    tls: TlsAcceptor,
    handshakes: JoinSet<Option<Secured>>,
}

impl Listener for Https {
    type Io = TlsStream<TcpStream>;
    type Addr = SocketAddr;

    async fn accept(&mut self) -> Secured {
        loop {
            tokio::select! {
                Some(ended) = self.handshakes.join_next() => if let Ok(Some(secured)) = ended {
                    return secured;
                },
                accepted = Listener::accept(&mut self.tcp), if self.handshakes.len() < HANDSHAKES_MAX => {
                    self.handshakes.spawn(handshake(self.tls.clone(), accepted));
                }
            }
        }
    }

    fn local_addr(&self) -> io::Result<SocketAddr> {
        self.tcp.local_addr()
    }
}

async fn handshake(tls: TlsAcceptor, (stream, peer): (TcpStream, SocketAddr)) -> Option<Secured> {
    let secured = tokio::time::timeout(HANDSHAKE_TIMEOUT, tls.accept(stream)).await.ok()?;
    let secured =
        secured.inspect_err(|error| tracing::info!("the TLS handshake with {peer} failed: {error}"));
    Some((secured.ok()?, peer))
}
