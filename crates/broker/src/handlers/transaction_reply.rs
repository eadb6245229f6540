//! Shared code of the transaction handlers: calling the coordinator, and mapping its errors for old versions.

use klamm_coordinator::{RequestContext as ShardContext, TransactionShard, TransactionStep};
use klamm_protocol::ErrorCode;

use crate::coordinators::driver::moment;
use crate::coordinators::transactions::Reply;
use crate::requests::RequestContext;

/// Hands a request to the shard of its transactional id.
pub(crate) fn call(
    context: &RequestContext<'_>,
    transactional_id: &str,
    input: impl FnOnce(&mut TransactionShard, &ShardContext<'_>) -> TransactionStep,
) -> Reply {
    let broker = context.broker;
    let partition = broker
        .coordinators()
        .transaction_partition(transactional_id);
    broker
        .coordinators()
        .transactions()
        .call(moment(broker.environment()), partition, input)
}

/// Returns the error as a request of this version knows it: before `fenced_since` a fenced producer
/// has an invalid epoch.
pub(crate) fn known_error(error: ErrorCode, version: i16, fenced_since: i16) -> ErrorCode {
    match error {
        ErrorCode::PRODUCER_FENCED if version < fenced_since => ErrorCode::INVALID_PRODUCER_EPOCH,
        other => other,
    }
}
