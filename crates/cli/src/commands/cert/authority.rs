//! A small certificate authority. Its name and its key are enough to issue further certificates.

use std::time::{Duration, SystemTime};

use rcgen::{
    BasicConstraints, CertificateParams, DnType, Error, ExtendedKeyUsagePurpose, IsCa, Issuer,
    KeyPair, KeyUsagePurpose, PKCS_ECDSA_P256_SHA256,
};

pub(crate) const AUTHORITY_DAYS: u32 = 3650;
const DAY: Duration = Duration::from_secs(24 * 60 * 60);
/// Validity begins this long ago, for machines whose clocks lag.
const BACKDATING: Duration = Duration::from_secs(60 * 60);

pub(crate) struct Authority {
    params: CertificateParams,
    key: KeyPair,
}

/// Returns a new ECDSA P-256 key in PEM.
pub(crate) fn new_key() -> Result<String, Error> {
    Ok(KeyPair::generate_for(&PKCS_ECDSA_P256_SHA256)?.serialize_pem())
}

impl Authority {
    pub(crate) fn new(name: &str, key_pem: &str) -> Result<Self, Error> {
        let mut params = params(name, &[], AUTHORITY_DAYS)?;
        params.is_ca = IsCa::Ca(BasicConstraints::Constrained(0));
        params.key_usages = vec![KeyUsagePurpose::KeyCertSign, KeyUsagePurpose::CrlSign];
        Ok(Self {
            params,
            key: KeyPair::from_pem(key_pem)?,
        })
    }

    /// Returns the authority's own certificate in PEM.
    pub(crate) fn certificate(&self) -> Result<String, Error> {
        Ok(self.params.self_signed(&self.key)?.pem())
    }

    /// Returns a new key followed by its certificate, in PEM. Only a certificate with hosts may be a
    /// server's.
    pub(crate) fn issue(&self, name: &str, hosts: &[String], days: u32) -> Result<String, Error> {
        let mut params = params(name, hosts, days)?;
        params.is_ca = IsCa::ExplicitNoCa;
        params.use_authority_key_identifier_extension = true;
        params.key_usages = vec![KeyUsagePurpose::DigitalSignature];
        params.extended_key_usages = vec![ExtendedKeyUsagePurpose::ClientAuth];
        if !hosts.is_empty() {
            params
                .extended_key_usages
                .push(ExtendedKeyUsagePurpose::ServerAuth);
        }

        let key = KeyPair::generate_for(&PKCS_ECDSA_P256_SHA256)?;
        let certificate = params.signed_by(&key, &Issuer::from_params(&self.params, &self.key))?;
        Ok(key.serialize_pem() + &certificate.pem())
    }
}

fn params(name: &str, hosts: &[String], days: u32) -> Result<CertificateParams, Error> {
    let mut params = CertificateParams::new(hosts)?;
    params.distinguished_name.push(DnType::CommonName, name);
    let since_1970 = SystemTime::UNIX_EPOCH.elapsed().unwrap_or_default();
    params.not_before = rcgen::date_time_ymd(1970, 1, 1) + since_1970 - BACKDATING;
    params.not_after = params.not_before + DAY * days;
    Ok(params)
}
