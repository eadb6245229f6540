//! Hands [`Trust`]'s verdicts to rustls, and checks that a peer has the key of its certificate.

use std::sync::Arc;

use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::crypto::{verify_tls12_signature, verify_tls13_signature};
use rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use rustls::server::danger::{ClientCertVerified, ClientCertVerifier};
use rustls::{CertificateError, DigitallySignedStruct, DistinguishedName, Error, SignatureScheme};

use super::java::{self, Role};
use super::provider::SIGNATURES;
use super::trust::Trust;
use super::x509::certificate::Certificate;
use super::x509::signature;
use crate::{SecuritySettings, SettingError};

type Der<'d> = CertificateDer<'d>;
type Verdict = Result<HandshakeSignatureValid, Error>;

fn check_signature(
    message: &[u8],
    der: &Der<'_>,
    signed: &DigitallySignedStruct,
    is_tls_13: bool,
) -> Verdict {
    let by_webpki = if is_tls_13 {
        verify_tls13_signature(message, der, signed, &SIGNATURES)
    } else {
        verify_tls12_signature(message, der, signed, &SIGNATURES)
    };
    if matches!(
        by_webpki,
        Ok(_) | Err(Error::InvalidCertificate(CertificateError::BadSignature))
    ) {
        return by_webpki;
    }

    // webpki cannot read the certificate, or lacks its kind of key.
    let certificate = Certificate::parse(der).map_err(|_| CertificateError::BadEncoding)?;
    if certificate
        .key
        .signed_handshake(signed.scheme, is_tls_13, message, signed.signature())
    {
        Ok(HandshakeSignatureValid::assertion())
    } else {
        Err(CertificateError::BadSignature.into())
    }
}

/// The methods that both of rustls's verifier traits have.
macro_rules! handshake_signature_methods {
    () => {
        fn verify_tls12_signature(
            &self,
            message: &[u8],
            der: &Der<'_>,
            signed: &DigitallySignedStruct,
        ) -> Verdict {
            check_signature(message, der, signed, false)
        }

        fn verify_tls13_signature(
            &self,
            message: &[u8],
            der: &Der<'_>,
            signed: &DigitallySignedStruct,
        ) -> Verdict {
            check_signature(message, der, signed, true)
        }

        fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
            signature::schemes()
        }
    };
}

/// Checks servers' certificates.
#[derive(Debug)]
pub(super) struct ServerVerifier {
    pub(super) trust: Arc<Trust>,
    checks_name: bool,
}

impl ServerVerifier {
    /// Reads the trust store. Waits for the disk.
    pub(super) fn load(settings: &SecuritySettings) -> Result<Self, SettingError> {
        Ok(Self {
            trust: Arc::new(Trust::load(settings)?),
            checks_name: checks_name(settings)?,
        })
    }
}

fn checks_name(settings: &SecuritySettings) -> Result<bool, SettingError> {
    const NAME: &str = "ssl.endpoint.identification.algorithm";
    match settings
        .get_even_empty(NAME)
        .unwrap_or("https")
        .to_ascii_lowercase()
        .as_str()
    {
        "https" => Ok(true),
        "" | "none" => Ok(false),
        _ => Err(SettingError::new(
            NAME,
            "must be https, or empty to skip host name verification",
        )),
    }
}

impl ServerCertVerifier for ServerVerifier {
    fn verify_server_cert(
        &self,
        der: &Der<'_>,
        intermediates: &[Der<'_>],
        name: &ServerName<'_>,
        _ocsp_response: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        self.trust.check(
            der,
            intermediates,
            Role::Server,
            self.checks_name.then_some(name),
            now,
        )?;
        Ok(ServerCertVerified::assertion())
    }

    handshake_signature_methods!();
}

/// Checks clients' certificates.
#[derive(Debug)]
pub(super) struct ClientVerifier {
    trust: Arc<Trust>,
    /// Java clients choose their certificate by its issuer.
    issuers: Vec<DistinguishedName>,
    is_required: bool,
}

impl ClientVerifier {
    pub(super) fn new(trust: Arc<Trust>, is_required: bool) -> Self {
        /// Java refuses handshake messages beyond 32 KiB. An empty list lets the client choose freely.
        const ISSUERS_MAX: usize = 64;
        let can_list = trust.certificates.len() <= ISSUERS_MAX
            && trust.certificates.iter().all(java::is_authority);
        let issuers = if can_list {
            trust
                .certificates
                .iter()
                .map(|authority| authority.subject.der.clone().into())
                .collect()
        } else {
            Vec::new()
        };
        Self {
            trust,
            issuers,
            is_required,
        }
    }
}

impl ClientCertVerifier for ClientVerifier {
    fn client_auth_mandatory(&self) -> bool {
        self.is_required
    }

    fn root_hint_subjects(&self) -> &[DistinguishedName] {
        &self.issuers
    }

    fn verify_client_cert(
        &self,
        der: &Der<'_>,
        intermediates: &[Der<'_>],
        now: UnixTime,
    ) -> Result<ClientCertVerified, Error> {
        self.trust
            .check(der, intermediates, Role::Client, None, now)?;
        Ok(ClientCertVerified::assertion())
    }

    handshake_signature_methods!();
}
