//! Asking the share coordinator of a share partition, here or on another broker.

use std::sync::Arc;
use std::time::Duration;

use klamm_coordinator::{
    ShareStateBatch, ShareStateChange, ShareStateKey, ShareStateReply, ShareStateResult,
};
use klamm_protocol::messages::{
    DeleteShareGroupStateRequest, InitializeShareGroupStateRequest, ReadShareGroupStateRequest,
    ReadShareGroupStateSummaryRequest, WriteShareGroupStateRequest,
    delete_share_group_state_request, initialize_share_group_state_request,
    read_share_group_state_request, read_share_group_state_summary_request,
    write_share_group_state_request,
};
use klamm_protocol::{ErrorCode, Request};

use super::ShareStateRequest;
use crate::coordinators::Coordinators;
use crate::internal_topics::SHARE_GROUP_STATE;
use crate::limits::{SHARE_COORDINATOR_ATTEMPTS_MAX, SHARE_COORDINATOR_RETRY_MS_MIN};

impl Coordinators {
    /// Asks the share coordinator, and looks for it again while it moves, loads or cannot be reached.
    ///
    /// # Errors
    /// The coordinator's error, or the reason why there is no coordinator.
    pub(crate) async fn ask_share_coordinator(
        self: &Arc<Self>,
        key: &ShareStateKey,
        request: ShareStateRequest,
    ) -> ShareStateResult {
        let mut retry_ms = SHARE_COORDINATOR_RETRY_MS_MIN;
        for _ in 1..SHARE_COORDINATOR_ATTEMPTS_MAX {
            match self.ask_share_coordinator_once(key, &request).await {
                Err(error) if is_retriable(error) => {}
                result => return result,
            }
            tokio::time::sleep(Duration::from_millis(retry_ms)).await;
            retry_ms *= 2;
        }
        self.ask_share_coordinator_once(key, &request).await
    }

    async fn ask_share_coordinator_once(
        self: &Arc<Self>,
        key: &ShareStateKey,
        request: &ShareStateRequest,
    ) -> ShareStateResult {
        if self
            .node()
            .image()
            .topics
            .by_name(SHARE_GROUP_STATE)
            .is_none()
        {
            self.create_topics_automatically(vec![SHARE_GROUP_STATE.to_owned()])
                .await;
        }

        let index = self
            .share_states()
            .partition_for(&key.coordinator_key(), &self.node().image());
        let (leader_id, endpoint) = {
            let image = self.node().image();
            let topic = image
                .topics
                .by_name(SHARE_GROUP_STATE)
                .ok_or(ErrorCode::COORDINATOR_NOT_AVAILABLE)?;
            let leader_id = topic
                .partition(index)
                .map_or(-1, |partition| partition.leader);
            let leader = image.cluster.broker(leader_id);
            (
                leader_id,
                leader
                    .and_then(|leader| leader.endpoint(self.node().inter_broker_listener()))
                    .cloned(),
            )
        };

        if leader_id == self.node().node_id() {
            return self.share_states().call(self.node(), key, request).await;
        }
        let endpoint = endpoint.ok_or(ErrorCode::COORDINATOR_NOT_AVAILABLE)?;
        self.ask_other_share_coordinator(&endpoint.host, endpoint.port, key, request)
            .await
    }

    async fn ask_other_share_coordinator(
        &self,
        host: &str,
        port: u16,
        key: &ShareStateKey,
        request: &ShareStateRequest,
    ) -> ShareStateResult {
        let address = (host, port);
        match request {
            ShareStateRequest::Initialize {
                state_epoch,
                start_offset,
            } => {
                let answer = self
                    .send(address, initialize(key, *state_epoch, *start_offset))
                    .await?;
                let partition = only(
                    answer
                        .results
                        .into_iter()
                        .flat_map(|topic| topic.partitions),
                )?;
                stored(partition.error_code)
            }
            ShareStateRequest::Read { leader_epoch } => {
                let answer = self.send(address, read(key, *leader_epoch)).await?;
                let partition = only(
                    answer
                        .results
                        .into_iter()
                        .flat_map(|topic| topic.partitions),
                )?;
                partition.error_code.check()?;

                let batches = partition.state_batches.iter().map(|batch| ShareStateBatch {
                    first_offset: batch.first_offset,
                    last_offset: batch.last_offset,
                    delivery_state: batch.delivery_state,
                    delivery_count: batch.delivery_count,
                });
                let batches = batches.collect();
                let state_epoch = partition.state_epoch;
                let start_offset = partition.start_offset;
                Ok(ShareStateReply::State {
                    state_epoch,
                    start_offset,
                    batches,
                })
            }
            ShareStateRequest::Write(change) => {
                let answer = self.send(address, write(key, change)).await?;
                let partition = only(
                    answer
                        .results
                        .into_iter()
                        .flat_map(|topic| topic.partitions),
                )?;
                stored(partition.error_code)
            }
            ShareStateRequest::Delete => {
                let answer = self.send(address, delete(key)).await?;
                let partition = only(
                    answer
                        .results
                        .into_iter()
                        .flat_map(|topic| topic.partitions),
                )?;
                stored(partition.error_code)
            }
            ShareStateRequest::ReadSummary => {
                let answer = self.send(address, read_summary(key)).await?;
                let partition = only(
                    answer
                        .results
                        .into_iter()
                        .flat_map(|topic| topic.partitions),
                )?;
                partition.error_code.check()?;
                Ok(ShareStateReply::Summary {
                    state_epoch: partition.state_epoch,
                    leader_epoch: partition.leader_epoch,
                    start_offset: partition.start_offset,
                    delivery_complete_count: partition.delivery_complete_count,
                })
            }
        }
    }

    async fn send<R: Request>(
        &self,
        (host, port): (&str, u16),
        request: R,
    ) -> Result<R::Response<'static>, ErrorCode> {
        let patience = Duration::from_millis(self.node().config().request_timeout_ms.max(1) as u64);
        self.replicas()
            .peers()
            .call(host, port, &request, patience)
            .await
            .map_err(|error| {
                tracing::debug!("a share coordinator does not answer: {error}");
                ErrorCode::COORDINATOR_NOT_AVAILABLE
            })
    }
}

fn is_retriable(error: ErrorCode) -> bool {
    matches!(
        error,
        ErrorCode::NOT_COORDINATOR
            | ErrorCode::COORDINATOR_NOT_AVAILABLE
            | ErrorCode::COORDINATOR_LOAD_IN_PROGRESS
    )
}

fn only<T>(mut partitions: impl Iterator<Item = T>) -> Result<T, ErrorCode> {
    partitions.next().ok_or(ErrorCode::UNKNOWN_SERVER_ERROR)
}

fn stored(error_code: ErrorCode) -> ShareStateResult {
    error_code.check().map(|()| ShareStateReply::Stored)
}

fn initialize(
    key: &ShareStateKey,
    state_epoch: i32,
    start_offset: i64,
) -> InitializeShareGroupStateRequest<'_> {
    use initialize_share_group_state_request::{InitializeStateData, PartitionData};
    let partition = PartitionData {
        partition: key.partition,
        state_epoch,
        start_offset,
    };
    let topic = InitializeStateData {
        topic_id: key.topic_id,
        partitions: vec![partition],
    };
    InitializeShareGroupStateRequest {
        group_id: key.group_id.as_str().into(),
        topics: vec![topic],
    }
}

fn read(key: &ShareStateKey, leader_epoch: i32) -> ReadShareGroupStateRequest<'_> {
    use read_share_group_state_request::{PartitionData, ReadStateData};
    let partition = PartitionData {
        partition: key.partition,
        leader_epoch,
    };
    let topic = ReadStateData {
        topic_id: key.topic_id,
        partitions: vec![partition],
    };
    ReadShareGroupStateRequest {
        group_id: key.group_id.as_str().into(),
        topics: vec![topic],
    }
}

fn write<'k>(key: &'k ShareStateKey, change: &ShareStateChange) -> WriteShareGroupStateRequest<'k> {
    use write_share_group_state_request::{PartitionData, StateBatch, WriteStateData};
    let batch = |batch: &ShareStateBatch| StateBatch {
        first_offset: batch.first_offset,
        last_offset: batch.last_offset,
        delivery_state: batch.delivery_state,
        delivery_count: batch.delivery_count,
    };
    let partition = PartitionData {
        partition: key.partition,
        state_epoch: change.state_epoch,
        leader_epoch: change.leader_epoch,
        start_offset: change.start_offset,
        delivery_complete_count: change.delivery_complete_count,
        state_batches: change.batches.iter().map(batch).collect(),
    };
    let topic = WriteStateData {
        topic_id: key.topic_id,
        partitions: vec![partition],
    };
    WriteShareGroupStateRequest {
        group_id: key.group_id.as_str().into(),
        topics: vec![topic],
    }
}

fn delete(key: &ShareStateKey) -> DeleteShareGroupStateRequest<'_> {
    use delete_share_group_state_request::{DeleteStateData, PartitionData};
    let partition = PartitionData {
        partition: key.partition,
    };
    let topic = DeleteStateData {
        topic_id: key.topic_id,
        partitions: vec![partition],
    };
    DeleteShareGroupStateRequest {
        group_id: key.group_id.as_str().into(),
        topics: vec![topic],
    }
}

fn read_summary(key: &ShareStateKey) -> ReadShareGroupStateSummaryRequest<'_> {
    use read_share_group_state_summary_request::{PartitionData, ReadStateSummaryData};
    let partition = PartitionData {
        partition: key.partition,
        ..PartitionData::default()
    };
    let topic = ReadStateSummaryData {
        topic_id: key.topic_id,
        partitions: vec![partition],
    };
    ReadShareGroupStateSummaryRequest {
        group_id: key.group_id.as_str().into(),
        topics: vec![topic],
    }
}
