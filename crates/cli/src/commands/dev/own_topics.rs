//! The topics in which the registry and the worker keep their state.

use std::collections::BTreeMap;
use std::time::Duration;

use klamm_client::{
    Admin, AdminError, AlterConfig, CompactedLogError, ConfigChange, ConfigResource, ErrorCode,
    Uuid,
};
use klamm_connect::config::Settings;
use klamm_operations::migration::SCHEMAS_TOPIC;

use crate::terminal::failure::note;

const LOOK_INTERVAL: Duration = Duration::from_millis(500);

/// The worker's settings that name its topics, with their defaults.
const OF_WORKER: [(&str, &str); 3] = [
    ("config.storage.topic", "connect-configs"),
    ("offset.storage.topic", "connect-offsets"),
    ("status.storage.topic", "connect-status"),
];

pub(super) struct OwnTopics<'a> {
    admin: &'a Admin,
    names: Vec<&'a str>,
}

/// The id of each topic, by its name. `None` if it does not exist.
pub(super) type Ids = BTreeMap<String, Option<Uuid>>;

impl<'a> OwnTopics<'a> {
    pub(super) fn new(admin: &'a Admin, worker: &'a Settings) -> Self {
        let of_worker =
            OF_WORKER.map(|(setting, default)| worker.get(setting).map_or(default, String::as_str));
        Self {
            admin,
            names: [SCHEMAS_TOPIC].into_iter().chain(of_worker).collect(),
        }
    }

    /// Turns compaction on where it is off. Any client can create a missing topic with the broker's defaults, and the
    /// service would refuse to start with it. That refusal also reports a failure here.
    pub(super) async fn compact(&self) {
        for name in &self.names {
            let checked = self.admin.check_compacted(name).await;
            let Err(CompactedLogError::NotCompacted(policy)) = checked else {
                continue;
            };

            note(&format!(
                "topic {name} has cleanup.policy={policy}, which would lose the state that a service stores in it; \
                 changing the policy to compact"
            ));
            let change = AlterConfig {
                name: "cleanup.policy".to_owned(),
                change: ConfigChange::Set("compact".to_owned()),
            };
            let changes = [(ConfigResource::topic(*name), vec![change])];
            let _ = self.admin.alter_configs(&changes, false).await;
        }
    }

    /// Returns the ids. A topic that cannot be described just now is left out.
    pub(super) async fn present(&self) -> Result<Ids, AdminError> {
        let described = self.admin.describe_topics(&self.names).await?;
        let ids = described
            .into_iter()
            .filter_map(|(name, topic)| match topic {
                Ok(topic) => Some((name, Some(topic.id))),
                Err(refusal) if refusal.code == ErrorCode::UNKNOWN_TOPIC_OR_PARTITION => {
                    Some((name, None))
                }
                Err(_) => None,
            });
        Ok(ids.collect())
    }

    /// Returns a topic that is gone, or is another one than `before`.
    pub(super) async fn deleted(&self, before: &Ids) -> Option<String> {
        let mut now = self.present().await.ok()?.into_iter();
        let is_other =
            |name: &String, id: &Option<Uuid>| before.get(name).is_some_and(|known| known != id);
        let (name, _) = now.find(|(name, id)| id.is_none() || is_other(name, id))?;
        Some(name)
    }

    /// Waits until [`OwnTopics::deleted`] returns a topic.
    pub(super) async fn deletion(&self, before: &Ids) -> String {
        loop {
            tokio::time::sleep(LOOK_INTERVAL).await;
            if let Some(name) = self.deleted(before).await {
                return name;
            }
        }
    }
}
