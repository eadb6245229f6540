//! From a frame to its handler, and the table of what is served.
//!
//! The table is the only list of the APIs that are served. Other APIs are not advertised, and a request for
//! one closes the connection, as in Kafka.

use std::sync::Arc;

use klamm_protocol::header::{self, RequestHeader};
use klamm_protocol::messages::api_versions_response::ApiVersion;
use klamm_protocol::{ApiKey, ErrorCode, Reader};
use tokio::time::Instant;

use crate::broker::Broker;
use crate::handlers::{self, faulted, forwarding, heavy};
use crate::metrics::shortened;
use crate::requests::refusals::{self, Refusal};
use crate::requests::{RequestContext, access, changes, request_quota};
use crate::response::{HandlerResult, Outcome, RequestError};
use crate::security::authentication::{self, Admission};
use crate::security::peer::{ListenerRole, Peer};

/// A handler of one API.
type Handler = fn(&RequestContext<'_>, Reader<'_>) -> HandlerResult;

/// On which listeners an API is served.
#[derive(Clone, Copy, PartialEq, Eq)]
enum ListenerScope {
    Broker,
    Controller,
    Both,
}

struct ApiEntry {
    api: ApiKey,
    on: ListenerScope,
    handler: Handler,
    /// For what only the active controller carries out, the answer where there is none.
    refusal: Option<Refusal>,
    /// A step that the receiving node runs before it forwards the request.
    preparation: Option<Handler>,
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
        handlers::respelled::commit,
    ),
    served(
        ApiKey::ListRecordTimes,
        ListenerScope::Broker,
        handlers::respelled::list_times,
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

/// The requests with which a follower gets the last records of a leader whose workers hang.
const RESCUE: [ApiKey; 4] = [
    ApiKey::ApiVersions,
    ApiKey::SaslHandshake,
    ApiKey::SaslAuthenticate,
    ApiKey::Fetch,
];

/// Handles one request frame, whose last bytes were read at `received_at`.
///
/// # Errors
/// When the connection must be closed.
pub(crate) fn handle(
    broker: &Arc<Broker>,
    peer: &Arc<Peer>,
    frame: &[u8],
    received_at: Instant,
) -> HandlerResult {
    // After SaslHandshake v0, the messages of a login have no request header.
    if peer.session.awaits_raw_message() {
        return authentication::answer_raw(broker.security(), peer, frame, received_at);
    }

    let mut reader = Reader::request(frame);
    let (api, header) = header::decode_request(&mut reader).map_err(RequestError::Header)?;
    // The spare thread stands in for hanging workers. It serves only these requests, and only during the rescue.
    if peer.is_on_spare_thread && !(broker.condition().is_rescuing() && RESCUE.contains(&api)) {
        return Err(RequestError::CutOff);
    }
    let entry = find(api, peer.role).ok_or(RequestError::NotServed(api))?;
    broker.metrics().received(api, header.request_api_version);

    // Another request in the middle of a login gets an error, and `Outcome::Last` then ends the connection.
    if let Admission::Refused(error_code) = peer.session.admit(api)? {
        let context =
            RequestContext::new(broker, peer, &header, api, /* now_ms */ 0, received_at);
        let refuse = entry.denial().ok_or(RequestError::NotAuthenticated(api))?;
        return Ok(match refuse(&context, reader, error_code)? {
            Outcome::Respond(response) => Outcome::Last(response),
            other => other,
        });
    }

    let version = header.request_api_version;
    let now_ms = broker.environment().clock.now_ms();
    // The client cannot know the served versions yet, so it gets its error in version 0.
    if api == ApiKey::ApiVersions && !is_served(broker, api, version) {
        let header = RequestHeader {
            request_api_version: 0,
            ..header
        };
        let context = RequestContext::new(broker, peer, &header, api, now_ms, received_at);
        return handlers::api_versions::handle_unknown_version(&context);
    }
    check_version(broker, api, version)?;

    let context = RequestContext::new(broker, peer, &header, api, now_ms, received_at);
    // The connection's traffic is counted by user and client id, and the user is known only after the login.
    if !peer.session.awaits_login() {
        let name = || {
            (
                shortened(&peer.session.client().principal.name).into(),
                shortened(context.client_id).into(),
            )
        };
        peer.meter.received(frame.len(), name);
    }

    // A test may inject a fault, such as an error, a delay or a lost response.
    if let Some(faults) = broker.faults()
        && let Some(verdict) = faulted::verdict(faults, &context, &header, &reader)
    {
        let serve = |context, body| begin_on_worker(context, entry, frame, body);
        return faulted::carry_out(verdict, context, reader, entry.denial(), serve);
    }
    if heavy::would_delay_quorum(peer.role, api) && !heavy::is_heavy(broker, api, frame.len()) {
        return Ok(heavy::hand_to_control(&context, frame, handle_admitted));
    }
    begin_on_worker(context, entry, frame, reader)
}

/// Begins a request that [`handle`] has admitted before.
///
/// # Errors
/// As [`handle`].
pub(crate) fn handle_admitted(
    broker: &Arc<Broker>,
    peer: &Arc<Peer>,
    frame: &[u8],
    received_at: Instant,
) -> HandlerResult {
    let mut reader = Reader::request(frame);
    let (api, header) = header::decode_request(&mut reader).map_err(RequestError::Header)?;
    let entry = find(api, peer.role).ok_or(RequestError::NotServed(api))?;
    let now_ms = broker.environment().clock.now_ms();
    let context = RequestContext::new(broker, peer, &header, api, now_ms, received_at);
    begin_on_worker(context, entry, frame, reader)
}

/// Begins an admitted request, or hands it to the thread for heavy ones.
fn begin_on_worker(
    context: RequestContext<'_>,
    entry: &ApiEntry,
    frame: &[u8],
    body: Reader<'_>,
) -> HandlerResult {
    let context = context.on_worker();
    let is_heavy = heavy::is_heavy(context.broker, entry.api, frame.len())
        && !context.peer.session.awaits_login();
    match context
        .leave_worker_if(is_heavy)
        .and_then(|()| begin(&context, entry, frame, body))
    {
        Err(RequestError::Heavy) => Ok(heavy::hand_over(&context, frame, handle_heavy)),
        handled => handled,
    }
}

/// Goes on with a request that was admitted on its worker.
fn handle_heavy(
    broker: &Arc<Broker>,
    peer: &Arc<Peer>,
    frame: &[u8],
    received_at: Instant,
) -> HandlerResult {
    let mut reader = Reader::request(frame);
    let (api, header) = header::decode_request(&mut reader).map_err(RequestError::Header)?;
    let entry = find(api, peer.role).ok_or(RequestError::NotServed(api))?;
    let now_ms = broker.environment().clock.now_ms();
    begin(
        &RequestContext::new(broker, peer, &header, api, now_ms, received_at),
        entry,
        frame,
        reader,
    )
}

/// Serves a request here, or sends it on to the active controller.
fn begin(
    context: &RequestContext<'_>,
    entry: &ApiEntry,
    frame: &[u8],
    body: Reader<'_>,
) -> HandlerResult {
    request_quota::metered(context, || match (entry.preparation, entry.refusal) {
        (Some(prepare), _) => prepare(context, body),
        (None, Some(_)) => {
            let forwarded =
                forwarding::forward(context.broker, context.peer, frame, context.received_at());
            Ok(Outcome::BlocksConnection(forwarded))
        }
        (None, None) => serve(context, entry, body),
    })
}

/// Carries out a request on this node, without forwarding it.
///
/// # Errors
/// As [`handle`], and where only an active controller could.
pub(crate) fn run(
    broker: &Arc<Broker>,
    peer: &Arc<Peer>,
    frame: &[u8],
    received_at: Instant,
) -> HandlerResult {
    let mut reader = Reader::request(frame);
    let (api, header) = header::decode_request(&mut reader).map_err(RequestError::Header)?;
    let entry = find(api, peer.role).ok_or(RequestError::NotServed(api))?;
    check_version(broker, api, header.request_api_version)?;
    let now_ms = broker.environment().clock.now_ms();
    serve(
        &RequestContext::new(broker, peer, &header, api, now_ms, received_at),
        entry,
        reader,
    )
}

/// Answers a request that only the active controller carries out with an error.
///
/// # Errors
/// As [`handle`].
pub(crate) fn refuse(
    broker: &Arc<Broker>,
    peer: &Arc<Peer>,
    frame: &[u8],
    received_at: Instant,
    error_code: ErrorCode,
) -> HandlerResult {
    let mut reader = Reader::request(frame);
    let (api, header) = header::decode_request(&mut reader).map_err(RequestError::Header)?;
    let refusal = find(api, peer.role)
        .and_then(|entry| entry.refusal)
        .ok_or(RequestError::NotServed(api))?;
    let now_ms = broker.environment().clock.now_ms();
    refusal(
        &RequestContext::new(broker, peer, &header, api, now_ms, received_at),
        reader,
        error_code,
    )
}

/// Runs the handler, if the client may send the request at all.
fn serve(context: &RequestContext<'_>, entry: &ApiEntry, body: Reader<'_>) -> HandlerResult {
    match access::check(context, &body)? {
        Ok(()) => changes::audited(context, body, entry.handler),
        Err(error_code) => {
            entry.denial().ok_or(RequestError::NotAllowed(entry.api))?(context, body, error_code)
        }
    }
}

fn check_version(broker: &Broker, api: ApiKey, version: i16) -> Result<(), RequestError> {
    if is_served(broker, api, version) {
        Ok(())
    } else {
        Err(RequestError::UnsupportedVersion { api, version })
    }
}

fn find(api: ApiKey, role: ListenerRole) -> Option<&'static ApiEntry> {
    SERVED
        .iter()
        .find(|entry| entry.api == api && entry.is_on(role))
}

fn is_served(broker: &Broker, api: ApiKey, version: i16) -> bool {
    let is_unstable_served = broker.config().unstable_api_versions_enable;
    version >= api.versions().min && version <= api.advertised_versions(is_unstable_served).max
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
    fn denial(&self) -> Option<Refusal> {
        refusals::of(self.api).or(self.refusal)
    }

    fn is_on(&self, role: ListenerRole) -> bool {
        match role {
            ListenerRole::Broker => self.on != ListenerScope::Controller,
            ListenerRole::Controller => self.on != ListenerScope::Broker,
        }
    }
}
