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
        Self::with_stores(ReloadingStores::load(settings)?, settings)
    }

    /// Returns a connector for the HTTPS services of the cluster that these client settings are for. It trusts the
    /// machine's root certificates and the settings' trust store, which it reloads. It presents no certificate.
    /// `None` if the settings have no trust store.
    ///
    /// # Errors
    /// When the trust store cannot be used.
    pub fn for_services(client: &SecuritySettings) -> Result<Option<Self>, SettingError> {
        let mut settings = SecuritySettings::default();
        for name in ["ssl.truststore.location", "ssl.truststore.certificates"] {
            if let Some(value) = client.get(name) {
                settings.set(name, value);
            }
        }
        if settings == SecuritySettings::default() {
            return Ok(None);
        }

        const PASSWORD: &str = "ssl.truststore.password";
        if let Some(password) = client.get(PASSWORD) {
            settings.set(PASSWORD, password);
        }
        let stores = ReloadingStores::load(&settings)?.or_machine_roots();
        Self::with_stores(stores, &settings).map(Some)
    }

    fn with_stores(
        stores: ReloadingStores,
        settings: &SecuritySettings,
    ) -> Result<Self, SettingError> {
        let stores = Arc::new(stores);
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
