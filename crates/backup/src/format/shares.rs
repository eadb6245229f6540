//! A share group's state as a manifest has it, and as a cluster does.

use std::collections::BTreeMap;

use klamm_backlog::shares::{Carried, Range, Standing, States};
use klamm_client::TopicPartition;

use super::manifest::{Group, ShareRange, ShareState};

impl Group {
    pub(crate) fn of_share_group(states: &States) -> Self {
        let mut group = Self {
            is_share_group: true,
            ..Self::default()
        };
        let mut unnamed_finished = BTreeMap::new();
        for (name, state) in states {
            let topic = || name.topic.to_string();
            let carried = state.carried();
            let offsets = group.offsets.entry(topic()).or_default();
            offsets.insert(name.partition, (carried.start_offset(), String::new()));

            if !carried.ranges().is_empty() {
                let ranges = carried.ranges().iter().map(ShareRange::of).collect();
                group
                    .ranges
                    .entry(topic())
                    .or_default()
                    .insert(name.partition, ranges);
            }
            if state.unnamed_finished_count > 0 {
                *unnamed_finished.entry(topic()).or_default() += state.unnamed_finished_count;
            }
        }

        group.unnamed_finished = Some(unnamed_finished);
        group
    }

    /// Returns a share group's state in those of its partitions that have one of these ends.
    pub(crate) fn share_states(
        &self,
        ends: &BTreeMap<TopicPartition, i64>,
    ) -> BTreeMap<TopicPartition, Carried> {
        let mut states = BTreeMap::new();
        for (topic, offsets) in &self.offsets {
            for (index, (start_offset, _)) in offsets {
                let partition = TopicPartition::new(topic, *index);
                let Some(end_offset) = ends.get(&partition) else {
                    continue;
                };

                let ranges = self.ranges.get(topic).and_then(|ranges| ranges.get(index));
                let ranges = ranges.into_iter().flatten().map(|range| range.to_range());
                states.insert(
                    partition,
                    Carried::new(*start_offset, ranges).up_to(*end_offset),
                );
            }
        }
        states
    }

    /// Keeps the topics for which `name_of` has a name, under that name.
    pub(crate) fn rename_topics(&mut self, name_of: impl Fn(&str) -> Option<String>) {
        fn rename<T>(by_topic: &mut BTreeMap<String, T>, name_of: &dyn Fn(&str) -> Option<String>) {
            let earlier = std::mem::take(by_topic).into_iter();
            by_topic.extend(earlier.filter_map(|(topic, value)| Some((name_of(&topic)?, value))));
        }

        rename(&mut self.offsets, &name_of);
        rename(&mut self.ranges, &name_of);
        if let Some(counts) = &mut self.unnamed_finished {
            rename(counts, &name_of);
        }
    }

    pub(crate) fn remove_topic(&mut self, name: &str) {
        self.offsets.remove(name);
        self.ranges.remove(name);
        if let Some(counts) = &mut self.unnamed_finished {
            counts.remove(name);
        }
    }

    /// Returns a warning if a restore delivers finished records again. `takes_ranges` is about the new cluster.
    pub(crate) fn repeats(&self, name: &str, takes_ranges: bool) -> Option<String> {
        if !self.is_share_group {
            return None;
        }
        let Some(unnamed) = &self.unnamed_finished else {
            return Some(format!(
                "share group {name} will receive all records again, starting at its first unacknowledged one, because \
                 the Klamm release that wrote this restore point stored only that offset"
            ));
        };

        let ranges = self.ranges.values().flat_map(BTreeMap::values).flatten();
        let untaken = ranges.filter(|range| !takes_ranges && range.state == ShareState::Finished);
        let untaken: i64 = untaken.map(|range| range.to_range().count()).sum();
        let count = untaken + unnamed.values().sum::<i64>();
        let cause = if untaken > 0 {
            "this cluster accepts"
        } else {
            "the backed-up cluster reported"
        };
        (count > 0).then(|| {
            format!("share group {name} will receive up to {count} acknowledged records again, because {cause} only \
                start offsets, not the state of individual records")
        })
    }
}

impl ShareRange {
    fn of(range: &Range) -> Self {
        Self {
            first: range.first_offset,
            last: range.last_offset,
            state: match range.standing {
                Standing::Finished => ShareState::Finished,
                Standing::Unwritten => ShareState::Unwritten,
                _ => ShareState::Ready,
            },
            deliveries: range.delivery_count,
        }
    }

    fn to_range(self) -> Range {
        let standing = match self.state {
            ShareState::Finished => Standing::Finished,
            ShareState::Unwritten => Standing::Unwritten,
            ShareState::Ready => Standing::Ready,
        };
        Range::new(self.first, self.last, standing, self.deliveries)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn state_of(group: &Group, topic: &str) -> Carried {
        let partition = TopicPartition::new(topic, 0);
        let ends = BTreeMap::from([(partition.clone(), 50)]);
        group.share_states(&ends).remove(&partition).unwrap()
    }

    #[test]
    fn a_group_without_ranges_keeps_its_start_offset_and_gets_a_warning() {
        let stored = r#"{"is_share_group":true,"offsets":{"jobs":{"0":[7,""]}}}"#;
        let group: Group = serde_json::from_str(stored).unwrap();
        assert_eq!(state_of(&group, "jobs"), Carried::new(7, []));
        assert!(group.repeats("w", true).is_some());
        assert_eq!(serde_json::to_string(&group).unwrap(), stored);
    }

    #[test]
    fn ranges_follow_a_renamed_topic_up_to_its_end() {
        let stored = r#"{"is_share_group":true,"offsets":{"jobs":{"0":[7,""]}},"unnamed_finished":{},"ranges":{"jobs":
            {"0":[{"first":7,"last":7,"state":"ready","deliveries":2},{"first":8,"last":99,"state":"finished","deliveries":0}]}}}"#;
        let mut group: Group = serde_json::from_str(stored).unwrap();
        group.rename_topics(|name| Some(format!("old.{name}")));

        let ranges = [
            Range::new(7, 7, Standing::Ready, 2),
            Range::new(8, 49, Standing::Finished, 0),
        ];
        assert_eq!(state_of(&group, "old.jobs"), Carried::new(7, ranges));
        assert_eq!(group.repeats("w", true), None);
        assert!(
            group
                .repeats("w", false)
                .unwrap()
                .contains("up to 92 acknowledged")
        );
    }
}
