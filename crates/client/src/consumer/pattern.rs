//! Subscriptions by pattern. The client matches the cluster's topics every
//! `metadata.max.age.ms` and subscribes to the names, which works with both group protocols.

use std::sync::Arc;

use tokio::task::JoinSet;

use super::driver::Event;
use super::{ConsumeError, Consumer, ConsumerShared};
use crate::clock::now_ms;
use crate::cluster::{Metadata, Topics};

pub(super) struct Pattern {
    matches: Box<dyn Fn(&str) -> bool + Send>,
    /// `None` while the topics are being listed.
    due_ms: Option<i64>,
}

impl Consumer {
    /// Subscribes to all topics whose names match, except internal ones, in place of an earlier subscription
    /// or assignment. New topics are found within `metadata.max.age.ms`.
    pub fn subscribe_matching(
        &self,
        matches: impl Fn(&str) -> bool + Send + 'static,
    ) -> Result<(), ConsumeError> {
        if self.shared.config.group_id.is_none() {
            return Err(ConsumeError::NoGroup);
        }

        let mut state = self.shared.state.lock();
        state.begin_subscription();
        state.pattern = Some(Pattern {
            matches: Box::new(matches),
            due_ms: Some(i64::MIN),
        });
        self.shared.wake.notify_one();
        Ok(())
    }
}

impl Pattern {
    fn topics(&self, metadata: &Metadata) -> Vec<String> {
        let matching = metadata
            .topics()
            .filter(|topic| !topic.is_internal && (self.matches)(&topic.name));
        let mut topics: Vec<_> = matching.map(|topic| topic.name.to_string()).collect();
        topics.sort();
        topics
    }
}

/// Lists the topics if that is due. Returns when it will be due if it is not.
pub(super) fn act(
    shared: &Arc<ConsumerShared>,
    events: &mut JoinSet<Event>,
    now: i64,
) -> Option<i64> {
    let mut state = shared.state.lock();
    let due_ms = &mut state.pattern.as_mut()?.due_ms;
    if due_ms.take_if(|due_ms| *due_ms <= now).is_some() {
        let cluster = Arc::clone(&shared.cluster);
        events.spawn(async move {
            Event::TopicsListed(
                cluster
                    .refresh(Topics::All, /* allow_auto_topic_creation */ false)
                    .await,
            )
        });
    }
    *due_ms
}

/// Subscribes to the matching topics. `metadata` is `None` if they could not be listed.
pub(super) fn listed(shared: &ConsumerShared, metadata: Option<&Metadata>) {
    let mut state = shared.state.lock();
    let config = &shared.config.client;
    let Some(pattern) = &mut state.pattern else {
        return;
    };

    let pause_ms = if metadata.is_some() {
        config.metadata_max_age_ms
    } else {
        0
    };
    pattern.due_ms = Some(now_ms().saturating_add(pause_ms.max(config.retry_backoff_ms as i64)));

    let Some(topics) = metadata.map(|metadata| pattern.topics(metadata)) else {
        return;
    };
    if topics.is_empty() {
        state.remove_all();
    }
    state.topics = topics;
}
