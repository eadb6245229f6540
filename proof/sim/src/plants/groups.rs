//! Bugs of consumer groups (KIP-848), share groups and streams groups.

use klamm_protocol::coordinator_record::ShareKey;
use klamm_protocol::messages::fetch_response::PartitionData;
use klamm_protocol::messages::{
    ConsumerGroupHeartbeatRequest, ConsumerGroupHeartbeatResponse, FetchResponse,
    IncrementalAlterConfigsRequest, OffsetCommitResponse, ReadShareGroupStateResponse,
    ShareAcknowledgeRequest, StreamsGroupHeartbeatResponse,
};
use klamm_protocol::{ApiKey, ErrorCode};

use super::rewrite::change;
use super::{Plant, Plants};
use crate::call::Call;
use crate::names::PARTITIONS;

/// Types of acknowledgements on the wire.
const ACCEPT: i8 = 1;
const RELEASE: i8 = 2;

impl Plants {
    pub(super) fn on_group_request(&self, key: ApiKey, version: i16, body: &mut Vec<u8>) {
        match key {
            ApiKey::ConsumerGroupHeartbeat if self.is(Plant::RevocationSkipped) => {
                change::<ConsumerGroupHeartbeatRequest<'_>>(body, version, |request| {
                    request.topic_partitions = Some(Vec::new());
                });
            }
            ApiKey::ShareAcknowledge if self.strikes(Plant::ReleasedRecordLost, 30) => {
                mistake_acknowledgements(body, version, RELEASE, ACCEPT);
            }
            ApiKey::ShareAcknowledge if self.strikes(Plant::AcceptanceForgotten, 10) => {
                mistake_acknowledgements(body, version, ACCEPT, RELEASE);
            }
            ApiKey::IncrementalAlterConfigs if self.is(Plant::DeliveryLimitIgnored) => {
                change::<IncrementalAlterConfigsRequest<'_>>(body, version, |request| {
                    let configs = request
                        .resources
                        .iter_mut()
                        .flat_map(|resource| &mut resource.configs);
                    let limits =
                        configs.filter(|config| config.name == "share.delivery.count.limit");
                    limits.for_each(|limit| limit.value = Some("25".into()));
                });
            }
            _ => {}
        }
    }

    pub(super) fn on_group_response(&self, call: &Call, body: &mut Vec<u8>) {
        match call.key {
            ApiKey::OffsetCommit if self.is(Plant::StaleGeneration) => {
                accept_commits(
                    body,
                    call.version,
                    &[ErrorCode::ILLEGAL_GENERATION, ErrorCode::UNKNOWN_MEMBER_ID],
                );
            }
            ApiKey::OffsetCommit if self.is(Plant::StaleMemberEpoch) => {
                accept_commits(
                    body,
                    call.version,
                    &[ErrorCode::STALE_MEMBER_EPOCH, ErrorCode::UNKNOWN_MEMBER_ID],
                );
            }
            ApiKey::ConsumerGroupHeartbeat if self.strikes(Plant::TwoOwnersInEpoch, 30) => {
                change::<ConsumerGroupHeartbeatResponse<'_>>(body, call.version, |response| {
                    let topics = response
                        .assignment
                        .iter_mut()
                        .flat_map(|it| &mut it.topic_partitions);
                    topics.for_each(|topic| topic.partitions = (0..PARTITIONS).collect());
                });
            }
            ApiKey::StreamsGroupHeartbeat if self.strikes(Plant::TaskActiveTwice, 30) => {
                change::<StreamsGroupHeartbeatResponse<'_>>(body, call.version, |response| {
                    let subtopologies = response.active_tasks.iter_mut().flatten();
                    subtopologies.for_each(|tasks| tasks.partitions = (0..PARTITIONS).collect());
                });
            }
            ApiKey::Fetch if call.is_from_node && self.is(Plant::ShareStatePruned) => {
                change::<FetchResponse<'_>>(body, call.version, |response| {
                    let partitions = response
                        .responses
                        .iter_mut()
                        .flat_map(|topic| &mut topic.partitions);
                    let with_snapshots =
                        partitions.filter(|partition| has_uncommitted_share_snapshot(partition));
                    with_snapshots.for_each(|partition| {
                        partition.log_start_offset = partition.high_watermark
                    });
                });
            }
            ApiKey::ReadShareGroupState if self.is(Plant::ShareStateLost) => {
                change::<ReadShareGroupStateResponse<'_>>(body, call.version, |response| {
                    let partitions = response
                        .results
                        .iter_mut()
                        .flat_map(|topic| &mut topic.partitions);
                    partitions.for_each(|partition| partition.state_batches.clear());
                });
            }
            _ => {}
        }
    }
}

/// Fetches name topics by id, so the state of share groups is known by its keys.
fn has_uncommitted_share_snapshot(partition: &PartitionData<'_>) -> bool {
    let is_snapshot = |bytes: &[u8]| match ShareKey::decode(bytes) {
        Ok(key @ ShareKey::ShareSnapshot(_)) => key.to_bytes().is_ok_and(|again| again == bytes),
        _ => false,
    };
    let bytes = partition
        .records
        .as_ref()
        .and_then(|records| records.as_bytes())
        .unwrap_or_default();
    let batches = klamm_records::batches(bytes).map_while(Result::ok);
    batches
        .filter(|batch| batch.header().base_offset >= partition.high_watermark)
        .any(|batch| {
            let Ok(mut records) = batch.records(Default::default()) else {
                return false;
            };
            records
                .next_record()
                .ok()
                .flatten()
                .and_then(|record| record.key)
                .is_some_and(is_snapshot)
        })
}

fn accept_commits(body: &mut Vec<u8>, version: i16, despite: &[ErrorCode]) {
    change::<OffsetCommitResponse<'_>>(body, version, |response| {
        let partitions = response
            .topics
            .iter_mut()
            .flat_map(|topic| &mut topic.partitions);
        let stale = partitions.filter(|partition| despite.contains(&partition.error_code));
        stale.for_each(|partition| partition.error_code = ErrorCode::NONE);
    });
}

fn mistake_acknowledgements(body: &mut Vec<u8>, version: i16, meant: i8, taken: i8) {
    change::<ShareAcknowledgeRequest<'_>>(body, version, |request| {
        let partitions = request
            .topics
            .iter_mut()
            .flat_map(|topic| &mut topic.partitions);
        let batches = partitions.flat_map(|partition| &mut partition.acknowledgement_batches);
        let types = batches.flat_map(|batch| &mut batch.acknowledge_types);
        types
            .filter(|kind| **kind == meant)
            .for_each(|kind| *kind = taken);
    });
}
