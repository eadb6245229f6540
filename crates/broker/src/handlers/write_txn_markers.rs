//! WriteTxnMarkers v1–2: ends transactions on partitions that are led here. It comes from transaction
//! coordinators, and from administrators who end a transaction that was left behind.

use klamm_protocol::Reader;
use klamm_protocol::messages::{WriteTxnMarkersRequest, WriteTxnMarkersResponse};

use crate::coordinators::transactions::marker_writes;
use crate::requests::RequestContext;
use crate::response::HandlerResult;

pub(crate) fn handle(context: &RequestContext<'_>, mut body: Reader<'_>) -> HandlerResult {
    let request: WriteTxnMarkersRequest<'_> = context.decode(&mut body)?;
    let request = request.into_static();
    let broker = context.broker.clone();
    context.respond_later(async move {
        Ok(WriteTxnMarkersResponse {
            markers: marker_writes::write_here(broker.coordinators(), &request.markers).await,
        })
    })
}
