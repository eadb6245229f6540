//! The brokers that an operator is draining or has put into maintenance.
//!
//! Each list is stored as a setting of the whole cluster, because Apache Kafka's nodes carry settings that they do not
//! know. The lists belong to Klamm: definitions and backups leave them out.

use std::collections::{BTreeMap, BTreeSet};

use crate::MetadataImage;
use crate::configs::ConfigResource;

/// The list of the brokers that give up all their replicas. An entry is `BROKER` or `BROKER:THROTTLE`.
pub const DRAINING: &str = "klamm.balance.draining.brokers";
/// The list of the brokers that keep their replicas, and lead only where no other replica can.
pub const MAINTENANCE: &str = "klamm.balance.maintenance.brokers";

/// The brokers of a list, each with its throttle in bytes per second if it has one.
pub type BrokerList = BTreeMap<i32, Option<u64>>;

/// Reads the entries of a list. One that names no broker is left out.
pub fn parse<'e>(entries: impl IntoIterator<Item = &'e str>) -> BrokerList {
    let read = |entry: &str| {
        let mut parts = entry.trim().split(':');
        Some((
            parts.next()?.parse().ok()?,
            parts.next().and_then(|throttle| throttle.parse().ok()),
        ))
    };
    entries.into_iter().filter_map(read).collect()
}

/// Returns the brokers in [`DRAINING`] or [`MAINTENANCE`].
pub fn brokers_in(image: &MetadataImage, list: &str) -> BTreeSet<i32> {
    let entries = image.configs.get(&ConfigResource::all_brokers(), list);
    parse(entries.into_iter().flat_map(|entries| entries.split(',')))
        .into_keys()
        .collect()
}
