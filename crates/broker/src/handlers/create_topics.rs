//! CreateTopics v2–7: topics with a number of partitions or with replicas placed by hand.

use klamm_protocol::messages::CreateTopicsRequest;
use klamm_protocol::messages::create_topics_response::{
    CreatableTopicResult, CreateTopicsResponse,
};
use klamm_protocol::{ApiKey, ErrorCode, Reader};
use klamm_security::acl::Operation;

use crate::requests::{RequestContext, access};
use crate::response::HandlerResult;
use crate::security::authorization::Resource;

/// From this version on a client that has exceeded its quota is refused; before, it only waits.
const STRICT_QUOTA_SINCE: i16 = 6;

pub(crate) fn handle(context: &RequestContext<'_>, mut body: Reader<'_>) -> HandlerResult {
    let mut request: CreateTopicsRequest<'_> = context.decode(&mut body)?;

    let may_create = |name: &str| {
        context
            .broker
            .security()
            .may_create(context.peer, ApiKey::CreateTopics, name)
    };
    let refused = request
        .topics
        .extract_if(.., |topic| !may_create(&topic.name));
    let refused: Vec<_> = refused.map(|topic| unauthorized(&topic.name)).collect();

    let broker = context.broker.clone();
    let peer = context.peer.clone();
    let request = request.into_static();
    // The new partitions count against the client's `controller_mutation_rate`.
    let mut mutations = context.mutations(STRICT_QUOTA_SINCE);
    // The closure runs on the active controller, and its response leaves once its records are committed.
    context.decide(move |controller, step| {
        // The response has a new topic's settings only if the client may describe them.
        let may_describe = |name: &str| {
            broker
                .security()
                .may_see(&peer, Operation::DescribeConfigs, Resource::Topic(name))
        };
        let mut decision = controller.create_topics(step, &request, &may_describe, &mut |count| {
            mutations.charge(count)
        });
        decision.response.throttle_time_ms = mutations.wait_ms;
        decision.response.topics.extend(refused);
        decision
    })
}

fn unauthorized(name: &str) -> CreatableTopicResult<'static> {
    let error_code = ErrorCode::TOPIC_AUTHORIZATION_FAILED;
    CreatableTopicResult {
        name: name.to_owned().into(),
        error_code,
        error_message: Some(access::reason(error_code).into()),
        ..CreatableTopicResult::default()
    }
}

pub(crate) fn refuse(
    context: &RequestContext<'_>,
    mut body: Reader<'_>,
    error_code: ErrorCode,
) -> HandlerResult {
    let request: CreateTopicsRequest<'_> = context.decode(&mut body)?;
    let topics = request
        .topics
        .into_iter()
        .map(|topic| CreatableTopicResult {
            name: topic.name,
            error_code,
            ..CreatableTopicResult::default()
        });
    context.respond(&CreateTopicsResponse {
        topics: topics.collect(),
        ..CreateTopicsResponse::default()
    })
}
