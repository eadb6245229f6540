//! Checks of a peer's certificate.
//!
//! webpki does the checking. Kafka installations also rely on three things that Java accepts and webpki does
//! not, so they are added here, each as narrowly as possible:
//! - A certificate that is itself in the trust store is trusted while it is valid.
//! - An X.509 version 1 certificate, which `openssl x509 -req` makes, is trusted if an authority in the store
//!   signed it directly.
//! - A certificate without DNS names is valid for the host in its common name.
//!
//! The last two never apply under an authority with name constraints, which they would bypass.

use std::sync::Arc;

use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::client::{verify_server_cert_signed_by_trust_anchor, verify_server_name};
use rustls::crypto::{self, WebPkiSupportedAlgorithms};
use rustls::pki_types::{CertificateDer, ServerName, SignatureVerificationAlgorithm, UnixTime};
use rustls::server::danger::{ClientCertVerified, ClientCertVerifier};
use rustls::server::{ParsedCertificate, WebPkiClientVerifier};
use rustls::{
    CertificateError, DigitallySignedStruct, DistinguishedName, Error, RootCertStore, SignatureScheme,
};
use x509_cert::der::{Any, Encode};
use x509_cert::ext::pkix::{BasicConstraints, NameConstraints};
use x509_cert::spki::AlgorithmIdentifierOwned;
use x509_cert::{Certificate, Version};

use super::{certificate, provider, store};
use crate::{SecuritySettings, SettingError};

type Der<'d> = CertificateDer<'d>;
type Verdict = Result<HandshakeSignatureValid, Error>;

/// The contents of a trust store.
#[derive(Debug)]
pub(super) struct Trust {
    certificates: Vec<Certificate>,
    /// The certificates that may sign others.
    roots: Arc<RootCertStore>,
    algorithms: WebPkiSupportedAlgorithms,
}

impl Trust {
    pub(super) fn load(settings: &SecuritySettings) -> Result<Self, SettingError> {
        let (mut certificates, mut roots) = (Vec::new(), RootCertStore::empty());
        for der in store::trusted(settings)? {
            let Ok(certificate) = certificate::parse(&der) else { continue };
            roots.add_parsable_certificates(is_authority(&certificate).then_some(der));
            certificates.push(certificate);
        }
        if certificates.is_empty() {
            return Err(SettingError::new(
                store::TRUST_STORE,
                "name a store with at least one valid certificate",
            ));
        }
        let algorithms = provider().signature_verification_algorithms;
        Ok(Self { certificates, roots: Arc::new(roots), algorithms })
    }

    /// Returns true if a certificate is trusted without a chain, and false if webpki has to decide.
    fn accepts_directly(&self, der: &Der<'_>, now: UnixTime) -> Result<bool, Error> {
        let Ok(certificate) = certificate::parse(der) else { return Ok(false) };
        if !self.certificates.contains(&certificate) {
            if !is_version_1(&certificate) {
                return Ok(false);
            }
            if !self.certificates.iter().any(|issuer| self.has_issued(issuer, &certificate)) {
                return Err(CertificateError::UnknownIssuer.into());
            }
        }
        let validity = certificate.tbs_certificate().validity();
        match now.as_secs() {
            now if now < validity.not_before.to_unix_duration().as_secs() => {
                Err(CertificateError::NotValidYet.into())
            }
            now if now > validity.not_after.to_unix_duration().as_secs() => {
                Err(CertificateError::Expired.into())
            }
            _ => Ok(true),
        }
    }

    fn has_issued(&self, issuer: &Certificate, certificate: &Certificate) -> bool {
        let fields = certificate.tbs_certificate();
        if issuer.tbs_certificate().subject() != fields.issuer()
            || !is_authority(issuer)
            || has_name_constraints(issuer)
        {
            return false;
        }
        let Ok(signed) = fields.to_der() else { return false };
        let named = self
            .algorithms
            .all
            .iter()
            .filter(|known| is_algorithm(fields.signature(), &known.signature_alg_id()));
        named
            .copied()
            .any(|algorithm| has_signed(issuer, algorithm, &signed, certificate.signature().raw_bytes()))
    }

    fn check_name(
        &self,
        der: &Der<'_>,
        intermediates: &[Der<'_>],
        name: &ServerName<'_>,
    ) -> Result<(), Error> {
        let parsed =
            ParsedCertificate::try_from(der).map_err(|_| Error::from(CertificateError::NotValidForName));
        let Err(error) = parsed.and_then(|parsed| verify_server_name(&parsed, name)) else { return Ok(()) };
        let (ServerName::DnsName(host), Ok(own)) = (name, certificate::parse(der)) else { return Err(error) };
        let is_free =
            |der: &Der<'_>| certificate::parse(der).is_ok_and(|issuer| !has_name_constraints(&issuer));
        let is_unconstrained =
            intermediates.iter().all(is_free) && !self.certificates.iter().any(has_name_constraints);
        if is_unconstrained && certificate::common_name_matches(&own, host.as_ref()) {
            Ok(())
        } else {
            Err(error)
        }
    }

    fn check_tls12_signature(
        &self,
        message: &[u8],
        der: &Der<'_>,
        signed: &DigitallySignedStruct,
    ) -> Verdict {
        let Some(certificate) = certificate::parse(der).ok().filter(is_version_1) else {
            return crypto::verify_tls12_signature(message, der, signed, &self.algorithms);
        };
        let of_scheme = self.algorithms.mapping.iter().filter(|(scheme, _)| *scheme == signed.scheme);
        let mut algorithms = of_scheme.flat_map(|(_, algorithms)| algorithms.iter().copied());
        match algorithms.any(|algorithm| has_signed(&certificate, algorithm, message, signed.signature())) {
            true => Ok(HandshakeSignatureValid::assertion()),
            false => Err(CertificateError::BadSignature.into()),
        }
    }

    fn check_tls13_signature(
        &self,
        message: &[u8],
        der: &Der<'_>,
        signed: &DigitallySignedStruct,
    ) -> Verdict {
        let Some(certificate) = certificate::parse(der).ok().filter(is_version_1) else {
            return crypto::verify_tls13_signature(message, der, signed, &self.algorithms);
        };
        let key = certificate.tbs_certificate().subject_public_key_info().to_der();
        let key = key.map_err(|_| CertificateError::BadEncoding)?;
        crypto::verify_tls13_signature_with_raw_key(message, &key.into(), signed, &self.algorithms)
    }
}

fn is_version_1(certificate: &Certificate) -> bool {
    let fields = certificate.tbs_certificate();
    fields.version() == Version::V1 && fields.extensions().is_none()
}

/// A client's own certificate in a trust store must not be able to sign certificates with other names.
fn is_authority(certificate: &Certificate) -> bool {
    let fields = certificate.tbs_certificate();
    match fields.get_extension::<BasicConstraints>() {
        Ok(Some((_, constraints))) => constraints.ca,
        _ => is_version_1(certificate) && fields.subject() == fields.issuer(),
    }
}

fn has_name_constraints(certificate: &Certificate) -> bool {
    !matches!(certificate.tbs_certificate().get_extension::<NameConstraints>(), Ok(None))
}

fn has_signed(
    signer: &Certificate,
    algorithm: &dyn SignatureVerificationAlgorithm,
    message: &[u8],
    signature: &[u8],
) -> bool {
    let key = signer.tbs_certificate().subject_public_key_info();
    is_algorithm(&key.algorithm, &algorithm.public_key_alg_id())
        && algorithm.verify_signature(key.subject_public_key.raw_bytes(), message, signature).is_ok()
}

fn is_algorithm(identifier: &AlgorithmIdentifierOwned, expected: &[u8]) -> bool {
    Any::encode_from(identifier).is_ok_and(|encoded| encoded.value() == expected)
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
            self.trust.check_tls12_signature(message, der, signed)
        }

        fn verify_tls13_signature(
            &self,
            message: &[u8],
            der: &Der<'_>,
            signed: &DigitallySignedStruct,
        ) -> Verdict {
            self.trust.check_tls13_signature(message, der, signed)
        }

        fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
            self.trust.algorithms.supported_schemes()
        }
    };
}

/// Checks servers' certificates.
#[derive(Debug)]
pub(super) struct ServerVerifier {
    pub(super) trust: Trust,
    pub(super) checks_name: bool,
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
        let trust = &self.trust;
        if !trust.accepts_directly(der, now)? {
            let parsed = ParsedCertificate::try_from(der)?;
            verify_server_cert_signed_by_trust_anchor(
                &parsed,
                &trust.roots,
                intermediates,
                now,
                trust.algorithms.all,
            )?;
        }
        if self.checks_name {
            trust.check_name(der, intermediates, name)?;
        }
        Ok(ServerCertVerified::assertion())
    }

    handshake_signature_methods!();
}

/// Checks clients' certificates.
#[derive(Debug)]
pub(super) struct ClientVerifier {
    trust: Trust,
    /// `None` if the store holds no authority.
    chains: Option<Arc<dyn ClientCertVerifier>>,
    /// Java clients choose their certificate by its issuer.
    issuers: Vec<DistinguishedName>,
    is_required: bool,
}

impl ClientVerifier {
    pub(super) fn new(trust: Trust, is_required: bool) -> Self {
        /// Java refuses handshake messages beyond 32 KiB. An empty list lets the client choose freely.
        const ISSUERS_MAX: usize = 64;
        let provider = Arc::new(provider());
        let chains = WebPkiClientVerifier::builder_with_provider(trust.roots.clone(), provider).build().ok();
        let can_list = trust.roots.len() == trust.certificates.len() && trust.roots.len() <= ISSUERS_MAX;
        let issuers = if can_list { trust.roots.subjects() } else { Vec::new() };
        Self { trust, chains, issuers, is_required }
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
        if self.trust.accepts_directly(der, now)? {
            return Ok(ClientCertVerified::assertion());
        }
        self.chains.as_ref().ok_or(CertificateError::UnknownIssuer)?.verify_client_cert(
            der,
            intermediates,
            now,
        )
    }

    handshake_signature_methods!();
}
