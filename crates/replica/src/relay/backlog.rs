//! Notices that the wait for the store throttles a producer whose beats are large enough to store.
//!
//! Such a producer queues its records, so they are old when they arrive. A mirror's records are old too, so age is only
//! a suspicion. A probe decides: all records go directly for a moment. A throttled producer then sends its queue, and
//! its partitions grow much faster than before. Others keep their rate.
//!
//! The relay replicates through an object store. At each *beat* the leader puts its new records into one object, and
//! *withholds* them from fetches until the followers have read it. Records that go *directly* are fetched as usual.

use std::collections::BTreeMap;

use crate::FetchKey;

/// The time over which a rate is measured, before a probe and in it.
const WINDOW_MS: i64 = 2000;
/// A probe that raises the rate to this has found a queue. Late records mean a queue of at least one window, which
/// doubles the rate. A producer without a queue only catches up one wait for the store, which adds a third.
const THROTTLED_PERCENT: u64 = 160;
/// The outcome of a probe holds for this long, and twice as long each time that the next probe confirms it.
const HOLD_MS_MIN: i64 = 30_000;
const HOLD_MS_MAX: i64 = 600_000;

/// The bytes that producers have written to one partition in some time.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct ProducedBytes {
    /// All of them.
    pub bytes: u64,
    /// The part that came in batches whose newest record was old already.
    pub late_bytes: u64,
}

/// The way that records take from a beat on.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Way {
    /// They may wait for the store.
    Store,
    /// They go directly.
    Direct,
    /// They go directly, since a probe has just found a throttled producer.
    Throttled {
        /// The time until the store is tried again.
        hold_ms: i64,
    },
}

/// Watches the producers of a broker's relayed partitions.
#[derive(Debug)]
pub struct Backlog {
    /// Fewer bytes in a window are too few to compare rates.
    bytes_min: u64,
    state: ProbePhase,
    /// The beginning of the present window, and the bytes since then.
    since_ms: i64,
    window: BTreeMap<FetchKey, ProducedBytes>,
    /// The hold after the last probe, if that has found a throttled producer, and otherwise 0.
    direct_ms: i64,
    /// The hold after the last probe, if that has found none, and otherwise 0.
    trust_ms: i64,
}

#[derive(Debug)]
enum ProbePhase {
    Watching,
    Probing {
        suspects: Vec<FetchKey>,
        /// Their rate behind the store.
        bytes_per_second: u64,
    },
    Holding {
        way: Way,
        until_ms: i64,
    },
}

impl Backlog {
    /// Returns a watch that ignores partitions with fewer bytes than this in two seconds, in all.
    pub fn new(bytes_min: u64, now_ms: i64) -> Self {
        Self {
            bytes_min,
            state: ProbePhase::Watching,
            since_ms: now_ms,
            window: BTreeMap::new(),
            direct_ms: 0,
            trust_ms: 0,
        }
    }

    /// Takes the bytes since the last beat. `was_withheld` is false if they went directly for another reason.
    pub fn beat(
        &mut self,
        produced: &BTreeMap<FetchKey, ProducedBytes>,
        was_withheld: bool,
        now_ms: i64,
    ) -> Way {
        for (key, new) in produced {
            let sum = self.window.entry(*key).or_default();
            sum.bytes += new.bytes;
            sum.late_bytes += new.late_bytes;
        }
        let is_window_over = now_ms - self.since_ms >= WINDOW_MS;

        match &self.state {
            ProbePhase::Holding { way, until_ms } if now_ms < *until_ms => {
                self.window.clear();
                *way
            }
            ProbePhase::Holding { .. } => self.enter(ProbePhase::Watching, now_ms),
            // The window starts again, since it must measure only records that waited for the store.
            ProbePhase::Watching if !was_withheld => self.enter(ProbePhase::Watching, now_ms),
            ProbePhase::Watching if is_window_over => self.look_for_suspects(now_ms),
            ProbePhase::Watching => Way::Store,
            ProbePhase::Probing {
                suspects,
                bytes_per_second,
            } if is_window_over => {
                let direct = self.bytes_per_second(suspects, now_ms);
                let is_throttled = direct * 100 >= bytes_per_second * THROTTLED_PERCENT;
                self.hold(is_throttled, now_ms)
            }
            ProbePhase::Probing { .. } => Way::Direct,
        }
    }

    fn look_for_suspects(&mut self, now_ms: i64) -> Way {
        let mut suspects = Vec::new();
        let mut bytes = 0;
        for (key, produced) in &self.window {
            if 2 * produced.late_bytes > produced.bytes {
                suspects.push(*key);
                bytes += produced.bytes;
            }
        }
        if suspects.is_empty() || bytes < self.bytes_min {
            return self.enter(ProbePhase::Watching, now_ms);
        }

        let probing = ProbePhase::Probing {
            bytes_per_second: self.bytes_per_second(&suspects, now_ms),
            suspects,
        };
        self.enter(probing, now_ms)
    }

    fn bytes_per_second(&self, partitions: &[FetchKey], now_ms: i64) -> u64 {
        let produced = partitions.iter().filter_map(|key| self.window.get(key));
        let bytes: u64 = produced.map(|produced| produced.bytes).sum();
        bytes * 1000 / (now_ms - self.since_ms) as u64
    }

    fn hold(&mut self, is_throttled: bool, now_ms: i64) -> Way {
        let longer = |hold_ms: i64| (2 * hold_ms).clamp(HOLD_MS_MIN, HOLD_MS_MAX);
        if is_throttled {
            self.direct_ms = longer(self.direct_ms);
            self.trust_ms = 0;
            let way = Way::Direct;
            let until_ms = now_ms + self.direct_ms;
            self.enter(ProbePhase::Holding { way, until_ms }, now_ms);
            Way::Throttled {
                hold_ms: self.direct_ms,
            }
        } else {
            self.trust_ms = longer(self.trust_ms);
            self.direct_ms = 0;
            let way = Way::Store;
            let until_ms = now_ms + self.trust_ms;
            self.enter(ProbePhase::Holding { way, until_ms }, now_ms)
        }
    }

    /// Begins a window in this state, and returns the state's way.
    fn enter(&mut self, state: ProbePhase, now_ms: i64) -> Way {
        self.since_ms = now_ms;
        self.window.clear();
        self.state = state;
        match self.state {
            ProbePhase::Watching => Way::Store,
            ProbePhase::Probing { .. } => Way::Direct,
            ProbePhase::Holding { way, .. } => way,
        }
    }
}

#[cfg(test)]
mod tests {
    use klamm_protocol::Uuid;

    use super::*;

    const BEAT_MS: i64 = 200;
    /// An hour.
    const BEATS: u64 = 18_000;
    /// A record is late after so many beats.
    const LATE_BEATS: u64 = 10;

    /// A producer of one partition. Its rates are bytes in a beat.
    struct Producer {
        offered: u64,
        /// The most that it gets through while its records wait for the store.
        carried: u64,
        has_old_timestamps: bool,
        queued: u64,
    }

    impl Producer {
        fn new(offered: u64, carried: u64) -> Self {
            Self {
                offered,
                carried,
                has_old_timestamps: false,
                queued: 0,
            }
        }

        fn send(&mut self, way: Way) -> ProducedBytes {
            self.queued += self.offered;
            let is_late = self.has_old_timestamps || self.queued > LATE_BEATS * self.offered;
            let bytes = match way {
                Way::Store => self.queued.min(self.carried),
                Way::Direct | Way::Throttled { .. } => self.queued,
            };
            self.queued -= bytes;
            ProducedBytes {
                bytes,
                late_bytes: if is_late { bytes } else { 0 },
            }
        }
    }

    /// Returns the share of beats that went through the store, in percent.
    fn stored_percent(producers: &mut [Producer]) -> u64 {
        let mut backlog = Backlog::new(1000, 0);
        let mut way = Way::Store;
        let mut stored_beats = 0;
        for beat in 1..=BEATS {
            let keys = (0..).map(|partition| FetchKey {
                topic_id: Uuid([7; 16]),
                partition,
            });
            let sent = producers.iter_mut().map(|producer| producer.send(way));
            way = backlog.beat(&keys.zip(sent).collect(), true, beat as i64 * BEAT_MS);
            stored_beats += u64::from(way == Way::Store);
        }
        (100 * stored_beats + BEATS / 2) / BEATS
    }

    #[test]
    fn producers_that_keep_up_are_never_probed() {
        assert_eq!(stored_percent(&mut [Producer::new(3000, 3000)]), 100);
    }

    #[test]
    fn a_throttled_producer_keeps_its_rate_even_beside_a_much_larger_one() {
        let mut producers = [Producer::new(3000, 1200), Producer::new(90_000, 90_000)];
        assert_eq!(stored_percent(&mut producers), 2);
        assert_eq!(producers[0].queued, 0);
    }

    #[test]
    fn old_timestamps_alone_cost_only_the_probes() {
        let mirror = Producer {
            has_old_timestamps: true,
            ..Producer::new(3000, 3000)
        };
        assert_eq!(stored_percent(&mut [mirror]), 99);
    }

    #[test]
    fn a_trickle_ends_nobodys_relay() {
        let mut producers = [Producer::new(50, 20), Producer::new(3000, 3000)];
        assert_eq!(stored_percent(&mut producers), 100);
    }
}
