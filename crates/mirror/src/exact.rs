//! Exact mirrors that a MirrorMaker 2 file describes, with MirrorMaker's metrics. The mirrors themselves are the
//! crate `klamm-exact`.
//!
//! An exact mirror keeps the source's topic names, offsets and batches.

use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::LocalBoxFuture;
use klamm_client::TopicPartition;
use klamm_exact::{
    FOLLOW_DELETION, FOLLOW_TRUNCATION, Flow, FlowFile, FlowStatus, Meter, Mirror, Settings,
};
use klamm_records::{Codec, Compression};
use tokio::time::sleep;

use crate::limits::STATUS_INTERVAL;
use crate::metrics::{Metric, Summary, TaskMetrics};
use crate::{MirrorFile, Node, SOURCE_CONNECTOR, Side};

const PREFIX: &str = "klamm.exact.";
const COMPRESSION: &str = "klamm.exact.compression.type";
const OFFSETS_INTERVAL: &str = "klamm.exact.offsets.interval.ms";
const NAMES: [&str; 4] = [
    COMPRESSION,
    OFFSETS_INTERVAL,
    FOLLOW_DELETION,
    FOLLOW_TRUNCATION,
];

impl FlowFile for MirrorFile {
    type Error = klamm_connect::Error;

    /// Returns each enabled flow, and its way back.
    fn exact_flows(&self) -> Result<Vec<Flow>, Self::Error> {
        let enabled = self.flows()?;
        let mut flows = Vec::new();
        for flow in &enabled {
            flows.push(exact_flow(flow.clone(), true)?);

            let [source, target] = &flow.clusters;
            if !enabled
                .iter()
                .any(|back| back.clusters[0] == *target && back.clusters[1] == *source)
            {
                let topics = flow.topics.clone();
                let groups = flow.groups.clone();
                flows.push(exact_flow(
                    crate::Flow {
                        topics,
                        groups,
                        ..self.flow(target, source)?
                    },
                    false,
                )?);
            }
        }
        Ok(flows)
    }
}

impl MirrorFile {
    /// Returns the flow of one of this file's exact mirrors, with all of MirrorMaker's settings.
    pub fn flow_of(&self, mirror: &Mirror) -> Result<crate::Flow, klamm_connect::Error> {
        let Flow {
            source,
            target,
            topics,
            groups,
            ..
        } = mirror.flow().clone();
        let flow = self.flow(&source, &target)?;
        Ok(crate::Flow {
            source,
            target,
            topics,
            groups,
            ..flow
        })
    }
}

impl Node {
    /// Shows an exact mirror's metrics in `/metrics`. The returned future keeps its status there too.
    pub fn publish_exact(
        self: Arc<Self>,
        file: &MirrorFile,
        mirror: Arc<Mirror>,
    ) -> Result<LocalBoxFuture<'static, Infallible>, klamm_connect::Error> {
        // The metrics look like those of task 0 of MirrorMaker's source connector, which is named after its class.
        let metrics = TaskMetrics::of_task(
            &file.flow_of(&mirror)?,
            SOURCE_CONNECTOR,
            SOURCE_CONNECTOR,
            "0",
        )?;
        mirror.count_with(metrics.clone());
        self.expose(metrics);

        Ok(Box::pin(async move {
            loop {
                let status = mirror.report().await.map(|report| report.status);
                let status =
                    status.unwrap_or_else(|error| FlowStatus::unknown(mirror.flow(), &error));

                // Each flow also has a mirror for its way back. While that is unused, it shows an empty status, so that
                // it reports no problems.
                let is_in_use =
                    mirror.is_enabled() || !status.topics.is_empty() || mirror.has_copied();
                self.publish(if is_in_use {
                    status
                } else {
                    FlowStatus {
                        flow: status.flow,
                        ..FlowStatus::default()
                    }
                });
                sleep(STATUS_INTERVAL).await;
            }
        }))
    }
}

impl Meter for TaskMetrics {
    fn keep_only(&self, is_copied: &dyn Fn(&TopicPartition) -> bool) {
        self.retain(is_copied);
    }

    fn fetched(&self, partition: &TopicPartition, bytes: u64, records: u64, age_ms: i64) {
        self.record(Metric::Bytes, partition, None, Summary::of(bytes as i64));
        self.record(
            Metric::RecordAge,
            partition,
            None,
            Summary::repeated(age_ms, records),
        );
    }

    fn committed(&self, partition: &TopicPartition, records: u64, age_ms: i64) {
        self.record(
            Metric::ReplicationLatency,
            partition,
            None,
            Summary::repeated(age_ms, records),
        );
    }
}

fn exact_flow(flow: crate::Flow, is_enabled: bool) -> Result<Flow, klamm_connect::Error> {
    // Other aliases only rename MirrorMaker's copies, and would be the same for both directions.
    let [source, target] = flow.clusters.clone();
    let flow = crate::Flow {
        source,
        target,
        ..flow
    };
    Ok(Flow {
        settings: settings(&flow, is_enabled)?,
        source_client: flow.admin_config(Side::Source)?,
        target_client: flow.admin_config(Side::Target)?,
        bandwidth: flow.bandwidth()?,
        source: flow.source,
        target: flow.target,
        topics: flow.topics,
        groups: flow.groups,
        topic_configs: flow.topic_configs,
    })
}

fn settings(flow: &crate::Flow, is_enabled: bool) -> Result<Settings, klamm_connect::Error> {
    let config = &flow.config;
    let given = flow.config.settings();
    if let Some(name) = given
        .keys()
        .find(|name| name.starts_with(PREFIX) && !NAMES.contains(&name.as_str()))
    {
        let message = format!(
            "unknown setting {name}; exact mirrors support {}",
            NAMES.join(", ")
        );
        return Err(klamm_connect::Error::config(message));
    }

    // MirrorMaker's switches apply, but its long default intervals do not.
    let interval = |name: &str, default: Option<Duration>| {
        let is_given = given.contains_key(&format!("{name}.interval.seconds"));
        flow.interval(name).map(|interval| {
            if is_given {
                interval
            } else {
                interval.and(default)
            }
        })
    };

    let defaults = Settings::default();
    let offsets_interval_ms = config.get::<Option<u32>>(OFFSETS_INTERVAL)?;
    Ok(Settings {
        is_enabled,
        codec: config
            .get::<Option<String>>(COMPRESSION)?
            .as_deref()
            .map_or(Ok(defaults.codec), codec)?,
        follows_deletion: config.get(FOLLOW_DELETION)?,
        follows_truncation: config
            .get::<Option<bool>>(FOLLOW_TRUNCATION)?
            .unwrap_or(defaults.follows_truncation),
        // MirrorMaker's default of 2 does not apply. Without the setting, the mirror chooses for each topic.
        replication_factor: given
            .contains_key("replication.factor")
            .then(|| config.get("replication.factor"))
            .transpose()?,
        offsets_interval: offsets_interval_ms.map_or(defaults.offsets_interval, |ms| {
            Duration::from_millis(ms.max(1).into())
        }),
        // The search for topics and groups cannot be switched off, so `None` falls back to the default.
        topics_interval: interval("refresh.topics", None)?.unwrap_or(defaults.topics_interval),
        groups_interval: interval("refresh.groups", None)?.unwrap_or(defaults.groups_interval),
        configs_interval: interval("sync.topic.configs", defaults.configs_interval)?,
        acls_interval: interval("sync.topic.acls", defaults.acls_interval)?,
    })
}

fn codec(name: &str) -> Result<Codec, klamm_connect::Error> {
    let unknown = || {
        klamm_connect::Error::invalid_value(
            COMPRESSION,
            name,
            "use none, gzip, snappy, lz4 or zstd",
        )
    };
    Compression::from_name(name.trim())
        .map(Codec::new)
        .ok_or_else(unknown)
}
