//! Merges the differences of a table in all targets into what a repair needs to know.

use std::collections::BTreeMap;

use klamm_operations::databases::{Engine, Role, Table};

use super::Finding;
use crate::Verdict;

/// The conditions of all tables are stored in one record, as a connector's setting or in its offsets.
const CONDITIONS_BYTES_MAX: usize = 200_000;

/// The differences of one table in all targets.
pub struct Damage {
    /// The table.
    pub table: Table,
    /// A sink's table has rows that the source lacks. A snapshot deletes them only if the topic has them too.
    pub has_extra_rows: bool,
    /// A SQL condition for the rows to read again. `None` stands for all rows.
    pub condition: Option<String>,
}

impl Damage {
    /// Returns one entry for each table that differs. `engine` is that of the source.
    pub fn of(findings: &[Finding], engine: Option<Engine>) -> Vec<Self> {
        let mut by_topic = BTreeMap::<&str, Self>::new();
        for finding in findings {
            let Verdict::Differs(differences) = &finding.report.verdict else {
                continue;
            };
            let has_extra_rows = differences.extra > 0;
            let is_topic = finding.role == Role::Source;
            let mut damage = Self {
                table: finding.table.clone(),
                has_extra_rows: has_extra_rows && !is_topic,
                // Only the snapshot of a whole table deletes the extra rows of its topic.
                condition: if has_extra_rows && is_topic {
                    None
                } else {
                    differences.condition.clone()
                },
            };

            if let Some(other) = by_topic.remove(finding.table.topic.as_str()) {
                damage.has_extra_rows |= other.has_extra_rows;
                let both = damage.condition.zip(other.condition);
                damage.condition = both.map(|(one, another)| format!("{one} OR {another}"));
            }
            by_topic.insert(&finding.table.topic, damage);
        }

        // The two signs cannot be escaped in a setting, and a snapshot of MongoDB accepts no condition.
        let mut bytes = 0;
        for damage in by_topic.values_mut() {
            damage.condition.take_if(|condition| {
                bytes += condition.len();
                bytes > CONDITIONS_BYTES_MAX
                    || condition.contains([';', '$'])
                    || engine == Some(Engine::MongoDb)
            });
        }
        by_topic.into_values().collect()
    }
}
