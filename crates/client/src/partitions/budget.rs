//! One limit of memory for several consumers, each of which gets an equal part.

use std::collections::BTreeMap;

use parking_lot::Mutex;

use super::MEMORY_BYTES;

/// The limit of all runs in this process.
pub(crate) static PROCESS_BUDGET: Budget = Budget::new();

pub(crate) struct Budget(Mutex<Members>);

struct Members {
    next_id: u64,
    /// The limit that each member has asked for, if any.
    limits: BTreeMap<u64, Option<usize>>,
}

/// A member's part of a budget. Dropping it gives that part to the others.
pub(crate) struct Allowance {
    budget: &'static Budget,
    id: u64,
}

impl Budget {
    const fn new() -> Self {
        Self(Mutex::new(Members {
            next_id: 0,
            limits: BTreeMap::new(),
        }))
    }

    /// Adds a member. The lowest limit that any member asks for holds for all of them together.
    pub(crate) fn join(&'static self, limit_bytes: Option<usize>) -> Allowance {
        let mut members = self.0.lock();
        let id = members.next_id;
        members.next_id += 1;
        members.limits.insert(id, limit_bytes);
        Allowance { budget: self, id }
    }
}

impl Allowance {
    /// Returns the member's part, which changes when others join or leave.
    pub(super) fn bytes(&self) -> usize {
        let members = self.budget.0.lock();
        let lowest = members.limits.values().flatten().min();
        lowest.unwrap_or(&MEMORY_BYTES) / members.limits.len()
    }
}

impl Drop for Allowance {
    fn drop(&mut self) {
        self.budget.0.lock().limits.remove(&self.id);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn members_divide_the_lowest_limit_that_one_has_asked_for() {
        static BUDGET: Budget = Budget::new();
        let first = BUDGET.join(None);
        assert_eq!(first.bytes(), MEMORY_BYTES);

        let generous = BUDGET.join(Some(4 * MEMORY_BYTES));
        assert_eq!([first.bytes(), generous.bytes()], [2 * MEMORY_BYTES; 2]);

        let frugal = BUDGET.join(Some(3000));
        assert_eq!([first.bytes(), generous.bytes(), frugal.bytes()], [1000; 3]);

        drop((generous, frugal));
        assert_eq!(first.bytes(), MEMORY_BYTES);
    }
}
