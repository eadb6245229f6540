//! Tells a cluster that has gone on since a manifest from one that has lost its disks and kept its id.
//!
//! A container image gives every new cluster the same id, so the id alone proves nothing.

use std::collections::BTreeSet;

use klamm_client::Admin;
use klamm_operations::backups;
use tokio::time::timeout;

use crate::Error;
use crate::format::Manifest;
use crate::limits::ANSWER_PATIENCE;

/// The evidence that identifies one life of a cluster, from the cluster itself or from a manifest.
#[derive(Debug, Clone, Default)]
pub(crate) struct Life {
    pub(crate) cluster_id: String,
    /// The ids of the users' topics.
    topic_ids: BTreeSet<String>,
    /// The ids of the topics that the cluster has for itself.
    pub(crate) own_topic_ids: Vec<String>,
    /// The end of the metadata log. A cluster on ZooKeeper and a manifest of 75f4ba5 have none.
    pub(crate) metadata_offset: Option<i64>,
    /// The time on the active controller.
    pub(crate) controller_ms: Option<i64>,
}

impl Life {
    pub(crate) async fn of_cluster(admin: &Admin) -> Result<Self, Error> {
        let mut life = Self {
            cluster_id: admin
                .describe_cluster(/* include_fenced */ false)
                .await?
                .cluster_id,
            ..Self::default()
        };
        for topic in admin.list_topics(/* include_internal */ true).await? {
            if topic.is_internal || &*topic.name == backups::TOPIC {
                life.own_topic_ids.push(topic.id.to_string());
            } else {
                life.topic_ids.insert(topic.id.to_string());
            }
        }

        if let Ok(Ok(quorum)) = timeout(ANSWER_PATIENCE, admin.describe_quorum()).await {
            // The leader is always caught up with itself.
            let leader = quorum.voters.iter().find(|voter| voter.id == quorum.leader);
            life.controller_ms = leader
                .map(|leader| leader.last_caught_up_ms)
                .filter(|ms| *ms > 0);
            life.metadata_offset = Some(quorum.high_watermark).filter(|offset| *offset > 0);
        }
        Ok(life)
    }

    pub(crate) fn of_manifest(manifest: &Manifest) -> Self {
        Self {
            cluster_id: manifest.cluster_id.clone(),
            topic_ids: manifest
                .topics
                .values()
                .map(|topic| topic.id.clone())
                .collect(),
            own_topic_ids: manifest.own_topic_ids.clone(),
            metadata_offset: Some(manifest.metadata_offset).filter(|offset| *offset > 0),
            controller_ms: None,
        }
    }

    /// Whether `now` is the same cluster and still has its metadata. Users sometimes delete all
    /// their topics, but leave the cluster's internal ones, so one surviving topic id is enough.
    pub(crate) fn goes_on_in(&self, now: &Self) -> bool {
        let mut ids = self.topic_ids.iter().chain(&self.own_topic_ids);
        let has_survivor =
            ids.any(|id| now.topic_ids.contains(id) || now.own_topic_ids.contains(id));
        let has_grown = match self.metadata_offset.zip(now.metadata_offset) {
            Some((before, now)) => before <= now,
            None => self.topic_ids.is_empty(),
        };

        self.cluster_id == now.cluster_id
            && (has_survivor || self.own_topic_ids.is_empty() && has_grown)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn life(topics: &str, own: &str, metadata_offset: Option<i64>) -> Life {
        Life {
            topic_ids: topics.chars().map(String::from).collect(),
            own_topic_ids: own.chars().map(String::from).collect(),
            metadata_offset,
            ..Life::default()
        }
    }

    #[test]
    fn deleted_topics_are_told_from_lost_disks() {
        let cases = [
            (life("a", "x", Some(9)), life("", "x", Some(10)), true),
            (life("a", "x", Some(9)), life("b", "y", Some(99)), false),
            (life("a", "", Some(9)), life("", "", Some(10)), true),
            (life("a", "", Some(9)), life("", "", Some(3)), false),
            (life("ab", "", None), life("b", "", Some(3)), true),
            (life("a", "", None), life("b", "", Some(99)), false),
            (
                life("a", "", Some(9)),
                Life {
                    cluster_id: "other".to_owned(),
                    ..life("a", "", Some(9))
                },
                false,
            ),
        ];
        for (before, now, expected) in cases {
            assert_eq!(before.goes_on_in(&now), expected, "{before:?} and {now:?}");
        }
    }
}
