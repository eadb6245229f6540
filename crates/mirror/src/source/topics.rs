//! Creates and grows remote topics, and copies their settings and ACLs. No topic or ACL is ever deleted.

use std::collections::{BTreeMap, BTreeSet};

use klamm_client::{
    AclFilter, AclOperation, AclResourceType, Admin, AlterConfig, ConfigChange, ConfigEntry,
    ConfigResource, ConfigSource, ErrorCode, NewPartitions, NewTopic, PatternFilter, PatternType,
    Refusal,
};
use klamm_connect::{Context, Error};
use klamm_operations::definitions::{AclEntry, acls};

use crate::connector::{first_of, replication_factor};
use crate::limits::TOPICS_PER_REQUEST;
use crate::{Flow, Side};

/// Numbers of partitions, by topic.
pub(crate) type PartitionCounts = BTreeMap<String, usize>;

/// The topics of a flow's two clusters.
pub(crate) struct Topics {
    pub(crate) flow: Flow,
    pub(crate) source: Admin,
    pub(crate) target: Admin,
    copies_defaults: bool,
}

impl Topics {
    pub(crate) fn new(flow: &Flow) -> Result<Self, Error> {
        Ok(Self {
            flow: flow.clone(),
            source: flow.admin(Side::Source)?,
            target: flow.admin(Side::Target)?,
            copies_defaults: flow
                .config
                .get::<Option<String>>("use.defaults.from")?
                .as_deref()
                == Some("source"),
        })
    }

    /// Returns all topics of a cluster.
    pub(crate) async fn list(&self, side: Side) -> Result<PartitionCounts, Error> {
        let topics = self
            .admin(side)
            .list_topics(false)
            .await
            .context(self.cannot("list topics", side))?;
        Ok(topics
            .iter()
            .map(|topic| (topic.name.to_string(), topic.partitions.len()))
            .collect())
    }

    /// Returns the source partitions that can be copied afterwards, and why others cannot.
    pub(super) async fn create_missing(&self) -> Result<(PartitionCounts, Vec<String>), Error> {
        let (mut wanted, present) = self.both().await?;
        let mut problems = Vec::new();
        for (topic, problem) in self.create(&wanted, &present, false).await? {
            problems.push(format!("topic {topic}: {problem}"));
            let count = present
                .get(&self.flow.remote_topic(&topic))
                .copied()
                .unwrap_or(0);
            wanted.insert(topic, count);
        }
        Ok((wanted, problems))
    }

    /// Creates the topics and partitions that the target lacks. Returns the refusals by source topic.
    pub(crate) async fn create(
        &self,
        wanted: &PartitionCounts,
        present: &PartitionCounts,
        validate_only: bool,
    ) -> Result<BTreeMap<String, String>, Error> {
        let mut refusals = BTreeMap::new();
        for (topic, &count) in wanted {
            let refusal = match present.get(&self.flow.remote_topic(topic)) {
                None => self.create_topic(topic, count, validate_only).await?,
                Some(&known) if known < count => {
                    self.grow_topic(topic, count, validate_only).await?
                }
                Some(_) => None,
            };
            refusals.extend(refusal.map(|refusal| (topic.clone(), refusal)));
        }
        Ok(refusals)
    }

    /// Creates the remote topic with the source topic's settings. Returns the reason if a cluster refuses, so that the
    /// other topics can go on. A topic that was created meanwhile is no refusal.
    async fn create_topic(
        &self,
        topic: &str,
        count: usize,
        validate_only: bool,
    ) -> Result<Option<String>, Error> {
        let entries = match self
            .configs(Side::Source, vec![topic.to_owned()])
            .await?
            .remove(topic)
            .transpose()
        {
            Ok(entries) => entries.unwrap_or_default(),
            Err(refusal) => {
                return Ok(Some(format!(
                    "{}: {refusal}",
                    self.cannot("read its settings", Side::Source)
                )));
            }
        };

        let new = NewTopic {
            partitions: Some(count as i32),
            replication_factor: Some(
                replication_factor(&self.flow, &self.target, "replication.factor").await?,
            ),
            configs: self
                .copied(entries)
                .filter_map(|(name, value)| Some((name, value?)))
                .collect(),
            ..NewTopic::new(self.flow.remote_topic(topic))
        };

        let failed = self.cannot(&format!("create {}", new.name), Side::Target);
        let is_tiered = new
            .configs
            .get("remote.storage.enable")
            .is_some_and(|value| value == "true");
        let advice = |refusal: &Refusal| {
            if is_tiered && refusal.code == ErrorCode::INVALID_CONFIG {
                "; if that cluster has no tiered storage, add remote.* to config.properties.exclude"
            } else {
                ""
            }
        };

        let refusal = self
            .target
            .create_topics(&[new], validate_only)
            .await
            .context(&failed)?
            .pop()
            .and_then(|(_, outcome)| outcome.err());
        Ok(refusal
            .filter(|refusal| refusal.code != ErrorCode::TOPIC_ALREADY_EXISTS)
            .map(|refusal| format!("{failed}: {refusal}{}", advice(&refusal))))
    }

    async fn grow_topic(
        &self,
        topic: &str,
        count: usize,
        validate_only: bool,
    ) -> Result<Option<String>, Error> {
        let growth = [(
            self.flow.remote_topic(topic),
            NewPartitions {
                total: count as i32,
                assignment: None,
            },
        )]
        .into();

        let failed = self.cannot("add partitions", Side::Target);
        let refusal = self
            .target
            .create_partitions(&growth, validate_only)
            .await
            .context(&failed)?
            .pop()
            .and_then(|(_, outcome)| outcome.err());
        Ok(refusal.map(|refusal| format!("{failed}: {refusal}")))
    }

    /// Alters the settings of remote topics that differ from the source's.
    /// A refused topic does not stop the others. The error at the end names the first problem.
    pub(super) async fn sync_configs(&self) -> Result<(), Error> {
        let (wanted, present) = self.both().await?;
        let topics: Vec<_> = wanted
            .into_keys()
            .filter(|topic| present.contains_key(&self.flow.remote_topic(topic)))
            .collect();

        let mut problems = Vec::new();
        let failed = self.cannot("alter settings", Side::Target);
        for chunk in topics.chunks(TOPICS_PER_REQUEST) {
            let mut current = self
                .configs(
                    Side::Target,
                    chunk
                        .iter()
                        .map(|topic| self.flow.remote_topic(topic))
                        .collect(),
                )
                .await?;

            let mut changes = Vec::new();
            for (topic, entries) in self.configs(Side::Source, chunk.to_vec()).await? {
                let remote = self.flow.remote_topic(&topic);
                match entries.map(|source| {
                    self.differences(source, current.remove(&remote).and_then(Result::ok))
                }) {
                    Ok(differences) if differences.is_empty() => {}
                    Ok(differences) => changes.push((ConfigResource::topic(remote), differences)),
                    Err(refusal) => {
                        problems.push(format!("cannot read the settings of {topic}: {refusal}"))
                    }
                }
            }

            if !changes.is_empty() {
                let validate_only = false;
                for (topic, outcome) in self
                    .target
                    .alter_configs(&changes, validate_only)
                    .await
                    .context(&failed)?
                {
                    if let Err(refusal) = outcome {
                        problems.push(format!("topic {}: {failed}: {refusal}", topic.name));
                    }
                }
            }
        }
        first_of(&problems)
    }

    /// Creates the remote ACLs that the target lacks. It does nothing unless both clusters have an authorizer.
    pub(super) async fn sync_acls(&self) -> Result<(), Error> {
        let Some(originals) = self.acls(Side::Source).await? else {
            return Ok(());
        };
        let Some(present) = self.acls(Side::Target).await? else {
            return Ok(());
        };

        let wanted = originals
            .iter()
            .filter_map(|acl| self.remote_acl(acl))
            .collect();
        let added = acls::add_missing(&self.target, &wanted, &present).await;
        added.context(self.cannot("create ACLs", Side::Target))
    }

    /// Returns an ACL as the target gets it, if at all. Only the mirror may write to a remote
    /// topic.
    fn remote_acl(&self, acl: &AclEntry) -> Option<AclEntry> {
        if self.flow.topic_refusal(&acl.name).is_some() {
            return None;
        }

        let mut remote = acls::literal(acl, &self.flow.remote_topic(&acl.name));
        match AclOperation::from_name(&acl.operation) {
            _ if acl.denies() => {}
            Some(AclOperation::Write) => return None,
            Some(AclOperation::All) => remote.operation = AclOperation::Read.name().to_owned(),
            _ => {}
        }
        Some(remote)
    }

    /// Returns the ACLs of single topics; `None` if the cluster has no authorizer.
    async fn acls(&self, side: Side) -> Result<Option<BTreeSet<AclEntry>>, Error> {
        let filter = AclFilter {
            resource_type: Some(AclResourceType::Topic),
            pattern: PatternFilter::Only(PatternType::Literal),
            ..AclFilter::default()
        };
        let listed = acls::read(self.admin(side), &filter).await;
        listed.context(self.cannot("list ACLs", side))
    }

    /// Without the `current` settings, which need a permission of their own, all settings count as different.
    fn differences(
        &self,
        source: Vec<ConfigEntry>,
        current: Option<Vec<ConfigEntry>>,
    ) -> Vec<AlterConfig> {
        let differs = |(name, value): &(String, Option<String>)| {
            let is_override = |entry: &&ConfigEntry| {
                entry.name == *name && entry.source == ConfigSource::DynamicTopic
            };
            current.as_ref().is_none_or(|all| {
                all.iter()
                    .find(is_override)
                    .and_then(|entry| entry.value.as_ref())
                    != value.as_ref()
            })
        };

        let different = self.copied(source).filter(differs);
        different
            .map(|(name, value)| AlterConfig {
                name,
                change: value.map_or(ConfigChange::Delete, ConfigChange::Set),
            })
            .collect()
    }

    /// Returns the settings that follow the source. `None` stands for the target's default.
    fn copied(
        &self,
        mut entries: Vec<ConfigEntry>,
    ) -> impl Iterator<Item = (String, Option<String>)> {
        entries.retain(|entry| {
            !entry.is_read_only
                && !entry.is_sensitive
                && entry.source != ConfigSource::StaticBroker
                && self.flow.topic_configs.allows(&entry.name)
                // A target without racks or a store would refuse the topic.
                && entry.name != "klamm.replication.relay"
        });
        entries.into_iter().map(|entry| {
            let is_copied = self.copies_defaults || entry.source != ConfigSource::Default;
            (entry.name, if is_copied { entry.value } else { None })
        })
    }

    async fn configs(
        &self,
        side: Side,
        topics: Vec<String>,
    ) -> Result<BTreeMap<String, Result<Vec<ConfigEntry>, Refusal>>, Error> {
        let resources: Vec<_> = topics.into_iter().map(ConfigResource::topic).collect();
        let described = self
            .admin(side)
            .describe_configs(&resources, false)
            .await
            .context(self.cannot("read settings", side))?;
        Ok(described
            .into_iter()
            .map(|(topic, entries)| (topic.name, entries))
            .collect())
    }

    /// Returns the source's topics that pass the filters, and all of the target's.
    async fn both(&self) -> Result<(PartitionCounts, PartitionCounts), Error> {
        let mut wanted = self.list(Side::Source).await?;
        wanted.retain(|topic, _| self.flow.topic_refusal(topic).is_none());
        Ok((wanted, self.list(Side::Target).await?))
    }

    fn admin(&self, side: Side) -> &Admin {
        if side == Side::Source {
            &self.source
        } else {
            &self.target
        }
    }

    fn cannot(&self, work: &str, side: Side) -> String {
        format!("cannot {work} on cluster {}", self.flow.alias(side))
    }
}
