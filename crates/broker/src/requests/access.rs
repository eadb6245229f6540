//! The rights that each API needs.
//!
//! [`need`] names every API there is, so that none can be served without an entry here. A right for the
//! request as a whole is checked before the handler sees it. If a request names many resources, its handler
//! checks each of them.

use klamm_metadata::configs::ConfigResourceType;
use klamm_protocol::messages::{
    AddOffsetsToTxnRequest, ConsumerGroupHeartbeatRequest, InitProducerIdRequest,
    ShareGroupHeartbeatRequest,
};
use klamm_protocol::{ApiKey, ErrorCode, Reader};
use klamm_security::acl::{Operation, ResourceType};

use crate::requests::RequestContext;
use crate::response::RequestError;
use crate::security::authorization::Resource;
use crate::security::peer::ListenerRole;

/// From this version on AddPartitionsToTxn is a request of brokers.
const BROKERS_ADD_PARTITIONS_SINCE: i16 = 4;

/// The error for a client that may not send a request at all.
type Verdict = Result<(), ErrorCode>;

/// Looks into a request before its handler does.
type Check = fn(&RequestContext<'_>, Reader<'_>) -> Result<Verdict, RequestError>;

/// The right that the sender of a request needs.
#[derive(Clone, Copy)]
enum Need {
    /// Nothing.
    Nothing,
    /// The operation on the cluster.
    Cluster(Operation),
    /// The operation on the group that the request begins with.
    Group(Operation),
    /// The operation on the transactional id that the request begins with.
    TransactionalId(Operation),
    /// This check.
    Checked(Check),
    /// The handler checks each resource that the request names.
    EachResource,
}

/// Returns the right for a request as a whole. `role` is that of the listener on which it has come.
fn need(api: ApiKey, version: i16, role: ListenerRole) -> Need {
    use ApiKey as A;
    use Operation::{
        Alter, AlterConfigs, ClusterAction, Delete, Describe, DescribeConfigs, Read, Write,
    };
    match api {
        A::ApiVersions | A::SaslHandshake | A::SaslAuthenticate => Need::Nothing,
        A::GetTelemetrySubscriptions | A::PushTelemetry => Need::Nothing,
        A::DescribeCluster if role == ListenerRole::Controller => Need::Cluster(Alter),
        A::DescribeCluster => Need::Nothing,
        // On a controller's listener, Fetch reads the metadata log.
        A::Fetch if role == ListenerRole::Controller => Need::Cluster(ClusterAction),
        A::Vote
        | A::BeginQuorumEpoch
        | A::EndQuorumEpoch
        | A::FetchSnapshot
        | A::UpdateRaftVoter
        | A::Envelope
        | A::AlterPartition
        | A::AssignReplicasToDirs
        | A::BrokerRegistration
        | A::BrokerHeartbeat
        | A::ReportHealth
        | A::RelayPointers
        | A::FetchRange
        | A::ControllerRegistration
        | A::AllocateProducerIds
        | A::InitializeShareGroupState
        | A::ReadShareGroupState
        | A::WriteShareGroupState
        | A::DeleteShareGroupState
        | A::ReadShareGroupStateSummary => Need::Cluster(ClusterAction),
        A::WriteTxnMarkers => Need::Checked(may_write_markers),
        A::DescribeAcls
        | A::DescribeUserScramCredentials
        | A::DescribeQuorum
        | A::DescribeLogDirs
        | A::DescribeTrash
        | A::ListPartitionReassignments => Need::Cluster(Describe),
        A::CreateAcls
        | A::AlterReplicaLogDirs
        | A::DeleteAcls
        | A::AlterUserScramCredentials
        | A::AlterPartitionReassignments
        | A::ElectLeaders
        | A::UpdateFeatures
        | A::UnregisterBroker
        | A::UnregisterController
        | A::AddRaftVoter
        | A::RemoveRaftVoter
        | A::AlterCopies
        | A::RemoveTrash
        | A::HoldDeletedTopic
        | A::RestoreOffsets
        | A::UndeleteTopic => Need::Cluster(Alter),
        A::HoldCommits => Need::Checked(|context, _| Ok(may_back_up(context))),
        A::ListConfigResources | A::DescribeClientQuotas => Need::Cluster(DescribeConfigs),
        A::DescribeNode | A::DescribeScramKeys => Need::Cluster(DescribeConfigs),
        // The controller checks the request that this one is forwarded as.
        A::AlterScramKeys => Need::Nothing,
        A::AlterClientQuotas => Need::Cluster(AlterConfigs),
        A::JoinGroup
        | A::SyncGroup
        | A::Heartbeat
        | A::LeaveGroup
        | A::StreamsGroupHeartbeat
        | A::StreamsGroupTopologyDescriptionUpdate
        | A::ShareFetch
        | A::ShareAcknowledge
        | A::AlterShareGroupOffsets
        | A::AlterShareState
        | A::EndShareWaits => Need::Group(Read),
        A::DescribeShareState => Need::Group(Describe),
        A::OffsetDelete | A::DeleteShareGroupOffsets => Need::Group(Delete),
        A::ConsumerGroupHeartbeat => Need::Checked(may_join_consumer_group),
        A::ShareGroupHeartbeat => Need::Checked(may_join_share_group),
        A::EndTxn => Need::TransactionalId(Write),
        A::InitProducerId => Need::Checked(may_get_producer_id),
        A::AddPartitionsToTxn if version >= BROKERS_ADD_PARTITIONS_SINCE => {
            Need::Cluster(ClusterAction)
        }
        A::AddOffsetsToTxn => Need::Checked(may_add_offsets),
        A::Produce
        | A::MirrorWrite
        | A::MirrorCommit
        | A::ListRecordTimes
        | A::Fetch
        | A::ListOffsets
        | A::Metadata
        | A::OffsetCommit
        | A::OffsetFetch
        | A::FindCoordinator
        | A::DescribeGroups
        | A::ListGroups
        | A::CreateTopics
        | A::DeleteTopics
        | A::DeleteRecords
        | A::OffsetForLeaderEpoch
        | A::AddPartitionsToTxn
        | A::TxnOffsetCommit
        | A::DescribeConfigs
        | A::AlterConfigs
        | A::IncrementalAlterConfigs
        | A::CreatePartitions
        | A::CreateDelegationToken
        | A::RenewDelegationToken
        | A::ExpireDelegationToken
        | A::DescribeDelegationToken
        | A::DeleteGroups
        | A::DescribeProducers
        | A::DescribeTransactions
        | A::ListTransactions
        | A::DescribeTopicPartitions
        | A::ConsumerGroupDescribe
        | A::ShareGroupDescribe
        | A::StreamsGroupDescribe
        | A::DescribeShareGroupOffsets => Need::EachResource,
    }
}

/// Checks the rights for a request as a whole.
pub(crate) fn check(
    context: &RequestContext<'_>,
    body: &Reader<'_>,
) -> Result<Verdict, RequestError> {
    let session = &context.peer.session;
    session.note_node_request(|| is_between_nodes(context));
    if context.broker.security().authorizer().is_none() {
        return Ok(Ok(()));
    }

    let api = context.responder().api;
    let first_text = || {
        let text = body
            .clone()
            .nullable_string(api.is_flexible(context.version));
        text.map(Option::unwrap_or_default)
            .map_err(|error| RequestError::Body { api, error })
    };

    Ok(match need(api, context.version, context.peer.role) {
        Need::Nothing | Need::EachResource => Ok(()),
        Need::Cluster(operation) => context.check(operation, Resource::Cluster),
        Need::Group(operation) => context.check(operation, Resource::Group(&first_text()?)),
        Need::TransactionalId(operation) => {
            context.check(operation, Resource::TransactionalId(&first_text()?))
        }
        Need::Checked(check) => check(context, body.clone())?,
    })
}

/// Whether only nodes send this request, and the client has the rights of one.
pub(super) fn is_between_nodes(context: &RequestContext<'_>) -> bool {
    let api = context.responder().api;
    let is_for_nodes = api == ApiKey::WriteTxnMarkers
        || matches!(
            need(api, context.version, context.peer.role),
            Need::Cluster(Operation::ClusterAction)
        );
    is_for_nodes
        && context.broker.security().may_see(
            context.peer,
            Operation::ClusterAction,
            Resource::Cluster,
        )
}

/// Returns the error message that goes with a refusal.
pub(crate) fn reason(error_code: ErrorCode) -> &'static str {
    match error_code {
        ErrorCode::CLUSTER_AUTHORIZATION_FAILED => {
            "the client is not authorized to perform this operation on the cluster"
        }
        ErrorCode::TOPIC_AUTHORIZATION_FAILED => {
            "the client is not authorized to perform this operation on the topic"
        }
        ErrorCode::GROUP_AUTHORIZATION_FAILED => {
            "the client is not authorized to perform this operation on the group"
        }
        ErrorCode::TRANSACTIONAL_ID_AUTHORIZATION_FAILED => {
            "the client is not authorized to use the transactional id"
        }
        ErrorCode::UNKNOWN_TOPIC_ID | ErrorCode::UNKNOWN_TOPIC_OR_PARTITION => {
            "there is no such topic"
        }
        ErrorCode::ILLEGAL_SASL_STATE => "the client has not completed authentication",
        _ => "the request was rejected",
    }
}

/// Whether a client may see or change the settings of a resource, whose type is that of config requests.
pub(crate) fn check_config(
    context: &RequestContext<'_>,
    operation: Operation,
    resource_type: i8,
    name: &str,
) -> Result<(), ErrorCode> {
    let resource = match ConfigResourceType::from_code(resource_type) {
        ConfigResourceType::Topic => Resource::Topic(name),
        ConfigResourceType::Group => Resource::Group(name),
        _ => Resource::Cluster,
    };
    context.check(operation, resource)
}

/// A backup reads the users' stored keys and pauses commits. ALTER on the cluster allows both, but its holder can also
/// change ACLs. READ on the user resource `*` allows nothing else, and has no meaning in Kafka.
pub(crate) fn may_back_up(context: &RequestContext<'_>) -> Result<(), ErrorCode> {
    let security = context.broker.security();
    if security.is_granted(context.peer, Operation::Read, Resource::User("*")) {
        return Ok(());
    }
    context.check(Operation::Alter, Resource::Cluster)
}

/// Markers are written by brokers, and by administrators who abort a hanging transaction.
fn may_write_markers(context: &RequestContext<'_>, _: Reader<'_>) -> Result<Verdict, RequestError> {
    Ok(
        if context
            .broker
            .security()
            .may_see(context.peer, Operation::Alter, Resource::Cluster)
        {
            Ok(())
        } else {
            context.check(Operation::ClusterAction, Resource::Cluster)
        },
    )
}

/// Producers without a transactional id need no right but to write somewhere.
fn may_get_producer_id(
    context: &RequestContext<'_>,
    mut body: Reader<'_>,
) -> Result<Verdict, RequestError> {
    let request: InitProducerIdRequest<'_> = context.decode(&mut body)?;
    Ok(
        match request
            .transactional_id
            .as_deref()
            .map(Resource::TransactionalId)
        {
            Some(id) if request.enable2_pc => context
                .check(Operation::Write, id)
                .and_then(|()| context.check(Operation::TwoPhaseCommit, id)),
            Some(id) => context.check(Operation::Write, id),
            None if context.broker.security().may_to_any(
                context.peer,
                Operation::Write,
                ResourceType::Topic,
            ) =>
            {
                Ok(())
            }
            None => context.check(Operation::IdempotentWrite, Resource::Cluster),
        },
    )
}

fn may_add_offsets(
    context: &RequestContext<'_>,
    mut body: Reader<'_>,
) -> Result<Verdict, RequestError> {
    let request: AddOffsetsToTxnRequest<'_> = context.decode(&mut body)?;
    let of_id = context.check(
        Operation::Write,
        Resource::TransactionalId(&request.transactional_id),
    );
    Ok(of_id.and_then(|()| context.check(Operation::Read, Resource::Group(&request.group_id))))
}

fn may_join_consumer_group(
    context: &RequestContext<'_>,
    mut body: Reader<'_>,
) -> Result<Verdict, RequestError> {
    let request: ConsumerGroupHeartbeatRequest<'_> = context.decode(&mut body)?;
    Ok(may_join(
        context,
        &request.group_id,
        &request.subscribed_topic_names.unwrap_or_default(),
    ))
}

fn may_join_share_group(
    context: &RequestContext<'_>,
    mut body: Reader<'_>,
) -> Result<Verdict, RequestError> {
    let request: ShareGroupHeartbeatRequest<'_> = context.decode(&mut body)?;
    Ok(may_join(
        context,
        &request.group_id,
        &request.subscribed_topic_names.unwrap_or_default(),
    ))
}

/// A member reads in the group's name, and may describe each topic that it subscribes to.
fn may_join(context: &RequestContext<'_>, group_id: &str, topics: &[impl AsRef<str>]) -> Verdict {
    context.check(Operation::Read, Resource::Group(group_id))?;
    context.check_visible(topics.iter().map(AsRef::as_ref))
}
