//! Has the copy's own connectors send the rows that differ again, so that no newer change is overwritten.
//!
//! A copy is a source connector that captures a database, with its sinks. To resend, the source takes a snapshot of the
//! rows that match an SQL condition. To rebuild, the sinks also make their tables again from a whole snapshot.

use std::collections::BTreeMap;

use klamm_operations::databases::{CONDITIONS, DatabaseCopy, Engine, Role, Table};
use klamm_verify::Verdict;
use serde_json::json;

use super::{Finding, Pass, Verify};
use crate::commands::database::worker;
use crate::terminal::failure::{Failure, note};
use crate::terminal::output::Output;
use crate::terminal::question::listed;

/// A condition is a connector's setting, which has to fit into a record with those of all other tables.
const CONDITIONS_BYTES_MAX: usize = 200_000;

/// The differences of one table in all targets.
struct Damage {
    table: Table,
    /// No snapshot deletes a row that was never in the topic, so only a new table is sure to lack such rows.
    has_extra_rows: bool,
    /// The rows to read again. `None` stands for all.
    condition: Option<String>,
}

impl Verify {
    /// Repairs the tables that differ, and replaces their findings with those of another comparison.
    pub(super) async fn repair(
        &self,
        findings: &mut Vec<Finding>,
        output: &mut Output,
    ) -> Result<(), Failure> {
        let (to_rebuild, to_resend): (Vec<_>, Vec<_>) =
            damages(findings).partition(|damage| damage.has_extra_rows);

        // A connector has one request for a snapshot at a time, so the second kind waits for the first.
        if !to_resend.is_empty() {
            let copy = worker::find(&self.api, &self.name).await?;
            self.resend(&copy, &to_resend).await?;
            let outcome = self
                .compare_again(&to_resend, Pass::AfterRepair, findings, output)
                .await;
            // The conditions are removed even after a failure. They have keys of rows, and would limit the next
            // snapshot that a person requests.
            worker::patch(&self.api, &copy.source.name, &json!({ CONDITIONS: null })).await?;
            outcome?;
        }

        if !to_rebuild.is_empty() {
            let names = Vec::from_iter(to_rebuild.iter().map(|damage| damage.table.name()));
            self.consent.confirm(|| {
                format!(
                    "These tables have rows that no longer exist in the source. They will be rebuilt from scratch; \
                     until that is done, the targets keep their old rows:{}",
                    listed(&names)
                )
            })?;
            note(&format!("rebuilding these tables: {}", names.join(", ")));

            let copy = worker::find(&self.api, &self.name).await?;
            let tables = Vec::from_iter(to_rebuild.iter().map(|damage| &damage.table));
            worker::rebuild(&self.api, &self.connection.admin()?, &copy, &tables).await?;

            // The first of these may still read the old table, so only the second one judges the new one.
            for pass in [Pass::DuringRebuild, Pass::AfterRebuild] {
                self.compare_again(&to_rebuild, pass, findings, output)
                    .await?;
            }
        }
        Ok(())
    }

    async fn resend(&self, copy: &DatabaseCopy, damages: &[Damage]) -> Result<(), Failure> {
        let mut conditions = BTreeMap::new();
        let mut bytes = 0;
        for Damage {
            table, condition, ..
        } in damages
        {
            // A name with these signs cannot be escaped, and a snapshot of MongoDB takes no condition.
            let is_usable = |condition: &&String| {
                bytes += condition.len();
                bytes <= CONDITIONS_BYTES_MAX
                    && !condition.contains([';', '$'])
                    && copy.engine() != Some(Engine::MongoDb)
            };
            let condition = condition.as_ref().filter(is_usable);
            conditions.extend(condition.map(|condition| (table.name(), condition.clone())));

            let rows = if condition.is_some() {
                "the rows that differ"
            } else {
                "all rows"
            };
            note(&format!("copying {rows} of {} again", table.name()));
        }

        let names = Vec::from_iter(damages.iter().map(|damage| damage.table.name()));
        worker::request_rows(&self.api, copy, &names, &conditions).await
    }

    async fn compare_again(
        &self,
        damages: &[Damage],
        pass: Pass,
        findings: &mut Vec<Finding>,
        output: &mut Output,
    ) -> Result<(), Failure> {
        let tables = Vec::from_iter(damages.iter().map(|damage| damage.table.clone()));
        findings.retain(|finding| {
            tables
                .iter()
                .all(|table| table.topic != finding.table.topic)
        });

        let copy = worker::find(&self.api, &self.name).await?;
        for role in self.roles(&copy)? {
            findings.extend(self.compare(&copy, role, &tables, pass, output).await?);
        }
        Ok(())
    }
}

fn damages(findings: &[Finding]) -> impl Iterator<Item = Damage> + use<> {
    let mut by_topic = BTreeMap::<String, Damage>::new();
    for Finding {
        table,
        role,
        report,
    } in findings
    {
        let Verdict::Differs(differences) = &report.verdict else {
            continue;
        };
        let mut damage = Damage {
            table: table.clone(),
            has_extra_rows: differences.extra > 0 && *role != Role::Source,
            // Only the snapshot of a whole table deletes the extra rows of its topic.
            condition: if differences.extra == 0 {
                differences.condition.clone()
            } else {
                None
            },
        };

        if let Some(other) = by_topic.remove(&table.topic) {
            damage.has_extra_rows |= other.has_extra_rows;
            let both = damage.condition.zip(other.condition);
            damage.condition = both.map(|(one, another)| format!("{one} OR {another}"));
        }
        by_topic.insert(table.topic.clone(), damage);
    }
    by_topic.into_values()
}
