//! The first step of a promotion: fences the source and copies all that it has.
//!
//! A *copy* is the topic in the target cluster that mirrors a topic of the source cluster. A *promotion* makes
//! copies writable. A *fenced* source refuses producers: by its *role*, a topic setting of Klamm, or on Apache
//! Kafka by a size limit. `Surveys` are the topics of both clusters at one moment, and a `Pair` is a copy with its
//! source.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use futures_util::{StreamExt, TryStreamExt, stream};
use klamm_client::TopicPartition;
use klamm_metadata::mirror_state::MirrorRole;
use tokio::time::sleep;

use super::promote::retry;
use crate::Mirror;
use crate::cluster::requests::Bound;
use crate::cluster::site::all_of;
use crate::error::{Context, Error};
use crate::limits::CONCURRENCY_MAX;
use crate::plan::Removals;
use crate::plan::{Pair, Step, Surveys};
use crate::replication::topics::subject;

/// Apache Kafka does not report when the appends from before a fence are committed. This wait is
/// ample.
const FENCE_SETTLING: Duration = Duration::from_secs(1);

impl Mirror {
    /// Copies all that the source has. It is fenced only once the copy is close, to keep the outage short. Returns
    /// the surveys from after the fence. Failures that do not stop a promotion are added to `problems`.
    pub(crate) async fn drain(
        self: &Arc<Self>,
        surveys: &Surveys,
        timeout: Duration,
        problems: &mut Vec<String>,
    ) -> Result<Surveys, Error> {
        let copies = self.in_role(&surveys.target, MirrorRole::Copy);
        for pair in copies.filter_map(|copy| surveys.pair(copy)) {
            // The source may itself be a copy of a third cluster, or have failed over to one.
            if let Some(other) = pair.other_writer() {
                return Err(Error::new(format!(
                    "topic {} is written to in cluster {other}, which this mirror flow cannot make read-only",
                    pair.copy.name()
                )));
            }
        }

        let draining = async {
            let (_, ends) = retry(timeout, async || {
                self.source_ends(/* are_final */ false).await
            })
            .await?;
            retry(timeout, async || self.has_reached(&ends)).await?;

            // Settings and ACLs are copied a last time. A flow without an interval does not follow them.
            if self.flow.settings.configs_interval.is_some()
                && let Err(error) = self.copy_configs(surveys, Removals::Ignored).await
            {
                problems.push(error.to_string());
            }
            if self.flow.settings.acls_interval.is_some()
                && let Err(error) = self.copy_acls().await
            {
                problems.push(format!("ACLs are not copied: {error}"));
            }

            // The ends are read once: producers that try again add markers for as long as they run.
            let fenced = async {
                let fence = async || {
                    self.fence_all().await?;
                    self.source_ends(/* are_final */ true).await
                };
                let (surveys, ends) = retry(timeout, fence).await?;
                retry(timeout, async || self.has_reached(&ends))
                    .await
                    .map(|()| surveys)
            };
            fenced.await.context(format!(
                "{} may already be fenced (read-only), but has not been fully copied",
                self.source.name()
            ))
        };

        // `follow_topics` copies the records that `draining` waits for. It ignores the source's removals, since
        // such a loss may be the reason for the promotion.
        tokio::select! {
            biased;
            drained = draining => drained,
            never = self.follow_topics(Removals::Ignored) => match never {},
        }
    }

    /// Returns the topics that are being copied. Fails if one of them is not ready.
    fn ready_pairs<'s>(&self, surveys: &'s Surveys) -> Result<Vec<Pair<'s>>, Error> {
        let mut pairs = Vec::new();
        for (name, step) in surveys.steps(self.flow.settings.is_enabled) {
            let is_ours = surveys
                .target
                .topics
                .get(name)
                .is_some_and(|copy| self.owns(copy) && copy.role() == Some(MirrorRole::Copy));
            match step {
                Step::Copy(pair) => pairs.push(pair),
                Step::Delete(_) => {}
                Step::Leave | Step::Refuse(_) | Step::FenceSource(_) if !is_ours => {}
                _ => {
                    let problem = self
                        .progress
                        .problem(&subject(name))
                        .unwrap_or_else(|| "the topic is not being copied".to_owned());
                    return Err(Error::new(format!("topic {name}: {problem}")));
                }
            }
        }
        Ok(pairs)
    }

    pub(crate) async fn fence_sources(&self, surveys: &Surveys) -> Result<(), Error> {
        let copies = surveys
            .target
            .topics
            .values()
            .filter(|copy| copy.role().is_some_and(MirrorRole::is_mirrored));
        let writable = copies
            .filter_map(|copy| surveys.pair(copy))
            .filter(|pair| pair.source.takes_writes());
        stream::iter(writable)
            .map(Ok)
            .try_for_each_concurrent(CONCURRENCY_MAX, |pair| {
                self.fence(surveys, pair, /* validate_only */ false)
            })
            .await
    }

    /// Succeeds once every broker of the source refuses writes.
    async fn fence_all(&self) -> Result<(), Error> {
        let surveys = self.surveys().await?;
        let pairs = self.ready_pairs(&surveys)?;
        self.fence_sources(&surveys).await?;

        let mut has_roles = true;
        for survey in self.source.survey_everywhere(&self.flow).await? {
            for topic in pairs
                .iter()
                .filter_map(|pair| survey.topics.get(pair.source.name()))
            {
                has_roles &= topic.state.is_some();
                if topic.takes_writes() {
                    return Err(Error::new(format!(
                        "topic {} still accepts writes",
                        topic.name()
                    )));
                }
            }
        }

        sleep(if has_roles {
            Duration::ZERO
        } else {
            FENCE_SETTLING
        })
        .await;
        Ok(())
    }

    /// Returns the source's end offsets. With `are_final` it fails while a transaction is open or
    /// an append is not yet committed.
    async fn source_ends(
        &self,
        are_final: bool,
    ) -> Result<(Surveys, BTreeMap<TopicPartition, i64>), Error> {
        let site = &self.source;
        let surveys = self.surveys().await?;
        let pairs = self.ready_pairs(&surveys)?;
        let views: Vec<_> = pairs
            .iter()
            .flat_map(|pair| pair.source.partitions())
            .collect();

        if are_final {
            if let Some(pair) = pairs.iter().find(|pair| pair.source.takes_writes()) {
                return Err(Error::new(format!(
                    "topic {} still accepts writes",
                    pair.source.name()
                )));
            }
            // A probe is an empty write that a leader answers once its whole log is committed. Only a topic with a
            // role takes one; the others have the mirror epoch 0.
            let with_role: Vec<_> = views
                .iter()
                .filter(|view| view.mirror_epoch > 0)
                .cloned()
                .collect();
            site.probe_all(&with_role).await?;
        }

        let ends = all_of(site.bounds(&views, Bound::HighWatermark).await)?;
        // A last stable offset below the end shows an open transaction. That matters only for final ends.
        let stable = all_of(
            site.bounds(if are_final { &views } else { &[] }, Bound::LastStable)
                .await,
        )?;
        match stable
            .iter()
            .find(|(name, offset)| ends.get(name) > Some(offset))
        {
            Some((name, offset)) => Err(Error::new(format!(
                "{name} has an open transaction at offset {offset}"
            ))),
            None => Ok((surveys, ends)),
        }
    }

    fn has_reached(&self, ends: &BTreeMap<TopicPartition, i64>) -> Result<(), Error> {
        for (name, end) in ends {
            let standing = self
                .progress
                .of(name)
                .map(|(_, standing)| standing)
                .unwrap_or_default();
            if standing.end_offset.is_none_or(|copied| copied < *end) {
                let behind = || {
                    format!(
                        "{} offsets are not copied yet",
                        end - standing.end_offset.unwrap_or(0)
                    )
                };
                return Err(Error::new(format!(
                    "{name}: {}",
                    standing.problem.unwrap_or_else(behind)
                )));
            }
        }
        Ok(())
    }
}
