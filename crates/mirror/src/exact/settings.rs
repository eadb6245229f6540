//! The settings of an exact mirror. It has shorter default intervals than MirrorMaker, because they bound
//! what a fail-over loses.

use std::time::Duration;

use klamm_connect::Error;
use klamm_records::{Codec, Compression};

use crate::Flow;

const PREFIX: &str = "klamm.exact.";
const COMPRESSION: &str = "klamm.exact.compression.type";
const OFFSETS_INTERVAL: &str = "klamm.exact.offsets.interval.ms";
pub(super) const FOLLOW_DELETION: &str = "klamm.exact.follow.deletion";
pub(super) const FOLLOW_TRUNCATION: &str = "klamm.exact.follow.truncation";
const NAMES: [&str; 4] = [COMPRESSION, OFFSETS_INTERVAL, FOLLOW_DELETION, FOLLOW_TRUNCATION];

pub(super) struct Settings {
    /// False for the way back of an enabled flow.
    pub(super) is_enabled: bool,
    pub(super) codec: Codec,
    /// `None`: only a deletion that this process can tell from the loss of the whole source.
    pub(super) follows_deletion: Option<bool>,
    pub(super) follows_truncation: bool,
    pub(super) replication_factor: Option<i16>,
    pub(super) offsets_interval: Duration,
    pub(super) topics_interval: Duration,
    pub(super) groups_interval: Duration,
    pub(super) configs_interval: Option<Duration>,
    pub(super) acls_interval: Option<Duration>,
}

impl Settings {
    pub(super) fn new(flow: &Flow, is_enabled: bool) -> Result<Self, Error> {
        let config = &flow.config;
        let given = config.settings();
        if let Some(name) =
            given.keys().find(|name| name.starts_with(PREFIX) && !NAMES.contains(&name.as_str()))
        {
            return Err(Error::config(format!(
                "{name} is no setting; exact mirrors have {}",
                NAMES.join(", ")
            )));
        }
        let interval = |name: &str, default: Duration| {
            let is_given = given.contains_key(&format!("{name}.interval.seconds"));
            flow.interval(name).map(|interval| interval.map(|it| if is_given { it } else { default }))
        };
        let (often, rarely) = (Duration::from_secs(2), Duration::from_secs(30));
        Ok(Self {
            is_enabled,
            codec: codec(config.get::<Option<String>>(COMPRESSION)?.as_deref().unwrap_or("none"))?,
            follows_deletion: config.get(FOLLOW_DELETION)?,
            follows_truncation: config.get::<Option<bool>>(FOLLOW_TRUNCATION)?.unwrap_or(false),
            replication_factor: given
                .contains_key("replication.factor")
                .then(|| config.get("replication.factor"))
                .transpose()?,
            offsets_interval: Duration::from_millis(
                config.get::<Option<u32>>(OFFSETS_INTERVAL)?.unwrap_or(100).max(1).into(),
            ),
            topics_interval: interval("refresh.topics", often)?.unwrap_or(often),
            groups_interval: interval("refresh.groups", often)?.unwrap_or(often),
            configs_interval: interval("sync.topic.configs", rarely)?,
            acls_interval: interval("sync.topic.acls", rarely)?,
        })
    }
}

fn codec(name: &str) -> Result<Codec, Error> {
    let unknown = || Error::invalid_value(COMPRESSION, name, "use none, gzip, snappy, lz4 or zstd");
    Compression::from_name(name.trim()).map(Codec::new).ok_or_else(unknown)
}
