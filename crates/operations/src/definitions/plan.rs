//! The changes that lead from a cluster's definitions to the wanted ones, as a pure function.
//!
//! ACLs come last, because they may take rights from the user who applies them.

use std::collections::{BTreeMap, BTreeSet};

use klamm_client::{ConfigResource, QuotaEntity, ResourceType};
use klamm_config::setting::Scope;
use klamm_config::{table, topic_rules};

use super::registry::READ_WRITE;
use super::rule_plan::RuleSettings;
use super::{
    ALL_BROKERS, AclEntry, Change, Definitions, Difference, Quota, Settings, TopicDefinition,
    is_managed,
};

/// How a plan treats what the wanted definitions do not name.
#[derive(Clone, Copy, Debug, Default)]
#[non_exhaustive]
pub struct Options {
    /// Whether such things are removed, in each part that the wanted definitions have. Topics whose
    /// names begin with `_` stay.
    pub prunes: bool,
}

/// Changes in the order in which they are made.
#[derive(Clone, Debug, Default, PartialEq)]
#[non_exhaustive]
pub struct Plan {
    /// The changes.
    pub changes: Vec<Change>,
    /// Sentences that say why the wanted definitions cannot be reached. A plan with one is not applied.
    pub obstacles: Vec<String>,
    /// The changes that pruning would add.
    pub spared: Vec<Change>,
    /// The changes that cannot be taken back, each with its consequence. Only [`Plan::make`] finds them.
    pub irreversible: Vec<String>,
    /// The changes that can destroy records.
    pub destructive: Vec<String>,
    /// Sentences on the topics that are accepted only because the rule that they break is new.
    pub warnings: Vec<String>,
    prunes: bool,
}

impl Options {
    /// Returns options that prune, or do not.
    pub fn pruning(prunes: bool) -> Self {
        Self { prunes }
    }
}

impl Plan {
    /// Returns the changes from `have` to `want`. [`Plan::make`] also has the cluster check them.
    pub fn between(have: &Definitions, want: &Definitions, options: &Options) -> Self {
        let mut plan = Self::with_rules(
            have,
            want,
            &RuleSettings::among_defaults(have, want),
            options,
        );

        if let Some(schemas) = &have.schemas {
            // The default context may override the global one with `READWRITE`, which `have` does not show.
            let assumed = Settings::from([(String::new(), READ_WRITE.to_owned())]);
            plan.check_modes(schemas, &assumed);
        }
        plan
    }

    /// Like `between`, with the present and the wanted rules for topics: the limits on partitions, replicas and
    /// settings that the controller enforces. A part that is `None` in `want` is left as it is. The caller checks
    /// the registry's modes.
    pub(super) fn with_rules(
        have: &Definitions,
        want: &Definitions,
        rules: &RuleSettings,
        options: &Options,
    ) -> Self {
        let mut plan = Self {
            prunes: options.prunes,
            ..Self::default()
        };

        let resources = [
            (ResourceType::Broker, &have.brokers, &want.brokers),
            (ResourceType::Group, &have.groups, &want.groups),
            (
                ResourceType::ClientMetrics,
                &have.client_metrics,
                &want.client_metrics,
            ),
        ];
        for (kind, have, want) in resources {
            if let Some(want) = want {
                plan.resources(kind, have.as_ref().unwrap_or(&BTreeMap::new()), want);
            }
        }

        // Existing rules change before the topics, so that one file can loosen a rule and use that. New rules are held
        // back until after the topics, so that they do not refuse the older topics of an export.
        let new_rules = plan.topic_rules(rules);
        if let Some(want) = &want.topics {
            plan.topics(have.topics.as_ref().unwrap_or(&BTreeMap::new()), want);
        }
        plan.changes.extend(new_rules);

        match (&have.schemas, &want.schemas) {
            (Some(have), Some(want)) => plan.schemas(have, want),
            (None, Some(_)) => plan
                .obstacles
                .push("the file defines schemas, but no schema registry was specified".to_owned()),
            (_, None) => {}
        }

        if let Some(want) = &want.quotas {
            plan.quotas(have.quotas.as_deref().unwrap_or_default(), want);
        }
        match (&have.acls, &want.acls) {
            (Some(have), Some(want)) => plan.acls(have, want),
            (None, Some(want)) if !want.is_empty() => plan.obstacles.push(
                "the file defines ACLs, but the cluster has no authorizer; set authorizer.class.name on its nodes"
                    .to_owned(),
            ),
            _ => {}
        }
        plan
    }

    /// Adds the removal of something that is not named.
    pub(super) fn prune(&mut self, change: Change) {
        if self.prunes {
            self.changes.push(change)
        } else {
            self.spared.push(change)
        }
    }

    /// Adds the changes to the settings of brokers, groups or client metrics, each given by its name.
    fn resources(
        &mut self,
        kind: ResourceType,
        have: &BTreeMap<String, Settings>,
        want: &BTreeMap<String, Settings>,
    ) {
        let is_broker = kind == ResourceType::Broker;
        let resource = |name: &String| {
            if is_broker && name == ALL_BROKERS {
                ConfigResource::broker(None)
            } else {
                ConfigResource {
                    kind,
                    name: name.clone(),
                }
            }
        };

        let none = Settings::new();
        for (name, wanted) in want {
            match have.get(name) {
                // `have` names every serving broker, also one without settings.
                None if is_broker && name != ALL_BROKERS && !wanted.is_empty() => {
                    self.obstacles.push(format!(
                        "the file has settings for broker {name}, which is not running in this cluster"
                    ))
                }
                present => {
                    self.changes
                        .extend(settings(resource(name), present.unwrap_or(&none), wanted))
                }
            }
        }

        for (name, present) in have.iter().filter(|(name, _)| !want.contains_key(*name)) {
            if let Some(change) = settings(resource(name), present, &none) {
                self.prune(change);
            }
        }
    }

    fn topics(
        &mut self,
        have: &BTreeMap<String, TopicDefinition>,
        want: &BTreeMap<String, TopicDefinition>,
    ) {
        let new = want.iter().filter(|(name, _)| !have.contains_key(*name));
        self.changes
            .extend(new.map(|(name, topic)| Change::CreateTopic(name.clone(), topic.clone())));

        for (name, present) in have {
            let Some(wanted) = want.get(name) else {
                continue;
            };
            self.changes.extend(settings(
                ConfigResource::topic(name),
                &present.settings,
                &wanted.settings,
            ));

            // A number that the wanted topic leaves out stays as it is.
            match present.partitions.zip(wanted.partitions) {
                Some((from, to)) if from < to => {
                    self.changes
                        .push(Change::AddPartitions(name.clone(), from, to))
                }
                Some((from, to)) if from > to => self.obstacles.push(format!(
                    "topic {name} has {from} partitions, and the number cannot be lowered to {to}"
                )),
                _ => {}
            }
            if let Some((from, to)) = present
                .replication_factor
                .zip(wanted.replication_factor)
                .filter(|(a, b)| a != b)
            {
                self.obstacles.push(format!(
                    "topic {name} has replication factor {from}; changing it to {to} requires a partition reassignment"
                ));
            }
        }

        // Services keep their state in topics such as `_schemas`, so those are never pruned.
        let unnamed = have
            .keys()
            .filter(|name| !want.contains_key(*name) && !name.starts_with('_'));
        for name in unnamed {
            self.prune(Change::DeleteTopic(name.clone()));
        }
    }

    fn quotas(&mut self, have: &[Quota], want: &[Quota]) {
        // The limits become texts, so that they can be compared like settings.
        let by_entity = |quotas: &[Quota]| -> BTreeMap<QuotaEntity, Settings> {
            let limits = |quota: &Quota| {
                quota
                    .limits
                    .iter()
                    .map(|(name, limit)| (name.clone(), limit.to_string()))
                    .collect()
            };
            quotas
                .iter()
                .map(|quota| (quota.to_entity(), limits(quota)))
                .collect()
        };

        let mut have = by_entity(have);
        let none = Settings::new();
        for (entity, wanted) in by_entity(want) {
            let differences = differences(
                &have.remove(&entity).unwrap_or_default(),
                &wanted,
                |_, a, b| a == b,
            );
            if !differences.is_empty() {
                self.changes.push(Change::Quotas(entity, differences));
            }
        }

        // Only the entities that `want` does not name are left.
        for (entity, present) in have {
            self.prune(Change::Quotas(
                entity,
                differences(&present, &none, |_, a, b| a == b),
            ));
        }
    }

    /// Denials are created first and deleted last, so that nobody has a right in between that neither side gives.
    fn acls(&mut self, have: &BTreeSet<AclEntry>, want: &BTreeSet<AclEntry>) {
        let mut new: Vec<_> = want.difference(have).collect();
        let mut unnamed: Vec<_> = have.difference(want).collect();
        new.sort_by_key(|acl| !acl.denies());
        unnamed.sort_by_key(|acl| acl.denies());

        self.changes
            .extend(new.into_iter().cloned().map(Change::CreateAcl));
        for acl in unnamed {
            self.prune(Change::DeleteAcl(acl.clone()));
        }
    }
}

pub(super) fn scope_of(kind: ResourceType) -> Scope {
    match kind {
        ResourceType::Topic => Scope::Topic,
        ResourceType::Broker | ResourceType::BrokerLogger => Scope::Broker,
        ResourceType::ClientMetrics => Scope::ClientMetrics,
        ResourceType::Group => Scope::Group,
    }
}

fn settings(resource: ConfigResource, have: &Settings, want: &Settings) -> Option<Change> {
    // A broker shows `TRUE` as `true`, and `compact, delete` without the space.
    let are_same = |name: &str, a: &str, b: &str| {
        let parsed = |text| table::find(scope_of(resource.kind), name)?.parse(text).ok();
        a == b || parsed(a).is_some_and(|value| Some(value) == parsed(b))
    };
    let mut differences = differences(have, want, are_same);

    // The controller sets the cluster's minimum by itself, and refuses to remove it.
    let is_fixed = |difference: &Difference| {
        resource.name.is_empty()
            && difference.name == "min.insync.replicas"
            && difference.new.is_none()
    };
    differences.retain(|difference| is_managed(&difference.name) && !is_fixed(difference));
    if resource == ConfigResource::broker(None) {
        // Each rule for topics gets a change of its own.
        differences.retain(|difference| topic_rules::split(&difference.name).is_none());
    }
    (!differences.is_empty()).then_some(Change::Settings(resource, differences))
}

pub(super) fn differences(
    have: &Settings,
    want: &Settings,
    are_same: impl Fn(&str, &str, &str) -> bool,
) -> Vec<Difference> {
    let names: BTreeSet<_> = have.keys().chain(want.keys()).collect();
    let differences = names.into_iter().filter_map(|name| {
        let old = have.get(name);
        let new = want.get(name);
        let is_same = old
            .zip(new)
            .is_some_and(|(old, new)| are_same(name, old, new));
        (!is_same).then(|| Difference {
            name: name.clone(),
            old: old.cloned(),
            new: new.cloned(),
        })
    });
    differences.collect()
}
