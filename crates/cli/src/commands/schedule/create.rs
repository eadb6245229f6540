//! `klamm schedule create`.
//!
//! An inbox is a topic from which a scheduler delivers records to a target topic when they are due. The scheduler keeps
//! the pending records in changelogs, and its group and transactional ids are named after the inbox.

use clap::Args;
use klamm_backlog::schedules::{self, Inbox, NewInbox};
use klamm_client::AclFilter;
use klamm_operations::doctor::word;

use super::{Queue, command_for};
use crate::connection::Connection;
use crate::terminal::failure::Failure;
use crate::terminal::output::Output;

const EXAMPLES: &str = "\
Examples:
  klamm schedule create orders
  # also print the ACLs that these two users need
  klamm schedule create orders --scheduler-user timer --producer-user shop

The command is safe to repeat: it creates whatever is missing, and corrects
settings and partition counts.";

/// Create the topics for delayed delivery to a topic: an inbox, a dead-letter topic and changelogs
#[derive(Args, Debug)]
#[command(after_help = EXAMPLES)]
pub(crate) struct Create {
    #[command(flatten)]
    queue: Queue,

    /// The inbox's partition count [default: same as the target topic]
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(i32).range(1..))]
    partitions: Option<i32>,

    /// The replication factor of the new topics [default: same as the target topic]
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(i16).range(1..))]
    replication_factor: Option<i16>,

    /// Continue even if the changelog that held the pending records has been deleted
    #[arg(long)]
    accept_loss: bool,

    /// The scheduler's user name in the printed ACLs
    #[arg(long, value_name = "USER", default_value = "scheduler")]
    scheduler_user: String,

    /// The user name of an application that schedules records, in the printed ACLs
    #[arg(long, value_name = "USER", default_value = "application")]
    producer_user: String,

    #[command(flatten)]
    connection: Connection,
}

impl Create {
    pub(super) async fn run(&self) -> Result<(), Failure> {
        let admin = self.connection.admin()?;
        let mut new = NewInbox::of(&self.queue.target());
        new.inbox = self.queue.inbox();
        new.partitions = self.partitions;
        new.replication_factor = self.replication_factor;
        new.accepts_loss = self.accept_loss;

        let mut output = Output::stdout();
        for done in schedules::create(&admin, &new).await? {
            output.line(done)?;
        }
        output.line(format!(
            "\nDelayed records for {} go to {}. To deliver them, run:",
            new.target,
            new.inbox.name()
        ))?;
        output.line(format!("  {}", command_for("run", &new.target, &new.inbox)))?;

        // The answer only chooses a heading, so a failure counts as no ACLs.
        let has_acls = admin
            .describe_acls(&AclFilter::default())
            .await
            .is_ok_and(|acls| !acls.is_empty());
        output.line(if has_acls {
            "\nIt needs these ACLs:"
        } else {
            "\nA cluster with ACLs needs these:"
        })?;
        for acl in self.acls(&new.target, &new.inbox) {
            output.line(format!("  {acl}"))?;
        }
        output.line(format!(
            "Anyone who can write to the inbox topic or its changelog topics can write to {}.",
            new.target
        ))?;
        output.flush()
    }

    /// Returns the commands that give the scheduler and a producer their rights. `word` quotes a name for the shell.
    fn acls(&self, target: &str, inbox: &Inbox) -> [String; 7] {
        let scheduler = word(&self.scheduler_user);
        let producer = word(&self.producer_user);
        let name = inbox.name();
        let dead_letters = inbox.dead_letters();
        let changelogs = inbox
            .changelogs()
            .map(|changelog| format!("--topic {changelog}"))
            .join(" ");

        [
            (
                &scheduler,
                format!("read,write,delete,describe-configs --topic {name}"),
            ),
            (
                &scheduler,
                format!("read,write,describe-configs {changelogs}"),
            ),
            (
                &scheduler,
                format!("write,describe-configs --topic {target}"),
            ),
            (&scheduler, format!("write --topic {dead_letters}")),
            (&scheduler, format!("read --group {name}")),
            (
                &scheduler,
                format!("write --transactional-id {name}- --prefixed"),
            ),
            (&producer, format!("write --topic {name}")),
        ]
        .map(|(user, rights)| format!("klamm acl add --allow {user} --operation {rights}"))
    }
}
