//! A group that commits once and is then abandoned. Its offset must expire, whoever coordinates it by then.

use std::time::Duration;

use klamm_client::{GroupOffset, TopicPartition};
use tokio::time::sleep;

use super::admin::{Admin, all_done};
use super::{TOPICS, Workload, eventually};
use crate::suite::Suite;

const GROUP: &str = "abandoned";
/// The settings of the nodes. A minute is the shortest retention.
pub(super) const SETTINGS: [&str; 2] = [
    "offsets.retention.minutes=1",
    "offsets.retention.check.interval.ms=2000",
];
const RETENTION: Duration = Duration::from_secs(60);

impl Workload {
    /// Whether the run has such a group. It then lasts a minute longer.
    pub(super) fn abandons_a_group(&self) -> bool {
        self.suite == Suite::Policies && self.dice_of_run("abandoned").percent(25)
    }
}

pub(super) async fn prepare(admin: &Admin) -> Result<(), String> {
    let offsets = [(TopicPartition::new(TOPICS[0], 0), GroupOffset::new(0))].into();
    all_done(admin.client().alter_group_offsets(GROUP, &offsets).await)
}

pub(super) async fn audit(workload: &Workload) -> Result<(), String> {
    let admin = Admin::open(workload).ok_or("no client")?;
    sleep(RETENTION.saturating_sub(Duration::from_millis(workload.trace.now_ms()))).await;
    eventually(workload, async || {
        let offsets = admin
            .client()
            .list_group_offsets(GROUP, None)
            .await
            .map_err(|error| error.to_string())?;
        if offsets.is_empty() {
            Ok(())
        } else {
            Err(format!("the group {GROUP} keeps {offsets:?}"))
        }
    })
    .await
}
