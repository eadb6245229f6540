//! The health of partitions and of the cluster.

use std::collections::BTreeMap;
use std::sync::Arc;

use axum::http::StatusCode;
use klamm_client::{ClusterNode, Partition, Topic};
use klamm_operations::health::Faults;
use maud::{Markup, Render, html};

use super::facts::Connectors;
use super::{damage, groups};
use crate::cluster::{GroupFault, Sample};
use crate::problem::Result;
use crate::text::plural;
use crate::view::{Tone, badge};

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Health {
    InSync,
    UnderReplicated,
    UnderMinIsr,
    Offline,
}

/// Counts over all partitions.
#[derive(Default)]
pub(super) struct Census {
    pub(super) partitions: usize,
    offline: usize,
    under_min_isr: usize,
    under_replicated: usize,
    pub(super) leaders: BTreeMap<i32, usize>,
    pub(super) replicas: BTreeMap<i32, usize>,
}

impl Health {
    /// Returns the partition's worst fault.
    pub(super) fn of(topic: &Topic, partition: &Partition, sample: &Sample) -> Self {
        match sample.expectations.faults(&topic.name, partition) {
            Faults {
                is_offline: true, ..
            } => Self::Offline,
            Faults {
                is_under_min_isr: true,
                ..
            } => Self::UnderMinIsr,
            Faults {
                is_under_replicated: true,
                ..
            } => Self::UnderReplicated,
            _ => Self::InSync,
        }
    }

    pub(super) fn of_topic(topic: &Topic, sample: &Sample) -> Self {
        topic
            .partitions
            .iter()
            .map(|partition| Self::of(topic, partition, sample))
            .max()
            .unwrap_or(Self::InSync)
    }
}

/// Shows only the exception.
impl Render for Health {
    fn render(&self) -> Markup {
        match self {
            Self::InSync => html! {},
            Self::UnderReplicated => badge(Tone::Warning, "Under-replicated"),
            Self::UnderMinIsr => badge(Tone::Bad, "Below min ISR"),
            Self::Offline => badge(Tone::Bad, "Offline"),
        }
    }
}

impl Census {
    pub(super) fn new(topics: &[Arc<Topic>], nodes: &[ClusterNode], sample: &Sample) -> Self {
        let mut census = Self {
            replicas: nodes.iter().map(|node| (node.broker.id, 0)).collect(),
            ..Self::default()
        };
        for (topic, partition) in topics.iter().flat_map(|topic| {
            topic
                .partitions
                .iter()
                .map(move |partition| (topic, partition))
        }) {
            let faults = sample.expectations.faults(&topic.name, partition);
            census.partitions += 1;
            if faults.is_offline {
                census.offline += 1;
            } else {
                census.under_min_isr += usize::from(faults.is_under_min_isr);
                census.under_replicated += usize::from(faults.is_under_replicated);
            }

            if let Some(leader) = partition.leader {
                *census.leaders.entry(leader).or_default() += 1;
            }
            for id in &partition.replicas {
                *census.replicas.entry(*id).or_default() += 1;
            }
        }
        census
    }

    /// Says that all is well, or lists the faults with links to their details.
    /// `sample` is the console's latest reading of the cluster. `connectors` is `Ok(None)` while Connect is being
    /// asked.
    pub(super) fn verdict(
        &self,
        nodes: &[ClusterNode],
        sample: &Sample,
        connectors: &Result<Option<Arc<Connectors>>>,
    ) -> Markup {
        let known = || {
            connectors
                .iter()
                .flatten()
                .flat_map(|connectors| &connectors.all)
        };
        let in_state = |state: &str| known().filter(|connector| connector.state == state).count();
        let is_denied = connectors
            .as_ref()
            .is_err_and(|problem| problem.status == StatusCode::FORBIDDEN);

        let with = |fault| {
            sample
                .groups
                .keys()
                .filter(|id| groups::fault(sample, id) == Some(fault))
                .count()
        };
        let conditions = sample
            .nodes
            .conditions
            .values()
            .filter_map(|answer| answer.known());
        let troubled = "/groups?show=troubled";
        // `replicas` has every broker that is listed or has a replica.
        let down = self.replicas.len() - nodes.iter().filter(|node| !node.is_fenced).count();
        let dirs = || sample.log_dirs.values().flatten().map(|(dir, _)| dir);
        // A full disk has less than a twentieth free. The range leaves out the -1 of an unknown size.
        let full = dirs()
            .filter(|dir| (0..dir.total_bytes / 20).contains(&dir.usable_bytes))
            .count();

        // This is the brokers' report of damaged replicas, and of the scrubs that read the logs in search of
        // damage.
        let copies = &sample.nodes.copies;
        let overdue = copies.scrubs.values().filter(|scrub| scrub.is_overdue());

        let unhealthy = "/topics?show=unhealthy";
        // Each entry has a tone, a count, a noun, the fault and a link. The bad faults come first, since the first
        // fault sets the tone.
        let mut faults = vec![
            (
                Tone::Bad,
                self.offline,
                "partition",
                "without a leader",
                unhealthy,
            ),
            (
                Tone::Bad,
                self.under_min_isr,
                "partition",
                "below min.insync.replicas",
                unhealthy,
            ),
            (
                Tone::Bad,
                copies.load_failures.len(),
                "coordinator",
                "not loadable",
                "/doctor",
            ),
            (
                Tone::Bad,
                copies.waiting_elections.len(),
                "election",
                "waiting for a broker",
                damage::HREF,
            ),
            (
                Tone::Bad,
                copies.partitions_with_losses().len(),
                "partition",
                "with lost offsets",
                damage::HREF,
            ),
            (
                Tone::Bad,
                dirs().filter(|dir| dir.state.is_err()).count(),
                "disk",
                "offline",
                "#brokers",
            ),
            (
                Tone::Bad,
                in_state("FAILED"),
                "connector",
                "failed",
                "/connectors",
            ),
            (Tone::Warning, down, "broker", "down", "#brokers"),
            (
                Tone::Warning,
                self.under_replicated,
                "partition",
                "under-replicated",
                unhealthy,
            ),
            (
                Tone::Warning,
                copies.suspect_replica_count(),
                "replica",
                "suspect",
                damage::HREF,
            ),
            (
                Tone::Warning,
                overdue.count(),
                "scrub",
                "overdue",
                damage::HREF,
            ),
            (Tone::Warning, full, "disk", "over 95 % full", "#brokers"),
            (
                Tone::Warning,
                conditions
                    .filter(|condition| !condition.troubles.is_empty())
                    .count(),
                "broker",
                "unwell",
                "#brokers",
            ),
            (
                Tone::Warning,
                in_state("UNASSIGNED"),
                "connector",
                "without a worker",
                "/connectors",
            ),
            (
                Tone::Warning,
                usize::from(connectors.is_err() && !is_denied),
                "Connect cluster",
                "not answering",
                "/connectors",
            ),
            (
                Tone::Warning,
                with(GroupFault::Stuck),
                "group",
                "stuck",
                troubled,
            ),
            (
                Tone::Warning,
                with(GroupFault::Deserted),
                "group",
                "falling behind without members",
                troubled,
            ),
            (
                Tone::Warning,
                with(GroupFault::Rebalancing),
                "group",
                "rebalancing for over a minute",
                troubled,
            ),
            (
                Tone::Warning,
                // Groups are missing from the sample, so at least one coordinator has failed.
                usize::from(sample.exists() && !sample.has_groups()),
                "group coordinator",
                "not answering",
                "/groups",
            ),
        ];
        faults.retain(|(_, count, ..)| *count > 0);

        let tone = if sample.lacks_quorum {
            Tone::Bad
        } else {
            faults.first().map_or(Tone::Good, |(tone, ..)| *tone)
        };
        let is_checking =
            tone == Tone::Good && (!sample.exists() || matches!(connectors, Ok(None)));
        html! {
            p.notice.verdict.(if is_checking { Tone::Plain } else { tone }) {
                @if is_checking {
                    strong { "Checking…" } span { "All replicas are in sync. Groups and connectors are not known yet." }
                } @else if tone == Tone::Good {
                    strong { "Healthy" }
                    span {
                        "All brokers are up, all replicas are in sync, and no group "
                        @if known().next().is_some() { "or connector " } "has stopped."
                        @if is_denied { " You may not see the connectors." }
                        @if sample.group_count > Some(sample.groups.len()) { " Only " (plural(sample.groups.len(), "group")) " are watched." }
                    }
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
