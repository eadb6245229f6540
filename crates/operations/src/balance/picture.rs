//! A cluster as the balancer sees it: brokers, log directories, and the place and size of each replica.
//!
//! Public futures are boxed and never inlined, so that their machine code exists only once.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::fmt;

use futures_util::future::join_all;
use klamm_backlog::{Error, Operation};
use klamm_client::{Admin, AdminError, ClusterNode, LogDir, TopicPartition};

use super::bounds::ANSWER_TIME_MAX;
use crate::moves::UnderWay;

/// A cluster at one moment.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Picture {
    /// By id. Every broker that a partition names is here, registered or not.
    pub(super) brokers: BTreeMap<i32, Broker>,
    /// Sorted by name.
    pub(super) partitions: Vec<Partition>,
    pub(super) under_way: UnderWay,
}

/// The part that a broker can take in a plan.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum State {
    /// It gives and takes replicas.
    Serving,
    /// It serves, but the options exclude it.
    Excluded,
    /// It serves, but none of its log directories takes replicas.
    Cordoned,
    /// It is not fenced, but did not describe its log directories.
    Silent,
    /// It is fenced.
    Fenced,
    /// Partitions name it, but the cluster does not know it.
    Unregistered,
}

#[derive(Clone, Debug, PartialEq)]
pub(super) struct Broker {
    pub(super) rack: Option<String>,
    pub(super) state: State,
    /// The online directories, by path.
    pub(super) directories: Vec<Directory>,
}

#[derive(Clone, Debug, PartialEq)]
pub(super) struct Directory {
    pub(super) path: String,
    pub(super) volume: Option<Volume>,
    pub(super) is_cordoned: bool,
}

/// The file system of a log directory. Its used bytes include files that are not the broker's.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) struct Volume {
    pub(super) used: u64,
    pub(super) total: u64,
}

#[derive(Clone, Debug, PartialEq)]
pub(super) struct Partition {
    pub(super) name: TopicPartition,
    /// The preferred leader first.
    pub(super) replicas: Vec<Replica>,
    pub(super) leader: Option<i32>,
    /// The size of its largest replica.
    pub(super) bytes: u64,
    /// Bytes per second that are appended to it.
    pub(super) traffic: u64,
    /// Bytes per second that consumers read from it.
    pub(super) reads: u64,
    /// Whether a replica is on its way to another broker or log directory.
    pub(super) is_moving: bool,
}

#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) struct Replica {
    pub(super) broker: i32,
    /// An index into its broker's directories; `None` if the broker did not list the replica.
    pub(super) directory: Option<usize>,
    pub(super) is_in_sync: bool,
}

impl Picture {
    /// Asks the cluster. The picture has no traffic, since measuring that takes two pictures.
    #[inline(never)]
    pub fn take(admin: &Admin) -> Operation<'_, Self> {
        Box::pin(async move {
            let include_fenced = true;
            let nodes = admin.describe_cluster(include_fenced).await?.brokers;
            let described = join_all(nodes.iter().map(|node| log_dirs(admin, node))).await;

            // The assignments are read last, because a stale one would be written back by a move.
            let all_partitions = None;
            let under_way = admin.list_partition_reassignments(all_partitions).await?;
            let mut picture = Self {
                under_way,
                ..Self::default()
            };
            let include_internal = true;
            for topic in admin.list_topics(include_internal).await? {
                for partition in &topic.partitions {
                    let name = TopicPartition {
                        topic: topic.name.clone(),
                        partition: partition.index,
                    };
                    picture.add_partition(name, partition);
                }
            }
            picture
                .partitions
                .sort_by(|one, other| one.name.cmp(&other.name));

            let names = picture
                .partitions
                .iter()
                .map(|partition| partition.name.clone());
            let positions = names.zip(0..).collect();
            for (node, directories) in nodes.into_iter().zip(described) {
                picture.add_broker(node, directories?, &positions);
            }
            Ok(picture)
        })
    }

    fn add_partition(&mut self, name: TopicPartition, partition: &klamm_client::Partition) {
        for &id in &partition.replicas {
            let unknown = || Broker {
                rack: None,
                state: State::Unregistered,
                directories: Vec::new(),
            };
            self.brokers.entry(id).or_insert_with(unknown);
        }

        let replica = |&broker| Replica {
            broker,
            directory: None,
            is_in_sync: partition.isr.contains(&broker),
        };
        self.partitions.push(Partition {
            is_moving: self.under_way.contains_key(&name),
            name,
            replicas: partition.replicas.iter().map(replica).collect(),
            leader: partition.leader,
            bytes: 0,
            traffic: 0,
            reads: 0,
        });
    }

    /// Adds a registered broker, and fills in the directories and sizes of its replicas. `described` is `None` if it is
    /// fenced or did not answer. `positions` has each partition's index in `partitions`.
    fn add_broker(
        &mut self,
        node: ClusterNode,
        described: Option<Vec<LogDir>>,
        positions: &HashMap<TopicPartition, usize>,
    ) {
        let is_silent = described.is_none();
        let mut online = described.unwrap_or_default();
        online.retain(|directory| directory.state.is_ok());
        online.sort_by(|one, other| one.path.cmp(&other.path));

        for (index, directory) in online.iter().enumerate() {
            for listed in &directory.replicas {
                // The directories were read first, so they may list a partition that has been deleted or moved since.
                let Some(&position) = positions.get(&listed.partition) else {
                    continue;
                };
                let partition = &mut self.partitions[position];
                partition.is_moving |= listed.is_future;
                let replica = partition
                    .replicas
                    .iter_mut()
                    .find(|replica| replica.broker == node.broker.id);
                if let Some(replica) = replica
                    && !listed.is_future
                {
                    replica.directory = Some(index);
                    partition.bytes = partition
                        .bytes
                        .max(u64::try_from(listed.size_bytes).unwrap_or(0));
                }
            }
        }

        let state = if node.is_fenced {
            State::Fenced
        } else if is_silent || online.is_empty() {
            State::Silent
        } else if online.iter().all(|directory| directory.is_cordoned) {
            State::Cordoned
        } else {
            State::Serving
        };
        let directories = online.into_iter().map(Directory::from).collect();
        self.brokers.insert(
            node.broker.id,
            Broker {
                rack: node.broker.rack,
                state,
                directories,
            },
        );
    }

    pub(super) fn partition(&self, name: &TopicPartition) -> Option<&Partition> {
        let position = self
            .partitions
            .binary_search_by(|partition| partition.name.cmp(name))
            .ok()?;
        Some(&self.partitions[position])
    }

    /// Returns the brokers whose state passes the test.
    pub(super) fn brokers_that(&self, test: fn(State) -> bool) -> BTreeSet<i32> {
        self.brokers
            .iter()
            .filter(|(_, broker)| test(broker.state))
            .map(|(id, _)| *id)
            .collect()
    }
}

/// `None` if the broker is fenced or does not answer. A refusal is an error, since it would hit all brokers.
async fn log_dirs(admin: &Admin, node: &ClusterNode) -> Result<Option<Vec<LogDir>>, Error> {
    if node.is_fenced {
        return Ok(None);
    }
    match tokio::time::timeout(ANSWER_TIME_MAX, admin.describe_log_dirs(node.broker.id)).await {
        Ok(Ok(directories)) => Ok(Some(directories)),
        Ok(Err(refused @ AdminError::Refused { .. })) => Err(refused.into()),
        Ok(Err(AdminError::Request(_))) | Err(_) => Ok(None),
    }
}

impl State {
    /// Whether the broker is fenced or unregistered.
    pub(super) fn is_away(self) -> bool {
        matches!(self, Self::Fenced | Self::Unregistered)
    }

    pub(super) fn answers(self) -> bool {
        !self.is_away() && self != Self::Silent
    }
}

impl fmt::Display for State {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Serving => "serving",
            Self::Excluded => "excluded",
            Self::Cordoned => "cordoned",
            Self::Silent => "silent",
            Self::Fenced => "fenced",
            Self::Unregistered => "unregistered",
        })
    }
}

impl From<LogDir> for Directory {
    fn from(directory: LogDir) -> Self {
        let sizes = u64::try_from(directory.total_bytes)
            .ok()
            .zip(u64::try_from(directory.usable_bytes).ok());
        let volume = sizes
            .filter(|(total, _)| *total > 0)
            .map(|(total, usable)| Volume {
                used: total.saturating_sub(usable),
                total,
            });
        Self {
            path: directory.path,
            volume,
            is_cordoned: directory.is_cordoned,
        }
    }
}

impl Volume {
    /// Returns how full it is with `more` bytes, in percent and rounded up.
    pub(super) fn percent_with(self, more: u64) -> u64 {
        ((self.used as f64 + more as f64) * 100.0 / self.total as f64).ceil() as u64
    }
}

impl Partition {
    pub(super) fn brokers(&self) -> Vec<i32> {
        self.replicas.iter().map(|replica| replica.broker).collect()
    }

    pub(super) fn is_in_sync(&self) -> bool {
        self.replicas.iter().all(|replica| replica.is_in_sync)
    }
}
