//! Decides whether a leader's broker withholds records for beats at all.
//!
//! A beat that is too small goes directly, so its records have waited for nothing. That wait can even be the cause: a
//! producer with few small batches in flight slows down until it fills no beat. So the gate closes after a few small
//! beats, and opens again once the direct traffic would fill them. If that fails at once, it stays closed for a while.
//!
//! A *beat* puts the leader's new records into one object of the store, for followers in other racks. While the gate is
//! closed, they fetch all records *directly* from the leader.

/// The gate closes after this many small beats in a row, and opens by the mean of as many.
const BEATS: u64 = 5;
/// A gate that closes within this time after opening has throttled its producers.
const TRIAL_MS: i64 = 10_000;
/// It then stays closed for this long, and twice as long after each further trial that fails.
const HOLD_MS_MIN: i64 = 10_000;
const HOLD_MS_MAX: i64 = 600_000;

/// It begins open.
#[derive(Debug)]
pub struct Gate {
    /// The size of the smallest beat that is stored.
    bytes_min: u64,
    state: GatePosition,
    /// The last hold; 0 if the last trial has not failed.
    hold_ms: i64,
}

#[derive(Debug)]
enum GatePosition {
    Open {
        /// `None` if it has never been closed.
        since_ms: Option<i64>,
        small_beats: u64,
    },
    Closed {
        until_ms: i64,
        beats: u64,
        bytes: u64,
    },
}

impl Gate {
    /// Returns an open gate for beats that are stored from this size on.
    pub fn new(bytes_min: u64) -> Self {
        Self {
            bytes_min,
            state: GatePosition::Open {
                since_ms: None,
                small_beats: 0,
            },
            hold_ms: 0,
        }
    }

    /// Takes the bytes that were produced since the last beat, and returns whether records are withheld from now on.
    pub fn beat(&mut self, produced_bytes: u64, now_ms: i64) -> bool {
        match &mut self.state {
            // An empty beat has withheld nothing.
            GatePosition::Open { .. } if produced_bytes == 0 => {}
            GatePosition::Open { small_beats, .. } if produced_bytes >= self.bytes_min => {
                *small_beats = 0
            }
            GatePosition::Open {
                since_ms,
                small_beats,
            } => {
                *small_beats += 1;
                if *small_beats == BEATS {
                    let has_failed = since_ms.is_some_and(|since_ms| now_ms - since_ms < TRIAL_MS);
                    self.close(has_failed, now_ms);
                }
            }
            GatePosition::Closed { until_ms, .. } if now_ms < *until_ms => {}
            // After the hold, the traffic is summed over windows of `BEATS` beats.
            GatePosition::Closed { beats, bytes, .. } => {
                *beats += 1;
                *bytes += produced_bytes;
                if *bytes >= BEATS * self.bytes_min {
                    self.state = GatePosition::Open {
                        since_ms: Some(now_ms),
                        small_beats: 0,
                    };
                } else if *beats == BEATS {
                    *beats = 0;
                    *bytes = 0;
                }
            }
        }
        matches!(self.state, GatePosition::Open { .. })
    }

    fn close(&mut self, has_failed: bool, now_ms: i64) {
        self.hold_ms = if has_failed {
            (2 * self.hold_ms).clamp(HOLD_MS_MIN, HOLD_MS_MAX)
        } else {
            0
        };
        self.state = GatePosition::Closed {
            until_ms: now_ms + self.hold_ms,
            beats: 0,
            bytes: 0,
        };
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const BEAT_MS: i64 = 200;
    const BYTES_MIN: u64 = 1000;

    /// Runs ten minutes of a producer that writes so much in a beat, and returns the share of open beats in percent.
    fn open_percent(gate: &mut Gate, from_ms: i64, direct_bytes: u64, withheld_bytes: u64) -> u64 {
        let mut is_open = gate.beat(0, from_ms);
        let mut open_beats = 0;
        for beat in 1..=3000 {
            let bytes = if is_open {
                withheld_bytes
            } else {
                direct_bytes
            };
            is_open = gate.beat(bytes, from_ms + beat * BEAT_MS);
            open_beats += u64::from(is_open);
        }
        (open_beats + 15) / 30
    }

    #[test]
    fn small_beats_are_not_waited_for_and_large_ones_are_relayed_again() {
        let mut gate = Gate::new(BYTES_MIN);
        assert_eq!(open_percent(&mut gate, 0, 0, 0), 100);
        assert_eq!(open_percent(&mut gate, 600_000, 999, 999), 0);
        assert_eq!(open_percent(&mut gate, 1_200_000, 1000, 1000), 100);
    }

    #[test]
    fn a_producer_that_the_wait_slows_below_a_beat_is_hardly_ever_held() {
        assert_eq!(open_percent(&mut Gate::new(BYTES_MIN), 0, 2000, 600), 1);
    }
}
