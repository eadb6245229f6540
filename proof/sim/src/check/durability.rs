//! The two rules of `klamm.durable.writes.enable`.
//!
//! - A record is acknowledged with `acks=all`, or passes the high watermark, only once a follower
//!   has it or a replica has flushed it.
//! - Each replica flushes every record within [`FLUSH_DELAY_MAX`], while no fault delays its node.
//!
//! Both checks trust the durable offset that a replica reports. Power losses show whether it is
//! true, because the audits demand the records below it.

use std::collections::BTreeMap;
use std::time::Duration;

use klamm_broker::ReplicaStatus;
use klamm_metadata::TopicIdPartition;
use klamm_protocol::messages::{ProduceRequest, ProduceResponse};
use klamm_protocol::{ApiKey, Uuid};
use tokio::time::Instant;

use super::followers::fetch_of_node;
use super::nodes::Nodes;
use super::read;
use crate::call::Call;
use crate::shape::node_named;

/// A node flushes once a second. A record that just misses one round waits for the next.
const FLUSH_DELAY_MAX: Duration = Duration::from_millis(2500);

const ACKS_ALL: i16 = -1;

/// The state that is known to be durable, and the state that still waits for a flush.
#[derive(Default)]
pub(super) struct Durability {
    /// Whether the nodes have the setting enabled.
    pub(super) is_promised: bool,
    /// The time from which flushes must be timely; `None` while a fault may delay them.
    pub(super) timely_from: Option<Instant>,
    /// The highest offset that a follower has fetched from, or that a replica has flushed up to.
    safe_offsets: BTreeMap<TopicIdPartition, i64>,
    /// By node: its replicas at the last look into its current process.
    replicas: BTreeMap<usize, BTreeMap<TopicIdPartition, Watched>>,
}

struct Watched {
    status: ReplicaStatus,
    unflushed: Option<Unflushed>,
}

/// The oldest log end that was seen, and is not durable yet.
#[derive(Clone, Copy)]
struct Unflushed {
    end_offset: i64,
    since: Instant,
}

impl Durability {
    /// Notes the offsets that a follower's fetch acknowledges.
    pub(super) fn sent(&mut self, call: &Call) {
        if !self.is_promised {
            return;
        }
        let Some(request) = fetch_of_node(call) else {
            return;
        };
        for topic in &request.topics {
            for asked in &topic.partitions {
                let id = partition_id(topic.topic_id, asked.partition);
                self.note_safe(id, asked.fetch_offset);
            }
        }
    }

    /// Checks the batches that a response to `acks=all` acknowledges.
    pub(super) fn answered(
        &mut self,
        call: &Call,
        body: &[u8],
        nodes: &Nodes,
    ) -> Result<(), String> {
        if !self.is_promised || !waits_for_all_replicas(call) {
            return Ok(());
        }
        let (Some(response), Some(node)) = (
            read::<ProduceResponse<'_>>(body, call),
            node_named(&call.server),
        ) else {
            return Ok(());
        };

        for topic in &response.responses {
            let partitions = topic.partition_responses.iter();
            for written in partitions.filter(|written| !written.error_code.is_error()) {
                let id = partition_id(topic.topic_id, written.index);
                let Some(leader) = nodes.replica(node, id) else {
                    continue;
                };
                if written.base_offset >= self.note_safe(id, leader.durable_offset) {
                    return Err(format!(
                        "node {node} acknowledges {} at {}, which is neither replicated nor flushed",
                        describe(id),
                        written.base_offset
                    ));
                }
            }
        }
        Ok(())
    }

    /// Checks the replicas of all running nodes.
    pub(super) fn look(&mut self, nodes: &Nodes) -> Result<(), String> {
        if !self.is_promised {
            return Ok(());
        }
        for (node, observer) in nodes.observers() {
            let mut before = self.replicas.remove(&node).unwrap_or_default();
            // A node that shuts down flushes everything at the end instead.
            let is_timely = observer.config().is_some()
                && self.timely_from.is_some_and(|from| from <= Instant::now());

            for (id, status) in observer.replicas() {
                let before = before.remove(&id);
                let safe_offset = self.note_safe(id, status.durable_offset);
                let unflushed = oldest_unflushed(before.as_ref(), status).filter(|_| is_timely);
                let watched = Watched { status, unflushed };

                watched
                    .check(before.as_ref(), safe_offset)
                    .map_err(|fault| format!("{} on node {node}: {fault}", describe(id)))?;
                self.replicas.entry(node).or_default().insert(id, watched);
            }
        }
        Ok(())
    }

    /// A node's process has ended.
    pub(super) fn ended(&mut self, node: usize) {
        self.replicas.remove(&node);
    }

    /// Returns the partition's safe offset.
    fn note_safe(&mut self, id: TopicIdPartition, offset: i64) -> i64 {
        let safe_offset = self.safe_offsets.entry(id).or_default();
        *safe_offset = offset.max(*safe_offset);
        *safe_offset
    }
}

impl Watched {
    fn check(&self, before: Option<&Self>, safe_offset: i64) -> Result<(), String> {
        let high_watermark = self.status.high_watermark;
        let has_committed = before.is_some_and(|before| {
            self.status.led_in.is_some() && before.status.high_watermark < high_watermark
        });
        if has_committed && high_watermark > safe_offset {
            return Err(format!(
                "the high watermark is {high_watermark}, but the records from {safe_offset} on \
                 are neither replicated nor flushed"
            ));
        }

        match self.unflushed {
            Some(Unflushed { end_offset, since }) if since.elapsed() > FLUSH_DELAY_MAX => {
                Err(format!(
                    "the records from {} to {end_offset} are not flushed after {:?}",
                    self.status.durable_offset,
                    since.elapsed()
                ))
            }
            _ => Ok(()),
        }
    }
}

fn oldest_unflushed(before: Option<&Watched>, status: ReplicaStatus) -> Option<Unflushed> {
    let unflushed_ends = status.durable_offset + 1..=status.log_end_offset;
    if status.is_failed || unflushed_ends.is_empty() {
        return None;
    }

    // In a new epoch a follower may truncate its log, and get other records at the same offsets.
    let earlier = before
        .filter(|before| before.status.leader_epoch == status.leader_epoch)
        .and_then(|before| before.unflushed)
        .filter(|earlier| unflushed_ends.contains(&earlier.end_offset));
    Some(earlier.unwrap_or(Unflushed {
        end_offset: status.log_end_offset,
        since: Instant::now(),
    }))
}

fn waits_for_all_replicas(call: &Call) -> bool {
    call.key == ApiKey::Produce
        && read::<ProduceRequest<'_>>(&call.request, call)
            .is_some_and(|request| request.acks == ACKS_ALL)
}

fn partition_id(topic_id: Uuid, partition: i32) -> TopicIdPartition {
    TopicIdPartition {
        topic_id,
        partition,
    }
}

fn describe(id: TopicIdPartition) -> String {
    format!("{}-{}", id.topic_id, id.partition)
}
