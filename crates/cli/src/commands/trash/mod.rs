//! `klamm trash`: the deleted topics and the folders that brokers have set aside.

mod list;
mod remove;

use clap::Subcommand;
use klamm_client::Admin;
use klamm_operations::nodes::{Answer, Answers};
use klamm_operations::trash::{self, Trash};

use crate::terminal::failure::{Failure, note};

/// List and remove deleted topics and stray replica directories
#[derive(Debug, Subcommand)]
#[command(after_help = "\
Examples:
  klamm trash list
  klamm trash remove orders
  klamm trash remove --strays --broker 3")]
pub(crate) enum TrashCommand {
    List(list::List),
    Remove(remove::Remove),
}

impl TrashCommand {
    pub(crate) async fn run(&self) -> Result<(), Failure> {
        match self {
            Self::List(command) => command.run().await,
            Self::Remove(command) => command.run().await,
        }
    }
}

/// Returns each broker's trash, and names the brokers that do not show theirs. Fails if none does.
pub(crate) async fn known_trash(
    admin: &Admin,
    includes_expiring: bool,
) -> Result<Answers<Trash>, Failure> {
    let answers = trash::list(admin, includes_expiring).await?;
    let untold = answers.iter().filter_map(|(id, answer)| {
        let why = match answer {
            Answer::Denied => "requires Describe on the cluster to list its trash".to_owned(),
            other => other.why_unknown()?,
        };
        Some(format!("broker {id} {why}"))
    });
    let untold = Vec::from_iter(untold);

    if untold.len() == answers.len() {
        return Err(Failure::new(untold.join("; ")));
    }
    for sentence in &untold {
        note(sentence);
    }
    Ok(answers)
}
