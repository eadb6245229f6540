//! Limits on the tier's work that operators can change while it runs: requests at a time, bytes a second.

use std::time::Duration;

use klamm_replica::Throttle;
use parking_lot::Mutex;
use tokio::sync::{Semaphore, SemaphorePermit};

use crate::environment::Clock;
use crate::limits::TIER_RETRY_MS;

/// A number of jobs that may run at a time.
pub(super) struct Slots {
    free: Semaphore,
    /// How many exist, and how many should.
    counts: Mutex<(usize, usize)>,
}

impl Slots {
    pub(super) fn new() -> Self {
        Self { free: Semaphore::new(0), counts: Mutex::default() }
    }

    pub(super) fn resize(&self, count: i32) {
        let (existing, wanted) = &mut *self.counts.lock();
        *wanted = count.max(1) as usize;
        self.free.add_permits(wanted.saturating_sub(*existing));
        *existing = (*wanted).max(*existing);
    }

    /// Waits for a slot. Surplus slots are retired as they come free.
    pub(super) async fn take(&self) -> Option<SemaphorePermit<'_>> {
        loop {
            let slot = self.free.acquire().await.ok()?;
            let (existing, wanted) = &mut *self.counts.lock();
            if existing <= wanted {
                return Some(slot);
            }
            *existing -= 1;
            slot.forget();
        }
    }
}

/// A bound in bytes a second (KIP-956).
pub(super) struct Quota(Mutex<Throttle>);

impl Quota {
    pub(super) fn new(window_seconds: i32, windows: i32) -> Self {
        Self(Mutex::new(Throttle::new(i64::from(window_seconds) * 1000, windows as usize)))
    }

    pub(super) fn set_bound(&self, bytes_per_second: i64) {
        self.0.lock().set_bound(bytes_per_second as u64);
    }

    /// Waits until the rate is within the bound, which may be raised meanwhile, and counts the bytes. Returns
    /// the milliseconds waited.
    pub(super) async fn spend(&self, bytes: u64, clock: &dyn Clock) -> u64 {
        let mut waited_ms = 0;
        loop {
            let now_ms = clock.monotonic_ms();
            let wait_ms = ((self.0.lock().within_bound_at_ms(now_ms) - now_ms) as u64).min(TIER_RETRY_MS);
            if wait_ms == 0 {
                self.0.lock().record(bytes, now_ms);
                return waited_ms;
            }
            tokio::time::sleep(Duration::from_millis(wait_ms)).await;
            waited_ms += wait_ms;
        }
    }
}
