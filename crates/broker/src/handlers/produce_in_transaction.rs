//! Produce, where a transaction is concerned: before a partition takes the first record of a transaction, the
//! transaction's coordinator is asked whether it knows (KIP-890).
//!
//! From v12 on the partition is added to the transaction if it does not belong to it; before, its producer
//! has to have added it. While the coordinator is asked, later requests of the connection wait: their records
//! come behind these.

use std::collections::BTreeMap;

use klamm_log::VerificationGuard;
use klamm_protocol::ErrorCode;
use klamm_protocol::messages::produce_request::ProduceRequest;
use klamm_records::BatchHeader;

use super::produce::{self, PlaceInRequest};
use super::produce_later::PendingProduce;
use super::produce_refusal::Refusal;
use crate::coordinators::transactions::membership::Membership;
use crate::replicas::partition::TransactionRules;
use crate::requests::RequestContext;
use crate::response::{HandlerResult, Outcome};

/// From this version on partitions are added by the broker.
const ADDS_SINCE: i16 = 12;
/// From this version on a producer knows that it has to abort.
const ABORTABLE_SINCE: i16 = 11;

/// A partition that would begin a transaction.
pub(super) struct Check {
    place: PlaceInRequest,
    topic: String,
    index: i32,
    producer_id: i64,
    producer_epoch: i16,
    /// The append presents this to the log. It no longer fits if a marker has ended the transaction
    /// while the coordinator was asked.
    guard: VerificationGuard,
}

/// The transaction coordinator's result for each partition that it was asked to verify.
#[derive(Default)]
pub(super) struct VerificationResults(
    BTreeMap<PlaceInRequest, Result<VerificationGuard, ErrorCode>>,
);

impl VerificationResults {
    /// Returns what the log has to check of a transactional batch.
    pub(super) fn rules(
        &self,
        context: &RequestContext<'_>,
        place: PlaceInRequest,
    ) -> Result<TransactionRules, Refusal> {
        let verification = match self.0.get(&place) {
            Some(Ok(guard)) => Some(Some(*guard)),
            Some(Err(error)) => return Err(refusal(*error, context.version)),
            None if !is_checked(context) => None,
            // Without a guard the batch may only continue a transaction that is open on this
            // partition.
            None => Some(None),
        };
        Ok(TransactionRules {
            verification,
            ..TransactionRules::default()
        })
    }
}

fn is_checked(context: &RequestContext<'_>) -> bool {
    context.version >= ADDS_SINCE
        || context
            .broker
            .config()
            .transaction_partition_verification_enable
}

/// Returns the partitions that the coordinator has to be asked about. Unauthorized topics, unknown partitions and
/// unreadable batches are skipped, since the append refuses them.
pub(super) fn checks(context: &RequestContext<'_>, request: &ProduceRequest<'_>) -> Vec<Check> {
    if !is_checked(context) {
        return Vec::new();
    }

    let adds = context.version >= ADDS_SINCE;
    let hosted = context.broker.replicas().hosted();
    let mut checks = Vec::new();
    for (topic_at, topic) in request.topic_data.iter().enumerate() {
        let by_id = !topic.topic_id.is_zero();
        let found = if by_id {
            hosted.by_id(topic.topic_id)
        } else {
            hosted.by_name(&topic.name)
        };
        if produce::may_write(context, topic).is_err() {
            continue;
        }

        for (partition_at, data) in topic.partition_data.iter().enumerate() {
            let partition = found.and_then(|topic| topic.partition(data.index));
            let records = data
                .records
                .as_ref()
                .and_then(|records| records.as_bytes())
                .unwrap_or_default();
            let (Some(partition), Ok(header)) = (partition, BatchHeader::parse(records)) else {
                continue;
            };
            if !header.attributes.is_transactional() || !header.has_producer_id() {
                continue;
            }

            // There is no guard if the producer's transaction is open on this partition already.
            let guard =
                partition
                    .log()
                    .producer_table()
                    .start_verification(&header, adds, context.now_ms);
            checks.extend(guard.map(|guard| Check {
                place: PlaceInRequest {
                    topic_at,
                    partition_at,
                },
                topic: partition.topic().to_string(),
                index: data.index,
                producer_id: header.producer_id,
                producer_epoch: header.producer_epoch,
                guard,
            }));
        }
    }
    checks
}

/// Asks the coordinator, then appends.
pub(super) fn handle(
    context: &RequestContext<'_>,
    request: ProduceRequest<'_>,
    checks: Vec<Check>,
) -> HandlerResult {
    let mut waiting = PendingProduce::new(context, request, Ok(()));
    Ok(Outcome::BlocksConnection(Box::pin(async move {
        waiting.verified = ask(
            &waiting.broker,
            &waiting.request,
            waiting.responder.version,
            checks,
        )
        .await;
        waiting.append().await
    })))
}

/// Asks the coordinator whether the partitions belong to the transaction, or has it add them. `checks` is never empty.
async fn ask(
    broker: &std::sync::Arc<crate::broker::Broker>,
    request: &ProduceRequest<'_>,
    version: i16,
    checks: Vec<Check>,
) -> VerificationResults {
    let Some(&Check {
        producer_id,
        producer_epoch,
        ..
    }) = checks.first()
    else {
        return VerificationResults::default();
    };

    let membership = Membership {
        transactional_id: request
            .transactional_id
            .as_deref()
            .unwrap_or_default()
            .to_owned(),
        producer_id,
        producer_epoch,
        partitions: checks
            .iter()
            .map(|check| (check.topic.clone(), check.index))
            .collect(),
        adds: version >= ADDS_SINCE,
    };
    // The coordinator's answer has one error code for each partition, in the order of `checks`.
    let errors = membership.confirm(broker.coordinators()).await;

    let outcomes = checks.into_iter().zip(errors).map(|(check, error)| {
        // The coordinator was asked only about the first producer, so its answer does not cover
        // another.
        let is_same = check.producer_id == producer_id && check.producer_epoch == producer_epoch;
        let outcome = match error {
            _ if !is_same => Err(ErrorCode::INVALID_PRODUCER_ID_MAPPING),
            ErrorCode::NONE => Ok(check.guard),
            error => Err(error),
        };
        (check.place, outcome)
    });
    VerificationResults(outcomes.collect())
}

/// Translates the coordinator's error into one that producers of this request version understand.
fn refusal(error: ErrorCode, version: i16) -> Refusal {
    let retried = || {
        let reason = format!(
            "the partition could not be verified with the transaction's coordinator: {error}"
        );
        // Old producers try again after this one, without looking for another leader.
        Refusal::new(ErrorCode::NOT_ENOUGH_REPLICAS, reason)
    };
    match error {
        ErrorCode::PRODUCER_FENCED => ErrorCode::INVALID_PRODUCER_EPOCH.into(),
        ErrorCode::TRANSACTION_ABORTABLE if version < ABORTABLE_SINCE => {
            let reason = "the partition was not added to the transaction";
            Refusal::new(ErrorCode::INVALID_TXN_STATE, reason.to_owned())
        }
        ErrorCode::NETWORK_EXCEPTION
        | ErrorCode::COORDINATOR_LOAD_IN_PROGRESS
        | ErrorCode::COORDINATOR_NOT_AVAILABLE
        | ErrorCode::NOT_COORDINATOR => retried(),
        ErrorCode::CONCURRENT_TRANSACTIONS if version < ADDS_SINCE => retried(),
        other => other.into(),
    }
}
