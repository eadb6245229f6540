//! ListGroups v0–5: the groups that this broker coordinates, filtered by state (v4) and type (v5).

use klamm_protocol::Reader;
use klamm_protocol::messages::{ListGroupsRequest, ListGroupsResponse};
use klamm_security::acl::Operation;

use crate::requests::RequestContext;
use crate::response::HandlerResult;
use crate::security::authorization::Resource;

pub(crate) fn handle(context: &RequestContext<'_>, mut body: Reader<'_>) -> HandlerResult {
    let request: ListGroupsRequest<'_> = context.decode(&mut body)?;
    let listed = context
        .broker
        .coordinators()
        .groups()
        .read_all(|shard| shard.list_groups(&request));
    context.respond(&match listed {
        Ok(groups) => {
            let may = |resource: Resource<'_>| {
                context
                    .broker
                    .security()
                    .may_see(context.peer, Operation::Describe, resource)
            };
            let sees_all = may(Resource::Cluster);
            let groups = groups.into_iter().flatten();
            let seen = groups.filter(|group| sees_all || may(Resource::Group(&group.group_id)));
            ListGroupsResponse {
                groups: seen.collect(),
                ..Default::default()
            }
        }
        Err(error_code) => ListGroupsResponse {
            error_code,
            ..Default::default()
        },
    })
}
