//! The newest offset of each key, in bounded memory.
//!
//! Keys are kept as two hashes of 64 bits with a secret, so that a producer cannot craft colliding keys. With its
//! offset a key takes 24 bytes, as in Kafka, so that `log.cleaner.dedupe.buffer.size` holds as many.
//!
//! A look-up in a large table misses the processor's cache. So the map also has one bit for each noted offset, which
//! says whether a newer record has replaced it. Only records of earlier rounds are looked up by their key.

use std::hash::{BuildHasher, DefaultHasher, Hasher, RandomState};
use std::hint::black_box;
use std::ops::Range;

/// Two hashes and an offset.
const SLOT_BYTES: u64 = 24;
/// Keys that fit at least, whatever the memory.
const KEYS_MIN: u64 = 1024;
/// A table begins with at most so many slots.
const FIRST_SLOTS_MAX: u64 = 1 << 14;
/// A table grows by this factor, until it has all its memory.
const GROWTH: u64 = 4;
/// The bits of the offsets take at most one byte for so many of the table.
const BYTES_PER_BYTE_OF_BITS: u64 = 16;

/// The two hashes and the offset + 1, which is 0 in a free slot.
type Slot = [u64; 3];

/// A record's hashed key and its offset.
#[derive(Clone, Copy)]
pub(super) struct KeyOffset {
    hashes: [u64; 2],
    offset: i64,
}

/// Hashes a key that comes in pieces.
pub(super) struct KeyHasher(DefaultHasher);

impl KeyHasher {
    pub(super) fn write(&mut self, piece: &[u8]) {
        self.0.write(piece);
    }

    /// Returns the record as [`OffsetMap::put_all`] takes it.
    pub(super) fn finish(mut self, offset: i64) -> KeyOffset {
        // The second hash is that of a longer message, so the key is read only once.
        let first = self.0.finish();
        self.0.write_u8(0);
        KeyOffset {
            hashes: [first, self.0.finish()],
            offset,
        }
    }
}

/// Newest offsets by key.
pub(super) struct OffsetMap {
    secret: RandomState,
    /// A key is at the place of its first hash, or in the next slot that was free. One slot is always free.
    slots: Vec<Slot>,
    /// The sizes that the table has yet to grow to, the next one last.
    larger_sizes: Vec<u64>,
    len: u64,
    keys_max: u64,
    /// The offsets that have a bit in `replaced`.
    tracked: Range<i64>,
    replaced: Vec<u64>,
    end_offset: i64,
}

impl OffsetMap {
    /// A map for the records with these offsets. Its table grows to at most `bytes`, and fills to `load_factor`.
    pub(super) fn new(bytes: u64, load_factor: f64, offsets: Range<i64>) -> Self {
        let percent = ((load_factor * 100.0).round() as u64).clamp(10, 99);
        let records = offsets.end.saturating_sub(offsets.start).max(0) as u64;
        let slots_for = |keys: u64| keys.saturating_mul(100) / percent + 2;
        let slots_max = (bytes / SLOT_BYTES)
            .min(slots_for(records))
            .max(slots_for(KEYS_MIN));

        let mut slots = slots_max;
        let mut larger_sizes = Vec::new();
        while slots > FIRST_SLOTS_MAX {
            larger_sizes.push(slots);
            slots /= GROWTH;
        }

        let bits = records.min(bytes / BYTES_PER_BYTE_OF_BITS * 8);
        Self {
            secret: RandomState::new(),
            slots: vec![[0; 3]; slots as usize],
            larger_sizes,
            len: 0,
            keys_max: slots_max.saturating_mul(percent) / 100,
            tracked: offsets.start..offsets.start + bits as i64,
            replaced: vec![0; bits.div_ceil(64) as usize],
            end_offset: -1,
        }
    }

    pub(super) fn hasher(&self) -> KeyHasher {
        KeyHasher(self.secret.build_hasher())
    }

    /// Notes records, which may have been noted before. False when there is no room for one of their keys.
    pub(super) fn put_all(&mut self, records: &[KeyOffset]) -> bool {
        // These reads do not depend on each other, so the processor waits for all their slots at once.
        let touched = records
            .iter()
            .map(|record| self.slots[self.home(record.hashes)][2]);
        black_box(touched.fold(0, |all, offset| all | offset));

        records.iter().all(|record| self.put(record))
    }

    /// Whether [`is_replaced`](Self::is_replaced) looks at the key of the record with this offset.
    pub(super) fn needs_key(&self, offset: i64) -> bool {
        !self.tracked.contains(&offset)
    }

    /// Whether a newer record has the key of this one.
    pub(super) fn is_replaced(&self, key: KeyHasher, offset: i64) -> bool {
        if !self.needs_key(offset) {
            return self.has_bit(offset);
        }
        let [_, _, behind] = self.slots[self.find(key.finish(offset).hashes)];
        offset < behind as i64 - 1
    }

    /// Whether each of these offsets is known to have a record that a newer one replaces.
    pub(super) fn are_all_replaced(&self, mut offsets: Range<i64>) -> bool {
        self.tracked.start <= offsets.start
            && offsets.end <= self.tracked.end.min(self.end_offset)
            && offsets.all(|offset| self.has_bit(offset))
    }

    /// Every record before `offset` was noted.
    pub(super) fn note_end(&mut self, offset: i64) {
        self.end_offset = self.end_offset.max(offset);
    }

    /// Every record before it was noted; −1 when none was.
    pub(super) fn end_offset(&self) -> i64 {
        self.end_offset
    }

    fn put(&mut self, &KeyOffset { hashes, offset }: &KeyOffset) -> bool {
        let at = self.find(hashes);
        let known = self.slots[at][2] as i64 - 1;
        if known < 0 {
            if self.len >= self.keys_max {
                return false;
            }
            self.len += 1;
        } else if known != offset {
            self.set_bit(known.min(offset));
        }
        self.slots[at] = [hashes[0], hashes[1], known.max(offset) as u64 + 1];

        if self.len * 4 > self.slots.len() as u64 * 3 {
            self.grow();
        }
        true
    }

    /// Moves the keys into the next larger table, if there is one.
    fn grow(&mut self) {
        let Some(size) = self.larger_sizes.pop() else {
            return;
        };
        let smaller = std::mem::replace(&mut self.slots, vec![[0; 3]; size as usize]);
        for slot in smaller.into_iter().filter(|slot| slot[2] != 0) {
            let at = self.find([slot[0], slot[1]]);
            self.slots[at] = slot;
        }
    }

    /// The slot at which the search for a key begins.
    fn home(&self, [first, _]: [u64; 2]) -> usize {
        ((u128::from(first) * self.slots.len() as u128) >> 64) as usize
    }

    /// The slot of a key, or the free one that it would get.
    fn find(&self, hashes: [u64; 2]) -> usize {
        let mut at = self.home(hashes);
        loop {
            let slot = &self.slots[at];
            if slot[2] == 0 || slot[..2] == hashes {
                return at;
            }
            at = if at + 1 == self.slots.len() {
                0
            } else {
                at + 1
            };
        }
    }

    fn set_bit(&mut self, offset: i64) {
        if self.tracked.contains(&offset) {
            let bit = (offset - self.tracked.start) as usize;
            self.replaced[bit / 64] |= 1 << (bit % 64);
        }
    }

    /// The offset must be tracked.
    fn has_bit(&self, offset: i64) -> bool {
        let bit = (offset - self.tracked.start) as usize;
        self.replaced[bit / 64] & (1 << (bit % 64)) != 0
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use klamm_random::Random;

    use super::*;

    fn hashed(map: &OffsetMap, key: u64) -> KeyHasher {
        let mut hasher = map.hasher();
        hasher.write(&key.to_be_bytes());
        hasher
    }

    fn put(map: &mut OffsetMap, key: u64, offset: i64) -> bool {
        let record = hashed(map, key).finish(offset);
        map.put_all(&[record])
    }

    fn is_replaced(map: &OffsetMap, key: u64, offset: i64) -> bool {
        map.is_replaced(hashed(map, key), offset)
    }

    /// The table grows twice. The offsets lie so far apart that only the first half of them has bits.
    #[test]
    fn only_the_newest_record_of_a_key_is_not_replaced() {
        let mut random = Random::new(1);
        let records: Vec<(u64, i64)> = (0..100_000)
            .map(|number| (random.below(50_000), 1000 + number * 40))
            .collect();
        let newest: BTreeMap<u64, i64> = records.iter().copied().collect();
        let mut map = OffsetMap::new(4_000_000, 0.9, 1000..5_000_000);
        assert_eq!(map.tracked, 1000..2_001_000);

        // A large batch is noted in part, and then again from its beginning.
        for (key, offset) in records[..30_000].iter().chain(&records) {
            assert!(put(&mut map, *key, *offset));
        }
        assert!(map.larger_sizes.is_empty());

        for (key, offset) in &records {
            assert_eq!(is_replaced(&map, *key, *offset), newest[key] != *offset);
        }
        for key in 0..50_000 {
            assert_eq!(is_replaced(&map, key, 999), newest.contains_key(&key));
        }
    }

    #[test]
    fn offsets_count_as_all_replaced_only_below_the_end() {
        let mut map = OffsetMap::new(1 << 20, 0.9, 10..20);
        assert!((10..14).all(|offset| put(&mut map, 7, offset)));
        map.note_end(12);
        assert!(map.are_all_replaced(10..12));
        assert!(!map.are_all_replaced(10..13));

        map.note_end(14);
        assert!(map.are_all_replaced(10..13));
        assert!(!map.are_all_replaced(10..14));
        assert!(!map.are_all_replaced(9..12));
    }

    #[test]
    fn takes_no_more_keys_than_fit_but_newer_offsets() {
        let mut map = OffsetMap::new(0, 0.9, 0..1_000_000);
        let count = (0..)
            .take_while(|key: &u64| put(&mut map, *key, *key as i64))
            .count() as u64;
        assert!((KEYS_MIN..KEYS_MIN + 5).contains(&count), "{count}");

        assert!(put(&mut map, 0, 5001));
        assert!(is_replaced(&map, 0, 0) && !is_replaced(&map, 0, 5001));
        assert!((1..count).all(|key| !is_replaced(&map, key, key as i64)));
    }

    #[test]
    fn holds_as_many_keys_as_kafka_does_in_the_same_memory() {
        let keys_max =
            |bytes, load_factor, end| OffsetMap::new(bytes, load_factor, 0..end).keys_max;
        assert_eq!(keys_max(1_048_577, 0.9, i64::MAX), 39_321);
        assert_eq!(keys_max(1_048_577, 0.5, i64::MAX), 21_845);
        assert!(
            (5000..5005).contains(&keys_max(1 << 30, 0.9, 5000)),
            "no more than are there"
        );
    }
}
