//! DeleteGroups v0–3: deletes groups without members, together with their offsets or the states of
//! a share group's partitions.

use std::collections::HashSet;
use std::sync::Arc;

use klamm_coordinator::Response as GroupResponse;
use klamm_protocol::messages::delete_groups_response::DeletableGroupResult;
use klamm_protocol::messages::{DeleteGroupsRequest, DeleteGroupsResponse};
use klamm_protocol::{ErrorCode, Reader};
use klamm_security::acl::Operation;

use crate::broker::Broker;
use crate::coordinators::groups::Reply;
use crate::handlers::group_reply;
use crate::requests::RequestContext;
use crate::response::{HandlerResult, RequestError};
use crate::security::authorization::Resource;

pub(crate) fn handle(context: &RequestContext<'_>, mut body: Reader<'_>) -> HandlerResult {
    let request: DeleteGroupsRequest<'_> = context.decode(&mut body)?;
    // The coordinator first names the share states that must go with a group. Other kinds of groups have none.
    let ending = |group_id: &str| {
        let reply = context
            .check(Operation::Delete, Resource::Group(group_id))
            .map(|()| {
                group_reply::call(context, group_id, |shard, caller| {
                    shard.end_share_group(caller, group_id)
                })
            });
        (group_id.to_owned(), reply)
    };

    let mut seen = HashSet::new();
    let mut groups = Vec::new();
    for group_id in &request.groups_names {
        if seen.insert(&**group_id) {
            groups.push(ending(group_id));
        }
    }

    let broker = context.broker.clone();
    // The second call to the coordinator outlives `context`, so it needs its own copy of the client's identity.
    let caller = group_reply::OwnedCaller::of(context);
    context.respond_after(async move {
        let mut results = Vec::with_capacity(groups.len());
        for (group_id, ended) in groups {
            // A share group's states go first, since only the group knows which ones there are.
            let ended = match ended {
                Ok(ended) => end_states(&broker, ended).await?,
                Err(refused) => Err(refused),
            };
            if let Err(error_code) = ended {
                let group_id = group_id.into();
                results.push(DeletableGroupResult {
                    group_id,
                    error_code,
                    ..Default::default()
                });
                continue;
            }

            let deleted = caller.call(&broker, &group_id, |shard, caller| {
                shard.delete_groups(caller, &[&group_id])
            });
            // The coordinator answers this call with no other variant.
            if let GroupResponse::DeleteGroups(deleted) = group_reply::wait(deleted).await? {
                results.extend(deleted);
            }
        }

        Ok(DeleteGroupsResponse {
            results,
            ..DeleteGroupsResponse::default()
        })
    })
}

/// Deletes a group's states at the share coordinators.
async fn end_states(
    broker: &Arc<Broker>,
    ended: Reply,
) -> Result<Result<(), ErrorCode>, RequestError> {
    let GroupResponse::EndedShareGroup(ended) = group_reply::wait(ended).await? else {
        return Ok(Ok(()));
    };
    let end = match ended {
        Ok(end) => end,
        Err(error_code) => return Ok(Err(error_code)),
    };

    let errors = broker.coordinators().end_share_states(&end).await;
    Ok(errors.into_values().next().map_or(Ok(()), Err))
}
