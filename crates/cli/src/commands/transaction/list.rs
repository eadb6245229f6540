//! `klamm transaction list`.

use clap::Args;
use klamm_backlog::time::parse_duration;
use klamm_client::{TransactionFilter, TransactionListing};
use serde_json::{Value, json};

use crate::connection::Connection;
use crate::terminal::failure::Failure;
use crate::terminal::output::Output;
use crate::terminal::table::Table;

const EXAMPLES: &str = "\
Examples:
  klamm transaction list                    # all transactional ids
  klamm transaction list --state Ongoing    # those with an open transaction
  klamm transaction list --pattern 'billing-.*'";

/// List transactional ids
#[derive(Args, Debug)]
#[command(after_help = EXAMPLES)]
pub(crate) struct List {
    /// Only transactions in this state, such as Empty, Ongoing, PrepareCommit or CompleteAbort; may be repeated
    #[arg(long, value_name = "STATE")]
    state: Vec<String>,

    /// Only transactional ids that fully match this regular expression
    #[arg(long, value_name = "REGEX")]
    pattern: Option<String>,

    /// Only transactions that began longer ago than this, such as 15m
    #[arg(long, value_name = "DURATION", value_parser = parse_duration)]
    longer_than: Option<i64>,

    /// The same in milliseconds
    #[arg(long, value_name = "MS", hide = true, conflicts_with = "longer_than")]
    longer_than_ms: Option<i64>,

    /// Print JSON
    #[arg(long)]
    json: bool,

    #[command(flatten)]
    connection: Connection,
}

impl List {
    pub(crate) async fn run(&self) -> Result<(), Failure> {
        let filter = TransactionFilter {
            states: self.state.clone(),
            producer_ids: Vec::new(),
            longer_than_ms: self.longer_than.or(self.longer_than_ms),
            pattern: self.pattern.clone(),
        };
        let listed = self.connection.admin()?.list_transactions(&filter).await?;

        let mut output = Output::stdout();
        if self.json {
            output.json(&listed.iter().map(as_json).collect())?;
        } else {
            let mut table = Table::new(&["TRANSACTIONAL ID", "STATE", ">PRODUCER", ">COORDINATOR"]);
            for transaction in &listed {
                let producer = transaction.producer_id.to_string();
                let coordinator = transaction.coordinator.to_string();
                table.row([
                    transaction.transactional_id.clone(),
                    transaction.state.clone(),
                    producer,
                    coordinator,
                ]);
            }
            output.bytes(table.render().as_bytes())?;
        }
        output.flush()
    }
}

fn as_json(listed: &TransactionListing) -> Value {
    json!({
        "transactional_id": listed.transactional_id,
        "state": listed.state,
        "producer_id": listed.producer_id,
        "coordinator": listed.coordinator,
    })
}
