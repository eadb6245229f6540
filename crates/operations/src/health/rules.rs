//! The health rules, which `klamm cluster health`, rolling restarts, the doctor and the console all apply.
//!
//! Each rule names the doctor's check that explains it, and the Prometheus alert that watches it.

use std::fmt;

use super::Findings;
use crate::nodes::{Certificate, Condition};

/// A node is near its connection limit above this share.
const CONNECTIONS_PERCENT_MAX: u64 = 90;
/// A certificate needs action this long before it expires. The doctor mentions it earlier.
const CERTIFICATE_MS_MIN: i64 = 14 * 24 * 3_600_000;
/// A disk is almost full from this share on. The doctor and the alert warn earlier.
pub(crate) const DISK_PERCENT_MAX: u64 = 95;

/// The part of a system that a rule is about.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
#[non_exhaustive]
pub enum Scope {
    /// Replication and the metadata quorum. Only these rules hold up a rolling restart.
    Cluster,
    /// The nodes' number, disks, certificates and limits.
    Nodes,
    /// Connectors, the schema registry and the other services, which are clients of the cluster.
    Services,
}

/// One condition that a healthy system never meets.
#[derive(Debug)]
#[non_exhaustive]
pub struct Rule {
    /// The name of the doctor's check.
    pub check: &'static str,
    /// What it is about.
    pub scope: Scope,
    /// Whether clients fail already, or will after the next restart.
    pub is_critical: bool,
    /// The alert in `monitoring/alerts.yml`.
    pub alert: &'static str,
    /// The problem in the singular and the plural. `{}` stands for the count.
    wording: [&'static str; 2],
    count: fn(&Findings) -> usize,
}

/// A rule that is broken. It displays as a few words, such as `2 partitions have no leader`.
#[derive(Clone, Copy, Debug)]
#[non_exhaustive]
pub struct Violation {
    /// The rule.
    pub rule: &'static Rule,
    /// The number of nodes, partitions or other things that break it.
    pub count: usize,
}

/// All rules, in the order in which their violations are listed.
pub static RULES: &[Rule] = &[
    Rule {
        check: "no-controller",
        scope: Scope::Cluster,
        is_critical: true,
        alert: "KlammNoActiveController",
        wording: ["the metadata quorum has no leader"; 2],
        count: |findings| usize::from(!findings.has_quorum_leader),
    },
    Rule {
        check: "broker-fenced",
        scope: Scope::Cluster,
        is_critical: false,
        alert: "KlammBrokerFenced",
        wording: ["1 broker does not serve", "{} brokers do not serve"],
        count: |findings| findings.fenced.len(),
    },
    Rule {
        check: "broker-fenced",
        scope: Scope::Cluster,
        is_critical: false,
        alert: "KlammNodeDown",
        wording: [
            "1 expected broker is missing",
            "{} expected brokers are missing",
        ],
        count: |findings| findings.missing_brokers,
    },
    Rule {
        check: "voter-behind",
        scope: Scope::Cluster,
        is_critical: false,
        alert: "KlammNodeDown",
        wording: ["1 voter is behind", "{} voters are behind"],
        count: |findings| findings.voters_behind.len(),
    },
    Rule {
        check: "voter-replaced",
        scope: Scope::Cluster,
        is_critical: false,
        alert: "KlammVoterReplaced",
        wording: [
            "1 voter has lost its vote, because its metadata disk was replaced",
            "{} voters have lost their votes, because their metadata disks were replaced",
        ],
        count: |findings| findings.replaced_voters.len(),
    },
    Rule {
        check: "partitions-offline",
        scope: Scope::Cluster,
        is_critical: true,
        alert: "KlammOfflinePartitions",
        wording: ["1 partition has no leader", "{} partitions have no leader"],
        count: |findings| findings.offline.len(),
    },
    Rule {
        check: "partitions-below-minimum",
        scope: Scope::Cluster,
        is_critical: true,
        alert: "KlammWritesRefused",
        wording: [
            "1 partition is below min.insync.replicas",
            "{} partitions are below min.insync.replicas",
        ],
        count: |findings| findings.under_min_isr.len(),
    },
    Rule {
        check: "partitions-out-of-sync",
        scope: Scope::Cluster,
        is_critical: false,
        alert: "KlammUnderReplicatedPartitions",
        wording: [
            "1 partition has replicas out of sync",
            "{} partitions have replicas out of sync",
        ],
        count: |findings| findings.under_replicated.len(),
    },
    Rule {
        check: "node-sick",
        scope: Scope::Cluster,
        is_critical: true,
        alert: "KlammDiskSick",
        wording: [
            "1 disk is full or unresponsive",
            "{} disks are full or unresponsive",
        ],
        count: |findings| findings.stopped_disks.len(),
    },
    Rule {
        check: "replicas-suspect",
        scope: Scope::Cluster,
        is_critical: false,
        alert: "KlammReplicasSuspect",
        wording: ["1 replica is suspect", "{} replicas are suspect"],
        count: |findings| findings.copies.suspect_replica_count(),
    },
    Rule {
        check: "offsets-lost",
        scope: Scope::Cluster,
        is_critical: true,
        alert: "KlammOffsetsLost",
        wording: [
            "1 partition has lost offsets",
            "{} partitions have lost offsets",
        ],
        count: |findings| findings.copies.partitions_with_losses().len(),
    },
    Rule {
        check: "coordinator-unloadable",
        scope: Scope::Cluster,
        is_critical: true,
        alert: "KlammCoordinatorUnloadable",
        wording: [
            "1 coordinator cannot be loaded",
            "{} coordinators cannot be loaded",
        ],
        count: |findings| findings.copies.load_failures.len(),
    },
    Rule {
        check: "node-login-fails",
        scope: Scope::Cluster,
        is_critical: true,
        alert: "KlammNodeLoginFails",
        wording: [
            "1 node cannot log in to other nodes",
            "{} nodes cannot log in to other nodes",
        ],
        count: |findings| findings.count_nodes(|node| !node.logins.failures.is_empty()),
    },
    // Replacing a voter and growing from one to three both pass through two, so this must not hold up a restart.
    Rule {
        check: "voter-count",
        scope: Scope::Nodes,
        is_critical: false,
        alert: "KlammTooFewVoters",
        wording: [
            "the metadata quorum has only one voter, so it tolerates no failure",
            "the metadata quorum has only {} voters, so it tolerates no failure",
        ],
        count: |findings| {
            if has_too_few_voters(findings.voter_count, findings.broker_count) {
                findings.voter_count
            } else {
                0
            }
        },
    },
    Rule {
        check: "election-waits",
        scope: Scope::Nodes,
        is_critical: true,
        alert: "KlammOfflinePartitions",
        wording: [
            "1 leader election is waiting for a broker",
            "{} leader elections are waiting for a broker",
        ],
        count: |findings| findings.copies.waiting_elections.len(),
    },
    Rule {
        check: "disk-offline",
        scope: Scope::Nodes,
        is_critical: true,
        alert: "KlammLogDirectoryOffline",
        wording: [
            "1 log directory is offline",
            "{} log directories are offline",
        ],
        count: |findings| findings.offline_directories,
    },
    Rule {
        check: "node-sick",
        scope: Scope::Nodes,
        is_critical: false,
        alert: "KlammNodeGivesWay",
        wording: ["1 node is degraded", "{} nodes are degraded"],
        count: |findings| findings.count_nodes(|node| !node.troubles.is_empty()),
    },
    Rule {
        check: "disk-nearly-full",
        scope: Scope::Nodes,
        is_critical: false,
        alert: "KlammDiskAlmostFull",
        wording: ["1 disk is almost full", "{} disks are almost full"],
        count: |findings| findings.almost_full_directories,
    },
    Rule {
        check: "scrub-overdue",
        scope: Scope::Nodes,
        is_critical: false,
        alert: "KlammScrubOverdue",
        wording: ["1 scrub is overdue", "{} scrubs are overdue"],
        count: |findings| {
            findings
                .copies
                .scrubs
                .values()
                .filter(|scrub| scrub.is_overdue())
                .count()
        },
    },
    Rule {
        check: "certificate-expires",
        scope: Scope::Nodes,
        is_critical: false,
        alert: "KlammCertificateExpires",
        wording: [
            "1 node has a certificate that expires within 14 days",
            "{} nodes have certificates that expire within 14 days",
        ],
        count: |findings| findings.count_nodes(has_expiring_certificate),
    },
    Rule {
        check: "connection-limit",
        scope: Scope::Nodes,
        is_critical: false,
        alert: "KlammConnectionsNearLimit",
        wording: [
            "1 node is near its connection limit",
            "{} nodes are near their connection limits",
        ],
        count: |findings| findings.count_nodes(is_near_connection_limit),
    },
    Rule {
        check: "connector-failed",
        scope: Scope::Services,
        is_critical: true,
        alert: "KlammConnectTaskFailed",
        wording: ["1 connector has failed", "{} connectors have failed"],
        count: |findings| findings.failed_connectors.len(),
    },
    Rule {
        check: "service-fails",
        scope: Scope::Services,
        is_critical: true,
        alert: "KlammServiceFails",
        wording: [
            "1 node has a service that cannot run",
            "{} nodes have services that cannot run",
        ],
        count: |findings| findings.count_nodes(|node| !node.service_failures.is_empty()),
    },
    Rule {
        check: "service-fails",
        scope: Scope::Services,
        is_critical: true,
        alert: "KlammRegistryDown",
        wording: ["the schema registry does not respond"; 2],
        count: |findings| usize::from(findings.registry_error.is_some()),
    },
    Rule {
        check: "service-fails",
        scope: Scope::Services,
        is_critical: true,
        alert: "KlammConnectWorkerDown",
        wording: ["the Connect worker does not respond"; 2],
        count: |findings| usize::from(findings.connect_error.is_some()),
    },
];

impl Scope {
    /// Returns `cluster`, `nodes` or `services`.
    pub fn name(self) -> &'static str {
        match self {
            Self::Cluster => "cluster",
            Self::Nodes => "nodes",
            Self::Services => "services",
        }
    }
}

impl fmt::Display for Violation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let wording = self.rule.wording[usize::from(self.count != 1)];
        f.write_str(&wording.replace("{}", &self.count.to_string()))
    }
}

impl Findings {
    /// Returns the broken rules of all scopes.
    pub fn violations(&self) -> Vec<Violation> {
        let apply = |rule: &'static Rule| Violation {
            rule,
            count: (rule.count)(self),
        };
        let all = RULES.iter().map(apply);
        all.filter(|violation| violation.count > 0).collect()
    }

    /// Returns each problem of [`Scope::Cluster`] in a few words. The list is empty if the cluster is healthy.
    pub fn problems(&self) -> Vec<String> {
        let violations = self.violations().into_iter();
        violations
            .filter(|violation| violation.rule.scope == Scope::Cluster)
            .map(|violation| violation.to_string())
            .collect()
    }

    fn count_nodes(&self, is_broken: fn(&Condition) -> bool) -> usize {
        self.conditions
            .values()
            .filter(|node| is_broken(node))
            .count()
    }
}

/// A single voter is acceptable only in a cluster that is too small for three. No voters means an unknown quorum.
pub(crate) fn has_too_few_voters(voters: usize, brokers: usize) -> bool {
    voters == 2 || (voters == 1 && brokers >= 3)
}

pub(crate) fn is_near_connection_limit(node: &Condition) -> bool {
    node.connections_max > 0
        && node.connections_used * 100 > node.connections_max * CONNECTIONS_PERCENT_MAX
}

/// Returns the used share of a volume; `None` if its size is unknown, which is 0.
pub(crate) fn used_percent(total_bytes: u64, usable_bytes: u64) -> Option<u64> {
    let free = (u128::from(usable_bytes) * 100).checked_div(total_bytes.into())?;
    Some(100 - free.min(100) as u64)
}

fn has_expiring_certificate(node: &Condition) -> bool {
    let is_expiring = |certificate: &Certificate| {
        certificate.expires_ms.saturating_sub(node.at_ms) < CERTIFICATE_MS_MIN
    };
    node.certificates.iter().any(is_expiring)
}
