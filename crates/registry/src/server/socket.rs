//! The sockets of `listeners`, with TLS for those of `https://`.

use std::net::SocketAddr;
use std::sync::Arc;

use klamm_http::server::Handler;
use klamm_net::tls::TlsAcceptor;
use klamm_net::{Network, TcpNetwork};
use tokio::net::TcpListener;

use super::ServerError;
use super::election::Identity;
use super::http::Api;
use crate::Config;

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
            let tls = (*scheme == "https")
                .then(|| TlsAcceptor::new(&config.tls))
                .transpose()?;
            let tcp = TcpListener::bind((wanted.host.as_str(), wanted.port))
                .await
                .map_err(refused)?;
            let address = tcp.local_addr().map_err(refused)?;
            sockets.push(Self {
                scheme,
                address,
                host: wanted.host.clone(),
                tcp,
                tls,
            });
        }
        Ok(sockets)
    }

    /// Returns how other nodes reach this socket.
    pub(super) fn identity(&self, config: &Config) -> Identity {
        let machine = self
            .address
            .ip()
            .is_unspecified()
            .then(|| TcpNetwork.host_name())
            .flatten();
        let host = config
            .host_name
            .clone()
            .or(machine)
            .unwrap_or(self.host.clone());
        Identity::new(self.scheme, host, self.address.port(), config.is_eligible)
    }

    pub(super) async fn serve(self, api: Arc<Api>) -> ServerError {
        let handler: Handler = Arc::new(move |request| Box::pin(Arc::clone(&api).serve(request)));
        let serving = klamm_http::server::serve(self.tcp, self.tls.as_ref(), handler);
        match serving.await {}
    }
}
