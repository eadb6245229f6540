//! Deletes all parts of a queue.
//!
//! A queue is a topic of jobs, the share group of its workers, and a topic of dead letters. It may have an inbox: a
//! topic of delayed jobs, whose scheduler has a group of the same name and keeps its state in changelog topics.
//!
//! Futures are boxed and their functions not inlined, so that calling crates do not compile them again.

use std::time::Duration;

use klamm_backlog::error::all;
use klamm_backlog::schedules::{Inbox, count_schedulers, schedulers};
use klamm_backlog::topics::find_topic;
use klamm_backlog::{Error, Operation};
use klamm_client::{Admin, AlterConfig, ConfigChange, ConfigResource, ErrorCode};
use tokio::time::{Instant, sleep};

use super::Queue;
use super::describe::workers;
use super::queue::own_settings;
use crate::topic_rules::check_deletion;

/// The client id of the schedulers in `klamm dev`. A user cannot stop one of them alone, so it stops by itself when
/// its queue's topic is deleted.
pub const DEV_SCHEDULER_CLIENT_ID: &str = "klamm-dev-scheduler";

const SCHEDULER_STOP_PATIENCE: Duration = Duration::from_secs(60);
const SCHEDULER_LOOK_INTERVAL: Duration = Duration::from_millis(100);

/// The plan to delete a queue with all its jobs.
#[derive(Clone, Debug)]
pub struct Deletion {
    queue: Queue,
    topics: Vec<String>,
    /// The workers' group is the last one.
    groups: Vec<String>,
}

impl Deletion {
    /// Finds the parts that exist, and changes nothing. Fails while a worker or a scheduler runs.
    #[inline(never)]
    pub fn plan<'a>(admin: &'a Admin, queue: &'a Queue) -> Operation<'a, Self> {
        Box::pin(async move {
            // This fails for a topic that is no queue.
            queue.check(admin).await?;
            let name = queue.name();
            let inbox = queue.inbox();

            let mut obstacles = Vec::new();
            let mut candidates = vec![name.to_owned(), queue.dead_letters()];
            let mut groups = vec![name.to_owned()];
            if workers(admin, queue).await? > 0 {
                obstacles.push(has_workers(queue));
            }
            if queue.has_inbox(admin).await? {
                if count_schedulers(admin, &inbox, is_stopped_by_user).await? > 0 {
                    obstacles.push(has_scheduler(&inbox));
                }
                candidates.extend([inbox.name().to_owned(), inbox.dead_letters()]);
                candidates.extend(inbox.changelogs());
                groups.insert(0, inbox.name().to_owned());
            }
            if !obstacles.is_empty() {
                return Err(Error::Obstacles(obstacles));
            }

            let mut topics = Vec::new();
            for candidate in candidates {
                if find_topic(admin, &candidate).await?.is_some() {
                    topics.push(candidate);
                }
            }
            // A rule of the cluster may protect one of the topics, which would stop the deletion halfway.
            check_deletion(admin, &topics).await?;
            Ok(Self {
                queue: queue.clone(),
                topics,
                groups,
            })
        })
    }

    /// Returns the topics that are deleted.
    pub fn topics(&self) -> &[String] {
        &self.topics
    }

    /// Returns the groups that are deleted with their settings.
    pub fn groups(&self) -> &[String] {
        &self.groups
    }

    /// Deletes the parts. After an interruption it can be planned and carried out again.
    #[inline(never)]
    pub fn carry_out<'a>(&'a self, admin: &'a Admin) -> Operation<'a, ()> {
        Box::pin(async move {
            // A worker may have started since the plan was made.
            if workers(admin, &self.queue).await? > 0 {
                return Err(Error::Obstacles(vec![has_workers(&self.queue)]));
            }

            // The jobs go before the group. Without its state, the finished ones among them would run again.
            let is_of_jobs = |name: &&String| *name == self.queue.name();
            let (of_jobs, others): (Vec<_>, Vec<_>) = self.topics.iter().partition(is_of_jobs);
            delete_topics(admin, &of_jobs).await?;

            // The coordinator would create the changelogs again for a scheduler that still runs.
            if self.queue.has_inbox(admin).await? {
                until_unserved(admin, &self.queue.inbox()).await?;
            }

            // A group is missing if it was never used, or if an interrupted run has deleted it.
            let mut deleted = admin.delete_groups(&self.groups).await?;
            deleted.retain(|(_, outcome)| {
                !matches!(outcome, Err(refusal) if refusal.code == ErrorCode::GROUP_ID_NOT_FOUND)
            });
            all(deleted, |name| format!("group {name}"))?;

            delete_topics(admin, &others).await?;

            // The settings of the workers' group make the queue known as one, so they go last.
            for group in &self.groups {
                let resource = ConfigResource::group(group);
                let names = own_settings(admin, resource.clone()).await?.into_keys();
                let changes = names.map(|name| AlterConfig {
                    name,
                    change: ConfigChange::Delete,
                });
                let outcomes = admin
                    .alter_configs(
                        &[(resource, changes.collect())],
                        /* validate_only */ false,
                    )
                    .await?;
                all(outcomes, |resource| {
                    format!("the settings of {}", resource.name)
                })?;
            }
            Ok(())
        })
    }
}

fn has_workers(queue: &Queue) -> String {
    format!("queue {} has workers; stop them first", queue.name())
}

fn has_scheduler(inbox: &Inbox) -> String {
    format!("a scheduler is running for {}; stop it first", inbox.name())
}

fn is_stopped_by_user(client_id: &str) -> bool {
    !client_id.starts_with(DEV_SCHEDULER_CLIENT_ID)
}

async fn until_unserved(admin: &Admin, inbox: &Inbox) -> Result<(), Error> {
    let deadline = Instant::now() + SCHEDULER_STOP_PATIENCE;
    while schedulers(admin, inbox).await? > 0 {
        if Instant::now() >= deadline {
            return Err(Error::Obstacles(vec![has_scheduler(inbox)]));
        }
        sleep(SCHEDULER_LOOK_INTERVAL).await;
    }
    Ok(())
}

async fn delete_topics(admin: &Admin, names: &[&String]) -> Result<(), Error> {
    if names.is_empty() {
        return Ok(());
    }
    let outcomes = admin.delete_topics(names).await?;
    all(outcomes, |name| format!("topic {name}")).map(drop)
}
