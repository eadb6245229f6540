//! Carries a plan out. Neighbouring changes of one kind share a request.
//!
//! Public futures are boxed and never inlined, so that their machine code exists only once.

use std::collections::BTreeMap;
use std::mem::discriminant;

use klamm_backlog::error::all;
use klamm_backlog::{Error, Operation};
use klamm_client::{AlterConfig, ConfigChange, NewPartitions, NewTopic, Outcomes};

use super::acls::{self, ACLS_MAX};
use super::change::name_of;
use super::{Change, Cluster, Difference, Plan, has_rules, registry};
use crate::shown::{Replicas, by_every_broker};

/// The topics or resources of one request. A controller takes 10,000 records at once.
const CHANGES_MAX: usize = 20;

impl Plan {
    /// Makes the changes in their order, and calls `done` for each. It stops at the first request that fails.
    #[inline(never)]
    pub fn apply<'a>(
        &'a self,
        cluster: Cluster<'a>,
        done: &'a mut (dyn FnMut(&Change) + Send),
    ) -> Operation<'a, ()> {
        Box::pin(async move {
            if !self.obstacles.is_empty() {
                return Err(Error::Obstacles(self.obstacles.clone()));
            }

            let validate_only = false;
            for batch in batches(&self.changes) {
                make(cluster, batch, validate_only).await?;
                for change in batch {
                    done(change);
                }
            }

            // The next command may ask a broker that is behind. So this waits, for a few seconds at most, until every
            // broker shows each topic with a number of partitions in its range. `Replicas` has an entry for each
            // partition, and none for an unknown topic.
            let counts = self.changes.iter().filter_map(|change| match change {
                Change::CreateTopic(name, _) => Some((name.clone(), 1..=usize::MAX)),
                Change::AddPartitions(name, _, total) => {
                    Some((name.clone(), *total as usize..=usize::MAX))
                }
                Change::DeleteTopic(name) => Some((name.clone(), 0..=0)),
                _ => None,
            });
            let counts: BTreeMap<_, _> = counts.collect();
            let has_change = |name: &str, replicas: &Replicas| {
                counts
                    .get(name)
                    .is_none_or(|count| count.contains(&replicas.len()))
            };
            by_every_broker(
                cluster.admin,
                &counts.keys().cloned().collect::<Vec<_>>(),
                &has_change,
            )
            .await;
            Ok(())
        })
    }
}

pub(super) fn batches(changes: &[Change]) -> Vec<&[Change]> {
    let size = |change: &Change| match change {
        Change::CreateAcl(_) | Change::DeleteAcl(_) => ACLS_MAX,
        Change::Settings(..)
        | Change::CreateTopic(..)
        | Change::AddPartitions(..)
        | Change::DeleteTopic(_) => CHANGES_MAX,
        _ => 1,
    };
    // All rules belong to one resource, which a request names only once. The topics after a rule must also see it.
    let is_rule = |change: &Change| change.topic_rule().is_some();
    changes
        .chunk_by(|a, b| discriminant(a) == discriminant(b) && !is_rule(a) && !is_rule(b))
        .flat_map(|run| run.chunks(size(&run[0])))
        .collect()
}

/// Makes the changes of one batch, or only has them checked where the cluster can do that.
/// A batch comes from `batches`: it is not empty, and all its changes are of one kind.
pub(super) async fn make(
    cluster: Cluster<'_>,
    batch: &[Change],
    validate_only: bool,
) -> Result<(), Error> {
    let admin = cluster.admin;
    let mut settings = Vec::new();
    let mut topics = Vec::new();
    let mut partitions = BTreeMap::new();
    let mut names = Vec::new();
    let mut entries = Vec::new();
    for change in batch {
        match change {
            Change::Settings(resource, differences) => {
                settings.push((resource.clone(), alterations(differences)))
            }
            Change::CreateTopic(name, topic) => topics.push(NewTopic {
                partitions: topic.partitions,
                replication_factor: topic.replication_factor,
                configs: topic.settings.clone(),
                ..NewTopic::new(name)
            }),
            Change::AddPartitions(name, _, total) => {
                partitions.insert(
                    name.clone(),
                    NewPartitions {
                        total: *total,
                        assignment: None,
                    },
                );
            }
            Change::DeleteTopic(name) => names.push(name.clone()),
            Change::CreateAcl(entry) | Change::DeleteAcl(entry) => entries.push(entry),
            // A change of quotas or of the registry is alone in its batch, so there is nothing to collect.
            _ => {}
        }
    }

    let topic = |name: &String| format!("topic {name}");
    match &batch[0] {
        Change::Settings(..) => done(
            admin.alter_configs(&settings, validate_only).await?,
            name_of,
        ),
        Change::CreateTopic(..) => done(admin.create_topics(&topics, validate_only).await?, topic),
        Change::AddPartitions(..) => done(
            admin.create_partitions(&partitions, validate_only).await?,
            topic,
        ),
        _ if validate_only => Ok(()),
        Change::DeleteTopic(_) => done(admin.delete_topics(names).await?, topic),
        Change::CreateAcl(_) => acls::create(admin, &entries).await,
        Change::DeleteAcl(_) => acls::delete(admin, &entries).await,
        Change::Quotas(entity, differences) => {
            // `None` removes the quota.
            let value = |difference: &Difference| {
                difference.new.as_ref().and_then(|text| text.parse().ok())
            };
            let changes: Vec<_> = differences
                .iter()
                .map(|difference| (difference.name.as_str(), value(difference)))
                .collect();
            Ok(admin.alter_client_quotas(entity, &changes).await?)
        }
        change => change_registry(cluster, change).await,
    }
}

async fn change_registry(cluster: Cluster<'_>, change: &Change) -> Result<(), Error> {
    let failed = |reason: &dyn std::fmt::Display| {
        Error::Obstacles(vec![format!("`{change}` failed: {reason}")])
    };
    let client = cluster
        .registry
        .ok_or_else(|| failed(&"no schema registry was specified"))?;

    let outcome = match change {
        Change::SubjectSettings(subject, differences) => {
            registry::change_settings(client, subject, differences).await
        }
        Change::RegisterSchema(subject, version) => {
            registry::register(client, subject, version).await
        }
        Change::DeleteSchema(subject, number) => registry::delete(client, subject, *number).await,
        // `make` handles all other changes itself.
        _ => Ok(()),
    };
    outcome.map_err(|error| failed(&error))?;

    // Klamm's registry and Confluent's community edition accept a schema with rules and silently drop them.
    if let Change::RegisterSchema(subject, version) = change
        && has_rules(&version.schema)
    {
        let stored = registry::stored(client, subject, &version.schema)
            .await
            .map_err(|error| failed(&error))?;
        if stored.is_some_and(|stored| !has_rules(&stored)) {
            return Err(failed(
                &"the registry stored the schema, but dropped its rules (the schema's ruleSet)",
            ));
        }
    }
    Ok(())
}

pub(super) fn alterations(differences: &[Difference]) -> Vec<AlterConfig> {
    let alteration = |difference: &Difference| AlterConfig {
        name: difference.name.clone(),
        change: difference
            .new
            .clone()
            .map_or(ConfigChange::Delete, ConfigChange::Set),
    };
    differences.iter().map(alteration).collect()
}

/// Fails if an item of a request was refused. `name` describes an item for the error.
fn done<K, T>(outcomes: Outcomes<K, T>, name: fn(&K) -> String) -> Result<(), Error> {
    all(outcomes, name).map(drop)
}
