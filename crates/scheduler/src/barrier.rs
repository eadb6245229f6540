//! Keeps a partition's ticks behind the cancellations that other partitions have yet to pass on to it.
//!
//! A tick proves only that its own partition has been read. After an outage or in a burst, a timely cancellation may
//! lie unread in another one. So this loop finds a recent moment up to which all partitions have been read and
//! committed, and a tick's time stays within two seconds of it. Partitions without ids need none of this.
//!
//! The *inbox* is the topic of the scheduled records, and the scheduler's group has its name. A *tick* is a record that
//! the scheduler writes there. Reading it back lets a partition deliver the records that are due by the tick's time.

use std::collections::BTreeMap;
use std::convert::Infallible;

use klamm_backlog::offsets::{self, Offsets};
use klamm_client::{Admin, IsolationLevel, OffsetSpec, TopicPartition};
use tokio::time::{Instant, sleep, timeout};

use crate::board::Board;
use crate::limits::{BARRIER_INTERVAL, BARRIER_PATIENCE, BARRIER_POLL_INTERVAL};

/// A partition that has unread records.
struct Backlog {
    committed_offset: Option<i64>,
    moved_at: Instant,
}

pub(crate) async fn run(board: &Board, admin: &Admin) -> Infallible {
    let mut backlogs = BTreeMap::new();
    loop {
        if board.notes().needs_barrier() {
            let began = Instant::now();
            // Brokers that stay silent must not hold the partitions of the others back for good.
            if let Ok(ends) = timeout(BARRIER_PATIENCE, end_offsets(board, admin)).await {
                wait_until_read(board, admin, ends, &mut backlogs).await;
            }
            board.notes().barrier.read_until = Some(began);
            board.wants_tick.notify_one();
        } else {
            backlogs.clear();
        }
        sleep(BARRIER_INTERVAL).await;
    }
}

/// Returns the ends of the partitions whose tasks can work.
async fn end_offsets(board: &Board, admin: &Admin) -> Offsets {
    loop {
        let own_topics = board.notes().own_topics.clone();
        let partitions: Vec<_> = (0..own_topics.inbox.count())
            .filter(|index| own_topics.takes_writes(*index) && !own_topics.holds_task(*index))
            .map(|index| TopicPartition::new(board.config.inbox.name(), index))
            .collect();

        // A cancellation may lie behind the open transaction of a scheduler that was killed.
        let isolation = IsolationLevel::ReadUncommitted;
        if let Ok(ends) = offsets::look_up(admin, &partitions, OffsetSpec::Latest, isolation).await
        {
            return ends;
        }
        sleep(BARRIER_INTERVAL).await;
    }
}

/// Waits until the group has committed these ends. A partition that stands still is passed over until it moves again.
async fn wait_until_read(
    board: &Board,
    admin: &Admin,
    mut ends: Offsets,
    backlogs: &mut BTreeMap<i32, Backlog>,
) {
    loop {
        let all_partitions = None;
        let asked = admin.list_group_offsets(board.config.inbox.name(), all_partitions);
        let committed = timeout(BARRIER_PATIENCE, asked).await;
        // A failed request counts as no progress, so an outage also ends the wait after `BARRIER_PATIENCE`.
        let committed = committed.ok().and_then(Result::ok).unwrap_or_default();

        let now = Instant::now();
        let mut awaited = Offsets::new();
        for (partition, end) in ends {
            let committed_offset = committed.get(&partition).map(|committed| committed.offset);
            if committed_offset.unwrap_or(0) >= end {
                backlogs.remove(&partition.partition);
                continue;
            }

            let fresh = || Backlog {
                committed_offset,
                moved_at: now,
            };
            let backlog = backlogs.entry(partition.partition).or_insert_with(fresh);
            if committed_offset > backlog.committed_offset {
                *backlog = fresh();
            }
            if now.duration_since(backlog.moved_at) < BARRIER_PATIENCE {
                awaited.insert(partition, end);
            }
        }

        if awaited.is_empty() {
            return;
        }
        ends = awaited;
        sleep(BARRIER_POLL_INTERVAL).await;
    }
}
