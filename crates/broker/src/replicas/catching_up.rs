//! Before a planned hand-over, the followers get a moment to fetch what was acknowledged with `acks=1`.

use std::sync::Arc;
use std::time::Duration;

use futures_util::future::join;
use klamm_metadata::partition::Partition as Registration;
use klamm_protocol::extensions::report_health_request::LaggingFollowers;
use tokio::time::{Instant, sleep};

use super::Replicas;
use super::partition::Partition;
use crate::environment::TaskThread;
use crate::limits::{ANNOUNCED_HOLD_MS, HAND_OVER_CATCH_UP_MS_MAX, HAND_OVER_LOOK_MS};

/// Waits until the in-sync followers have all acknowledged records, and returns those that still lack some after
/// the time for that. Call it while the hand-over is held.
pub(crate) async fn wait_for_followers(replicas: &Replicas) -> Vec<LaggingFollowers> {
    hurry_relay(replicas);
    let mut behind = replicas.hosted().partitions().cloned().collect();
    join(keep_lagging(&mut behind), drain_if_paused(replicas)).await;

    let lagging = behind.iter().map(|partition| LaggingFollowers {
        topic_id: partition.topic_id(),
        partition_index: partition.index(),
        broker_ids: partition.early_acks().lagging_followers(),
    });
    lagging
        .filter(|lagging| !lagging.broker_ids.is_empty())
        .collect()
}

/// Gives the followers their time, and then takes those out of the ISR that still lack acknowledged records, so that
/// the controller chooses another successor. Call it while the partitions are handed over.
pub(crate) async fn leave_only_complete_followers(
    replicas: &Replicas,
    mut partitions: Vec<Arc<Partition>>,
) {
    hurry_relay(replicas);
    keep_lagging(&mut partitions).await;
    for partition in &partitions {
        if let Some(proposal) = partition.early_acks().leave_lagging_followers_behind() {
            replicas.isr_changes().propose(partition.clone(), proposal);
        }
    }

    keep_lagging(&mut partitions).await;
    if let Some(first) = partitions.first() {
        tracing::warn!(
            "handing over leadership of {}-{} and {} more partitions although their followers lack acknowledged \
             records; records written with acks=1 may be lost",
            first.topic(),
            first.index(),
            partitions.len() - 1
        );
    }
}

/// Waits a moment for the in-sync followers, and keeps the partitions in which one still lacks acknowledged records.
async fn keep_lagging(partitions: &mut Vec<Arc<Partition>>) {
    keep_behind(partitions, |partition| {
        !partition.early_acks().lagging_followers().is_empty()
    })
    .await;
}

/// While appends are paused, the followers can also get the records that are not acknowledged yet. This waits a moment
/// for that, so that the broker has nothing to truncate when it follows.
async fn drain_if_paused(replicas: &Replicas) {
    if !replicas.node().condition().hand_over().are_appends_paused() {
        return;
    }

    let mut partitions = replicas.hosted().partitions().cloned().collect();
    keep_behind(&mut partitions, |partition| {
        partition.leadership().has_followers()
            && partition.high_watermark() < partition.log().log_end_offset()
    })
    .await;
}

/// Waits until no partition is behind, or the time for catching up is over. Keeps those that still are.
async fn keep_behind(partitions: &mut Vec<Arc<Partition>>, is_behind: fn(&Partition) -> bool) {
    let deadline = Instant::now() + Duration::from_millis(HAND_OVER_CATCH_UP_MS_MAX);
    loop {
        partitions.retain(|partition| is_behind(partition));
        if partitions.is_empty() || Instant::now() >= deadline {
            return;
        }
        sleep(Duration::from_millis(HAND_OVER_LOOK_MS)).await;
    }
}

/// Whether the controller has announced an election, by a change of nothing but the partition's epoch.
pub(super) fn is_announcement(before: &Registration, after: &Registration) -> bool {
    before.partition_epoch < after.partition_epoch
        && before.leader_epoch == after.leader_epoch
        && before.isr == after.isr
        // A controller of release 0.3.0 erases the history with every change.
        && (after.history == before.history || after.history.dropped.is_empty())
        && *after
            == Registration {
                partition_epoch: after.partition_epoch,
                history: after.history.clone(),
                ..before.clone()
            }
}

/// Acknowledges only the committed records of these partitions, until the election has had its time.
pub(super) fn prepare_announced_hand_over(
    replicas: &Arc<Replicas>,
    partitions: Vec<Arc<Partition>>,
) {
    if partitions.is_empty() || !replicas.node().config().klamm_step_down_enable {
        return;
    }
    for partition in &partitions {
        partition.early_acks().begin_announcement();
    }

    let replicas = replicas.clone();
    replicas
        .node()
        .clone()
        .environment()
        .spawn(TaskThread::Control, move || async move {
            let held = sleep(Duration::from_millis(ANNOUNCED_HOLD_MS));
            leave_only_complete_followers(&replicas, partitions.clone()).await;
            held.await;
            for partition in &partitions {
                partition.early_acks().end_announcement();
            }
            replicas.node().condition().hand_over().wake();
        });
}

/// Prepares the hand-over that follows if a proposal completes a reassignment, and takes this broker's replica away.
pub(super) async fn prepare_completion(replicas: &Arc<Replicas>, proposed: Vec<Arc<Partition>>) {
    let node = replicas.node();
    let mut leaving = proposed;
    leaving.retain(|partition| {
        let image = node.image();
        let state = image
            .topics
            .partition(super::replication::key_of(partition));
        state.is_some_and(|state| state.removing_replicas.contains(&node.node_id()))
    });

    if leaving.is_empty() || !node.config().klamm_step_down_enable {
        return;
    }
    prepare_announced_hand_over(replicas, leaving.clone());
    keep_lagging(&mut leaving).await;
}

fn hurry_relay(replicas: &Replicas) {
    if let Some(relay) = replicas.relay() {
        relay.hurry();
    }
}
