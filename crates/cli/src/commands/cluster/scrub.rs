//! `klamm cluster scrub`.

use clap::Args;
use klamm_client::Admin;
use klamm_operations::copies::scrub::{self, Options, Outcome, Progress};
use klamm_operations::copies::{self, Scrub as Status};
use klamm_operations::units::shown_bytes;
use serde_json::json;

use super::health::print_flaws;
use crate::connection::Connection;
use crate::terminal::failure::{Failure, note};
use crate::terminal::output::Output;
use crate::terminal::progress_line::ProgressLine;
use crate::terminal::quantities::size;
use crate::terminal::table::Table;

const EXAMPLES: &str = "\
Each broker scrubs automatically once a week (klamm.scrub.interval.ms). The
scrub continues if you interrupt this command. The exit code is 1 if a broker
was not checked, or if a replica remains suspect or has lost offsets.

Examples:
  klamm cluster scrub
  klamm cluster scrub --broker 2 --rate 200MB
  klamm cluster scrub --status";

/// Check all records on the brokers' disks now, and repair any damage using other replicas
#[derive(Args, Debug)]
#[command(after_help = EXAMPLES)]
pub(crate) struct Scrub {
    /// Scrub only these brokers [default: all]
    #[arg(long = "broker", value_name = "ID,…", value_delimiter = ',', value_parser = clap::value_parser!(i32).range(0..))]
    brokers: Vec<i32>,

    /// Read rate per broker in bytes per second, such as 200MB; 0 means unlimited [default:
    /// klamm.scrub.bytes.per.second]
    #[arg(long, value_name = "BYTES", value_parser = rate_or_none)]
    rate: Option<i64>,

    /// Show each broker's last scrub and the progress of any running scrub, without starting one
    #[arg(long, conflicts_with_all = ["brokers", "rate"])]
    status: bool,

    /// Print JSON
    #[arg(long)]
    json: bool,

    #[command(flatten)]
    connection: Connection,
}

impl Scrub {
    pub(crate) async fn run(&self) -> Result<(), Failure> {
        let admin = self.connection.admin()?;
        if self.status {
            return self.show_status(&admin).await;
        }

        let mut options = Options::default();
        options.brokers.clone_from(&self.brokers);
        options.bytes_per_second = self.rate;
        let started = scrub::start(&admin, &options).await?;

        let mut line = ProgressLine::new(true);
        let mut show = |progress: Progress| line.show(|| shown_progress(progress));
        let outcome = started.finish(&admin, &mut show).await?;
        line.clear();

        self.print(&outcome)?;
        verdict(&outcome)
    }

    fn print(&self, outcome: &Outcome) -> Result<(), Failure> {
        for broker in &outcome.unable {
            note(&format!(
                "broker {broker} does not support scrubbing: it runs Apache Kafka or an older version of \
                 Klamm"
            ));
        }

        let mut output = Output::stdout();
        if self.json {
            output.json(&json!({
                "rounds": outcome.rounds,
                "repaired_offsets": outcome.repaired_offsets,
                "unable_brokers": outcome.unable,
                "failed_brokers": outcome.failed,
                "copies": outcome.survey,
            }))?;
        } else if !outcome.rounds.is_empty() {
            output.bytes(table_of(outcome).render().as_bytes())?;
            print_flaws(&mut output, &outcome.survey)?;
        }
        output.flush()
    }

    async fn show_status(&self, admin: &Admin) -> Result<(), Failure> {
        let answers = copies::of_brokers(admin).await?;
        for (broker, answer) in &answers {
            if let Some(why) = answer.why_unknown() {
                note(&format!("broker {broker} {why}"));
            }
        }
        let scrubs = copies::survey(&answers).scrubs;
        if scrubs.is_empty() {
            return Err(Failure::new("no broker reported its scrub status"));
        }

        let mut output = Output::stdout();
        if self.json {
            output.json(&json!(scrubs))?;
        } else {
            let mut table = Table::new(&[">BROKER", "LAST SCRUB", "NOW"]);
            for (broker, status) in &scrubs {
                table.row([broker.to_string(), status.shown_age(), activity(status)]);
            }
            output.bytes(table.render().as_bytes())?;
        }
        output.flush()
    }
}

fn rate_or_none(text: &str) -> Result<i64, &'static str> {
    if text == "0" { Ok(0) } else { size(text) }
}

fn shown_progress(progress: Progress) -> String {
    match progress {
        Progress::Reading {
            done_bytes,
            total_bytes,
            ..
        } => shown_share(done_bytes, total_bytes),
        Progress::Repairing(count) => format!("suspect replicas under repair: {count}"),
        _ => String::new(),
    }
}

fn shown_share(done_bytes: u64, total_bytes: u64) -> String {
    let total = shown_bytes(total_bytes.max(done_bytes));
    format!("checked {} of {total}", shown_bytes(done_bytes))
}

fn activity(status: &Status) -> String {
    match status.running_round() {
        Some(round) => shown_share(round.done_bytes, round.total_bytes),
        None if status.interval_ms == 0 => "scrubs only on request".to_owned(),
        None => "idle".to_owned(),
    }
}

fn table_of(outcome: &Outcome) -> Table {
    let mut table = Table::new(&[
        ">BROKER",
        ">CHECKED",
        ">DAMAGED SEGMENTS",
        ">REPAIRED OFFSETS",
    ]);
    for (broker, round) in &outcome.rounds {
        let repaired = outcome.repaired_offsets.get(broker);
        table.row([
            broker.to_string(),
            shown_bytes(round.done_bytes),
            round.doubted_segments.to_string(),
            repaired.map_or_else(|| "-".to_owned(), ToString::to_string),
        ]);
    }
    table
}

fn verdict(outcome: &Outcome) -> Result<(), Failure> {
    let failed = outcome.failed.iter();
    let mut problems: Vec<String> = failed
        .map(|(broker, why)| format!("broker {broker} was not checked, because it {why}"))
        .collect();
    if outcome.rounds.is_empty() && problems.is_empty() {
        problems.push("no broker supports scrubbing".to_owned());
    }
    if !outcome.survey.is_whole() {
        problems.push(
            "some damaged or lost records were not repaired; run klamm doctor for advice"
                .to_owned(),
        );
    }

    if problems.is_empty() {
        Ok(())
    } else {
        Err(Failure::new(problems.join("; ")))
    }
}
