//! A client's stores over time, for clients whose TLS configuration is built only once, such as those of HTTP.
//!
//! The files and the followed settings are compared during each handshake. If a changed file cannot be used, the earlier stores stay in force.

use std::fmt;
use std::sync::{Arc, Mutex, PoisonError};

use rustls::client::ResolvesClientCert;
use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use rustls::sign::CertifiedKey;
use rustls::{DigitallySignedStruct, Error, SignatureScheme};

use super::StoreDigest;
use super::store::Identity;
use super::verifiers::ServerVerifier;
use crate::{SecuritySettings, SettingError};

/// Verifies servers, and identifies the client, with the current content of the stores.
pub(super) struct ReloadingStores {
    settings: SecuritySettings,
    state: Mutex<State>,
    /// Gets the servers that the trust store rejects.
    fallback: Option<ServerVerifier>,
}

struct State {
    /// The settings that were last tried, and the digest of their files.
    tried: (SecuritySettings, StoreDigest),
    current: Arc<Stores>,
}

struct Stores {
    verifier: ServerVerifier,
    identity: Option<Identity>,
}

impl Stores {
    fn load(settings: &SecuritySettings) -> Result<Arc<Self>, SettingError> {
        Ok(Arc::new(Self {
            verifier: ServerVerifier::load(settings)?,
            identity: Identity::load(settings)?,
        }))
    }
}

impl ReloadingStores {
    pub(super) fn load(settings: &SecuritySettings) -> Result<Self, SettingError> {
        // The digest comes first, so that a file which is replaced during the loading counts as changed.
        let tried = (settings.clone(), StoreDigest::read(settings));
        let current = Stores::load(settings)?;
        Ok(Self {
            settings: settings.clone(),
            state: Mutex::new(State { tried, current }),
            fallback: None,
        })
    }

    /// Also trusts the machine's root certificates, if it has any.
    pub(super) fn or_machine_roots(self) -> Self {
        Self {
            fallback: ServerVerifier::load(&SecuritySettings::default()).ok(),
            ..self
        }
    }

    fn reloaded(&self) -> Arc<Stores> {
        let mut state = self.state.lock().unwrap_or_else(PoisonError::into_inner);
        // The files are still compared while a config provider has no value.
        let settings = self.settings.current();
        let settings = settings.unwrap_or_else(|_| state.tried.0.clone());
        let digest = StoreDigest::read(&settings);
        let inputs = (settings, digest);
        if inputs != state.tried {
            state.tried = inputs;
            match Stores::load(&state.tried.0) {
                Ok(stores) => state.current = stores,
                Err(error) => tracing::warn!("{error}; keeping the previous certificates"),
            }
        }
        state.current.clone()
    }

    fn current(&self) -> Arc<Stores> {
        let state = self.state.lock().unwrap_or_else(PoisonError::into_inner);
        state.current.clone()
    }
}

impl ServerCertVerifier for ReloadingStores {
    fn verify_server_cert(
        &self,
        der: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        name: &ServerName<'_>,
        ocsp_response: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        let verify = |verifier: &ServerVerifier| {
            verifier.verify_server_cert(der, intermediates, name, ocsp_response, now)
        };
        verify(&self.reloaded().verifier).or_else(|error| {
            self.fallback
                .as_ref()
                .and_then(|fallback| verify(fallback).ok())
                .ok_or(error)
        })
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        der: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        let verifier = &self.current().verifier;
        verifier.verify_tls12_signature(message, der, signed)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        der: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        let verifier = &self.current().verifier;
        verifier.verify_tls13_signature(message, der, signed)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.current().verifier.supported_verify_schemes()
    }
}

impl ResolvesClientCert for ReloadingStores {
    // A server asks for the client's certificate before the client verifies the server's, so this reloads too.
    fn resolve(&self, issuers: &[&[u8]], schemes: &[SignatureScheme]) -> Option<Arc<CertifiedKey>> {
        let stores = self.reloaded();
        stores.identity.as_ref()?.resolver.resolve(issuers, schemes)
    }

    fn has_certs(&self) -> bool {
        self.current().identity.is_some()
    }
}

/// The settings hold passwords.
impl fmt::Debug for ReloadingStores {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("ReloadingStores").finish_non_exhaustive()
    }
}
