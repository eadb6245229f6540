//! Initialises and deletes the states of a share group's partitions, between the group coordinator and the
//! share coordinators.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use futures_util::{StreamExt, stream};
use klamm_coordinator::assignor::Partitions;
use klamm_coordinator::{
    RequestContext, Response, Shard, ShareStateBatch, ShareStateChange, ShareStateEnd,
    ShareStateKey, ShareStateReply, ShareStateResult, ShareStateStart, StartingPartition, Step,
};
use klamm_protocol::{ErrorCode, Uuid};

use super::driver::moment;
use super::groups::{Caller, Reply};
use super::share_state::{CONCURRENT_REQUESTS_MAX, ShareStateRequest};
use crate::coordinators::Coordinators;

/// Why the states of some partitions are not as they should be.
pub(crate) type StateErrors = BTreeMap<(Uuid, i32), ErrorCode>;

/// The records behind their start offset with which partitions begin, by topic and partition.
pub(crate) type StartingRanges = BTreeMap<(Uuid, i32), Ranges>;

/// Records that were delivered elsewhere.
pub(crate) struct Ranges {
    pub(crate) batches: Vec<ShareStateBatch>,
    /// How many of them are finished.
    pub(crate) finished_count: i32,
}

impl Coordinators {
    /// Initialises the states of partitions that are new to the group, and tells the group's coordinator. What
    /// could not be initialised is tried again with a later heartbeat.
    ///
    /// A partition only seems new if a power loss has taken the group's latest records. It keeps its stored
    /// state then, since `latest` would skip its backlog, and an epoch that was lost would fence every attempt.
    pub(crate) async fn start_missing_share_states(self: &Arc<Self>, start: &ShareStateStart) {
        let requests = start.partitions.iter().map(|partition| async move {
            let key = key_of(start, partition);
            let summary = self
                .ask_share_coordinator(&key, ShareStateRequest::ReadSummary)
                .await;
            let stored = match summary {
                Ok(ShareStateReply::Summary {
                    state_epoch,
                    start_offset,
                    ..
                }) if start_offset < 0 && state_epoch <= start.state_epoch => {
                    let request = initialization(start, partition);
                    self.ask_share_coordinator(&key, request).await
                }
                kept_or_failed => kept_or_failed,
            };
            (key, stored)
        });
        self.report_starts(&start.group_id, requests).await;
    }

    /// Initialises states, also those that exist, and tells the group's coordinator.
    pub(crate) async fn start_share_states(
        self: &Arc<Self>,
        start: &ShareStateStart,
    ) -> StateErrors {
        self.start_share_states_with(start, &StartingRanges::new())
            .await
    }

    /// Does the same as `start_share_states`, and also stores the records that were delivered already. The group's
    /// coordinator is told last, so it assigns no new partition without them.
    pub(crate) async fn start_share_states_with(
        self: &Arc<Self>,
        start: &ShareStateStart,
        ranges: &StartingRanges,
    ) -> StateErrors {
        let requests = start.partitions.iter().map(|partition| async move {
            let key = key_of(start, partition);
            let request = initialization(start, partition);
            let mut stored = self.ask_share_coordinator(&key, request).await;
            // An initialisation carries only the start offset, so the ranges take a write of their own.
            if let Some(ranges) = ranges.get(&(key.topic_id, key.partition))
                && stored.is_ok()
            {
                let change = ShareStateChange {
                    state_epoch: start.state_epoch,
                    leader_epoch: self.leader_epoch_of(&key),
                    start_offset: partition.start_offset,
                    delivery_complete_count: ranges.finished_count,
                    batches: ranges.batches.clone(),
                };
                let write = ShareStateRequest::Write(change);
                stored = self.ask_share_coordinator(&key, write).await;
            }
            (key, stored)
        });
        self.report_starts(&start.group_id, requests).await
    }

    /// Runs the initialisations, and tells the group's coordinator which of them have succeeded.
    async fn report_starts(
        &self,
        group_id: &str,
        requests: impl Iterator<Item = impl Future<Output = (ShareStateKey, ShareStateResult)>>,
    ) -> StateErrors {
        let mut errors = StateErrors::new();
        let mut done = Partitions::new();
        let mut failed = Partitions::new();
        let mut results = stream::iter(requests).buffer_unordered(CONCURRENT_REQUESTS_MAX);
        while let Some((key, stored)) = results.next().await {
            let outcome = match stored {
                Ok(_) => &mut done,
                Err(error) => {
                    errors.insert((key.topic_id, key.partition), error);
                    &mut failed
                }
            };
            outcome
                .entry(key.topic_id)
                .or_default()
                .insert(key.partition);
        }

        for (partitions, is_done) in [(done, true), (failed, false)] {
            if !partitions.is_empty() {
                self.tell_group_coordinator(group_id, |shard, context| {
                    shard.share_state_started(context, group_id, &partitions, is_done)
                })
                .await;
            }
        }
        errors
    }

    /// Returns the partition's leader epoch. The share coordinator takes writes only under the newest one.
    fn leader_epoch_of(&self, key: &ShareStateKey) -> i32 {
        let image = self.node().image();
        let topic = image.topics.by_id(key.topic_id);
        let state = topic.and_then(|topic| topic.partition(key.partition));
        state.map_or(0, |state| state.leader_epoch)
    }

    /// Deletes states and tells the group's coordinator of the topics that have none any more.
    pub(crate) async fn end_share_states(self: &Arc<Self>, end: &ShareStateEnd) -> StateErrors {
        let keys = end.partitions.iter().flat_map(|(topic_id, partitions)| {
            partitions.iter().map(|partition| ShareStateKey {
                group_id: end.group_id.to_string(),
                topic_id: *topic_id,
                partition: *partition,
            })
        });
        let requests = keys.map(|key| async move {
            let deleted = self
                .ask_share_coordinator(&key, ShareStateRequest::Delete)
                .await;
            (key, deleted)
        });

        let mut errors = StateErrors::new();
        let mut ended: BTreeSet<Uuid> = end.partitions.keys().copied().collect();
        let mut results = stream::iter(requests).buffer_unordered(CONCURRENT_REQUESTS_MAX);
        while let Some((key, deleted)) = results.next().await {
            if let Err(error) = deleted {
                errors.insert((key.topic_id, key.partition), error);
                ended.remove(&key.topic_id);
            }
        }

        let ended = Vec::from_iter(ended);
        if !ended.is_empty() {
            self.tell_group_coordinator(&end.group_id, |shard, context| {
                shard.share_state_ended(context, &end.group_id, &ended)
            })
            .await;
        }
        errors
    }

    async fn tell_group_coordinator(
        &self,
        group_id: &str,
        input: impl FnOnce(&mut Shard, &RequestContext<'_>) -> Step<'static>,
    ) {
        let caller = Caller {
            api_version: 0,
            client_id: "",
            client_host: "",
            now: moment(self.node().environment()),
        };
        let reply = match self
            .groups()
            .call(&caller, self.group_partition(group_id), input)
        {
            Reply::Now(response) => Some(response),
            Reply::Later(receiver) => receiver.await.ok(),
        };

        if let Some(Response::ShareStateNoted(Err(error))) = reply {
            tracing::warn!(
                "share group {group_id}: the coordinator could not store the partition states: {error}"
            );
        }
    }
}

fn key_of(start: &ShareStateStart, partition: &StartingPartition) -> ShareStateKey {
    ShareStateKey {
        group_id: start.group_id.to_string(),
        topic_id: partition.topic_id,
        partition: partition.partition,
    }
}

fn initialization(start: &ShareStateStart, partition: &StartingPartition) -> ShareStateRequest {
    ShareStateRequest::Initialize {
        state_epoch: start.state_epoch,
        start_offset: partition.start_offset,
    }
}
