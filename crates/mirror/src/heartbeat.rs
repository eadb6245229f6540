//! `MirrorHeartbeatConnector`. It runs even for a flow that is not enabled, so that the opposite flow has
//! heartbeats to copy.

use klamm_connect::config::{Config, ConfigDef, Settings};
use klamm_connect::data::Map;
use klamm_connect::{
    Error, SourceConnector, SourceConnectorContext, SourceRecord, SourceTask, SourceTaskContext,
    now_ms,
};

use crate::connector::{Periodic, ensure_internal_topic, internal_record};
use crate::{Flow, Heartbeat, ReplicationPolicy, Side, settings, source_offsets};

const SOURCE_KEY: &str = "sourceClusterAlias";
const TARGET_KEY: &str = "targetClusterAlias";

pub(crate) struct MirrorHeartbeat(Flow);

impl SourceConnector for MirrorHeartbeat {
    type Task = HeartbeatTask;

    fn config() -> ConfigDef {
        settings::heartbeat()
    }

    async fn start(config: Config, _: SourceConnectorContext) -> Result<Self, Error> {
        let flow = Flow::new(config.settings())?;
        if flow.is_on("emit.heartbeats.enabled") {
            ensure_internal_topic(
                &flow,
                Side::Target,
                ReplicationPolicy::HEARTBEATS,
                "heartbeats",
            )
            .await?;
        }
        Ok(Self(flow))
    }

    async fn task_configs(&self, _: usize) -> Result<Vec<Settings>, Error> {
        Ok(Vec::from_iter(
            self.0
                .interval("emit.heartbeats")?
                .map(|_| self.0.config.settings().clone()),
        ))
    }

    async fn alter_offsets(_: &Settings, offsets: &[(Map, Option<Map>)]) -> Result<bool, Error> {
        source_offsets::check(offsets, &[SOURCE_KEY, TARGET_KEY], 0)
    }
}

pub(crate) struct HeartbeatTask {
    flow: Flow,
    timer: Periodic,
}

impl SourceTask for HeartbeatTask {
    async fn start(config: Config, _: SourceTaskContext) -> Result<Self, Error> {
        let flow = Flow::new(config.settings())?;
        Ok(Self {
            timer: Periodic::new(&flow, "emit.heartbeats")?,
            flow,
        })
    }

    async fn poll(&mut self) -> Result<Vec<SourceRecord>, Error> {
        self.timer.due().await;
        self.timer.done(Ok(()));

        let beat = Heartbeat {
            source: self.flow.source.clone(),
            target: self.flow.target.clone(),
            timestamp_ms: now_ms(),
        };
        let partition = Map::from([
            (SOURCE_KEY, beat.source.as_str().into()),
            (TARGET_KEY, beat.target.as_str().into()),
        ]);
        Ok(vec![internal_record(
            ReplicationPolicy::HEARTBEATS,
            beat.encode(),
            partition,
            beat.timestamp_ms,
        )])
    }
}
