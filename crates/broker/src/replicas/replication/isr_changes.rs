//! Sends the ISR changes that this broker's leaders propose to the controller. One AlterPartition
//! request is in flight at a time, and it carries all proposals that were waiting.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use klamm_metadata::TopicIdPartition;
use klamm_protocol::ErrorCode;
use klamm_protocol::messages::alter_partition_request::{BrokerState, PartitionData, TopicData};
use klamm_protocol::messages::alter_partition_response::PartitionData as PartitionAnswer;
use klamm_protocol::messages::{AlterPartitionRequest, AlterPartitionResponse};
use klamm_replica::{IsrProposal, ProposalAnswer};
use parking_lot::Mutex;
use tokio::sync::Notify;

use crate::limits::{ISR_CHANGE_MS_MAX, ISR_CHANGE_RETRY_MS};
use crate::replicas::Replicas;
use crate::replicas::catching_up::prepare_completion;
use crate::replicas::partition::Partition;

type Proposals = BTreeMap<TopicIdPartition, (Arc<Partition>, IsrProposal)>;

/// Proposals that wait for the next request. Each partition has one at most.
#[derive(Default)]
pub(crate) struct IsrChanges {
    waiting: Mutex<Proposals>,
    woken: Notify,
}

impl IsrChanges {
    /// Has a proposal sent to the controller.
    pub(crate) fn propose(&self, partition: Arc<Partition>, proposal: IsrProposal) {
        let id = TopicIdPartition {
            topic_id: partition.topic_id(),
            partition: partition.index(),
        };
        self.waiting.lock().insert(id, (partition, proposal));
        self.woken.notify_one();
    }

    fn take(&self) -> Proposals {
        std::mem::take(&mut *self.waiting.lock())
    }
}

/// Sends what is proposed, for ever.
pub(crate) async fn send_all(replicas: Arc<Replicas>) {
    loop {
        replicas.isr_changes().woken.notified().await;
        let proposals = replicas.isr_changes().take();
        if !proposals.is_empty() {
            send(&replicas, proposals).await;
        }
    }
}

async fn send(replicas: &Arc<Replicas>, proposals: Proposals) {
    // A proposal may complete a reassignment that takes this leader's replica away. The followers first get time to
    // fetch the records that were acknowledged with `acks=1`.
    prepare_completion(
        replicas,
        proposals
            .values()
            .map(|(partition, _)| partition.clone())
            .collect(),
    )
    .await;

    let request = request(replicas, &proposals);
    let answered = replicas
        .controller_client()
        .ask_controller(request, Duration::from_millis(ISR_CHANGE_MS_MAX))
        .await;

    match answered {
        Ok(response) if !response.error_code.is_error() => {
            let undecided = take_answers(replicas, &proposals, &response);
            if !undecided.is_empty() {
                retry(replicas, undecided.into_iter()).await;
            }
        }
        Ok(AlterPartitionResponse { error_code, .. }) => {
            tracing::info!("the controller rejected an ISR change: {error_code}");
            retry(
                replicas,
                proposals.into_values().map(|(partition, _)| partition),
            )
            .await;
        }
        Err(error) => {
            tracing::info!("ISR changes are waiting for an active controller: {error}");
            retry(
                replicas,
                proposals.into_values().map(|(partition, _)| partition),
            )
            .await;
        }
    }
}

fn request(replicas: &Replicas, proposals: &Proposals) -> AlterPartitionRequest {
    let mut topics: Vec<TopicData> = Vec::new();
    for (id, (_, proposal)) in proposals {
        let members = proposal.isr.iter();
        let data = PartitionData {
            partition_index: id.partition,
            leader_epoch: proposal.leader_epoch,
            new_isr_with_epochs: members
                .map(|&(broker_id, broker_epoch)| BrokerState {
                    broker_id,
                    broker_epoch,
                })
                .collect(),
            partition_epoch: proposal.partition_epoch,
            klamm_dropped_end_offset: proposal.dropped_end_offset.unwrap_or(-1),
            ..PartitionData::default()
        };
        // The proposals are sorted by topic, so only the last entry can be this topic's.
        match topics
            .last_mut()
            .filter(|topic| topic.topic_id == id.topic_id)
        {
            Some(topic) => topic.partitions.push(data),
            None => topics.push(TopicData {
                topic_id: id.topic_id,
                partitions: vec![data],
            }),
        }
    }

    AlterPartitionRequest {
        broker_id: replicas.node().node_id(),
        broker_epoch: replicas.node().epoch(),
        topics,
    }
}

/// Gives each answer to its leader machine. Returns the partitions without a definite answer.
/// Their proposals must be sent again, since the controller may have applied them.
fn take_answers(
    replicas: &Replicas,
    proposals: &Proposals,
    response: &AlterPartitionResponse,
) -> Vec<Arc<Partition>> {
    let mut undecided = Vec::new();
    let mut unanswered: BTreeMap<_, _> = proposals.iter().collect();
    for topic in &response.topics {
        for answer in &topic.partitions {
            let id = TopicIdPartition {
                topic_id: topic.topic_id,
                partition: answer.partition_index,
            };
            let Some((partition, proposal)) = unanswered.remove(&id) else {
                continue;
            };

            let outcome = outcome(answer);
            tracing::debug!(
                "{}-{}: {proposal:?} → {outcome:?}",
                partition.topic(),
                partition.index()
            );
            let Some(outcome) = outcome else {
                undecided.push(partition.clone());
                continue;
            };
            if let Some(next) = partition.leader().proposal_answered(proposal, outcome) {
                replicas.isr_changes().propose(partition.clone(), next);
            }
        }
    }

    for (partition, _) in unanswered.into_values() {
        undecided.push(partition.clone());
    }
    undecided
}

/// `None` if the outcome is unknown, so that the proposal has to be sent again.
fn outcome(answer: &PartitionAnswer) -> Option<ProposalAnswer> {
    match answer.error_code {
        ErrorCode::NONE => Some(ProposalAnswer::Altered {
            leader_epoch: answer.leader_epoch,
            partition_epoch: answer.partition_epoch,
            isr: answer.isr.clone(),
        }),
        ErrorCode::OPERATION_NOT_ATTEMPTED | ErrorCode::INELIGIBLE_REPLICA => {
            Some(ProposalAnswer::NotAttempted)
        }
        ErrorCode::NOT_CONTROLLER
        | ErrorCode::UNKNOWN_SERVER_ERROR
        | ErrorCode::REQUEST_TIMED_OUT => None,
        _ => Some(ProposalAnswer::Outdated),
    }
}

async fn retry(replicas: &Replicas, partitions: impl Iterator<Item = Arc<Partition>>) {
    tokio::time::sleep(Duration::from_millis(ISR_CHANGE_RETRY_MS)).await;
    for partition in partitions {
        if let Some(proposal) = partition.leader().pending_proposal() {
            replicas.isr_changes().propose(partition, proposal);
        }
    }
}
