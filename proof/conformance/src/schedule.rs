//! The order of a run: most checks wait for nodes and timeouts, so several can share the processors.

use crate::stage::{Check, Needs};

/// Checks that run one after another, each with its row in the scorecard.
pub(crate) type Series<'a> = Vec<(usize, &'a Check)>;

pub(crate) struct Schedule<'a> {
    /// These may run beside each other. The checks of the shared node are one series, and begin first.
    pub(crate) together: Vec<Series<'a>>,
    /// This runs when the others have ended.
    pub(crate) alone: Series<'a>,
}

impl<'a> Schedule<'a> {
    /// With one job, all checks run alone and in their order.
    pub(crate) fn new(checks: &[&'a Check], jobs: usize) -> Self {
        let mut schedule = Self {
            together: vec![Vec::new()],
            alone: Vec::new(),
        };
        for (row, &check) in checks.iter().enumerate() {
            match check.needs {
                Needs::Broker if jobs > 1 => schedule.together[0].push((row, check)),
                Needs::Program if jobs > 1 => schedule.together.push(vec![(row, check)]),
                _ => schedule.alone.push((row, check)),
            }
        }
        schedule
    }
}
