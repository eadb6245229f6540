//! An active controller whose disk is late resigns, so that the quorum's commits no longer wait for it.

use std::sync::Arc;
use std::time::Duration;

use klamm_controller::{Decision, Health};

use crate::broker::Broker;
use crate::condition::Verdicts;
use crate::environment::TaskThread;
use crate::limits::REPORT_MS;

/// Ends with the node.
pub(super) async fn run(broker: Arc<Broker>) {
    let mut verdicts = broker.condition().verdicts();
    while verdicts.wait_for(Verdicts::is_stale).await.is_ok() {
        let resigning = broker.clone();
        broker
            .environment()
            .spawn(TaskThread::Control, move || resign_if_alone_late(resigning));
        let _ = verdicts.wait_for(|verdicts| !verdicts.is_stale()).await;
    }
}

/// If other disks are late too, an election would only add its own slow writes.
async fn resign_if_alone_late(broker: Arc<Broker>) {
    // Reports may have waited for this thread.
    tokio::time::sleep(Duration::from_millis(REPORT_MS)).await;

    let own_id = broker.node_id();
    let is_shared = broker.controller().decide(move |controller, _| Decision {
        records: Vec::new(),
        response: controller.is_another_broker_late(own_id),
    });

    let is_alone_late = is_shared.await == Ok(false);
    let is_still_late = broker.condition().verdicts().borrow().metadata_disk >= Health::Ailing;
    if is_alone_late && is_still_late && broker.config().klamm_step_down_enable {
        broker.controller().resign().await;
    }
}
