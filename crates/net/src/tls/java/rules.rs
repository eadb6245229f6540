//! The rules that every path must meet, and that webpki does not check or checks only in part: strong keys,
//! the authorities' key usage, revocation, critical extensions, policies, and all kinds of name constraints.

use std::fmt::Display;

use rustls::CertificateError;
use x509_cert::der::Decode;
use x509_cert::der::asn1::{AnyRef, ObjectIdentifier};

use super::name_constraints::{self, NAME_CONSTRAINTS, NameConstraints};
use super::policies::{
    INHIBIT_ANY_POLICY, POLICIES, POLICY_CONSTRAINTS, POLICY_MAPPINGS, Policies,
};
use super::revocation::Revocations;
use crate::tls::x509::asn1;
use crate::tls::x509::certificate::{
    ALTERNATIVE_NAMES, AUTHORITY_KEY_ID, BASIC_CONSTRAINTS, Certificate, EXTENDED_KEY_USAGE,
    KEY_USAGE, SUBJECT_KEY_ID,
};
use crate::tls_failure::refusal;

/// The extensions that may be critical.
const UNDERSTOOD: [&str; 9] = [
    KEY_USAGE,
    ALTERNATIVE_NAMES,
    BASIC_CONSTRAINTS,
    EXTENDED_KEY_USAGE,
    NAME_CONSTRAINTS,
    POLICIES,
    POLICY_MAPPINGS,
    POLICY_CONSTRAINTS,
    INHIBIT_ANY_POLICY,
];

/// Checks a path, which runs from the peer's certificate to a trusted one. Both may be the same.
///
/// As in Java, the trusted certificate's own signature, policies and unknown extensions do not matter.
pub(crate) fn check_rules(
    path: &[&Certificate],
    revocations: &Revocations,
) -> Result<(), CertificateError> {
    let top = path.len() - 1;
    if let [.., below, anchor] = path {
        check_same_issue(below, anchor).map_err(|reason| blame(path, top, reason))?;
    }
    check_revocation(path, top, revocations)?;

    let mut policies = Policies::new();
    for at in (0..top).rev() {
        check_issuer(path[at + 1]).map_err(|reason| blame(path, at + 1, reason))?;
        check_revocation(path, at, revocations)?;
        check_extensions(path[at]).map_err(|reason| blame(path, at, reason))?;
        policies
            .step(path[at], at == 0)
            .map_err(|reason| blame(path, at, reason))?;
        check_names_below(path, at + 1)?;
    }
    Ok(())
}

/// Returns whether a trusted certificate may sign others. A client's own certificate in a trust
/// store must not be able to sign certificates with other names.
pub(crate) fn is_authority(trusted: &Certificate) -> bool {
    trusted.authorities_below_max().is_some() || (!trusted.is_version_3 && trusted.is_self_issued())
}

/// Returns the refusal of a path for a fault of the certificate at index `at`.
pub(super) fn blame(path: &[&Certificate], at: usize, reason: impl Display) -> CertificateError {
    match at {
        0 => refusal(reason),
        _ => refusal(format!(
            "its CA {:?} was rejected: {reason}",
            path[at].subject.text
        )),
    }
}

fn check_issuer(issuer: &Certificate) -> Result<(), String> {
    issuer.key.check()?;
    if issuer.may_sign_certificates() {
        Ok(())
    } else {
        Err("its key usage lacks keyCertSign".to_owned())
    }
}

/// Java picks the trusted authority by the key id and the serial number that the certificate below it names.
fn check_same_issue(below: &Certificate, anchor: &Certificate) -> Result<(), &'static str> {
    let named = below
        .sequence(AUTHORITY_KEY_ID)
        .ok()
        .flatten()
        .unwrap_or_default();
    let own_id = anchor
        .extension(SUBJECT_KEY_ID)
        .and_then(|id| AnyRef::from_der(&id.value).ok());
    let is_other_key = asn1::field(&named, 0)
        .zip(own_id)
        .is_some_and(|(named, own)| named != own.value());
    let is_other_serial = asn1::field(&named, 2).is_some_and(|named| named != anchor.serial);
    if is_other_key || (is_other_serial && anchor.is_version_3) {
        Err(
            "it was reissued, and the certificate that it signed refers to the earlier version of this CA certificate; \
             add the earlier version to the trust store too",
        )
    } else {
        Ok(())
    }
}

/// Checks that the certificate at index `at` is not revoked. The peer's own, at index 0, gets the error that rustls has
/// for this case.
fn check_revocation(
    path: &[&Certificate],
    at: usize,
    revocations: &Revocations,
) -> Result<(), CertificateError> {
    let certificate = path[at];
    if revocations.has(certificate) {
        return Err(if at == 0 {
            CertificateError::Revoked
        } else {
            blame(path, at, "it is revoked")
        });
    }

    // The path ends at its first trusted certificate, so revoked authorities above that one need their own check.
    let is_trusted = at + 1 == path.len();
    if is_trusted && revocations.is_below_revoked(certificate) {
        return Err(blame(
            path,
            at,
            "a CA above it in the trust store is revoked",
        ));
    }
    if !is_trusted && revocations.lacks_list_for(certificate) {
        return Err(blame(
            path,
            at,
            "revocation lists are required, but there is none from its issuer",
        ));
    }
    Ok(())
}

/// Java ignores the constraints of the trusted authority. Here they hold, for the names that are stated.
fn check_names_below(path: &[&Certificate], at: usize) -> Result<(), CertificateError> {
    if path[at].extension(NAME_CONSTRAINTS).is_none() {
        return Ok(());
    }
    let constraints = NameConstraints::of(path[at]);
    let constraints =
        constraints.map_err(|_| blame(path, at, "its name constraints cannot be read"))?;

    for (index, below) in path[..at].iter().enumerate() {
        let mut names = name_constraints::stated_names(below);
        if at + 1 < path.len() {
            names.extend(name_constraints::implied_names(below));
        }

        // RFC 5280 exempts self-issued intermediates from name constraints.
        let is_constrained = index == 0 || !below.is_self_issued();
        if is_constrained && let Some(name) = constraints.first_refused(&names) {
            return Err(blame(
                path,
                at,
                format!("its name constraints do not allow {:?}", name.text()),
            ));
        }
    }
    Ok(())
}

fn check_extensions(certificate: &Certificate) -> Result<(), String> {
    let mut critical = certificate
        .extensions
        .iter()
        .filter(|extension| extension.is_critical);
    match critical.find(|extension| !UNDERSTOOD.iter().any(|id| asn1::is_id(&extension.id, id))) {
        None => Ok(()),
        Some(extension) => {
            let id = ObjectIdentifier::from_bytes(&extension.id)
                .map(|id| format!(" {id}"))
                .unwrap_or_default();
            Err(format!(
                "its extension{id} is critical, and is not supported by Java or Klamm"
            ))
        }
    }
}
