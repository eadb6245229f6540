//! Names in certificates.
//!
//! Distinguished names are written exactly as Java writes them (RFC 2253), because ACLs and `super.users`
//! hold them as text.

use std::collections::BTreeSet;
use std::net::IpAddr;

use x509_cert::Certificate;
use x509_cert::attr::AttributeTypeAndValue;
use x509_cert::der::{self, Decode, Encode, Tag, Tagged};
use x509_cert::ext::pkix::SubjectAltName;
use x509_cert::ext::pkix::name::GeneralName;
use x509_cert::name::{Name, RelativeDistinguishedName};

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

/// The names that a certificate is valid for, and until when.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct CertificateNames {
    /// The distinguished name, such as `CN=alice,O=Example`.
    pub subject: String,
    /// Host names and addresses among the subject alternative names.
    pub hosts: BTreeSet<String>,
    /// The end of its validity, in milliseconds since 1970.
    pub expires_ms: i64,
}

impl CertificateNames {
    pub(super) fn read(der: &[u8]) -> Result<Self, String> {
        let read = || {
            let certificate = parse(der)?;
            let fields = certificate.tbs_certificate();
            der::Result::Ok(Self {
                subject: distinguished_name(fields.subject())?,
                hosts: alternative_names(&certificate)?.iter().filter_map(host).collect(),
                expires_ms: fields.validity().not_after.to_unix_duration().as_millis() as i64,
            })
        };
        read().map_err(|error| format!("the certificate cannot be read: {error}"))
    }
}

pub(super) fn parse(der: &[u8]) -> der::Result<Certificate> {
    Certificate::from_der(der)
}

/// Returns whether a certificate is for this `SubjectPublicKeyInfo`.
pub(super) fn has_key(der: &[u8], public_key: &[u8]) -> bool {
    let own =
        parse(der).and_then(|certificate| certificate.tbs_certificate().subject_public_key_info().to_der());
    own.is_ok_and(|own| own == public_key)
}

/// Returns whether the common name stands for `host`. As in Java, it counts only in a certificate without DNS
/// names.
pub(super) fn common_name_matches(certificate: &Certificate, host: &str) -> bool {
    let is_dns = |name: &GeneralName| matches!(name, GeneralName::DnsName(_));
    if !alternative_names(certificate).is_ok_and(|names| !names.iter().any(is_dns)) {
        return false;
    }
    let attributes = certificate.tbs_certificate().subject().iter();
    let name = attributes.filter(|attribute| attribute.oid.to_string() == COMMON_NAME).last().and_then(text);
    name.is_some_and(|name| match (name.strip_prefix("*."), host.split_once('.')) {
        (Some(domain), Some((_, parent))) => domain.contains('.') && domain.eq_ignore_ascii_case(parent),
        _ => name.eq_ignore_ascii_case(host),
    })
}

fn alternative_names(certificate: &Certificate) -> der::Result<Vec<GeneralName>> {
    let extension = certificate.tbs_certificate().get_extension::<SubjectAltName>()?;
    Ok(extension.map(|(_, names)| names.0).unwrap_or_default())
}

fn host(name: &GeneralName) -> Option<String> {
    match name {
        GeneralName::DnsName(name) => Some(name.to_string()),
        GeneralName::IpAddress(address) => {
            let v4 = <[u8; 4]>::try_from(address.as_bytes()).map(IpAddr::from);
            Some(v4.or(<[u8; 16]>::try_from(address.as_bytes()).map(IpAddr::from)).ok()?.to_string())
        }
        _ => None,
    }
}

fn distinguished_name(name: &Name) -> der::Result<String> {
    let part = |part: &RelativeDistinguishedName| {
        Ok(part.iter().map(attribute).collect::<der::Result<Vec<_>>>()?.join("+"))
    };
    let mut parts = name.iter_rdn().map(part).collect::<der::Result<Vec<_>>>()?;
    parts.reverse();
    Ok(parts.join(","))
}

fn attribute(attribute: &AttributeTypeAndValue) -> der::Result<String> {
    let oid = attribute.oid.to_string();
    let keyword = KEYWORDS.iter().find(|(known, _)| *known == oid).map(|(_, keyword)| *keyword);
    if let (Some(keyword), Some(text)) = (keyword, text(attribute)) {
        return Ok(format!("{keyword}={}", escape(&text)));
    }
    let hex: Vec<_> = attribute.value.to_der()?.iter().map(|byte| format!("{byte:02x}")).collect();
    Ok(format!("{}=#{}", keyword.unwrap_or(&oid), hex.concat()))
}

fn text(attribute: &AttributeTypeAndValue) -> Option<String> {
    let bytes = attribute.value.value();
    match attribute.value.tag() {
        Tag::Utf8String | Tag::PrintableString | Tag::Ia5String | Tag::TeletexString => {
            String::from_utf8(bytes.to_vec()).ok()
        }
        Tag::BmpString => {
            let (units, []) = bytes.as_chunks() else { return None };
            char::decode_utf16(units.iter().copied().map(u16::from_be_bytes)).collect::<Result<_, _>>().ok()
        }
        _ => None,
    }
}

fn escape(text: &str) -> String {
    const BLANK: [char; 2] = [' ', '\r'];
    let inner = text.len() - text.trim_start_matches(BLANK).len()..text.trim_end_matches(BLANK).len();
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
