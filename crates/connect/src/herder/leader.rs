//! The work of the leader alone: writing configs, fencing zombie tasks, and housekeeping.
//!
//! With exactly-once support the leader writes in transactions under one id, so a new leader fences the old
//! one.

use ring::rand::{SecureRandom, SystemRandom};
use tokio::sync::MutexGuard;
use tokio::time::{Instant, timeout_at};

use super::{Herder, Refusal};
use crate::Error;
use crate::clients::OwnedProducer;
use crate::config::Settings;
use crate::job::{Job, Jobs};
use crate::limits::HOUSEKEEPING_INTERVAL;
use crate::store::StoreRecord;
use crate::store::config_state::{
    SessionKey, TargetState, session_key_record, task_count_record, task_records,
};
use crate::time::now_ms;
use crate::unstable::PluginKind;
use crate::worker_settings::ExactlyOnce;

#[derive(Default)]
pub(super) struct Writer {
    producer: Option<OwnedProducer>,
    /// The last rebalance in which the producer was used. After a failure only a later one proves that the
    /// worker still leads, and may fence others.
    rebalance: u64,
}

/// The exclusive right to check the config state and then write to it.
pub(crate) struct Lead<'a> {
    herder: &'a Herder,
    writer: MutexGuard<'a, Writer>,
}

impl Herder {
    /// Waits for the right to write, and for the state to be current.
    pub(crate) async fn lead(&self) -> Result<Lead<'_>, Refusal> {
        let mut writer = self.writer.lock().await;
        let rebalance = match self.check_leader() {
            Ok(rebalance) => rebalance,
            Err(refusal) => {
                writer.producer = None;
                return Err(refusal);
            }
        };

        // A new producer fences the last one. A failed write may mean that another leader has fenced this worker,
        // so it may create one only if a rebalance since its last attempt has confirmed it as the leader.
        let is_proven = std::mem::replace(&mut writer.rebalance, rebalance) < rebalance;
        if self.settings.exactly_once != ExactlyOnce::Disabled && writer.producer.is_none() {
            if !is_proven {
                // This asks for such a rebalance. Until then the leader is unknown, which `Forward(None)` says.
                if !self.role.borrow().is_rebalancing {
                    self.rejoin.notify_one();
                }
                return Err(Refusal::Forward(None));
            }

            let id = format!("connect-cluster-{}", self.settings.group);
            // `None` selects the worker's own clients. The box keeps the futures of all callers small.
            let transactional_id = Some(id.clone());
            let producer = Box::pin(self.clients(None).producer(&id, transactional_id)).await;
            writer.producer = Some(producer.inspect_err(|error| {
                tracing::error!("the leader cannot write configs: {error}")
            })?);
        }

        self.configs.refresh().await?;
        Ok(Lead {
            herder: self,
            writer,
        })
    }

    /// Returns the number of rebalances so far if this worker leads.
    pub(crate) fn check_leader(&self) -> Result<u64, Refusal> {
        let role = self.role.borrow();
        if role.is_leader {
            Ok(role.rebalances)
        } else {
            Err(Refusal::Forward(role.leader_url.clone()))
        }
    }

    /// Takes the lead after each rebalance that gives it, rotates the session key and corrects statuses.
    pub(crate) async fn keep_house(&self) {
        let mut role = self.role.subscribe();
        let mut orphans = Jobs::new();
        let mut due = Instant::now() + HOUSEKEEPING_INTERVAL;
        let mut missing = Jobs::new();
        loop {
            let is_due = Instant::now() >= due;
            if is_due {
                due = Instant::now() + HOUSEKEEPING_INTERVAL;
                missing = self.restore_statuses(&missing).await;
            }

            if let Ok(mut lead) = self.lead().await {
                if let Err(error) = lead.rotate_session_key().await {
                    tracing::warn!("cannot write a new session key, retrying: {error}");
                }
                if is_due {
                    orphans = lead.delete_orphans(&orphans).await;
                }
            }

            let _ = timeout_at(due, role.changed()).await;
        }
    }
}

impl Lead<'_> {
    pub(crate) async fn write(&mut self, entries: &[StoreRecord]) -> Result<(), Error> {
        // The producer is put back only after a success: its transaction may be open otherwise.
        let producer = self.writer.producer.take();
        let written = Box::pin(self.herder.configs.write(producer.as_deref(), entries)).await;
        written.inspect_err(|_| self.herder.rejoin.notify_one())?;
        self.writer.producer = producer;
        Ok(())
    }

    /// Commits a connector's task configs, unless it was stopped or changed after it made them.
    /// `made_at` is an offset of the config topic, which older workers and those in Java do not tell.
    pub(crate) async fn put_tasks(
        &mut self,
        name: &str,
        tasks: &[Settings],
        made_at: Option<i64>,
    ) -> Result<(), Refusal> {
        // A commit pairs the tasks with the newest settings. Old tasks would then read with the old
        // secret for a new author's transforms. The changed connector restarts, and publishes again.
        let configured_at = self.herder.connector(name)?.configured_at;
        let is_outdated = made_at.is_some_and(|made_at| made_at < configured_at);
        if is_outdated || self.herder.configs.state().target(name) == TargetState::Stopped {
            return Ok(());
        }
        Ok(self.write(&task_records(name, tasks)).await?)
    }

    /// Fences the producers of a source connector's earlier tasks, so that its present tasks may start.
    pub(crate) async fn fence(&mut self, name: &str) -> Result<(), Refusal> {
        let herder = self.herder;
        let connector = herder.connector(name)?;
        let (plugin, config) = herder.configure(&connector.settings)?;
        if !matches!(plugin.kind(), PluginKind::Source(_)) {
            return Err(Refusal::new(
                400,
                format!("Connector {name} is not a source connector"),
            ));
        }
        // New task configs set this flag, and the task count that is written below clears it.
        if !connector.needs_fencing {
            return Ok(());
        }

        // This is the count from the last fencing. Without one, no task has had a transactional producer.
        let earlier = herder
            .configs
            .state()
            .task_counts
            .get(name)
            .copied()
            .unwrap_or(0);
        // A single task fences its single predecessor when it starts.
        if (earlier, connector.tasks.len()) != (1, 1) {
            for task in 0..earlier {
                // Creating a producer with the task's transactional id fences the old one. It is dropped unused.
                let id = herder.transactional_id(&Job::task(name, task as i32));
                herder
                    .clients(Some(&config))
                    .producer(&id, Some(id.clone()))
                    .await?;
            }
        }

        Ok(self
            .write(&[task_count_record(name, connector.tasks.len())])
            .await?)
    }

    pub(crate) async fn rotate_session_key(&mut self) -> Result<(), Error> {
        let ttl_ms: i64 = self.herder.settings.config.get("inter.worker.key.ttl.ms")?;
        let created_ms = self
            .herder
            .configs
            .state()
            .session_key
            .as_ref()
            .map(|key| key.created_ms);
        let is_fresh =
            created_ms.is_some_and(|ms| ttl_ms == 0 || now_ms() < ms.saturating_add(ttl_ms));
        if is_fresh || !self.herder.role.borrow().is_sessioned {
            return Ok(());
        }

        let mut bytes = vec![0; 32];
        SystemRandom::new()
            .fill(&mut bytes)
            .map_err(|_| Error::new("the system's random number generator failed"))?;
        self.write(&[session_key_record(&SessionKey {
            bytes,
            created_ms: now_ms(),
        })])
        .await
    }

    /// Deletes the statuses that have no job, and returns this round's orphans. A deleted job's
    /// worker deletes its status once the job has ended. A status that is still there in a second
    /// round had no worker.
    async fn delete_orphans(&self, earlier: &Jobs) -> Jobs {
        let statuses = &self.herder.statuses;
        let mut known: Jobs = statuses.state().jobs.keys().cloned().collect();
        known.extend(
            statuses
                .state()
                .topics
                .keys()
                .map(|name| Job::connector(name)),
        );

        let orphans = &known - &self.herder.configs.state().jobs();
        for job in &orphans & earlier {
            statuses.put(&job, None).await;
            if job.task.is_none() {
                statuses.reset_topics(&job.connector).await;
            }
        }
        orphans
    }
}
