//! Input topics that gain partitions.
//!
//! Rows behind a repartition topic stay valid as long as that topic keeps its partition count. Klamm's
//! coordinator keeps it. Apache Kafka's derives it from the input again, unless the topology specifies
//! it. All members of a group must send equal topologies, so specifying it is opt-in.

use super::StreamsError;
use super::plan::{Part, PartitionCounts, Plan};

pub(super) const JOIN_ADVICE: &str = "Give joined topics the same number of partitions. Internal topics keep their \
     partition count until the application is reset, which deletes its state";

impl Plan {
    /// Specifies the partition count of each repartition topic that would otherwise follow its input:
    /// the count that it has, or else the one that it would be created with.
    pub(super) fn fix_partition_counts(
        &mut self,
        mut counts: PartitionCounts,
    ) -> Result<(), StreamsError> {
        let topics = self
            .0
            .values()
            .flat_map(|part| &part.topics.repartition_sources);
        counts.extend(topics.filter_map(|topic| Some((topic.name.clone(), topic.partitions?))));
        // A repartition topic may feed another one, and each pass resolves at least one more.
        for _ in 0..self.0.len() {
            for part in self.0.values() {
                let Some(tasks) = part.task_count(&counts) else {
                    continue;
                };
                for sink in &part.topics.repartition_sinks {
                    counts.entry(sink.clone()).or_insert(tasks);
                }
            }
        }

        for part in self.0.values_mut() {
            let topics = part.topics.repartition_sources.iter_mut();
            for topic in topics.filter(|topic| part.derived_topics.contains(&topic.name)) {
                let count = counts.get(&topic.name).ok_or_else(|| {
                    StreamsError::MissingTopics(format!(
                        "The input topics that feed repartition topic {} are missing.",
                        topic.name
                    ))
                })?;
                topic.partitions = Some(*count);
            }
        }
        Ok(())
    }

    /// Fails if a grown input feeds a store that has no changelog. The coordinator does not know of
    /// such a store, and assumes that all state is behind the repartition topic.
    pub(super) fn check_growth(&self, counts: &PartitionCounts) -> Result<(), StreamsError> {
        let mut unlogged = self
            .0
            .values()
            .filter(|part| part.topics.changelogs.is_empty());
        match unlogged.find_map(|part| self.misplaced_rows(part, counts)) {
            Some(reason) => Err(StreamsError::PartitionCount(reason)),
            None => Ok(()),
        }
    }

    /// Returns what to do about the partition counts that the coordinator has rejected.
    pub(super) fn partition_advice(&self, group: &str, counts: &PartitionCounts) -> String {
        let parts = || self.0.values();
        if let Some(advice) = parts().find_map(|part| self.misplaced_rows(part, counts)) {
            return advice;
        }
        if parts().all(|part| self.outgrown_count(part, counts).is_none()) {
            return JOIN_ADVICE.to_owned();
        }
        format!(
            "An input topic has gained partitions, and the coordinator expects the repartition topic \
             to match. To keep the state, stop all instances, run `klamm streams reset {group} \
             --topology-only --execute`, and start them with klamm.fixed.repartition.topics=true"
        )
    }

    /// Returns the reason and the remedy if the sub-topology has stores directly on a grown input.
    fn misplaced_rows(&self, part: &Part, counts: &PartitionCounts) -> Option<String> {
        let store = part.stores.first()?;
        let (input, now) = largest_input(part, counts)?;
        let mut changelogs = part.topics.changelogs.iter();
        let before = changelogs
            .find_map(|topic| counts.get(&topic.name).copied())
            .or_else(|| self.outgrown_count(part, counts))?;

        (before < now).then(|| {
            format!(
                "Topic {input} has {now} partitions and store {store} has {before}, so keys would be routed to \
                 partitions that do not hold their state. To keep the state, read the topic as a stream followed by \
                 `repartition(Repartitioned::default().partitions({before}))`, keep the stores' names, stop all \
                 instances and run `klamm streams reset APPLICATION --topology-only --execute`. See \
                 `klamm manual streams-running`"
            )
        })
    }

    /// Returns the partition count of a repartition topic that the sub-topology's input has outgrown.
    fn outgrown_count(&self, part: &Part, counts: &PartitionCounts) -> Option<i32> {
        let (_, now) = largest_input(part, counts)?;
        let derived = self.0.values().flat_map(|reader| &reader.derived_topics);
        derived
            .filter(|topic| part.topics.repartition_sinks.contains(topic))
            .filter_map(|topic| counts.get(topic).copied())
            .find(|count| *count < now)
    }
}

fn largest_input<'p>(part: &'p Part, counts: &PartitionCounts) -> Option<(&'p String, i32)> {
    let inputs = part.topics.source_topics.iter();
    inputs
        .filter_map(|topic| Some((topic, *counts.get(topic)?)))
        .max_by_key(|(_, count)| *count)
}
