//! A replication throttle on the topics of the clients. It is so low that replicas outside the ISR stay there until it is lifted.

use std::time::Duration;

use klamm_client::{AlterConfig, ConfigChange, ConfigResource};

use super::admin::{Admin, all_done};
use super::{TOPICS, Workload, eventually};

const BYTES_PER_SECOND: u64 = 500;

impl Workload {
    /// Sets the throttle of leaders, and in half of the runs that of followers too.
    pub(crate) async fn throttle_replication(&self) -> Result<(), String> {
        let mut changes = vec![rates(BYTES_PER_SECOND)];
        let mut replicas = vec![set("leader.replication.throttled.replicas", "*")];
        if self.dice_of_run("throttled followers").percent(50) {
            replicas.push(set("follower.replication.throttled.replicas", "*"));
        }
        changes.extend(TOPICS.map(|topic| (ConfigResource::topic(topic), replicas.clone())));
        self.alter(&changes).await?;

        // Brokers learn of a change after it is answered.
        tokio::time::sleep(Duration::from_secs(1)).await;
        self.checks.expect_throttle(Some(BYTES_PER_SECOND));
        Ok(())
    }

    pub(crate) async fn lift_throttle(&self) -> Result<(), String> {
        self.checks.expect_throttle(None);
        self.alter(&[rates(i64::MAX as u64)]).await
    }

    async fn alter(&self, changes: &[(ConfigResource, Vec<AlterConfig>)]) -> Result<(), String> {
        let admin = Admin::open(self).ok_or("no client")?;
        eventually(self, async || {
            all_done(admin.client().alter_configs(changes, false).await)
        })
        .await
    }
}

fn rates(bytes_per_second: u64) -> (ConfigResource, Vec<AlterConfig>) {
    let rate = bytes_per_second.to_string();
    let settings = vec![
        set("leader.replication.throttled.rate", &rate),
        set("follower.replication.throttled.rate", &rate),
    ];
    (ConfigResource::broker(None), settings)
}

fn set(name: &str, value: &str) -> AlterConfig {
    AlterConfig {
        name: name.to_owned(),
        change: ConfigChange::Set(value.to_owned()),
    }
}
