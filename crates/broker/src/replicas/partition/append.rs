//! Appends to a partition that this broker leads.

use std::slice;
use std::sync::Arc;

use arc_swap::Guard;
use klamm_log::{FlushDue, LeaderAppend, Log, ProducerError, VerificationGuard};
use klamm_metadata::mirror_state::{MirrorRole, MirrorState};
use klamm_protocol::ErrorCode;
use klamm_records::{AcceptedBatch, EndTxnMarker};

use super::acks::AckCondition;
use super::flush::own_offset;
use super::{Acks, AppendInfo, DueFlushes, Leadership, Partition};
use crate::condition::room::Writer;
use crate::environment::Help;

/// Why a batch was not appended.
#[derive(Debug, thiserror::Error)]
pub(crate) enum AppendError {
    /// This broker does not lead the partition.
    #[error(
        "this broker is not the partition's leader; the leader is broker {leader_id} in epoch {leader_epoch}"
    )]
    NotLeader { leader_id: i32, leader_epoch: i32 },
    /// The ISR is smaller than `min.insync.replicas`, and the append has `acks=all`.
    #[error("the partition has fewer in-sync replicas than min.insync.replicas")]
    NotEnoughReplicas,
    /// The log is being moved or deleted. The producer tries again, and then finds the new log or
    /// the new leader.
    #[error("the partition's log is being moved or deleted; retry the request")]
    Replaced,
    /// Only an exact mirror writes to the topic.
    #[error(
        "the topic is a read-only copy from cluster {source_alias}; produce to that cluster, or run `klamm mirror \
         promote`"
    )]
    ReadOnlyCopy { source_alias: String },
    /// Only a restore writes to the topic.
    #[error(
        "the topic is read-only until its restore completes; if the restore was interrupted, run `klamm restore` again"
    )]
    BeingRestored,
    /// The topic's exact mirror is promoted, or about to be.
    #[error(
        "the topic is fenced for a fail-over to cluster {target_alias}; produce to that cluster instead"
    )]
    FailedOver { target_alias: String },
    /// The log rejected the batch.
    #[error(transparent)]
    Log(#[from] klamm_log::AppendError),
}

impl AppendError {
    pub(crate) fn error_code(&self) -> ErrorCode {
        use klamm_log::AppendError as E;
        match self {
            Self::NotLeader { .. } | Self::Replaced | Self::Log(E::Fenced { .. }) => {
                ErrorCode::NOT_LEADER_OR_FOLLOWER
            }
            Self::ReadOnlyCopy { .. } | Self::BeingRestored | Self::FailedOver { .. } => {
                ErrorCode::POLICY_VIOLATION
            }
            Self::NotEnoughReplicas => ErrorCode::NOT_ENOUGH_REPLICAS,
            Self::Log(E::Storage(_) | E::Closed) => ErrorCode::KAFKA_STORAGE_ERROR,
            Self::Log(E::TooLarge { .. }) => ErrorCode::RECORD_LIST_TOO_LARGE,
            Self::Log(E::Corrupt(_) | E::EpochGoesDown { .. }) => ErrorCode::CORRUPT_MESSAGE,
            Self::Log(E::Empty) => ErrorCode::INVALID_RECORD,
            Self::Log(E::UnexpectedOffset { .. }) => ErrorCode::UNKNOWN_SERVER_ERROR,
            Self::Log(E::Producer(error)) => match error {
                ProducerError::InvalidEpoch { .. } => ErrorCode::INVALID_PRODUCER_EPOCH,
                ProducerError::OutOfOrderSequence { .. } => ErrorCode::OUT_OF_ORDER_SEQUENCE_NUMBER,
                ProducerError::InvalidTransactionState { .. } => ErrorCode::INVALID_TXN_STATE,
                ProducerError::CoordinatorFenced { .. } => {
                    ErrorCode::TRANSACTION_COORDINATOR_FENCED
                }
            },
        }
    }
}

/// The checks that the log applies to a transactional batch.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(crate) struct TransactionRules {
    /// Whether the producer's epoch rises with each transaction, so that a marker has to be newer than the
    /// records.
    pub(crate) raises_epoch: bool,
    /// `None` if transactions are not verified. Otherwise the first batch of a transaction needs
    /// the inner guard, which proves that its coordinator was asked.
    pub(crate) verification: Option<Option<VerificationGuard>>,
}

impl TransactionRules {
    fn apply(self, how: LeaderAppend) -> LeaderAppend {
        LeaderAppend {
            is_transaction_v2: self.raises_epoch,
            verification: self.verification,
            ..how
        }
    }
}

/// Appends the batches of clients and coordinators.
#[derive(Clone, Copy)]
pub(crate) struct Appender<'a> {
    pub(super) partition: &'a Arc<Partition>,
}

impl Appender<'_> {
    /// Loads on a helper thread what the first append after startup or a truncation reads, also on
    /// a follower. Returns at once if that is loaded.
    pub(crate) async fn prepare(self) {
        let partition = self.partition;
        if partition.log().writer().is_ready_for_appends() {
            return;
        }

        let log = partition.log.load_full();
        let prepare = move || log.writer().prepare_appends();
        // Only a stopping broker has no helper, and an append can load the same by itself.
        let _ = partition.environment.helped(Help::Read, prepare).await;
    }

    /// Appends a batch from a client.
    pub(crate) fn append(
        &self,
        batch: AcceptedBatch<'_>,
        acks: Acks,
        rules: TransactionRules,
        now_ms: i64,
        due_flushes: &mut DueFlushes,
    ) -> Result<AppendInfo, AppendError> {
        let partition = self.partition;
        // A follower skips this, since it has to point the client to the leader.
        if partition.leadership().is_here {
            let admitted = partition.disk_space().admit(Writer::Client, batch.size());
            admitted.map_err(klamm_log::AppendError::Storage)?;
        }

        // The relay learns from old records that it may be throttling their producer.
        let header = batch.header();
        if partition.is_relayed()
            && header.max_timestamp >= 0
            && now_ms - header.max_timestamp >= partition.environment.bounds().relay_late_ms
        {
            partition.traffic.add_late_in(header.size() as u64);
        }

        self.append_as(batch, acks, due_flushes, |epoch| {
            rules.apply(LeaderAppend::client(epoch, now_ms))
        })
    }

    /// Appends a batch of one of this broker's own machines.
    pub(crate) fn append_own(
        &self,
        batch: AcceptedBatch<'_>,
        rules: TransactionRules,
        now_ms: i64,
    ) -> Result<AppendInfo, AppendError> {
        let how = |epoch| rules.apply(LeaderAppend::coordinator(epoch, now_ms));
        self.append_as(batch, Acks::All, &mut DueFlushes::default(), how)
    }

    /// Appends the marker that ends a producer's transaction.
    pub(crate) fn append_marker(
        &self,
        (producer_id, producer_epoch): (i64, i16),
        marker: EndTxnMarker,
        raises_epoch: bool,
        now_ms: i64,
    ) -> Result<AppendInfo, AppendError> {
        let rules = TransactionRules {
            raises_epoch,
            verification: None,
        };
        let batch = marker.to_batch(producer_id, producer_epoch, now_ms);
        self.append_own(batch, rules, now_ms)
    }

    /// Wakes the followers and consumers that wait for records. Returns the high watermark.
    pub(super) fn announce(&self, leadership: &Leadership, log: &Log, end_offset: i64) -> i64 {
        let partition = self.partition;
        partition.flusher().sync_soon();
        if !leadership.is_alone {
            partition.leader().note_own_append();
            partition.waiters.log_end().advance(end_offset);
        }
        let high_watermark = log.high_watermark();
        partition.waiters.high_watermark().advance(high_watermark);
        high_watermark
    }

    /// Appends a batch as the leader. `how` returns the log's rules for a leader epoch. A flush
    /// that becomes due starts when the caller drops `due_flushes`.
    fn append_as(
        &self,
        batch: AcceptedBatch<'_>,
        acks: Acks,
        due_flushes: &mut DueFlushes,
        how: impl FnOnce(i32) -> LeaderAppend,
    ) -> Result<AppendInfo, AppendError> {
        let leadership = self.check_writable(&batch, acks)?;
        let (log, appended) = self.append_to_log(&batch, how(leadership.leader_epoch))?;
        let end_offset = appended.last_offset + 1;
        let high_watermark = self.announce(&leadership, &log, end_offset);
        // The ISR is read after the announcement, which takes the role's lock. So either this append
        // sees that the ISR has shrunk, or the change of the ISR sees this append.
        if appended.flush_due != FlushDue::No || self.partition.flusher().is_awaited_by_commit() {
            due_flushes.add(self.partition);
        }

        // A duplicate is acknowledged like its original, whose flush may still be running.
        let may_be_unflushed =
            appended.is_duplicate || matches!(appended.flush_due, FlushDue::BeforeAnswer(_));
        let condition = match acks {
            // `own_offset` stays at the flushed offset while `flush.messages` requires a flush.
            Acks::Leader if may_be_unflushed && own_offset(&log) < end_offset => {
                AckCondition::Flush
            }
            Acks::All if high_watermark < end_offset => AckCondition::Commit,
            _ => AckCondition::None,
        };
        Ok(AppendInfo {
            base_offset: appended.base_offset,
            end_offset,
            log_append_time_ms: appended.log_append_time_ms,
            log_start_offset: appended.log_start_offset,
            leader_epoch: leadership.leader_epoch,
            condition,
        })
    }

    /// Returns the leadership under which the batch may be appended.
    fn check_writable(
        &self,
        batch: &AcceptedBatch<'_>,
        acks: Acks,
    ) -> Result<Leadership, AppendError> {
        // The leadership may change right after this read. The log then rejects the append, since
        // it carries this epoch.
        let leadership = self.partition.leadership();
        if !leadership.is_here {
            return Err(AppendError::NotLeader {
                leader_id: leadership.leader_id,
                leader_epoch: leadership.leader_epoch,
            });
        }

        // The settings are read after the leader epoch, so a later change of the topic's mirror
        // role fences the append.
        let settings = self.partition.settings();
        if let Some(state) = &settings.mirror {
            check_mirror_role(state, batch.header().attributes.is_control())?;
        }

        // Checked before the append, so that a producer's retry leaves no duplicates. The ISR may
        // still shrink before the commit, so `AckWaiter::settled` checks it once more.
        if acks == Acks::All && !leadership.is_alone {
            leadership
                .check_isr(&settings)
                .map_err(|_| AppendError::NotEnoughReplicas)?;
        }
        Ok(leadership)
    }

    /// Appends to the log. If that was just closed for a move to another directory, it tries the
    /// log that replaces it.
    fn append_to_log(
        &self,
        batch: &AcceptedBatch<'_>,
        how: LeaderAppend,
    ) -> Result<(Guard<Arc<Log>>, klamm_log::Appended), AppendError> {
        let partition = self.partition;
        let mut log = partition.log();
        let mut appended = log.append_as_leader(slice::from_ref(batch), how);
        if matches!(appended, Err(klamm_log::AppendError::Closed)) {
            log = partition.log();
            appended = log.append_as_leader(slice::from_ref(batch), how);
        }

        partition.check_log();
        partition.storage_errors().note_append(&appended);
        match appended {
            Err(klamm_log::AppendError::Closed) if !log.is_failed() => Err(AppendError::Replaced),
            appended => Ok((log, appended?)),
        }
    }
}

/// Rejects all appends to a topic that a mirror or a restore writes, and all but transaction
/// markers to a topic that is fenced for a failover.
fn check_mirror_role(state: &MirrorState, is_marker: bool) -> Result<(), AppendError> {
    match state.role {
        role if role.is_mirrored() && state.is_being_restored() => Err(AppendError::BeingRestored),
        role if role.is_mirrored() => Err(AppendError::ReadOnlyCopy {
            source_alias: state.peer_alias.clone(),
        }),
        MirrorRole::Fenced if !is_marker => Err(AppendError::FailedOver {
            target_alias: state.peer_alias.clone(),
        }),
        _ => Ok(()),
    }
}
