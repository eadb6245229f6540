//! The context of a request to a shard, and its answer.

use std::sync::Arc;

use klamm_protocol::messages::create_topics_request::CreatableTopic;
use klamm_protocol::messages::{
    AlterShareGroupOffsetsResponse, ConsumerGroupHeartbeatResponse,
    DeleteShareGroupOffsetsResponse, HeartbeatResponse, JoinGroupResponse, LeaveGroupResponse,
    OffsetCommitResponse, OffsetDeleteResponse, ShareGroupHeartbeatResponse,
    StreamsGroupHeartbeatResponse, SyncGroupResponse, delete_groups_response::DeletableGroupResult,
    offset_fetch_response::OffsetFetchResponseGroup,
};
use klamm_protocol::{ErrorCode, Uuid};

use crate::assignor::Partitions;
use crate::moment::Moment;

/// The caller's id for a request. The shard returns it with the answer and never interprets it.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct RequestId(pub u64);

/// The context that a shard needs in addition to a request's body.
#[derive(Debug, Clone, Copy)]
pub struct RequestContext<'a> {
    /// Never used for two requests.
    pub request: RequestId,
    /// The version in which the answer will be written.
    pub api_version: i16,
    /// From the request's header; empty when it has none.
    pub client_id: &'a str,
    /// As Kafka writes it: a slash, then the address (`/127.0.0.1`).
    pub client_host: &'a str,
    /// When the request arrived.
    pub now: Moment,
}

/// A request that waits for its answer.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct ParkedRequest {
    pub(crate) request: RequestId,
    pub(crate) api_version: i16,
}

impl ParkedRequest {
    pub(crate) fn new(context: &RequestContext<'_>) -> Self {
        Self {
            request: context.request,
            api_version: context.api_version,
        }
    }
}

/// The answer to one request. Every request gets exactly one.
#[derive(Debug, Clone, PartialEq)]
#[must_use]
pub struct Answer {
    /// The request it belongs to.
    pub request: RequestId,
    /// The response to send.
    pub response: Response,
}

/// A response of one of the calls that a shard answers.
#[derive(Debug, Clone, PartialEq)]
pub enum Response {
    /// To `join_group`.
    JoinGroup(JoinGroupResponse<'static>),
    /// To `sync_group`.
    SyncGroup(SyncGroupResponse<'static>),
    /// To `heartbeat`.
    Heartbeat(HeartbeatResponse),
    /// To `leave_group`.
    LeaveGroup(LeaveGroupResponse<'static>),
    /// To `offset_commit`.
    OffsetCommit(OffsetCommitResponse<'static>),
    /// To `offset_fetch`: one group of a request that may name many. Its `error_code` speaks for all
    /// partitions.
    OffsetFetch(OffsetFetchResponseGroup<'static>),
    /// To `offset_delete`.
    OffsetDelete(OffsetDeleteResponse<'static>),
    /// To `delete_groups`: the results for the groups of this shard.
    DeleteGroups(Vec<DeletableGroupResult<'static>>),
    /// To `consumer_group_heartbeat`.
    ConsumerGroupHeartbeat(ConsumerGroupHeartbeatResponse<'static>),
    /// To `share_group_heartbeat`, with the states that are to be initialised.
    ShareGroupHeartbeat(
        Box<(
            ShareGroupHeartbeatResponse<'static>,
            Option<ShareStateStart>,
        )>,
    ),
    /// To `alter_share_group_offsets`. The states are to be initialised before it is sent.
    AlterShareGroupOffsets(
        Box<(
            AlterShareGroupOffsetsResponse<'static>,
            Option<ShareStateStart>,
        )>,
    ),
    /// To `delete_share_group_offsets`. The states are to be deleted before it is sent.
    DeleteShareGroupOffsets(
        Box<(
            DeleteShareGroupOffsetsResponse<'static>,
            Option<ShareStateEnd>,
        )>,
    ),
    /// To `end_share_group`.
    EndedShareGroup(Result<ShareStateEnd, ErrorCode>),
    /// To `share_state_started` and `share_state_ended`.
    ShareStateNoted(Result<(), ErrorCode>),
    /// To `streams_group_heartbeat`, with the internal topics that the application lacks.
    StreamsGroupHeartbeat(
        Box<(
            StreamsGroupHeartbeatResponse<'static>,
            Vec<CreatableTopic<'static>>,
        )>,
    ),
    /// To `end_transaction`.
    TransactionEnded(ErrorCode),
}

/// Share partitions whose state is to be initialised. The outcome goes back to
/// [`Shard::share_state_started`](crate::Shard::share_state_started).
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ShareStateStart {
    /// The group.
    pub group_id: Arc<str>,
    /// The epoch of the new states.
    pub state_epoch: i32,
    /// The partitions.
    pub partitions: Vec<StartingPartition>,
}

/// A partition that a share group begins to consume, or begins again.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct StartingPartition {
    /// The topic.
    pub topic_id: Uuid,
    /// The partition's index.
    pub partition: i32,
    /// The offset at which the group starts; −1 leaves it to `share.auto.offset.reset`.
    pub start_offset: i64,
}

/// Share partitions whose state is to be deleted.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ShareStateEnd {
    /// The group.
    pub group_id: Arc<str>,
    /// The partitions.
    pub partitions: Partitions,
}

impl Response {
    pub(crate) fn share_group_heartbeat(response: ShareGroupHeartbeatResponse<'static>) -> Self {
        Self::ShareGroupHeartbeat(Box::new((response, None)))
    }

    pub(crate) fn alter_share_group_offsets(
        response: AlterShareGroupOffsetsResponse<'static>,
    ) -> Self {
        Self::AlterShareGroupOffsets(Box::new((response, None)))
    }

    pub(crate) fn delete_share_group_offsets(
        response: DeleteShareGroupOffsetsResponse<'static>,
    ) -> Self {
        Self::DeleteShareGroupOffsets(Box::new((response, None)))
    }

    /// Maps an error of the log to the error that this response's client expects.
    pub(crate) fn error_for(&self, log_error: ErrorCode) -> ErrorCode {
        match (self, log_error) {
            // All offsets of a commit are written in one batch.
            (
                Self::OffsetCommit(_),
                ErrorCode::MESSAGE_TOO_LARGE | ErrorCode::RECORD_LIST_TOO_LARGE,
            ) => ErrorCode::INVALID_COMMIT_OFFSET_SIZE,
            _ => coordinator_error(log_error),
        }
    }

    /// Returns the response to send instead if the records behind this one could not be committed.
    pub(crate) fn into_failure(self, error: ErrorCode) -> Self {
        match self {
            Self::JoinGroup(_) => Self::JoinGroup(JoinGroupResponse {
                error_code: error,
                ..JoinGroupResponse::default()
            }),
            Self::SyncGroup(_) => Self::SyncGroup(SyncGroupResponse {
                error_code: error,
                ..SyncGroupResponse::default()
            }),
            Self::Heartbeat(_) => Self::Heartbeat(HeartbeatResponse {
                error_code: error,
                ..HeartbeatResponse::default()
            }),
            Self::LeaveGroup(_) => Self::LeaveGroup(LeaveGroupResponse {
                error_code: error,
                ..LeaveGroupResponse::default()
            }),
            Self::OffsetCommit(mut response) => {
                for topic in &mut response.topics {
                    for partition in &mut topic.partitions {
                        partition.error_code = error;
                    }
                }
                Self::OffsetCommit(response)
            }
            Self::OffsetFetch(group) => Self::OffsetFetch(OffsetFetchResponseGroup {
                group_id: group.group_id,
                error_code: fetch_error(error),
                ..OffsetFetchResponseGroup::default()
            }),
            Self::OffsetDelete(_) => Self::OffsetDelete(OffsetDeleteResponse {
                error_code: error,
                ..OffsetDeleteResponse::default()
            }),
            Self::DeleteGroups(mut results) => {
                for result in &mut results {
                    result.error_code = error;
                }
                Self::DeleteGroups(results)
            }
            Self::ShareGroupHeartbeat(_) => {
                Self::share_group_heartbeat(ShareGroupHeartbeatResponse {
                    error_code: error,
                    ..Default::default()
                })
            }
            Self::AlterShareGroupOffsets(_) => {
                Self::alter_share_group_offsets(AlterShareGroupOffsetsResponse {
                    error_code: error,
                    ..AlterShareGroupOffsetsResponse::default()
                })
            }
            Self::DeleteShareGroupOffsets(_) => {
                Self::delete_share_group_offsets(DeleteShareGroupOffsetsResponse {
                    error_code: error,
                    ..DeleteShareGroupOffsetsResponse::default()
                })
            }
            Self::EndedShareGroup(_) => Self::EndedShareGroup(Err(error)),
            Self::ShareStateNoted(_) => Self::ShareStateNoted(Err(error)),
            Self::ConsumerGroupHeartbeat(_) => {
                Self::ConsumerGroupHeartbeat(ConsumerGroupHeartbeatResponse {
                    error_code: error,
                    ..ConsumerGroupHeartbeatResponse::default()
                })
            }
            Self::StreamsGroupHeartbeat(_) => {
                let response = StreamsGroupHeartbeatResponse {
                    error_code: error,
                    ..StreamsGroupHeartbeatResponse::default()
                };
                Self::StreamsGroupHeartbeat(Box::new((response, Vec::new())))
            }
            Self::TransactionEnded(_) => Self::TransactionEnded(error),
        }
    }
}

/// Maps an error of the log to the error that clients expect from a coordinator.
pub(crate) fn coordinator_error(error: ErrorCode) -> ErrorCode {
    match error {
        ErrorCode::UNKNOWN_TOPIC_OR_PARTITION
        | ErrorCode::NOT_ENOUGH_REPLICAS
        | ErrorCode::NOT_ENOUGH_REPLICAS_AFTER_APPEND
        | ErrorCode::REQUEST_TIMED_OUT => ErrorCode::COORDINATOR_NOT_AVAILABLE,
        ErrorCode::NOT_LEADER_OR_FOLLOWER | ErrorCode::KAFKA_STORAGE_ERROR => {
            ErrorCode::NOT_COORDINATOR
        }
        ErrorCode::MESSAGE_TOO_LARGE
        | ErrorCode::RECORD_LIST_TOO_LARGE
        | ErrorCode::INVALID_FETCH_SIZE => ErrorCode::UNKNOWN_SERVER_ERROR,
        other => other,
    }
}

/// Consumers do not expect COORDINATOR_NOT_AVAILABLE from OffsetFetch and would give up; NOT_COORDINATOR
/// makes them look the coordinator up and try again.
fn fetch_error(error: ErrorCode) -> ErrorCode {
    if error == ErrorCode::COORDINATOR_NOT_AVAILABLE {
        ErrorCode::NOT_COORDINATOR
    } else {
        error
    }
}
