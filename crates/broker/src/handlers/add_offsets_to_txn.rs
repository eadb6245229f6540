//! AddOffsetsToTxn v0–4: a producer is about to commit a group's offsets in its transaction.

use klamm_coordinator::TransactionalProducer;
use klamm_protocol::Reader;
use klamm_protocol::messages::{AddOffsetsToTxnRequest, AddOffsetsToTxnResponse};

use super::transaction_reply::known_error;
use crate::coordinators::transactions::membership::{add_here, retry_deadline};
use crate::internal_topics::CONSUMER_OFFSETS;
use crate::requests::RequestContext;
use crate::response::HandlerResult;

/// From this version on a producer is told that it is fenced.
const FENCED_SINCE: i16 = 2;

pub(crate) fn handle(context: &RequestContext<'_>, mut body: Reader<'_>) -> HandlerResult {
    let request: AddOffsetsToTxnRequest<'_> = context.decode(&mut body)?;
    let request = request.into_static();
    let broker = context.broker.clone();
    let version = context.version;

    context.respond_after(async move {
        let producer = TransactionalProducer {
            transactional_id: &request.transactional_id,
            producer_id: request.producer_id,
            producer_epoch: request.producer_epoch,
        };
        let partition = (
            CONSUMER_OFFSETS,
            broker.coordinators().group_partition(&request.group_id),
        );

        // Producers of transaction version 2 leave this request out.
        let client_version = 0;
        // The coordinator on this broker adds the group's partition to the transaction. If the producer's last
        // transaction is still ending, it waits for that until the deadline.
        let error = add_here(
            broker.coordinators(),
            &producer,
            [partition],
            client_version,
            retry_deadline(broker.coordinators()),
        )
        .await;

        // Older versions get INVALID_PRODUCER_EPOCH in place of PRODUCER_FENCED.
        let error_code = known_error(error, version, FENCED_SINCE);
        Ok(AddOffsetsToTxnResponse {
            error_code,
            ..AddOffsetsToTxnResponse::default()
        })
    })
}
