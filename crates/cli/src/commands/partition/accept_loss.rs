//! `klamm partition accept-loss`.
//!
//! A flaw is a range of offsets that one replica lacks, or may lack. The replica repairs it from another broker or from
//! tiered storage, and waits while those do not answer. A flaw that it has given up is lost. A survey has the flaws of
//! all brokers.

use clap::Args;
use klamm_client::{Admin, TopicPartition};
use klamm_operations::copies::losses::{self, Plan};
use klamm_operations::copies::{self, Survey};
use klamm_operations::nodes::Answer;

use crate::commands::topic::partitions_of;
use crate::connection::Connection;
use crate::terminal::arguments::TopicPartitions;
use crate::terminal::failure::{Failure, note};
use crate::terminal::output::Output;
use crate::terminal::question::Consent;
use crate::terminal::table::Table;

const EXAMPLES: &str = "\
A cluster is reported as unhealthy until its lost offsets are accepted. If a
repair is waiting for a broker, this command abandons those offsets: consumers
skip them, and the replica does not fetch them when that broker returns.

Examples:
  klamm partition accept-loss --all
  klamm partition accept-loss orders:2 --execute";

const GIVING_UP: &str =
    "Any pending repair will be abandoned permanently, even though the records may still exist.";

/// Accept that offsets are lost, or abandon a repair that is waiting for a broker
#[derive(Args, Debug)]
#[command(after_help = EXAMPLES)]
pub(crate) struct AcceptLoss {
    /// Topics, ^PATTERN, or some partitions of a topic, such as orders:0,2-4
    #[arg(value_name = "TOPIC[:PARTITIONS]", value_parser = TopicPartitions::parse, required_unless_present = "all")]
    partitions: Vec<TopicPartitions>,

    /// All partitions with lost offsets or a pending repair
    #[arg(short, long, conflicts_with = "partitions")]
    all: bool,

    /// Execute the plan
    #[arg(short = 'x', long)]
    execute: bool,

    #[command(flatten)]
    consent: Consent,

    #[command(flatten)]
    connection: Connection,
}

impl AcceptLoss {
    pub(crate) async fn run(&self) -> Result<(), Failure> {
        let admin = self.connection.admin()?;
        let named = if self.all {
            None
        } else {
            Some(partitions_of(&admin, &self.partitions).await?)
        };
        let is_wanted = |partition: &TopicPartition| {
            named
                .as_ref()
                .is_none_or(|named| named.contains_key(partition))
        };

        let survey = take_survey(&admin).await?;
        let plan = losses::plan(&survey, &is_wanted);
        let mut output = Output::stdout();
        self.print(&mut output, &plan, &survey)?;
        output.flush()?;
        if !self.execute {
            return Ok(());
        }

        if !plan.accepted.is_empty() {
            self.accept(&admin, &plan, &is_wanted).await?;
            output.line("accepted")?;
            output.flush()?;
        }

        // The plan leaves a replica alone while any of its repairs makes progress, so its other flaws stay unaccepted.
        if plan
            .under_repair
            .iter()
            .any(|flaw| flaw.is_lost() || flaw.is_waiting())
        {
            return Err(Failure::new(
                "some losses were not accepted; run the command again after the repairs finish",
            ));
        }
        Ok(())
    }

    async fn accept(
        &self,
        admin: &Admin,
        plan: &Plan,
        is_wanted: &dyn Fn(&TopicPartition) -> bool,
    ) -> Result<(), Failure> {
        self.consent
            .confirm(|| "These offsets will be lost permanently.".to_owned())?;
        // A person may take long to answer, and the awaited broker may have returned meanwhile.
        if self.consent.asks()
            && losses::plan(&take_survey(admin).await?, is_wanted).accepted != plan.accepted
        {
            return Err(Failure::new(
                "replica repairs made progress in the meantime, so no loss was accepted; run the command again",
            ));
        }
        Ok(losses::accept(admin, plan).await?)
    }

    fn print(&self, output: &mut Output, plan: &Plan, survey: &Survey) -> Result<(), Failure> {
        for flaw in &plan.under_repair {
            output.line(format!(
                "skipped this damaged range, because its replica is being repaired: {flaw}"
            ))?;
        }
        // A broker lists only some of many flaws, and counts the rest.
        if survey.unlisted_flaws > 0 {
            let count = survey.unlisted_flaws;
            note(&format!(
                "the brokers will list {count} more damaged ranges once these are accepted or repaired"
            ));
        }
        if plan.accepted.is_empty() {
            return output.line(
                "there is no loss to accept: no lost offsets are waiting to be acknowledged",
            );
        }

        let mut table = Table::new(&["PARTITION", ">BROKER", "OFFSETS", "STATE", "CAUSE"]);
        for flaw in &plan.accepted {
            table.row([
                flaw.name().to_string(),
                flaw.broker.to_string(),
                flaw.offsets(),
                flaw.state(),
                flaw.cause.clone(),
            ]);
        }
        output.bytes(table.render().as_bytes())?;

        if plan.accepted.iter().any(|flaw| !flaw.is_lost()) {
            output.line(GIVING_UP)?;
        }
        if !self.execute {
            output.line("Nothing was changed; add --execute to do it.")?;
        }
        Ok(())
    }
}

/// Names the brokers that did not answer, so that an empty plan is not taken for a cluster without losses.
async fn take_survey(admin: &Admin) -> Result<Survey, Failure> {
    let answers = copies::of_brokers(admin).await?;
    let untold = answers
        .iter()
        .filter_map(|(broker, answer)| Some(format!("broker {broker} {}", answer.why_unknown()?)));
    let untold: Vec<String> = untold.collect();
    if !answers
        .values()
        .any(|answer| matches!(answer, Answer::Known(_)))
    {
        return Err(Failure::new(format!(
            "no broker reported its lost offsets: {}",
            untold.join("; ")
        )));
    }

    for why in &untold {
        note(&format!("the list of losses may be incomplete: {why}"));
    }
    Ok(copies::survey(&answers))
}
