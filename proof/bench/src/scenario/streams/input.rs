//! The workloads' input, the same in every run, and the check of their output.

use std::collections::HashMap;
use std::ops::Range;

use super::topics::Topics;
use crate::failure::Result;

/// Records in one chunk of input; for the word count, words.
pub(super) const CHUNK: u64 = 500_000;
const WORDS_PER_LINE: u64 = 10;
const KEYS: u64 = 10_000;
const TABLE_ROWS: u64 = 100_000;
/// Joined streams are sent in turns, so that no fetch finds one of them a whole window ahead.
const JOIN_SLICE: u64 = 5000;

#[derive(Clone, Copy)]
pub(super) enum Workload {
    WordCount,
    WindowedCount,
    StreamJoin,
    TableJoin,
}

/// Spreads numbers over all 64 bits, each to a different one.
fn scattered(number: u64) -> u64 {
    let product = number.wrapping_mul(0x9e37_79b9_7f4a_7c15);
    product ^ (product >> 29)
}

impl Workload {
    pub(super) const ALL: [Self; 4] = [
        Self::WordCount,
        Self::WindowedCount,
        Self::StreamJoin,
        Self::TableJoin,
    ];

    pub(super) fn name(self) -> &'static str {
        match self {
            Self::WordCount => "word-count",
            Self::WindowedCount => "windowed-count",
            Self::StreamJoin => "stream-join",
            Self::TableJoin => "table-join",
        }
    }

    pub(super) fn about(self) -> &'static str {
        match self {
            Self::WordCount => {
                "lines of ten out of 10,000 words are split, repartitioned and counted; a word is a record"
            }
            Self::WindowedCount => "1,000 events a second of 10,000 keys are counted by the minute",
            Self::StreamJoin => {
                "two streams of 500 events a second are joined within 10 s; each event has one partner"
            }
            Self::TableJoin => "events are joined with a table of 100,000 rows",
        }
    }

    /// Sends the records of these numbers. A record's number is its time in milliseconds.
    pub(super) fn send(self, topics: &Topics, numbers: Range<u64>) -> Result<()> {
        let event =
            |key: String, number: u64| (key, format!("{number:050}").into_bytes(), number + 1);
        let user =
            |users: u64, number: u64| event(format!("user-{}", scattered(number) % users), number);
        let order = |number: u64| event(format!("{:016x}", scattered(number / 2)), number);
        match self {
            Self::WordCount => {
                topics.send("input", numbers.step_by(WORDS_PER_LINE as usize).map(line))
            }
            Self::WindowedCount => topics.send("input", numbers.map(|number| user(KEYS, number))),
            Self::StreamJoin => numbers.step_by(JOIN_SLICE as usize).try_for_each(|first| {
                topics.send("input", (first..first + JOIN_SLICE).step_by(2).map(order))?;
                topics.send(
                    "other",
                    (first + 1..first + JOIN_SLICE).step_by(2).map(order),
                )
            }),
            Self::TableJoin => {
                let rows = if numbers.start == 0 {
                    0..TABLE_ROWS
                } else {
                    0..0
                };
                topics.send(
                    "other",
                    rows.map(|row| (format!("user-{row}"), format!("{row:050}").into_bytes(), 0)),
                )?;
                topics.send("input", numbers.map(|number| user(TABLE_ROWS, number)))
            }
        }
    }

    /// Returns the number of input records that the output reflects.
    pub(super) fn accounted(self, topics: &Topics) -> Result<u64> {
        let (mut counts, mut joined) = (HashMap::new(), 0);
        topics.read_output(|key, value| match self {
            Self::WordCount | Self::WindowedCount => {
                counts.insert(key.to_vec(), value.try_into().map_or(0, u64::from_be_bytes));
            }
            Self::StreamJoin => joined += 2,
            Self::TableJoin => joined += 1,
        })?;
        Ok(joined + counts.values().sum::<u64>())
    }
}

fn line(first: u64) -> (String, Vec<u8>, u64) {
    let words: Vec<_> = (first..first + WORDS_PER_LINE)
        .map(|it| format!("word{}", scattered(it) % KEYS))
        .collect();
    (first.to_string(), words.join(" ").into_bytes(), first)
}

/// Writes the word count's changelog: so many different keys, in no order.
pub(super) fn send_changelog(topics: &Topics, keys: u64) -> Result<()> {
    topics.send(
        "counts-changelog",
        (0..keys).map(|it| {
            (
                format!("{:016x}", scattered(it)),
                it.to_be_bytes().to_vec(),
                it,
            )
        }),
    )
}
