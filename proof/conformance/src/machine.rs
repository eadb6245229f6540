//! Whether other programs use the processors. A JVM that shares them misses time limits that it otherwise keeps.

use std::time::Duration;
use std::{fs, thread};

const SAMPLE: Duration = Duration::from_secs(1);
const IDLE_PERCENT_MIN: u64 = 80;

/// Watches the processors for a second. A system without Linux's `/proc` never counts as idle.
pub(crate) fn is_idle() -> bool {
    let read = || Ticks::parse(&fs::read_to_string("/proc/stat").ok()?);
    let before = read();
    thread::sleep(SAMPLE);
    before
        .zip(read())
        .is_some_and(|(before, after)| after.was_idle_since(&before))
}

/// The time that all processors have spent since the machine started.
struct Ticks {
    idle: u64,
    all: u64,
}

impl Ticks {
    /// The first line has `cpu`, and then user, nice, system, idle, iowait, irq, softirq and steal.
    fn parse(stat: &str) -> Option<Self> {
        let columns = stat.split_whitespace().skip(1).take(8);
        let ticks: Vec<u64> = columns
            .map(|column| column.parse().ok())
            .collect::<Option<_>>()?;
        Some(Self {
            idle: *ticks.get(3)?,
            all: ticks.iter().sum(),
        })
    }

    fn was_idle_since(&self, before: &Self) -> bool {
        let all = self.all.saturating_sub(before.all);
        all > 0 && self.idle.saturating_sub(before.idle) * 100 >= all * IDLE_PERCENT_MIN
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn one_busy_core_of_two_is_not_idle() {
        let ticks = |user, idle| {
            Ticks::parse(&format!("cpu  {user} 0 7 {idle} 0 0 0 0 0 0\ncpu0 1")).unwrap()
        };
        assert!(ticks(110, 690).was_idle_since(&ticks(100, 500)));
        assert!(!ticks(200, 600).was_idle_since(&ticks(100, 500)));
        assert!(!ticks(100, 500).was_idle_since(&ticks(100, 500)));
    }
}
