//! How connectors reach a server: their time limits, and TLS for the protocols whose libraries bring none.
//!
//! These items serve `klamm-connectors` and `klamm-capture`. They may change in any release.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use klamm_connect_api::config::Config;
use klamm_connect_api::{Context, Error};
use klamm_net::SecuritySettings;
use klamm_net::tls::TlsConnector;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::TcpStream;
use tokio_rustls::rustls::client::danger::{
    HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier,
};
use tokio_rustls::rustls::crypto::WebPkiSupportedAlgorithms;
use tokio_rustls::rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use tokio_rustls::rustls::{self, ClientConfig, DigitallySignedStruct, SignatureScheme};

/// The time to connect and log in.
pub const CONNECT_TIMEOUT: Duration = Duration::from_secs(30);
/// The time for one query or upload. After it the connection counts as dead.
pub const REQUEST_TIMEOUT: Duration = Duration::from_secs(300);
/// The silence after which TCP probes a peer, so that a snapshot does not wait for hours on a dead server.
const KEEPALIVE_IDLE: Duration = Duration::from_secs(60);

/// A connection with or without TLS.
pub trait Socket: AsyncRead + AsyncWrite + Send + Sync + Unpin {}

impl<T: AsyncRead + AsyncWrite + Send + Sync + Unpin> Socket for T {}

/// A server, and how connections to it are secured.
#[derive(Clone)]
pub struct Address {
    /// A name or an IP address.
    pub host: String,
    /// The TCP port.
    pub port: u16,
    /// `None` for a connection without TLS.
    pub tls: Option<TlsConnector>,
}

impl Address {
    /// Opens a TCP connection that probes a silent peer.
    pub async fn dial(&self) -> io::Result<TcpStream> {
        let stream =
            TcpStream::connect(klamm_net::resolve(&self.host, self.port).await?.as_slice()).await?;
        stream.set_nodelay(true)?;
        rustix::net::sockopt::set_socket_keepalive(&stream, true)?;
        rustix::net::sockopt::set_tcp_keepidle(&stream, KEEPALIVE_IDLE)?;
        Ok(stream)
    }

    /// Runs the TLS handshake if the address asks for one.
    pub async fn secure(&self, stream: TcpStream) -> io::Result<Box<dyn Socket>> {
        let Some(tls) = &self.tls else {
            return Ok(Box::new(stream));
        };
        self.shake_hands(tls.config(), stream).await
    }

    /// Like [`Address::secure`], but accepts any certificate. That hides the traffic only from
    /// listeners who cannot redirect it.
    pub async fn secure_unverified(&self, stream: TcpStream) -> io::Result<Box<dyn Socket>> {
        let Some(tls) = &self.tls else {
            return Ok(Box::new(stream));
        };
        let mut config = Arc::unwrap_or_clone(tls.config());
        let verifier = AnyCertificate(config.crypto_provider().signature_verification_algorithms);
        config
            .dangerous()
            .set_certificate_verifier(Arc::new(verifier));
        self.shake_hands(Arc::new(config), stream).await
    }

    async fn shake_hands(
        &self,
        config: Arc<ClientConfig>,
        stream: TcpStream,
    ) -> io::Result<Box<dyn Socket>> {
        let name = self.host.clone().try_into().map_err(io::Error::other)?;
        Ok(Box::new(
            tokio_rustls::TlsConnector::from(config)
                .connect(name, stream)
                .await?,
        ))
    }
}

/// Accepts any certificate, and checks no signature either: a signature proves nothing about an
/// unknown key, and old servers' certificates cannot be read.
#[derive(Debug)]
struct AnyCertificate(WebPkiSupportedAlgorithms);

impl ServerCertVerifier for AnyCertificate {
    fn verify_server_cert(
        &self,
        _: &CertificateDer<'_>,
        _: &[CertificateDer<'_>],
        _: &ServerName<'_>,
        _: &[u8],
        _: UnixTime,
    ) -> Result<ServerCertVerified, rustls::Error> {
        Ok(ServerCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        _: &[u8],
        _: &CertificateDer<'_>,
        _: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, rustls::Error> {
        Ok(HandshakeSignatureValid::assertion())
    }

    fn verify_tls13_signature(
        &self,
        _: &[u8],
        _: &CertificateDer<'_>,
        _: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, rustls::Error> {
        Ok(HandshakeSignatureValid::assertion())
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.0.supported_schemes()
    }
}

/// Trusts the PEM file that the setting `authorities` names, or else the machine's root certificates.
pub fn tls(config: &Config, authorities: &str, checks_name: bool) -> Result<TlsConnector, Error> {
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
