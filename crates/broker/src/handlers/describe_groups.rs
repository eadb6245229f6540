//! DescribeGroups v0–6: state, members and assignments of classic groups.

use klamm_protocol::Reader;
use klamm_protocol::messages::describe_groups_response::DescribedGroup;
use klamm_protocol::messages::{DescribeGroupsRequest, DescribeGroupsResponse};
use klamm_security::acl::Operation;

use crate::requests::RequestContext;
use crate::response::HandlerResult;
use crate::security::authorization::Resource;

pub(crate) fn handle(context: &RequestContext<'_>, mut body: Reader<'_>) -> HandlerResult {
    let request: DescribeGroupsRequest<'_> = context.decode(&mut body)?;
    // A request that repeats names too often is refused, since each repeat costs a whole description.
    context.check_repeats(request.groups.iter())?;

    let described = request.groups.iter().map(|group_id| {
        let broker = context.broker;
        let version = context.version;
        let resource = Resource::Group(group_id);
        if let Err(error_code) = context.check(Operation::Describe, resource) {
            return DescribedGroup {
                error_code,
                group_id: group_id.to_string().into(),
                ..DescribedGroup::default()
            };
        }

        let mut group = broker
            .coordinators()
            .groups()
            .read(broker.coordinators().group_partition(group_id), |shard| {
                shard.describe_group(group_id, version)
            });
        let is_asked = request.include_authorized_operations && !group.error_code.is_error();
        group.authorized_operations =
            broker
                .security()
                .operations_if_asked(context.peer, is_asked, resource);
        group
    });

    let groups = described.collect();
    context.respond(&DescribeGroupsResponse {
        groups,
        ..DescribeGroupsResponse::default()
    })
}
