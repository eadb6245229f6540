//! One partition for one share group: its machine, its lock, and the fetches that wait for records.
//!
//! The machine is the `SharePartition`, which has the delivery state of each record and does no I/O. A wait is the
//! back-off of a record before its next delivery. `bury` starts a task that writes records to the dead-letter topic.

use std::sync::Arc;
use std::sync::atomic::{AtomicI64, AtomicUsize, Ordering};
use std::time::Duration;

use klamm_config::OffsetReset;
use klamm_coordinator::{ShareStateBatch, ShareStateChange, ShareStateKey, ShareStateReply};
use klamm_invariants::Checker;
use klamm_protocol::ErrorCode;
use klamm_replica::share::{
    AcknowledgeError, Acknowledgement, DeadLetter, RecordState, SharePartition, StateBatch,
    StateWrite,
};
use parking_lot::Mutex;
use tokio::sync::{Notify, oneshot};
use tokio::time::Instant;

use super::SharedPartitions;
use super::counts::Counts;
use super::lost_state::NO_STATE;
use super::settings::ShareSettings;
use super::timers::Alarm;
use crate::coordinators::share_state::ShareStateRequest;
use crate::environment::{Help, TaskThread};
use crate::limits::SHARE_COORDINATOR_RETRY_MS_MIN;
use crate::replicas::partition::{OffsetWaiters, Partition, Reader, WaiterGuard};
use crate::tier::TierError;

/// A partition that is led here, as one share group sees it.
pub(crate) struct SharedPartition {
    key: ShareStateKey,
    pub(super) partition: Arc<Partition>,
    leader_epoch: i32,
    pub(super) phase: Mutex<Phase>,
    /// The fetches that wait for released records, or for the state to be loaded.
    changed: Arc<OffsetWaiters>,
    /// When the next lock expires or wait ends, on the monotonic clock; `i64::MAX` for never.
    deadline_ms: AtomicI64,
    alarm: Arc<Alarm>,
    /// When the log last said that dead letters cannot be written, on the same clock.
    pub(super) warned_ms: Mutex<Option<i64>>,
    /// Why a dead letter is not written. It is cleared once all are.
    pub(super) dead_letter_problem: Mutex<Option<String>>,
    /// The tasks that store state or write dead letters. A task starts its successor before it ends.
    task_count: AtomicUsize,
    pub(super) counts: Arc<Counts>,
    checker: Checker,
}

/// How a member's session has ended.
#[derive(Clone, Copy)]
pub(super) enum SessionEnd {
    Closed,
    /// Its connection has ended first, as after a crash.
    Disconnected,
}

pub(super) enum Phase {
    Loading,
    Active(Box<SharePartition>),
    /// No longer used. The next fetch creates a new one.
    Ended(ErrorCode),
}

/// Tells whether state was stored.
pub(crate) type StateWriteReceiver = oneshot::Receiver<Result<(), ErrorCode>>;

impl SharedPartition {
    pub(super) fn new(
        key: ShareStateKey,
        partition: Arc<Partition>,
        leader_epoch: i32,
        alarm: Arc<Alarm>,
        counts: Arc<Counts>,
    ) -> Self {
        Self {
            key,
            partition,
            leader_epoch,
            phase: Mutex::new(Phase::Loading),
            changed: Arc::default(),
            deadline_ms: AtomicI64::new(i64::MAX),
            alarm,
            warned_ms: Mutex::new(None),
            dead_letter_problem: Mutex::new(None),
            task_count: AtomicUsize::new(0),
            counts,
            checker: Checker::default(),
        }
    }

    pub(super) fn key(&self) -> &ShareStateKey {
        &self.key
    }

    pub(super) fn leader_epoch(&self) -> i32 {
        self.leader_epoch
    }

    pub(super) fn deadline_ms(&self) -> i64 {
        self.deadline_ms.load(Ordering::SeqCst)
    }

    /// Returns the worker that loads and stores the state now.
    pub(super) fn worker(&self, shares: &SharedPartitions) -> TaskThread {
        let group = crc32c::crc32c(self.key.group_id.as_bytes());
        let topic = crc32c::crc32c_append(group, &self.key.topic_id.0);
        let number = topic.wrapping_add_signed(self.key.partition) as usize;
        shares
            .node()
            .environment()
            .worker_for(number, Instant::now())
    }

    pub(super) fn is_busy(&self) -> bool {
        self.task_count.load(Ordering::SeqCst) > 0
    }

    pub(super) fn begin_task(&self) {
        self.task_count.fetch_add(1, Ordering::SeqCst);
    }

    /// The last task lets the partition go if its group's sessions have ended meanwhile.
    pub(super) fn end_task(&self, shares: &SharedPartitions) {
        if self.task_count.fetch_sub(1, Ordering::SeqCst) == 1 {
            shares.forget_group_without_sessions(&self.key.group_id);
        }
    }

    pub(super) fn next_fetch_offset(&self) -> Option<i64> {
        match &mut *self.phase.lock() {
            Phase::Active(machine) => machine.next_fetch_offset(),
            Phase::Loading | Phase::Ended(_) => None,
        }
    }

    /// Has `notify` notified when there may be records to acquire. Look again after this call.
    pub(crate) fn wake(&self, reader: Reader, notify: &Arc<Notify>) -> Vec<WaiterGuard> {
        let changed = self.changed.register(0, notify);
        let written = self
            .next_fetch_offset()
            .map(|offset| self.partition.reader().wake_beyond(offset, reader, notify));
        written.into_iter().chain([changed]).collect()
    }

    /// Loads the state from the share coordinator.
    pub(super) async fn load(self: Arc<Self>, shares: Arc<SharedPartitions>) {
        let loaded = match self.read_or_restore(&shares).await {
            Ok(ShareStateReply::State {
                state_epoch,
                start_offset,
                batches,
            }) => {
                self.begin(&shares, state_epoch, start_offset, &batches)
                    .await
            }
            Ok(_) => Err(ErrorCode::UNKNOWN_SERVER_ERROR),
            Err(error) => Err(of_coordinator(error)),
        };

        match loaded {
            Ok(letters) => {
                self.changed.wake_all();
                self.bury(&shares, letters);
            }
            Err(error) => {
                // A waiting fetch begins the next load as soon as this one has failed.
                tokio::time::sleep(Duration::from_millis(SHARE_COORDINATOR_RETRY_MS_MIN)).await;
                shares.forget(&self, error);
            }
        }
    }

    /// Builds the machine from the stored state, and returns the records that still need dead letters. `start_offset`
    /// is negative if the group has none yet.
    async fn begin(
        &self,
        shares: &Arc<SharedPartitions>,
        state_epoch: i32,
        start_offset: i64,
        batches: &[ShareStateBatch],
    ) -> Result<Vec<DeadLetter>, ErrorCode> {
        let settings = ShareSettings::of(
            &self.key.group_id,
            &shares.node().image(),
            &shares.node().config(),
        )?;
        let start_offset = match start_offset {
            0.. => start_offset,
            _ => {
                self.choose_start(shares, settings.offset_reset, state_epoch)
                    .await?
            }
        };

        let batches: Option<Vec<_>> = batches.iter().map(read_state).collect();
        let epochs = (self.leader_epoch, state_epoch);
        let loaded = batches.and_then(|batches| {
            SharePartition::load(settings.records, epochs, start_offset, &batches).ok()
        });
        let Some((mut machine, letters)) = loaded else {
            let topic = self.partition.topic();
            let index = self.partition.index();
            tracing::error!(
                "the stored state of {topic}-{index} for share group {} is damaged",
                self.key.group_id
            );
            return Err(ErrorCode::UNKNOWN_SERVER_ERROR);
        };

        // Waits are not stored. They go on as this broker remembers them from an earlier load, or else begin again.
        let known = shares.kept_waits.lock().take(&self.key, &machine);
        machine.resume_waits(
            known.as_deref(),
            shares.node().environment().clock.monotonic_ms(),
        );

        // The partition may have been ended while it was loaded, and then stays so.
        let mut phase = self.phase.lock();
        if matches!(*phase, Phase::Loading) {
            self.end_step(&machine);
            *phase = Phase::Active(Box::new(machine));
        }
        Ok(letters)
    }

    /// Chooses the start offset of a partition that has none.
    ///
    /// Kafka stores it with the first acknowledgement. `latest` is stored at once here: the next
    /// leader would choose a later offset, and the records in between would never be delivered.
    async fn choose_start(
        &self,
        shares: &Arc<SharedPartitions>,
        reset: OffsetReset,
        state_epoch: i32,
    ) -> Result<i64, ErrorCode> {
        let start_offset = self.first_offset(shares, reset).await?;
        if reset == OffsetReset::Latest {
            let change = ShareStateChange {
                state_epoch,
                leader_epoch: self.leader_epoch,
                start_offset,
                delivery_complete_count: 0,
                batches: Vec::new(),
            };
            shares
                .coordinators()
                .ask_share_coordinator(&self.key, ShareStateRequest::Write(change))
                .await
                .map_err(of_coordinator)?;
        }
        Ok(start_offset)
    }

    /// Returns the start offset of a group that has never consumed the partition.
    async fn first_offset(
        &self,
        shares: &Arc<SharedPartitions>,
        reset: OffsetReset,
    ) -> Result<i64, ErrorCode> {
        let log = Arc::clone(&self.partition.log());
        let found = match reset {
            OffsetReset::Earliest => return Ok(log.log_start_offset()),
            OffsetReset::Latest => None,
            OffsetReset::ByDuration { ms } => {
                let timestamp = shares
                    .node()
                    .environment()
                    .clock
                    .now_ms()
                    .saturating_sub(ms);
                let found = match &shares.tier {
                    Some(tier) => tier.offset_for_timestamp(&self.partition, timestamp).await,
                    None => {
                        let searched = Arc::clone(&log);
                        let search = move || searched.reader().offset_for_timestamp(timestamp);
                        let found = shares.node().environment().helped(Help::Read, search).await;
                        // The helper thread is missing only if the broker is stopping.
                        let found = found.map_err(|_| ErrorCode::NOT_LEADER_OR_FOLLOWER)?;
                        found.map_err(TierError::Storage)
                    }
                };
                found.map_err(|error| match error {
                    TierError::Storage(error) => {
                        self.partition.storage_errors().note_failed_search(&error)
                    }
                    error => {
                        tracing::error!("cannot look up an offset by timestamp: {error}");
                        ErrorCode::KAFKA_STORAGE_ERROR
                    }
                })?
            }
        };

        // The group begins at the end for `latest`, and if no committed record is recent enough.
        let end_offset = log.high_watermark();
        Ok(found.map_or(end_offset, |found| found.offset.min(end_offset)))
    }

    /// Takes a member's acknowledgements. `None` where there is nothing to store.
    pub(crate) fn acknowledge(
        self: &Arc<Self>,
        shares: &Arc<SharedPartitions>,
        member_id: &str,
        batches: &[Acknowledgement<'_>],
    ) -> Result<Option<StateWriteReceiver>, AcknowledgeError> {
        let now_ms = shares.node().environment().clock.monotonic_ms();
        let write = match &mut *self.phase.lock() {
            Phase::Active(machine) => {
                let write = machine.acknowledge(member_id, batches, now_ms);
                self.check_invariants(machine);
                write?
            }
            // No member has acquired any of its records.
            Phase::Loading | Phase::Ended(_) => {
                let first = batches.first().map_or(0, |batch| batch.first_offset);
                return Err(AcknowledgeError::NotAcquired(first));
            }
        };
        self.counts.note_acknowledged(batches);
        Ok(write.map(|write| self.store(shares, write)))
    }

    /// Gives back what a member holds.
    pub(super) fn release(
        self: &Arc<Self>,
        shares: &Arc<SharedPartitions>,
        member_id: &str,
        leaving: SessionEnd,
    ) {
        let write = match &mut *self.phase.lock() {
            Phase::Active(machine) => {
                let write = match leaving {
                    SessionEnd::Closed => machine.release(member_id),
                    SessionEnd::Disconnected => machine.abandon(member_id, shares.now_ms()),
                };
                self.check_invariants(machine);
                write
            }
            Phase::Loading | Phase::Ended(_) => None,
        };
        if let Some(write) = write {
            drop(self.store(shares, write));
        }
    }

    /// Ends the back-off of the records in a range, and returns how many did wait.
    pub(super) fn end_waits(&self, first_offset: i64, last_offset: i64) -> Result<i64, ErrorCode> {
        let count = match &mut *self.phase.lock() {
            Phase::Active(machine) => {
                let count = machine.end_waits(first_offset, last_offset);
                self.check_invariants(machine);
                count
            }
            Phase::Loading | Phase::Ended(_) => {
                return Err(ErrorCode::COORDINATOR_LOAD_IN_PROGRESS);
            }
        };
        self.changed.wake_all();
        Ok(count)
    }

    pub(super) fn run_timer(self: &Arc<Self>, shares: &Arc<SharedPartitions>, now_ms: i64) {
        let write = match &mut *self.phase.lock() {
            Phase::Active(machine) => {
                let write = machine.on_timer(now_ms);
                self.counts
                    .expired_locks
                    .add(machine.take_expired_count() as u64);
                self.end_step(machine);
                write
            }
            Phase::Loading | Phase::Ended(_) => None,
        };
        if let Some(write) = write {
            // Its outcome is applied even though no request waits for it.
            drop(self.store(shares, write));
        }
        // The end of a wait stores nothing, and makes records available too.
        self.changed.wake_all();
    }

    /// Writes state to the share coordinator in a task of its own, which continues if the request
    /// is dropped.
    pub(super) fn store(
        self: &Arc<Self>,
        shares: &Arc<SharedPartitions>,
        write: StateWrite,
    ) -> StateWriteReceiver {
        let (sender, receiver) = oneshot::channel();
        self.begin_task();
        let shared = self.clone();
        let shares = shares.clone();
        shares
            .clone()
            .node()
            .environment()
            .spawn(self.worker(&shares), move || async move {
                let id = write.id;
                let outcome = shared.send(&shares, write).await;

                let letters = shared.written(id, outcome.is_ok());
                if let Err(error) = outcome
                    && is_final(error)
                {
                    shares.forget(&shared, error);
                }

                shared.changed.wake_all();
                // A caller that does not wait for the outcome has dropped the receiver.
                let _ = sender.send(outcome);
                shared.bury(&shares, letters);
                shared.end_task(&shares);
            });
        receiver
    }

    /// Sends a write to the share coordinator, and returns its outcome for the member.
    async fn send(&self, shares: &SharedPartitions, write: StateWrite) -> Result<(), ErrorCode> {
        let start_offset = write.start_offset;
        let stored = shares
            .coordinators()
            .ask_share_coordinator(&self.key, change_of(write))
            .await;

        match stored {
            Ok(_) => Ok(()),
            // The machine still knows where the group was, which spares it most repeated records.
            // It is then dropped as if it were fenced, and the next fetch loads the restored state.
            Err(NO_STATE) => {
                let restored = self.restore(shares, start_offset).await;
                restored.map_err(of_coordinator)?;
                Err(of_coordinator(ErrorCode::FENCED_STATE_EPOCH))
            }
            Err(error) => Err(of_coordinator(error)),
        }
    }

    /// Tells the machine the outcome of a write, and returns the records that now need dead letters.
    fn written(&self, id: u64, is_stored: bool) -> Vec<DeadLetter> {
        match &mut *self.phase.lock() {
            Phase::Active(machine) => {
                let letters = machine.written(id, is_stored);
                self.end_step(machine);
                letters
            }
            Phase::Loading | Phase::Ended(_) => Vec::new(),
        }
    }

    /// The records are in the dead-letter topic, or the group no longer has one.
    pub(super) fn dead_lettered(
        self: &Arc<Self>,
        shares: &Arc<SharedPartitions>,
        letter: &DeadLetter,
    ) {
        let write = match &mut *self.phase.lock() {
            Phase::Active(machine) => {
                let write = machine.dead_lettered(letter);
                if machine.dead_letters_due() == 0 {
                    *self.dead_letter_problem.lock() = None;
                }
                self.check_invariants(machine);
                write
            }
            Phase::Loading | Phase::Ended(_) => None,
        };
        if let Some(write) = write {
            drop(self.store(shares, write));
        }
    }

    pub(super) fn end(&self, error_code: ErrorCode) {
        *self.phase.lock() = Phase::Ended(error_code);
        self.deadline_ms.store(i64::MAX, Ordering::SeqCst);
        self.changed.wake_all();
    }

    fn check_invariants(&self, machine: &SharePartition) {
        self.checker.after_step(|| {
            machine.check_invariants();
            machine.entry_count()
        });
    }

    /// Checks the machine, and publishes its next deadline.
    pub(super) fn end_step(&self, machine: &SharePartition) {
        self.check_invariants(machine);

        let deadline_ms = machine.next_deadline_ms().unwrap_or(i64::MAX);
        if self.deadline_ms.swap(deadline_ms, Ordering::SeqCst) > deadline_ms {
            self.alarm.wake_by(deadline_ms);
        }
    }
}

pub(super) fn read_state(batch: &ShareStateBatch) -> Option<StateBatch> {
    let ShareStateBatch {
        first_offset,
        last_offset,
        delivery_state,
        delivery_count,
    } = *batch;
    let state = RecordState::from_id(delivery_state)?;
    Some(StateBatch {
        first_offset,
        last_offset,
        state,
        delivery_count,
    })
}

fn change_of(write: StateWrite) -> ShareStateRequest {
    let batch = |batch: &StateBatch| ShareStateBatch {
        first_offset: batch.first_offset,
        last_offset: batch.last_offset,
        delivery_state: batch.state.id(),
        delivery_count: batch.delivery_count,
    };
    ShareStateRequest::Write(ShareStateChange {
        state_epoch: write.state_epoch,
        leader_epoch: write.leader_epoch,
        start_offset: write.start_offset,
        delivery_complete_count: write.delivery_complete_count,
        batches: write.batches.iter().map(batch).collect(),
    })
}

/// Maps an error of the share coordinator to the error that a member gets.
pub(super) fn of_coordinator(error: ErrorCode) -> ErrorCode {
    match error {
        ErrorCode::NOT_COORDINATOR
        | ErrorCode::COORDINATOR_NOT_AVAILABLE
        | ErrorCode::COORDINATOR_LOAD_IN_PROGRESS => ErrorCode::COORDINATOR_NOT_AVAILABLE,
        ErrorCode::FENCED_LEADER_EPOCH | ErrorCode::FENCED_STATE_EPOCH => {
            ErrorCode::NOT_LEADER_OR_FOLLOWER
        }
        ErrorCode::GROUP_ID_NOT_FOUND | ErrorCode::UNKNOWN_TOPIC_OR_PARTITION => error,
        _ => ErrorCode::UNKNOWN_SERVER_ERROR,
    }
}

/// Whether this error makes the local state of the partition obsolete.
fn is_final(error: ErrorCode) -> bool {
    matches!(
        error,
        ErrorCode::NOT_LEADER_OR_FOLLOWER
            | ErrorCode::GROUP_ID_NOT_FOUND
            | ErrorCode::UNKNOWN_TOPIC_OR_PARTITION
    )
}
