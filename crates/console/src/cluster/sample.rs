//! One look at the cluster's offsets, sizes and lags.
//!
//! Kafka's protocol has no call for throughput. Rates are the growth of end offsets and of log sizes between
//! two samples, which works with any cluster.

use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;
use std::time::Duration;

use klamm_backlog::offsets::GroupOffsets;
use klamm_client::{AclOperation, Admin, LogDir, OffsetSpec, Quorum, Topic, TopicPartition, Uuid};
use klamm_operations::health::{self, Expectations};
use klamm_operations::lag::Position;
use tokio::time::Instant;

use super::groups::{GroupSample, measure_ages};
use super::nodes::Nodes;
use super::{View, led_partitions, list_offsets};
use crate::limits::{
    CALL_PARTITIONS_MAX, CALL_TIMEOUT, FRESH_PAUSES_MAX, SAMPLED_NAMES_MAX, SLOW_PATIENCE,
    sample_pause,
};
use crate::problem::{Problem, Result};

#[derive(Default)]
pub(crate) struct Sample {
    began: Option<Instant>,
    ended: Option<Instant>,
    pub(super) partition_count: usize,
    pub(crate) topics: HashMap<Arc<str>, TopicSample>,
    pub(crate) groups: BTreeMap<String, GroupSample>,
    /// It needs DESCRIBE_CONFIGS on the cluster.
    pub(crate) nodes: Nodes,
    /// The number of groups, sampled or not; `None` if they could not be listed.
    pub(crate) group_count: Option<usize>,
    /// Log directories without their replicas, and the bytes in each. They need DESCRIBE on the cluster.
    pub(crate) log_dirs: BTreeMap<i32, Vec<(LogDir, i64)>>,
    pub(crate) lacks_quorum: bool,
    pub(crate) quorum: Option<Quorum>,
    /// Moves under way and `min.insync.replicas`. They need DESCRIBE on the cluster too.
    pub(crate) expectations: Expectations,
}

pub(crate) struct TopicSample {
    id: Uuid,
    partitions: Vec<PartitionSample>,
    pub(crate) records_per_second: Option<f64>,
    pub(crate) bytes_per_second: Option<f64>,
}

#[derive(Clone, Copy, Default)]
pub(crate) struct PartitionSample {
    pub(crate) start: Option<i64>,
    pub(crate) end: Option<i64>,
    /// The size of the largest replica.
    pub(crate) bytes: Option<i64>,
}

impl Sample {
    /// Takes a sample, with the rates since `before`. It uses `view.bulk`, the admin client for calls about all
    /// partitions.
    pub(super) async fn take(view: &View, before: &Self) -> Result<Self> {
        let topics = view.topics().await?;
        let mut sample = Self {
            began: Some(Instant::now()),
            ..Self::default()
        };
        sample.topics = topics
            .iter()
            .map(|topic| (topic.name.clone(), TopicSample::new(topic)))
            .collect();

        // A lost leader leaves its figures out, but must not hide the state of the disks and of the
        // quorum.
        if let Err(problem) = sample.read_offsets(&view.bulk, &topics).await {
            tracing::debug!("the console could not sample offsets: {}", problem.text);
        }

        // Asking without the right would put a denial into the brokers' audit log with every sample.
        let rights = view.bulk.authorized_cluster_operations().await?;
        if rights.contains(&AclOperation::DescribeConfigs) {
            // The sample is of use without the brokers' own reports, so a failure only leaves them out.
            sample.nodes = Nodes::read(&view.bulk, &before.nodes)
                .await
                .unwrap_or_default();
        }
        // The brokers list no rights at all for a user without DESCRIBE.
        if !rights.is_empty() {
            sample.read_sizes(&view.bulk).await?;
            let quorum = view
                .forwarded
                .describe_quorum()
                .await
                .map_err(Problem::from);
            // A problem has an HTTP status. A server error means that the cluster has failed to answer, and is no
            // denial.
            sample.lacks_quorum = quorum
                .as_ref()
                .is_err_and(|problem| problem.status.is_server_error());
            sample.quorum = quorum.ok();
            sample.read_expectations(view, &topics).await;
        }

        sample.read_lags(view, before).await;
        sample.derive_rates(before);
        sample.ended = Some(Instant::now());
        Ok(sample)
    }

    pub(super) fn pause(&self) -> Duration {
        sample_pause(self.partition_count, self.groups.len())
    }

    /// Returns how long a page waits for the next sample. That of a large cluster takes too long to wait for.
    pub(super) fn patience(&self) -> Duration {
        if self.partition_count >= CALL_PARTITIONS_MAX {
            Duration::ZERO
        } else {
            SLOW_PATIENCE
        }
    }

    /// Whether every group that should have been sampled was.
    pub(crate) fn has_groups(&self) -> bool {
        self.group_count
            .is_some_and(|count| self.groups.len() == count.min(SAMPLED_NAMES_MAX))
    }

    /// Whether a sample was taken at all.
    pub(crate) fn exists(&self) -> bool {
        self.ended.is_some()
    }

    /// Whether the sample is recent enough to describe the cluster now. During an outage the next one can take long.
    pub(crate) fn is_fresh(&self) -> bool {
        self.ended
            .is_some_and(|ended| ended.elapsed() <= self.pause() * FRESH_PAUSES_MAX)
    }

    /// Returns a sample of a cluster without topics and groups.
    #[cfg(test)]
    pub(crate) fn of_idle_cluster() -> Self {
        Self {
            ended: Some(Instant::now()),
            group_count: Some(0),
            ..Self::default()
        }
    }

    pub(super) fn is_due(&self) -> bool {
        self.ended
            .is_none_or(|ended| ended.elapsed() > self.pause())
    }

    pub(crate) fn partition(&self, name: &TopicPartition) -> PartitionSample {
        let found = self
            .topics
            .get(&name.topic)
            .and_then(|topic| topic.partitions.get(name.partition as usize));
        found.copied().unwrap_or_default()
    }

    /// `None` for a group that is not sampled, or whose lag is unknown.
    pub(crate) fn lag(&self, group: &str) -> Option<i64> {
        self.groups.get(group)?.lag()
    }

    fn update(&mut self, name: &TopicPartition, change: impl FnOnce(&mut PartitionSample)) {
        let topic = self.topics.get_mut(&name.topic);
        if let Some(partition) =
            topic.and_then(|topic| topic.partitions.get_mut(name.partition as usize))
        {
            change(partition);
        }
    }

    async fn read_offsets(&mut self, admin: &Admin, topics: &[Arc<Topic>]) -> Result<()> {
        let partitions: Vec<_> = topics
            .iter()
            .flat_map(|topic| led_partitions(topic))
            .collect();
        self.partition_count = partitions.len();
        for chunk in partitions.chunks(CALL_PARTITIONS_MAX) {
            for (name, offset) in list_offsets(admin, chunk, OffsetSpec::Earliest).await? {
                self.update(&name, |partition| partition.start = Some(offset));
            }
            for (name, offset) in list_offsets(admin, chunk, OffsetSpec::Latest).await? {
                self.update(&name, |partition| partition.end = Some(offset));
            }
        }
        Ok(())
    }

    async fn read_sizes(&mut self, admin: &Admin) -> Result<()> {
        for node in admin.describe_cluster(false).await?.brokers {
            for mut dir in admin
                .describe_log_dirs(node.broker.id)
                .await
                .unwrap_or_default()
            {
                let mut bytes = 0;
                for replica in std::mem::take(&mut dir.replicas) {
                    bytes += replica.size_bytes;
                    self.update(&replica.partition, |partition| {
                        partition.bytes = partition.bytes.max(Some(replica.size_bytes))
                    });
                }
                self.log_dirs
                    .entry(node.broker.id)
                    .or_default()
                    .push((dir, bytes));
            }
        }
        Ok(())
    }

    /// A failure leaves the defaults, by which every replica that is not in sync is a fault.
    async fn read_expectations(&mut self, view: &View, topics: &[Arc<Topic>]) {
        if !topics.iter().any(|topic| health::lacks_replicas(topic)) {
            return;
        }
        self.expectations.min_isr = health::min_isr(&view.bulk, topics)
            .await
            .unwrap_or_default();
        if !self.lacks_quorum {
            self.expectations.moves = view
                .forwarded
                .list_partition_reassignments(None)
                .await
                .unwrap_or_default();
        }
    }

    /// Samples the groups' offsets against the ends in this sample. Groups that cannot be reached are left out,
    /// which `has_groups` shows.
    async fn read_lags(&mut self, view: &View, before: &Self) {
        // The empty filters list groups of all states and types.
        let Ok(mut groups) = view.bulk.list_groups(&[], &[]).await else {
            return;
        };
        self.group_count = Some(groups.len());
        // Not all groups may fit, so those that pages have shown come first, and those without members last.
        let shown = view.history.lock().shown();
        groups.sort_by_cached_key(|group| (!shown.contains(&group.id), group.state == "Empty"));
        let mut sampled = Vec::new();

        for group in groups.into_iter().take(SAMPLED_NAMES_MAX) {
            let progress =
                GroupOffsets::new(&view.bulk, &group.id, &group.protocol_type).progress();
            let offsets = match progress.await.map_err(Problem::from) {
                // Every further group of a lost coordinator would wait as long again.
                Err(problem) if problem.status.is_server_error() => break,
                // A group whose offsets are refused is sampled without them.
                offsets => offsets.unwrap_or_default(),
            };

            let positions = offsets.into_iter().map(|(name, progress)| {
                let PartitionSample { start, end, .. } = self.partition(&name);
                Position::new(
                    name,
                    progress.offset,
                    end,
                    stored_lag(progress.lag(end), start, end),
                )
            });
            let sample = GroupSample::new(
                &group,
                positions.collect(),
                before.groups.get(&group.id),
                Instant::now(),
            );
            sampled.push((group.id, sample));
        }

        // A leader that hangs leaves the ages out, and must not delay the sample.
        if !matches!(
            tokio::time::timeout(CALL_TIMEOUT, measure_ages(&view.bulk, &mut sampled)).await,
            Ok(Ok(()))
        ) {
            tracing::debug!("the console could not sample the age of unread records");
        }
        self.groups = sampled.into_iter().collect();
    }

    fn derive_rates(&mut self, before: &Self) {
        let Some((now, then)) = self.began.zip(before.began) else {
            return;
        };

        let per_second = |growth: i64| growth as f64 / (now - then).as_secs_f64();
        for (name, topic) in &mut self.topics {
            let Some(before) = before
                .topics
                .get(name)
                .filter(|before| before.id == topic.id)
            else {
                continue;
            };
            topic.records_per_second = topic
                .growth(before, |partition| partition.end)
                .map(per_second);
            topic.bytes_per_second = topic
                .growth(before, |partition| partition.bytes)
                .map(per_second);
        }
    }
}

impl TopicSample {
    fn new(topic: &Topic) -> Self {
        let partitions = vec![PartitionSample::default(); topic.partitions.len()];
        Self {
            id: topic.id,
            partitions,
            records_per_second: None,
            bytes_per_second: None,
        }
    }

    pub(super) fn partition_count(&self) -> usize {
        self.partitions.len()
    }

    /// Returns the number of offsets in use. Compaction and transaction markers leave fewer records.
    pub(crate) fn records(&self) -> Option<i64> {
        self.partitions
            .iter()
            .filter_map(|partition| Some(partition.end? - partition.start?))
            .reduce(i64::saturating_add)
    }

    pub(crate) fn bytes(&self) -> Option<i64> {
        self.partitions
            .iter()
            .filter_map(|partition| partition.bytes)
            .reduce(i64::saturating_add)
    }

    /// Partitions are compared one by one, so that one that returns or shrinks makes no spike.
    fn growth(&self, before: &Self, figure: fn(&PartitionSample) -> Option<i64>) -> Option<i64> {
        let pairs = self.partitions.iter().zip(&before.partitions);
        pairs
            .filter_map(|(now, then)| Some((figure(now)? - figure(then)?).max(0)))
            .reduce(i64::saturating_add)
    }
}

/// Returns a lag without the records that were deleted before the group read them, since it will
/// never read them.
pub(crate) fn stored_lag(lag: Option<i64>, start: Option<i64>, end: Option<i64>) -> Option<i64> {
    let stored = end
        .zip(start)
        .map_or(i64::MAX, |(end, start)| (end - start).max(0));
    lag.map(|lag| lag.min(stored))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn rates_ignore_partitions_that_return_or_shrink() {
        let start = Instant::now();
        let sample = |seconds, ends: [Option<i64>; 3]| {
            let partitions = ends
                .map(|end| PartitionSample {
                    end,
                    ..Default::default()
                })
                .into();
            let topic = TopicSample {
                id: Uuid::ZERO,
                partitions,
                records_per_second: None,
                bytes_per_second: None,
            };
            let began = Some(start + Duration::from_secs(seconds));
            Sample {
                began,
                topics: [("t".into(), topic)].into(),
                ..Sample::default()
            }
        };
        let mut now = sample(4, [Some(110), Some(9000), Some(0)]);
        now.derive_rates(&sample(0, [Some(10), None, Some(70)]));
        assert_eq!(
            (
                now.topics["t"].records_per_second,
                now.topics["t"].bytes_per_second
            ),
            (Some(25.0), None)
        );
    }
}
