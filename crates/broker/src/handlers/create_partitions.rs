//! CreatePartitions v0–3: more partitions for topics that exist.

use klamm_protocol::messages::CreatePartitionsRequest;
use klamm_protocol::messages::create_partitions_response::{
    CreatePartitionsResponse, CreatePartitionsTopicResult,
};
use klamm_protocol::{ErrorCode, Reader};
use klamm_security::acl::Operation;

use crate::requests::RequestContext;
use crate::response::HandlerResult;
use crate::security::authorization::Resource;

/// From this version on a client that has exceeded its quota is refused; before, it only waits.
const STRICT_QUOTA_SINCE: i16 = 3;

pub(crate) fn handle(context: &RequestContext<'_>, mut body: Reader<'_>) -> HandlerResult {
    let mut request: CreatePartitionsRequest<'_> = context.decode(&mut body)?;

    let mut refused = Vec::new();
    for topic in std::mem::take(&mut request.topics) {
        let right = context.check(Operation::Alter, Resource::Topic(&topic.name));
        match right {
            Ok(()) => request.topics.push(topic),
            Err(error_code) => refused.push(CreatePartitionsTopicResult {
                name: topic.name.to_string().into(),
                error_code,
                ..Default::default()
            }),
        }
    }

    let request = request.into_static();
    let mut mutations = context.mutations(STRICT_QUOTA_SINCE);
    context.decide(move |controller, step| {
        let mut decision =
            controller.create_partitions(step, &request, &mut |count| mutations.charge(count));
        decision.response.throttle_time_ms = mutations.wait_ms;
        decision.response.results.extend(refused);
        decision
    })
}

pub(crate) fn refuse(
    context: &RequestContext<'_>,
    mut body: Reader<'_>,
    error_code: ErrorCode,
) -> HandlerResult {
    let request: CreatePartitionsRequest<'_> = context.decode(&mut body)?;
    let results = request
        .topics
        .into_iter()
        .map(|topic| CreatePartitionsTopicResult {
            name: topic.name,
            error_code,
            ..CreatePartitionsTopicResult::default()
        });
    context.respond(&CreatePartitionsResponse {
        results: results.collect(),
        ..Default::default()
    })
}
