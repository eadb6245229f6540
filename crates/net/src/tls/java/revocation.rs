//! Revocation lists (RFC 5280, 5) from files. Nothing is fetched.
//!
//! A list only ever refuses certificates. So one that is out of date still counts, and the certificates of an
//! authority without a list are accepted, unless [`CHECK_REVOCATION`] is set.

use std::collections::{BTreeMap, BTreeSet};

use x509_cert::der::{self, Tag, Tagged};

use crate::tls::x509::asn1::{self, malformed};
use crate::tls::x509::certificate::{Certificate, Extension, date};
use crate::tls::x509::names::DistinguishedName;
use crate::tls::x509::signature::SignedObject;

/// Java's system property. As a setting that is `true`, it demands a list of every authority in a chain.
pub const CHECK_REVOCATION: &str = "com.sun.net.ssl.checkRevocation";

/// Marks an entry for a certificate of another authority.
const CERTIFICATE_ISSUER: &str = "2.5.29.29";

#[derive(Debug)]
pub(crate) struct Revocations {
    /// The revoked serial numbers, by the canonical name of their issuer.
    serials: BTreeMap<Vec<String>, BTreeSet<Vec<u8>>>,
    /// The signed parts of the trusted certificates that stand below a revoked one.
    below_revoked: BTreeSet<Vec<u8>>,
    is_required: bool,
}

struct List {
    signed: SignedObject,
    issuer: DistinguishedName,
    next_update_s: Option<u64>,
    serials: Vec<Vec<u8>>,
    is_indirect: bool,
}

impl Revocations {
    pub(crate) fn new(is_required: bool) -> Self {
        Self {
            serials: BTreeMap::new(),
            below_revoked: BTreeSet::new(),
            is_required,
        }
    }

    /// Returns whether a list is required for this certificate, and missing.
    pub(crate) fn lacks_list_for(&self, certificate: &Certificate) -> bool {
        self.is_required && !self.serials.contains_key(&certificate.issuer.canonical)
    }

    /// Adds a list. Its signature is checked if its issuer is among the `trusted`.
    pub(crate) fn add(
        &mut self,
        bytes: &[u8],
        trusted: &[Certificate],
        now_s: u64,
    ) -> Result<(), String> {
        let list = List::parse(bytes).map_err(|_| "this is not a valid revocation list")?;
        let name = &list.issuer.text;
        let mut issuers = trusted
            .iter()
            .filter(|trusted| trusted.subject == list.issuer)
            .peekable();
        // Several authorities may share the name, and the list is refused only if it is certainly from none of them. A
        // weak key or an unsupported algorithm proves nothing.
        let is_other = |issuer: &Certificate| {
            issuer.key.check().is_ok() && list.signed.is_by(&issuer.key) == Ok(false)
        };
        if issuers.peek().is_some() && issuers.all(is_other) {
            return Err(format!(
                "the revocation list of {name} is not signed by the trusted CA of that name"
            ));
        }

        if list.is_indirect {
            return Err(format!(
                "the revocation list of {name} is an indirect CRL, which is not supported"
            ));
        }
        if let Some(due_s) = list.next_update_s.filter(|due_s| *due_s < now_s) {
            tracing::warn!(
                "the revocation list of {name} was due for an update by {}; it is still being used",
                date(due_s)
            );
        }

        self.serials
            .entry(list.issuer.canonical)
            .or_default()
            .extend(list.serials);
        Ok(())
    }

    /// Returns whether the certificate is revoked.
    pub(crate) fn has(&self, certificate: &Certificate) -> bool {
        self.serials
            .get(&certificate.issuer.canonical)
            .is_some_and(|serials| serials.contains(&certificate.serial))
    }

    /// Finds the `trusted` certificates that stand below a revoked one. Call it after the last list is added.
    ///
    /// A path ends at its first trusted certificate, so its check never sees the authorities above that one.
    pub(crate) fn follow_into(&mut self, trusted: &[Certificate]) {
        let mut revoked: Vec<&Certificate> = trusted
            .iter()
            .filter(|certificate| self.has(certificate))
            .collect();
        while let Some(issuer) = revoked.pop() {
            // An authority that was renewed or cross-signed stays valid while one of its certificates does.
            let has_valid_issue = trusted.iter().any(|other| {
                other.subject == issuer.subject
                    && other.key.bytes == issuer.key.bytes
                    && !self.has(other)
                    && !self.is_below_revoked(other)
            });
            if has_valid_issue || issuer.key.check().is_err() {
                continue;
            }

            for below in trusted
                .iter()
                .filter(|below| below.issuer == issuer.subject)
            {
                let is_signed = below.signed.is_by(&issuer.key) == Ok(true);
                if is_signed && self.below_revoked.insert(below.signed.message.clone()) {
                    revoked.push(below);
                }
            }
        }
    }

    /// Returns whether this is a trusted certificate, and an authority above it in the trust store is revoked.
    pub(crate) fn is_below_revoked(&self, certificate: &Certificate) -> bool {
        self.below_revoked.contains(&certificate.signed.message)
    }

    pub(crate) fn has_lists(&self) -> bool {
        !self.serials.is_empty()
    }
}

impl List {
    /// Reads a list. Its signed fields are an optional version, the algorithm, the issuer and `thisUpdate`. Then
    /// `nextUpdate`, the sequence of entries and the extensions may follow.
    fn parse(bytes: &[u8]) -> der::Result<Self> {
        let (signed, fields) = SignedObject::parse(bytes)?;
        let has_version = fields
            .first()
            .is_some_and(|first| first.tag() == Tag::Integer);
        let [_algorithm, issuer, this_update, ref rest @ ..] = fields[usize::from(has_version)..]
        else {
            return Err(malformed());
        };

        // The time is not used, but it must be valid.
        asn1::seconds(this_update)?;
        let issuer = DistinguishedName::parse(issuer)?;
        let next_update_s = rest.first().and_then(|time| asn1::seconds(*time).ok());
        let mut list = Self {
            signed,
            issuer,
            next_update_s,
            serials: Vec::new(),
            is_indirect: false,
        };

        let entries = rest.iter().find(|field| field.tag() == Tag::Sequence);
        for entry in entries.map_or(Ok(Vec::new()), |entries| asn1::items(*entries))? {
            // An entry has a serial number, the date of revocation, and optional extensions.
            let fields = asn1::items(entry)?;
            list.serials.push(
                asn1::content(*fields.first().ok_or_else(malformed)?, Tag::Integer)?.to_vec(),
            );
            let extensions = fields
                .get(2)
                .map_or(Ok(Vec::new()), |list| Extension::parse_all(*list))?;
            list.is_indirect |= extensions
                .iter()
                .any(|extension| asn1::is_id(&extension.id, CERTIFICATE_ISSUER));
        }
        Ok(list)
    }
}
