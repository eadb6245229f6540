//! The fields of an X.509 certificate.

use rustls::pki_types::CertificateDer;
use x509_cert::der::asn1::{AnyRef, BitStringRef};
use x509_cert::der::{self, DateTime, Decode, Encode, Tag, Tagged};

use super::asn1::{self, malformed};
use super::names::{DistinguishedName, GeneralName};
use super::signature::{PublicKey, SignedObject};

/// A certificate whose structure is valid. Nothing else is checked yet.
#[derive(Debug)]
pub(crate) struct Certificate {
    pub(crate) der: CertificateDer<'static>,
    pub(crate) signed: SignedObject,
    pub(crate) is_version_3: bool,
    pub(crate) serial: Vec<u8>,
    pub(crate) issuer: DistinguishedName,
    pub(crate) subject: DistinguishedName,
    pub(crate) begins_s: u64,
    pub(crate) expires_s: u64,
    pub(crate) key: PublicKey,
    pub(crate) alternative_names: Vec<GeneralName>,
    pub(crate) extensions: Vec<Extension>,
}

#[derive(Debug)]
pub(crate) struct Extension {
    pub(crate) id: Vec<u8>,
    pub(crate) is_critical: bool,
    pub(crate) value: Vec<u8>,
}

pub(crate) const SUBJECT_KEY_ID: &str = "2.5.29.14";
pub(crate) const KEY_USAGE: &str = "2.5.29.15";
pub(crate) const ALTERNATIVE_NAMES: &str = "2.5.29.17";
pub(crate) const BASIC_CONSTRAINTS: &str = "2.5.29.19";
pub(crate) const AUTHORITY_KEY_ID: &str = "2.5.29.35";
pub(crate) const EXTENDED_KEY_USAGE: &str = "2.5.29.37";

/// A bit of the key usage.
const KEY_CERT_SIGN: usize = 5;

impl Certificate {
    /// Reads a certificate. `fields` are those of its signed part, the `TBSCertificate` of RFC 5280, 4.1.
    pub(crate) fn parse(bytes: &[u8]) -> der::Result<Self> {
        let (signed, fields) = SignedObject::parse(bytes)?;
        // The version has the tag `[0]` and counts from 0. Version 1 leaves it out.
        let (version, fields) = match fields.split_first() {
            Some((first, rest)) if asn1::context(*first) == Some(0) => {
                (u8::from_der(first.value())?, rest)
            }
            _ => (0, &fields[..]),
        };
        let [
            serial,
            algorithm,
            issuer,
            validity,
            subject,
            key,
            ref rest @ ..,
        ] = *fields
        else {
            return Err(malformed());
        };
        let [begins, expires] = asn1::items(validity)?[..] else {
            return Err(malformed());
        };

        // The extensions have the tag `[3]`.
        let extensions =
            asn1::field(rest, 3).map(|list| Extension::parse_all(AnyRef::from_der(list)?));
        let mut certificate = Self {
            der: bytes.to_vec().into(),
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
        certificate.alternative_names = names
            .into_iter()
            .map(GeneralName::parse)
            .collect::<Result<_, _>>()?;

        // A certificate without a subject must have critical alternative names (RFC 5280, 4.1.2.6).
        let is_named = !certificate.subject.canonical.is_empty()
            || certificate
                .extension(ALTERNATIVE_NAMES)
                .is_some_and(|names| names.is_critical);
        // Only version 3 may have extensions, and the signed part must name the algorithm of the signature.
        let is_valid = (version == 2 || (version < 2 && certificate.extensions.is_empty()))
            && algorithm.to_der()? == certificate.signed.algorithm
            && !certificate.issuer.canonical.is_empty()
            && is_named;
        if is_valid {
            Ok(certificate)
        } else {
            Err(malformed())
        }
    }

    pub(crate) fn extension(&self, id: &str) -> Option<&Extension> {
        self.extensions
            .iter()
            .find(|extension| asn1::is_id(&extension.id, id))
    }

    /// Returns the items of an extension that is a sequence; `None` if the certificate lacks it.
    pub(crate) fn sequence(&self, id: &str) -> der::Result<Option<Vec<AnyRef<'_>>>> {
        self.extension(id)
            .map(|extension| asn1::sequence(&extension.value))
            .transpose()
    }

    pub(crate) fn is_self_issued(&self) -> bool {
        self.subject == self.issuer
    }

    /// Returns how many authorities may stand below this one; `None` if it is no authority.
    pub(crate) fn authorities_below_max(&self) -> Option<usize> {
        let fields = self.sequence(BASIC_CONSTRAINTS).ok()??;
        let (is_authority, limit) = fields.split_first()?;
        if is_authority.tag() != Tag::Boolean || is_authority.value() != [0xff] {
            return None;
        }
        limit
            .first()
            .map_or(Some(usize::MAX), |limit| asn1::count(limit.value()).ok())
    }

    pub(crate) fn may_sign_certificates(&self) -> bool {
        self.allows(KEY_USAGE, KEY_CERT_SIGN)
    }

    /// Returns whether an extension of flags is absent or has this bit.
    pub(crate) fn allows(&self, id: &str, bit: usize) -> bool {
        self.extension(id).is_none_or(|extension| {
            BitStringRef::from_der(&extension.value).is_ok_and(|bits| bits.get(bit) == Some(true))
        })
    }
}

impl Extension {
    pub(crate) fn parse_all(list: AnyRef<'_>) -> der::Result<Vec<Self>> {
        let extensions: Vec<Self> = asn1::items(list)?
            .into_iter()
            .map(Self::parse)
            .collect::<Result<_, _>>()?;
        let ids: std::collections::BTreeSet<_> =
            extensions.iter().map(|extension| &extension.id).collect();
        if ids.len() == extensions.len() {
            Ok(extensions)
        } else {
            Err(malformed())
        }
    }

    fn parse(extension: AnyRef<'_>) -> der::Result<Self> {
        let (id, is_critical, value) = match asn1::items(extension)?[..] {
            [id, value] => (id, false, value),
            [id, is_critical, value] => {
                (id, asn1::content(is_critical, Tag::Boolean)? != [0], value)
            }
            _ => return Err(malformed()),
        };

        let id = asn1::content(id, Tag::ObjectIdentifier)?;
        let value = asn1::content(value, Tag::OctetString)?;
        Ok(Self {
            id: id.to_vec(),
            is_critical,
            value: value.to_vec(),
        })
    }
}

/// Writes seconds since 1970 as a time in UTC.
pub(crate) fn date(seconds: u64) -> String {
    let time = DateTime::from_unix_duration(std::time::Duration::from_secs(seconds));
    time.map_or_else(|_| seconds.to_string(), |time| time.to_string())
}
