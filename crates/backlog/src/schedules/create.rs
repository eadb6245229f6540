//! Creates an inbox with the topics beside it, and checks that they are still as the scheduler needs them.
//!
//! An inbox is a topic of records for later delivery to its target topic. The scheduler is a stream application that
//! reads it, and keeps the pending records and its other state in changelog topics.

use std::collections::BTreeMap;
use std::time::Duration;

use klamm_client::{
    Admin, AlterConfig, ConfigChange, ConfigResource, ConfigSource, ErrorCode, IsolationLevel,
    NewPartitions, NewTopic, OffsetSpec, Topic, TopicPartition,
};
use tokio::time::sleep;

use super::Inbox;
use super::describe::schedulers;
use super::format::{MESSAGE_BYTES_MAX, PENDING};
use super::inbox::has_scheduled_records;
use super::reading::{find_inbox, totals};
use crate::error::all;
use crate::offsets::look_up;
use crate::topics::{TOPIC_NAME_BYTES_MAX, check_together, find_topic, partitions_of};
use crate::{Error, Operation};

/// A running scheduler looks its topics up within this time.
const GROWTH_NOTICE: Duration = Duration::from_secs(3);
/// With it, no write of the scheduler is refused for a clock that is wrong.
const BROKERS_TIME: (&str, &str) = ("message.timestamp.type", "LogAppendTime");
/// The broker's clock dates the records, and only the scheduler deletes them. Compaction would let a record
/// erase an earlier one of its key.
const INBOX_SETTINGS: [(&str, &str); 4] = [
    BROKERS_TIME,
    ("cleanup.policy", "delete"),
    ("retention.ms", "-1"),
    ("retention.bytes", "-1"),
];
const COMPACTED: (&str, &str) = ("cleanup.policy", "compact");
/// Small segments let compaction remove delivered records soon. An instance that has been away for longer than
/// the tombstones live restores its stores again.
const CHANGELOG_SETTINGS: [(&str, &str); 5] = [
    COMPACTED,
    BROKERS_TIME,
    ("segment.bytes", "134217728"),
    ("segment.ms", "3600000"),
    ("delete.retention.ms", "86400000"),
];
/// Dead letters stay for 30 days.
const DEAD_LETTER_SETTINGS: [(&str, &str); 3] = [
    ("cleanup.policy", "delete"),
    ("retention.ms", "2592000000"),
    BROKERS_TIME,
];
/// A second instance keeps a copy of the state, and the first delivers without waiting for it.
const GROUP_SETTINGS: [(&str, &str); 2] = [
    ("streams.num.standby.replicas", "1"),
    ("streams.initial.rebalance.delay.ms", "0"),
];
/// Only Klamm's brokers know this one.
const QUICK_FAIL_OVER: (&str, &str) = ("klamm.streams.session.timeout.ms", "2500");
/// The target's settings that its inbox's topics get too.
const INHERITED: [&str; 2] = ["min.insync.replicas", "max.message.bytes"];

/// An inbox to create.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct NewInbox {
    /// The topic that gets the records.
    pub target: String,
    /// The inbox.
    pub inbox: Inbox,
    /// The partitions of new topics; by default as many as the target has.
    pub partitions: Option<i32>,
    /// The replicas of new topics; by default as many as the target has.
    pub replication_factor: Option<i16>,
    /// Whether to go on although the topic with the pending records has been deleted.
    pub accepts_loss: bool,
}

impl NewInbox {
    /// Returns the usual inbox of a topic.
    pub fn of(target: &str) -> Self {
        let inbox = Inbox::of_target(target);
        Self {
            target: target.to_owned(),
            inbox,
            partitions: None,
            replication_factor: None,
            accepts_loss: false,
        }
    }
}

/// Creates the topics that are missing, the target too, and corrects the settings and partitions of those that
/// exist. Returns a sentence for each thing that it has done, or could not do.
pub fn create<'a>(admin: &'a Admin, new: &'a NewInbox) -> Operation<'a, Vec<String>> {
    Box::pin(async move {
        let NewInbox { target, inbox, .. } = new;
        let existing = find_topic(admin, inbox.name()).await?;
        check_names(target, inbox)?;
        if let Some(existing) = &existing {
            check_adoption(admin, new, existing).await?;
        }

        let mut maker = Maker {
            admin,
            replication_factor: new.replication_factor,
            inherited: own_settings(admin, target).await?,
            done: Vec::new(),
        };
        let partitions_before = existing.map(|topic| topic.partitions.len() as i32);
        // An inbox never shrinks. `None` is left only for a new inbox without a given number.
        let partitions = new.partitions.max(partitions_before);
        let mut target_partitions = None;
        if let Some(topic) = find_topic(admin, target).await? {
            let replicas = topic
                .partitions
                .iter()
                .map(|partition| partition.replicas.len() as i16)
                .min();
            maker.replication_factor = maker.replication_factor.or(replicas);
            target_partitions = Some(topic.partitions.len() as i32);
        }

        // The cluster's rules for topics must accept all topics before the first changes. The target is part of that
        // dry run if it is new, or grows with the inbox.
        let model = maker.topic(target, partitions.or(target_partitions), &[]);
        let mut topics = new_topics(inbox, &model);
        if target_partitions.is_none() || target_partitions == partitions_before {
            topics.push(model);
        }
        check_together(admin, topics).await?;

        let target_partitions = match target_partitions {
            Some(count) => count,
            None => maker.create(target, partitions, &[]).await?,
        };

        // Changelogs and dead letters hold the inbox's records with additions, so they take larger batches.
        let large = MESSAGE_BYTES_MAX.to_string();
        let large = [("max.message.bytes", &*large)];
        let mut partitions = partitions.unwrap_or(target_partitions);
        if find_topic(admin, &inbox.dead_letters()).await?.is_none() {
            maker
                .create(
                    &inbox.dead_letters(),
                    /* partitions */ Some(1),
                    &[&DEAD_LETTER_SETTINGS[..], &large].concat(),
                )
                .await?;
        }

        // The changelogs come first, since a running scheduler reads a new partition of the inbox at once. An inbox
        // that was created again gets as many partitions as they have.
        for changelog in inbox.changelogs() {
            partitions = maker
                .ensure(
                    &changelog,
                    partitions,
                    &[&CHANGELOG_SETTINGS[..], &large].concat(),
                )
                .await?;
        }

        if let Some(before) = partitions_before.filter(|before| *before < partitions) {
            maker
                .done
                .extend(announce_growth(admin, inbox, before).await);
        }

        // With equal counts a record keeps the partition that its producer's hash has chosen, so they stay equal.
        if partitions_before == Some(target_partitions) {
            maker.ensure(target, partitions, &[]).await?;
        }
        maker
            .ensure(inbox.name(), partitions, &INBOX_SETTINGS)
            .await?;

        // A scheduler works without the group's settings, so a refusal is only reported. Klamm's own setting goes in a
        // second request, so that Apache Kafka still takes the others.
        if let Err(error) = set(admin, ConfigResource::group(inbox.name()), &GROUP_SETTINGS).await {
            maker.done.push(format!(
                "a second scheduler will not keep a standby replica of the delayed records, because the group settings \
                 were rejected: {error}"
            ));
        } else if set(
            admin,
            ConfigResource::group(inbox.name()),
            &[QUICK_FAIL_OVER],
        )
        .await
        .is_err()
        {
            maker.done.push(format!(
                "the brokers do not support {}, so a standby scheduler takes over only after the group's session \
                 timeout",
                QUICK_FAIL_OVER.0
            ));
        }
        Ok(maker.done)
    })
}

/// Lets running schedulers see the larger changelogs before any key moves, so that they pass its replacements on to
/// its former partition. Returns a warning if no scheduler will know the former number of partitions.
async fn announce_growth(admin: &Admin, inbox: &Inbox, before: i32) -> Option<String> {
    if schedulers(admin, inbox).await.is_ok_and(|count| count > 0) {
        sleep(GROWTH_NOTICE).await;
        return None;
    }

    let stored = totals(admin, inbox).await.unwrap_or_default();
    let partitions: Vec<_> = (0..before)
        .map(|index| TopicPartition::new(inbox.name(), index))
        .collect();
    let ends = look_up(
        admin,
        &partitions,
        OffsetSpec::Latest,
        IsolationLevel::ReadUncommitted,
    )
    .await;
    let is_empty = ends.is_ok_and(|ends| ends.values().all(|end| *end == 0));
    (!is_empty && !stored.contains_key(&(before - 1))).then(|| {
        format!(
            "inbox topic {} is growing from {before} partitions, but no scheduler has read it at that size, so a new \
             delayed record may fail to replace a pending record with the same key; cancel the pending record first",
            inbox.name()
        )
    })
}

/// Returns an inbox's topics, as [`create`] makes them for a target like this one.
pub fn new_topics(inbox: &Inbox, target: &NewTopic) -> Vec<NewTopic> {
    let topic = |name: String, partitions, own: &[&[(&str, &str)]]| {
        let mut configs = target.configs.clone();
        configs.retain(|name, _| INHERITED.contains(&name.as_str()));
        configs.extend(own.iter().copied().flatten().map(owned));
        NewTopic {
            partitions,
            replication_factor: target.replication_factor,
            configs,
            ..NewTopic::new(name)
        }
    };

    let large = MESSAGE_BYTES_MAX.to_string();
    let large = [("max.message.bytes", &*large)];
    let changelog = |name| topic(name, target.partitions, &[&CHANGELOG_SETTINGS, &large]);
    let mut topics = Vec::from(inbox.changelogs().map(changelog));
    topics.push(topic(
        inbox.name().to_owned(),
        target.partitions,
        &[&INBOX_SETTINGS],
    ));
    topics.push(topic(
        inbox.dead_letters(),
        Some(1),
        &[&DEAD_LETTER_SETTINGS, &large],
    ));
    topics
}

/// Returns the settings that [`create`] gives an inbox's group.
pub fn group_settings() -> BTreeMap<String, String> {
    GROUP_SETTINGS
        .iter()
        .chain([&QUICK_FAIL_OVER])
        .map(owned)
        .collect()
}

fn owned((name, value): &(&str, &str)) -> (String, String) {
    ((*name).to_owned(), (*value).to_owned())
}

/// Returns what [`create`] would have to correct before a scheduler can keep its promises.
pub fn check<'a>(admin: &'a Admin, inbox: &'a Inbox) -> Operation<'a, Vec<String>> {
    Box::pin(async move {
        let partitions = find_inbox(admin, inbox).await?.partitions.len();
        let mut faults = Vec::new();
        for changelog in inbox.changelogs() {
            match find_topic(admin, &changelog)
                .await?
                .map(|topic| topic.partitions.len())
            {
                None => faults.push(format!("the topic {changelog} is missing")),
                Some(count) if count != partitions => {
                    faults.push(format!(
                        "changelog topic {changelog} has {count} partitions, but the scheduler's inbox topic has \
                         {partitions}"
                    ));
                }
                Some(_) => {}
            }
        }

        // Without compaction, retention would delete pending records. The changelogs' other settings are not required.
        let needed = [
            (inbox.name().to_owned(), &INBOX_SETTINGS[..]),
            (inbox.changelog(PENDING), &[COMPACTED][..]),
        ];
        for (topic, settings) in needed {
            for (name, wanted) in differences(admin, &topic, settings).await? {
                faults.push(format!("{topic} does not have {name}={wanted}"));
            }
        }
        Ok(faults)
    })
}

/// Refuses a target that the inbox must not have.
pub fn check_names(target: &str, inbox: &Inbox) -> Result<(), Error> {
    let own = [inbox.name().to_owned(), inbox.dead_letters()];
    if own
        .iter()
        .chain(&inbox.changelogs())
        .any(|name| name == target)
    {
        return obstacle(format!(
            "{target} is one of the scheduler's own topics, so delayed records cannot be delivered to it"
        ));
    }
    if let Some(usual) = inbox.usual_target().filter(|usual| *usual != target) {
        return obstacle(format!(
            "the inbox name {} is reserved for delayed records of {usual}, so it cannot be used for {target}",
            inbox.name()
        ));
    }
    if inbox.changelog(PENDING).len() > TOPIC_NAME_BYTES_MAX {
        return obstacle(format!(
            "the name {} is too long for the scheduler's internal topics; choose a shorter one with --inbox",
            inbox.name()
        ));
    }
    if target.starts_with("__") {
        return obstacle(format!(
            "{target} is an internal topic, so delayed records cannot be delivered to it"
        ));
    }
    Ok(())
}

/// Refuses a topic that is something else, and an inbox whose pending records are gone.
async fn check_adoption(admin: &Admin, new: &NewInbox, existing: &Topic) -> Result<(), Error> {
    let name = new.inbox.name();
    let pending = new.inbox.changelog(PENDING);
    // With that changelog beside it, the topic is an inbox and has its state.
    if find_topic(admin, &pending).await?.is_some() || new.accepts_loss {
        return Ok(());
    }

    let partitions = partitions_of(existing);
    let ends = look_up(
        admin,
        &partitions,
        OffsetSpec::Latest,
        IsolationLevel::ReadUncommitted,
    )
    .await?;
    // A topic that never had a record has nothing to lose.
    if ends.values().all(|end| *end == 0) {
        return Ok(());
    }

    if super::describe::committed_offsets(admin, &new.inbox, existing)
        .await?
        .values()
        .any(|offset| *offset > 0)
    {
        return obstacle(format!(
            "a scheduler has already consumed {name}, but its changelog topic {pending} is missing, along with the \
             pending records; restore it from a backup, or accept their loss with --accept-loss"
        ));
    }
    if !has_scheduled_records(admin, existing).await? {
        return obstacle(format!(
            "{name} has records without the scheduler's headers, so it seems to be an ordinary topic; choose another \
             name with --inbox"
        ));
    }
    Ok(())
}

fn obstacle(reason: String) -> Result<(), Error> {
    Err(Error::Obstacles(vec![reason]))
}

struct Maker<'a> {
    admin: &'a Admin,
    replication_factor: Option<i16>,
    /// The target's settings that new topics get too, unless they have their own.
    inherited: BTreeMap<String, String>,
    done: Vec<String>,
}

impl Maker<'_> {
    fn topic(&self, name: &str, partitions: Option<i32>, settings: &[(&str, &str)]) -> NewTopic {
        let mut configs = self.inherited.clone();
        configs.extend(settings.iter().map(owned));
        NewTopic {
            partitions,
            replication_factor: self.replication_factor,
            configs,
            ..NewTopic::new(name)
        }
    }

    /// Returns the topic's number of partitions.
    async fn create(
        &mut self,
        name: &str,
        partitions: Option<i32>,
        settings: &[(&str, &str)],
    ) -> Result<i32, Error> {
        let topic = self.topic(name, partitions, settings);
        let mut outcomes = self.admin.create_topics(&[topic], false).await?;
        // Two schedulers that start together both create the topics.
        outcomes.retain(|(_, outcome)| !matches!(outcome, Err(refusal) if refusal.code == ErrorCode::TOPIC_ALREADY_EXISTS));
        let created = all(outcomes, |name| format!("topic {name}"))?;
        self.done.extend(
            created
                .iter()
                .map(|(name, _)| format!("created the topic {name}")),
        );
        Ok(created
            .first()
            .map(|(_, topic)| topic.partitions)
            .filter(|count| *count > 0)
            .or(partitions)
            .unwrap_or(1))
    }

    /// Gives a topic these settings and at least this many partitions. Returns their number.
    async fn ensure(
        &mut self,
        name: &str,
        partitions: i32,
        settings: &[(&str, &str)],
    ) -> Result<i32, Error> {
        let Some(topic) = find_topic(self.admin, name).await? else {
            return self.create(name, Some(partitions), settings).await;
        };

        let wrong = differences(self.admin, name, settings).await?;
        if !wrong.is_empty() {
            set(self.admin, ConfigResource::topic(name), &wrong).await?;
            self.done.extend(
                wrong
                    .iter()
                    .map(|(setting, value)| format!("set {setting}={value} on {name}")),
            );
        }

        let count = topic.partitions.len() as i32;
        if count < partitions {
            let more = BTreeMap::from([(
                name.to_owned(),
                NewPartitions {
                    total: partitions,
                    assignment: None,
                },
            )]);
            all(
                self.admin
                    .create_partitions(&more, /* validate_only */ false)
                    .await?,
                |name| format!("topic {name}"),
            )?;
            self.done
                .push(format!("increased {name} to {partitions} partitions"));
        }
        Ok(count.max(partitions))
    }
}

/// Returns how durable and how large a topic's records are, as far as the topic itself sets that.
async fn own_settings(admin: &Admin, topic: &str) -> Result<BTreeMap<String, String>, Error> {
    let described = admin
        .describe_configs(&[ConfigResource::topic(topic)], false)
        .await?;
    let entries = described
        .into_iter()
        .filter_map(|(_, entries)| entries.ok())
        .flatten();
    let wanted = entries.filter(|entry| {
        entry.source == ConfigSource::DynamicTopic && INHERITED.contains(&&*entry.name)
    });
    Ok(wanted
        .filter_map(|entry| Some((entry.name, entry.value?)))
        .collect())
}

/// Returns the settings that the topic does not have; none if its settings cannot be seen.
async fn differences<'s>(
    admin: &Admin,
    topic: &str,
    settings: &[(&'s str, &'s str)],
) -> Result<Vec<(&'s str, &'s str)>, Error> {
    let described = admin
        .describe_configs(&[ConfigResource::topic(topic)], false)
        .await?;
    let Some((_, Ok(entries))) = described.into_iter().next() else {
        return Ok(Vec::new());
    };
    let differs = |(name, wanted): &&(&str, &str)| {
        entries.iter().any(|entry| {
            entry.name == *name && entry.value.as_deref().map(str::trim) != Some(wanted)
        })
    };
    Ok(settings.iter().filter(differs).copied().collect())
}

async fn set(
    admin: &Admin,
    resource: ConfigResource,
    settings: &[(&str, &str)],
) -> Result<(), Error> {
    let change = |(name, value): &(&str, &str)| AlterConfig {
        name: (*name).to_owned(),
        change: ConfigChange::Set((*value).to_owned()),
    };
    let outcomes = admin
        .alter_configs(&[(resource, settings.iter().map(change).collect())], false)
        .await?;
    all(outcomes, |resource| resource.name.clone()).map(drop)
}
