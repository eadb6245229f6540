//! The hour before a user's first sample, worked out from the timestamps of the records.
//!
//! The console has no login of its own, so it cannot sample for a user who is absent. But
//! ListOffsets tells where each log ended at an earlier time, and it does so with the user's own
//! rights. That gives the rates of topics.
//!
//! A group's lag has no such past. The cluster keeps only its present offsets, and the records that are unread now
//! would draw a rise from zero even for a steady consumer.

use std::collections::{BTreeMap, BTreeSet, HashSet};
use std::sync::Arc;

use klamm_backlog::offsets::look_up;
use klamm_backlog::time::now_ms;
use klamm_client::{Admin, IsolationLevel, OffsetSpec, TopicPartition};
use tokio::time::timeout;

use super::history::History;
use super::{Sample, View};
use crate::limits::{CALL_TIMEOUT, HISTORY, PAST_PARTITIONS_MAX, PAST_RETRIES_MAX, PAST_STEPS};
use crate::problem::Result;

const STEP_MS: i64 = HISTORY.as_millis() as i64 / PAST_STEPS as i64;

/// The topics whose past was asked for.
#[derive(Default)]
pub(super) struct RequestedTopics {
    topics: HashSet<Arc<str>>,
    /// The retries since the last look-up that succeeded.
    retries: usize,
}

/// The work that follows one sample.
#[derive(Default)]
struct Plan<'s> {
    topics: Vec<(&'s Arc<str>, Vec<TopicPartition>)>,
    partitions: BTreeSet<TopicPartition>,
}

/// For each partition and each step, the records that were written after that time.
struct Later {
    times_ms: Vec<i64>,
    records: BTreeMap<TopicPartition, Vec<i64>>,
}

/// Gives a past to all topics of a small cluster, and in a large one to those that pages have shown.
pub(super) async fn fill(view: &View, sample: &Sample) {
    let plan = Plan::new(&mut view.history.lock(), sample);
    if plan.topics.is_empty() {
        return;
    }

    // The client `bulk` has its own connections, so pages do not queue behind these requests.
    let looking = Later::look_up(&view.bulk, sample, &plan.partitions);
    let Ok(Ok(later)) = timeout(CALL_TIMEOUT, looking).await else {
        tracing::debug!(
            "could not backfill the console's charts for the time before the first sample"
        );
        view.history.lock().asked.note_failure(&plan);
        return;
    };

    let mut history = view.history.lock();
    history.asked.retries = 0;
    for (name, partitions) in &plan.topics {
        history
            .topics
            .entry(name.to_string())
            .or_default()
            .set_past(later.rates(partitions));
    }
    // The cluster's total gets a past only from a plan with all topics.
    if plan.topics.len() == sample.topics.len() {
        history
            .records
            .set_past(later.rates(&Vec::from_iter(plan.partitions)));
    }
}

impl RequestedTopics {
    /// Lets the next sample ask for the plan's topics again, unless the retries are used up.
    fn note_failure(&mut self, plan: &Plan<'_>) {
        if self.retries == PAST_RETRIES_MAX {
            return;
        }

        self.retries += 1;
        for (name, _) in &plan.topics {
            self.topics.remove(*name);
        }
    }
}

impl<'s> Plan<'s> {
    /// Chooses the topics to look up now, and notes them as asked for. The rest waits for a later
    /// sample.
    fn new(history: &mut History, sample: &'s Sample) -> Self {
        let shown = history.shown();
        let asked = &mut history.asked;
        let mut plan = Self::default();
        let is_wanted =
            |name: &str| sample.partition_count <= PAST_PARTITIONS_MAX || shown.contains(name);
        // Names that are gone are forgotten, which bounds these sets.
        asked.topics.retain(|name| sample.topics.contains_key(name));

        for (name, topic) in sample.topics.iter().filter(|(name, _)| is_wanted(name)) {
            if asked.topics.contains(name) {
                continue;
            }
            let partition = |partition| TopicPartition {
                topic: name.clone(),
                partition,
            };
            let partitions: Vec<_> = (0..topic.partition_count() as i32).map(partition).collect();
            if plan.admits(sample, &partitions) {
                asked.topics.insert(name.clone());
                plan.topics.push((name, partitions));
            }
        }

        plan
    }

    /// Takes all of these partitions or none, since a part would draw too low a line.
    fn admits(&mut self, sample: &Sample, partitions: &[TopicPartition]) -> bool {
        let added = partitions
            .iter()
            .filter(|name| !self.partitions.contains(name))
            .count();
        let is_admitted = self.partitions.len() + added <= PAST_PARTITIONS_MAX
            && partitions
                .iter()
                .all(|name| sample.partition(name).end.is_some());
        if is_admitted {
            self.partitions.extend(partitions.iter().cloned());
        }
        is_admitted
    }
}

impl Later {
    async fn look_up(
        admin: &Admin,
        sample: &Sample,
        partitions: &BTreeSet<TopicPartition>,
    ) -> Result<Self> {
        let first_ms = now_ms() - PAST_STEPS as i64 * STEP_MS;
        let times_ms: Vec<_> = (0..=PAST_STEPS as i64)
            .map(|step| first_ms + step * STEP_MS)
            .collect();

        // The last time is the present, whose counts stay 0 without a request.
        let mut records = BTreeMap::<_, Vec<i64>>::new();
        let mut active: Vec<_> = partitions.iter().cloned().collect();
        for (step, time_ms) in times_ms[..PAST_STEPS].iter().enumerate() {
            // A partition without a record after one time has none after a later one, and is not asked again.
            let spec = OffsetSpec::Timestamp(*time_ms);
            let offsets = look_up(admin, &active, spec, IsolationLevel::ReadUncommitted).await?;
            active.retain(|name| offsets.contains_key(name));
            for (name, offset) in offsets {
                // The sample's end is older than this answer, so the offset may be beyond it.
                let count = sample
                    .partition(&name)
                    .end
                    .map_or(0, |end| (end - offset).max(0));
                records
                    .entry(name)
                    .or_insert_with(|| vec![0; PAST_STEPS + 1])[step] = count;
            }
            if active.is_empty() {
                break;
            }
        }
        Ok(Self { times_ms, records })
    }

    fn count(&self, partition: &TopicPartition, step: usize) -> i64 {
        self.records.get(partition).map_or(0, |counts| counts[step])
    }

    /// Returns the records per second of each step, at its end.
    fn rates(&self, partitions: &[TopicPartition]) -> Vec<(i64, f64)> {
        let rate = |step: usize| {
            let written = partitions
                .iter()
                .map(|name| self.count(name, step - 1) - self.count(name, step));
            (
                self.times_ms[step],
                written.sum::<i64>().max(0) as f64 * 1000.0 / STEP_MS as f64,
            )
        };
        (1..=PAST_STEPS).map(rate).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_failed_plan_is_asked_for_again_a_few_times() {
        let name: Arc<str> = Arc::from("orders");
        let plan = Plan {
            topics: vec![(&name, Vec::new())],
            ..Plan::default()
        };
        let mut asked = RequestedTopics::default();
        asked.topics.insert(Arc::from("filled"));

        for _ in 0..=PAST_RETRIES_MAX {
            assert!(asked.topics.insert(name.clone()));
            asked.note_failure(&plan);
        }
        assert!(asked.topics.contains("orders"));
        assert!(asked.topics.contains("filled"));
    }
}
