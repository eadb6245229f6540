//! A sorted set of partitions with one bit for each, since a topic's partitions are numbered without gaps.

use std::collections::BTreeMap;
use std::collections::btree_map::Entry;

use klamm_metadata::TopicIdPartition;
use klamm_protocol::Uuid;

const WORD_BITS: i32 = u64::BITS as i32;

/// Words of bits by topic id and word number. No word is zero.
#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct PartitionSet(BTreeMap<(u128, i32), u64>);

impl PartitionSet {
    /// Adds or removes a partition.
    pub(crate) fn set(&mut self, id: TopicIdPartition, is_member: bool) {
        let key = (
            u128::from_be_bytes(id.topic_id.0),
            id.partition.div_euclid(WORD_BITS),
        );
        let bit = 1 << id.partition.rem_euclid(WORD_BITS);
        match self.0.entry(key) {
            word if is_member => *word.or_default() |= bit,
            Entry::Occupied(word) if *word.get() == bit => _ = word.remove(),
            word => _ = word.and_modify(|word| *word &= !bit),
        }
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub(crate) fn iter(&self) -> impl Iterator<Item = TopicIdPartition> + '_ {
        self.0.iter().flat_map(|(&(topic, number), &word)| {
            let topic_id = Uuid(topic.to_be_bytes());
            let bits = (0..word.ilog2() as i32 + 1).filter(move |bit| (word >> bit) & 1 == 1);
            bits.map(move |bit| TopicIdPartition {
                topic_id,
                partition: number * WORD_BITS + bit,
            })
        })
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;

    #[test]
    fn it_equals_a_plain_set() {
        let (mut set, mut plain) = (PartitionSet::default(), BTreeSet::new());
        for step in 0..2000 {
            let topic_id = Uuid::from_u128(1 << (step % 3 * 60));
            let (id, is_member) = (
                TopicIdPartition {
                    topic_id,
                    partition: step * 37 % 131,
                },
                step % 5 < 3,
            );
            set.set(id, is_member);
            _ = if is_member {
                plain.insert(id)
            } else {
                plain.remove(&id)
            };
            assert!(set.iter().eq(plain.iter().copied()), "step {step}");
        }
        plain.into_iter().for_each(|id| set.set(id, false));
        assert!(set.is_empty());
    }
}
