//! The committed records that prove a topic to be deleted, or a replica to have left this node.
//!
//! Only such a proof lets a folder expire. That a snapshot lacks a topic is none: the snapshot may come from a quorum
//! that was recovered from an older copy, and the folder may be the last copy of its records.

use std::collections::VecDeque;
use std::sync::Arc;

use klamm_metadata::configs::{ConfigMap, ConfigResource};
use klamm_metadata::loader::Published;
use klamm_metadata::{MetadataImage, Topic, TopicIdPartition};
use parking_lot::Mutex;

use crate::events::{Event, EventKind};

/// The proofs that the replicas have not followed yet, in the order of the log.
#[derive(Default)]
pub(crate) struct Deletions(Mutex<VecDeque<Deletion>>);

/// One proof.
pub(crate) struct Deletion {
    /// The last offset of its batch.
    pub(crate) metadata_offset: i64,
    /// The time of that batch.
    pub(crate) timestamp_ms: i64,
    pub(crate) deleted: DeletedResource,
}

/// The topic or replica that a metadata record has removed.
pub(crate) enum DeletedResource {
    /// A topic, as it was.
    Topic {
        topic: Arc<Topic>,
        settings: ConfigMap,
    },
    /// This node's replica of a partition.
    Replica {
        name: Arc<str>,
        id: TopicIdPartition,
    },
}

impl Deletions {
    /// Notes the proofs in a batch that was replayed on the image `before`.
    pub(super) fn note(&self, node_id: i32, before: &MetadataImage, after: &Published) {
        let topics = after.delta.deleted_topics.values().map(|topic| {
            let settings = before
                .configs
                .of(&ConfigResource::topic(topic.name.clone()));
            DeletedResource::Topic {
                topic: topic.clone(),
                settings: settings.cloned().unwrap_or_default(),
            }
        });

        let replicas = after.delta.changed_partitions.iter().filter_map(|&id| {
            let is_here = |image: &MetadataImage| {
                let state = image.topics.partition(id);
                state.is_some_and(|state| state.replicas.contains(&node_id))
            };
            if !is_here(before) || is_here(&after.image) {
                return None;
            }
            let name = before.topics.by_id(id.topic_id)?.name.clone();
            Some(DeletedResource::Replica { name, id })
        });

        let provenance = &after.image.provenance;
        let deletions = topics.chain(replicas).map(|deleted| Deletion {
            metadata_offset: provenance.last_offset,
            timestamp_ms: provenance.last_timestamp_ms,
            deleted,
        });
        self.0.lock().extend(deletions);
    }

    /// Takes the proofs that an image includes. Those that a later record has undone are dropped.
    pub(crate) fn take(&self, node_id: i32, image: &MetadataImage) -> Vec<Deletion> {
        let mut waiting = self.0.lock();
        let is_included =
            |deletion: &Deletion| deletion.metadata_offset <= image.provenance.last_offset;
        let count = waiting.partition_point(is_included);

        let still_holds = |deletion: &Deletion| match &deletion.deleted {
            DeletedResource::Topic { topic, .. } => image.topics.by_id(topic.id).is_none(),
            DeletedResource::Replica { id, .. } => {
                let state = image.topics.partition(*id);
                state.is_none_or(|state| !state.replicas.contains(&node_id))
            }
        };
        waiting.drain(..count).filter(still_holds).collect()
    }
}

/// Returns an event for each topic that a batch has deleted or undeleted.
pub(super) fn topic_events(Published { image, delta }: &Published) -> Vec<Event> {
    let event = |topic: &Topic, verb: &str| {
        let text = format!("topic {} with the id {} is {verb}", topic.name, topic.id);
        Event::new(EventKind::Topic, &topic.name, &text)
    };
    let deleted = delta.deleted_topics.values();

    // The partitions of a new topic begin in the leader epoch 0.
    let has_history = |topic: &&Arc<Topic>| {
        let first = topic.partition(0);
        first.is_some_and(|state| state.leader_epoch > 0)
    };
    let created = delta.created_topics.iter();
    let undeleted = created
        .filter_map(|id| image.topics.by_id(*id))
        .filter(has_history);

    deleted
        .map(|topic| event(topic, "deleted"))
        .chain(undeleted.map(|topic| event(topic, "undeleted")))
        .collect()
}

#[cfg(test)]
mod tests {
    use klamm_metadata::loader::MetadataLoader;
    use klamm_metadata::{MetadataRecord, Provenance};
    use klamm_protocol::Uuid;
    use klamm_protocol::messages::{PartitionRecord, RemoveTopicRecord, TopicRecord};

    use super::*;

    const TOPIC_ID: Uuid = Uuid([7; 16]);

    fn topic() -> MetadataRecord<'static> {
        MetadataRecord::Topic(TopicRecord {
            name: "t".into(),
            topic_id: TOPIC_ID,
        })
    }

    fn placed_on(broker_id: i32) -> MetadataRecord<'static> {
        MetadataRecord::Partition(PartitionRecord {
            topic_id: TOPIC_ID,
            replicas: vec![broker_id],
            ..PartitionRecord::default()
        })
    }

    fn removed() -> MetadataRecord<'static> {
        MetadataRecord::RemoveTopic(RemoveTopicRecord { topic_id: TOPIC_ID })
    }

    /// Replays one record a batch on node 1. Returns the offsets of the proofs in the image at `image_offset`.
    fn proofs(records: &[MetadataRecord<'static>], image_offset: usize) -> Vec<i64> {
        let deletions = Deletions::default();
        let mut loader = MetadataLoader::default();
        let mut images = Vec::new();
        for (last_offset, record) in (0..).zip(records) {
            let before = loader.image().clone();
            let provenance = Provenance {
                last_offset,
                ..Provenance::default()
            };
            let published = loader.apply(std::slice::from_ref(record), provenance);
            let published = published.unwrap().unwrap();
            deletions.note(1, &before, &published);
            images.push(published.image);
        }

        let taken = deletions.take(1, &images[image_offset]);
        taken.iter().map(|proof| proof.metadata_offset).collect()
    }

    #[test]
    fn a_proof_counts_from_its_image_on_until_a_record_undoes_it() {
        let undeleted = [topic(), placed_on(1), removed(), topic(), placed_on(1)];
        assert_eq!(proofs(&undeleted, 1), [0; 0]);
        assert_eq!(proofs(&undeleted, 2), [2]);
        assert_eq!(proofs(&undeleted, 4), [0; 0]);

        let moved_back = [topic(), placed_on(1), placed_on(2), placed_on(1)];
        assert_eq!(proofs(&moved_back, 2), [2]);
        assert_eq!(proofs(&moved_back, 3), [0; 0]);
        assert_eq!(proofs(&[topic(), placed_on(2), placed_on(3)], 2), [0; 0]);
    }
}
