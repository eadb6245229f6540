//! HoldCommits v0, one of Klamm's extensions: delays the commits of this broker's transactions for a moment, or ends
//! that delay.

use std::time::Duration;

use klamm_protocol::extensions::{HoldCommitsRequest, HoldCommitsResponse};
use klamm_protocol::{ErrorCode, Reader};
use tokio::time::Instant;

use crate::requests::RequestContext;
use crate::response::HandlerResult;

pub(crate) fn handle(context: &RequestContext<'_>, mut body: Reader<'_>) -> HandlerResult {
    let request: HoldCommitsRequest = context.decode(&mut body)?;
    let hold = context.broker.coordinators().commit_hold();
    let error_code = match u64::try_from(request.duration_ms) {
        Err(_) => ErrorCode::INVALID_REQUEST,
        Ok(0) => {
            hold.end(Instant::now());
            ErrorCode::NONE
        }
        Ok(ms) if hold.begin(Duration::from_millis(ms), Instant::now()) => ErrorCode::NONE,
        Ok(_) => ErrorCode::THROTTLING_QUOTA_EXCEEDED,
    };
    context.respond(&HoldCommitsResponse {
        error_code,
        ..Default::default()
    })
}
