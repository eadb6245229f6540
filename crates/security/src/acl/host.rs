//! Hosts of ACLs: an exact address, a range in CIDR notation, or all.
//!
//! Kafka compares exact addresses as Java prints them, so an IPv6 address only matches in its long
//! form, `2001:db8:0:0:0:0:0:1`. An entry written otherwise matches nobody, here as there.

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
            None => exact(host).unwrap_or(Self::Nobody),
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

fn exact(host: &str) -> Option<HostPattern> {
    let address: IpAddr = host.parse().ok()?;
    (java_text(address) == host).then_some(HostPattern::Address(address))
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
