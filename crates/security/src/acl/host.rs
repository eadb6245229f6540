//! Hosts of ACLs: an exact address, a range in CIDR notation, or all.
//!
//! An exact address matches however it is written, as from Kafka 4.4.1 on. A host name matches nobody.

use core::net::{IpAddr, Ipv4Addr, Ipv6Addr};

#[derive(Clone, Debug, PartialEq)]
pub(super) enum HostPattern {
    All,
    Address(IpAddr),
    V4Range { network: u32, bits: u32 },
    V6Range { network: u128, bits: u32 },
    Nobody,
}

impl HostPattern {
    pub(super) fn parse(host: &str) -> Self {
        if host == "*" {
            return Self::All;
        }
        match host.split_once('/') {
            Some((address, bits)) => range(address, bits).unwrap_or(Self::Nobody),
            None => host_address(host).map_or(Self::Nobody, Self::Address),
        }
    }

    /// Returns whether the pattern matches a client at `address`.
    pub(super) fn matches(&self, address: IpAddr) -> bool {
        match (self, address.to_canonical()) {
            (Self::All, _) => true,
            (Self::Address(expected), address) => *expected == address,
            (Self::V4Range { network, bits }, IpAddr::V4(address)) => {
                let differing = network ^ u32::from(address);
                u32::from(address) != 0 && differing.leading_zeros() >= *bits
            }
            (Self::V6Range { network, bits }, IpAddr::V6(address)) => {
                (network ^ u128::from(address)).leading_zeros() >= *bits
            }
            _ => false,
        }
    }
}

/// Returns the one client address that an ACL's host matches. `None` for the wildcard, a range or a name.
///
/// An IPv4-mapped address is its IPv4 address, and the zone of an IPv6 address is ignored.
pub fn host_address(host: &str) -> Option<IpAddr> {
    if !host.contains(':') {
        return ipv4_address(host).map(IpAddr::V4);
    }

    let is_zone = |zone: &str| {
        let is_allowed = |byte: u8| byte.is_ascii_alphanumeric() || b"_.-".contains(&byte);
        !zone.is_empty() && zone.bytes().all(is_allowed)
    };
    let address = match host.split_once('%') {
        Some((address, zone)) => is_zone(zone).then_some(address)?,
        None => host,
    };

    // Java accepts leading zeros in an embedded IPv4 address too.
    let (head, tail) = address.rsplit_once(':')?;
    let address: Ipv6Addr = match ipv4_address(tail) {
        Some(embedded) => format!("{head}:{embedded}").parse().ok()?,
        None => address.parse().ok()?,
    };
    Some(address.to_canonical())
}

/// Leading zeros are decimal, as in Java. Rust's parser rejects them.
fn ipv4_address(text: &str) -> Option<Ipv4Addr> {
    let octet = |digits: &str| {
        let is_number = digits.bytes().all(|byte| byte.is_ascii_digit());
        digits.parse::<u8>().ok().filter(|_| is_number)
    };
    let octets: Vec<u8> = text.split('.').map(octet).collect::<Option<_>>()?;
    <[u8; 4]>::try_from(octets).ok().map(Ipv4Addr::from)
}

fn range(address: &str, bits: &str) -> Option<HostPattern> {
    let bits: u32 = bits.parse().ok()?;
    if let Ok(address) = address.parse::<Ipv6Addr>() {
        let is_v6 = address.to_canonical().is_ipv6() && bits <= 128;
        return is_v6.then_some(HostPattern::V6Range {
            network: address.into(),
            bits,
        });
    }
    let address: Ipv4Addr = address.parse().ok()?;
    (bits <= 32).then_some(HostPattern::V4Range {
        network: address.into(),
        bits,
    })
}

/// Returns the address as Java's `getHostAddress` writes it.
pub fn java_text(address: IpAddr) -> String {
    match address.to_canonical() {
        IpAddr::V4(address) => address.to_string(),
        IpAddr::V6(address) => address.segments().map(|part| format!("{part:x}")).join(":"),
    }
}

#[cfg(test)]
mod tests {
    use super::HostPattern;

    fn matches(host: &str, client: &str) -> bool {
        HostPattern::parse(host).matches(client.parse().unwrap())
    }

    #[test]
    fn an_address_matches_in_every_spelling() {
        for (host, client) in [
            ("10.0.0.1", "10.0.0.1"),
            ("010.000.0.0001", "10.0.0.1"),
            ("::ffff:10.0.0.1", "10.0.0.1"),
            ("::ffff:010.0.0.1", "10.0.0.1"),
            ("::FFFF:a00:1", "::ffff:10.0.0.1"),
            ("2001:db8:0:0:0:0:0:1", "2001:db8::1"),
            ("2001:0DB8::1", "2001:db8::1"),
            ("fe80::1%eth0", "fe80::1"),
        ] {
            assert!(matches(host, client), "{host}");
            assert!(!matches(host, "8.0.0.1") && !matches(host, "::2"), "{host}");
        }
    }

    #[test]
    fn text_that_only_resembles_an_address_matches_nobody() {
        for host in [
            "",
            "localhost",
            "10.1",
            "10.0.0.1.",
            "+10.0.0.1",
            "266.0.0.1",
            " 10.0.0.1",
            "10.0.0.1%eth0",
            "10.0.0.1:9092",
            "[::1]",
            "::1%",
            "::10.0.0.1",
        ] {
            assert!(
                !matches(host, "10.0.0.1") && !matches(host, "::1"),
                "{host}"
            );
        }
    }
}
