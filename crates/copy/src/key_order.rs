//! Verifies that records come in an order that is right for each key.
//!
//! A key has records in several partitions once its topic has grown, or if its producers differ in their partitioner.
//! Offsets order the records within a partition, and only timestamps order those of different ones. So a record is in
//! order if it is newer than all earlier records of its key in other partitions.

use std::collections::HashMap;
use std::hash::{BuildHasher, RandomState};

use crate::Risk;
use crate::limits::ORDERED_KEYS_MAX;

#[derive(Default)]
pub(crate) struct KeyOrder {
    hasher: RandomState,
    /// By the hash of each key.
    histories: HashMap<u64, KeyHistory>,
    unordered_count: u64,
    first_unordered: Option<String>,
    has_overflowed: bool,
}

struct KeyHistory {
    /// The partition of the last record.
    partition: i32,
    is_unordered: bool,
    newest_ms: i64,
    /// The newest timestamp before the key last changed its partition.
    newest_elsewhere_ms: i64,
}

impl KeyOrder {
    /// Notes the next record. `place` returns its position for a message.
    pub(crate) fn observe(
        &mut self,
        key: &[u8],
        partition: i32,
        timestamp_ms: i64,
        place: impl FnOnce() -> String,
    ) {
        let hash = self.hasher.hash_one(key);
        if self.histories.len() >= ORDERED_KEYS_MAX && !self.histories.contains_key(&hash) {
            self.has_overflowed = true;
            return;
        }

        let history = self.histories.entry(hash).or_insert(KeyHistory {
            partition,
            is_unordered: false,
            newest_ms: timestamp_ms,
            newest_elsewhere_ms: i64::MIN,
        });
        if history.partition != partition {
            history.partition = partition;
            history.newest_elsewhere_ms = history.newest_ms;
        }
        history.newest_ms = history.newest_ms.max(timestamp_ms);

        if timestamp_ms <= history.newest_elsewhere_ms && !history.is_unordered {
            history.is_unordered = true;
            self.unordered_count += 1;
            self.first_unordered.get_or_insert_with(place);
        }
    }

    pub(crate) fn risk(&self) -> Option<Risk> {
        match &self.first_unordered {
            Some(place) => Some(Risk::UnorderedKeys {
                count: self.unordered_count,
                place: place.clone(),
            }),
            None => self.has_overflowed.then_some(Risk::UnverifiedOrder),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_strictly_newer_record_may_follow_one_of_another_partition() {
        // Each record is a partition and a timestamp.
        let cases: [(&[(i32, i64)], bool); 6] = [
            (&[(0, 5), (0, 5), (0, 1)], true),
            (&[(0, 1), (1, 2), (0, 3)], true),
            (&[(0, 1), (1, 1)], false),
            (&[(0, 9), (0, 1), (1, 5)], false),
            (&[(0, 10), (1, 20), (1, 5)], false),
            (&[(0, -1), (1, -1)], false),
        ];
        for (records, is_ordered) in cases {
            let mut order = KeyOrder::default();
            for (partition, timestamp_ms) in records {
                order.observe(b"key", *partition, *timestamp_ms, String::new);
                order.observe(b"other", 7, 0, String::new);
            }
            assert_eq!(order.risk().is_none(), is_ordered, "{records:?}");
        }
    }
}
