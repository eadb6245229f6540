//! Deletes the copy of a deleted topic, once it is certain that the topic was deleted and not lost.
//!
//! A *copy* is the topic in the target cluster that mirrors a topic of the source cluster.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use klamm_protocol::messages::delete_topics_request::DeleteTopicState;
use klamm_protocol::messages::metadata_request::MetadataRequestTopic;
use klamm_protocol::messages::{DeleteTopicsRequest, MetadataRequest};
use klamm_protocol::{ErrorCode, Uuid};
use parking_lot::Mutex;

use crate::Mirror;
use crate::cluster::site::{Survey, TopicView};
use crate::error::{Context, Error};
use crate::plan::Surveys;
use crate::settings::FOLLOW_DELETION;

/// For each copy, the ids of the source's topics when its own source was last among them. A cluster that lost
/// its disks may return with its cluster id, but with none of these.
#[derive(Default)]
pub(crate) struct Witnesses(Mutex<BTreeMap<Uuid, Arc<BTreeSet<Uuid>>>>);

impl Witnesses {
    pub(crate) fn note(&self, surveys: &Surveys) {
        let mut witnesses = self.0.lock();
        witnesses.retain(|copy, _| surveys.target.topic_ids.contains(copy));
        let copies = surveys
            .target
            .topics
            .values()
            .filter(|copy| surveys.pair(copy).is_some());
        witnesses.extend(copies.map(|copy| (copy.topic.id, surveys.source.topic_ids.clone())));
    }

    fn have_survived(&self, copy: &TopicView, source: &Survey) -> bool {
        self.0
            .lock()
            .get(&copy.topic.id)
            .is_some_and(|ids| !ids.is_disjoint(&source.topic_ids))
    }
}

impl Mirror {
    pub(crate) async fn delete_copy(
        &self,
        surveys: &Surveys,
        copy: &TopicView,
    ) -> Result<(), Error> {
        self.confirm_deletion(&surveys.source, copy).await?;
        let follows_deletion = self
            .flow
            .settings
            .follows_deletion
            .unwrap_or_else(|| self.witnesses.have_survived(copy, &surveys.source));
        if !follows_deletion {
            return Err(Error::new(format!(
                "the source topic was deleted, and its mirrored copy is kept; promote or delete the copy, or set \
                 {FOLLOW_DELETION}=true"
            )));
        }
        self.remove_copy(copy).await
    }

    pub(crate) async fn remove_copy(&self, copy: &TopicView) -> Result<(), Error> {
        // The leaders confirm that it is still a copy, and the id spares a successor of the same name.
        let views: Vec<_> = copy.partitions().collect();
        self.target.probe_all(&views).await?;

        let topics = vec![DeleteTopicState {
            name: None,
            topic_id: copy.topic.id,
        }];
        let request = DeleteTopicsRequest {
            topics,
            timeout_ms: self.target.commit_timeout_ms,
            ..Default::default()
        };
        let response = self
            .target
            .connection(None)
            .await?
            .call(&request)
            .await
            .context(self.target.name())?;
        response
            .responses
            .iter()
            .try_for_each(|answer| self.target.check(answer.error_code))
    }

    /// Fails unless every broker of the source confirms that the copied topic is gone. Each is asked by name, since
    /// a list of all topics also lacks those that one broker has not heard of yet, and those that the mirror may no
    /// longer describe.
    async fn confirm_deletion(&self, source: &Survey, copy: &TopicView) -> Result<(), Error> {
        let topic = MetadataRequestTopic {
            name: Some(copy.name().into()),
            ..Default::default()
        };
        let request = MetadataRequest {
            topics: Some(vec![topic]),
            allow_auto_topic_creation: false,
            ..Default::default()
        };

        // This is the id of the source's topic. A topic of the same name with another id is a new one.
        let copied_id = copy.state.as_ref().map(|state| state.peer_topic_id);
        // At least one broker has to confirm it.
        let mut is_gone = !source.brokers.is_empty();
        for broker in &source.brokers {
            let response = self
                .source
                .connection(Some(*broker))
                .await?
                .call(&request)
                .await
                .context(self.source.name())?;
            let found = response
                .topics
                .first()
                .ok_or_else(|| self.source.silent())?;
            if found.error_code != ErrorCode::UNKNOWN_TOPIC_OR_PARTITION {
                self.source.check(found.error_code)?;
                is_gone &= Some(found.topic_id) != copied_id;
            }
            // The answer of another cluster at the same address proves nothing.
            is_gone &= response.cluster_id.as_deref() == Some(&source.cluster_id);
        }

        if !is_gone {
            return Err(Error::new(format!(
                "the brokers of {} disagree on whether the source topic exists",
                self.source.name()
            )));
        }
        Ok(())
    }
}
