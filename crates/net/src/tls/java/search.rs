//! Finds a path (RFC 5280, 6.1) for a chain that webpki has not accepted, or says why there is none.
//!
//! It checks what webpki would: signatures, dates, `CA:TRUE` and path lengths. The [rules](super::rules) do the rest.
//!
//! Invariants:
//! - A path is checked from the trusted end, so a key that a peer made up never checks a certificate.
//! - A search costs at most [`STEPS_MAX`] steps and [`SIGNATURES_MAX`] signatures.

use rustls::CertificateError;

use super::revocation::Revocations;
use super::rules::{blame, check_rules, is_authority};
use crate::tls::x509::certificate::{Certificate, date};
use crate::tls_failure::refusal;

const INTERMEDIATES_MAX: usize = 6;
const STEPS_MAX: usize = 100;
const SIGNATURES_MAX: usize = 20;

/// One search for a path.
pub(crate) struct Search<'c, 'r> {
    trusted: &'c [Certificate],
    /// The certificates that the peer sent beside its own.
    shown: &'c [Certificate],
    revocations: &'r Revocations,
    now_s: u64,
    /// From the peer's own certificate upwards.
    path: Vec<&'c Certificate>,
    steps: usize,
    signatures: usize,
    /// The first reason that says more than that no trusted authority has signed.
    refusal: Option<CertificateError>,
}

impl<'c, 'r> Search<'c, 'r> {
    pub(crate) fn new(
        trusted: &'c [Certificate],
        shown: &'c [Certificate],
        revocations: &'r Revocations,
        now_s: u64,
    ) -> Self {
        Self {
            trusted,
            shown,
            revocations,
            now_s,
            path: Vec::new(),
            steps: 0,
            signatures: 0,
            refusal: None,
        }
    }

    /// Returns a valid path from `own` to a trusted certificate, with both ends.
    pub(crate) fn run(
        mut self,
        own: &'c Certificate,
    ) -> Result<Vec<&'c Certificate>, CertificateError> {
        self.path.push(own);
        if self.extend(own) {
            Ok(self.path)
        } else if self.steps > STEPS_MAX {
            Err(refusal(
                "the certificate chain cannot be verified, because too many certificates have the same subject names",
            ))
        } else {
            Err(self.refusal.unwrap_or(CertificateError::UnknownIssuer))
        }
    }

    /// Returns whether the path, which ends with `last`, could be completed.
    fn extend(&mut self, last: &'c Certificate) -> bool {
        let trusted = self.trusted;
        let shown = self.shown;

        // First try to end the path at a trusted authority, and only then to lengthen it.
        for anchor in trusted
            .iter()
            .filter(|anchor| anchor.subject == last.issuer && is_authority(anchor))
        {
            self.path.push(anchor);
            match self.check() {
                Ok(()) => return true,
                // A name matched, but its key has not signed. `run` reports this if no better reason turns up.
                Err(CertificateError::UnknownIssuer) => {}
                Err(error) => {
                    self.refusal.get_or_insert(error);
                }
            }
            self.path.pop();
        }

        for issuer in shown.iter().filter(|issuer| issuer.subject == last.issuer) {
            self.steps += 1;
            if self.steps > STEPS_MAX {
                return false;
            }
            // Authorities that have signed each other would otherwise make the path go in a circle.
            let is_in_path = self.path.iter().any(|known| {
                known.subject == issuer.subject && known.key.bytes == issuer.key.bytes
            });
            if is_in_path {
                continue;
            }
            if self.path.len() > INTERMEDIATES_MAX {
                self.refusal
                    .get_or_insert(refusal("its chain has more than six intermediate CAs"));
                return false;
            }

            self.path.push(issuer);
            if self.extend(issuer) {
                return true;
            }
            self.path.pop();
        }
        false
    }

    fn check(&mut self) -> Result<(), CertificateError> {
        let top = self.path.len() - 1;
        for at in (0..top).rev() {
            self.check_signature(at)?;
        }

        for at in (0..top).rev() {
            check_dates(&self.path, at, self.now_s)?;
            if at > 0 {
                self.check_intermediate(at)
                    .map_err(|reason| blame(&self.path, at, reason))?;
            }
        }
        check_rules(&self.path, self.revocations)
    }

    fn check_signature(&mut self, at: usize) -> Result<(), CertificateError> {
        let key = &self.path[at + 1].key;
        key.check()
            .map_err(|reason| blame(&self.path, at + 1, reason))?;

        self.signatures += 1;
        if self.signatures > SIGNATURES_MAX {
            return Err(refusal(
                "the certificate chain cannot be verified, because too many CAs have the same names as \
                its issuers",
            ));
        }

        if self.path[at]
            .signed
            .is_by(key)
            .map_err(|reason| blame(&self.path, at, reason))?
        {
            Ok(())
        } else {
            Err(CertificateError::UnknownIssuer)
        }
    }

    fn check_intermediate(&self, at: usize) -> Result<(), String> {
        let below = self.path[1..at]
            .iter()
            .filter(|below| !below.is_self_issued())
            .count();
        match self.path[at].authorities_below_max() {
            None => Err("it lacks CA:TRUE, so it may not sign certificates".to_owned()),
            Some(limit) if below > limit => Err(format!(
                "its path length constraint allows {limit} CAs below it, not {below}"
            )),
            Some(_) => Ok(()),
        }
    }
}

/// Checks that the certificate at this index of a path is valid now.
/// The peer's own, at index 0, gets the errors of rustls. For any other, `blame` names the authority.
pub(crate) fn check_dates(
    path: &[&Certificate],
    at: usize,
    now_s: u64,
) -> Result<(), CertificateError> {
    let Certificate {
        begins_s,
        expires_s,
        ..
    } = *path[at];

    if now_s < begins_s {
        return Err(if at == 0 {
            CertificateError::NotValidYet
        } else {
            blame(
                path,
                at,
                format!("it is not valid until {}", date(begins_s)),
            )
        });
    }
    if now_s > expires_s {
        return Err(if at == 0 {
            CertificateError::Expired
        } else {
            blame(path, at, format!("it expired on {}", date(expires_s)))
        });
    }
    Ok(())
}
