//! Klamm's own requests. They are generated from `schema/extensions`, and have keys and versions like Kafka's.
//!
//! | Request | Purpose | Rights |
//! |---|---|---|
//! | [`MirrorWriteRequest`] | appends to a copy at the source's offsets, truncates it, or asks for its end | Describe on the topic; Write and Delete for a change |
//! | [`MirrorCommitRequest`] | commits a group's offsets in copies, unless the mirror's epoch is stale | Read on the group and the topic |
//! | [`ListRecordTimesRequest`] | the time of the first unread batch from an offset on, for the lag in seconds | Describe on the topic |
//! | [`DescribeNodeRequest`] | one of the [`facts`] that only a node itself knows | DescribeConfigs on the cluster |
//! | [`DescribeScramKeysRequest`] | the stored keys of all SCRAM users, for a backup | DescribeConfigs on the cluster, and Alter on it or Read on the user `*` |
//! | [`AlterScramKeysRequest`] | stores such keys, for a restore | Alter on the cluster |
//! | [`HoldCommitsRequest`] | delays the commits of transactions for a moment, so that a backup finds a cut between them | Alter on the cluster, or Read on the user `*` |
//! | [`ReportHealthRequest`] | tells the controller that a broker or its disks are sick, and learns what it has decided | ClusterAction on the cluster |
//! | [`RelayPointersRequest`] | waits for the objects in which a leader has relayed records to this follower | ClusterAction on the cluster |
//! | [`FetchRangeRequest`] | asks any replica for offsets that this one has lost | ClusterAction on the cluster |
//! | [`AlterCopiesRequest`] | starts a broker's scrub, or accepts the losses of its copies | Alter on the cluster |
//! | [`DescribeTrashRequest`] | the deleted topics and the folders in a broker's trash | Describe on the cluster |
//! | [`RemoveTrashRequest`] | removes some of them for good | Alter on the cluster |
//! | [`HoldDeletedTopicRequest`] | keeps a deleted topic from expiring for some minutes, and returns what the broker has of it | Alter on the cluster |
//! | [`RestoreOffsetsRequest`] | commits the groups' offsets of a deleted topic again | Alter on the cluster |
//! | [`UndeleteTopicRequest`] | puts a deleted topic back into the metadata, with its former id | Alter on the cluster |
//! | [`DescribeShareStateRequest`] | asks a partition's leader for a share group's finished ranges, delivery counts, waits and unwritten dead letters | Describe on the group and the topic |
//! | [`AlterShareStateRequest`] | replaces the start offsets and ranges of a share group without members, at its coordinator | Read on the group and the topic |
//! | [`EndShareWaitsRequest`] | ends the back-off of records at their partition's leader | Read on the group and the topic |
//!
//! A node offers them in ApiVersions, but only to a client whose software is named [`SOFTWARE_NAME`]. So other
//! clients, tools and nodes get the answer that Apache Kafka gives.
//!
//! Every response begins with its throttle time.

pub mod old_spellings;

use crate::ApiKey;
use crate::messages::prelude;

include!(concat!(env!("OUT_DIR"), "/extensions.rs"));

/// The `ClientSoftwareName` of Klamm's own clients and nodes.
pub const SOFTWARE_NAME: &str = "klamm";

/// The facts that a [`DescribeNodeRequest`] can name. Each is a JSON document, whose fields may be added to and
/// are never renamed. The document of a fact that the node does not know is empty.
pub mod facts {
    /// The events that the node has kept.
    pub const EVENTS: &str = "events";
    /// The traffic of clients for each topic.
    pub const TOPICS: &str = "topics";
    /// The traffic of clients for each partition.
    pub const PARTITIONS: &str = "partitions";
    /// The traffic of the busiest users and client ids.
    pub const CLIENTS: &str = "clients";
    /// The bytes of each topic between racks, and the relay's requests to the store.
    pub const RACKS: &str = "racks";
    /// The node's troubles, disks and certificates.
    pub const CONDITION: &str = "condition";
    /// The status of the balancer beside this broker; `null` if none runs there.
    pub const BALANCER: &str = "balancer";
    /// The broker's suspect copies, its losses and its scrub.
    pub const COPIES: &str = "copies";
}

impl ApiKey {
    /// Returns the position in [`ApiKey::EXTENSIONS`]; `None` for one of Kafka's APIs.
    pub fn extension_index(self) -> Option<usize> {
        Self::EXTENSIONS
            .iter()
            .position(|extension| *extension == self)
    }

    /// Returns whether this is one of Klamm's own requests.
    pub fn is_extension(self) -> bool {
        self.extension_index().is_some()
    }
}
