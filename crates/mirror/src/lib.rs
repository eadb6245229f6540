//! Replication between clusters: MirrorMaker 2, and exact mirrors.
//!
//! A [`MirrorFile`] describes clusters and the [`Flow`]s between them. A [`Node`] runs a Connect worker for
//! each flow, with MirrorMaker's three connectors ([`plugins`]):
//!
//! - `source` copies records, topics, their settings and ACLs, and writes [`OffsetSync`]s;
//! - `checkpoint` translates the offsets of groups with those syncs and writes [`Checkpoint`]s;
//! - `heartbeat` writes [`Heartbeat`]s.
//!
//! All state is in MirrorMaker's topics and formats. An [`Observer`] reads it, whichever program wrote it.

mod checkpoint;
mod connector;
mod exact;
mod file;
mod flow;
mod heartbeat;
mod limits;
mod metrics;
mod node;
mod policy;
mod records;
mod settings;
mod source;
mod source_offsets;
mod status;
mod tail;

use klamm_connect::Plugin;

pub use self::checkpoint::{Checkpoints, GroupSync, SyncHistory, sync_group};
pub use self::file::MirrorFile;
pub use self::flow::{Flow, Side};
pub use self::node::Node;
pub use self::policy::ReplicationPolicy;
pub use self::records::{Checkpoint, Heartbeat, MalformedRecord, OffsetPair, OffsetSync};
pub use self::source::SyncSchedule;
pub use self::status::Observer;

const PACKAGE: &str = "org.apache.kafka.connect.mirror";
const SOURCE_CONNECTOR: &str = "MirrorSourceConnector";
const CHECKPOINT_CONNECTOR: &str = "MirrorCheckpointConnector";
const HEARTBEAT_CONNECTOR: &str = "MirrorHeartbeatConnector";

/// Returns MirrorMaker's three connectors, for any Connect worker.
pub fn plugins() -> [Plugin; 3] {
    [
        Plugin::source::<source::MirrorSource>(&format!("{PACKAGE}.{SOURCE_CONNECTOR}")),
        Plugin::source::<checkpoint::MirrorCheckpoint>(&format!(
            "{PACKAGE}.{CHECKPOINT_CONNECTOR}"
        )),
        Plugin::source::<heartbeat::MirrorHeartbeat>(&format!("{PACKAGE}.{HEARTBEAT_CONNECTOR}")),
    ]
}
