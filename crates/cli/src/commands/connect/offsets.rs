//! `klamm connect offsets`.

use std::path::PathBuf;

use clap::Args;

use super::api::{Api, cell, items};
use crate::terminal::failure::{Context, Failure};
use crate::terminal::output::Output;
use crate::terminal::question::Caution;
use crate::terminal::table::Table;

/// Show a connector's offsets, or change those of a stopped one
#[derive(Args, Debug)]
#[command(after_help = "\
Examples:
  klamm connect offsets lines --json > offsets.json
  klamm connect stop lines
  klamm connect offsets lines --alter offsets.json
  klamm connect resume lines")]
pub(super) struct Offsets {
    /// The connector's name
    connector: String,

    /// Print JSON
    #[arg(long, group = "action")]
    json: bool,

    /// Set the offsets from this file, in the format that --json prints
    #[arg(long, value_name = "FILE", group = "action")]
    alter: Option<PathBuf>,

    /// Delete all offsets, so that the connector starts from the beginning
    #[arg(long, group = "action")]
    reset: bool,

    #[command(flatten)]
    caution: Caution,

    #[command(flatten)]
    api: Api,
}

impl Offsets {
    pub(super) async fn run(&self, output: &mut Output) -> Result<(), Failure> {
        let (method, body) = match &self.alter {
            Some(path) => {
                let failed = || format!("cannot read {}", path.display());
                (
                    "PATCH",
                    Some(
                        klamm_text::encoding::read_file(path)
                            .context(failed)?
                            .parse()
                            .context(failed)?,
                    ),
                )
            }
            None => (if self.reset { "DELETE" } else { "GET" }, None),
        };

        if method != "GET" {
            // An unknown connector fails here, before the question. `confirm` ends a dry run.
            self.api.get(&["connectors", &self.connector]).await?;
            self.caution.confirm(|| {
                format!(
                    "Connector {} will lose its current offsets.",
                    self.connector
                )
            })?;
        }

        let no_query = "";
        let answer = self
            .api
            .call(
                method,
                &["connectors", &self.connector, "offsets"],
                no_query,
                body.as_ref(),
            )
            .await?;
        if method != "GET" {
            return output.line(cell(&answer["message"]));
        }
        if self.json {
            return output.json(&answer);
        }

        let mut table = Table::new(&["PARTITION", "OFFSET"]);
        for offset in items(&answer["offsets"]) {
            table.row([cell(&offset["partition"]), cell(&offset["offset"])]);
        }
        output.bytes(table.render().as_bytes())
    }
}
