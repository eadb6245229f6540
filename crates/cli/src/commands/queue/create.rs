//! `klamm queue create` and `klamm queue grow`.

use clap::Args;
use klamm_operations::queues::{self, NewQueue, Queue};
use klamm_operations::units::without_unit;

use crate::commands::schedule::command_for;
use crate::connection::Connection;
use crate::terminal::arguments::key_value;
use crate::terminal::failure::Failure;
use crate::terminal::output::Output;

const CREATE_EXAMPLES: &str = "\
Examples:
  klamm queue create mails
  klamm queue create mails --partitions 4 --inbox
  klamm queue create mails --config share.delivery.count.limit=3

The command is safe to repeat: it creates whatever is missing, and applies the
--config settings.";

/// Create a queue's topic, its share group with safe settings, and its dead-letter topic
#[derive(Args, Debug)]
#[command(after_help = CREATE_EXAMPLES)]
pub(crate) struct Create {
    /// The name of the topic, and of the workers' share group
    name: String,

    /// The partition count of the queue's topic, and of its inbox topic for delayed jobs [default: the brokers'
    /// default]
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(i32).range(1..))]
    partitions: Option<i32>,

    /// The replication factor of the new topics [default: the brokers' default]
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(i16).range(1..))]
    replication_factor: Option<i16>,

    /// Also create the inbox topic NAME.scheduled for delayed jobs
    #[arg(long)]
    inbox: bool,

    /// A setting of the share group or of the topic; may be repeated
    #[arg(long, value_name = "NAME=VALUE", value_parser = key_value)]
    config: Vec<(String, String)>,

    /// Accept a compacted topic, which deletes unfinished jobs that share a key
    #[arg(long)]
    allow_data_loss: bool,

    #[command(flatten)]
    connection: Connection,
}

/// Add partitions to a queue's topic, and to its inbox topic for delayed jobs
#[derive(Args, Debug)]
#[command(after_help = "Examples:\n  klamm queue grow mails --partitions 12")]
pub(crate) struct Grow {
    /// The queue
    name: String,

    /// The new number of partitions
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(i32).range(1..))]
    partitions: i32,

    #[command(flatten)]
    connection: Connection,
}

impl Create {
    pub(super) async fn run(&self) -> Result<(), Failure> {
        let name = &self.name;
        let mut new = NewQueue::named(name);
        new.partitions = self.partitions;
        new.replication_factor = self.replication_factor;
        new.has_inbox = self.inbox;
        new.allows_compaction = self.allow_data_loss;
        for (setting, value) in &self.config {
            let value = without_unit(NewQueue::scope_of(setting), setting, value);
            new.settings.insert(setting.clone(), value);
        }

        let mut output = Output::stdout();
        for done in queues::create(&self.connection.admin()?, &new).await? {
            output.line(done)?;
        }
        output.line(format!(
            "\nWorkers are share consumers of the topic {name} with group.id={name}."
        ))?;
        if self.inbox {
            let inbox = new.queue.inbox();
            output.line(format!(
                "Send delayed jobs to the topic {}. To deliver them, run:",
                inbox.name()
            ))?;
            output.line(format!("  {}", command_for("run", name, &inbox)))?;
        }
        output.flush()
    }
}

impl Grow {
    pub(super) async fn run(&self) -> Result<(), Failure> {
        let admin = self.connection.admin()?;
        let mut done = queues::grow(&admin, &Queue::named(&self.name), self.partitions).await?;
        if done.is_empty() {
            done.push(format!("{} has that many partitions already", self.name));
        }

        let mut output = Output::stdout();
        output.line(done.join("\n"))?;
        output.flush()
    }
}
