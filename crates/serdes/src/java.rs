//! The order of Java's `HashSet`, which shows in the texts of schemas and in a registry's answers.

use std::collections::HashSet;

/// Returns the distinct names in the order of a `HashSet`, which decides the order of some lists and
/// messages.
pub fn hash_order<'a>(names: impl IntoIterator<Item = &'a String>) -> Vec<&'a str> {
    hash_order_from(16, names.into_iter().map(String::as_str))
}

/// Returns the distinct names in the order of a `HashSet` that was made with this capacity.
pub fn hash_order_from<'a>(
    capacity: usize,
    given: impl IntoIterator<Item = &'a str>,
) -> Vec<&'a str> {
    let mut seen = HashSet::new();
    let mut names = Vec::new();
    for name in given {
        if seen.insert(name) {
            names.push(name);
        }
    }

    // This follows Java: a load factor of 3/4, `String.hashCode`, and `HashMap`'s spreading of it.
    let buckets = (names.len() * 4)
        .div_ceil(3)
        .max(capacity)
        .next_power_of_two();
    names.sort_by_cached_key(|name| {
        let hash = name.encode_utf16().fold(0u32, |hash, unit| {
            hash.wrapping_mul(31).wrapping_add(unit.into())
        });
        (hash ^ (hash >> 16)) as usize % buckets
    });
    names
}
