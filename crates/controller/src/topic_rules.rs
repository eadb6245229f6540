//! Holds each decision that creates, changes or deletes a topic to the cluster's rules for topics.
//!
//! These checks follow those of a request's validity, and come before its quota is charged. Cancelling a reassignment
//! is never refused, since it leads back to replicas that the partition had.

use std::collections::BTreeMap;
use std::sync::Arc;

use klamm_config::topic_rules::{TopicFacts, TopicRules, is_clause};
use klamm_config::{Conflict, Values};
use klamm_metadata::configs::{ConfigResource, ConfigResourceType};
use klamm_metadata::partition::Partition;
use klamm_metadata::{MetadataRecord, Topic};
use klamm_protocol::ErrorCode;

use crate::config_rules::ConfigChanges;
use crate::reassignments::staying_replicas;
use crate::refusal::Refusal;
use crate::state::Controller;

impl Controller {
    /// Checks a topic that is created or undeleted.
    pub(crate) fn check_new_topic(
        &self,
        name: &str,
        partitions: &[Partition],
        overrides: &BTreeMap<Arc<str>, Arc<str>>,
    ) -> Result<(), Refusal> {
        let Some(mut topic) = self.covered_topic(name) else {
            return Ok(());
        };
        topic.partitions = Some(partitions.len());
        topic.replicas = partitions.iter().map(staying_replicas).collect();
        topic.own = values(overrides.iter());
        self.topic_rules().check(None, &topic).map_err(violation)
    }

    /// Checks a change of settings, if they are those of a topic that exists.
    pub(crate) fn check_topic_settings(
        &self,
        resource: &ConfigResource,
        changes: &ConfigChanges,
    ) -> Result<(), Refusal> {
        if resource.kind != ConfigResourceType::Topic {
            return Ok(());
        }
        let Some(topic) = self.image.topics.by_name(&resource.name) else {
            return Ok(());
        };
        self.check_topic_change(topic, 0, |after| {
            for (name, value) in changes {
                match value {
                    Some(value) => after.own.insert(name.to_string(), value.to_string()),
                    None => after.own.remove(&**name),
                };
            }
        })
    }

    /// Checks the partitions that are added to a topic.
    pub(crate) fn check_growth(&self, topic: &Topic, added: &[Partition]) -> Result<(), Refusal> {
        self.check_topic_change(topic, 0, |after| {
            after.partitions = Some(topic.partition_count() + added.len());
            after.replicas = added.iter().map(staying_replicas).collect();
        })
    }

    /// Checks another number of replicas for one partition.
    pub(crate) fn check_replica_count(
        &self,
        topic: &Topic,
        index: i32,
        count: usize,
    ) -> Result<(), Refusal> {
        self.check_topic_change(topic, index, |after| after.replicas = [count].into())
    }

    pub(crate) fn check_deletion(&self, topic: &Topic) -> Result<(), Refusal> {
        self.topic_rules()
            .check_deletion(&topic.name)
            .map_err(violation)
    }

    /// Drops the compiled rules and the topics' defaults if these records can change them.
    pub(crate) fn follow_topic_rules(&mut self, records: &[MetadataRecord<'_>]) {
        for record in records {
            if let MetadataRecord::Config(config) = record
                && config.resource_type == ConfigResourceType::Broker.code()
            {
                self.topic_defaults.take();
                if is_clause(&config.name) {
                    self.topic_rules.take();
                }
            }
        }
    }

    /// Only the replicas of partition `index` count, so that one partition with too few excuses no other.
    fn check_topic_change(
        &self,
        topic: &Topic,
        index: i32,
        change: impl FnOnce(&mut TopicFacts),
    ) -> Result<(), Refusal> {
        let Some(mut before) = self.covered_topic(&topic.name) else {
            return Ok(());
        };
        before.partitions = Some(topic.partition_count());
        before.replicas.extend(
            topic
                .partition(index)
                .map(|partition| staying_replicas(partition)),
        );
        before.own = values(self.configs_of(&ConfigResource::topic(&*topic.name)).iter());

        let mut after = before.clone();
        change(&mut after);
        self.topic_rules()
            .check(Some(&before), &after)
            .map_err(violation)
    }

    /// Returns a topic with its name and what it inherits. `None` if no rule covers it.
    fn covered_topic(&self, name: &str) -> Option<TopicFacts> {
        if self.topic_rules().covering(name).is_empty() {
            return None;
        }
        Some(TopicFacts {
            name: name.to_owned(),
            inherited: self
                .topic_defaults
                .get_or_init(|| self.read_topic_defaults())
                .clone(),
            ..TopicFacts::default()
        })
    }

    fn read_topic_defaults(&self) -> Values {
        let node = self.configs_of(&ConfigResource::broker(self.config.node_id));
        let cluster = self.configs_of(&ConfigResource::all_brokers());
        let defaults = self
            .rules
            .effective_topic_configs(&BTreeMap::new(), &node, &cluster);

        let needed = self.topic_rules().needed_settings();
        defaults
            .into_iter()
            .filter(|config| needed.contains(config.name.as_str()))
            .filter_map(|config| Some((config.name, config.value?)))
            .collect()
    }

    fn topic_rules(&self) -> &TopicRules {
        self.topic_rules.get_or_init(|| {
            let cluster = self.configs_of(&ConfigResource::all_brokers());
            TopicRules::read(&values(cluster.iter()))
        })
    }
}

fn values<'s>(settings: impl Iterator<Item = (&'s Arc<str>, &'s Arc<str>)>) -> Values {
    settings
        .map(|(name, value)| (name.to_string(), value.to_string()))
        .collect()
}

fn violation(conflict: Conflict) -> Refusal {
    Refusal::new(ErrorCode::POLICY_VIOLATION, conflict.to_string())
}
