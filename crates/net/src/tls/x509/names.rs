//! Names in certificates: how they are written, and when they are equal.
//!
//! Distinguished names are written exactly as Java 17 writes them (RFC 2253), because ACLs and `super.users`
//! hold them as text.

use std::collections::BTreeSet;
use std::net::IpAddr;

use x509_cert::attr::AttributeTypeAndValue;
use x509_cert::der::asn1::AnyRef;
use x509_cert::der::{self, Encode, Tag, Tagged};
use x509_cert::name::{Name, RelativeDistinguishedName};

use super::asn1;
use super::certificate::Certificate;

/// Attributes that have a keyword. All others are written as an OID and hexadecimal DER.
const KEYWORDS: [(&str, &str); 9] = [
    (COMMON_NAME, "CN"),
    ("2.5.4.6", "C"),
    ("2.5.4.7", "L"),
    ("2.5.4.8", "ST"),
    ("2.5.4.9", "STREET"),
    ("2.5.4.10", "O"),
    ("2.5.4.11", "OU"),
    ("0.9.2342.19200300.100.1.1", "UID"),
    ("0.9.2342.19200300.100.1.25", "DC"),
];
const COMMON_NAME: &str = "2.5.4.3";
pub(crate) const EMAIL_ADDRESS: &str = "1.2.840.113549.1.9.1";

/// The names that a certificate is valid for, and when.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct CertificateNames {
    /// The distinguished name, such as `CN=alice,O=Example`.
    pub subject: String,
    /// Host names and addresses among the subject alternative names.
    pub hosts: BTreeSet<String>,
    /// The beginning of its validity, in milliseconds since 1970.
    pub begins_ms: i64,
    /// The end of its validity, in milliseconds since 1970.
    pub expires_ms: i64,
}

/// A subject or an issuer. Two are equal if they differ only in letter case and blanks.
#[derive(Debug, Clone)]
pub(crate) struct DistinguishedName {
    pub(crate) der: Vec<u8>,
    pub(crate) text: String,
    /// The parts from the most general on, in the form in which they are compared.
    pub(crate) canonical: Vec<String>,
    name: Name,
}

/// An alternative name, or the base of a name constraint. Text is in lower case.
#[derive(Debug, Clone)]
pub(crate) enum GeneralName {
    Email(String),
    Dns(String),
    Directory(DistinguishedName),
    Uri(String),
    /// An address, followed by its mask in a constraint.
    Address(Vec<u8>),
    /// A name of another kind, by the number of its tag.
    Other(u32),
}

impl CertificateNames {
    pub(crate) fn of(certificate: &Certificate) -> Self {
        let host = |name: &GeneralName| match name {
            GeneralName::Dns(_) | GeneralName::Address(_) => Some(name.text()),
            _ => None,
        };
        Self {
            subject: certificate.subject.text.clone(),
            hosts: certificate
                .alternative_names
                .iter()
                .filter_map(host)
                .collect(),
            begins_ms: certificate.begins_s as i64 * 1000,
            expires_ms: certificate.expires_s as i64 * 1000,
        }
    }
}

impl DistinguishedName {
    pub(crate) fn parse(value: AnyRef<'_>) -> der::Result<Self> {
        let name: Name = asn1::decode(value)?;
        let mut written_parts = parts(&name, written)?;
        let canonical = parts(&name, canonical)?;
        // RFC 2253 writes the most specific part first.
        written_parts.reverse();
        Ok(Self {
            der: value.to_der()?,
            text: written_parts.join(","),
            canonical,
            name,
        })
    }

    /// Returns the values of an attribute, from the most general on.
    pub(crate) fn values(&self, id: &str) -> Vec<String> {
        self.name
            .iter()
            .filter(|attribute| attribute.oid.to_string() == id)
            .filter_map(decoded)
            .collect()
    }

    pub(crate) fn common_name(&self) -> Option<String> {
        self.values(COMMON_NAME).pop()
    }
}

impl PartialEq for DistinguishedName {
    fn eq(&self, other: &Self) -> bool {
        self.canonical == other.canonical
    }
}

impl GeneralName {
    pub(crate) fn parse(value: AnyRef<'_>) -> der::Result<Self> {
        let text = || String::from_utf8_lossy(value.value()).to_ascii_lowercase();
        Ok(match asn1::context(value).ok_or_else(asn1::malformed)? {
            1 => Self::Email(text()),
            2 => Self::Dns(text()),
            4 => Self::Directory(DistinguishedName::parse(der::Decode::from_der(
                value.value(),
            )?)?),
            6 => Self::Uri(text()),
            7 => Self::Address(value.value().to_vec()),
            number => Self::Other(number),
        })
    }

    pub(crate) fn of_host(host: &str) -> Self {
        match host.parse() {
            Ok(IpAddr::V4(address)) => Self::Address(address.octets().to_vec()),
            Ok(IpAddr::V6(address)) => Self::Address(address.octets().to_vec()),
            Err(_) => Self::Dns(host.strip_suffix('.').unwrap_or(host).to_ascii_lowercase()),
        }
    }

    pub(crate) fn text(&self) -> String {
        match self {
            Self::Email(text) | Self::Dns(text) | Self::Uri(text) => text.clone(),
            Self::Directory(name) => name.text.clone(),
            Self::Address(bytes) => {
                let v4 = <[u8; 4]>::try_from(&bytes[..]).map(IpAddr::from);
                let address = v4.or(<[u8; 16]>::try_from(&bytes[..]).map(IpAddr::from));
                address.map_or_else(|_| hex(bytes), |address| address.to_string())
            }
            Self::Other(number) => format!("of kind {number}"),
        }
    }
}

fn parts(
    name: &Name,
    write: fn(&AttributeTypeAndValue) -> Option<String>,
) -> der::Result<Vec<String>> {
    let attribute = |attribute: &AttributeTypeAndValue| {
        let id = attribute.oid.to_string();
        let keyword = KEYWORDS
            .iter()
            .find(|(known, _)| *known == id)
            .map(|(_, keyword)| *keyword);
        der::Result::Ok(match (keyword, write(attribute)) {
            (Some(keyword), Some(text)) => format!("{keyword}={}", escape(&text)),
            _ => format!(
                "{}=#{}",
                keyword.unwrap_or(&id),
                hex(&attribute.value.to_der()?)
            ),
        })
    };

    let part = |part: &RelativeDistinguishedName| {
        Ok(part
            .iter()
            .map(attribute)
            .collect::<der::Result<Vec<_>>>()?
            .join("+"))
    };
    name.iter_rdn().map(part).collect()
}

/// Java 17 reads every kind of string as UTF-8 here, also those that are not.
fn written(attribute: &AttributeTypeAndValue) -> Option<String> {
    use Tag::{BmpString, Ia5String, PrintableString, TeletexString, Utf8String};
    matches!(
        attribute.value.tag(),
        Utf8String | PrintableString | Ia5String | TeletexString | BmpString
    )
    .then(|| String::from_utf8_lossy(attribute.value.value()).into_owned())
}

fn canonical(attribute: &AttributeTypeAndValue) -> Option<String> {
    let text = decoded(attribute)?;
    if !matches!(
        attribute.value.tag(),
        Tag::Utf8String | Tag::PrintableString
    ) {
        return None;
    }
    Some(
        text.split(' ')
            .filter(|word| !word.is_empty())
            .collect::<Vec<_>>()
            .join(" ")
            .to_lowercase(),
    )
}

fn decoded(attribute: &AttributeTypeAndValue) -> Option<String> {
    let bytes = attribute.value.value();
    match attribute.value.tag() {
        Tag::Utf8String | Tag::PrintableString | Tag::Ia5String | Tag::TeletexString => {
            String::from_utf8(bytes.to_vec()).ok()
        }
        Tag::BmpString => {
            let (units, []) = bytes.as_chunks() else {
                return None;
            };
            char::decode_utf16(units.iter().copied().map(u16::from_be_bytes))
                .collect::<Result<_, _>>()
                .ok()
        }
        _ => None,
    }
}

fn hex(bytes: &[u8]) -> String {
    bytes.iter().map(|byte| format!("{byte:02x}")).collect()
}

fn escape(text: &str) -> String {
    const BLANK: [char; 2] = [' ', '\r'];
    let inner =
        text.len() - text.trim_start_matches(BLANK).len()..text.trim_end_matches(BLANK).len();
    let mut escaped = String::new();
    for (at, c) in text.char_indices() {
        match c {
            '\0' => escaped.push_str("\\00"),
            c if ",=+<>#;\"\\".contains(c) || !inner.contains(&at) => escaped.extend(['\\', c]),
            c => escaped.push(c),
        }
    }
    escaped
}
