//! Makes the jobs that run here match the config topic and the assignment.
//!
//! A job's old run has ended, or was cancelled after `task.shutdown.graceful.timeout.ms`, before its next one
//! starts.
//!
//! A job is a connector or one of its tasks.

use std::collections::BTreeMap;
use std::sync::Arc;

use tokio::time::{Instant, timeout_at};

use super::{Herder, Refusal, RunningJob};
use crate::job::{Job, Jobs};
use crate::store::statuses::{JobState, Status};

#[derive(Default)]
pub(super) struct RunningJobs {
    runners: BTreeMap<Job, RunningJob>,
    is_closed: bool,
}

/// A job to end, and the state to report then; `None` deletes its status.
type JobToStop = (Job, Option<JobState>);

impl Herder {
    /// Reconciles after every change; never returns.
    pub(crate) async fn follow_changes(self: &Arc<Self>) {
        let mut configs = self.configs.subscribe();
        let mut role = self.role.subscribe();
        loop {
            self.apply_log_levels();
            self.reconcile().await;
            tokio::select! {
                _ = configs.changed() => {}
                _ = role.changed() => {}
            }
        }
    }

    pub(crate) fn apply_log_levels(&self) {
        self.loggers.lock().follow(&self.configs.state());
    }

    /// Runs in a task of its own, so that a caller who gives up cannot cut a graceful stop short.
    pub(crate) async fn reconcile(self: &Arc<Self>) {
        let herder = Arc::clone(self);
        let reconciling = tokio::spawn(async move {
            let mut running = herder.running.lock().await;
            let outdated = herder.review(&mut running);
            herder.end(&mut running, outdated).await;
            herder.start_missing(&mut running);
        });
        let _ = reconciling.await;
    }

    /// Restarts a job on the worker that has it. Returns the state that it reaches.
    pub(crate) async fn restart(self: &Arc<Self>, job: &Job) -> Result<JobState, Refusal> {
        let mut running = self.running.lock().await;
        if self.owns(job) {
            self.end(
                &mut running,
                vec![(job.clone(), Some(JobState::Unassigned))],
            )
            .await;
            self.start_missing(&mut running);
        }

        let Some(mut status) = running.runners.get(job).map(|runner| runner.status.clone()) else {
            self.check_leader()?;
            return Err(Refusal::Forward(
                self.role.borrow().owners.get(job).cloned(),
            ));
        };
        drop(running);

        Ok(status
            .wait_for(|status| status.state != JobState::Unassigned)
            .await
            .map_or(JobState::Unassigned, |status| status.state))
    }

    /// Writes the status of a job again if a zombie of an earlier generation has overwritten it, or
    /// if it was lost while the brokers were unavailable. A missing status may still be in flight,
    /// so it is written only if it was missing in the `earlier` round too. Returns the jobs whose
    /// statuses are missing.
    pub(super) async fn restore_statuses(&self, earlier: &Jobs) -> Jobs {
        let generation = self.role.borrow().generation;
        let mut missing = Jobs::new();
        for (job, runner) in &self.running.lock().await.runners {
            let own = Status {
                generation,
                ..runner.status.borrow().clone()
            };
            let stored = self.statuses.state().jobs.get(job).cloned();
            let is_due = match stored {
                // The job has not reported its first state yet.
                _ if own.state == JobState::Unassigned => false,
                // Another worker's status of this generation or a later one may be that of the job's new owner.
                Some(stored) if stored.worker_id != self.id => stored.generation < generation,
                // A status that differs only in its generation is still right.
                Some(stored)
                    if (Status {
                        generation,
                        ..stored.clone()
                    }) == own =>
                {
                    false
                }
                _ => {
                    missing.insert(job.clone());
                    earlier.contains(job)
                }
            };
            if is_due {
                self.statuses.put(job, Some(own)).await;
            }
        }
        missing
    }

    /// Ends all jobs for good.
    pub(crate) async fn close(self: &Arc<Self>) {
        self.running.lock().await.is_closed = true;
        self.reconcile().await;
        self.offsets.release();
    }

    /// Passes target states on, and returns the jobs that have to end.
    fn review(&self, running: &mut RunningJobs) -> Vec<JobToStop> {
        let configs = self.configs.state();
        let mut outdated = Vec::new();
        for (job, runner) in &mut running.runners {
            let seen = std::mem::replace(&mut runner.config_offset, configs.offset);
            let is_failed = runner.status.borrow().state == JobState::Failed;
            match configs.find(job) {
                None => outdated.push((job.clone(), None)),
                Some(connector)
                    if running.is_closed
                        || !self.owns(job)
                        || connector.is_reconfigured_since(seen, job) =>
                {
                    outdated.push((job.clone(), Some(JobState::Unassigned)));
                }
                Some(connector) if connector.is_restarted_since(seen, job, is_failed) => {
                    outdated.push((job.clone(), Some(JobState::Restarting)))
                }
                Some(_) => runner.order(Some(configs.target(&job.connector))),
            }
        }
        outdated
    }

    /// Stops jobs, waits for them, and writes their last statuses.
    async fn end(&self, running: &mut RunningJobs, endings: Vec<JobToStop>) {
        // The order `None` tells a job to end. All get it before any is awaited, so they share one deadline.
        for (job, _) in &endings {
            if let Some(runner) = running.runners.get(job) {
                runner.order(None);
            }
        }

        let deadline = Instant::now() + self.settings.shutdown_timeout;
        for (job, state) in endings {
            // A restart may name a job that has not been started here.
            let Some(runner) = running.runners.remove(&job) else {
                continue;
            };
            // The timeout drops the runner, which cancels its job.
            if timeout_at(deadline, runner.ended()).await.is_err() {
                tracing::warn!(
                    "{} {job} did not stop within task.shutdown.graceful.timeout.ms and is cancelled",
                    job.kind()
                );
            }

            self.metrics.remove(&job);
            // The job may run on another worker already, whose status must not be overwritten.
            let is_elsewhere = self
                .statuses
                .state()
                .jobs
                .get(&job)
                .is_some_and(|status| status.worker_id != self.id);
            if !is_elsewhere {
                self.statuses
                    .put(&job, state.map(|state| self.status(state)))
                    .await;
            }
        }
    }

    fn start_missing(self: &Arc<Self>, running: &mut RunningJobs) {
        let configs = self.configs.state();
        for job in configs
            .jobs()
            .into_iter()
            .filter(|job| !running.is_closed && self.owns(job))
        {
            running
                .runners
                .entry(job)
                .or_insert_with_key(|job| (self.start_job)(self, job, &configs));
        }
    }
}
