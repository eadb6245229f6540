//! `klamm cluster balancer`.

use std::collections::BTreeSet;

use clap::Args;
use klamm_operations::balance::Status;
use klamm_operations::units::shown_bytes;
use serde_json::json;

use crate::connection::Connection;
use crate::terminal::count::counted;
use crate::terminal::failure::Failure;
use crate::terminal::output::Output;
use crate::terminal::printable::printable;

const EXAMPLES: &str = "\
The exit code is 1 if the balancer has pending work and is failing.

Examples:
  klamm cluster balancer
  klamm cluster events --kind balancer";

/// Show the status of the automatic balancer, and which brokers are draining or in maintenance
#[derive(Args, Debug)]
#[command(after_help = EXAMPLES)]
pub(crate) struct Balancer {
    /// Print JSON
    #[arg(long)]
    json: bool,

    #[command(flatten)]
    connection: Connection,
}

impl Balancer {
    pub(crate) async fn run(&self) -> Result<(), Failure> {
        let status = Status::of(&self.connection.admin()?).await?;
        let mut output = Output::stdout();
        if !status.has_balancer {
            return Err(Failure::new(
                "no broker reports the status of the automatic partition balancer; this command requires Klamm \
                 0.2.0 or later, and DESCRIBE_CONFIGS on the cluster",
            ));
        }

        if self.json {
            output.json(&json!(status))?
        } else {
            for line in lines(&status) {
                output.line(printable(&line))?;
            }
        }
        output.flush()?;

        let has_work = status.is_enabled || !status.draining.is_empty();
        match status.broker {
            None if has_work => Err(Failure::new(
                "no broker is running the balancer; klamm doctor may show why",
            )),
            _ if !status.work.failure.is_empty() => Err(Failure::new(format!(
                "the balancer is failing: {}",
                status.work.failure
            ))),
            _ => Ok(()),
        }
    }
}

fn lines(status: &Status) -> Vec<String> {
    let ids = |ids: &BTreeSet<i32>| {
        if ids.is_empty() {
            "none".to_owned()
        } else {
            ids.iter()
                .map(ToString::to_string)
                .collect::<Vec<_>>()
                .join(", ")
        }
    };

    let work = &status.work;
    let doing = if work.plan.is_empty() {
        "nothing".to_owned()
    } else {
        format!(
            "{}; {} and {} are left",
            work.plan,
            counted(work.steps_left, "step"),
            shown_bytes(work.bytes_left)
        )
    };

    let mut lines = vec![
        format!(
            "Evens out:    {}",
            if status.is_enabled {
                "yes"
            } else {
                "no; klamm.balance.enable is false"
            }
        ),
        format!(
            "Runs on:      {}",
            status
                .broker
                .map_or("no broker".to_owned(), |id| format!("broker {id}"))
        ),
        format!("Draining:     {}", ids(&status.draining)),
        format!("Maintenance:  {}", ids(&status.maintenance)),
        format!("Plan:         {doing}"),
    ];
    lines.extend(work.notes.iter().map(|note| format!("Note: {note}.")));
    lines
}
