//! A position is in one topic. One that is deleted and created again under its name is another.

use klamm_protocol::Uuid;

use super::{Positions, StartAt, UNKNOWN};
use crate::TopicPartition;
use crate::config::AutoOffsetReset;
use crate::consumer::ConsumeError;

impl Positions {
    /// Takes the topic id with which a partition is about to be fetched. False if its position is in another
    /// topic. A zero id, as old brokers give, is no evidence.
    pub(crate) fn is_in_topic(&mut self, partition: &TopicPartition, id: Uuid) -> bool {
        let Some(state) = self.states.get_mut(partition) else { return true };
        state.asked_topic_id = id;
        state.topic_id == id || state.topic_id.is_zero() || id.is_zero()
    }

    /// Moves a partition to the start of a new topic. All its records are newer than the consumer's start, so
    /// `latest` would skip them. With `auto.offset.reset=none` the application decides.
    /// Returns the former topic's id; `None` if the partition no longer has this version.
    pub(crate) fn start_in_new_topic(&mut self, partition: &TopicPartition, version: u64) -> Option<Uuid> {
        let former = self.states.get(partition).filter(|state| state.version == version)?.topic_id;
        self.start(partition.clone(), StartAt::Earliest);
        let state = self.states.get_mut(partition)?;
        // The former topic's offsets must not be committed for this one.
        (state.processed, state.committed) = (UNKNOWN, UNKNOWN);
        let version = state.version;
        if self.limits.reset == AutoOffsetReset::None {
            self.failed(partition, version, ConsumeError::NoOffset { partition: partition.clone() });
        }
        Some(former)
    }
}
