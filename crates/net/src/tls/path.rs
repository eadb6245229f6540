//! Finds and checks the path from a peer's certificate to a trusted authority (RFC 5280, 6.1).
//!
//! The rules are those of Java, not those of the web. webpki refuses much that a company's authority issues,
//! such as version 1, `CA:TRUE` in a leaf and critical policies, and it ignores key usage. `tests/tls/java`
//! holds Java's verdicts, and the test lists each difference.
//!
//! Invariants:
//! - A path is checked from the trusted end, so a key that a peer made up never checks a certificate.
//! - A peer's certificates cost at most [`STEPS_MAX`] steps of search and [`SIGNATURES_MAX`] signatures.

use rustls::CertificateError;
use x509_cert::der::Decode;
use x509_cert::der::asn1::{AnyRef, ObjectIdentifier};

use super::asn1;
use super::certificate::{
    ALTERNATIVE_NAMES, AUTHORITY_KEY_ID, BASIC_CONSTRAINTS, Certificate, EXTENDED_KEY_USAGE, KEY_USAGE,
    SUBJECT_KEY_ID, date,
};
use super::error::refusal;
use super::name_constraints::{self, NAME_CONSTRAINTS, NameConstraints};
use super::policies::{INHIBIT_ANY_POLICY, POLICIES, POLICY_CONSTRAINTS, POLICY_MAPPINGS, Policies};
use super::revocation::Revocations;

const INTERMEDIATES_MAX: usize = 6;
const STEPS_MAX: usize = 100;
const SIGNATURES_MAX: usize = 20;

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

/// One search for a path.
pub(super) struct Search<'c> {
    trusted: &'c [Certificate],
    shown: &'c [Certificate],
    revocations: &'c Revocations,
    now_s: u64,
    /// From the peer's own certificate upwards.
    path: Vec<&'c Certificate>,
    steps: usize,
    signatures: usize,
    /// The first reason that says more than that no trusted authority has signed.
    refusal: Option<CertificateError>,
}

impl<'c> Search<'c> {
    pub(super) fn new(
        trusted: &'c [Certificate],
        shown: &'c [Certificate],
        revocations: &'c Revocations,
        now_s: u64,
    ) -> Self {
        Self { trusted, shown, revocations, now_s, path: Vec::new(), steps: 0, signatures: 0, refusal: None }
    }

    /// Returns a valid path from `own` to a trusted certificate, with both ends.
    pub(super) fn run(mut self, own: &'c Certificate) -> Result<Vec<&'c Certificate>, CertificateError> {
        self.path.push(own);
        if self.trusted.iter().any(|trusted| trusted.signed.message == own.signed.message) {
            return self.check_current(0).map(|()| self.path);
        }
        if self.extend(own) {
            Ok(self.path)
        } else if self.steps > STEPS_MAX {
            Err(refusal("its chain has too many certificates with the same names"))
        } else {
            Err(self.refusal.unwrap_or(CertificateError::UnknownIssuer))
        }
    }

    /// Returns whether the path, which ends with `last`, could be completed.
    fn extend(&mut self, last: &'c Certificate) -> bool {
        let (trusted, shown) = (self.trusted, self.shown);
        for anchor in trusted.iter().filter(|anchor| anchor.subject == last.issuer && is_authority(anchor)) {
            self.path.push(anchor);
            match self.check() {
                Ok(()) => return true,
                Err(CertificateError::UnknownIssuer) => {}
                Err(error) => drop(self.refusal.get_or_insert(error)),
            }
            self.path.pop();
        }
        for issuer in shown.iter().filter(|issuer| issuer.subject == last.issuer) {
            self.steps += 1;
            if self.steps > STEPS_MAX {
                return false;
            }
            if !self
                .path
                .iter()
                .any(|known| known.subject == issuer.subject && known.key.bytes == issuer.key.bytes)
            {
                if self.path.len() > INTERMEDIATES_MAX {
                    self.refusal
                        .get_or_insert(refusal("its chain has more than six intermediate authorities"));
                    return false;
                }
                self.path.push(issuer);
                if self.extend(issuer) {
                    return true;
                }
                self.path.pop();
            }
        }
        false
    }

    fn check(&mut self) -> Result<(), CertificateError> {
        let top = self.path.len() - 1;
        for at in (0..top).rev() {
            self.check_signature(at)?;
        }
        self.check_anchor().map_err(|reason| self.blame(top, reason))?;
        self.check_revocation(top)?;
        let mut policies = Policies::new();
        for at in (0..top).rev() {
            self.check_current(at)?;
            check_extensions(self.path[at]).map_err(|reason| self.blame(at, reason))?;
            policies.step(self.path[at], at == 0).map_err(|reason| self.blame(at, reason))?;
            if at > 0 {
                self.check_intermediate(at).map_err(|reason| self.blame(at, reason))?;
            }
            self.check_names_below(at + 1)?;
        }
        Ok(())
    }

    fn check_signature(&mut self, at: usize) -> Result<(), CertificateError> {
        let key = &self.path[at + 1].key;
        key.check().map_err(|reason| self.blame(at + 1, reason))?;
        self.signatures += 1;
        if self.signatures > SIGNATURES_MAX {
            return Err(refusal("too many authorities have the names of its issuers"));
        }
        match self.path[at].signed.is_by(key).map_err(|reason| self.blame(at, reason))? {
            true => Ok(()),
            false => Err(CertificateError::UnknownIssuer),
        }
    }

    /// As in Java, a trusted authority's own dates, signature and unknown extensions do not matter.
    fn check_anchor(&self) -> Result<(), &'static str> {
        let [.., below, anchor] = self.path[..] else { return Ok(()) };
        if !anchor.may_sign_certificates() {
            return Err("its key usage lacks keyCertSign");
        }
        let named = below.sequence(AUTHORITY_KEY_ID).ok().flatten().unwrap_or_default();
        let own_id = anchor.extension(SUBJECT_KEY_ID).and_then(|id| AnyRef::from_der(&id.value).ok());
        let is_other_key =
            asn1::field(&named, 0).zip(own_id).is_some_and(|(named, own)| named != own.value());
        let is_other_serial = asn1::field(&named, 2).is_some_and(|named| named != anchor.serial);
        match is_other_key || (is_other_serial && anchor.is_version_3) {
            true => {
                Err("it was issued again, and the certificate below it names the earlier one; trust that too")
            }
            false => Ok(()),
        }
    }

    fn check_current(&self, at: usize) -> Result<(), CertificateError> {
        let Certificate { begins_s, expires_s, .. } = *self.path[at];
        match (self.now_s < begins_s, self.now_s > expires_s) {
            (false, false) => self.check_revocation(at),
            (true, _) if at == 0 => Err(CertificateError::NotValidYet),
            (_, true) if at == 0 => Err(CertificateError::Expired),
            (true, _) => Err(self.blame(at, format!("it is not valid until {}", date(begins_s)))),
            (_, true) => Err(self.blame(at, format!("it expired on {}", date(expires_s)))),
        }
    }

    fn check_revocation(&self, at: usize) -> Result<(), CertificateError> {
        match self.revocations.has(self.path[at]) {
            false if at + 1 < self.path.len() && self.revocations.lacks_list_for(self.path[at]) => {
                Err(self.blame(at, "revocation lists are required, and there is none of its issuer"))
            }
            false => Ok(()),
            true if at == 0 => Err(CertificateError::Revoked),
            true => Err(self.blame(at, "it is revoked")),
        }
    }

    fn check_intermediate(&self, at: usize) -> Result<(), String> {
        let below = self.path[1..at].iter().filter(|below| !below.is_self_issued()).count();
        match self.path[at].authorities_below_max() {
            None => Err("it lacks CA:TRUE, so it may not sign certificates".to_owned()),
            Some(_) if !self.path[at].may_sign_certificates() => {
                Err("its key usage lacks keyCertSign".to_owned())
            }
            Some(limit) if below > limit => {
                Err(format!("it allows {limit} authorities below it, not {below}"))
            }
            Some(_) => Ok(()),
        }
    }

    /// Java ignores the constraints of the trusted authority. Here they hold, for the names that are stated.
    fn check_names_below(&self, at: usize) -> Result<(), CertificateError> {
        if self.path[at].extension(NAME_CONSTRAINTS).is_none() {
            return Ok(());
        }
        let constraints = NameConstraints::of(self.path[at]);
        let constraints = constraints.map_err(|_| self.blame(at, "its name constraints cannot be read"))?;
        for (index, below) in self.path[..at].iter().enumerate() {
            let mut names = name_constraints::stated_names(below);
            if at + 1 < self.path.len() {
                names.extend(name_constraints::implied_names(below));
            }
            if let Some(name) =
                constraints.first_refused(&names).filter(|_| index == 0 || !below.is_self_issued())
            {
                return Err(self.blame(at, format!("its name constraints do not allow {:?}", name.text())));
            }
        }
        Ok(())
    }

    fn blame(&self, at: usize, reason: impl std::fmt::Display) -> CertificateError {
        match at {
            0 => refusal(reason),
            _ => refusal(format!("its authority {:?} is refused: {reason}", self.path[at].subject.text)),
        }
    }
}

/// A client's own certificate in a trust store must not be able to sign certificates with other names.
pub(super) fn is_authority(trusted: &Certificate) -> bool {
    trusted.authorities_below_max().is_some() || (!trusted.is_version_3 && trusted.is_self_issued())
}

fn check_extensions(certificate: &Certificate) -> Result<(), String> {
    let mut critical = certificate.extensions.iter().filter(|extension| extension.is_critical);
    match critical.find(|extension| !UNDERSTOOD.iter().any(|id| asn1::is_id(&extension.id, id))) {
        None => Ok(()),
        Some(extension) => {
            let id =
                ObjectIdentifier::from_bytes(&extension.id).map(|id| format!(" {id}")).unwrap_or_default();
            Err(format!("its extension{id} is critical, and not one that Java or Klamm acts on"))
        }
    }
}
