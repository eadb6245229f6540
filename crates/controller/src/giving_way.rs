//! Brokers that nothing reaches leave their ISRs without a report of their health. The code calls that giving way.
//! `sick_brokers` decides for all others.
//!
//! Invariant: giving way never takes the last in-sync replica of a partition, so it never leaves one without
//! a leader and never causes an unclean election.

use klamm_metadata::partition::{Partition, effective_min_isr};
use klamm_metadata::{MetadataRecord, TopicIdPartition};

use crate::brokers::BrokerEvent;
use crate::state::{Controller, Decision};

impl Controller {
    /// Fences an unreachable broker before its session expires. While some partitions need it, it
    /// only leaves the other ISRs. A later incarnation is not affected.
    pub fn fence_unreachable(&self, broker_id: i32, broker_epoch: i64) -> Decision<()> {
        if self.broker_of_epoch(broker_id, broker_epoch).is_err() {
            return Decision::nothing(());
        }
        match self.leave_where_spared(broker_id) {
            Some(records) => Decision::new(records, ()),
            None => self.fence_overdue(broker_id),
        }
    }

    /// Returns the records by which a broker leaves the ISRs that keep `min.insync.replicas` without it.
    /// `None` if all of them do.
    fn leave_where_spared(&self, broker_id: i32) -> Option<Vec<MetadataRecord<'static>>> {
        let all: Vec<_> = self.index.in_sync(broker_id).collect();
        let mut spared = Vec::with_capacity(all.len());
        for of_topic in all.chunk_by(|one, next| one.topic_id == next.topic_id) {
            let Some(topic) = self.image.topics.by_id(of_topic[0].topic_id) else {
                continue;
            };
            let min_insync_replicas = self.min_insync_replicas(topic);
            let is_spared = |id: &&TopicIdPartition| {
                topic.partition(id.partition).is_some_and(|partition| {
                    let min_isr = effective_min_isr(min_insync_replicas, partition.replicas.len());
                    self.successors(partition, broker_id) >= min_isr
                })
            };
            spared.extend(of_topic.iter().filter(is_spared));
        }
        if spared.len() == all.len() {
            return None;
        }

        let mut records = Vec::new();
        self.change_partitions(BrokerEvent::Leaves(broker_id), spared, &mut records);
        Some(records)
    }

    /// Counts the other in-sync replicas that could lead.
    pub(crate) fn successors(&self, partition: &Partition, broker_id: i32) -> usize {
        let others = partition.isr.iter().filter(|id| **id != broker_id);
        others
            .filter(|id| self.may_lead(partition, **id, self.is_active(**id)))
            .count()
    }
}
