//! Decides whether a peer's certificate is accepted (`docs/decisions/032-certificate-paths.md`).
//!
//! 1. A certificate that is itself in the trust store needs no path.
//! 2. [webpki](super::web) finds and verifies the path, which must meet [Java's rules](super::java) too.
//! 3. If it finds none, Java's search looks for one. webpki can still object to that path.
//! 4. The certificate must be made for its side of the connection, and a server's for its host.
//!
//! Without a trust store, the machine's root certificates are trusted. Public authorities limit their
//! intermediates by the web's rules, so a chain through one of them must then pass all of those.

use std::sync::{Arc, PoisonError, RwLock};

use rustls::CertificateError;
use rustls::pki_types::{CertificateDer, ServerName, UnixTime};

use super::java::{self, CHECK_REVOCATION, Revocations, Role, Search};
use super::store;
use super::web::{self, Anchors};
use super::x509::certificate::Certificate;
use super::x509::names::{CertificateNames, GeneralName};
use crate::tls_failure::refusal;
use crate::{SecuritySettings, SettingError};

/// The trust store and the revocation lists.
#[derive(Debug)]
pub(super) struct Trust {
    pub(super) certificates: Vec<Certificate>,
    anchors: Anchors,
    /// They can be replaced alone, so that no refusal of a new key store holds them back.
    revocations: RwLock<Arc<Revocations>>,
    /// True if the certificates are the machine's.
    is_public: bool,
}

impl Trust {
    /// Reads the trust store and the revocation lists. A certificate that cannot be parsed is left out.
    pub(super) fn load(settings: &SecuritySettings) -> Result<Self, SettingError> {
        let store = store::trusted(settings)?;
        let certificates: Vec<_> = store
            .certificates
            .iter()
            .filter_map(|der| Certificate::parse(der).ok())
            .collect();
        if certificates.is_empty() {
            return Err(SettingError::new(
                store::TRUST_STORE,
                "specify a trust store with at least one valid certificate",
            ));
        }

        let requires_lists = settings.is_true(CHECK_REVOCATION);
        let mut revocations = Revocations::new(requires_lists);
        // Lists may be in a PEM trust store and in a file of their own. `name` is the setting to blame.
        for (name, lists) in [
            (store::TRUST_STORE, store.revocation_lists),
            store::revocation_lists(settings)?,
        ] {
            for list in lists {
                let added = revocations.add(&list, &certificates, UnixTime::now().as_secs());
                added.map_err(|reason| SettingError::new(name, reason))?;
            }
        }
        // This marks the trusted certificates that stand below a revoked authority.
        revocations.follow_into(&certificates);

        Ok(Self::new(
            certificates,
            revocations,
            store::is_default(settings),
        ))
    }

    pub(super) fn new(
        certificates: Vec<Certificate>,
        revocations: Revocations,
        is_public: bool,
    ) -> Self {
        let anchors = Anchors::among(&certificates);
        Self {
            certificates,
            anchors,
            revocations: RwLock::new(Arc::new(revocations)),
            is_public,
        }
    }

    pub(super) fn revocations(&self) -> Arc<Revocations> {
        self.revocations
            .read()
            .unwrap_or_else(PoisonError::into_inner)
            .clone()
    }

    pub(super) fn reload_revocations(
        &self,
        settings: &SecuritySettings,
    ) -> Result<(), SettingError> {
        let revocations = Self::load(settings)?.revocations();
        *self
            .revocations
            .write()
            .unwrap_or_else(PoisonError::into_inner) = revocations;
        Ok(())
    }

    /// Checks a peer's certificate, and that it stands for `host` if one is given.
    /// `others` is the rest of the chain that the peer sent, and `role` is the peer's side.
    pub(super) fn check(
        &self,
        der: &CertificateDer<'_>,
        others: &[CertificateDer<'_>],
        role: Role,
        host: Option<&ServerName<'_>>,
        now: UnixTime,
    ) -> Result<CertificateNames, CertificateError> {
        let own = Certificate::parse(der).map_err(|_| refusal("it is not valid X.509"))?;
        own.key.check_for_handshakes().map_err(refusal)?;

        // An unreadable certificate matters only if no path is found without it.
        let shown: Vec<_> = others
            .iter()
            .filter_map(|der| Certificate::parse(der).ok())
            .collect();
        let path = match self.path(&own, &shown, now) {
            Err(CertificateError::UnknownIssuer) if shown.len() < others.len() => {
                Err(refusal("a certificate of its chain is not valid X.509"))
            }
            path => path,
        }?;

        // As in Java, a certificate that is itself trusted is trusted for every use.
        if path.len() > 1 {
            java::check_usage(&own, role).map_err(refusal)?;
        }
        // A path has both its ends, so one of more than two certificates has an intermediate.
        if self.is_public && path.len() > 2 && !self.anchors.meets_all_rules(der, others, role, now)
        {
            return Err(refusal(
                "its chain violates the rules for public CAs; if its CA is private, add that CA to \
                 ssl.truststore.location",
            ));
        }

        let names = CertificateNames::of(&own);
        match host {
            Some(host) if !stands_for(&path, host) => {
                Err(CertificateError::NotValidForNameContext {
                    expected: host.to_owned(),
                    presented: names.hosts.iter().map(|host| format!("{host:?}")).collect(),
                })
            }
            _ => Ok(names),
        }
    }

    /// Returns the path that webpki verifies, if it meets Java's rules too.
    pub(super) fn path_by_webpki<'c>(
        &'c self,
        own: &'c Certificate,
        shown: &'c [Certificate],
        now: UnixTime,
    ) -> Option<Vec<&'c Certificate>> {
        let revocations = self.revocations();
        let meets_rules = |path: &[&Certificate]| java::check_rules(path, &revocations).is_ok();
        self.anchors
            .find_path(&self.certificates, own, shown, now, &meets_rules)
    }

    /// Returns a valid path from `own` to a trusted certificate, with both ends.
    fn path<'c>(
        &'c self,
        own: &'c Certificate,
        shown: &'c [Certificate],
        now: UnixTime,
    ) -> Result<Vec<&'c Certificate>, CertificateError> {
        let revocations = self.revocations();
        if self
            .certificates
            .iter()
            .any(|trusted| trusted.signed.message == own.signed.message)
        {
            java::check_dates(&[own], 0, now.as_secs())?;
            return java::check_rules(&[own], &revocations).map(|()| vec![own]);
        }

        if let Some(path) = self.path_by_webpki(own, shown, now) {
            return Ok(path);
        }
        let path = Search::new(&self.certificates, shown, &revocations, now.as_secs()).run(own)?;
        match web::objection(&path, now) {
            Some(objection) => Err(refusal(format!("its chain is not valid: {objection}"))),
            None => Ok(path),
        }
    }
}

fn stands_for(path: &[&Certificate], host: &ServerName<'_>) -> bool {
    let name = GeneralName::of_host(&host.to_str());
    web::is_for_host(path[0], host).unwrap_or_else(|| java::is_for_host(path[0], &name))
        && java::may_certify(&path[1..], &name)
}
