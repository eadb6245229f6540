//! `klamm schedule`: records that are delivered later.

mod cancel;
mod create;
mod describe;
mod list;
mod run;

use clap::{Args, Subcommand};
use klamm_backlog::schedules::Inbox;

use crate::runtime::noting_delay;
use crate::terminal::failure::Failure;

const EXAMPLES: &str = "\
Examples:
  klamm schedule create orders
  klamm schedule run orders
  echo hello | klamm produce orders --delay 10m
  klamm schedule describe orders";

/// Deliver delayed records, and list or cancel pending ones
#[derive(Debug, Subcommand)]
#[command(after_help = EXAMPLES)]
pub(crate) enum ScheduleCommand {
    Create(create::Create),
    Run(run::Run),
    Describe(describe::Describe),
    List(list::List),
    Cancel(cancel::Cancel),
}

impl ScheduleCommand {
    pub(crate) async fn run(&self) -> Result<(), Failure> {
        match self {
            Self::Create(command) => noting_delay(command.run()).await,
            Self::Run(command) => command.run().await,
            Self::Describe(command) => noting_delay(command.run()).await,
            Self::List(command) => noting_delay(command.run()).await,
            Self::Cancel(command) => noting_delay(command.run()).await,
        }
    }
}

/// A target and its inbox.
#[derive(Args, Debug)]
struct Queue {
    /// The target topic, or its inbox TOPIC.scheduled
    topic: String,

    /// The topic that holds the delayed records [default: TOPIC.scheduled]
    #[arg(long, value_name = "TOPIC")]
    inbox: Option<String>,
}

impl Queue {
    fn target(&self) -> String {
        let as_inbox = Inbox::named(&self.topic);
        match as_inbox.usual_target() {
            Some(target) if self.inbox.is_none() => target.to_owned(),
            _ => self.topic.clone(),
        }
    }

    fn inbox(&self) -> Inbox {
        self.inbox
            .as_ref()
            .map_or_else(|| Inbox::of_target(&self.target()), Inbox::named)
    }
}

/// Returns the command `klamm schedule VERB` for a target and its inbox.
pub(crate) fn command_for(verb: &str, target: &str, inbox: &Inbox) -> String {
    let option = if *inbox == Inbox::of_target(target) {
        String::new()
    } else {
        format!(" --inbox {}", inbox.name())
    };
    format!("klamm schedule {verb} {target}{option}")
}
