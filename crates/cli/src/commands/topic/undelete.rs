//! `klamm topic undelete`.

use clap::Args;
use klamm_backlog::time::format_time;
use klamm_client::Admin;
use klamm_operations::trash::{self, DeletedTopic, Undeletion};

use crate::commands::trash::known_trash;
use crate::connection::Connection;
use crate::terminal::failure::{Failure, note};
use crate::terminal::output::Output;
use crate::terminal::question::listed;

const EXAMPLES: &str = "\
A deleted topic stays in the trash for its file.delete.delay.ms, one minute by
default, or for the cluster's klamm.trash.retention.ms if that is longer. The
command needs Alter on the cluster.

Examples:
  klamm topic undelete orders
  # if several topics of that name are in the trash
  klamm topic undelete orders --id sDP8_5iPR9eI6_9DE4fyOQ";

/// Restore a deleted topic from the trash, with its records, settings and group offsets
#[derive(Args, Debug)]
#[command(after_help = EXAMPLES)]
pub(crate) struct Undelete {
    /// Name of the deleted topic
    topic: String,

    /// The topic id, as klamm trash list shows it; needed if several deleted topics have this name
    #[arg(long, value_name = "ID", allow_hyphen_values = true)]
    id: Option<String>,

    /// Restore what remains, even if records or group offsets are missing
    #[arg(long)]
    allow_loss: bool,

    #[command(flatten)]
    connection: Connection,
}

impl Undelete {
    pub(crate) async fn run(&self) -> Result<(), Failure> {
        let admin = self.connection.admin()?;
        let topic = self.find(&admin).await?;
        let plan = Undeletion::plan(&admin, &topic).await?;
        self.accept(plan.losses())?;

        let refused = plan.restore_offsets(&admin).await?;
        let losses = refused
            .iter()
            .map(|(group, code)| format!("cannot restore the offsets of group {group}: {code}"));
        self.accept(&Vec::from_iter(losses))?;

        plan.finish(&admin).await?;
        for sentence in plan.notes() {
            note(sentence);
        }

        let mut output = Output::stdout();
        output.line(format!(
            "undeleted {} with {} and the offsets of {}",
            topic.name,
            counted(plan.partition_count(), "partition"),
            counted(plan.group_count() - refused.len(), "group")
        ))?;
        output.flush()
    }

    async fn find(&self, admin: &Admin) -> Result<DeletedTopic, Failure> {
        let name = &self.topic;
        let mut topics = trash::deleted_topics(&known_trash(admin, false).await?);
        topics.retain(|topic| {
            let has_id = |id: &String| topic.id.to_string() == *id;
            topic.name == *name && self.id.as_ref().is_none_or(has_id)
        });

        match &topics[..] {
            [only] => Ok(only.clone()),
            [] => Err(Failure::new(format!(
                "no matching topic {name} is in the trash; `klamm trash list` shows its contents, and `klamm \
                 restore` restores a topic from a backup"
            ))),
            several => {
                let described = several.iter().map(|topic| {
                    format!(
                        "--id {}, deleted at {}",
                        topic.id,
                        format_time(topic.deleted_ms)
                    )
                });
                Err(Failure::new(format!(
                    "several topics named {name} are in the trash; choose one:{}",
                    listed(described)
                )))
            }
        }
    }

    /// Fails at a loss that the command line does not allow.
    fn accept(&self, losses: &[String]) -> Result<(), Failure> {
        if !losses.is_empty() && !self.allow_loss {
            return Err(Failure::new(format!(
                "{} cannot be restored completely. It stays in the trash for at least five minutes: start \
                 the brokers that are down and try again, or add --allow-loss.{}",
                self.topic,
                listed(losses)
            )));
        }

        for loss in losses {
            note(loss);
        }
        Ok(())
    }
}

fn counted(count: usize, noun: &str) -> String {
    let plural = if count == 1 { "" } else { "s" };
    format!("{count} {noun}{plural}")
}
