//! Dynamic settings, altered as a whole or one by one. The checks apply to the resulting settings.

use std::collections::BTreeSet;
use std::sync::Arc;

use klamm_metadata::configs::{ConfigMap, ConfigResource, ConfigResourceType};
use klamm_metadata::mirror_state::MIRROR_STATE;
use klamm_metadata::topic_name::reason_invalid;
use klamm_metadata::{MetadataRecord, Topic, TopicIdPartition};
use klamm_protocol::ErrorCode;
use klamm_protocol::messages::alter_configs_response::AlterConfigsResourceResponse;
use klamm_protocol::messages::incremental_alter_configs_request::AlterableConfig;
use klamm_protocol::messages::incremental_alter_configs_response::AlterConfigsResourceResponse as IncrementalResponse;
use klamm_protocol::messages::{
    AlterConfigsRequest, AlterConfigsResponse, ClearElrRecord, ConfigRecord,
    IncrementalAlterConfigsRequest, IncrementalAlterConfigsResponse, PartitionChangeRecord,
};

use crate::config_rules::ConfigChanges;
use crate::partition_change::unchanged;
use crate::refusal::{Refusal, error_fields};
use crate::repeated::repeated;
use crate::state::{Controller, Decision};

const MIN_INSYNC_REPLICAS: &str = "min.insync.replicas";
const UNCLEAN_LEADER_ELECTION: &str = "unclean.leader.election.enable";
/// A topic's setting that makes replication between racks go through an object store.
const RELAY: &str = "klamm.replication.relay";
const PUSH_INTERVAL: &str = "interval.ms";
const CORDONED_LOG_DIRS: &str = "cordoned.log.dirs";
/// Longest value that old versions of the protocol can carry.
const VALUE_LEN_MAX: usize = i16::MAX as usize;

type Records = Vec<MetadataRecord<'static>>;

/// An IncrementalAlterConfigs operation on one setting.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Operation {
    Set,
    Delete,
    Append,
    Subtract,
}

impl Controller {
    /// Replaces all settings of each resource: what is not named is removed. `forwarded` says whether a
    /// broker has checked the request.
    pub fn alter_configs(
        &self,
        request: &AlterConfigsRequest<'_>,
        forwarded: bool,
    ) -> Decision<AlterConfigsResponse<'static>> {
        let mut records = Vec::new();
        let mut response = AlterConfigsResponse::default();
        let ambiguous = repeated(
            request
                .resources
                .iter()
                .map(|resource| (resource.resource_type, &*resource.resource_name)),
        );

        for wanted in &request.resources {
            let resource = resource(wanted.resource_type, &wanted.resource_name);
            let settings = wanted.configs.iter();
            let settings: Vec<_> = settings
                .map(|config| (config.name.as_ref(), config.value.as_deref()))
                .collect();
            let result = if ambiguous.contains(&(wanted.resource_type, &*wanted.resource_name)) {
                Err(twice(&resource))
            } else {
                self.replace_configs(&resource, &settings, forwarded)
            };

            let (error_code, error_message) = error_fields(&result);
            records.extend(result.unwrap_or_default());
            response.responses.push(AlterConfigsResourceResponse {
                error_code,
                error_message,
                resource_type: wanted.resource_type,
                resource_name: wanted.resource_name.to_string().into(),
            });
        }

        self.finish_alteration(records, request.validate_only, response)
    }

    /// Sets, removes, appends to and subtracts from settings one by one. `forwarded` says whether a broker
    /// has checked the request.
    pub fn incremental_alter_configs(
        &self,
        request: &IncrementalAlterConfigsRequest<'_>,
        forwarded: bool,
    ) -> Decision<IncrementalAlterConfigsResponse<'static>> {
        let mut records = Vec::new();
        let mut response = IncrementalAlterConfigsResponse::default();
        let ambiguous = repeated(
            request
                .resources
                .iter()
                .map(|resource| (resource.resource_type, &*resource.resource_name)),
        );

        for wanted in &request.resources {
            let resource = resource(wanted.resource_type, &wanted.resource_name);
            let result = if ambiguous.contains(&(wanted.resource_type, &*wanted.resource_name)) {
                Err(twice(&resource))
            } else {
                self.change_configs(&resource, &wanted.configs, forwarded)
            };

            let (error_code, error_message) = error_fields(&result);
            records.extend(result.unwrap_or_default());
            response.responses.push(IncrementalResponse {
                error_code,
                error_message,
                resource_type: wanted.resource_type,
                resource_name: wanted.resource_name.to_string().into(),
            });
        }

        self.finish_alteration(records, request.validate_only, response)
    }

    fn finish_alteration<R>(
        &self,
        mut records: Records,
        validate_only: bool,
        response: R,
    ) -> Decision<R> {
        if validate_only {
            return Decision::nothing(response);
        }
        records.extend(self.clear_elr_records(&records));
        Decision::new(records, response)
    }

    fn replace_configs(
        &self,
        resource: &ConfigResource,
        settings: &[(&str, Option<&str>)],
        forwarded: bool,
    ) -> Result<Records, Refusal> {
        let mut changes: ConfigChanges = self
            .configs_of(resource)
            .keys()
            .map(|name| (name.clone(), None))
            .collect();
        // DescribeConfigs does not list it, so a client that writes back what it read would remove it.
        changes.remove(MIRROR_STATE);

        check_names_differ(settings.iter().map(|(name, _)| *name))?;
        for &(name, value) in settings {
            let value = value.ok_or_else(|| needs_value(name))?;
            changes.insert(name.into(), Some(value.into()));
        }

        self.check_exists(resource)?;
        self.config_records(resource, changes, forwarded)
    }

    fn change_configs(
        &self,
        resource: &ConfigResource,
        configs: &[AlterableConfig<'_>],
        forwarded: bool,
    ) -> Result<Records, Refusal> {
        check_names_differ(configs.iter().map(|config| config.name.as_ref()))?;
        let mut changes = ConfigChanges::new();
        for config in configs {
            changes.insert(
                config.name.as_ref().into(),
                self.changed_value(resource, config)?,
            );
        }

        self.check_exists(resource)?;
        self.config_records(resource, changes, forwarded)
    }

    /// Returns the value after an operation; `None` if it removes the setting.
    fn changed_value(
        &self,
        resource: &ConfigResource,
        config: &AlterableConfig<'_>,
    ) -> Result<Option<Arc<str>>, Refusal> {
        let name = config.name.as_ref();
        let operation = Operation::from_code(config.config_operation).ok_or_else(|| {
            invalid_request(format!("unknown operation {}", config.config_operation))
        })?;
        if operation == Operation::Delete {
            return Ok(None);
        }

        let value = config.value.as_deref();
        let value = value.ok_or_else(|| needs_value(name))?;
        if operation == Operation::Set {
            return Ok(Some(value.into()));
        }

        if !self.rules.is_list(resource.kind, name) {
            let message = format!("'{name}' is not a list: nothing can be appended or subtracted");
            return Err(Refusal::new(ErrorCode::INVALID_CONFIG, message));
        }
        // Without a dynamic value, the list begins as that of this node's file, or as the default.
        let current = self
            .image
            .configs
            .get(resource, name)
            .map(|value| value.to_string());
        let current = current
            .or_else(|| self.rules.static_value(resource.kind, name))
            .unwrap_or_default();
        Ok(Some(operation.on_list(&current, value).into()))
    }

    /// Checks the resource's resulting settings, and returns the records that change something. A
    /// broker's settings are written even if they are unchanged, because it may have to reload a
    /// file that they name (KAFKA-14136).
    pub(crate) fn config_records(
        &self,
        resource: &ConfigResource,
        mut changes: ConfigChanges,
        forwarded: bool,
    ) -> Result<Records, Refusal> {
        let current = self.configs_of(resource);
        let always = resource.kind == ConfigResourceType::Broker;
        changes.retain(|name, value| always || current.get(name) != value.as_ref());

        for (name, value) in &changes {
            self.check_change(resource, name, value.as_deref(), forwarded)?;
        }
        let invalid = |message| Refusal::new(ErrorCode::INVALID_CONFIG, message);
        self.rules
            .validate(&self.image.configs, resource, &changes, forwarded)
            .map_err(invalid)?;
        self.check_topic_settings(resource, &changes)?;

        let record = |(name, value): (&Arc<str>, &Option<Arc<str>>)| {
            config_record(resource, name, value.as_deref())
        };
        Ok(changes
            .iter()
            .map(record)
            .chain(self.mirror_state_records(resource, &changes)?)
            .collect())
    }

    /// Checks the rules that the table of settings cannot know: those that depend on features or on
    /// the sender.
    fn check_change(
        &self,
        resource: &ConfigResource,
        name: &str,
        value: Option<&str>,
        forwarded: bool,
    ) -> Result<(), Refusal> {
        let invalid = |message: String| Err(Refusal::new(ErrorCode::INVALID_CONFIG, message));
        if value.is_some_and(|value| value.len() > VALUE_LEN_MAX) {
            return invalid(format!(
                "the value of '{name}' is longer than {VALUE_LEN_MAX} bytes"
            ));
        }

        if resource.kind == ConfigResourceType::Topic && name == RELAY {
            return self.check_relay(resource, value);
        }
        if let (ConfigResourceType::ClientMetrics, Some(value)) = (resource.kind, value) {
            return self.check_subscription(resource, name, value);
        }
        if resource.kind != ConfigResourceType::Broker {
            return Ok(());
        }

        match name {
            // The controller decides which replicas are eligible, so it must use the same value as every leader.
            // The empty name is the default of all brokers.
            MIN_INSYNC_REPLICAS if self.image.features.eligible_leader_replicas_enabled() => {
                if !resource.name.is_empty() {
                    return invalid(format!(
                        "'{name}' cannot differ between brokers while eligible leader replicas are enabled"
                    ));
                }
                if value.is_none() {
                    return invalid(format!(
                        "the cluster's '{name}' cannot be removed while eligible leader replicas are enabled"
                    ));
                }
                Ok(())
            }
            CORDONED_LOG_DIRS => self.check_cordoning(resource, value, forwarded),
            _ => Ok(()),
        }
    }

    /// Gives an unknown name and an interval out of range the code `INVALID_REQUEST`, as Kafka does for
    /// client metrics alone. A value that cannot be parsed gets the usual code later.
    fn check_subscription(
        &self,
        subscription: &ConfigResource,
        name: &str,
        value: &str,
    ) -> Result<(), Refusal> {
        let is_unparsed_interval = name == PUSH_INTERVAL && value.trim().parse::<i32>().is_err();
        if is_unparsed_interval || self.rules.is_list(subscription.kind, name) {
            return Ok(());
        }

        let change = ConfigChanges::from([(name.into(), Some(value.into()))]);
        self.rules
            .validate(&self.image.configs, subscription, &change, false)
            .map_err(invalid_request)
    }

    /// Refuses to turn relaying on where it could have no effect.
    fn check_relay(&self, topic: &ConfigResource, value: Option<&str>) -> Result<(), Refusal> {
        let is_on = |value: Option<&str>| {
            value.and_then(|text| self.rules.boolean(RELAY, text)) == Some(true)
        };
        let was_on = is_on(self.image.configs.get(topic, RELAY).map(|value| &**value));
        if was_on || !is_on(value) {
            return Ok(());
        }

        let racks: BTreeSet<_> = self
            .image
            .cluster
            .brokers()
            .filter_map(|broker| broker.rack.as_deref())
            .collect();
        let problem = if topic.name.starts_with("__") {
            "cannot be used for internal topics, because every client would have to wait for the object store"
        } else if racks.len() < 2 {
            "needs brokers in at least two racks; set broker.rack on every broker"
        } else {
            return Ok(());
        };
        Err(Refusal::new(
            ErrorCode::INVALID_CONFIG,
            format!("{RELAY} {problem}"),
        ))
    }

    /// Checks a change of `cordoned.log.dirs`. Only the broker knows its directories' paths, so a
    /// request that it has not forwarded may remove entries, but not add any (KIP-1066).
    fn check_cordoning(
        &self,
        resource: &ConfigResource,
        value: Option<&str>,
        forwarded: bool,
    ) -> Result<(), Refusal> {
        let invalid = |message: &str| Err(Refusal::new(ErrorCode::INVALID_CONFIG, message));
        if !self.image.metadata_version().supports_cordoned_log_dirs() {
            return invalid("cordoning log directories requires metadata.version 4.3-IV0 or later");
        }

        let paths = |text: &str| -> BTreeSet<String> {
            text.split(',')
                .map(|path| path.trim().to_owned())
                .filter(|path| !path.is_empty())
                .collect()
        };
        let current = self.image.configs.get(resource, CORDONED_LOG_DIRS);
        let current = current.map(|value| paths(value)).unwrap_or_default();
        let adds = !paths(value.unwrap_or_default()).is_subset(&current);
        if adds && !forwarded {
            return invalid(
                "a request to cordon log directories must be sent to the broker that owns them, not to a controller",
            );
        }
        Ok(())
    }

    fn check_exists(&self, resource: &ConfigResource) -> Result<(), Refusal> {
        match resource.kind {
            ConfigResourceType::Topic if resource.name.is_empty() => Err(invalid_request(
                "a topic name is required; topic defaults are set through broker settings"
                    .to_owned(),
            )),
            ConfigResourceType::Topic => match reason_invalid(&resource.name) {
                Some(reason) => Err(Refusal::new(ErrorCode::INVALID_TOPIC_EXCEPTION, reason)),
                None => self.topic(&resource.name).map(|_| ()),
            },
            ConfigResourceType::Broker if !resource.name.is_empty() => {
                let id = resource.name.parse::<i32>().map_err(|_| {
                    invalid_request(format!("'{}' is not a broker id", resource.name))
                })?;
                // A controller's settings have this resource type too, and a voter may not have registered yet.
                let is_known = self.image.cluster.broker(id).is_some()
                    || self.image.cluster.controller(id).is_some()
                    || self.config.quorum_node_ids.contains(&id);
                if is_known {
                    return Ok(());
                }
                let message = format!("node {id} is not registered");
                Err(Refusal::new(ErrorCode::BROKER_ID_NOT_REGISTERED, message))
            }
            ConfigResourceType::ClientMetrics | ConfigResourceType::Group
                if resource.name.is_empty() =>
            {
                Err(invalid_request(
                    "a group or client metrics subscription name is required".to_owned(),
                ))
            }
            ConfigResourceType::Broker
            | ConfigResourceType::ClientMetrics
            | ConfigResourceType::Group => Ok(()),
            _ => Err(invalid_request(format!(
                "settings of type {} cannot be altered here",
                resource.kind.code()
            ))),
        }
    }

    /// Returns the records that clear the ELRs after a change of `min.insync.replicas`, which
    /// changes what "eligible" means (KIP-966). A partition without a leader keeps its ELR. It
    /// commits nothing, so the ELR stays valid, and no leader could be elected without it.
    pub(crate) fn clear_elr_records(&self, records: &[MetadataRecord<'_>]) -> Records {
        if !self.image.features.eligible_leader_replicas_enabled() {
            return Vec::new();
        }

        // In a ClearElrRecord, the empty name stands for all topics.
        let topics = records.iter().filter_map(|record| match record {
            MetadataRecord::Config(config) if config.name == MIN_INSYNC_REPLICAS => {
                let is_topic = config.resource_type == ConfigResourceType::Topic.code();
                Some(if is_topic {
                    config.resource_name.to_string()
                } else {
                    String::new()
                })
            }
            _ => None,
        });
        let topics: Vec<String> = topics.collect();

        // That record cannot spare a partition, so records after it restore the ELRs of those without a leader.
        let kept: Vec<_> = self
            .index
            .leaderless()
            .iter()
            .filter_map(|id| self.kept_elr(id, &topics))
            .collect();

        let clear = |topic: String| {
            MetadataRecord::ClearElr(ClearElrRecord {
                topic_name: topic.into(),
            })
        };
        topics.into_iter().map(clear).chain(kept).collect()
    }

    /// Returns the record that restores a partition's ELR, if its topic is among the cleared
    /// `topics`. The empty name stands for all topics.
    fn kept_elr(&self, id: TopicIdPartition, topics: &[String]) -> Option<MetadataRecord<'static>> {
        let topic = self.image.topics.by_id(id.topic_id)?;
        let partition = topic.partition(id.partition)?;
        let is_cleared = topics
            .iter()
            .any(|name| name.is_empty() || **name == *topic.name);

        let some = |ids: &[i32]| (!ids.is_empty()).then(|| ids.to_vec());
        let kept = PartitionChangeRecord {
            eligible_leader_replicas: some(&partition.elr),
            last_known_elr: some(&partition.last_known_elr),
            ..unchanged(id, partition)
        };
        (is_cleared && kept != unchanged(id, partition))
            .then_some(MetadataRecord::PartitionChange(kept))
    }

    /// Returns the topic's `min.insync.replicas`, from which each partition derives its effective minimum ISR.
    pub(crate) fn min_insync_replicas(&self, topic: &Topic) -> i32 {
        let min_isr = self.topic_setting(&topic.name, MIN_INSYNC_REPLICAS, |name, text| {
            self.rules.number(name, text)
        });
        min_isr.map_or(1, |count| count as i32)
    }

    /// Whether a leader may be elected that is not in sync.
    pub(crate) fn unclean_election_enabled(&self, topic: &Topic) -> bool {
        self.topic_setting(&topic.name, UNCLEAN_LEADER_ELECTION, |name, text| {
            self.rules.boolean(name, text)
        }) == Some(true)
    }

    /// Returns a topic's effective setting. An invalid value is skipped, as by brokers, which also
    /// log it.
    fn topic_setting<T>(
        &self,
        topic: &str,
        name: &str,
        read: impl Fn(&str, &str) -> Option<T>,
    ) -> Option<T> {
        let layers = [
            ConfigResource::topic(topic),
            ConfigResource::broker(self.config.node_id),
            ConfigResource::all_brokers(),
        ];

        let dynamic = layers
            .iter()
            .find_map(|resource| read(name, self.image.configs.get(resource, name)?));
        dynamic.or_else(|| {
            read(
                name,
                &self.rules.static_value(ConfigResourceType::Topic, name)?,
            )
        })
    }

    pub(crate) fn configs_of(&self, resource: &ConfigResource) -> ConfigMap {
        self.image.configs.of(resource).cloned().unwrap_or_default()
    }
}

impl Operation {
    fn from_code(code: i8) -> Option<Self> {
        [Self::Set, Self::Delete, Self::Append, Self::Subtract]
            .get(usize::try_from(code).ok()?)
            .copied()
    }

    /// Returns the list without these entries, or with those appended that it lacks.
    fn on_list(self, list: &str, entries: &str) -> String {
        let mut list: Vec<&str> = list.split(',').filter(|entry| !entry.is_empty()).collect();
        if self == Self::Subtract {
            let gone: BTreeSet<&str> = entries.split(',').collect();
            list.retain(|entry| !gone.contains(entry));
        } else {
            let mut present: BTreeSet<&str> = list.iter().copied().collect();
            for entry in entries.split(',') {
                if present.insert(entry) {
                    list.push(entry);
                }
            }
        }
        list.join(",")
    }
}

fn resource(kind: i8, name: &str) -> ConfigResource {
    ConfigResource {
        kind: ConfigResourceType::from_code(kind),
        name: name.into(),
    }
}

fn config_record(
    resource: &ConfigResource,
    name: &str,
    value: Option<&str>,
) -> MetadataRecord<'static> {
    MetadataRecord::Config(ConfigRecord {
        resource_type: resource.kind.code(),
        resource_name: resource.name.to_string().into(),
        name: name.to_owned().into(),
        value: value.map(|value| value.to_owned().into()),
    })
}

fn invalid_request(message: String) -> Refusal {
    Refusal::new(ErrorCode::INVALID_REQUEST, message)
}

fn needs_value(name: &str) -> Refusal {
    invalid_request(format!("'{name}' needs a value"))
}

fn check_names_differ<'r>(names: impl Iterator<Item = &'r str>) -> Result<(), Refusal> {
    match repeated(names).first() {
        Some(name) => Err(invalid_request(format!(
            "'{name}' is altered twice in one request"
        ))),
        None => Ok(()),
    }
}

fn twice(resource: &ConfigResource) -> Refusal {
    invalid_request(format!(
        "'{}' appears more than once in the request",
        resource.name
    ))
}
