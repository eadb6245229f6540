//! ConsumerGroupDescribe v0–1: state, members and assignments of consumer groups (KIP-848).

use klamm_protocol::Reader;
use klamm_protocol::messages::consumer_group_describe_response::DescribedGroup;
use klamm_protocol::messages::{ConsumerGroupDescribeRequest, ConsumerGroupDescribeResponse};

use crate::handlers::group_description::describe_groups;
use crate::requests::RequestContext;
use crate::response::HandlerResult;

pub(crate) fn handle(context: &RequestContext<'_>, mut body: Reader<'_>) -> HandlerResult {
    let request: ConsumerGroupDescribeRequest<'_> = context.decode(&mut body)?;
    let groups = describe_groups!(context, request, Consumer, describe_consumer_group, topics);
    context.respond(&ConsumerGroupDescribeResponse {
        groups,
        ..ConsumerGroupDescribeResponse::default()
    })
}

fn topics<'g>(group: &'g DescribedGroup<'_>) -> impl Iterator<Item = &'g str> {
    let assignments = group
        .members
        .iter()
        .flat_map(|member| [&member.assignment, &member.target_assignment]);
    assignments
        .flat_map(|assignment| &assignment.topic_partitions)
        .map(|topic| &*topic.topic_name)
}
