//! Knows which partitions can be written, and chooses the partition of a delivery by that.
//!
//! All tasks share one transaction, so one write that waits for its replicas would fail the deliveries of all.

use std::collections::BTreeMap;

use klamm_client::{ConfigEntry, Topic, partition_for_key};

/// Returns a topic's `min.insync.replicas`; 1 if its settings cannot be seen.
pub(crate) fn min_isr(settings: &[ConfigEntry]) -> usize {
    settings
        .iter()
        .find(|setting| setting.name == "min.insync.replicas")
        .and_then(|setting| setting.value.as_deref()?.trim().parse().ok())
        .unwrap_or(1)
}

/// A topic's partitions at the last look-up.
#[derive(Debug, Default)]
pub(crate) struct Partitions {
    count: i32,
    /// For each one that refuses writes, a sentence that says why.
    unwritable: BTreeMap<i32, String>,
}

impl Partitions {
    pub(crate) fn of(topic: &Topic, min_isr: usize) -> Self {
        let unwritable = topic.partitions.iter().filter_map(|partition| {
            let name = format!("{}-{}", topic.name, partition.index);
            let in_sync = partition.isr.len();
            let reason = if partition.leader.is_none() {
                format!("{name} has no leader")
            } else if in_sync < min_isr.min(partition.replicas.len()) {
                format!("{name} has {in_sync} of the {min_isr} in-sync replicas that min.insync.replicas requires")
            } else {
                return None;
            };
            Some((partition.index, reason))
        });
        Self {
            count: topic.partitions.len() as i32,
            unwritable: unwritable.collect(),
        }
    }

    pub(crate) fn count(&self) -> i32 {
        self.count
    }

    /// Returns why a partition refuses writes; `None` if it takes them.
    pub(crate) fn obstacle(&self, partition: i32) -> Option<&str> {
        self.unwritable.get(&partition).map(String::as_str)
    }

    pub(crate) fn first_obstacle(&self) -> Option<&str> {
        self.unwritable.values().next().map(String::as_str)
    }

    /// Returns the partition for a record of an inbox's partition; `None` leaves it to the producer.
    ///
    /// # Errors
    /// The reason why the record has to wait.
    pub(crate) fn choose(&self, key: Option<&[u8]>, own: Option<i32>) -> Result<Option<i32>, &str> {
        let Some(any_reason) = self.first_obstacle() else {
            return Ok(own);
        };

        let bound = own.or_else(|| Some(partition_for_key(key?, self.count)));
        let Some(bound) = bound else {
            let writable = (0..self.count).find(|index| !self.unwritable.contains_key(index));
            return writable.map(Some).ok_or(any_reason);
        };
        match self.unwritable.get(&bound) {
            Some(reason) => Err(reason),
            None => Ok(Some(bound)),
        }
    }

    /// Returns the partition with the inbox partition's number if both topics have equally many. A record then stays
    /// with the partition that its producer has chosen, by whichever hash.
    pub(crate) fn counterpart(&self, inbox_partition: i32, inbox_count: i32) -> Option<i32> {
        (self.count == inbox_count).then_some(inbox_partition)
    }
}

/// The inbox and the changelogs at the last look-up.
#[derive(Default)]
pub(crate) struct OwnTopics {
    pub(crate) inbox: Partitions,
    pub(crate) changelogs: Vec<Partitions>,
    /// The changelogs grow first, so this may count partitions that the inbox is about to get.
    pub(crate) task_count: i32,
}

impl OwnTopics {
    /// Returns whether this partition of the inbox exists and takes writes.
    pub(crate) fn takes_writes(&self, partition: i32) -> bool {
        partition < self.inbox.count() && self.inbox.obstacle(partition).is_none()
    }

    /// Returns whether the task of this partition has to rest, since it could not write its changelogs.
    pub(crate) fn holds_task(&self, partition: i32) -> bool {
        self.changelogs
            .iter()
            .any(|changelog| changelog.obstacle(partition).is_some())
    }

    pub(crate) fn first_obstacle(&self) -> Option<&str> {
        let mut topics = [&self.inbox].into_iter().chain(&self.changelogs);
        topics.find_map(Partitions::first_obstacle)
    }
}

#[cfg(test)]
mod tests {
    use klamm_client::{Partition, Uuid};

    use super::*;

    #[test]
    fn only_the_records_of_an_unwritable_partition_wait() {
        let partitions = (0..)
            .zip([vec![1], vec![1, 2]])
            .map(|(index, isr)| Partition {
                index,
                leader: Some(1),
                leader_epoch: 0,
                replicas: vec![1, 2],
                isr,
                offline: Vec::new(),
            });
        let topic = Topic {
            name: "mails".into(),
            id: Uuid::ZERO,
            is_internal: false,
            partitions: partitions.collect(),
        };
        assert_eq!(Partitions::of(&topic, 1).choose(None, None), Ok(None));

        let partitions = Partitions::of(&topic, 2);
        assert!(
            partitions
                .choose(None, Some(0))
                .unwrap_err()
                .contains("mails-0 has 1 of the 2")
        );
        assert_eq!(partitions.choose(None, Some(1)), Ok(Some(1)));
        assert_eq!(partitions.choose(None, None), Ok(Some(1)));
        for key in [b"a", b"b", b"c", b"d"] {
            let may_go = partition_for_key(key, 2) == 1;
            assert_eq!(partitions.choose(Some(key), None).is_ok(), may_go);
        }
    }
}
