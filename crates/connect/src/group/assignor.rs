//! The leader's incremental cooperative assignment (KIP-415), without a clock or I/O.
//!
//! - A job is assigned only while no member has it. Moving one takes two rounds: its owner stops it and joins
//!   again.
//! - Connectors and tasks are balanced separately, until the members' counts differ by at most one.
//! - The jobs of a lost worker wait for `scheduled.rebalance.max.delay.ms`, so that a restart moves nothing.
//!   Unlike in Kafka, the wait ends as soon as a worker arrives to take them.
//!
//! A job is a connector or one of its tasks.

use std::collections::{BTreeMap, BTreeSet};

use super::protocol::{Assignment, Metadata};
use crate::job::{Job, Jobs};

/// The leader's memory of the previous round.
#[derive(Debug, Default)]
pub(super) struct Assignor {
    /// The URL of each job's worker.
    pub(super) owners: BTreeMap<Job, String>,
    workers: BTreeSet<String>,
    /// The jobs of workers that have left. They stay unassigned until `lost_until_ms`.
    lost: Jobs,
    lost_until_ms: i64,
}

impl Assignor {
    /// Returns the changes and the delay for each member, in the order of `members`.
    pub(super) fn assign(
        &mut self,
        configured: &Jobs,
        members: &[Metadata],
        delay_ms: i64,
        now_ms: i64,
    ) -> Vec<Assignment> {
        // `wanted` gets each member's jobs after this round. `free` keeps the jobs that no member runs.
        let mut free = configured.clone();
        let mut wanted: Vec<Jobs> = Vec::new();
        for member in members {
            // A job that two members claim stays with the first.
            let mut kept = Jobs::new();
            for job in &member.jobs {
                if let Some(job) = free.take(job) {
                    kept.insert(job);
                }
            }
            wanted.push(kept);
        }
        self.note_losses(&free, members, delay_ms, now_ms);

        for kind in ["connector", "task"] {
            let count = |jobs: &Jobs| jobs.iter().filter(|job| job.kind() == kind).count();
            // An entry is a member's count of jobs and its index, so the first is the idlest member. The set is
            // empty only without members.
            let mut loads: BTreeSet<(usize, usize)> = wanted.iter().map(count).zip(0..).collect();
            for job in free.difference(&self.lost).filter(|job| job.kind() == kind) {
                let Some((load, member)) = loads.pop_first() else {
                    break;
                };
                loads.insert((load + 1, member));
                wanted[member].insert(job.clone());
            }
            // Nothing moves while a lost worker may still return.
            if self.lost.is_empty() {
                revoke_surplus(&mut wanted, loads, kind);
            }
        }

        self.owners.clear();
        // The members join again after this delay, so that the lost jobs get assigned. With 0 they do not.
        let delay_ms = if self.lost.is_empty() {
            0
        } else {
            (self.lost_until_ms - now_ms) as i32
        };
        let mut changes = Vec::new();
        for (member, jobs) in members.iter().zip(&wanted) {
            self.owners
                .extend(jobs.iter().map(|job| (job.clone(), member.url.clone())));
            changes.push(Assignment {
                assigned: jobs - &member.jobs,
                revoked: &member.jobs - jobs,
                delay_ms,
                ..Assignment::default()
            });
        }
        changes
    }

    fn note_losses(&mut self, free: &Jobs, members: &[Metadata], delay_ms: i64, now_ms: i64) {
        let workers: BTreeSet<_> = members.iter().map(|member| member.url.clone()).collect();
        if self.lost.is_empty() {
            self.lost_until_ms = now_ms + delay_ms;
        }

        self.lost.extend(
            self.owners
                .iter()
                .filter(|(_, url)| !workers.contains(*url))
                .map(|(job, _)| job.clone()),
        );
        self.lost.retain(|job| free.contains(job));

        if now_ms >= self.lost_until_ms || !workers.is_subset(&self.workers) {
            self.lost.clear();
        }
        self.workers = workers;
    }
}

/// Takes jobs from the busiest members. They are free in the next round, and go to the idlest then.
fn revoke_surplus(wanted: &mut [Jobs], mut loads: BTreeSet<(usize, usize)>, kind: &str) {
    while let (Some((least, idle)), Some((most, busy))) = (loads.pop_first(), loads.pop_last())
        && most > least + 1
        && let Some(job) = wanted[busy].iter().rfind(|job| job.kind() == kind).cloned()
    {
        wanted[busy].remove(&job);
        loads.extend([(least + 1, idle), (most - 1, busy)]);
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn worker(name: usize, tasks: impl IntoIterator<Item = i32>) -> Metadata {
        Metadata {
            url: name.to_string(),
            config_offset: 0,
            jobs: tasks.into_iter().map(|task| Job::task("c", task)).collect(),
        }
    }

    /// Runs a round over twelve tasks, and returns how many each member has then.
    fn round(assignor: &mut Assignor, members: &mut [Metadata], now_ms: i64) -> Vec<usize> {
        let running: Jobs = members
            .iter()
            .flat_map(|member| member.jobs.clone())
            .collect();
        let changes = assignor.assign(&worker(0, 0..12).jobs, members, 100, now_ms);
        for (member, change) in members.iter_mut().zip(changes) {
            assert!(
                change.assigned.is_disjoint(&running),
                "a job would run twice"
            );
            member.jobs = &(&member.jobs - &change.revoked) | &change.assigned;
        }
        members.iter().map(|member| member.jobs.len()).collect()
    }

    #[test]
    fn lost_jobs_wait_for_the_delay_or_for_a_worker() {
        let (assignor, mut members) = (&mut Assignor::default(), [worker(0, []), worker(1, [])]);
        assert_eq!(round(assignor, &mut members, 0), [6, 6]);
        assert_eq!(round(assignor, &mut members[..1], 10), [6]);
        members[1].jobs.clear();
        assert_eq!(round(assignor, &mut members, 20), [6, 6]);
        assert_eq!(round(assignor, &mut members[..1], 30), [6]);
        assert_eq!(round(assignor, &mut members[..1], 129), [6]);
        assert_eq!(round(assignor, &mut members[..1], 130), [12]);
    }

    proptest! {
        #[test]
        fn any_group_is_balanced_after_two_rounds(held in prop::collection::vec(prop::collection::vec(0..15, 0..15), 1..6)) {
            let mut members: Vec<_> = held.into_iter().enumerate().map(|(name, tasks)| worker(name, tasks)).collect();
            let assignor = &mut Assignor::default();
            round(assignor, &mut members, 0);
            let counts = round(assignor, &mut members, 1);
            prop_assert_eq!((counts.iter().sum::<usize>(), assignor.owners.len()), (12, 12));
            prop_assert!(counts.iter().max().unwrap() - counts.iter().min().unwrap() <= 1);
        }
    }
}
