//! How many fetches and bytes a follower keeps in flight to one leader (docs/decisions/043-pipelined-fetches.md).
//!
//! The fetches follow the round trip, so that one always waits at the leader for the next record. The bytes are twice
//! what the line has carried in a round trip. So they double while they are the limit, and stop growing when the line is.

/// A fetch is in flight for each span of this length in a round trip. A shorter round trip has one fetch, whose answer
/// then gathers the records that have come meanwhile.
const FETCH_SPACING_US: u64 = 250;
/// The shortest time over which bytes are counted.
const PERIOD_US_MIN: u64 = 1000;
/// A line that is not used for so many periods starts over.
const IDLE_PERIODS_MAX: u64 = 16;
/// A line that carries fewer bytes in a round trip has no queue, so its answers show its delay.
const QUIET_BYTES_MAX: u64 = 32 << 10;
/// A delay has grown if the quiet answers of so long a time have all shown that.
const GROWTH_PROOF_US: u64 = 2_000_000;
/// It must have grown by a quarter and by this much, since a busy node delays answers too.
const GROWTH_US_MIN: u64 = 1000;

/// The measure of one connection.
#[derive(Debug, Clone)]
pub struct Window {
    fetches_max: usize,
    /// The shortest round trip so far. Longer ones have waited in a queue, which a larger window would only lengthen.
    round_trip_us: u64,
    /// How long recent flushes have delayed an acknowledgement.
    flush_us: u64,
    bytes: u64,
    period_start_us: u64,
    period_bytes: u64,
    growth: Option<Growth>,
}

/// The latest answers, if all were quiet and took much longer than the shortest round trip.
#[derive(Debug, Clone, Copy)]
struct Growth {
    since_us: u64,
    shortest_us: u64,
}

impl Window {
    /// Returns the window of a leader that takes `fetches_max` fetches at a time. Its clock begins at 0.
    pub fn new(fetches_max: usize, round_trip_us: u64) -> Self {
        Self {
            fetches_max,
            round_trip_us,
            flush_us: 0,
            bytes: 0,
            period_start_us: 0,
            period_bytes: 0,
            growth: None,
        }
    }

    /// Returns how many fetches to keep in flight. It leaves one of the leader's limit for news.
    pub fn fetches(&self) -> usize {
        if self.round_trip_us < FETCH_SPACING_US {
            return 1;
        }
        let wanted = 1 + (self.round_trip_us + self.flush_us) / FETCH_SPACING_US;
        (wanted as usize)
            .min(self.fetches_max.saturating_sub(1))
            .max(1)
    }

    /// Whether another fetch leaves now. One with news does not wait for an answer, unless the leader's limit is reached.
    pub fn has_room(&self, in_flight: usize, has_news: bool) -> bool {
        in_flight < self.fetches() || (has_news && in_flight < self.fetches_max)
    }

    /// Returns how many bytes of records the line can use.
    pub fn bytes(&self) -> usize {
        usize::try_from(self.bytes).unwrap_or(usize::MAX)
    }

    /// Notes how long a flush has delayed an acknowledgement.
    pub fn note_flush(&mut self, flush_us: u64) {
        // It falls slowly, because each fetch that is given up costs an empty answer.
        self.flush_us = flush_us.max(self.flush_us - self.flush_us / 16);
    }

    /// Notes an answer. `round_trip_us` leaves out the time that its request has spent at the leader.
    pub fn note_answer(&mut self, round_trip_us: u64, record_bytes: usize, now_us: u64) {
        self.round_trip_us = self.round_trip_us.min(round_trip_us);
        self.period_bytes += record_bytes as u64;
        self.note_growth(round_trip_us, now_us);

        // A flush takes longer with more bytes, so it counts only up to a round trip.
        let line_us = self.round_trip_us + self.flush_us.min(self.round_trip_us);
        let period_us = line_us.max(PERIOD_US_MIN);
        let elapsed_us = now_us.saturating_sub(self.period_start_us);
        if elapsed_us < period_us {
            return;
        }

        // It shrinks slowly, since producers that wait for acknowledgements write in bursts.
        let periods = (elapsed_us / period_us).min(IDLE_PERIODS_MAX);
        let kept_bytes = self.bytes * (IDLE_PERIODS_MAX - periods) / IDLE_PERIODS_MAX;
        let carried_bytes = self.period_bytes.saturating_mul(line_us) / elapsed_us;
        self.bytes = kept_bytes.max(2 * carried_bytes);

        self.period_start_us = now_us;
        self.period_bytes = 0;
    }

    /// Raises the round trip of a line that has become longer, as after a change of its route. That can take two steps,
    /// because the fetches in flight at the change had the longer line only on their way back.
    fn note_growth(&mut self, round_trip_us: u64, now_us: u64) {
        let is_quiet = self.bytes.max(self.period_bytes) <= QUIET_BYTES_MAX;
        let grown_us_min = self.round_trip_us + self.round_trip_us / 4 + GROWTH_US_MIN;
        if !is_quiet || round_trip_us < grown_us_min {
            self.growth = None;
            return;
        }

        let growth = self.growth.get_or_insert(Growth {
            since_us: now_us,
            shortest_us: round_trip_us,
        });
        growth.shortest_us = growth.shortest_us.min(round_trip_us);
        if now_us - growth.since_us >= GROWTH_PROOF_US {
            self.round_trip_us = growth.shortest_us;
            self.growth = None;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const ROUND_TRIP_US: u64 = 20_000;
    const MEGABYTE: usize = 1_000_000;

    #[test]
    fn fetches_follow_the_shortest_round_trip_within_the_leaders_limit() {
        let mut window = Window::new(96, 100_000);
        assert_eq!(window.fetches(), 95);
        assert!(window.has_room(94, false));
        assert!(!window.has_room(95, false));
        assert!(window.has_room(95, true));
        assert!(!window.has_room(96, true));

        window.note_answer(2000, 0, 1);
        window.note_answer(50_000, 0, 2);
        assert_eq!(window.fetches(), 9);
        window.note_flush(1000);
        assert_eq!(window.fetches(), 13);
        window.note_answer(100, 0, 3);
        assert_eq!(window.fetches(), 1);
    }

    #[test]
    fn a_longer_delay_counts_only_if_a_quiet_line_keeps_showing_it() {
        let fetches_after = |round_trips_us: [u64; 5], record_bytes: usize| {
            let mut window = Window::new(96, 100);
            for (number, round_trip_us) in (1..).zip(round_trips_us) {
                window.note_answer(round_trip_us, record_bytes, number * 500_000);
            }
            window.fetches()
        };

        assert_eq!(fetches_after([9000, 5000, 9000, 9000, 9000], 100), 21);
        assert_eq!(fetches_after([9000, 150, 9000, 9000, 9000], 100), 1);
        assert_eq!(fetches_after([9000; 5], MEGABYTE), 1);
    }

    #[test]
    fn an_answer_that_had_only_half_of_a_longer_delay_does_not_hide_the_rest() {
        let mut window = Window::new(96, 100);
        window.note_answer(5050, 100, 500_000);
        for number in 2..=10 {
            window.note_answer(10_000, 100, number * 500_000);
        }
        assert_eq!(window.fetches(), 41);
    }

    /// Returns the window after ten round trips on a line that carries `line_bytes` in each.
    fn filled(line_bytes: usize) -> Window {
        let mut window = Window::new(96, ROUND_TRIP_US);
        for round in 1..=10 {
            let bytes = window.bytes().clamp(MEGABYTE, line_bytes);
            window.note_answer(ROUND_TRIP_US, bytes, round * ROUND_TRIP_US);
        }
        window
    }

    #[test]
    fn bytes_grow_to_twice_what_the_line_holds() {
        assert_eq!(filled(3 * MEGABYTE).bytes(), 6 * MEGABYTE);
        assert_eq!(filled(40 * MEGABYTE).bytes(), 80 * MEGABYTE);
    }

    #[test]
    fn bytes_outlast_a_pause_between_bursts_but_not_an_idle_line() {
        let mut window = filled(8 * MEGABYTE);
        window.note_answer(ROUND_TRIP_US, 0, 12 * ROUND_TRIP_US);
        assert_eq!(window.bytes(), 14 * MEGABYTE);
        window.note_answer(ROUND_TRIP_US, 0, 37 * ROUND_TRIP_US);
        assert_eq!(window.bytes(), 0);
    }
}
