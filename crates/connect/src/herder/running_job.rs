//! The herder's side of a job that runs on this worker.

use std::sync::Arc;

use tokio::sync::watch;

use super::Herder;
use crate::Background;
use crate::job::Job;
use crate::store::config_state::{ConfigState, TargetState};
use crate::store::statuses::Status;

/// The state that a job is to be in; `None` ends it.
pub(crate) type Order = Option<TargetState>;

/// Starts a job that the config topic has. Jobs use the herder, so the worker hands this function to it.
pub(crate) type StartJob = fn(&Arc<Herder>, &Job, &ConfigState) -> RunningJob;

pub(crate) struct RunningJob {
    /// Records of the config topic before this offset have been acted on.
    pub(crate) config_offset: i64,
    /// The status that the job reported last.
    pub(crate) status: watch::Receiver<Status>,
    pub(crate) orders: watch::Sender<Order>,
    pub(crate) task: Background,
}

impl RunningJob {
    pub(crate) fn order(&self, order: Order) {
        self.orders
            .send_if_modified(|known| std::mem::replace(known, order) != order);
    }

    /// Waits for the job to end. Dropping the future cancels the job.
    pub(crate) async fn ended(self) {
        self.task.join().await;
    }
}
