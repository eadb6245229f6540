//! DeleteAcls v1–3: removes the access control entries that match filters.

use klamm_protocol::messages::delete_acls_response::DeleteAclsFilterResult;
use klamm_protocol::messages::{DeleteAclsRequest, DeleteAclsResponse};
use klamm_protocol::{ErrorCode, Reader};

use super::describe_acls::NO_AUTHORIZER;
use crate::requests::{RequestContext, access};
use crate::response::HandlerResult;

pub(crate) fn handle(context: &RequestContext<'_>, mut body: Reader<'_>) -> HandlerResult {
    let request: DeleteAclsRequest<'_> = context.decode(&mut body)?;
    if context.broker.security().authorizer().is_none() {
        return context.respond(&refusal(
            &request,
            ErrorCode::SECURITY_DISABLED,
            NO_AUTHORIZER,
        ));
    }
    let request = request.into_static();
    context.decide(move |controller, _| controller.delete_acls(&request))
}

pub(crate) fn refuse(
    context: &RequestContext<'_>,
    mut body: Reader<'_>,
    error_code: ErrorCode,
) -> HandlerResult {
    let request: DeleteAclsRequest<'_> = context.decode(&mut body)?;
    context.respond(&refusal(&request, error_code, access::reason(error_code)))
}

fn refusal(
    request: &DeleteAclsRequest<'_>,
    error_code: ErrorCode,
    message: &'static str,
) -> DeleteAclsResponse<'static> {
    let refused = DeleteAclsFilterResult {
        error_code,
        error_message: Some(message.into()),
        matching_acls: Vec::new(),
    };
    DeleteAclsResponse {
        filter_results: vec![refused; request.filters.len()],
        ..Default::default()
    }
}
