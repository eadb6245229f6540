//! One rule, read from its clauses. A clause that could not work as it was meant is a fault.
//!
//! A rule restricts the topics that it covers. Each clause is one setting, `klamm.topic.rule.RULE.CLAUSE`.

use std::collections::BTreeMap;

use klamm_text::spelling;

use super::bound::{Bound, NamePattern};
use crate::conflict::{Conflict, require};
use crate::layers::Values;
use crate::setting::{Scope, Setting, Visibility, settings};
use crate::table;
use crate::topic_config::did_you_mean;
use crate::validity::Validity;

const TOPICS: &str = "topics";
pub(super) const EXCEPT: &str = "except";
pub(super) const NAME: &str = "name";
pub(super) const PARTITIONS: &str = "partitions";
pub(super) const REPLICATION_FACTOR: &str = "replication-factor";
const DELETABLE: &str = "deletable";

/// The clauses that are not a topic's setting, in the order in which people read them.
pub const FIELDS: [&str; 6] = [
    TOPICS,
    EXCEPT,
    NAME,
    PARTITIONS,
    REPLICATION_FACTOR,
    DELETABLE,
];
/// The clauses whose value is a regular expression.
pub const PATTERN_FIELDS: [&str; 3] = [TOPICS, EXCEPT, NAME];

const NAME_BYTES_MAX: usize = 100;

settings! { COUNTS:
    int "partitions" = null, at_least(1), per_resource, done:
        "The partitions of a topic.";
    short "replication-factor" = null, at_least(1), per_resource, done:
        "The replication factor of the topic.";
}

#[derive(Debug)]
pub(super) struct Rule {
    pub(super) name: String,
    topics: NamePattern,
    except: Option<NamePattern>,
    /// By the name of their clause.
    pub(super) bounds: BTreeMap<&'static str, Bound>,
    pub(super) is_deletable: bool,
}

impl Rule {
    /// Returns the rule without its faulty clauses. `None` if it is not known which topics it covers.
    pub(super) fn read(name: &str, clauses: &Values, faults: &mut Vec<Conflict>) -> Option<Self> {
        let mut note =
            |fault: Conflict| faults.push(Conflict::new(format!("rule '{name}': {fault}")));
        let mut rule = Self::without_demands(name, clauses)
            .map_err(&mut note)
            .ok()?;

        for (clause, text) in clauses {
            if let Err(fault) = rule.add(clause, text.trim()) {
                note(in_clause(clause, &fault));
            }
        }
        Some(rule)
    }

    pub(super) fn covers(&self, topic: &str) -> bool {
        self.topics.matches(topic)
            && !self
                .except
                .as_ref()
                .is_some_and(|except| except.matches(topic))
    }

    /// Returns a rule that knows its name and its topics, and allows everything. `add` then adds the restrictions.
    fn without_demands(name: &str, clauses: &Values) -> Result<Self, Conflict> {
        let is_word = name
            .chars()
            .all(|c| c.is_ascii_alphanumeric() || "-_".contains(c));
        require(
            is_word && (1..=NAME_BYTES_MAX).contains(&name.len()),
            || format!("a rule name must have 1 to {NAME_BYTES_MAX} letters, digits, '-' and '_'"),
        )?;

        let pattern = |clause: &str| {
            let parsed = clauses
                .get(clause)
                .map(|text| NamePattern::parse(text.trim()));
            parsed
                .transpose()
                .map_err(|fault| in_clause(clause, &fault))
        };
        let topics = pattern(TOPICS)?.ok_or_else(|| {
            let others: Vec<_> = clauses.keys().map(String::as_str).collect();
            Conflict::new(format!(
                "it needs a topics clause that selects the topics to which the rule applies, such as .* for all \
                 topics; it has only [{}]",
                others.join(", ")
            ))
        })?;
        Ok(Self {
            name: name.to_owned(),
            topics,
            except: pattern(EXCEPT)?,
            bounds: BTreeMap::new(),
            is_deletable: true,
        })
    }

    fn add(&mut self, clause: &str, text: &str) -> Result<(), Conflict> {
        match clause {
            TOPICS | EXCEPT => {}
            DELETABLE => {
                let flag = text.to_ascii_lowercase().parse();
                self.is_deletable = flag.map_err(|_| Conflict::new("it must be true or false"))?;
            }
            NAME => {
                self.bounds
                    .insert(NAME, Bound::Pattern(NamePattern::parse(text)?));
            }
            _ => {
                let setting = bounded_setting(clause)?;
                self.bounds
                    .insert(setting.name, Bound::parse(setting, text)?);
            }
        }
        Ok(())
    }
}

fn bounded_setting(clause: &str) -> Result<&'static Setting, Conflict> {
    let count = COUNTS.iter().find(|count| count.name == clause);
    let setting = count
        .or_else(|| table::find(Scope::Topic, clause))
        .ok_or_else(|| {
            let nearest = spelling::nearest(clause, FIELDS, 2)
                .or_else(|| table::nearest(Scope::Topic, clause));
            Conflict::new(format!(
                "it is neither a topic setting nor one of {}{}",
                FIELDS.join(", "),
                did_you_mean(nearest)
            ))
        })?;

    let is_throttle = matches!(setting.validity, Validity::ThrottledReplicas);
    require(
        !is_throttle && setting.shown != Visibility::Internal,
        || {
            "rules cannot restrict throttles or internal settings, because reassignments and mirrors need them"
                .to_owned()
        },
    )?;
    Ok(setting)
}

fn in_clause(clause: &str, fault: &Conflict) -> Conflict {
    Conflict::new(format!("{clause}: {fault}"))
}
