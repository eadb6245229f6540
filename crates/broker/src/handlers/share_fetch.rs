//! ShareFetch v1–2: a member of a share group acquires records, and may acknowledge others with the same
//! request.
//!
//! Records come from the log's files, as for Fetch. The answer says which of their offsets are acquired;
//! there may be others in the batches.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use klamm_metadata::cluster::{BrokerRegistration, Endpoint};
use klamm_net::FileSlice;
use klamm_protocol::messages::ShareFetchRequest;
use klamm_protocol::messages::share_fetch_response::{
    AcquiredRecords, LeaderIdAndEpoch, NodeEndpoint, PartitionData, ShareFetchResponse,
    ShareFetchableTopicResponse,
};
use klamm_protocol::{ErrorCode, Reader as BytesReader, Records, Uuid};
use klamm_replica::share::{AcquireMode, Acquisition, SessionPartition, ShareSessionKey};
use klamm_security::acl::Operation;
use tokio::sync::Notify;
use tokio::time::{Instant, timeout_at};

use crate::broker::Broker;
use crate::handlers::leader_endpoints::leader_endpoints;
use crate::handlers::share_acknowledgements::{
    AcknowledgementResults, Acknowledgements, check_member, leader_hint,
};
use crate::limits::SESSION_UNKNOWN_PARTITIONS_MAX;
use crate::node::Distance;
use crate::replicas::partition::{Reader, WaiterGuard};
use crate::requests::RequestContext;
use crate::response::{HandlerResult, Outcome, RequestError, Responder, Response};
use crate::security::client_quotas::{Account, Quota};
use crate::share::{
    PrefetchedRecords, ShareFetchParams, ShareFetchResult, ShareSettings, SharedPartition,
};

/// The epoch of a request that closes its session.
const FINAL_EPOCH: i32 = -1;

pub(crate) fn handle(context: &RequestContext<'_>, mut body: BytesReader<'_>) -> HandlerResult {
    let request: ShareFetchRequest<'_> = context.decode(&mut body)?;
    match ShareFetch::begin(context, &request) {
        Ok(fetch) => Ok(Outcome::Later(Box::pin(fetch.run()))),
        Err(error_code) => {
            // A client that finds no room for its session would ask again at once, so it is made to
            // wait.
            let is_full = error_code == ErrorCode::SHARE_SESSION_LIMIT_REACHED;
            let wait_ms = if is_full {
                request.max_wait_ms.max(0) as u64
            } else {
                0
            };
            let response = ShareFetchResponse {
                error_code,
                ..ShareFetchResponse::default()
            };
            context.respond_later(async move {
                tokio::time::sleep(Duration::from_millis(wait_ms)).await;
                Ok(response)
            })
        }
    }
}

/// One ShareFetch on its way.
struct ShareFetch {
    broker: Arc<Broker>,
    responder: Responder,
    /// The listener on which the request came.
    listener: Arc<str>,
    distance: Distance,
    session: ShareSessionKey,
    epoch: i32,
    partitions: Vec<SessionPartition>,
    /// The session's topics that the client may not read. Each request checks them all, since ACLs change.
    refused: BTreeMap<Uuid, ErrorCode>,
    /// The client's quota, if it has one.
    account: Option<Account>,
    acknowledgements: Acknowledgements,
    settings: ShareSettings,
    mode: AcquireMode,
    batch_size: i64,
    records_max: i64,
    min_bytes: usize,
    max_bytes: usize,
    deadline: Instant,
}

impl ShareFetch {
    /// Checks the request, updates its session and applies its acknowledgements. No record is acquired yet.
    fn begin(
        context: &RequestContext<'_>,
        request: &ShareFetchRequest<'_>,
    ) -> Result<Self, ErrorCode> {
        let broker = context.broker;
        let session = check_member(
            broker,
            request.group_id.as_deref(),
            request.member_id.as_deref(),
        )?;
        let settings = ShareSettings::of(&session.group_id, &broker.image(), &broker.config())?;

        let limits = [
            request.max_bytes,
            request.min_bytes,
            request.max_records,
            request.max_wait_ms,
        ];
        // A request that renews locks fetches nothing.
        if request.is_renew_ack && limits != [0; 4] {
            return Err(ErrorCode::INVALID_REQUEST);
        }

        // These checks come before the session's update, so that an invalid request leaves its epoch unchanged.
        if request.max_records < 0 {
            return Err(ErrorCode::INVALID_REQUEST);
        }
        let mode = match request.share_acquire_mode {
            0 => AcquireMode::BatchOptimized,
            1 => AcquireMode::RecordLimit,
            _ => return Err(ErrorCode::INVALID_REQUEST),
        };

        let acknowledgements = Acknowledgements::of_fetch(request);
        let named: Vec<_> = request
            .topics
            .iter()
            .flat_map(|topic| {
                let at = |partition| SessionPartition {
                    topic_id: topic.topic_id,
                    partition,
                };
                topic
                    .partitions
                    .iter()
                    .map(move |partition| at(partition.partition_index))
            })
            .collect();
        let forgotten: Vec<_> = request
            .forgotten_topics_data
            .iter()
            .flat_map(|topic| {
                let at = |partition: &i32| SessionPartition {
                    topic_id: topic.topic_id,
                    partition: *partition,
                };
                topic.partitions.iter().map(at)
            })
            .collect();

        // This opens or updates the session, and returns all its partitions.
        let partitions = broker.shared_partitions().sessions().fetch(
            &session,
            request.share_session_epoch,
            &named,
            &forgotten,
            acknowledgements.has_any(),
            context.peer.connection_id,
        )?;
        // A client could grow its session without end by naming partitions that do not exist. Such a session is closed,
        // and its records are released. The margin allows for metadata that lags here.
        if partitions.len()
            > broker.image().topics.partition_count() + SESSION_UNKNOWN_PARTITIONS_MAX
        {
            let held = broker.shared_partitions().sessions().close(&session);
            broker
                .shared_partitions()
                .release(&session, &held.unwrap_or_default());
            return Err(ErrorCode::SHARE_SESSION_LIMIT_REACHED);
        }

        let acknowledgements = acknowledgements.apply(context, &session, request.is_renew_ack);

        let max_bytes = request
            .max_bytes
            .min(broker.config().fetch_max_bytes)
            .max(0) as usize;
        let account = context.account(Quota::Fetch);
        let max_bytes = max_bytes.min(
            account
                .as_ref()
                .map_or(usize::MAX, Account::fetch_bytes_max),
        );

        let topics: BTreeSet<Uuid> = partitions.iter().map(|at| at.topic_id).collect();
        let refusal = |topic_id| {
            Some((
                topic_id,
                context.check_topic_id(Operation::Read, topic_id).err()?,
            ))
        };
        let refused = topics.into_iter().filter_map(refusal).collect();

        Ok(Self {
            refused,
            account,
            broker: broker.clone(),
            responder: context.responder(),
            listener: context.peer.listener.clone(),
            distance: broker.distance_to_client(context.peer.address, ""),
            settings,
            session,
            epoch: request.share_session_epoch,
            partitions: if request.is_renew_ack {
                Vec::new()
            } else {
                partitions
            },
            acknowledgements,
            mode,
            batch_size: i64::from(request.batch_size),
            records_max: i64::from(request.max_records),
            min_bytes: (request.min_bytes.max(0) as usize).min(max_bytes),
            max_bytes,
            deadline: Instant::now() + Duration::from_millis(request.max_wait_ms.max(0) as u64),
        })
    }

    async fn run(self) -> Result<Response, RequestError> {
        let is_empty = self.partitions.is_empty() || self.records_max == 0 || self.max_bytes == 0;
        let taken = if is_empty {
            Vec::new()
        } else {
            self.fetch().await?
        };
        let acknowledged = self.acknowledgements.outcomes().await;

        if self.epoch == FINAL_EPOCH {
            let closed = self
                .broker
                .shared_partitions()
                .sessions()
                .finish_closing(&self.session);
            let held = closed.unwrap_or_default();
            self.broker
                .shared_partitions()
                .release(&self.session, &held);
        }
        self.answer(taken, acknowledged)
    }

    /// Waits for enough records, for an error, or for the request's time to pass.
    async fn fetch(&self) -> Result<Vec<(SessionPartition, ShareFetchResult)>, RequestError> {
        let woken = Arc::new(Notify::new());
        loop {
            let shared: Vec<_> = self
                .partitions
                .iter()
                .map(|at| (*at, self.find(*at)))
                .collect();
            let known = || shared.iter().filter_map(|(_, shared)| shared.as_ref().ok());

            // Registering comes before the read, so that an append in between is read or wakes this task.
            let places: Vec<WaiterGuard> = known()
                .flat_map(|shared| shared.wake(self.reader(), &woken))
                .collect();
            let is_last = Instant::now() >= self.deadline;
            let available = self.available(&shared).await?;

            let sizes = available.iter().flatten();
            let bytes: usize = sizes.map(|available| available.bytes(self.max_bytes)).sum();
            if is_last || self.min_bytes <= 1 || bytes >= self.min_bytes {
                let taken = self.take(&shared, available, &woken);
                if is_last || taken.iter().any(|(_, taken)| taken.is_urgent()) {
                    return Ok(taken);
                }
            }

            let _ = timeout_at(self.deadline, woken.notified()).await;
            drop(places);
        }
    }

    /// Returns what can be acquired of each partition, in their order.
    async fn available(
        &self,
        shared: &[(SessionPartition, Result<Arc<SharedPartition>, ErrorCode>)],
    ) -> Result<Vec<Option<PrefetchedRecords>>, RequestError> {
        let mut all = Vec::with_capacity(shared.len());
        for (_, shared) in shared {
            let available = match shared {
                Ok(shared) => shared.available(&self.settings, self.max_bytes).await,
                Err(_) => Ok(None),
            };
            all.push(available.map_err(|_| RequestError::Stopping)?);
        }
        Ok(all)
    }

    fn find(&self, at: SessionPartition) -> Result<Arc<SharedPartition>, ErrorCode> {
        if let Some(error_code) = self.refused.get(&at.topic_id) {
            return Err(*error_code);
        }
        self.broker
            .shared_partitions()
            .find(&self.session.group_id, at)
    }

    fn reader(&self) -> Reader {
        Reader::Consumer {
            isolation: self.settings.isolation,
            from_follower: false,
        }
    }

    /// Asks every partition once, within what is left of the limits.
    fn take(
        &self,
        shared: &[(SessionPartition, Result<Arc<SharedPartition>, ErrorCode>)],
        available: Vec<Option<PrefetchedRecords>>,
        woken: &Arc<Notify>,
    ) -> Vec<(SessionPartition, ShareFetchResult)> {
        let now_ms = self.broker.environment().clock.monotonic_ms();
        let mut records = 0;
        let mut bytes = 0;
        let mut all = Vec::with_capacity(shared.len());
        for ((at, shared), available) in shared.iter().zip(available) {
            let acquisition = Acquisition {
                member_id: &self.session.member_id,
                mode: self.mode,
                batch_size: self.batch_size,
                records_max: self.records_max - records,
            };
            let wish = ShareFetchParams {
                acquisition,
                bytes_max: self.max_bytes.saturating_sub(bytes),
                // The response's first batch may exceed the limit, so that a large one cannot block the member.
                min_one_batch: bytes == 0,
                shares: self.broker.shared_partitions(),
                woken,
                request_bytes_max: self.max_bytes,
            };

            let taken = match shared {
                Ok(_) if records >= self.records_max => ShareFetchResult::default(),
                Ok(shared) => shared.take(&wish, available, &self.settings, now_ms),
                Err(error_code) => ShareFetchResult::failed(*error_code),
            };
            records += taken.record_count();
            bytes += taken.record_bytes();
            all.push((*at, taken));
        }
        all
    }

    /// Encodes the response. Of a session it has only the partitions with news, and those with
    /// acknowledgements.
    fn answer(
        &self,
        mut taken: Vec<(SessionPartition, ShareFetchResult)>,
        mut acknowledged: AcknowledgementResults,
    ) -> Result<Response, RequestError> {
        let mut slices = Vec::new();
        let mut leaders = BTreeSet::new();
        let mut by_topic: BTreeMap<Uuid, Vec<PartitionData<'static>>> = BTreeMap::new();

        let sessions = self.broker.shared_partitions().sessions();
        let served = taken.iter().filter(|(_, taken)| taken.slice.is_some());
        let served: Vec<_> = served.map(|(at, _)| *at).collect();
        sessions.rotate(&self.session, &served);

        // The answer lists partitions by topic, and the slices have to be in the same order.
        taken.sort_by_key(|(at, _)| at.topic_id);
        for (at, taken) in taken {
            let has_records = taken.slice.is_some();
            let is_error = taken.error_code.is_error();
            // The session notes the answer, and says whether the response has to name the partition.
            let is_named = sessions.answered(&self.session, self.epoch, at, has_records, is_error);
            let outcome = acknowledged.remove(&at);
            if !is_named && outcome.is_none() {
                continue;
            }

            if let Some(traffic) = &taken.traffic {
                self.broker
                    .metrics()
                    .fetched(traffic, self.distance, taken.record_bytes() as u64);
            }
            let mut data = partition_data(at.partition, taken, &mut slices);
            if let Some((leader_id, leader_epoch)) = leader_hint(&self.broker, at, data.error_code)
            {
                data.current_leader = LeaderIdAndEpoch {
                    leader_id,
                    leader_epoch,
                };
                leaders.insert(leader_id);
            }
            if let Some((error_code, message)) = outcome {
                data.acknowledge_error_code = error_code;
                data.acknowledge_error_message = message.map(Into::into);
            }
            by_topic.entry(at.topic_id).or_default().push(data);
        }

        // The remaining partitions have acknowledgements, but were not fetched.
        for (at, (error_code, message)) in acknowledged {
            let mut data = partition_data(at.partition, ShareFetchResult::default(), &mut slices);
            data.acknowledge_error_code = error_code;
            data.acknowledge_error_message = message.map(Into::into);
            by_topic.entry(at.topic_id).or_default().push(data);
        }

        let topics =
            by_topic
                .into_iter()
                .map(|(topic_id, partitions)| ShareFetchableTopicResponse {
                    topic_id,
                    partitions,
                });
        let bytes: usize = slices.iter().map(|slice| slice.length).sum();
        let response = ShareFetchResponse {
            throttle_time_ms: self
                .account
                .as_ref()
                .map_or(0, |account| account.charge(bytes as f64)),
            acquisition_lock_timeout_ms: self.settings.records.record_lock_duration_ms as i32,
            responses: topics.collect(),
            node_endpoints: leader_endpoints(&self.broker, &self.listener, &leaders, node_endpoint),
            ..ShareFetchResponse::default()
        };
        self.responder.encode_with_slices(&response, slices)
    }
}

fn partition_data(
    partition_index: i32,
    taken: ShareFetchResult,
    slices: &mut Vec<FileSlice>,
) -> PartitionData<'static> {
    let length = taken.record_bytes();
    let acquired = taken.acquired.iter().map(|range| AcquiredRecords {
        first_offset: range.first_offset,
        last_offset: range.last_offset,
        delivery_count: range.delivery_count,
    });
    let data = PartitionData {
        partition_index,
        error_code: taken.error_code,
        acquired_records: acquired.collect(),
        records: Some(match length {
            0 => Records::Bytes(Vec::new().into()),
            length => Records::External(length),
        }),
        ..PartitionData::default()
    };
    slices.extend(taken.slice);
    data
}

fn node_endpoint(broker: &BrokerRegistration, endpoint: &Endpoint) -> NodeEndpoint<'static> {
    NodeEndpoint {
        node_id: broker.id,
        host: endpoint.host.clone().into(),
        port: i32::from(endpoint.port),
        rack: broker.rack.clone().map(Into::into),
    }
}
