//! The server's side of TLS.

use std::io;
use std::net::Ipv4Addr;
use std::sync::Arc;

use rustls::server::NoServerSessionStorage;
use rustls::{ClientConnection, Connection, ServerConfig, ServerConnection};

use super::store::Identity;
use super::trust::Trust;
use super::verifiers::ClientVerifier;
use super::x509::certificate::Certificate;
use super::{CertificateNames, StoreDigest, TlsConnector, TlsFailure, TlsStream, suites};
use crate::{SecuritySettings, SettingError, Stream};

/// Secures accepted connections.
#[derive(Clone)]
pub struct TlsAcceptor {
    config: Arc<ServerConfig>,
    names: CertificateNames,
    first_to_expire: CertificateNames,
    trust: Option<Arc<Trust>>,
    pub(super) settings: Arc<SecuritySettings>,
    /// The digest of the files just before they were read.
    pub(super) digest: StoreDigest,
}

impl TlsAcceptor {
    /// Reads the key store, and the trust store if `ssl.client.auth` asks for certificates. Waits for the
    /// disk.
    ///
    /// # Errors
    /// When a setting or a store cannot be used.
    pub fn new(settings: &SecuritySettings) -> Result<Self, SettingError> {
        // The digest comes first, so that a file which is replaced during the loading counts as changed.
        let digest = StoreDigest::read(settings);
        let identity = Identity::load(settings)?.ok_or_else(|| {
            let reason =
                "a TLS listener needs a key store; `klamm cert dev` creates one for development";
            SettingError::new("ssl.keystore.location", reason)
        })?;
        let first_to_expire = identity.first_to_expire(settings);
        // The builder has the TLS versions and cipher suites that the settings allow.
        let builder = suites::choose(settings, ServerConfig::builder_with_provider)?;

        // `None` if clients are not asked for a certificate.
        let is_required = match settings.get("ssl.client.auth").unwrap_or("none") {
            "none" => None,
            "requested" => Some(false),
            "required" => Some(true),
            _ => {
                return Err(SettingError::new(
                    "ssl.client.auth",
                    "must be required, requested or none",
                ));
            }
        };
        let trust = match is_required {
            Some(_) => Some(Arc::new(Trust::load(settings)?)),
            None => None,
        };
        let builder = match trust.clone().zip(is_required) {
            Some((trust, is_required)) => {
                builder.with_client_cert_verifier(Arc::new(ClientVerifier::new(trust, is_required)))
            }
            None => builder.with_no_client_auth(),
        };

        let mut config = builder.with_cert_resolver(identity.resolver);
        // Without resumption, every connection's certificate is checked against the present trust
        // store.
        config.session_storage = Arc::new(NoServerSessionStorage {});
        config.send_tls13_tickets = 0;
        // The server's order of cipher suites decides, which is that of `ssl.cipher.suites` if it is set.
        config.ignore_client_order = true;
        Ok(Self {
            config: Arc::new(config),
            names: identity.names,
            first_to_expire,
            trust,
            settings: Arc::new(settings.clone()),
            digest,
        })
    }

    /// Reads the revocation lists again, for this acceptor and its clones. Waits for the disk.
    ///
    /// # Errors
    /// When the lists or the trust store cannot be used. The lists from before then stay.
    pub fn reload_revocations(&self, settings: &SecuritySettings) -> Result<(), SettingError> {
        match &self.trust {
            Some(trust) => trust.reload_revocations(settings),
            None => Ok(()),
        }
    }

    /// Returns the names in the server's own certificate.
    pub fn names(&self) -> &CertificateNames {
        &self.names
    }

    /// Returns the names in the certificate that expires first: the server's own, or one of its issuers in either store.
    pub fn first_to_expire(&self) -> &CertificateNames {
        &self.first_to_expire
    }

    /// Returns the configuration, for servers of other protocols.
    pub fn config(&self) -> Arc<ServerConfig> {
        self.config.clone()
    }

    /// Runs a handshake in memory with a client that has these settings, without the check of the host name.
    /// Waits for the disk.
    ///
    /// # Errors
    /// When either side refuses the other.
    pub fn check_accepts(&self, client: &SecuritySettings) -> Result<(), SettingError> {
        let mut settings = client.clone();
        settings.set("ssl.endpoint.identification.algorithm", "");
        self.shake_hands_with(&TlsConnector::new(&settings)?)
            .map_err(|error| {
                let reason =
                    format!("the key store and trust store are incompatible: nodes with these stores could not connect \
                        to each other: {error}");
                SettingError::new("ssl.truststore.location", reason)
            })
    }

    fn shake_hands_with(&self, client: &TlsConnector) -> Result<(), Box<dyn std::error::Error>> {
        let mut sender = Connection::from(ClientConnection::new(
            client.config(),
            Ipv4Addr::LOCALHOST.into(),
        )?);
        let mut receiver = Connection::from(ServerConnection::new(self.config())?);

        while sender.wants_write() {
            let mut flight = Vec::new();
            sender.write_tls(&mut flight)?;
            let mut rest = &flight[..];
            let is_server = matches!(receiver, Connection::Server(_));
            while !rest.is_empty() && receiver.read_tls(&mut rest)? > 0 {
                receiver
                    .process_new_packets()
                    .map_err(|error| TlsFailure { error, is_server })?;
            }
            std::mem::swap(&mut sender, &mut receiver);
        }
        Ok(())
    }

    /// Runs the handshake. Returns the secured stream, and the distinguished name of the client if it showed
    /// a certificate. The caller limits the time.
    ///
    /// # Errors
    /// Those of the socket, and a [`TlsFailure`] if one side refuses the other.
    pub async fn accept(&self, stream: Stream) -> io::Result<(Stream, Option<String>)> {
        let session = ServerConnection::new(self.config.clone()).map_err(io::Error::other)?;
        let stream = TlsStream::handshake(stream, session.into()).await?;

        let shown = stream
            .peer_certificate()
            .map(|der| Certificate::parse(der))
            .transpose();
        let subject = shown
            .map_err(|error| io::Error::other(error.to_string()))?
            .map(|shown| shown.subject.text);
        Ok((Stream::Tls(stream), subject))
    }
}
