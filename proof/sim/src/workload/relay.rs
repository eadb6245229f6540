//! Relayed topics: the brokers' racks, an operator who switches the relay off and on, and the checks of what the store
//! carries and keeps.

use std::collections::BTreeMap;

use klamm_broker::Observer;
use klamm_client::{AlterConfig, ConfigChange, ConfigResource, Uuid};
use klamm_layout::objects::relay_folder;

use super::admin::Admin;
use super::{TOPICS, Workload, eventually};
use crate::store::Store;
use crate::suite::Suite;

const RELAY: &str = "klamm.replication.relay";
/// A healthy store carries at least this share of the bytes between racks. The first beats go directly.
const RELAYED_PERCENT_MIN: u64 = 80;

/// The judge of a run in which only the store may fail.
pub(crate) struct RelayWatch {
    workload: Workload,
    is_store_healthy: bool,
}

impl Workload {
    /// Returns a node's rack. Two of five brokers share one, and in some runs two of three.
    pub(crate) fn rack_settings(&self, node: usize) -> Option<String> {
        let racks = if self.dice_of_run("racks").percent(25) {
            2
        } else {
            3
        };
        self.is_relayed
            .then(|| format!("broker.rack=zone-{}", node % racks))
    }

    /// Returns the setting that makes a topic relayed; none in other runs.
    pub(super) fn relayed_topic(&self) -> BTreeMap<String, String> {
        self.is_relayed
            .then(|| (RELAY.to_owned(), "true".to_owned()))
            .into_iter()
            .collect()
    }

    /// Heals the store in half of the calm runs.
    pub(crate) fn watch_relay(&self) -> RelayWatch {
        let is_store_healthy = self.is_calm && self.dice_of_run("healthy store").percent(50);
        self.store
            .iter()
            .filter(|_| is_store_healthy)
            .for_each(Store::heal);
        RelayWatch {
            workload: self.clone(),
            is_store_healthy,
        }
    }
}

impl RelayWatch {
    /// Checks a run in which nothing but the store has failed.
    pub(crate) fn judge_calm(&self, nodes: &[Observer]) -> Result<(), String> {
        if self.workload.suite == Suite::Relay && nodes.iter().any(|node| node.isr_shrinks() > 0) {
            return Err("an ISR has shrunk, and only the store has failed".to_owned());
        }
        let counts = nodes
            .iter()
            .flat_map(|node| TOPICS.map(|topic| node.relayed_and_direct_bytes(topic)));
        let (relayed, direct) = counts.fold((0, 0), |sum, (relayed, direct)| {
            (sum.0 + relayed, sum.1 + direct)
        });
        self.workload.trace.note(format_args!(
            "{relayed} bytes were relayed, and {direct} went directly"
        ));
        match self.is_store_healthy && relayed * 100 <= (relayed + direct) * RELAYED_PERCENT_MIN {
            true => Err(format!(
                "a healthy store has carried {relayed} bytes, and {direct} went directly"
            )),
            false => Ok(()),
        }
    }
}

/// Switches the relay of a topic now and then, until the workload stops.
pub(super) async fn switch(workload: Workload) {
    let Some(admin) = Admin::open(&workload) else {
        return;
    };
    loop {
        workload.pause(6000).await;
        if workload.is_stopping() {
            return;
        }
        let (topic, is_on) = (*workload.dice.pick(&TOPICS), workload.dice.percent(65));
        let change = AlterConfig {
            name: RELAY.to_owned(),
            change: ConfigChange::Set(is_on.to_string()),
        };
        let altered = admin
            .client()
            .alter_configs(&[(ConfigResource::topic(topic), vec![change])], false)
            .await;
        workload.trace.note(format_args!(
            "{topic} gets {RELAY}={is_on}: {}",
            altered.is_ok()
        ));
    }
}

/// Waits until the relay has removed all its objects, and checks that it has left those of a cluster with the same id.
pub(super) async fn audit(workload: &Workload, store: &Store) -> Result<(), String> {
    let admin = Admin::open(workload).ok_or("no client")?;
    let cluster_id = admin
        .client()
        .describe_cluster(false)
        .await
        .map_err(|error| error.to_string())?
        .cluster_id;
    let folder = relay_folder(&cluster_id);
    let strangers = format!("{folder}/{}/slot/1", Uuid::from_u128(7 << 100));
    store.place(&strangers);
    eventually(workload, async || {
        let keys = store.keys();
        match keys
            .iter()
            .find(|key| key.starts_with(&folder) && **key != strangers)
        {
            Some(key) => Err(format!("{key} stays in the store")),
            None if !keys.contains(&strangers) => {
                Err("an object of another cluster was removed".to_owned())
            }
            None => Ok(()),
        }
    })
    .await
}
