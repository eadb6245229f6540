//! The rate of each user, in requests and in bytes.
//!
//! Each count is kept as the time at which it is paid off. A user may be one second ahead, which allows a burst.

use std::collections::HashMap;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::Instant;

const BURST: Duration = Duration::from_secs(1);

pub(crate) struct Rates {
    per_second: [usize; 2],
    /// By user: when its requests and its bytes are paid off.
    paid: Mutex<HashMap<String, [Instant; 2]>>,
}

impl Rates {
    pub(crate) fn new(requests_per_second: usize, bytes_per_second: usize) -> Self {
        Self {
            per_second: [requests_per_second, bytes_per_second],
            paid: Mutex::default(),
        }
    }

    /// Counts a request, or returns how long the user has to wait.
    pub(crate) fn admit(&self, user: &str, now: Instant) -> Result<(), Duration> {
        match self.charge(user, [0, 0], now) {
            Duration::ZERO => {
                self.charge(user, [1, 0], now);
                Ok(())
            }
            wait => Err(wait),
        }
    }

    /// Counts bytes, and returns how long a stream has to pause.
    pub(crate) fn count_bytes(&self, user: &str, bytes: usize) -> Duration {
        self.charge(user, [0, bytes], Instant::now())
    }

    pub(crate) fn forget_idle(&self, now: Instant) {
        self.paid
            .lock()
            .retain(|_, paid| paid.iter().any(|at| *at > now));
    }

    fn charge(&self, user: &str, counts: [usize; 2], now: Instant) -> Duration {
        let mut all = self.paid.lock();
        let paid = all.entry(user.to_owned()).or_insert([now; 2]);
        for ((at, count), per_second) in paid.iter_mut().zip(counts).zip(self.per_second) {
            *at = now.max(*at) + Duration::from_secs_f64(count as f64 / per_second as f64);
        }
        paid[0].max(paid[1]).saturating_duration_since(now + BURST)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_user_gets_a_burst_and_then_its_rate() {
        let (rates, now) = (Rates::new(10, 1000), Instant::now());
        let admitted = |user, at| (0..100).filter(|_| rates.admit(user, at).is_ok()).count();
        assert_eq!(
            [
                admitted("a", now),
                admitted("b", now),
                admitted("a", now + BURST / 2)
            ],
            [11, 11, 5]
        );
        rates.charge("c", [0, 3000], now);
        assert_eq!(rates.admit("c", now), Err(2 * BURST));
    }
}
