//! Certificate policies along a path (RFC 5280, 6.1), for a peer that demands none itself.
//!
//! They matter only once an authority requires an explicit policy. Since any policy then suffices, the last
//! level of the RFC's tree is all that is kept: the policies that the next certificate may have.

use std::collections::BTreeSet;

use x509_cert::der::{self, Decode, Tag};

use crate::tls::x509::asn1::{self, malformed};
use crate::tls::x509::certificate::Certificate;

pub(super) const POLICIES: &str = "2.5.29.32";
pub(super) const POLICY_MAPPINGS: &str = "2.5.29.33";
pub(super) const POLICY_CONSTRAINTS: &str = "2.5.29.36";
pub(super) const INHIBIT_ANY_POLICY: &str = "2.5.29.54";
/// 2.5.29.32.0
const ANY: &[u8] = &[0x55, 0x1d, 0x20, 0];

/// The state between two certificates, from the trusted authority down.
pub(super) struct Policies<'c> {
    expected: BTreeSet<&'c [u8]>,
    /// Each counts the certificates until its rule applies.
    until_required: usize,
    until_no_mapping: usize,
    until_no_any: usize,
}

impl<'c> Policies<'c> {
    pub(super) fn new() -> Self {
        let never = usize::MAX;
        Self {
            expected: [ANY].into(),
            until_required: never,
            until_no_mapping: never,
            until_no_any: never,
        }
    }

    /// Takes the next certificate of the path.
    pub(super) fn step(
        &mut self,
        certificate: &'c Certificate,
        is_last: bool,
    ) -> Result<(), &'static str> {
        const UNREADABLE: &str = "its certificate policies cannot be read";
        let has_qualifiers = self.narrow(certificate, is_last).map_err(|_| UNREADABLE)?;
        if has_qualifiers
            && certificate
                .extension(POLICIES)
                .is_some_and(|policies| policies.is_critical)
        {
            return Err(
                "its certificate policies are critical and have qualifiers, which Java also rejects",
            );
        }

        let was_required = self.until_required == 0;
        let has_policy = !self.expected.is_empty();
        self.prepare(certificate, is_last).map_err(|_| UNREADABLE)?;
        if !has_policy && (was_required || (is_last && self.until_required == 0)) {
            Err("it lacks a certificate policy that its CAs require")
        } else {
            Ok(())
        }
    }

    /// Keeps the expected policies that the certificate has. Returns whether any of its policies has qualifiers.
    fn narrow(&mut self, certificate: &'c Certificate, is_last: bool) -> der::Result<bool> {
        let before = std::mem::take(&mut self.expected);
        let mut has_qualifiers = false;
        if before.is_empty() {
            return Ok(false);
        }

        for policy in certificate.sequence(POLICIES)?.unwrap_or_default() {
            let fields = asn1::items(policy)?;
            let id = asn1::content(
                *fields.first().ok_or_else(malformed)?,
                Tag::ObjectIdentifier,
            )?;
            has_qualifiers |= fields.len() > 1;
            if id != ANY && (before.contains(id) || before.contains(ANY)) {
                self.expected.insert(id);
            } else if id == ANY
                && (self.until_no_any > 0 || (!is_last && certificate.is_self_issued()))
            {
                self.expected.extend(&before);
            }
        }
        Ok(has_qualifiers)
    }

    /// Applies the certificate's mappings and constraints, for the certificates below it.
    /// `is_last` marks the peer's own certificate, which has none below it to map policies for.
    fn prepare(&mut self, certificate: &'c Certificate, is_last: bool) -> der::Result<()> {
        if !is_last {
            self.map(certificate)?;
        }

        let constraints = certificate
            .sequence(POLICY_CONSTRAINTS)?
            .unwrap_or_default();
        // The field tagged 0 is `requireExplicitPolicy`, and the one tagged 1 is `inhibitPolicyMapping`.
        let limit = |number| {
            asn1::field(&constraints, number)
                .map(asn1::count)
                .transpose()
        };
        let no_any = certificate
            .extension(INHIBIT_ANY_POLICY)
            .map(|limit| u32::from_der(&limit.value));
        let counters = [
            (&mut self.until_required, limit(0)?),
            (&mut self.until_no_mapping, limit(1)?),
            (
                &mut self.until_no_any,
                no_any.transpose()?.map(|limit| limit as usize),
            ),
        ];

        // Each certificate counts down by one, except a self-issued intermediate (RFC 5280, 6.1.4). Its own limits can
        // only lower a counter.
        let counts = is_last || !certificate.is_self_issued();
        for (counter, limit) in counters {
            *counter = counter
                .saturating_sub(counts.into())
                .min(limit.unwrap_or(usize::MAX));
        }
        Ok(())
    }

    fn map(&mut self, certificate: &'c Certificate) -> der::Result<()> {
        let before = self.expected.clone();
        let mut mapped = Vec::new();
        for mapping in certificate.sequence(POLICY_MAPPINGS)?.unwrap_or_default() {
            let [from, to] = asn1::items(mapping)?[..] else {
                return Err(malformed());
            };
            let from = from.value();
            let to = to.value();
            if from == ANY || to == ANY {
                return Err(malformed());
            }

            self.expected.remove(from);
            if self.until_no_mapping > 0 && (before.contains(from) || before.contains(ANY)) {
                mapped.push(to);
            }
        }
        self.expected.extend(mapped);
        Ok(())
    }
}
