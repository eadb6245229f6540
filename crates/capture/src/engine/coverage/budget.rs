//! Bounds the rows that the snapshots of a copy read beside the stream, so that no migration can keep the source busy.

use std::time::Instant;

const HOUR_S: f64 = 3600.0;

/// An hour's rows may be read at once. After that, snapshots go on at the rate of the setting.
#[derive(Default)]
pub(super) struct Budget {
    /// The rows that were read and are not paid off yet.
    debt: f64,
    /// `None` before the first refill.
    rows_per_hour: Option<f64>,
    refilled_at: Option<Instant>,
}

impl Budget {
    pub(super) fn refill(&mut self, rows_per_hour: u64, now: Instant) {
        let rate = *self.rows_per_hour.insert(rows_per_hour as f64);
        let earlier = self.refilled_at.replace(now).unwrap_or(now);
        let hours = now.saturating_duration_since(earlier).as_secs_f64() / HOUR_S;
        self.debt = (self.debt - hours * rate).max(0.0);
    }

    pub(super) fn spend(&mut self, rows: u64) {
        self.debt += rows as f64;
    }

    /// Returns the rows that a background verification may read now. It leaves half of the budget to repairs.
    pub(super) fn background_rows(&self) -> u64 {
        (self.rows_per_hour.unwrap_or(0.0) / 2.0 - self.debt).max(0.0) as u64
    }

    pub(super) fn is_spent(&self) -> bool {
        self.rows_per_hour.is_some_and(|limit| self.debt >= limit)
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    #[test]
    fn an_idle_day_saves_only_one_hour_and_an_excess_is_paid_off_first() {
        let began = Instant::now();
        let at = |minutes: u64| began + Duration::from_secs(60 * minutes);
        let mut budget = Budget::default();
        budget.refill(600, at(0));
        budget.refill(600, at(1440));

        budget.spend(700);
        budget.refill(600, at(1449));
        assert!(budget.is_spent());
        budget.refill(600, at(1451));
        assert!(!budget.is_spent());
    }
}
