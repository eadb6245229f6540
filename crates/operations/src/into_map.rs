//! Collects pairs into an ordered map with little machine code.
//!
//! `collect` sorts the pairs first, and compiles a new copy of the sort for each type of iterator. That is about 5 kB
//! for each call, which adds up in the commands and pages. They build small maps between calls to a cluster.

use std::collections::BTreeMap;

/// An iterator of keys and values.
pub trait IntoMap<K: Ord, V>: Iterator<Item = (K, V)> + Sized {
    /// Returns the pairs as a map. As with `collect`, a repeated key has its last value.
    fn into_map(self) -> BTreeMap<K, V> {
        let mut map = BTreeMap::new();
        for (key, value) in self {
            map.insert(key, value);
        }
        map
    }
}

impl<K: Ord, V, I: Iterator<Item = (K, V)>> IntoMap<K, V> for I {}
