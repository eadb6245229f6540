//! The software and the settings of the nodes that a run starts: Klamm, or Apache Kafka for comparison.

use std::path::{Path, PathBuf};

use klamm_harness::process::{Cluster, Commands, Member, Node, Roles, Voters};
use klamm_peers::jars;

use crate::peers::{Peers, QUICK_JVM};
use crate::verdict::Verdict;

/// Whose broker.
#[derive(Clone, Debug, PartialEq)]
pub(crate) enum Software {
    /// The binary.
    Klamm(PathBuf),
    Kafka,
}

impl Software {
    /// As the scorecard calls it.
    pub(crate) fn name(&self) -> &'static str {
        match self {
            Self::Klamm(_) => "Klamm",
            Self::Kafka => "Apache Kafka",
        }
    }

    pub(crate) fn commands(&self, peers: &Peers) -> Verdict<Commands> {
        self.commands_with(peers, QUICK_JVM)
    }

    /// Returns its commands with these options for Kafka's JVM.
    pub(crate) fn commands_with(&self, peers: &Peers, jvm: &[&str]) -> Verdict<Commands> {
        Ok(match self {
            Self::Klamm(binary) => Commands::klamm(binary),
            Self::Kafka => Commands::kafka(&jars::jvm(peers.broker_jars()?, jvm)),
        })
    }

    pub(crate) fn member(&self, peers: &Peers, roles: Roles) -> Verdict<Member> {
        Ok(Member::new(self.commands(peers)?, roles)?)
    }
}

/// Returns a cluster of one node that does not run yet.
pub(crate) fn alone(folder: &Path, member: Member, own: &[(&str, &str)]) -> Verdict<Node> {
    Ok(Node::alone(
        &folder.join("node"),
        member,
        &settings("1", own),
    )?)
}

/// Returns a cluster whose nodes do not run yet. Each folder is formatted by its own software.
pub(crate) fn cluster(
    folder: &Path,
    members: Vec<Member>,
    voters: Voters,
    own: &[(&str, &str)],
) -> Verdict<Cluster> {
    let brokers = members
        .iter()
        .filter(|member| member.roles != Roles::Controller);
    let replicas = brokers.count().clamp(1, 3).to_string();
    let cluster = Cluster::create(folder, members, voters, &settings(&replicas, own))?;
    cluster.format()?;
    Ok(cluster)
}

fn settings<'s>(replicas: &'s str, own: &[(&'s str, &'s str)]) -> Vec<(&'s str, &'s str)> {
    let usual = [
        ("share.coordinator.state.topic.replication.factor", replicas),
        ("share.coordinator.state.topic.min.isr", "1"),
        ("group.initial.rebalance.delay.ms", "0"),
    ];
    [&usual, own].concat()
}
