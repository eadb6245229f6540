//! `klamm.rack.subnets`: the racks of clients by their addresses. Kafka's protocol has no rack for producers.

use std::net::IpAddr;

use ipnet::IpNet;

use crate::conflict::Conflict;

/// Subnets with their racks, the smallest subnet first.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct RackSubnets(Vec<(IpNet, String)>);

impl RackSubnets {
    /// Parses entries of the form `SUBNET=RACK`.
    pub(crate) fn parse(entries: &[String]) -> Result<Self, Conflict> {
        let parse = |entry: &String| {
            let parsed = entry.split_once('=').and_then(|(subnet, rack)| {
                let rack = Some(rack.trim()).filter(|rack| !rack.is_empty())?;
                Some((subnet.trim().parse::<IpNet>().ok()?, rack.to_owned()))
            });
            parsed.ok_or_else(|| {
                Conflict::new(format!(
                    "klamm.rack.subnets contains '{entry}'; write each entry as SUBNET=RACK, such as \
                     10.0.1.0/24=zone-a"
                ))
            })
        };

        let mut subnets = entries.iter().map(parse).collect::<Result<Vec<_>, _>>()?;
        subnets.sort_by_key(|(subnet, _)| std::cmp::Reverse(subnet.prefix_len()));
        Ok(Self(subnets))
    }

    /// Returns the rack of the smallest subnet that holds the address.
    pub(crate) fn rack_of(&self, address: IpAddr) -> Option<&str> {
        // A listener on `[::]` sees IPv4 clients at mapped addresses.
        let address = address.to_canonical();
        self.0
            .iter()
            .find(|(subnet, _)| subnet.contains(&address))
            .map(|(_, rack)| rack.as_str())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parse(entries: &[&str]) -> Result<RackSubnets, Conflict> {
        RackSubnets::parse(&entries.iter().map(ToString::to_string).collect::<Vec<_>>())
    }

    #[test]
    fn the_smallest_subnet_names_the_rack() {
        let subnets = parse(&["10.0.0.0/8=far", "10.0.1.0/24 = a", "fd00::/64=b"]).unwrap();
        let addresses = [
            "10.0.1.7",
            "::ffff:10.0.1.7",
            "10.9.0.1",
            "fd00::1",
            "192.168.0.1",
        ];
        let racks = addresses.map(|address| subnets.rack_of(address.parse().unwrap()));
        assert_eq!(racks, [Some("a"), Some("a"), Some("far"), Some("b"), None]);
    }

    #[test]
    fn a_wrong_entry_is_named() {
        for entry in [
            "10.0.1.0/24",
            "a=10.0.1.0/24",
            "10.0.1.0/33=a",
            "10.0.1.0/24=",
            "10.0.1.0=a",
        ] {
            assert!(parse(&[entry]).unwrap_err().to_string().contains(entry));
        }
    }
}
