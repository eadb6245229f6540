//! `klamm migrate`: the move from Apache Kafka by an exact mirror, in steps that can each be repeated.
//!
//! The steps are in [`klamm_exact::migration`].

mod advice;
mod check;
mod copy;
mod finish;
mod sides;

use clap::{Args, Subcommand};

use self::sides::Clusters;
use crate::terminal::failure::Failure;
use crate::terminal::output::Output;
use crate::terminal::quantities::size;
use crate::terminal::question::Consent;

const EXAMPLES: &str = "\
Examples:
  # show incompatibilities and the migration path
  klamm migrate check --from kafka:9092
  # print the plan; then copy, while the clients keep using Kafka
  klamm migrate --from kafka:9092 --to klamm:9092
  klamm migrate --from kafka:9092 --to klamm:9092 --execute
  # with the clients stopped: compare both sides, and switch over
  klamm migrate finish --from kafka:9092 --to klamm:9092";

/// Migrate topics, groups, ACLs, quotas and schemas from Kafka
#[derive(Args, Debug)]
#[command(after_help = EXAMPLES, args_conflicts_with_subcommands = true)]
pub(crate) struct Migrate {
    #[command(subcommand)]
    step: Option<Step>,

    /// Copy the topics, and keep the copies up to date until the migration is finished; the old cluster is only read
    #[arg(short = 'x', long)]
    execute: bool,

    /// Exit once the copies have caught up
    #[arg(long, requires = "execute")]
    once: bool,

    /// The maximum copy rate in bytes per second, such as 50MB
    #[arg(long, value_name = "BYTES", value_parser = size)]
    throttle: Option<i64>,

    #[command(flatten)]
    consent: Consent,

    #[command(flatten)]
    clusters: Clusters,
}

#[derive(Subcommand, Debug)]
enum Step {
    Check(check::Check),
    Finish(finish::Finish),
    Compare(finish::Compare),
    /// Let the old cluster accept writes again after a failed klamm migrate finish
    #[command(after_help = "Examples:\n  klamm migrate cancel --from kafka:9092 --to klamm:9092")]
    Cancel(Clusters),
}

impl Migrate {
    pub(crate) async fn run(&self) -> Result<(), Failure> {
        klamm_node::process::raise_open_files_limit();
        let mut output = Output::stdout();
        let outcome = match &self.step {
            None => self.plan_and_copy(&mut output).await,
            Some(Step::Check(command)) => command.run(&mut output).await,
            Some(Step::Finish(command)) => command.run(&mut output).await,
            Some(Step::Compare(command)) => command.run(&mut output).await,
            Some(Step::Cancel(clusters)) => finish::cancel(clusters, &mut output).await,
        };
        outcome.and(output.flush())
    }
}
