//! An offset belongs to the topic that it was read from. A topic that is deleted and created again is another one,
//! and would lose its first records if it were given the former topic's offsets.
//!
//! Newer brokers take a commit by the topic's id, and refuse that of a former topic. Older ones take it by name, so
//! the coordinator's broker is asked which id the name has.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use klamm_protocol::Uuid;

use super::offsets::GroupOffset;
use crate::cluster::{Cluster, Metadata, Topics, metadata_request};
use crate::connection::Connection;
use crate::{RequestError, TopicPartition};

/// The ids of some partitions' topics; none is zero. Two partitions of one name may be in different topics.
pub type TopicIds = BTreeMap<TopicPartition, Uuid>;

/// One topic's part of a commit.
pub(crate) struct TopicOffsets<'o> {
    pub(crate) name: Arc<str>,
    /// Zero in a commit by name.
    pub(crate) id: Uuid,
    pub(crate) partitions: Vec<(i32, &'o GroupOffset)>,
}

/// The topics that a commit names: those that were read from, or else those of the cached metadata.
pub(crate) struct CommitTopics<'t> {
    pub(crate) read_from: &'t TopicIds,
    pub(crate) metadata: Arc<Metadata>,
}

impl CommitTopics<'_> {
    fn id(&self, partition: &TopicPartition) -> Uuid {
        let cached = || {
            self.metadata
                .topic(&partition.topic)
                .map_or(Uuid::ZERO, |topic| topic.id)
        };
        self.read_from
            .get(partition)
            .copied()
            .unwrap_or_else(cached)
    }

    pub(crate) fn knows_ids(&self, offsets: &BTreeMap<TopicPartition, GroupOffset>) -> bool {
        offsets
            .keys()
            .all(|partition| !self.id(partition).is_zero())
    }

    pub(crate) fn group<'o>(
        &self,
        offsets: impl Iterator<Item = (&'o TopicPartition, &'o GroupOffset)>,
        is_by_id: bool,
    ) -> Vec<TopicOffsets<'o>> {
        let mut topics = BTreeMap::<_, Vec<_>>::new();
        for (partition, offset) in offsets {
            let id = if is_by_id {
                self.id(partition)
            } else {
                Uuid::ZERO
            };
            topics
                .entry((Arc::clone(&partition.topic), id))
                .or_default()
                .push((partition.partition, offset));
        }

        topics
            .into_iter()
            .map(|((name, id), partitions)| TopicOffsets {
                name,
                id,
                partitions,
            })
            .collect()
    }

    /// Returns the partitions that were read from a former topic, with the ids that their topics have now. The
    /// coordinator's own broker is asked, since another one may lag behind it.
    pub(crate) async fn replaced(
        &self,
        coordinator: &Connection,
    ) -> Result<TopicIds, RequestError> {
        if self.read_from.is_empty() {
            return Ok(TopicIds::new());
        }
        let names = names_of(self.read_from.keys());
        let response = coordinator
            .call(&metadata_request(
                Topics::Named(&names),
                /* allow_auto_topic_creation */ false,
            ))
            .await?;

        let now = Metadata::default().updated(&response, /* all_topics */ false, 0);
        let other_id = |(partition, id): (&TopicPartition, &Uuid)| {
            let current = now.topic(&partition.topic)?.id;
            (current != *id && !current.is_zero()).then(|| (partition.clone(), current))
        };
        Ok(self.read_from.iter().filter_map(other_id).collect())
    }
}

/// Refreshes the cached ids of these topics after a broker has refused one, for the next attempt.
pub(crate) async fn refresh(cluster: &Cluster, names: &[Arc<str>]) {
    if !names.is_empty()
        && let Err(error) = cluster.fetch_topics(names).await
    {
        tracing::debug!(%error, "could not refresh topic ids");
    }
}

pub(crate) fn names_of<'p>(partitions: impl Iterator<Item = &'p TopicPartition>) -> Vec<Arc<str>> {
    let names: BTreeSet<_> = partitions
        .map(|partition| Arc::clone(&partition.topic))
        .collect();
    names.into_iter().collect()
}
