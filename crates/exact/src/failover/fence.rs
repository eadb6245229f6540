//! Stops producers on the old side of a fail-over. Their open transactions can still end.
//!
//! A *copy* is the topic in the target cluster that mirrors a topic of the source cluster. A *promotion* fences the
//! source and makes the copy writable. A topic's *role* says who may write to it. It is kept in the setting
//! `MIRROR_STATE`, with an epoch and the id of its *peer* in the other cluster.

use futures_util::future::LocalBoxFuture;
use klamm_metadata::mirror_state::{MIRROR_STATE, MirrorRole};

use crate::Mirror;
use crate::cluster::site::{TopicView, describe_one, set, unset};
use crate::cluster::topic_configs::{FENCE, has_fence};
use crate::error::Error;
use crate::plan::{Pair, Surveys};

impl TopicView {
    pub(crate) fn takes_writes(&self) -> bool {
        self.role().is_none_or(MirrorRole::is_writable) && !has_fence(&self.configs)
    }
}

impl Mirror {
    /// Fences a source by its role, or by the settings in [`FENCE`] if its cluster has no roles.
    pub(crate) async fn fence(
        &self,
        surveys: &Surveys,
        pair: Pair<'_>,
        validate_only: bool,
    ) -> Result<(), Error> {
        match self.fence_by_role(surveys, pair, validate_only).await {
            Err(error) if error.is_lack_of_exact_mirrors() => {
                let changes = FENCE.map(|(name, value)| set(name, value));
                self.source
                    .alter(pair.source.name(), changes.into(), validate_only)
                    .await
            }
            outcome => outcome,
        }
    }

    pub(crate) async fn fence_by_role(
        &self,
        surveys: &Surveys,
        pair: Pair<'_>,
        validate_only: bool,
    ) -> Result<(), Error> {
        let state = pair.copy.as_peer(
            &self.target,
            &surveys.target,
            MirrorRole::Fenced,
            pair.source.epoch() + 1,
        );
        self.source
            .alter(
                pair.source.name(),
                vec![set(MIRROR_STATE, state)],
                validate_only,
            )
            .await
    }

    /// Takes back the fences of a promotion that gave up, and returns the topics that take writes again. A
    /// topic whose copy is promoted stays fenced.
    // Boxing the future and not inlining the function keep the machine code small.
    #[inline(never)]
    pub fn cancel_promotion(&self) -> LocalBoxFuture<'_, Result<Vec<String>, Error>> {
        Box::pin(async move {
            let surveys = self.surveys().await?;
            let mut lifted = Vec::new();
            for name in self.copied_topics(&surveys) {
                // A topic that is being copied exists in both clusters.
                let source = &surveys.source.topics[name];
                let copy = &surveys.target.topics[name];
                let changes = if source.state.as_ref().is_some_and(|state| {
                    state.role == MirrorRole::Fenced && state.peer_topic_id == copy.topic.id
                }) {
                    vec![unset(MIRROR_STATE)]
                } else if has_fence(&source.configs) {
                    // The fence has overwritten these settings. It is never copied, so the copy has the old values.
                    let kept = describe_one(&self.target, name).await?;
                    FENCE
                        .map(|(name, _)| {
                            kept.get(name)
                                .map_or_else(|| unset(name), |config| set(name, &config.value))
                        })
                        .into()
                } else {
                    // This source was not fenced for this copy.
                    continue;
                };

                // Setting the same role again raises the copy's epoch, which fails a promotion that is still
                // running.
                self.set_role(&surveys, Pair { source, copy }, MirrorRole::Copy)
                    .await?;
                self.source
                    .alter(name, changes, /* validate_only */ false)
                    .await?;
                lifted.push(name.to_owned());
            }
            Ok(lifted)
        })
    }
}
