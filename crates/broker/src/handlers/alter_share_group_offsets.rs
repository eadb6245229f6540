//! AlterShareGroupOffsets v0: a share group without members starts again at given offsets. A group
//! that does not exist is created.

use klamm_coordinator::Response as GroupResponse;
use klamm_protocol::messages::alter_share_group_offsets_response::{
    AlterShareGroupOffsetsResponsePartition, AlterShareGroupOffsetsResponseTopic,
};
use klamm_protocol::messages::{AlterShareGroupOffsetsRequest, AlterShareGroupOffsetsResponse};
use klamm_protocol::{ErrorCode, Reader};
use klamm_security::acl::Operation;

use crate::coordinators::group_protocols::GroupProtocol;
use crate::handlers::group_reply;
use crate::requests::{RequestContext, access};
use crate::response::HandlerResult;
use crate::security::authorization::Resource;

pub(crate) fn handle(context: &RequestContext<'_>, mut body: Reader<'_>) -> HandlerResult {
    let mut request: AlterShareGroupOffsetsRequest<'_> = context.decode(&mut body)?;
    // Share groups may be turned off in this cluster.
    if let Some(reason) = GroupProtocol::Share.refusal(context.broker) {
        let error_code = ErrorCode::UNSUPPORTED_VERSION;
        let error_message = Some(reason.into());
        return context.respond(&AlterShareGroupOffsetsResponse {
            error_code,
            error_message,
            ..Default::default()
        });
    }

    let refused = take_refused(context, &mut request);
    let reply = group_reply::call(context, &request.group_id, |shard, caller| {
        shard.alter_share_group_offsets(caller, &request)
    });

    let broker = context.broker.clone();
    context.respond_after(async move {
        // The group's coordinator answers this call with no other variant.
        let GroupResponse::AlterShareGroupOffsets(altered) = group_reply::wait(reply).await? else {
            return Ok(AlterShareGroupOffsetsResponse::default());
        };
        // If it agrees, `start` names the states that the share coordinators must now initialise.
        let (mut response, start) = *altered;
        if let Some(start) = start {
            let errors = broker.coordinators().start_share_states(&start).await;
            for topic in &mut response.responses {
                let topic_id = topic.topic_id;
                for partition in &mut topic.partitions {
                    if let Some(error_code) = errors.get(&(topic_id, partition.partition_index)) {
                        partition.error_code = *error_code;
                    }
                }
            }
        }

        // An error of the whole group comes without results for topics.
        if !response.error_code.is_error() {
            response.responses.extend(refused);
        }
        Ok(response)
    })
}

/// Takes the topics that the client may not read out of the request, and returns their results.
fn take_refused(
    context: &RequestContext<'_>,
    request: &mut AlterShareGroupOffsetsRequest<'_>,
) -> Vec<AlterShareGroupOffsetsResponseTopic<'static>> {
    let error_code = ErrorCode::TOPIC_AUTHORIZATION_FAILED;
    let may_read = |topic: &str| context.authorize(Operation::Read, Resource::Topic(topic));
    let refused =
        request
            .topics
            .extract_if(.., |topic| !may_read(&topic.topic_name))
            .map(|topic| {
                let partitions = topic.partitions.iter().map(|partition| {
                    AlterShareGroupOffsetsResponsePartition {
                        partition_index: partition.partition_index,
                        error_code,
                        error_message: Some(access::reason(error_code).into()),
                    }
                });

                let image = context.broker.image();
                // Only a client that may describe the topic learns its id.
                let known = image
                    .topics
                    .by_name(&topic.topic_name)
                    .filter(|known| context.may_list(Resource::Topic(&known.name)));
                AlterShareGroupOffsetsResponseTopic {
                    topic_name: topic.topic_name.to_string().into(),
                    topic_id: known.map(|known| known.id).unwrap_or_default(),
                    partitions: partitions.collect(),
                }
            });
    refused.collect()
}
