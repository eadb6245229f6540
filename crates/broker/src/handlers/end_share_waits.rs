//! EndShareWaits v0, one of Klamm's extensions: records of a share group that wait for their next delivery are
//! delivered now. Their delivery counts stay.

use klamm_protocol::Reader;
use klamm_protocol::extensions::{EndShareWaitsRequest, EndShareWaitsResponse};
use klamm_replica::share::SessionPartition;
use klamm_security::acl::Operation;

use super::describe_share_state::topic_id;
use crate::requests::RequestContext;
use crate::response::HandlerResult;

pub(crate) fn handle(context: &RequestContext<'_>, mut body: Reader<'_>) -> HandlerResult {
    let request: EndShareWaitsRequest<'_> = context.decode(&mut body)?;
    // `topic_id` also checks the client's right. `SessionPartition` only names the partition, and needs no session.
    let at =
        topic_id(context, Operation::Read, &request.topic_name).map(|topic_id| SessionPartition {
            topic_id,
            partition: request.partition_index,
        });

    let EndShareWaitsRequest {
        first_offset,
        last_offset,
        ..
    } = request;
    let group_id = request.group_id.into_owned();
    let shares = context.broker.shared_partitions().clone();
    context.respond_later(async move {
        let ended = match at {
            Ok(at) => {
                shares
                    .end_waits(&group_id, at, first_offset, last_offset)
                    .await
            }
            Err(error_code) => Err(error_code),
        };
        Ok(EndShareWaitsResponse {
            error_code: ended.err().unwrap_or_default(),
            record_count: ended.unwrap_or_default(),
            ..EndShareWaitsResponse::default()
        })
    })
}
