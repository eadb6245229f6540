//! The target of a copy: a new topic like the source, or an existing one that is checked.
//!
//! The `destination` is the target's name with the clients of its cluster.

use std::collections::BTreeMap;
use std::sync::Arc;

use clap::Args;
use klamm_client::{
    ConfigEntry, ConfigResource, ConfigSource, ErrorCode, IsolationLevel, NewTopic, Refusal, Topic,
    TopicPartition,
};
use klamm_config::setting::Scope;
use klamm_operations::{shown, units};
use klamm_reader::Boundary;

use super::Side;
use crate::terminal::advice::explain;
use crate::terminal::arguments::key_value;
use crate::terminal::failure::{Failure, note};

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
const MIN_ISR: &str = "min.insync.replicas";

#[derive(Args, Debug)]
#[command(next_help_heading = "The target")]
pub(super) struct TargetArgs {
    /// The number of a new target's partitions [default: the source's]
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(i32).range(1..))]
    to_partitions: Option<i32>,

    /// A new target's replicas [default: the source's; in another cluster, its default]
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(i16).range(1..))]
    replication_factor: Option<i16>,

    /// A setting of a new target, in the place of the source's; may be repeated
    #[arg(long, value_name = "NAME=VALUE", value_parser = key_value)]
    config: Vec<(String, String)>,

    /// Write to a target that has records already
    #[arg(long)]
    append: bool,
}

pub(super) struct Target {
    pub(super) source_partition_count: i32,
    pub(super) partition_count: i32,
    /// `None` if the topic exists.
    new_topic: Option<NewTopic>,
    /// The ways in which it is not like the source.
    differences: Vec<String>,
}

/// A topic's settings by their names.
type Settings = BTreeMap<String, ConfigEntry>;

impl Target {
    pub(super) async fn plan(
        source: &Side,
        destination: &Side,
        args: &TargetArgs,
    ) -> Result<Self, Failure> {
        let original = describe(source)
            .await?
            .map_err(|refusal| refused(source, &refusal))?;
        let count = original.partitions.len() as i32;
        let mut target = Self {
            source_partition_count: count,
            partition_count: args.to_partitions.unwrap_or(count),
            new_topic: None,
            differences: Vec::new(),
        };

        match describe(destination).await? {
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
            Err(refusal) => return Err(refused(destination, &refusal)),
        }
        Ok(target)
    }

    pub(super) fn is_new(&self) -> bool {
        self.new_topic.is_some()
    }

    pub(super) fn note_differences(&self) {
        self.differences
            .iter()
            .for_each(|difference| note(difference));
    }

    /// Creates the topic if it is new.
    pub(super) async fn create(&self, destination: &Side) -> Result<(), Failure> {
        let Some(topic) = &self.new_topic else {
            return Ok(());
        };
        if let Some(refusal) = create(destination, topic, false).await? {
            return Err(refused(destination, &refusal));
        }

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
        args: &TargetArgs,
    ) -> Result<(), Failure> {
        let name = &destination.topic;
        self.partition_count = existing.partitions.len() as i32;
        let is_reshaped = args
            .to_partitions
            .is_some_and(|count| count != self.partition_count);
        if is_reshaped || args.replication_factor.is_some() || !args.config.is_empty() {
            return Err(Failure::new(format!(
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
        if !args.append && stored.values().any(|range| !range.is_empty()) {
            return Err(Failure::new(format!(
                "{name} has records already, and a second copy would repeat them; delete it to start over, or add to them with --append"
            )));
        }

        // A user who may only read and write gets the copy without this comparison.
        if let (Ok(of_source), Ok(of_target)) =
            (settings(source).await?, settings(destination).await?)
        {
            for setting in KEEPING.into_iter().chain([TIMESTAMP_TYPE]) {
                let value = |settings: &Settings| settings.get(setting)?.value.clone();
                if let Some((theirs, ours)) = value(&of_source).zip(value(&of_target))
                    && theirs != ours
                {
                    self.differences.push(format!(
                        "{name} has {setting}={ours} and the source {theirs}, so it may not keep the records alike"
                    ));
                }
            }
        }
        Ok(())
    }

    async fn plan_new(
        &mut self,
        source: &Side,
        destination: &Side,
        original: &Topic,
        args: &TargetArgs,
    ) -> Result<(), Failure> {
        let is_same_cluster = source.is_beside(destination);
        // A partition has extra replicas during a reassignment, so the smallest count is the replication factor.
        let own_factor = original
            .partitions
            .iter()
            .map(|partition| partition.replicas.len())
            .min();
        let own_factor = own_factor
            .filter(|_| is_same_cluster)
            .map(|factor| factor as i16);
        let mut topic = NewTopic {
            partitions: Some(self.partition_count),
            replication_factor: args.replication_factor.or(own_factor),
            ..NewTopic::new(&destination.topic)
        };
        // A broker takes no units, so `7d` becomes milliseconds.
        for (name, value) in &args.config {
            topic
                .configs
                .insert(name.clone(), units::without_unit(Scope::Topic, name, value));
        }

        // The user's own choices are validated first. Their refusal is an error, while an inherited setting is only
        // dropped.
        if let Some(refusal) = create(destination, &topic, true).await? {
            return Err(refused(destination, &refusal));
        }

        let settings = settings(source).await?.map_err(|refusal| {
            let remedy = "a new target gets the source's settings, so get DESCRIBE_CONFIGS or create the target first";
            Failure::new(format!("{}; {remedy}", refused(source, &refusal)))
        })?;
        let has_same_replicas = own_factor.is_some() && topic.replication_factor == own_factor;
        let mut inherited = BTreeMap::new();
        for (name, entry) in settings {
            let is_wanted = entry.source == ConfigSource::DynamicTopic
                || !is_same_cluster && KEEPING.contains(&&*name);
            // With another replication factor, the source's minimum ISR could refuse all writes.
            let is_unfit = NEVER_COPIED.contains(&&*name) || name == MIN_ISR && !has_same_replicas;
            if !is_wanted || is_unfit || topic.configs.contains_key(&name) {
                continue;
            }
            match entry.value {
                // `CreateTime` is the one value among these settings that does no harm.
                Some(value) if AGAINST_OLD_RECORDS.contains(&&*name) && value != "CreateTime" => {
                    self.differences.push(format!(
                        "{name}={value} is not copied, so that the records keep their timestamps"
                    ));
                }
                Some(value) => drop(inherited.insert(name, value)),
                None => {}
            }
        }

        self.new_topic = Some(self.with_accepted(destination, topic, inherited).await?);
        Ok(())
    }

    /// Adds the settings that the target's cluster takes. Apache Kafka refuses Klamm's own, for one.
    async fn with_accepted(
        &mut self,
        destination: &Side,
        mut topic: NewTopic,
        inherited: BTreeMap<String, String>,
    ) -> Result<NewTopic, Failure> {
        let mut whole = topic.clone();
        whole.configs.extend(inherited.clone());
        if create(destination, &whole, true).await?.is_none() {
            return Ok(whole);
        }

        for (name, value) in inherited {
            topic.configs.insert(name.clone(), value.clone());
            if let Some(refusal) = create(destination, &topic, true).await? {
                topic.configs.remove(&name);
                self.differences
                    .push(format!("{name}={value} is not copied: {refusal}"));
            }
        }
        Ok(topic)
    }
}

/// Whether a topic is compacted. That is assumed if the user may not see its settings.
pub(super) async fn may_be_compacted(side: &Side) -> Result<bool, Failure> {
    let settings = settings(side).await?.unwrap_or_default();
    let policy = settings
        .get("cleanup.policy")
        .and_then(|entry| entry.value.as_deref());
    Ok(policy.is_none_or(|policy| policy.contains("compact")))
}

pub(super) async fn describe(side: &Side) -> Result<Result<Arc<Topic>, Refusal>, Failure> {
    only(side.admin.describe_topics([&side.topic]).await?)
}

async fn settings(side: &Side) -> Result<Result<Settings, Refusal>, Failure> {
    let resources = [ConfigResource::topic(&side.topic)];
    let entries = only(side.admin.describe_configs(&resources, false).await?)?;
    Ok(entries.map(|entries| {
        entries
            .into_iter()
            .map(|entry| (entry.name.clone(), entry))
            .collect()
    }))
}

/// Creates a topic, or only asks whether that would work. Returns the refusal if there is one.
async fn create(side: &Side, topic: &NewTopic, is_trial: bool) -> Result<Option<Refusal>, Failure> {
    let outcomes = side
        .admin
        .create_topics(std::slice::from_ref(topic), is_trial)
        .await?;
    Ok(only(outcomes)?.err())
}

fn only<K, T>(outcomes: Vec<(K, T)>) -> Result<T, Failure> {
    let first = outcomes.into_iter().next().map(|(_, outcome)| outcome);
    first.ok_or_else(|| Failure::new("the cluster's answer lacks the topic"))
}

pub(super) fn refused(side: &Side, refusal: &Refusal) -> Failure {
    Failure::new(format!(
        "topic {} on {}: {}",
        side.topic,
        side.connection.cluster_name(),
        explain(refusal)
    ))
}
