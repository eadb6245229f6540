//! The changes of a run of records, for code that keeps state of its own beside the image.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use klamm_protocol::Uuid;

use crate::configs::ConfigResource;
use crate::security::{QuotaEntity, ScramKey};
use crate::topics::{Topic, TopicIdPartition};

/// Names what differs between two images; the values themselves are in the images.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct MetadataDelta {
    /// Topics that are new.
    pub created_topics: BTreeSet<Uuid>,
    /// Topics that are gone, as they were.
    pub deleted_topics: BTreeMap<Uuid, Arc<Topic>>,
    /// Partitions that are new or changed. This includes those of created topics, but not those of
    /// deleted topics.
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

impl MetadataDelta {
    /// Whether nothing changed.
    pub fn is_empty(&self) -> bool {
        *self == Self::default()
    }
}
