//! `MirrorCheckpointConnector`: finds the groups that read copied topics, and deals them out to tasks.

mod groups;
mod history;
mod store;
mod task;

use klamm_client::Admin;
use klamm_connect::config::{Config, ConfigDef, Report, Settings};
use klamm_connect::data::Map;
use klamm_connect::{Background, Error, SourceConnector, SourceConnectorContext};
use tokio::sync::watch;

pub(crate) use self::groups::{
    CommittedOffsets, committed_offsets, consumer_groups, group_refusal,
};
pub use self::groups::{GroupSync, sync_group};
pub use self::history::SyncHistory;
pub use self::store::Checkpoints;
use crate::connector::{Periodic, deal, ensure_internal_topic};
use crate::{Flow, Side, settings, source_offsets};

const ASSIGNED: &str = "task.assigned.groups";

pub(crate) struct MirrorCheckpoint {
    flow: Flow,
    groups: watch::Sender<Vec<String>>,
    _refreshing: Option<Background>,
}

impl SourceConnector for MirrorCheckpoint {
    type Task = task::CheckpointTask;

    fn config() -> ConfigDef {
        settings::checkpoint()
    }

    async fn start(config: Config, context: SourceConnectorContext) -> Result<Self, Error> {
        let flow = Flow::new(config.settings())?;
        // A connector without groups gets no tasks, and so stays idle.
        if !flow.is_on("enabled") || !has_checkpoints(&flow) {
            return Ok(Self {
                flow,
                groups: watch::Sender::default(),
                _refreshing: None,
            });
        }

        ensure_internal_topic(
            &flow,
            Side::Target,
            &flow.checkpoints_topic(),
            /* kind */ "checkpoints",
        )
        .await?;

        let source = flow.admin(Side::Source)?;
        let mut timer = Periodic::new(&flow, "refresh.groups")?;
        let groups = watch::Sender::new(find_groups(&flow, &source).await?);
        // A new timer is due at once. The search above counts as its first run.
        timer.done(Ok(()));

        let own_flow = flow.clone();
        let known = groups.clone();
        let refreshing = Background::spawn(Box::pin(async move {
            loop {
                timer.due().await;
                let refreshed = find_groups(&own_flow, &source).await;
                if let Ok(found) = &refreshed
                    && known.send_replace(found.clone()) != *found
                {
                    context.request_task_reconfiguration();
                }
                // After a failure the known groups stay. The timer logs it, and is due again soon.
                timer.done(refreshed.map(drop));
            }
        }));

        Ok(Self {
            flow,
            groups,
            _refreshing: Some(refreshing),
        })
    }

    async fn task_configs(&self, max_tasks: usize) -> Result<Vec<Settings>, Error> {
        Ok(deal(&self.flow, ASSIGNED, &self.groups.borrow(), max_tasks))
    }

    async fn validate(config: &Settings, report: &mut Report) {
        let is_off = |name: &str| config.get(name).is_some_and(|value| value == "false");
        for (name, lack) in [
            (
                "emit.checkpoints.enabled",
                "with emit.checkpoints.enabled set to false",
            ),
            ("emit.offset-syncs.enabled", "without offset syncs"),
        ] {
            if is_off(name) && !is_off("enabled") {
                report.error(name, format!("MirrorCheckpointConnector can't run {lack}"));
            }
        }
    }

    async fn alter_offsets(_: &Settings, offsets: &[(Map, Option<Map>)]) -> Result<bool, Error> {
        source_offsets::check(offsets, &["group", "topic", "partition"], 0)
    }
}

fn has_checkpoints(flow: &Flow) -> bool {
    flow.is_on("emit.offset-syncs.enabled")
        && matches!(flow.interval("emit.checkpoints"), Ok(Some(_)))
}

/// Returns the groups that read a copied topic. A group whose offsets cannot be listed is kept, so
/// that its task reports the problem.
async fn find_groups(flow: &Flow, source: &Admin) -> Result<Vec<String>, Error> {
    let mut groups = consumer_groups(flow, source).await?;
    groups.retain(|group| group_refusal(flow, group).is_none());

    let mut listed = committed_offsets(source, &groups).await;
    listed.retain(|_, found| {
        !found.as_ref().is_ok_and(|offsets| {
            offsets
                .keys()
                .all(|partition| !flow.topics.allows(&partition.topic))
        })
    });
    Ok(listed.into_keys().collect())
}
