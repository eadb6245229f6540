//! The client's side of TLS.

use std::io;
use std::sync::Arc;

use rustls::client::Resumption;
use rustls::pki_types::ServerName;
use rustls::{ClientConfig, ClientConnection};

use super::reloading::ReloadingStores;
use super::store::Identity;
use super::trust::Trust;
use super::verifiers::ServerVerifier;
use super::{TlsStream, suites};
use crate::{SecuritySettings, SettingError, Stream};

/// Secures dialled connections.
#[derive(Clone)]
pub struct TlsConnector {
    config: Arc<ClientConfig>,
    /// `None` if the connector reloads its stores by itself.
    trust: Option<Arc<Trust>>,
}

impl TlsConnector {
    /// Reads the trust store, and the key store if there is one. Waits for the disk.
    ///
    /// # Errors
    /// When a setting or a store cannot be used.
    pub fn new(settings: &SecuritySettings) -> Result<Self, SettingError> {
        let verifier = ServerVerifier::load(settings)?;
        let trust = Some(verifier.trust.clone());

        let builder = suites::choose(settings, ClientConfig::builder_with_provider)?;
        let builder = builder
            .dangerous()
            .with_custom_certificate_verifier(Arc::new(verifier));
        let mut config = match Identity::load(settings)? {
            Some(identity) => builder.with_client_cert_resolver(identity.resolver),
            None => builder.with_no_client_auth(),
        };
        config.resumption = Resumption::disabled();

        Ok(Self {
            config: Arc::new(config),
            trust,
        })
    }

    /// Like [`Self::new`], but each handshake uses the current content of the files, and so reads them. This is for
    /// clients that are built once and run for a long time.
    ///
    /// # Errors
    /// When a setting or a store cannot be used.
    pub fn reloading(settings: &SecuritySettings) -> Result<Self, SettingError> {
        let stores = Arc::new(ReloadingStores::load(settings)?);
        let mut config = suites::choose(settings, ClientConfig::builder_with_provider)?
            .dangerous()
            .with_custom_certificate_verifier(stores.clone())
            .with_client_cert_resolver(stores);
        config.resumption = Resumption::disabled();

        Ok(Self {
            config: Arc::new(config),
            trust: None,
        })
    }

    /// Reads the revocation lists again, for this connector and its clones. Waits for the disk.
    ///
    /// # Errors
    /// When the lists or the trust store cannot be used. The lists from before then stay.
    pub fn reload_revocations(&self, settings: &SecuritySettings) -> Result<(), SettingError> {
        match &self.trust {
            Some(trust) => trust.reload_revocations(settings),
            None => Ok(()),
        }
    }

    /// Returns the configuration, for clients of other protocols.
    pub fn config(&self) -> Arc<ClientConfig> {
        self.config.clone()
    }

    /// Runs the handshake with the server that was dialled as `host`. The caller limits the time.
    ///
    /// # Errors
    /// Those of the socket, and a [`TlsFailure`](super::TlsFailure) if one side refuses the other. In TLS 1.3
    /// the server's refusal of the client's certificate arrives with the first read.
    pub async fn connect(&self, stream: Stream, host: &str) -> io::Result<Stream> {
        let name = ServerName::try_from(host.trim_matches(['[', ']']).to_owned())
            .map_err(io::Error::other)?;
        let session = ClientConnection::new(self.config.clone(), name).map_err(io::Error::other)?;
        TlsStream::handshake(stream, session.into())
            .await
            .map(Stream::Tls)
    }
}
