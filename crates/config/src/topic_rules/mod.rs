//! Rules for topics: names, bounds on partitions, replicas and settings, and protection from deletion.
//!
//! Each clause of a rule is a dynamic setting of all brokers, `klamm.topic.rule.RULE.CLAUSE`. Apache Kafka and earlier
//! releases keep such settings without reading them.
//!
//! - Every rule that covers a topic applies to it.
//! - A rule judges the values in force, so an inherited value counts like the topic's own.
//! - A change is refused only if it adds a violation or makes one worse. An older topic thus stays usable.

mod bound;
mod internal;
mod rule;
#[cfg(test)]
mod tests;
mod topic_facts;

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use self::bound::Bound;
pub use self::bound::RANGE;
use self::rule::Rule;
pub use self::rule::{FIELDS, PATTERN_FIELDS};
pub use self::topic_facts::TopicFacts;
use crate::conflict::{Conflict, require};
use crate::layers::Values;
pub use crate::rule_clause::is_clause;
use crate::rule_clause::{CLAUSE, PREFIX};
use crate::value::Value;

/// The controller tries every rule on each topic of a request.
const RULES_MAX: usize = 500;
/// The reason why a node's file and a single broker have no rules.
pub(crate) const ONLY_FOR_THE_CLUSTER: &str = "a topic rule applies to the whole cluster; set it with `klamm config \
    set --cluster` or `klamm apply`";

/// The rules of a cluster.
#[derive(Debug, Default)]
pub struct TopicRules {
    rules: Vec<Rule>,
    faults: Vec<Conflict>,
}

/// A clause of a rule that a topic does not meet.
#[derive(Debug)]
pub struct Violation<'r> {
    /// The rule's name.
    pub rule: &'r str,
    /// `name`, `partitions`, `replication-factor`, or a setting.
    pub clause: &'static str,
    bound: &'r Bound,
    found: Value,
    is_inherited: bool,
}

/// Returns the rule and the clause that a setting stands for.
pub fn split(setting: &str) -> Option<(&str, &str)> {
    let rest = setting.strip_prefix(PREFIX)?.strip_prefix('.')?;
    rest.split_once('.')
}

/// Returns the setting that stores a clause.
pub fn setting_name(rule: &str, clause: &str) -> String {
    format!("{PREFIX}.{rule}.{clause}")
}

/// Returns the clauses of each rule among the cluster's settings.
pub fn by_rule(cluster: &Values) -> BTreeMap<String, Values> {
    let mut rules = BTreeMap::<String, Values>::new();
    for (setting, text) in cluster {
        if let Some((rule, clause)) = split(setting) {
            let clauses = rules.entry(rule.to_owned()).or_default();
            clauses.insert(clause.to_owned(), text.clone());
        }
    }
    rules
}

/// Checks the name and the clauses of one rule.
pub fn check_rule(name: &str, clauses: &Values) -> Result<(), Conflict> {
    let mut faults = Vec::new();
    Rule::read(name, clauses, &mut faults);
    faults.into_iter().next().map_or(Ok(()), Err)
}

/// Checks the rules that differ after a change of brokers' settings. A faulty rule that another program has stored
/// blocks no other change.
pub(crate) fn check_change(
    before: &Values,
    after: &Values,
    is_of_cluster: bool,
) -> Result<(), Conflict> {
    for (setting, text) in after {
        if is_clause(setting) && before.get(setting) != Some(text) {
            require(is_of_cluster, || {
                format!("{setting}: {ONLY_FOR_THE_CLUSTER}")
            })?;
            split(setting).ok_or_else(|| misnamed(setting))?;
        }
    }

    let before = by_rule(before);
    let after = by_rule(after);
    require(after.len() <= RULES_MAX.max(before.len()), || {
        format!("a cluster can have at most {RULES_MAX} topic rules")
    })?;
    for (name, clauses) in &after {
        if before.get(name) != Some(clauses) {
            check_rule(name, clauses)?;
        }
    }
    Ok(())
}

fn misnamed(setting: &str) -> Conflict {
    Conflict::new(format!(
        "{setting} is not of the form {}; see `klamm manual topic-rules`",
        CLAUSE.name
    ))
}

impl TopicRules {
    /// Reads the rules among the dynamic settings of all brokers. A faulty clause is left out.
    pub fn read(cluster: &Values) -> Self {
        let mut faults: Vec<_> = cluster
            .keys()
            .filter(|setting| is_clause(setting) && split(setting).is_none())
            .map(|setting| misnamed(setting))
            .collect();
        let rules = by_rule(cluster)
            .iter()
            .filter_map(|(name, clauses)| Rule::read(name, clauses, &mut faults))
            .collect();
        Self { rules, faults }
    }

    /// Returns why clauses were left out. Apache Kafka and earlier releases store them unchecked.
    pub fn faults(&self) -> &[Conflict] {
        &self.faults
    }

    /// Returns the names of the rules that cover a topic.
    pub fn covering(&self, topic: &str) -> Vec<&str> {
        self.of_topic(topic).map(|rule| &*rule.name).collect()
    }

    /// Returns the settings that the facts of a topic need.
    pub fn needed_settings(&self) -> BTreeSet<&'static str> {
        let clauses = self
            .rules
            .iter()
            .flat_map(|rule| rule.bounds.keys().copied());
        clauses
            .filter(|clause| !FIELDS.contains(clause))
            .chain(topic_facts::ALWAYS_NEEDED)
            .collect()
    }

    /// Returns each clause that a topic does not meet.
    pub fn violations(&self, topic: &TopicFacts) -> Vec<Violation<'_>> {
        let mut violations = Vec::new();
        for rule in self.of_topic(&topic.name) {
            for (&clause, bound) in &rule.bounds {
                for found in topic.values(clause) {
                    if !bound.allows(&found) && !internal::is_spared(topic, clause) {
                        violations.push(Violation {
                            rule: &rule.name,
                            clause,
                            bound,
                            found,
                            is_inherited: topic.inherits(clause),
                        });
                    }
                }
            }
        }
        violations
    }

    /// Checks a change of a topic, or without `before` a new topic. The error names all that is wrong.
    pub fn check(&self, before: Option<&TopicFacts>, after: &TopicFacts) -> Result<(), Conflict> {
        let earlier = before
            .map(|topic| self.violations(topic))
            .unwrap_or_default();
        let mut violations = self.violations(after);
        violations.retain(|new| !earlier.iter().any(|old| new.is_no_worse_than(old)));

        require(violations.is_empty(), || {
            let reasons: Vec<_> = violations.iter().map(ToString::to_string).collect();
            format!(
                "topic '{}' would break {}",
                after.name,
                reasons.join("; and ")
            )
        })
    }

    /// Checks that no rule protects a topic from deletion.
    pub fn check_deletion(&self, topic: &str) -> Result<(), Conflict> {
        match self.of_topic(topic).find(|rule| !rule.is_deletable) {
            Some(rule) => Err(Conflict::new(format!(
                "rule '{}' protects topic '{topic}' from deletion; to exempt the topic, an administrator can add it to \
                 {}",
                rule.name,
                setting_name(&rule.name, rule::EXCEPT)
            ))),
            None => Ok(()),
        }
    }

    fn of_topic<'r>(&'r self, topic: &str) -> impl Iterator<Item = &'r Rule> {
        let rules = self.rules.iter();
        rules.filter(move |rule| !internal::is_of_brokers(topic) && rule.covers(topic))
    }
}

impl Violation<'_> {
    /// Returns what the clause demands, as `partitions must be at most 12`.
    pub fn demand(&self) -> String {
        format!("{} must {}", self.clause, self.bound)
    }

    /// Returns the value that the topic has instead.
    pub fn found(&self) -> String {
        let origin = if self.is_inherited {
            " (the cluster's default)"
        } else {
            ""
        };
        bound::shown(&self.found) + origin
    }

    fn is_no_worse_than(&self, old: &Self) -> bool {
        self.rule == old.rule
            && self.clause == old.clause
            && self.bound.is_no_worse(&self.found, &old.found)
    }
}

impl fmt::Display for Violation<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "rule '{}': {}", self.rule, self.demand())?;
        if self.clause != rule::NAME {
            write!(f, ", not {}", self.found())?;
        }
        Ok(())
    }
}
