//! The cluster as one thing to talk to: connections on demand, metadata, coordinators, retries.

mod any;
mod controller;
mod coordinators;
mod fencing;
mod metadata;
mod outage;

use std::collections::BTreeMap;
use std::future::Future;
use std::sync::{Arc, Weak};
use std::time::Duration;

use arc_swap::ArcSwap;
use klamm_net::{Backoff, Network, TcpNetwork};
use klamm_protocol::messages::MetadataRequest;
use klamm_protocol::messages::metadata_request::MetadataRequestTopic;
use klamm_protocol::{ApiKey, ErrorCode, Request, Uuid};
use parking_lot::Mutex;
use tokio::time::Instant;

use self::any::Turn;
pub(crate) use self::controller::CONTROLLER_ENDPOINTS;
use self::coordinators::Coordinators;
pub(crate) use self::coordinators::{Coordinator, CoordinatorType};
use self::fencing::FencingProbe;
pub use self::metadata::{Broker, Partition, Topic};
pub(crate) use self::metadata::{Metadata, NamedLeader};
use self::outage::Outage;
use crate::clock::now_ms;
use crate::config::ClientConfig;
use crate::connection::traffic::ClientKind;
use crate::connection::{Connection, SecurityCache, Troubles};
use crate::erased::erased;
use crate::error::{BrokerName, ConnectError, RequestError};

/// Which topics to ask about.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Topics<'t> {
    All,
    None,
    Named(&'t [Arc<str>]),
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum NodeKey {
    Bootstrap(usize),
    Broker(i32),
    /// A broker answers a connection's requests in order, so long polls and joins have connections
    /// of their own.
    Fetch(i32),
    Coordinator(i32),
}

/// The connection to one address, and the backoff for dialling it.
struct ConnectionSlot {
    connection: Option<Connection>,
    backoff: Backoff,
    not_before: Instant,
    /// Whether authentication failed in the last attempt.
    is_refused: bool,
}

/// Connections and metadata of one cluster, shared by everything a client does.
pub(crate) struct Cluster {
    /// Its connections use this to ask whether their broker is fenced.
    this: Weak<Self>,
    kind: ClientKind,
    config: ClientConfig,
    network: Arc<dyn Network>,
    security: SecurityCache,
    /// Ordered, so that connections also end in the same order in every run of a simulation.
    slots: Mutex<BTreeMap<NodeKey, Arc<tokio::sync::Mutex<ConnectionSlot>>>>,
    metadata: ArcSwap<Metadata>,
    /// Held from reading `metadata` to storing its successor. A named leader is noted without waiting for
    /// `refreshing`, and the two changes must not undo each other.
    changing: Mutex<()>,
    refreshing: tokio::sync::Mutex<()>,
    turn: Turn,
    coordinators: ArcSwap<Coordinators>,
    fencing: tokio::sync::Mutex<FencingProbe>,
    outage: Outage,
    troubles: Arc<Troubles>,
}

impl Cluster {
    pub(crate) fn new(config: ClientConfig) -> Arc<Self> {
        Self::with_network(config, Arc::new(TcpNetwork), ClientKind::Admin)
    }

    pub(crate) fn with_network(
        config: ClientConfig,
        network: Arc<dyn Network>,
        kind: ClientKind,
    ) -> Arc<Self> {
        Arc::new_cyclic(|this| Self {
            this: this.clone(),
            kind,
            config,
            network,
            security: SecurityCache::default(),
            slots: Mutex::default(),
            metadata: ArcSwap::default(),
            changing: Mutex::default(),
            refreshing: tokio::sync::Mutex::default(),
            turn: Turn::default(),
            coordinators: ArcSwap::default(),
            fencing: tokio::sync::Mutex::default(),
            outage: Outage::default(),
            troubles: Arc::default(),
        })
    }

    pub(crate) fn config(&self) -> &ClientConfig {
        &self.config
    }

    /// Returns the latest metadata.
    pub(crate) fn metadata(&self) -> Arc<Metadata> {
        self.metadata.load_full()
    }

    /// Returns the backoff between attempts of a request.
    pub(crate) fn retry_backoff(&self) -> Backoff {
        Backoff::from_millis(
            self.config.retry_backoff_ms,
            self.config.retry_backoff_max_ms,
        )
    }

    /// Returns when a call that begins now has used up `default.api.timeout.ms`.
    pub(crate) fn api_deadline(&self) -> Instant {
        Instant::now() + Duration::from_millis(self.config.default_api_timeout_ms)
    }

    /// Returns the connection to a broker, and dials if there is none.
    pub(crate) async fn broker(&self, id: i32) -> Result<Connection, ConnectError> {
        self.connect_to(NodeKey::Broker(id), id).await
    }

    /// Returns the connection to a broker for long polls.
    pub(crate) async fn broker_for_fetches(&self, id: i32) -> Result<Connection, ConnectError> {
        self.connect_to(NodeKey::Fetch(id), id).await
    }

    async fn connect_to(&self, key: NodeKey, id: i32) -> Result<Connection, ConnectError> {
        self.connect(key, self.name_of(id)?).await
    }

    async fn open(&self, name: BrokerName) -> Result<Connection, ConnectError> {
        Connection::open(
            &*self.network,
            name,
            &self.config,
            &self.security,
            &self.troubles,
            self.this.clone(),
            self.kind,
        )
        .await
    }

    /// Returns the latest failure of an address that has not answered since.
    pub(crate) fn last_error(&self) -> Option<RequestError> {
        self.troubles.last()
    }

    pub(crate) fn connection_errors(&self) -> u64 {
        self.troubles.failures()
    }

    /// Returns the first bootstrap address, for errors that concern no broker in particular.
    pub(crate) fn bootstrap_name(&self) -> BrokerName {
        let (host, port) = self.config.bootstrap().first().cloned().unwrap_or_default();
        BrokerName {
            id: None,
            host: host.into(),
            port,
        }
    }

    fn name_of(&self, id: i32) -> Result<BrokerName, ConnectError> {
        let metadata = self.metadata();
        let broker = metadata
            .brokers
            .get(&id)
            .ok_or(ConnectError::UnknownBroker { id })?;
        Ok(BrokerName {
            id: Some(id),
            host: Arc::from(broker.host.as_str()),
            port: broker.port,
        })
    }

    /// Fetches metadata. Concurrent calls share one request if its answer serves them all.
    pub(crate) async fn refresh(
        &self,
        topics: Topics<'_>,
        allow_auto_topic_creation: bool,
    ) -> Result<Arc<Metadata>, RequestError> {
        let before = self.metadata().generation;
        let _turn = self.refreshing.lock().await;

        let now = self.metadata();
        let serves = match topics {
            Topics::None => true,
            Topics::All => false,
            Topics::Named(names) => names.iter().all(|name| now.topic(name).is_some()),
        };
        if serves && now.generation > before {
            return Ok(now);
        }

        self.fetch_from(&self.any_broker().await?, topics, allow_auto_topic_creation)
            .await
    }

    /// Fetches these topics' metadata even if another answer has just described them.
    pub(crate) async fn fetch_topics(
        &self,
        names: &[Arc<str>],
    ) -> Result<Arc<Metadata>, RequestError> {
        let _turn = self.refreshing.lock().await;
        self.fetch_from(
            &self.any_broker().await?,
            Topics::Named(names),
            /* auto_create */ false,
        )
        .await
    }

    /// Replaces the metadata by its successor, and returns that.
    fn change_metadata(&self, successor: impl FnOnce(&Metadata) -> Metadata) -> Arc<Metadata> {
        let _changing = self.changing.lock();
        let next = Arc::new(successor(&self.metadata()));
        self.metadata.store(Arc::clone(&next));
        next
    }

    /// Takes over a leader that a broker has named in its answer. Returns whether it was new.
    pub(crate) fn note_leader(&self, topic: &str, partition: i32, leader: i32, epoch: i32) -> bool {
        let _changing = self.changing.lock();
        match self.metadata().with_leader(topic, partition, leader, epoch) {
            Some(next) => {
                self.metadata.store(Arc::new(next));
                true
            }
            None => false,
        }
    }

    /// Returns whether the metadata is older than `metadata.max.age.ms`.
    pub(crate) fn is_stale(&self) -> bool {
        now_ms() - self.metadata().fetched_at_ms >= self.config.metadata_max_age_ms
    }

    /// Repeats an attempt until it succeeds, fails permanently, or the deadline has come.
    pub(crate) async fn retrying<T, E, F>(
        &self,
        deadline: Instant,
        is_retriable: impl Fn(&E) -> bool,
        mut attempt: impl FnMut() -> F,
    ) -> Result<T, E>
    where
        F: Future<Output = Result<T, E>>,
    {
        let mut backoff = self.retry_backoff();
        loop {
            let error = match attempt().await {
                Ok(value) => return Ok(value),
                Err(error) => error,
            };
            let pause = backoff.next_pause();
            if !is_retriable(&error) || Instant::now() + pause >= deadline || self.is_nobody_there()
            {
                return Err(error);
            }
            self.outage.tell();
            tokio::time::sleep(pause).await;
        }
    }

    /// Returns whether a cluster that has never answered has refused connections for
    /// `refusal_timeout_ms`.
    fn is_nobody_there(&self) -> bool {
        let limit = self.config.refusal_timeout_ms.map(Duration::from_millis);
        self.metadata().generation == 0 && limit.is_some_and(|limit| self.outage.has_lasted(limit))
    }

    /// Sends a request to any broker, with retries.
    pub(crate) async fn call_any<R: Request>(
        &self,
        request: &R,
    ) -> Result<R::Response<'static>, RequestError> {
        self.retrying(self.api_deadline(), RequestError::is_retriable, || async {
            self.any_broker().await?.call(request).await
        })
        .await
    }

    /// Sends a request to a broker, with retries. The broker may be one that metadata has yet to name.
    pub(crate) async fn call_broker<R: Request>(
        &self,
        id: i32,
        request: &R,
    ) -> Result<R::Response<'static>, RequestError> {
        let retriable = |error: &RequestError| {
            error.is_retriable()
                && !matches!(
                    error,
                    RequestError::Connect(ConnectError::UnknownBroker { .. })
                )
        };
        self.retrying(self.api_deadline(), retriable, || async {
            if !self.metadata().brokers.contains_key(&id) {
                self.refresh(Topics::None, /* allow_auto_topic_creation */ false)
                    .await?;
            }
            self.broker(id).await?.call(request).await
        })
        .await
    }
}

erased!(
    /// The lookups that nearly every call reaches.
    impl Cluster {
        /// Opens a connection to a broker for the caller alone.
        pub(crate) async fn dedicated(&self, id: i32) -> Result<Connection, ConnectError> {
            self.open(self.name_of(id)?).await
        }

        /// Returns the connection of `key`, and dials `name` unless one to that address is open.
        async fn connect(
            &self,
            key: NodeKey,
            name: BrokerName,
        ) -> Result<Connection, ConnectError> {
            let slot = Arc::clone(self.slots.lock().entry(key).or_insert_with(|| {
                Arc::new(tokio::sync::Mutex::new(ConnectionSlot {
                    connection: None,
                    backoff: Backoff::from_millis(
                        self.config.reconnect_backoff_ms,
                        self.config.reconnect_backoff_max_ms,
                    ),
                    not_before: Instant::now(),
                    is_refused: false,
                }))
            }));
            // The lock is held while dialling, so that concurrent callers share one connection.
            let mut slot = slot.lock().await;

            let usable = slot
                .connection
                .as_ref()
                .filter(|connection| !connection.is_closed() && *connection.broker() == name);
            if let Some(connection) = usable {
                return Ok(connection.clone());
            }

            tokio::time::sleep_until(slot.not_before).await;
            match self.open(name).await {
                Ok(connection) => {
                    slot.backoff.reset();
                    slot.is_refused = false;
                    slot.connection = Some(connection.clone());
                    Ok(connection)
                }
                Err(error) => {
                    slot.not_before = Instant::now() + slot.backoff.next_pause();
                    slot.connection = None;
                    // A running client retries in the background, where no caller sees the error. So a client that has
                    // had metadata before logs the first of a series of refused logins.
                    let was_refused =
                        std::mem::replace(&mut slot.is_refused, error.is_authentication());
                    if slot.is_refused && !was_refused && self.metadata().generation > 0 {
                        tracing::warn!("{error}");
                    }
                    Err(error)
                }
            }
        }

        async fn fetch_from(
            &self,
            connection: &Connection,
            topics: Topics<'_>,
            auto_create: bool,
        ) -> Result<Arc<Metadata>, RequestError> {
            if self.config.asks_controllers() && topics == Topics::None {
                return self.fetch_controllers(connection).await;
            }

            let request = metadata_request(topics, auto_create);
            let response = connection.call(&request).await?;
            if response.error_code.is_error() {
                let broker = connection.broker().clone();
                let code = response.error_code;
                return Err(RequestError::Refused {
                    broker,
                    api: ApiKey::Metadata,
                    code,
                });
            }

            let is_of_all = topics == Topics::All;
            Ok(self.change_metadata(|known| known.updated(&response, is_of_all, now_ms())))
        }
    }
);

pub(crate) fn metadata_request<'t>(
    topics: Topics<'t>,
    allow_auto_topic_creation: bool,
) -> MetadataRequest<'t> {
    let named = |names: &'t [Arc<str>]| {
        let topic = |name: &'t Arc<str>| MetadataRequestTopic {
            topic_id: Uuid::ZERO,
            name: Some((&**name).into()),
        };
        names.iter().map(topic).collect()
    };
    MetadataRequest {
        topics: match topics {
            Topics::All => None,
            Topics::None => Some(Vec::new()),
            Topics::Named(names) => Some(named(names)),
        },
        allow_auto_topic_creation,
        ..MetadataRequest::default()
    }
}

/// Returns whether an error means that the cached leaders or topics are out of date.
pub(crate) fn asks_for_refresh(code: ErrorCode) -> bool {
    code.class() == klamm_protocol::ErrorClass::Refresh || code == ErrorCode::UNKNOWN_LEADER_EPOCH
}

#[cfg(test)]
mod tests {
    use klamm_protocol::messages::MetadataResponse;
    use klamm_protocol::messages::metadata_response::{
        MetadataResponseBroker, MetadataResponsePartition, MetadataResponseTopic,
    };

    use super::*;

    #[test]
    fn a_named_leader_and_a_refresh_do_not_undo_each_other() {
        const ROUNDS: i32 = 20_000;
        let response = MetadataResponse {
            brokers: vec![MetadataResponseBroker {
                node_id: 1,
                ..Default::default()
            }],
            topics: vec![MetadataResponseTopic {
                name: Some("t".into()),
                topic_id: Uuid::from_u128(7),
                partitions: vec![MetadataResponsePartition {
                    leader_id: 1,
                    leader_epoch: 0,
                    ..Default::default()
                }],
                ..Default::default()
            }],
            ..Default::default()
        };
        let cluster = Cluster::new(ClientConfig::default());
        let refresh = || cluster.change_metadata(|known| known.updated(&response, false, 0));
        let first = refresh().generation;

        std::thread::scope(|scope| {
            scope.spawn(|| {
                for epoch in 1..=ROUNDS {
                    assert!(cluster.note_leader("t", 0, 1, epoch));
                }
            });
            for _ in 0..ROUNDS {
                refresh();
            }
        });

        let metadata = cluster.metadata();
        assert_eq!(metadata.generation, first + ROUNDS as u64);
        assert_eq!(metadata.partition("t", 0).unwrap().leader_epoch, ROUNDS);
    }
}
