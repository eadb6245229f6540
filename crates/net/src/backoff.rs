//! Pauses between attempts: each twice the one before, up to a limit. Brokers and clients share it.

use std::time::Duration;

/// An exponential pause. Without randomness: the attempts of one client do not coincide with those of others,
/// because each begins when its own connection was lost.
#[derive(Debug, Clone, Copy)]
pub struct Backoff {
    first: Duration,
    max: Duration,
    failures: u32,
}

impl Backoff {
    /// Returns pauses from `first` up to `max`. As in Kafka's clients, a `max` below `first` has no effect.
    pub const fn new(first: Duration, max: Duration) -> Self {
        Self {
            first,
            max,
            failures: 0,
        }
    }

    /// Returns pauses from `first` that never exceed `max`, even if `first` does.
    pub fn within(first: Duration, max: Duration) -> Self {
        Self::new(first.min(max), max)
    }

    /// Returns pauses that double without a limit, for a caller that limits its attempts or their time.
    pub const fn unlimited(first: Duration) -> Self {
        Self::new(first, Duration::MAX)
    }

    /// The same as [`Self::new`], in milliseconds.
    pub const fn from_millis(first_ms: u64, max_ms: u64) -> Self {
        Self::new(
            Duration::from_millis(first_ms),
            Duration::from_millis(max_ms),
        )
    }

    /// Returns the next pause, which is twice the last up to the limit.
    pub fn next_pause(&mut self) -> Duration {
        let pause = self.pause_after(self.failures);
        self.failures = self.failures.saturating_add(1);
        pause
    }

    /// Returns the pause that follows this many earlier ones, for a caller that counts its own failures.
    pub fn pause_after(&self, pauses: u32) -> Duration {
        let doubled = self.first.saturating_mul(2_u32.saturating_pow(pauses));
        doubled.min(self.max_pause())
    }

    /// Returns the longest pause.
    pub fn max_pause(&self) -> Duration {
        self.max.max(self.first)
    }

    /// After a success the next pause is the first again.
    pub fn reset(&mut self) {
        self.failures = 0;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn pauses_double_up_to_the_limit() {
        let mut backoff = Backoff::from_millis(50, 1000);
        let pauses: Vec<u128> = (0..7).map(|_| backoff.next_pause().as_millis()).collect();
        assert_eq!(pauses, [50, 100, 200, 400, 800, 1000, 1000]);
        backoff.reset();
        assert_eq!(backoff.next_pause().as_millis(), 50);
    }

    #[test]
    fn a_limit_below_the_first_pause_applies_only_on_request() {
        let first = Duration::from_secs(5);
        let max = Duration::from_secs(1);
        for pauses in [0, 1, u32::MAX] {
            assert_eq!(Backoff::new(first, max).pause_after(pauses), first);
            assert_eq!(Backoff::within(first, max).pause_after(pauses), max);
        }
    }
}
