//! DeleteShareGroupOffsets v0: a share group without members forgets what it has done with topics.

use klamm_coordinator::{Response as GroupResponse, ShareStateEnd};
use klamm_metadata::MetadataImage;
use klamm_protocol::messages::delete_share_group_offsets_response::DeleteShareGroupOffsetsResponseTopic;
use klamm_protocol::messages::{DeleteShareGroupOffsetsRequest, DeleteShareGroupOffsetsResponse};
use klamm_protocol::{ErrorCode, Reader};
use klamm_security::acl::Operation;

use crate::coordinators::group_protocols::GroupProtocol;
use crate::coordinators::share_groups::StateErrors;
use crate::handlers::group_reply;
use crate::requests::{RequestContext, access};
use crate::response::HandlerResult;
use crate::security::authorization::Resource;

pub(crate) fn handle(context: &RequestContext<'_>, mut body: Reader<'_>) -> HandlerResult {
    let mut request: DeleteShareGroupOffsetsRequest<'_> = context.decode(&mut body)?;
    // Share groups may be turned off in this cluster.
    if let Some(reason) = GroupProtocol::Share.refusal(context.broker) {
        let error_code = ErrorCode::UNSUPPORTED_VERSION;
        let error_message = Some(reason.into());
        return context.respond(&DeleteShareGroupOffsetsResponse {
            error_code,
            error_message,
            ..Default::default()
        });
    }

    let may_read = |topic: &str| context.authorize(Operation::Read, Resource::Topic(topic));
    let refused = request
        .topics
        .extract_if(.., |topic| !may_read(&topic.topic_name));
    let refused: Vec<_> = refused
        .map(|topic| refused_topic(&topic.topic_name))
        .collect();

    let reply = group_reply::call(context, &request.group_id, |shard, caller| {
        shard.delete_share_group_offsets(caller, &request)
    });

    let broker = context.broker.clone();
    context.respond_after(async move {
        // The group's coordinator answers this call with no other variant.
        let GroupResponse::DeleteShareGroupOffsets(deleted) = group_reply::wait(reply).await?
        else {
            return Ok(DeleteShareGroupOffsetsResponse::default());
        };
        // If it agrees, `end` names the states that the share coordinators must now delete.
        let (mut response, end) = *deleted;
        if let Some(end) = end {
            let errors = broker.coordinators().end_share_states(&end).await;
            response
                .responses
                .extend(ended_topics(&broker.image(), &end, &errors));
        }

        // An error of the whole group comes without results for topics.
        if !response.error_code.is_error() {
            response.responses.extend(refused);
        }
        Ok(response)
    })
}

fn refused_topic(name: &str) -> DeleteShareGroupOffsetsResponseTopic<'static> {
    let error_code = ErrorCode::TOPIC_AUTHORIZATION_FAILED;
    DeleteShareGroupOffsetsResponseTopic {
        topic_name: name.to_owned().into(),
        error_code,
        error_message: Some(access::reason(error_code).into()),
        ..DeleteShareGroupOffsetsResponseTopic::default()
    }
}

fn ended_topics(
    image: &MetadataImage,
    end: &ShareStateEnd,
    errors: &StateErrors,
) -> Vec<DeleteShareGroupOffsetsResponseTopic<'static>> {
    let topics = end.partitions.keys().map(|topic_id| {
        let error = errors
            .range((*topic_id, i32::MIN)..=(*topic_id, i32::MAX))
            .next()
            .map(|(_, error)| *error);
        let name = image
            .topics
            .by_id(*topic_id)
            .map(|topic| topic.name.to_string());
        DeleteShareGroupOffsetsResponseTopic {
            topic_name: name.unwrap_or_default().into(),
            topic_id: *topic_id,
            error_code: error.unwrap_or(ErrorCode::NONE),
            ..DeleteShareGroupOffsetsResponseTopic::default()
        }
    });
    topics.collect()
}
