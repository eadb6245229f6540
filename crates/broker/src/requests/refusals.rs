//! The response to a request that is refused as a whole, before its handler has seen it.
//!
//! Each has the shape that Kafka gives it, since clients look for the error in different places. None
//! holds anything but the error and names from the request.

use klamm_protocol::extensions::{
    AlterCopiesResponse, AlterShareStateResponse, DescribeNodeResponse, DescribeScramKeysResponse,
    DescribeShareStateResponse, DescribeTrashResponse, EndShareWaitsResponse, FetchRangeResponse,
    HoldCommitsResponse, HoldDeletedTopicResponse, RelayPointersResponse, RemoveTrashResponse,
    ReportHealthResponse, RestoreOffsetsResponse,
};
use klamm_protocol::messages::*;
use klamm_protocol::{ApiKey, ErrorCode, Reader};

use crate::requests::RequestContext;
use crate::requests::access::reason;
use crate::response::HandlerResult;

/// From this version on the protocol's name in a JoinGroup response may be null.
const NULL_PROTOCOL_SINCE: i16 = 7;
/// From this version on a SyncGroup request has to name its protocol.
const SYNC_PROTOCOL_SINCE: i16 = 5;

/// Refuses every partition of one of the five requests to share coordinators.
macro_rules! refuse_share_states {
    ($request:ident, $response:ident, $module:ident::$topic:ident) => {
        |context: &RequestContext<'_>, mut body: Reader<'_>, error_code| {
            let request: $request<'_> = context.decode(&mut body)?;
            let results = request.topics.iter().map(|topic| {
                #[allow(clippy::needless_update)]
                let partitions = topic
                    .partitions
                    .iter()
                    .map(|asked| $module::PartitionResult {
                        partition: asked.partition,
                        error_code,
                        error_message: Some(reason(error_code).into()),
                        ..Default::default()
                    });
                $module::$topic {
                    topic_id: topic.topic_id,
                    partitions: partitions.collect(),
                }
            });
            context.respond(&$response {
                results: results.collect(),
            })
        }
    };
}

/// Answers a request with nothing but an error.
pub(crate) type Refusal = fn(&RequestContext<'_>, Reader<'_>, ErrorCode) -> HandlerResult;

/// A response with the error code and these fields.
macro_rules! bare {
    ($response:ident $(, $field:ident: $value:expr)*) => {
        |context, _, error_code| context.respond(&$response { error_code, $($field: $value,)* ..Default::default() })
    };
}

/// A response with the error code and its message.
macro_rules! worded {
    ($response:ident) => {
        |context, _, error_code| {
            let error_message = Some(reason(error_code).into());
            context.respond(&$response {
                error_code,
                error_message,
                ..Default::default()
            })
        }
    };
}

/// Returns the refusal of an API. `None` if its handler checks each resource, or has a refusal itself.
pub(crate) fn of(api: ApiKey) -> Option<Refusal> {
    let refusal: Refusal = match api {
        ApiKey::ApiVersions => bare!(ApiVersionsResponse),
        ApiKey::Fetch => bare!(FetchResponse),
        ApiKey::Heartbeat => bare!(HeartbeatResponse),
        ApiKey::LeaveGroup => bare!(LeaveGroupResponse),
        ApiKey::ListGroups => bare!(ListGroupsResponse),
        ApiKey::EndTxn => bare!(EndTxnResponse),
        ApiKey::AddPartitionsToTxn => bare!(AddPartitionsToTxnResponse),
        ApiKey::AddOffsetsToTxn => bare!(AddOffsetsToTxnResponse),
        ApiKey::DescribeLogDirs => bare!(DescribeLogDirsResponse),
        ApiKey::OffsetDelete => bare!(OffsetDeleteResponse),
        ApiKey::UpdateRaftVoter => bare!(UpdateRaftVoterResponse),
        ApiKey::Vote => bare!(VoteResponse),
        ApiKey::BeginQuorumEpoch => bare!(BeginQuorumEpochResponse),
        ApiKey::EndQuorumEpoch => bare!(EndQuorumEpochResponse),
        ApiKey::FetchSnapshot => bare!(FetchSnapshotResponse),
        ApiKey::Envelope => bare!(EnvelopeResponse),
        ApiKey::AlterPartition => bare!(AlterPartitionResponse),
        ApiKey::AssignReplicasToDirs => bare!(AssignReplicasToDirsResponse),
        ApiKey::BrokerRegistration => bare!(BrokerRegistrationResponse),
        ApiKey::BrokerHeartbeat => bare!(BrokerHeartbeatResponse),
        ApiKey::AllocateProducerIds => bare!(AllocateProducerIdsResponse),
        ApiKey::ListConfigResources => bare!(ListConfigResourcesResponse),
        ApiKey::ConsumerGroupHeartbeat => bare!(ConsumerGroupHeartbeatResponse),
        ApiKey::ShareGroupHeartbeat => bare!(ShareGroupHeartbeatResponse),
        ApiKey::StreamsGroupHeartbeat => bare!(StreamsGroupHeartbeatResponse),
        ApiKey::StreamsGroupTopologyDescriptionUpdate => {
            bare!(StreamsGroupTopologyDescriptionUpdateResponse)
        }
        ApiKey::DescribeNode => bare!(DescribeNodeResponse),
        ApiKey::DescribeScramKeys => bare!(DescribeScramKeysResponse),
        ApiKey::HoldCommits => bare!(HoldCommitsResponse),
        ApiKey::ReportHealth => bare!(ReportHealthResponse),
        ApiKey::RelayPointers => bare!(RelayPointersResponse),
        ApiKey::FetchRange => bare!(FetchRangeResponse),
        ApiKey::AlterCopies => bare!(AlterCopiesResponse),
        ApiKey::DescribeTrash => bare!(DescribeTrashResponse),
        ApiKey::RemoveTrash => worded!(RemoveTrashResponse),
        ApiKey::HoldDeletedTopic => bare!(HoldDeletedTopicResponse),
        ApiKey::RestoreOffsets => bare!(RestoreOffsetsResponse),
        ApiKey::DescribeShareState => bare!(DescribeShareStateResponse),
        ApiKey::AlterShareState => worded!(AlterShareStateResponse),
        ApiKey::EndShareWaits => bare!(EndShareWaitsResponse),
        ApiKey::ShareFetch => bare!(ShareFetchResponse),
        ApiKey::ShareAcknowledge => bare!(ShareAcknowledgeResponse),
        ApiKey::InitProducerId => {
            bare!(InitProducerIdResponse, producer_id: -1, producer_epoch: -1)
        }
        ApiKey::DescribeClientQuotas => {
            bare!(DescribeClientQuotasResponse, error_message: None, entries: None)
        }
        ApiKey::DescribeAcls => worded!(DescribeAclsResponse),
        ApiKey::ListPartitionReassignments => worded!(ListPartitionReassignmentsResponse),
        ApiKey::UpdateFeatures => worded!(UpdateFeaturesResponse),
        ApiKey::UnregisterBroker => worded!(UnregisterBrokerResponse),
        ApiKey::UnregisterController => worded!(UnregisterControllerResponse),
        ApiKey::AddRaftVoter => worded!(AddRaftVoterResponse),
        ApiKey::RemoveRaftVoter => worded!(RemoveRaftVoterResponse),
        ApiKey::DescribeQuorum => worded!(DescribeQuorumResponse),
        ApiKey::DescribeCluster => worded!(DescribeClusterResponse),
        ApiKey::ControllerRegistration => worded!(ControllerRegistrationResponse),
        ApiKey::AlterShareGroupOffsets => worded!(AlterShareGroupOffsetsResponse),
        ApiKey::DeleteShareGroupOffsets => worded!(DeleteShareGroupOffsetsResponse),
        ApiKey::InitializeShareGroupState => refuse_share_states!(
            InitializeShareGroupStateRequest,
            InitializeShareGroupStateResponse,
            initialize_share_group_state_response::InitializeStateResult
        ),
        ApiKey::ReadShareGroupState => refuse_share_states!(
            ReadShareGroupStateRequest,
            ReadShareGroupStateResponse,
            read_share_group_state_response::ReadStateResult
        ),
        ApiKey::WriteShareGroupState => refuse_share_states!(
            WriteShareGroupStateRequest,
            WriteShareGroupStateResponse,
            write_share_group_state_response::WriteStateResult
        ),
        ApiKey::DeleteShareGroupState => refuse_share_states!(
            DeleteShareGroupStateRequest,
            DeleteShareGroupStateResponse,
            delete_share_group_state_response::DeleteStateResult
        ),
        ApiKey::ReadShareGroupStateSummary => refuse_share_states!(
            ReadShareGroupStateSummaryRequest,
            ReadShareGroupStateSummaryResponse,
            read_share_group_state_summary_response::ReadStateSummaryResult
        ),
        ApiKey::JoinGroup => refuse_join,
        ApiKey::SyncGroup => refuse_sync,
        ApiKey::AlterPartitionReassignments => refuse_reassignments,
        ApiKey::DescribeUserScramCredentials => refuse_users,
        ApiKey::AlterReplicaLogDirs => refuse_moves,
        ApiKey::WriteTxnMarkers => refuse_markers,
        _ => return None,
    };
    Some(refusal)
}

fn refuse_join(
    context: &RequestContext<'_>,
    _: Reader<'_>,
    error_code: ErrorCode,
) -> HandlerResult {
    let protocol_name = (context.version < NULL_PROTOCOL_SINCE).then(|| "".into());
    context.respond(&JoinGroupResponse {
        error_code,
        protocol_name,
        ..Default::default()
    })
}

/// Kafka checks the protocol's name before the rights.
fn refuse_sync(
    context: &RequestContext<'_>,
    mut body: Reader<'_>,
    mut error_code: ErrorCode,
) -> HandlerResult {
    let request: SyncGroupRequest<'_> = context.decode(&mut body)?;
    if context.version >= SYNC_PROTOCOL_SINCE
        && request.protocol_type.and(request.protocol_name).is_none()
    {
        error_code = ErrorCode::INCONSISTENT_GROUP_PROTOCOL;
    }
    context.respond(&SyncGroupResponse {
        error_code,
        ..Default::default()
    })
}

fn refuse_reassignments(
    context: &RequestContext<'_>,
    mut body: Reader<'_>,
    error_code: ErrorCode,
) -> HandlerResult {
    use alter_partition_reassignments_response::{
        ReassignablePartitionResponse, ReassignableTopicResponse,
    };
    let request: AlterPartitionReassignmentsRequest<'_> = context.decode(&mut body)?;

    let message = || Some(reason(error_code).into());
    let refused = |partition_index| ReassignablePartitionResponse {
        partition_index,
        error_code,
        error_message: message(),
    };
    let topics = request
        .topics
        .into_iter()
        .map(|topic| ReassignableTopicResponse {
            name: topic.name,
            partitions: topic
                .partitions
                .iter()
                .map(|partition| refused(partition.partition_index))
                .collect(),
        });

    context.respond(&AlterPartitionReassignmentsResponse {
        error_code,
        error_message: message(),
        responses: topics.collect(),
        ..Default::default()
    })
}

/// The response has an entry for each user that was asked for, without its name.
fn refuse_users(
    context: &RequestContext<'_>,
    mut body: Reader<'_>,
    error_code: ErrorCode,
) -> HandlerResult {
    use describe_user_scram_credentials_response::DescribeUserScramCredentialsResult;
    let request: DescribeUserScramCredentialsRequest<'_> = context.decode(&mut body)?;
    let refused = DescribeUserScramCredentialsResult {
        error_code,
        error_message: None,
        ..Default::default()
    };
    let results = vec![refused; request.users.iter().flatten().count()];
    context.respond(&DescribeUserScramCredentialsResponse {
        error_code,
        error_message: None,
        results,
        ..Default::default()
    })
}

fn refuse_moves(
    context: &RequestContext<'_>,
    mut body: Reader<'_>,
    error_code: ErrorCode,
) -> HandlerResult {
    use alter_replica_log_dirs_response::{
        AlterReplicaLogDirPartitionResult, AlterReplicaLogDirTopicResult,
    };
    let request: AlterReplicaLogDirsRequest<'_> = context.decode(&mut body)?;

    let refused = |partition_index| AlterReplicaLogDirPartitionResult {
        partition_index,
        error_code,
    };
    let topics = request.dirs.into_iter().flat_map(|dir| dir.topics);
    let results = topics.map(|topic| AlterReplicaLogDirTopicResult {
        topic_name: topic.name,
        partitions: topic.partitions.into_iter().map(refused).collect(),
    });
    context.respond(&AlterReplicaLogDirsResponse {
        results: results.collect(),
        ..Default::default()
    })
}

fn refuse_markers(
    context: &RequestContext<'_>,
    mut body: Reader<'_>,
    error_code: ErrorCode,
) -> HandlerResult {
    use write_txn_markers_response::{
        WritableTxnMarkerPartitionResult, WritableTxnMarkerResult, WritableTxnMarkerTopicResult,
    };
    let request: WriteTxnMarkersRequest<'_> = context.decode(&mut body)?;

    let refused = |partition_index| WritableTxnMarkerPartitionResult {
        partition_index,
        error_code,
    };
    let markers = request.markers.into_iter().map(|marker| {
        let topics = marker
            .topics
            .into_iter()
            .map(|topic| WritableTxnMarkerTopicResult {
                name: topic.name,
                partitions: topic.partition_indexes.into_iter().map(refused).collect(),
            });
        WritableTxnMarkerResult {
            producer_id: marker.producer_id,
            topics: topics.collect(),
        }
    });
    context.respond(&WriteTxnMarkersResponse {
        markers: markers.collect(),
    })
}
