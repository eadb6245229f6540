//! The offsets that a thread has committed, as a floor for those that a coordinator reports later.
//!
//! Stores are restored to the end of their changelogs. A task that read its input from a lower offset than
//! its last commit would therefore process records twice.

use std::collections::BTreeMap;
use std::sync::Arc;

use klamm_client::{GroupOffset, TopicPartition, Uuid};

#[derive(Default)]
pub(super) struct OwnCommits {
    offsets: BTreeMap<TopicPartition, i64>,
    /// The ids that the topics had at the last look-up.
    topic_ids: BTreeMap<Arc<str>, Uuid>,
    /// Whether the thread has left its group since its last commit. A coordinator that knows its new
    /// membership knows that commit too, unless the commit is lost.
    pub has_rejoined: bool,
}

/// A partition whose offset at the coordinator is below the thread's own commit.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct StaleOffset {
    pub partition: TopicPartition,
    pub committed: i64,
    pub found: Option<i64>,
}

impl OwnCommits {
    pub(super) fn note(&mut self, offsets: BTreeMap<TopicPartition, GroupOffset>) {
        self.offsets.extend(
            offsets
                .into_iter()
                .map(|(partition, committed)| (partition, committed.offset)),
        );
        self.has_rejoined = false;
    }

    pub(super) fn forget(&mut self) {
        self.offsets.clear();
    }

    /// Forgets the offsets of topics that were deleted or created again.
    pub(super) fn note_topics(&mut self, ids: &BTreeMap<Arc<str>, Uuid>) {
        self.offsets.retain(|partition, _| {
            ids.get(&partition.topic) == self.topic_ids.get(&partition.topic)
        });
        self.topic_ids.clone_from(ids);
    }

    /// Returns the first input for which the coordinator has reported a lower offset than the
    /// thread has committed, or no offset.
    pub(super) fn behind(
        &self,
        mut inputs: impl Iterator<Item = TopicPartition>,
        told: &BTreeMap<TopicPartition, GroupOffset>,
    ) -> Option<StaleOffset> {
        inputs.find_map(|partition| {
            let committed = *self.offsets.get(&partition)?;
            let found = told.get(&partition).map(|told| told.offset);
            (found < Some(committed)).then_some(StaleOffset {
                partition,
                committed,
                found,
            })
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_commit_is_a_floor_until_its_topic_is_created_again() {
        let partition = TopicPartition::new("t", 0);
        let at = |offset| BTreeMap::from([(partition.clone(), GroupOffset::new(offset))]);
        let ids = |id| BTreeMap::from([(Arc::<str>::from("t"), Uuid::from_u128(id))]);
        let found = |own: &OwnCommits, told: BTreeMap<TopicPartition, GroupOffset>| {
            own.behind([partition.clone()].into_iter(), &told)
                .map(|behind| behind.found)
        };
        let mut own = OwnCommits::default();
        own.note_topics(&ids(1));
        own.note(at(7));
        own.note_topics(&ids(1));
        assert_eq!(
            [7, 8, 6].map(|offset| found(&own, at(offset))),
            [None, None, Some(Some(6))]
        );
        assert_eq!(found(&own, BTreeMap::new()), Some(None));
        own.note_topics(&ids(2));
        assert_eq!(found(&own, BTreeMap::new()), None);
    }
}
