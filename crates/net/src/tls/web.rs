//! The checks that webpki makes: the paths of ordinary chains, with their signatures, dates,
//! `CA:TRUE` and path lengths, and plain host names.
//!
//! `own` is the peer's certificate, and `shown` has the others that it sent. Java's search is Klamm's second search for
//! a path, which accepts the chains that Java accepts and webpki does not. Revocation is checked with Java's rules, so
//! webpki gets no lists.

use rustls::pki_types::{CertificateDer, ServerName, TrustAnchor, UnixTime};
use webpki::{
    EndEntityCert, Error, ExtendedKeyUsageValidator, KeyPurposeIdIter, KeyUsage, VerifiedPath,
};

use super::java::{self, Role};
use super::provider::SIGNATURES;
use super::x509::certificate::Certificate;
use super::x509::names::GeneralName;

/// webpki's own bound is 200,000 steps, which a peer could spend before it is authenticated. With these two, a
/// search has two choices at each of six levels. Larger chains are left to Java's search and its bounds.
const SHOWN_MAX: usize = 10;
const SAME_SUBJECT_MAX: usize = 2;

/// The trusted authorities that webpki can read.
#[derive(Debug, Default)]
pub(super) struct Anchors {
    anchors: Vec<TrustAnchor<'static>>,
    /// The index of each among the trusted certificates.
    indexes: Vec<usize>,
}

/// Leaves the purpose to [`java::check_usage`].
struct AnyPurpose;

impl Anchors {
    pub(super) fn among(trusted: &[Certificate]) -> Self {
        let mut found = Self::default();
        // webpki lets every anchor sign, also a client's own certificate in the trust store.
        for (index, authority) in trusted
            .iter()
            .enumerate()
            .filter(|(_, trusted)| java::is_authority(trusted))
        {
            if let Ok(anchor) = webpki::anchor_from_trusted_cert(&authority.der) {
                found.anchors.push(anchor.to_owned());
                found.indexes.push(index);
            }
        }
        found
    }

    /// Returns a path with both ends that webpki verifies and `is_acceptable` agrees to. `trusted` is what these
    /// anchors were made of.
    pub(super) fn find_path<'c>(
        &self,
        trusted: &'c [Certificate],
        own: &'c Certificate,
        shown: &'c [Certificate],
        now: UnixTime,
        is_acceptable: &dyn Fn(&[&Certificate]) -> bool,
    ) -> Option<Vec<&'c Certificate>> {
        if shown.len() > SHOWN_MAX
            || shown
                .iter()
                .any(|one| namesakes(one, shown) > SAME_SUBJECT_MAX)
        {
            return None;
        }

        let certificates_of = |verified: &VerifiedPath<'_>| {
            let mut path = vec![own];
            for intermediate in verified.intermediate_certificates() {
                path.push(
                    shown
                        .iter()
                        .find(|shown| shown.der[..] == intermediate.der()[..])?,
                );
            }
            // The anchor is found by its address. Two certificates of one authority are equal as anchors, but may
            // differ in their key usage.
            let at = self
                .anchors
                .iter()
                .position(|anchor| std::ptr::addr_eq(anchor, verified.anchor()))?;
            path.push(&trusted[self.indexes[at]]);
            Some(path)
        };
        // After an error, webpki goes on with its next candidate for a path.
        let agree = |verified: &VerifiedPath<'_>| match certificates_of(verified) {
            Some(path) if is_acceptable(&path) => Ok(()),
            _ => Err(Error::UnknownIssuer),
        };

        let end = EndEntityCert::try_from(&own.der).ok()?;
        let others = encodings(shown);
        let revocation_lists = None;
        let verified = end.verify_for_usage(
            SIGNATURES.all,
            &self.anchors,
            &others,
            now,
            AnyPurpose,
            revocation_lists,
            Some(&agree),
        );
        certificates_of(&verified.ok()?)
    }

    /// Returns whether a browser's rules accept the chain, which also demand the purpose of the intermediates.
    pub(super) fn meets_all_rules(
        &self,
        own: &CertificateDer<'_>,
        others: &[CertificateDer<'_>],
        role: Role,
        now: UnixTime,
    ) -> bool {
        let usage = match role {
            Role::Client => KeyUsage::client_auth(),
            Role::Server => KeyUsage::server_auth(),
        };

        let Ok(end) = EndEntityCert::try_from(own) else {
            return false;
        };
        end.verify_for_usage(
            SIGNATURES.all,
            &self.anchors,
            others,
            now,
            usage,
            None,
            None,
        )
        .is_ok()
    }
}

impl ExtendedKeyUsageValidator for AnyPurpose {
    fn validate(&self, _: KeyPurposeIdIter<'_, '_>) -> Result<(), Error> {
        Ok(())
    }
}

/// Returns a fault that webpki finds in a path of Java's search, if it is a fault for Java too. So a mistake in
/// that search does not let an ordinary chain in.
pub(super) fn objection(path: &[&Certificate], now: UnixTime) -> Option<Error> {
    let [own, intermediates @ .., anchor] = path else {
        return None;
    };
    // If authorities share a name, webpki also tries other orders and may report the fault of one of those. It
    // also counts an authority's new key into path lengths, which the standard does not.
    let authorities = &path[1..];
    if authorities
        .iter()
        .any(|one| one.is_self_issued() && !std::ptr::eq(*one, *anchor))
        || authorities
            .iter()
            .any(|one| namesakes(one, authorities.iter().copied()) > 1)
    {
        return None;
    }

    // webpki has no objection to certificates that it cannot read.
    let anchors = [webpki::anchor_from_trusted_cert(&anchor.der).ok()?];
    let end = EndEntityCert::try_from(&own.der).ok()?;
    let others = encodings(intermediates.iter().copied());
    let revocation_lists = None;
    let further_check = None;
    let error = end
        .verify_for_usage(
            SIGNATURES.all,
            &anchors,
            &others,
            now,
            AnyPurpose,
            revocation_lists,
            further_check,
        )
        .err()?;

    let is_fault = matches!(
        error,
        Error::InvalidSignatureForPublicKey
            | Error::CertExpired { .. }
            | Error::CertNotValidYet { .. }
            | Error::InvalidCertValidity
            | Error::EndEntityUsedAsCa
            | Error::PathLenConstraintViolated
    );
    is_fault.then_some(error)
}

/// Returns whether a certificate stands for a host; `None` if it has no DNS names, or one that webpki skips.
pub(super) fn is_for_host(own: &Certificate, host: &ServerName<'_>) -> Option<bool> {
    let end = EndEntityCert::try_from(&own.der).ok()?;
    let stated = own
        .alternative_names
        .iter()
        .filter(|name| matches!(name, GeneralName::Dns(_)))
        .count();
    if stated == 0 || end.valid_dns_names().count() < stated {
        return None;
    }

    match end.verify_is_valid_for_subject_name(host) {
        Ok(()) => Some(true),
        Err(Error::CertNotValidForName(_)) => Some(false),
        Err(_) => None,
    }
}

/// Counts the certificates with the subject of `one`.
fn namesakes<'c>(one: &Certificate, all: impl IntoIterator<Item = &'c Certificate>) -> usize {
    all.into_iter()
        .filter(|other| other.subject == one.subject)
        .count()
}

fn encodings<'c>(
    certificates: impl IntoIterator<Item = &'c Certificate>,
) -> Vec<CertificateDer<'c>> {
    certificates
        .into_iter()
        .map(|certificate| CertificateDer::from(&certificate.der[..]))
        .collect()
}

#[cfg(test)]
mod tests {
    use rustls::pki_types::pem::PemObject;

    use super::*;

    /// Returns webpki's objection to the certificates of a file, as if Java's search had accepted them.
    fn objection_to(file: &str) -> String {
        let file = format!(
            "{}/tests/tls/java/chains/{file}.pem",
            env!("CARGO_MANIFEST_DIR")
        );
        let parsed = CertificateDer::pem_file_iter(file)
            .unwrap()
            .map(|der| Certificate::parse(&der.unwrap()));
        let certificates: Vec<_> = parsed.map(Result::unwrap).collect();
        format!(
            "{:?}",
            objection(&certificates.iter().collect::<Vec<_>>(), UnixTime::now())
        )
    }

    #[test]
    fn webpki_objects_to_an_invalid_path_and_not_to_one_that_it_cannot_read() {
        let cases = [
            ("expired", "CertExpired"),
            ("not-yet", "CertNotValidYet"),
            ("middle-expired", "CertExpired"),
            ("middle-no-authority", "EndEntityUsedAsCa"),
            ("length-0", "PathLenConstraintViolated"),
            ("ordinary", "None"),
            ("version-1", "None"),
            ("authority-as-leaf", "None"),
        ];
        for (file, expected) in cases {
            assert!(
                objection_to(file).contains(expected),
                "{file}: {}",
                objection_to(file)
            );
        }
    }
}
