//! Delays the commits of transactions for a moment, so that a backup can read the ends of all partitions between them.
//!
//! The backup checks by itself that no transaction has committed while it read. A hold only makes
//! that likely, so it may end or be refused at any time. It has a budget: however often it is asked
//! for, commits wait at most a tenth of the time.

use std::time::Duration;

use tokio::sync::watch;
use tokio::time::{Instant, timeout_at};

use crate::limits::{COMMIT_HOLD_MS_MAX, COMMIT_HOLD_REST_FACTOR};

/// The last hold of a broker.
pub(crate) struct CommitHold(watch::Sender<Option<Span>>);

#[derive(Clone, Copy)]
struct Span {
    began: Instant,
    ends: Instant,
}

impl Default for CommitHold {
    fn default() -> Self {
        Self(watch::Sender::new(None))
    }
}

impl CommitHold {
    /// Begins a hold, unless the last one is too recent. Returns whether it has.
    pub(crate) fn begin(&self, duration: Duration, now: Instant) -> bool {
        self.0.send_if_modified(|last| {
            let has_rested = last.is_none_or(|last| {
                now >= last.ends + (last.ends - last.began) * COMMIT_HOLD_REST_FACTOR
            });
            if has_rested {
                let ends = now + duration.min(Duration::from_millis(COMMIT_HOLD_MS_MAX));
                *last = Some(Span { began: now, ends });
            }
            has_rested
        })
    }

    /// Ends the hold before its time.
    pub(crate) fn end(&self, now: Instant) {
        self.0.send_modify(|last| {
            if let Some(span) = last {
                span.ends = span.ends.min(now);
            }
        });
    }

    /// Waits until the present hold is over; returns at once if there is none.
    pub(crate) async fn wait(&self) {
        let held = self.0.borrow().filter(|span| span.ends > Instant::now());
        let Some(Span { ends, .. }) = held else {
            return;
        };
        let mut changes = self.0.subscribe();
        let _ = timeout_at(
            ends,
            changes.wait_for(|last| last.is_none_or(|span| span.ends != ends)),
        )
        .await;
    }
}

#[cfg(test)]
mod tests {
    use futures_util::FutureExt;

    use super::*;

    #[test]
    fn a_hold_is_short_and_is_followed_by_nine_times_its_length_without_one() {
        let (hold, start) = (CommitHold::default(), Instant::now());
        let at = |ms| start + Duration::from_millis(ms);
        let hour = Duration::from_secs(3600);
        assert!(hold.begin(hour, at(0)));
        assert!(!hold.begin(hour, at(10 * COMMIT_HOLD_MS_MAX - 1)));
        assert!(hold.begin(hour, at(10 * COMMIT_HOLD_MS_MAX)));
        hold.end(at(10 * COMMIT_HOLD_MS_MAX + 5));
        assert!(!hold.begin(hour, at(10 * COMMIT_HOLD_MS_MAX + 49)));
        assert!(hold.begin(hour, at(10 * COMMIT_HOLD_MS_MAX + 50)));
    }

    #[tokio::test]
    async fn a_commit_waits_until_the_hold_is_ended() {
        let hold = CommitHold::default();
        assert_eq!(hold.wait().now_or_never(), Some(()));
        assert!(hold.begin(Duration::MAX, Instant::now() + Duration::from_secs(3600)));
        let mut waiting = Box::pin(hold.wait());
        assert_eq!((&mut waiting).now_or_never(), None);
        hold.end(Instant::now());
        assert_eq!(waiting.now_or_never(), Some(()));
    }
}
