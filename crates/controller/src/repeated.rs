//! Things that one request names more than once. Such a request is ambiguous, so neither entry is carried
//! out.

use std::collections::btree_map::Entry;
use std::collections::{BTreeMap, BTreeSet};

/// Returns the first item of each key, in order, and whether the key is repeated.
pub(crate) fn first_of_each<'r, T, K: Ord>(
    items: &'r [T],
    key: impl Fn(&'r T) -> K,
) -> Vec<(&'r T, bool)> {
    let mut positions = BTreeMap::new();
    let mut first: Vec<(&T, bool)> = Vec::new();
    for item in items {
        match positions.entry(key(item)) {
            Entry::Vacant(entry) => {
                entry.insert(first.len());
                first.push((item, false));
            }
            Entry::Occupied(entry) => first[*entry.get()].1 = true,
        }
    }
    first
}

/// Returns the keys that occur more than once.
pub(crate) fn repeated<K: Ord + Copy>(keys: impl Iterator<Item = K>) -> BTreeSet<K> {
    let mut seen = BTreeSet::new();
    let mut repeated = BTreeSet::new();
    for key in keys {
        if !seen.insert(key) {
            repeated.insert(key);
        }
    }
    repeated
}
