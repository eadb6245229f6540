//! Bugs of the clients and of Streams, and of the policies that clients set.

use klamm_protocol::messages::fetch_response::EpochEndOffset;
use klamm_protocol::messages::{
    CreateTopicsRequest, FetchResponse, FindCoordinatorResponse, ListOffsetsResponse,
    MetadataResponse, OffsetFetchResponse, ProduceResponse,
};
use klamm_protocol::{ApiKey, ErrorCode};

use super::rewrite::{change, drop_first_batch};
use super::{Plant, Plants};
use crate::call::Call;
use crate::check::read;
use crate::names::CHANGELOG;

impl Plants {
    pub(super) fn on_request_of_client(&self, key: ApiKey, version: i16, body: &mut Vec<u8>) {
        if key == ApiKey::CreateTopics && self.is(Plant::RetentionTooEager) {
            change::<CreateTopicsRequest<'_>>(body, version, |request| {
                let kept = request
                    .topics
                    .iter_mut()
                    .filter(|topic| topic.name.starts_with("kept-"));
                let limits = kept.flat_map(|topic| &mut topic.configs);
                let limits = limits.filter(|config| config.name == "retention.bytes");
                limits.for_each(|limit| limit.value = Some("1500".into()));
            });
        }
    }

    pub(super) fn on_response_to_client(&self, call: &Call, body: &mut Vec<u8>) {
        match call.key {
            ApiKey::OffsetFetch if self.strikes(Plant::OldOffsetsResumed, 50) => {
                change::<OffsetFetchResponse<'_>>(body, call.version, |response| {
                    let groups = response
                        .groups
                        .iter_mut()
                        .filter(|_| call.client.starts_with("instance"));
                    let partitions = groups
                        .flat_map(|it| &mut it.topics)
                        .flat_map(|it| &mut it.partitions);
                    partitions
                        .filter(|it| it.committed_offset > 0)
                        .for_each(|it| it.committed_offset /= 2);
                });
            }
            ApiKey::ListOffsets if self.is(Plant::RestoreEndsEarly) => {
                change::<ListOffsetsResponse<'_>>(body, call.version, |response| {
                    let topics = response
                        .topics
                        .iter_mut()
                        .filter(|topic| topic.name == CHANGELOG);
                    topics
                        .flat_map(|topic| &mut topic.partitions)
                        .for_each(|it| it.offset /= 2);
                });
            }
            ApiKey::FindCoordinator if self.is(Plant::DeposedCoordinatorKept) => {
                let answer = read::<FindCoordinatorResponse<'_>>(body, call);
                let is_whole =
                    answer.is_some_and(|it| it.coordinators.iter().all(|it| it.node_id >= 0));
                self.repeat_first(call, body, is_whole);
            }
            ApiKey::Metadata if self.is(Plant::OldMetadataKept) => {
                let answer = read::<MetadataResponse<'_>>(body, call);
                let is_whole =
                    answer.is_some_and(|it| it.topics.iter().all(|it| !it.error_code.is_error()));
                self.repeat_first(call, body, is_whole);
            }
            // The broker corrects a wrong entry of an index, so this bug is planted in its answer.
            ApiKey::Fetch if self.strikes(Plant::IndexOffByOne, 20) => {
                change::<FetchResponse<'_>>(body, call.version, |response| {
                    let partitions = response
                        .responses
                        .iter_mut()
                        .flat_map(|topic| &mut topic.partitions);
                    partitions.for_each(|partition| drop_first_batch(&mut partition.records));
                });
            }
            ApiKey::Fetch if self.is(Plant::TruncationUnnoticed) => {
                change::<FetchResponse<'_>>(body, call.version, |response| {
                    let partitions = response
                        .responses
                        .iter_mut()
                        .flat_map(|topic| &mut topic.partitions);
                    partitions.for_each(|partition| {
                        partition.diverging_epoch = EpochEndOffset::default()
                    });
                });
            }
            ApiKey::Produce if self.is(Plant::RefusalUnreported) => {
                change::<ProduceResponse<'_>>(body, call.version, |response| {
                    let partitions = response
                        .responses
                        .iter_mut()
                        .flat_map(|it| &mut it.partition_responses);
                    let refused =
                        partitions.filter(|partition| partition.error_code.is_retriable());
                    refused.for_each(|partition| partition.error_code = ErrorCode::NONE);
                });
            }
            _ => {}
        }
    }

    /// Gives the answer that the same request got first, as the broker does that knows no other.
    fn repeat_first(&self, call: &Call, body: &mut Vec<u8>, is_whole: bool) {
        let mut answers = self.first_answers.lock();
        match answers.get(&call.request) {
            Some(first) => body.clone_from(first),
            None => answers.extend(is_whole.then(|| (call.request.clone(), body.clone()))),
        }
    }
}
