//! UndeleteTopic v0, one of Klamm's extensions: the last step of an undelete. The controller puts the topic back into
//! the metadata with its former id, and each broker then takes its replicas out of the trash.

use klamm_protocol::extensions::{UndeleteTopicRequest, UndeleteTopicResponse};
use klamm_protocol::{ErrorCode, Reader};

use crate::requests::RequestContext;
use crate::response::HandlerResult;

pub(crate) fn handle(context: &RequestContext<'_>, mut body: Reader<'_>) -> HandlerResult {
    let request: UndeleteTopicRequest<'_> = context.decode(&mut body)?;
    let request = request.into_static();
    context.decide(move |controller, _| controller.undelete_topic(&request))
}

pub(crate) fn refuse(
    context: &RequestContext<'_>,
    _: Reader<'_>,
    error_code: ErrorCode,
) -> HandlerResult {
    context.respond(&UndeleteTopicResponse {
        error_code,
        error_message: None,
        ..UndeleteTopicResponse::default()
    })
}
