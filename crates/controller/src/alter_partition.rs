//! AlterPartition: a leader proposes its in-sync replicas, and must have seen the partition as it is
//! (KIP-497, KIP-704, KIP-903).

use std::collections::BTreeSet;

use klamm_metadata::partition::{LeaderRecoveryState, NO_LEADER_CHANGE, Partition};
use klamm_metadata::{MetadataRecord, Topic, TopicIdPartition};
use klamm_protocol::messages::alter_partition_request::PartitionData;
use klamm_protocol::messages::alter_partition_response::{
    PartitionData as PartitionResult, TopicData as TopicResult,
};
use klamm_protocol::messages::{AlterPartitionRequest, AlterPartitionResponse};
use klamm_protocol::{ErrorCode, Uuid};

use crate::elections::recovery_state;
use crate::partition_change::{Election, PartitionChange};
use crate::refusal::Refusal;
use crate::state::{Controller, Decision};

/// The broker epoch of a proposal that does not name an incarnation.
const ANY_BROKER_EPOCH: i64 = -1;

/// A replica that a leader proposes for the ISR.
#[derive(Clone, Copy)]
struct ProposedReplica {
    id: i32,
    /// The incarnation of the broker that the leader saw fetching. A later one may have lost records.
    epoch: i64,
}

impl Controller {
    /// Changes the in-sync replicas that the leaders propose.
    pub fn alter_partition(
        &self,
        request: &AlterPartitionRequest,
    ) -> Decision<AlterPartitionResponse> {
        if let Err(Refusal { code, .. }) =
            self.broker_of_epoch(request.broker_id, request.broker_epoch)
        {
            let response = AlterPartitionResponse {
                error_code: code,
                ..Default::default()
            };
            return Decision::nothing(response);
        }

        let mut records = Vec::new();
        let mut response = AlterPartitionResponse::default();
        for wanted in &request.topics {
            let topic = self.image.topics.by_id(wanted.topic_id);
            let results = wanted.partitions.iter().map(|proposal| {
                let result = topic.map_or(Err(unknown_topic(wanted.topic_id)), |topic| {
                    self.alter_isr(request.broker_id, topic, proposal, &mut records)
                });
                result.unwrap_or_else(|refusal| PartitionResult {
                    partition_index: proposal.partition_index,
                    error_code: refusal.code,
                    ..PartitionResult::default()
                })
            });
            let partitions = results.collect();
            response.topics.push(TopicResult {
                topic_id: wanted.topic_id,
                partitions,
            });
        }
        Decision::new(records, response)
    }

    fn alter_isr(
        &self,
        broker_id: i32,
        topic: &Topic,
        proposal: &PartitionData,
        records: &mut Vec<MetadataRecord<'static>>,
    ) -> Result<PartitionResult, Refusal> {
        let id = TopicIdPartition {
            topic_id: topic.id,
            partition: proposal.partition_index,
        };
        let partition = self.partition(topic, proposal.partition_index)?;
        let isr = proposed_isr(proposal);
        let recovery = recovery_state(proposal.leader_recovery_state)?;
        // The epochs come first. A stale proposal may name replicas that are gone, and must be
        // refused as stale, not as invalid.
        check_epochs(broker_id, partition, proposal)?;
        check_isr(partition, &isr, recovery)?;
        self.check_eligible(&isr)?;
        // A replica whose broker reports a failed disk looks caught up while the partition is idle. It stays out as
        // long as enough healthier replicas are in sync.
        if let Some(sick) = isr
            .iter()
            .find(|replica| self.is_kept_out(topic, partition, replica.id))
        {
            let message = format!("replica {} cannot write to its disk", sick.id);
            return Err(Refusal::new(ErrorCode::INELIGIBLE_REPLICA, message));
        }

        // The new ISR can complete a reassignment that removes the leader, so the change may hold an election.
        // There is no record if nothing changes.
        let is_acceptable = |broker| self.may_lead(partition, broker, self.is_active(broker));
        let record = self.with_rules(topic, &is_acceptable, |rules| {
            let mut change = PartitionChange::of(partition, rules);
            if self.unclean_election_enabled(topic) {
                change.election = Election::Unclean;
            }
            change.isr = isr.iter().map(|replica| replica.id).collect();
            change.recovery = recovery;
            // The offset says nothing about a replica that this very proposal removes.
            let offset = proposal.klamm_dropped_end_offset;
            change.dropped_end_offset =
                (offset >= 0 && change.isr == *partition.isr).then_some(offset);
            change.record(id)
        });
        let Some(record) = record else {
            return Ok(altered(proposal.partition_index, partition));
        };

        let lead_moves = record.leader != NO_LEADER_CHANGE && record.leader != broker_id;
        let after = partition.merge(&record);
        records.push(MetadataRecord::PartitionChange(record));
        if lead_moves {
            // The change completed a reassignment that moves the leadership, so the old leader must
            // refresh its metadata.
            return Err(Refusal::new(
                ErrorCode::NEW_LEADER_ELECTED,
                "the partition has a new leader",
            ));
        }

        let contradiction = |error: klamm_metadata::partition::PartitionError| {
            Refusal::new(ErrorCode::UNKNOWN_SERVER_ERROR, error.to_string())
        };
        Ok(altered(
            proposal.partition_index,
            &after.map_err(contradiction)?,
        ))
    }

    fn check_eligible(&self, isr: &[ProposedReplica]) -> Result<(), Refusal> {
        let reason = |&ProposedReplica { id, epoch }: &ProposedReplica| match self
            .image
            .cluster
            .broker(id)
        {
            None => Some(format!("replica {id} is not registered")),
            Some(broker) if broker.in_controlled_shutdown => {
                Some(format!("replica {id} is shutting down"))
            }
            Some(broker) if broker.fenced => Some(format!("replica {id} is fenced")),
            Some(broker) if epoch != ANY_BROKER_EPOCH && epoch != broker.epoch => Some(format!(
                "replica {id} has broker epoch {}, not {epoch}",
                broker.epoch
            )),
            Some(_) => None,
        };
        match isr.iter().find_map(reason) {
            Some(message) => Err(Refusal::new(ErrorCode::INELIGIBLE_REPLICA, message)),
            None => Ok(()),
        }
    }
}

/// Returns the proposed ISR. A request has it with broker epochs from version 3 on, and without
/// them before.
fn proposed_isr(proposal: &PartitionData) -> Vec<ProposedReplica> {
    if proposal.new_isr_with_epochs.is_empty() {
        return proposal
            .new_isr
            .iter()
            .map(|&id| ProposedReplica {
                id,
                epoch: ANY_BROKER_EPOCH,
            })
            .collect();
    }
    proposal
        .new_isr_with_epochs
        .iter()
        .map(|broker| ProposedReplica {
            id: broker.broker_id,
            epoch: broker.broker_epoch,
        })
        .collect()
}

/// Checks that the leader has seen the partition as it is. A higher epoch means that this
/// controller is no longer the active one. A lower one means that the leader has to wait for its
/// metadata.
fn check_epochs(
    broker_id: i32,
    partition: &Partition,
    proposal: &PartitionData,
) -> Result<(), Refusal> {
    let refused = |code, message: &str| Err(Refusal::new(code, message));
    if proposal.leader_epoch > partition.leader_epoch
        || proposal.partition_epoch > partition.partition_epoch
    {
        return refused(
            ErrorCode::NOT_CONTROLLER,
            "the request has a newer epoch for the partition than this controller knows",
        );
    }
    if proposal.leader_epoch < partition.leader_epoch {
        return refused(ErrorCode::FENCED_LEADER_EPOCH, "the leader epoch is stale");
    }
    if broker_id != partition.leader {
        return refused(
            ErrorCode::INVALID_REQUEST,
            "only the partition's leader can change its ISR",
        );
    }
    if proposal.partition_epoch < partition.partition_epoch {
        return refused(
            ErrorCode::INVALID_UPDATE_VERSION,
            "the partition epoch is stale",
        );
    }
    Ok(())
}

fn check_isr(
    partition: &Partition,
    isr: &[ProposedReplica],
    recovery: LeaderRecoveryState,
) -> Result<(), Refusal> {
    use LeaderRecoveryState::{Recovered, Recovering};
    let invalid = |message: &str| Err(Refusal::new(ErrorCode::INVALID_REQUEST, message));
    let ids: BTreeSet<i32> = isr.iter().map(|replica| replica.id).collect();

    if isr.is_empty() || ids.len() < isr.len() {
        return invalid("the ISR is empty, or lists a replica twice");
    }
    if isr
        .iter()
        .any(|replica| !partition.replicas.contains(&replica.id))
    {
        return invalid("the ISR includes a broker that is not a replica");
    }
    if !isr.iter().any(|replica| replica.id == partition.leader) {
        return invalid("the ISR does not include the leader");
    }

    if recovery == Recovering && isr.len() > 1 {
        return invalid("the ISR cannot include followers while the leader is recovering");
    }
    if recovery == Recovering && partition.leader_recovery_state == Recovered {
        return invalid("a leader that has recovered cannot return to the recovering state");
    }
    Ok(())
}

fn altered(partition_index: i32, partition: &Partition) -> PartitionResult {
    PartitionResult {
        partition_index,
        error_code: ErrorCode::NONE,
        leader_id: partition.leader,
        leader_epoch: partition.leader_epoch,
        isr: partition.isr.to_vec(),
        leader_recovery_state: partition.leader_recovery_state.code(),
        partition_epoch: partition.partition_epoch,
    }
}

fn unknown_topic(id: Uuid) -> Refusal {
    Refusal::new(ErrorCode::UNKNOWN_TOPIC_ID, format!("no topic has id {id}"))
}
