//! `klamm transaction find-hanging`.

use clap::Args;
use klamm_backlog::time;
use klamm_client::OpenTransaction;
use klamm_operations::hanging;
use serde_json::{Value, json};

use crate::connection::Connection;
use crate::terminal::failure::Failure;
use crate::terminal::output::Output;
use crate::terminal::table::Table;

const EXAMPLES: &str = "\
A hanging transaction is open on a partition but unknown to its coordinator, so
it never completes, and blocks consumers with isolation.level=read_committed
indefinitely. Abort it with klamm transaction abort.

Examples:
  klamm transaction find-hanging
  klamm transaction find-hanging orders";

/// Find hanging transactions, which no coordinator will complete
#[derive(Args, Debug)]
#[command(after_help = EXAMPLES)]
pub(crate) struct FindHanging {
    /// Topics to check [default: all]
    #[arg(value_name = "TOPIC")]
    topics: Vec<String>,

    /// Only transactions that have written no records for this long
    #[arg(long, value_name = "DURATION", default_value = "15m", value_parser = time::parse_duration)]
    longer_than: i64,

    /// The same in milliseconds
    #[arg(long, value_name = "MS", hide = true, conflicts_with = "longer_than")]
    longer_than_ms: Option<i64>,

    /// Print JSON
    #[arg(long)]
    json: bool,

    #[command(flatten)]
    connection: Connection,
}

impl FindHanging {
    pub(crate) async fn run(&self) -> Result<(), Failure> {
        let admin = self.connection.admin()?;
        let idle_ms = self.longer_than_ms.unwrap_or(self.longer_than);
        let hanging = hanging::find(&admin, &self.topics, idle_ms, time::now_ms()).await?;

        let mut output = Output::stdout();
        if self.json {
            output.json(&hanging.iter().map(as_json).collect())?;
        } else if hanging.is_empty() {
            output.line("no hanging transactions found")?;
        } else {
            let mut table = Table::new(&["PARTITION", ">PRODUCER", ">EPOCH", ">COORDINATOR EPOCH"]);
            for transaction in &hanging {
                table.row([
                    transaction.partition.to_string(),
                    transaction.producer_id.to_string(),
                    transaction.producer_epoch.to_string(),
                    transaction.coordinator_epoch.to_string(),
                ]);
            }
            output.bytes(table.render().as_bytes())?;
        }
        output.flush()
    }
}

fn as_json(transaction: &OpenTransaction) -> Value {
    json!({
        "topic": *transaction.partition.topic,
        "partition": transaction.partition.partition,
        "producer_id": transaction.producer_id,
        "producer_epoch": transaction.producer_epoch,
        "coordinator_epoch": transaction.coordinator_epoch,
    })
}
