//! The newest offset of each key, in bounded memory.
//!
//! Keys are kept as two hashes of 64 bits, each with a secret of its own, so that a producer cannot craft
//! colliding keys. With its offset a key takes 24 bytes, as in Kafka, so that
//! `log.cleaner.dedupe.buffer.size` holds as many.

use std::hash::{BuildHasher, RandomState};

/// Two hashes and an offset.
const SLOT_BYTES: u64 = 24;
/// Tenths of the slots that are filled at most, as with Kafka's `log.cleaner.io.buffer.load.factor`. A search
/// ends at a free slot.
const FILLED_TENTHS: u64 = 9;
/// Keys that fit at least, whatever the memory.
const KEYS_MIN: u64 = 1024;

/// Newest offsets by key.
pub(super) struct OffsetMap {
    secrets: [RandomState; 2],
    /// Each slot has the two hashes and the offset + 1, which is 0 in a free slot. A key is at the
    /// place of its first hash, or in the next slot that was free.
    slots: Vec<[u64; 3]>,
    len: u64,
    keys_max: u64,
    end_offset: i64,
}

impl OffsetMap {
    /// A map that uses at most `bytes` of memory, and no more than `keys_wanted` keys need.
    pub(super) fn new(bytes: u64, keys_wanted: u64) -> Self {
        let slots_for = |keys: u64| keys.saturating_mul(10) / FILLED_TENTHS + 2;
        let slots = (bytes / SLOT_BYTES)
            .min(slots_for(keys_wanted))
            .max(slots_for(KEYS_MIN));
        Self {
            secrets: [RandomState::new(), RandomState::new()],
            slots: vec![[0; 3]; slots as usize],
            len: 0,
            keys_max: slots * FILLED_TENTHS / 10,
            end_offset: -1,
        }
    }

    /// Notes that the newest record so far of `key` is at `offset`. False when there is no room for another
    /// key.
    pub(super) fn put(&mut self, key: &[u8], offset: i64) -> bool {
        let hashes = self.hash(key);
        let at = self.find(hashes);
        if self.slots[at][2] == 0 {
            if self.len >= self.keys_max {
                return false;
            }
            self.len += 1;
        }
        self.slots[at] = [hashes[0], hashes[1], offset as u64 + 1];
        true
    }

    /// The newest offset of `key`.
    pub(super) fn get(&self, key: &[u8]) -> Option<i64> {
        let [_, _, behind] = self.slots[self.find(self.hash(key))];
        behind.checked_sub(1).map(|offset| offset as i64)
    }

    /// Every record before `offset` was noted.
    pub(super) fn note_end(&mut self, offset: i64) {
        self.end_offset = self.end_offset.max(offset);
    }

    /// Every record before it was noted; −1 when none was.
    pub(super) fn end_offset(&self) -> i64 {
        self.end_offset
    }

    /// The slot of a key, or the free one that it would get.
    fn find(&self, [first, second]: [u64; 2]) -> usize {
        let mut at = (first % self.slots.len() as u64) as usize;
        loop {
            let slot = &self.slots[at];
            if slot[2] == 0 || slot[..2] == [first, second] {
                return at;
            }
            at = if at + 1 == self.slots.len() {
                0
            } else {
                at + 1
            };
        }
    }

    fn hash(&self, key: &[u8]) -> [u64; 2] {
        self.secrets.each_ref().map(|secret| secret.hash_one(key))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn knows_the_newest_offset_of_each_key() {
        let mut map = OffsetMap::new(1 << 20, 3);
        assert!(map.put(b"a", 0) && map.put(b"b", 2) && map.put(b"a", 3));
        assert_eq!(
            (map.get(b"a"), map.get(b"b"), map.get(b"c")),
            (Some(3), Some(2), None)
        );
    }

    #[test]
    fn takes_no_more_keys_than_fit_but_newer_offsets() {
        let mut map = OffsetMap::new(0, 1_000_000);
        let count = (0..)
            .take_while(|key: &u64| map.put(&key.to_be_bytes(), *key as i64))
            .count() as u64;
        assert!((KEYS_MIN..KEYS_MIN + 5).contains(&count), "{count}");
        assert!(map.put(&0_u64.to_be_bytes(), 5001));
        assert_eq!(map.get(&0_u64.to_be_bytes()), Some(5001));
        assert!((1..count).all(|key| map.get(&key.to_be_bytes()) == Some(key as i64)));
    }

    #[test]
    fn holds_as_many_keys_as_kafka_does_in_the_same_memory() {
        let keys_max = |bytes, keys_wanted| OffsetMap::new(bytes, keys_wanted).keys_max;
        assert_eq!(keys_max(1_048_577, u64::MAX), 39_321);
        assert!(
            (5000..5005).contains(&keys_max(1 << 30, 5000)),
            "no more than are there"
        );
    }
}
