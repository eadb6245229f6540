//! A leader whose workers hang in a disk still has its latest records in memory. Before it steps down, the spare
//! thread serves them to the followers, so that no record with `acks=1` is lost.
//!
//! The followers' connections hang with their workers, so they are cut, and the new ones go to the spare thread. That
//! thread may meet a lock that a hanging worker holds. The hand-over then goes on without it.

use std::sync::Arc;
use std::time::Duration;

use klamm_metadata::TopicIdPartition;
use klamm_protocol::extensions::report_health_request::LaggingFollowers;
use tokio::sync::oneshot;
use tokio::time::timeout;

use crate::broker::Broker;
use crate::environment::TaskThread;
use crate::limits::HAND_OVER_CATCH_UP_MS_MAX;
use crate::replicas::catching_up::wait_for_followers;

/// Gives the followers their time, and returns those that lack acknowledged records where another has them all. A
/// partition without such a follower has to move all the same. Call it while the hand-over is held.
pub(super) async fn serve_followers(broker: &Arc<Broker>) -> Vec<LaggingFollowers> {
    let hosted = broker.replicas().hosted().clone();
    if !hosted
        .partitions()
        .any(|partition| partition.has_uncommitted_promise())
    {
        return Vec::new();
    }

    broker.condition().set_rescuing(true);
    broker.open_connections().cut_followers();
    let replicas = broker.replicas().clone();
    let (done, caught_up) = oneshot::channel();
    broker
        .environment()
        .spawn(TaskThread::Spare, move || async move {
            let _ = done.send(wait_for_followers(&replicas).await);
        });
    let lagging = timeout(
        Duration::from_millis(2 * HAND_OVER_CATCH_UP_MS_MAX),
        caught_up,
    )
    .await;
    broker.condition().set_rescuing(false);

    let mut lagging = lagging.ok().and_then(Result::ok).unwrap_or_default();
    let image = broker.image();
    lagging.retain(
        |LaggingFollowers {
             topic_id,
             partition_index,
             broker_ids,
         }| {
            let state = image.topics.partition(TopicIdPartition {
                topic_id: *topic_id,
                partition: *partition_index,
            });
            state.is_some_and(|state| {
                state
                    .isr
                    .iter()
                    .any(|id| *id != state.leader && !broker_ids.contains(id))
            })
        },
    );
    lagging
}
