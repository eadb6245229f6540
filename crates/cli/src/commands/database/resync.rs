//! `klamm database resync`.

use clap::Args;
use klamm_operations::databases::{DatabaseCopy, RELEASE};
use serde_json::json;

use super::worker;
use crate::commands::connect::Api;
use crate::connection::Connection;
use crate::terminal::count::counted;
use crate::terminal::failure::Failure;
use crate::terminal::output::Output;
use crate::terminal::question::{Caution, listed};

const EXAMPLES: &str = "\
Examples:
  klamm database resync shop public.orders
  # after the target's table was changed by hand
  klamm database resync shop public.orders --rebuild
  # after the source was restored, or has lost its slot or its log
  klamm database resync shop --restart";

/// The offsets in which the sources for PostgreSQL and MySQL remember the hidden columns. Without them, a column that
/// was renamed meanwhile would be published.
const HIDING_PARTS: [&str; 2] = ["columns", "tables"];

/// Snapshot tables again, and delete target rows that no longer exist in the source
#[derive(Args, Debug)]
#[command(after_help = EXAMPLES)]
pub(crate) struct Resync {
    /// The name of the database copy
    name: String,

    /// Tables as SCHEMA.TABLE [default: all]
    tables: Vec<String>,

    /// Rebuild the target tables from scratch, instead of updating them in place
    #[arg(long)]
    rebuild: bool,

    /// Discard the position in the source's log, and read everything from the source as it is now
    #[arg(long, conflicts_with_all = ["tables", "rebuild"])]
    restart: bool,

    #[command(flatten)]
    caution: Caution,

    #[command(flatten)]
    api: Api,

    #[command(flatten)]
    connection: Connection,
}

impl Resync {
    pub(super) async fn run(&self, output: &mut Output) -> Result<(), Failure> {
        if self.restart {
            let copy = worker::find(&self.api, &self.name).await?;
            self.restart(&copy).await?;
            return output.line(format!(
                "database copy {} will snapshot all tables again",
                self.name
            ));
        }

        let copy = worker::find_started(&self.api, &self.name, worker::PATIENCE).await?;
        let tables = worker::chosen_tables(&copy, &self.tables)?;
        let names = Vec::from_iter(tables.iter().map(|table| table.name()));
        if self.rebuild {
            let admin = self.connection.admin()?;
            self.caution.confirm(|| {
                format!(
                    "These tables will be rebuilt from scratch. Until that is done, the targets keep their old rows:{}",
                    listed(&names)
                )
            })?;
            worker::rebuild(&self.api, &admin, &copy, &Vec::from_iter(&tables)).await?;
        } else {
            self.caution.announce(|| {
                format!(
                    "The database copy will snapshot these tables again:{}",
                    listed(&names)
                )
            })?;
            worker::request_snapshot(&self.api, &copy, &names).await?;
        }

        let count = counted(names.len() as u64, "table");
        output.line(format!("database copy {} reads {count} again", self.name))
    }

    /// The setting stays as `false`, which tells a task without a position to sweep each topic.
    async fn restart(&self, copy: &DatabaseCopy) -> Result<(), Failure> {
        self.caution.confirm(|| {
            let source = copy.source_url().unwrap_or_default();
            format!("Rows that no longer exist in {source} will be deleted from the targets.")
        })?;

        worker::release(&self.api, copy).await?;
        worker::forget_position(&self.api, copy, &HIDING_PARTS).await?;
        worker::patch(&self.api, &copy.source.name, &json!({ RELEASE: "false" })).await?;
        worker::order(&self.api, &copy.source.name, "resume").await
    }
}
