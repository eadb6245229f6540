//! Credit that grows by the quota each second, up to a burst.

use super::{Windows, round};

/// The credit of one client. It may fall below zero; the client then waits until it is back.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct TokenBucket {
    tokens: f64,
    updated_ms: i64,
}

impl TokenBucket {
    /// Takes `amount` even if the credit is too small, and returns how long the client has to wait
    /// for it.
    pub fn take(&mut self, amount: f64, limit: f64, windows: Windows, now_ms: i64) -> i64 {
        self.refill(limit, windows, now_ms);
        self.tokens -= amount;
        self.wait_ms(limit)
    }

    /// Takes `amount` unless the credit is below zero already: then nothing is taken, and the error is
    /// how long to wait.
    pub fn try_take(
        &mut self,
        amount: f64,
        limit: f64,
        windows: Windows,
        now_ms: i64,
    ) -> Result<(), i64> {
        self.refill(limit, windows, now_ms);
        if self.tokens < 0.0 {
            return Err(self.wait_ms(limit));
        }
        self.tokens -= amount;
        Ok(())
    }

    fn refill(&mut self, limit: f64, windows: Windows, now_ms: i64) {
        let burst = f64::from(windows.count) * windows.length_ms as f64 / 1000.0 * limit;
        self.tokens = burst.min(self.tokens + limit * (now_ms - self.updated_ms) as f64 / 1000.0);
        self.updated_ms = now_ms;
    }

    /// Returns how long it takes until the credit is back at zero.
    pub fn wait_ms(&self, limit: f64) -> i64 {
        if self.tokens < 0.0 {
            round(-self.tokens / limit * 1000.0)
        } else {
            0
        }
    }
}
