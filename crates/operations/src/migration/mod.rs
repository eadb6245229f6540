//! The move from an Apache Kafka cluster to a Klamm cluster, except for the records, which an exact mirror copies.
//!
//! [`Inventory::take`] looks at a cluster. Pure functions then say which [`Way`] fits, what would not work, and
//! which definitions the target is to get.
//!
//! Futures are boxed and their functions not inlined, so that calling crates do not compile them again.

mod findings;
mod target;
#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use klamm_backlog::error::all;
use klamm_backlog::{Error, Operation, shares};
use klamm_client::{
    Admin, AdminError, ConfigResource, ConfigSource, ErrorCode, GroupListing, LogDir, Topic,
    TransactionFilter,
};
use klamm_metadata::metadata_version::MetadataVersion;
use klamm_metadata::mirror_state::MIRROR_STATE;
use klamm_protocol::messages::describe_configs_request::DescribeConfigsResource;
use klamm_protocol::messages::{ApiVersionsRequest, DescribeConfigsRequest};

use crate::definitions::{Cluster, Definitions, Settings};

/// The topic in which a schema registry keeps its schemas.
pub const SCHEMAS_TOPIC: &str = crate::definitions::unlisted::SCHEMAS_TOPIC;
/// The alias of the old cluster in the state of its copies.
pub const SOURCE_ALIAS: &str = "old";

const FETCH: i16 = 1;
/// The oldest release that speaks each newest version of Fetch. A cluster with ZooKeeper reveals
/// nothing more about its release.
const FETCH_RELEASES: [(i16, &str); 5] =
    [(17, "3.9"), (16, "3.7"), (15, "3.5"), (13, "3.1"), (0, "")];
/// The first version of Fetch that names topics by id, which an exact mirror needs.
const FETCH_BY_ID: i16 = 13;
/// DescribeConfigs' kinds of resources.
const TOPIC: i8 = 2;
const BROKER: i8 = 4;

/// A way to move a cluster.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Way {
    /// Klamm replaces one node after another on the same disks. An exact mirror works too.
    NodeByNode,
    /// An exact mirror fills a new cluster, with the same offsets.
    ExactMirror,
    /// MirrorMaker's mode fills a new cluster, with other offsets.
    MirrorMaker,
}

/// All that matters about one cluster for a move.
#[derive(Clone, Debug, Default)]
#[non_exhaustive]
pub struct Inventory {
    /// The cluster's id.
    pub cluster_id: String,
    /// The program, such as `Apache Kafka 3.9 with KRaft`.
    pub software: String,
    /// The number of its serving brokers.
    pub brokers: usize,
    /// All topics, also the internal ones.
    pub topics: Vec<Arc<Topic>>,
    /// Its groups.
    pub groups: Vec<GroupListing>,
    /// Its definitions, with the schemas if a registry is named.
    pub definitions: Definitions,
    /// Its SCRAM users.
    pub users: BTreeSet<String>,
    /// The size of one replica of each topic.
    pub sizes: BTreeMap<String, u64>,
    /// The topics that are on its disks, and that the user may not describe. No move sees them.
    pub denied_topics: Vec<String>,
    is_klamm: bool,
    is_on_kraft: bool,
    /// Whether it runs the release whose disks Klamm shares.
    is_same_release: bool,
    fetch_version: i16,
    /// The values that apply on its brokers.
    settings: Settings,
    /// The names of the settings that are not at their default.
    set: BTreeSet<String>,
    /// The topics that are, or were, copies of an exact mirror, with their state.
    copies: BTreeMap<String, String>,
    usable_bytes: Option<u64>,
    tokens: usize,
    transactional_ids: usize,
    /// The share groups with finished records that the cluster counts and does not name, with that count.
    unnamed_finished: BTreeMap<String, i64>,
}

impl Inventory {
    /// Asks a cluster, and changes nothing. It needs the rights to describe the cluster and all that is in it.
    #[inline(never)]
    pub fn take(cluster: Cluster<'_>) -> Operation<'_, Self> {
        Box::pin(async move {
            let admin = cluster.admin;
            let described = admin.describe_cluster(/* include_fenced */ false).await?;
            let ids: Vec<_> = described
                .brokers
                .iter()
                .map(|node| node.broker.id)
                .collect();
            let mut inventory = Self {
                cluster_id: described.cluster_id,
                brokers: ids.len(),
                topics: admin.list_topics(/* include_internal */ true).await?,
                groups: admin.list_groups(/* states */ &[], /* kinds */ &[]).await?,
                definitions: Definitions::read(cluster).await?,
                users: or_none(admin.describe_user_scram_credentials(/* users */ &[]).await)?
                    .into_keys()
                    .collect(),
                tokens: or_none(admin.describe_delegation_tokens().await)?.len(),
                transactional_ids: admin
                    .list_transactions(&TransactionFilter::default())
                    .await?
                    .len(),
                ..Self::default()
            };
            // Such groups are internal, like the one in which a mirror records its progress.
            inventory.groups.retain(|group| !group.id.starts_with("__"));
            inventory.count_unnamed_finished(admin).await;
            inventory
                .read_software(admin, ids.first().copied().unwrap_or(0))
                .await?;

            let brokers: Vec<_> = ids
                .iter()
                .map(|id| ConfigResource::broker(Some(*id)))
                .collect();
            let settings = all(
                admin
                    .describe_configs(&brokers, /* include_documentation */ false)
                    .await?,
                |broker| format!("broker {}", broker.name),
            )?;
            // A value that any broker has set takes precedence over another broker's default.
            for entry in settings.into_iter().flat_map(|(_, entries)| entries) {
                if entry.source != ConfigSource::Default {
                    inventory.set.insert(entry.name.clone());
                } else if inventory.set.contains(&entry.name) {
                    continue;
                }
                inventory
                    .settings
                    .extend(entry.value.map(|value| (entry.name, value)));
            }

            let mut directories = Vec::new();
            for id in ids {
                directories.extend(admin.describe_log_dirs(id).await?);
            }
            inventory.measure(&directories);
            inventory.denied_topics = inventory.find_denied_topics(admin).await?;

            // Only Klamm's topics can have a role in an exact mirror.
            if inventory.is_klamm {
                let names: Vec<_> = inventory
                    .topics
                    .iter()
                    .map(|topic| topic.name.to_string())
                    .collect();
                inventory.copies = one_setting(admin, TOPIC, names, MIRROR_STATE).await?;
            }
            Ok(inventory)
        })
    }

    async fn count_unnamed_finished(&mut self, admin: &Admin) {
        for group in &self.groups {
            if group.protocol_type != shares::PROTOCOL_TYPE {
                continue;
            }
            match shares::read(admin, &group.id).await {
                Ok(states) => {
                    let count = states
                        .values()
                        .map(|state| state.unnamed_finished_count)
                        .sum();
                    if count > 0 {
                        self.unnamed_finished.insert(group.id.clone(), count);
                    }
                }
                Err(error) => {
                    let unread = format!(
                        "the state of share group {} cannot be read: {error}",
                        group.id
                    );
                    self.definitions.unread.push(unread);
                }
            }
        }
    }

    /// A list of topics leaves the denied ones out without an error, and the log directories name all. Asking
    /// by name tells them from those that were created or deleted in between.
    async fn find_denied_topics(&self, admin: &Admin) -> Result<Vec<String>, Error> {
        let listed: BTreeSet<&str> = self.topics.iter().map(|topic| &*topic.name).collect();
        let mut unlisted: Vec<String> = self.sizes.keys().cloned().collect();
        unlisted.retain(|name| !name.starts_with("__") && !listed.contains(name.as_str()));
        if unlisted.is_empty() {
            return Ok(unlisted);
        }

        let mut outcomes = admin.describe_topics(unlisted).await?;
        outcomes.retain(|(_, outcome)| {
            outcome
                .as_ref()
                .is_err_and(|refusal| refusal.code == ErrorCode::TOPIC_AUTHORIZATION_FAILED)
        });
        Ok(outcomes.into_iter().map(|(name, _)| name).collect())
    }

    /// Finds out which program and release the cluster runs. `broker` is any one of its brokers.
    async fn read_software(&mut self, admin: &Admin, broker: i32) -> Result<(), Error> {
        // From version 3 on, the request would have to name the client's software.
        let frame = admin
            .connection(/* broker */ None)
            .await?
            .send(&ApiVersionsRequest::default(), /* version_max */ 2)
            .await?
            .response()
            .await?;
        let apis = frame.decode::<ApiVersionsRequest<'_>>()?.api_keys;
        self.fetch_version = apis
            .iter()
            .find(|api| api.api_key == FETCH)
            .map_or(0, |api| api.max_version);

        // With KRaft, the highest supported `metadata.version` names the release, as in `3.9-IV0`.
        let features = admin.describe_features().await?;
        self.is_on_kraft = features
            .finalized
            .contains_key(MetadataVersion::FEATURE_NAME);
        let newest = if self.is_on_kraft {
            features.supported.get(MetadataVersion::FEATURE_NAME)
        } else {
            None
        };
        let release_of =
            |version: MetadataVersion| version.to_string().split('-').next().map(str::to_owned);
        let release =
            newest.and_then(|range| release_of(MetadataVersion::from_level(range.max).ok()?));
        self.is_same_release = release == release_of(MetadataVersion::LATEST);

        let release = release.unwrap_or_else(|| {
            match FETCH_RELEASES
                .iter()
                .find(|(version, _)| self.fetch_version >= *version)
            {
                // The cluster supports a level that this program does not know.
                _ if newest.is_some() => "newer than 4.4".to_owned(),
                // 3.9 is the last release that runs without KRaft.
                Some((17, release)) => (*release).to_owned(),
                Some((1.., release)) => format!("{release} or newer"),
                _ => "3.0 or older".to_owned(),
            }
        });

        // Only Klamm's brokers show this setting.
        let klamm = one_setting(admin, BROKER, vec![broker.to_string()], "klamm.version")
            .await?
            .into_values()
            .next();
        self.is_klamm = klamm.is_some();

        if release == "4.0" {
            self.definitions.unread.push(
                "Kafka 4.0 cannot list the groups that have settings, so none are copied"
                    .to_owned(),
            );
        }
        self.software = match klamm {
            Some(version) => format!("Klamm {version}"),
            None => format!(
                "Apache Kafka {release} {}",
                if self.is_on_kraft {
                    "with KRaft"
                } else {
                    "without KRaft"
                }
            ),
        };
        Ok(())
    }

    fn measure(&mut self, directories: &[LogDir]) {
        let mut partitions = BTreeMap::new();
        for replica in directories.iter().flat_map(|directory| &directory.replicas) {
            let size: &mut u64 = partitions.entry(&replica.partition).or_default();
            *size = (*size).max(replica.size_bytes.try_into().unwrap_or(0));
        }
        for (name, size) in partitions {
            *self.sizes.entry(name.topic.to_string()).or_default() += size;
        }

        self.usable_bytes = directories
            .iter()
            .map(|directory| u64::try_from(directory.usable_bytes).ok())
            .sum();
    }

    /// Returns the topics that a move copies. With a registry, its API carries the schemas instead of its topic.
    pub fn moved_topics(&self) -> impl Iterator<Item = &Topic> {
        let is_schemas =
            |topic: &Topic| self.definitions.schemas.is_some() && &*topic.name == SCHEMAS_TOPIC;
        self.topics
            .iter()
            .map(|topic| &**topic)
            .filter(move |topic| {
                !topic.is_internal && !topic.name.starts_with("__") && !is_schemas(topic)
            })
    }

    /// Returns the groups that have members now.
    pub fn active_groups(&self) -> Vec<&str> {
        // A registry's nodes form a group that has no offsets.
        let active = self.groups.iter().filter(|group| {
            !matches!(&*group.state, "Empty" | "Dead") && group.protocol_type != "sr"
        });
        active.map(|group| group.id.as_str()).collect()
    }

    /// Returns the way that disturbs clients least.
    pub fn way(&self) -> Way {
        if self.is_same_release && !self.has_tiers() {
            Way::NodeByNode
        } else if self.fetch_version >= FETCH_BY_ID
            && self
                .moved_topics()
                .all(|topic| topic.id != klamm_client::Uuid::ZERO)
        {
            Way::ExactMirror
        } else {
            Way::MirrorMaker
        }
    }

    fn has_tiers(&self) -> bool {
        self.settings
            .get("remote.log.storage.system.enable")
            .is_some_and(|enabled| enabled == "true")
    }
}

/// Returns an empty answer for a feature that the cluster has turned off. Tokens are not shown to a
/// client without a login.
fn or_none<T: Default>(answer: Result<T, AdminError>) -> Result<T, Error> {
    let none = [
        ErrorCode::DELEGATION_TOKEN_AUTH_DISABLED,
        ErrorCode::DELEGATION_TOKEN_REQUEST_NOT_ALLOWED,
    ];
    match answer {
        Err(AdminError::Refused { refusal, .. }) if none.contains(&refusal.code) => {
            Ok(T::default())
        }
        Err(AdminError::Request(klamm_client::RequestError::Unsupported { .. })) => {
            Ok(T::default())
        }
        answer => Ok(answer?),
    }
}

/// Returns the value of one setting for each resource of a kind that has it. A broker is asked about itself.
async fn one_setting(
    admin: &Admin,
    kind: i8,
    names: Vec<String>,
    setting: &'static str,
) -> Result<Settings, Error> {
    let broker_id = match names.first() {
        Some(id) if kind == BROKER => id.parse().ok(),
        _ => None,
    };
    let connection = admin.connection(broker_id).await?;

    let resources = names.into_iter().map(|name| DescribeConfigsResource {
        resource_type: kind,
        resource_name: name.into(),
        configuration_keys: Some(vec![setting.into()]),
    });
    let response = connection
        .call(&DescribeConfigsRequest {
            resources: resources.collect(),
            ..Default::default()
        })
        .await?;

    // A refused resource has no entries, and is left out like one with an empty value.
    let values = response.results.into_iter().filter_map(|result| {
        let value = result
            .configs
            .into_iter()
            .find(|config| config.name == setting)?
            .value
            .filter(|value| !value.is_empty())?;
        Some((result.resource_name.into_owned(), value.into_owned()))
    });
    Ok(values.collect())
}
