//! One of a mirror's two clusters: its topics, their roles, and their leaders.
//!
//! A topic's *role* says whether a mirror or producers write to it. It is kept in the topic setting `MIRROR_STATE`.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use klamm_client::{
    Admin, AdminConfig, AlterConfig, BrokerConnection, ConfigChange, ConfigResource, Topic,
    TopicPartition,
};
use klamm_metadata::mirror_progress::SILENCE_MS_MAX;
use klamm_metadata::mirror_state::{MIRROR_STATE, MirrorRole, MirrorState};
use klamm_protocol::Uuid;
use klamm_protocol::messages::DescribeConfigsRequest;
use klamm_protocol::messages::describe_configs_request::DescribeConfigsResource;
use klamm_protocol::messages::describe_configs_response::DescribeConfigsResult;

use super::topic_configs::{Config, Configs};
use crate::Environment;
use crate::Flow;
use crate::error::{Context, Error};
use crate::limits::API_TIMEOUT_MS_MAX;

/// DescribeConfigs' codes for a topic, and for a value that a topic sets itself.
const TOPIC_RESOURCE: i8 = 2;
const TOPIC_SOURCE: i8 = 1;

/// The settings that a survey reads.
const SURVEYED: [&str; 4] = [
    MIRROR_STATE,
    "cleanup.policy",
    "delete.retention.ms",
    "max.message.bytes",
];

/// Each partition's answer.
pub(crate) type Answers<T> = BTreeMap<TopicPartition, Result<T, Error>>;

pub(crate) struct Site {
    pub(crate) alias: String,
    pub(crate) admin: Admin,
    /// How long a broker may wait for its followers.
    pub(crate) commit_timeout_ms: i32,
}

/// A cluster as one of its brokers saw it. That broker may lag behind the controller.
#[derive(Default)]
pub(crate) struct Survey {
    pub(crate) cluster_id: String,
    pub(crate) brokers: Vec<i32>,
    /// The ids of all topics, internal and excluded ones too.
    pub(crate) topic_ids: Arc<BTreeSet<Uuid>>,
    pub(crate) topics: BTreeMap<Arc<str>, TopicView>,
    /// Topics whose settings could not be read.
    pub(crate) unreadable: BTreeMap<Arc<str>, Error>,
    /// Topics that the flow leaves out, with the reason.
    pub(crate) excluded: BTreeMap<Arc<str>, String>,
}

#[derive(Clone)]
pub(crate) struct TopicView {
    pub(crate) topic: Arc<Topic>,
    pub(crate) state: Option<MirrorState>,
    /// The surveyed settings.
    pub(crate) configs: Configs,
}

/// A partition in one cluster, with the epochs that its requests name.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct PartitionView {
    pub(crate) name: TopicPartition,
    pub(crate) topic_id: Uuid,
    pub(crate) leader: Option<i32>,
    pub(crate) leader_epoch: i32,
    pub(crate) mirror_epoch: i32,
}

impl Site {
    pub(crate) fn new(alias: &str, mut config: AdminConfig, environment: &Environment) -> Self {
        let client = &mut config.client;
        client.default_api_timeout_ms = client.default_api_timeout_ms.min(API_TIMEOUT_MS_MAX);
        client.refusal_timeout_ms = Some(client.default_api_timeout_ms / 10);
        Self {
            alias: alias.to_owned(),
            commit_timeout_ms: i32::try_from(client.request_timeout_ms / 2).unwrap_or(i32::MAX),
            admin: Admin::with_network(config, environment.network.clone()),
        }
    }

    /// Returns `cluster A`, for errors.
    pub(crate) fn name(&self) -> String {
        format!("cluster {}", self.alias)
    }

    /// Reads the flow's topics, with their roles as `broker` or any broker has them.
    pub(crate) async fn survey(&self, flow: &Flow, broker: Option<i32>) -> Result<Survey, Error> {
        let topics = self
            .admin
            .list_topics(/* include_internal */ true)
            .await
            .context(self.name())?;
        let cluster = self
            .admin
            .describe_cluster(/* include_fenced */ false)
            .await
            .context(self.name())?;
        let brokers = cluster.brokers.iter().map(|node| node.broker.id).collect();
        let topic_ids = Arc::new(topics.iter().map(|topic| topic.id).collect());
        let mut survey = Survey {
            cluster_id: cluster.cluster_id,
            brokers,
            topic_ids,
            ..Survey::default()
        };

        let mut wanted = BTreeMap::new();
        for topic in topics.into_iter().filter(|topic| !topic.is_internal) {
            // Brokers flag only their own internal topics. Others are known by the prefix of their names.
            let internal = || {
                topic
                    .name
                    .starts_with("__")
                    .then(|| "is internal".to_owned())
            };
            if let Some(reason) = flow.topics.refusal(&topic.name).or_else(internal) {
                survey.excluded.insert(topic.name.clone(), reason);
            } else {
                wanted.insert(topic.name.clone(), topic);
            }
        }

        let names: Vec<&str> = wanted.keys().map(|name| &**name).collect();
        for (name, configs) in describe(self, broker, &names, Some(&SURVEYED)).await? {
            // A topic is missing only if the broker answers for it twice, or without being asked.
            let Some((name, topic)) = wanted.remove_entry(name.as_str()) else {
                continue;
            };
            match configs.and_then(|configs| TopicView::new(topic, configs)) {
                Ok(view) => survey.topics.extend([(name, view)]),
                Err(error) => survey.unreadable.extend([(name, error)]),
            }
        }
        Ok(survey)
    }

    /// Surveys the cluster through each of its brokers.
    pub(crate) async fn survey_everywhere(&self, flow: &Flow) -> Result<Vec<Survey>, Error> {
        let mut surveys = vec![self.survey(flow, None).await?];
        for broker in surveys[0].brokers.clone() {
            surveys.push(self.survey(flow, Some(broker)).await?);
        }
        Ok(surveys)
    }

    pub(crate) async fn connection(&self, broker: Option<i32>) -> Result<BrokerConnection, Error> {
        self.admin.connection(broker).await.context(self.name())
    }

    /// Returns the connection to a partition's leader.
    pub(crate) async fn leader_of(&self, view: &PartitionView) -> Result<BrokerConnection, Error> {
        self.connection(Some(self.known_leader(view)?)).await
    }

    pub(crate) fn known_leader(&self, view: &PartitionView) -> Result<i32, Error> {
        view.leader
            .ok_or_else(|| Error::new(format!("the partition has no leader in {}", self.name())))
    }

    /// Asks each leader about its partitions. `ask` answers in the order of the partitions.
    pub(crate) async fn ask_leaders<T>(
        &self,
        views: &[PartitionView],
        ask: impl AsyncFn(&BrokerConnection, &[PartitionView]) -> Result<Vec<Result<T, Error>>, Error>,
    ) -> Answers<T> {
        let mut sorted = views.to_vec();
        sorted.sort_by_key(|view| view.leader);
        let mut answers = Answers::new();
        for led in sorted.chunk_by(|a, b| a.leader == b.leader) {
            let names = led.iter().map(|view| view.name.clone());
            let asked = async { ask(&self.leader_of(&led[0]).await?, led).await };
            match asked.await {
                Ok(each) => answers.extend(names.zip(each)),
                Err(error) => answers.extend(names.map(|name| (name, Err(error.clone())))),
            }
        }
        answers
    }

    /// Changes a topic's role. The controller refuses a change that is based on a stale state.
    pub(crate) async fn set_state(&self, topic: &str, state: &MirrorState) -> Result<(), Error> {
        self.alter(
            topic,
            vec![set(MIRROR_STATE, state)],
            /* validate_only */ false,
        )
        .await
    }

    pub(crate) async fn alter(
        &self,
        topic: &str,
        changes: Vec<AlterConfig>,
        validate_only: bool,
    ) -> Result<(), Error> {
        let altered = self
            .admin
            .alter_configs(&[(ConfigResource::topic(topic), changes)], validate_only)
            .await;
        let outcome = altered
            .context(self.name())?
            .into_iter()
            .try_for_each(|(_, outcome)| outcome);
        outcome.context(format!(
            "{} rejected the settings change for {topic}",
            self.name()
        ))
    }
}

impl TopicView {
    pub(crate) fn new(topic: Arc<Topic>, configs: Configs) -> Result<Self, Error> {
        let state = configs
            .get(MIRROR_STATE)
            .map(|config| config.value.parse::<MirrorState>())
            .transpose();
        Ok(Self {
            state: state.context(format!("topic {}", topic.name))?,
            topic,
            configs,
        })
    }

    pub(crate) fn name(&self) -> &str {
        &self.topic.name
    }

    pub(crate) fn role(&self) -> Option<MirrorRole> {
        self.state.as_ref().map(|state| state.role)
    }

    pub(crate) fn epoch(&self) -> i32 {
        self.state.as_ref().map_or(0, |state| state.epoch)
    }

    pub(crate) fn is_compacted(&self) -> bool {
        self.configs
            .get("cleanup.policy")
            .is_some_and(|policy| policy.value.contains("compact"))
    }

    /// Returns a warning if compaction may remove tombstones during an outage of this length.
    pub(crate) fn outage_warning(&self, outage_ms: i64) -> Option<String> {
        let kept_ms: i64 = self
            .configs
            .get("delete.retention.ms")?
            .value
            .parse()
            .ok()?;
        (self.is_compacted() && outage_ms > kept_ms.max(SILENCE_MS_MAX)).then(|| {
            let name = self.name();
            format!("topic {name} was not copied for longer than its delete.retention.ms, so the mirrored copy may \
                miss tombstones; delete the copy to mirror the topic again from the start")
        })
    }

    pub(crate) fn partitions(&self) -> impl Iterator<Item = PartitionView> {
        self.topic.partitions.iter().map(|partition| PartitionView {
            name: TopicPartition {
                topic: self.topic.name.clone(),
                partition: partition.index,
            },
            topic_id: self.topic.id,
            leader: partition.leader,
            leader_epoch: partition.leader_epoch,
            mirror_epoch: self.epoch(),
        })
    }

    /// Returns a state for the topic in the other cluster, with this topic as its peer.
    pub(crate) fn as_peer(
        &self,
        site: &Site,
        survey: &Survey,
        role: MirrorRole,
        epoch: i32,
    ) -> MirrorState {
        let peer_cluster_id = survey.cluster_id.clone();
        let peer_alias = site.alias.clone();
        MirrorState {
            role,
            epoch,
            peer_topic_id: self.topic.id,
            peer_cluster_id,
            peer_alias,
        }
    }
}

pub(crate) fn set(name: &str, value: impl ToString) -> AlterConfig {
    AlterConfig {
        name: name.to_owned(),
        change: ConfigChange::Set(value.to_string()),
    }
}

pub(crate) fn unset(name: &str) -> AlterConfig {
    AlterConfig {
        name: name.to_owned(),
        change: ConfigChange::Delete,
    }
}

/// Returns all answers, or the first error with its partition.
pub(crate) fn all_of<T>(answers: Answers<T>) -> Result<BTreeMap<TopicPartition, T>, Error> {
    answers
        .into_iter()
        .map(|(name, answer)| answer.context(name.to_string()).map(|value| (name, value)))
        .collect()
}

/// Reads all settings of topics, or those named. It asks `broker`, or any broker. Settings without a value are left
/// out.
pub(crate) async fn describe(
    site: &Site,
    broker: Option<i32>,
    topics: &[&str],
    names: Option<&[&str]>,
) -> Result<BTreeMap<String, Result<Configs, Error>>, Error> {
    let resources = topics.iter().map(|topic| DescribeConfigsResource {
        resource_type: TOPIC_RESOURCE,
        resource_name: (*topic).into(),
        configuration_keys: names.map(|names| names.iter().map(|name| (*name).into()).collect()),
    });
    let request = DescribeConfigsRequest {
        resources: resources.collect(),
        ..Default::default()
    };
    let response = site
        .connection(broker)
        .await?
        .call(&request)
        .await
        .context(site.name())?;

    let read = |result: DescribeConfigsResult<'_>| {
        let configs = result.configs.into_iter().filter_map(|config| {
            Some((
                config.name.into_owned(),
                Config {
                    value: config.value?.into_owned(),
                    is_own: config.config_source == TOPIC_SOURCE,
                },
            ))
        });
        let checked = site
            .check(result.error_code)
            .context("the topic's settings cannot be read");
        (
            result.resource_name.into_owned(),
            checked.map(|()| configs.collect()),
        )
    };
    let mut described = BTreeMap::new();
    described.extend(response.results.into_iter().map(read));
    Ok(described)
}

pub(crate) async fn describe_one(site: &Site, topic: &str) -> Result<Configs, Error> {
    describe(site, None, &[topic], None)
        .await?
        .remove(topic)
        .ok_or_else(|| site.silent())?
}
