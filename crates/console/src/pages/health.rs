//! The health of partitions and of the cluster.

use std::collections::BTreeMap;
use std::sync::Arc;

use axum::http::StatusCode;
use klamm_client::{ClusterNode, Partition, Topic};
use klamm_operations::health::{Faults, Findings, Violation};
use maud::{Html, Output, ToHtml, html};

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
impl ToHtml for Health {
    fn append_html_to(&self, output: &mut Output) {
        output.push(match self {
            Self::InSync => html! {},
            Self::UnderReplicated => badge(Tone::Warning, "Under-replicated"),
            Self::UnderMinIsr => badge(Tone::Bad, "Below min ISR"),
            Self::Offline => badge(Tone::Bad, "Offline"),
        });
    }
}

impl Census {
    pub(super) fn new(topics: &[Arc<Topic>], nodes: &[ClusterNode]) -> Self {
        let mut census = Self {
            replicas: nodes.iter().map(|node| (node.broker.id, 0)).collect(),
            ..Self::default()
        };
        for partition in topics.iter().flat_map(|topic| &topic.partitions) {
            census.partitions += 1;
            if let Some(leader) = partition.leader {
                *census.leaders.entry(leader).or_default() += 1;
            }
            for id in &partition.replicas {
                *census.replicas.entry(*id).or_default() += 1;
            }
        }
        census
    }

    /// Returns the facts for the health rules. `sample` is the console's latest reading of the cluster.
    pub(super) fn findings(
        &self,
        nodes: &[ClusterNode],
        topics: &[Arc<Topic>],
        sample: &Sample,
    ) -> Findings {
        let mut findings = Findings::of(nodes, topics, &sample.expectations);
        // An older Kafka does not list fenced brokers, but their replicas show them.
        let is_listed = |id: &i32| nodes.iter().any(|node| node.broker.id == *id);
        findings
            .fenced
            .extend(self.replicas.keys().filter(|id| !is_listed(id)));

        findings.has_quorum_leader = !sample.lacks_quorum;
        if let Some(quorum) = &sample.quorum {
            findings.note_quorum(quorum);
        }

        findings.note_conditions(&sample.nodes.conditions);
        findings.copies = sample.nodes.copies.clone();
        for (broker, directories) in &sample.log_dirs {
            if findings.conditions.contains_key(broker) {
                continue;
            }
            for (directory, _) in directories {
                // An unknown size is -1.
                let [total, usable] = [directory.total_bytes, directory.usable_bytes]
                    .map(|bytes| bytes.max(0) as u64);
                findings.note_directory(directory.state.is_err(), total, usable);
            }
        }
        findings
    }
}

/// Says that all is well, or lists the problems with links to their details. `connectors` is `Ok(None)` while Connect
/// is being asked.
pub(super) fn verdict(
    mut findings: Findings,
    sample: &Sample,
    connectors: &Result<Option<Arc<Connectors>>>,
) -> Html {
    let known = || {
        connectors
            .iter()
            .flatten()
            .flat_map(|connectors| &connectors.all)
    };
    let in_state = |state: &'static str| known().filter(move |connector| connector.state == state);
    let is_denied = connectors
        .as_ref()
        .is_err_and(|problem| problem.status == StatusCode::FORBIDDEN);

    findings.failed_connectors = in_state("FAILED")
        .map(|connector| connector.name.clone())
        .collect();
    if let Err(problem) = connectors
        && !is_denied
    {
        findings.connect_error = Some(problem.text.to_string());
    }
    let mut violations = findings.violations();
    violations.sort_by_key(|violation| !violation.rule.is_critical);

    // Only the console sees these, because they need its history of the groups or its connection to Connect.
    let with = |fault| {
        let has_fault = |id: &&String| groups::fault(sample, id) == Some(fault);
        sample.groups.keys().filter(has_fault).count()
    };
    let troubled = "/groups?show=troubled";
    let mut observations = vec![
        (
            in_state("UNASSIGNED").count(),
            "connector",
            "without a worker",
            "/connectors",
        ),
        (with(GroupFault::Stuck), "group", "stuck", troubled),
        (
            with(GroupFault::Deserted),
            "group",
            "falling behind without members",
            troubled,
        ),
        (
            with(GroupFault::Rebalancing),
            "group",
            "rebalancing for over a minute",
            troubled,
        ),
        // Groups are missing from the sample, so at least one coordinator has failed.
        (
            usize::from(sample.exists() && !sample.has_groups()),
            "group coordinator",
            "not responding",
            "/groups",
        ),
    ];
    observations.retain(|(count, ..)| *count > 0);

    let tone = match violations.first() {
        Some(violation) if violation.rule.is_critical => Tone::Bad,
        None if observations.is_empty() => Tone::Good,
        _ => Tone::Warning,
    };
    let is_checking = tone == Tone::Good && (!sample.is_fresh() || matches!(connectors, Ok(None)));
    html! {
        p.notice.verdict.(if is_checking { Tone::Plain } else { tone }) {
            @if is_checking {
                strong { "Checking…" }
                @if sample.is_fresh() {
                    span { "All replicas are in sync. Connectors have not been checked yet." }
                } @else {
                    span { "The cluster's health is unknown until it responds." }
                }
            } @else if tone == Tone::Good {
                strong { "Healthy" }
                span {
                    "All brokers are up, all replicas are in sync, and no group "
                    @if known().next().is_some() { "or connector " } "has stopped."
                    @if is_denied { " You are not authorized to view connectors." }
                    @if sample.group_count > Some(sample.groups.len()) { " Only " (plural(sample.groups.len(), "group")) " are monitored." }
                }
            } @else {
                strong { "Needs attention" }
                @for violation in &violations {
                    a href=(details_of(violation)) { (violation) }
                }
                @for (count, noun, fault, href) in observations {
                    a href=(href) { (plural(count, noun)) " " (fault) }
                }
            }
        }
    }
}

/// Returns the page that shows what breaks a rule.
fn details_of(violation: &Violation) -> &'static str {
    match violation.rule.check {
        "no-controller" | "voter-behind" => "/quorum",
        "partitions-offline" | "partitions-below-minimum" | "partitions-out-of-sync" => {
            "/topics?show=unhealthy"
        }
        "election-waits" | "offsets-lost" | "replicas-suspect" | "scrub-overdue" => damage::HREF,
        "broker-fenced" | "disk-offline" | "disk-nearly-full" | "node-sick" => "#brokers",
        "connector-failed" => "/connectors",
        _ => "/doctor",
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;
    use crate::problem::Problem;

    #[tokio::test(start_paused = true)]
    async fn a_stale_sample_is_never_healthy() {
        let sample = Sample::of_idle_cluster();
        let shown = || {
            let findings = Census::default().findings(&[], &[], &sample);
            let connectors = Err(Problem::forbidden("Not authorized."));
            verdict(findings, &sample, &connectors).into_string()
        };
        assert!(shown().contains("Healthy"), "{}", shown());

        tokio::time::advance(Duration::from_secs(13)).await;
        assert!(shown().contains("health is unknown"), "{}", shown());
        assert!(!shown().contains("Healthy"), "{}", shown());
    }
}
