//! The listeners of a broker whose `listeners` were changed at run time.
//!
//! The controllers' listeners and those that the file advertises stay as the file has them. So no
//! stored value cuts a node off from its cluster, or from the client that would take the value back.

use crate::conflict::{Conflict, require};
use crate::layers::{Layers, Values};
use crate::node_config::NodeConfig;

/// The settings that decide which listeners a node has.
pub const NAMES: [&str; 2] = ["listeners", "listener.security.protocol.map"];

/// Whether the listeners have been changed at run time.
pub fn exist(layers: &Layers) -> bool {
    NAMES.iter().any(|name| layers.broker().contains_key(*name))
}

/// Returns the node with the listeners in force. Fails if they conflict with its file.
pub fn node(layers: &Layers) -> Result<NodeConfig, Conflict> {
    // Without dynamic values for the cluster and for the broker, only the file's settings remain.
    let (only_file, _ignored) = layers.with_dynamic(&Values::new(), &Values::new());
    let file = NodeConfig::new(&only_file)?;
    let stored = NodeConfig::new(layers)?;

    let advertised = file
        .broker_listeners
        .iter()
        .filter(|listener| file.advertises(&listener.name));
    for fixed in advertised.chain(&file.controller_listeners) {
        let is_kept =
            stored.broker_listeners.contains(fixed) || stored.controller_listeners.contains(fixed);
        require(is_kept, || {
            format!(
                "listeners must keep {}://{}:{} with the protocol {}, because it is advertised; \
                 change it in the node's file, and restart the node",
                fixed.name,
                fixed.host.as_deref().unwrap_or_default(),
                fixed.port,
                fixed.protocol.name()
            )
        })?;
    }

    require(
        stored.controller_protocol == file.controller_protocol,
        || {
            format!(
                "listener.security.protocol.map cannot change the controller listener's security protocol at run time; \
                 it must remain {}",
                file.controller_protocol.name()
            )
        },
    )?;
    Ok(stored)
}

/// Checks a change of settings. Stored listeners that no longer fit the file block no other change.
pub(crate) fn check_change(before: &Layers, after: &Layers) -> Result<(), Conflict> {
    if NAMES
        .iter()
        .all(|name| before.text(name) == after.text(name))
    {
        return Ok(());
    }

    let present = node(before)
        .map(|node| node.broker_listeners)
        .unwrap_or_default();
    for wanted in node(after)?.broker_listeners {
        let keeps_protocol = present
            .iter()
            .all(|listener| listener.name != wanted.name || listener.protocol == wanted.protocol);
        require(keeps_protocol, || {
            format!(
                "the security protocol of listener {} cannot change; remove the listener first",
                wanted.name
            )
        })?;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::load::{Options, load};

    #[test]
    fn only_listeners_that_the_file_does_not_advertise_can_change() {
        let file = load(&Options::default()).unwrap().layers;
        let stored = |listeners: &str, protocol: &str| {
            let map = format!("PLAINTEXT:PLAINTEXT,CONTROLLER:PLAINTEXT,A:{protocol}");
            let values = NAMES
                .map(str::to_owned)
                .into_iter()
                .zip([listeners.to_owned(), map]);
            file.with_dynamic(&Values::new(), &values.collect()).0
        };
        let own = "PLAINTEXT://127.0.0.1:9092,CONTROLLER://127.0.0.1:9093";
        let added = stored(&format!("{own},A://h:1"), "SSL");
        assert_eq!(check_change(&file, &added), Ok(()));
        assert_eq!(check_change(&added, &file), Ok(()));

        for (listeners, protocol, reason) in [
            (format!("{own},A://h:1"), "PLAINTEXT", "cannot change"),
            (
                format!("{own},B://h:1"),
                "SSL",
                "defines no security protocol for it",
            ),
            (format!("{own},A://h:9092"), "SSL", "the same port"),
            (own.replace("9092", "1"), "SSL", "must keep PLAINTEXT://"),
            (own.replace("9093", "1"), "SSL", "must keep CONTROLLER://"),
        ] {
            let refused = stored(&listeners, protocol);
            let error = check_change(&added, &refused).unwrap_err().to_string();
            assert!(error.contains(reason), "{error}");
            assert_eq!(check_change(&refused, &refused), Ok(()));
        }
    }
}
