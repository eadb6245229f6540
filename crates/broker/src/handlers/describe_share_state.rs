//! DescribeShareState v0, one of Klamm's extensions: a share group's records in partitions that are led here.
//!
//! The ranges begin at the start offset. An offset in no range was never delivered. A partition that the group has not
//! begun has the start offset −1.

use klamm_protocol::extensions::describe_share_state_response::{
    DescribedPartition, DescribedRange, DescribedTopic,
};
use klamm_protocol::extensions::{DescribeShareStateRequest, DescribeShareStateResponse};
use klamm_protocol::{ErrorCode, Reader, Uuid};
use klamm_replica::share::SessionPartition;
use klamm_security::acl::Operation;

use crate::requests::RequestContext;
use crate::response::HandlerResult;
use crate::security::authorization::Resource;
use crate::share::Description;

/// A topic of the request.
struct RequestedTopic {
    name: String,
    id: Result<Uuid, ErrorCode>,
    partitions: Vec<i32>,
}

pub(crate) fn handle(context: &RequestContext<'_>, mut body: Reader<'_>) -> HandlerResult {
    let request: DescribeShareStateRequest<'_> = context.decode(&mut body)?;
    context.check_repeats(request.topics.iter().map(|topic| &topic.name))?;
    let asked = request.topics.into_iter().map(|topic| {
        // An answer may have thousands of ranges, so a partition is described once however often it is named.
        let mut partitions = topic.partitions;
        partitions.sort_unstable();
        partitions.dedup();
        RequestedTopic {
            id: topic_id(context, Operation::Describe, &topic.name),
            name: topic.name.into_owned(),
            partitions,
        }
    });
    let asked: Vec<_> = asked.collect();

    let group_id = request.group_id.into_owned();
    // These are the share partitions that this broker leads. `SessionPartition` is only their key here.
    let shares = context.broker.shared_partitions().clone();
    context.respond_later(async move {
        let mut response = DescribeShareStateResponse::default();
        for topic in asked {
            let mut partitions = Vec::with_capacity(topic.partitions.len());
            for partition in topic.partitions {
                let described = match topic.id {
                    Ok(topic_id) => {
                        let at = SessionPartition {
                            topic_id,
                            partition,
                        };
                        shares.describe(&group_id, at).await
                    }
                    Err(error_code) => Err(error_code),
                };
                partitions.push(answer(partition, described));
            }

            let name = topic.name.into();
            response.topics.push(DescribedTopic { name, partitions });
        }
        Ok(response)
    })
}

/// Returns the id of a topic on which the client has this right.
pub(super) fn topic_id(
    context: &RequestContext<'_>,
    operation: Operation,
    name: &str,
) -> Result<Uuid, ErrorCode> {
    context.check(operation, Resource::Topic(name))?;
    let image = context.broker.image();
    let id = image.topics.by_name(name).map(|topic| topic.id);
    id.ok_or(ErrorCode::UNKNOWN_TOPIC_OR_PARTITION)
}

fn answer(index: i32, described: Result<Description, ErrorCode>) -> DescribedPartition<'static> {
    let described = match described {
        Ok(described) => described,
        Err(error_code) => {
            return DescribedPartition {
                index,
                error_code,
                ..DescribedPartition::default()
            };
        }
    };

    let ranges = described.ranges.iter().map(|range| DescribedRange {
        first_offset: range.first_offset,
        last_offset: range.last_offset,
        delivery_state: range.state.id(),
        delivery_count: range.delivery_count,
        wait_ms: range.wait_ms,
    });
    DescribedPartition {
        index,
        error_code: ErrorCode::NONE,
        start_offset: described.start_offset,
        log_start_offset: described.log_start_offset,
        end_offset: described.end_offset,
        is_full: described.is_full,
        dead_letter_problem: described.dead_letter_problem.map(Into::into),
        ranges: ranges.collect(),
    }
}
