//! Brokers that leave their ISRs without a report of their health: those that nothing reaches, and those of release
//! 75f4ba5, which decide by themselves to step down. The code calls that giving way. `sick_brokers` decides for all others.
//!
//! Invariant: giving way never takes the last in-sync replica of a partition, so it never leaves one without
//! a leader and never causes an unclean election.

use klamm_metadata::partition::{Partition, effective_min_isr};
use klamm_metadata::{MetadataRecord, Topic, TopicIdPartition};
use klamm_protocol::ErrorCode;
use klamm_protocol::messages::alter_partition_request::PartitionData;
use klamm_protocol::messages::{BrokerHeartbeatRequest, BrokerHeartbeatResponse};

use crate::brokers::BrokerEvent;
use crate::refusal::Refusal;
use crate::state::{Controller, Decision};

/// The broker epoch with which a replica names itself in AlterPartition to leave the ISR. Apache Kafka's
/// controller refuses it, and changes nothing.
pub const LEAVING_EPOCH: i64 = -2;

impl Controller {
    /// Answers the heartbeat of an active broker that asks to be fenced while some partitions need
    /// it. The broker leaves the other ISRs, and stays unfenced. Returns `None` for any other
    /// heartbeat, which is for [`Self::heartbeat`].
    pub fn give_way(
        &self,
        request: &BrokerHeartbeatRequest,
    ) -> Option<Decision<BrokerHeartbeatResponse>> {
        let broker = self
            .broker_of_epoch(request.broker_id, request.broker_epoch)
            .ok()?;
        if !request.want_fence || request.want_shut_down || !broker.is_active() {
            return None;
        }

        let mut records = self.leave_where_spared(broker.id)?;
        // Failed directories wait for the next heartbeat if there are records. Both would change
        // the same partitions, computed from the same image.
        if records.is_empty() {
            self.directories_reported(broker, request, &mut records);
        }

        let response = BrokerHeartbeatResponse {
            is_caught_up: true,
            is_fenced: false,
            ..Default::default()
        };
        Some(Decision::new(records, response))
    }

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

    /// Takes the sender of a proposal out of the ISR, whether it leads or follows. It must have seen the
    /// partition as it is, so that of two replicas that leave at once the second decides again.
    pub(crate) fn leave_isr(
        &self,
        broker_id: i32,
        topic: &Topic,
        proposal: &PartitionData,
        records: &mut Vec<MetadataRecord<'static>>,
    ) -> Result<(), Refusal> {
        let partition = self.partition(topic, proposal.partition_index)?;
        if proposal.partition_epoch != partition.partition_epoch {
            return Err(Refusal::new(
                ErrorCode::INVALID_UPDATE_VERSION,
                "the partition's state has changed since the request was sent",
            ));
        }
        if !partition.isr.contains(&broker_id) || self.successors(partition, broker_id) == 0 {
            let message =
                "the replica is not in the ISR, or no other in-sync replica can take over";
            return Err(Refusal::new(ErrorCode::OPERATION_NOT_ATTEMPTED, message));
        }

        let id = TopicIdPartition {
            topic_id: topic.id,
            partition: proposal.partition_index,
        };
        self.change_partitions(BrokerEvent::Leaves(broker_id), [id], records);
        Ok(())
    }

    /// Counts the other in-sync replicas that could lead.
    pub(crate) fn successors(&self, partition: &Partition, broker_id: i32) -> usize {
        let others = partition.isr.iter().filter(|id| **id != broker_id);
        others
            .filter(|id| self.may_lead(partition, **id, self.is_active(**id)))
            .count()
    }
}

/// Whether the sender of a proposal asks to leave the ISR.
pub fn is_leaving(broker_id: i32, proposal: &PartitionData) -> bool {
    proposal
        .new_isr_with_epochs
        .iter()
        .any(|replica| replica.broker_id == broker_id && replica.broker_epoch == LEAVING_EPOCH)
}
