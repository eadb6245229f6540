//! A cluster at one moment, and what is wrong with it.
//!
//! The picture comes from several requests, so its parts may be milliseconds apart, and a fault in it may be
//! over already.

pub(crate) mod connector_statuses;
pub(crate) mod rules;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::{BoxFuture, try_join};
use klamm_backlog::Operation;
use klamm_client::{
    Admin, AdminError, ClusterDescription, ClusterNode, ConfigResource, ErrorCode, Partition,
    Quorum, QuorumReplica, Reassignment, Topic, TopicPartition,
};
use klamm_metadata::partition::effective_min_isr;
use tokio::time::timeout;

pub use self::connector_statuses::failed_connectors;
pub use self::rules::{RULES, Rule, Scope, Violation};
use crate::copies::{self, Copies, Survey};
use crate::nodes::{self, Answer, Answers, Condition, Disk};

/// Without an active controller, a broker keeps a request about the quorum waiting. An election
/// takes less time.
const QUORUM_ANSWER_TIME_MAX: Duration = Duration::from_secs(10);
/// A voter that has not caught up with the leader for this long is behind.
const VOTER_LAG_MS_MAX: i64 = 10_000;
/// A voter that has not fetched for this long is behind. A live voter fetches twice a second when
/// nothing is new.
const VOTER_SILENCE_MS_MAX: i64 = 3_000;

/// A cluster as its brokers describe it.
#[derive(Debug)]
#[non_exhaustive]
pub struct Picture {
    /// The brokers, also the fenced ones.
    pub cluster: ClusterDescription,
    /// The metadata quorum.
    pub quorum: Quorum,
    /// All topics, also the internal ones.
    pub topics: Vec<Arc<Topic>>,
    /// What the partitions are measured against.
    pub expectations: Expectations,
}

/// What a partition is measured against. The default knows of no move and asks for one in-sync replica.
#[derive(Debug, Default)]
#[non_exhaustive]
pub struct Expectations {
    /// `min.insync.replicas` by topic, from [`min_isr`].
    pub min_isr: BTreeMap<String, usize>,
    /// The reassignments under way.
    pub moves: BTreeMap<TopicPartition, Reassignment>,
}

/// What is wrong with one partition.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Faults {
    /// It has no leader.
    pub is_offline: bool,
    /// It refuses writes with acks=all.
    pub is_under_min_isr: bool,
    /// A replica is out of sync, and not because a move is still copying to it.
    pub is_under_replicated: bool,
}

/// What a node does, as far as the cluster shows it.
#[derive(Debug, PartialEq)]
#[non_exhaustive]
pub struct Node {
    /// Its `node.id`.
    pub id: i32,
    /// Whether it is registered as a broker.
    pub is_broker: bool,
    /// Whether it is a broker that does not serve.
    pub is_fenced: bool,
    /// Whether it votes in the metadata quorum.
    pub is_voter: bool,
    /// The address at which clients reach it. For a node that is not a broker, the address at which
    /// other controllers do.
    pub address: Option<String>,
    /// Its `broker.rack`.
    pub rack: Option<String>,
    /// How many records of metadata it lacks.
    pub metadata_lag: Option<i64>,
}

/// The facts that the [`RULES`] judge. A partition may be in several lists.
#[derive(Debug, Default, PartialEq)]
#[non_exhaustive]
pub struct Findings {
    /// Brokers that are registered but do not serve.
    pub fenced: Vec<i32>,
    /// How many more brokers have to serve, by [`Picture::findings_expecting`].
    pub missing_brokers: usize,
    /// Whether the metadata quorum has a leader.
    pub has_quorum_leader: bool,
    /// Voters that do not keep up with their leader.
    pub voters_behind: Vec<i32>,
    /// Partitions without a leader.
    pub offline: Vec<TopicPartition>,
    /// Partitions that refuse writes with acks=all.
    pub under_min_isr: Vec<TopicPartition>,
    /// Partitions with replicas out of sync. Replicas that a move is still copying do not count.
    pub under_replicated: Vec<TopicPartition>,
    /// Disks that reject writes for lack of space, or do not respond, each with its broker. Only [`check`] asks for them.
    pub stopped_disks: Vec<(i32, Disk)>,
    /// Serving brokers that refused or failed to report the state of their disks, each with the
    /// reason.
    pub unchecked_brokers: Vec<(i32, String)>,
    /// Suspect replicas, lost offsets, waiting elections and scrubs. Only [`check`] asks for them.
    /// A suspect replica lacks offsets, or may lack them, and is not repaired yet.
    pub copies: Survey,
    /// Voters whose node runs with another metadata disk than the one that has the vote.
    pub replaced_voters: Vec<i32>,
    /// The number of voters; 0 if the quorum is unknown.
    pub voter_count: usize,
    /// The number of registered brokers, including the fenced ones.
    pub broker_count: usize,
    /// The reports of the serving brokers on themselves. Only [`check`] asks for them.
    pub conditions: BTreeMap<i32, Condition>,
    /// The number of offline log directories.
    pub offline_directories: usize,
    /// The number of log directories whose volume is almost full.
    pub almost_full_directories: usize,
    /// The caller supplies these, from Connect or from [`failed_connectors`].
    pub failed_connectors: Vec<String>,
    /// Why the schema registry does not respond. The caller supplies it, since the cluster does not know the address.
    pub registry_error: Option<String>,
    /// The same for a Connect worker.
    pub connect_error: Option<String>,
}

/// Returns what is wrong with a cluster in which at least `brokers` have to serve. Unlike a
/// [`Picture`], it also asks each broker about its disks and its copies. The metadata shows neither a
/// damaged replica, nor a full disk if no leader can move.
#[inline(never)]
pub fn check(admin: &Admin, brokers: usize) -> Operation<'_, Findings> {
    Box::pin(async move {
        let mut findings = Picture::take(admin).await?.findings_expecting(brokers);
        let (conditions, copies) =
            try_join(nodes::conditions(admin), copies::of_brokers(admin)).await?;
        findings.note_conditions(&conditions);
        findings.note_copies(&copies);
        Ok(findings)
    })
}

impl Picture {
    /// Asks the cluster. If no active controller answers, the quorum has no leader and no voters, and there are no moves.
    #[inline(never)]
    pub fn take(admin: &Admin) -> Operation<'_, Self> {
        Box::pin(async move {
            // The first request fails if no broker answers, and must not count against the quorum's
            // time.
            admin.describe_cluster(false).await?;
            let quorum = match timeout(QUORUM_ANSWER_TIME_MAX, quorum(admin)).await {
                Ok(answer) => answer?,
                Err(_) => unknown_quorum(-1),
            };

            let topics = admin.list_topics(true).await?;
            let cluster = admin.describe_cluster(true).await?;
            let min_isr = min_isr(admin, &topics).await?;
            let moves = match quorum.leader {
                ..0 => BTreeMap::new(),
                _ => admin.list_partition_reassignments(None).await?,
            };
            Ok(Self {
                cluster,
                quorum,
                topics,
                expectations: Expectations { min_isr, moves },
            })
        })
    }

    /// Returns the partitions of all topics.
    pub fn partitions(&self) -> impl Iterator<Item = (TopicPartition, &Partition)> {
        self.topics.iter().flat_map(|topic| {
            topic
                .partitions
                .iter()
                .map(|partition| (TopicPartition::new(&topic.name, partition.index), partition))
        })
    }

    /// Returns the brokers, voters and observers, by id.
    pub fn nodes(&self) -> Vec<Node> {
        let brokers = self.cluster.brokers.iter().map(|node| node.broker.id);
        let replicas = self
            .quorum
            .voters
            .iter()
            .chain(&self.quorum.observers)
            .map(|replica| replica.id);
        let mut ids = BTreeSet::new();
        ids.extend(brokers.chain(replicas));
        ids.into_iter().map(|id| self.node(id)).collect()
    }

    fn node(&self, id: i32) -> Node {
        let broker = self
            .cluster
            .brokers
            .iter()
            .find(|node| node.broker.id == id);
        let quorum = &self.quorum;
        let replica = quorum
            .voters
            .iter()
            .chain(&quorum.observers)
            .find(|replica| replica.id == id);
        let leader = quorum.voters.iter().find(|voter| voter.id == quorum.leader);
        let endpoint = quorum
            .endpoints
            .get(&id)
            .and_then(|listeners| listeners.first());

        Node {
            id,
            is_broker: broker.is_some(),
            is_fenced: broker.is_some_and(|node| node.is_fenced),
            is_voter: quorum.voters.iter().any(|voter| voter.id == id),
            address: broker
                .map(|node| address(&node.broker.host, node.broker.port))
                .or(endpoint.map(|(host, port)| address(host, *port))),
            rack: broker.and_then(|node| node.broker.rack.clone()),
            // The end offset is -1 until the replica has fetched from this leader.
            metadata_lag: replica
                .zip(leader)
                .filter(|(replica, _)| replica.log_end_offset >= 0)
                .map(|(replica, leader)| (leader.log_end_offset - replica.log_end_offset).max(0)),
        }
    }

    /// Returns what is wrong with a cluster in which at least `brokers` have to serve. A new cluster does not
    /// know the brokers that have yet to register.
    pub fn findings_expecting(&self, brokers: usize) -> Findings {
        let serving = self
            .cluster
            .brokers
            .iter()
            .filter(|node| !node.is_fenced)
            .count();
        Findings {
            missing_brokers: brokers.saturating_sub(serving),
            ..self.findings()
        }
    }

    /// Returns what is wrong.
    pub fn findings(&self) -> Findings {
        let mut findings = Findings::of(&self.cluster.brokers, &self.topics, &self.expectations);
        findings.note_quorum(&self.quorum);
        findings
    }
}

impl Expectations {
    /// Returns what is wrong with a partition of this topic.
    pub fn faults(&self, topic: &Arc<str>, partition: &Partition) -> Faults {
        let name = TopicPartition {
            topic: topic.clone(),
            partition: partition.index,
        };
        let min_insync_replicas = self.min_isr.get(&**topic).copied().unwrap_or(1);
        let min_isr = effective_min_isr(min_insync_replicas as i32, partition.replicas.len());

        Faults {
            is_offline: partition.leader.is_none(),
            is_under_min_isr: partition.leader.is_none() || partition.isr.len() < min_isr,
            is_under_replicated: is_under_replicated(
                &partition.replicas,
                &partition.isr,
                self.moves.get(&name),
            ),
        }
    }
}

/// Whether a partition has fewer in-sync replicas than its replication factor. As in Kafka, the replicas that a
/// reassignment is adding do not count toward that factor.
pub fn is_under_replicated(replicas: &[i32], isr: &[i32], moving: Option<&Reassignment>) -> bool {
    let adding = moving.map_or(0, |moving| moving.adding.len());
    isr.len() < replicas.len().saturating_sub(adding)
}

/// Whether a replica of the topic is not in sync. [`Expectations`] make no difference to any other topic.
pub fn lacks_replicas(topic: &Topic) -> bool {
    topic
        .partitions
        .iter()
        .any(|partition| partition.isr.len() < partition.replicas.len())
}

impl Findings {
    /// Returns what the metadata shows of brokers and partitions. The quorum counts as working until it is noted.
    pub fn of(brokers: &[ClusterNode], topics: &[Arc<Topic>], expectations: &Expectations) -> Self {
        let fenced = brokers.iter().filter(|node| node.is_fenced);
        let mut findings = Self {
            fenced: fenced.map(|node| node.broker.id).collect(),
            broker_count: brokers.len(),
            has_quorum_leader: true,
            ..Self::default()
        };

        for topic in topics {
            for partition in &topic.partitions {
                let faults = expectations.faults(&topic.name, partition);
                for (has_fault, list) in [
                    (faults.is_offline, &mut findings.offline),
                    (faults.is_under_min_isr, &mut findings.under_min_isr),
                    (faults.is_under_replicated, &mut findings.under_replicated),
                ] {
                    if has_fault {
                        list.push(TopicPartition::new(&topic.name, partition.index));
                    }
                }
            }
        }
        findings
    }

    /// Adds the state of the metadata quorum.
    pub fn note_quorum(&mut self, quorum: &Quorum) {
        self.has_quorum_leader = quorum.leader >= 0;
        self.voters_behind = voters_behind(quorum);
        self.voter_count = quorum.voters.len();

        // The leader remembers an observer for a while, so the node's former disk may be listed as one.
        let is_replaced = |voter: &&QuorumReplica| {
            quorum.observers.iter().any(|observer| {
                observer.id == voter.id
                    && observer.directory_id != voter.directory_id
                    && observer.last_fetch_ms > voter.last_fetch_ms
            })
        };
        let replaced = quorum.voters.iter().filter(is_replaced);
        self.replaced_voters = replaced.map(|voter| voter.id).collect();
    }

    /// Adds a log directory. [`Self::note_conditions`] does so for the brokers that have reported.
    pub fn note_directory(&mut self, is_offline: bool, total_bytes: u64, usable_bytes: u64) {
        let used = rules::used_percent(total_bytes, usable_bytes);
        self.offline_directories += usize::from(is_offline);
        self.almost_full_directories += usize::from(used >= Some(rules::DISK_PERCENT_MAX));
    }

    /// Adds the brokers' reports on themselves.
    pub fn note_conditions(&mut self, conditions: &Answers<Condition>) {
        for (broker, answer) in conditions {
            if self.fenced.contains(broker) {
                continue;
            }
            match answer {
                Answer::Known(condition) => {
                    // A nearly full disk rejects producers' writes too.
                    let stopped = condition.disks.iter().filter(|disk| {
                        matches!(disk.state.as_str(), "nearly-full" | "full" | "silent")
                    });
                    self.stopped_disks
                        .extend(stopped.map(|disk| (*broker, disk.clone())));
                    for disk in &condition.disks {
                        self.note_directory(
                            disk.state == "offline",
                            disk.total_bytes,
                            disk.usable_bytes,
                        );
                    }
                    self.conditions.insert(*broker, condition.clone());
                }
                // Apache Kafka takes such a disk offline, which the metadata shows.
                Answer::NotAvailable => {}
                Answer::Denied | Answer::Failed(_) => {
                    self.unchecked_brokers
                        .extend(answer.why_unknown().map(|reason| (*broker, reason)));
                }
            }
        }
    }

    fn note_copies(&mut self, answers: &Answers<Copies>) {
        self.copies = copies::survey(answers);

        for (broker, answer) in answers {
            let is_named = self.fenced.contains(broker)
                || self.unchecked_brokers.iter().any(|(id, _)| id == broker);
            if !is_named && matches!(answer, Answer::Denied | Answer::Failed(_)) {
                self.unchecked_brokers
                    .extend(answer.why_unknown().map(|reason| (*broker, reason)));
            }
        }
    }
}

/// Returns `min.insync.replicas` of the topics that lack replicas, so a healthy cluster is asked nothing.
#[inline(never)]
pub fn min_isr<'a>(
    admin: &'a Admin,
    topics: &[Arc<Topic>],
) -> Operation<'a, BTreeMap<String, usize>> {
    let lacking = topics.iter().filter(|topic| lacks_replicas(topic));
    let resources: Vec<_> = lacking
        .map(|topic| ConfigResource::topic(&*topic.name))
        .collect();
    Box::pin(async move {
        let mut bounds = BTreeMap::new();
        if !resources.is_empty() {
            let described = admin.describe_configs(&resources, false).await?;
            // A topic that is gone by now, or may not be seen, counts as one without a bound.
            bounds.extend(described.into_iter().filter_map(|(topic, entries)| {
                let entry = entries
                    .ok()?
                    .into_iter()
                    .find(|entry| entry.name == "min.insync.replicas")?;
                Some((topic.name, entry.value?.parse::<usize>().ok()?))
            }));
        }
        Ok(bounds)
    })
}

/// Describes the quorum. A broker that is cut off refuses that, and its metadata is outdated. This
/// and all later requests then go to one of the brokers that it names.
#[inline(never)]
pub(crate) fn quorum(admin: &Admin) -> BoxFuture<'_, Result<Quorum, AdminError>> {
    let is_cut_off = |answer: &Result<Quorum, AdminError>| matches!(answer, Err(AdminError::Refused { refusal, .. }) if refusal.code == ErrorCode::NOT_CONTROLLER);
    Box::pin(async move {
        let mut answer = admin.describe_quorum().await;
        if is_cut_off(&answer) {
            admin.describe_topics([""; 0]).await?;
            for node in admin.describe_cluster(false).await?.brokers {
                if admin.connection(Some(node.broker.id)).await.is_ok() {
                    break;
                }
            }
            answer = admin.describe_quorum().await;
        }

        if is_cut_off(&answer) {
            Ok(unknown_quorum(-1))
        } else {
            answer
        }
    })
}

/// Returns a quorum of which nothing is known but its leader, which is −1 if it has none.
pub(crate) fn unknown_quorum(leader: i32) -> Quorum {
    let (voters, observers, endpoints) = Default::default();
    Quorum {
        leader,
        leader_epoch: -1,
        high_watermark: -1,
        voters,
        observers,
        endpoints,
    }
}

pub(crate) fn voters_behind(quorum: &Quorum) -> Vec<i32> {
    let Some(leader) = quorum.voters.iter().find(|voter| voter.id == quorum.leader) else {
        return Vec::new();
    };

    let is_behind = |voter: &QuorumReplica| {
        leader.last_caught_up_ms - voter.last_caught_up_ms > VOTER_LAG_MS_MAX
            || leader.last_fetch_ms - voter.last_fetch_ms > VOTER_SILENCE_MS_MAX
    };
    let voters = quorum.voters.iter().filter(|voter| voter.id != leader.id);
    voters
        .filter(|voter| is_behind(voter))
        .map(|voter| voter.id)
        .collect()
}

/// Returns `host:port`, with an IPv6 address in brackets.
pub fn address(host: &str, port: u16) -> String {
    if host.contains(':') {
        format!("[{host}]:{port}")
    } else {
        format!("{host}:{port}")
    }
}

#[cfg(test)]
mod tests {
    use klamm_client::{Broker, Uuid};

    use super::*;
    use crate::copies::tests::flaw;

    fn broker(id: i32, is_fenced: bool) -> ClusterNode {
        let broker = Broker {
            id,
            host: "h".to_owned(),
            port: 9092,
            rack: None,
        };
        ClusterNode { broker, is_fenced }
    }

    fn voter(id: i32, log_end_offset: i64, caught_up_ms: i64) -> QuorumReplica {
        QuorumReplica {
            id,
            directory_id: Uuid::ZERO,
            log_end_offset,
            last_fetch_ms: 50_000,
            last_caught_up_ms: caught_up_ms,
        }
    }

    fn partition(index: i32, leader: Option<i32>, replicas: &[i32], isr: &[i32]) -> Partition {
        Partition {
            index,
            leader,
            leader_epoch: 1,
            replicas: replicas.to_vec(),
            isr: isr.to_vec(),
            offline: Vec::new(),
        }
    }

    fn picture(partitions: Vec<Partition>) -> Picture {
        let topic = Topic {
            name: "t".into(),
            id: Uuid::ZERO,
            is_internal: false,
            partitions,
        };
        Picture {
            cluster: ClusterDescription {
                cluster_id: "c".to_owned(),
                controller: Some(1),
                brokers: vec![broker(1, false), broker(2, true)],
            },
            quorum: Quorum {
                leader: 1,
                leader_epoch: 3,
                high_watermark: 90,
                voters: vec![
                    voter(1, 100, 50_000),
                    voter(3, 80, 39_999),
                    voter(4, 100, 40_000),
                ],
                observers: vec![voter(2, 100, 50_000)],
                endpoints: BTreeMap::from([(3, vec![("::1".to_owned(), 9093)])]),
            },
            topics: vec![Arc::new(topic)],
            expectations: Expectations {
                min_isr: [("t".to_owned(), 2)].into(),
                moves: BTreeMap::new(),
            },
        }
    }

    #[test]
    fn partitions_are_told_by_what_they_lack() {
        let name = |index| TopicPartition::new("t", index);
        let findings = picture(vec![
            partition(0, Some(1), &[1, 2, 3], &[1, 2, 3]),
            partition(1, Some(1), &[1, 2, 3], &[1, 3]),
            partition(2, Some(1), &[1, 2, 3], &[1]),
            partition(3, None, &[2], &[2]),
            // One replica is all there is to ask for.
            partition(4, Some(1), &[1], &[1]),
        ])
        .findings();
        assert_eq!(findings.offline, [name(3)]);
        assert_eq!(findings.under_min_isr, [name(2), name(3)]);
        assert_eq!(findings.under_replicated, [name(1), name(2)]);
        assert_eq!(
            (findings.fenced, findings.voters_behind),
            (vec![2], vec![3])
        );
    }

    #[test]
    fn a_voter_that_no_longer_fetches_is_behind() {
        let mut picture = picture(Vec::new());
        picture.quorum.voters[1] = QuorumReplica {
            last_fetch_ms: 47_000,
            ..voter(3, 100, 50_000)
        };
        assert!(picture.findings().voters_behind.is_empty());
        picture.quorum.voters[1].last_fetch_ms -= 1;
        assert_eq!(picture.findings().voters_behind, [3]);
    }

    #[test]
    fn a_voter_is_replaced_if_its_node_fetches_with_another_disk() {
        let mut picture = picture(Vec::new());
        picture.quorum.voters[1].last_fetch_ms = 49_000;
        picture.quorum.observers.push(QuorumReplica {
            directory_id: Uuid([7; 16]),
            ..voter(3, 100, 50_000)
        });
        assert_eq!(picture.findings().replaced_voters, [3]);

        // The new disk has the vote now, and the lost one is still remembered.
        picture.quorum.observers[1].last_fetch_ms = 30_000;
        assert_eq!(picture.findings().replaced_voters, [] as [i32; 0]);
    }

    #[test]
    fn services_and_limits_break_rules_but_are_no_problems_of_the_cluster() {
        let condition = Condition {
            connections_used: 91,
            connections_max: 100,
            service_failures: [("registry".to_owned(), "denied".to_owned())].into(),
            ..Condition::default()
        };
        let mut findings = Findings::of(&[], &[], &Expectations::default());
        findings.note_conditions(&[(1, Answer::Known(condition))].into());
        findings.failed_connectors = vec!["a".to_owned(), "b".to_owned()];

        assert_eq!(findings.problems(), [] as [&str; 0]);
        assert_eq!(
            Vec::from_iter(findings.violations().iter().map(Violation::to_string)),
            [
                "1 node is near its connection limit",
                "2 connectors have failed",
                "1 node has a service that cannot run"
            ]
        );
    }

    #[test]
    fn too_few_voters_break_a_rule_that_holds_up_no_restart() {
        let one = "the metadata quorum has only one voter, so it tolerates no failure";
        let two = "the metadata quorum has only 2 voters, so it tolerates no failure";
        for (brokers, voters, expected) in [
            (1, 1, None),
            (2, 1, None),
            (3, 1, Some(one)),
            (1, 2, Some(two)),
            (3, 2, Some(two)),
            (3, 3, None),
        ] {
            let mut picture = picture(Vec::new());
            picture.cluster.brokers = vec![picture.cluster.brokers[0].clone(); brokers];
            picture.quorum.voters = (1..=voters).map(|id| voter(id, 100, 50_000)).collect();

            let findings = picture.findings();
            let broken = findings.violations().pop();
            assert_eq!(broken.map(|it| it.to_string()).as_deref(), expected);
            assert_eq!(findings.problems(), [] as [&str; 0]);
        }
    }

    #[test]
    fn replicas_on_their_way_are_not_missed() {
        let mut picture = picture(vec![partition(0, Some(1), &[1, 2, 3], &[1, 2])]);
        assert_eq!(picture.findings().under_replicated.len(), 1);
        let moving = Reassignment {
            replicas: vec![1, 2, 3],
            adding: vec![3],
            removing: vec![1],
        };
        picture
            .expectations
            .moves
            .insert(TopicPartition::new("t", 0), moving);
        assert_eq!(picture.findings().under_replicated, []);
    }

    #[test]
    fn a_node_is_what_brokers_and_quorum_say_of_it() {
        let nodes = picture(Vec::new()).nodes();
        assert_eq!(
            nodes.iter().map(|node| node.id).collect::<Vec<_>>(),
            [1, 2, 3, 4]
        );
        let both = |node: &Node| (node.is_broker, node.is_voter);
        assert_eq!(
            nodes.iter().map(both).collect::<Vec<_>>(),
            [(true, true), (true, false), (false, true), (false, true)]
        );
        assert_eq!(nodes[2].address.as_deref(), Some("[::1]:9093"));
        assert_eq!(nodes[2].metadata_lag, Some(20));
    }

    #[test]
    fn only_brokers_that_serve_count_towards_the_expected_ones() {
        let missing = |brokers| {
            picture(Vec::new())
                .findings_expecting(brokers)
                .missing_brokers
        };
        assert_eq!([0, 1, 2, 3].map(missing), [0, 0, 1, 2]);
    }

    #[test]
    fn a_stopped_disk_is_a_problem_and_a_broker_that_does_not_tell_is_named() {
        let disk = |state: &str| Disk {
            state: state.to_owned(),
            ..Disk::default()
        };
        let condition = Condition {
            disks: vec![disk("slow"), disk("nearly-full"), disk("full")],
            ..Condition::default()
        };
        let silent = || Answer::Failed("it was silent".to_owned());
        let answers = [
            Answer::Known(condition),
            silent(),
            silent(),
            Answer::Denied,
            Answer::NotAvailable,
        ];
        let mut findings = Findings {
            has_quorum_leader: true,
            fenced: vec![2],
            ..Findings::default()
        };
        findings.note_conditions(&(1..).zip(answers).collect());
        assert_eq!(
            findings.problems(),
            [
                "1 broker does not serve",
                "2 disks are full or unresponsive"
            ]
        );
        assert_eq!(
            Vec::from_iter(findings.unchecked_brokers.iter().map(|(broker, _)| *broker)),
            [3, 4]
        );
    }

    #[test]
    fn suspects_and_losses_are_problems_and_a_broker_without_the_fact_is_none() {
        let flaws = vec![flaw(1, "a", "missing", &[2]), flaw(1, "b", "lost", &[])];
        let copies = Copies {
            flaw_count: flaws.len(),
            flaws,
            ..Copies::default()
        };
        let answers = [Answer::Known(copies), Answer::NotAvailable, Answer::Denied];
        let mut findings = Findings {
            has_quorum_leader: true,
            ..Findings::default()
        };
        findings.note_copies(&(1..).zip(answers).collect());

        assert_eq!(
            findings.problems(),
            ["1 replica is suspect", "1 partition has lost offsets"]
        );
        assert!(matches!(findings.unchecked_brokers[..], [(3, _)]));
    }

    #[test]
    fn problems_are_counted_in_words() {
        let mut findings = Findings {
            has_quorum_leader: true,
            ..Findings::default()
        };
        assert_eq!(findings.problems(), [] as [&str; 0]);
        findings.fenced = vec![2, 3];
        findings.offline = vec![TopicPartition::new("t", 0)];
        assert_eq!(
            findings.problems(),
            ["2 brokers do not serve", "1 partition has no leader"]
        );
    }
}
