//! A rate over the last windows, and the wait that brings it back under its bound.

use super::{Windows, round};

/// The amounts used in each window. A window begins with the first use after the previous one has
/// ended.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Rate {
    samples: Vec<Sample>,
    current: usize,
}

#[derive(Clone, Debug, PartialEq)]
struct Sample {
    start_ms: i64,
    last_ms: i64,
    value: f64,
}

impl Sample {
    fn new(now_ms: i64) -> Self {
        Self {
            start_ms: now_ms,
            last_ms: now_ms,
            value: 0.0,
        }
    }
}

impl Rate {
    /// Counts `amount`, and returns for how long the client has to wait: 0 while the rate is within
    /// `limit` a second.
    pub fn record(&mut self, amount: f64, limit: f64, windows: Windows, now_ms: i64) -> i64 {
        self.add(amount, windows, now_ms);
        self.throttle_ms(limit, windows, now_ms)
    }

    /// Counts `amount`.
    pub fn add(&mut self, amount: f64, windows: Windows, now_ms: i64) {
        if self.samples.is_empty() {
            self.samples.push(Sample::new(now_ms));
        }
        if now_ms - self.samples[self.current].start_ms >= windows.length_ms {
            // One window more than is measured, since the oldest one overlaps the measured time.
            self.current = (self.current + 1) % (windows.count as usize + 1);
            match self.samples.get_mut(self.current) {
                Some(sample) => *sample = Sample::new(now_ms),
                None => {
                    self.current = self.samples.len();
                    self.samples.push(Sample::new(now_ms));
                }
            }
        }

        let sample = &mut self.samples[self.current];
        sample.value += amount;
        sample.last_ms = now_ms;
    }

    /// Returns how long nothing may be used until the rate is within `limit` a second.
    pub fn throttle_ms(&mut self, limit: f64, windows: Windows, now_ms: i64) -> i64 {
        let measured_ms = self.measured_ms(windows, now_ms);
        let rate =
            self.samples.iter().map(|sample| sample.value).sum::<f64>() / (measured_ms / 1000.0);
        if rate > limit {
            round((rate - limit) / limit * measured_ms)
        } else {
            0
        }
    }

    /// Resets the expired samples, and returns the time that the samples stand for: at least all
    /// windows but the last.
    fn measured_ms(&mut self, windows: Windows, now_ms: i64) -> f64 {
        let kept_ms = windows.span_ms();
        for sample in self
            .samples
            .iter_mut()
            .filter(|sample| now_ms - sample.last_ms >= kept_ms)
        {
            *sample = Sample::new(now_ms);
        }

        let oldest_ms = self
            .samples
            .iter()
            .map(|sample| sample.start_ms)
            .min()
            .unwrap_or(now_ms);
        let elapsed_ms = now_ms - oldest_ms;
        let missing = (i64::from(windows.count) - 1 - elapsed_ms / windows.length_ms).max(0);
        (elapsed_ms + missing * windows.length_ms).max(1) as f64
    }
}
