//! AlterClientQuotas v0–1: sets and removes quotas of users, client ids and addresses.

use klamm_protocol::messages::alter_client_quotas_response::{EntityData, EntryData};
use klamm_protocol::messages::{AlterClientQuotasRequest, AlterClientQuotasResponse};
use klamm_protocol::{ErrorCode, Reader};

use crate::requests::{RequestContext, access};
use crate::response::HandlerResult;

pub(crate) fn handle(context: &RequestContext<'_>, mut body: Reader<'_>) -> HandlerResult {
    let request: AlterClientQuotasRequest<'_> = context.decode(&mut body)?;
    let request = request.into_static();
    context.decide(move |controller, _| controller.alter_client_quotas(&request))
}

pub(crate) fn refuse(
    context: &RequestContext<'_>,
    mut body: Reader<'_>,
    error_code: ErrorCode,
) -> HandlerResult {
    let request: AlterClientQuotasRequest<'_> = context.decode(&mut body)?;
    let entries = request.entries.into_iter().map(|entry| EntryData {
        error_code,
        error_message: Some(access::reason(error_code).into()),
        entity: entry
            .entity
            .into_iter()
            .map(|part| EntityData {
                entity_type: part.entity_type,
                entity_name: part.entity_name,
            })
            .collect(),
    });
    context.respond(&AlterClientQuotasResponse {
        entries: entries.collect(),
        ..Default::default()
    })
}
