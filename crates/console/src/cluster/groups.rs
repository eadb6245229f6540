//! Groups from sample to sample: how far behind they are, how fast they read, and whether they have stopped.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use klamm_backlog::time::now_ms;
use klamm_client::{AclOperation, Admin, GroupListing, TopicPartition};
use klamm_operations::lag::{self, Position};
use tokio::time::Instant;

use crate::limits::{AGES_OF_GROUP_MAX, AGES_OF_SAMPLE_MAX};
use crate::problem::Result;

/// Consumers that assign their partitions themselves are not members, and commit every 5 s by
/// default.
const DESERTED_AFTER: Duration = Duration::from_secs(15);
const STUCK_AFTER: Duration = Duration::from_secs(60);
/// The default of `max.poll.interval.ms`.
const STUCK_BEHIND_MS: i64 = 300_000;

pub(crate) struct GroupSample {
    pub(crate) state: String,
    pub(crate) is_streams: bool,
    /// The lag, by topic. It may lack partitions whose lag is unknown, but is never 0 then.
    pub(crate) lags: BTreeMap<Arc<str>, i64>,
    /// Offsets committed per second, by topic.
    pub(crate) rates: BTreeMap<Arc<str>, f64>,
    /// Whether `lags` lacks a partition that the group consumes.
    pub(super) is_partial: bool,
    marks: BTreeMap<TopicPartition, Mark>,
    seen: Instant,
    unsettled_since: Option<Instant>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum GroupFault {
    /// It has no members, commits nothing, and its topics get records.
    Deserted,
    /// It has members, and a partition with old records does not move.
    Stuck,
    Rebalancing,
}

/// A committed offset, and since when it has stood still.
struct Mark {
    position: Position,
    still_since: Instant,
    /// The end of the partition at that time. The lag need not grow with it, since retention takes records away.
    end_then: Option<i64>,
    /// The timestamp of the record at the offset.
    oldest_ms: Option<i64>,
}

impl GroupSample {
    /// Compares a group's committed offsets with `before`, its previous sample, for its rates and its standstills.
    pub(super) fn new(
        group: &GroupListing,
        positions: Vec<Position>,
        before: Option<&Self>,
        now: Instant,
    ) -> Self {
        // Older brokers list a group without a state. Any state but these counts as a rebalance.
        let is_settled = matches!(&*group.state, "Stable" | "Empty" | "Dead" | "");
        let mut sample = Self {
            state: group.state.clone(),
            is_streams: group.kind.eq_ignore_ascii_case("streams"),
            lags: BTreeMap::new(),
            rates: BTreeMap::new(),
            is_partial: false,
            marks: BTreeMap::new(),
            seen: now,
            unsettled_since: (!is_settled).then(|| {
                before
                    .and_then(|earlier| earlier.unsettled_since)
                    .unwrap_or(now)
            }),
        };

        let mut partial_topics = Vec::new();
        for position in positions {
            // The lag is unknown if the committed offset or the partition's end is.
            let Some(lag) = position.lag else {
                if position.end != Some(0) {
                    partial_topics.push(position.partition.topic);
                }
                continue;
            };
            let name = position.partition.clone();
            *sample.lags.entry(name.topic.clone()).or_default() += lag;
            let mut mark = Mark {
                still_since: now,
                end_then: position.end,
                oldest_ms: None,
                position,
            };

            if let Some((before, old)) =
                before.and_then(|earlier| Some((earlier, earlier.marks.get(&name)?)))
            {
                let read = mark
                    .position
                    .offset
                    .zip(old.position.offset)
                    .map_or(0, |(now, then)| now.saturating_sub(then));
                // An offset that was reset backwards counts as no reading.
                *sample.rates.entry(name.topic.clone()).or_default() +=
                    read.max(0) as f64 / (now - before.seen).as_secs_f64();
                // The standstill goes on. For a group with members, the time in which there was nothing to read
                // does not count.
                if read == 0 && (old.is_lagging() || group.state == "Empty") {
                    mark.still_since = old.still_since;
                    mark.end_then = old.end_then;
                    mark.oldest_ms = old.oldest_ms;
                }
            }

            sample.marks.insert(name, mark);
        }

        sample.is_partial = !partial_topics.is_empty();
        sample
            .lags
            .retain(|topic, lag| *lag > 0 || !partial_topics.contains(topic));
        sample
    }

    /// Returns the sum of the known lags. `None` if there is none, or if the sum is 0 but lacks a partition.
    pub(super) fn lag(&self) -> Option<i64> {
        let sum = self.lags.values().copied().reduce(i64::saturating_add)?;
        (sum > 0 || !self.is_partial).then_some(sum)
    }

    /// Returns the age of the oldest unread record, and whether that of every lagging partition is known.
    pub(crate) fn behind(&self) -> Option<(i64, bool)> {
        let ages = || {
            self.marks
                .values()
                .filter(|mark| mark.is_lagging())
                .map(|mark| mark.position.behind_ms)
        };
        match ages().max() {
            None => (!self.marks.is_empty() && !self.is_partial).then_some((0, true)),
            Some(oldest) => Some((oldest?, ages().all(|age| age.is_some()))),
        }
    }

    pub(crate) fn behind_in(&self, partition: &TopicPartition) -> Option<i64> {
        self.marks.get(partition)?.position.behind_ms
    }

    pub(crate) fn fault(&self) -> Option<GroupFault> {
        let is_still = |mark: &Mark, time| self.seen - mark.still_since >= time;
        let is_falling = |mark: &Mark| mark.is_lagging() && mark.position.end > mark.end_then;
        let is_old = |mark: &Mark| {
            mark.position
                .behind_ms
                .map_or(is_falling(mark), |ms| ms >= STUCK_BEHIND_MS)
        };

        let marks = || self.marks.values();
        if self.state == "Empty" {
            let is_deserted =
                marks().all(|mark| is_still(mark, DESERTED_AFTER)) && marks().any(is_falling);
            is_deserted.then_some(GroupFault::Deserted)
        } else if self
            .unsettled_since
            .is_some_and(|since| self.seen - since >= STUCK_AFTER)
        {
            Some(GroupFault::Rebalancing)
        } else {
            marks()
                .any(|mark| mark.is_lagging() && is_still(mark, STUCK_AFTER) && is_old(mark))
                .then_some(GroupFault::Stuck)
        }
    }
}

impl Mark {
    fn is_lagging(&self) -> bool {
        self.position.lag > Some(0)
    }
}

/// Finds how old the unread records are. Each age costs a fetch, so the first groups and their partitions with
/// the most lag come first, and an offset that stands still is fetched once.
pub(super) async fn measure_ages(
    admin: &Admin,
    groups: &mut [(String, GroupSample)],
) -> Result<()> {
    let now_ms = now_ms();
    let mut wanted = Vec::new();
    for (_, group) in groups {
        let mut own = Vec::new();
        for mark in group.marks.values_mut() {
            match mark.oldest_ms {
                _ if !mark.is_lagging() => mark.position.behind_ms = Some(0),
                Some(oldest_ms) => mark.position.behind_ms = Some((now_ms - oldest_ms).max(0)),
                None => own.push(mark),
            }
        }
        own.sort_by_key(|mark| std::cmp::Reverse(mark.position.lag));
        wanted.extend(own.into_iter().take(AGES_OF_GROUP_MAX));
    }
    wanted.truncate(AGES_OF_SAMPLE_MAX);
    if wanted.is_empty() {
        return Ok(());
    }

    // A fetch without the right would put a denial into the brokers' audit log with every sample.
    let topics: Vec<_> = wanted
        .iter()
        .map(|mark| mark.position.partition.topic.to_string())
        .collect();
    // The answer has one entry for each name, in the order of `wanted`.
    let mut rights = admin
        .authorized_operations_on_names(&topics)
        .await?
        .into_iter();
    wanted.retain(|_| {
        rights
            .next()
            .is_some_and(|rights| rights.contains(&AclOperation::Read))
    });

    let mut positions: Vec<_> = wanted.iter().map(|mark| mark.position.clone()).collect();
    // This fetches the record at each offset, and sets `behind_ms` to its age.
    lag::with_times(admin, &mut positions, now_ms).await?;
    for (mark, position) in wanted.into_iter().zip(positions) {
        // An age of 0 means that only transaction markers are left, and says nothing about the next record.
        mark.oldest_ms = position
            .behind_ms
            .filter(|ms| *ms > 0)
            .map(|ms| now_ms - ms);
        mark.position = position;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the fault after samples of seconds, committed offset and end offset.
    fn fault(state: &str, samples: &[(u64, i64, i64)]) -> Option<GroupFault> {
        let (began, text) = (Instant::now(), String::new);
        let group = GroupListing {
            id: text(),
            protocol_type: text(),
            state: state.into(),
            kind: text(),
            coordinator: 1,
        };
        let last = samples
            .iter()
            .fold(None, |before, &(seconds, offset, end)| {
                let position = Position::new(
                    TopicPartition::new("t", 0),
                    Some(offset),
                    Some(end),
                    Some(end - offset),
                );
                Some(GroupSample::new(
                    &group,
                    vec![position],
                    before.as_ref(),
                    began + Duration::from_secs(seconds),
                ))
            });
        last?.fault()
    }

    #[test]
    fn only_a_group_that_stands_still_while_records_arrive_has_a_fault() {
        assert_eq!(
            fault("Empty", &[(0, 5, 5), (20, 5, 9)]),
            Some(GroupFault::Deserted)
        );
        assert_eq!(fault("Empty", &[(0, 5, 9), (20, 5, 9)]), None);
        assert_eq!(fault("Empty", &[(0, 5, 9), (20, 6, 90)]), None);
        assert_eq!(
            fault("Stable", &[(0, 5, 6), (70, 5, 9)]),
            Some(GroupFault::Stuck)
        );
        assert_eq!(fault("Stable", &[(0, 5, 5), (70, 5, 5), (72, 5, 9)]), None);
        assert_eq!(
            fault("PreparingRebalance", &[(0, 5, 5), (70, 5, 5)]),
            Some(GroupFault::Rebalancing)
        );
    }
}
