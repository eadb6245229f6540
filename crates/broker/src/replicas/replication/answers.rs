//! Handles a leader's Fetch response, or its section from the store. Records are appended straight from the received
//! bytes. Truncations and flushes wait on the disk, so they go to helper threads, all partitions of a response together.
//!
//! A *section* has the records that a leader in another rack has sent through an object store. With several fetches in
//! flight, each answer for a partition goes on where the one before it has ended. Such a series is a numbered *run*,
//! and an answer that does not continue the present run is *void*. A *gap*, or *hole*, is a range of offsets that
//! damage has taken from the middle of a log.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;

use foldhash::fast::FixedState;
use futures_util::future::join_all;
use klamm_protocol::ErrorCode;
use klamm_protocol::messages::ListOffsetsRequest;
use klamm_protocol::messages::fetch_response::{FetchResponse, PartitionData};
use klamm_protocol::messages::list_offsets_request::{ListOffsetsPartition, ListOffsetsTopic};
use klamm_replica::relay::section;
use klamm_replica::{EpochEnd, FetchKey, Fetcher, Position, RunPosition};

use super::fetcher::{back_off_ms, socket_timeout};
use super::fetchers::key_of;
use crate::limits::{FOLLOWER_APPEND_STEP_BYTES, REPLICA_RETRY_MS_MIN};
use crate::peers::{PeerConnection, PeerError};
use crate::replicas::partition::{
    FetchedRecords, FollowError, GapPolicy, Partition, flush_together,
};
use crate::replicas::traffic::Route;
use crate::replicas::{Replicas, repair};

/// The time that stands for the log's end.
const LATEST: i64 = -1;
/// The time that stands for the log's start.
const EARLIEST: i64 = -2;

/// The partitions of a fetcher. The hasher is fixed, so that a simulated run repeats exactly.
pub(super) type FollowedByKey = HashMap<FetchKey, FollowedPartition, FixedState>;

/// A partition that is followed.
pub(super) struct FollowedPartition {
    pub(super) partition: Arc<Partition>,
    /// Whether it had all that is committed when the leader last answered.
    pub(super) is_caught_up: bool,
    /// Answers in a row that were errors.
    pub(super) failures: u32,
    /// The offset below which the records must be durable before a fetch acknowledges them. It is set when the
    /// replica first catches up, and is 0 unless a reassignment adds the replica.
    pub(super) required_durable_offset: Option<i64>,
}

impl FollowedPartition {
    /// Has a replica that a reassignment adds sync what it has copied. Its next fetch puts it into the ISR, and
    /// the replicas that it replaces are then deleted.
    ///
    /// It syncs only once, because a follower that waits for its disk before each fetch may never reach the
    /// high watermark of a busy leader.
    fn note_caught_up(&mut self, replicas: &Replicas) {
        let partition = &self.partition;
        self.required_durable_offset.get_or_insert_with(|| {
            let image = replicas.node().image();
            let topic = image.topics.by_id(partition.topic_id());
            let state = topic.and_then(|topic| topic.partition(partition.index()));
            let node_id = replicas.node().node_id();
            if state.is_some_and(|state| state.adding_replicas.contains(&node_id)) {
                partition.log().log_end_offset()
            } else {
                0
            }
        });
    }

    /// Whether a fetch from `fetch_offset` would acknowledge records that have to be durable first.
    fn owes_flush(&self, fetch_offset: i64) -> bool {
        let required_offset = if self.partition.flusher().owes_flush() {
            fetch_offset
        } else {
            self.required_durable_offset.unwrap_or(0).min(fetch_offset)
        };
        self.partition.log().durable_offset() < required_offset
    }

    /// Whether its bytes count against the follower's throttle.
    fn is_throttled(&self, replicas: &Replicas) -> bool {
        replicas.throttles().follower.is_set()
            && self
                .partition
                .is_throttled_follower(replicas.node().node_id())
    }

    /// Whether it waits while the throttle is exceeded. A follower that has caught up does not.
    pub(super) fn obeys_throttle(&self, replicas: &Replicas) -> bool {
        !self.is_caught_up && self.is_throttled(replicas)
    }

    /// Whether the leader must not send ahead, because the records would be dropped or could exceed the throttle.
    pub(super) fn is_stepwise(&self, replicas: &Replicas, window_bytes: usize) -> bool {
        // One window may be under way already, and the leader sends another before it hears of a change.
        let is_near_throttle = || {
            let now_ms = replicas.node().environment().clock.monotonic_ms();
            !replicas
                .throttles()
                .follower
                .has_room(2 * window_bytes, now_ms)
        };
        self.failures > 0
            || self.partition.repairs().has_gap()
            || (self.obeys_throttle(replicas) && is_near_throttle())
    }
}

/// Work for a partition that waits for the disk or the leader, and so is not done while the
/// response is read.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Duty {
    /// Flush before fetching on.
    Flush,
    /// Truncate the log where it diverges from the leader's.
    Cut(EpochEnd),
    /// Truncate the log at its gap, to fetch the missing records.
    CutAtGap,
    /// Note that this empty log is a copy of one that has lost tombstones below this offset.
    AdoptPurgedOffset(i64),
    /// Ask for the leader's offsets, and move the log end between them.
    ComeIntoRange,
    /// Empty the log, and fetch from the leader's log start.
    CopyAgain { leader_start: i64 },
}

/// A duty of one partition. It is dropped if the replica is no longer at `asked` when it runs.
pub(super) struct PartitionDuty {
    key: FetchKey,
    asked: Position,
    duty: Duty,
}

impl PartitionDuty {
    /// Whether it needs the connection to the leader, with no fetch in flight.
    pub(super) fn asks_leader(&self) -> bool {
        self.duty == Duty::ComeIntoRange
    }
}

/// The offsets of the leader's log.
#[derive(Clone, Copy)]
struct LeaderRange {
    start_offset: i64,
    end_offset: i64,
}

/// Loads what the appends of [`take`] would have to read from the disk.
pub(super) async fn prepare(followed: &FollowedByKey, response: &FetchResponse<'_>) {
    for (key, data) in partitions(response) {
        if !records_of(data).is_empty()
            && let Some(known) = followed.get(&key)
        {
            known.partition.appender().prepare().await;
        }
    }
}

/// Appends the records of a response, and returns the work that is left for [`carry_out`].
pub(super) fn take(
    replicas: &Arc<Replicas>,
    fetcher: &mut Fetcher,
    followed: &mut FollowedByKey,
    response: &FetchResponse<'_>,
) -> Vec<PartitionDuty> {
    let mut duties = Vec::new();
    // Only a session with one fetch in flight knows which partitions an answer may have.
    let answered: BTreeSet<FetchKey> = if fetcher.is_pipelined() {
        BTreeSet::new()
    } else {
        partitions(response).map(|(key, _)| key).collect()
    };
    if !fetcher.answered(response.error_code, response.session_id, &answered) {
        tracing::debug!("starting a new fetch session: {}", response.error_code);
        return duties;
    }

    for (key, data) in partitions(response) {
        // The partition may have left this fetcher while the request was in flight.
        let Some(known) = followed.get_mut(&key) else {
            continue;
        };
        // The bytes of a void answer have used the network too, so they count before it is dropped.
        if known.is_throttled(replicas) {
            let now_ms = replicas.node().environment().clock.monotonic_ms();
            let throttle = &replicas.throttles().follower;
            throttle.record(records_of(data).len(), now_ms);
        }

        let run = &data.klamm_run;
        let read_from = RunPosition {
            run: run.number,
            fetch_offset: run.fetch_offset,
            last_fetched_epoch: run.last_fetched_epoch,
        };
        // `asked` is the position that the answer continues. A void answer has none.
        let Some(asked) = fetcher.asked(key, read_from) else {
            continue;
        };

        // The log starts over behind the records in tiered storage. The partition backs off below, as after any error.
        if data.error_code == ErrorCode::OFFSET_MOVED_TO_TIERED_STORAGE
            && may_start_over(replicas, &known.partition)
            && let Some(start_from_tier) = &replicas.start_from_tier
        {
            start_from_tier(replicas, known.partition.clone(), asked);
        }

        let log_start_offset = known.partition.log_start_offset();
        let taken = take_one(replicas, &known.partition, asked, data);
        if known.partition.log_start_offset() > log_start_offset {
            // The new start offset has to reach a checkpoint.
            replicas.moved_log_starts.note(&known.partition);
        }

        match taken {
            Ok(None) => {
                known.failures = 0;
                note_progress(replicas, known, data);
                // A leader that gets one fetch at a time names no run, which reads as 0.
                let next_offset = (run.number != 0).then_some(run.next_offset);
                match known.partition.follower().position() {
                    Some(position) => fetcher.advance(key, position, next_offset),
                    // This broker leads the partition now.
                    None => fetcher.leave(key),
                }
            }
            Ok(Some(duty)) => {
                note_progress(replicas, known, data);
                duties.push(PartitionDuty { key, asked, duty });
            }
            // A failed log is no longer fetched. The controller learns of its directory from the
            // heartbeats.
            Err(_) if known.partition.log().is_failed() => fetcher.leave(key),
            Err(error_code) => back_off(replicas, fetcher, key, known, error_code),
        }
    }
    duties
}

/// Appends the entries of a section that continue their logs. The next fetch gets the records of all others, and
/// reports whatever keeps a log from taking them.
pub(super) async fn take_section(
    replicas: &Replicas,
    fetcher: &mut Fetcher,
    followed: &mut FollowedByKey,
    section: &[u8],
) {
    let mut step_bytes = 0;
    for (head, records) in section::entries(section).unwrap_or_default() {
        let (Some(asked), Some(known)) = (fetcher.position(head.key), followed.get(&head.key))
        else {
            continue;
        };
        let partition = &known.partition;
        if !head.continues(asked)
            || partition.repairs().has_gap()
            || partition.storage_errors().is_stalled_follower()
        {
            continue;
        }

        partition.appender().prepare().await;
        // Only a Fetch response moves the high watermark and the log start. Both only rise, so 0 changes neither.
        let taken = partition.follower().append(
            asked,
            FetchedRecords {
                records,
                high_watermark: 0,
                log_start_offset: 0,
            },
        );
        if taken.is_ok() {
            partition
                .traffic()
                .add_route(Route::Relayed, records.len() as u64);
            replicas
                .counts()
                .replicated_in
                .fetch_add(records.len() as u64, Relaxed);
        }

        go_on(fetcher, head.key, partition);

        // A large section must not keep the worker from its other connections.
        step_bytes += records.len();
        if step_bytes >= FOLLOWER_APPEND_STEP_BYTES {
            step_bytes = 0;
            tokio::task::yield_now().await;
        }
    }
}

/// Flushes the logs whose positions a request at `now_ms` would acknowledge too early. Returns whether there were any.
///
/// Every fetch is preceded by this, so it does not matter who has appended the records: an answer, a section, or the
/// partition's former fetcher.
pub(super) async fn flush_unacknowledged(
    replicas: &Replicas,
    fetcher: &mut Fetcher,
    followed: &mut FollowedByKey,
    now_ms: i64,
) -> bool {
    let positions = unflushed(fetcher, followed, now_ms);
    if positions.is_empty() {
        return false;
    }

    let duties = positions.into_iter().map(|(key, asked)| PartitionDuty {
        key,
        asked,
        duty: Duty::Flush,
    });
    // Only a connection can fail.
    let _ = carry_out(replicas, fetcher, followed, None, duties.collect()).await;

    // A flush has no outcome if the broker stops, and covers less if the log was truncated meanwhile.
    for (key, _) in unflushed(fetcher, followed, now_ms) {
        fetcher.delay(key, now_ms + REPLICA_RETRY_MS_MIN as i64);
    }
    true
}

/// Returns the positions that the next request may name, and that wait for a flush.
fn unflushed(
    fetcher: &mut Fetcher,
    followed: &FollowedByKey,
    now_ms: i64,
) -> Vec<(FetchKey, Position)> {
    let owes_flush = |(key, position): &(FetchKey, Position)| {
        followed
            .get(key)
            .is_some_and(|known| known.owes_flush(position.fetch_offset))
    };
    fetcher.unsent(now_ms).filter(owes_flush).collect()
}

pub(super) fn record_bytes(response: &FetchResponse<'_>) -> usize {
    partitions(response)
        .map(|(_, data)| records_of(data).len())
        .sum()
}

fn records_of<'r>(data: &'r PartitionData<'_>) -> &'r [u8] {
    data.records
        .as_ref()
        .and_then(|records| records.as_bytes())
        .unwrap_or_default()
}

fn partitions<'r>(
    response: &'r FetchResponse<'_>,
) -> impl Iterator<Item = (FetchKey, &'r PartitionData<'r>)> + 'r {
    response.responses.iter().flat_map(|topic| {
        let topic_id = topic.topic_id;
        let key = move |data: &PartitionData<'_>| FetchKey {
            topic_id,
            partition: data.partition_index,
        };
        topic.partitions.iter().map(move |data| (key(data), data))
    })
}

/// Appends one partition's answer, or returns the duty that has to come first. After an error the partition backs off.
fn take_one(
    replicas: &Arc<Replicas>,
    partition: &Arc<Partition>,
    asked: Position,
    data: &PartitionData<'_>,
) -> Result<Option<Duty>, ErrorCode> {
    match data.error_code {
        ErrorCode::NONE => {}
        ErrorCode::OFFSET_OUT_OF_RANGE if may_start_over(replicas, partition) => {
            return Ok(Some(Duty::ComeIntoRange));
        }
        error_code => return Err(error_code),
    }

    // The gap is cut only now that a leader responds. Until then the records after it may be the
    // only copy.
    if partition.repairs().has_gap() {
        return duty_at_gap(partition, data, counts_as_complete(replicas, partition)).map(Some);
    }

    let diverging = &data.diverging_epoch;
    if diverging.end_offset >= 0 {
        let end = EpochEnd {
            epoch: diverging.epoch,
            end_offset: diverging.end_offset,
        };
        return Ok(Some(Duty::Cut(end)));
    }

    match duty_below_purge(partition, data) {
        // The repair replaces the log and keeps the old one until then. The partition backs off
        // meanwhile.
        Some(Duty::CopyAgain { leader_start })
            if replicas
                .repairs()
                .request_copy(partition, asked, leader_start) =>
        {
            return Err(ErrorCode::KAFKA_STORAGE_ERROR);
        }
        Some(duty) => return Ok(Some(duty)),
        None => {}
    }

    let fetched = FetchedRecords {
        records: records_of(data),
        high_watermark: data.high_watermark,
        log_start_offset: data.log_start_offset,
    };
    // A leader that tells this offset keeps tombstones until all replicas have them. Under any other leader, offsets
    // that compaction has taken from the answer may have been tombstones for records in this log.
    partition
        .tombstones()
        .note_replicated_offset(data.klamm_replicated_offset);
    if partition.tombstones().may_have_missed_any(fetched) {
        return Ok(Some(Duty::CopyAgain {
            leader_start: data.log_start_offset,
        }));
    }

    match partition.follower().append(asked, fetched) {
        Ok(()) => {
            // Offsets that the leader has lost for good are noted as lost in this log too.
            if partition
                .repairs()
                .inherit_losses(asked.fetch_offset, &data.klamm_losses)
            {
                replicas.repairs().watch(partition);
            }
            // A log that had lost committed records at its end is complete again, since the leader has no more.
            if fetched.records.is_empty() && asked.fetch_offset >= data.high_watermark {
                partition.log().damage_tracker().forget_short();
            }
            Ok(None)
        }
        // The replica has changed since the request. The caller takes its new position.
        Err(FollowError::Outdated) => Ok(None),
        // The log is about to be replaced, or to close.
        Err(FollowError::Append(klamm_log::AppendError::Closed))
            if !partition.log().is_failed() =>
        {
            Err(ErrorCode::NOT_LEADER_OR_FOLLOWER)
        }
        // The partition logs the first of a series of these.
        Err(error @ FollowError::Append(klamm_log::AppendError::Storage(_))) => {
            Err(error.error_code())
        }
        Err(error) => {
            // The batch may be damaged on the leader's disk, which the leader then repairs.
            repair::have_leader_check(replicas, partition, asked.fetch_offset);
            tracing::error!(
                "{}-{}: cannot append the leader's records at offset {}: {error}",
                partition.topic(),
                partition.index(),
                asked.fetch_offset,
            );
            Err(error.error_code())
        }
    }
}

/// Returns how a follower closes the hole from which it has asked.
///
/// # Errors
/// While it has to wait for a repair, or until the controller has taken it out of the ISR.
fn duty_at_gap(
    partition: &Partition,
    data: &PartitionData<'_>,
    counts_as_complete: bool,
) -> Result<Duty, ErrorCode> {
    let serves_repairs = data.klamm_purged_offset >= 0;
    let is_waiting = match partition.repairs().gap_policy() {
        GapPolicy::Refetch => counts_as_complete,
        // Only the log end can prove a divergence. A replica that has copied a compacted log begins
        // each epoch at its first remaining record, so its epoch before a hole may be too low.
        _ if data.diverging_epoch.end_offset >= 0 => {
            partition.repairs().set_gap_policy(GapPolicy::Keep);
            true
        }
        GapPolicy::Wait | GapPolicy::Keep => serves_repairs,
    };
    if is_waiting {
        return Err(ErrorCode::KAFKA_STORAGE_ERROR);
    }

    // The leader may have removed tombstones behind the hole whose records this log has before it.
    Ok(if partition.log().config().compact {
        Duty::CopyAgain {
            leader_start: data.log_start_offset,
        }
    } else {
        Duty::CutAtGap
    })
}

/// Whether a follower may empty its log because the leader's disk lacks the offset that it has asked for. If it has
/// asked from a hole, it has committed records behind that offset, and the controller must not count on them.
fn may_start_over(replicas: &Replicas, partition: &Partition) -> bool {
    !partition.repairs().has_gap() || !counts_as_complete(replicas, partition)
}

/// Whether the controller could elect this replica as one that has all committed records.
fn counts_as_complete(replicas: &Replicas, partition: &Partition) -> bool {
    let node_id = replicas.node().node_id();
    let image = replicas.node().image();
    let state = image.topics.partition(key_of(partition));
    state.is_none_or(|state| state.isr.contains(&node_id) || state.elr.contains(&node_id))
}

/// Returns what a follower does if its leader has removed tombstones or markers that it has not fetched. Its own log
/// may have the records that those were for, as after a restore of its disk from an old copy.
fn duty_below_purge(partition: &Partition, data: &PartitionData<'_>) -> Option<Duty> {
    let log = partition.log();
    let end_offset = log.log_end_offset();
    if data.klamm_purged_offset <= end_offset.max(log.purged_offset()) {
        return None;
    }

    Some(if end_offset <= log.log_start_offset() {
        Duty::AdoptPurgedOffset(data.klamm_purged_offset)
    } else {
        Duty::CopyAgain {
            leader_start: data.log_start_offset,
        }
    })
}

/// Updates the follower's lag, and counts the bytes.
fn note_progress(replicas: &Replicas, followed: &mut FollowedPartition, data: &PartitionData<'_>) {
    let lag = data
        .high_watermark
        .saturating_sub(followed.partition.log().log_end_offset());
    followed.is_caught_up = lag <= 0;
    if followed.is_caught_up {
        followed.note_caught_up(replicas);
    }
    followed.partition.follower().set_lag(lag);

    let bytes = records_of(data).len();
    replicas
        .counts()
        .replicated_in
        .fetch_add(bytes as u64, Relaxed);
}

/// Begins a new run at the replica's current position, or drops the partition if this broker now
/// leads it.
fn go_on(fetcher: &mut Fetcher, key: FetchKey, partition: &Arc<Partition>) {
    match partition.follower().position() {
        Some(position) => fetcher.follow(key, position),
        None => fetcher.leave(key),
    }
}

/// Leaves a partition out of the next fetches after an error. Its position is refreshed, since it
/// may have changed too.
fn back_off(
    replicas: &Replicas,
    fetcher: &mut Fetcher,
    key: FetchKey,
    followed: &mut FollowedPartition,
    error_code: ErrorCode,
) {
    let topic = followed.partition.topic();
    let index = followed.partition.index();
    if error_code == ErrorCode::TOPIC_AUTHORIZATION_FAILED && followed.failures == 0 {
        tracing::warn!(
            "{topic}-{index} is not replicated: this broker's user needs the Describe permission on the topic"
        );
    }
    tracing::debug!("pausing fetches for {topic}-{index}: {error_code}");

    go_on(fetcher, key, &followed.partition);
    let wait_ms = back_off_ms(replicas, followed.failures) as i64;
    followed.failures = followed.failures.saturating_add(1);
    fetcher.delay(
        key,
        replicas.node().environment().clock.monotonic_ms() + wait_ms,
    );
}

/// Runs the duties of a response on helper threads. The fetcher sends its next request only after
/// that.
pub(super) async fn carry_out(
    replicas: &Replicas,
    fetcher: &mut Fetcher,
    followed: &mut FollowedByKey,
    mut connection: Option<&mut PeerConnection>,
    duties: Vec<PartitionDuty>,
) -> Result<(), PeerError> {
    if duties.is_empty() {
        return Ok(());
    }

    // A row is a list of jobs that one helper thread runs in order. A flush that suits the journal of its log directory
    // goes there instead, where one sync covers many logs.
    let mut rows = BTreeMap::<usize, Vec<_>>::new();
    let mut journaled_keys = Vec::new();
    let mut journaled = Vec::new();
    // A lost connection does not end the loop, since the other duties do not need it.
    let mut connected = Ok(());
    let flushes_max = replicas.node().environment().bounds().follower_flushes_max;

    for (number, PartitionDuty { key, asked, duty }) in duties.into_iter().enumerate() {
        let Some(known) = followed.get_mut(&key) else {
            continue;
        };
        let range = match (
            duty,
            if connected.is_ok() {
                connection.as_deref_mut()
            } else {
                None
            },
        ) {
            // The next fetch gets the same error, and so brings the duty back.
            (Duty::ComeIntoRange, None) => continue,
            (Duty::ComeIntoRange, Some(connection)) => {
                match leader_range(replicas, connection, &known.partition, asked).await {
                    Ok(Ok(range)) => Some(range),
                    Ok(Err(error_code)) => {
                        back_off(replicas, fetcher, key, known, error_code);
                        continue;
                    }
                    Err(error) => {
                        connected = Err(error);
                        continue;
                    }
                }
            }
            _ => None,
        };

        let partition = known.partition.clone();
        if duty == Duty::Flush
            && let Some(journal) = partition.flusher().suitable_journal()
        {
            journaled_keys.push(key);
            journaled.push((journal, partition));
            continue;
        }

        // A file system commits the syncs that wait together in one go. Truncations stay in one row, since each
        // rewrites the same checkpoint.
        let row = if duty == Duty::Flush {
            number % flushes_max
        } else {
            0
        };
        rows.entry(row)
            .or_default()
            .push(move || (key, duty, fulfil(&partition, asked, duty, range)));
    }

    let environment = replicas.node().environment();
    let rows = rows
        .into_values()
        .map(|row| environment.blocking(move || Vec::from_iter(row.into_iter().map(|job| job()))));
    let in_journal = replicas.flush_queues.flush_followers(&journaled);
    // The results of a row or a journal are missing only if the broker stops.
    let mut results = Vec::from_iter(join_all(rows).await.into_iter().flatten().flatten());
    for (key, outcome) in journaled_keys.into_iter().zip(in_journal) {
        if let Ok(outcome) = outcome.await {
            results.push((key, Duty::Flush, outcome.map_err(FollowError::from)));
        }
    }

    for (key, duty, result) in results {
        let Some(known) = followed.get_mut(&key) else {
            continue;
        };
        match result {
            // The position stays, since records that were appended during the flush must not be acknowledged yet.
            Ok(()) if duty == Duty::Flush => {}
            Ok(()) | Err(FollowError::Outdated) => {
                known.failures = 0;
                go_on(fetcher, key, &known.partition);
            }
            Err(error) => {
                if let Some(error) = error.storage() {
                    replicas.note_storage_error(error);
                }
                if known.partition.log().is_failed() {
                    fetcher.leave(key);
                } else {
                    back_off(replicas, fetcher, key, known, error.error_code());
                }
            }
        }
    }
    connected
}

fn fulfil(
    partition: &Arc<Partition>,
    asked: Position,
    duty: Duty,
    range: Option<LeaderRange>,
) -> Result<(), FollowError> {
    match (duty, range) {
        (Duty::Flush, _) => {
            let mut outcomes = flush_together(std::slice::from_ref(partition)).into_iter();
            Ok(outcomes.try_for_each(|outcome| outcome.map(drop))?)
        }
        (Duty::Cut(end), _) => partition.truncator().truncate_diverging(asked, end),
        (Duty::CutAtGap, _) => partition.truncator().truncate_at_gap(asked),
        (Duty::AdoptPurgedOffset(offset), _) => {
            partition.follower().adopt_purged_offset(asked, offset)
        }
        (Duty::CopyAgain { leader_start }, _) => {
            partition.truncator().copy_again(asked, leader_start)
        }
        (Duty::ComeIntoRange, Some(range)) => {
            partition
                .truncator()
                .come_into_range(asked, range.start_offset, range.end_offset)
        }
        (Duty::ComeIntoRange, None) => Err(FollowError::Outdated),
    }
}

/// Asks where the leader's log starts and ends. That takes two requests, since one may name a partition only once. The
/// outer error is the connection's, and the inner one the partition's.
async fn leader_range(
    replicas: &Replicas,
    connection: &mut PeerConnection,
    partition: &Partition,
    asked: Position,
) -> Result<Result<LeaderRange, ErrorCode>, PeerError> {
    let timeout = socket_timeout(replicas);
    let mut offsets = [0; 2];
    for (offset, timestamp) in offsets.iter_mut().zip([EARLIEST, LATEST]) {
        let wanted = ListOffsetsPartition {
            partition_index: partition.index(),
            current_leader_epoch: asked.leader_epoch,
            timestamp,
        };
        let request = ListOffsetsRequest {
            replica_id: replicas.node().node_id(),
            topics: vec![ListOffsetsTopic {
                name: partition.topic().to_string().into(),
                partitions: vec![wanted],
            }],
            timeout_ms: timeout.as_millis() as i32,
            ..ListOffsetsRequest::default()
        };

        let response = connection.call(&request, timeout).await?;
        let found = response
            .topics
            .first()
            .and_then(|topic| topic.partitions.first());
        match found.map(|found| (found.error_code, found.offset)) {
            Some((ErrorCode::NONE, found)) => *offset = found,
            Some((error_code, _)) => return Ok(Err(error_code)),
            None => return Ok(Err(ErrorCode::UNKNOWN_SERVER_ERROR)),
        }
    }

    let [start_offset, end_offset] = offsets;
    Ok(Ok(LeaderRange {
        start_offset,
        end_offset,
    }))
}

#[cfg(test)]
mod tests {
    use klamm_log::LogConfig;

    use super::*;
    use crate::replicas::partition::tests::{fetched_at, log_with_gap, partition};

    #[test]
    fn a_divergence_before_a_hole_does_not_drop_the_committed_records_after_it() {
        let partition = partition("t");
        let log = Arc::new(log_with_gap());
        partition.configurator().replace_log(log.clone());
        let mut diverging = PartitionData::default();
        diverging.diverging_epoch.end_offset = 0;

        partition.repairs().set_gap_policy(GapPolicy::Wait);
        assert!(duty_at_gap(&partition, &diverging, true).is_err());
        let position = partition.follower().position().unwrap();
        assert_eq!(position.fetch_offset, log.log_end_offset());

        partition.repairs().set_gap_policy(GapPolicy::Refetch);
        assert!(duty_at_gap(&partition, &diverging, true).is_err());
        let duty = duty_at_gap(&partition, &diverging, false);
        assert_eq!(duty, Ok(Duty::CutAtGap));
    }

    #[test]
    fn records_of_a_former_fetcher_are_flushed_before_they_are_named() {
        let partition = partition("t");
        let log = partition.log();
        log.set_config(Arc::new(LogConfig {
            flush_messages: 1,
            ..LogConfig::default()
        }));

        let key = key_of(&partition);
        let known = FollowedPartition {
            partition: partition.clone(),
            is_caught_up: true,
            failures: 0,
            required_durable_offset: None,
        };
        let followed = FollowedByKey::from_iter([(key, known)]);
        let mut fetcher = Fetcher::default();

        // The partition comes from a fetcher that has not flushed its last answer.
        log.append_as_follower(&fetched_at(0), 5, 0).unwrap();
        let first = partition.follower().position().unwrap();
        fetcher.follow(key, first);
        assert_eq!(unflushed(&mut fetcher, &followed, 0), [(key, first)]);

        // That fetcher appends once more, too late for this flush. The next fetch names only the first record.
        fulfil(&partition, first, Duty::Flush, None).unwrap();
        log.append_as_follower(&fetched_at(1), 5, 0).unwrap();
        assert!(unflushed(&mut fetcher, &followed, 0).is_empty());
        assert_eq!(fetcher.next_request(0).unwrap().partitions, [(key, first)]);

        // The answer is outdated, so the fetcher takes the log's position without having appended anything.
        assert!(fetcher.answered(ErrorCode::NONE, 77, &BTreeSet::from([key])));
        let second = partition.follower().position().unwrap();
        fetcher.advance(key, second, None);
        assert_eq!(unflushed(&mut fetcher, &followed, 0), [(key, second)]);
    }
}
