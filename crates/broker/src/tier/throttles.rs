//! Limits on the tier's work: requests at a time, bytes a second, and cores.

use std::pin::pin;
use std::time::Duration;

use klamm_replica::Throttle;
use parking_lot::Mutex;
use tokio::sync::{Semaphore, SemaphorePermit};

use crate::environment::Clock;
use crate::limits::{TIER_CORE_BYTES_PER_SECOND, TIER_LARGE_UPLOAD_BYTES, TIER_RETRY_MS};

/// A number of jobs that may run at a time.
pub(super) struct Slots {
    free: Semaphore,
    /// How many exist, and how many should.
    counts: Mutex<(usize, usize)>,
}

impl Slots {
    pub(super) fn new() -> Self {
        Self {
            free: Semaphore::new(0),
            counts: Mutex::default(),
        }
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

/// Keeps uploads to half of the cores. If they copy on all, clients wait for milliseconds, whatever the priorities are.
pub(super) struct UploadCores(Semaphore);

impl UploadCores {
    pub(super) fn new(cores: usize) -> Self {
        Self(Semaphore::new(cores.div_ceil(2)))
    }

    /// Runs an upload once a core is free. One that is slower than a core gives it back, so that the uploads to a
    /// distant store overlap.
    pub(super) async fn run<T>(&self, bytes: u64, upload: impl Future<Output = T>) -> T {
        let mut upload = pin!(upload);
        if bytes >= TIER_LARGE_UPLOAD_BYTES {
            let _core = self.0.acquire().await;
            let copying = Duration::from_millis(bytes * 1000 / TIER_CORE_BYTES_PER_SECOND);
            if let Ok(done) = tokio::time::timeout(copying, &mut upload).await {
                return done;
            }
        }
        upload.await
    }
}

/// A bound in bytes a second (KIP-956).
pub(super) struct Quota(Mutex<Throttle>);

impl Quota {
    pub(super) fn new(window_seconds: i32, windows: i32) -> Self {
        Self(Mutex::new(Throttle::new(
            i64::from(window_seconds) * 1000,
            windows as usize,
        )))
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
            let wait_ms =
                ((self.0.lock().within_bound_at_ms(now_ms) - now_ms) as u64).min(TIER_RETRY_MS);
            if wait_ms == 0 {
                self.0.lock().record(bytes, now_ms);
                return waited_ms;
            }
            tokio::time::sleep(Duration::from_millis(wait_ms)).await;
            waited_ms += wait_ms;
        }
    }
}

#[cfg(test)]
mod tests {
    use futures_util::future::join_all;
    use tokio::time::{Instant, sleep};

    use super::*;

    /// Returns the simulated milliseconds at which three uploads begin that are asked for together.
    async fn beginnings(cores: usize, bytes: u64, takes_ms: u64) -> Vec<u128> {
        let (cores, asked) = (UploadCores::new(cores), Instant::now());
        let upload = || async {
            let began = asked.elapsed().as_millis();
            sleep(Duration::from_millis(takes_ms)).await;
            began
        };
        join_all([(); 3].map(|()| cores.run(bytes, upload()))).await
    }

    #[tokio::test(start_paused = true)]
    async fn large_uploads_take_turns_unless_they_wait_for_the_store() {
        let large = TIER_CORE_BYTES_PER_SECOND / 20;
        assert_eq!(beginnings(2, large, 20).await, [0, 20, 40]);
        assert_eq!(beginnings(4, large, 20).await, [0, 0, 20]);
        assert_eq!(beginnings(1, large, 1000).await, [0, 50, 100]);
        assert_eq!(
            beginnings(2, TIER_LARGE_UPLOAD_BYTES - 1, 20).await,
            [0, 0, 0]
        );
    }
}
