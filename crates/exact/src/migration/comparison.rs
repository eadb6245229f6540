//! Compares both sides of a move: records, groups' offsets and definitions.

use std::time::Duration;

use klamm_operations::definitions::{Change, Plan};
use klamm_operations::migration::Inventory;
use tokio::time::sleep;

use super::sides::Quotas;
use super::{Error, Move};
use crate::Comparison;

/// How often definitions are read again, because a broker may show a change a moment late.
const LOOKS: u32 = 4;
const LOOK: Duration = Duration::from_millis(500);

/// The progress of a comparison.
#[derive(Debug, Clone, Copy)]
pub enum ComparisonProgress {
    /// It reads the records.
    Records {
        /// The partitions that are compared.
        done: u64,
        /// All partitions.
        total: usize,
    },
    /// The records are done, and the definitions follow.
    Definitions,
}

/// The result of a comparison.
pub struct Verdict {
    /// The old cluster.
    pub old: Inventory,
    /// The new cluster.
    pub new: Inventory,
    /// What was compared of records and groups.
    pub records: Comparison,
    /// A sentence for each record or definition that is missing or different in the new cluster.
    pub differences: Vec<String>,
    /// The ACLs that only the new cluster has. A right that was revoked in the old one during the move is among them.
    pub own_acls: Vec<String>,
}

impl Verdict {
    /// Fails if there are differences.
    pub fn check(&self) -> Result<(), Error> {
        match self.differences.len() {
            0 => Ok(()),
            count => Err(Error::Differences(count)),
        }
    }
}

impl Move {
    /// Compares all, or of the records only the `last` offsets of each partition. It changes nothing.
    pub async fn compare(
        &self,
        last: Option<i64>,
        tell: &mut dyn FnMut(ComparisonProgress),
    ) -> Result<Verdict, Error> {
        let records = self.compare_records(last, tell).await?;
        self.compare_definitions(records).await
    }

    /// Compares while the old cluster is fenced, and gives the new one its last definitions on the way.
    pub(super) async fn complete_and_compare(
        &self,
        last: Option<i64>,
        tell: &mut dyn FnMut(ComparisonProgress),
    ) -> Result<Verdict, Error> {
        let records = self.compare_records(last, tell).await?;
        // Producers register schemas until they are fenced, and quotas would have slowed the comparison.
        self.copy_definitions(Quotas::Now, &[]).await?;
        self.compare_definitions(records).await
    }

    async fn compare_records(
        &self,
        last: Option<i64>,
        tell: &mut dyn FnMut(ComparisonProgress),
    ) -> Result<Comparison, Error> {
        let mut progress = |done, total| tell(ComparisonProgress::Records { done, total });
        let records = self.mirror.compare(last, &mut progress).await?;

        tell(ComparisonProgress::Definitions);
        Ok(records)
    }

    async fn compare_definitions(&self, records: Comparison) -> Result<Verdict, Error> {
        let (old, new) = self.inventories().await?;
        let plan = self.settled_plan(&old, &new).await?;

        let mut differences = records.differences.clone();
        differences.extend(plan.obstacles);
        for name in &old.denied_topics {
            differences.push(format!(
                "topic {name} cannot be compared: its ACLs deny this user"
            ));
        }
        for change in &plan.changes {
            differences.push(format!("the new cluster lacks `{change}`"));
        }

        let mut own_acls = Vec::new();
        for change in &plan.spared {
            if let Change::DeleteAcl(acl) = change {
                own_acls.push(acl.to_string());
            }
        }
        Ok(Verdict {
            old,
            new,
            records,
            differences,
            own_acls,
        })
    }

    async fn settled_plan(&self, old: &Inventory, new: &Inventory) -> Result<Plan, Error> {
        for _ in 0..LOOKS {
            let plan = self.plan(old, new, Quotas::Now).await?;
            if plan.changes.is_empty() {
                return Ok(plan);
            }
            sleep(LOOK).await;
        }
        self.plan(old, new, Quotas::Now).await
    }
}
