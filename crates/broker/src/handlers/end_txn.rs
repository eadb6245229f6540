//! EndTxn v0–5: commits or aborts a producer's transaction. From v5 on the producer gets another epoch for
//! its next one (KIP-890).

use klamm_coordinator::{TransactionResponse, TransactionalProducer};
use klamm_protocol::messages::{EndTxnRequest, EndTxnResponse};
use klamm_protocol::{ErrorCode, Reader};

use super::transaction_reply::known_error;
use crate::coordinators::driver::moment;
use crate::coordinators::transactions::{error_of, markers};
use crate::requests::RequestContext;
use crate::response::{HandlerResult, RequestError};

/// From this version on the producer's epoch rises.
const EPOCH_BUMP_SINCE: i16 = 5;
/// From this version on a producer is told that it is fenced.
const FENCED_SINCE: i16 = 2;

pub(crate) fn handle(context: &RequestContext<'_>, mut body: Reader<'_>) -> HandlerResult {
    let request: EndTxnRequest<'_> = context.decode(&mut body)?;
    let request = request.into_static();
    let broker = context.broker.clone();
    let version = context.version;
    context.respond_after(async move {
        // A backup may hold commits for a moment, while it reads the ends of all partitions.
        if request.committed {
            broker.coordinators().commit_hold().wait().await;
        }

        let raises_epoch = version >= EPOCH_BUMP_SINCE;
        let partition = broker
            .coordinators()
            .transaction_partition(&request.transactional_id);
        let wants_id = || {
            broker
                .coordinators()
                .transactions()
                .read(partition, |shard| {
                    shard.wants_producer_id(&request.transactional_id)
                })
        };
        // A producer whose epoch cannot rise any further needs a new id. If none can be had, the coordinator answers
        // with a retriable error.
        let unused_producer_id = if raises_epoch && wants_id() {
            broker
                .coordinators()
                .producer_ids()
                .take_or_allocate(broker.controller_client())
                .await
                .ok()
        } else {
            None
        };

        let producer = TransactionalProducer {
            transactional_id: &request.transactional_id,
            producer_id: request.producer_id,
            producer_epoch: request.producer_epoch,
        };
        // The transaction version that the producer speaks.
        let client_version = if raises_epoch { 2 } else { 0 };
        let now = moment(broker.environment());
        let reply = broker
            .coordinators()
            .transactions()
            .call(now, partition, |shard, context| {
                shard.end_transaction(
                    context,
                    &producer,
                    request.committed,
                    client_version,
                    unused_producer_id,
                )
            });

        // This waits for the coordinator's reply, which comes before the markers are written.
        Ok(answer(
            markers::wait(reply).await.ok_or(RequestError::Stopping)?,
            version,
        ))
    })
}

fn answer(response: TransactionResponse, version: i16) -> EndTxnResponse {
    match response {
        TransactionResponse::Producer(Ok((producer_id, producer_epoch))) => EndTxnResponse {
            error_code: ErrorCode::NONE,
            producer_id,
            producer_epoch,
            ..Default::default()
        },
        other => EndTxnResponse {
            error_code: known_error(error_of(other), version, FENCED_SINCE),
            producer_id: -1,
            producer_epoch: -1,
            ..EndTxnResponse::default()
        },
    }
}
