//! What running nodes hold for true, seen from inside: their metadata, and how their replicas stand.
//!
//! - Metadata at one offset is the same on all nodes, however they came to it.
//! - A partition has one leader in an epoch.
//! - The high watermark stands still while the ISR is smaller than `min.insync.replicas`.
//! - Whoever the committed metadata has in the ISR or the ELR has everything that is committed, as soon as
//!   its broker knows of it.
//!
//! The last two do not hold for the topic that asks for unclean elections and one replica in sync.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use klamm_broker::{Observer, ReplicaStatus};
use klamm_client::TopicPartition;
use klamm_coordinator::partition_for;
use klamm_metadata::partition::Partition;
use klamm_metadata::{MetadataImage, TopicIdPartition};
use klamm_protocol::Uuid;

use crate::call::Call;
use crate::names::UNCLEAN_TOPIC;
use crate::shape::node_id;

/// The topic of the group coordinators.
const CONSUMER_OFFSETS: &str = "__consumer_offsets";

/// The nodes that run, and what they have shown so far.
#[derive(Default)]
pub(super) struct Nodes {
    min_isr: usize,
    /// Topics whose disks have lost committed records.
    pub(super) lossy_topics: BTreeSet<Uuid>,
    observers: BTreeMap<usize, Observer>,
    /// By node: the metadata that was compared last.
    compared: BTreeMap<usize, Arc<MetadataImage>>,
    /// By offset.
    images: BTreeMap<i64, Arc<MetadataImage>>,
    /// By partition and its epoch as the leader had it: up to where it said that records are committed.
    committed: BTreeMap<TopicIdPartition, BTreeMap<i32, i64>>,
    /// By partition and leader's epoch.
    leaders: BTreeMap<(TopicIdPartition, i32), usize>,
}

/// A node as it is now.
struct Seen {
    node: usize,
    image: Arc<MetadataImage>,
    replicas: BTreeMap<TopicIdPartition, ReplicaStatus>,
}

impl Nodes {
    pub(super) fn new(min_isr: usize) -> Self {
        Self {
            min_isr,
            ..Self::default()
        }
    }

    pub(super) fn newest_running(&self) -> Option<Arc<MetadataImage>> {
        self.observers
            .values()
            .filter_map(Observer::image)
            .max_by_key(|image| image.provenance.last_offset)
    }

    /// Returns the nodes that run.
    pub(super) fn observers(&self) -> impl Iterator<Item = (usize, &Observer)> {
        self.observers
            .iter()
            .map(|(node, observer)| (*node, observer))
    }

    pub(super) fn runs(&mut self, node: usize, observer: Observer) {
        self.observers.insert(node, observer);
    }

    pub(super) fn ended(&mut self, node: usize) {
        self.observers.remove(&node);
    }

    /// Looks at all nodes that run.
    pub(super) fn look(&mut self) -> Result<(), String> {
        let seen: Vec<Seen> = self
            .observers
            .iter()
            .filter_map(|(node, it)| Seen::of(*node, it))
            .collect();
        seen.iter()
            .try_for_each(|seen| self.note_image(seen.node, &seen.image))?;
        seen.iter().try_for_each(|seen| self.note_leaders(seen))?;
        let Some(newest) = self.newest().cloned() else {
            return Ok(());
        };
        seen.iter()
            .try_for_each(|seen| self.check_claims(seen, &newest))
    }

    /// Returns the metadata of a node; `None` if it is not up.
    pub(super) fn image(&self, node: usize) -> Option<Arc<MetadataImage>> {
        self.observers.get(&node)?.image()
    }

    /// Returns a node's replica; `None` if it has none, or is not up.
    pub(super) fn replica(&self, node: usize, id: TopicIdPartition) -> Option<ReplicaStatus> {
        self.observers.get(&node)?.replica(id)
    }

    /// Whether the server of a call did not know the newest epoch of a group's coordinator when it was asked.
    pub(super) fn is_deposed_coordinator(&self, call: &Call, group: &str) -> bool {
        self.is_behind(call, |image| {
            let topic = image.topics.by_name(CONSUMER_OFFSETS)?;
            Some(
                topic
                    .partition(partition_for(group, topic.partition_count() as i32))?
                    .leader_epoch,
            )
        })
    }

    /// Whether the server of a call did not know a partition's newest leader epoch when it was asked.
    pub(super) fn is_deposed_leader(&self, call: &Call, at: &TopicPartition) -> bool {
        self.is_behind(call, |image| {
            Some(
                image
                    .topics
                    .by_name(&at.topic)?
                    .partition(at.partition)?
                    .leader_epoch,
            )
        })
    }

    fn is_behind(&self, call: &Call, epoch: impl Fn(&MetadataImage) -> Option<i32>) -> bool {
        let known = call.server_image.as_deref().and_then(&epoch);
        let mut images = self
            .observers
            .values()
            .filter_map(Observer::image)
            .chain(self.newest().cloned());
        images.any(|image| known < epoch(&image))
    }

    fn newest(&self) -> Option<&Arc<MetadataImage>> {
        self.images.last_key_value().map(|(_, image)| image)
    }

    fn note_image(&mut self, node: usize, image: &Arc<MetadataImage>) -> Result<(), String> {
        if self
            .compared
            .insert(node, image.clone())
            .is_some_and(|last| Arc::ptr_eq(&last, image))
        {
            return Ok(());
        }
        let offset = image.provenance.last_offset;
        let known = self.images.entry(offset).or_insert_with(|| image.clone());
        if Arc::ptr_eq(known, image) || known == image {
            return Ok(());
        }
        Err(format!(
            "node {node} has other metadata at offset {offset} than another one"
        ))
    }

    fn note_leaders(&mut self, seen: &Seen) -> Result<(), String> {
        for (id, replica) in &seen.replicas {
            let Some(partition_epoch) = replica.led_in else {
                continue;
            };
            let end = self
                .committed
                .entry(*id)
                .or_default()
                .entry(partition_epoch)
                .or_insert(replica.high_watermark);
            let known = seen.image.topics.partition(*id).filter(|it| {
                it.partition_epoch == partition_epoch && !is_unclean(&seen.image, id.topic_id)
            });
            if let Some(known) = known.filter(|it| {
                it.isr.len() < self.min_isr.min(it.replicas.len()) && *end < replica.high_watermark
            }) {
                return Err(format!(
                    "node {} commits records with too few in-sync replicas: {known:?}",
                    seen.node
                ));
            }
            *end = replica.high_watermark.max(*end);
            let leader = *self
                .leaders
                .entry((*id, replica.leader_epoch))
                .or_insert(seen.node);
            if leader != seen.node {
                let (
                    TopicIdPartition {
                        topic_id,
                        partition,
                    },
                    epoch,
                ) = (id, replica.leader_epoch);
                let nodes = [leader, seen.node];
                return Err(format!(
                    "nodes {nodes:?} both lead {topic_id}-{partition} in epoch {epoch}"
                ));
            }
        }
        Ok(())
    }

    /// What the newest metadata says of a node's replicas, where the node knows that already.
    fn check_claims(&self, seen: &Seen, newest: &MetadataImage) -> Result<(), String> {
        if !seen.is_as_registered(newest) {
            return Ok(());
        }
        for (id, replica) in seen
            .replicas
            .iter()
            .filter(|(_, replica)| !replica.is_failed)
        {
            let (Some(now), Some(known)) = (
                newest.topics.partition(*id),
                seen.image.topics.partition(*id),
            ) else {
                continue;
            };
            let committed = self.committed_in(*id, now.partition_epoch);
            let is_claimed = now.partition_epoch == known.partition_epoch
                && !is_unclean(newest, id.topic_id)
                && !self.lossy_topics.contains(&id.topic_id)
                && seen.is_claimed_by(now, newest);
            if is_claimed && replica.log_end_offset < committed {
                let (node, end) = (seen.node, replica.log_end_offset);
                return Err(format!(
                    "node {node} ends at {end} where {committed} is committed, and counts as in sync: {now:?}"
                ));
            }
        }
        Ok(())
    }

    /// Up to where records were committed by leaders that knew the partition in this epoch, or an earlier
    /// one.
    fn committed_in(&self, id: TopicIdPartition, partition_epoch: i32) -> i64 {
        let epochs = self
            .committed
            .get(&id)
            .map(|epochs| epochs.range(..=partition_epoch));
        epochs
            .into_iter()
            .flatten()
            .map(|(_, end)| *end)
            .max()
            .unwrap_or(0)
    }
}

/// Whether a topic may lose committed records by its own settings.
pub(super) fn is_unclean(image: &MetadataImage, topic: Uuid) -> bool {
    image
        .topics
        .by_id(topic)
        .is_some_and(|topic| &*topic.name == UNCLEAN_TOPIC)
}

impl Seen {
    fn of(node: usize, observer: &Observer) -> Option<Self> {
        let (replicas, image) = (observer.replicas().into_iter().collect(), observer.image()?);
        Some(Self {
            node,
            image,
            replicas,
        })
    }

    /// Whether the broker is not fenced, and of no earlier life than the newest that is registered.
    fn is_as_registered(&self, newest: &MetadataImage) -> bool {
        let id = node_id(self.node);
        let registered = |image: &MetadataImage| {
            image
                .cluster
                .broker(id)
                .filter(|broker| broker.is_active())
                .map(|broker| broker.epoch)
        };
        registered(newest).is_some() && registered(newest) == registered(&self.image)
    }

    /// A replica whose directory is lost stays in the ELR, but is never elected.
    fn is_claimed_by(&self, partition: &Partition, image: &MetadataImage) -> bool {
        let id = node_id(self.node);
        let place = image.cluster.broker(id).zip(partition.directory(id));
        let is_online = place.is_some_and(|(broker, dir)| broker.has_online_directory(dir));
        partition.isr.contains(&id) || partition.elr.contains(&id) && is_online
    }
}
