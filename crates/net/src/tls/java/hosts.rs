//! Host names that webpki does not match: a common name, a star beside other letters, and a star above a single
//! label, such as `*.brokers`.

use super::name_constraints::NameConstraints;
use crate::tls::x509::certificate::Certificate;
use crate::tls::x509::names::GeneralName;

/// Returns whether the host itself meets the name constraints of all authorities. A star or a common name could
/// bypass them otherwise.
pub(crate) fn may_certify(authorities: &[&Certificate], host: &GeneralName) -> bool {
    let allows = |constraints: NameConstraints| {
        constraints
            .first_refused(std::slice::from_ref(host))
            .is_none()
    };
    authorities
        .iter()
        .all(|authority| NameConstraints::of(authority).is_ok_and(allows))
}

/// Returns whether a certificate stands for a host. As in Java, its common name counts only if it has no DNS
/// names, and never for an address.
pub(crate) fn is_for_host(certificate: &Certificate, host: &GeneralName) -> bool {
    let names = &certificate.alternative_names;
    let is_dns = |name: &GeneralName| matches!(name, GeneralName::Dns(_));
    match host {
        GeneralName::Dns(host) if !names.iter().any(is_dns) => certificate
            .subject
            .common_name()
            .is_some_and(|name| covers(&name.to_ascii_lowercase(), host)),
        _ => names.iter().any(|name| match (name, host) {
            (GeneralName::Dns(name), GeneralName::Dns(host)) => covers(name, host),
            (GeneralName::Address(own), GeneralName::Address(address)) => own == address,
            _ => false,
        }),
    }
}

/// Returns whether a pattern matches a host. A star stands for any part of the first label, if
/// another label follows.
fn covers(pattern: &str, host: &str) -> bool {
    let (Some((first, domain)), Some((label, parent))) =
        (pattern.split_once('.'), host.split_once('.'))
    else {
        return pattern == host;
    };

    let is_label = match first.split_once('*') {
        Some((start, end)) => label
            .strip_prefix(start)
            .is_some_and(|rest| rest.ends_with(end)),
        None => first == label,
    };
    is_label && domain == parent
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_star_covers_one_label() {
        for (pattern, host) in [
            ("*.a.test", "b.a.test"),
            ("*.brokers", "b.brokers"),
            ("b*1.test", "b-1.test"),
        ] {
            assert!(covers(pattern, host), "{pattern} {host}");
        }
        let others = [
            ("*", "a"),
            ("*.test", "test"),
            ("*.test", "a.b.test"),
            ("a.*", "a.test"),
            ("ab*ba.test", "aba.test"),
        ];
        for (pattern, host) in others {
            assert!(!covers(pattern, host), "{pattern} {host}");
        }
    }
}
