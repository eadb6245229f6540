//! Share groups as work queues: their depth, the age of their oldest record, and what becomes of their records.
//!
//! The share coordinator shows depth and age, so a group without members has them too. The partitions' leaders count
//! the rest.

use std::convert::Infallible;

use super::exposition::{Kind, Page, shortened};
use super::groups::{OffsetSample, by_group_and_topic, largest, sum};
use crate::coordinators::Coordinators;
use crate::limits::METRICS_GROUP_OFFSETS_MAX;
use crate::metrics::Metrics;

/// The share partitions whose state is kept here.
#[derive(Default)]
pub(super) struct ShareSamples {
    /// Sorted by group and topic. The first [`METRICS_GROUP_OFFSETS_MAX`] get per-partition series.
    offsets: Vec<OffsetSample>,
}

impl ShareSamples {
    pub(super) fn of(coordinators: &Coordinators) -> Self {
        let image = coordinators.node().image().clone();
        let mut samples = Self::default();
        let Ok(_) = coordinators.share_states().read_all(|shard| {
            for (key, progress) in shard.progress() {
                let Some(topic) = image.topics.by_id(key.topic_id) else {
                    continue;
                };
                samples.offsets.push(OffsetSample {
                    group: shortened(&key.group_id).into(),
                    topic: topic.name.clone(),
                    partition: key.partition,
                    committed: progress.first_unfinished_offset,
                    finished_count: progress.finished_count,
                    is_timed: true,
                    end_offset: None,
                    lag_ms: None,
                });
            }
            Ok::<_, Infallible>(())
        });

        // The partitions of one group and topic are spread over the shards.
        samples
            .offsets
            .sort_by(|one, other| (&one.group, &one.topic).cmp(&(&other.group, &other.topic)));
        samples
    }

    pub(super) fn offsets(&self) -> &[OffsetSample] {
        &self.offsets
    }

    pub(super) fn offsets_mut(&mut self) -> &mut [OffsetSample] {
        &mut self.offsets
    }

    pub(super) fn unknown_lags(&self) -> usize {
        self.offsets
            .iter()
            .filter(|sample| sample.has_unknown_lag())
            .count()
    }

    pub(super) fn omitted(&self) -> usize {
        self.offsets.len().saturating_sub(METRICS_GROUP_OFFSETS_MAX)
    }

    pub(super) fn write(&self, page: &mut Page, metrics: &Metrics) {
        let help =
            "Share group lag: records in a partition that the group has not finished processing.";
        self.write_partitions(page, "klamm_share_lag_records", help, OffsetSample::lag);
        let help = "Age of the oldest record that a share group has not finished processing.";
        self.write_partitions(page, "klamm_share_lag_seconds", help, |sample| {
            Some(sample.lag_ms? as f64 / 1000.0)
        });

        let help = "Records of a topic that a share group has not finished processing.";
        self.write_topics(page, "klamm_share_topic_lag_records", help, |samples| {
            sum(samples, OffsetSample::lag)
        });
        let help =
            "Age of the oldest record of a topic that a share group has not finished processing.";
        self.write_topics(page, "klamm_share_topic_lag_seconds", help, |samples| {
            let lag_ms = largest(samples, |sample| sample.lag_ms)?;
            Some(lag_ms as f64 / 1000.0)
        });

        write_backlogs(page, metrics);
        write_counts(page, metrics);
    }

    fn write_topics<T: std::fmt::Display>(
        &self,
        page: &mut Page,
        name: &str,
        help: &str,
        value: fn(&[OffsetSample]) -> Option<T>,
    ) {
        let mut family = page.family(name, Kind::Gauge, help);
        for samples in by_group_and_topic(&self.offsets) {
            if let Some(value) = value(samples) {
                let OffsetSample { group, topic, .. } = &samples[0];
                family.sample(&[("group", group), ("topic", topic)], value);
            }
        }
    }

    fn write_partitions<T: std::fmt::Display>(
        &self,
        page: &mut Page,
        name: &str,
        help: &str,
        value: fn(&OffsetSample) -> Option<T>,
    ) {
        let mut family = page.family(name, Kind::Gauge, help);
        for sample in self.offsets.iter().take(METRICS_GROUP_OFFSETS_MAX) {
            if let Some(value) = value(sample) {
                let labels = [
                    ("group", &*sample.group),
                    ("topic", &sample.topic),
                    ("partition", &sample.partition.to_string()),
                ];
                family.sample(&labels, value);
            }
        }
    }
}

fn write_backlogs(page: &mut Page, metrics: &Metrics) {
    let backlogs = metrics.shared_partitions.backlogs();
    let help = "Records of a share group that are waiting for redelivery.";
    let mut family = page.family("klamm_share_backing_off_records", Kind::Gauge, help);
    for (group, backlog) in &backlogs {
        if backlog.backing_off > 0 {
            family.sample(&[("group", shortened(group))], backlog.backing_off);
        }
    }

    let help =
        "Failed records of a share group that have not been written to its dead-letter topic yet.";
    let mut family = page.family("klamm_share_unwritten_dead_letters", Kind::Gauge, help);
    for (group, backlog) in &backlogs {
        if backlog.dead_letters_due > 0 {
            family.sample(&[("group", shortened(group))], backlog.dead_letters_due);
        }
    }
}

/// Zeros are shown too, so that an alert sees the first increase.
fn write_counts(page: &mut Page, metrics: &Metrics) {
    let groups = metrics.shared_partitions.counts();
    let help = "Records that the members of a share group have acknowledged.";
    let mut family = page.family("klamm_share_acknowledgements_total", Kind::Counter, help);
    for (group, counts) in &groups {
        for (kind, count) in counts.acknowledgements() {
            family.sample(&[("group", shortened(group)), ("type", kind)], count);
        }
    }

    let help = "Share group records whose acquisition lock expired before they were acknowledged.";
    let mut family = page.family("klamm_share_expired_locks_total", Kind::Counter, help);
    for (group, counts) in &groups {
        family.sample(&[("group", shortened(group))], counts.expired_locks.get());
    }

    let help = "Records that were deleted before a share group had processed them.";
    let mut family = page.family("klamm_share_deleted_records_total", Kind::Counter, help);
    for (group, counts) in &groups {
        family.sample(&[("group", shortened(group))], counts.deleted.get());
    }

    let help = "Partitions that a share group has started again because their state was lost.";
    let mut family = page.family("klamm_share_lost_states_total", Kind::Counter, help);
    for (group, counts) in &groups {
        family.sample(&[("group", shortened(group))], counts.lost_states.get());
    }

    let help = "Dead-letter records of a share group, by outcome.";
    let mut family = page.family("klamm_share_dead_letters_total", Kind::Counter, help);
    for (group, counts) in &groups {
        let outcomes = [
            ("written", &counts.letters_written),
            ("without_value", &counts.letters_stripped),
            ("dropped", &counts.letters_dropped),
        ];
        for (outcome, count) in outcomes {
            family.sample(
                &[("group", shortened(group)), ("outcome", outcome)],
                count.get(),
            );
        }
    }
}
