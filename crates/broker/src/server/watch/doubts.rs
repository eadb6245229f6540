//! Doubts whether another broker can be reached, in the time before the controller has fenced it.
//!
//! A cut-off broker sends its clients away by its own clock. If it was the active controller too, its leaders
//! move only after an election, which may be later. Answers to franz-go wait for that while the doubt lasts.
//!
//! An unanswered knock or a lost controller begins a doubt. The first dial that gets an answer ends it, so a
//! broker that is only busy or paused is unverified for one round trip.

use std::sync::Arc;
use std::time::Duration;

use tokio::time::sleep;

use crate::broker::Broker;
use crate::environment::TaskThread;
use crate::limits::DOUBT_DIALS_MAX;
use crate::peers::{Reach, reach};

/// Doubts each broker that ceases to be the active controller. Ends with the node.
pub(super) async fn follow_controller(broker: Arc<Broker>) {
    let mut active = broker.controller().active_controller();
    let mut known_id = None;
    loop {
        let active_id = active
            .borrow_and_update()
            .as_ref()
            .map(|controller| controller.node_id);
        let former_id = std::mem::replace(&mut known_id, active_id);
        if let Some(id) = former_id.filter(|id| Some(*id) != active_id && *id != broker.node_id()) {
            begin(&broker, id);
        }
        if active.changed().await.is_err() {
            return;
        }
    }
}

/// Doubts a broker until its port answers, it is fenced, or the controller has evidently decided to keep it.
pub(super) fn begin(broker: &Arc<Broker>, other_id: i32) {
    let is_wanted = broker.roles().broker && broker.config().klamm_cut_off_detection_enable;
    if !is_wanted || broker.peer_address(other_id).is_none() || !broker.replicas().doubt(other_id) {
        return;
    }

    let doubting = broker.clone();
    broker
        .environment()
        .spawn(TaskThread::Watch, move || async move {
            dial_until_answered(&doubting, other_id).await;
            doubting.replicas().end_doubt(other_id);
        });
}

async fn dial_until_answered(broker: &Broker, other_id: i32) {
    let limit = Duration::from_millis(broker.config().klamm_cut_off_timeout_ms as u64) / 3;
    for _ in 0..DOUBT_DIALS_MAX {
        let Some((host, port)) = broker.peer_address(other_id) else {
            return;
        };
        // A dial that fails at once must not shorten the doubt.
        let turn = sleep(limit);
        if reach(broker.environment(), &host, port, limit).await != Reach::Silent {
            return;
        }
        turn.await;
    }
}
