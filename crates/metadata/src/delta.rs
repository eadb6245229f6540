//! The changes of a run of records, for code that keeps state of its own beside the image.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use klamm_protocol::Uuid;

use crate::configs::ConfigResource;
use crate::partition::Partition;
use crate::security::{QuotaEntity, ScramKey};
use crate::topics::{Topic, TopicIdPartition};

/// Names what differs between two images; the values themselves are in the images.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct MetadataDelta {
    /// Topics that are new.
    pub created_topics: BTreeSet<Uuid>,
    /// Topics that are gone, as they were.
    pub deleted_topics: BTreeMap<Uuid, Arc<Topic>>,
    /// Partitions that are new or differ, those of created topics included and those of deleted topics not.
    pub changed_partitions: BTreeSet<TopicIdPartition>,
    /// Resources with a setting that changed, was added or removed; topics that are gone included.
    pub configs: BTreeSet<ConfigResource>,
    /// Brokers registered, changed or unregistered.
    pub brokers: BTreeSet<i32>,
    /// Controllers registered, changed or unregistered.
    pub controllers: BTreeSet<i32>,
    /// Features whose finalized level was set.
    pub features: BTreeSet<String>,
    /// Whether a block of producer ids was handed out.
    pub producer_ids: bool,
    /// SCRAM credentials set or removed.
    pub scram: BTreeSet<ScramKey>,
    /// Access control entries added or removed, by id.
    pub acls: BTreeSet<Uuid>,
    /// Entities with a quota set or removed.
    pub client_quotas: BTreeSet<QuotaEntity>,
    /// Delegation tokens set or removed, by id.
    pub delegation_tokens: BTreeSet<Arc<str>>,
}

/// What a delta asks of one broker's replicas.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct LocalReplicaChanges {
    /// Partitions the broker no longer holds, with the topic's name; whether the whole topic is gone.
    pub removed: Vec<RemovedReplica>,
    /// Partitions the broker now leads, or still leads with other replicas, in-sync replicas or epochs.
    pub leaders: Vec<LocalReplica>,
    /// Partitions the broker now follows, or still follows with something changed.
    pub followers: Vec<LocalReplica>,
}

/// A replica that this broker no longer holds.
#[derive(Clone, Debug, PartialEq)]
pub struct RemovedReplica {
    /// The partition.
    pub id: TopicIdPartition,
    /// Its topic's name.
    pub topic: Arc<str>,
    /// Whether the topic was deleted, rather than the replica moved away.
    pub topic_deleted: bool,
}

/// A replica of this broker that is new or differs.
#[derive(Clone, Debug, PartialEq)]
pub struct LocalReplica {
    /// The partition.
    pub id: TopicIdPartition,
    /// Its topic's name.
    pub topic: Arc<str>,
    /// The partition as it is now.
    pub partition: Arc<Partition>,
    /// Whether the replica is new, or the leader epoch rose.
    pub new_leader_epoch: bool,
}

impl MetadataDelta {
    /// Whether nothing changed.
    pub fn is_empty(&self) -> bool {
        *self == Self::default()
    }
}
