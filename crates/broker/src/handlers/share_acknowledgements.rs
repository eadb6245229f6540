//! Acknowledgements of a member of a share group, as ShareFetch and ShareAcknowledge carry them.

use std::collections::BTreeMap;

use klamm_metadata::features::SHARE_VERSION;
use klamm_protocol::ErrorCode;
use klamm_protocol::messages::{ShareAcknowledgeRequest, ShareFetchRequest};
use klamm_replica::share::{
    AcknowledgeError, Acknowledgement, SessionPartition, ShareSessionKey, are_well_formed,
};
use klamm_security::acl::Operation;
use parking_lot::Mutex;
use tokio::sync::oneshot;

use crate::broker::Broker;
use crate::requests::RequestContext;
use crate::share::StateWriteReceiver;

/// Longer member ids are refused: a Uuid written out has this many characters.
const MEMBER_ID_LENGTH_MAX: usize = 36;

/// The outcome of each partition's acknowledgements: an error code and an optional message.
pub(crate) type AcknowledgementResults = BTreeMap<SessionPartition, (ErrorCode, Option<String>)>;

/// Checks the sender's ids, and returns the key of its session. It does not check that the member
/// is in the group.
///
/// # Errors
/// `UNSUPPORTED_VERSION` where the cluster has no share groups, `INVALID_REQUEST` for bad ids.
pub(crate) fn check_member(
    broker: &Broker,
    group_id: Option<&str>,
    member_id: Option<&str>,
) -> Result<ShareSessionKey, ErrorCode> {
    if broker.image().features.level(SHARE_VERSION.name) == 0 {
        return Err(ErrorCode::UNSUPPORTED_VERSION);
    }

    let is_valid = |id: &&str| (1..=MEMBER_ID_LENGTH_MAX).contains(&id.encode_utf16().count());
    let member_id = member_id
        .filter(is_valid)
        .ok_or(ErrorCode::INVALID_REQUEST)?;
    let group_id = group_id.ok_or(ErrorCode::INVALID_REQUEST)?;
    Ok(ShareSessionKey {
        group_id: group_id.into(),
        member_id: member_id.into(),
    })
}

/// Returns the leader and epoch that go with a partition's error.
///
/// The fields default to 0, which Kafka sends with most errors. franz-go follows that to a broker 0 and reads the
/// partition no more, so an error that names no leader says −1 here.
pub(crate) fn leader_hint(
    broker: &Broker,
    at: SessionPartition,
    error_code: ErrorCode,
) -> Option<(i32, i32)> {
    const UNKNOWN: (i32, i32) = (-1, -1);
    match error_code {
        ErrorCode::NOT_LEADER_OR_FOLLOWER => {
            let image = broker.image();
            let state = image
                .topics
                .by_id(at.topic_id)
                .and_then(|topic| topic.partition(at.partition));
            let state = state.filter(|state| !broker.is_shunned(state.leader));
            Some(state.map_or(UNKNOWN, |state| (state.leader, state.leader_epoch)))
        }
        _ => error_code.is_error().then_some(UNKNOWN),
    }
}

/// The acknowledgements of one request, before they are applied.
pub(crate) struct RequestedAcknowledgements<'r>(Vec<(SessionPartition, Vec<Acknowledgement<'r>>)>);

/// The acknowledgements of one request, which are applied and perhaps not yet stored.
#[derive(Default)]
pub(crate) struct Acknowledgements {
    settled: AcknowledgementResults,
    waiting: Mutex<Vec<(SessionPartition, StateWriteReceiver)>>,
}

impl Acknowledgements {
    pub(crate) fn of_fetch<'r>(
        request: &'r ShareFetchRequest<'_>,
    ) -> RequestedAcknowledgements<'r> {
        let mut all = Vec::new();
        for topic in &request.topics {
            for partition in &topic.partitions {
                let at = SessionPartition {
                    topic_id: topic.topic_id,
                    partition: partition.partition_index,
                };
                let batches =
                    partition
                        .acknowledgement_batches
                        .iter()
                        .map(|batch| Acknowledgement {
                            first_offset: batch.first_offset,
                            last_offset: batch.last_offset,
                            types: &batch.acknowledge_types,
                        });
                all.push((at, batches.collect()));
            }
        }
        RequestedAcknowledgements(all)
    }

    pub(crate) fn of_acknowledge<'r>(
        request: &'r ShareAcknowledgeRequest<'_>,
    ) -> RequestedAcknowledgements<'r> {
        let mut all = Vec::new();
        for topic in &request.topics {
            for partition in &topic.partitions {
                let at = SessionPartition {
                    topic_id: topic.topic_id,
                    partition: partition.partition_index,
                };
                let batches =
                    partition
                        .acknowledgement_batches
                        .iter()
                        .map(|batch| Acknowledgement {
                            first_offset: batch.first_offset,
                            last_offset: batch.last_offset,
                            types: &batch.acknowledge_types,
                        });
                all.push((at, batches.collect()));
            }
        }
        RequestedAcknowledgements(all)
    }

    /// Waits until all of them are stored, or refused.
    pub(crate) async fn outcomes(&self) -> AcknowledgementResults {
        let mut all = self.settled.clone();
        let waiting = std::mem::take(&mut *self.waiting.lock());
        for (at, stored) in waiting {
            let outcome = stored
                .await
                .unwrap_or(Err(ErrorCode::COORDINATOR_NOT_AVAILABLE));
            all.insert(at, (outcome.err().unwrap_or(ErrorCode::NONE), None));
        }
        all
    }
}

impl RequestedAcknowledgements<'_> {
    pub(crate) fn has_any(&self) -> bool {
        self.0.iter().any(|(_, batches)| !batches.is_empty())
    }

    /// Applies the acknowledgements. A request without any gets no outcome for any partition.
    pub(crate) fn apply(
        self,
        context: &RequestContext<'_>,
        session: &ShareSessionKey,
        may_renew: bool,
    ) -> Acknowledgements {
        let mut all = Acknowledgements::default();
        if !self.has_any() {
            return all;
        }

        for (at, batches) in self.0 {
            match acknowledge(context, session, at, &batches, may_renew) {
                Ok(Some(stored)) => all.waiting.get_mut().push((at, stored)),
                Ok(None) => _ = all.settled.insert(at, (ErrorCode::NONE, None)),
                Err(refused) => _ = all.settled.insert(at, refused),
            }
        }
        all
    }
}

type AcknowledgementFailure = (ErrorCode, Option<String>);

/// Applies one partition's acknowledgements. Returns the outcome of storing them to wait for;
/// `None` if there is nothing to wait for.
fn acknowledge(
    context: &RequestContext<'_>,
    session: &ShareSessionKey,
    at: SessionPartition,
    batches: &[Acknowledgement<'_>],
    may_renew: bool,
) -> Result<Option<oneshot::Receiver<Result<(), ErrorCode>>>, AcknowledgementFailure> {
    if !are_well_formed(batches, may_renew) {
        return Err((ErrorCode::INVALID_REQUEST, None));
    }
    context
        .check_topic_id(Operation::Read, at.topic_id)
        .map_err(|error| (error, None))?;

    let broker = context.broker;
    let partition = broker
        .replicas()
        .partition_by_id(at.topic_id, at.partition)
        .map_err(|error| (error, None))?;
    if !partition.leadership().is_here {
        return Err((ErrorCode::NOT_LEADER_OR_FOLLOWER, None));
    }
    if batches.is_empty() {
        return Ok(None);
    }

    // The group's share partition exists here only once a member has fetched it. Until then no record is acquired.
    let shared = broker.shared_partitions().known(&session.group_id, at);
    let shared = shared.ok_or((ErrorCode::UNKNOWN_TOPIC_OR_PARTITION, None))?;
    shared
        .acknowledge(broker.shared_partitions(), &session.member_id, batches)
        .map_err(|error| {
            let code = match error {
                AcknowledgeError::NeverDelivered(_) => ErrorCode::INVALID_REQUEST,
                AcknowledgeError::NotAcquired(_) | AcknowledgeError::RenewDisabled => {
                    ErrorCode::INVALID_RECORD_STATE
                }
            };
            (code, Some(error.to_string()))
        })
}
