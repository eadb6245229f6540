//! How much a lane fetches in one round, and how it divides a backlog among several fetches: sans-IO.
//!
//! One fetch at a time leaves a long line idle, and its connection carries one socket buffer in a round
//! trip: 100 KiB from Apache Kafka, by default. So a backlog is fetched over several connections at once.
//! Each gets partitions of its own. If there are too few, the others read ahead in them, at offsets that
//! are guessed from the size of the last batches. A wrong guess only wastes its fetch.
//!
//! A *lane* copies the partitions that have the same leaders. The *line* is its network path to the source.

use std::ops::Range;
use std::time::Duration;

use crate::limits::{
    FETCH_BYTES_MAX, FETCH_BYTES_MIN, FETCH_TIME_MAX, SPREAD_FETCH_BYTES_MIN, SPREAD_FETCHES_MAX,
};

const WINDOW_BYTES_MAX: i32 = FETCH_BYTES_MAX * SPREAD_FETCHES_MAX as i32;
/// A guess overlaps the fetch before it by one in this many batches. An overlap wastes only itself, and a
/// gap wastes all fetches behind it.
const OVERLAP_DIVISOR: usize = 16;
/// Fewer offsets are guessed after a round that has dropped more than one byte in this many.
const WASTE_DIVISOR: usize = 4;

/// The size of a lane's rounds. It grows while the line keeps up.
pub(crate) struct Window {
    bytes: i32,
    guesses_max: usize,
    /// Whether the last round has brought enough to divide the next.
    is_flowing: bool,
}

/// The batches that a partition has last answered with. There is at least one.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Sample {
    pub(crate) bytes: usize,
    pub(crate) batches: usize,
    pub(crate) offsets: i64,
}

/// The offsets that the source has, and that are not fetched yet.
pub(crate) struct Backlog {
    /// The partition's number in its session.
    pub(crate) at: usize,
    pub(crate) offsets: Range<i64>,
    pub(crate) sample: Option<Sample>,
}

/// The fetches that a backlog is divided among.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct Plan {
    /// The partitions of each fetch that continues where the last one has ended.
    pub(crate) shares: Vec<Vec<usize>>,
    /// One further fetch each. Those of a partition are in the order of their offsets.
    pub(crate) guesses: Vec<Guess>,
    pub(crate) fetch_bytes: i32,
}

/// A fetch ahead of a partition's position.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Guess {
    pub(crate) at: usize,
    pub(crate) offset: i64,
}

/// What the fetches of a round have brought.
#[derive(Default)]
pub(crate) struct Harvest {
    pub(crate) fetches: usize,
    /// The bytes that are appended.
    pub(crate) bytes: usize,
    /// The bytes of guesses that overlapped, or left a gap.
    pub(crate) dropped_bytes: usize,
    /// A share of the backlog has brought nothing. The source may need a fetch that waits, as for its tier.
    pub(crate) has_empty_share: bool,
}

impl Window {
    pub(crate) fn new() -> Self {
        Self {
            bytes: FETCH_BYTES_MIN,
            guesses_max: SPREAD_FETCHES_MAX - 1,
            is_flowing: false,
        }
    }

    /// Returns the size of a fetch that makes up a round alone.
    pub(crate) fn fetch_bytes(&self) -> i32 {
        self.bytes.min(FETCH_BYTES_MAX)
    }

    /// Divides the backlogs among at most `fetches_max` fetches. `None` if one fetch does as well.
    pub(crate) fn plan(
        &self,
        backlogs: impl Iterator<Item = Backlog>,
        fetches_max: usize,
    ) -> Option<Plan> {
        // The window is divided only into fetches of a minimum size.
        let room = (self.bytes / SPREAD_FETCH_BYTES_MIN) as usize;
        let fetches_max = fetches_max.min(room).min(SPREAD_FETCHES_MAX);
        if !self.is_flowing || fetches_max < 2 {
            return None;
        }

        let backlogs: Vec<Backlog> = backlogs.collect();
        // `guesses_max` is at least 1, so `count` is never 0.
        let count = fetches_max.min(backlogs.len() + self.guesses_max);
        let fetch_bytes = (self.bytes / count as i32).min(FETCH_BYTES_MAX);
        let mut shares = vec![Vec::new(); count.min(backlogs.len())];
        for (number, backlog) in backlogs.iter().enumerate() {
            shares[number % count].push(backlog.at);
        }

        // Fetches are left only if each partition has one to itself, and so gets all of `fetch_bytes`.
        let left = count - shares.len();
        let mut guesses = Vec::new();
        // Every partition gets its nearest guess before any gets a further one, so the cut drops the furthest.
        for fetches_before in 1..=left {
            let further = backlogs.iter();
            guesses
                .extend(further.filter_map(|backlog| backlog.guess(fetches_before, fetch_bytes)));
        }
        guesses.truncate(left);

        let plan = Plan {
            shares,
            guesses,
            fetch_bytes,
        };
        (plan.fetches() > 1).then_some(plan)
    }

    /// Notes the end of a round. `took` includes its wait for the target and for bandwidth.
    pub(crate) fn end_round(&mut self, harvest: &Harvest, took: Duration) {
        if took > FETCH_TIME_MAX {
            let asked_max = FETCH_BYTES_MAX * harvest.fetches as i32;
            self.bytes = (self.bytes.min(asked_max) / 2).max(FETCH_BYTES_MIN);
        } else if took < FETCH_TIME_MAX / 4 && harvest.bytes >= self.bytes as usize / 2 {
            self.bytes = (self.bytes * 2).min(WINDOW_BYTES_MAX);
        }

        if harvest.dropped_bytes * WASTE_DIVISOR > harvest.bytes + harvest.dropped_bytes {
            self.guesses_max = (self.guesses_max / 2).max(1);
        } else if harvest.fetches > 1 {
            self.guesses_max = (self.guesses_max + 1).min(SPREAD_FETCHES_MAX - 1);
        }

        self.is_flowing =
            harvest.bytes >= SPREAD_FETCH_BYTES_MIN as usize / 2 && !harvest.has_empty_share;
    }
}

impl Plan {
    pub(crate) fn fetches(&self) -> usize {
        self.shares.len() + self.guesses.len()
    }
}

impl Backlog {
    /// Guesses where some fetches in a row would end. `None` beyond the backlog.
    fn guess(&self, fetches_before: usize, fetch_bytes: i32) -> Option<Guess> {
        let sample = self.sample?;
        // A fetch has whole batches, and at least one.
        let batches = (fetch_bytes as usize / (sample.bytes / sample.batches).max(1)).max(1);
        let skipped = fetches_before * (batches - batches / OVERLAP_DIVISOR);

        // It aims at the middle of a batch, since a fetch begins with the batch that holds its offset.
        let offsets_per_batch = sample.offsets as f64 / sample.batches as f64;
        let distance = ((skipped as f64 + 0.5) * offsets_per_batch) as i64;
        let offset = self.offsets.start.saturating_add(distance);
        self.offsets.contains(&offset).then_some(Guess {
            at: self.at,
            offset,
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const QUICK: Duration = Duration::from_millis(20);
    /// Batches of 1 MiB and 100 offsets.
    const SAMPLE: Sample = Sample {
        bytes: 4 << 20,
        batches: 4,
        offsets: 400,
    };

    fn harvest(bytes: usize) -> Harvest {
        Harvest {
            fetches: SPREAD_FETCHES_MAX,
            bytes,
            ..Harvest::default()
        }
    }

    fn grown() -> Window {
        let mut window = Window::new();
        for _ in 0..20 {
            window.end_round(&harvest(window.bytes as usize), QUICK);
        }
        window
    }

    fn backlogs(count: usize, end_offset: i64) -> impl Iterator<Item = Backlog> {
        (0..count).map(move |at| Backlog {
            at,
            offsets: 1_000..end_offset,
            sample: Some(SAMPLE),
        })
    }

    fn guessed(window: &Window, end_offset: i64) -> Vec<i64> {
        let plan = window.plan(backlogs(1, end_offset), usize::MAX).unwrap();
        assert_eq!(plan.shares, [[0]]);
        plan.guesses.iter().map(|guess| guess.offset).collect()
    }

    #[test]
    fn many_partitions_are_dealt_out_without_a_guess() {
        let expected = Plan {
            shares: vec![vec![0, 3], vec![1, 4], vec![2]],
            guesses: Vec::new(),
            fetch_bytes: FETCH_BYTES_MAX,
        };
        assert_eq!(grown().plan(backlogs(5, i64::MAX), 3), Some(expected));
    }

    #[test]
    fn one_partition_is_read_ahead_up_to_its_high_watermark() {
        let all = [1_450, 1_850, 2_250, 2_650, 3_050, 3_450, 3_850];
        assert_eq!(guessed(&grown(), i64::MAX), all);
        assert_eq!(guessed(&grown(), 2_250), all[..2]);
    }

    #[test]
    fn a_small_backlog_or_a_slow_line_gets_one_fetch() {
        assert_eq!(grown().plan(backlogs(0, 0), usize::MAX), None);
        assert_eq!(grown().plan(backlogs(1, 1_400), usize::MAX), None);

        let mut window = grown();
        for _ in 0..20 {
            window.end_round(&harvest(1 << 20), FETCH_TIME_MAX * 2);
        }
        assert_eq!(window.plan(backlogs(5, i64::MAX), usize::MAX), None);
        assert_eq!(window.fetch_bytes(), FETCH_BYTES_MIN);
    }

    #[test]
    fn a_share_without_batches_is_followed_by_a_fetch_that_waits() {
        let mut window = grown();
        let starved = Harvest {
            has_empty_share: true,
            ..harvest(16 << 20)
        };
        window.end_round(&starved, QUICK);
        assert_eq!(window.plan(backlogs(5, i64::MAX), usize::MAX), None);
    }

    #[test]
    fn wrong_guesses_become_fewer_and_right_ones_more() {
        let mut window = grown();
        let wasteful = Harvest {
            dropped_bytes: 16 << 20,
            ..harvest(16 << 20)
        };
        for expected in [3, 1, 1] {
            window.end_round(&wasteful, QUICK);
            assert_eq!(guessed(&window, i64::MAX).len(), expected);
        }

        window.end_round(&harvest(8 << 20), QUICK);
        assert_eq!(guessed(&window, i64::MAX).len(), 2);
    }
}
