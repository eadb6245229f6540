//! ListTransactions v0–2: the transactional ids that are coordinated here. v1 asks for those open for a while
//! (KIP-994), v2 for ids that match a regular expression (KIP-1152).

use std::collections::HashSet;

use klamm_coordinator::re2::TopicPattern;
use klamm_coordinator::{ListedTransaction, TransactionShard};
use klamm_protocol::messages::ListTransactionsRequest;
use klamm_protocol::messages::list_transactions_response::{
    ListTransactionsResponse, TransactionState,
};
use klamm_protocol::{ErrorCode, Reader};

use crate::requests::RequestContext;
use crate::response::HandlerResult;
use crate::security::authorization::Resource;

/// States that no listed transaction is ever in.
const NEVER_LISTED: [&str; 2] = ["Dead", "PrepareEpochFence"];

pub(crate) fn handle(context: &RequestContext<'_>, mut body: Reader<'_>) -> HandlerResult {
    let request: ListTransactionsRequest<'_> = context.decode(&mut body)?;
    let pattern = request
        .transactional_id_pattern
        .as_deref()
        .filter(|pattern| !pattern.is_empty());
    // A slow pattern would hold up the worker's other connections, so the request begins again on another thread.
    context.leave_worker_if(pattern.is_some())?;
    // `TopicPattern` is the RE2 matcher of subscriptions, which serves for transactional ids too.
    let pattern = match pattern.map(TopicPattern::new).transpose() {
        Ok(pattern) => pattern,
        Err(_) => return context.respond(&refusal(ErrorCode::INVALID_REGULAR_EXPRESSION)),
    };

    let filter = Filter::new(&request, context.now_ms);
    let listed = context
        .broker
        .coordinators()
        .transactions()
        .read_all(|shard| filter.list(shard));

    let may_know = |state: &TransactionState<'_>| {
        context.may_list(Resource::TransactionalId(&state.transactional_id))
    };
    // A pattern can be slow, so it is matched outside the locks of the shards.
    let matches = |state: &TransactionState<'_>| {
        pattern
            .as_ref()
            .is_none_or(|pattern| pattern.matches(&state.transactional_id))
    };

    let unknown = request.state_filters.iter().filter(|name| !is_state(name));
    context.respond(&match listed {
        Ok(lists) => ListTransactionsResponse {
            unknown_state_filters: unknown.cloned().collect(),
            transaction_states: lists
                .into_iter()
                .flatten()
                .filter(may_know)
                .filter(matches)
                .collect(),
            ..ListTransactionsResponse::default()
        },
        Err(error_code) => refusal(error_code),
    })
}

fn refusal(error_code: ErrorCode) -> ListTransactionsResponse<'static> {
    ListTransactionsResponse {
        error_code,
        ..ListTransactionsResponse::default()
    }
}

fn is_state(name: &str) -> bool {
    NEVER_LISTED.contains(&name) || klamm_coordinator::TransactionState::from_name(name).is_some()
}

struct Filter<'r> {
    producers: HashSet<i64>,
    states: HashSet<&'r str>,
    duration_ms: i64,
    now_ms: i64,
}

impl<'r> Filter<'r> {
    fn new(request: &'r ListTransactionsRequest<'_>, now_ms: i64) -> Self {
        let producers = request.producer_id_filters.iter().copied().collect();
        let states = request.state_filters.iter().map(|name| &**name).collect();
        Self {
            producers,
            states,
            duration_ms: request.duration_filter,
            now_ms,
        }
    }

    fn list(&self, shard: &TransactionShard) -> Result<Vec<TransactionState<'static>>, ErrorCode> {
        let listed = shard.list()?.filter(|listed| self.takes(listed));
        let state = |listed: ListedTransaction<'_>| TransactionState {
            transactional_id: listed.transactional_id.to_owned().into(),
            producer_id: listed.producer_id,
            transaction_state: listed.state.name().into(),
        };
        Ok(listed.map(state).collect())
    }

    fn takes(&self, listed: &ListedTransaction<'_>) -> bool {
        let Self {
            producers,
            states,
            duration_ms,
            now_ms,
        } = self;
        let is_long = *duration_ms < 0 || now_ms - listed.start_ms > *duration_ms;
        (producers.is_empty() || producers.contains(&listed.producer_id))
            && (states.is_empty() || states.contains(listed.state.name()))
            && is_long
    }
}
