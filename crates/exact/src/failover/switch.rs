//! The steps of a planned switch before its promotion. Each of them can be taken back by
//! [`Mirror::cancel_promotion`], so both sides can be compared while neither changes and nothing is decided.
//!
//! A *copy* is the topic in the target cluster that mirrors a topic of the source cluster. A *promotion* makes it
//! writable. `Ends` has each partition of the copies with its committed end.

use std::sync::Arc;
use std::time::Duration;

use futures_util::future::LocalBoxFuture;
use klamm_metadata::mirror_state::MirrorRole;
use klamm_records::MirrorAction;

use super::promote::retry;
use crate::Mirror;
use crate::cluster::requests::Bound;
use crate::cluster::site::all_of;
use crate::error::{Context, Error};
use crate::plan::{Step, Surveys};
use crate::sync::offsets::Ends;

impl Mirror {
    /// Returns the copies whose topic was deleted in the source, whether or not it was created again.
    #[inline(never)]
    pub fn outdated_copies(&self) -> LocalBoxFuture<'_, Result<Vec<String>, Error>> {
        Box::pin(async move {
            Ok(self
                .outdated(&self.surveys().await?)
                .map(str::to_owned)
                .collect())
        })
    }

    pub(crate) fn outdated<'s>(
        &self,
        surveys: &'s Surveys,
    ) -> impl Iterator<Item = &'s str> + use<'s> {
        surveys
            .steps(/* is_enabled */ true)
            .into_iter()
            .filter(|(_, step)| matches!(step, Step::Delete(_)))
            .map(|(name, _)| name)
    }

    /// Deletes a copy, so that the mirror makes it again. That is refused if its source does not take writes, because
    /// no mirror would.
    #[inline(never)]
    pub fn copy_again<'a>(&'a self, topic: &'a str) -> LocalBoxFuture<'a, Result<(), Error>> {
        Box::pin(async move {
            let surveys = self.surveys().await?;
            let copy = surveys
                .target
                .topics
                .get(topic)
                .filter(|copy| copy.role() == Some(MirrorRole::Copy));
            let pair = copy
                .and_then(|copy| surveys.pair(copy))
                .filter(|pair| pair.source.takes_writes());
            let pair = pair.ok_or_else(|| {
                Error::new(format!(
                    "topic {topic} cannot be copied again now, because it is not a \
                    mirror of a writable source topic"
                ))
            })?;
            self.remove_copy(pair.copy)
                .await
                .context(format!("topic {topic}"))
        })
    }

    /// Fences the source, and copies all that it has, with the groups' offsets. The copies stay read-only. Returns
    /// the problems.
    #[inline(never)]
    pub fn seal(
        self: &Arc<Self>,
        timeout: Duration,
    ) -> LocalBoxFuture<'_, Result<Vec<String>, Error>> {
        Box::pin(async move {
            let mut problems = Vec::new();
            self.drain(
                &retry(timeout, async || self.surveys().await).await?,
                timeout,
                &mut problems,
            )
            .await?;

            let settle_offsets = async || {
                let surveys = self.surveys().await?;
                let ends = self.ends_in_role(MirrorRole::Copy).await?;
                self.follow_starts(&surveys, &ends).await?;
                self.copy_offsets(&surveys.source.brokers, &ends).await?;
                self.follow_resets(&surveys, &ends).await
            };
            retry(timeout, settle_offsets).await.map(|()| problems)
        })
    }

    /// Deletes the records that the source has deleted while no mirror watched.
    async fn follow_starts(&self, surveys: &Surveys, ends: &Ends) -> Result<(), Error> {
        let pairs = surveys
            .target
            .topics
            .values()
            .filter_map(|copy| surveys.pair(copy));
        let sources: Vec<_> = pairs
            .flat_map(|pair| pair.source.partitions())
            .filter(|view| ends.contains_key(&view.name))
            .collect();
        let copies: Vec<_> = sources
            .iter()
            .map(|source| &ends[&source.name])
            .map(|(copy, _)| copy.clone())
            .collect();

        // `all_of` fails unless every partition has an answer, so both maps can be indexed.
        let wanted = all_of(self.source.bounds(&sources, Bound::LogStart).await)?;
        let starts = all_of(self.target.bounds(&copies, Bound::LogStart).await)?;
        for copy in &copies {
            let (_, end_offset) = ends[&copy.name];
            let log_start_offset = wanted[&copy.name].min(end_offset);
            if log_start_offset > starts[&copy.name] {
                // An append without batches only moves the log start. It is refused unless the log ends here.
                let action = MirrorAction::Append {
                    end_offset,
                    log_start_offset,
                    batches: Vec::new().into(),
                };
                self.target
                    .write(&self.target.leader_of(copy).await?, copy, action)
                    .await?;
            }
        }
        Ok(())
    }

    /// Lowers the offsets of groups that were reset backwards in the source while no mirror watched.
    ///
    /// A mirror commits without a leader epoch, and a consumer that has read in the target with one. A consumer that
    /// sends none is lowered too, and reads records again instead of skipping some.
    async fn follow_resets(&self, surveys: &Surveys, ends: &Ends) -> Result<(), Error> {
        let sources = self
            .source
            .groups(&surveys.source.brokers, /* require_stable */ false)
            .await?;
        for copy in self
            .target
            .groups(&surveys.target.brokers, /* require_stable */ false)
            .await?
        {
            // The groups are sorted by name. One that only the target has, or that is not mirrored, is left alone.
            let source = sources
                .binary_search_by(|source| source.name.cmp(&copy.name))
                .ok()
                .map(|at| &sources[at]);
            let Some(source) = source else {
                continue;
            };
            if !self.flow.groups.allows(&copy.name) {
                continue;
            }

            let ahead = source.offsets.iter().filter(|(partition, wanted)| {
                ends.contains_key(partition)
                    && copy
                        .offsets
                        .get(partition)
                        .is_some_and(|stored| stored.offset > wanted.offset)
            });
            let ahead: Vec<_> = ahead.collect();
            if ahead.is_empty() {
                continue;
            }

            // The offsets are read again, since `groups` drops their leader epochs.
            let stored = self
                .target
                .admin
                .list_group_offsets(&copy.name, /* partitions */ None)
                .await
                .context(self.target.name())?;
            let of_mirror = ahead.into_iter().filter(|(partition, _)| {
                stored
                    .get(*partition)
                    .is_some_and(|offset| offset.leader_epoch.is_none())
            });
            let commits: Vec<_> = of_mirror
                .map(|(partition, wanted)| {
                    let (view, _) = &ends[partition];
                    (view.clone(), wanted.clone())
                })
                .collect();
            self.target
                .commit(copy.coordinator, &copy.name, &commits)
                .await?;
        }
        Ok(())
    }
}
