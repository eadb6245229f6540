//! The time for which a broker has muted a connection, because the client exceeded a quota (KIP-219).
//!
//! That time does not count against `request.timeout.ms`. A producer that gave up would send its batches
//! again, and be charged for them twice.

use std::time::Duration;

use klamm_protocol::messages::ProduceRequest;
use klamm_protocol::{ApiKey, Reader, header};
use parking_lot::Mutex;
use tokio::time::Instant;

use super::decode;

/// The throttle of one connection.
#[derive(Debug, Default)]
pub(super) struct Throttle {
    muted_until: Mutex<Option<Instant>>,
}

impl Throttle {
    /// Notes the throttle time of a response that arrived at `now`.
    pub(super) fn note(&self, api: ApiKey, version: i16, response: &[u8], now: Instant) {
        if let Some(wait_ms @ 1..) = throttle_time_ms(api, version, response) {
            let mut until = self.muted_until.lock();
            *until = (*until).max(Some(now + Duration::from_millis(wait_ms as u64)));
        }
    }

    /// Returns a later deadline for a request, if the connection was muted within its `timeout`.
    pub(super) fn postpone(&self, deadline: Instant, timeout: Duration) -> Option<Instant> {
        self.muted_until
            .lock()
            .map(|until| until + timeout)
            .filter(|later| *later > deadline)
    }
}

/// Returns a response's throttle time. `None` for the APIs that only `request_percentage`
/// throttles, which is for a second at most.
fn throttle_time_ms(api: ApiKey, version: i16, response: &[u8]) -> Option<i32> {
    match api {
        ApiKey::Produce => Some(
            decode::<ProduceRequest<'_>>(response, version)
                .ok()?
                .throttle_time_ms,
        ),
        ApiKey::Fetch
        | ApiKey::MirrorWrite
        | ApiKey::ShareFetch
        | ApiKey::CreateTopics
        | ApiKey::CreatePartitions
        | ApiKey::DeleteTopics => {
            // In these responses the throttle time is the first field, so the rest need not be
            // decoded.
            let mut reader = Reader::new(response);
            header::decode_response(&mut reader, api, version)
                .and_then(|_| reader.i32())
                .ok()
        }
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use klamm_protocol::messages::{FetchResponse, ProduceResponse};
    use klamm_protocol::{Encode, Writer, frame};

    use super::*;

    fn bytes(api: ApiKey, response: &impl Encode) -> Vec<u8> {
        let mut writer = Writer::new();
        frame::encode_response(&mut writer, api, 12, 0, response).unwrap();
        writer.into_bytes().split_off(frame::PREFIX_LEN)
    }

    #[test]
    fn a_timeout_begins_when_the_throttle_ends() {
        let (now, timeout, throttle_time_ms) = (Instant::now(), Duration::from_secs(30), 60_000);
        let produced = bytes(
            ApiKey::Produce,
            &ProduceResponse {
                throttle_time_ms,
                ..Default::default()
            },
        );
        let fetched = bytes(
            ApiKey::Fetch,
            &FetchResponse {
                throttle_time_ms,
                ..Default::default()
            },
        );
        for (api, response) in [(ApiKey::Produce, produced), (ApiKey::Fetch, fetched)] {
            let throttle = Throttle::default();
            assert_eq!(throttle.postpone(now + timeout, timeout), None);
            throttle.note(api, 12, &response, now);
            assert_eq!(
                throttle.postpone(now + timeout, timeout),
                Some(now + timeout * 3)
            );
            assert_eq!(throttle.postpone(now + timeout * 3, timeout), None);
        }
    }
}
