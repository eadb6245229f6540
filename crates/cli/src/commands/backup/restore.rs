//! `klamm restore`.

use clap::Args;
use klamm_backlog::time::format_time;
use klamm_backup::{Moment, Plan, RestoreOptions, Step};
use klamm_operations::units::shown_bytes;

use super::{StoreOptions, progress, selection};
use crate::commands::registry::RegistryAddress;
use crate::connection::Connection;
use crate::terminal::arguments::key_value;
use crate::terminal::count::counted;
use crate::terminal::failure::Failure;
use crate::terminal::output::Output;
use crate::terminal::quantities::time;
use crate::terminal::table::Table;

/// Restore a cluster or topics from a backup or tiered storage
#[derive(Args, Debug)]
#[command(after_help = "\
Examples:
  # print the plan without changing anything
  klamm restore --from /mnt/backup
  # restore everything
  klamm restore --from /mnt/backup --execute
  # restore one topic as it was two hours ago, alongside the current one
  klamm restore --from /mnt/backup --topic orders=old --at 2h --execute")]
pub(crate) struct Restore {
    /// The directory or URL of a backup, or of a tiered storage location
    #[arg(long, value_name = "LOCATION")]
    from: String,

    /// Execute the plan; running the same command again resumes an interrupted restore
    #[arg(long)]
    execute: bool,

    /// Only this topic, or ^PATTERN; TOPIC=NEW renames it
    #[arg(long, value_name = "TOPIC")]
    topic: Vec<String>,

    /// Exclude this topic, or ^PATTERN
    #[arg(long, value_name = "TOPIC")]
    exclude: Vec<String>,

    /// Restore the state at this time, or this long ago [default: the newest restore point]
    #[arg(long, value_name = "TIME", value_parser = time, conflicts_with = "point")]
    at: Option<i64>,

    /// The number of the restore point to use, as klamm backup list shows it
    #[arg(long, value_name = "NUMBER")]
    point: Option<u64>,

    /// A setting for every restored topic, such as retention.ms=-1
    #[arg(long, value_name = "NAME=VALUE", value_parser = key_value)]
    set: Vec<(String, String)>,

    /// The replication factor [default: the backup's, limited to the number of brokers]
    #[arg(long, value_name = "COUNT")]
    replication_factor: Option<i16>,

    /// Restore partitions even if some of their records are missing
    #[arg(long)]
    partial: bool,

    /// Do not restore group offsets
    #[arg(long)]
    no_groups: bool,

    /// Do not restore users, ACLs, quotas, or broker and group settings
    #[arg(long)]
    only_topics: bool,

    /// Also restore users and ACLs that were deleted from this cluster after the backup
    #[arg(long, conflicts_with = "only_topics")]
    old_rights: bool,

    /// Do not compare or import schema ids
    #[arg(long)]
    no_schemas: bool,

    /// Restore even if a transaction may be committed in only some partitions
    #[arg(long)]
    allow_torn_transactions: bool,

    /// Restore a topic even if its retention will immediately delete all of its records, or if timestamps in the
    /// future may make --at stop too early
    #[arg(long)]
    allow_data_loss: bool,

    /// Restore share groups even if completed records will be redelivered
    #[arg(long)]
    allow_duplicates: bool,

    #[command(flatten)]
    registry: RegistryAddress,

    #[command(flatten)]
    store: StoreOptions,

    #[command(flatten)]
    connection: Connection,
}

impl Restore {
    pub(crate) async fn run(&self) -> Result<(), Failure> {
        let options = self.options()?;
        let place = self.store.open_existing(&self.from)?;
        let restore =
            klamm_backup::Restore::prepare(self.connection.admin()?, place, &options).await?;
        let plan = restore.plan();

        let mut output = Output::stdout();
        show(plan, options.moment, &mut output)?;
        if !plan.obstacles.is_empty() {
            return Err(Failure::new(format!(
                "nothing was restored:\n{}",
                plan.obstacles.join("\n")
            )));
        }

        if !self.execute {
            output.line("This is the plan. Add --execute to run it.")?;
            return output.flush();
        }

        let advice = "unfinished topics stay read-only; run the same command to resume";
        let outcome = restore
            .execute(&progress())
            .await
            .map_err(|error| Failure::new(format!("{error}\n{advice}")))?;

        for partition in &outcome.aborted {
            output.line(format!("aborted the open transaction in {partition}"))?;
        }
        // A topic that is `Done` was finished by an earlier run.
        let topics = counted(
            plan.topics
                .iter()
                .filter(|topic| topic.step != Step::Done)
                .count() as u64,
            "topic",
        );
        output.line(format!(
            "Restored {topics} with {}.",
            shown_bytes(outcome.bytes)
        ))?;
        output.flush()
    }

    fn options(&self) -> Result<RestoreOptions, Failure> {
        let mut options = RestoreOptions::default();
        let mut names = Vec::new();
        for topic in &self.topic {
            // In a pattern, `=` is a part of the regular expression.
            let renamed = if topic.starts_with('^') {
                None
            } else {
                topic.split_once('=')
            };
            if let Some((old, new)) = renamed {
                options.renames.insert(old.to_owned(), new.to_owned());
            }
            let name = renamed.map_or(topic.as_str(), |(old, _)| old).to_owned();
            if names.contains(&name) {
                return Err(Failure::usage(format!(
                    "--topic specifies {name} twice; a topic can be restored only once per run"
                )));
            }
            names.push(name);
        }
        options.selection = selection(&names, &self.exclude)?;

        options.moment = self
            .at
            .map(Moment::Time)
            .or(self.point.map(Moment::Point))
            .unwrap_or_default();

        options.settings = self.set.iter().cloned().collect();
        options.replication_factor = self.replication_factor;
        options.is_partial = self.partial;
        options.skips_groups = self.no_groups;
        options.is_only_topics = self.only_topics;
        options.revives_rights = self.old_rights;
        options.skips_schemas = self.no_schemas;
        options.allows_torn_transactions = self.allow_torn_transactions;
        options.allows_data_loss = self.allow_data_loss;
        options.allows_duplicates = self.allow_duplicates;
        // Without a named registry, the cluster's schemas are read from the registry's topic.
        if self.registry.is_named() {
            options.registry = Some(self.registry.client()?);
        }
        Ok(options)
    }
}

pub(super) fn show(plan: &Plan, moment: Moment, output: &mut Output) -> Result<(), Failure> {
    if let Some((number, ms)) = plan.point {
        output.line(format!("Restore point {number} of {}", format_time(ms)))?;
    }
    if let Moment::Time(ms) = moment {
        output.line(format!(
            "Records up to {0}; to continue after an interruption, use --at {0}",
            format_time(ms)
        ))?;
    }

    let mut table = Table::new(&["TOPIC", "FROM", "PARTITIONS", "SIZE", "STEP"]);
    for topic in &plan.topics {
        // One obstacle stops the whole restore, so no topic may look as if it were going to be created.
        let is_blocked = topic.step != Step::Done && !plan.obstacles.is_empty();
        let step = if is_blocked {
            "blocked".to_owned()
        } else {
            format!("{:?}", topic.step).to_lowercase()
        };
        table.row([
            topic.name.clone(),
            topic.source.clone(),
            topic.partitions.to_string(),
            shown_bytes(topic.bytes),
            step,
        ]);
    }
    output.line(table.render().trim_end())?;

    let lists = [
        ("+ offsets of group ", &plan.groups),
        ("+ user ", &plan.users),
        ("", &plan.changes),
        ("warning: ", &plan.warnings),
    ];
    for (label, items) in lists {
        for item in items {
            output.line(format!("{label}{item}"))?;
        }
    }
    output.flush()
}
