//! Executes the plan for each topic, and keeps a lane running for each pair of leaders.
//!
//! A *copy* is the topic in the target cluster that mirrors a topic of the source cluster. Its *role*, in the topic
//! setting `MIRROR_STATE`, says who may write, and a *promotion* makes it writable. A *survey* reads a cluster's
//! topics and roles. A *lane* is a task that copies records.

use std::collections::BTreeMap;
use std::convert::Infallible;
use std::sync::Arc;

use klamm_client::{NewPartitions, NewTopic};
use klamm_metadata::mirror_state::{MIRROR_STATE, MirrorRole, MirrorState};
use klamm_protocol::ErrorCode;
use tokio::time::{sleep, timeout};

use super::lane::Lanes;
use crate::Mirror;
use crate::cluster::site::{Survey, TopicView};
use crate::error::{Context, Error};
use crate::limits::SURVEY_PAUSE_MIN;
use crate::plan::Removals;
use crate::plan::{Pair, Step, Surveys};

/// Replicas of a copy where the source has fewer and the target has the brokers.
const REPLICAS_MIN: usize = 3;

impl Mirror {
    pub(crate) async fn follow_topics(self: &Arc<Self>, removals: Removals) -> Infallible {
        let mut lanes = Lanes::new(removals);
        loop {
            self.progress.note(
                "reading the topics",
                self.reconcile(&mut lanes, removals).await,
            );
            sleep(SURVEY_PAUSE_MIN).await;
            let rest = self
                .flow
                .settings
                .topics_interval
                .saturating_sub(SURVEY_PAUSE_MIN);
            let _ = timeout(rest, self.stale.notified()).await;
        }
    }

    /// Reads the target first, so that a copy is not seen without the topic that it was made from.
    pub(crate) async fn surveys(&self) -> Result<Surveys, Error> {
        let target = self.target.survey(&self.flow, None).await?;
        let source = self.source.survey(&self.flow, None).await?;
        if source.cluster_id == target.cluster_id {
            let a = &self.source.alias;
            let b = &self.target.alias;
            let id = source.cluster_id;
            return Err(Error::new(format!(
                "{a} and {b} both have the cluster id {id}; check their bootstrap.servers"
            )));
        }
        Ok(Surveys { source, target })
    }

    /// Surveys both clusters, and takes one step for each topic. A topic's failure is noted and stops no other.
    async fn reconcile(
        self: &Arc<Self>,
        lanes: &mut Lanes,
        removals: Removals,
    ) -> Result<(), Error> {
        let surveys = match self.surveys().await {
            Ok(surveys) => surveys,
            Err(error) => return self.drop_promoted(lanes).await.and(Err(error)),
        };
        // The ids of the source's topics are remembered, to tell a deleted topic from a lost cluster later.
        self.witnesses.note(&surveys);

        let steps = surveys.steps(self.flow.settings.is_enabled);
        let copied = steps.iter().filter_map(|(_, step)| {
            if let Step::Copy(pair) = step {
                Some(*pair)
            } else {
                None
            }
        });
        lanes.assign(self, copied.flat_map(Pair::routes).collect());

        for (name, step) in steps {
            let is_routine = matches!(step, Step::Create(_) | Step::Copy(_));
            let outcome = self.take_step(&surveys, step, removals).await;
            if let Ok(Some(change)) = &outcome {
                if is_routine {
                    tracing::info!("{}: topic {name}: {change}", self.flow)
                } else {
                    tracing::warn!("{}: topic {name}: {change}", self.flow)
                }
                // The change has outdated the surveys, so `follow_topics` cuts its pause short.
                self.stale.notify_one();
            }
            self.progress.note(&subject(name), outcome.map(drop));
        }
        Ok(())
    }

    /// Stops trying to copy the topics that were promoted while the source is out of reach.
    async fn drop_promoted(self: &Arc<Self>, lanes: &mut Lanes) -> Result<(), Error> {
        let target = self.target.survey(&self.flow, None).await?;
        let mut routes: Vec<_> = self
            .progress
            .all()
            .into_iter()
            .map(|(route, _)| route)
            .collect();
        routes.retain(|route| {
            target
                .topics
                .get(&route.name().topic)
                .is_none_or(|copy| copy.epoch() <= route.copy.mirror_epoch)
        });
        lanes.assign(self, routes);
        Ok(())
    }

    /// Executes a step. Returns a description of the change, for the log. A promotion passes `Removals::Ignored`,
    /// so that a copy keeps the records that its source has lost.
    async fn take_step(
        &self,
        surveys: &Surveys,
        step: Step<'_>,
        removals: Removals,
    ) -> Result<Option<&'static str>, Error> {
        let (outcome, change) = match step {
            Step::Leave => return Ok(None),
            Step::Refuse(reason) => return Err(Error::new(reason)),
            Step::Create(source) => (
                self.create_copy(surveys, source, /* validate_only */ false)
                    .await,
                "created its copy",
            ),
            Step::Delete(_) if removals == Removals::Ignored => return Ok(None),
            Step::Delete(copy) => (
                self.delete_copy(surveys, copy).await,
                "deleted the mirrored copy, because the source topic was deleted",
            ),
            Step::FenceSource(pair) => (
                self.fence(surveys, pair, /* validate_only */ false).await,
                "made the source topic read-only, because its copy was promoted",
            ),
            // The old side of a fail-over becomes a copy. This role leads to `Step::Truncate` in the next survey,
            // which removes the records that only this side has.
            Step::Reverse(pair) => (
                self.set_role(surveys, pair, MirrorRole::Truncating).await,
                "reversing the direction",
            ),
            Step::Truncate(pair) => (
                self.truncate(surveys, pair).await,
                "truncated the copy to match its source again",
            ),
            Step::Copy(pair)
                if pair.copy.topic.partitions.len() < pair.source.topic.partitions.len() =>
            {
                (
                    self.add_partitions(pair.source).await,
                    "added partitions to the mirrored copy",
                )
            }
            Step::Copy(pair) if removals == Removals::Followed && self.needs_truncation(pair) => (
                self.set_role(surveys, pair, MirrorRole::Truncating).await,
                "following the source's truncation",
            ),
            // The ids match and the alias does not, so the source was renamed in the mirror's settings.
            Step::Copy(pair) if !self.owns(pair.copy) => (
                self.set_role(surveys, pair, MirrorRole::Copy).await,
                "recorded the source cluster's new alias",
            ),
            // The lanes copy the records.
            Step::Copy(_) => return Ok(None),
        };
        outcome.map(|()| Some(change))
    }

    /// Whether a topic of the target belongs to this flow. The alias tells it even when the source is gone.
    pub(crate) fn owns(&self, copy: &TopicView) -> bool {
        copy.state
            .as_ref()
            .is_some_and(|state| state.peer_alias == self.source.alias)
    }

    fn needs_truncation(&self, pair: Pair<'_>) -> bool {
        self.flow.settings.follows_truncation
            && pair.copy.partitions().any(|view| {
                self.progress
                    .of(&view.name)
                    .is_some_and(|(_, standing)| standing.is_diverged)
            })
    }

    pub(crate) async fn set_role(
        &self,
        surveys: &Surveys,
        pair: Pair<'_>,
        role: MirrorRole,
    ) -> Result<(), Error> {
        let state = pair
            .source
            .as_peer(&self.source, &surveys.source, role, pair.next_epoch());
        self.target.set_state(pair.copy.name(), &state).await
    }

    pub(crate) async fn create_copy(
        &self,
        surveys: &Surveys,
        source: &TopicView,
        validate_only: bool,
    ) -> Result<(), Error> {
        let state = source.as_peer(
            &self.source,
            &surveys.source,
            MirrorRole::Copy,
            source.epoch() + 1,
        );
        let topic = NewTopic {
            configs: self.configs_for_copy(source).await?,
            ..self.shaped_like(source, &surveys.target)
        };
        if !validate_only {
            self.copy_denials(&self.source, source.name(), source.name())
                .await?;
        }
        self.create(topic, &state, validate_only).await
    }

    pub(crate) fn shaped_like(&self, model: &TopicView, target: &Survey) -> NewTopic {
        let replicas = model
            .topic
            .partitions
            .iter()
            .map(|partition| partition.replicas.len())
            .min()
            .unwrap_or(0);
        let replicas = replicas.max(REPLICAS_MIN).min(target.brokers.len());
        NewTopic {
            partitions: Some(model.topic.partitions.len() as i32),
            replication_factor: self
                .flow
                .settings
                .replication_factor
                .or(i16::try_from(replicas).ok()),
            ..NewTopic::new(model.name())
        }
    }

    /// Creates a topic on the target that is read-only from its first moment. One that exists is left alone.
    pub(crate) async fn create(
        &self,
        mut topic: NewTopic,
        state: &MirrorState,
        validate_only: bool,
    ) -> Result<(), Error> {
        let site = self.target.name();
        let name = topic.name.clone();
        topic
            .configs
            .insert(MIRROR_STATE.to_owned(), state.to_string());

        let outcomes = self
            .target
            .admin
            .create_topics(&[topic], validate_only)
            .await
            .context(&site)?;

        let mut refusals = outcomes
            .into_iter()
            .filter_map(|(_, outcome)| outcome.err());
        let refusal = refusals.find(|refusal| refusal.code != ErrorCode::TOPIC_ALREADY_EXISTS);
        match refusal
            .map_or(Ok(()), Err)
            .context(format!("{site} refuses to create {name}"))
        {
            // The target does not know the setting `MIRROR_STATE`, as Apache Kafka does not.
            Err(error) if error.is_lack_of_exact_mirrors() => Err(Error::new(format!(
                "{site} does not support exact mirrors; the target must be Klamm"
            ))),
            outcome => outcome,
        }
    }

    async fn add_partitions(&self, source: &TopicView) -> Result<(), Error> {
        let wanted = NewPartitions {
            total: source.topic.partitions.len() as i32,
            assignment: None,
        };
        let topics = BTreeMap::from([(source.name().to_owned(), wanted)]);
        let outcomes = self
            .target
            .admin
            .create_partitions(&topics, /* validate_only */ false)
            .await
            .context(self.target.name())?;
        outcomes
            .into_iter()
            .try_for_each(|(_, outcome)| outcome)
            .context(self.target.name())
    }
}

/// Returns the subject under which a topic's problems are noted.
pub(crate) fn subject(topic: &str) -> String {
    format!("topic {topic}")
}
