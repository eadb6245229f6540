//! DeleteTopics v1–6: by name, or from v6 on by id.

use klamm_protocol::messages::delete_topics_response::DeletableTopicResult;
use klamm_protocol::messages::{DeleteTopicsRequest, DeleteTopicsResponse};
use klamm_protocol::{ErrorCode, Reader, Uuid};
use klamm_replica::tier::METADATA_TOPIC;
use klamm_security::acl::Operation;

use crate::requests::{RequestContext, access};
use crate::response::HandlerResult;
use crate::security::authorization::Resource;

/// From this version on there is an error for brokers that delete no topics (`delete.topic.enable`).
const DISABLED_SINCE: i16 = 3;
/// From this version on a client that has exceeded its quota is refused; before, it only waits.
const STRICT_QUOTA_SINCE: i16 = 5;

pub(crate) fn handle(context: &RequestContext<'_>, mut body: Reader<'_>) -> HandlerResult {
    let mut request: DeleteTopicsRequest<'_> = context.decode(&mut body)?;
    if !context.broker.config().delete_topic_enable {
        let error_code = if context.version >= DISABLED_SINCE {
            ErrorCode::TOPIC_DELETION_DISABLED
        } else {
            ErrorCode::INVALID_REQUEST
        };
        return context.respond(&refusal(&request, error_code));
    }

    let refusal_of = |name: Option<&str>, topic_id: Uuid| {
        refuse_topic(context, name, topic_id)
            .or_else(|| refuse_tier_metadata(context, name, topic_id))
    };
    let mut refused = Vec::new();
    for name in std::mem::take(&mut request.topic_names) {
        match refusal_of(Some(&*name), Uuid::ZERO) {
            Some(result) => refused.push(result),
            None => request.topic_names.push(name),
        }
    }
    for topic in std::mem::take(&mut request.topics) {
        match refusal_of(topic.name.as_deref(), topic.topic_id) {
            Some(result) => refused.push(result),
            None => request.topics.push(topic),
        }
    }

    let request = request.into_static();
    // The deleted partitions count against the client's `controller_mutation_rate`.
    let mut mutations = context.mutations(STRICT_QUOTA_SINCE);
    // The closure runs on the active controller, and its response leaves once its records are committed.
    context.decide(move |controller, _| {
        let mut decision = controller.delete_topics(&request, &mut |count| mutations.charge(count));
        decision.response.throttle_time_ms = mutations.wait_ms;
        decision.response.responses.extend(refused);
        decision
    })
}

/// Returns the answer for a topic that the client may not delete. A client that may not see a topic
/// does not learn its name from its id.
fn refuse_topic(
    context: &RequestContext<'_>,
    name: Option<&str>,
    topic_id: Uuid,
) -> Option<DeletableTopicResult<'static>> {
    // The controller refuses an entry with both a name and an id, or with neither. The right to delete on the cluster
    // covers all topics, and `may_see` checks it without an entry in the audit log.
    let is_malformed = name.is_some() != topic_id.is_zero();
    if is_malformed
        || context
            .broker
            .security()
            .may_see(context.peer, Operation::Delete, Resource::Cluster)
    {
        return None;
    }

    let image = context.broker.image();
    let known = name.map_or_else(
        || image.topics.by_id(topic_id),
        |name| image.topics.by_name(name),
    );
    let found = name.or(known.map(|topic| &*topic.name));
    let is_visible = found.is_some_and(|name| context.may_list(Resource::Topic(name)));
    let error_code = match found.map(|name| context.check(Operation::Delete, Resource::Topic(name)))
    {
        // The controller's image is newer, and may have a name for the id that was never checked.
        None => ErrorCode::UNKNOWN_TOPIC_ID,
        // A deletion by name also needs the right to describe the topic.
        Some(Ok(())) if is_visible || name.is_none() => return None,
        Some(_) if is_visible && known.is_none() => ErrorCode::UNKNOWN_TOPIC_OR_PARTITION,
        Some(_) => ErrorCode::TOPIC_AUTHORIZATION_FAILED,
    };

    let visible_name = if is_visible { found } else { None };
    let shown = name.or(visible_name).map(|name| name.to_owned().into());
    let error_message = Some(access::reason(error_code).into());
    Some(DeletableTopicResult {
        name: shown,
        topic_id,
        error_code,
        error_message,
    })
}

/// Refuses to delete `__remote_log_metadata` while a topic is tiered: without it no remote segment
/// can be read.
fn refuse_tier_metadata(
    context: &RequestContext<'_>,
    name: Option<&str>,
    topic_id: Uuid,
) -> Option<DeletableTopicResult<'static>> {
    let image = context.broker.image();
    let metadata_topic = image.topics.by_name(METADATA_TOPIC)?;
    if name != Some(METADATA_TOPIC) && metadata_topic.id != topic_id {
        return None;
    }

    let layers = context.broker.layers();
    let is_tiered = |topic: &str| {
        crate::stored_settings::of_topic(&image, topic, &layers).remote_storage_enable
    };
    image
        .topics
        .iter()
        .any(|topic| is_tiered(&topic.name))
        .then(|| DeletableTopicResult {
            name: Some(METADATA_TOPIC.into()),
            topic_id,
            error_code: ErrorCode::POLICY_VIOLATION,
            error_message: Some(
                "this topic holds the remote segment metadata of topics that use tiered storage; delete those \
                 topics first"
                    .into(),
            ),
        })
}

pub(crate) fn refuse(
    context: &RequestContext<'_>,
    mut body: Reader<'_>,
    error_code: ErrorCode,
) -> HandlerResult {
    let request: DeleteTopicsRequest<'_> = context.decode(&mut body)?;
    context.respond(&refusal(&request, error_code))
}

fn refusal<'r>(
    request: &'r DeleteTopicsRequest<'_>,
    error_code: ErrorCode,
) -> DeleteTopicsResponse<'r> {
    let by_name = request
        .topic_names
        .iter()
        .map(|name| (Some(name), Default::default()));
    let by_either = request
        .topics
        .iter()
        .map(|topic| (topic.name.as_ref(), topic.topic_id));

    let responses = by_name
        .chain(by_either)
        .map(|(name, topic_id)| DeletableTopicResult {
            name: name.map(|name| name.as_ref().into()),
            topic_id,
            error_code,
            ..DeletableTopicResult::default()
        });
    DeleteTopicsResponse {
        responses: responses.collect(),
        ..DeleteTopicsResponse::default()
    }
}
