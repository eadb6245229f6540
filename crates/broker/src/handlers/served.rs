//! The table of the APIs that are served.
//!
//! It is the only list of them. Other APIs are not advertised, and a request for one closes the connection, as in
//! Kafka.

use klamm_protocol::messages::api_versions_response::ApiVersion;
use klamm_protocol::{ApiKey, Reader};

use crate::handlers;
use crate::requests::RequestContext;
use crate::requests::refusals::{self, Refusal};
use crate::response::HandlerResult;
use crate::security::peer::ListenerRole;

/// A handler of one API.
type Handler = fn(&RequestContext<'_>, Reader<'_>) -> HandlerResult;

/// On which listeners an API is served.
#[derive(Clone, Copy, PartialEq, Eq)]
enum ListenerScope {
    Broker,
    Controller,
    Both,
}

pub(super) struct ApiEntry {
    pub(super) api: ApiKey,
    on: ListenerScope,
    pub(super) handler: Handler,
    /// For what only the active controller carries out, the answer where there is none.
    pub(super) refusal: Option<Refusal>,
    /// A step that the receiving node runs before it forwards the request.
    pub(super) preparation: Option<Handler>,
}

const fn served(api: ApiKey, on: ListenerScope, handler: Handler) -> ApiEntry {
    ApiEntry {
        api,
        on,
        handler,
        refusal: None,
        preparation: None,
    }
}

/// Declares an API that brokers forward to the active controller, and that inactive controllers reject.
const fn by_controller(api: ApiKey, handler: Handler, refusal: Refusal) -> ApiEntry {
    ApiEntry {
        api,
        on: ListenerScope::Both,
        handler,
        refusal: Some(refusal),
        preparation: None,
    }
}

/// The same for what is decided in part by the node that is asked.
const fn prepared(
    api: ApiKey,
    preparation: Handler,
    handler: Handler,
    refusal: Refusal,
) -> ApiEntry {
    ApiEntry {
        preparation: Some(preparation),
        ..by_controller(api, handler, refusal)
    }
}

/// Everything that is served, by key.
const SERVED: &[ApiEntry] = &[
    served(
        ApiKey::Produce,
        ListenerScope::Broker,
        handlers::produce::handle,
    ),
    served(
        ApiKey::Fetch,
        ListenerScope::Broker,
        handlers::fetch::handle,
    ),
    served(
        ApiKey::Fetch,
        ListenerScope::Controller,
        handlers::metadata_fetch::handle,
    ),
    served(
        ApiKey::ListOffsets,
        ListenerScope::Broker,
        handlers::list_offsets::handle,
    ),
    served(
        ApiKey::Metadata,
        ListenerScope::Broker,
        handlers::metadata::handle,
    ),
    served(
        ApiKey::OffsetCommit,
        ListenerScope::Broker,
        handlers::offset_commit::handle,
    ),
    served(
        ApiKey::OffsetFetch,
        ListenerScope::Broker,
        handlers::offset_fetch::handle,
    ),
    served(
        ApiKey::FindCoordinator,
        ListenerScope::Broker,
        handlers::find_coordinator::handle,
    ),
    served(
        ApiKey::JoinGroup,
        ListenerScope::Broker,
        handlers::join_group::handle,
    ),
    served(
        ApiKey::Heartbeat,
        ListenerScope::Broker,
        handlers::heartbeat::handle,
    ),
    served(
        ApiKey::LeaveGroup,
        ListenerScope::Broker,
        handlers::leave_group::handle,
    ),
    served(
        ApiKey::SyncGroup,
        ListenerScope::Broker,
        handlers::sync_group::handle,
    ),
    served(
        ApiKey::DescribeGroups,
        ListenerScope::Broker,
        handlers::describe_groups::handle,
    ),
    served(
        ApiKey::ListGroups,
        ListenerScope::Broker,
        handlers::list_groups::handle,
    ),
    served(
        ApiKey::SaslHandshake,
        ListenerScope::Both,
        handlers::sasl_handshake::handle,
    ),
    served(
        ApiKey::ApiVersions,
        ListenerScope::Both,
        handlers::api_versions::handle,
    ),
    by_controller(
        ApiKey::CreateTopics,
        handlers::create_topics::handle,
        handlers::create_topics::refuse,
    ),
    by_controller(
        ApiKey::DeleteTopics,
        handlers::delete_topics::handle,
        handlers::delete_topics::refuse,
    ),
    served(
        ApiKey::DeleteRecords,
        ListenerScope::Broker,
        handlers::delete_records::handle,
    ),
    served(
        ApiKey::InitProducerId,
        ListenerScope::Broker,
        handlers::init_producer_id::handle,
    ),
    served(
        ApiKey::OffsetForLeaderEpoch,
        ListenerScope::Broker,
        handlers::offset_for_leader_epoch::handle,
    ),
    served(
        ApiKey::DescribeAcls,
        ListenerScope::Both,
        handlers::describe_acls::handle,
    ),
    by_controller(
        ApiKey::CreateAcls,
        handlers::create_acls::handle,
        handlers::create_acls::refuse,
    ),
    by_controller(
        ApiKey::DeleteAcls,
        handlers::delete_acls::handle,
        handlers::delete_acls::refuse,
    ),
    served(
        ApiKey::AddPartitionsToTxn,
        ListenerScope::Broker,
        handlers::add_partitions_to_txn::handle,
    ),
    served(
        ApiKey::AddOffsetsToTxn,
        ListenerScope::Broker,
        handlers::add_offsets_to_txn::handle,
    ),
    served(
        ApiKey::EndTxn,
        ListenerScope::Broker,
        handlers::end_txn::handle,
    ),
    served(
        ApiKey::WriteTxnMarkers,
        ListenerScope::Broker,
        handlers::write_txn_markers::handle,
    ),
    served(
        ApiKey::TxnOffsetCommit,
        ListenerScope::Broker,
        handlers::txn_offset_commit::handle,
    ),
    served(
        ApiKey::DescribeConfigs,
        ListenerScope::Both,
        handlers::describe_configs::handle,
    ),
    prepared(
        ApiKey::AlterConfigs,
        handlers::alter_configs::prepare,
        handlers::alter_configs::handle,
        handlers::alter_configs::refuse,
    ),
    served(
        ApiKey::AlterReplicaLogDirs,
        ListenerScope::Broker,
        handlers::alter_replica_log_dirs::handle,
    ),
    served(
        ApiKey::DescribeLogDirs,
        ListenerScope::Broker,
        handlers::describe_log_dirs::handle,
    ),
    served(
        ApiKey::SaslAuthenticate,
        ListenerScope::Both,
        handlers::sasl_authenticate::handle,
    ),
    by_controller(
        ApiKey::CreatePartitions,
        handlers::create_partitions::handle,
        handlers::create_partitions::refuse,
    ),
    prepared(
        ApiKey::CreateDelegationToken,
        handlers::delegation_tokens::prepare_creation,
        handlers::delegation_tokens::create,
        handlers::delegation_tokens::refuse_creation,
    ),
    prepared(
        ApiKey::RenewDelegationToken,
        handlers::delegation_tokens::prepare_renewal,
        handlers::delegation_tokens::renew,
        handlers::delegation_tokens::refuse_renewal,
    ),
    prepared(
        ApiKey::ExpireDelegationToken,
        handlers::delegation_tokens::prepare_expiry,
        handlers::delegation_tokens::expire,
        handlers::delegation_tokens::refuse_expiry,
    ),
    served(
        ApiKey::DescribeDelegationToken,
        ListenerScope::Both,
        handlers::delegation_tokens::describe,
    ),
    served(
        ApiKey::DeleteGroups,
        ListenerScope::Broker,
        handlers::delete_groups::handle,
    ),
    by_controller(
        ApiKey::ElectLeaders,
        handlers::elect_leaders::handle,
        handlers::elect_leaders::refuse,
    ),
    prepared(
        ApiKey::IncrementalAlterConfigs,
        handlers::incremental_alter_configs::prepare,
        handlers::incremental_alter_configs::handle,
        handlers::incremental_alter_configs::refuse,
    ),
    by_controller(
        ApiKey::AlterPartitionReassignments,
        handlers::alter_partition_reassignments::handle,
        handlers::alter_partition_reassignments::refuse,
    ),
    by_controller(
        ApiKey::ListPartitionReassignments,
        handlers::list_partition_reassignments::handle,
        handlers::list_partition_reassignments::refuse,
    ),
    served(
        ApiKey::OffsetDelete,
        ListenerScope::Broker,
        handlers::offset_delete::handle,
    ),
    served(
        ApiKey::DescribeClientQuotas,
        ListenerScope::Broker,
        handlers::describe_client_quotas::handle,
    ),
    by_controller(
        ApiKey::AlterClientQuotas,
        handlers::alter_client_quotas::handle,
        handlers::alter_client_quotas::refuse,
    ),
    served(
        ApiKey::DescribeUserScramCredentials,
        ListenerScope::Both,
        handlers::describe_user_scram_credentials::handle,
    ),
    by_controller(
        ApiKey::AlterUserScramCredentials,
        handlers::alter_user_scram_credentials::handle,
        handlers::alter_user_scram_credentials::refuse,
    ),
    served(
        ApiKey::Vote,
        ListenerScope::Controller,
        handlers::vote::handle,
    ),
    served(
        ApiKey::BeginQuorumEpoch,
        ListenerScope::Controller,
        handlers::begin_quorum_epoch::handle,
    ),
    served(
        ApiKey::EndQuorumEpoch,
        ListenerScope::Controller,
        handlers::end_quorum_epoch::handle,
    ),
    by_controller(
        ApiKey::DescribeQuorum,
        handlers::describe_quorum::handle,
        handlers::describe_quorum::refuse,
    ),
    served(
        ApiKey::AlterPartition,
        ListenerScope::Controller,
        handlers::alter_partition::handle,
    ),
    by_controller(
        ApiKey::UpdateFeatures,
        handlers::update_features::handle,
        handlers::update_features::refuse,
    ),
    served(
        ApiKey::Envelope,
        ListenerScope::Controller,
        handlers::envelope::handle,
    ),
    served(
        ApiKey::FetchSnapshot,
        ListenerScope::Controller,
        handlers::fetch_snapshot::handle,
    ),
    served(
        ApiKey::DescribeCluster,
        ListenerScope::Both,
        handlers::describe_cluster::handle,
    ),
    served(
        ApiKey::DescribeProducers,
        ListenerScope::Broker,
        handlers::describe_producers::handle,
    ),
    served(
        ApiKey::BrokerRegistration,
        ListenerScope::Controller,
        handlers::broker_registration::handle,
    ),
    served(
        ApiKey::BrokerHeartbeat,
        ListenerScope::Controller,
        handlers::broker_heartbeat::handle,
    ),
    by_controller(
        ApiKey::UnregisterBroker,
        handlers::unregister_broker::handle,
        handlers::unregister_broker::refuse,
    ),
    served(
        ApiKey::DescribeTransactions,
        ListenerScope::Broker,
        handlers::describe_transactions::handle,
    ),
    served(
        ApiKey::ListTransactions,
        ListenerScope::Broker,
        handlers::list_transactions::handle,
    ),
    served(
        ApiKey::AllocateProducerIds,
        ListenerScope::Controller,
        handlers::allocate_producer_ids::handle,
    ),
    served(
        ApiKey::ConsumerGroupHeartbeat,
        ListenerScope::Broker,
        handlers::consumer_group_heartbeat::handle,
    ),
    served(
        ApiKey::ConsumerGroupDescribe,
        ListenerScope::Broker,
        handlers::consumer_group_describe::handle,
    ),
    served(
        ApiKey::ControllerRegistration,
        ListenerScope::Controller,
        handlers::controller_registration::handle,
    ),
    served(
        ApiKey::GetTelemetrySubscriptions,
        ListenerScope::Broker,
        handlers::get_telemetry_subscriptions::handle,
    ),
    served(
        ApiKey::PushTelemetry,
        ListenerScope::Broker,
        handlers::push_telemetry::handle,
    ),
    served(
        ApiKey::AssignReplicasToDirs,
        ListenerScope::Controller,
        handlers::assign_replicas_to_dirs::handle,
    ),
    by_controller(
        ApiKey::AddRaftVoter,
        handlers::add_raft_voter::handle,
        handlers::add_raft_voter::refuse,
    ),
    by_controller(
        ApiKey::RemoveRaftVoter,
        handlers::remove_raft_voter::handle,
        handlers::remove_raft_voter::refuse,
    ),
    served(
        ApiKey::UpdateRaftVoter,
        ListenerScope::Controller,
        handlers::update_raft_voter::handle,
    ),
    served(
        ApiKey::ShareGroupHeartbeat,
        ListenerScope::Broker,
        handlers::share_group_heartbeat::handle,
    ),
    served(
        ApiKey::ShareGroupDescribe,
        ListenerScope::Broker,
        handlers::share_group_describe::handle,
    ),
    served(
        ApiKey::ShareFetch,
        ListenerScope::Broker,
        handlers::share_fetch::handle,
    ),
    served(
        ApiKey::ShareAcknowledge,
        ListenerScope::Broker,
        handlers::share_acknowledge::handle,
    ),
    served(
        ApiKey::InitializeShareGroupState,
        ListenerScope::Broker,
        handlers::share_state::initialize,
    ),
    served(
        ApiKey::ReadShareGroupState,
        ListenerScope::Broker,
        handlers::share_state::read,
    ),
    served(
        ApiKey::WriteShareGroupState,
        ListenerScope::Broker,
        handlers::share_state::write,
    ),
    served(
        ApiKey::DeleteShareGroupState,
        ListenerScope::Broker,
        handlers::share_state::delete,
    ),
    served(
        ApiKey::ReadShareGroupStateSummary,
        ListenerScope::Broker,
        handlers::share_state::read_summary,
    ),
    served(
        ApiKey::DescribeShareGroupOffsets,
        ListenerScope::Broker,
        handlers::describe_share_group_offsets::handle,
    ),
    served(
        ApiKey::AlterShareGroupOffsets,
        ListenerScope::Broker,
        handlers::alter_share_group_offsets::handle,
    ),
    served(
        ApiKey::DeleteShareGroupOffsets,
        ListenerScope::Broker,
        handlers::delete_share_group_offsets::handle,
    ),
    served(
        ApiKey::StreamsGroupHeartbeat,
        ListenerScope::Broker,
        handlers::streams_group_heartbeat::handle,
    ),
    served(
        ApiKey::StreamsGroupDescribe,
        ListenerScope::Broker,
        handlers::streams_group_describe::handle,
    ),
    served(
        ApiKey::ListConfigResources,
        ListenerScope::Broker,
        handlers::list_config_resources::handle,
    ),
    served(
        ApiKey::DescribeTopicPartitions,
        ListenerScope::Broker,
        handlers::describe_topic_partitions::handle,
    ),
    by_controller(
        ApiKey::UnregisterController,
        handlers::unregister_controller::handle,
        handlers::unregister_controller::refuse,
    ),
    served(
        ApiKey::StreamsGroupTopologyDescriptionUpdate,
        ListenerScope::Broker,
        handlers::streams_group_topology_description_update::handle,
    ),
    served(
        ApiKey::MirrorWrite,
        ListenerScope::Broker,
        handlers::produce_from_mirror::handle,
    ),
    served(
        ApiKey::DescribeNode,
        ListenerScope::Both,
        handlers::describe_node::handle,
    ),
    served(
        ApiKey::DescribeScramKeys,
        ListenerScope::Both,
        handlers::scram_keys::describe,
    ),
    served(
        ApiKey::AlterScramKeys,
        ListenerScope::Both,
        handlers::scram_keys::alter,
    ),
    served(
        ApiKey::MirrorCommit,
        ListenerScope::Broker,
        handlers::mirror_commit::handle,
    ),
    served(
        ApiKey::ListRecordTimes,
        ListenerScope::Broker,
        handlers::list_record_times::handle,
    ),
    served(
        ApiKey::HoldCommits,
        ListenerScope::Broker,
        handlers::hold_commits::handle,
    ),
    served(
        ApiKey::ReportHealth,
        ListenerScope::Controller,
        handlers::report_health::handle,
    ),
    served(
        ApiKey::RelayPointers,
        ListenerScope::Broker,
        handlers::relay_pointers::handle,
    ),
    served(
        ApiKey::FetchRange,
        ListenerScope::Broker,
        handlers::fetch_range::handle,
    ),
    served(
        ApiKey::AlterCopies,
        ListenerScope::Broker,
        handlers::alter_copies::handle,
    ),
    served(
        ApiKey::DescribeTrash,
        ListenerScope::Broker,
        handlers::describe_trash::handle,
    ),
    served(
        ApiKey::RemoveTrash,
        ListenerScope::Broker,
        handlers::remove_trash::handle,
    ),
    served(
        ApiKey::HoldDeletedTopic,
        ListenerScope::Broker,
        handlers::hold_deleted_topic::handle,
    ),
    served(
        ApiKey::RestoreOffsets,
        ListenerScope::Broker,
        handlers::restore_offsets::handle,
    ),
    by_controller(
        ApiKey::UndeleteTopic,
        handlers::undelete_topic::handle,
        handlers::undelete_topic::refuse,
    ),
    served(
        ApiKey::DescribeShareState,
        ListenerScope::Broker,
        handlers::describe_share_state::handle,
    ),
    served(
        ApiKey::AlterShareState,
        ListenerScope::Broker,
        handlers::alter_share_state::handle,
    ),
    served(
        ApiKey::EndShareWaits,
        ListenerScope::Broker,
        handlers::end_share_waits::handle,
    ),
];

pub(super) fn find(api: ApiKey, role: ListenerRole) -> Option<&'static ApiEntry> {
    SERVED
        .iter()
        .find(|entry| entry.api == api && entry.is_on(role))
}

/// Whether a broker can answer a whole request of this API with an error, without its handler.
pub fn has_refusal(api: ApiKey) -> bool {
    find(api, ListenerRole::Broker).is_some_and(|entry| entry.denial().is_some())
}

/// Whether only the active controller carries it out.
pub(crate) fn is_by_controller(api: ApiKey) -> bool {
    SERVED
        .iter()
        .any(|entry| entry.api == api && entry.refusal.is_some())
}

/// Returns the APIs that ApiVersions lists on a listener. `unstable` is
/// `unstable.api.versions.enable`.
pub(crate) fn advertised(role: ListenerRole, unstable: bool) -> impl Iterator<Item = ApiVersion> {
    SERVED
        .iter()
        .filter(move |entry| entry.is_on(role))
        .map(move |entry| {
            let versions = entry.api.advertised_versions(unstable);
            ApiVersion {
                api_key: entry.api.as_i16(),
                min_version: versions.min,
                max_version: versions.max,
            }
        })
}

impl ApiEntry {
    /// Returns how to answer a client that may not send the request.
    pub(super) fn denial(&self) -> Option<Refusal> {
        refusals::of(self.api).or(self.refusal)
    }

    fn is_on(&self, role: ListenerRole) -> bool {
        match role {
            ListenerRole::Broker => self.on != ListenerScope::Controller,
            ListenerRole::Controller => self.on != ListenerScope::Broker,
        }
    }
}
