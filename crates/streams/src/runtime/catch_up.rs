//! Tells up to which time a standby has all records, although a busy changelog never lets its lag reach 0.

/// The end that a changelog had at an earlier time, and that the store has not reached yet.
#[derive(Default)]
pub(super) struct CatchUp(Option<Goal>);

struct Goal {
    end: i64,
    at_ms: i64,
}

impl CatchUp {
    /// Takes the store's offset and the changelog's end. Returns a time up to which the store now
    /// has all records, if it has reached its goal.
    pub(super) fn note(&mut self, offset: i64, end: i64, now_ms: i64) -> Option<i64> {
        if offset >= end {
            self.0 = None;
            return Some(now_ms);
        }
        let reached = self.0.take_if(|goal| offset >= goal.end);
        self.0.get_or_insert(Goal { end, at_ms: now_ms });
        reached.map(|goal| goal.at_ms)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_store_that_always_lags_is_as_old_as_the_last_end_that_it_has_reached() {
        let mut catch_up = CatchUp::default();
        assert_eq!(catch_up.note(0, 100, 1), None);
        assert_eq!(catch_up.note(99, 200, 2), None);
        assert_eq!(catch_up.note(290, 300, 3), Some(1));
        assert_eq!(catch_up.note(390, 400, 4), Some(3));
        assert_eq!(catch_up.note(400, 400, 5), Some(5));
    }
}
