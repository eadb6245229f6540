//! Brokers' log directories and the replicas in them.

use std::collections::BTreeMap;

use klamm_protocol::messages::alter_replica_log_dirs_request::{
    AlterReplicaLogDir, AlterReplicaLogDirTopic,
};
use klamm_protocol::messages::describe_log_dirs_response::DescribeLogDirsResult;
use klamm_protocol::messages::{AlterReplicaLogDirsRequest, DescribeLogDirsRequest};

use super::{Admin, AdminError, Outcomes, Refusal};
use crate::TopicPartition;
use crate::erased::erased;
use crate::topic_partition::by_topic;

/// A log directory of a broker.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct LogDir {
    /// Its path on the broker.
    pub path: String,
    /// Its error, if it has one.
    pub state: Result<(), Refusal>,
    /// The replicas in it.
    pub replicas: Vec<LogDirReplica>,
    /// Size of its volume in bytes; −1 if unknown.
    pub total_bytes: i64,
    /// Free bytes of its volume; −1 if unknown.
    pub usable_bytes: i64,
    /// Whether new replicas are kept out of it (KIP-1066).
    pub is_cordoned: bool,
}

/// A replica in a log directory.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct LogDirReplica {
    /// Its partition.
    pub partition: TopicPartition,
    /// Its size on disk in bytes.
    pub size_bytes: i64,
    /// How far it is behind the high watermark, or a future replica behind the current one.
    pub offset_lag: i64,
    /// Whether it is being moved here from another directory.
    pub is_future: bool,
}

erased!(
    /// Log directories.
    impl Admin {
        /// Returns a broker's log directories with the replicas in them.
        pub async fn describe_log_dirs(&self, broker: i32) -> Result<Vec<LogDir>, AdminError> {
            let response = self
                .cluster
                .call_broker(broker, &DescribeLogDirsRequest { topics: None })
                .await?;
            Refusal::check(response.error_code, None::<&str>).map_err(|refusal| {
                AdminError::refused(format!("log directories of broker {broker}"), refusal)
            })?;
            Ok(response.results.into_iter().map(log_dir).collect())
        }

        /// Moves a broker's replicas to other log directories of that broker. Success means that
        /// the copying has begun. [`Admin::describe_log_dirs`] shows where replicas are, and which
        /// are being moved.
        pub async fn alter_replica_log_dirs(
            &self,
            broker: i32,
            directories: &BTreeMap<TopicPartition, String>,
        ) -> Result<Outcomes<TopicPartition, ()>, AdminError> {
            // The request lists the partitions by target directory, and within that by topic.
            let mut paths: Vec<&String> = directories.values().collect();
            paths.sort();
            paths.dedup();

            let directory = |path: &String| {
                let moved = directories
                    .iter()
                    .filter(|(_, to)| *to == path)
                    .map(|(partition, _)| (partition, ()));
                let topics =
                    by_topic(moved)
                        .into_iter()
                        .map(|(name, partitions)| AlterReplicaLogDirTopic {
                            name: name.to_string().into(),
                            partitions: partitions.into_iter().map(|(index, ())| index).collect(),
                        });
                AlterReplicaLogDir {
                    path: path.clone().into(),
                    topics: topics.collect(),
                }
            };
            let request = AlterReplicaLogDirsRequest {
                dirs: paths.into_iter().map(directory).collect(),
            };

            let response = self.cluster.call_broker(broker, &request).await?;
            let results = response.results.into_iter().flat_map(|topic| {
                topic.partitions.into_iter().map(move |result| {
                    let partition = TopicPartition::new(&topic.topic_name, result.partition_index);
                    (
                        partition,
                        Refusal::check(result.error_code, /* message */ None::<&str>),
                    )
                })
            });
            Ok(results.collect())
        }
    }
);

fn log_dir(result: DescribeLogDirsResult<'_>) -> LogDir {
    let replicas = result.topics.into_iter().flat_map(|topic| {
        topic
            .partitions
            .into_iter()
            .map(move |replica| LogDirReplica {
                partition: TopicPartition::new(&topic.name, replica.partition_index),
                size_bytes: replica.partition_size,
                offset_lag: replica.offset_lag,
                is_future: replica.is_future_key,
            })
    });
    LogDir {
        path: result.log_dir.into_owned(),
        state: Refusal::check(result.error_code, None::<&str>),
        replicas: replicas.collect(),
        total_bytes: result.total_bytes,
        usable_bytes: result.usable_bytes,
        is_cordoned: result.is_cordoned,
    }
}
