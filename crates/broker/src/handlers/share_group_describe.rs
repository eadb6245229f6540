//! ShareGroupDescribe v1: epochs, members and assignments of share groups.

use klamm_protocol::Reader;
use klamm_protocol::messages::share_group_describe_response::DescribedGroup;
use klamm_protocol::messages::{ShareGroupDescribeRequest, ShareGroupDescribeResponse};

use crate::handlers::group_description::describe_groups;
use crate::requests::RequestContext;
use crate::response::HandlerResult;

pub(crate) fn handle(context: &RequestContext<'_>, mut body: Reader<'_>) -> HandlerResult {
    let request: ShareGroupDescribeRequest<'_> = context.decode(&mut body)?;
    let groups = describe_groups!(context, request, Share, describe_share_group, topics);
    context.respond(&ShareGroupDescribeResponse {
        groups,
        ..ShareGroupDescribeResponse::default()
    })
}

fn topics<'g>(group: &'g DescribedGroup<'_>) -> impl Iterator<Item = &'g str> {
    group
        .members
        .iter()
        .flat_map(|member| &member.assignment.topic_partitions)
        .map(|topic| &*topic.topic_name)
}
