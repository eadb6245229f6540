//! The settings of a mirror: what it copies, between which clusters, and how often it looks for
//! changes.

pub(crate) mod bandwidth;
pub(crate) mod filter;

use std::fmt;
use std::time::Duration;

use klamm_client::AdminConfig;
use klamm_records::{Codec, Compression};

use crate::{Bandwidth, Filter};

/// The name that users know [`Settings::follows_deletion`] by.
pub const FOLLOW_DELETION: &str = "klamm.exact.follow.deletion";
/// The name that users know [`Settings::follows_truncation`] by.
pub const FOLLOW_TRUNCATION: &str = "klamm.exact.follow.truncation";

/// One direction between two clusters. It is displayed as `A->B`.
#[derive(Clone)]
pub struct Flow {
    /// The source's alias, which the roles of the copies name.
    pub source: String,
    /// The target's alias.
    pub target: String,
    /// The settings of the source's client.
    pub source_client: AdminConfig,
    /// The settings of the target's client.
    pub target_client: AdminConfig,
    /// The topics to copy.
    pub topics: Filter,
    /// The groups whose offsets are copied.
    pub groups: Filter,
    /// The settings of topics to copy.
    pub topic_configs: Filter,
    /// The limit on fetched bytes.
    pub bandwidth: Bandwidth,
    /// How it copies.
    pub settings: Settings,
}

/// How a mirror copies. The default intervals are shorter than MirrorMaker's, because they bound what a
/// fail-over loses.
#[derive(Debug, Clone)]
pub struct Settings {
    /// False for the way back of an enabled flow, which copies only the topics that a promotion has reversed.
    pub is_enabled: bool,
    /// Compresses plain batches on their way to the target.
    pub codec: Codec,
    /// Whether a topic's deletion is copied. `None`: only one that this process can tell from the loss of the
    /// whole source.
    pub follows_deletion: Option<bool>,
    /// Whether a copy is truncated when its source has lost records.
    pub follows_truncation: bool,
    /// The replicas of new copies, if the user has chosen a number.
    pub replication_factor: Option<i16>,
    /// The pause between two copies of the groups' offsets.
    pub offsets_interval: Duration,
    /// The pause between two looks for new topics and partitions.
    pub topics_interval: Duration,
    /// The pause between two looks for new groups.
    pub groups_interval: Duration,
    /// The pause between two copies of the topics' settings; `None` copies none after the first.
    pub configs_interval: Option<Duration>,
    /// The pause between two copies of the ACLs; `None` copies none.
    pub acls_interval: Option<Duration>,
}

impl Default for Settings {
    fn default() -> Self {
        let often = Duration::from_secs(2);
        let rarely = Duration::from_secs(30);
        Self {
            is_enabled: true,
            codec: Codec::new(Compression::None),
            follows_deletion: None,
            follows_truncation: false,
            replication_factor: None,
            offsets_interval: Duration::from_millis(100),
            topics_interval: often,
            groups_interval: often,
            configs_interval: Some(rarely),
            acls_interval: Some(rarely),
        }
    }
}

impl fmt::Display for Flow {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}->{}", self.source, self.target)
    }
}
