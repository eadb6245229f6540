//! Client quotas: which one applies to a client, and how long a client that exceeds it has to wait.
//!
//! - [`QuotaTable`]: Kafka's eight levels of precedence for one kind of quota.
//! - [`Rate`]: bytes or thread time over a sliding window; what exceeds the quota is waited for.
//! - [`TokenBucket`]: changes of metadata, of which a burst is free.
//! - [`Ledger`]: the rates or buckets of many clients, in bounded memory.

mod ledger;
mod rate;
mod table;
mod token_bucket;

pub use ledger::Ledger;
pub use rate::Rate;
pub use table::{AppliedQuota, Level, QuotaTable};
pub use token_bucket::TokenBucket;

/// Over how many windows of which length a quota is measured: `quota.window.num` and
/// `quota.window.size.seconds`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Windows {
    /// How many windows are kept.
    pub count: u32,
    /// How long one is.
    pub length_ms: i64,
}

impl Windows {
    /// Returns the windows for the values of the two settings.
    pub fn new(count: i32, seconds: i32) -> Self {
        Self {
            count: count.max(1) as u32,
            length_ms: i64::from(seconds.max(1)) * 1000,
        }
    }

    /// Returns the length of all windows together.
    pub fn span_ms(self) -> i64 {
        i64::from(self.count).saturating_mul(self.length_ms)
    }
}

/// Rounds milliseconds as Java does.
fn round(milliseconds: f64) -> i64 {
    (milliseconds + 0.5).floor() as i64
}
