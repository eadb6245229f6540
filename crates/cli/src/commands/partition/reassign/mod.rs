//! `klamm partition reassign`.

pub(crate) mod plan;

use std::path::{Path, PathBuf};

use clap::Args;
use klamm_client::{Admin, Reassignment};
use klamm_operations::moves::directories::move_to;
use klamm_operations::moves::{self, Moves};
use klamm_operations::placement::{Assignment, load_of, place, places_of};
use serde_json::{Value, json};

use crate::commands::partition::list_offline::ids;
use crate::commands::partition::moving;
use crate::commands::partition::reassign::plan::Directories;
use crate::commands::topic::partitions_of;
use crate::connection::Connection;
use crate::terminal::advice::sort_out;
use crate::terminal::arguments::TopicPartitions;
use crate::terminal::failure::Failure;
use crate::terminal::output::Output;
use crate::terminal::plan_file;
use crate::terminal::quantities::size;
use crate::terminal::table::Table;

const EXAMPLES: &str = "\
--json prints the plan in a format that you can edit and pass to --plan, or to
Kafka's own tool. If you interrupt the command, it removes its throttle, but
the reassignment continues unless you --cancel it.

Examples:
  klamm partition reassign --topic orders --to 1,2,4
  klamm partition reassign --topic orders:0-3 --to 1,2,4 --json > plan.json
  klamm partition reassign --plan plan.json --throttle 50000000 --execute
  klamm partition reassign --status
  klamm partition reassign --cancel --topic orders";

/// Reassign partitions to other brokers, and wait for the reassignment to finish
#[derive(Args, Debug)]
#[command(after_help = EXAMPLES)]
#[group(id = "what", required = true, multiple = true, args = ["plan", "topic", "status", "cancel"])]
pub(crate) struct Reassign {
    /// The new replica assignment, in the JSON format of kafka-reassign-partitions
    #[arg(short, long, value_name = "FILE", conflicts_with = "topic")]
    plan: Option<PathBuf>,

    /// A topic to move, or some partitions of one, such as orders:0,2-4; may be repeated
    #[arg(short, long, value_name = "TOPIC[:PARTITIONS]", value_parser = TopicPartitions::parse)]
    topic: Vec<TopicPartitions>,

    /// The target brokers; replicas that are already on them are not moved
    #[arg(long, value_name = "ID,…", value_delimiter = ',', requires = "topic")]
    to: Vec<i32>,

    /// The new replication factor [default: unchanged]
    #[arg(short, long, value_name = "N", requires = "to", value_parser = clap::value_parser!(u16).range(1..))]
    replication_factor: Option<u16>,

    /// Reassignment throttle per broker, in bytes per second, such as 50MB
    #[arg(long, value_name = "BYTES", conflicts_with = "no_wait", value_parser = |text: &str| size(text).map(i64::unsigned_abs))]
    throttle: Option<u64>,

    /// Execute the plan, and wait for the reassignment to finish
    #[arg(short = 'x', long)]
    execute: bool,

    /// Do not wait for the reassignment to finish
    #[arg(long, requires = "execute")]
    no_wait: bool,

    /// Show the reassignments in progress
    #[arg(long, conflicts_with_all = ["plan", "topic", "execute", "throttle", "cancel"])]
    status: bool,

    /// Cancel the reassignments of the given plan or topics, or all reassignments if neither is given
    #[arg(long, conflicts_with_all = ["to", "execute", "throttle"])]
    cancel: bool,

    /// Print JSON
    #[arg(long)]
    json: bool,

    #[command(flatten)]
    connection: Connection,
}

impl Reassign {
    pub(crate) async fn run(&self) -> Result<(), Failure> {
        let admin = self.connection.admin()?;
        match (self.status, self.cancel) {
            (true, _) => self.show_status(&admin).await,
            (_, true) => self.cancel(&admin).await,
            _ => self.reassign(&admin).await,
        }
    }

    async fn reassign(&self, admin: &Admin) -> Result<(), Failure> {
        let directories = self.directories()?;
        let moves = self.moves(admin).await?;

        let mut output = Output::stdout();
        self.print(&mut output, &moves, &directories)?;
        output.flush()?;
        if !self.execute || (moves.is_empty() && directories.is_empty()) {
            return Ok(());
        }

        if self.no_wait {
            return Ok(moves::begin(admin, &moves).await?);
        }
        if !moves.is_empty() {
            moving::carry_out(admin, &moves, self.throttle).await?;
        }
        for (broker, places) in &directories {
            move_to(admin, *broker, places, moving::watcher()).await?;
        }

        if !self.json {
            output.line("moved")?;
        }
        output.flush()
    }

    /// Returns the log directories that the plan names. A replica can move to one only once it is
    /// on its broker, which `--no-wait` does not wait for.
    fn directories(&self) -> Result<Directories, Failure> {
        let Some(file) = &self.plan else {
            return Ok(Directories::new());
        };
        let (_, directories) = read_plan(file)?;
        if self.no_wait && !directories.is_empty() {
            Err(Failure::usage(
                "--no-wait cannot be used with a plan that specifies log_dirs",
            ))
        } else {
            Ok(directories)
        }
    }

    async fn moves(&self, admin: &Admin) -> Result<Moves, Failure> {
        if let Some(file) = &self.plan {
            let (planned, _) = read_plan(file)?;
            let current = current(admin, &topics_of(&planned)).await?;
            if let Some(unknown) = planned
                .keys()
                .find(|partition| !current.contains_key(partition))
            {
                return Err(Failure::new(format!(
                    "{}: there is no partition {unknown}",
                    file.display()
                )));
            }
            return unfinished(admin, &current, &planned).await;
        }

        if self.to.is_empty() {
            return Err(Failure::usage(
                "no target given; specify the brokers with --to, or a file with --plan",
            ));
        }

        let current = current(admin, &self.topic).await?;
        let places = places_of(&admin.describe_cluster(true).await?, &self.to)?;
        let replicas = self.replication_factor.map(usize::from);
        let planned = place(&current, &places, load_of(&current), replicas);
        let planned = planned.map_err(|error| Failure::new(error.to_string()))?;
        unfinished(admin, &current, &planned).await
    }

    fn print(
        &self,
        output: &mut Output,
        moves: &Moves,
        directories: &Directories,
    ) -> Result<(), Failure> {
        if self.json {
            return output.json(&plan::as_json(
                moves
                    .iter()
                    .map(|(partition, planned)| (partition, &planned.after)),
            ));
        }
        if moves.is_empty() && directories.is_empty() {
            return output.line("all partitions already have the requested assignment");
        }

        let mut table = Table::new(&["PARTITION", "BEFORE", "AFTER"]);
        for (partition, planned) in moves {
            table.row([
                partition.to_string(),
                ids(&planned.before),
                ids(&planned.after),
            ]);
        }
        if !moves.is_empty() {
            output.bytes(table.render().as_bytes())?;
        }

        for (broker, places) in directories {
            for (partition, directory) in places {
                output.line(format!(
                    "{partition} of broker {broker} moves to {directory}"
                ))?;
            }
        }
        if self.execute {
            Ok(())
        } else {
            output.line("Nothing was changed; add --execute to do it.")
        }
    }

    async fn show_status(&self, admin: &Admin) -> Result<(), Failure> {
        let under_way = admin
            .list_partition_reassignments(/* partitions */ None)
            .await?;
        let mut output = Output::stdout();
        if self.json {
            output.json(
                &under_way
                    .iter()
                    .map(|(name, reassignment)| {
                        json!({
                            "topic": *name.topic,
                            "partition": name.partition,
                            "replicas": reassignment.replicas,
                            "adding": reassignment.adding,
                            "removing": reassignment.removing,
                        })
                    })
                    .collect::<Value>(),
            )?;
        } else if under_way.is_empty() {
            output.line("no reassignments are in progress")?;
        } else {
            let mut table = Table::new(&["PARTITION", "REPLICAS", "ADDING", "REMOVING"]);
            for (name, reassignment) in &under_way {
                let Reassignment {
                    replicas,
                    adding,
                    removing,
                } = reassignment;
                table.row([name.to_string(), ids(replicas), ids(adding), ids(removing)]);
            }
            output.bytes(table.render().as_bytes())?;
        }
        output.flush()
    }

    async fn cancel(&self, admin: &Admin) -> Result<(), Failure> {
        let mut under_way = admin.list_partition_reassignments(None).await?;
        if let Some(file) = &self.plan {
            let (planned, _) = read_plan(file)?;
            under_way.retain(|partition, _| planned.contains_key(partition));
        } else if !self.topic.is_empty() {
            let chosen = current(admin, &self.topic).await?;
            under_way.retain(|partition, _| chosen.contains_key(partition));
        }

        let mut output = Output::stdout();
        if under_way.is_empty() {
            output.line("none of the selected partitions is being reassigned")?;
            return output.flush();
        }

        let (done, refused) =
            sort_out(moves::cancel(admin, &under_way).await?, ToString::to_string);
        let cleared = moves::clear_throttles(admin, &under_way).await;
        for (partition, ()) in &done {
            output.line(format!("cancelled the reassignment of {partition}"))?;
        }
        output.flush()?;
        refused.and(cleared.map_err(Failure::from))
    }
}

/// Returns the moves that the plan needs. Those that are already under way are included, so that a repeated command
/// waits for them and applies its throttle.
async fn unfinished(
    admin: &Admin,
    current: &Assignment,
    planned: &Assignment,
) -> Result<Moves, Failure> {
    let under_way = admin.list_partition_reassignments(None).await?;
    let mut moves = moves::including(&under_way, current, &Assignment::new());
    moves.retain(|partition, begun| planned.get(partition) == Some(&begun.after));
    moves.extend(moves::between(current, planned));
    Ok(moves)
}

fn read_plan(file: &Path) -> Result<(Assignment, Directories), Failure> {
    plan_file::read(file, plan::parse)
}

/// Returns all partitions of the topics that the plan names.
fn topics_of(planned: &Assignment) -> Vec<TopicPartitions> {
    let mut topics: Vec<&str> = planned.keys().map(|partition| &*partition.topic).collect();
    topics.dedup();
    let whole = |topic: &str| TopicPartitions {
        topic: topic.to_owned(),
        partitions: Vec::new(),
    };
    topics.into_iter().map(whole).collect()
}

/// Returns the replicas that partitions have, or will have when moves under way are done.
async fn current(admin: &Admin, wanted: &[TopicPartitions]) -> Result<Assignment, Failure> {
    let partitions = partitions_of(admin, wanted).await?;
    let under_way = admin.list_partition_reassignments(None).await?;
    let mut current = Assignment::new();
    current.extend(
        partitions
            .into_iter()
            .map(|(name, partition)| (name, partition.replicas)),
    );
    Ok(moves::settled(current, &under_way))
}
