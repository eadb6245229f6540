//! Transactions: records to any partitions and a group's offsets that count together or not at all.
//!
//! Clusters with `transaction.version` 2 add partitions by themselves and give the producer a new epoch with
//! each transaction (KIP-890). With others the producer announces each partition, and asks for a new epoch
//! after an abort.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use klamm_protocol::messages::add_partitions_to_txn_request::AddPartitionsToTxnTopic;
use klamm_protocol::messages::txn_offset_commit_request::{
    TxnOffsetCommitRequestPartition, TxnOffsetCommitRequestTopic,
};
use klamm_protocol::messages::{
    AddOffsetsToTxnRequest, AddPartitionsToTxnRequest, EndTxnRequest, InitProducerIdRequest,
    TxnOffsetCommitRequest,
};
use klamm_protocol::{ApiKey, ErrorCode, Request};
use parking_lot::Mutex;
use tokio::time::Instant;

use super::phase::Phase;
use super::sequence::ProducerIdentity;
use super::{Producer, ProducerShared};
use crate::cluster::CoordinatorType;
use crate::erased::erased;
use crate::group::offsets::{Commit, ConsumedOffsets};
use crate::group::topic_ids::{self, CommitTopics, TopicIds, TopicOffsets, names_of};
use crate::topic_partition::by_topic;
use crate::{GroupMetadata, GroupOffset, RequestError, TopicPartition};

/// Requests up to these versions are those of producers that announce their partitions.
const ADD_PARTITIONS_MAX: i16 = 3;
const END_TXN_ANNOUNCED_MAX: i16 = 4;
const TXN_OFFSET_COMMIT_ANNOUNCED_MAX: i16 = 4;
/// The last version that names topics by name.
const TXN_OFFSET_COMMIT_NAMES_MAX: i16 = 5;
/// From this version on, a producer can continue with the next epoch of its id.
const INIT_PRODUCER_ID_GOES_ON_SINCE: i16 = 3;

/// The limit for a request that may have any version.
const ANY_VERSION: i16 = i16::MAX;

/// Why a commit has failed although its producer may go on.
const ABORTED_BY_COORDINATOR: &str = "the coordinator has aborted the transaction, for example because transaction.timeout.ms expired";

/// A producer that has no id yet sends this one.
const NO_IDENTITY: ProducerIdentity = ProducerIdentity { id: -1, epoch: -1 };
/// From this `transaction.version` on the cluster adds partitions by itself.
const ADDS_PARTITIONS_SINCE: i16 = 2;

/// Why a call about a transaction failed, and what can be done about it.
#[derive(Debug, Clone, thiserror::Error)]
pub enum TransactionError {
    /// Another producer with the same `transactional.id` has taken over, or the transaction timed
    /// out on a cluster that fences its producer for that. This producer can only be closed.
    #[error("this producer is fenced by a newer producer with the same transactional id")]
    Fenced,
    /// The transaction cannot be committed. Abort it; its work can be done again in a new one.
    #[error("the transaction must be aborted: {reason}")]
    MustAbort {
        /// What failed.
        reason: String,
    },
    /// The call is not allowed in the producer's current state.
    #[error("{call} is not possible: {state}")]
    NotNow {
        /// The call.
        call: &'static str,
        /// The producer's state.
        state: &'static str,
    },
    /// The producer has no `transactional.id`.
    #[error("transactions require transactional.id")]
    NotTransactional,
    /// The cluster refuses, and a retry would not help.
    #[error("the coordinator returned {code}")]
    Refused {
        /// Its answer.
        code: ErrorCode,
    },
    /// The coordinator was not reached within `max.block.ms`. The same call can be made again.
    #[error(transparent)]
    Request(#[from] RequestError),
}

/// The state of a transactional producer, apart from its records and its phase.
pub(super) struct Transactions {
    id: String,
    timeout_ms: i32,
    /// Whether the cluster adds partitions by itself.
    adds_partitions: AtomicBool,
    /// The partitions that were announced in this transaction. The coordinator knows of no transaction while this
    /// is empty, and would refuse its end.
    announced: Mutex<BTreeSet<(Arc<str>, i32)>>,
    /// Held by each call that waits for the cluster, so that clones cannot interleave their steps.
    turn: tokio::sync::Mutex<()>,
}

impl Transactions {
    pub(super) fn new(id: &str, timeout_ms: i32) -> Self {
        Self {
            id: id.to_owned(),
            timeout_ms,
            adds_partitions: AtomicBool::new(false),
            announced: Mutex::default(),
            turn: tokio::sync::Mutex::default(),
        }
    }

    pub(super) fn id(&self) -> &str {
        &self.id
    }

    /// Returns whether a produce request may have a version by which the cluster adds its
    /// partitions.
    pub(super) fn adds_partitions(&self) -> bool {
        self.adds_partitions.load(Ordering::Relaxed)
    }
}

/// Why one attempt of a call failed.
#[derive(Debug)]
enum CallError {
    Request(RequestError),
    Refused(ErrorCode),
}

impl CallError {
    fn is_retriable(&self) -> bool {
        match self {
            Self::Request(error) => error.is_retriable(),
            Self::Refused(code) => code.is_retriable(),
        }
    }
}

impl From<CallError> for TransactionError {
    fn from(error: CallError) -> Self {
        match error {
            CallError::Request(error) => Self::Request(error),
            CallError::Refused(
                ErrorCode::PRODUCER_FENCED
                | ErrorCode::INVALID_PRODUCER_EPOCH
                | ErrorCode::INVALID_PRODUCER_ID_MAPPING,
            ) => Self::Fenced,
            CallError::Refused(
                code @ (ErrorCode::TRANSACTION_ABORTABLE
                | ErrorCode::GROUP_ID_NOT_FOUND
                | ErrorCode::ILLEGAL_GENERATION
                | ErrorCode::UNKNOWN_MEMBER_ID
                | ErrorCode::STALE_MEMBER_EPOCH
                | ErrorCode::FENCED_INSTANCE_ID),
            ) => Self::MustAbort {
                reason: format!("the coordinator returned {code}"),
            },
            CallError::Refused(code) => Self::Refused { code },
        }
    }
}

erased!(
    /// The calls of a transaction that wait for the cluster.
    impl Producer {
        /// Takes the `transactional.id` over. Its former producer is fenced, and that producer's
        /// open transaction is aborted. Call this once, before the first transaction.
        ///
        /// ```
        /// # use klamm_client::*;
        /// # async fn example() -> Result<(), Box<dyn std::error::Error>> {
        /// let producer = Producer::new(ProducerConfig::builder("localhost:9092").transactional_id("billing-1").build()?)?;
        /// producer.init_transactions().await?;
        /// # Ok(()) }
        /// ```
        pub async fn init_transactions(&self) -> Result<(), TransactionError> {
            let transactions = self.shared.transactions()?;
            let _turn = transactions.turn.lock().await;
            self.shared
                .expect("init_transactions", |phase| *phase == Phase::Uninitialized)?;
            let identity = self.shared.init_producer_id(None).await?;
            self.shared.begin_epoch(identity);
            Ok(())
        }

        /// Commits a group's offsets as part of the transaction. Each offset is that of the next
        /// record to read. `group` comes from
        /// [`Consumer::group_metadata`](crate::Consumer::group_metadata), so that a consumer that
        /// has lost its partitions commits nothing.
        ///
        /// If the future is dropped, the transaction may or may not include the offsets. Abort it.
        ///
        /// # Errors
        /// [`TransactionError::MustAbort`] also if that consumer has read from a topic that was then deleted and
        /// created again. The new topic would lose its first records otherwise. With a `group` that no open
        /// consumer has handed out, the offsets go to whichever topic has the name.
        pub async fn send_offsets_to_transaction(
            &self,
            offsets: &BTreeMap<TopicPartition, GroupOffset>,
            group: &GroupMetadata,
        ) -> Result<(), TransactionError> {
            let cluster_id = self.shared.cluster.metadata().cluster_id.clone();
            let read_from = &group.origin.topics_read(cluster_id.as_deref(), offsets);
            self.shared
                .add_offsets_or_fail(Commit { offsets, read_from }, group)
                .await
        }

        /// Commits a consumer's offsets as part of the transaction. They stay bound to the topics that they were
        /// read from, also if the consumer reads on or is closed before this call.
        ///
        /// # Errors
        /// As [`Producer::send_offsets_to_transaction`].
        pub async fn send_consumed_offsets(
            &self,
            consumed: &ConsumedOffsets,
        ) -> Result<(), TransactionError> {
            let ConsumedOffsets {
                offsets,
                read_from,
                group,
            } = consumed;
            self.shared
                .add_offsets_or_fail(Commit { offsets, read_from }, group)
                .await
        }

        /// Waits for all records and commits the transaction. After [`TransactionError::Request`]
        /// it is unknown whether the transaction is committed: call this again.
        ///
        /// The same applies after the future was dropped.
        ///
        /// ```
        /// # use klamm_client::*;
        /// # async fn example(producer: Producer) -> Result<(), Box<dyn std::error::Error>> {
        /// producer.begin_transaction()?;
        /// for topic in ["orders", "invoices"] {
        ///     drop(producer.send(ProducerRecord::new(topic).value("3 books")).await?);
        /// }
        /// producer.commit_transaction().await?;
        /// # Ok(()) }
        /// ```
        pub async fn commit_transaction(&self) -> Result<(), TransactionError> {
            let transactions = self.shared.transactions()?;
            let _turn = transactions.turn.lock().await;

            // After an EndTxn that was unanswered or cancelled this phase remains, so the next call only repeats it.
            while self.shared.phase() != (Phase::Ending { is_commit: true }) {
                self.shared.expect_open("commit_transaction")?;
                self.flush().await;

                // Another task may have sent more records meanwhile. They belong to this transaction.
                let mut accumulator = self.shared.accumulator.lock();
                match accumulator.phase() {
                    // Without a record or an offset, the coordinator knows of no transaction to end.
                    Some(Phase::Open { is_used: false }) => {
                        accumulator.set_phase(Phase::Ready);
                        return Ok(());
                    }
                    // The highest mark covers all batches, also those that were begun after the flush.
                    Some(Phase::Open { .. }) if accumulator.is_flushed(u64::MAX) => {
                        accumulator.set_phase(Phase::Ending { is_commit: true });
                    }
                    // The next round flushes the new records, or returns the transaction's failure.
                    _ => {}
                }
            }

            let reason = match self.shared.end_transaction(/* committed */ true).await {
                Err(TransactionError::MustAbort { reason }) => reason,
                // Kafka 4.4 reports its own abort with this code, and later coordinators as a fence.
                Err(TransactionError::Refused {
                    code: ErrorCode::INVALID_TXN_STATE,
                }) => ABORTED_BY_COORDINATOR.to_owned(),
                Err(TransactionError::Fenced) if self.shared.is_only_aborted().await => {
                    ABORTED_BY_COORDINATOR.to_owned()
                }
                ended => return ended,
            };
            // The commit has certainly failed. Leaving its phase lets the application abort.
            self.shared.set_phase(Phase::Failed {
                reason: reason.clone(),
            });
            Err(TransactionError::MustAbort { reason })
        }

        /// Aborts the transaction. Unsent records are dropped, and readers of committed records see
        /// none of the sent ones. If the future is dropped, call this again.
        ///
        /// ```
        /// # use klamm_client::*;
        /// # async fn example(producer: Producer) -> Result<(), Box<dyn std::error::Error>> {
        /// producer.begin_transaction()?;
        /// if producer.send(ProducerRecord::new("orders").value("3 books")).await?.await.is_err() {
        ///     producer.abort_transaction().await?;
        /// }
        /// # Ok(()) }
        /// ```
        pub async fn abort_transaction(&self) -> Result<(), TransactionError> {
            let transactions = self.shared.transactions()?;
            let _turn = transactions.turn.lock().await;
            let is_unused = self.shared.phase() == (Phase::Open { is_used: false });
            if is_unused {
                return self.shared.finish();
            }

            let may_abort = |phase: &Phase| {
                matches!(
                    phase,
                    Phase::Open { .. } | Phase::Failed { .. } | Phase::Ending { is_commit: false }
                )
            };
            self.shared.change(
                "abort_transaction",
                may_abort,
                Phase::Ending { is_commit: false },
            )?;

            // Batches in flight must be answered first, or they could land behind the abort's marker.
            self.flush().await;
            self.shared.end_transaction(/* committed */ false).await
        }

        /// Sends offsets that were read from these topics. Returns the partitions whose topics were
        /// created again, with the new ids. If there are any, the caller must abort, or send all the
        /// partitions' offsets again.
        #[doc(hidden)]
        pub async fn send_offsets_by_id(
            &self,
            offsets: &BTreeMap<TopicPartition, GroupOffset>,
            read_from: &TopicIds,
            group: &GroupMetadata,
        ) -> Result<TopicIds, TransactionError> {
            self.shared
                .add_offsets(Commit { offsets, read_from }, group)
                .await
        }
    }
);

impl Producer {
    /// Begins a transaction. All records are sent in it until it is committed or aborted.
    pub fn begin_transaction(&self) -> Result<(), TransactionError> {
        self.shared.transactions()?;
        self.shared.change(
            "begin_transaction",
            |phase| *phase == Phase::Ready,
            Phase::Open { is_used: false },
        )
    }
}

/// The phase, which lives beside the records that depend on it.
impl ProducerShared {
    fn transactions(&self) -> Result<&Transactions, TransactionError> {
        self.transactions
            .as_ref()
            .ok_or(TransactionError::NotTransactional)
    }

    fn phase(&self) -> Phase {
        self.accumulator
            .lock()
            .phase()
            .cloned()
            .unwrap_or(Phase::Uninitialized)
    }

    fn set_phase(&self, phase: Phase) {
        self.accumulator.lock().set_phase(phase);
        self.wake.notify_one();
    }

    fn expect(
        &self,
        call: &'static str,
        fits: impl Fn(&Phase) -> bool,
    ) -> Result<(), TransactionError> {
        match self.phase() {
            phase if fits(&phase) => Ok(()),
            Phase::Fenced => Err(TransactionError::Fenced),
            phase => Err(TransactionError::NotNow {
                call,
                state: phase.name(),
            }),
        }
    }

    fn change(
        &self,
        call: &'static str,
        fits: impl Fn(&Phase) -> bool,
        next: Phase,
    ) -> Result<(), TransactionError> {
        self.expect(call, fits)?;
        self.set_phase(next);
        Ok(())
    }

    fn expect_open(&self, call: &'static str) -> Result<(), TransactionError> {
        match self.phase() {
            Phase::Failed { reason } => Err(TransactionError::MustAbort { reason }),
            _ => self.expect(call, |phase| matches!(phase, Phase::Open { .. })),
        }
    }

    fn note_use(&self) {
        self.accumulator.lock().note_use();
    }

    /// Makes the producer ready for its next transaction.
    fn finish(&self) -> Result<(), TransactionError> {
        if let Some(transactions) = &self.transactions {
            transactions.announced.lock().clear();
        }
        self.set_phase(Phase::Ready);
        Ok(())
    }

    /// Takes a new epoch, in which batches are numbered from 0.
    fn begin_epoch(&self, identity: ProducerIdentity) {
        self.accumulator.lock().begin_epoch(identity);
        let _ = self.finish();
    }

    fn identity(&self) -> ProducerIdentity {
        self.accumulator.lock().identity().unwrap_or(NO_IDENTITY)
    }
}

/// The calls.
impl ProducerShared {
    /// Calls the transaction coordinator, and retries after retriable errors until `max.block.ms`
    /// has passed. `check` extracts the error code from a response.
    async fn ask<R: Request>(
        &self,
        request: &R,
        version_max: i16,
        check: impl Fn(&R::Response<'static>) -> ErrorCode,
    ) -> Result<R::Response<'static>, TransactionError> {
        let transactions = self.transactions()?;
        let deadline = Instant::now() + Duration::from_millis(self.config.max_block_ms);
        let attempt = || self.ask_once(request, transactions.id(), version_max, &check);
        let asked = self
            .cluster
            .retrying(deadline, CallError::is_retriable, attempt);
        let asked = asked.await.map_err(TransactionError::from);
        if matches!(asked, Err(TransactionError::Fenced)) {
            self.set_phase(Phase::Fenced);
        }
        asked
    }

    async fn ask_once<R: Request>(
        &self,
        request: &R,
        id: &str,
        version_max: i16,
        check: impl Fn(&R::Response<'static>) -> ErrorCode,
    ) -> Result<R::Response<'static>, CallError> {
        let coordinator = self
            .cluster
            .coordinator(CoordinatorType::Transaction, id)
            .await;
        let coordinator = coordinator.map_err(CallError::Request)?;
        let connection = coordinator.connection().await.map_err(CallError::Request)?;

        let version = connection
            .version_of(R::KEY)
            .map_err(CallError::Request)?
            .min(version_max);
        let response = connection
            .call_version(request, version)
            .await
            .map_err(CallError::Request)?;

        let code = check(&response);
        coordinator.answered(code);
        code.check().map_err(CallError::Refused)?;
        Ok(response)
    }

    /// Asks for the next epoch of the transactional id. `current` is the identity of a producer
    /// that already has one.
    async fn init_producer_id(
        &self,
        current: Option<ProducerIdentity>,
    ) -> Result<ProducerIdentity, TransactionError> {
        let transactions = self.transactions()?;
        let deadline = Instant::now() + Duration::from_millis(self.config.max_block_ms);
        // Any broker can name the cluster's `transaction.version`, which decides the protocol of the new epoch.
        let asked = self
            .cluster
            .retrying(deadline, RequestError::is_retriable, || async {
                let any = self.cluster.any_broker().await?;
                let features = any.features().await?;
                Ok((any, features))
            });
        let (any, features) = asked.await?;

        let level = features
            .finalized
            .get("transaction.version")
            .copied()
            .unwrap_or(0);
        transactions
            .adds_partitions
            .store(level >= ADDS_PARTITIONS_SINCE, Ordering::Relaxed);

        let goes_on = any.version_of(ApiKey::InitProducerId)? >= INIT_PRODUCER_ID_GOES_ON_SINCE;
        let current = match current {
            Some(identity) if goes_on => identity,
            _ => NO_IDENTITY,
        };
        let request = InitProducerIdRequest {
            transactional_id: Some(transactions.id().into()),
            transaction_timeout_ms: transactions.timeout_ms,
            producer_id: current.id,
            producer_epoch: current.epoch,
            ..InitProducerIdRequest::default()
        };
        let response = self
            .ask(&request, ANY_VERSION, |response| response.error_code)
            .await?;
        Ok(ProducerIdentity {
            id: response.producer_id,
            epoch: response.producer_epoch,
        })
    }

    /// Commits or aborts at the coordinator, and makes the producer ready for its next transaction.
    async fn end_transaction(&self, committed: bool) -> Result<(), TransactionError> {
        let transactions = self.transactions()?;
        let identity = self.identity();
        let request = EndTxnRequest {
            transactional_id: transactions.id().into(),
            producer_id: identity.id,
            producer_epoch: identity.epoch,
            committed,
        };

        if transactions.adds_partitions() {
            let response = self
                .ask(&request, ANY_VERSION, |response| response.error_code)
                .await?;
            let next = ProducerIdentity {
                id: response.producer_id,
                epoch: response.producer_epoch,
            };
            self.begin_epoch(next);
            return Ok(());
        }

        let has_begun = !transactions.announced.lock().is_empty();
        if has_begun {
            self.ask(&request, END_TXN_ANNOUNCED_MAX, |response| {
                response.error_code
            })
            .await?;
            // If the new epoch below is not obtained, a repeated abort does not send EndTxn again.
            transactions.announced.lock().clear();
        }
        if committed {
            return self.finish();
        }

        // Dropped batches have left holes in their partitions' sequences, so a new epoch is needed.
        let next = self.init_producer_id(Some(identity)).await?;
        self.begin_epoch(next);
        Ok(())
    }

    /// Returns whether a fenced commit has only met the coordinator's abort. The coordinator then
    /// takes an abort with the same epoch for a retry. After another producer has taken over, it
    /// fences that too.
    async fn is_only_aborted(&self) -> bool {
        let Some(transactions) = self
            .transactions
            .as_ref()
            .filter(|known| known.adds_partitions())
        else {
            return false;
        };
        let identity = self.identity();
        let request = EndTxnRequest {
            transactional_id: transactions.id().into(),
            producer_id: identity.id,
            producer_epoch: identity.epoch,
            committed: false,
        };
        self.ask(&request, ANY_VERSION, |response| response.error_code)
            .await
            .is_ok()
    }

    /// Announces partitions to a cluster that does not add them by itself.
    pub(super) async fn announce(
        &self,
        partitions: impl Iterator<Item = (Arc<str>, i32)>,
    ) -> Result<(), TransactionError> {
        let Some(transactions) = self
            .transactions
            .as_ref()
            .filter(|transactions| !transactions.adds_partitions())
        else {
            return Ok(());
        };

        let new: Vec<TopicPartition> = {
            let announced = transactions.announced.lock();
            let new = partitions.filter(|partition| !announced.contains(partition));
            new.map(|(topic, partition)| TopicPartition { topic, partition })
                .collect()
        };
        if new.is_empty() {
            return Ok(());
        }

        let identity = self.identity();
        let topics = by_topic(new.iter().map(|partition| (partition, ()))).into_iter();
        let topics = topics.map(|(name, indexes)| AddPartitionsToTxnTopic {
            name: name.to_string().into(),
            partitions: indexes.into_iter().map(|(index, ())| index).collect(),
        });
        let request = AddPartitionsToTxnRequest {
            v3_and_below_transactional_id: transactions.id().into(),
            v3_and_below_producer_id: identity.id,
            v3_and_below_producer_epoch: identity.epoch,
            v3_and_below_topics: topics.collect(),
            ..AddPartitionsToTxnRequest::default()
        };

        self.ask(&request, ADD_PARTITIONS_MAX, |response| {
            let topics = response.results_by_topic_v3_and_below.iter();
            let mut codes = topics
                .flat_map(|topic| &topic.results_by_partition)
                .map(|result| result.partition_error_code);
            // A partition that fails keeps the others from being tried.
            let failed =
                |code: &ErrorCode| code.is_error() && *code != ErrorCode::OPERATION_NOT_ATTEMPTED;
            codes.find(failed).unwrap_or(ErrorCode::NONE)
        })
        .await?;

        transactions
            .announced
            .lock()
            .extend(new.into_iter().map(|added| (added.topic, added.partition)));
        Ok(())
    }

    /// Adds offsets, and fails the transaction if one of them is from a former topic.
    async fn add_offsets_or_fail(
        &self,
        commit: Commit<'_>,
        group: &GroupMetadata,
    ) -> Result<(), TransactionError> {
        let replaced = self.add_offsets(commit, group).await?;
        let Some(partition) = replaced.keys().next() else {
            return Ok(());
        };

        let reason = format!(
            "topic `{}` was deleted and created again since it was read",
            partition.topic
        );
        self.accumulator.lock().fail_transaction(&reason);
        Err(TransactionError::MustAbort { reason })
    }

    /// Returns the partitions that were read from a former topic.
    async fn add_offsets(
        &self,
        commit: Commit<'_>,
        group: &GroupMetadata,
    ) -> Result<TopicIds, TransactionError> {
        let _turn = self.transactions()?.turn.lock().await;
        self.expect_open("send_offsets_to_transaction")?;
        if commit.offsets.is_empty() {
            return Ok(TopicIds::new());
        }

        self.note_use();
        let sent = self.commit_offsets(commit, group).await;
        sent.inspect_err(|error| self.accumulator.lock().fail_transaction(&error.to_string()))
    }

    /// Adds the group to the transaction, and sends its offsets with retries.
    async fn commit_offsets(
        &self,
        commit: Commit<'_>,
        group: &GroupMetadata,
    ) -> Result<TopicIds, TransactionError> {
        let transactions = self.transactions()?;
        let identity = self.identity();
        if !transactions.adds_partitions() {
            let request = AddOffsetsToTxnRequest {
                transactional_id: transactions.id().into(),
                producer_id: identity.id,
                producer_epoch: identity.epoch,
                group_id: group.group_id.as_str().into(),
            };
            self.ask(&request, ANY_VERSION, |response| response.error_code)
                .await?;
            // The coordinator now knows of the transaction, so `announced` must not be empty. This placeholder
            // equals no real partition.
            transactions.announced.lock().insert((Arc::from(""), -1));
        }

        let deadline = Instant::now() + Duration::from_millis(self.config.max_block_ms);
        let sent = self
            .cluster
            .retrying(deadline, CallError::is_retriable, || async {
                self.send_offsets(transactions, identity, commit, group)
                    .await
            });
        let sent = sent.await.map_err(TransactionError::from);
        if matches!(sent, Err(TransactionError::Fenced)) {
            self.set_phase(Phase::Fenced);
        }
        sent
    }

    /// Sends one TxnOffsetCommit. Returns the partitions that were read from a former topic, which is one that was
    /// deleted and created again since.
    async fn send_offsets(
        &self,
        transactions: &Transactions,
        identity: ProducerIdentity,
        Commit { offsets, read_from }: Commit<'_>,
        group: &GroupMetadata,
    ) -> Result<TopicIds, CallError> {
        let coordinator = self
            .cluster
            .group_coordinator(&group.group_id)
            .await
            .map_err(CallError::Request)?;
        let connection = coordinator.connection().await.map_err(CallError::Request)?;

        // A partition's topic id is the one that it was read from, or else the cached one.
        let ids = CommitTopics {
            read_from,
            metadata: self.cluster.metadata(),
        };
        let version_max = match (transactions.adds_partitions(), ids.knows_ids(offsets)) {
            (false, _) => TXN_OFFSET_COMMIT_ANNOUNCED_MAX,
            (true, false) => TXN_OFFSET_COMMIT_NAMES_MAX,
            (true, true) => ANY_VERSION,
        };
        let version = connection
            .version_of(ApiKey::TxnOffsetCommit)
            .map_err(CallError::Request)?
            .min(version_max);
        let is_by_id = version > TXN_OFFSET_COMMIT_NAMES_MAX;

        let request = txn_offset_commit(
            transactions,
            identity,
            &ids.group(offsets.iter(), is_by_id),
            group,
        );
        let response = connection
            .call_version(&request, version)
            .await
            .map_err(CallError::Request)?;

        let mut codes = response
            .topics
            .iter()
            .flat_map(|topic| &topic.partitions)
            .map(|partition| partition.error_code);
        let code = codes
            .find(|code| code.is_error())
            .unwrap_or(ErrorCode::NONE);
        // The coordinator stays cached, unless the code says that it may have moved.
        coordinator.answered(code);

        // A former topic may be why a topic is unknown, and a commit by name succeeds without noticing one. In both
        // cases `replaced` asks the coordinator's broker for the present ids.
        // A topic that still has its id after the request had it during the request too. The
        // offsets count only when the transaction commits, so this check is not too late.
        let is_unknown = matches!(
            code,
            ErrorCode::UNKNOWN_TOPIC_ID | ErrorCode::UNKNOWN_TOPIC_OR_PARTITION
        );
        if is_unknown || !(is_by_id || code.is_error()) {
            let replaced = ids
                .replaced(&connection)
                .await
                .map_err(CallError::Request)?;
            if !replaced.is_empty() {
                return Ok(replaced);
            }
        }

        // An id from the cache may be outdated, so it is refreshed for the retry.
        if code == ErrorCode::UNKNOWN_TOPIC_ID {
            let cached = names_of(
                offsets
                    .keys()
                    .filter(|partition| !read_from.contains_key(partition)),
            );
            topic_ids::refresh(&self.cluster, &cached).await;
        }

        code.check()
            .map(|()| TopicIds::new())
            .map_err(CallError::Refused)
    }
}

fn txn_offset_commit<'r>(
    transactions: &'r Transactions,
    identity: ProducerIdentity,
    topics: &[TopicOffsets<'_>],
    group: &'r GroupMetadata,
) -> TxnOffsetCommitRequest<'r> {
    let partition =
        |&(partition_index, offset): &(i32, &GroupOffset)| TxnOffsetCommitRequestPartition {
            partition_index,
            committed_offset: offset.offset,
            committed_leader_epoch: offset.leader_epoch.unwrap_or(-1),
            committed_metadata: Some(offset.metadata.clone().into()),
        };
    let topics = topics.iter().map(|topic| TxnOffsetCommitRequestTopic {
        topic_id: topic.id,
        name: topic.name.to_string().into(),
        partitions: topic.partitions.iter().map(partition).collect(),
    });
    TxnOffsetCommitRequest {
        transactional_id: transactions.id().into(),
        group_id: group.group_id.as_str().into(),
        producer_id: identity.id,
        producer_epoch: identity.epoch,
        generation_id_or_member_epoch: group.generation,
        member_id: group.member_id.as_str().into(),
        group_instance_id: group.instance_id.as_deref().map(Into::into),
        topics: topics.collect(),
    }
}
