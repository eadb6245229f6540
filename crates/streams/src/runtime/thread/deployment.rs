//! A stream thread's part in deployments, with which Klamm's coordinator helps.
//!
//! The thread asks for the help with client tags, and the coordinator answers with status codes of its own.
//! Apache Kafka stores the tags and sends no such status; the thread then behaves as Java's does.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::Ordering;

use klamm_client::{StreamsStatus, StreamsTask};
use tokio::time::Instant;

use super::StreamThread;
use crate::limits::COPY_REPORT_INTERVAL;
use crate::runtime::lookup::Role;
use crate::runtime::watermarks;
use crate::task::TaskId;

// The coordinator's `streams/tags.rs` says what each tag means.
const SUBTOPOLOGIES: &str = "klamm.subtopologies";
const START: &str = "klamm.start";
const THREADS: &str = "klamm.threads";
const REJOINS: &str = "klamm.rejoins";
const MAY_BE_OLDER: &str = "klamm.may.be.older";
const LEAVING: &str = "klamm.leaving";

const STALE_TOPOLOGY: StreamsStatus = StreamsStatus::Other(0);
const HELPS: StreamsStatus = StreamsStatus::Other(100);
const TASKS_PENDING: StreamsStatus = StreamsStatus::Other(101);
const HANDED_OVER: StreamsStatus = StreamsStatus::Other(102);

#[derive(Default)]
pub(super) struct Deployment {
    /// Whether this thread, or one that it replaces, has been a member.
    pub has_joined: bool,
    /// Whether the thread has been running. Tasks that come later do not make it unready.
    pub has_run: bool,
    /// The offset sums of the checkpoints in the state directory.
    pub saved_offsets: BTreeMap<StreamsTask, i64>,
    /// Tasks that exist only for an input that a newer version has added. They have nothing to do here.
    pub without_input: BTreeSet<TaskId>,
    /// The conditions that the coordinator has last reported.
    statuses: Vec<StreamsStatus>,
    is_leaving: bool,
    reported_at: Option<Instant>,
}

impl Deployment {
    fn has(&self, status: StreamsStatus) -> bool {
        self.statuses.contains(&status)
    }

    /// Returns whether the group has a newer topology than this thread.
    pub(super) fn is_stale(&self) -> bool {
        self.has(STALE_TOPOLOGY)
    }

    /// Returns whether the thread is not ready although it runs all that it has: its first tasks are still on
    /// their way.
    pub(super) fn awaits_first_tasks(&self) -> bool {
        !self.has_run && self.has(TASKS_PENDING)
    }

    /// Returns whether the thread has asked others to take its tasks, and has nothing more to wait for.
    pub(super) fn has_handed_over(&self) -> bool {
        self.is_leaving && (self.has(HANDED_OVER) || !self.has(HELPS))
    }
}

impl StreamThread {
    /// Returns the application's client tags, and those that ask for the coordinator's help.
    pub(super) fn tags(&self) -> BTreeMap<String, String> {
        let config = &self.application.config;
        let subtopologies: Vec<_> = self.plan.0.keys().map(i32::to_string).collect();
        let own = [
            (SUBTOPOLOGIES, Some(subtopologies.join(","))),
            (START, Some(self.application.start_id.to_string())),
            (watermarks::TAG, watermarks::tag(&self.plan, config)),
            (THREADS, Some(config.stream_threads.to_string())),
            (
                REJOINS,
                self.deployment.has_joined.then(|| true.to_string()),
            ),
            (
                MAY_BE_OLDER,
                config.allows_older_topology.then(|| true.to_string()),
            ),
        ];

        let own = own
            .into_iter()
            .filter_map(|(key, value)| Some((key.to_owned(), value?)));
        config.tags.clone().into_iter().chain(own).collect()
    }

    /// Takes the conditions that the coordinator reports, and logs the new ones.
    pub(super) fn note_statuses(&mut self, conditions: &[(StreamsStatus, String)]) {
        for (status, detail) in conditions
            .iter()
            .filter(|(status, _)| !self.deployment.has(*status))
        {
            match *status {
                HELPS => {}
                STALE_TOPOLOGY => tracing::warn!(
                    thread = self.name,
                    "the group has a newer topology, whose added stores and topics this instance does not \
                     process; finish the deployment, or stop all instances and run \
                     `klamm streams reset APPLICATION --topology-only --execute` to stay with this version"
                ),
                _ => tracing::info!(
                    thread = self.name,
                    ?status,
                    detail,
                    "the group coordinator reports a status in its heartbeat response"
                ),
            }
        }

        self.deployment.statuses = conditions.iter().map(|(status, _)| *status).collect();
        self.last.report = None;
    }

    /// Notes that the thread has an assignment, and so is a member.
    pub(super) fn note_membership(&mut self) {
        if std::mem::replace(&mut self.deployment.has_joined, true) {
            return;
        }

        if let Some(member) = &self.member {
            member.add_tag(REJOINS, "true");
        }
        if !self.deployment.has(HELPS) && self.number == 1 {
            tracing::info!(
                "the group coordinator is not Klamm 0.2 or later: topology changes require stopping all instances, \
                 tasks are moved without warm-up, and a killed instance gets its tasks back only after its session \
                 expires"
            );
        }
    }

    /// Tells the coordinator that the instance is about to close, and how far the thread's copies are.
    pub(super) fn inform_coordinator(&mut self) {
        if !self.deployment.is_leaving && self.application.is_leaving.load(Ordering::Relaxed) {
            self.deployment.is_leaving = true;
            self.last.report = None;
            if let Some(member) = &self.member
                && self.deployment.has(HELPS)
            {
                member.add_tag(LEAVING, "true");
                member.announce_tags();
            }
        }

        let is_due = self
            .deployment
            .reported_at
            .is_none_or(|at| at.elapsed() >= COPY_REPORT_INTERVAL);
        if is_due && self.deployment.has(HELPS) {
            self.deployment.reported_at = Some(Instant::now());
            self.report_offsets();
        }
    }

    /// Reports the state on disk, and to Klamm's coordinator the progress of standby and warm-up tasks too.
    pub(super) fn report_offsets(&self) {
        let Some(member) = &self.member else { return };
        let mut reached = self.deployment.saved_offsets.clone();
        if self.deployment.has(HELPS) {
            let mut ends = BTreeMap::new();
            // A follower without a role has yet to look up where its changelogs end.
            let followers = self.restorer.followers.iter();
            for (&task, follower) in
                followers.filter(|(task, _)| self.restorer.role(**task) == Some(Role::Standby))
            {
                let id = (task.subtopology.to_string(), task.partition);
                let sum: i64 = follower
                    .stores
                    .slots
                    .iter()
                    .map(|store| store.offset.get())
                    .sum();
                ends.insert(id.clone(), sum + self.restorer.lag(task));
                reached.insert(id, sum);
            }
            member.set_task_end_offsets(ends);
        }
        member.set_task_offsets(reached);
    }
}
