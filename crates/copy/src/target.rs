//! The target of a copy: a new topic like the source, or an existing one that is checked.
//!
//! The `destination` is the target's name with the clients of its cluster.

use klamm_backlog::time::{now_ms, shown_duration};
use klamm_client::unstable::try_creation;
use klamm_client::{
    ConfigEntry, ConfigSource, ErrorCode, IsolationLevel, NewTopic, Topic, TopicPartition,
};
use klamm_config::setting::Scope;
use klamm_operations::definitions::Settings;
use klamm_operations::{shown, units};
use klamm_reader::{Boundary, Placement};

use crate::admission::Admission;
use crate::retention::{RETENTION_SETTINGS, Retention};
use crate::side::only;
use crate::{Error, Risk, Side, TargetOptions};

/// They decide which records a topic takes and keeps. Another cluster has other defaults, so a new
/// topic there gets the values that are in force.
const KEEPING: [&str; 4] = [
    "cleanup.policy",
    "retention.ms",
    "retention.bytes",
    "max.message.bytes",
];
/// They belong to the source's replicas, or to its part in a mirror.
const NEVER_COPIED: [&str; 3] = [
    "leader.replication.throttled.replicas",
    "follower.replication.throttled.replicas",
    "klamm.mirror.state",
];
/// With them the target would refuse old records, or replace their timestamps.
const AGAINST_OLD_RECORDS: [&str; 3] = [
    "message.timestamp.before.max.ms",
    "message.timestamp.difference.max.ms",
    TIMESTAMP_TYPE,
];
const TIMESTAMP_TYPE: &str = "message.timestamp.type";
const APPEND_TIME: &str = "LogAppendTime";
const CREATE_TIME: &str = "CreateTime";
const MIN_ISR: &str = "min.insync.replicas";

pub(crate) struct Target {
    pub(crate) source_partition_count: i32,
    pub(crate) partition_count: i32,
    /// `None` if the topic exists.
    new_topic: Option<NewTopic>,
    /// The harmless ways in which it is not like the source.
    pub(crate) differences: Vec<String>,
    /// The values in force for the source, and those that the target has or will have. They are empty if the user may
    /// not see them.
    source_settings: Settings,
    settings: Settings,
    /// A sentence for each of the source's retention settings that the target's cluster rejects.
    rejected_retention: Vec<String>,
    /// Where an existing compacted topic has its keys. A copied key in another partition would not replace them.
    pub(crate) placement: Option<Placement>,
}

impl Target {
    pub(crate) async fn plan(
        source: &Side,
        destination: &Side,
        args: &TargetOptions,
    ) -> Result<Self, Error> {
        let original = source
            .describe()
            .await?
            .map_err(|refusal| source.refused(refusal))?;
        let count = original.partitions.len() as i32;
        let mut target = Self {
            source_partition_count: count,
            partition_count: args.partitions.unwrap_or(count),
            new_topic: None,
            differences: Vec::new(),
            source_settings: Settings::new(),
            settings: Settings::new(),
            rejected_retention: Vec::new(),
            placement: None,
        };

        match destination.describe().await? {
            Ok(existing) => {
                target
                    .check_existing(source, destination, &existing, args)
                    .await?
            }
            Err(refusal) if refusal.code == ErrorCode::UNKNOWN_TOPIC_OR_PARTITION => {
                target
                    .plan_new(source, destination, &original, args)
                    .await?;
            }
            Err(refusal) => return Err(destination.refused(refusal)),
        }
        Ok(target)
    }

    pub(crate) fn is_new(&self) -> bool {
        self.new_topic.is_some()
    }

    pub(crate) fn admission(&self, is_compressed: bool) -> Admission {
        Admission::new(
            &self.source_settings,
            &self.settings,
            self.partition_count,
            is_compressed,
        )
    }

    /// Whether the source is compacted. That is assumed if the user may not see its settings.
    pub(crate) fn may_source_be_compacted(&self) -> bool {
        Retention::of(&self.source_settings).is_none_or(|retention| retention.is_compacted)
    }

    /// Returns how the topic `name` would lose what is copied into it. `oldest_ms` is the oldest record's timestamp.
    pub(crate) fn risks(&self, name: &str, oldest_ms: Option<i64>) -> Vec<Risk> {
        let remedy = |setting: &str| {
            if self.is_new() {
                format!("choose another value with --config {setting}=…")
            } else {
                format!("change its {setting} with klamm config set")
            }
        };
        let retentions = Retention::of(&self.settings).zip(Retention::of(&self.source_settings));
        let shortfall = match retentions {
            Some((target, source)) => target.shortfall(source),
            None => Some("may delete records that the source keeps".to_owned()),
        };

        let mut losses = Vec::new();
        if let Some(shortfall) = shortfall
            && !self.rejected_retention.is_empty()
        {
            let rejected = self.rejected_retention.join("; ");
            losses.push(format!(
                "{rejected}, so {name} {shortfall}; choose a value that its cluster accepts with --config"
            ));
        }

        let age_ms = oldest_ms.map_or(0, |oldest_ms| now_ms() - oldest_ms);
        if replaces_timestamps(&self.settings) {
            losses.push(format!(
                "{name} would replace the timestamps of the records, because of {TIMESTAMP_TYPE}={APPEND_TIME}; {}",
                remedy(TIMESTAMP_TYPE)
            ));
        } else if retentions.is_some_and(|(target, source)| target.expires_early(source, age_ms)) {
            losses.push(format!(
                "the retention of {name} would delete copied records at once, since the oldest is {} old; {}",
                shown_duration(age_ms),
                remedy("retention.ms")
            ));
        }
        losses.into_iter().map(Risk::DataLoss).collect()
    }

    /// Creates the topic if it is new.
    pub(crate) async fn create(&self, destination: &Side) -> Result<(), Error> {
        let Some(topic) = &self.new_topic else {
            return Ok(());
        };
        let topics = std::slice::from_ref(topic);
        let outcomes = destination
            .admin
            .create_topics(topics, /* validate_only */ false)
            .await?;
        only(outcomes)?.map_err(|refusal| destination.refused(refusal))?;

        let names = std::slice::from_ref(&topic.name);
        shown::by_every_broker(&destination.admin, names, &|_, partitions| {
            !partitions.is_empty()
        })
        .await;
        Ok(())
    }

    async fn check_existing(
        &mut self,
        source: &Side,
        destination: &Side,
        existing: &Topic,
        args: &TargetOptions,
    ) -> Result<(), Error> {
        let name = &destination.topic;
        self.partition_count = existing.partitions.len() as i32;
        let is_reshaped = args
            .partitions
            .is_some_and(|count| count != self.partition_count);
        if is_reshaped || args.replication_factor.is_some() || !args.settings.is_empty() {
            return Err(Error::Failed(format!(
                "{name} exists, and --to-partitions, --replication-factor and --config are for a new topic"
            )));
        }

        let partitions = (0..self.partition_count).map(|index| TopicPartition::new(name, index));
        let stored = klamm_reader::ranges(
            &destination.admin,
            &Vec::from_iter(partitions),
            IsolationLevel::ReadUncommitted,
            Boundary::Beginning,
            Boundary::End,
        )
        .await?;
        if !args.appends && stored.values().any(|range| !range.is_empty()) {
            return Err(Error::Failed(format!(
                "{name} has records already, and a second copy would repeat them; delete it to start over, or add to them with --append"
            )));
        }

        // A user who may only read and write gets the copy without this comparison.
        self.source_settings = values(&source.settings().await?.unwrap_or_default());
        self.settings = values(&destination.settings().await?.unwrap_or_default());
        let is_compacted = Retention::of(&self.settings).is_some_and(|own| own.is_compacted);
        if is_compacted && stored.values().any(|range| !range.is_empty()) {
            match Placement::sample(&destination.admin, existing).await {
                Ok(placement) => self.placement = Some(placement),
                Err(error) => self.differences.push(format!(
                    "cannot check that the copy writes each key to the partition of {name} that already has that key: \
                     {error}"
                )),
            }
        }
        for setting in KEEPING {
            if let Some((theirs, ours)) = self
                .source_settings
                .get(setting)
                .zip(self.settings.get(setting))
                && theirs != ours
            {
                self.differences.push(format!(
                    "{name} has {setting}={ours} but the source has {theirs}, so it may not retain the same records"
                ));
            }
        }
        Ok(())
    }

    async fn plan_new(
        &mut self,
        source: &Side,
        destination: &Side,
        original: &Topic,
        args: &TargetOptions,
    ) -> Result<(), Error> {
        let is_same_cluster = source.is_beside(destination);
        // A partition has extra replicas during a reassignment, so the smallest count is the replication factor.
        let own_factor = original
            .partitions
            .iter()
            .map(|partition| partition.replicas.len())
            .min();
        let own_factor = if is_same_cluster {
            own_factor.map(|factor| factor as i16)
        } else {
            None
        };
        let mut topic = NewTopic {
            partitions: Some(self.partition_count),
            replication_factor: args.replication_factor.or(own_factor),
            ..NewTopic::new(&destination.topic)
        };
        // A broker takes no units, so `7d` becomes milliseconds.
        for (name, value) in &args.settings {
            topic
                .configs
                .insert(name.clone(), units::without_unit(Scope::Topic, name, value));
        }

        // The user's own choices are validated first. Their refusal is an error, while an inherited setting is only
        // dropped.
        let tried = try_creation(&destination.admin, &topic).await?;
        self.settings = tried.map_err(|refusal| destination.refused(refusal))?;

        let entries = source.settings().await?.map_err(|refusal| {
            let remedy = "a new target gets the source's settings, so obtain the DESCRIBE_CONFIGS permission or \
                create the target first";
            Error::Failed(format!("{}; {remedy}", source.refused(refusal)))
        })?;
        self.source_settings = values(&entries);

        let has_same_replicas = own_factor.is_some() && topic.replication_factor == own_factor;
        let mut inherited = Settings::new();
        for entry in entries {
            let name = entry.name;
            let is_wanted = entry.source == ConfigSource::DynamicTopic
                || !is_same_cluster && KEEPING.contains(&&*name);
            // With another replication factor, the source's minimum ISR could refuse all writes.
            let is_unfit = NEVER_COPIED.contains(&&*name) || name == MIN_ISR && !has_same_replicas;
            if !is_wanted || is_unfit || topic.configs.contains_key(&name) {
                continue;
            }
            match entry.value {
                // `CreateTime` is the one value among these settings that does no harm.
                Some(value) if AGAINST_OLD_RECORDS.contains(&&*name) && value != CREATE_TIME => {
                    self.differences.push(format!(
                        "{name}={value} is not copied, so that the records keep their timestamps"
                    ));
                }
                Some(value) => drop(inherited.insert(name, value)),
                None => {}
            }
        }

        // The cluster's default may be to replace timestamps.
        if replaces_timestamps(&self.settings) && !topic.configs.contains_key(TIMESTAMP_TYPE) {
            inherited.insert(TIMESTAMP_TYPE.to_owned(), CREATE_TIME.to_owned());
        }

        self.new_topic = Some(self.with_accepted(destination, topic, inherited).await?);
        Ok(())
    }

    /// Adds the settings that the target's cluster takes. Apache Kafka refuses Klamm's own, for one.
    async fn with_accepted(
        &mut self,
        destination: &Side,
        mut topic: NewTopic,
        inherited: Settings,
    ) -> Result<NewTopic, Error> {
        let mut whole = topic.clone();
        whole.configs.extend(inherited.clone());
        if let Ok(settings) = try_creation(&destination.admin, &whole).await? {
            self.settings = settings;
            return Ok(whole);
        }

        for (name, value) in inherited {
            topic.configs.insert(name.clone(), value.clone());
            let refusal = match try_creation(&destination.admin, &topic).await? {
                Ok(settings) => {
                    self.settings = settings;
                    continue;
                }
                Err(refusal) => refusal,
            };

            topic.configs.remove(&name);
            if RETENTION_SETTINGS.contains(&&*name) {
                self.rejected_retention.push(format!(
                    "the target's cluster rejects the source's {name}={value}"
                ));
            }
            self.differences
                .push(format!("{name}={value} is not copied: {refusal}"));
        }
        Ok(topic)
    }
}

fn values(entries: &[ConfigEntry]) -> Settings {
    let values = entries
        .iter()
        .filter_map(|entry| Some((entry.name.clone(), entry.value.clone()?)));
    values.collect()
}

fn replaces_timestamps(settings: &Settings) -> bool {
    settings
        .get(TIMESTAMP_TYPE)
        .is_some_and(|kind| kind == APPEND_TIME)
}
