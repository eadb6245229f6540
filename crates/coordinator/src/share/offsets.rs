//! A share group's start offsets: initialising, altering and deleting the states of its partitions.
//!
//! A *state* is a partition's delivery state, which a share coordinator stores. The group only records which states
//! are initialised, being initialised, or being deleted. `change_partitions` adds that record to `records`.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use klamm_protocol::messages::alter_share_group_offsets_request::AlterShareGroupOffsetsRequestTopic;
use klamm_protocol::messages::alter_share_group_offsets_response::{
    AlterShareGroupOffsetsResponsePartition, AlterShareGroupOffsetsResponseTopic,
};
use klamm_protocol::messages::delete_share_group_offsets_response::DeleteShareGroupOffsetsResponseTopic;
use klamm_protocol::{ErrorCode, Uuid};

use super::draft::{Draft, ShareRefusal};
use super::partitions::Topics;
use super::record;
use crate::answer::{ShareStateEnd, ShareStateStart, StartingPartition};
use crate::assignor::Partitions;
use crate::cluster::ClusterView;
use crate::record::CoordinatorRecord;

type Records = Vec<CoordinatorRecord<'static>>;
/// Answers, what is to be initialised, and the records that say so.
type AlterOffsetsOutcome = (
    Vec<AlterShareGroupOffsetsResponseTopic<'static>>,
    ShareStateStart,
    Records,
);
/// Answers for topics without states, what is to be deleted, and the records that say so.
type DeleteOffsetsOutcome = (
    Vec<DeleteShareGroupOffsetsResponseTopic<'static>>,
    ShareStateEnd,
    Records,
);

impl Draft<'_> {
    /// Notes whether the states of these partitions were initialised. If not, a later heartbeat
    /// tries again.
    pub(crate) fn partitions_started(mut self, partitions: &Partitions, is_done: bool) -> Records {
        self.change_partitions(|known| known.started(partitions, is_done));
        self.records
    }

    /// AlterShareGroupOffsets: the group, which has no members, begins at these offsets.
    pub(crate) fn alter_offsets(
        mut self,
        cluster: &ClusterView,
        topics: &[AlterShareGroupOffsetsRequestTopic<'_>],
    ) -> Result<AlterOffsetsOutcome, ShareRefusal> {
        self.refuse_members()?;

        let mut starting = Topics::new();
        let mut partitions = Vec::new();
        let mut answers = Vec::new();
        for wanted in topics {
            let topic = cluster.topic(&wanted.topic_name);
            // An unknown topic counts as having no partitions, so each requested one gets the error.
            let count = topic.map_or(0, |topic| topic.partition_count() as i32);
            let mut indexes = BTreeSet::new();

            let answer = |index, error_code: ErrorCode| AlterShareGroupOffsetsResponsePartition {
                partition_index: index,
                error_code,
                error_message: error_code
                    .is_error()
                    .then(|| "there is no such topic or partition".into()),
            };
            let topic_id = topic.map_or(Uuid::ZERO, |topic| topic.id);

            let answered = wanted.partitions.iter().map(|partition| {
                let index = partition.partition_index;
                if !(0..count).contains(&index) {
                    return answer(index, ErrorCode::UNKNOWN_TOPIC_OR_PARTITION);
                }
                // If a partition is listed twice, its first offset counts.
                if indexes.insert(index) {
                    let start_offset = partition.start_offset;
                    partitions.push(StartingPartition {
                        topic_id,
                        partition: index,
                        start_offset,
                    });
                }
                answer(index, ErrorCode::NONE)
            });

            answers.push(AlterShareGroupOffsetsResponseTopic {
                topic_name: wanted.topic_name.to_string().into(),
                topic_id,
                partitions: answered.collect(),
            });
            if let Some(topic) = topic
                && !indexes.is_empty()
            {
                starting.insert(topic.id, (Arc::clone(&topic.name), indexes));
            }
        }

        // The group's record only marks the partitions as being initialised. The offsets go to the share
        // coordinators, in `partitions`.
        if !starting.is_empty() {
            // The new epoch fences writes and initialisations that were sent before this request.
            let epoch = self.state.epoch + 1;
            self.write(record::epoch(
                self.group_id,
                epoch,
                self.state.metadata_hash,
            ));
            self.change_partitions(|partitions| partitions.start(&starting));
        }
        let group_id = self.group_id.into();
        let state_epoch = self.state.epoch;
        Ok((
            answers,
            ShareStateStart {
                group_id,
                state_epoch,
                partitions,
            },
            self.records,
        ))
    }

    /// DeleteShareGroupOffsets, first half: these topics' states are to be deleted. Returns the answers for
    /// topics without any.
    pub(crate) fn end_topics(
        mut self,
        cluster: &ClusterView,
        names: &[&str],
    ) -> Result<DeleteOffsetsOutcome, ShareRefusal> {
        self.refuse_members()?;

        let known = self.partitions();
        let mut ending = BTreeMap::new();
        let mut answers = Vec::new();
        for name in names {
            let topic = cluster.topic(name);
            let partitions = topic.and_then(|topic| match known.initialized.get(&topic.id) {
                Some((_, partitions)) => Some((topic, partitions.clone())),
                // An earlier deletion did not finish. `deleting` keeps no partitions, so all are deleted.
                None if known.deleting.contains_key(&topic.id) => {
                    Some((topic, (0..topic.partition_count() as i32).collect()))
                }
                None => None,
            });

            match partitions {
                Some((topic, partitions)) => {
                    ending.insert(topic.id, (Arc::clone(&topic.name), partitions));
                }
                None => answers.push(DeleteShareGroupOffsetsResponseTopic {
                    topic_name: (*name).to_owned().into(),
                    error_code: ErrorCode::UNKNOWN_TOPIC_OR_PARTITION,
                    error_message: Some("the group has no offsets for this topic".into()),
                    ..DeleteShareGroupOffsetsResponseTopic::default()
                }),
            }
        }

        let end = self.end(ending);
        Ok((answers, end, self.records))
    }

    /// DeleteGroups, first half: all states of the group are to be deleted.
    pub(crate) fn end_all(
        mut self,
        cluster: &ClusterView,
    ) -> Result<(ShareStateEnd, Records), ShareRefusal> {
        self.refuse_members()?;
        let known = self.partitions();
        let mut ending = known.initialized.clone();

        for (topic_id, (name, partitions)) in &known.initializing {
            let (_, indexes) = ending
                .entry(*topic_id)
                .or_insert_with(|| (Arc::clone(name), BTreeSet::new()));
            indexes.extend(partitions);
        }

        for topic in known
            .deleting
            .keys()
            .filter_map(|topic_id| cluster.topic_by_id(*topic_id))
        {
            let all = (0..topic.partition_count() as i32).collect();
            ending.insert(topic.id, (Arc::clone(&topic.name), all));
        }

        // The states of deleted topics are deleted with the topics.
        ending.retain(|topic_id, _| cluster.topic_by_id(*topic_id).is_some());
        let end = self.end(ending);
        Ok((end, self.records))
    }

    fn end(&mut self, ending: Topics) -> ShareStateEnd {
        if !ending.is_empty() {
            self.change_partitions(|partitions| {
                for (topic_id, (name, _)) in &ending {
                    partitions.initializing.remove(topic_id);
                    partitions.initialized.remove(topic_id);
                    partitions.deleting.insert(*topic_id, Arc::clone(name));
                }
            });
        }

        let partitions = ending
            .into_iter()
            .map(|(topic_id, (_, partitions))| (topic_id, partitions));
        ShareStateEnd {
            group_id: self.group_id.into(),
            partitions: partitions.collect(),
        }
    }

    /// The second half: the states of these topics are gone. The same when the topics themselves are.
    pub(crate) fn topics_ended(mut self, topics: &[Uuid]) -> Records {
        if self.state.partitions.is_some() {
            self.change_partitions(|partitions| partitions.forget(topics));
        }
        self.records
    }

    /// The records that delete the group: its own last, so that a reader in between still sees a group.
    pub(crate) fn tombstones(&self) -> Records {
        let mut records = vec![record::target_epoch_tombstone(self.group_id)];
        if self.state.partitions.is_some() {
            records.push(record::partitions_tombstone(self.group_id));
        }
        records.push(record::epoch_tombstone(self.group_id));
        records
    }

    fn refuse_members(&self) -> Result<(), ShareRefusal> {
        if self.state.members.is_empty() {
            Ok(())
        } else {
            Err(ShareRefusal::NotEmpty)
        }
    }
}
