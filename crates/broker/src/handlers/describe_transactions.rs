//! DescribeTransactions v0: where the transactions of these ids are.

use klamm_coordinator::TransactionDescription;
use klamm_protocol::Reader;
use klamm_protocol::messages::DescribeTransactionsRequest;
use klamm_protocol::messages::describe_transactions_response::{
    DescribeTransactionsResponse, TopicData, TransactionState,
};
use klamm_security::acl::Operation;

use crate::requests::RequestContext;
use crate::response::HandlerResult;
use crate::security::authorization::Resource;

pub(crate) fn handle(context: &RequestContext<'_>, mut body: Reader<'_>) -> HandlerResult {
    let request: DescribeTransactionsRequest<'_> = context.decode(&mut body)?;
    // A request that repeats ids too often is refused, since each repeat costs a whole description.
    context.check_repeats(request.transactional_ids.iter())?;

    let broker = context.broker;
    let states = request.transactional_ids.iter().map(|id| {
        let partition = broker.coordinators().transaction_partition(id);
        let right = context.check(Operation::Describe, Resource::TransactionalId(id));
        let read = || {
            broker
                .coordinators()
                .transactions()
                .read(partition, |shard| shard.describe(id))
        };
        let state = match right.and_then(|()| read()) {
            Ok(description) => described(context, description),
            Err(error_code) => TransactionState {
                error_code,
                ..TransactionState::default()
            },
        };
        TransactionState {
            transactional_id: id.clone(),
            ..state
        }
    });

    let transaction_states = states.collect();
    context.respond(&DescribeTransactionsResponse {
        transaction_states,
        ..Default::default()
    })
}

/// Describes a transaction without the topics that the client may not see.
fn described(
    context: &RequestContext<'_>,
    description: TransactionDescription,
) -> TransactionState<'static> {
    let topics = description.partitions.into_iter();
    let topics = topics.filter(|(topic, _)| context.may_list(Resource::Topic(topic)));
    TransactionState {
        transaction_state: description.state.name().into(),
        transaction_timeout_ms: description.timeout_ms,
        transaction_start_time_ms: description.start_ms,
        producer_id: description.producer_id,
        producer_epoch: description.producer_epoch,
        topics: topics
            .map(|(topic, partitions)| TopicData {
                topic: topic.into_string().into(),
                partitions,
            })
            .collect(),
        ..TransactionState::default()
    }
}
