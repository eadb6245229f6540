//! Whether partitions belong to a transaction (KIP-890). The transaction's coordinator is asked
//! before they take its first record.
//!
//! Without it a late record could begin a hanging transaction. New producers leave it to the broker
//! to add their partitions; for old ones it only checks that they did.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use klamm_coordinator::TransactionalProducer;
use klamm_protocol::ErrorCode;
use klamm_protocol::messages::AddPartitionsToTxnRequest;
use klamm_protocol::messages::add_partitions_to_txn_request::{
    AddPartitionsToTxnTopic, AddPartitionsToTxnTransaction,
};
use klamm_protocol::messages::add_partitions_to_txn_response::AddPartitionsToTxnTopicResult;
use tokio::time::{Instant, timeout_at};

use super::{error_of, markers};
use crate::coordinators::Coordinators;
use crate::coordinators::driver::moment;
use crate::internal_topics::TRANSACTION_STATE;
use crate::peers::{BatchError, Entry, Outcomes, PeerAddress, PeerError, Recipient};

/// The transaction version of producers whose partitions the broker adds.
const ADDING_VERSION: i16 = 2;

/// Partitions that are about to take records of a transaction.
pub(crate) struct Membership {
    pub(crate) transactional_id: String,
    pub(crate) producer_id: i64,
    pub(crate) producer_epoch: i16,
    /// By topic and index.
    pub(crate) partitions: Vec<(String, i32)>,
    /// Whether they are added if they do not belong to it yet.
    pub(crate) adds: bool,
}

impl Membership {
    /// Asks the coordinator. Returns an error code for each partition, in their order. While the producer's
    /// last transaction still ends, its next one waits a little here: its client would wait longer.
    pub(crate) async fn confirm(&self, coordinators: &Arc<Coordinators>) -> Vec<ErrorCode> {
        let deadline = retry_deadline(coordinators);
        let pause = Duration::from_millis(
            coordinators
                .node()
                .config()
                .add_partitions_to_txn_retry_backoff_ms
                .max(0) as u64,
        );

        loop {
            let confirmed = self.ask(coordinators).await;
            let is_ending = confirmed.contains(&ErrorCode::CONCURRENT_TRANSACTIONS);
            if !self.adds || !is_ending || Instant::now() >= deadline {
                return confirmed;
            }
            tokio::time::sleep(pause).await;
        }
    }

    async fn ask(&self, coordinators: &Arc<Coordinators>) -> Vec<ErrorCode> {
        let partition = coordinators.transaction_partition(&self.transactional_id);
        let image = coordinators.node().image().clone();
        let state = image
            .topics
            .by_name(TRANSACTION_STATE)
            .and_then(|topic| topic.partition(partition));

        match state.map(|state| state.leader) {
            Some(leader) if leader == coordinators.node().node_id() => {
                self.ask_here(coordinators, partition).await
            }
            Some(leader) => self.ask_at(coordinators, leader).await,
            None => self.all(ErrorCode::COORDINATOR_NOT_AVAILABLE),
        }
    }

    fn all(&self, error: ErrorCode) -> Vec<ErrorCode> {
        vec![error; self.partitions.len()]
    }

    async fn ask_here(&self, coordinators: &Arc<Coordinators>, partition: i32) -> Vec<ErrorCode> {
        let producer = TransactionalProducer {
            transactional_id: &self.transactional_id,
            producer_id: self.producer_id,
            producer_epoch: self.producer_epoch,
        };
        let partitions = self
            .partitions
            .iter()
            .map(|(topic, index)| (topic.as_str(), *index));

        if !self.adds {
            let verified = coordinators.transactions().read(partition, |shard| {
                shard.verify_partitions(&producer, partitions)
            });
            return verified.unwrap_or_else(|error| self.all(error));
        }
        self.all(
            add_here(
                coordinators,
                &producer,
                partitions,
                ADDING_VERSION,
                retry_deadline(coordinators),
            )
            .await,
        )
    }

    /// Asks the coordinator on another broker. Returns an error code for each partition, in their order.
    async fn ask_at(&self, coordinators: &Arc<Coordinators>, leader_id: i32) -> Vec<ErrorCode> {
        let Some((host, port)) = coordinators.node().peer_address(leader_id) else {
            return self.all(ErrorCode::COORDINATOR_NOT_AVAILABLE);
        };

        let topics = self
            .partitions
            .chunk_by(|(one, _), (next, _)| one == next)
            .map(|of_topic| {
                let (name, _) = &of_topic[0];
                AddPartitionsToTxnTopic {
                    name: name.clone().into(),
                    partitions: of_topic.iter().map(|(_, index)| *index).collect(),
                }
            });
        let transaction = AddPartitionsToTxnTransaction {
            transactional_id: self.transactional_id.clone().into(),
            producer_id: self.producer_id,
            producer_epoch: self.producer_epoch,
            verify_only: !self.adds,
            topics: topics.collect(),
        };

        let address = PeerAddress { host, port };
        let verifications = &coordinators.outbound.verifications;
        let results = match verifications.call(address, self.adds, transaction).await {
            Ok(Ok(results)) => results,
            Ok(Err(error)) => return self.all(error),
            Err(BatchError::Omitted) => return self.all(ErrorCode::UNKNOWN_SERVER_ERROR),
            // An old broker does not support verification.
            Err(BatchError::Peer(error))
                if !self.adds && matches!(*error, PeerError::Unsupported { .. }) =>
            {
                return self.all(ErrorCode::NONE);
            }
            Err(error) => {
                tracing::info!(
                    "cannot reach the coordinator of transaction {}: {error}",
                    self.transactional_id
                );
                return self.all(ErrorCode::NETWORK_EXCEPTION);
            }
        };

        let mut codes: BTreeMap<(&str, i32), ErrorCode> = BTreeMap::new();
        for topic in &results {
            for result in &topic.results_by_partition {
                codes
                    .entry((&*topic.name, result.partition_index))
                    .or_insert(result.partition_error_code);
            }
        }

        let code_of = |(topic, index): &(String, i32)| {
            codes
                .get(&(topic.as_str(), *index))
                .copied()
                .unwrap_or(ErrorCode::UNKNOWN_SERVER_ERROR)
        };
        self.partitions.iter().map(code_of).collect()
    }
}

/// One transaction's part of a request to a coordinator on another broker.
pub(crate) type Verification = AddPartitionsToTxnTransaction<'static>;

impl Entry for Verification {
    /// Whether partitions are added. That waits for a commit, which a mere check does not.
    type Class = bool;
    type Key = String;
    type Outcome = Result<Vec<AddPartitionsToTxnTopicResult<'static>>, ErrorCode>;

    fn key(&self) -> String {
        self.transactional_id.to_string()
    }

    fn size_bytes(&self) -> usize {
        let topics = self.topics.iter();
        let sizes = topics.map(|topic| topic.name.len() + size_of_val(&topic.partitions[..]));
        size_of::<Self>() + self.transactional_id.len() + sizes.sum::<usize>()
    }

    async fn send(
        transactions: Vec<Self>,
        recipient: Recipient<'_>,
    ) -> Result<Outcomes<Self>, PeerError> {
        let request = AddPartitionsToTxnRequest {
            transactions,
            ..AddPartitionsToTxnRequest::default()
        };
        let response = recipient.call(&request).await?;
        if response.error_code.is_error() {
            let ids = request.transactions.iter().map(Entry::key);
            return Ok(ids.map(|id| (id, Err(response.error_code))).collect());
        }

        let results = response.results_by_transaction.into_iter();
        Ok(results
            .map(|result| {
                (
                    result.transactional_id.to_string(),
                    Ok(result.topic_results),
                )
            })
            .collect())
    }
}

/// Returns the time until which a request may wait for its producer's last transaction to end.
pub(crate) fn retry_deadline(coordinators: &Coordinators) -> Instant {
    let config = coordinators.node().config();
    let patience_ms = config
        .add_partitions_to_txn_retry_backoff_max_ms
        .min(config.request_timeout_ms);
    Instant::now() + Duration::from_millis(patience_ms.max(0) as u64)
}

/// Adds partitions to a transaction that this broker coordinates.
///
/// A producer begins its next transaction while the markers of the last one are being written.
/// The request waits for them until `deadline`, because CONCURRENT_TRANSACTIONS would cost the
/// producer a back-off of 20 ms or more in every transaction.
pub(crate) async fn add_here<'p>(
    coordinators: &Coordinators,
    producer: &TransactionalProducer<'_>,
    partitions: impl IntoIterator<Item = (&'p str, i32)> + Clone,
    client_version: i16,
    deadline: Instant,
) -> ErrorCode {
    let at = coordinators.transaction_partition(producer.transactional_id);
    let changes = coordinators.transactions().changes(at);
    loop {
        // It is created before the request, so that it sees a change in between.
        let changed = changes.notified();
        let reply = coordinators.transactions().call(
            moment(coordinators.node().environment()),
            at,
            |shard, context| {
                shard.add_partitions(context, producer, partitions.clone(), client_version)
            },
        );
        let error = markers::wait(reply)
            .await
            .map_or(ErrorCode::NOT_COORDINATOR, error_of);
        if error != ErrorCode::CONCURRENT_TRANSACTIONS || Instant::now() >= deadline {
            return error;
        }
        let _ = timeout_at(deadline, changed).await;
    }
}
