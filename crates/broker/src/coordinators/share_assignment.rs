//! Asks a share group's coordinator, here or on another broker, whether a member is assigned a partition.

use std::time::Duration;

use klamm_coordinator::ShareStateKey;
use klamm_protocol::ErrorCode;
use klamm_protocol::messages::ShareGroupDescribeRequest;
use klamm_protocol::messages::share_group_describe_response::DescribedGroup;

use super::Coordinators;
use crate::internal_topics::CONSUMER_OFFSETS;

impl Coordinators {
    /// Returns whether any member of the group is assigned the partition.
    ///
    /// # Errors
    /// The group coordinator's error, or the reason why there is no coordinator.
    pub(crate) async fn is_assigned(&self, key: &ShareStateKey) -> Result<bool, ErrorCode> {
        let group = self.describe_share_group(&key.group_id).await?;
        group.error_code.check()?;

        let mut assigned = group
            .members
            .iter()
            .flat_map(|member| &member.assignment.topic_partitions);
        Ok(assigned.any(|topic| {
            topic.topic_id == key.topic_id && topic.partitions.contains(&key.partition)
        }))
    }

    async fn describe_share_group(
        &self,
        group_id: &str,
    ) -> Result<DescribedGroup<'static>, ErrorCode> {
        let node = self.node();
        let index = self.group_partition(group_id);
        let endpoint = {
            let image = node.image();
            let topic = image.topics.by_name(CONSUMER_OFFSETS);
            let state = topic.and_then(|topic| topic.partition(index));
            let leader_id = state.map_or(-1, |state| state.leader);
            if leader_id == node.node_id() {
                let groups = self.groups();
                return Ok(groups.read(index, |shard| shard.describe_share_group(group_id)));
            }
            let leader = image.cluster.broker(leader_id);
            leader
                .and_then(|leader| leader.endpoint(node.inter_broker_listener()))
                .cloned()
        };
        let endpoint = endpoint.ok_or(ErrorCode::COORDINATOR_NOT_AVAILABLE)?;

        let request = ShareGroupDescribeRequest {
            group_ids: vec![group_id.to_owned().into()],
            ..ShareGroupDescribeRequest::default()
        };
        let timeout = Duration::from_millis(node.config().request_timeout_ms.max(1) as u64);
        let response = self
            .replicas()
            .peers()
            .call(&endpoint.host, endpoint.port, &request, timeout)
            .await
            .map_err(|_| ErrorCode::COORDINATOR_NOT_AVAILABLE)?;
        let group = response.groups.into_iter().next();
        group.ok_or(ErrorCode::UNKNOWN_SERVER_ERROR)
    }
}
