//! Decides which dropped records are warned of, so that a flood of them does not flood the log.

use std::collections::BTreeMap;

use crate::limits::DROP_WARNING_INTERVAL_MS;

/// The dropped records of a task, by operator and reason.
#[derive(Debug, Default)]
pub(crate) struct DropWarnings(BTreeMap<(usize, &'static str), Drops>);

#[derive(Debug, Default)]
struct Drops {
    total: u64,
    warned_at_ms: Option<i64>,
}

impl DropWarnings {
    /// Counts a record. Returns the total of its operator and reason if a warning is due.
    pub(crate) fn note(&mut self, node: usize, reason: &'static str, now_ms: i64) -> Option<u64> {
        let drops = self.0.entry((node, reason)).or_default();
        drops.total += 1;
        // The wall clock may also be set back.
        if drops
            .warned_at_ms
            .is_some_and(|at_ms| at_ms.abs_diff(now_ms) < DROP_WARNING_INTERVAL_MS)
        {
            return None;
        }
        drops.warned_at_ms = Some(now_ms);
        Some(drops.total)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_operator_and_reason_is_warned_of_once_a_minute_with_its_total() {
        let mut warnings = DropWarnings::default();
        assert_eq!(warnings.note(1, "late", 0), Some(1));
        assert_eq!(warnings.note(1, "late", 59_999), None);
        assert_eq!(warnings.note(1, "no key", 59_999), Some(1));
        assert_eq!(warnings.note(2, "late", 59_999), Some(1));
        assert_eq!(warnings.note(1, "late", 60_000), Some(3));
    }
}
