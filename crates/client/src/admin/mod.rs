//! The admin client: one method for each operation, each with its own retries.
//!
//! A method fails as a whole with an [`AdminError`] when no answer came. An item that the cluster refused
//! comes back with its [`Refusal`].

pub(crate) mod acls;
mod assigned_groups;
mod cluster;
mod configs;
mod delegation_tokens;
mod direct;
mod group_members;
mod groups;
mod log_dirs;
mod offsets;
mod partition_leaders;
mod partitions;
mod quorum;
mod quotas;
mod reassignments;
mod share_groups;
mod streams_groups;
mod streams_topology;
pub(crate) mod topics;
mod transactions;
mod users;

use std::fmt;
use std::sync::Arc;

use klamm_protocol::ErrorCode;
pub use klamm_security::Principal;
pub use klamm_security::acl::{
    Acl, Operation as AclOperation, PatternType, Permission, ResourceType as AclResourceType,
};
pub use klamm_security::sasl::scram::Hash as ScramMechanism;

pub use self::acls::{AclFilter, PatternFilter};
pub use self::cluster::{
    ClusterDescription, ClusterNode, ElectionType, FeatureUpgrade, Features, ProducerState,
};
pub use self::configs::{
    AlterConfig, ConfigChange, ConfigEntry, ConfigResource, ConfigSource, ConfigSynonym,
    ResourceType,
};
pub use self::delegation_tokens::{DelegationToken, NewDelegationToken};
pub use self::direct::{BrokerConnection, ResponseFrame, SentRequest};
pub use self::groups::{GroupDescription, GroupListing, GroupMember, GroupOffset};
pub use self::log_dirs::{LogDir, LogDirReplica};
pub(crate) use self::offsets::list_offsets_request;
pub use self::offsets::{ListedOffset, OffsetSpec};
pub use self::partitions::PartitionDescription;
pub use self::quorum::{Quorum, QuorumReplica};
pub use self::quotas::{QuotaEntity, QuotaName};
pub use self::reassignments::Reassignment;
pub use self::share_groups::ShareGroupOffset;
pub use self::streams_groups::{StreamsApplication, StreamsThread};
pub use self::streams_topology::{StreamsTask, StreamsTasks, Subtopology};
pub use self::topics::{CreatedTopic, NewPartitions, NewTopic};
pub use self::transactions::{
    OpenTransaction, TransactionDescription, TransactionFilter, TransactionListing,
};
pub use self::users::ScramCredentialInfo;
use crate::cluster::Cluster;
use crate::config::AdminConfig;
use crate::error::RequestError;

/// The cluster's refusal of an operation: its error code and message.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub struct Refusal {
    /// Kafka's error code.
    pub code: ErrorCode,
    /// The broker's error message.
    pub message: Option<String>,
}

impl fmt::Display for Refusal {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.message {
            Some(message) => write!(f, "{}: {message}", self.code),
            None => write!(f, "{}", self.code),
        }
    }
}

impl Refusal {
    /// Returns `Ok` unless the code is an error.
    fn check(code: ErrorCode, message: Option<impl AsRef<str>>) -> Result<(), Self> {
        if code.is_error() {
            let message = message.map(|message| message.as_ref().to_owned());
            Err(Self {
                code,
                message: message.filter(|message| !message.is_empty()),
            })
        } else {
            Ok(())
        }
    }
}

/// Why an operation has no answer.
#[derive(Debug, Clone, thiserror::Error)]
pub enum AdminError {
    /// No broker could be asked.
    #[error(transparent)]
    Request(#[from] RequestError),
    /// The cluster refused it.
    #[error("{what}: {refusal}")]
    Refused {
        /// The subject of the operation, such as ``topic `orders` ``.
        what: String,
        /// The answer.
        refusal: Refusal,
    },
}

impl AdminError {
    fn refused(what: impl Into<String>, refusal: Refusal) -> Self {
        Self::Refused {
            what: what.into(),
            refusal,
        }
    }

    /// Returns `Ok` unless the cluster has refused `what`.
    fn check(what: &str, code: ErrorCode, message: Option<&str>) -> Result<(), Self> {
        Refusal::check(code, message).map_err(|refusal| Self::refused(what, refusal))
    }

    fn is_retriable(&self) -> bool {
        match self {
            Self::Request(error) => error.is_retriable(),
            Self::Refused { refusal, .. } => refusal.code.is_retriable(),
        }
    }
}

/// The items of an operation, each with its result.
pub type Outcomes<K, T> = Vec<(K, Result<T, Refusal>)>;

/// The admin client. Clones share connections.
#[derive(Clone)]
pub struct Admin {
    pub(crate) cluster: Arc<Cluster>,
}

impl Admin {
    /// Returns a client for the cluster that `config` names. It connects when first needed.
    pub fn new(config: AdminConfig) -> Self {
        Self {
            cluster: Cluster::new(config.client),
        }
    }

    /// Returns the latest failure of a broker's address that has not answered since. The client retries by
    /// itself; this tells a health check or a time-out why it waits.
    pub fn last_error(&self) -> Option<RequestError> {
        self.cluster.last_error()
    }

    pub(crate) fn over(cluster: Arc<Cluster>) -> Self {
        Self { cluster }
    }

    /// Returns how long the broker may take for a change, in milliseconds.
    fn operation_timeout_ms(&self) -> i32 {
        i32::try_from(self.cluster.config().request_timeout_ms).unwrap_or(i32::MAX)
    }
}

impl fmt::Debug for Admin {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Admin")
            .field("servers", &self.cluster.config().bootstrap_servers)
            .finish()
    }
}

fn owned(text: Option<std::borrow::Cow<'_, str>>) -> Option<String> {
    text.map(std::borrow::Cow::into_owned)
}

/// Returns the first error of a response's items. A node that is not the controller refuses them all.
fn first_error(mut codes: impl Iterator<Item = ErrorCode>) -> ErrorCode {
    codes
        .find(|code| code.is_error())
        .unwrap_or(ErrorCode::NONE)
}

/// Sorts the listings of several brokers by id, and keeps the last one of each id. Brokers are asked
/// in turn, so an id is listed twice if its coordinator moves meanwhile. The later listing is then
/// that of the new coordinator.
fn latest_of_each<T>(mut listings: Vec<T>, id: impl Fn(&T) -> &String) -> Vec<T> {
    // The sort is stable, and `dedup_by` keeps the first of equal items.
    listings.reverse();
    listings.sort_by(|left, right| id(left).cmp(id(right)));
    listings.dedup_by(|left, right| id(left) == id(right));
    listings
}
