//! The flows between the two clusters, as `klamm mirror --exact` has them for a file that enables `A->B`.

use std::time::Duration;

use klamm_client::AdminConfig;
use klamm_exact::{Bandwidth, Filter, Flow, Settings};
use klamm_records::{Codec, Compression};
use klamm_text::pattern::Pattern;

use super::Failure;

const ALIASES: [&str; 2] = ["A", "B"];

/// The settings of topics that a mirror leaves out by default.
const EXCLUDED_CONFIGS: [&str; 8] = [
    "follower.replication.throttled.replicas",
    "leader.replication.throttled.replicas",
    "message.timestamp.difference.max.ms",
    "log.message.timestamp.before.max.ms",
    "log.message.timestamp.after.max.ms",
    "message.timestamp.type",
    "unclean.leader.election.enable",
    "min.insync.replicas",
];

/// Returns the flow from one side to the other. That from the second side is the way back, which copies only
/// the topics that a promotion has reversed.
pub(super) fn flow_from(
    source: usize,
    servers: &[String; 2],
    compression: Compression,
) -> Result<Flow, Failure> {
    let target = 1 - source;
    Ok(Flow {
        source: ALIASES[source].to_owned(),
        target: ALIASES[target].to_owned(),
        source_client: client(&servers[source])?,
        target_client: client(&servers[target])?,
        topics: all_except("topics", &["__.*"])?,
        groups: all_except("groups", &["__.*"])?,
        topic_configs: all_except("config.properties", &EXCLUDED_CONFIGS)?,
        bandwidth: Bandwidth::new(0),
        settings: Settings {
            is_enabled: source == 0,
            codec: Codec::new(compression),
            replication_factor: Some(-1),
            offsets_interval: Duration::from_millis(300),
            ..Settings::default()
        },
    })
}

fn client(servers: &str) -> Result<AdminConfig, Failure> {
    let mut config = AdminConfig::new(servers)?;
    config.set("request.timeout.ms", "8000")?;
    config.set("default.api.timeout.ms", "60000")?;
    Ok(config)
}

fn all_except(setting: &'static str, excluded: &[&str]) -> Result<Filter, Failure> {
    let patterns = excluded.iter().map(|pattern| Pattern::new(pattern));
    Ok(Filter::new(
        setting,
        None,
        patterns.collect::<Result<_, _>>()?,
    ))
}
