//! A limit on the bytes that a flow fetches in a second.

use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::{Instant, sleep_until};

/// Unused bandwidth is saved up for this long, which makes up for late timers.
const BURST: Duration = Duration::from_millis(100);

/// A budget of bytes, shared by its clones. Bytes are counted after they arrive, so no batch is too
/// large.
#[derive(Debug, Clone)]
pub struct Bandwidth {
    bytes_per_second: u64,
    paid_at: Arc<Mutex<Instant>>,
}

impl Bandwidth {
    /// Returns a budget; 0 means no limit.
    pub fn new(bytes_per_second: u64) -> Self {
        Self {
            bytes_per_second,
            paid_at: Arc::new(Mutex::new(Instant::now())),
        }
    }

    /// Returns the limit, if there is one.
    pub fn bytes_per_second(&self) -> Option<u64> {
        (self.bytes_per_second > 0).then_some(self.bytes_per_second)
    }

    /// Counts fetched bytes.
    pub fn spend(&self, bytes: usize) {
        let Some(rate) = self.bytes_per_second() else {
            return;
        };
        let mut paid_at = self.paid_at.lock();
        let forfeited = paid_at.elapsed().saturating_sub(BURST);
        *paid_at += forfeited + Duration::from_secs_f64(bytes as f64 / rate as f64);
    }

    /// Waits until the counted bytes are within the limit. Cancel safe.
    pub async fn ready(&self) {
        let paid_at = *self.paid_at.lock();
        if paid_at > Instant::now() {
            sleep_until(paid_at).await;
        }
    }
}
