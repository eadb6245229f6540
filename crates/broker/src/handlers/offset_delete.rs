//! OffsetDelete v0: removes committed offsets of topics that a group does not consume. Unknown topics and
//! partitions are refused here.

use std::collections::BTreeMap;

use klamm_coordinator::Response as GroupResponse;
use klamm_metadata::MetadataImage;
use klamm_protocol::messages::OffsetDeleteRequest;
use klamm_protocol::messages::offset_delete_request::OffsetDeleteRequestTopic;
use klamm_protocol::messages::offset_delete_response::{
    OffsetDeleteResponse, OffsetDeleteResponsePartition, OffsetDeleteResponseTopic,
};
use klamm_protocol::{ErrorCode, Reader};
use klamm_security::acl::Operation;

use crate::handlers::group_reply;
use crate::requests::RequestContext;
use crate::response::HandlerResult;
use crate::security::authorization::Resource;

pub(crate) fn handle(context: &RequestContext<'_>, mut body: Reader<'_>) -> HandlerResult {
    let mut request: OffsetDeleteRequest<'_> = context.decode(&mut body)?;
    let image = context.broker.image();
    let unknown: Vec<_> = request
        .topics
        .iter_mut()
        .filter_map(|topic| {
            let refusal = context
                .check(Operation::Read, Resource::Topic(&topic.name))
                .err();
            take_unknown(&image, topic, refusal)
        })
        .collect();

    let reply = group_reply::call(context, &request.group_id, |shard, caller| {
        shard.offset_delete(caller, &request)
    });
    if unknown.is_empty() {
        return group_reply::respond(context, reply);
    }

    context.respond_later(async move {
        let mut response = OffsetDeleteResponse::default();
        // The coordinator answers this request with no other variant.
        if let GroupResponse::OffsetDelete(deleted) = group_reply::wait(reply).await? {
            response = deleted;
        }
        // An error of the whole group stands alone, without results for partitions.
        if response.error_code == ErrorCode::NONE {
            add(&mut response, unknown);
        }
        Ok(response)
    })
}

/// Takes the partitions that do not exist out of a topic, and returns their answer. With a
/// `refusal` it takes all partitions.
fn take_unknown(
    image: &MetadataImage,
    topic: &mut OffsetDeleteRequestTopic<'_>,
    refusal: Option<ErrorCode>,
) -> Option<OffsetDeleteResponseTopic<'static>> {
    let count = image
        .topics
        .by_name(&topic.name)
        .map_or(0, |known| known.partition_count());
    let is_unknown = |index: i32| {
        refusal.is_some() || usize::try_from(index).map_or(true, |index| index >= count)
    };

    let unknown: Vec<_> = topic
        .partitions
        .extract_if(.., |partition| is_unknown(partition.partition_index))
        .map(|partition| OffsetDeleteResponsePartition {
            partition_index: partition.partition_index,
            error_code: refusal.unwrap_or(ErrorCode::UNKNOWN_TOPIC_OR_PARTITION),
        })
        .collect();

    let name = topic.name.to_string().into();
    (!unknown.is_empty()).then_some(OffsetDeleteResponseTopic {
        name,
        partitions: unknown,
    })
}

/// Puts the answers for a topic together.
fn add(
    response: &mut OffsetDeleteResponse<'static>,
    unknown: Vec<OffsetDeleteResponseTopic<'static>>,
) {
    let known = std::mem::take(&mut response.topics);
    let mut positions = BTreeMap::new();
    for topic in known.into_iter().chain(unknown) {
        let position = *positions
            .entry(topic.name.clone())
            .or_insert(response.topics.len());
        match response.topics.get_mut(position) {
            Some(earlier) => earlier.partitions.extend(topic.partitions),
            None => response.topics.push(topic),
        }
    }
}
