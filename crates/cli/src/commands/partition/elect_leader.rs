//! `klamm partition elect-leader`.

use std::collections::BTreeSet;

use clap::Args;
use klamm_client::{Admin, ElectionType, Outcomes, TopicPartition};
use klamm_protocol::ErrorCode;

use crate::commands::topic::partitions_of;
use crate::connection::Connection;
use crate::terminal::advice::sort_out;
use crate::terminal::arguments::TopicPartitions;
use crate::terminal::failure::Failure;
use crate::terminal::output::Output;
use crate::terminal::question::{Caution, listed};

const EXAMPLES: &str = "\
Examples:
  # restore the preferred leaders after a restart
  klamm partition elect-leader --all
  klamm partition elect-leader orders:0,3-5 payments
  # unclean election: records that the new leader lacks are lost
  klamm partition elect-leader orders:2 --unclean";

/// Run a preferred or unclean leader election
#[derive(Args, Debug)]
#[command(after_help = EXAMPLES)]
pub(crate) struct ElectLeader {
    /// Topics, or some partitions of them, such as orders:0,2-4
    #[arg(value_name = "TOPIC[:PARTITIONS]", value_parser = TopicPartitions::parse, required_unless_present = "all")]
    partitions: Vec<TopicPartitions>,

    /// All partitions that need an election
    #[arg(short, long, conflicts_with = "partitions")]
    all: bool,

    /// If no in-sync replica is available, elect an out-of-sync one; the records that it lacks are lost
    #[arg(long)]
    unclean: bool,

    #[command(flatten)]
    caution: Caution,

    #[command(flatten)]
    connection: Connection,
}

impl ElectLeader {
    pub(crate) async fn run(&self) -> Result<(), Failure> {
        let admin = self.connection.admin()?;
        let outcomes = self.elect(&admin).await?;
        let (needless, outcomes): (Vec<_>, Outcomes<_, _>) = outcomes.into_iter().partition(
            |(_, outcome)| matches!(outcome, Err(refusal) if refusal.code == ErrorCode::ELECTION_NOT_NEEDED),
        );
        let (elected, refused) = sort_out(outcomes, ToString::to_string);

        let mut output = Output::stdout();
        for (partition, ()) in &elected {
            output.line(format!("elected a leader of {partition}"))?;
        }
        // With `--all`, thousands of partitions may need no election, so they are not listed.
        if !self.all {
            for (partition, _) in &needless {
                output.line(format!("{partition} needs no election"))?;
            }
        }
        if self.all && elected.is_empty() && refused.is_ok() {
            output.line("no partition needs an election")?;
        }
        output.flush()?;
        refused
    }

    async fn elect(&self, admin: &Admin) -> Result<Outcomes<TopicPartition, ()>, Failure> {
        let election = if self.unclean {
            ElectionType::Unclean
        } else {
            ElectionType::Preferred
        };
        let partitions = if self.all {
            None
        } else {
            Some(self.chosen(admin).await?.into_iter().collect::<Vec<_>>())
        };

        let named = |all: &str| partitions.as_ref().map_or_else(|| listed([all]), listed);
        if self.unclean {
            self.caution.confirm(|| {
                let named = named("all offline partitions");
                format!(
                    "These partitions will lose the records that their new leader lacks:{named}"
                )
            })?;
        }
        self.caution.announce(|| {
            format!(
                "Leadership of these partitions will move to the preferred leader:{}",
                named("all")
            )
        })?;
        Ok(admin.elect_leaders(election, partitions.as_deref()).await?)
    }

    async fn chosen(&self, admin: &Admin) -> Result<BTreeSet<TopicPartition>, Failure> {
        let chosen = partitions_of(admin, &self.partitions).await?;
        Ok(chosen.into_keys().collect())
    }
}
