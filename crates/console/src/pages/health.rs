//! The health of partitions and of the cluster.

use std::collections::BTreeMap;
use std::sync::Arc;

use klamm_client::{ClusterNode, Partition, Topic};
use maud::{Markup, Render, html};

use crate::cluster::Sample;
use crate::view::text::plural;
use crate::view::{Tone, badge};

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Health {
    InSync,
    UnderReplicated,
    Offline,
}

/// Counts over all partitions.
#[derive(Default)]
pub(super) struct Census {
    pub(super) partitions: usize,
    offline: usize,
    under_replicated: usize,
    pub(super) leaders: BTreeMap<i32, usize>,
    pub(super) replicas: BTreeMap<i32, usize>,
}

impl Health {
    pub(super) fn of(partition: &Partition) -> Self {
        match partition.leader {
            None => Self::Offline,
            Some(_) if partition.isr.len() < partition.replicas.len() => Self::UnderReplicated,
            Some(_) => Self::InSync,
        }
    }

    pub(super) fn of_topic(topic: &Topic) -> Self {
        topic.partitions.iter().map(Self::of).max().unwrap_or(Self::InSync)
    }
}

impl Render for Health {
    fn render(&self) -> Markup {
        match self {
            Self::InSync => badge(Tone::Good, "In sync"),
            Self::UnderReplicated => badge(Tone::Warning, "Under-replicated"),
            Self::Offline => badge(Tone::Bad, "Offline"),
        }
    }
}

impl Census {
    pub(super) fn new(topics: &[Arc<Topic>], nodes: &[ClusterNode]) -> Self {
        let mut census =
            Self { replicas: nodes.iter().map(|it| (it.broker.id, 0)).collect(), ..Self::default() };
        for partition in topics.iter().flat_map(|topic| &topic.partitions) {
            census.partitions += 1;
            census.offline += usize::from(Health::of(partition) == Health::Offline);
            census.under_replicated += usize::from(Health::of(partition) == Health::UnderReplicated);
            partition.leader.iter().for_each(|id| *census.leaders.entry(*id).or_default() += 1);
            partition.replicas.iter().for_each(|id| *census.replicas.entry(*id).or_default() += 1);
        }
        census
    }

    /// Says that all is well, or lists the faults with links to their details.
    pub(super) fn verdict(&self, nodes: &[ClusterNode], sample: &Sample) -> Markup {
        let down = self.replicas.len() - nodes.iter().filter(|node| !node.is_fenced).count();
        let dirs = || sample.log_dirs.values().flatten().map(|(dir, _)| dir);
        let full = dirs().filter(|dir| (0..dir.total_bytes / 20).contains(&dir.usable_bytes)).count();
        let unhealthy = "/topics?show=unhealthy";
        let mut faults = vec![
            (Tone::Bad, self.offline, "partition", "without a leader", unhealthy),
            (Tone::Bad, dirs().filter(|dir| dir.state.is_err()).count(), "disk", "offline", "#brokers"),
            (Tone::Warning, down, "broker", "down", "#brokers"),
            (Tone::Warning, self.under_replicated, "partition", "under-replicated", unhealthy),
            (Tone::Warning, full, "disk", "over 95 % full", "#brokers"),
        ];
        faults.retain(|(_, count, ..)| *count > 0);
        let tone =
            if sample.lacks_quorum { Tone::Bad } else { faults.first().map_or(Tone::Good, |fault| fault.0) };
        html! {
            p.notice.verdict.(tone) {
                @if tone == Tone::Good {
                    strong { "Healthy" } span { "All brokers are up, and all replicas are in sync." }
                } @else {
                    strong { "Needs attention" }
                    @if sample.lacks_quorum { a href="/quorum" { "the metadata quorum does not answer" } }
                    @for (_, count, noun, fault, href) in faults {
                        a href=(href) { (plural(count, noun)) " " (fault) }
                    }
                }
            }
        }
    }
}
