//! Looks up the high watermarks of partitions that a dispatcher keeps from being fetched, so that
//! their lag stays true.
//!
//! A dispatcher is the task that reads the consumer for partition streams, whose workers acknowledge records in any
//! order. It stops the fetches of a partition whose workers are behind.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::sync::Arc;

use super::{Driver, Event};
use crate::TopicPartition;
use crate::config::IsolationLevel;
use crate::consumer::ends;

const INTERVAL_MS_MIN: i64 = 1000;

#[derive(Default)]
pub(super) struct Watermarks {
    due_ms: i64,
    /// The leaders that have a look-up in flight.
    asked: BTreeSet<i32>,
}

impl Driver {
    /// Starts the look-ups that are due. Returns when the next are.
    pub(super) fn look_up_watermarks(&mut self, now: i64) -> Option<i64> {
        let state = self.shared.state.lock();
        // A consumer without a dispatcher makes no look-ups.
        state.dispatch.as_ref()?;
        if now < self.watermarks.due_ms {
            return Some(self.watermarks.due_ms);
        }

        // A partition that is fetched gets an answer in every half of the interval, even if it is idle. So only a
        // watermark that is older than three quarters of the interval is looked up.
        let interval_ms = INTERVAL_MS_MIN.max(2 * i64::from(self.shared.config.fetch_max_wait_ms));
        self.watermarks.due_ms = now + interval_ms;
        let old = state
            .positions
            .with_old_watermarks(now - interval_ms / 4 * 3);
        drop(state);

        let metadata = self.shared.cluster.metadata();
        let mut by_leader: BTreeMap<i32, Vec<TopicPartition>> = BTreeMap::new();
        for partition in old {
            match metadata.leader(&partition.topic, partition.partition) {
                Some(leader) => by_leader.entry(leader).or_default().push(partition),
                None => self.wants_refresh = true,
            }
        }

        for (leader, partitions) in by_leader {
            if !self.watermarks.asked.insert(leader) {
                continue;
            }
            let shared = Arc::clone(&self.shared);
            self.events.spawn(async move {
                // The other level would give the last stable offset.
                let level = IsolationLevel::ReadUncommitted;
                let listed = ends::list(&shared, leader, &partitions, level).await;
                let listed = listed
                    .inspect_err(|error| tracing::debug!(%error, "could not list end offsets"));
                let ends = listed.unwrap_or_default();
                Event::WatermarksListed {
                    leader,
                    is_complete: ends.len() == partitions.len(),
                    ends,
                }
            });
        }
        Some(self.watermarks.due_ms)
    }

    pub(super) fn watermarks_listed(
        &mut self,
        leader: i32,
        ends: &HashMap<TopicPartition, i64>,
        now: i64,
    ) {
        self.watermarks.asked.remove(&leader);
        let positions = &mut self.shared.state.lock().positions;
        for (partition, end) in ends {
            positions.note_watermark(partition, *end, now);
        }
    }
}
