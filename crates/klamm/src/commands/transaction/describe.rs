//! `klamm transaction describe`.

use clap::Args;
use klamm_client::TransactionDescription;
use klamm_operations::time;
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
            described.iter().try_for_each(|it| print(&mut output, it))?;
        }
        output.flush()
    }
}

fn print(output: &mut Output, it: &TransactionDescription) -> Result<(), Failure> {
    let age = it
        .start_ms
        .map(|start_ms| format!("  begun {} ms ago", (time::now_ms() - start_ms).max(0)));
    output.line(format!(
        "{}  {}{}  producer {} epoch {}  timeout {} ms  coordinator {}",
        it.transactional_id,
        it.state,
        age.unwrap_or_default(),
        it.producer_id,
        it.producer_epoch,
        it.timeout_ms,
        it.coordinator
    ))?;
    it.partitions
        .iter()
        .try_for_each(|partition| output.line(format!("  {partition}")))
}

fn as_json(it: &TransactionDescription) -> Value {
    json!({
        "transactional_id": it.transactional_id,
        "state": it.state,
        "producer_id": it.producer_id,
        "producer_epoch": it.producer_epoch,
        "timeout_ms": it.timeout_ms,
        "start_ms": it.start_ms,
        "coordinator": it.coordinator,
        "partitions": it.partitions.iter().map(ToString::to_string).collect::<Vec<_>>(),
    })
}
