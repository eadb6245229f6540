//! When an input happens.

/// The time of one input, on two clocks.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Moment {
    /// Milliseconds on a monotonic clock, for sessions, phases and other timeouts. Must not run
    /// backwards from call to call. [`Shard::next_deadline_ms`](crate::Shard::next_deadline_ms)
    /// uses this clock.
    pub monotonic_ms: i64,
    /// Milliseconds since 1970 by the wall clock, for what is written: when offsets were committed, and how
    /// old they are.
    pub wall_ms: i64,
}

impl Moment {
    /// Whether an interval that began at a stored wall-clock time is over; 0 stands for never. A time in
    /// the future counts as over: a clock was set back, or an earlier coordinator's clock was ahead.
    pub(crate) fn has_waited(self, since_wall_ms: i64, interval_ms: i64) -> bool {
        since_wall_ms == 0
            || !(0..interval_ms).contains(&self.wall_ms.saturating_sub(since_wall_ms))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_clock_that_is_behind_does_not_prolong_an_interval() {
        let has_waited = |wall_ms| {
            Moment {
                monotonic_ms: 0,
                wall_ms,
            }
            .has_waited(5_000, 1_000)
        };
        assert_eq!(
            [4_999, 5_000, 5_999, 6_000].map(has_waited),
            [true, false, false, true]
        );
    }
}
