//! Verifies a database copy, for `klamm database verify` and for the worker's background verification.
//!
//! A copy is a source connector that captures a database into topics, with up to two sinks. A target is identified by
//! the `Role` of the connector that writes it, so `Role::Source` stands for the topics.

mod background;
mod barrier;
mod damage;
mod target;

use klamm_client::{AutoOffsetReset, ConsumerConfig, IsolationLevel};
use klamm_connect_api::Error;
use klamm_connect_api::unstable::CopyConnectors;
use klamm_operations::databases::{DatabaseCopy, Role, Table};

pub use self::background::verify_in_background;
pub use self::damage::Damage;
pub use self::target::{Access, ComparisonEvent, TargetComparison, TargetRequest};
use crate::{Report, Verdict};

/// The result for one table in one target.
pub struct Finding {
    /// The table, as the copy's status has it.
    pub table: Table,
    /// The connector that writes the target.
    pub role: Role,
    /// The result.
    pub report: Report,
}

impl Finding {
    /// Returns `sql`, `iceberg` or `topics`.
    pub fn target(&self) -> &'static str {
        match self.role {
            Role::Source => "topics",
            sink => sink.word(),
        }
    }

    /// Whether the target has caught up, and still differs.
    pub fn differs(&self) -> bool {
        matches!(self.report.verdict, Verdict::Differs(_))
    }
}

/// Returns the targets that are compared by default: the sinks, or the topics of a copy without sinks.
pub fn default_targets(copy: &DatabaseCopy) -> Vec<Role> {
    let sinks = Vec::from_iter(copy.sinks().map(|(role, _)| role));
    if sinks.is_empty() {
        vec![Role::Source]
    } else {
        sinks
    }
}

async fn find(connectors: &dyn CopyConnectors, name: &str) -> Result<DatabaseCopy, Error> {
    let copies = DatabaseCopy::all(&connectors.describe().await?);
    let found = copies.into_iter().find(|copy| copy.name == name);
    found.ok_or_else(|| Error::new(format!("the database copy {name} no longer exists")))
}

/// Returns the settings of a consumer that reads a connector's topics as the sinks do, and reports their ends.
fn consumer_config(
    connectors: &dyn CopyConnectors,
    connector: &str,
) -> Result<ConsumerConfig, Error> {
    Ok(ConsumerConfig {
        isolation_level: IsolationLevel::ReadCommitted,
        auto_offset_reset: AutoOffsetReset::Earliest,
        enable_partition_eof: true,
        ..connectors.consumer_config(connector)?
    })
}
