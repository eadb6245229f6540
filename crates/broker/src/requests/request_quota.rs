//! `request_percentage`: the share of a thread that a client's requests may take (KIP-124).
//!
//! The time in the handler counts, also after each wake-up of a request that waits; the waiting does not.
//! Requests between nodes and logins are exempt.

use std::future::poll_fn;
use std::time::Duration;

use klamm_protocol::ApiKey;
use tokio::time::Instant;

use super::access;
use crate::requests::{RequestContext, throttle_time};
use crate::response::{HandlerResult, LaterResponse, Outcome, Response};
use crate::security::client_quotas::{Account, Quota};

/// Handles a request, and charges the client for the thread's time if it has a quota.
pub(crate) fn metered(
    context: &RequestContext<'_>,
    handle: impl FnOnce() -> HandlerResult,
) -> HandlerResult {
    let account = match context.account(Quota::Request) {
        Some(account) if !is_exempt(context) => account,
        _ => return handle(),
    };

    let began = Instant::now();
    let outcome = handle()?;
    let meter = Meter {
        account,
        version: context.version,
        used: began.elapsed(),
    };

    Ok(match outcome {
        _ if context.is_exempt.get() => outcome,
        Outcome::Respond(response) => Outcome::Respond(meter.settle(response)),
        Outcome::Later(later) => Outcome::Later(meter.follow(later)),
        Outcome::BlocksConnection(later) => Outcome::BlocksConnection(meter.follow(later)),
        Outcome::Last(_) | Outcome::Silent => outcome,
    })
}

/// Charges the client for the time that its request has taken on a helper thread.
pub(crate) fn charge(context: &RequestContext<'_>, used: Duration) {
    if let Some(account) = context.account(Quota::Request) {
        account.charge(used.as_secs_f64() * 100.0);
    }
}

fn is_exempt(context: &RequestContext<'_>) -> bool {
    context.responder().api == ApiKey::SaslHandshake
        || context.peer.session.awaits_login()
        || access::is_between_nodes(context)
}

/// The time that one request has taken so far.
struct Meter {
    account: Account,
    version: i16,
    used: Duration,
}

impl Meter {
    fn follow(mut self, mut later: LaterResponse) -> LaterResponse {
        Box::pin(poll_fn(move |cx| {
            let began = Instant::now();
            let polled = later.as_mut().poll(cx);
            self.used += began.elapsed();
            polled.map_ok(|response| self.settle(response))
        }))
    }

    fn settle(&self, mut response: Response) -> Response {
        let wait_ms = self.account.charge(self.used.as_secs_f64() * 100.0);
        if wait_ms > 0 {
            throttle_time::raise(&mut response, self.version, wait_ms);
        }
        response
    }
}
