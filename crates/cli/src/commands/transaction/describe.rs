//! `klamm transaction describe`.

use clap::Args;
use klamm_backlog::time;
use klamm_client::TransactionDescription;
use serde_json::{Value, json};

use crate::connection::Connection;
use crate::terminal::failure::Failure;
use crate::terminal::output::Output;

/// Show the last transaction of transactional ids
#[derive(Args, Debug)]
#[command(after_help = "Examples:\n  klamm transaction describe billing-1")]
pub(crate) struct Describe {
    /// Transactional ids
    #[arg(required = true, value_name = "ID")]
    ids: Vec<String>,

    /// Print JSON
    #[arg(long)]
    json: bool,

    #[command(flatten)]
    connection: Connection,
}

impl Describe {
    pub(crate) async fn run(&self) -> Result<(), Failure> {
        let admin = self.connection.admin()?;
        let mut described = Vec::new();
        for id in &self.ids {
            described.push(admin.describe_transaction(id).await?);
        }

        let mut output = Output::stdout();
        if self.json {
            output.json(&described.iter().map(as_json).collect())?;
        } else {
            for transaction in &described {
                print(&mut output, transaction)?;
            }
        }
        output.flush()
    }
}

fn print(output: &mut Output, transaction: &TransactionDescription) -> Result<(), Failure> {
    let age = transaction
        .start_ms
        .map(|start_ms| format!("  begun {} ms ago", (time::now_ms() - start_ms).max(0)));
    output.line(format!(
        "{}  {}{}  producer {} epoch {}  timeout {} ms  coordinator {}",
        transaction.transactional_id,
        transaction.state,
        age.unwrap_or_default(),
        transaction.producer_id,
        transaction.producer_epoch,
        transaction.timeout_ms,
        transaction.coordinator
    ))?;

    for partition in &transaction.partitions {
        output.line(format!("  {partition}"))?;
    }
    Ok(())
}

fn as_json(transaction: &TransactionDescription) -> Value {
    json!({
        "transactional_id": transaction.transactional_id,
        "state": transaction.state,
        "producer_id": transaction.producer_id,
        "producer_epoch": transaction.producer_epoch,
        "timeout_ms": transaction.timeout_ms,
        "start_ms": transaction.start_ms,
        "coordinator": transaction.coordinator,
        "partitions": transaction.partitions.iter().map(ToString::to_string).collect::<Vec<_>>(),
    })
}
