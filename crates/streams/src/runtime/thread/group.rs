//! A stream thread as a member of its streams group.

use std::collections::BTreeMap;
use std::sync::Arc;

use klamm_client::{
    Admin, AdminError, AlterConfig, ConfigChange, ConfigResource, ErrorCode, StreamsMember,
    StreamsNews, StreamsProfile, StreamsStatus, StreamsTask, Subtopology, Uuid,
};
use tokio::runtime::Handle;
use tokio::time::{Instant, sleep, timeout};

use super::StreamThread;
use crate::limits::{FAREWELL_PATIENCE, MISSING_TOPIC_PATIENCE, RETRY_PAUSE_MAX};
use crate::runtime::StreamsError;
use crate::runtime::application::Application;
use crate::runtime::lookup::partition_counts;
use crate::runtime::plan::Plan;
use crate::runtime::takeover::{Descriptions, take_over};
use crate::topology::Topics;

/// Returns the instance's plan, which has the topics of each sub-topology. Threads that start together may each
/// make one, and all use the first that is finished.
pub(super) async fn prepare(
    application: &Application,
    admin: &Admin,
) -> Result<Arc<Plan>, StreamsError> {
    let Application {
        topology,
        config,
        plan,
        ..
    } = application;
    if let Some(plan) = plan.get() {
        return Ok(plan.clone());
    }

    let has_patterns = topology
        .sources()
        .any(|(topics, _)| matches!(topics, Topics::Pattern(_)));
    let known = match topology_of_group(admin, &config.application_id).await {
        Ok(known) => known,
        // The plan is kept for good, and without the group's topics its patterns could match the wrong ones.
        Err(error) if has_patterns => return Err(error),
        // Joining runs into the same refusal, and explains it.
        Err(_) => Vec::new(),
    };

    // Patterns are matched against the topics that the group was created with, since it would refuse others.
    let mut existing: Vec<_> = known
        .iter()
        .flat_map(|part| part.source_topics.clone())
        .collect();
    if has_patterns && known.is_empty() {
        existing = admin
            .list_topics(/* include_internal */ false)
            .await?
            .iter()
            .map(|topic| topic.name.to_string())
            .collect();
    }

    let descriptions = describe_stores(application, admin, &known).await?;
    if let Some(count) = config.standby_replicas {
        ask_for_standbys(admin, &config.application_id, count).await;
    }
    // Sub-topologies keep the ids that the group has for them, and with those their tasks and folders.
    let mut made = Plan::new(topology, config, &existing, &descriptions)?.numbered_like(&known);
    if config.fixes_repartition_topics {
        made.fix_partition_counts(partition_counts(admin).await?)?;
    }
    // The changelogs of a group that exists may have an earlier version's settings.
    if !known.is_empty() {
        warn_of_short_retention(admin, &made).await;
    }
    Ok(plan.get_or_init(|| Arc::new(made)).clone())
}

/// Takes over the state of earlier versions, and returns the stores' descriptions. Waits for the brokers.
async fn describe_stores(
    application: &Application,
    admin: &Admin,
    known: &[Subtopology],
) -> Result<Descriptions, StreamsError> {
    loop {
        match take_over(application, admin, known).await {
            Err(error) if error.is_recoverable() => {
                tracing::warn!(%error, "could not look up the state stores of earlier application versions; \
                    trying again");
                sleep(RETRY_PAUSE_MAX).await;
            }
            // Joining needs the same login and rights, and its error explains them.
            Err(StreamsError::Admin(error)) => return Err(StreamsError::Join(error)),
            result => return result,
        }
    }
}

/// Returns the sub-topologies that the group has; none if it is new. Waits for the brokers, as joining does.
async fn topology_of_group(admin: &Admin, group: &str) -> Result<Vec<Subtopology>, StreamsError> {
    loop {
        let error = match admin.describe_streams_application(group).await {
            Ok(described) => return Ok(described.subtopologies),
            Err(AdminError::Refused { refusal, .. })
                if refusal.code == ErrorCode::GROUP_ID_NOT_FOUND =>
            {
                return Ok(Vec::new());
            }
            Err(error) => StreamsError::from(error),
        };
        if !error.is_recoverable() {
            return Err(error);
        }
        tracing::warn!(group, %error, "could not look up the group's topology; trying again");
        sleep(RETRY_PAUSE_MAX).await;
    }
}

/// Warns of changelogs that keep less than the stores need. A version with longer windows finds the
/// changelogs of the former version, whose settings are never changed.
async fn warn_of_short_retention(admin: &Admin, plan: &Plan) {
    for topic in plan.0.values().flat_map(|part| &part.topics.changelogs) {
        for name in ["retention.ms", "min.compaction.lag.ms"] {
            // Most changelogs need neither setting. An unlimited retention of -1 does not parse, and is
            // skipped here and below.
            let Some(needed_ms) = topic
                .configs
                .get(name)
                .and_then(|value| value.parse::<u64>().ok())
            else {
                continue;
            };

            // The topic may not exist yet, or its settings may be hidden from the application.
            let described = admin
                .describe_configs(
                    &[ConfigResource::topic(&topic.name)],
                    /* include_documentation */ false,
                )
                .await;
            let entries = described
                .into_iter()
                .flatten()
                .flat_map(|(_, entries)| entries.unwrap_or_default());
            let actual_ms = entries
                .filter(|entry| entry.name == name)
                .find_map(|entry| entry.value?.parse::<u64>().ok());

            if let Some(actual_ms) = actual_ms.filter(|actual_ms| *actual_ms < needed_ms) {
                tracing::warn!(
                    topic = topic.name,
                    "the changelog has {name}={actual_ms}, so a restored store may lack old rows; set it to {needed_ms}"
                );
            }
        }
    }
}

/// Sets the number of standbys. It is a setting of the group, which the application may not be
/// allowed to change.
async fn ask_for_standbys(admin: &Admin, group: &str, count: u16) {
    let name = "streams.num.standby.replicas";
    let change = AlterConfig {
        name: name.to_owned(),
        change: ConfigChange::Set(count.to_string()),
    };
    let error = match admin
        .alter_configs(
            &[(ConfigResource::group(group), vec![change])],
            /* validate_only */ false,
        )
        .await
    {
        Ok(outcomes) => outcomes
            .into_iter()
            .find_map(|(_, outcome)| Some(outcome.err()?.to_string())),
        Err(error) => Some(error.to_string()),
    };

    if let Some(error) = error {
        tracing::warn!(
            group,
            error,
            "num.standby.replicas has no effect; set {name} on the group"
        );
    }
}

impl StreamThread {
    /// Joins once the global stores are loaded, and acts on the coordinator's news.
    pub(super) async fn hear_group(&mut self) -> Result<(), StreamsError> {
        // A topology of only global stores has an empty plan, and needs no group.
        if self.member.is_none() && self.globals.is_loaded() && !self.plan.0.is_empty() {
            self.deployment.saved_offsets = self.task_offsets();
            self.member = Some(self.join()?);
        }

        while let Some(news) = self.member.as_ref().and_then(StreamsMember::poll) {
            match news {
                StreamsNews::Assigned(tasks) => {
                    // From now on the member's tags tell the coordinator that it has been in the group before.
                    self.note_membership();
                    // Revoked tasks are committed and closed before the acknowledgement lets another member have them.
                    self.assign(&tasks).await?;
                    if let Some(member) = &self.member {
                        member.acknowledge(&tasks);
                    }
                }
                StreamsNews::Fenced => {
                    tracing::warn!(
                        thread = self.name,
                        "fenced from the group; discarding uncommitted work and rejoining"
                    );
                    // The coordinator that accepts the new membership is current. If it still reports
                    // offsets below this thread's commits, those are lost.
                    self.own_commits.has_rejoined = true;
                    self.assigned = None;
                    self.roll_back().await?;
                    if let Some(member) = &self.member {
                        member.rejoin();
                    }
                }
                StreamsNews::Status(conditions) => self.note_conditions(conditions).await?,
                StreamsNews::Endpoints(endpoints) => {
                    self.application.change(|board| board.endpoints = endpoints)
                }
                StreamsNews::Refused(error) => {
                    return Err(StreamsError::Join(self.explain(error).await));
                }
            }
        }

        // The thread fails if the coordinator has reported missing topics for too long.
        self.check_obstacle()
    }

    /// Extends the refusal of a changed topology by the stores that the advised reset would
    /// abandon.
    async fn explain(&self, mut error: AdminError) -> AdminError {
        let AdminError::Refused { refusal, .. } = &mut error else {
            return error;
        };
        if !crate::streams_error::refuses_topology(refusal.code) {
            return error;
        }

        let admin = self.consumer.admin();
        let group = &self.application.config.application_id;
        // The thread fails in any case, so it waits only briefly, and otherwise warns in general words.
        let remark = match timeout(FAREWELL_PATIENCE, admin.describe_streams_application(group)).await {
            Ok(Ok(known)) => {
                let kept = || self.plan.0.values().flat_map(|part| &part.topics.changelogs);
                let changelogs = known.subtopologies.iter().flat_map(|part| &part.changelogs);
                let abandoned = changelogs.filter(|topic| kept().all(|kept| kept.name != topic.name));
                let abandoned: Vec<_> = abandoned.map(|topic| topic.name.as_str()).collect();
                if abandoned.is_empty() {
                    return error;
                }
                format!(
                    "This topology has no store for {}, so a reset abandons that state. An unnamed store is \
                     renumbered when operators are added before it; give it its former name to keep it",
                    abandoned.join(", ")
                )
            }
            _ => "A reset abandons the state of every store that this topology has renamed or removed"
                .to_owned(),
        };

        refusal.message = Some(match refusal.message.take() {
            Some(reason) => format!("{}. {remark}", reason.trim_end_matches('.')),
            None => remark,
        });
        error
    }

    fn join(&self) -> Result<StreamsMember, StreamsError> {
        let Application {
            config,
            environment,
            dir,
            background,
            ..
        } = &*self.application;
        // These are the application's own settings for the main consumer, which still have `group.instance.id`.
        let chosen = config.chosen_consumer("main")?;
        let profile = StreamsProfile {
            group_id: config.application_id.clone(),
            member_id: Uuid::from_u128(environment.random()).to_string(),
            // Each thread is a member of its own, so each needs another static id.
            instance_id: chosen
                .group_instance_id
                .map(|id| format!("{id}-{}", self.number)),
            process_id: dir.process_id.to_string(),
            rebalance_timeout_ms: chosen.max_poll_interval_ms,
            endpoint: config.application_server.clone(),
            tags: self.tags(),
            subtopologies: self
                .plan
                .0
                .values()
                .map(|part| part.topics.clone())
                .collect(),
            task_offsets: self.deployment.saved_offsets.clone(),
        };

        // The member gets connections of its own, which the background runtime drives. So heartbeats go on
        // while this thread is busy.
        let _entered = background.get().map(Handle::enter);
        let connections = environment.consumer(config.consumer(&self.name, "main")?)?;
        // Heartbeats and commits go to one coordinator, and a failure of either makes both look it up again.
        connections.share_coordinators(&self.consumer);
        Ok(StreamsMember::join(&connections, profile))
    }

    /// Returns how much of each task's state is on disk, so that the coordinator can prefer this instance.
    pub(super) fn task_offsets(&self) -> BTreeMap<StreamsTask, i64> {
        let sums = self
            .application
            .dir
            .offset_sums()
            .filter(|(task, _)| self.plan.0.contains_key(&task.subtopology));
        sums.map(|(task, sum)| ((task.subtopology.to_string(), task.partition), sum))
            .collect()
    }

    /// Adds the remedy to the coordinator's complaint about partition counts.
    async fn explain_partitions(&self, detail: &str) -> StreamsError {
        // The thread fails in any case, so it waits only briefly.
        let counts = timeout(FAREWELL_PATIENCE, partition_counts(&self.consumer.admin())).await;
        let group = &self.application.config.application_id;
        let advice = match counts {
            Ok(Ok(counts)) => self.plan.partition_advice(group, &counts),
            _ => "`klamm manual streams-running` explains how to keep the state".to_owned(),
        };
        StreamsError::PartitionCount(format!("{}. {advice}", detail.trim_end_matches('.')))
    }

    async fn note_conditions(
        &mut self,
        conditions: Vec<(StreamsStatus, String)>,
    ) -> Result<(), StreamsError> {
        let before = self.obstacle.take();
        self.note_statuses(&conditions);

        for (status, detail) in conditions {
            match status {
                StreamsStatus::ShutdownApplication => {
                    return Err(StreamsError::ShutdownRequested(detail));
                }
                StreamsStatus::IncorrectlyPartitionedTopics => {
                    return Err(self.explain_partitions(&detail).await);
                }
                StreamsStatus::Other(_) => {}
                StreamsStatus::AssignmentDelayed if self.obstacle.is_some() => {}
                _ => {
                    // An obstacle that lasts keeps the time at which it was first reported.
                    let since = match &before {
                        Some((earlier, _, since)) if *earlier == status => *since,
                        _ => Instant::now(),
                    };
                    self.obstacle = Some((status, detail, since));
                }
            }
        }
        Ok(())
    }

    fn check_obstacle(&self) -> Result<(), StreamsError> {
        let Some((status, detail, since)) = &self.obstacle else {
            return Ok(());
        };
        match status {
            StreamsStatus::MissingSourceTopics if since.elapsed() > MISSING_TOPIC_PATIENCE => {
                Err(StreamsError::MissingTopics(detail.clone()))
            }
            StreamsStatus::MissingInternalTopics
                if since.elapsed() > self.application.config.task_timeout =>
            {
                Err(StreamsError::InternalTopics(detail.clone()))
            }
            _ => Ok(()),
        }
    }
}
