//! Listing, describing and aborting transactions.

use std::collections::BTreeMap;

use klamm_protocol::messages::write_txn_markers_request::{
    WritableTxnMarker, WritableTxnMarkerTopic,
};
use klamm_protocol::messages::{
    DescribeTransactionsRequest, InitProducerIdRequest, ListTransactionsRequest,
    WriteTxnMarkersRequest,
};
use klamm_protocol::{ApiKey, ErrorCode};

use super::{Admin, AdminError, Outcomes, Refusal};
use crate::cluster::{CoordinatorType, Topics};
use crate::erased::erased;
use crate::{RequestError, TopicPartition};

/// From these versions on, brokers filter transactions by age, and by a regular expression.
const DURATION_SINCE: i16 = 1;
const PATTERN_SINCE: i16 = 2;
/// A two-phase commit has an endless time-out, which other producers may not ask for.
const FENCE_TIMEOUT_MS_MAX: i32 = 60_000;

/// A transactional id as its coordinator lists it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct TransactionListing {
    /// The transactional id.
    pub transactional_id: String,
    /// Its producer.
    pub producer_id: i64,
    /// The state of its transaction, in Kafka's words: `Ongoing`, `CompleteCommit`.
    pub state: String,
    /// The broker that coordinates it.
    pub coordinator: i32,
}

/// Selects the transactional ids that match all its fields.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct TransactionFilter {
    /// In one of these states; all if there is none.
    pub states: Vec<String>,
    /// Of one of these producers; all if there is none.
    pub producer_ids: Vec<i64>,
    /// Begun longer ago than this, in milliseconds.
    pub longer_than_ms: Option<i64>,
    /// A regular expression for the whole id.
    pub pattern: Option<String>,
}

/// A transactional id with its last transaction.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct TransactionDescription {
    /// The transactional id.
    pub transactional_id: String,
    /// The state of its transaction, in Kafka's words.
    pub state: String,
    /// The broker that coordinates it.
    pub coordinator: i32,
    /// Its producer.
    pub producer_id: i64,
    /// The producer's epoch.
    pub producer_epoch: i16,
    /// How long a transaction may take.
    pub timeout_ms: i32,
    /// When the transaction began, in milliseconds since 1970.
    pub start_ms: Option<i64>,
    /// The partitions that belong to it.
    pub partitions: Vec<TopicPartition>,
}

/// An open transaction on one partition, and how to end it there.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct OpenTransaction {
    /// The partition.
    pub partition: TopicPartition,
    /// Its producer.
    pub producer_id: i64,
    /// The producer's epoch.
    pub producer_epoch: i16,
    /// The epoch of the coordinator that wrote the producer's last marker; −1 for none.
    pub coordinator_epoch: i32,
}

erased!(
    /// Transactions of all producers.
    impl Admin {
        /// Returns the transactional ids that all brokers coordinate, each once, sorted by name.
        pub async fn list_transactions(
            &self,
            filter: &TransactionFilter,
        ) -> Result<Vec<TransactionListing>, AdminError> {
            let request = ListTransactionsRequest {
                state_filters: filter
                    .states
                    .iter()
                    .map(|state| state.as_str().into())
                    .collect(),
                producer_id_filters: filter.producer_ids.clone(),
                duration_filter: filter.longer_than_ms.unwrap_or(-1),
                transactional_id_pattern: filter.pattern.as_deref().map(Into::into),
            };

            let mut listed = Vec::new();
            // The refresh brings the addresses of the brokers.
            self.cluster
                .refresh(Topics::None, /* allow_auto_topic_creation */ false)
                .await?;
            for node in self
                .describe_cluster(/* include_fenced */ false)
                .await?
                .brokers
            {
                listed.extend(self.list_at(node.broker.id, &request).await?);
            }
            Ok(super::latest_of_each(listed, |listing| {
                &listing.transactional_id
            }))
        }

        /// Describes a transactional id.
        pub async fn describe_transaction(
            &self,
            transactional_id: &str,
        ) -> Result<TransactionDescription, AdminError> {
            let request = DescribeTransactionsRequest {
                transactional_ids: vec![transactional_id.into()],
            };

            let cluster = &self.cluster;
            cluster
                .retrying(cluster.api_deadline(), AdminError::is_retriable, || async {
                    let asked = cluster
                        .coordinator(CoordinatorType::Transaction, transactional_id)
                        .await?;
                    // On the side connection, a request does not wait behind a JoinGroup of this client.
                    let response = asked.side_connection().await?.call(&request).await?;
                    // The response has one state for each id that was asked for.
                    let state = response
                        .transaction_states
                        .into_iter()
                        .next()
                        .unwrap_or_default();

                    let coordinator = asked.node;
                    // The coordinator stays cached, unless the code says that it may have moved.
                    asked.answered(state.error_code);
                    let refused = |refusal| {
                        AdminError::refused(
                            format!("transactional id `{transactional_id}`"),
                            refusal,
                        )
                    };
                    Refusal::check(state.error_code, /* message */ None::<&str>)
                        .map_err(refused)?;

                    let partitions = state.topics.iter().flat_map(|topic| {
                        topic
                            .partitions
                            .iter()
                            .map(|index| TopicPartition::new(&topic.topic, *index))
                    });
                    Ok(TransactionDescription {
                        transactional_id: transactional_id.to_owned(),
                        coordinator,
                        producer_id: state.producer_id,
                        producer_epoch: state.producer_epoch,
                        timeout_ms: state.transaction_timeout_ms,
                        start_ms: Some(state.transaction_start_time_ms).filter(|ms| *ms >= 0),
                        partitions: partitions.collect(),
                        state: state.transaction_state.into_owned(),
                    })
                })
                .await
        }

        /// Fences the producer of a transactional id. Its open transaction is aborted on all partitions
        /// when this returns.
        pub async fn fence_producer(&self, transactional_id: &str) -> Result<(), AdminError> {
            // InitProducerId raises the epoch, as for a new producer. The coordinator answers with the retriable
            // CONCURRENT_TRANSACTIONS until it has aborted the open transaction.
            let request = InitProducerIdRequest {
                transactional_id: Some(transactional_id.into()),
                transaction_timeout_ms: self
                    .describe_transaction(transactional_id)
                    .await?
                    .timeout_ms
                    .min(FENCE_TIMEOUT_MS_MAX),
                ..InitProducerIdRequest::default()
            };

            let cluster = &self.cluster;
            cluster
                .retrying(cluster.api_deadline(), AdminError::is_retriable, || async {
                    let asked = cluster
                        .coordinator(CoordinatorType::Transaction, transactional_id)
                        .await?;
                    let code = asked
                        .side_connection()
                        .await?
                        .call(&request)
                        .await?
                        .error_code;
                    asked.answered(code);
                    Refusal::check(code, /* message */ None::<&str>).map_err(|refusal| {
                        AdminError::refused(
                            format!("transactional id `{transactional_id}`"),
                            refusal,
                        )
                    })
                })
                .await
        }

        /// Aborts open transactions on their partitions, without their coordinator. This is for
        /// transactions that the coordinator no longer knows.
        ///
        /// Each partition has one outcome. If it has several transactions, all are tried, and the
        /// first refusal is its outcome.
        pub async fn abort_transactions(
            &self,
            transactions: &[OpenTransaction],
        ) -> Result<Outcomes<TopicPartition, ()>, AdminError> {
            let mut outcomes: BTreeMap<TopicPartition, Result<(), Refusal>> = BTreeMap::new();
            for round in abort_rounds(transactions) {
                for (partition, outcome) in self.abort_round(&round).await? {
                    let merged = outcomes.entry(partition).or_insert(Ok(()));
                    if merged.is_ok() {
                        *merged = outcome;
                    }
                }
            }
            Ok(outcomes.into_iter().collect())
        }

        /// Aborts transactions that are all on different partitions.
        async fn abort_round(
            &self,
            transactions: &[OpenTransaction],
        ) -> Result<Outcomes<TopicPartition, ()>, AdminError> {
            let by_partition: BTreeMap<_, _> = transactions
                .iter()
                .map(|open| (open.partition.clone(), open))
                .collect();

            // The closure runs for each leader with its share of these partitions, and again after retriable errors.
            self.ask_leaders(
                by_partition.keys().cloned().collect(),
                |cluster, leader, partitions| {
                    let markers = partitions
                        .iter()
                        .filter_map(|partition| by_partition.get(partition))
                        .map(|open| {
                            let topic = WritableTxnMarkerTopic {
                                name: open.partition.topic.to_string().into(),
                                partition_indexes: vec![open.partition.partition],
                            };
                            WritableTxnMarker {
                                producer_id: open.producer_id,
                                producer_epoch: open.producer_epoch,
                                transaction_result: false,
                                topics: vec![topic],
                                // A producer without a marker yet has −1, and the first coordinator
                                // epoch is 0.
                                coordinator_epoch: open.coordinator_epoch.max(0),
                                // The marker has the producer's present epoch. From version 2 on it would raise it.
                                transaction_version: 0,
                            }
                        });
                    let request = WriteTxnMarkersRequest {
                        markers: markers.collect(),
                    };

                    async move {
                        let connection =
                            cluster.broker(leader).await.map_err(RequestError::from)?;
                        let response = connection.call(&request).await?;

                        let topics = response
                            .markers
                            .into_iter()
                            .flat_map(|marker| marker.topics);
                        let results = topics.flat_map(|topic| {
                            topic.partitions.into_iter().map(move |result| {
                                let partition =
                                    TopicPartition::new(&topic.name, result.partition_index);
                                (
                                    partition,
                                    Refusal::check(
                                        result.error_code,
                                        /* message */ None::<&str>,
                                    ),
                                )
                            })
                        });
                        Ok(results.collect())
                    }
                },
            )
            .await
        }

        /// Returns the open transactions that their coordinator does not know. They block readers
        /// of committed records for ever. Only those whose last record is older than
        /// `longer_than_ms` count, since a transaction may just have begun.
        pub async fn find_hanging_transactions(
            &self,
            partitions: &[TopicPartition],
            longer_than_ms: i64,
            now_ms: i64,
        ) -> Result<Vec<OpenTransaction>, AdminError> {
            let mut open = Vec::new();
            for (partition, producers) in self.describe_producers(partitions).await? {
                let producers = producers
                    .map_err(|refusal| AdminError::refused(partition.to_string(), refusal))?;
                let old = producers.into_iter().filter(|producer| {
                    producer.current_transaction_start_offset.is_some()
                        && now_ms - producer.last_timestamp_ms > longer_than_ms
                });
                open.extend(old.map(|producer| OpenTransaction {
                    partition: partition.clone(),
                    producer_id: producer.producer_id,
                    // An epoch has 16 bits, though DescribeProducers sends it in 32.
                    producer_epoch: producer.producer_epoch as i16,
                    coordinator_epoch: producer.coordinator_epoch,
                }));
            }
            if open.is_empty() {
                return Ok(open);
            }

            // Partitions know only producer ids. The listing finds their transactional ids.
            let producer_ids = open
                .iter()
                .map(|transaction| transaction.producer_id)
                .collect();
            let filter = TransactionFilter {
                producer_ids,
                ..TransactionFilter::default()
            };

            let mut known = Vec::new();
            for listed in self.list_transactions(&filter).await? {
                match self.describe_transaction(&listed.transactional_id).await {
                    Ok(described) => known.push(described),
                    // The id has expired since it was listed, so it covers no transaction.
                    Err(AdminError::Refused { refusal, .. })
                        if refusal.code == ErrorCode::TRANSACTIONAL_ID_NOT_FOUND => {}
                    Err(error) => return Err(error),
                }
            }

            open.retain(|transaction| {
                !known.iter().any(|described| covers(described, transaction))
            });
            Ok(open)
        }
    }
);

impl Admin {
    /// Returns the transactional ids that one broker coordinates.
    async fn list_at(
        &self,
        node: i32,
        request: &ListTransactionsRequest<'_>,
    ) -> Result<Vec<TransactionListing>, AdminError> {
        // This is the oldest version that has the request's filters. A negative duration is no filter.
        let needed = match (&request.transactional_id_pattern, request.duration_filter) {
            (Some(_), _) => PATTERN_SINCE,
            (None, 0..) => DURATION_SINCE,
            _ => 0,
        };

        let cluster = &self.cluster;
        cluster
            .retrying(cluster.api_deadline(), AdminError::is_retriable, || async {
                // Called for its refresh: a broker that has just registered may be missing from the cached metadata.
                cluster.has_broker(node).await?;
                let connection = cluster.broker(node).await.map_err(RequestError::from)?;
                if connection.version_of(ApiKey::ListTransactions)? < needed {
                    let broker = connection.broker().clone();
                    return Err(RequestError::Unsupported { broker, api: ApiKey::ListTransactions }.into());
                }

                let response = connection.call(request).await?;
                Refusal::check(response.error_code, None::<&str>)
                    .map_err(|refusal| AdminError::refused(format!("broker {node}"), refusal))?;
                if let Some(state) = response.unknown_state_filters.first() {
                    let message = "the states are Empty, Ongoing, PrepareCommit, PrepareAbort, CompleteCommit and CompleteAbort";
                    let refusal = Refusal { code: ErrorCode::INVALID_REQUEST, message: Some(message.to_owned()) };
                    return Err(AdminError::refused(format!("state `{state}`"), refusal));
                }

                let states = response.transaction_states.into_iter();
                Ok(states
                    .map(|state| TransactionListing {
                        transactional_id: state.transactional_id.into_owned(),
                        producer_id: state.producer_id,
                        state: state.transaction_state.into_owned(),
                        coordinator: node,
                    })
                    .collect())
            })
            .await
    }
}

/// Divides transactions into rounds that have at most one on each partition. Retries are by partition, and must not
/// repeat an accepted marker, which could abort its producer's next transaction.
fn abort_rounds(transactions: &[OpenTransaction]) -> Vec<Vec<OpenTransaction>> {
    let mut rounds: Vec<Vec<OpenTransaction>> = Vec::new();
    let mut by_partition: BTreeMap<&TopicPartition, Vec<&OpenTransaction>> = BTreeMap::new();
    for open in transactions {
        let earlier = by_partition.entry(&open.partition).or_default();
        if earlier.contains(&open) {
            continue;
        }

        match rounds.get_mut(earlier.len()) {
            Some(round) => round.push(open.clone()),
            None => rounds.push(vec![open.clone()]),
        }
        earlier.push(open);
    }
    rounds
}

/// Returns whether the coordinator will end the transaction on this partition.
fn covers(known: &TransactionDescription, open: &OpenTransaction) -> bool {
    known.producer_id == open.producer_id && known.partitions.contains(&open.partition)
}
