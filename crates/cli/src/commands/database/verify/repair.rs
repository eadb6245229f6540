//! Has the copy's own connectors send the rows that differ again, so that no newer change is overwritten.
//!
//! A copy is a source connector that captures a database, with its sinks. To resend, the source takes a snapshot of the
//! rows that match an SQL condition. To rebuild, the sinks also make their tables again from a whole snapshot.

use std::collections::BTreeMap;

use klamm_operations::databases::{CONDITIONS, DatabaseCopy};
use klamm_verify::{Damage, Finding};
use serde_json::json;

use super::{Pass, Verify};
use crate::commands::database::worker;
use crate::terminal::failure::{Failure, note};
use crate::terminal::output::Output;
use crate::terminal::question::listed;

impl Verify {
    /// Repairs the tables that differ, and replaces their findings with those of another comparison.
    pub(super) async fn repair(
        &self,
        findings: &mut Vec<Finding>,
        output: &mut Output,
    ) -> Result<(), Failure> {
        // No snapshot deletes a row that was never in the topic, so only a new table is sure to lack such rows.
        let copy = worker::find(&self.api, &self.name).await?;
        let damages = Damage::of(findings, copy.engine()).into_iter();
        let (to_rebuild, to_resend): (Vec<_>, Vec<_>) =
            damages.partition(|damage| damage.has_extra_rows);

        // A table may still wait for a difference that someone has fixed by hand. A new task verifies it at once.
        let is_waiting = findings.iter().any(|finding| finding.table.differs);
        if is_waiting && to_resend.is_empty() && to_rebuild.is_empty() {
            let path = ["connectors", &copy.source.name, "restart"];
            self.api
                .call("POST", &path, "includeTasks=true", None)
                .await?;
        }

        // A connector has one request for a snapshot at a time, so the second kind waits for the first.
        if !to_resend.is_empty() {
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
        for Damage {
            table, condition, ..
        } in damages
        {
            conditions.extend(condition.clone().map(|condition| (table.name(), condition)));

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
