//! A share group (KIP-932): deliveries as they pass on the wire, acknowledgements as members make them.
//!
//! - A record is delivered until a member accepts or rejects it, or until it reaches the delivery limit.
//! - No delivery count exceeds the limit.
//! - A record is not delivered again once the commit of its acceptance or rejection has succeeded.
//!
//! A ShareFetch whose answer was lost may have used up one delivery of a record, but only if its broker
//! still served its connection when the record was produced and when it was last seen delivered. A leader
//! that has lost its lead without knowing still delivers, as Kafka's does, because acquiring writes nothing.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use klamm_client::TopicPartition;
use klamm_protocol::ApiKey;
use klamm_protocol::messages::ShareFetchResponse;

use super::groups::Groups;
use super::nodes::Nodes;
use super::share_state::ShareState;
use super::{Stamp, read};
use crate::call::Call;

/// The model of the run's share group.
#[derive(Default)]
pub(crate) struct Shares {
    /// The group's `share.delivery.count.limit`.
    pub(crate) delivery_limit: i16,
    /// Whether the state topic may have lost committed records, so that its offsets are used again.
    pub(crate) is_state_lossy: bool,
    records: BTreeMap<(TopicPartition, i64), Record>,
    /// When each record was handed to its producer.
    pub(super) produced_at: BTreeMap<Stamp, u64>,
    /// By the moment at which they left.
    unanswered_fetches: BTreeMap<u64, Fetch>,
    state: ShareState,
}

struct Fetch {
    is_server_done: Arc<AtomicBool>,
    /// A moment from which on it acquires nothing.
    over_at: Option<u64>,
}

#[derive(Clone, Copy, Default)]
struct Record {
    delivery_count: i16,
    /// When the fetch left that got the delivery with this count first.
    fetched_at: u64,
    is_finished: bool,
    committed_at: Option<u64>,
}

impl Shares {
    /// A member has accepted or rejected records; `committed_at` is when it learnt that this is stored.
    pub(crate) fn finished(
        &mut self,
        partition: &TopicPartition,
        offsets: &[i64],
        committed_at: Option<u64>,
    ) {
        for offset in offsets {
            let record = self
                .records
                .entry((partition.clone(), *offset))
                .or_default();
            record.is_finished = true;
            record.committed_at = record.committed_at.or(committed_at);
        }
    }

    /// A request leaves.
    pub(super) fn sent(&mut self, call: &Call) {
        if call.key != ApiKey::ShareFetch {
            return;
        }
        for fetch in self.unanswered_fetches.values_mut() {
            let is_over = fetch.is_server_done.load(Ordering::Relaxed);
            fetch.over_at = fetch.over_at.or(is_over.then_some(call.sent_at));
        }
        let fetch = Fetch {
            is_server_done: call.is_server_done.clone(),
            over_at: None,
        };
        self.unanswered_fetches.insert(call.sent_at, fetch);
    }

    /// A request is answered.
    pub(super) fn answered(
        &mut self,
        call: &Call,
        body: &[u8],
        nodes: &Nodes,
        groups: &Groups,
    ) -> Result<(), String> {
        let is_state_checked = self.delivery_limit > 0 && !self.is_state_lossy;
        if call.key == ApiKey::Fetch && call.is_from_node && is_state_checked {
            return self.state.fetched(call, body);
        }
        if call.key != ApiKey::ShareFetch {
            return Ok(());
        }
        self.unanswered_fetches.remove(&call.sent_at);
        let response = read::<ShareFetchResponse<'_>>(body, call)
            .ok_or("a ShareFetch answer is unreadable")?;
        for topic in &response.responses {
            for data in &topic.partitions {
                let partition =
                    TopicPartition::new(groups.name("", topic.topic_id), data.partition_index);
                let asked_at = if nodes.is_deposed_leader(call, &partition) {
                    0
                } else {
                    call.sent_at
                };
                for range in &data.acquired_records {
                    self.state
                        .in_use
                        .insert((topic.topic_id, data.partition_index));
                    (range.first_offset..=range.last_offset).try_for_each(|offset| {
                        self.delivered(&partition, offset, range.delivery_count, asked_at)
                    })?;
                }
            }
        }
        Ok(())
    }

    fn delivered(
        &mut self,
        at: &TopicPartition,
        offset: i64,
        count: i16,
        asked_at: u64,
    ) -> Result<(), String> {
        let record = self.records.entry((at.clone(), offset)).or_default();
        if count > record.delivery_count {
            (record.delivery_count, record.fetched_at) = (count, asked_at);
        }
        if count > self.delivery_limit {
            return Err(format!(
                "{at} {offset} is delivered {count} times, the limit is {}",
                self.delivery_limit
            ));
        }
        if record
            .committed_at
            .is_some_and(|committed_at| committed_at < asked_at)
        {
            return Err(format!(
                "{at} {offset} is delivered again after its acknowledgement was committed"
            ));
        }
        Ok(())
    }

    /// Checks that the group owes no further delivery of a record.
    pub(super) fn check_done(
        &self,
        partition: &TopicPartition,
        offset: i64,
        stamp: Stamp,
    ) -> Result<(), String> {
        let Record {
            delivery_count,
            fetched_at,
            is_finished,
            ..
        } = self
            .records
            .get(&(partition.clone(), offset))
            .copied()
            .unwrap_or_default();
        let since = fetched_at.max(self.produced_at.get(&stamp).copied().unwrap_or(0));
        let unseen = self
            .unanswered_fetches
            .values()
            .filter(|it| it.over_at.is_none_or(|at| at > since));
        if is_finished || i64::from(self.delivery_limit - delivery_count) <= unseen.count() as i64 {
            return Ok(());
        }
        Err(format!(
            "{partition} {offset} is lost: nobody acknowledged it in {delivery_count} deliveries"
        ))
    }

    /// Returns how many acknowledgements were committed.
    pub(super) fn count(&self) -> u64 {
        self.records
            .values()
            .filter(|record| record.committed_at.is_some())
            .count() as u64
    }
}
