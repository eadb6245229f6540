//! Connections for the protocols whose libraries bring no TLS of their own.

use std::io;

use klamm_connect_api::config::Config;
use klamm_connect_api::{Context, Error};
use klamm_net::SecuritySettings;
use klamm_net::tls::TlsConnector;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::TcpStream;

pub(crate) trait Socket: AsyncRead + AsyncWrite + Send + Sync + Unpin {}

impl<T: AsyncRead + AsyncWrite + Send + Sync + Unpin> Socket for T {}

#[derive(Clone)]
pub(crate) struct Address {
    pub(crate) host: String,
    pub(crate) port: u16,
    pub(crate) tls: Option<TlsConnector>,
}

impl Address {
    pub(crate) async fn dial(&self) -> io::Result<TcpStream> {
        let stream = TcpStream::connect((self.host.as_str(), self.port)).await?;
        stream.set_nodelay(true)?;
        rustix::net::sockopt::set_socket_keepalive(&stream, true)?;
        rustix::net::sockopt::set_tcp_keepidle(&stream, crate::limits::KEEPALIVE_IDLE)?;
        Ok(stream)
    }

    /// Runs the TLS handshake if the address asks for one.
    pub(crate) async fn secure(&self, stream: TcpStream) -> io::Result<Box<dyn Socket>> {
        let Some(tls) = &self.tls else { return Ok(Box::new(stream)) };
        let name = self.host.clone().try_into().map_err(io::Error::other)?;
        Ok(Box::new(tokio_rustls::TlsConnector::from(tls.config()).connect(name, stream).await?))
    }
}

/// Trusts the PEM file that the setting `authorities` names, or else the machine's root certificates.
pub(crate) fn tls(config: &Config, authorities: &str, checks_name: bool) -> Result<TlsConnector, Error> {
    let mut settings = SecuritySettings::from_iter([(
        "ssl.endpoint.identification.algorithm",
        if checks_name { "https" } else { "" },
    )]);
    if let Some(file) = config.get::<Option<String>>(authorities)? {
        settings.set("ssl.truststore.type", "PEM");
        settings.set("ssl.truststore.location", &file);
    }
    TlsConnector::new(&settings)
        .map_err(|error| error.reason)
        .context(format!("{authorities} cannot be used"))
}
