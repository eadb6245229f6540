//! Verdicts on certificates without a connection, by the same code that judges a handshake.

use rustls::pki_types::{CertificateDer, ServerName, UnixTime};

use super::CertificateNames;
use super::java::{self, Role};
use super::store::{self, Identity};
use super::trust::Trust;
use super::x509::certificate::Certificate;
use crate::tls_failure::fault;
use crate::{SecuritySettings, SettingError};

/// The certificates that one side would show, its own first.
#[derive(Debug)]
pub struct Chain(pub(super) Vec<CertificateDer<'static>>);

/// A trust store and revocation lists, as they would judge a peer now.
#[derive(Debug)]
pub struct Judge(pub(super) Trust);

impl Chain {
    /// Reads the key store of the settings, key included; `None` if they name none. Waits for the disk.
    ///
    /// # Errors
    /// When Klamm could not use the store.
    pub fn of_key_store(settings: &SecuritySettings) -> Result<Option<Self>, SettingError> {
        Ok(Identity::load(settings)?.map(|identity| Self(identity.certificates)))
    }

    /// Reads a file of certificates, or a key store of any format. Waits for the disk.
    ///
    /// # Errors
    /// With the reason, when the file cannot be read or holds no certificate.
    pub fn read(path: &str, password: Option<&str>) -> Result<Self, String> {
        store::chain(path, password)
            .map(Self)
            .map_err(|error| error.to_string())
    }

    /// Checks that the certificate is made for servers and for clients, regardless of its issuer.
    ///
    /// # Errors
    /// With the use that it lacks.
    pub fn check_both_uses(&self) -> Result<(), String> {
        let own = Certificate::parse(&self.0[0]).map_err(|_| "it is not valid X.509")?;
        java::check_usage(&own, Role::Server).and(java::check_usage(&own, Role::Client))
    }
}

impl Judge {
    /// Reads the trust store and the revocation lists. Waits for the disk.
    ///
    /// # Errors
    /// When a setting or a file cannot be used.
    pub fn new(settings: &SecuritySettings) -> Result<Self, SettingError> {
        Trust::load(settings).map(Self)
    }

    /// Returns whether any revocation list is in force.
    pub fn has_revocation_lists(&self) -> bool {
        self.0.revocations().has_lists()
    }

    /// Judges a client.
    ///
    /// # Errors
    /// With the reason why a server would refuse it.
    pub fn client(&self, chain: &Chain) -> Result<CertificateNames, String> {
        self.check(chain, Role::Client, None)
    }

    /// Judges a server, and with a `host` also its name.
    ///
    /// # Errors
    /// With the reason why a client would refuse it.
    pub fn server(&self, chain: &Chain, host: Option<&str>) -> Result<CertificateNames, String> {
        let name = |host| {
            ServerName::try_from(host)
                .map_err(|_| format!("{host} is not a valid host name or address"))
        };
        self.check(chain, Role::Server, host.map(name).transpose()?.as_ref())
    }

    fn check(
        &self,
        chain: &Chain,
        role: Role,
        host: Option<&ServerName<'_>>,
    ) -> Result<CertificateNames, String> {
        self.0
            .check(&chain.0[0], &chain.0[1..], role, host, UnixTime::now())
            .map_err(|error| fault(&error))
    }
}
