//! Fetching from followers (KIP-392): sans-IO.
//!
//! A leader that is told the consumer's rack may name a replica in place of records. From that
//! replica only records are trusted. After any error the leader is asked again, since a follower
//! may merely lag.

use std::collections::BTreeMap;

use crate::TopicPartition;
use crate::cluster::Metadata;

/// The consumer names no rack for so long after a follower has failed. The leader would name the same one again.
const LEADERS_ONLY_MS: i64 = 30_000;

#[derive(Debug, Default)]
pub(super) struct ReadReplicas {
    named: BTreeMap<TopicPartition, PreferredReplica>,
    leaders_only_until_ms: Option<i64>,
}

#[derive(Debug)]
struct PreferredReplica {
    node: i32,
    until_ms: i64,
}

impl ReadReplicas {
    /// Returns whether fetches should name the rack.
    pub(super) fn are_wanted(&self, now_ms: i64) -> bool {
        self.leaders_only_until_ms
            .is_none_or(|until_ms| now_ms >= until_ms)
    }

    /// Takes the replica that a leader has named.
    pub(super) fn name(&mut self, partition: &TopicPartition, node: i32, until_ms: i64) {
        self.named
            .insert(partition.clone(), PreferredReplica { node, until_ms });
    }

    /// Returns the replica to fetch from in place of the leader, as long as it is known to be in sync.
    pub(super) fn of(
        &self,
        partition: &TopicPartition,
        metadata: &Metadata,
        now_ms: i64,
    ) -> Option<i32> {
        let PreferredReplica { node, .. } = self
            .named
            .get(partition)
            .filter(|named| now_ms < named.until_ms)?;
        let is_in_sync = metadata
            .partition(&partition.topic, partition.partition)?
            .isr
            .contains(node);
        (is_in_sync && metadata.brokers.contains_key(node)).then_some(*node)
    }

    /// Notes that a node has not served a partition. Returns whether it was asked in place of the leader.
    pub(super) fn failed(&mut self, partition: &TopicPartition, node: i32, now_ms: i64) -> bool {
        let is_replica = self
            .named
            .remove(partition)
            .is_some_and(|named| named.node == node);
        if is_replica {
            self.leaders_only_until_ms = Some(now_ms + LEADERS_ONLY_MS);
        }
        is_replica
    }
}
