//! Decides what a flow does with each topic, from the roles in both clusters: sans-IO.
//!
//! A *flow* mirrors topics of a source cluster to *copies* in a target cluster. A topic's `MirrorState` has its
//! *role* and names its *peer*, the topic on the other side. A *promoted* copy takes writes. A *reversed* one does
//! too, and its former source is to become its copy. A flow that is not enabled is the way back of another.

use std::collections::BTreeSet;

use klamm_metadata::mirror_state::{MirrorRole, MirrorState};

use super::cluster::site::{Survey, TopicView};
use super::cluster::topic_configs::has_fence;
use super::progress::Route;

/// Whether copies lose the topics and the records that their source has lost.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Removals {
    /// As far as the settings allow.
    Followed,
    /// Never: such a loss may be the reason for a promotion.
    Ignored,
}

/// Both clusters of a flow.
pub(super) struct Surveys {
    pub(super) source: Survey,
    pub(super) target: Survey,
}

/// A topic in both clusters.
#[derive(Clone, Copy)]
pub(super) struct Pair<'s> {
    pub(super) source: &'s TopicView,
    pub(super) copy: &'s TopicView,
}

pub(super) enum Step<'s> {
    /// The topic is not this flow's to copy.
    Leave,
    /// The topic cannot be copied, for this reason.
    Refuse(String),
    /// The target lacks this topic of the source.
    Create(&'s TopicView),
    Copy(Pair<'s>),
    /// The source of this copy is deleted, or replaced by another topic of its name.
    Delete(&'s TopicView),
    /// The copy was promoted while its source was out of reach, and both take writes.
    FenceSource(Pair<'s>),
    /// The source was promoted from the target's topic, which is to follow it now.
    Reverse(Pair<'s>),
    Truncate(Pair<'s>),
}

impl Surveys {
    /// Returns the step for each topic. A flow that is not enabled takes up only reversed topics.
    pub(super) fn steps(&self, is_enabled: bool) -> Vec<(&str, Step<'_>)> {
        let names = self
            .source
            .topics
            .keys()
            .chain(self.source.unreadable.keys())
            .chain(self.target.topics.keys());
        let names: BTreeSet<&str> = names.map(|name| &**name).collect();
        names
            .into_iter()
            .map(|name| (name, self.step(name, is_enabled)))
            .collect()
    }

    fn step(&self, name: &str, is_enabled: bool) -> Step<'_> {
        // A topic's role is one of its settings, so nothing can be decided without them.
        if let Some(error) = self
            .source
            .unreadable
            .get(name)
            .or(self.target.unreadable.get(name))
        {
            return if is_enabled {
                Step::Refuse(error.to_string())
            } else {
                Step::Leave
            };
        }

        let source = self.source.topics.get(name);
        let copy = self.target.topics.get(name);
        // The role of each topic towards the other cluster.
        let ours = copy.and_then(|copy| towards(copy, &self.source));
        let theirs = source.and_then(|source| towards(source, &self.target));
        // Two kinds of topics get no copy: a saved tail, which holds the records that were truncated from a copy,
        // and a topic of Apache Kafka whose settings fence it. A topic whose peer is in the target gets one only if
        // it takes writes, so that copies do not travel back.
        let is_wanted = source.is_some_and(|source| {
            towards(source, &self.source).is_none() && !has_fence(&source.configs)
        }) && theirs.map_or(is_enabled, |state| {
            state.role == MirrorRole::Reversed || is_enabled && state.role.is_writable()
        });
        let is_copy = ours.is_some_and(|state| state.role == MirrorRole::Copy);

        match (source, copy) {
            (Some(source), None) if is_wanted => Step::Create(source),
            (Some(source), Some(copy)) => {
                // A state counts only if it names this very topic, and not an earlier one of the same name.
                let ours = ours.filter(|state| state.peer_topic_id == source.topic.id);
                let theirs = theirs.filter(|state| state.peer_topic_id == copy.topic.id);
                match (ours, theirs) {
                    // The copy's source was deleted and created again.
                    (None, _) if is_copy => Step::Delete(copy),
                    (None, None) if is_wanted => Step::Refuse(
                        "the source topic cannot be mirrored, because the target has a topic of this name that is not \
                         a copy of it; delete that topic from the target, or add it to topics.exclude".to_owned(),
                    ),
                    _ => Pair { source, copy }.step(ours, theirs),
                }
            }
            (None, Some(copy)) if is_copy => Step::Delete(copy),
            _ => Step::Leave,
        }
    }

    /// Returns the source of a topic of the target.
    pub(super) fn pair<'s>(&'s self, copy: &'s TopicView) -> Option<Pair<'s>> {
        let source = self.source.topics.get(copy.name())?;
        (towards(copy, &self.source)?.peer_topic_id == source.topic.id)
            .then_some(Pair { source, copy })
    }
}

impl<'s> Pair<'s> {
    /// Decides between two peers. Of two that were promoted from each other, the higher epoch is the later.
    fn step(self, ours: Option<&MirrorState>, theirs: Option<&MirrorState>) -> Step<'s> {
        let later =
            theirs.filter(|state| state.role.is_writable() && state.epoch > self.copy.epoch());
        match (ours.map(|state| state.role), later.map(|state| state.role)) {
            (Some(MirrorRole::Copy), _) => Step::Copy(self),
            (Some(MirrorRole::Truncating), _) => Step::Truncate(self),
            (Some(role), None) if role.is_writable() && self.source.takes_writes() => {
                Step::FenceSource(self)
            }
            (Some(MirrorRole::Fenced), _)
                if theirs.is_some_and(|state| state.role == MirrorRole::Reversed) =>
            {
                Step::Reverse(self)
            }
            _ => Step::Leave,
        }
    }

    pub(super) fn routes(self) -> impl Iterator<Item = Route> {
        self.source
            .partitions()
            .zip(self.copy.partitions())
            .map(|(source, copy)| Route { source, copy })
    }

    /// Returns the alias of a third cluster that the source copies, or has failed over to.
    pub(super) fn other_writer(self) -> Option<&'s str> {
        let state = self.source.state.as_ref()?;
        (!state.role.is_writable() && state.peer_topic_id != self.copy.topic.id)
            .then_some(state.peer_alias.as_str())
    }

    /// Returns an epoch above those of both topics.
    pub(super) fn next_epoch(self) -> i32 {
        self.source.epoch().max(self.copy.epoch()) + 1
    }
}

/// Returns a topic's state if its peer is in that cluster. The peer of a saved tail is in its own cluster.
fn towards<'t>(topic: &'t TopicView, cluster: &Survey) -> Option<&'t MirrorState> {
    topic
        .state
        .as_ref()
        .filter(|state| state.peer_cluster_id == cluster.cluster_id)
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use klamm_client::Topic;
    use klamm_protocol::Uuid;

    use super::*;

    /// A cluster whose id is also its topic's. The topic is `-`, `plain`, or `role epoch peer-topic peer-cluster`.
    fn survey(id: u128, topic: &str) -> Survey {
        let state = <[&str; 4]>::try_from(topic.split(' ').collect::<Vec<_>>())
            .ok()
            .map(|[role, epoch, peer, cluster]| {
                format!(
                    "{role},{epoch},{},{cluster},alias",
                    Uuid::from_u128(peer.parse().unwrap())
                )
                .parse()
                .unwrap()
            });
        let described = Topic {
            name: "t".into(),
            id: Uuid::from_u128(id),
            is_internal: false,
            partitions: Vec::new(),
        };
        let view = TopicView {
            topic: Arc::new(described),
            state,
            configs: Default::default(),
        };
        let topics = (topic != "-")
            .then(|| ("t".into(), view))
            .into_iter()
            .collect();
        Survey {
            cluster_id: id.to_string(),
            topics,
            ..Survey::default()
        }
    }

    #[test]
    fn roles_decide_the_step() {
        let cases = [
            ("plain", "-", true, "create"),
            ("plain", "-", false, "leave"),
            ("plain", "plain", true, "refuse"),
            ("plain", "copy 1 1 1", true, "copy"),
            ("-", "copy 1 1 1", true, "delete"),
            ("plain", "copy 1 9 1", true, "delete"),
            // An empty cluster at the source's address deletes nothing, and neither does a promoted topic go.
            ("-", "copy 1 1 9", true, "leave"),
            ("plain", "copy 1 9 9", true, "refuse"),
            ("-", "promoted 3 1 1", true, "leave"),
            // Copies and saved tails do not travel back; a copy from a third cluster travels on.
            ("copy 1 2 2", "-", true, "leave"),
            ("copy 1 9 1", "-", true, "leave"),
            ("copy 1 9 9", "-", true, "create"),
            ("plain", "promoted 3 1 1", true, "fence"),
            ("fenced 1 2 2", "promoted 3 1 1", true, "leave"),
            ("promoted 3 2 2", "fenced 1 1 1", true, "leave"),
            ("reversed 3 2 2", "fenced 1 1 1", false, "reverse"),
            ("reversed 3 2 2", "-", false, "create"),
            ("reversed 3 2 2", "truncating 4 1 1", false, "truncate"),
            // After a forced fail-back both are promoted, and the later one wins.
            ("reversed 3 2 2", "reversed 7 1 1", false, "fence"),
            ("reversed 7 2 2", "reversed 3 1 1", true, "leave"),
        ];
        for (source, target, is_enabled, expected) in cases {
            let surveys = Surveys {
                source: survey(1, source),
                target: survey(2, target),
            };
            let step = match surveys.step("t", is_enabled) {
                Step::Leave => "leave",
                Step::Refuse(_) => "refuse",
                Step::Create(_) => "create",
                Step::Copy(_) => "copy",
                Step::Delete(_) => "delete",
                Step::FenceSource(_) => "fence",
                Step::Reverse(_) => "reverse",
                Step::Truncate(_) => "truncate",
            };
            assert_eq!(step, expected, "from `{source}` to `{target}`");
        }
    }
}
