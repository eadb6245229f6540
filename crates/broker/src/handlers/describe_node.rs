//! DescribeNode v0, one of Klamm's extensions: a fact that only this node knows, as a JSON document.

use klamm_protocol::extensions::{DescribeNodeRequest, DescribeNodeResponse};
use klamm_protocol::{ErrorCode, Reader};

use crate::metrics::FACTS;
use crate::requests::RequestContext;
use crate::response::HandlerResult;

pub(crate) fn handle(context: &RequestContext<'_>, mut body: Reader<'_>) -> HandlerResult {
    let request: DescribeNodeRequest<'_> = context.decode(&mut body)?;
    // Counters of another node would give wrong rates, if an address has changed hands.
    if request.node_id != context.broker.node_id() {
        let error_code = ErrorCode::INVALID_REQUEST;
        return context.respond(&DescribeNodeResponse {
            error_code,
            ..Default::default()
        });
    }

    let fact = FACTS.into_iter().find(|(name, _)| *name == request.fact);
    let document = fact
        .map(|(_, take)| take(context.broker.metrics()).to_string())
        .unwrap_or_default();
    context.respond(&DescribeNodeResponse {
        document: document.into_bytes().into(),
        ..Default::default()
    })
}
