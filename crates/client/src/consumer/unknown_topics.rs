//! Subscribed topics that the cluster does not show: sans-IO.
//!
//! A group gives no partitions of such a topic, so no fetch ever fails for it. It is looked up again and again.
//! A refusal is an error for the application at once, and a topic that stays missing is warned of.

use std::collections::BTreeMap;

use klamm_protocol::ErrorCode;

use super::ConsumeError;
use crate::TopicPartition;
use crate::cluster::Metadata;

/// The pause between look-ups grows from the minimum to the maximum with the time that topics have
/// been unknown.
const PAUSE_MIN_MS: i64 = 500;
const PAUSE_MAX_MS: i64 = 10_000;
/// A topic that is being created is missing for a moment.
const WARN_AFTER_MS: i64 = 5_000;

#[derive(Debug, Default)]
pub(super) struct UnknownTopics {
    subscription: Vec<String>,
    unknown: BTreeMap<String, MissingTopic>,
    due_ms: Option<i64>,
}

#[derive(Debug)]
struct MissingTopic {
    since_ms: i64,
    /// The answer that was last reported or warned of.
    told: Option<ErrorCode>,
}

impl UnknownTopics {
    /// Takes the present subscription. Returns whether its topics are to be looked up now.
    pub(super) fn take_due(&mut self, subscription: &[String], now_ms: i64) -> bool {
        if self.subscription != subscription {
            let due_ms = (!subscription.is_empty()).then_some(now_ms);
            *self = Self {
                subscription: subscription.to_vec(),
                unknown: BTreeMap::new(),
                due_ms,
            };
        }
        self.due_ms.take_if(|due_ms| *due_ms <= now_ms).is_some()
    }

    pub(super) fn due_ms(&self) -> Option<i64> {
        self.due_ms
    }

    /// Takes the answer to a look-up. Returns the refusals that are new.
    pub(super) fn looked_up(&mut self, metadata: &Metadata, now_ms: i64) -> Vec<ConsumeError> {
        self.unknown
            .retain(|topic, _| metadata.topic(topic).is_none());

        let mut refusals = Vec::new();
        for topic in self
            .subscription
            .iter()
            .filter(|topic| metadata.topic(topic).is_none())
        {
            let unknown = self.unknown.entry(topic.clone()).or_insert(MissingTopic {
                since_ms: now_ms,
                told: None,
            });
            // Each code is told once. A topic has none if this answer was about other topics.
            let Some(code) = metadata
                .topic_error(topic)
                .filter(|code| unknown.told != Some(*code))
            else {
                continue;
            };

            // A refusal is an error that waiting does not fix: the topic is forbidden, or its name is invalid.
            if metadata.topic_refusal(topic).is_some() {
                refusals.push(ConsumeError::Partition {
                    // The partition −1 stands for the whole topic.
                    partition: TopicPartition::new(topic, -1),
                    code,
                });
                unknown.told = Some(code);
            } else if now_ms - unknown.since_ms >= WARN_AFTER_MS {
                tracing::warn!(
                    "waiting for the subscribed topic `{topic}`: the broker returned {code}"
                );
                unknown.told = Some(code);
            }
        }

        // The pause is as long as the newest of these topics has been unknown, so it doubles with each look-up.
        let latest_ms = self.unknown.values().map(|unknown| unknown.since_ms).max();
        self.due_ms = latest_ms
            .map(|since_ms| now_ms + (now_ms - since_ms).clamp(PAUSE_MIN_MS, PAUSE_MAX_MS));
        refusals
    }
}
