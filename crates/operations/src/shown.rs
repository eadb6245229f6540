//! Waits until every broker shows a change of topics.
//!
//! The controller answers once a change is committed, and each broker learns of it a moment later.
//! The next request may go to a broker that is behind.
//!
//! Futures are boxed and their functions not inlined, so that calling crates do not compile them again.

use std::collections::BTreeMap;
use std::time::Duration;

use futures_util::future::{BoxFuture, join_all};
use klamm_client::Admin;
use klamm_protocol::messages::MetadataRequest;
use klamm_protocol::messages::metadata_request::MetadataRequestTopic;

/// A broker that is silent or far behind delays a command by this much.
const PATIENCE: Duration = Duration::from_secs(3);
const LOOK: Duration = Duration::from_millis(10);

/// The replicas of a topic's partitions, as one broker knows them. An unknown topic has none.
pub type Replicas = BTreeMap<i32, Vec<i32>>;

/// Says whether a broker's view of the named topic has the change.
pub type HasChange<'a> = &'a (dyn Fn(&str, &Replicas) -> bool + Sync);

/// Returns once all brokers that answer have the change for each of these topics, or after three seconds.
/// It never fails, because the change is made already.
#[inline(never)]
pub fn by_every_broker<'a>(
    admin: &'a Admin,
    topics: &'a [String],
    has_change: HasChange<'a>,
) -> BoxFuture<'a, ()> {
    let wait = async move {
        let Ok(cluster) = admin.describe_cluster(/* include_fenced */ false).await else {
            return;
        };

        let topic = |name: &'a String| MetadataRequestTopic {
            name: Some(name.into()),
            ..Default::default()
        };
        let request = MetadataRequest {
            topics: Some(topics.iter().map(topic).collect()),
            allow_auto_topic_creation: false,
            ..MetadataRequest::default()
        };

        join_all(
            cluster
                .brokers
                .iter()
                .map(|node| by_one(admin, node.broker.id, &request, has_change)),
        )
        .await;
    };

    Box::pin(async move {
        if !topics.is_empty() {
            tokio::time::timeout(PATIENCE, wait)
                .await
                .unwrap_or_default();
        }
    })
}

async fn by_one(
    admin: &Admin,
    broker: i32,
    request: &MetadataRequest<'_>,
    has_change: HasChange<'_>,
) {
    let Ok(connection) = admin.connection(Some(broker)).await else {
        return;
    };
    while let Ok(response) = connection.call(request).await {
        let is_shown = response.topics.iter().all(|topic| {
            let partitions = topic.partitions.iter();
            let replicas: BTreeMap<_, _> = partitions
                .map(|partition| (partition.partition_index, partition.replica_nodes.to_vec()))
                .collect();
            has_change(topic.name.as_deref().unwrap_or_default(), &replicas)
        });
        if is_shown {
            return;
        }
        tokio::time::sleep(LOOK).await;
    }
}
