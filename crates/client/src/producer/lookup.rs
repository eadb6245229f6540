//! Looks up the partitions of a topic before its first record.

use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::task::{Context, Poll, Waker};
use std::time::Duration;

use klamm_protocol::{ApiKey, ErrorClass, ErrorCode};
use tokio::time::Instant;

use super::{ProducerShared, SendError};
use crate::cluster::{Metadata, Topic, Topics};
use crate::error::RequestError;

impl ProducerShared {
    /// Returns when a call that begins now has used up `max.block.ms`.
    pub(super) fn block_deadline(&self) -> Instant {
        Instant::now() + Duration::from_millis(self.config.max_block_ms)
    }

    /// Looks up a topic and tells the accumulator of its partitions.
    pub(super) async fn look_up(&self, name: &str, deadline: Instant) -> Result<(), SendError> {
        if self.is_closing.load(Ordering::Acquire) {
            return Err(SendError::Closed);
        }
        let topic = self.topic_until(name, deadline).await?;
        self.note_topic(&topic, &self.cluster.metadata());
        Ok(())
    }

    /// Asks once whether a known topic has gained partitions. After a failure the known number stays.
    pub(super) async fn look_up_again(&self, name: &str, deadline: Instant) {
        let names = [Arc::from(name)];
        if let Ok(Ok(metadata)) =
            tokio::time::timeout_at(deadline, self.cluster.fetch_topics(&names)).await
            && let Some(topic) = metadata.topic(name)
        {
            self.note_topic(topic, &metadata);
        }
    }

    /// Starts a look-up for a caller that cannot wait, or returns the failure of the one before.
    pub(super) fn look_up_in_background(self: &Arc<Self>, name: &str) -> Result<(), SendError> {
        let mut lookups = self.lookups.lock();
        let Some(running) = lookups.get_mut(name) else {
            let shared = Arc::clone(self);
            let topic = name.to_owned();
            let lookup = async move { shared.look_up(&topic, shared.block_deadline()).await };
            lookups.insert(name.to_owned(), self.runtime.spawn(lookup));
            return Ok(());
        };

        let Poll::Ready(ended) = Pin::new(running).poll(&mut Context::from_waker(Waker::noop()))
        else {
            return Ok(());
        };
        lookups.remove(name);
        ended.unwrap_or(Err(SendError::Closed))
    }

    /// Stops a topic's background look-up. A caller that waits for the topic gets the failure
    /// itself, so a later caller must not get it again.
    pub(super) fn stop_background_lookup(&self, name: &str) {
        if let Some(running) = self.lookups.lock().remove(name) {
            running.abort();
        }
    }

    /// Tells the accumulator of a topic's partitions, and which of them are led in the producer's rack.
    pub(super) fn note_topic(&self, topic: &Topic, metadata: &Metadata) {
        let mut accumulator = self.accumulator.lock();
        accumulator.set_partition_count(&topic.name, topic.id, topic.partitions.len() as i32);

        if let Some(rack) = self.config.client.rack()
            && self.config.partitioner_rack_aware
        {
            let rack_of = |leader: Option<i32>| metadata.brokers.get(&leader?)?.rack.as_deref();
            let nearby = topic
                .partitions
                .iter()
                .filter(|partition| rack_of(partition.leader) == Some(rack));
            accumulator.set_nearby(
                &topic.name,
                nearby.map(|partition| partition.index).collect(),
            );
        }
    }

    /// Waits for a topic's metadata. No retry begins after `deadline`. An attempt in flight may go on until the longer
    /// of `max.block.ms` and `delivery.timeout.ms` has passed.
    pub(super) async fn topic_until(
        &self,
        topic: &str,
        deadline: Instant,
    ) -> Result<Arc<Topic>, SendError> {
        let cluster = &self.cluster;
        let names = [Arc::from(topic)];
        let failed = |source| SendError::Lookup {
            topic: topic.to_owned(),
            source,
        };

        let attempts = cluster.retrying(deadline, is_worth_waiting, || async {
            if let Some(known) = cluster.metadata().topic(topic) {
                return Ok(Arc::clone(known));
            }
            let metadata = cluster
                .refresh(Topics::Named(&names), self.may_create(topic))
                .await
                .map_err(failed)?;

            let code = metadata
                .topic_error(topic)
                .unwrap_or(ErrorCode::UNKNOWN_TOPIC_OR_PARTITION);
            let unknown = || SendError::UnknownTopic {
                topic: topic.to_owned(),
                code,
            };
            metadata.topic(topic).cloned().ok_or_else(unknown)
        });

        let after_ms = self
            .config
            .max_block_ms
            .max(self.config.delivery_timeout_ms as u64);
        tokio::time::timeout(Duration::from_millis(after_ms), attempts)
            .await
            .unwrap_or_else(|_| {
                // The last failure of a connection says best why no answer came. Without one, the error names the first
                // bootstrap address, since the silent broker is not known here.
                let silence = || RequestError::TimedOut {
                    broker: cluster.bootstrap_name(),
                    api: ApiKey::Metadata,
                    after_ms,
                };
                Err(failed(cluster.last_error().unwrap_or_else(silence)))
            })
    }
}

/// Returns whether the topic may still appear. An unknown topic may be about to be created, but an
/// unauthorized or invalid one is not.
fn is_worth_waiting(error: &SendError) -> bool {
    match error {
        SendError::UnknownTopic { code, .. } => {
            code.class() == ErrorClass::Refresh || code.is_retriable()
        }
        SendError::Lookup { source, .. } => source.is_retriable(),
        _ => false,
    }
}
