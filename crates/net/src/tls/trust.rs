//! Checks of a peer's certificate: its [path](super::path), its use, and a server's host name.
//!
//! Without a trust store, the machine's root certificates are trusted. Public authorities limit their
//! intermediates by the web's rules, so a chain through one of them must then pass webpki too.

use std::sync::{Arc, PoisonError, RwLock};

use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use rustls::server::danger::{ClientCertVerified, ClientCertVerifier};
use rustls::{
    CertificateError, DigitallySignedStruct, DistinguishedName, Error, RootCertStore, SignatureScheme,
};

use super::certificate::{Certificate, Role};
use super::error::refusal;
use super::name_constraints::NameConstraints;
use super::names::{self, CertificateNames, GeneralName};
use super::path::{self, Search};
use super::revocation::{CHECK_REVOCATION, Revocations};
use super::{provider, signature, store};
use crate::{SecuritySettings, SettingError};

type Der<'d> = CertificateDer<'d>;
type Verdict = Result<HandshakeSignatureValid, Error>;

/// The trust store and the revocation lists.
#[derive(Debug)]
pub(super) struct Trust {
    certificates: Vec<Certificate>,
    /// They can be replaced alone, so that no refusal of a new key store holds them back.
    revocations: RwLock<Arc<Revocations>>,
    /// Set if the certificates are the machine's.
    public_roots: Option<RootCertStore>,
}

impl Trust {
    pub(super) fn load(settings: &SecuritySettings) -> Result<Self, SettingError> {
        let store = store::trusted(settings)?;
        let certificates: Vec<_> =
            store.certificates.iter().filter_map(|der| Certificate::parse(der).ok()).collect();
        if certificates.is_empty() {
            return Err(SettingError::new(
                store::TRUST_STORE,
                "name a store with at least one valid certificate",
            ));
        }
        let mut revocations = Revocations::new(settings.is_true(CHECK_REVOCATION));
        for (name, lists) in
            [(store::TRUST_STORE, store.revocation_lists), store::revocation_lists(settings)?]
        {
            for list in lists {
                let added = revocations.add(&list, &certificates, UnixTime::now().as_secs());
                added.map_err(|reason| SettingError::new(name, reason))?;
            }
        }
        let public_roots = store::is_default(settings).then(|| {
            let mut roots = RootCertStore::empty();
            roots.add_parsable_certificates(store.certificates);
            roots
        });
        Ok(Self { certificates, revocations: RwLock::new(Arc::new(revocations)), public_roots })
    }

    pub(super) fn revocations(&self) -> Arc<Revocations> {
        self.revocations.read().unwrap_or_else(PoisonError::into_inner).clone()
    }

    pub(super) fn reload_revocations(&self, settings: &SecuritySettings) -> Result<(), SettingError> {
        let revocations = Self::load(settings)?.revocations();
        *self.revocations.write().unwrap_or_else(PoisonError::into_inner) = revocations;
        Ok(())
    }

    /// Checks a peer's certificate, and that it stands for `host` if one is given.
    pub(super) fn check(
        &self,
        der: &Der<'_>,
        others: &[Der<'_>],
        role: Role,
        host: Option<&ServerName<'_>>,
        now: UnixTime,
    ) -> Result<CertificateNames, CertificateError> {
        let own = Certificate::parse(der).map_err(|_| refusal("it is not valid X.509"))?;
        own.key.check_for_handshakes().map_err(refusal)?;
        let shown: Vec<_> = others.iter().filter_map(|der| Certificate::parse(der).ok()).collect();
        let revocations = self.revocations();
        let path = match Search::new(&self.certificates, &shown, &revocations, now.as_secs()).run(&own) {
            Err(CertificateError::UnknownIssuer) if shown.len() < others.len() => {
                Err(refusal("a certificate of its chain is not valid X.509"))
            }
            path => path,
        }?;
        // As in Java, a certificate that is itself trusted is trusted for every use.
        if path.len() > 1 {
            own.check_usage(role).map_err(refusal)?;
        }
        if let Some(roots) = self.public_roots.as_ref().filter(|_| path.len() > 2) {
            check_for_the_web(roots, der, others, role, now).map_err(|_| {
                refusal("its chain breaks the rules for public authorities; name a private one in ssl.truststore.location")
            })?;
        }
        let names = CertificateNames::of(&own);
        match host {
            Some(host) if !stands_for(&path, host) => Err(CertificateError::NotValidForNameContext {
                expected: host.to_owned(),
                presented: names.hosts.iter().map(|host| format!("{host:?}")).collect(),
            }),
            _ => Ok(names),
        }
    }
}

fn check_for_the_web(
    roots: &RootCertStore,
    own: &Der<'_>,
    others: &[Der<'_>],
    role: Role,
    now: UnixTime,
) -> Result<(), webpki::Error> {
    let usage = match role {
        Role::Client => webpki::KeyUsage::client_auth(),
        Role::Server => webpki::KeyUsage::server_auth(),
    };
    let (own, algorithms) =
        (webpki::EndEntityCert::try_from(own)?, provider().signature_verification_algorithms);
    own.verify_for_usage(algorithms.all, &roots.roots, others, now, usage, None, None).map(drop)
}

/// The host itself must meet all name constraints, since a star or a common name could bypass them.
fn stands_for(path: &[&Certificate], host: &ServerName<'_>) -> bool {
    let host = [GeneralName::of_host(&host.to_str())];
    let allows = |authority: &&Certificate| {
        NameConstraints::of(authority).is_ok_and(|constraints| constraints.first_refused(&host).is_none())
    };
    names::is_for_host(path[0], &host[0]) && path[1..].iter().all(allows)
}

fn check_signature(
    message: &[u8],
    der: &Der<'_>,
    signed: &DigitallySignedStruct,
    is_tls_13: bool,
) -> Verdict {
    let certificate = Certificate::parse(der).map_err(|_| CertificateError::BadEncoding)?;
    match certificate.key.signed_handshake(signed.scheme, is_tls_13, message, signed.signature()) {
        true => Ok(HandshakeSignatureValid::assertion()),
        false => Err(CertificateError::BadSignature.into()),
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
        self.trust.check(der, intermediates, Role::Server, self.checks_name.then_some(name), now)?;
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
        let can_list =
            trust.certificates.len() <= ISSUERS_MAX && trust.certificates.iter().all(path::is_authority);
        let listed = trust.certificates.iter().filter(|_| can_list);
        let issuers = listed.map(|authority| authority.subject.der.clone().into()).collect();
        Self { trust, issuers, is_required }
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
        self.trust.check(der, intermediates, Role::Client, None, now)?;
        Ok(ClientCertVerified::assertion())
    }

    handshake_signature_methods!();
}
