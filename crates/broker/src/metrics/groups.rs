//! The groups that are coordinated here, and how far they are behind.
//!
//! Only the per-partition series are limited. The series of a group, or of a group and a topic, cover every offset.

use std::collections::BTreeMap;
use std::convert::Infallible;
use std::sync::Arc;

use klamm_coordinator::Shard;

use super::exposition::{Kind, Page};
use crate::coordinators::groups::GroupCoordinator;
use crate::limits::METRICS_GROUP_OFFSETS_MAX;

/// The metric samples of the groups.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub(super) struct GroupSamples {
    /// Groups by the name of their state.
    states: BTreeMap<&'static str, usize>,
    /// All committed offsets. Those of one group in one topic are adjacent.
    offsets: Vec<OffsetSample>,
    /// Each group with the number of its members.
    members: Vec<(String, usize)>,
}

/// One committed offset.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct OffsetSample {
    pub(super) group: Arc<str>,
    pub(super) topic: Arc<str>,
    pub(super) partition: i32,
    pub(super) committed: i64,
    /// The later records that are finished too. Only share groups have any.
    pub(super) finished_count: i64,
    /// Whether `lag_ms` is looked up, which costs the leader a read.
    pub(super) is_timed: bool,
    /// The high watermark; `None` if the leader has not told it.
    pub(super) end_offset: Option<i64>,
    /// The age of the first record behind the offset, or 0; `None` if the leader has not told it.
    pub(super) lag_ms: Option<i64>,
}

impl GroupSamples {
    pub(super) fn of(groups: &GroupCoordinator) -> Self {
        let mut samples = Self::default();
        let Ok(_) = groups.read_all(|shard| {
            samples.add(shard);
            Ok::<_, Infallible>(())
        });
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

    fn add(&mut self, shard: &Shard) {
        for (state, count) in shard.group_counts() {
            *self.states.entry(state).or_default() += count;
        }
        self.members.extend(
            shard
                .member_counts()
                .map(|(group, count)| (group.to_owned(), count)),
        );

        shard.visit_committed_offsets(|group, topic, partition, committed| {
            let (group, topic) = match self.offsets.last() {
                Some(last) if *last.group == *group && *last.topic == *topic => {
                    (last.group.clone(), last.topic.clone())
                }
                _ => (group.into(), topic.into()),
            };
            self.offsets.push(OffsetSample {
                group,
                topic,
                partition,
                committed,
                finished_count: 0,
                is_timed: self.offsets.len() < METRICS_GROUP_OFFSETS_MAX,
                end_offset: None,
                lag_ms: None,
            });
            true
        });
    }

    /// Committed offsets without per-partition series.
    pub(super) fn omitted(&self) -> usize {
        self.offsets.len().saturating_sub(METRICS_GROUP_OFFSETS_MAX)
    }

    pub(super) fn write(&self, page: &mut Page) {
        let states = [
            (
                "kafka_coordinator_group_groupmetadatamanager_numgroupsempty",
                "Empty",
            ),
            (
                "kafka_coordinator_group_groupmetadatamanager_numgroupspreparingrebalance",
                "PreparingRebalance",
            ),
            (
                "kafka_coordinator_group_groupmetadatamanager_numgroupscompletingrebalance",
                "CompletingRebalance",
            ),
            (
                "kafka_coordinator_group_groupmetadatamanager_numgroupsstable",
                "Stable",
            ),
        ];

        let total: usize = self.states.values().sum();
        page.gauge(
            "kafka_coordinator_group_groupmetadatamanager_numgroups",
            "Groups coordinated here.",
            total,
        );
        for (name, state) in states {
            let count = self.states.get(state).copied().unwrap_or_default();
            page.gauge(
                name,
                &format!("Groups coordinated by this broker that are in state {state}."),
                count,
            );
        }

        let help = "Committed offsets kept here.";
        page.gauge(
            "kafka_coordinator_group_groupmetadatamanager_numoffsets",
            help,
            self.offsets.len(),
        );
        self.write_offsets(
            page,
            "kafka_consumergroup_current_offset",
            "Offset a group committed.",
            |sample| Some(sample.committed),
        );
        let help = "Consumer lag: records between a group's committed offset and the end of the partition.";
        self.write_offsets(page, "kafka_consumergroup_lag", help, OffsetSample::lag);
        let help =
            "Consumer lag in seconds: age of the first record that a group has not committed.";
        self.write_offsets(page, "kafka_consumergroup_lag_seconds", help, |sample| {
            Some(sample.lag_ms? as f64 / 1000.0)
        });

        let help = "Sum of the offsets that a group committed in a topic.";
        self.write_topics(
            page,
            "kafka_consumergroup_current_offset_sum",
            help,
            |samples| sum(samples, |sample| Some(sample.committed)),
        );
        let help = "Total lag of a group across the partitions of a topic.";
        self.write_topics(page, "kafka_consumergroup_lag_sum", help, |samples| {
            sum(samples, OffsetSample::lag)
        });
        let help = "Largest lag of a group in a partition of a topic.";
        self.write_topics(page, "klamm_group_max_lag_records", help, |samples| {
            largest(samples, OffsetSample::lag)
        });
        let help = "A group's committed offset in the partition where its lag is largest.";
        self.write_topics(page, "klamm_group_max_lag_offset", help, |samples| {
            Some(furthest_behind(samples)?.committed)
        });

        let mut family = page.family(
            "kafka_consumergroup_members",
            Kind::Gauge,
            "Members of a group.",
        );
        for (group, count) in &self.members {
            family.sample(&[("consumergroup", group)], count);
        }
    }

    /// Writes one series for each group and topic.
    fn write_topics<T: std::fmt::Display>(
        &self,
        page: &mut Page,
        name: &'static str,
        help: &str,
        value: fn(&[OffsetSample]) -> Option<T>,
    ) {
        let mut family = page.family(name, Kind::Gauge, help);
        for samples in by_group_and_topic(&self.offsets) {
            if let Some(value) = value(samples) {
                let OffsetSample { group, topic, .. } = &samples[0];
                family.sample(&[("consumergroup", group), ("topic", topic)], value);
            }
        }
    }

    fn write_offsets<T: std::fmt::Display>(
        &self,
        page: &mut Page,
        name: &'static str,
        help: &str,
        value: fn(&OffsetSample) -> Option<T>,
    ) {
        let mut family = page.family(name, Kind::Gauge, help);
        for sample in self.offsets.iter().take(METRICS_GROUP_OFFSETS_MAX) {
            let OffsetSample {
                group,
                topic,
                partition,
                ..
            } = sample;
            if let Some(value) = value(sample) {
                let labels = [
                    ("consumergroup", &**group),
                    ("topic", topic),
                    ("partition", &partition.to_string()),
                ];
                family.sample(&labels, value);
            }
        }
    }
}

impl OffsetSample {
    /// A commit beyond the end, after data loss or by mistake, is no lag.
    pub(super) fn lag(&self) -> Option<i64> {
        let behind = self.end_offset?.saturating_sub(self.committed);
        Some(behind.saturating_sub(self.finished_count).max(0))
    }

    /// Whether a lag that was looked up, in records or in seconds, is missing.
    pub(super) fn has_unknown_lag(&self) -> bool {
        self.end_offset.is_none() || (self.is_timed && self.lag_ms.is_none())
    }
}

/// Returns the runs of samples that have the same group and topic.
pub(super) fn by_group_and_topic(
    samples: &[OffsetSample],
) -> impl Iterator<Item = &[OffsetSample]> {
    samples.chunk_by(|one, next| one.group == next.group && one.topic == next.topic)
}

/// `None` if a value is unknown, since the sum would be silently too low. Clients may commit any offset, so an `i64`
/// could overflow.
pub(super) fn sum(
    samples: &[OffsetSample],
    value: fn(&OffsetSample) -> Option<i64>,
) -> Option<i128> {
    samples
        .iter()
        .map(|sample| value(sample).map(i128::from))
        .sum()
}

/// Returns the largest known lag. `None` if that is 0 and another is unknown, since the group may be behind.
pub(super) fn largest(
    samples: &[OffsetSample],
    lag: fn(&OffsetSample) -> Option<i64>,
) -> Option<i64> {
    let largest = samples.iter().filter_map(lag).max()?;
    (largest > 0 || samples.iter().all(|sample| lag(sample).is_some())).then_some(largest)
}

/// Returns the sample with the largest known lag.
fn furthest_behind(samples: &[OffsetSample]) -> Option<&OffsetSample> {
    let known = samples.iter().filter(|sample| sample.end_offset.is_some());
    known.max_by_key(|sample| sample.lag())
}

#[cfg(test)]
mod tests {
    use klamm_coordinator::GroupSettings;
    use klamm_protocol::coordinator_record::{GroupKey, GroupValue};
    use klamm_protocol::messages::{OffsetCommitKey, OffsetCommitValue};

    use super::*;

    fn shard(offsets: &[(&'static str, i32, i64)]) -> Shard {
        let mut shard = Shard::new(GroupSettings::default());
        shard.start_loading();
        for (at, &(group, partition, offset)) in (0..).zip(offsets) {
            let key = OffsetCommitKey {
                group: group.into(),
                topic: "t".into(),
                partition,
            };
            let value = OffsetCommitValue {
                offset,
                ..OffsetCommitValue::default()
            };
            shard.replay(at, -1, &GroupKey::from(key), Some(&GroupValue::from(value)));
        }
        shard.finish_loading(offsets.len() as i64, Default::default());
        shard
    }

    #[test]
    fn groups_and_lag_are_shown() {
        let mut samples = GroupSamples::default();
        samples.add(&shard(&[("g", 0, 40), ("g", 1, 50)]));
        samples.add(&shard(&[("h", 0, 70)]));
        for (sample, end_offset) in samples.offsets.iter_mut().zip([Some(60), Some(45), None]) {
            sample.end_offset = end_offset;
        }
        samples.offsets[0].lag_ms = Some(1500);
        let mut page = Page::default();
        samples.write(&mut page);
        assert_eq!(
            page.samples(),
            [
                "kafka_coordinator_group_groupmetadatamanager_numgroups 2",
                "kafka_coordinator_group_groupmetadatamanager_numgroupsempty 2",
                "kafka_coordinator_group_groupmetadatamanager_numgroupspreparingrebalance 0",
                "kafka_coordinator_group_groupmetadatamanager_numgroupscompletingrebalance 0",
                "kafka_coordinator_group_groupmetadatamanager_numgroupsstable 0",
                "kafka_coordinator_group_groupmetadatamanager_numoffsets 3",
                "kafka_consumergroup_current_offset{consumergroup=\"g\",topic=\"t\",partition=\"0\"} 40",
                "kafka_consumergroup_current_offset{consumergroup=\"g\",topic=\"t\",partition=\"1\"} 50",
                "kafka_consumergroup_current_offset{consumergroup=\"h\",topic=\"t\",partition=\"0\"} 70",
                "kafka_consumergroup_lag{consumergroup=\"g\",topic=\"t\",partition=\"0\"} 20",
                "kafka_consumergroup_lag{consumergroup=\"g\",topic=\"t\",partition=\"1\"} 0",
                "kafka_consumergroup_lag_seconds{consumergroup=\"g\",topic=\"t\",partition=\"0\"} 1.5",
                "kafka_consumergroup_current_offset_sum{consumergroup=\"g\",topic=\"t\"} 90",
                "kafka_consumergroup_current_offset_sum{consumergroup=\"h\",topic=\"t\"} 70",
                "kafka_consumergroup_lag_sum{consumergroup=\"g\",topic=\"t\"} 20",
                "klamm_group_max_lag_records{consumergroup=\"g\",topic=\"t\"} 20",
                "klamm_group_max_lag_offset{consumergroup=\"g\",topic=\"t\"} 40",
                "kafka_consumergroup_members{consumergroup=\"g\"} 0",
                "kafka_consumergroup_members{consumergroup=\"h\"} 0",
            ]
        );
        assert_eq!(samples.omitted(), 0);
    }

    #[test]
    fn the_largest_lag_is_0_only_if_every_lag_is_known() {
        let mut samples = GroupSamples::default();
        samples.add(&shard(&[("g", 0, 40), ("g", 1, 50)]));
        for (ends, expected) in [
            ([Some(40), Some(50)], Some(0)),
            ([Some(40), None], None),
            ([Some(45), None], Some(5)),
        ] {
            for (sample, end_offset) in samples.offsets.iter_mut().zip(ends) {
                sample.end_offset = end_offset;
            }
            assert_eq!(largest(&samples.offsets, OffsetSample::lag), expected);
        }
    }

    #[test]
    fn offsets_beyond_the_bound_appear_only_in_totals() {
        let offsets: Vec<_> = (0..METRICS_GROUP_OFFSETS_MAX as i32 + 3)
            .map(|partition| ("g", partition, 1))
            .collect();
        let mut samples = GroupSamples::default();
        samples.add(&shard(&offsets));
        samples.add(&shard(&[("h", 0, 0)]));
        for sample in samples.offsets_mut() {
            sample.end_offset = Some(2);
        }
        assert_eq!(samples.omitted(), 4);

        let mut page = Page::default();
        samples.write(&mut page);
        let lines = page.samples();
        let lags = lines
            .iter()
            .filter(|line| line.starts_with("kafka_consumergroup_lag{"));
        assert_eq!(lags.count(), METRICS_GROUP_OFFSETS_MAX);
        for (group, lag) in [("g", offsets.len()), ("h", 2)] {
            let total = format!(
                "kafka_consumergroup_lag_sum{{consumergroup=\"{group}\",topic=\"t\"}} {lag}"
            );
            assert!(lines.contains(&total.as_str()), "{total}");
        }
    }
}
