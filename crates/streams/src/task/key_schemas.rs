//! Notices keys of several schemas in topics that must agree on a key's partition.
//!
//! A schema's id is part of a key's bytes, and the bytes choose the partition. Equal keys with different ids
//! therefore reach different tasks, where a join or an aggregate never brings them together.

use std::collections::BTreeMap;

use crate::limits::DROP_WARNING_INTERVAL_MS;

#[derive(Debug, Default)]
pub(crate) struct KeySchemas {
    /// The group of each source whose partitions matter. Sources that are joined share a group.
    groups: BTreeMap<usize, usize>,
    /// The schema prefix of each group's first key, and that key's topic.
    first: BTreeMap<usize, (Vec<u8>, String)>,
    /// The records whose key has another schema than the first of their group.
    pub others: u64,
    warned_at_ms: Option<i64>,
}

impl KeySchemas {
    /// Watches these sources as one group. The groups that they already belong to are merged into
    /// it.
    pub(crate) fn join(&mut self, sources: &[usize]) {
        let Some(&group) = sources.first() else {
            return;
        };
        let group = self.groups.get(&group).copied().unwrap_or(group);
        for &source in sources {
            if let Some(former) = self.groups.insert(source, group) {
                for other in self.groups.values_mut() {
                    if *other == former {
                        *other = group;
                    }
                }
            }
        }
    }

    /// Takes a key's schema prefix. Returns the topic of its group's first key if they differ and a warning is due.
    pub(super) fn note(
        &mut self,
        source: usize,
        topic: &str,
        prefix: &[u8],
        now_ms: i64,
    ) -> Option<&str> {
        let group = *self.groups.get(&source)?;
        let (first, first_topic) = self
            .first
            .entry(group)
            .or_insert_with(|| (prefix.to_vec(), topic.to_owned()));
        if first == prefix {
            return None;
        }

        self.others += 1;
        if self
            .warned_at_ms
            .is_some_and(|at_ms| at_ms.abs_diff(now_ms) < DROP_WARNING_INTERVAL_MS)
        {
            return None;
        }
        self.warned_at_ms = Some(now_ms);
        Some(first_topic)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_sources_that_are_joined_directly_or_through_others_are_compared() {
        let mut schemas = KeySchemas::default();
        for sources in [&[0, 1][..], &[2, 3], &[3, 1], &[4]] {
            schemas.join(sources);
        }
        assert_eq!(schemas.note(0, "orders", &[1], 0), None);
        assert_eq!(schemas.note(3, "returns", &[1], 0), None);
        assert_eq!(schemas.note(4, "alone", &[2], 0), None);
        assert_eq!(schemas.note(5, "unwatched", &[3], 0), None);
        assert_eq!(schemas.others, 0);
        assert_eq!(schemas.note(2, "prices", &[2], 0), Some("orders"));
        assert_eq!(schemas.note(4, "alone", &[], 1), None);
        assert_eq!(schemas.others, 2);
    }
}
