//! StreamsGroupTopologyDescriptionUpdate v0: the description of a topology for people to look at (KIP-1331).
//!
//! Kafka hands it to a plugin and refuses it where none is set. There are no such plugins here, so it is
//! always refused; and since heartbeats never ask for descriptions, clients send none by themselves.

use klamm_protocol::messages::{
    StreamsGroupTopologyDescriptionUpdateRequest, StreamsGroupTopologyDescriptionUpdateResponse,
};
use klamm_protocol::{ErrorCode, Reader};

use crate::requests::RequestContext;
use crate::response::HandlerResult;

pub(crate) fn handle(context: &RequestContext<'_>, mut body: Reader<'_>) -> HandlerResult {
    let _: StreamsGroupTopologyDescriptionUpdateRequest<'_> = context.decode(&mut body)?;
    context.respond(&StreamsGroupTopologyDescriptionUpdateResponse {
        error_code: ErrorCode::UNSUPPORTED_VERSION,
        error_message: Some("no plugin for topology descriptions is configured".into()),
        ..StreamsGroupTopologyDescriptionUpdateResponse::default()
    })
}
