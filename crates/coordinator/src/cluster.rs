//! The cluster's metadata as the groups of a shard see it: topics to assign, and settings of their own.
//!
//! A group remembers the hash of the topics it subscribes to, and has to notice when that changes. Hashing
//! everything with every heartbeat would cost too much, so [`ClusterView::changes`] counts the images that
//! could matter at all.

use std::cell::RefCell;
use std::collections::{BTreeSet, HashMap};
use std::sync::Arc;

use klamm_metadata::{MetadataDelta, MetadataImage, Topic, TopicIdPartition};
use klamm_protocol::Uuid;
use twox_hash::XxHash3_64;

use crate::settings::{GroupOverrides, ReadOverrides};

/// The magic byte that Kafka hashes before a topic's fields.
const TOPIC_HASH_MAGIC: u8 = 0;

/// The present image, and what was computed from it.
#[derive(Debug, Default)]
pub(crate) struct ClusterView {
    pub(crate) read_overrides: Option<ReadOverrides>,
    /// The group that was asked for last in this image, with its overrides. One heartbeat asks several times,
    /// and reading them parses every setting of a group.
    last_overrides: RefCell<Option<(Box<str>, GroupOverrides)>>,
    image: Arc<MetadataImage>,
    changes: u64,
    new_topics_offset: i64,
    /// By topic: the topic as it was hashed, and its hash.
    hashes: HashMap<Uuid, (Arc<Topic>, i64)>,
}

impl ClusterView {
    /// Replaces the image by `image`; `delta` lies between the two.
    pub(crate) fn follow(&mut self, image: Arc<MetadataImage>, delta: &MetadataDelta) {
        let old = std::mem::replace(&mut self.image, image);
        self.last_overrides.take();

        // A shard that has just been loaded cannot tell which topics are newer than its groups' lookups.
        let is_first = self.changes == 0;
        let has_new_topics = is_first || !delta.created_topics.is_empty();
        if has_new_topics {
            self.new_topics_offset = self.offset();
        }
        for id in delta.deleted_topics.keys() {
            self.hashes.remove(id);
        }

        let has_moved = self.has_moved_rack(&old, &delta.brokers);
        // A topic's hash includes the racks of its replicas.
        if has_moved {
            self.hashes.clear();
        }

        if has_moved
            || has_new_topics
            || !delta.deleted_topics.is_empty()
            || self.has_other_replicas(&old, &delta.changed_partitions)
        {
            self.changes += 1;
        }
    }

    /// Returns a view that has only the present image, to look topics up on another thread.
    pub(crate) fn snapshot(&self) -> Self {
        Self {
            image: Arc::clone(&self.image),
            ..Self::default()
        }
    }

    fn has_moved_rack(&self, old: &MetadataImage, brokers: &BTreeSet<i32>) -> bool {
        let rack = |image: &MetadataImage, id| {
            image
                .cluster
                .broker(id)
                .and_then(|broker| broker.rack.clone())
        };
        brokers
            .iter()
            .any(|&id| rack(old, id) != rack(&self.image, id))
    }

    fn has_other_replicas(
        &self,
        old: &MetadataImage,
        changed: &BTreeSet<TopicIdPartition>,
    ) -> bool {
        let replicas = |image: &MetadataImage, id| {
            image
                .topics
                .partition(id)
                .map(|partition| partition.replicas.clone())
        };
        changed
            .iter()
            .any(|&id| replicas(old, id) != replicas(&self.image, id))
    }

    /// Returns a counter that rises when topics are created, deleted, grown or moved to other
    /// racks.
    pub(crate) fn changes(&self) -> u64 {
        self.changes
    }

    /// The offset in the metadata log that the image stands at.
    pub(crate) fn offset(&self) -> i64 {
        self.image.provenance.last_offset
    }

    /// Returns the offset of the last image that added topics.
    pub(crate) fn new_topics_offset(&self) -> i64 {
        self.new_topics_offset
    }

    pub(crate) fn topic(&self, name: &str) -> Option<&Arc<Topic>> {
        self.image.topics.by_name(name)
    }

    pub(crate) fn topic_by_id(&self, id: Uuid) -> Option<&Arc<Topic>> {
        self.image.topics.by_id(id)
    }

    pub(crate) fn topic_count(&self) -> usize {
        self.image.topics.len()
    }

    pub(crate) fn topic_names(&self) -> impl Iterator<Item = &Arc<str>> {
        self.image.topics.iter().map(|topic| &topic.name)
    }

    /// Returns the settings that an operator has set for a group.
    pub(crate) fn overrides(&self, group_id: &str) -> GroupOverrides {
        let Some(read) = self.read_overrides else {
            return GroupOverrides::default();
        };
        let mut last = self.last_overrides.borrow_mut();
        last.take_if(|(last_id, _)| **last_id != *group_id);
        let (_, overrides) =
            last.get_or_insert_with(|| (group_id.into(), read(&self.image, group_id)));
        overrides.clone()
    }

    /// Returns the hash of those of `names` that exist, as Kafka stores it in a group's records.
    /// The names must be sorted.
    pub(crate) fn hash_of<'n>(&mut self, names: impl Iterator<Item = &'n str>) -> i64 {
        let mut hashes = Vec::new();
        for name in names {
            if let Some(topic) = self.image.topics.by_name(name).cloned() {
                hashes.extend(self.topic_hash(&topic).to_le_bytes());
            }
        }

        if hashes.is_empty() {
            0
        } else {
            XxHash3_64::oneshot(&hashes).cast_signed()
        }
    }

    fn topic_hash(&mut self, topic: &Arc<Topic>) -> i64 {
        if let Some((hashed, hash)) = self.hashes.get(&topic.id)
            && Arc::ptr_eq(hashed, topic)
        {
            return *hash;
        }

        let hash = XxHash3_64::oneshot(&self.hashed_bytes(topic)).cast_signed();
        self.hashes.insert(topic.id, (Arc::clone(topic), hash));
        hash
    }

    /// A topic as Kafka's hash stream sees it: numbers in little endian, text as UTF-16 units and then their
    /// count.
    fn hashed_bytes(&self, topic: &Topic) -> Vec<u8> {
        let (high, low) = topic.id.0.split_at(8);
        let mut bytes = vec![TOPIC_HASH_MAGIC];
        bytes.extend(high.iter().rev().chain(low.iter().rev()));
        push_text(&mut bytes, &topic.name);
        bytes.extend((topic.partition_count() as i32).to_le_bytes());

        for (index, partition) in topic.partitions() {
            bytes.extend(index.to_le_bytes());
            let brokers = partition
                .replicas
                .iter()
                .filter_map(|&id| self.image.cluster.broker(id));
            let mut racks: Vec<&str> = brokers
                .filter_map(|broker| broker.rack.as_deref())
                .collect();
            racks.sort_unstable();
            for rack in racks {
                bytes.extend((rack.encode_utf16().count() as i32).to_le_bytes());
                push_text(&mut bytes, rack);
            }
        }
        bytes
    }
}

fn push_text(bytes: &mut Vec<u8>, text: &str) {
    let start = bytes.len();
    bytes.extend(text.encode_utf16().flat_map(u16::to_le_bytes));
    let units = (bytes.len() - start) / 2;
    bytes.extend((units as i32).to_le_bytes());
}

#[cfg(test)]
mod tests {
    use klamm_metadata::{MetadataRecord, Provenance};
    use klamm_protocol::messages::{PartitionRecord, RegisterBrokerRecord, TopicRecord};

    use super::*;

    /// The cluster in which the golden records of `__consumer_offsets` were written, as far as it goes into
    /// the hash.
    fn golden_image() -> (MetadataImage, MetadataDelta) {
        let golden = Uuid::from_u128(0xb033_fcff_988f_47d7_88eb_ff43_1387_f239);
        let second = Uuid::from_u128(0xb0ff_ea61_2d73_45dd_8a01_766d_f606_c440);
        let partition = |topic_id, partition_id| {
            MetadataRecord::from(PartitionRecord {
                partition_id,
                topic_id,
                replicas: vec![1],
                isr: vec![1],
                leader: 1,
                directories: vec![Uuid::from_u128(1)],
                ..PartitionRecord::default()
            })
        };
        let topic = |name: &'static str, topic_id| {
            MetadataRecord::from(TopicRecord {
                name: name.into(),
                topic_id,
            })
        };
        let broker = RegisterBrokerRecord {
            broker_id: 1,
            rack: Some("rack-a".into()),
            ..Default::default()
        };
        let records = [
            broker.into(),
            topic("golden", golden),
            partition(golden, 0),
            partition(golden, 1),
            topic("second", second),
            partition(second, 0),
        ];
        MetadataImage::default()
            .apply(&records, Provenance::default())
            .expect("records that fit")
    }

    #[test]
    fn hashes_are_kafkas() {
        let (image, delta) = golden_image();
        let mut cluster = ClusterView::default();
        cluster.follow(Arc::new(image), &delta);
        assert_eq!(
            cluster.hash_of(["golden"].into_iter()),
            5_397_448_512_461_700_068
        );
        assert_eq!(
            cluster.hash_of(["golden", "missing", "second"].into_iter()),
            -8_977_374_721_481_158_479
        );
        assert_eq!(cluster.hash_of(["missing"].into_iter()), 0);
    }

    #[test]
    fn overrides_are_those_of_the_group_in_the_present_image() {
        let read: ReadOverrides = |image, group_id| GroupOverrides {
            consumer_session_timeout_ms: image
                .topics
                .by_name(group_id)
                .map(|topic| topic.partition_count() as i32),
            ..GroupOverrides::default()
        };
        let mut cluster = ClusterView {
            read_overrides: Some(read),
            ..ClusterView::default()
        };
        assert_eq!(cluster.overrides("golden"), GroupOverrides::default());
        let (image, delta) = golden_image();
        cluster.follow(Arc::new(image), &delta);
        let found = ["golden", "golden", "second", "golden"].map(|id| cluster.overrides(id));
        assert_eq!(
            found.map(|own| own.consumer_session_timeout_ms),
            [2, 2, 1, 2].map(Some)
        );
    }

    #[test]
    fn only_what_can_change_a_hash_is_counted() {
        let (image, delta) = golden_image();
        let mut cluster = ClusterView::default();
        cluster.follow(Arc::new(image.clone()), &delta);
        let leader_changed = MetadataDelta {
            brokers: [1].into(),
            ..MetadataDelta::default()
        };
        cluster.follow(Arc::new(image), &leader_changed);
        assert_eq!(cluster.changes(), 1);
        cluster.follow(
            Arc::default(),
            &MetadataDelta {
                brokers: [1].into(),
                ..MetadataDelta::default()
            },
        );
        assert_eq!(cluster.changes(), 2);
    }
}
