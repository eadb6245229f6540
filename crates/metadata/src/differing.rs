//! Compares two persistent maps without looking at what they share.

use std::collections::BTreeSet;

use imbl::OrdMap;
use imbl::ordmap::DiffItem;

/// Returns the keys that only one of the maps has, or whose values differ.
pub(crate) fn differing<K: Ord + Clone, V: PartialEq>(
    old: &OrdMap<K, V>,
    new: &OrdMap<K, V>,
) -> BTreeSet<K> {
    let key = |item| match item {
        DiffItem::Add(key, _) | DiffItem::Remove(key, _) => K::clone(key),
        DiffItem::Update { new: (key, _), .. } => K::clone(key),
    };
    old.diff(new).map(key).collect()
}
