//! The state of an inbox, computed from the committed state, the inbox itself and the present time.
//!
//! An inbox is a topic of records for later delivery. Its scheduler reads them as a group, deletes what it has read,
//! and commits `Totals` for each partition: its counters, and the offset that it has read up to.

use std::collections::{BTreeMap, BTreeSet};

use klamm_client::{
    Admin, AdminError, ErrorCode, IsolationLevel, OffsetSpec, Topic, TopicPartition,
};

use super::format::Totals;
use super::reading::{find_inbox, totals};
use super::{Inbox, check};
use crate::age::age_ms;
use crate::offsets::look_up;
use crate::topics::partitions_of;
use crate::{Error, Operation};

/// An inbox is late if a record is overdue, or unread, for longer. A standby takes over within half of it.
const LATENESS_MS_MAX: i64 = 10_000;
/// A loss of records stays among the problems for a week.
const LOSS_SHOWN_MS: i64 = 7 * 24 * 60 * 60 * 1000;

/// The figures of an inbox. The counts are sums over its life and its partitions.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Schedule {
    /// The inbox's name.
    pub inbox: String,
    /// The topic that gets the records; `None` for an inbox with an unusual name that nobody has read yet.
    pub target: Option<String>,
    /// The number of running schedulers.
    pub schedulers: usize,
    /// The records that the scheduler has read, and not delivered yet.
    pub pending: u64,
    /// When the first of them is due.
    pub next_due_ms: Option<i64>,
    /// How long that record has been overdue.
    pub lateness_ms: i64,
    /// The offsets of the inbox that the scheduler has not read.
    pub unread: i64,
    /// The age of the oldest unread record.
    pub unread_age_ms: i64,
    /// Records that went to the target.
    pub delivered: u64,
    /// Records that a later one with their id has replaced.
    pub replaced: u64,
    /// Records that were cancelled.
    pub cancelled: u64,
    /// Cancellations that found no pending record.
    pub missed_cancellations: u64,
    /// Records that went to the dead letters.
    pub dead_letters: u64,
    /// Pending records and unread offsets that were deleted, and not by the scheduler, or skipped for lack of totals.
    pub lost: u64,
    /// What the scheduler reports, and recent losses.
    pub problems: Vec<String>,
    /// What is wrong with the topics; [`create`](super::create) corrects it.
    pub faults: Vec<String>,
}

/// An inbox's state in one word.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum State {
    /// Records are read and delivered in time.
    Ok,
    /// A record is overdue or unread, and the scheduler names no reason.
    Late,
    /// There is a problem or a fault.
    Failing,
    /// No scheduler runs.
    Unserved,
}

impl State {
    /// All states.
    pub const ALL: [Self; 4] = [Self::Ok, Self::Late, Self::Failing, Self::Unserved];

    /// Returns `ok`, `late`, `failing` or `unserved`.
    pub fn name(self) -> &'static str {
        match self {
            Self::Ok => "ok",
            Self::Late => "late",
            Self::Failing => "failing",
            Self::Unserved => "unserved",
        }
    }
}

impl Schedule {
    /// Returns the state.
    pub fn state(&self) -> State {
        if self.schedulers == 0 {
            State::Unserved
        } else if !self.problems.is_empty() || !self.faults.is_empty() {
            State::Failing
        } else if self.lateness_ms.max(self.unread_age_ms) > LATENESS_MS_MAX {
            State::Late
        } else {
            State::Ok
        }
    }

    fn add(&mut self, totals: &Totals, now_ms: i64) {
        self.target = Some(totals.target.clone());
        self.pending += totals.pending;
        self.next_due_ms = self
            .next_due_ms
            .into_iter()
            .chain(totals.next.map(|next| next.time()))
            .min();
        self.lateness_ms = self
            .next_due_ms
            .map_or(0, |due_ms| now_ms.saturating_sub(due_ms).max(0));

        self.delivered += totals.delivered;
        self.replaced += totals.replaced;
        self.cancelled += totals.cancelled;
        self.missed_cancellations += totals.missed_cancellations;
        self.dead_letters += totals.dead_letters;
        self.lost += totals.lost;

        if let Some(problem) = &totals.problem
            && !self.problems.contains(problem)
        {
            self.problems.push(problem.clone());
        }
    }
}

/// Describes an inbox at this time. It needs Describe on the group, and Read on the inbox and its totals.
pub fn describe<'a>(admin: &'a Admin, inbox: &'a Inbox, now_ms: i64) -> Operation<'a, Schedule> {
    Box::pin(async move {
        let topic = find_inbox(admin, inbox).await?;
        let mut schedule = Schedule {
            inbox: inbox.name().to_owned(),
            target: inbox.usual_target().map(str::to_owned),
            schedulers: schedulers(admin, inbox).await?,
            faults: check(admin, inbox).await?,
            ..Schedule::default()
        };

        // The starts come before the positions, so that the scheduler's own deletions do not look like a loss.
        let partitions = partitions_of(&topic);
        let isolation = IsolationLevel::ReadUncommitted;
        let starts = look_up(admin, &partitions, OffsetSpec::Earliest, isolation).await?;
        let totals = totals(admin, inbox).await?;
        let committed = committed_offsets(admin, inbox, &topic).await?;
        let ends = look_up(admin, &partitions, OffsetSpec::Latest, isolation).await?;

        for of_partition in totals.values() {
            schedule.add(of_partition, now_ms);
        }

        let mut is_loss_recent = totals
            .values()
            .any(|totals| totals.lost > 0 && now_ms - totals.lost_at_ms < LOSS_SHOWN_MS);
        let mut is_age_unknown = false;
        for (partition, end) in &ends {
            let start = starts.get(partition).copied().unwrap_or(0);
            let read = totals
                .get(&partition.partition)
                .map(|totals| totals.read_offset);
            // The position is the next offset that the scheduler reads. Its totals still have it if the group's offsets
            // are gone. Offsets between it and the log start were deleted unread.
            let position = committed.get(partition).copied().or(read).unwrap_or(start);
            if position < start {
                schedule.lost += (start - position) as u64;
                is_loss_recent = true;
            }

            // A position beyond the end is that of an earlier inbox with this name.
            let position = if position > *end {
                start
            } else {
                position.max(start)
            };
            schedule.unread += end - position;
            if position < *end {
                let age_ms = age_ms(admin, &topic, partition, position, *end, now_ms).await;
                schedule.unread_age_ms = schedule.unread_age_ms.max(age_ms.unwrap_or(0));
                is_age_unknown |= age_ms.is_none();
            }
        }

        // Without the age, a scheduler that has stopped reading would look healthy.
        if is_age_unknown {
            let problem = "the age of the unread records is unknown; the Read permission on the inbox topic may be \
                missing";
            schedule.problems.push(problem.to_owned());
        }
        if is_loss_recent {
            let lost = schedule.lost;
            schedule.problems.push(format!(
                "up to {lost} delayed records were lost before delivery: they were skipped, or deleted from the \
                 scheduler's inbox topic or changelog"
            ));
        }
        Ok(schedule)
    })
}

/// Returns the number of schedulers that serve an inbox.
pub async fn schedulers(admin: &Admin, inbox: &Inbox) -> Result<usize, Error> {
    count_schedulers(admin, inbox, |_| true).await
}

/// Returns the number of an inbox's schedulers whose client id `counts`.
pub async fn count_schedulers(
    admin: &Admin,
    inbox: &Inbox,
    counts: fn(&str) -> bool,
) -> Result<usize, Error> {
    match admin.describe_streams_application(inbox.name()).await {
        Ok(group) => Ok(group
            .members
            .iter()
            .filter(|member| counts(&member.client_id))
            .map(|member| &member.process_id)
            .collect::<BTreeSet<_>>()
            .len()),
        Err(AdminError::Refused { refusal, .. })
            if refusal.code == ErrorCode::GROUP_ID_NOT_FOUND =>
        {
            Ok(0)
        }
        Err(error) => Err(error.into()),
    }
}

pub(super) async fn committed_offsets(
    admin: &Admin,
    inbox: &Inbox,
    topic: &Topic,
) -> Result<BTreeMap<TopicPartition, i64>, Error> {
    let offsets = admin
        .list_group_offsets(inbox.name(), Some(&partitions_of(topic)))
        .await?;
    Ok(offsets
        .into_iter()
        .map(|(partition, committed)| (partition, committed.offset))
        .collect())
}
