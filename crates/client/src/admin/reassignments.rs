//! Moving replicas between brokers (KIP-455).

use std::collections::BTreeMap;

use klamm_protocol::messages::alter_partition_reassignments_request::{
    ReassignablePartition, ReassignableTopic,
};
use klamm_protocol::messages::list_partition_reassignments_request::ListPartitionReassignmentsTopics;
use klamm_protocol::messages::{
    AlterPartitionReassignmentsRequest, ListPartitionReassignmentsRequest,
};

use super::{Admin, AdminError, Outcomes, Refusal};
use crate::TopicPartition;
use crate::erased::erased;
use crate::topic_partition::by_topic;

/// A reassignment in progress.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Reassignment {
    /// All present replicas, the preferred leader first.
    pub replicas: Vec<i32>,
    /// The replicas that are being added, and may still have to catch up.
    pub adding: Vec<i32>,
    /// The replicas that are being removed.
    pub removing: Vec<i32>,
}

impl Reassignment {
    /// Returns the replicas that the partition will have when the reassignment is done.
    pub fn target(&self) -> Vec<i32> {
        self.replicas
            .iter()
            .copied()
            .filter(|id| !self.removing.contains(id))
            .collect()
    }
}

erased!(
    /// Reassignments.
    impl Admin {
        /// Gives partitions these replicas, the preferred leader first; `None` cancels a
        /// reassignment in progress. Success means that it has begun.
        /// [`Admin::list_partition_reassignments`] shows which are still in progress.
        pub async fn alter_partition_reassignments(
            &self,
            replicas: &BTreeMap<TopicPartition, Option<Vec<i32>>>,
        ) -> Result<Outcomes<TopicPartition, ()>, AdminError> {
            let topics =
                by_topic(replicas)
                    .into_iter()
                    .map(|(name, partitions)| ReassignableTopic {
                        name: name.to_string().into(),
                        partitions: partitions.into_iter().map(reassignable).collect(),
                    });
            let request = AlterPartitionReassignmentsRequest {
                timeout_ms: self.operation_timeout_ms(),
                topics: topics.collect(),
                ..AlterPartitionReassignmentsRequest::default()
            };

            // The closure finds the code that shows a change of the controller, which is retried.
            let response = self
                .cluster
                .call_controller(&request, |response| response.error_code)
                .await?;
            Refusal::check(response.error_code, response.error_message)
                .map_err(|refusal| AdminError::refused("the reassignment", refusal))?;

            let results = response.responses.into_iter().flat_map(|topic| {
                topic.partitions.into_iter().map(move |result| {
                    let partition = TopicPartition::new(&topic.name, result.partition_index);
                    (
                        partition,
                        Refusal::check(result.error_code, result.error_message),
                    )
                })
            });
            Ok(results.collect())
        }

        /// Returns the reassignments in progress, of these partitions or of all.
        pub async fn list_partition_reassignments(
            &self,
            partitions: Option<&[TopicPartition]>,
        ) -> Result<BTreeMap<TopicPartition, Reassignment>, AdminError> {
            let topics = partitions.map(|partitions| {
                let topics =
                    by_topic(partitions.iter().map(|partition| (partition, ()))).into_iter();
                let topic = |(name, partitions): (std::sync::Arc<str>, Vec<(i32, ())>)| {
                    let partition_indexes =
                        partitions.into_iter().map(|(index, ())| index).collect();
                    ListPartitionReassignmentsTopics {
                        name: name.to_string().into(),
                        partition_indexes,
                    }
                };
                topics.map(topic).collect()
            });
            let request = ListPartitionReassignmentsRequest {
                timeout_ms: self.operation_timeout_ms(),
                topics,
            };

            let response = self
                .cluster
                .call_controller(&request, |response| response.error_code)
                .await?;
            Refusal::check(response.error_code, response.error_message)
                .map_err(|refusal| AdminError::refused("the reassignments", refusal))?;

            let moves = response.topics.into_iter().flat_map(|topic| {
                topic.partitions.into_iter().map(move |ongoing| {
                    let reassignment = Reassignment {
                        replicas: ongoing.replicas,
                        adding: ongoing.adding_replicas,
                        removing: ongoing.removing_replicas,
                    };
                    (
                        TopicPartition::new(&topic.name, ongoing.partition_index),
                        reassignment,
                    )
                })
            });
            Ok(moves.collect())
        }
    }
);

fn reassignable((partition_index, replicas): (i32, &Option<Vec<i32>>)) -> ReassignablePartition {
    ReassignablePartition {
        partition_index,
        replicas: replicas.clone(),
    }
}
