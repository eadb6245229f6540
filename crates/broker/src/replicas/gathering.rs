//! Gathers the answers to followers while the node is busy, so that one round trip carries several records.
//!
//! All answers then leave on the same beat. The high watermarks of all partitions rise together, which gathers
//! the answers to consumers too. Producers that wait for each acknowledgement would be slowed down by the beat,
//! so it is kept only while requests come as fast as they did without it (docs/decisions/028-gathered-answers.md).

use std::pin::Pin;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::task::{Context, Waker};
use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::{Instant, Sleep, sleep_until};

/// The time between two beats, and so the longest time for which an answer is held.
const BEAT_MS: u64 = 4;
/// The journal is synced so long after a beat, when the answers of the other leaders have arrived.
const FLUSH_AFTER_BEAT_MS: u64 = 2;
/// The time over which requests are counted.
const WINDOW_MS: u64 = 200;
/// After this time the rate without the beat is measured again.
const GATHERING_MS_MAX: u64 = 20 * WINDOW_MS;
/// A beat that is given up sooner has slowed producers down. One that lasts longer met a change of the load.
const TRIAL_MS: u64 = 2 * WINDOW_MS;
/// The pause after such a trial grows fourfold up to this time.
const PAUSE_MS_MAX: u64 = 30_000;
/// With the beat, at least this share of the requests has to come.
const KEPT_PERCENT_MIN: u64 = 80;
/// So many more may be missing by chance.
const CHANCE_REQUESTS: u64 = 6;

/// Decides for a node whether answers to followers wait for the next beat.
pub(crate) struct Gathering {
    /// The first beat. All nodes whose wall clocks agree have their beats at the same time.
    origin: Instant,
    produce_requests: AtomicU64,
    pace: Mutex<Pace>,
    /// Timers for the next two beats, which wake nobody. A worker's runtime makes a system call for each timer that is
    /// earlier than all that it has, so each beat would cost one without them.
    timers_ahead: Mutex<[Option<Pin<Box<Sleep>>>; 2]>,
}

impl Gathering {
    /// The node is busy from `busy_per_second` produce requests on.
    pub(crate) fn new(busy_per_second: u64, wall_clock_ms: i64) -> Self {
        let origin = Instant::now()
            + Duration::from_millis(BEAT_MS - wall_clock_ms.unsigned_abs() % BEAT_MS);
        let pace = Mutex::new(Pace {
            busy_per_second,
            ..Pace::default()
        });

        Self {
            origin,
            produce_requests: AtomicU64::new(0),
            pace,
            timers_ahead: Mutex::default(),
        }
    }

    pub(crate) fn count_produce_request(&self) {
        self.produce_requests.fetch_add(1, Relaxed);
    }

    /// Returns the next beat, if answers wait for it.
    pub(crate) fn next_beat(&self) -> Option<Instant> {
        let number = self.gathering_ms()? / BEAT_MS + 1;
        let [beat, after] = [number, number + 1]
            .map(|number| self.origin + Duration::from_millis(number * BEAT_MS));
        let timer = &mut self.timers_ahead.lock()[(number % 2) as usize];
        if timer.as_ref().is_none_or(|timer| timer.deadline() != after) {
            let _ = timer
                .insert(Box::pin(sleep_until(after)))
                .as_mut()
                .poll(&mut Context::from_waker(Waker::noop()));
        }
        Some(beat)
    }

    /// Returns the time of the next sync of a journal, if flushes wait for the beat too. One sync then covers the
    /// records that this node has taken as a leader and as a follower.
    pub(crate) fn next_flush(&self) -> Option<Instant> {
        let number = (self.gathering_ms()? + BEAT_MS - FLUSH_AFTER_BEAT_MS) / BEAT_MS;
        Some(self.origin + Duration::from_millis(number * BEAT_MS + FLUSH_AFTER_BEAT_MS))
    }

    /// Returns the time since the first beat, if the node gathers now.
    fn gathering_ms(&self) -> Option<u64> {
        let mut pace = self.pace.lock();
        // Read under the lock, so that neither goes back for the next caller.
        let ms = self.origin.elapsed().as_millis() as u64;
        pace.gathers(Count {
            ms,
            requests: self.produce_requests.load(Relaxed),
        })
        .then_some(ms)
    }
}

/// Produce requests within a time.
#[derive(Debug, Clone, Copy, Default)]
struct Count {
    ms: u64,
    requests: u64,
}

#[derive(Debug, Default)]
struct Pace {
    busy_per_second: u64,
    /// The count of the node's whole life when the present window began.
    window_start: Count,
    beat: Option<Beat>,
    pause_ms: u64,
    paused_until_ms: u64,
}

/// A time in which answers are gathered.
#[derive(Debug, Clone, Copy)]
struct Beat {
    since_ms: u64,
    /// The window before it.
    before: Count,
}

impl Pace {
    /// Takes the count of the node's whole life, and returns whether answers are gathered now.
    fn gathers(&mut self, now: Count) -> bool {
        let window = Count {
            ms: now.ms.saturating_sub(self.window_start.ms),
            requests: now.requests - self.window_start.requests,
        };
        let is_over = window.ms >= WINDOW_MS;
        let was_gathering = self.beat.is_some();

        self.beat = match self.beat {
            Some(beat) => self.goes_on(beat, window, now.ms).then_some(beat),
            None => {
                let is_busy = window.requests * 1000 >= self.busy_per_second * window.ms;
                let begins = is_over && is_busy && now.ms >= self.paused_until_ms;
                begins.then_some(Beat {
                    since_ms: now.ms,
                    before: window,
                })
            }
        };

        if is_over || was_gathering != self.beat.is_some() {
            self.window_start = now;
        }
        self.beat.is_some()
    }

    fn goes_on(&mut self, beat: Beat, window: Count, now_ms: u64) -> bool {
        let lasted_ms = now_ms.saturating_sub(beat.since_ms);
        let expected = beat.before.requests * window.ms / beat.before.ms;
        let keeps_up = (window.requests + CHANCE_REQUESTS) * 100 >= expected * KEPT_PERCENT_MIN;
        if lasted_ms >= TRIAL_MS {
            self.pause_ms = 0;
        } else if !keeps_up {
            self.pause_ms = (self.pause_ms * 4).clamp(WINDOW_MS, PAUSE_MS_MAX);
            self.paused_until_ms = now_ms + self.pause_ms;
        }
        keeps_up && lasted_ms < GATHERING_MS_MAX
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A node whose followers ask once a millisecond.
    struct Node {
        pace: Pace,
        now: Count,
        gathers: bool,
    }

    impl Node {
        fn new() -> Self {
            let pace = Pace {
                busy_per_second: 400,
                ..Pace::default()
            };
            Self {
                pace,
                now: Count::default(),
                gathers: false,
            }
        }

        /// Runs a load, which is told the time and whether answers are gathered. Returns the percent of the time
        /// in which they were.
        fn run(&mut self, seconds: u64, mut requests: impl FnMut(u64, bool) -> u64) -> u64 {
            let mut gathered_ms = 0;
            for _ in 0..seconds * 1000 {
                self.now.ms += 1;
                self.now.requests += requests(self.now.ms, self.gathers);
                self.gathers = self.pace.gathers(self.now);
                gathered_ms += u64::from(self.gathers);
            }
            gathered_ms / (seconds * 10)
        }
    }

    /// A producer that sends a request each time that the last one is answered, which takes `round_ms`.
    fn waiting_producer(round_ms: u64) -> impl FnMut(u64, bool) -> u64 {
        move |ms, gathers| u64::from(ms % if gathers { BEAT_MS } else { round_ms } == 0)
    }

    #[test]
    fn a_node_that_is_not_busy_holds_nothing() {
        assert_eq!(Node::new().run(20, |ms, _| u64::from(ms % 3 == 0)), 0);
    }

    #[test]
    fn a_load_that_comes_at_its_own_pace_is_gathered() {
        let mut dice = klamm_random::Random::new(1);
        let percent = Node::new().run(60, |_, _| {
            (0..20).filter(|_| dice.below(30) == 0).count() as u64
        });
        assert!(percent >= 80, "{percent}");
    }

    #[test]
    fn producers_that_wait_for_each_answer_are_hardly_ever_held() {
        for round_ms in [1, 2] {
            let percent = Node::new().run(60, waiting_producer(round_ms));
            assert_eq!(percent, 0, "with rounds of {round_ms} ms");
        }
    }

    #[test]
    fn a_waiting_producer_that_joins_a_gathered_load_ends_the_beat() {
        let mut node = Node::new();
        assert!(node.run(10, |ms, _| ms % 2) >= 90);
        let mut waiting = waiting_producer(1);
        node.run(5, |ms, gathers| ms % 2 + waiting(ms, gathers));
        assert_eq!(node.run(60, |ms, gathers| ms % 2 + waiting(ms, gathers)), 0);
    }

    #[test]
    fn the_first_record_after_a_busy_time_is_not_held() {
        let mut node = Node::new();
        node.run(1, |_, _| 1);
        assert!(node.gathers);
        assert!(!node.pace.gathers(Count {
            ms: node.now.ms + 500,
            requests: node.now.requests + 1
        }));
    }
}
