//! Bounds the rows that the snapshots of a copy read beside the stream, so that no migration can keep the source busy.

use std::time::Instant;

const HOUR_S: f64 = 3600.0;

/// An hour's rows may be read at once. After that, snapshots go on at the rate of the setting.
#[derive(Default)]
pub(super) struct Budget {
    /// The rows that were read and are not paid off yet.
    debt: f64,
    /// The same for verifications. They read whole chunks, so this can exceed their half of a small budget.
    background_debt: f64,
    /// `None` before the first refill.
    rows_per_hour: Option<f64>,
    refilled_at: Option<Instant>,
}

impl Budget {
    pub(super) fn refill(&mut self, rows_per_hour: u64, now: Instant) {
        let rate = *self.rows_per_hour.insert(rows_per_hour as f64);
        let earlier = self.refilled_at.replace(now).unwrap_or(now);
        let hours = now.saturating_duration_since(earlier).as_secs_f64() / HOUR_S;
        let background_rows = self.background_debt.min(hours * rate / 2.0);
        self.background_debt -= background_rows;
        self.debt = (self.debt - (hours * rate - background_rows)).max(0.0);
    }

    pub(super) fn spend(&mut self, rows: u64) {
        self.debt += rows as f64;
    }

    pub(super) fn spend_in_background(&mut self, rows: u64) {
        self.background_debt += rows as f64;
    }

    /// Returns the rows that a verification may read now. It leaves half of the budget to snapshots.
    pub(super) fn background_rows(&self) -> u64 {
        let half = self.rows_per_hour.unwrap_or(0.0) / 2.0;
        (half - self.background_debt - self.debt).max(0.0) as u64
    }

    pub(super) fn is_spent(&self) -> bool {
        self.rows_per_hour
            .is_some_and(|limit| self.debt + self.background_debt.min(limit / 2.0) >= limit)
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    #[test]
    fn a_verification_that_overshoots_leaves_half_of_the_budget() {
        let began = Instant::now();
        let mut budget = Budget::default();
        budget.refill(600, began);
        budget.spend_in_background(5000);
        budget.spend(299);
        assert!(!budget.is_spent());
        budget.spend(1);
        assert!(budget.is_spent());

        budget.refill(600, began + Duration::from_secs(3600));
        assert_eq!((budget.debt, budget.background_rows()), (0.0, 0));
    }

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
