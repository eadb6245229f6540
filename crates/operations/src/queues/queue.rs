//! The names of a queue's parts, and how queues are told from other topics.
//!
//! Futures are boxed and their functions not inlined, so that calling crates do not compile them again.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use klamm_backlog::error::all;
use klamm_backlog::schedules::Inbox;
use klamm_backlog::topics::{TOPIC_NAME_BYTES_MAX, find_topic};
use klamm_backlog::{Error, Operation, shares};
use klamm_client::{Admin, ConfigResource, ConfigSource, Topic};

/// Values by the name of their setting.
pub(super) type Settings = BTreeMap<String, String>;

pub(super) const LETTER_TOPIC: &str = "errors.deadletterqueue.topic.name";
pub(super) const CLEANUP_POLICY: &str = "cleanup.policy";
const LETTER_PREFIX: &str = "dlq.";

/// A topic whose share group of the same name writes its dead letters to `dlq.NAME`.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Queue(String);

impl Queue {
    /// Returns the queue with this name.
    pub fn named(name: impl Into<String>) -> Self {
        Self(name.into())
    }

    /// Returns the name of its topic, and of its workers' group.
    pub fn name(&self) -> &str {
        &self.0
    }

    /// Returns the name of its dead-letter topic.
    pub fn dead_letters(&self) -> String {
        format!("{LETTER_PREFIX}{}", self.0)
    }

    /// Returns its inbox, whether or not that exists.
    pub fn inbox(&self) -> Inbox {
        Inbox::of_target(&self.0)
    }

    /// Returns its topic. Fails for a topic that is no queue, so that no command for queues changes one.
    pub(super) async fn find(&self, admin: &Admin) -> Result<Arc<Topic>, Error> {
        self.check(admin).await?;
        let missing =
            || Error::Obstacles(vec![format!("the topic of queue {} is missing", self.0)]);
        find_topic(admin, &self.0).await?.ok_or_else(missing)
    }

    pub(super) async fn check(&self, admin: &Admin) -> Result<(), Error> {
        if self.is_defined(admin).await? {
            return Ok(());
        }
        Err(Error::Obstacles(vec![format!(
            "there is no queue {}",
            self.0
        )]))
    }

    pub(crate) async fn is_defined(&self, admin: &Admin) -> Result<bool, Error> {
        let settings = own_settings(admin, ConfigResource::group(&self.0)).await?;
        Ok(settings.get(LETTER_TOPIC) == Some(&self.dead_letters()))
    }

    /// Whether its topic is compacted. It is false if the user may not see the topic's settings.
    pub(super) async fn is_compacted(&self, admin: &Admin) -> Result<bool, Error> {
        let described = admin
            .describe_configs(&[ConfigResource::topic(&self.0)], false)
            .await?;
        let mut entries = described
            .into_iter()
            .flat_map(|(_, entries)| entries.unwrap_or_default());
        let policy = entries
            .find(|entry| entry.name == CLEANUP_POLICY)
            .and_then(|entry| entry.value);
        Ok(policy.is_some_and(|policy| policy.contains("compact")))
    }

    /// An ordinary topic may have the inbox's name, so its changelogs decide.
    pub(super) async fn has_inbox(&self, admin: &Admin) -> Result<bool, Error> {
        for changelog in self.inbox().changelogs() {
            // The brokers refuse a question for a name that no topic can have.
            let can_exist = changelog.len() <= TOPIC_NAME_BYTES_MAX;
            if can_exist && find_topic(admin, &changelog).await?.is_some() {
                return Ok(true);
            }
        }
        Ok(false)
    }
}

/// Returns the queues of a cluster, in the order of their names. Those that lack a topic are among them.
#[inline(never)]
pub fn list(admin: &Admin) -> Operation<'_, Vec<Queue>> {
    Box::pin(async move {
        let topics = admin.list_topics(/* include_internal */ false).await?;
        let groups = admin.list_groups(/* states */ &[], /* kinds */ &[]).await?;
        let share_groups: BTreeSet<&str> = groups
            .iter()
            .filter(|group| group.protocol_type == shares::PROTOCOL_TYPE)
            .map(|group| &*group.id)
            .collect();

        // Either a share group or a dead-letter topic makes a name a candidate, so that a queue which has lost a part
        // is still listed. The group's settings then decide.
        let with_letters: BTreeSet<&str> = topics
            .iter()
            .filter_map(|topic| topic.name.strip_prefix(LETTER_PREFIX))
            .filter(|name| !name.is_empty())
            .collect();

        let mut queues = Vec::new();
        for name in with_letters.union(&share_groups) {
            let queue = Queue::named(*name);
            match queue.is_defined(admin).await {
                Ok(true) => queues.push(queue),
                // It looks like a queue to this user, and its description will name the missing right.
                Err(Error::Refused(_))
                    if with_letters.contains(name) && share_groups.contains(name) =>
                {
                    queues.push(queue);
                }
                // A list of topics also leaves out what this user may not see.
                Ok(false) | Err(Error::Refused(_)) => {}
                Err(error) => return Err(error),
            }
        }
        Ok(queues)
    })
}

/// Returns the settings that a topic or a group has itself, and not from the brokers.
pub(super) async fn own_settings(
    admin: &Admin,
    resource: ConfigResource,
) -> Result<Settings, Error> {
    let described = admin.describe_configs(&[resource], false).await?;
    let described = all(described, |resource| {
        format!("the settings of {}", resource.name)
    })?;
    let entries = described.into_iter().flat_map(|(_, entries)| entries);
    let own = entries.filter(|entry| {
        matches!(
            entry.source,
            ConfigSource::Group | ConfigSource::DynamicTopic
        )
    });
    Ok(own
        .filter_map(|entry| Some((entry.name, entry.value?)))
        .collect())
}
