//! The names that an authority may certify (RFC 5280, 4.2.1.10).
//!
//! A name that cannot be compared with a constraint of its kind is refused: it is neither permitted by that
//! constraint, nor safe from its exclusion.

use x509_cert::der;

use crate::tls::x509::asn1::{self, malformed};
use crate::tls::x509::certificate::Certificate;
use crate::tls::x509::names::{EMAIL_ADDRESS, GeneralName};

pub(super) const NAME_CONSTRAINTS: &str = "2.5.29.30";

/// Bounds the work for one certificate under one authority.
const COMPARISONS_MAX: usize = 250_000;

#[derive(Default)]
pub(super) struct NameConstraints {
    permitted: Vec<GeneralName>,
    excluded: Vec<GeneralName>,
}

#[derive(PartialEq)]
enum Relation {
    OtherKind,
    Inside,
    Outside,
    Unknown,
}

impl NameConstraints {
    /// Returns the constraints of an authority, which are empty if it has none.
    pub(super) fn of(authority: &Certificate) -> der::Result<Self> {
        let Some(fields) = authority.sequence(NAME_CONSTRAINTS)? else {
            return Ok(Self::default());
        };
        let bases = |number| {
            let subtrees = asn1::values(asn1::field(&fields, number).unwrap_or_default())?;
            // A minimum or a maximum beside the base must not be used.
            let base = |subtree| match asn1::items(subtree)?[..] {
                [base] => GeneralName::parse(base),
                _ => Err(malformed()),
            };
            subtrees
                .into_iter()
                .map(base)
                .collect::<der::Result<Vec<_>>>()
        };

        Ok(Self {
            permitted: bases(0)?,
            excluded: bases(1)?,
        })
    }

    /// Returns the first name that these constraints do not allow.
    pub(super) fn first_refused<'n>(&self, names: &'n [GeneralName]) -> Option<&'n GeneralName> {
        if names.len() * (self.permitted.len() + self.excluded.len()) > COMPARISONS_MAX {
            return names.first();
        }
        names.iter().find(|name| !self.allows(name))
    }

    fn allows(&self, name: &GeneralName) -> bool {
        let mut permitted = self.permitted.iter().map(|base| relation(name, base));
        let mut excluded = self.excluded.iter().map(|base| relation(name, base));
        let is_free = permitted
            .clone()
            .all(|relation| relation == Relation::OtherKind);
        (is_free || permitted.any(|relation| relation == Relation::Inside))
            && excluded.all(|relation| matches!(relation, Relation::OtherKind | Relation::Outside))
    }
}

/// Returns the subject and the alternative names.
pub(super) fn stated_names(certificate: &Certificate) -> Vec<GeneralName> {
    let subject = Some(certificate.subject.clone()).filter(|subject| !subject.canonical.is_empty());
    certificate
        .alternative_names
        .iter()
        .cloned()
        .chain(subject.map(GeneralName::Directory))
        .collect()
}

/// Returns the parts of the subject that Java takes for alternative names where those are missing.
pub(super) fn implied_names(certificate: &Certificate) -> Vec<GeneralName> {
    let stated = &certificate.alternative_names;
    let emails = if stated.is_empty() {
        certificate.subject.values(EMAIL_ADDRESS)
    } else {
        Vec::new()
    };

    let is_label = |label: &str| {
        label.starts_with(|c: char| c.is_ascii_alphanumeric())
            && label.chars().all(|c| c.is_ascii_alphanumeric() || c == '-')
    };
    // The common name counts if it is an IP address or a valid DNS name, and no stated name is of the same kind.
    let host = certificate
        .subject
        .common_name()
        .map(|name| GeneralName::of_host(&name))
        .filter(|host| {
            let is_valid =
                !matches!(host, GeneralName::Dns(name) if !name.split('.').all(is_label));
            is_valid
                && !stated
                    .iter()
                    .any(|name| std::mem::discriminant(name) == std::mem::discriminant(host))
        });

    emails
        .into_iter()
        .map(|email| GeneralName::Email(email.to_ascii_lowercase()))
        .chain(host)
        .collect()
}

fn relation(name: &GeneralName, base: &GeneralName) -> Relation {
    use GeneralName::{Address, Directory, Dns, Email, Other, Uri};
    let is_inside = match (name, base) {
        (Dns(_), Dns(base)) if base.is_empty() => None,
        (Dns(name), Dns(base)) => {
            Some(name == base || is_at(name, &format!(".{}", base.trim_start_matches('.'))))
        }
        (Email(name), Email(base)) if base.contains('@') => Some(name == base),
        (Email(name), Email(base)) => name.split_once('@').map(|(_, host)| is_at(host, base)),
        (Uri(name), Uri(base)) => host_of(name).map(|host| is_at(host, base)),
        (Address(address), Address(base)) => Some(is_in_network(address, base)),
        (Directory(name), Directory(base)) => {
            let is_below = name.canonical.starts_with(&base.canonical);
            if !is_below && is_ambiguous(&name.canonical, &base.canonical) {
                None
            } else {
                Some(is_below)
            }
        }
        (Other(kind), Other(constrained)) if kind == constrained => None,
        _ => return Relation::OtherKind,
    };

    match is_inside {
        Some(true) => Relation::Inside,
        Some(false) => Relation::Outside,
        None => Relation::Unknown,
    }
}

/// Returns whether two names could differ only in spelling: beyond ASCII, or by the kind of string.
fn is_ambiguous(name: &[String], base: &[String]) -> bool {
    let is_odd = |part: &String| !part.is_ascii() || part.contains("=#");
    name.len() >= base.len()
        && name
            .iter()
            .zip(base)
            .all(|(own, part)| own == part || is_odd(own) || is_odd(part))
}

/// A base that begins with a dot stands for all hosts below it, and any other for one host.
fn is_at(host: &str, base: &str) -> bool {
    if base.starts_with('.') {
        host.ends_with(base)
    } else {
        host == base
    }
}

fn host_of(uri: &str) -> Option<&str> {
    let (scheme, rest) = uri.split_once(':')?;
    if scheme.is_empty() {
        return None;
    }
    let authority = rest.strip_prefix("//")?.split(['/', '?', '#']).next()?;
    let host = authority.rsplit('@').next()?.split(':').next()?;
    (!host.is_empty()
        && host
            .chars()
            .all(|c| c.is_ascii_alphanumeric() || ".-".contains(c)))
    .then_some(host)
}

fn is_in_network(address: &[u8], base: &[u8]) -> bool {
    let (network, mask) = base.split_at(base.len() / 2);
    base.len() == 2 * address.len()
        && address
            .iter()
            .zip(network)
            .zip(mask)
            .all(|((own, network), mask)| own & mask == *network)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn another_kind_of_string_does_not_escape_an_exclusion() {
        let is_like_base = |name: [&str; 2]| {
            is_ambiguous(
                &name.map(str::to_owned),
                &["C=de", "O=a"].map(str::to_owned),
            )
        };
        assert_eq!(
            [
                ["C=de", "O=#140161"],
                ["C=ch", "O=#140161"],
                ["C=de", "O=b"]
            ]
            .map(is_like_base),
            [true, false, false]
        );
    }
}
