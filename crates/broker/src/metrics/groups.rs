//! The groups that are coordinated here, and how far they are behind.

use std::collections::BTreeMap;
use std::convert::Infallible;
use std::sync::Arc;

use klamm_coordinator::Shard;

use super::exposition::{Kind, Page};
use crate::coordinators::groups::GroupCoordinator;
use crate::limits::METRICS_GROUP_OFFSETS_MAX;

/// What is known of the groups.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub(super) struct GroupSamples {
    /// Groups by the name of their state.
    states: BTreeMap<&'static str, usize>,
    /// Committed offsets, shown or not.
    offsets: usize,
    /// At most [`METRICS_GROUP_OFFSETS_MAX`] of them.
    shown: Vec<OffsetSample>,
    /// At most as many groups, each with the number of its members.
    members: Vec<(String, usize)>,
}

/// One committed offset.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct OffsetSample {
    pub(super) group: String,
    pub(super) topic: Arc<str>,
    pub(super) partition: i32,
    pub(super) committed: i64,
    /// The later records that are finished too. Only share groups have any.
    pub(super) finished_count: i64,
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

    pub(super) fn offsets_mut(&mut self) -> &mut [OffsetSample] {
        &mut self.shown
    }

    /// Counts the shown offsets whose lag in records or in seconds is not known.
    pub(super) fn unknown_lags(&self) -> usize {
        self.shown
            .iter()
            .filter(|sample| sample.lag_ms.is_none())
            .count()
    }

    fn add(&mut self, shard: &Shard) {
        for (state, count) in shard.group_counts() {
            *self.states.entry(state).or_default() += count;
        }
        let room = METRICS_GROUP_OFFSETS_MAX - self.members.len();
        self.members.extend(
            shard
                .member_counts()
                .take(room)
                .map(|(group, count)| (group.to_owned(), count)),
        );

        shard.visit_committed_offsets(|group, topic, partition, committed| {
            self.offsets += 1;
            if self.shown.len() < METRICS_GROUP_OFFSETS_MAX {
                let group = group.to_owned();
                let topic = topic.into();
                self.shown.push(OffsetSample {
                    group,
                    topic,
                    partition,
                    committed,
                    finished_count: 0,
                    end_offset: None,
                    lag_ms: None,
                });
            }
            true
        });
    }

    /// Committed offsets that are not shown.
    pub(super) fn omitted(&self) -> usize {
        self.offsets - self.shown.len()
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
                &format!("Groups coordinated here in state {state}."),
                count,
            );
        }

        let help = "Committed offsets kept here.";
        page.gauge(
            "kafka_coordinator_group_groupmetadatamanager_numoffsets",
            help,
            self.offsets,
        );
        self.write_offsets(
            page,
            "kafka_consumergroup_current_offset",
            "Offset a group committed.",
            |sample| Some(sample.committed),
        );
        let help = "Records between the offset a group committed and the partition's end.";
        self.write_offsets(page, "kafka_consumergroup_lag", help, OffsetSample::lag);
        let help = "Age of the first record that a group has not committed.";
        self.write_offsets(page, "kafka_consumergroup_lag_seconds", help, |sample| {
            Some(sample.lag_ms? as f64 / 1000.0)
        });

        let help = "Sum of the offsets that a group committed in a topic.";
        self.write_sums(
            page,
            "kafka_consumergroup_current_offset_sum",
            help,
            |sample| Some(sample.committed),
        );
        self.write_sums(
            page,
            "kafka_consumergroup_lag_sum",
            "Sum of its lags there.",
            OffsetSample::lag,
        );

        let mut family = page.family(
            "kafka_consumergroup_members",
            Kind::Gauge,
            "Members of a group.",
        );
        for (group, count) in &self.members {
            family.sample(&[("consumergroup", group)], count);
        }
    }

    /// A sum that lacks a partition would be silently too low, and is left out.
    fn write_sums(
        &self,
        page: &mut Page,
        name: &'static str,
        help: &str,
        value: fn(&OffsetSample) -> Option<i64>,
    ) {
        let mut family = page.family(name, Kind::Gauge, help);
        // The offsets of one group in one topic are adjacent.
        let mut topics = self
            .shown
            .chunk_by(|one, next| (&one.group, &one.topic) == (&next.group, &next.topic));
        // The limit may have cut the last topic's partitions short.
        if self.omitted() > 0 {
            topics.next_back();
        }

        for of_topic in topics {
            // Clients may commit any offset, so the sum could overflow an `i64`.
            if let Some(sum) = of_topic
                .iter()
                .map(|sample| value(sample).map(i128::from))
                .sum::<Option<i128>>()
            {
                family.sample(
                    &[
                        ("consumergroup", &of_topic[0].group),
                        ("topic", &of_topic[0].topic),
                    ],
                    sum,
                );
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
        for sample in &self.shown {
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
        for (sample, end_offset) in samples.shown.iter_mut().zip([Some(60), Some(45), None]) {
            sample.end_offset = end_offset;
        }
        samples.shown[0].lag_ms = Some(1500);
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
                "kafka_consumergroup_members{consumergroup=\"g\"} 0",
                "kafka_consumergroup_members{consumergroup=\"h\"} 0",
            ]
        );
        assert_eq!(samples.omitted(), 0);
    }

    #[test]
    fn offsets_beyond_the_bound_are_counted_and_not_shown() {
        let offsets: Vec<_> = (0..METRICS_GROUP_OFFSETS_MAX as i32 + 3)
            .map(|partition| ("g", partition, 1))
            .collect();
        let mut samples = GroupSamples::default();
        samples.add(&shard(&offsets));
        assert_eq!(samples.shown.len(), METRICS_GROUP_OFFSETS_MAX);
        assert_eq!(samples.omitted(), 3);
    }
}
