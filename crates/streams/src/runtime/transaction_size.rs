//! Keeps transactions small enough to be sent before they time out.
//!
//! A thread makes records faster than a quota or a slow link lets them through. Without a bound, each transaction
//! would take in more than it can send within `transaction.timeout.ms`, and none would ever commit.

use std::time::Duration;

use tokio::time::Instant;

/// Smaller transactions would spend their time in commits.
const BYTES_MIN: u64 = 8 << 10;

/// The bound is found by trying: it falls to a quarter after a time-out, and grows by an eighth while commits are quick.
pub(super) struct TransactionSize {
    /// `None` without transactions.
    timeout: Option<Duration>,
    /// `None` until a transaction has been too slow.
    bytes_max: Option<u64>,
    /// The bytes that the thread had sent when the last transaction ended.
    sent_before: u64,
    /// The bytes of the open transaction.
    bytes: u64,
    began: Option<Instant>,
}

impl TransactionSize {
    pub(super) fn new(timeout: Option<Duration>) -> Self {
        Self {
            timeout,
            bytes_max: None,
            sent_before: 0,
            bytes: 0,
            began: None,
        }
    }

    /// Notes the bytes that the thread has sent in its life.
    pub(super) fn note_sent(&mut self, sent: u64) {
        self.bytes = sent - self.sent_before;
        if self.bytes > 0 {
            self.began.get_or_insert_with(Instant::now);
        }
    }

    /// Returns the bytes that each task may add in one round, given the number of tasks.
    pub(super) fn share(&self, tasks: usize) -> usize {
        self.bytes_max.map_or(usize::MAX, |bytes_max| {
            (bytes_max as usize / tasks.max(1)).max(1)
        })
    }

    pub(super) fn has_timed_out(&self) -> bool {
        self.bytes_max.is_some()
    }

    pub(super) fn is_full(&self) -> bool {
        self.is_filled_by(0)
    }

    /// Returns whether the open transaction is full once it has so many bytes more.
    pub(super) fn is_filled_by(&self, unsent: usize) -> bool {
        self.bytes_max
            .is_some_and(|bytes_max| self.bytes + unsent as u64 >= bytes_max)
    }

    /// Notes that the open transaction has been committed or given up.
    pub(super) fn end(&mut self, is_committed: bool) {
        if let Some((began, timeout)) = self.began.take().zip(self.timeout) {
            if !is_committed && began.elapsed() >= timeout {
                self.bytes_max = Some((self.bytes / 4).max(BYTES_MIN));
            } else if is_committed && self.is_full() && began.elapsed() < timeout / 8 {
                self.bytes_max = self
                    .bytes_max
                    .map(|bytes_max| bytes_max.saturating_add(bytes_max / 8));
            }
        }
        self.sent_before += std::mem::take(&mut self.bytes);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_slow_link_gets_transactions_that_fit_their_timeout() {
        const BYTES_PER_MS: u64 = 100;
        let timeout = Duration::from_secs(3);
        let (mut size, mut sent, mut failures) = (TransactionSize::new(Some(timeout)), 0, 0);
        for _ in 0..100 {
            let bytes = size.share(1).min(16 << 20) as u64;
            sent += bytes;
            size.note_sent(sent);
            let time = Duration::from_millis(bytes / BYTES_PER_MS);
            tokio::time::sleep(time).await;
            size.end(time < timeout);
            failures += u32::from(time >= timeout);
        }
        assert_eq!(failures, 3);
    }
}
