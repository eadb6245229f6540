//! Requests about topics and partitions that backups and restores share.

use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::join_all;
use klamm_client::unstable::{FetchFrom, LedPartition, RangeReader, list_ranges};
use klamm_client::{Admin, ErrorCode, Topic, TopicPartition, Uuid};
use klamm_protocol::messages::DescribeConfigsRequest;
use klamm_protocol::messages::describe_configs_request::DescribeConfigsResource;
use klamm_protocol::messages::describe_configs_response::DescribeConfigsResourceResult;
use klamm_records::AnyBatch;
use tokio::time::{Instant, sleep};

use crate::limits::{
    COMMIT_TIMEOUT_MS, RETRY_PAUSE_MAX, RETRY_PAUSE_MIN, SENTENCES_MAX, TOPICS_PER_REQUEST_MAX,
};
use crate::{ClusterError, Error};

/// DescribeConfigs' codes for a topic, and for a value that a topic sets itself.
const TOPIC_RESOURCE: i8 = 2;
pub(crate) const TOPIC_SOURCE: i8 = 1;

/// A partition with its leader.
#[derive(Debug, Clone)]
pub(crate) struct PartitionLeader {
    pub(crate) name: TopicPartition,
    pub(crate) topic_id: Uuid,
    pub(crate) leader: Option<i32>,
    pub(crate) leader_epoch: i32,
}

impl PartitionLeader {
    pub(crate) fn fetch_from(&self, offset: i64) -> FetchFrom<'_> {
        FetchFrom {
            name: &self.name,
            topic_id: self.topic_id,
            leader_epoch: self.leader_epoch,
            offset,
        }
    }
}

pub(crate) type Configs = Vec<DescribeConfigsResourceResult<'static>>;

/// Returns a topic's partitions in the order of their numbers.
pub(crate) fn partitions_of(topic: &Topic) -> Vec<PartitionLeader> {
    let partitions = topic.partitions.iter().map(|partition| PartitionLeader {
        name: TopicPartition {
            topic: topic.name.clone(),
            partition: partition.index,
        },
        topic_id: topic.id,
        leader: partition.leader,
        leader_epoch: partition.leader_epoch,
    });
    let mut partitions: Vec<_> = partitions.collect();
    partitions.sort_by_key(|led| led.name.partition);
    partitions
}

pub(crate) async fn topics(admin: &Admin) -> Result<BTreeMap<Arc<str>, Arc<Topic>>, Error> {
    Ok(admin
        .list_topics(/* include_internal */ false)
        .await?
        .into_iter()
        .map(|topic| (topic.name.clone(), topic))
        .collect())
}

/// Returns the settings with these names, or all settings, of each topic. `take` extracts the part
/// that the caller keeps.
pub(crate) async fn configs<T>(
    admin: &Admin,
    topics: &[&str],
    names: Option<&[&str]>,
    take: impl Fn(Configs) -> T,
) -> Result<BTreeMap<String, Result<T, ErrorCode>>, Error> {
    let mut described = BTreeMap::new();
    for chunk in topics.chunks(TOPICS_PER_REQUEST_MAX) {
        let resources = chunk.iter().map(|topic| DescribeConfigsResource {
            resource_type: TOPIC_RESOURCE,
            resource_name: (*topic).into(),
            configuration_keys: names
                .map(|names| names.iter().map(|name| (*name).into()).collect()),
        });
        let request = DescribeConfigsRequest {
            resources: resources.collect(),
            ..Default::default()
        };

        let results = admin.connection(None).await?.call(&request).await?.results;
        for result in results {
            let configs = result.error_code.check().map(|()| take(result.configs));
            described.insert(result.resource_name.into_owned(), configs);
        }
    }
    Ok(described)
}

/// Returns the offsets from the log start to the high watermark of each partition, or its error. It
/// asks each leader once, and all leaders at the same time.
pub(crate) async fn ranges(
    admin: &Admin,
    partitions: &[&PartitionLeader],
) -> Vec<Result<Range<i64>, ClusterError>> {
    let mut by_leader: BTreeMap<i32, Vec<usize>> = BTreeMap::new();
    for (at, led) in partitions.iter().enumerate() {
        if let Some(leader) = led.leader {
            by_leader.entry(leader).or_default().push(at);
        }
    }

    let asked = by_leader.iter().map(async |(leader, indexes)| {
        let led = indexes.iter().map(|at| LedPartition {
            name: &partitions[*at].name,
            leader_epoch: partitions[*at].leader_epoch,
        });
        let led: Vec<_> = led.collect();
        let connection = admin.connection(Some(*leader)).await?;
        Ok::<_, ClusterError>(list_ranges(&connection, &led, COMMIT_TIMEOUT_MS).await?)
    });

    let mut ranges = vec![Err(ClusterError::not_ready("it has no leader")); partitions.len()];
    for (indexes, answers) in by_leader.values().zip(join_all(asked).await) {
        match answers {
            Ok(answers) => {
                for (at, range) in indexes.iter().zip(answers) {
                    ranges[*at] = range.map_err(ClusterError::of_leader);
                }
            }
            Err(error) => {
                for at in indexes {
                    ranges[*at] = Err(error.clone());
                }
            }
        }
    }
    ranges
}

/// Calls `take` with the batches of a partition that hold these offsets, in order.
pub(crate) async fn read(
    admin: &Admin,
    led: &PartitionLeader,
    offsets: Range<i64>,
    mut take: impl FnMut(&AnyBatch<'_>) -> Result<(), Error>,
) -> Result<(), Error> {
    let failed =
        |error: ClusterError| Error::from(error.after(format!("{} cannot be read: ", led.name)));
    let leader = led
        .leader
        .ok_or_else(|| failed(ClusterError::not_ready("it has no leader")))?;
    let connection = admin.dedicated_connection(leader).await?;

    let mut reader = RangeReader::new(&connection, led.fetch_from(offsets.start), offsets.end);
    while let Some(batch) = reader
        .next_batch()
        .await
        .map_err(|error| failed(error.into()))?
    {
        take(&batch)?;
    }
    Ok(())
}

/// Repeats an attempt while it fails with a retriable error of the cluster, for at most `patience`.
pub(crate) async fn retry<T>(
    patience: Duration,
    mut attempt: impl AsyncFnMut() -> Result<T, Error>,
) -> Result<T, Error> {
    let began = Instant::now();
    loop {
        match attempt().await {
            Err(Error::Cluster(error)) if error.is_retriable() && began.elapsed() < patience => {
                pause_after(began).await
            }
            outcome => return outcome,
        }
    }
}

/// Waits before a retry. The pause grows with the time since the first failure.
pub(crate) async fn pause_after(first_failure: Instant) {
    sleep((first_failure.elapsed() / 8).clamp(RETRY_PAUSE_MIN, RETRY_PAUSE_MAX)).await;
}

/// Returns the first sentences, and the number of the others.
pub(crate) fn abridged(mut sentences: Vec<String>) -> Vec<String> {
    if sentences.len() > SENTENCES_MAX {
        let more = sentences.split_off(SENTENCES_MAX).len();
        sentences.push(format!("and {more} more"));
    }
    sentences
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the number of attempts at a request that is refused twice with this code, and whether it succeeded.
    async fn attempts(code: ErrorCode) -> (usize, bool) {
        let mut count = 0;
        let attempt = async || {
            count += 1;
            match count {
                1 | 2 => Err(ClusterError::of_leader(code)
                    .after("AUTHORIZATION-0: ")
                    .into()),
                _ => Ok(()),
            }
        };
        let outcome = retry(Duration::MAX, attempt).await;
        (count, outcome.is_ok())
    }

    #[tokio::test]
    async fn only_a_refusal_that_may_pass_is_tried_again() {
        assert_eq!(attempts(ErrorCode::NOT_ENOUGH_REPLICAS).await, (3, true));
        assert_eq!(attempts(ErrorCode::MESSAGE_TOO_LARGE).await, (1, false));
        assert_eq!(
            attempts(ErrorCode::GROUP_AUTHORIZATION_FAILED).await,
            (1, false)
        );
    }
}
