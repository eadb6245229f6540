//! The figures of tiered storage by topic, for metrics, and its troubles, for the doctor.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use klamm_metadata::TopicIdPartition;
use klamm_replica::tier::{Backlog, SegmentState};

use super::{Tier, TierState, id_of};
use crate::replicas::partition::{HostedTopics, Partition};

/// A counter or a gauge.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Figure {
    CopyRequests,
    CopyErrors,
    CopyBytes,
    CopyThrottleMs,
    FetchRequests,
    FetchErrors,
    FetchBytes,
    FetchThrottleMs,
    DeleteRequests,
    DeleteErrors,
    FollowerStarts,
    FollowerErrors,
    CopyLagBytes,
    CopyLagSegments,
    DeleteLagBytes,
    DeleteLagSegments,
    SizeBytes,
    Segments,
}

/// Figures by topic. Those without a topic are the broker's sums.
#[derive(Clone, Default)]
pub(crate) struct Figures(pub(crate) BTreeMap<Figure, BTreeMap<Option<Arc<str>>, u64>>);

impl Figures {
    fn add(&mut self, topic: &Arc<str>, figure: Figure, amount: u64) {
        for topic in [None, Some(topic.clone())] {
            *self.0.entry(figure).or_default().entry(topic).or_default() += amount;
        }
    }
}

#[derive(Default)]
pub(super) struct Counters {
    counted: Figures,
    /// The end offset of each leader's uploads. The lag is computed on demand, since it grows while an upload waits.
    pub(super) copied_to: BTreeMap<TopicIdPartition, Option<i64>>,
    /// The name and the last error of each replica whose work has not succeeded since.
    troubles: BTreeMap<TopicIdPartition, String>,
}

impl Counters {
    pub(super) fn forget_all_but(
        &mut self,
        hosted: &HostedTopics,
        due: &BTreeSet<TopicIdPartition>,
    ) {
        for topics in self.counted.0.values_mut() {
            topics.retain(|topic, _| {
                topic
                    .as_ref()
                    .is_none_or(|topic| hosted.by_name(topic).is_some())
            });
        }
        self.copied_to
            .retain(|id, _| led(hosted, *id).is_some_and(super::is_tiered));
        self.troubles.retain(|id, _| due.contains(id));
    }
}

/// Returns the partition if this broker leads it.
pub(super) fn led(hosted: &HostedTopics, id: TopicIdPartition) -> Option<&Arc<Partition>> {
    hosted
        .by_id(id.topic_id)?
        .partition(id.partition)
        .filter(|partition| partition.leadership().is_here)
}

impl Tier {
    pub(super) fn count(&self, partition: &Partition, figure: Figure, amount: u64) {
        self.state
            .counters
            .lock()
            .counted
            .add(partition.topic(), figure, amount);
    }

    pub(super) fn set_trouble(&self, partition: &Partition, trouble: Option<&str>) {
        let troubles = &mut self.state.counters.lock().troubles;
        match trouble {
            Some(trouble) => {
                troubles.insert(id_of(partition), format!("{}: {trouble}", partition.name()))
            }
            None => troubles.remove(&id_of(partition)),
        };
    }

    pub(super) fn has_trouble(&self, partition: &Partition) -> bool {
        let troubles = &self.state.counters.lock().troubles;
        troubles.contains_key(&id_of(partition))
    }
}

impl TierState {
    /// Describes how many replicas have an error, and the error of one of them.
    pub(crate) fn trouble(&self) -> Option<String> {
        let troubles = &self.counters.lock().troubles;
        let first = troubles.values().next()?;
        Some(match troubles.len() {
            1 => first.clone(),
            count => format!("{count} partitions, such as {first}"),
        })
    }

    /// Returns the counters, and the gauges of the partitions that are led here.
    pub(crate) fn figures(&self, hosted: &HostedTopics) -> Figures {
        let mut figures = self.counters.lock().counted.clone();
        // A `Backlog` is collected from the sizes of segments, and has their count and their sum.
        let mut add = |partition: &Partition, (segments, bytes), backlog: Backlog| {
            figures.add(partition.topic(), segments, backlog.segments);
            figures.add(partition.topic(), bytes, backlog.bytes);
        };

        let copied_to = self.counters.lock().copied_to.clone();
        for (id, offset) in copied_to {
            let Some(partition) = led(hosted, id) else {
                continue;
            };
            // The closed segments after the offset wait for their upload. Without an offset, the lag is reported as 0.
            let waiting = offset
                .into_iter()
                .flat_map(|offset| partition.log().tier().closed_sizes_from(offset));
            add(
                partition,
                (Figure::CopyLagSegments, Figure::CopyLagBytes),
                waiting.collect(),
            );
        }

        // The catalog has the remote segments of all partitions. Only the leader reports them, so each counts once.
        for (id, remote) in self.replay.lock().catalog.logs() {
            let Some(partition) = led(hosted, id) else {
                continue;
            };
            let sum = |states: &[SegmentState]| {
                remote
                    .segments()
                    .filter(|(_, state)| states.contains(state))
                    .map(|(segment, _)| segment.bytes())
                    .collect()
            };
            add(
                partition,
                (Figure::Segments, Figure::SizeBytes),
                sum(&[SegmentState::Copied]),
            );
            // The objects of these segments have yet to be removed.
            let doomed = sum(&[SegmentState::Abandoned, SegmentState::Expired]);
            add(
                partition,
                (Figure::DeleteLagSegments, Figure::DeleteLagBytes),
                doomed,
            );
        }

        figures
    }

    pub(crate) fn cached_bytes(&self) -> u64 {
        self.cache.bytes()
    }

    pub(crate) fn pending_reads(&self) -> usize {
        self.fetches.lock().pending()
    }
}
