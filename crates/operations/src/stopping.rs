//! Whether a node may stop: what the metadata quorum and the partitions would lose without it.
//!
//! One function judges that for maintenance, drains, rolling restarts and the chart.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use klamm_backlog::{Error, Operation};
use klamm_client::{Admin, ConfigResource, Partition, Quorum, QuorumReplica, TopicPartition};
use tokio::time::{sleep, timeout};

use crate::balance::drain::needed_by_quorum;
use crate::health::{self, Picture};
use crate::logins::BrokerLogins;
use crate::names::names;

/// The topics whose settings one request asks for.
const TOPICS_PER_REQUEST_MAX: usize = 1000;
/// The time between two looks of a wait.
const LOOK: Duration = Duration::from_secs(1);
/// A live voter fetches twice a second. These looks last longer than the silence after which it counts as behind.
const VOTER_LOOK: Duration = Duration::from_millis(200);
const VOTER_LOOKS_MAX: u32 = 25;

/// The parts of a cluster that would not work while a node is down.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Harm {
    /// Why the metadata quorum needs the node.
    pub quorum: Option<String>,
    /// The partitions that have no other replica in sync.
    pub offline: Vec<TopicPartition>,
    /// The other partitions that would refuse writes with `acks=all`.
    pub unwritable: Vec<TopicPartition>,
    /// Why nodes cannot open new connections to each other, which they must after a restart.
    pub logins: Option<String>,
    /// Whether a part of it ends once the other replicas and voters have caught up, and logins succeed.
    pub is_temporary: bool,
}

/// The state of the other nodes in which a stop is judged.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Others {
    AsTheyAre,
    CaughtUp,
}

impl Harm {
    /// Asks the cluster what it would lose without this node now.
    #[inline(never)]
    pub fn of_stopping(admin: &Admin, node: i32) -> Operation<'_, Self> {
        Box::pin(async move {
            let mut picture = Picture::take(admin).await?;
            // A quorum without a leader does not name its controllers.
            let knows_all = picture.quorum.leader >= 0;
            if knows_all && picture.nodes().iter().all(|known| known.id != node) {
                return Err(Error::NoSuchBroker(node));
            }

            if picture.quorum.voters.iter().any(|voter| voter.id == node) {
                picture.quorum = confirmed(admin, &picture.quorum).await?;
            }

            let minimums = minimums(admin, &picture).await?;
            let judge = |others| {
                Self::judge(
                    &picture.quorum,
                    picture.partitions(),
                    &minimums,
                    node,
                    others,
                )
            };
            let mut harm = judge(Others::AsTheyAre);
            harm.logins = BrokerLogins::read(admin).await?.failure();
            harm.is_temporary =
                !knows_all || harm.logins.is_some() || harm.exceeds(&judge(Others::CaughtUp));
            Ok(harm)
        })
    }

    /// Waits at most `patience` while the harm [is temporary](Self::is_temporary), and returns the last one.
    /// `waiting` gets the harm at each look that does not end the wait.
    #[inline(never)]
    pub fn after_waiting<'a>(
        admin: &'a Admin,
        node: i32,
        patience: Duration,
        waiting: &'a mut (dyn FnMut(&Self) + Send),
    ) -> Operation<'a, Self> {
        Box::pin(async move {
            let mut last = None;
            let looks = async {
                loop {
                    let harm = Self::of_stopping(admin, node).await?;
                    if !harm.is_temporary {
                        return Ok(harm);
                    }
                    waiting(&harm);
                    last = Some(harm);
                    sleep(LOOK).await;
                }
            };

            let outcome = timeout(patience, looks).await;
            let silence =
                || Error::Obstacles(vec!["the cluster did not respond in time".to_owned()]);
            outcome.unwrap_or_else(|_| last.ok_or_else(silence))
        })
    }

    /// Returns the harm of stopping a node that holds no replica.
    pub(crate) fn to_quorum(quorum: &Quorum, node: i32, others: Others) -> Self {
        Self::judge(quorum, std::iter::empty(), &BTreeMap::new(), node, others)
    }

    /// Returns the harm of stopping a node. `minimums` has `min.insync.replicas` by topic.
    pub(crate) fn judge<'p>(
        quorum: &Quorum,
        partitions: impl Iterator<Item = (TopicPartition, &'p Partition)>,
        minimums: &BTreeMap<String, usize>,
        node: i32,
        others: Others,
    ) -> Self {
        // The quorum needs a voter unless the other voters that keep up are a majority.
        let mut harm = Self {
            quorum: match others {
                _ if quorum.leader < 0 => Some("the metadata quorum has no leader".to_owned()),
                Others::AsTheyAre => needed_by_quorum(quorum, node),
                Others::CaughtUp => needed_by_quorum(&caught_up(quorum), node),
            },
            ..Self::default()
        };

        for (name, partition) in partitions {
            let in_sync = match others {
                Others::AsTheyAre => &partition.isr,
                Others::CaughtUp => &partition.replicas,
            };
            if !in_sync.contains(&node) {
                continue;
            }

            // A topic whose settings cannot be seen counts with a minimum of 1.
            let left_count = in_sync.len() - 1;
            if left_count == 0 {
                harm.offline.push(name);
            } else if left_count < minimums.get(&*name.topic).copied().unwrap_or(1) {
                harm.unwritable.push(name);
            }
        }
        harm
    }

    /// Whether this harm has a part that the other one lacks.
    fn exceeds(&self, other: &Self) -> bool {
        let has_more = |own: &[TopicPartition], others: &[TopicPartition]| {
            let others = BTreeSet::from_iter(others);
            own.iter().any(|partition| !others.contains(partition))
        };
        (self.quorum.is_some() && other.quorum.is_none())
            || has_more(&self.offline, &other.offline)
            || has_more(&self.unwritable, &other.unwritable)
    }

    /// Returns each reason why the node must not stop. The list is empty if it may.
    pub fn reasons(&self) -> Vec<String> {
        let mut reasons = Vec::from_iter(self.quorum.clone());
        reasons.extend(self.logins.clone());
        if !self.offline.is_empty() {
            reasons.push(format!(
                "it has the only in-sync replica of {}",
                names(&self.offline)
            ));
        }
        if !self.unwritable.is_empty() {
            reasons.push(format!(
                "{} would be below min.insync.replicas",
                names(&self.unwritable)
            ));
        }
        reasons
    }
}

/// Returns the quorum once each voter has fetched again or counts as behind. A voter that stopped a moment ago still
/// seems to keep up.
async fn confirmed(admin: &Admin, first: &Quorum) -> Result<Quorum, Error> {
    // The leader's own entry has the time of its answer. Times of one fetch may differ by a millisecond between answers.
    let Some(leader) = first.voters.iter().find(|voter| voter.id == first.leader) else {
        return Ok(first.clone());
    };
    let asked_ms = leader.last_fetch_ms;

    let mut quorum = first.clone();
    for _ in 0..VOTER_LOOKS_MAX {
        let behind = health::voters_behind(&quorum);
        let is_in_doubt =
            |voter: &QuorumReplica| voter.last_fetch_ms < asked_ms && !behind.contains(&voter.id);
        if !quorum.voters.iter().any(is_in_doubt) {
            break;
        }

        sleep(VOTER_LOOK).await;
        quorum = health::quorum(admin).await?;
    }
    Ok(quorum)
}

/// Returns the quorum as it is once no voter is behind.
fn caught_up(quorum: &Quorum) -> Quorum {
    let mut quorum = quorum.clone();
    for voter in &mut quorum.voters {
        voter.last_fetch_ms = 0;
        voter.last_caught_up_ms = 0;
    }
    quorum
}

/// Returns `min.insync.replicas` of all topics whose settings can be seen.
pub(crate) async fn minimums(
    admin: &Admin,
    picture: &Picture,
) -> Result<BTreeMap<String, usize>, Error> {
    let resources: Vec<_> = picture
        .topics
        .iter()
        .map(|topic| ConfigResource::topic(&*topic.name))
        .collect();
    let mut minimums = BTreeMap::new();
    for resources in resources.chunks(TOPICS_PER_REQUEST_MAX) {
        for (topic, entries) in admin.describe_configs(resources, false).await? {
            let mut entries = entries.unwrap_or_default().into_iter();
            let entry = entries.find(|entry| entry.name == "min.insync.replicas");
            let minimum = entry.and_then(|entry| entry.value?.parse::<usize>().ok());
            minimums.extend(minimum.map(|minimum| (topic.name, minimum)));
        }
    }
    Ok(minimums)
}

#[cfg(test)]
mod tests {
    use klamm_client::Uuid;

    use super::*;
    use crate::health::unknown_quorum;

    #[test]
    fn a_node_may_stop_only_if_enough_other_replicas_are_in_sync() {
        let partitions = [vec![1, 2, 3], vec![1, 2], vec![1], vec![2]].map(|isr| Partition {
            index: 0,
            leader: Some(isr[0]),
            leader_epoch: 0,
            replicas: vec![1, 2, 3],
            isr,
            offline: Vec::new(),
        });
        let name = |index| TopicPartition::new("t", index);
        let minimums = BTreeMap::from([("t".to_owned(), 2)]);
        let judge = |leader, node| {
            let named = (0..).map(name).zip(&partitions);
            Harm::judge(
                &unknown_quorum(leader),
                named,
                &minimums,
                node,
                Others::AsTheyAre,
            )
        };

        assert_eq!(judge(9, 3).reasons(), [""; 0]);
        assert_eq!(judge(9, 1).unwritable, [name(1)]);
        assert_eq!(judge(9, 1).offline, [name(2)]);
        assert_eq!(
            judge(-1, 3).reasons(),
            ["the metadata quorum has no leader"]
        );
    }

    #[test]
    fn a_wait_helps_only_where_a_replica_is_behind() {
        let minimums = BTreeMap::from([("t".to_owned(), 2)]);
        let wait_helps = |replicas: &[i32], isr: &[i32]| {
            let partition = Partition {
                index: 0,
                leader: Some(1),
                leader_epoch: 0,
                replicas: replicas.to_vec(),
                isr: isr.to_vec(),
                offline: Vec::new(),
            };
            let judge = |others| {
                let named = [(TopicPartition::new("t", 0), &partition)].into_iter();
                Harm::judge(&unknown_quorum(9), named, &minimums, 1, others)
            };
            judge(Others::AsTheyAre).exceeds(&judge(Others::CaughtUp))
        };

        assert!(wait_helps(&[1, 2, 3], &[1, 2]));
        assert!(wait_helps(&[1, 2], &[1]));
        assert!(!wait_helps(&[1, 2, 3], &[1, 2, 3]));
        assert!(!wait_helps(&[1, 2], &[1, 2]));
        assert!(!wait_helps(&[1], &[1]));
    }

    #[test]
    fn a_quorum_of_three_needs_a_voter_only_while_another_is_behind() {
        let voter = |id, fetch_ms| QuorumReplica {
            id,
            directory_id: Uuid::ZERO,
            log_end_offset: 0,
            last_fetch_ms: fetch_ms,
            last_caught_up_ms: fetch_ms,
        };
        let mut quorum = unknown_quorum(1);
        let is_needed =
            |quorum: &Quorum, others| Harm::to_quorum(quorum, 2, others).quorum.is_some();

        quorum.voters = vec![voter(1, 60_000), voter(2, 60_000), voter(3, 0)];
        assert!(is_needed(&quorum, Others::AsTheyAre));
        assert!(!is_needed(&quorum, Others::CaughtUp));

        quorum.voters.pop();
        assert!(is_needed(&quorum, Others::CaughtUp));
    }
}
