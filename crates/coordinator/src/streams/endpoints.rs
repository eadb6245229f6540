//! Endpoints for interactive queries: members learn through the group which of them has the state of a
//! partition.

use std::sync::Arc;

use klamm_protocol::messages::streams_group_heartbeat_response::{
    Endpoint, EndpointToPartitions, TopicPartition,
};

use super::member::Member;
use super::record::by_subtopology;
use super::topics::TopicPlan;
use crate::assignor::TaskId;
use crate::cluster::ClusterView;

/// Returns the partitions of every member that has an endpoint.
pub(super) fn list<'m>(
    members: impl Iterator<Item = &'m Arc<Member>>,
    plan: &TopicPlan,
    cluster: &ClusterView,
) -> Vec<EndpointToPartitions<'static>> {
    let endpoint = |member: &Arc<Member>| {
        let endpoint = member.profile.user_endpoint.as_ref()?;
        let copies = member.assigned.standby.union(&member.assigned.warmup);
        Some(EndpointToPartitions {
            user_endpoint: Endpoint {
                host: endpoint.host.clone(),
                port: endpoint.port,
            },
            active_partitions: partitions(member.assigned.active.keys(), plan, cluster),
            standby_partitions: partitions(copies, plan, cluster),
        })
    };
    members.filter_map(endpoint).collect()
}

/// A task reads the partition of its number from every topic that has so many.
fn partitions<'t>(
    tasks: impl IntoIterator<Item = &'t TaskId>,
    plan: &TopicPlan,
    cluster: &ClusterView,
) -> Vec<TopicPartition<'static>> {
    let mut read = Vec::new();
    for (subtopology, indexes) in by_subtopology(tasks) {
        let topics = plan
            .source(subtopology)
            .into_iter()
            .flat_map(|source| &source.topics);
        for topic in topics {
            let count = cluster
                .topic(topic)
                .map_or(0, |topic| topic.partition_count() as i32);
            let partitions: Vec<i32> = indexes
                .iter()
                .copied()
                .filter(|index| *index < count)
                .collect();
            if !partitions.is_empty() {
                read.push(TopicPartition {
                    topic: topic.to_string().into(),
                    partitions,
                });
            }
        }
    }
    read
}
