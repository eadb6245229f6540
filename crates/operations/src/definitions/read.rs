//! Reads the definitions of a running cluster. A part that it refuses to show fails the whole.

use std::collections::{BTreeMap, BTreeSet};

use klamm_backlog::error::all;
use klamm_backlog::{Error, Operation};
use klamm_client::{
    AclFilter, Admin, ConfigEntry, ConfigResource, ConfigSource, ErrorCode, Refusal, RequestError,
    ResourceType,
};
use klamm_metadata::broker_modes::{DRAINING, MAINTENANCE};
use klamm_metadata::mirror_state::MIRROR_STATE;
use klamm_protocol::messages::ListConfigResourcesRequest;

use super::change::name_of;
use super::unlisted::{SCHEMAS_TOPIC, configured_subjects};
use super::{ALL_BROKERS, Cluster, Definitions, Quota, Settings, TopicDefinition, acls, registry};
use crate::topic_rules::layouts;

/// The resources of one DescribeConfigs. Its answer has some kilobytes for each.
const RESOURCES_MAX: usize = 500;
/// ListConfigResources' code for groups.
const GROUPS: i8 = 32;
/// The balancer sets this while its reassignments are under way.
pub(super) const IN_FLIGHT: &str = "klamm.balance.in.flight";
/// Lists the throttle settings that the balancer has set on a broker, and not a user.
const BALANCERS_RATES: &str = "klamm.balance.replication.throttled.rates";

/// Whether definitions hold a setting. Throttles and drains belong to a running operation, and the state to an
/// exact mirror.
pub fn is_managed(setting: &str) -> bool {
    !setting.contains(".replication.throttled.")
        && ![MIRROR_STATE, DRAINING, MAINTENANCE, IN_FLIGHT].contains(&setting)
}

impl Definitions {
    /// Returns definitions that have every part, with nothing in it.
    pub fn empty() -> Self {
        Self {
            topics: Some(BTreeMap::new()),
            brokers: Some(BTreeMap::new()),
            groups: Some(BTreeMap::new()),
            client_metrics: Some(BTreeMap::new()),
            acls: Some(BTreeSet::new()),
            quotas: Some(Vec::new()),
            schemas: Some(Default::default()),
            unread: Vec::new(),
        }
    }

    /// Asks the cluster for all parts.
    #[inline(never)]
    pub fn read(cluster: Cluster<'_>) -> Operation<'_, Self> {
        Self::read_completely(cluster, Self::empty())
    }

    /// Like [`Self::read_like`], but also looks for the subjects that a registry does not list. A plan does without
    /// that, so it never prunes such a subject.
    #[inline(never)]
    pub fn read_completely(cluster: Cluster<'_>, mut like: Self) -> Operation<'_, Self> {
        Box::pin(async move {
            let mut unread = None;
            if let Some(schemas) = like.schemas.as_mut()
                && cluster.registry.is_some()
            {
                match configured_subjects(cluster.admin).await? {
                    Some(names) => schemas
                        .subjects
                        .extend(names.into_iter().map(|name| (name, Default::default()))),
                    None => {
                        unread = Some(format!(
                            "aliases and other subjects without versions are left out; finding them requires READ on \
                         the topic {SCHEMAS_TOPIC}"
                        ))
                    }
                }
            }

            let mut read = Self::read_like(cluster, &like).await?;
            read.unread.extend(unread);
            Ok(read)
        })
    }

    /// Asks the cluster for the parts that `like` has, so that the others need no rights.
    #[inline(never)]
    pub fn read_like<'a>(cluster: Cluster<'a>, like: &'a Self) -> Operation<'a, Self> {
        Box::pin(async move {
            let admin = cluster.admin;
            let mut read = Self::default();
            if like.topics.is_some() {
                read.topics = Some(topics(admin, &mut read.unread).await?);
            }
            if like.brokers.is_some() {
                read.brokers = Some(brokers(admin, &mut read.unread).await?);
            }
            if like.groups.is_some() {
                read.groups = Some(listed(admin, ResourceType::Group, &mut read.unread).await?);
            }
            if like.client_metrics.is_some() {
                read.client_metrics =
                    Some(listed(admin, ResourceType::ClientMetrics, &mut read.unread).await?);
            }
            if like.acls.is_some() {
                read.acls = acls::read(admin, &AclFilter::default()).await?;
            }
            if like.quotas.is_some() {
                read.quotas = Some(quotas(admin).await?);
            }
            if let Some((client, like)) = cluster.registry.zip(like.schemas.as_ref()) {
                read.schemas =
                    Some(registry::read(client, like.subjects.keys().cloned().collect()).await?);
            }
            Ok(read)
        })
    }
}

async fn topics(
    admin: &Admin,
    unread: &mut Vec<String>,
) -> Result<BTreeMap<String, TopicDefinition>, Error> {
    let mut topics = layouts(admin).await?;
    topics.retain(|name, _| !name.starts_with("__"));
    let resources = topics.keys().map(ConfigResource::topic).collect();
    let mut settings = settings(admin, resources, unread).await?;

    let topics = topics.into_iter().filter_map(|(name, topic)| {
        let definition = TopicDefinition {
            partitions: topic.partitions.and_then(|count| count.try_into().ok()),
            replication_factor: topic
                .replicas
                .first()
                .and_then(|count| (*count).try_into().ok()),
            settings: settings.remove(&name)?,
        };
        Some((name, definition))
    });
    Ok(topics.collect())
}

/// Returns an entry for each broker that serves, also for one without settings.
async fn brokers(
    admin: &Admin,
    unread: &mut Vec<String>,
) -> Result<BTreeMap<String, Settings>, Error> {
    let mut resources = vec![ConfigResource::broker(None)];
    for node in admin.describe_cluster(true).await?.brokers {
        if node.is_fenced {
            unread.push(format!(
                "broker {} is fenced, so its own settings are left out",
                node.broker.id
            ))
        } else {
            resources.push(ConfigResource::broker(Some(node.broker.id)))
        }
    }

    let mut brokers = settings(admin, resources, unread).await?;
    let of_all = brokers.remove("").unwrap_or_default();
    brokers.insert(ALL_BROKERS.to_owned(), of_all);
    Ok(brokers)
}

/// Returns the groups or client-metrics subscriptions that have settings. A broker that cannot list them has none.
async fn listed(
    admin: &Admin,
    kind: ResourceType,
    unread: &mut Vec<String>,
) -> Result<BTreeMap<String, Settings>, Error> {
    // Version 0 has no types, and lists the subscriptions.
    let (resource_types, version_max) = if kind == ResourceType::Group {
        (vec![GROUPS], 1)
    } else {
        (Vec::new(), 0)
    };
    let request = ListConfigResourcesRequest { resource_types };
    let frame = match admin
        .connection(/* broker */ None)
        .await?
        .send(&request, version_max)
        .await
    {
        // The broker lacks the request, or has only version 0, in which the type cannot be encoded.
        Err(RequestError::Unsupported { .. } | RequestError::Encode { .. }) => {
            return Ok(BTreeMap::new());
        }
        sent => sent?.response().await?,
    };

    let response = frame.decode::<ListConfigResourcesRequest>()?;
    if response.error_code.is_error() && response.error_code != ErrorCode::UNSUPPORTED_VERSION {
        let refusal = Refusal {
            code: response.error_code,
            message: None,
        };
        return Err(Error::Refused(vec![(
            "listing the resources that have settings".to_owned(),
            refusal,
        )]));
    }

    let resources = response
        .config_resources
        .iter()
        .map(|resource| ConfigResource {
            kind,
            name: resource.resource_name.to_string(),
        });
    let mut found = settings(admin, resources.collect(), unread).await?;
    found.retain(|_, settings| !settings.is_empty());
    Ok(found)
}

/// Returns the own settings of resources of one kind, by name. A topic that is gone by now is left out.
/// Each secret value gets a sentence in `unread`.
async fn settings(
    admin: &Admin,
    resources: Vec<ConfigResource>,
    unread: &mut Vec<String>,
) -> Result<BTreeMap<String, Settings>, Error> {
    let mut found = BTreeMap::new();
    for chunk in resources.chunks(RESOURCES_MAX) {
        let mut outcomes = admin
            .describe_configs(chunk, /* include_documentation */ false)
            .await?;
        outcomes.retain(|(_, outcome)| {
            !outcome
                .as_ref()
                .is_err_and(|refusal| refusal.code == ErrorCode::UNKNOWN_TOPIC_OR_PARTITION)
        });

        // Any other refusal fails the whole call.
        for (resource, entries) in all(outcomes, name_of)? {
            let mut own = Settings::new();
            let rate_names = entries
                .iter()
                .find(|entry| entry.name == BALANCERS_RATES && is_own(&resource, entry));
            let of_balancer = rate_names
                .and_then(|entry| entry.value.clone())
                .unwrap_or_default();
            let is_set_by_user =
                |name: &str| is_managed(name) && !of_balancer.split(',').any(|rate| rate == name);

            for entry in entries
                .into_iter()
                .filter(|entry| is_own(&resource, entry) && is_set_by_user(&entry.name))
            {
                match entry.value {
                    Some(value) if !entry.is_sensitive => {
                        own.insert(entry.name, value);
                    }
                    _ => unread.push(format!(
                        "{} does not return the value of {}, which is secret",
                        name_of(&resource),
                        entry.name
                    )),
                }
            }
            found.insert(resource.name, own);
        }
    }
    Ok(found)
}

fn is_own(resource: &ConfigResource, entry: &ConfigEntry) -> bool {
    entry.source
        == match resource.kind {
            ResourceType::Topic => ConfigSource::DynamicTopic,
            ResourceType::Broker if resource.name.is_empty() => ConfigSource::DynamicDefaultBroker,
            ResourceType::Broker => ConfigSource::DynamicBroker,
            ResourceType::BrokerLogger => ConfigSource::DynamicBrokerLogger,
            ResourceType::ClientMetrics => ConfigSource::ClientMetrics,
            ResourceType::Group => ConfigSource::Group,
        }
}

async fn quotas(admin: &Admin) -> Result<Vec<Quota>, Error> {
    let described = admin
        .describe_client_quotas()
        .await?
        .into_iter()
        .filter(|(_, limits)| !limits.is_empty());
    let quotas = described.map(|(entity, limits)| Quota {
        entity: entity
            .parts()
            .map(|(kind, name)| (kind.to_owned(), name.map(str::to_owned)))
            .collect(),
        limits,
    });
    Ok(quotas.collect())
}
