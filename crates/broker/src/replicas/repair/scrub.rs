//! Reads all logs now and then, so that damage is found while the other replicas still have the records.
//!
//! A round visits the partitions in the order of their names, and goes on after a restart where it has stopped.
//! Unless an operator sets a rate, it grows with the logs. A round that cannot finish within the
//! interval reports that once.

use std::sync::Arc;
use std::time::Duration;

use klamm_log::{ScrubPosition, ScrubSchedule};
use parking_lot::Mutex;
use tokio::sync::Notify;
use tokio::time::{Instant, timeout_at};

use crate::events::{Event, EventKind};
use crate::limits::{SCRUB_LOOK_MS, SCRUB_STEP_BYTES};
use crate::replicas::Replicas;
use crate::replicas::partition::Partition;

const RATE_SETTING: &str = "klamm.scrub.bytes.per.second";
const DAY_SECONDS: u64 = 24 * 60 * 60;
/// The default rate is raised until a round takes this long, a day less than the default interval.
/// A shorter interval does not raise it further, since the scrub competes with clients for the disk.
const ROUND_SECONDS: u64 = 6 * DAY_SECONDS;
/// The default rate is not raised beyond this many bytes a second.
const RAISED_RATE_MAX: u64 = 128 << 20;

/// How fast a round reads.
#[derive(Clone, Copy, Debug)]
pub(crate) enum ScrubRate {
    /// As the broker's settings specify.
    Configured,
    /// Bytes a second; 0 is no limit.
    Fixed(u64),
}

impl ScrubRate {
    /// Returns the rate for a round over `total_bytes`; 0 is no limit.
    fn bytes_per_second(self, replicas: &Replicas, total_bytes: u64) -> u64 {
        let node = replicas.node();
        let configured = node.config().klamm_scrub_bytes_per_second as u64;
        match self {
            Self::Fixed(rate) => rate,
            Self::Configured if node.layers().text(RATE_SETTING).is_some() => configured,
            Self::Configured => {
                configured.max(needed_rate(total_bytes, interval_seconds(replicas)))
            }
        }
    }
}

/// The scrubs of a broker.
#[derive(Default)]
pub(crate) struct Scrubs {
    status: Mutex<ScrubStatus>,
    requested: Notify,
}

/// How far the scrubs have come.
#[derive(Clone, Debug, Default)]
pub(crate) struct ScrubStatus {
    /// When the last whole round ended.
    pub(crate) finished_ms: Option<i64>,
    /// Until a round has ended, the logs count as unchecked since this time.
    pub(crate) first_ms: Option<i64>,
    /// The round that is under way, or else the latest one since the broker started.
    pub(crate) round: Option<ScrubRound>,
    /// The bytes that all rounds have read since the broker started.
    pub(crate) scrubbed_bytes: u64,
    /// The rate of a round that a person has asked for, and that has not begun yet.
    pub(crate) requested_rate: Option<ScrubRate>,
}

/// One round over all logs.
#[derive(Clone, Debug, Default)]
pub(crate) struct ScrubRound {
    pub(crate) began_ms: i64,
    pub(crate) is_running: bool,
    pub(crate) total_bytes: u64,
    pub(crate) done_bytes: u64,
    /// The segments in which it has found something wrong.
    pub(crate) doubted_segments: u64,
}

impl Scrubs {
    pub(crate) fn status(&self) -> ScrubStatus {
        self.status.lock().clone()
    }

    /// Begins a round at once, in place of one that is under way.
    pub(crate) fn request(&self, rate: ScrubRate) {
        self.status.lock().requested_rate = Some(rate);
        self.requested.notify_one();
    }

    fn clamp_future_times(&self, now_ms: i64) {
        let mut status = self.status.lock();
        status.finished_ms = status.finished_ms.min(Some(now_ms));
        status.first_ms = status.first_ms.min(Some(now_ms));
        if let Some(round) = &mut status.round {
            round.began_ms = round.began_ms.min(now_ms);
        }
    }

    fn note_step(&self, bytes: u64, has_doubt: bool) {
        let mut status = self.status.lock();
        status.scrubbed_bytes += bytes;
        if let Some(round) = &mut status.round {
            round.done_bytes += bytes;
            round.doubted_segments += u64::from(has_doubt);
        }
    }
}

/// Runs the rounds until the broker stops.
pub(super) async fn run(replicas: Arc<Replicas>) {
    let environment = replicas.node().environment().clone();
    let dirs = replicas.log_dirs().clone();
    let now_ms = environment.clock.now_ms();
    let Ok(stored) = environment
        .blocking(move || dirs.directories().scrub_schedule())
        .await
    else {
        return;
    };

    let scrubs = &replicas.repairs.scrubs;
    scrubs.status.lock().finished_ms = stored.as_ref().and_then(|schedule| schedule.finished_ms);
    let mut is_stored = stored.is_some();
    let mut schedule = stored.unwrap_or(ScrubSchedule {
        began_ms: now_ms,
        ..ScrubSchedule::default()
    });
    scrubs.status.lock().first_ms = Some(schedule.began_ms);

    loop {
        if scrubs.status.lock().requested_rate.is_none() {
            let look_at = Instant::now() + Duration::from_millis(look_ms(&replicas));
            let _ = timeout_at(look_at, scrubs.requested.notified()).await;
        }

        let interval_ms = replicas.node().config().klamm_scrub_interval_ms;
        let now_ms = environment.clock.now_ms();
        if schedule.clamp_future_times(now_ms) {
            scrubs.clamp_future_times(now_ms);
            is_stored = false;
        }

        let requested_rate = scrubs.status.lock().requested_rate;
        let is_due = now_ms.saturating_sub(schedule.began_ms) >= interval_ms;
        // `next` is the partition at which an unfinished round goes on. A requested round begins from the start, and is
        // the only kind that runs with an interval of 0.
        let is_resumed = schedule.next.is_some() && requested_rate.is_none();
        if requested_rate.is_none() && (interval_ms == 0 || !is_due && !is_resumed) {
            // The first schedule is stored before any round. Otherwise each restart would begin the interval again, and
            // a node that is restarted each day would never scrub.
            is_stored = is_stored || store(&replicas, &schedule).await;
            continue;
        }

        if !is_resumed {
            schedule.began_ms = now_ms;
            schedule.next = None;
        }
        if round(&replicas, &mut schedule, requested_rate)
            .await
            .is_none()
            && replicas.node().is_stopping()
        {
            return;
        }
    }
}

fn look_ms(replicas: &Replicas) -> u64 {
    match replicas.node().config().klamm_scrub_interval_ms as u64 {
        0 => SCRUB_LOOK_MS,
        interval_ms => interval_ms.min(SCRUB_LOOK_MS),
    }
}

/// Returns `None` if another round was asked for, or the broker stops.
async fn round(
    replicas: &Replicas,
    schedule: &mut ScrubSchedule,
    requested_rate: Option<ScrubRate>,
) -> Option<()> {
    let scrubs = &replicas.repairs.scrubs;
    let mut partitions: Vec<Arc<Partition>> = replicas.hosted().partitions().cloned().collect();
    partitions.retain(|partition| partition.log().size() > 0);
    partitions.sort_by_cached_key(|partition| partition.name());
    // A resumed round skips the partitions before `next`. `None` is below every name, so a new round skips none.
    let passed = partitions.partition_point(|partition| Some(partition.name()) < schedule.next);
    let bytes_of = |partitions: &[Arc<Partition>]| {
        partitions
            .iter()
            .map(|partition| partition.log().size())
            .sum::<u64>()
    };
    let total_bytes = bytes_of(&partitions);

    {
        // Both fields change under one lock, so the status always shows a requested round as requested or begun.
        let mut status = scrubs.status.lock();
        status.requested_rate = None;
        status.round = Some(ScrubRound {
            began_ms: schedule.began_ms,
            is_running: true,
            total_bytes,
            done_bytes: bytes_of(&partitions[..passed]),
            doubted_segments: 0,
        });
    }

    let rate = requested_rate.unwrap_or(ScrubRate::Configured);
    let resumed_at = Instant::now();
    let mut stored_at = resumed_at;
    let mut has_warned = false;
    for partition in &partitions[passed..] {
        has_warned = has_warned || warn_if_late(replicas, rate, resumed_at.elapsed());
        // The place is stored only now and then, so a restart repeats a part of the round.
        if stored_at.elapsed() >= Duration::from_millis(SCRUB_LOOK_MS) {
            schedule.next = Some(partition.name());
            store(replicas, schedule).await;
            stored_at = Instant::now();
        }
        scrub_log(replicas, partition, rate, total_bytes).await?;
    }

    schedule.next = None;
    schedule.finished_ms = Some(replicas.node().environment().clock.now_ms());
    store(replicas, schedule).await;
    finish(replicas, schedule);
    Some(())
}

fn interval_seconds(replicas: &Replicas) -> u64 {
    replicas.node().config().klamm_scrub_interval_ms as u64 / 1000
}

/// Returns the rate that ends a round a day before the next is due, within the bounds of the default.
fn needed_rate(total_bytes: u64, interval_seconds: u64) -> u64 {
    let seconds = interval_seconds
        .saturating_sub(DAY_SECONDS)
        .max(ROUND_SECONDS);
    (total_bytes / seconds).min(RAISED_RATE_MAX)
}

/// Warns if the running round cannot finish within the interval, and returns whether it has warned.
/// A disk that is slower than the rate shows in `elapsed`.
fn warn_if_late(replicas: &Replicas, rate: ScrubRate, elapsed: Duration) -> bool {
    let Some(round) = replicas.repairs.scrubs.status().round else {
        return false;
    };
    let left_bytes = round.total_bytes.saturating_sub(round.done_bytes);
    let left_seconds = left_bytes.checked_div(rate.bytes_per_second(replicas, round.total_bytes));
    let seconds = elapsed.as_secs() + left_seconds.unwrap_or(0);
    if !is_late(seconds, interval_seconds(replicas)) {
        return false;
    }

    let text = format!(
        "the scrub of {} bytes needs at least {} hours, which exceeds klamm.scrub.interval.ms. \
         Raise that interval, or {RATE_SETTING} if the disks allow it",
        round.total_bytes,
        seconds / 3600
    );
    let node = replicas.node();
    node.tell(Event::new(EventKind::Repair, node.node_id(), &text).warning_if(true));
    true
}

/// As in the alert for overdue scrubs, a round of at most a day is never late.
fn is_late(round_seconds: u64, interval_seconds: u64) -> bool {
    interval_seconds > 0 && round_seconds > interval_seconds.max(DAY_SECONDS)
}

fn finish(replicas: &Replicas, schedule: &ScrubSchedule) {
    let mut status = replicas.repairs.scrubs.status.lock();
    status.finished_ms = schedule.finished_ms;
    let Some(round) = &mut status.round else {
        return;
    };
    round.is_running = false;
    let text = format!(
        "the scrub read {} bytes, and found {} possibly damaged segments",
        round.done_bytes, round.doubted_segments
    );
    drop(status);

    let node = replicas.node();
    node.tell(Event::new(EventKind::Repair, node.node_id(), &text));
}

/// Checks one log in steps, within the rate. Returns `None` if another round was asked for, or the broker stops.
async fn scrub_log(
    replicas: &Replicas,
    partition: &Partition,
    rate: ScrubRate,
    total_bytes: u64,
) -> Option<()> {
    let scrubs = &replicas.repairs.scrubs;
    let environment = replicas.node().environment();
    let mut next = Some(ScrubPosition::default());

    while let Some(at) = next.take()
        && !partition.is_retired()
    {
        let began = Instant::now();
        let log = Arc::clone(&partition.log());
        let reading = log.clone();
        let mut step = environment
            .blocking(move || reading.scrubber().scrub(at, SCRUB_STEP_BYTES))
            .await
            .ok()?;
        // The files of a log that was deleted or moved meanwhile may be gone.
        step.error.take_if(|_| log.has_left());
        if let Some(error) = &step.error {
            replicas.log_dirs().suspects().note_error(error);
        }
        scrubs.note_step(step.bytes, step.error.is_some());
        next = step.next;

        let bytes_per_second = rate.bytes_per_second(replicas, total_bytes);
        // The step lasts as long as its bytes take at the rate. A rate of 0 is no limit, and gives no wait.
        if let Some(micros) = (step.bytes * 1_000_000).checked_div(bytes_per_second) {
            let _ = timeout_at(
                began + Duration::from_micros(micros),
                scrubs.requested.notified(),
            )
            .await;
        }
        if scrubs.status.lock().requested_rate.is_some() {
            return None;
        }
    }
    Some(())
}

/// Returns whether the schedule is stored. A disk that refuses it costs a restart only its place in the round.
async fn store(replicas: &Replicas, schedule: &ScrubSchedule) -> bool {
    let dirs = replicas.log_dirs().clone();
    let schedule = schedule.clone();
    let environment = replicas.node().environment();
    let stored = environment
        .blocking(move || dirs.directories().store_scrub_schedule(&schedule))
        .await;
    matches!(stored, Ok(Ok(())))
}

#[cfg(test)]
mod tests {
    use super::*;

    const TB: u64 = 1_000_000_000_000;
    const WEEK_SECONDS: u64 = 7 * DAY_SECONDS;

    #[test]
    fn the_default_scrub_finishes_within_a_week_up_to_80_tb() {
        let seconds = |bytes: u64| bytes / needed_rate(bytes, WEEK_SECONDS);
        assert_eq!(seconds(30 * TB), ROUND_SECONDS);
        assert!(!is_late(seconds(80 * TB), WEEK_SECONDS));
        assert!(is_late(seconds(90 * TB), WEEK_SECONDS));
    }

    #[test]
    fn a_short_interval_neither_raises_the_rate_nor_makes_a_small_scrub_late() {
        assert_eq!(needed_rate(TB, 60), needed_rate(TB, WEEK_SECONDS));
        assert!(!is_late(3600, 60));
        assert!(!is_late(WEEK_SECONDS, 0));
    }
}
