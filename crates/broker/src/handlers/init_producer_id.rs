//! InitProducerId v0–6: an id and epoch for an idempotent producer, or for the producer of a transactional
//! id. Version 6, with two-phase commits (KIP-939), is served where unstable versions are.

use std::sync::Arc;

use klamm_coordinator::{InitTransactionalProducer, TransactionResponse};
use klamm_protocol::messages::{InitProducerIdRequest, InitProducerIdResponse};
use klamm_protocol::{ErrorCode, Reader};

use super::transaction_reply::known_error;
use crate::broker::Broker;
use crate::coordinators::driver::moment;
use crate::coordinators::transactions::markers;
use crate::events::{Event, EventKind};
use crate::metrics::shortened;
use crate::requests::RequestContext;
use crate::response::{HandlerResult, RequestError};

/// From this version on a producer is told that it is fenced.
const FENCED_SINCE: i16 = 4;

pub(crate) fn handle(context: &RequestContext<'_>, mut body: Reader<'_>) -> HandlerResult {
    let request: InitProducerIdRequest<'_> = context.decode(&mut body)?;
    // A producer names both its former id and epoch, or neither.
    if (request.producer_id == -1) != (request.producer_epoch == -1) {
        return context.respond(&refusal(ErrorCode::INVALID_REQUEST));
    }

    let broker = context.broker.clone();
    let version = context.version;
    let user = context.peer.session.client().principal.name.clone();
    let client_id = context.client_id;
    // New ids are counted by user and client id. The names are kept for that, so their length is bounded.
    let taker = [shortened(&user).to_owned(), shortened(client_id).to_owned()];
    if request.transactional_id.is_some() {
        let request = request.into_static();
        return context
            .respond_after(async move { transactional(&broker, &taker, &request, version).await });
    }

    if let Err(error_code) = count_id(&broker, &taker) {
        return context.respond(&refusal(error_code));
    }
    // Ids come from this broker's block. The controller is asked only when that is used up.
    if let Some(producer_id) = broker.coordinators().producer_ids().take() {
        return context.respond(&granted(producer_id, 0));
    }

    context.respond_later(async move {
        Ok(
            match broker
                .coordinators()
                .producer_ids()
                .take_or_allocate(broker.controller_client())
                .await
            {
                Ok(producer_id) => granted(producer_id, 0),
                Err(error_code) => refusal(error_code),
            },
        )
    })
}

/// Counts a new id for a user and a client id. Refuses one beyond `klamm.producer.ids.per.hour.max`.
fn count_id(broker: &Broker, [user, client_id]: &[String; 2]) -> Result<(), ErrorCode> {
    let limit = broker.config().klamm_producer_ids_per_hour_max;
    let now_ms = broker.environment().clock.monotonic_ms();
    broker.coordinators().producer_id_takers().take(user, client_id, limit, now_ms).map_err(|too_many| {
        if too_many.is_first {
            let text = format!(
                "client {client_id} of user {user} has requested {limit} producer ids within an hour; further \
                 requests are rejected until that hour is over (klamm.producer.ids.per.hour.max)"
            );
            broker.tell(Event::new(EventKind::Condition, broker.node_id(), &text).warning_if(true));
        }
        ErrorCode::THROTTLING_QUOTA_EXCEEDED
    })
}

async fn new_id(broker: &Broker, taker: &[String; 2]) -> Result<i64, ErrorCode> {
    count_id(broker, taker)?;
    broker
        .coordinators()
        .producer_ids()
        .take_or_allocate(broker.controller_client())
        .await
}

async fn transactional(
    broker: &Arc<Broker>,
    taker: &[String; 2],
    request: &InitProducerIdRequest<'_>,
    version: i16,
) -> Result<InitProducerIdResponse, RequestError> {
    let transactional_id = request.transactional_id.as_deref().unwrap_or_default();
    let partition = broker
        .coordinators()
        .transaction_partition(transactional_id);
    let transactions = broker.coordinators().transactions();
    // A new transactional id needs an unused producer id, and so does one whose epoch is exhausted. Getting it may wait
    // for the controller, so it is taken before the coordinator is called.
    let unused_producer_id =
        if transactions.read(partition, |shard| shard.wants_producer_id(transactional_id)) {
            match new_id(broker, taker).await {
                Ok(producer_id) => Some(producer_id),
                Err(error_code) => return Ok(refusal(error_code)),
            }
        } else {
            None
        };

    let init = InitTransactionalProducer {
        transactional_id,
        timeout_ms: request.transaction_timeout_ms,
        enable_two_phase_commit: request.enable2_pc,
        keep_prepared: request.keep_prepared_txn,
        expected: (request.producer_id != -1)
            .then_some((request.producer_id, request.producer_epoch)),
        unused_producer_id,
    };
    let now = moment(broker.environment());
    let reply = transactions.call(now, partition, |shard, context| {
        shard.init_producer_id(context, &init)
    });

    // This waits for the coordinator's reply, which is missing only if the broker stops.
    match markers::wait(reply).await.ok_or(RequestError::Stopping)? {
        TransactionResponse::Producer(Ok((producer_id, epoch))) => Ok(granted(producer_id, epoch)),
        other => {
            let error = crate::coordinators::transactions::error_of(other);
            Ok(refusal(known_error(error, version, FENCED_SINCE)))
        }
    }
}

fn granted(producer_id: i64, producer_epoch: i16) -> InitProducerIdResponse {
    InitProducerIdResponse {
        producer_id,
        producer_epoch,
        ..InitProducerIdResponse::default()
    }
}

fn refusal(error_code: ErrorCode) -> InitProducerIdResponse {
    InitProducerIdResponse {
        error_code,
        producer_id: -1,
        producer_epoch: -1,
        ..InitProducerIdResponse::default()
    }
}
