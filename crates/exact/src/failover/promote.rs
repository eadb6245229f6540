//! Makes copies writable.
//!
//! 1. Catch up, fence the source, and copy the rest. Without the source this needs `force`.
//! 2. Give the copies the role `promoting`, which fences every running mirror.
//! 3. Copy the group offsets a last time.
//! 4. Reset the source's producers in each log. The target gives the same producer ids to its own producers,
//!    whose records would be taken for duplicates. The reset also aborts open transactions.
//! 5. Give the copies the role `promoted`.
//!
//! A promotion that is interrupted continues when it is run again.
//!
//! A *copy* is the topic in the target cluster that mirrors a topic of the source cluster. Its *role* is a topic
//! setting that says who may write. A *survey* reads a cluster's topics and their roles.

use std::sync::Arc;
use std::time::Duration;

use futures_util::future::LocalBoxFuture;
use futures_util::{StreamExt, TryStreamExt, stream};
use klamm_metadata::mirror_state::{MirrorRole, MirrorState};
use klamm_records::MirrorAction;
use tokio::time::{Instant, sleep};

use crate::cluster::batches::resets;
use crate::cluster::site::{PartitionView, Survey, TopicView};
use crate::error::{Context, Error};
use crate::limits::{CONCURRENCY_MAX, MARKERS_MAX, RETRY_PAUSE_MAX, RETRY_PAUSE_MIN};
use crate::plan::Surveys;
use crate::sync::offsets::Ends;
use crate::{Mirror, Report};

/// The options of a promotion.
#[derive(Debug, Clone, Copy)]
pub struct Promotion {
    /// Promotes even if the source cannot be reached or copied to its end.
    pub force: bool,
    /// Makes the source a copy of the target, as soon as a running mirror reaches it.
    pub reverse: bool,
    /// How long each step is tried.
    pub timeout: Duration,
}

impl Mirror {
    /// Returns the roles of the target's topics that are, or were, copies of this flow's source.
    #[inline(never)]
    pub fn roles(&self) -> LocalBoxFuture<'_, Result<Vec<MirrorRole>, Error>> {
        Box::pin(async move {
            let survey = self.target.survey(&self.flow, None).await?;
            let owned = survey.topics.values().filter(|topic| self.owns(topic));
            Ok(owned
                .filter_map(TopicView::role)
                .filter(|role| *role != MirrorRole::Fenced)
                .collect())
        })
    }

    /// Promotes the flow's copies, and reports what they lack. It needs no running mirror.
    // Boxing the future and not inlining the function keep the machine code small.
    #[inline(never)]
    pub fn promote(
        self: &Arc<Self>,
        promotion: Promotion,
    ) -> LocalBoxFuture<'_, Result<Report, Error>> {
        Box::pin(async move {
            let Promotion {
                force,
                reverse,
                timeout,
            } = promotion;
            let roles = retry(timeout, async || self.roles().await).await?;
            // The source may be gone, so this is tried once, and its error is kept for the later steps.
            let surveys = self.surveys().await;
            if let Ok(surveys) = &surveys
                && reverse
            {
                self.check_reversible(surveys).await?;
            }

            // Step 1 is skipped if an earlier run has brought all copies past it.
            let mut problems = Vec::new();
            let mut drained = None;
            if roles
                .iter()
                .any(|role| matches!(role, MirrorRole::Copy | MirrorRole::Truncating))
            {
                let draining = async {
                    self.drain(
                        surveys.as_ref().map_err(Clone::clone)?,
                        timeout,
                        &mut problems,
                    )
                    .await
                };
                match draining.await {
                    Ok(surveys) => drained = Some(surveys),
                    Err(error) if !force => return Err(error),
                    Err(error) => {
                        // A source that answers is still fenced, so that only one side takes writes. For one that
                        // does not, the report has the error.
                        if let Ok(surveys) = &surveys {
                            problems.push(error.to_string());
                            if let Err(error) = self.fence_sources(surveys).await {
                                problems.push(error.to_string());
                            }
                        }
                    }
                }
            }

            // These are steps 2 and 3.
            retry(timeout, async || self.freeze(drained.as_ref(), force).await).await?;
            let ends = retry(timeout, async || {
                self.ends_in_role(MirrorRole::Promoting).await
            })
            .await?;
            problems.extend(self.settle_offsets(surveys.is_ok(), &ends, timeout).await);

            // The report comes before steps 4 and 5, which abort the open transactions and move the copies' ends.
            let mut report =
                retry(timeout, async || self.assess(surveys.as_ref().err()).await).await?;
            let role = if reverse {
                MirrorRole::Reversed
            } else {
                MirrorRole::Promoted
            };
            retry(timeout, async || self.release(role).await).await?;
            // A group whose offsets are higher on the target than on the source may skip records.
            problems.extend(report.warnings_of_groups_ahead());
            report.status.problems.extend(problems);
            Ok(report)
        })
    }

    async fn check_reversible(&self, surveys: &Surveys) -> Result<(), Error> {
        let Some(pair) = surveys
            .target
            .topics
            .values()
            .find_map(|copy| surveys.pair(copy))
        else {
            return Ok(());
        };

        match self
            .fence_by_role(surveys, pair, /* validate_only */ true)
            .await
        {
            Err(error) if error.is_lack_of_exact_mirrors() => Err(Error::new(format!(
                "the direction cannot be reversed: {} does not support exact mirrors; omit --reverse",
                self.source.name()
            ))),
            _ => Ok(()),
        }
    }

    /// Gives the role `promoting` to the copies in the state in which they were drained, or to all with `force`.
    async fn freeze(&self, drained: Option<&Surveys>, force: bool) -> Result<(), Error> {
        let next = |copy: &TopicView| {
            let state = copy
                .state
                .as_ref()
                .filter(|state| matches!(state.role, MirrorRole::Copy | MirrorRole::Truncating))?;
            let known =
                drained.and_then(|surveys| surveys.target.topics.get(copy.name())?.state.as_ref());
            Some(if force { state } else { known? }.then(MirrorRole::Promoting))
        };
        self.change_roles(&self.target.survey(&self.flow, None).await?, next)
            .await
    }

    async fn release(&self, role: MirrorRole) -> Result<(), Error> {
        let survey = self.target.survey(&self.flow, None).await?;
        let views = stream::iter(
            self.in_role(&survey, MirrorRole::Promoting)
                .flat_map(TopicView::partitions),
        )
        .map(Ok);
        views
            .try_for_each_concurrent(CONCURRENCY_MAX, async |view| {
                self.reset_producers(&view)
                    .await
                    .context(view.name.to_string())
            })
            .await?;

        let next = |copy: &TopicView| {
            let state = copy.state.as_ref()?;
            Some(state.then(role)).filter(|next| next.may_follow(Some(state)))
        };
        self.change_roles(&survey, next).await
    }

    /// Changes the roles for which `next` has a successor. Succeeds once every broker has them.
    async fn change_roles(
        &self,
        survey: &Survey,
        next: impl Fn(&TopicView) -> Option<MirrorState>,
    ) -> Result<(), Error> {
        let due = |survey: &Survey| -> Vec<_> {
            let owned = survey.topics.iter().filter(|(_, copy)| self.owns(copy));
            owned
                .filter_map(|(name, copy)| Some((name.clone(), next(copy)?)))
                .collect()
        };

        let changes = stream::iter(due(survey)).map(Ok);
        changes
            .try_for_each_concurrent(CONCURRENCY_MAX, async |(name, state)| {
                self.target.set_state(&name, &state).await
            })
            .await?;

        let surveys = self.target.survey_everywhere(&self.flow).await?;
        match surveys.iter().flat_map(due).next() {
            Some((name, _)) => Err(Error::new(format!(
                "a broker of {} has not yet applied the new mirror state of topic {name}",
                self.target.name()
            ))),
            None => Ok(()),
        }
    }

    pub(crate) fn in_role<'s>(
        &self,
        survey: &'s Survey,
        role: MirrorRole,
    ) -> impl Iterator<Item = &'s TopicView> {
        survey
            .topics
            .values()
            .filter(move |copy| self.owns(copy) && copy.role() == Some(role))
    }

    pub(crate) async fn ends_in_role(&self, role: MirrorRole) -> Result<Ends, Error> {
        let survey = self.target.survey(&self.flow, None).await?;
        let views: Vec<_> = self
            .in_role(&survey, role)
            .flat_map(TopicView::partitions)
            .collect();
        let offsets = self.target.probe_all(&views).await?;
        Ok(views
            .into_iter()
            .zip(offsets)
            .map(|(view, (name, offsets))| (name, (view, offsets.end)))
            .collect())
    }

    /// Copies the group offsets a last time, and then lowers those on the target that lie beyond `ends`. Returns
    /// the problems. None of them is a reason to keep both clusters read-only.
    async fn settle_offsets(
        &self,
        has_source: bool,
        ends: &Ends,
        timeout: Duration,
    ) -> Vec<String> {
        let copy = async || {
            let surveys = self.surveys().await?;
            let mut ends = ends.clone();
            // The source's offsets mean other records if its topic was replaced, or if the logs have diverged.
            ends.retain(|name, _| {
                surveys
                    .target
                    .topics
                    .get(&name.topic)
                    .is_some_and(|copy| surveys.pair(copy).is_some())
                    && self
                        .progress
                        .of(name)
                        .is_none_or(|(_, standing)| !standing.is_diverged)
            });
            self.copy_offsets(&surveys.source.brokers, &ends).await
        };
        let pull_back = async || {
            self.pull_back_offsets(&self.target.survey(&self.flow, None).await?.brokers, ends)
                .await
        };

        let copied = if has_source {
            retry(timeout, copy).await
        } else {
            Ok(())
        };
        let outcomes = [copied, retry(timeout, pull_back).await];
        outcomes
            .into_iter()
            .filter_map(Result::err)
            .map(|error| format!("group offsets may be stale: {error}"))
            .collect()
    }

    async fn reset_producers(&self, view: &PartitionView) -> Result<(), Error> {
        let leader = self.target.leader_of(view).await?;
        let mut end_offset = self
            .target
            .write(&leader, view, MirrorAction::Probe)
            .await?
            .end;
        let mut producers = self.target.producers(&leader, view).await?;
        producers.retain(|producer| producer.producer_epoch >= 0);

        for producers in producers.chunks(MARKERS_MAX) {
            let append = MirrorAction::Append {
                end_offset,
                log_start_offset: -1,
                batches: resets(end_offset, producers).into(),
            };
            end_offset = self.target.write(&leader, view, append).await?.end;
        }
        Ok(())
    }
}

/// Repeats an attempt until it succeeds or the time is up.
pub(crate) async fn retry<T>(
    timeout: Duration,
    attempt: impl AsyncFn() -> Result<T, Error>,
) -> Result<T, Error> {
    let began = Instant::now();
    loop {
        match attempt().await {
            Err(_) if began.elapsed() < timeout => {
                sleep((began.elapsed() / 8).clamp(RETRY_PAUSE_MIN, RETRY_PAUSE_MAX)).await
            }
            outcome => return outcome,
        }
    }
}
