//! The order of a run: most checks wait for nodes and timeouts, so several can share the processors.

use crate::stage::{Check, Needs};

/// The beginnings of the names of slow checks, the slowest first. They start before the others, so
/// that no run ends with one slow check and idle jobs.
const SLOWEST: &[&str] = &[
    // These run only with `--full`.
    "mixed/",
    "rskafka/",
    "transactions/coordinators-among-kafkas",
    "transactions/open-in-kafkas-folder",
    "transactions/word-count-",
    "transactions/copiers-under-fire",
    "groups/share-consumers-under-fire",
    "folders/many-partitions",
    // These always run.
    "tiered/faulty-s3",
    "folders/",
    "monitoring/prometheus",
    "security/logins-",
    "tiered/kafka-scenarios",
    "kafka-tools/on-three",
    "tiered/",
    "sigkill/",
];

/// Checks that run one after another, each with its row in the scorecard.
pub(crate) type Series<'a> = Vec<(usize, &'a Check)>;

pub(crate) struct Schedule<'a> {
    /// These may run beside each other, and begin in this order. The first has the checks of the
    /// shared node, and each of the others has one check.
    pub(crate) together: Vec<Series<'a>>,
    /// This runs when the others have ended.
    pub(crate) alone: Series<'a>,
}

impl<'a> Schedule<'a> {
    /// With one job, all checks run alone and in their order.
    pub(crate) fn new(checks: &[&'a Check], jobs: usize) -> Self {
        let mut shared = Vec::new();
        let mut with_own_nodes = Vec::new();
        let mut alone = Vec::new();
        for (row, &check) in checks.iter().enumerate() {
            match check.needs {
                Needs::Broker if jobs > 1 => shared.push((row, check)),
                Needs::Program if jobs > 1 => with_own_nodes.push((row, check)),
                _ => alone.push((row, check)),
            }
        }

        with_own_nodes.sort_by_key(|(_, check)| rank(check));
        let mut together = vec![shared];
        together.extend(with_own_nodes.into_iter().map(|check| vec![check]));
        Self { together, alone }
    }
}

fn rank(check: &Check) -> usize {
    let name = check.full_name();
    let slow = SLOWEST.iter().position(|slow| name.starts_with(slow));
    slow.unwrap_or(SLOWEST.len())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn slow_checks_begin_first_and_timed_ones_run_alone() {
        let checks = [
            Check::new("security", "quick", Needs::Program, |_| Ok(())),
            Check::new("hostile", "timed", Needs::Machine, |_| Ok(())),
            Check::new("kcat", "first", Needs::Broker, |_| Ok(())),
            Check::new("mixed", "slow", Needs::Program, |_| Ok(())),
            Check::new("kcat", "second", Needs::Broker, |_| Ok(())),
        ];
        let rows = |series: &Series<'_>| Vec::from_iter(series.iter().map(|(row, _)| *row));

        let schedule = Schedule::new(&checks.each_ref(), 3);
        let together = Vec::from_iter(schedule.together.iter().map(rows));
        assert_eq!(together, [vec![2, 4], vec![3], vec![0]]);
        assert_eq!(rows(&schedule.alone), [1]);

        let one_job = Schedule::new(&checks.each_ref(), 1);
        assert_eq!(rows(&one_job.alone), [0, 1, 2, 3, 4]);
    }

    #[test]
    fn each_slow_name_ranks_a_check() {
        let ranks = Vec::from_iter(crate::clients::all().iter().map(rank));
        for (rank, name) in SLOWEST.iter().enumerate() {
            assert!(ranks.contains(&rank), "{name}");
        }
    }
}
