//! Jobs: large assignments and regular expression lookups, which run outside the shard's lock.
//!
//! A member's request skips work of more than
//! [`inline_work_max`](crate::GroupSettings::inline_work_max). The caller then takes it with
//! [`Shard::take_job`] or [`Shard::take_assignment_job`], runs it on any thread, and returns the
//! result to [`Shard::finish_job`].
//!
//! Whether a job is due follows from the stored group alone. So a job that is dropped, outdated or
//! rejected by the log is simply due again after the next heartbeat.

use std::sync::Arc;

use super::share::write_unanswered;
use super::{Group, Shard};
use crate::assignor::ConsumerAssignor;
use crate::cluster::ClusterView;
use crate::consumer::{self, GroupContext, RegexRefresh};
use crate::job_slot::JobTicket;
use crate::moment::Moment;
use crate::new_target::NewTarget;
use crate::share::{self, Intervals};
use crate::step::Step;
use crate::streams::{AssignorInput, Tasks};

/// A computation on snapshots of one group and of the cluster's metadata.
#[derive(Debug)]
pub struct GroupJob {
    group_id: Arc<str>,
    ticket: JobTicket,
    cluster: ClusterView,
    taken_at: Moment,
    work: Work,
}

/// The result of a [`GroupJob`].
#[derive(Debug)]
pub struct GroupJobResult {
    group_id: Arc<str>,
    ticket: JobTicket,
    outcome: Outcome,
}

#[derive(Debug)]
enum Work {
    Regexes(consumer::StoredConsumerGroup),
    ConsumerTarget(consumer::StoredConsumerGroup, ConsumerAssignor),
    ShareTarget(share::StoredShareGroup),
    StreamsTarget(Box<AssignorInput>),
}

#[derive(Debug)]
enum Outcome {
    Regexes(RegexRefresh),
    Target(NewTarget),
    StreamsTarget(NewTarget<Tasks>),
}

/// The work that a job may do.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Scope {
    Everything,
    /// A regular expression lookup needs the permissions of a member, which the caller lacks.
    AssignmentOnly,
}

impl GroupJob {
    /// Computes the result. `may_see` says which topics the member that the job was taken for may
    /// know of, for regular expressions.
    #[must_use]
    pub fn run(self, may_see: &dyn Fn(&str) -> bool) -> GroupJobResult {
        let outcome = match &self.work {
            Work::Regexes(state) => {
                let draft = consumer::Draft::of(&self.group_id, state);
                Outcome::Regexes(draft.resolve_regexes(
                    &self.cluster,
                    self.taken_at.wall_ms,
                    may_see,
                ))
            }
            Work::ConsumerTarget(state, assignor) => {
                let draft = consumer::Draft::of(&self.group_id, state);
                Outcome::Target(draft.new_target(&self.cluster, *assignor))
            }
            Work::ShareTarget(state) => {
                let draft = share::Draft::of(&self.group_id, state);
                Outcome::Target(draft.new_target(&self.cluster))
            }
            Work::StreamsTarget(input) => Outcome::StreamsTarget(input.new_target()),
        };
        GroupJobResult {
            group_id: self.group_id,
            ticket: self.ticket,
            outcome,
        }
    }
}

impl Shard {
    /// Returns the work that a heartbeat of the consumer or share protocol has skipped. `None` if
    /// there is none, or if the group's previous job is still running.
    pub fn take_job(&mut self, group_id: &str, member_id: &str, now: Moment) -> Option<GroupJob> {
        let is_member = match self.groups.get(group_id)? {
            Group::Consumer(group) => group.knows_member(member_id),
            Group::Share(group) => group.knows_member(member_id),
            Group::Classic(_) | Group::Streams(_) => false,
        };
        if !is_member {
            return None;
        }
        self.take_due_job(group_id, Scope::Everything, now)
    }

    /// Returns the group of the last request, if that may have skipped an assignment: a heartbeat
    /// of a streams group, or a JoinGroup or Heartbeat to a consumer group.
    pub fn take_job_candidate(&mut self) -> Option<Arc<str>> {
        self.job_candidate.take()
    }

    /// Like [`Self::take_job`], for a group from [`Self::take_job_candidate`] once the request's
    /// records are appended. The job never looks up regular expressions.
    pub fn take_assignment_job(&mut self, group_id: &str, now: Moment) -> Option<GroupJob> {
        self.take_due_job(group_id, Scope::AssignmentOnly, now)
    }

    fn take_due_job(&mut self, group_id: &str, scope: Scope, now: Moment) -> Option<GroupJob> {
        if self.unavailable().is_some() {
            return None;
        }

        let mut surroundings = GroupContext {
            now,
            settings: &self.settings,
            cluster: &mut self.cluster,
        };
        let (work, slot) = match self.groups.get_mut(group_id)? {
            Group::Consumer(group) if group.job.is_free() => {
                let work = consumer_work(group.draft(), &surroundings, scope)?;
                (work, &mut group.job)
            }
            Group::Streams(group) if group.job.is_free() => {
                let input = group.large_assignment(&mut surroundings)?;
                (Work::StreamsTarget(Box::new(input)), &mut group.job)
            }
            Group::Share(group) if group.job.is_free() => {
                let intervals =
                    Intervals::of(group_id, surroundings.settings, surroundings.cluster);
                (share_work(group.draft(), &intervals, now)?, &mut group.job)
            }
            _ => return None,
        };
        Some(GroupJob {
            group_id: group_id.into(),
            ticket: slot.occupy(),
            cluster: self.cluster.snapshot(),
            taken_at: now,
            work,
        })
    }

    /// Writes a job's result, unless it is outdated. Members learn of it with their next heartbeat.
    pub fn finish_job(&mut self, result: GroupJobResult, now: Moment) -> Step<'static> {
        let records = match (self.groups.get(&result.group_id), result.outcome) {
            (Some(Group::Consumer(group)), Outcome::Regexes(refresh))
                if group.job.is_occupied_by(&result.ticket) =>
            {
                group.draft().adopt_regexes(&mut self.cluster, refresh)
            }
            (Some(Group::Consumer(group)), Outcome::Target(target))
                if group.job.is_occupied_by(&result.ticket) =>
            {
                group.draft().target_records(target, now)
            }
            (Some(Group::Share(group)), Outcome::Target(target))
                if group.job.is_occupied_by(&result.ticket) =>
            {
                group.draft().target_records(target, now)
            }
            (Some(Group::Streams(group)), Outcome::StreamsTarget(target))
                if group.job.is_occupied_by(&result.ticket) =>
            {
                group.draft().target_records(target, now)
            }
            _ => Vec::new(),
        };
        write_unanswered(records)
    }
}

fn consumer_work(
    draft: consumer::Draft<'_>,
    surroundings: &GroupContext<'_>,
    scope: Scope,
) -> Option<Work> {
    // A classic heartbeat computes no assignment. Without a job, even a small group of only classic
    // members would not be assigned again after one has left.
    if draft.is_assignment_due(surroundings)
        && (draft.is_assignment_large(surroundings) || draft.has_only_classic_members())
    {
        let assignor = draft.assignor(surroundings);
        return Some(Work::ConsumerTarget(draft.into_state(), assignor));
    }

    // A new expression has no stored topics, which makes the group stale without the flag.
    let is_due = scope == Scope::Everything
        && draft.is_regex_lookup_large(surroundings)
        && draft.are_regexes_stale(surroundings, /* is_new */ false);
    is_due.then(|| Work::Regexes(draft.into_state()))
}

fn share_work(draft: share::Draft<'_>, intervals: &Intervals, now: Moment) -> Option<Work> {
    let is_due = draft.is_assignment_due(intervals, now) && draft.is_assignment_large(intervals);
    is_due.then(|| Work::ShareTarget(draft.into_state()))
}
