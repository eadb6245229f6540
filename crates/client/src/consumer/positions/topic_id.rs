//! Ties each position to a topic id. A topic that is deleted and created again under the same name
//! is another topic.

use std::collections::BTreeMap;

use klamm_protocol::Uuid;

use super::{CommittedLookup, PartitionState, Positions, StartAt, UNKNOWN};
use crate::TopicPartition;
use crate::config::AutoOffsetReset;
use crate::consumer::ConsumeError;
use crate::group::offsets::GroupOffset;
use crate::group::topic_ids::TopicIds;

impl Positions {
    /// Takes the topic id with which a partition is about to be fetched. False if its position is in another
    /// topic. A zero id, as old brokers give, is no evidence.
    pub(crate) fn is_in_topic(&mut self, partition: &TopicPartition, id: Uuid) -> bool {
        let Some(state) = self.states.get_mut(partition) else {
            return true;
        };
        state.asked_topic_id = id;
        state.topic_id == id || state.topic_id.is_zero() || id.is_zero()
    }

    /// Moves a partition to the start of a new topic. All its records are newer than the consumer's start, so
    /// `latest` would skip them. With `auto.offset.reset=none` the application decides.
    /// Returns the former topic's id; `None` if the partition no longer has this version.
    pub(crate) fn start_in_new_topic(
        &mut self,
        partition: &TopicPartition,
        version: u64,
    ) -> Option<Uuid> {
        let before = self
            .states
            .get(partition)
            .filter(|state| state.version == version)?;
        let former = before.topic_id;
        let delivered_from = before.delivered_from();

        // This is a seek: it drops the buffered records, and makes a new state with a new version.
        self.start(partition.clone(), StartAt::Earliest);
        let state = self.states.get_mut(partition)?;
        // The former topic's offsets must not be committed for this one.
        state.processed = UNKNOWN;
        state.committed = UNKNOWN;
        // Offsets that the application commits itself are still in the topic of its last records. That is an even older
        // one than `former` if nothing of `former` was delivered.
        state.former_topic_id = Some(delivered_from);

        let version = state.version;
        // The partition delivers this error, and then waits for a seek.
        if self.limits.reset == AutoOffsetReset::None {
            self.failed(
                partition,
                version,
                ConsumeError::NoOffset {
                    partition: partition.clone(),
                },
            );
        }
        Some(former)
    }

    /// Takes the topics that committed offsets are in. A paused partition may not be fetched for a long time.
    pub(crate) fn note_committed_in(&mut self, asked: &[CommittedLookup], topic_ids: &TopicIds) {
        for CommittedLookup { partition, version } in asked {
            let state = self
                .states
                .get_mut(partition)
                .filter(|state| state.version == *version);
            if let (Some(state), Some(id)) = (state, topic_ids.get(partition)) {
                state.topic_id = *id;
            }
        }
    }

    /// Returns the topics that the positions of these partitions are in.
    pub(crate) fn topics_of_positions(
        &self,
        offsets: &BTreeMap<TopicPartition, GroupOffset>,
    ) -> TopicIds {
        self.topics_of(offsets, |state| state.topic_id)
    }

    /// Returns the topics of the records that were delivered last. The application's own offsets are in those.
    pub(crate) fn topics_of_deliveries(
        &self,
        offsets: &BTreeMap<TopicPartition, GroupOffset>,
    ) -> TopicIds {
        self.topics_of(offsets, PartitionState::delivered_from)
    }

    fn topics_of(
        &self,
        offsets: &BTreeMap<TopicPartition, GroupOffset>,
        id: fn(&PartitionState) -> Uuid,
    ) -> TopicIds {
        let ids = offsets
            .keys()
            .filter_map(|partition| Some((partition.clone(), id(self.states.get(partition)?))));
        ids.filter(|(_, id)| !id.is_zero()).collect()
    }
}

impl PartitionState {
    fn delivered_from(&self) -> Uuid {
        self.former_topic_id.unwrap_or(self.topic_id)
    }
}
