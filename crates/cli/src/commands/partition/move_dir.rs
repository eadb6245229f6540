//! `klamm partition move-dir`.

use clap::Args;
use klamm_operations::moves::directories::{Places, check_directory, move_to, places};

use crate::commands::partition::moving::watcher;
use crate::commands::topic::partitions_of;
use crate::connection::Connection;
use crate::terminal::arguments::TopicPartitions;
use crate::terminal::failure::Failure;
use crate::terminal::output::Output;
use crate::terminal::table::Table;

const EXAMPLES: &str = "\
The broker serves the partitions while it copies them.

Examples:
  klamm broker log-dirs 1
  klamm partition move-dir orders:0,3 --broker 1 --to /disk2/kafka
  klamm partition move-dir '^logs-' --broker 1 --to /disk2/kafka --execute";

/// Move replicas to another log directory on the same broker
#[derive(Args, Debug)]
#[command(after_help = EXAMPLES)]
pub(crate) struct MoveDir {
    /// Topics, ^PATTERN, or some partitions of a topic, such as orders:0,2-4
    #[arg(required = true, value_name = "TOPIC[:PARTITIONS]", value_parser = TopicPartitions::parse)]
    partitions: Vec<TopicPartitions>,

    /// The broker whose replicas to move
    #[arg(long, value_name = "ID", value_parser = clap::value_parser!(i32).range(0..))]
    broker: i32,

    /// The target log directory, as it appears in the broker's log.dirs
    #[arg(long, value_name = "DIR")]
    to: String,

    /// Execute the plan, and wait for the moves to finish
    #[arg(short = 'x', long)]
    execute: bool,

    #[command(flatten)]
    connection: Connection,
}

impl MoveDir {
    pub(crate) async fn run(&self) -> Result<(), Failure> {
        let admin = self.connection.admin()?;
        let wanted = partitions_of(&admin, &self.partitions).await?;
        let directories = admin.describe_log_dirs(self.broker).await?;
        check_directory(self.broker, &directories, &self.to)?;
        let mut moves = places(&directories);
        moves.retain(|partition, from| wanted.contains_key(partition) && *from != self.to);

        let mut output = Output::stdout();
        self.print(&mut output, &moves)?;
        output.flush()?;
        if !self.execute || moves.is_empty() {
            return Ok(());
        }

        for directory in moves.values_mut() {
            directory.clone_from(&self.to);
        }
        move_to(&admin, self.broker, &moves, watcher()).await?;
        output.line("moved")?;
        output.flush()
    }

    fn print(&self, output: &mut Output, moves: &Places) -> Result<(), Failure> {
        if moves.is_empty() {
            return output.line("all selected replicas are already in that log directory");
        }

        let mut table = Table::new(&["PARTITION", "FROM", "TO"]);
        for (partition, from) in moves {
            table.row([partition.to_string(), from.clone(), self.to.clone()]);
        }
        output.bytes(table.render().as_bytes())?;
        if self.execute {
            Ok(())
        } else {
            output.line("Nothing was changed; add --execute to do it.")
        }
    }
}
