//! The verdict on a backup, from its last report in the topic [`TOPIC`].
//!
//! The commands, the console and the brokers' metrics all take it from here, so they cannot disagree. It depends on
//! the time of the question, and so a backup that has died does not stay green.

/// The compacted topic in which each backup keeps one report, with its location as the key.
pub const TOPIC: &str = "_klamm-backups";

/// A backup is overdue after this many intervals without a report or a whole restore point, but not
/// before [`OVERDUE_MS_MIN`].
const OVERDUE_INTERVALS: i64 = 3;
const OVERDUE_MS_MIN: i64 = 120_000;
/// A backup without an interval is overdue after this time, which lets a weekly job be a day late.
const UNSCHEDULED_MS_MAX: i64 = 8 * 86_400_000;

/// The parts of a report that decide the verdict.
#[derive(Clone, Copy, Debug, Default)]
pub struct Report {
    /// The time of the report.
    pub reported_ms: i64,
    /// The expected time between restore points.
    pub interval_ms: Option<i64>,
    /// The time that the newest restore point restores.
    pub point_ms: Option<i64>,
    /// The same for the newest whole one. A report of 75f4ba5 lacks it, and has a problem if its point is not whole.
    pub whole_point_ms: Option<i64>,
    /// Whether a long round is running.
    pub is_copying: bool,
    /// Whether the last round has failed or lacks something, or a gap is not accepted yet.
    pub has_problems: bool,
}

/// The state of a backup.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Verdict {
    /// It has a recent whole restore point.
    Ok,
    /// A long round is running.
    Copying,
    /// It reports a problem.
    Failing,
    /// It has stopped reporting, or its last whole restore point is too old.
    Overdue,
}

impl Verdict {
    /// All verdicts.
    pub const ALL: [Self; 4] = [Self::Ok, Self::Copying, Self::Failing, Self::Overdue];

    /// Returns `ok`, `copying`, `failing` or `overdue`.
    pub fn name(self) -> &'static str {
        match self {
            Self::Ok => "ok",
            Self::Copying => "copying",
            Self::Failing => "failing",
            Self::Overdue => "overdue",
        }
    }
}

impl Report {
    /// Returns the verdict at this time.
    pub fn verdict(&self, now_ms: i64) -> Verdict {
        let in_intervals = |ms: i64| ms.saturating_mul(OVERDUE_INTERVALS).max(OVERDUE_MS_MIN);
        let patience_ms = self.interval_ms.map_or(UNSCHEDULED_MS_MAX, in_intervals);
        // A backup reports while it copies, so its silence then means that it has died.
        let silence_ms_max = if self.is_copying {
            OVERDUE_MS_MIN
        } else {
            patience_ms
        };
        // A report from the future would otherwise stay fresh until the clocks have reached it.
        let is_silent = now_ms.saturating_sub(self.reported_ms) > silence_ms_max
            || self.reported_ms.saturating_sub(now_ms) > patience_ms;

        let point_ms = self.whole_point_ms.or(self.point_ms);
        if is_silent {
            Verdict::Overdue
        } else if self.has_problems {
            Verdict::Failing
        } else if point_ms.is_some_and(|ms| now_ms.saturating_sub(ms) > patience_ms) {
            Verdict::Overdue
        } else if self.is_copying {
            Verdict::Copying
        } else {
            Verdict::Ok
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_backup_that_stays_silent_becomes_overdue() {
        let once = Report::default();
        let continuous = Report {
            interval_ms: Some(1000),
            ..once
        };
        let copying = Report {
            is_copying: true,
            ..once
        };
        let failing = Report {
            has_problems: true,
            ..continuous
        };
        let verdicts = |now_ms| {
            [once, continuous, copying, failing].map(|report| report.verdict(now_ms).name())
        };
        assert_eq!(verdicts(0), ["ok", "ok", "copying", "failing"]);
        assert_eq!(
            verdicts(OVERDUE_MS_MIN + 1),
            ["ok", "overdue", "overdue", "overdue"]
        );
        assert_eq!(verdicts(UNSCHEDULED_MS_MAX + 1), ["overdue"; 4]);
        assert_eq!(verdicts(-UNSCHEDULED_MS_MAX - 1), ["overdue"; 4]);
    }

    #[test]
    fn a_fresh_report_of_an_old_whole_point_is_overdue() {
        let now_ms = 10 * OVERDUE_MS_MIN;
        let fresh = Report {
            interval_ms: Some(1000),
            reported_ms: now_ms,
            point_ms: Some(now_ms),
            ..Report::default()
        };
        let verdict = |whole_point_ms, is_copying| {
            Report {
                whole_point_ms,
                is_copying,
                ..fresh
            }
            .verdict(now_ms)
        };
        assert_eq!(
            [verdict(Some(now_ms), false), verdict(None, false)],
            [Verdict::Ok; 2]
        );
        assert_eq!(
            [verdict(Some(0), false), verdict(Some(0), true)],
            [Verdict::Overdue; 2]
        );
    }
}
