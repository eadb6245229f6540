//! A new cluster beside the old one: whether it is fit, and which definitions it gets.
//!
//! In the methods of `Inventory`, `self` is the old cluster. A copy is a topic that a mirror fills in the target.

use klamm_config::setting::{Mode, Scope, Status};
use klamm_config::table;
use klamm_config::topic_rules::is_clause;
use klamm_metadata::mirror_state::MirrorState;

use super::{Inventory, SCHEMAS_TOPIC, SOURCE_ALIAS};
use crate::definitions::{ALL_BROKERS, Definitions};
use crate::doctor::Severity::{Critical, Warning};
use crate::doctor::{Finding, end_of_options, have, word};
use crate::names::names;
use crate::units::shown_bytes;

/// The settings of brokers that clients notice, and that no copy of a topic carries.
const NOTICED: [&str; 13] = [
    "auto.create.topics.enable",
    "default.replication.factor",
    "delete.topic.enable",
    "group.max.session.timeout.ms",
    "group.min.session.timeout.ms",
    "log.cleanup.policy",
    "log.retention.hours",
    "log.retention.ms",
    "message.max.bytes",
    "min.insync.replicas",
    "num.partitions",
    "offsets.retention.minutes",
    "transaction.max.timeout.ms",
];

/// Whether a default of all brokers is copied. Listeners and threads fit the old nodes only.
pub(super) fn is_carried(name: &str) -> bool {
    table::find(Scope::Broker, name)
        .is_some_and(|setting| setting.mode == Mode::ClusterWide && setting.status == Status::Done)
        && !name.contains("threads")
        && !name.starts_with("remote.")
        && !name.starts_with("klamm.")
}

impl Inventory {
    /// Returns the definitions that a target is to get beside the topics. It keeps its other settings.
    pub fn definitions_for(&self, target: &Self) -> Definitions {
        let defaults = |inventory: &Self| {
            inventory
                .definitions
                .brokers
                .as_ref()
                .and_then(|brokers| brokers.get(ALL_BROKERS).cloned())
                .unwrap_or_default()
        };
        let mut settings = defaults(target);
        settings.extend(
            defaults(self)
                .into_iter()
                .filter(|(name, _)| is_carried(name)),
        );

        Definitions {
            topics: None,
            brokers: Some([(ALL_BROKERS.to_owned(), settings)].into()),
            unread: Vec::new(),
            ..self.definitions.clone()
        }
    }

    /// Whether the cluster has rules for topics.
    pub fn has_topic_rules(&self) -> bool {
        let mut brokers = self.definitions.brokers.iter().flatten();
        brokers.any(|(_, settings)| settings.keys().any(|name| is_clause(name)))
    }

    /// Returns the reasons why `target` cannot take this cluster's topics, or would serve its clients differently.
    pub(super) fn judge_target(&self, target: &Self) -> Vec<Finding> {
        if target.cluster_id == self.cluster_id || !target.is_klamm {
            let what = if target.is_klamm {
                "Source and target have the same cluster id".to_owned()
            } else {
                format!("The target is {}", target.software)
            };
            let finding = Finding::new(Critical, "wrong-target", what)
                .because("The target must be a different cluster that runs this release of Klamm.");
            return vec![
                finding.step("specify the old cluster with --from, and the new one with --to"),
            ];
        }

        let mut findings: Vec<_> = self.other_move(target).into_iter().collect();
        // `acls` is `None` in a cluster without an authorizer.
        if self.definitions.acls.is_none() && target.definitions.acls.is_some() {
            findings.push(
                Finding::new(Warning, "authorizer", "Only the target has an authorizer")
                    .because("The old cluster has no ACLs to copy, so the new one may reject its clients.")
                    .step("grant the clients their permissions in the target before the switch, with klamm acl add"),
            );
        }

        // The copies from an earlier run of this move are no conflict.
        let is_copy = |name: &str| {
            let state = target
                .copies
                .get(name)
                .and_then(|state| state.parse::<MirrorState>().ok());
            state.is_some_and(|state| state.peer_cluster_id == self.cluster_id)
        };
        let present: std::collections::BTreeSet<_> =
            target.topics.iter().map(|topic| &topic.name).collect();
        let taken: Vec<_> = self
            .moved_topics()
            .map(|topic| &topic.name)
            .filter(|name| present.contains(name) && !is_copy(name))
            .collect();
        if !taken.is_empty() {
            let fixes = taken.iter().map(|name| match &***name {
                SCHEMAS_TOPIC => {
                    "# specify both registries with --from-registry and --to-registry".to_owned()
                }
                _ => format!(
                    "klamm topic delete --bootstrap-server TARGET {}{name}",
                    end_of_options(name)
                ),
            });
            let what = format!(
                "{} a name that already exists in the target: {}",
                have(taken.len(), "topic"),
                names(&taken)
            );
            findings.push(
                Finding::new(Critical, "name-taken", what)
                    .because("A mirror never overwrites a topic.")
                    .step("delete the target's topics, but only if their records are not needed:")
                    .run_all(fixes),
            );
        }

        // A size is that of one replica. The mirror gives a copy at least three replicas, as far as there are brokers.
        // The bytes that it has copied already need no further room.
        let size = |inventory: &Self, name: &str| inventory.sizes.get(name).copied().unwrap_or(0);
        let needed: u64 = self
            .moved_topics()
            .map(|topic| {
                let replicas = topic
                    .partitions
                    .first()
                    .map_or(0, |partition| partition.replicas.len())
                    .max(3)
                    .min(target.brokers);
                size(self, &topic.name)
                    .saturating_sub(size(target, &topic.name))
                    .saturating_mul(replicas as u64)
            })
            .sum();
        if let Some(usable) = target.usable_bytes.filter(|usable| *usable < needed) {
            let what = format!(
                "The copied topics need {}, but the target has only {} free",
                shown_bytes(needed),
                shown_bytes(usable)
            );
            findings.push(
                Finding::new(Critical, "no-room", what)
                    .because("Its disks would fill up.")
                    .step("add disks or brokers to the target"),
            );
        }

        let thinner: Vec<_> = self
            .moved_topics()
            .filter(|topic| {
                topic
                    .partitions
                    .iter()
                    .any(|partition| partition.replicas.len() > target.brokers)
            })
            .map(|topic| &topic.name)
            .collect();
        if !thinner.is_empty() {
            let what = format!(
                "{} more replicas than the target has brokers: {}",
                have(thinner.len(), "topic"),
                names(&thinner)
            );
            findings.push(
                Finding::new(Warning, "fewer-replicas", what)
                    .because("Their copies tolerate fewer failures.")
                    .step("start all brokers of the target first"),
            );
        }

        findings.extend(self.other_defaults(target));
        findings
    }

    /// A mirror knows its copies by the alias, so it would take those of another move for its own.
    fn other_move(&self, target: &Self) -> Option<Finding> {
        let is_foreign = |state: &String| {
            state.parse::<MirrorState>().is_ok_and(|state| {
                state.peer_alias == SOURCE_ALIAS && state.peer_cluster_id != self.cluster_id
            })
        };
        let foreign: Vec<_> = target
            .copies
            .iter()
            .filter(|(_, state)| is_foreign(state))
            .map(|(name, _)| name)
            .collect();

        (!foreign.is_empty()).then(|| {
            Finding::new(
                Critical,
                "other-move",
                format!(
                    "The target has topics that were migrated from another cluster: {}",
                    names(&foreign)
                ),
            )
            .because("Their mirror state would be mistaken for the progress of this migration.")
            .step("check --from; to add a second source cluster, use an exact mirror with its own alias:")
            .run("klamm mirror --help")
        })
    }

    /// Reports the `NOTICED` settings that the old brokers have set, the move does not copy, and the target has
    /// otherwise.
    fn other_defaults(&self, target: &Self) -> Option<Finding> {
        // With an empty target, these are just the defaults that the move copies. They are always `Some`.
        let carried = self
            .definitions_for(&Self::default())
            .brokers?
            .remove(ALL_BROKERS)?;
        let differing = NOTICED
            .iter()
            .filter(|name| self.set.contains(**name) && !carried.contains_key(**name));
        let differing = differing.filter_map(|name| {
            Some((
                *name,
                self.settings
                    .get(*name)
                    .filter(|value| target.settings.get(*name) != Some(value))?,
            ))
        });

        let (settings, fixes): (Vec<_>, Vec<_>) = differing
            .map(|(name, value)| {
                // Such a setting can be changed for the whole cluster while it runs.
                if is_carried(name) {
                    (
                        name,
                        format!(
                            "klamm config set --cluster {name}={} --bootstrap-server TARGET",
                            word(value)
                        ),
                    )
                } else {
                    (
                        name,
                        format!(
                            "# set {name}={value} in the configuration files of the target's nodes"
                        ),
                    )
                }
            })
            .unzip();

        let what = format!(
            "{} a different value in the target: {}",
            have(settings.len(), "setting"),
            names(&settings)
        );
        let why = "The old brokers have these settings in their configuration files, which are not migrated. The \
            difference would affect clients and new topics.";
        (!settings.is_empty()).then(|| {
            Finding::new(Warning, "other-defaults", what)
                .because(why)
                .run_all(fixes)
        })
    }
}
