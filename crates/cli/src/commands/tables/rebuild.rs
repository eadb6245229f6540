//! `klamm table rebuild`: fills a second table from the topic, and gives it the first one's name.

use clap::Args;
use klamm_iceberg::unstable::{self as procedures, Progress, RebuildOptions, Sinks};

use super::options::Options;
use crate::terminal::failure::{Failure, note};
use crate::terminal::output::Output;
use crate::terminal::question::Caution;

const EXAMPLES: &str = "\
Examples:
  # change column types and partitioning, keeping all other settings
  klamm table rebuild clicks --columns 'at timestamptz' --partition-by 'day(at)'
  # after a TRUNCATE at offset 41 of partition 0
  klamm table rebuild shop.public.users --from 0:42";

/// Rebuild a table from its topic with different options, while readers keep using the old one
#[derive(Args, Debug)]
#[command(after_help = EXAMPLES)]
pub(crate) struct Rebuild {
    /// The topic, or NAMESPACE.TABLE
    topic: String,

    /// Skip the records before these offsets
    #[arg(long, value_name = "PARTITION:OFFSET", value_delimiter = ',', value_parser = start)]
    from: Vec<(i32, i64)>,

    /// Continue even if the topic's oldest records have been deleted
    #[arg(long)]
    allow_missing: bool,

    #[command(flatten)]
    options: Options,

    #[command(flatten)]
    caution: Caution,
}

fn start(text: &str) -> Result<(i32, i64), String> {
    let (partition, offset) = text.split_once(':').unwrap_or_default();
    partition
        .trim()
        .parse()
        .ok()
        .zip(offset.trim().parse().ok())
        .ok_or_else(|| "expected PARTITION:OFFSET, such as 0:42".to_owned())
}

impl Rebuild {
    pub(super) async fn run(&self, output: &mut Output) -> Result<(), Failure> {
        let api = &self.options.api;
        // Each Iceberg table is written by a sink connector of the Connect worker.
        let all = Sinks::read(api).await?;
        let old = all.rebuildable(&self.topic)?;
        let table = old.table();
        let topic = &old.status.topic;

        let options = RebuildOptions {
            settings: self.options.changed(topic, &old.settings).await?,
            from: self.from.clone(),
            allows_missing: self.allow_missing,
        };
        let admin = self.options.connection.admin()?;
        let rebuild = procedures::Rebuild::plan(api, &admin, &all, old, options).await?;
        // The worker validates the connector that will fill the second table, the successor, before anything changes.
        self.options.validate(&rebuild.filling_settings()).await?;
        self.caution.confirm(|| {
            format!(
                "The table {table} will be replaced by one built from the current records of {topic}."
            )
        })?;

        rebuild
            .run(&mut |progress| show(progress, &table, rebuild.successor()))
            .await?;

        output.line(format!("rebuilt table {table} from {topic}"))?;
        // Nothing is kept if the catalog had no old table.
        match rebuild.kept() {
            Some(kept) => output.line(format!(
                "the old table is now {kept}; remove it with klamm table drop {kept}"
            )),
            None => Ok(()),
        }
    }
}

fn show(progress: Progress<'_>, table: &str, successor: &str) {
    note(&match progress {
        Progress::Begun => {
            format!("filling the new table {successor} while readers continue to use {table}")
        }
        Progress::Behind {
            left,
            problem: None,
        } => format!("{successor} has {left} offsets to go"),
        Progress::Behind {
            left,
            problem: Some(problem),
        } => format!("{successor} has {left} offsets to go: {problem}"),
    });
}
