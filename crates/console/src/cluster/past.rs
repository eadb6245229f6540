//! The hour before a user's first sample, worked out from the timestamps of the records.
//!
//! The console has no login of its own, so it cannot sample for a user who is absent. But
//! ListOffsets tells where each log ended at an earlier time, and it does so with the user's own
//! rights. That gives the rates of topics, and the part of a group's lag that is still unread.

use std::collections::{BTreeMap, BTreeSet, HashSet};
use std::sync::Arc;

use klamm_client::{Admin, IsolationLevel, OffsetSpec, TopicPartition};
use klamm_operations::offsets::look_up;
use klamm_operations::time::now_ms;
use tokio::time::timeout;

use super::groups::GroupSample;
use super::history::{History, Series};
use super::{Sample, View};
use crate::limits::{CALL_TIMEOUT, HISTORY, PAST_PARTITIONS_MAX, PAST_RETRIES_MAX, PAST_STEPS};
use crate::problem::Result;

const STEP_MS: i64 = HISTORY.as_millis() as i64 / PAST_STEPS as i64;
const OF_STORED: &str = "from the timestamps of the stored records";
const OF_UNREAD: &str = "only the records that are still unread";

/// The topics and groups whose past was asked for.
#[derive(Default)]
pub(super) struct Asked {
    topics: HashSet<Arc<str>>,
    groups: HashSet<String>,
    /// The retries since the last look-up that succeeded.
    retries: usize,
}

/// The work that follows one sample.
#[derive(Default)]
struct Plan<'s> {
    topics: Vec<(&'s Arc<str>, Vec<TopicPartition>)>,
    groups: Vec<(&'s String, &'s GroupSample)>,
    partitions: BTreeSet<TopicPartition>,
}

/// For each partition and each step, the records that were written after that time.
struct Later {
    times_ms: Vec<i64>,
    records: BTreeMap<TopicPartition, Vec<i64>>,
}

/// Gives a past to all topics and groups of a small cluster, and in a large one to those that pages have shown.
pub(super) async fn fill(view: &View, sample: &Sample) {
    let plan = Plan::new(&mut view.history.lock(), sample);
    if plan.topics.is_empty() && plan.groups.is_empty() {
        return;
    }

    // The client `bulk` has its own connections, so pages do not queue behind these requests.
    let looking = Later::look_up(&view.bulk, sample, &plan.partitions);
    let Ok(Ok(later)) = timeout(CALL_TIMEOUT, looking).await else {
        tracing::debug!("the console's charts lack the time before their first sample");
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
            .set_past(later.rates(partitions), OF_STORED);
    }
    // The cluster's total gets a past only from a plan with all topics, and its lag below only from one with all
    // groups.
    if plan.topics.len() == sample.topics.len() {
        history
            .records
            .set_past(later.rates(&Vec::from_iter(plan.partitions)), OF_STORED);
    }

    // Only unread records tell of a group's past. A group that has none may have lagged a minute ago, so a line at
    // zero would be wrong.
    let lagging: Vec<_> = plan
        .groups
        .iter()
        .filter(|(id, _)| sample.lag(id) > Some(0))
        .collect();
    for (id, group) in &lagging {
        history
            .groups
            .entry((*id).clone())
            .or_default()
            .set_past(later.unread(&[group]), OF_UNREAD);
        // `delays` is the chart of the age of a group's oldest unread record. `behind` returns today's age, and whether
        // it covers all partitions. A record of age 0 has no past to draw.
        if let Some((behind_ms @ 1.., _)) = group.behind() {
            let series: &mut Series = history.delays.entry((*id).clone()).or_default();
            series.set_past(later.ages(behind_ms), OF_UNREAD);
        }
    }
    if !lagging.is_empty() && plan.groups.len() == sample.groups.len() {
        let groups: Vec<_> = lagging.iter().map(|(_, group)| *group).collect();
        history.lag.set_past(later.unread(&groups), OF_UNREAD);
    }
    history.note_partial(sample, now_ms());
}

impl Asked {
    /// Lets the next sample ask for the plan's topics and groups again, unless the retries are used up.
    fn note_failure(&mut self, plan: &Plan<'_>) {
        if self.retries == PAST_RETRIES_MAX {
            return;
        }

        self.retries += 1;
        for (name, _) in &plan.topics {
            self.topics.remove(*name);
        }
        for (id, _) in &plan.groups {
            self.groups.remove(*id);
        }
    }
}

impl<'s> Plan<'s> {
    /// Chooses the topics and groups to look up now, and notes them as asked for. The rest waits for a later
    /// sample.
    fn new(history: &mut History, sample: &'s Sample) -> Self {
        let shown = history.shown();
        let asked = &mut history.asked;
        let mut plan = Self::default();
        let is_wanted =
            |name: &str| sample.partition_count <= PAST_PARTITIONS_MAX || shown.contains(name);
        // Names that are gone are forgotten, which bounds these sets.
        asked.topics.retain(|name| sample.topics.contains_key(name));
        asked.groups.retain(|id| sample.groups.contains_key(id));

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

        for (id, group) in sample.groups.iter().filter(|(id, _)| is_wanted(id)) {
            let partitions = || Vec::from_iter(group.lagging().map(|(name, _)| name.clone()));
            if !asked.groups.contains(id) && plan.admits(sample, &partitions()) {
                asked.groups.insert(id.clone());
                plan.groups.push((id, group));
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

    /// Returns how many of the records that these groups have not read yet existed at each time.
    fn unread(&self, groups: &[&GroupSample]) -> Vec<(i64, f64)> {
        let unread = |step: usize| {
            let lags = groups.iter().flat_map(|group| group.lagging());
            (
                self.times_ms[step],
                lags.map(|(name, lag)| (lag - self.count(name, step)).max(0) as f64)
                    .sum(),
            )
        };
        (0..=PAST_STEPS).map(unread).collect()
    }

    /// Returns the age at each time of a record that has this age now.
    fn ages(&self, age_ms: i64) -> Vec<(i64, f64)> {
        let written_ms = self.times_ms[PAST_STEPS] - age_ms;
        self.times_ms
            .iter()
            .map(|time_ms| (*time_ms, (time_ms - written_ms).max(0) as f64))
            .collect()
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
        let mut asked = Asked::default();
        asked.topics.insert(Arc::from("filled"));

        for _ in 0..=PAST_RETRIES_MAX {
            assert!(asked.topics.insert(name.clone()));
            asked.note_failure(&plan);
        }
        assert!(asked.topics.contains("orders"));
        assert!(asked.topics.contains("filled"));
    }
}
