//! Entry points for Klamm's own tests and fuzz targets. They may change in any release.

use std::time::Duration;

use rustls::pki_types::{ServerName, UnixTime};

use super::java::{self, Revocations, Role};
use super::trust::Trust;
use super::x509::asn1;
use super::x509::certificate::Certificate;
use super::x509::names::{CertificateNames, GeneralName};
use super::{Chain, Judge, web};

/// The first second of 2030, so that an input always takes the same way.
const NOW: Duration = Duration::from_secs(1_893_456_000);
const HOST: &str = "localhost";

/// Reads DER values that follow each other as certificates and as revocation lists, and applies every rule to
/// them. The first certificate is a peer's, and the last is trusted. Returns whether the peer is accepted as a
/// client. No input may make this panic.
pub fn examine_der(bytes: &[u8]) -> bool {
    use x509_cert::der::Encode;

    let values = asn1::values(bytes).unwrap_or_default();
    let values: Vec<_> = values
        .iter()
        .filter_map(|value| value.to_der().ok())
        .collect();
    let mut certificates: Vec<_> = values
        .iter()
        .filter_map(|der| Certificate::parse(der).ok())
        .collect();

    let requires_lists = false;
    let mut revocations = Revocations::new(requires_lists);
    // Results are dropped here and below, since these calls only have to end without a panic.
    for list in &values {
        let _ = revocations.add(list, &certificates, NOW.as_secs());
    }
    let Some(own) = certificates.first() else {
        return false;
    };

    // A fuzzer cannot sign, so the rules that follow the signatures are also called directly.
    let path: Vec<_> = certificates.iter().collect();
    let host = GeneralName::of_host(HOST);
    let now = UnixTime::since_unix_epoch(NOW);
    let _ = (
        java::check_rules(&path, &revocations),
        web::objection(&path, now),
        CertificateNames::of(own),
    );
    let _ = (
        java::check_usage(own, Role::Server),
        java::is_for_host(own, &host),
        java::may_certify(&path, &host),
    );

    let chain: Vec<_> = certificates
        .iter()
        .map(|certificate| certificate.der.clone())
        .collect();
    let is_public = false;
    let trust = Trust::new(
        certificates.split_off(chain.len() - 1),
        revocations,
        is_public,
    );
    let _ = trust.check(
        &chain[0],
        &chain[1..],
        Role::Server,
        ServerName::try_from(HOST).ok().as_ref(),
        now,
    );
    let any_host = None;
    trust
        .check(&chain[0], &chain[1..], Role::Client, any_host, now)
        .is_ok()
}

/// Returns whether webpki verifies the path of a chain, so that Java's search has no say.
pub fn is_verified_by_webpki(judge: &Judge, chain: &Chain) -> bool {
    let parsed: Vec<_> = chain
        .0
        .iter()
        .filter_map(|der| Certificate::parse(der).ok())
        .collect();
    parsed.split_first().is_some_and(|(own, shown)| {
        judge
            .0
            .path_by_webpki(own, shown, UnixTime::now())
            .is_some()
    })
}
