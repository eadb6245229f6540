//! The one coordinator that a client talks to for a group or a transactional id.
//!
//! A broker that is cut off from its cluster goes on naming itself as coordinator, and answers from memory.
//! A client that looked the coordinator up for each request would commit offsets at the true one and read
//! older ones from the deposed one. So all requests go to one broker until a request to it fails, and the
//! next look-up asks another broker than that.

use std::collections::BTreeMap;
use std::sync::Arc;

use klamm_protocol::messages::FindCoordinatorRequest;
use klamm_protocol::{ApiKey, ErrorCode};
use parking_lot::Mutex;

use super::{Cluster, NodeKey, Topics};
use crate::connection::Connection;
use crate::erased::erased;
use crate::error::{BrokerName, RequestError};

/// Groups and transactional ids whose coordinator is remembered; an admin client may ask about any number.
const KNOWN_MAX: usize = 100_000;
/// Since version 4 FindCoordinator has a list of keys in place of one key.
const FIRST_BATCHED_VERSION: i16 = 4;

/// What a coordinator coordinates, with its number on the wire.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum CoordinatorType {
    Group = 0,
    Transaction = 1,
}

type Key = (CoordinatorType, String);

/// The coordinator's id, or the error code and message of a broker that names none.
type LookupResult = Result<i32, (ErrorCode, Option<String>)>;

/// The coordinators of one client, or of several that work together.
#[derive(Debug, Default)]
pub(super) struct Coordinators(Mutex<BTreeMap<Key, CachedCoordinator>>);

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum CachedCoordinator {
    Trusted(i32),
    /// A request to it has failed.
    Unverified(i32),
}

impl Coordinators {
    /// Returns the coordinator to use: that of a look-up which was faster, or else this one.
    fn adopt(&self, key: Key, node: i32) -> i32 {
        let mut known = self.0.lock();
        if let Some(CachedCoordinator::Trusted(earlier)) = known.get(&key) {
            return *earlier;
        }
        if known.len() >= KNOWN_MAX {
            known.pop_first();
        }
        known.insert(key, CachedCoordinator::Trusted(node));
        node
    }

    fn doubt(&self, key: &Key, node: i32) {
        if let Some(known) = self
            .0
            .lock()
            .get_mut(key)
            .filter(|known| **known == CachedCoordinator::Trusted(node))
        {
            *known = CachedCoordinator::Unverified(node);
        }
    }
}

/// A coordinator for one request. It is looked up again afterwards unless [`Coordinator::answered`] has
/// kept it, so an error that leaves through `?` needs no handling.
pub(crate) struct Coordinator<'c> {
    pub(crate) node: i32,
    cluster: &'c Cluster,
    key: Key,
    is_kept: bool,
}

impl Coordinator<'_> {
    /// Returns the connection for a member's requests, on which a join may wait for all other members.
    pub(crate) async fn connection(&self) -> Result<Connection, RequestError> {
        Ok(self
            .cluster
            .connect_to(NodeKey::Coordinator(self.node), self.node)
            .await?)
    }

    /// Returns the connection for requests that must not wait behind a join.
    pub(crate) async fn side_connection(&self) -> Result<Connection, RequestError> {
        Ok(self.cluster.broker(self.node).await?)
    }

    /// Takes the answer's error code. After a retriable error the coordinator is looked up again,
    /// unless the error is about a transaction.
    pub(crate) fn answered(mut self, code: ErrorCode) {
        self.is_kept = !code.is_error()
            || !code.is_retriable()
            || matches!(
                code,
                ErrorCode::CONCURRENT_TRANSACTIONS | ErrorCode::UNSTABLE_OFFSET_COMMIT
            );
    }
}

impl Drop for Coordinator<'_> {
    fn drop(&mut self) {
        if !self.is_kept {
            self.cluster.coordinators.load().doubt(&self.key, self.node);
        }
    }
}

impl Cluster {
    /// Uses the other client's coordinators from now on. Both must be clients of the same cluster.
    pub(crate) fn share_coordinators(&self, other: &Self) {
        self.coordinators
            .store(Arc::clone(&other.coordinators.load()));
    }

    /// Returns the coordinator of a group.
    pub(crate) async fn group_coordinator(
        &self,
        group: &str,
    ) -> Result<Coordinator<'_>, RequestError> {
        self.coordinator(CoordinatorType::Group, group).await
    }

    /// Returns the coordinator of a group or a transactional id.
    pub(crate) async fn coordinator(
        &self,
        kind: CoordinatorType,
        key: &str,
    ) -> Result<Coordinator<'_>, RequestError> {
        let node = self.coordinator_id(kind, key).await?;
        Ok(Coordinator {
            node,
            cluster: self,
            key: (kind, key.to_owned()),
            is_kept: false,
        })
    }

    /// Returns whether the latest metadata names a broker, after a refresh if it does not.
    pub(crate) async fn has_broker(&self, node: i32) -> Result<bool, RequestError> {
        Ok(self.metadata().brokers.contains_key(&node)
            || self
                .refresh(Topics::None, /* allow_auto_topic_creation */ false)
                .await?
                .brokers
                .contains_key(&node))
    }
}

erased!(
    /// Look-ups.
    impl Cluster {
        /// Returns the id of the coordinator in use, after a look-up if there is none.
        pub(crate) async fn coordinator_id(
            &self,
            kind: CoordinatorType,
            key: &str,
        ) -> Result<i32, RequestError> {
            let coordinators = self.coordinators.load_full();
            let entry = (kind, key.to_owned());
            let known = coordinators.0.lock().get(&entry).copied();
            if let Some(CachedCoordinator::Trusted(node)) = known {
                if self.has_broker(node).await? {
                    return Ok(node);
                }
                coordinators.doubt(&entry, node);
            }

            let unverified = known.map(
                |(CachedCoordinator::Trusted(node) | CachedCoordinator::Unverified(node))| node,
            );
            match self.find_coordinator(kind, key, unverified).await? {
                (_, Ok(node)) => Ok(coordinators.adopt(entry, node)),
                (broker, Err((code, _))) => Err(RequestError::Refused {
                    broker,
                    api: ApiKey::FindCoordinator,
                    code,
                }),
            }
        }

        /// Asks a broker, if possible another than `unverified`. Returns the asked broker and its answer.
        pub(crate) async fn find_coordinator(
            &self,
            kind: CoordinatorType,
            key: &str,
            unverified: Option<i32>,
        ) -> Result<(BrokerName, LookupResult), RequestError> {
            let connection = self.any_broker_but(unverified).await?;
            let batched = connection.version_of(ApiKey::FindCoordinator)? >= FIRST_BATCHED_VERSION;
            let request = FindCoordinatorRequest {
                key: if batched { "".into() } else { key.into() },
                key_type: kind as i8,
                coordinator_keys: if batched {
                    vec![key.into()]
                } else {
                    Vec::new()
                },
            };
            let response = connection.call(&request).await?;

            // A batched response has one entry for the key, and an older one has the fields at its top.
            let (code, node, message) = match response.coordinators.into_iter().next() {
                Some(named) => (named.error_code, named.node_id, named.error_message),
                None => (
                    response.error_code,
                    response.node_id,
                    response.error_message,
                ),
            };
            let broker = connection.broker().clone();
            if code.is_error() {
                return Ok((
                    broker,
                    Err((code, message.map(|message| message.into_owned()))),
                ));
            }

            // The broker that knows of the move also knows whether the former coordinator is fenced. Its
            // metadata, which is fetched here, lacks a fenced broker, so later look-ups do not ask that one.
            if unverified.is_some_and(|unverified| unverified != node) {
                self.fetch_from(&connection, Topics::None, /* auto_create */ false)
                    .await?;
            }
            // Called for its refresh: the coordinator cannot be dialled without its address.
            self.has_broker(node).await?;
            Ok((broker, Ok(node)))
        }
    }
);
