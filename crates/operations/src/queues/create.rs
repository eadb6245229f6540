//! Creates a queue's parts with safe settings, and gives it more partitions.
//!
//! A queue is a topic of jobs, the share group of the same name, and a topic of dead letters. It may have an inbox: a
//! topic of delayed jobs, with further topics for the state of the scheduler that delivers them.
//!
//! Futures are boxed and their functions not inlined, so that calling crates do not compile them again.

use std::collections::BTreeMap;
use std::time::Duration;

use klamm_backlog::error::all;
use klamm_backlog::offsets::look_up;
use klamm_backlog::schedules::{self, NewInbox};
use klamm_backlog::shares::{self, Carried, Destination};
use klamm_backlog::topics::{check_together, find_topic, partitions_of};
use klamm_backlog::{Error, Operation};
use klamm_client::unstable::{offers, try_creation};
use klamm_client::{
    Admin, AlterConfig, ConfigChange, ConfigResource, ErrorCode, IsolationLevel, NewPartitions,
    NewTopic, OffsetSpec,
};
use klamm_config::setting::Scope;
use klamm_config::table;
use klamm_protocol::ApiKey;
use tokio::time::sleep;

use super::Queue;
use super::queue::{CLEANUP_POLICY, LETTER_TOPIC, Settings, own_settings};

const LOOK: Duration = Duration::from_millis(100);
const LOOKS_MAX: u32 = 100;

const MESSAGE_BYTES: &str = "max.message.bytes";
const OFFSET_RESET: &str = "share.auto.offset.reset";
const EARLIEST: &str = "earliest";
const MIN_ISR: &str = "min.insync.replicas";
/// The `max.message.bytes` of a topic that has none of its own.
const DEFAULT_MESSAGE_BYTES: i64 = 1_048_588;

/// No job is skipped, repeated from an aborted transaction, or lost with its letter. Ten deliveries span eight minutes.
const GROUP_SETTINGS: [(&str, &str); 6] = [
    (OFFSET_RESET, EARLIEST),
    ("share.isolation.level", "read_committed"),
    ("share.delivery.count.limit", "10"),
    ("klamm.share.dead.letters.lossless", "true"),
    ("klamm.share.retry.backoff.ms", "1000"),
    ("klamm.share.retry.backoff.jitter.percent", "20"),
];
const ACCEPTS_LETTERS: (&str, &str) = ("errors.deadletterqueue.group.enable", "true");
/// Dead letters stay for 30 days.
const DEAD_LETTER_SETTINGS: [(&str, &str); 3] = [
    ACCEPTS_LETTERS,
    ("cleanup.policy", "delete"),
    ("retention.ms", "2592000000"),
];

/// A queue to create.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct NewQueue {
    /// The queue.
    pub queue: Queue,
    /// The partitions of its topic and its inbox; by default the brokers' `num.partitions`.
    pub partitions: Option<i32>,
    /// The replicas of all its topics; by default the brokers' `default.replication.factor`.
    pub replication_factor: Option<i16>,
    /// Whether it has an inbox for delayed jobs.
    pub has_inbox: bool,
    /// Settings of its group and of its topic, which their names tell apart. They override the safe ones.
    pub settings: BTreeMap<String, String>,
    /// Whether its topic may be compacted, which deletes unfinished jobs that share a key.
    pub allows_compaction: bool,
}

impl NewQueue {
    /// Returns a queue with the default settings, and without an inbox.
    pub fn named(name: &str) -> Self {
        Self {
            queue: Queue::named(name),
            partitions: None,
            replication_factor: None,
            has_inbox: false,
            settings: Settings::new(),
            allows_compaction: false,
        }
    }

    /// Returns the scope of one of [`Self::settings`].
    pub fn scope_of(name: &str) -> Scope {
        match table::find(Scope::Group, name) {
            Some(_) => Scope::Group,
            None => Scope::Topic,
        }
    }

    /// Whether its own settings make its topic a compacted one.
    pub(crate) fn asks_for_compaction(&self) -> bool {
        self.settings
            .get(CLEANUP_POLICY)
            .is_some_and(|policy| policy.contains("compact"))
    }

    /// Returns all its topics.
    pub(crate) fn topics(&self) -> Vec<NewTopic> {
        self.topics_with(self.jobs())
    }

    fn topics_with(&self, jobs: NewTopic) -> Vec<NewTopic> {
        let mut topics = vec![self.dead_letters(&jobs)];
        if self.has_inbox {
            topics.extend(schedules::new_topics(&self.queue.inbox(), &jobs));
        }
        topics.push(jobs);
        topics
    }

    /// Returns the settings of each of its groups.
    pub(crate) fn groups(&self) -> BTreeMap<String, Settings> {
        let workers = self.group_settings(Settings::new());
        let mut groups = BTreeMap::from([(self.queue.name().to_owned(), workers)]);
        if self.has_inbox {
            groups.insert(
                self.queue.inbox().name().to_owned(),
                schedules::group_settings(),
            );
        }
        groups
    }

    fn settings_in(&self, scope: Scope) -> Settings {
        let mut settings = self.settings.clone();
        settings.retain(|name, _| Self::scope_of(name) == scope);
        settings
    }

    fn jobs(&self) -> NewTopic {
        NewTopic {
            partitions: self.partitions,
            replication_factor: self.replication_factor,
            configs: self.settings_in(Scope::Topic),
            ..NewTopic::new(self.queue.name())
        }
    }

    /// A letter is its job with further headers, so its topic takes twice the size.
    fn dead_letters(&self, jobs: &NewTopic) -> NewTopic {
        let job_bytes = jobs
            .configs
            .get(MESSAGE_BYTES)
            .and_then(|bytes| bytes.parse().ok());
        let letter_bytes = job_bytes
            .unwrap_or(DEFAULT_MESSAGE_BYTES)
            .saturating_mul(2)
            .min(i32::MAX.into());

        let mut configs = owned(&DEAD_LETTER_SETTINGS);
        configs.insert(MESSAGE_BYTES.to_owned(), letter_bytes.to_string());
        if let Some(minimum) = jobs.configs.get(MIN_ISR) {
            configs.insert(MIN_ISR.to_owned(), minimum.clone());
        }
        NewTopic {
            partitions: Some(1),
            replication_factor: jobs.replication_factor,
            configs,
            ..NewTopic::new(self.queue.dead_letters())
        }
    }

    /// The group's present settings override the safe values, so that a repeated command undoes nobody's choice.
    fn group_settings(&self, present: Settings) -> Settings {
        let mut settings = owned(&GROUP_SETTINGS);
        settings.extend(present);
        settings.extend(self.settings_in(Scope::Group));
        settings.insert(LETTER_TOPIC.to_owned(), self.queue.dead_letters());
        settings
    }
}

fn owned(settings: &[(&str, &str)]) -> Settings {
    let pairs = settings
        .iter()
        .map(|(name, value)| ((*name).to_owned(), (*value).to_owned()));
    pairs.collect()
}

/// Creates the parts that are missing, and sets the given settings. It can be repeated. Returns a sentence for each
/// thing that it has done.
#[inline(never)]
pub fn create<'a>(admin: &'a Admin, new: &'a NewQueue) -> Operation<'a, Vec<String>> {
    Box::pin(async move {
        let name = new.queue.name();
        let group = ConfigResource::group(name);
        let present = own_settings(admin, group.clone()).await?;
        check_group(admin, new, &present).await?;
        let existing = find_topic(admin, name)
            .await?
            .map(|topic| topic.partitions.len() as i32);
        if let Some((count, wanted)) = existing
            .zip(new.partitions)
            .filter(|(count, wanted)| count != wanted)
        {
            let reason =
                format!("the topic {name} already exists with {count} partitions, not {wanted}");
            return Err(Error::Obstacles(vec![reason]));
        }

        // The brokers check the group's settings first, so that a wrong one leaves no topic behind.
        let mut changes = new.group_settings(present.clone());
        changes.retain(|name, value| present.get(name) != Some(value));
        if let Err(error) = set(admin, &group, &changes, /* only_checks */ true).await {
            return Err(explained(admin, error).await);
        }

        let jobs = resulting_jobs(admin, new).await?;
        if !new.allows_compaction
            && would_be_compacted(admin, new, &jobs, existing.is_some()).await?
        {
            return Err(Error::Obstacles(vec![format!(
                "the topic {name} would be compacted, which deletes unfinished jobs that share a key; add \
                 --config {CLEANUP_POLICY}=delete, or accept that with --allow-data-loss"
            )]));
        }
        let mut topics = new.topics_with(jobs.clone());
        // The cluster's rules for topics must accept all topics before the first is created. An inbox that exists keeps
        // its own number of partitions, so its topics are left out of that dry run.
        if new.has_inbox && new.queue.has_inbox(admin).await? {
            topics.retain(|topic| !topic.name.starts_with(new.queue.inbox().name()));
        }
        check_together(admin, topics).await?;

        let mut done = Vec::new();
        ensure(admin, &jobs, &new.settings_in(Scope::Topic), &mut done).await?;

        // A new topic now has the cluster's number of replicas, if it named none.
        let jobs = resulting_jobs(admin, new).await?;
        let letters = new.dead_letters(&jobs);
        // A dead-letter topic that exists keeps its settings. It only has to accept letters, and to follow a size limit
        // that is given for the jobs.
        let mut needed = owned(&[ACCEPTS_LETTERS]);
        if new.settings.contains_key(MESSAGE_BYTES) {
            needed.insert(
                MESSAGE_BYTES.to_owned(),
                letters.configs[MESSAGE_BYTES].clone(),
            );
        }
        ensure(admin, &letters, &needed, &mut done).await?;

        set(admin, &group, &changes, /* only_checks */ false).await?;
        done.extend(
            changes
                .iter()
                .map(|(setting, value)| format!("set {setting}={value} on the group {name}")),
        );

        if new.has_inbox {
            done.extend(schedules::create(admin, &NewInbox::of(name)).await?);
        }
        // `begin` starts at the earliest offsets, which would override any other choice.
        if new.group_settings(present)[OFFSET_RESET] == EARLIEST {
            begin(admin, name).await?;
        }
        Ok(done)
    })
}

/// Replaces Apache Kafka's rejection of a setting that it does not know with the real reason.
async fn explained(admin: &Admin, error: Error) -> Error {
    let is_of_setting = matches!(&error, Error::Refused(items)
        if items.iter().all(|(_, refusal)| refusal.code == ErrorCode::INVALID_CONFIG));
    match admin.connection(None).await {
        Ok(broker) if is_of_setting && !offers(&broker, ApiKey::AlterShareState) => {
            Error::Obstacles(vec![format!(
                "queues require Klamm 0.3 or later on the brokers; on Apache Kafka, use a plain share group ({error})"
            )])
        }
        _ => error,
    }
}

/// A topic without a policy of its own has that of the brokers.
async fn would_be_compacted(
    admin: &Admin,
    new: &NewQueue,
    jobs: &NewTopic,
    exists: bool,
) -> Result<bool, Error> {
    if new.settings.contains_key(CLEANUP_POLICY) {
        return Ok(new.asks_for_compaction());
    }
    if exists {
        return new.queue.is_compacted(admin).await;
    }

    // A topic that cannot be created is reported by the step that tries it.
    let settings = try_creation(admin, jobs).await?.unwrap_or_default();
    Ok(settings
        .get(CLEANUP_POLICY)
        .is_some_and(|policy| policy.contains("compact")))
}

/// Returns the topic of the jobs as it will be. One that exists keeps its shape and its other settings.
async fn resulting_jobs(admin: &Admin, new: &NewQueue) -> Result<NewTopic, Error> {
    let name = new.queue.name();
    let mut jobs = new.jobs();
    if let Some(topic) = find_topic(admin, name).await? {
        jobs.configs = own_settings(admin, ConfigResource::topic(name)).await?;
        jobs.configs.extend(new.settings_in(Scope::Topic));
        jobs.partitions = Some(topic.partitions.len() as i32);
        let replica_counts = topic
            .partitions
            .iter()
            .map(|partition| partition.replicas.len() as i16);
        jobs.replication_factor = replica_counts.min();
    }
    Ok(jobs)
}

async fn check_group(admin: &Admin, new: &NewQueue, present: &Settings) -> Result<(), Error> {
    let name = new.queue.name();
    let letters = new.queue.dead_letters();
    let named = [present, &new.settings].map(|settings| settings.get(LETTER_TOPIC));
    if let Some(other) = named
        .into_iter()
        .flatten()
        .find(|named| !named.is_empty() && **named != letters)
    {
        let reason = format!(
            "queue {name} uses the dead-letter topic {letters}, but its group is configured with {other}"
        );
        return Err(Error::Obstacles(vec![reason]));
    }

    let groups = admin.list_groups(&[], &[]).await?;
    if groups
        .iter()
        .any(|group| group.id == name && group.protocol_type != shares::PROTOCOL_TYPE)
    {
        let reason = format!(
            "the group {name} already exists and is not a share group; choose another name"
        );
        return Err(Error::Obstacles(vec![reason]));
    }
    Ok(())
}

/// Gives a queue's topic and its inbox this many partitions. Returns a sentence for each thing that it has done.
#[inline(never)]
pub fn grow<'a>(admin: &'a Admin, queue: &'a Queue, partitions: i32) -> Operation<'a, Vec<String>> {
    Box::pin(async move {
        let name = queue.name();
        let count = queue.find(admin).await?.partitions.len() as i32;
        if count > partitions {
            let reason =
                format!("queue {name} has {count} partitions, and the number cannot be lowered");
            return Err(Error::Obstacles(vec![reason]));
        }

        let mut done = Vec::new();
        // An ordinary topic may have the inbox's name.
        let has_inbox = queue.has_inbox(admin).await?;
        let inbox = find_topic(admin, queue.inbox().name()).await?;
        let inbox = if has_inbox { inbox } else { None };
        // If the inbox has as many partitions as the topic, `schedules::create` grows both.
        let is_taken_along = inbox.is_some_and(|inbox| inbox.partitions.len() as i32 == count);
        if count < partitions && !is_taken_along {
            let more = NewPartitions {
                total: partitions,
                assignment: None,
            };
            let more = BTreeMap::from([(name.to_owned(), more)]);
            all(
                admin
                    .create_partitions(&more, /* validate_only */ false)
                    .await?,
                |name| format!("topic {name}"),
            )?;
            done.push(format!("increased {name} to {partitions} partitions"));
        }
        if has_inbox {
            let mut inbox = NewInbox::of(name);
            inbox.partitions = Some(partitions);
            done.extend(schedules::create(admin, &inbox).await?);
        }

        // As in `create`, the group gets a start in the new partitions.
        let settings = own_settings(admin, ConfigResource::group(name)).await?;
        if count < partitions
            && settings
                .get(OFFSET_RESET)
                .is_some_and(|reset| reset == EARLIEST)
        {
            until_shown(admin, name, partitions).await?;
            begin(admin, name).await?;
        }
        Ok(done)
    })
}

/// Gives the group a start in each partition that lacks one, so that the queue has a depth before its first worker.
async fn begin(admin: &Admin, name: &str) -> Result<(), Error> {
    let states = shares::read(admin, name).await?;
    let topic = find_topic(admin, name).await?;
    let mut partitions = topic.map_or_else(Vec::new, |topic| partitions_of(&topic));
    partitions.retain(|partition| !states.contains_key(partition));
    let starts = look_up(
        admin,
        &partitions,
        OffsetSpec::Earliest,
        IsolationLevel::ReadUncommitted,
    )
    .await?;
    let starts = starts
        .into_iter()
        .map(|(partition, offset)| Destination::new(partition, Carried::new(offset, [])));

    match shares::write(admin, name, &starts.collect::<Vec<_>>()).await {
        // Its members begin the partitions themselves.
        Err(Error::Admin(klamm_client::AdminError::Refused { refusal, .. }))
            if refusal.code == ErrorCode::NON_EMPTY_GROUP =>
        {
            Ok(())
        }
        written => written.map(drop),
    }
}

/// Creates a topic, or gives one that exists the settings that are `needed`.
async fn ensure(
    admin: &Admin,
    topic: &NewTopic,
    needed: &Settings,
    done: &mut Vec<String>,
) -> Result<(), Error> {
    let name = &*topic.name;
    if find_topic(admin, name).await?.is_some() {
        let resource = ConfigResource::topic(name);
        let present = own_settings(admin, resource.clone()).await?;
        let mut changes = needed.clone();
        changes.retain(|name, value| present.get(name) != Some(value));
        set(admin, &resource, &changes, false).await?;
        done.extend(
            changes
                .iter()
                .map(|(setting, value)| format!("set {setting}={value} on {name}")),
        );
        return Ok(());
    }

    all(
        admin
            .create_topics(std::slice::from_ref(topic), false)
            .await?,
        |name| format!("topic {name}"),
    )?;
    done.push(format!("created the topic {name}"));
    until_shown(admin, name, 1).await
}

/// Waits until the brokers show a topic with this many partitions, since the next step looks at it.
async fn until_shown(admin: &Admin, name: &str, partitions: i32) -> Result<(), Error> {
    for _ in 0..LOOKS_MAX {
        let topic = find_topic(admin, name).await?;
        if topic.is_some_and(|topic| topic.partitions.len() as i32 >= partitions) {
            return Ok(());
        }
        sleep(LOOK).await;
    }
    let reason =
        format!("not all partitions of {name} are visible on the brokers yet; repeat the command");
    Err(Error::Obstacles(vec![reason]))
}

async fn set(
    admin: &Admin,
    resource: &ConfigResource,
    settings: &Settings,
    only_checks: bool,
) -> Result<(), Error> {
    if settings.is_empty() {
        return Ok(());
    }

    let changes = settings.iter().map(|(name, value)| AlterConfig {
        name: name.clone(),
        change: ConfigChange::Set(value.clone()),
    });
    let outcomes = admin
        .alter_configs(&[(resource.clone(), changes.collect())], only_checks)
        .await?;
    all(outcomes, |resource| {
        format!("the settings of {}", resource.name)
    })
    .map(drop)
}
