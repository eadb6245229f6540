//! `max.connections.per.ip.overrides`, with its host names resolved.

use std::collections::BTreeMap;
use std::net::IpAddr;

use klamm_net::Network;
use klamm_text::endpoint::HostCounts;

/// As in Kafka, a host name is resolved once, when the setting changes.
#[derive(Default)]
pub(super) struct AddressLimits {
    setting: HostCounts,
    by_address: BTreeMap<IpAddr, i32>,
}

impl AddressLimits {
    /// Applies the setting's current value.
    pub(super) async fn update(&mut self, setting: &HostCounts, network: &dyn Network) {
        if *setting == self.setting {
            return;
        }
        self.setting = setting.clone();
        self.by_address.clear();

        for (host, limit) in setting.iter() {
            let bare_host = host.trim_start_matches('[').trim_end_matches(']');
            match network.resolve(bare_host, 0).await {
                Ok(addresses) => {
                    let ips = addresses.iter().map(|address| address.ip().to_canonical());
                    self.by_address.extend(ips.map(|ip| (ip, limit)));
                }
                Err(error) => tracing::warn!(
                    "ignoring {host} in max.connections.per.ip.overrides, because the name cannot be resolved: {error}"
                ),
            }
        }
    }

    /// Returns the limit that overrides `max.connections.per.ip` for this address.
    pub(super) fn get(&self, ip: IpAddr) -> Option<i32> {
        self.by_address.get(&ip.to_canonical()).copied()
    }
}

#[cfg(test)]
mod tests {
    use klamm_net::TcpNetwork;

    use super::*;

    #[tokio::test]
    async fn an_override_matches_a_host_name_and_any_spelling_of_an_address() {
        let mut limits = AddressLimits::default();
        let setting = HostCounts::parse("localhost:1, 127.0.0.7:2, [fd00:0::1]:3").unwrap();
        limits.update(&setting, &TcpNetwork).await;

        let of = |limits: &AddressLimits, ip: &str| limits.get(ip.parse().unwrap());
        assert_eq!(of(&limits, "127.0.0.1"), Some(1));
        assert_eq!(of(&limits, "::ffff:127.0.0.7"), Some(2));
        assert_eq!(of(&limits, "fd00::1"), Some(3));
        assert_eq!(of(&limits, "127.0.0.8"), None);

        limits.update(&HostCounts::default(), &TcpNetwork).await;
        assert_eq!(of(&limits, "127.0.0.1"), None);
    }
}
