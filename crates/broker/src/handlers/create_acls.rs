//! CreateAcls v1–3: new access control entries.

use klamm_protocol::messages::create_acls_response::AclCreationResult;
use klamm_protocol::messages::{CreateAclsRequest, CreateAclsResponse};
use klamm_protocol::{ErrorCode, Reader};

use super::describe_acls::NO_AUTHORIZER;
use crate::requests::{RequestContext, access};
use crate::response::HandlerResult;

pub(crate) fn handle(context: &RequestContext<'_>, mut body: Reader<'_>) -> HandlerResult {
    let request: CreateAclsRequest<'_> = context.decode(&mut body)?;
    if context.broker.security().authorizer().is_none() {
        return context.respond(&refusal(
            &request,
            ErrorCode::SECURITY_DISABLED,
            NO_AUTHORIZER,
        ));
    }
    let request = request.into_static();
    context.decide(move |controller, step| controller.create_acls(step, &request))
}

pub(crate) fn refuse(
    context: &RequestContext<'_>,
    mut body: Reader<'_>,
    error_code: ErrorCode,
) -> HandlerResult {
    let request: CreateAclsRequest<'_> = context.decode(&mut body)?;
    context.respond(&refusal(&request, error_code, access::reason(error_code)))
}

fn refusal(
    request: &CreateAclsRequest<'_>,
    error_code: ErrorCode,
    message: &'static str,
) -> CreateAclsResponse<'static> {
    let refused = AclCreationResult {
        error_code,
        error_message: Some(message.into()),
    };
    CreateAclsResponse {
        results: vec![refused; request.creations.len()],
        ..Default::default()
    }
}
