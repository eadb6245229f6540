//! The fields of an X.509 certificate, and what it may be used for.

use x509_cert::der::asn1::{AnyRef, BitStringRef};
use x509_cert::der::{self, DateTime, Decode, Encode, Tag, Tagged};

use super::asn1::{self, malformed};
use super::names::{DistinguishedName, GeneralName};
use super::signature::{PublicKey, Signed};

/// A certificate whose structure is valid. Nothing else is checked yet.
#[derive(Debug)]
pub(super) struct Certificate {
    pub(super) signed: Signed,
    pub(super) is_version_3: bool,
    pub(super) serial: Vec<u8>,
    pub(super) issuer: DistinguishedName,
    pub(super) subject: DistinguishedName,
    pub(super) begins_s: u64,
    pub(super) expires_s: u64,
    pub(super) key: PublicKey,
    pub(super) alternative_names: Vec<GeneralName>,
    pub(super) extensions: Vec<Extension>,
}

#[derive(Debug)]
pub(super) struct Extension {
    pub(super) id: Vec<u8>,
    pub(super) is_critical: bool,
    pub(super) value: Vec<u8>,
}

/// The side of a connection that shows a certificate.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Role {
    Client,
    Server,
}

pub(super) const SUBJECT_KEY_ID: &str = "2.5.29.14";
pub(super) const KEY_USAGE: &str = "2.5.29.15";
pub(super) const ALTERNATIVE_NAMES: &str = "2.5.29.17";
pub(super) const BASIC_CONSTRAINTS: &str = "2.5.29.19";
pub(super) const AUTHORITY_KEY_ID: &str = "2.5.29.35";
pub(super) const EXTENDED_KEY_USAGE: &str = "2.5.29.37";
const NETSCAPE_TYPE: &str = "2.16.840.1.113730.1.1";

const ANY_PURPOSE: &str = "2.5.29.37.0";
const CLIENT_PURPOSES: [&str; 2] = ["1.3.6.1.5.5.7.3.2", ANY_PURPOSE];
/// Java also counts Microsoft's and Netscape's "server gated cryptography".
const SERVER_PURPOSES: [&str; 4] =
    ["1.3.6.1.5.5.7.3.1", ANY_PURPOSE, "1.3.6.1.4.1.311.10.3.3", "2.16.840.1.113730.4.1"];

/// Bits of the key usage.
const DIGITAL_SIGNATURE: usize = 0;
const KEY_CERT_SIGN: usize = 5;

impl Certificate {
    pub(super) fn parse(bytes: &[u8]) -> der::Result<Self> {
        let (signed, fields) = Signed::parse(bytes)?;
        let (version, fields) = match fields.split_first() {
            Some((first, rest)) if asn1::context(*first) == Some(0) => (u8::from_der(first.value())?, rest),
            _ => (0, &fields[..]),
        };
        let [serial, algorithm, issuer, validity, subject, key, ref rest @ ..] = *fields else {
            return Err(malformed());
        };
        let [begins, expires] = asn1::items(validity)?[..] else { return Err(malformed()) };
        let extensions = asn1::field(rest, 3).map(|list| Extension::parse_all(AnyRef::from_der(list)?));
        let mut certificate = Self {
            is_version_3: version == 2,
            serial: asn1::content(serial, Tag::Integer)?.to_vec(),
            issuer: DistinguishedName::parse(issuer)?,
            subject: DistinguishedName::parse(subject)?,
            begins_s: asn1::seconds(begins)?,
            expires_s: asn1::seconds(expires)?,
            key: PublicKey::parse(key)?,
            alternative_names: Vec::new(),
            extensions: extensions.transpose()?.unwrap_or_default(),
            signed,
        };
        let names = certificate.sequence(ALTERNATIVE_NAMES)?.unwrap_or_default();
        certificate.alternative_names =
            names.into_iter().map(GeneralName::parse).collect::<Result<_, _>>()?;
        let is_named = !certificate.subject.canonical.is_empty()
            || certificate.extension(ALTERNATIVE_NAMES).is_some_and(|names| names.is_critical);
        let is_valid = (version == 2 || (version < 2 && certificate.extensions.is_empty()))
            && algorithm.to_der()? == certificate.signed.algorithm
            && !certificate.issuer.canonical.is_empty()
            && is_named;
        if is_valid { Ok(certificate) } else { Err(malformed()) }
    }

    pub(super) fn extension(&self, id: &str) -> Option<&Extension> {
        self.extensions.iter().find(|extension| asn1::is_id(&extension.id, id))
    }

    /// Returns the items of an extension that is a sequence; `None` if the certificate lacks it.
    pub(super) fn sequence(&self, id: &str) -> der::Result<Option<Vec<AnyRef<'_>>>> {
        self.extension(id).map(|extension| asn1::sequence(&extension.value)).transpose()
    }

    pub(super) fn is_self_issued(&self) -> bool {
        self.subject == self.issuer
    }

    /// Returns how many authorities may stand below this one; `None` if it is no authority.
    pub(super) fn authorities_below_max(&self) -> Option<usize> {
        let fields = self.sequence(BASIC_CONSTRAINTS).ok()??;
        let (is_authority, limit) = fields.split_first()?;
        if is_authority.tag() != Tag::Boolean || is_authority.value() != [0xff] {
            return None;
        }
        limit.first().map_or(Some(usize::MAX), |limit| asn1::count(limit.value()).ok())
    }

    pub(super) fn may_sign_certificates(&self) -> bool {
        self.allows(KEY_USAGE, KEY_CERT_SIGN)
    }

    /// Checks that the certificate is made for this side of a connection. Every cipher suite here signs.
    pub(super) fn check_usage(&self, role: Role) -> Result<(), String> {
        let (purposes, netscape_bit, name, side) = match role {
            Role::Client => (&CLIENT_PURPOSES[..], 0, "clientAuth", "client"),
            Role::Server => (&SERVER_PURPOSES[..], 1, "serverAuth", "server"),
        };
        let fits = |purpose: &AnyRef<'_>| purposes.iter().any(|id| asn1::is_id(purpose.value(), id));
        let listed = self.sequence(EXTENDED_KEY_USAGE);
        if !self.allows(KEY_USAGE, DIGITAL_SIGNATURE) {
            Err("its key usage lacks digitalSignature".to_owned())
        } else if !listed.is_ok_and(|listed| listed.is_none_or(|listed| listed.iter().any(fits))) {
            Err(format!("its extended key usage lacks {name}"))
        } else if !self.allows(NETSCAPE_TYPE, netscape_bit) {
            Err(format!("its Netscape certificate type lacks {side}"))
        } else {
            Ok(())
        }
    }

    /// Returns whether an extension of flags is absent or has this bit.
    fn allows(&self, id: &str, bit: usize) -> bool {
        self.extension(id).is_none_or(|extension| {
            BitStringRef::from_der(&extension.value).is_ok_and(|bits| bits.get(bit) == Some(true))
        })
    }
}

impl Extension {
    pub(super) fn parse_all(list: AnyRef<'_>) -> der::Result<Vec<Self>> {
        let extensions: Vec<Self> =
            asn1::items(list)?.into_iter().map(Self::parse).collect::<Result<_, _>>()?;
        let ids: std::collections::BTreeSet<_> = extensions.iter().map(|extension| &extension.id).collect();
        if ids.len() == extensions.len() { Ok(extensions) } else { Err(malformed()) }
    }

    fn parse(extension: AnyRef<'_>) -> der::Result<Self> {
        let (id, is_critical, value) = match asn1::items(extension)?[..] {
            [id, value] => (id, false, value),
            [id, is_critical, value] => (id, asn1::content(is_critical, Tag::Boolean)? != [0], value),
            _ => return Err(malformed()),
        };
        let (id, value) =
            (asn1::content(id, Tag::ObjectIdentifier)?, asn1::content(value, Tag::OctetString)?);
        Ok(Self { id: id.to_vec(), is_critical, value: value.to_vec() })
    }
}

/// Writes seconds since 1970 as a time in UTC.
pub(super) fn date(seconds: u64) -> String {
    let time = DateTime::from_unix_duration(std::time::Duration::from_secs(seconds));
    time.map_or_else(|_| seconds.to_string(), |time| time.to_string())
}
