//! Decides which partitions are compacted, and when.
//!
//! There are two lanes. Users' topics have `log.cleaner.threads` rounds at a time. The internal topics have one more,
//! because a coordinator loads its whole partition: it must not grow while a large changelog is compacted.

mod round;
mod throttle;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::atomic::{AtomicBool, AtomicU64};
use std::time::Duration;

use klamm_replica::FetchKey;
use parking_lot::Mutex;
use tokio::sync::Notify;
use tokio::time::{sleep, timeout};

use self::throttle::Throttles;
use crate::environment::{Help, TaskThread};
use crate::internal_topics::is_internal;
use crate::limits::{CLEANER_LOOK_MS, CLEANER_THREADS_MAX};
use crate::replicas::Replicas;
use crate::replicas::partition::{Partition, TopicFeature};
use crate::replicas::replication::key_of;

/// The state that both lanes share.
struct Cleaner {
    replicas: Arc<Replicas>,
    throttles: Mutex<Throttles>,
    users: Lane,
    internal: Lane,
    /// Tells the running rounds that the broker has stopped.
    is_stopped: AtomicBool,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Topics {
    Users,
    Internal,
}

#[derive(Default)]
struct Lane {
    /// The partitions whose round is running, each with its dirty ratio.
    running: Mutex<BTreeMap<FetchKey, f64>>,
    round_ended: Notify,
    /// The largest dirty share of a partition that was due or in a round at the latest look.
    dirty_percent_max: AtomicU64,
}

/// Stops the rounds when a lane's task is dropped, which only the end of the broker does.
struct StopsRounds(Arc<Cleaner>);

impl Drop for StopsRounds {
    fn drop(&mut self) {
        self.0.is_stopped.store(true, Relaxed);
    }
}

/// Starts both lanes, unless compaction is turned off.
pub(super) fn start(replicas: &Arc<Replicas>) {
    if !replicas.node().config().log_cleaner_enable {
        return;
    }

    let environment = replicas.node().environment();
    let cleaner = Arc::new(Cleaner {
        replicas: replicas.clone(),
        throttles: Mutex::new(Throttles::new(environment.clock.monotonic_ms())),
        users: Lane::default(),
        internal: Lane::default(),
        is_stopped: AtomicBool::new(false),
    });
    for topics in [Topics::Users, Topics::Internal] {
        let cleaner = cleaner.clone();
        environment.spawn(TaskThread::Control, move || cleaner.run(topics));
    }
}

impl Cleaner {
    /// Begins a round for each partition that is due, the one with the most to gain first. The next look does not
    /// wait for those rounds, so a long one holds only its own thread.
    async fn run(self: Arc<Self>, topics: Topics) {
        let _stops_rounds = StopsRounds(self.clone());
        let node = self.replicas.node();
        loop {
            let backoff_ms = node.config().log_cleaner_backoff_ms.max(1);
            sleep(Duration::from_millis(backoff_ms as u64)).await;

            let looking = self.clone();
            let Ok(due) = node
                .environment()
                .blocking(move || looking.due(topics))
                .await
            else {
                return tracing::debug!("stopping compaction: the broker is stopping");
            };
            for (dirty_ratio, partition) in due {
                self.wait_for_thread(topics).await;
                self.clone().begin_round(topics, partition, dirty_ratio);
            }
        }
    }

    fn lane(&self, topics: Topics) -> &Lane {
        match topics {
            Topics::Users => &self.users,
            Topics::Internal => &self.internal,
        }
    }

    /// Returns how many rounds of a lane may run at a time.
    fn threads(&self, topics: Topics) -> usize {
        let configured = self.replicas.node().config().log_cleaner_threads;
        match topics {
            Topics::Users => (configured.max(0) as usize).min(CLEANER_THREADS_MAX),
            Topics::Internal => 1,
        }
    }

    /// Returns the lane's partitions that are due and have no round, by falling dirty ratio. Waits for the disk.
    fn due(&self, topics: Topics) -> Vec<(f64, Arc<Partition>)> {
        let lane = self.lane(topics);
        let running = lane.running.lock().clone();
        let clock = &self.replicas.node().environment().clock;
        let now_ms = clock.now_ms();

        let hosted = self.replicas.hosted();
        let mut due: Vec<(f64, Arc<Partition>)> = hosted
            .partitions_with(TopicFeature::Compaction)
            .filter(|partition| is_internal(partition.topic()) == (topics == Topics::Internal))
            .filter(|partition| !running.contains_key(&key_of(partition)))
            .filter_map(|partition| {
                let cleanable = round::due(&self.replicas, partition, now_ms)?;
                Some((cleanable.dirty_ratio(), Arc::clone(partition)))
            })
            .collect();
        due.sort_by(|(one, _), (other, _)| other.total_cmp(one));

        // The rest updates the metrics: the largest dirty share of both lanes, and the time of the latest look.
        let dirtiest_due = due.first().map_or(0.0, |(ratio, _)| *ratio);
        let dirty_percent = running.into_values().fold(dirtiest_due, f64::max) * 100.0;
        lane.dirty_percent_max.store(dirty_percent as u64, Relaxed);
        let of_users = self.users.dirty_percent_max.load(Relaxed);
        let of_internal = self.internal.dirty_percent_max.load(Relaxed);
        let counts = self.replicas.counts();
        counts
            .dirty_percent_max
            .store(of_users.max(of_internal), Relaxed);
        // The looks of the other lane would hide that users' partitions wait.
        if topics == Topics::Users {
            counts.cleaner_ran_ms.store(clock.monotonic_ms(), Relaxed);
        }

        due
    }

    async fn wait_for_thread(&self, topics: Topics) {
        let lane = self.lane(topics);
        while lane.running.lock().len() >= self.threads(topics) {
            // The setting may be raised meanwhile.
            let look = Duration::from_millis(CLEANER_LOOK_MS);
            let _ = timeout(look, lane.round_ended.notified()).await;
        }
    }

    fn begin_round(self: Arc<Self>, topics: Topics, partition: Arc<Partition>, dirty_ratio: f64) {
        self.lane(topics)
            .running
            .lock()
            .insert(key_of(&partition), dirty_ratio);
        let executors = self.replicas.node().environment().executors.clone();
        let compact = move || {
            round::run(&self, topics, &partition);

            let lane = self.lane(topics);
            lane.running.lock().remove(&key_of(&partition));
            lane.round_ended.notify_one();
        };
        executors.run_helping(Help::Compact, Box::new(compact));
    }
}
