//! Traffic and throttling by user.

use super::exposition::{Kind, Page};
use crate::open_connections::UserTraffic;
use crate::security::client_quotas::Quota;

/// A name, its help and its value.
type Counter = (&'static str, &'static str, fn(&UserTraffic) -> u64);
type QuotaCounter = (&'static str, &'static str, fn(&UserTraffic, usize) -> f64);

const COUNTERS: [Counter; 3] = [
    ("klamm_user_requests_total", "Requests received.", |user| {
        user.requests
    }),
    (
        "klamm_user_request_bytes_total",
        "Bytes of a user's requests.",
        |user| user.bytes_in,
    ),
    (
        "klamm_user_response_bytes_total",
        "Response bytes sent to a user.",
        |user| user.bytes_out,
    ),
];

const QUOTA_COUNTERS: [QuotaCounter; 2] = [
    (
        "klamm_user_throttles_total",
        "Requests that a quota has throttled.",
        |user, quota| user.throttles[quota] as f64,
    ),
    (
        "klamm_user_throttle_seconds_total",
        "Total time for which a user's requests were throttled.",
        |user, quota| user.throttled_ms[quota] as f64 / 1000.0,
    ),
];

pub(super) fn write(page: &mut Page, users: &[(String, UserTraffic)]) {
    for (name, help, value) in COUNTERS {
        let mut family = page.family(name, Kind::Counter, help);
        for (user, traffic) in users {
            family.sample(&[("user", user)], value(traffic));
        }
    }

    for (name, help, value) in QUOTA_COUNTERS {
        let mut family = page.family(name, Kind::Counter, help);
        for (user, traffic) in users {
            for quota in [Quota::Produce, Quota::Fetch, Quota::Request] {
                let labels = [("user", &**user), ("quota", quota.name())];
                family.sample(&labels, value(traffic, quota as usize));
            }
        }
    }
}
