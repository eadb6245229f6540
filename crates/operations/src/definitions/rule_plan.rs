//! The part of a plan that concerns rules for topics.
//!
//! Rules that exist change before the topics, so that one file can loosen a rule and use that. New rules come after the
//! topics, so that the export of a cluster with older topics rebuilds it.
//!
//! A rule limits the partitions, replicas, settings or deletion of topics. Each of its clauses is stored as a default
//! setting of all brokers.

use klamm_backlog::Error;
use klamm_client::{Admin, AlterConfig, ConfigChange, ConfigResource, ResourceType};
use klamm_config::topic_rules::{TopicFacts, TopicRules, by_rule, is_clause, setting_name, split};

use super::plan::differences;
use super::{ALL_BROKERS, Change, Definitions, Difference, Plan, Settings};
use crate::topic_rules::covered_topics;

/// The settings that hold the present and the wanted rules.
pub(super) struct RuleSettings {
    pub(super) have: Settings,
    pub(super) want: Settings,
    /// Whether `want` is a part of its own. Otherwise not even pruning removes the rules that it lacks.
    pub(super) is_part: bool,
}

impl RuleSettings {
    /// Returns the rules that stand among the defaults of all brokers.
    pub(super) fn among_defaults(have: &Definitions, want: &Definitions) -> Self {
        Self {
            have: have.topic_rules(),
            want: want.topic_rules(),
            is_part: false,
        }
    }
}

impl Definitions {
    pub(super) fn topic_rules(&self) -> Settings {
        let defaults = self
            .brokers
            .as_ref()
            .and_then(|brokers| brokers.get(ALL_BROKERS));
        let mut settings = defaults.cloned().unwrap_or_default();
        settings.retain(|name, _| is_clause(name));
        settings
    }
}

impl Change {
    /// Returns the name of the rule for topics that this change creates, changes or removes.
    pub fn topic_rule(&self) -> Option<&str> {
        match self {
            Self::Settings(_, differences) => Some(split(&differences.first()?.name)?.0),
            _ => None,
        }
    }
}

impl Plan {
    /// Adds the changes of the rules that exist, and returns those that create rules.
    pub(super) fn topic_rules(&mut self, rules: &RuleSettings) -> Vec<Change> {
        let mut have = by_rule(&rules.have);
        let none = Settings::new();
        let mut creations = Vec::new();
        for (rule, wanted) in by_rule(&rules.want) {
            match have.remove(&rule) {
                Some(present) => self.changes.extend(change(&rule, &present, &wanted)),
                None => creations.extend(change(&rule, &none, &wanted)),
            }
        }

        if rules.is_part {
            let unnamed = have.iter();
            for removal in unnamed.filter_map(|(rule, present)| change(rule, present, &none)) {
                self.prune(removal);
            }
        }
        creations
    }

    /// Whether a rule that exists or a default of all brokers changes before the topics do. The cluster's check of the
    /// topics then goes by rules and defaults that will be gone.
    pub(super) fn outdates_rule_checks(&self, present: &Settings) -> bool {
        let present = by_rule(present);
        self.changes.iter().any(|change| match change.topic_rule() {
            Some(rule) => present.contains_key(rule),
            None => {
                !present.is_empty()
                    && matches!(change, Change::Settings(resource, _) if *resource == ConfigResource::broker(None))
            }
        })
    }

    /// Finds the obstacles that the cluster cannot name in advance, and warns of topics that a new rule would refuse.
    /// `present` has the settings that hold the cluster's rules now.
    pub(super) async fn check_topic_rules(
        &mut self,
        admin: &Admin,
        present: &Settings,
    ) -> Result<(), Error> {
        let mut settings = present.clone();
        for change in self
            .changes
            .iter()
            .filter(|change| change.topic_rule().is_some())
        {
            if let Change::Settings(_, differences) = change {
                apply(differences, &mut settings);
            }
        }
        if settings.is_empty() {
            return Ok(());
        }
        if present.is_empty() && !knows_rules(admin).await? {
            self.obstacles.push(
                "the file defines topic rules, but the cluster would ignore them; they require Klamm 0.3.0 or \
                 later".to_owned(),
            );
            return Ok(());
        }

        // While the topics change, only the rules that exist already are in force, with the plan's changes to them.
        let at_the_end = TopicRules::read(&settings);
        let existing = by_rule(present);
        settings.retain(|name, _| split(name).is_some_and(|(rule, _)| existing.contains_key(rule)));
        let in_force = TopicRules::read(&settings);
        let is_checked_by_cluster = !self.outdates_rule_checks(present);
        // A topic whose settings the user may not see is left to the cluster's own check.
        let mut unread = Vec::new();
        let topics = covered_topics(admin, &at_the_end, &mut unread).await?;

        for change in &self.changes {
            // DeleteTopics has no dry run.
            if let Change::DeleteTopic(name) = change {
                let refusal = in_force.check_deletion(name).err();
                self.obstacles
                    .extend(refusal.map(|refusal| refusal.to_string()));
            }

            // Other changes concern no topic, or an existing one that is not among `topics`.
            let Some(after) = topic_after(change, |name| topics.get(name).cloned()) else {
                continue;
            };
            let before = topics.get(&after.name);
            match (
                in_force.check(before, &after),
                at_the_end.check(before, &after),
            ) {
                (Err(refusal), _) if !is_checked_by_cluster => {
                    self.obstacles.push(refusal.to_string())
                }
                (Ok(()), Err(refusal)) => self.warnings.push(format!(
                    "{refusal}; the change is accepted anyway, because new rules are applied after the file's topics"
                )),
                // The change is allowed, or the cluster's dry run will name the refusal.
                _ => {}
            }
        }
        Ok(())
    }
}

fn change(rule: &str, have: &Settings, want: &Settings) -> Option<Change> {
    let mut differences = differences(have, want, |_, a, b| a == b);
    for difference in &mut differences {
        difference.name = setting_name(rule, &difference.name);
    }
    (!differences.is_empty()).then(|| Change::Settings(ConfigResource::broker(None), differences))
}

/// Returns the topic that a change leaves. The values that it newly inherits are not known.
fn topic_after(
    change: &Change,
    present: impl Fn(&str) -> Option<TopicFacts>,
) -> Option<TopicFacts> {
    match change {
        Change::CreateTopic(name, topic) => Some(TopicFacts {
            name: name.clone(),
            partitions: topic.partitions.map(|count| count as usize),
            replicas: topic
                .replication_factor
                .iter()
                .map(|count| *count as usize)
                .collect(),
            own: topic.settings.clone(),
            inherited: Settings::new(),
        }),
        Change::AddPartitions(name, _, total) => Some(TopicFacts {
            partitions: Some(*total as usize),
            ..present(name)?
        }),
        Change::Settings(resource, differences) if resource.kind == ResourceType::Topic => {
            let mut topic = present(&resource.name)?;
            apply(differences, &mut topic.own);
            Some(topic)
        }
        _ => None,
    }
}

fn apply(differences: &[Difference], settings: &mut Settings) {
    for difference in differences {
        match &difference.new {
            Some(value) => settings.insert(difference.name.clone(), value.clone()),
            None => settings.remove(&difference.name),
        };
    }
}

/// Brokers accept any setting that they do not know, so only one that knows rules refuses a faulty one.
async fn knows_rules(admin: &Admin) -> Result<bool, Error> {
    let faulty = AlterConfig {
        name: setting_name("probe", "topics"),
        change: ConfigChange::Set("(".to_owned()),
    };
    let changes = [(ConfigResource::broker(None), vec![faulty])];
    let outcomes = admin
        .alter_configs(&changes, /* validate_only */ true)
        .await?;
    Ok(outcomes.iter().all(|(_, outcome)| outcome.is_err()))
}
