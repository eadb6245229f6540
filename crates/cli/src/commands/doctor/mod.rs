//! `klamm doctor`.

mod bundle;

use std::path::PathBuf;
use std::time::Duration;

use clap::Args;
use clap::builder::PossibleValuesParser;
use klamm_backlog::time::parse_duration;
use klamm_operations::doctor::{self, Finding, Options, Report, Severity};
use serde_json::{Value, json};

use crate::commands::connect::Api;
use crate::commands::registry::RegistryAddress;
use crate::connection::Connection;
use crate::runtime::noting_delay;
use crate::terminal::count::counted;
use crate::terminal::failure::Failure;
use crate::terminal::output::Output;
use crate::terminal::printable::printable;
use crate::terminal::rights;

/// The maximum number of lines of one fix in the text output.
const MEND_LINES_MAX: usize = 8;

const EXAMPLES: &str = "\
The exit code is 1 if a finding is critical or a warning.

Examples:
  klamm doctor
  # watch disks and groups for a while; Apache Kafka keeps no history of them
  klamm doctor --sample 1m
  klamm doctor --max-lag 30s --skip single-replica --json
  # collect the cluster's state for a bug report
  klamm doctor --bundle";

/// Find problems and risks, with the commands that fix them
#[derive(Args, Debug)]
#[command(after_help = EXAMPLES)]
pub(crate) struct Doctor {
    /// Report a group as lagging if its oldest unconsumed record is older than this [default: 5m]
    #[arg(long, value_name = "DURATION", value_parser = parse_duration)]
    max_lag: Option<i64>,

    /// Report transactions that have been open for longer than this [default: 15m]
    #[arg(long, value_name = "DURATION", value_parser = parse_duration)]
    max_transaction: Option<i64>,

    /// Watch disk growth and group membership for this long
    #[arg(long, value_name = "DURATION", value_parser = parse_duration)]
    sample: Option<i64>,

    /// Comma-separated checks to skip; each finding shows its check's name in brackets
    #[arg(long, value_name = "CHECK", value_delimiter = ',', value_parser = PossibleValuesParser::new(doctor::checks()), hide_possible_values = true)]
    skip: Vec<String>,

    /// Also write an archive for a bug report, without secrets or records [default: klamm-bundle.tar.gz]
    #[arg(long, value_name = "FILE", num_args = 0..=1, default_missing_value = "klamm-bundle.tar.gz")]
    bundle: Option<PathBuf>,

    /// Print JSON
    #[arg(long)]
    json: bool,

    #[command(flatten)]
    connection: Connection,
}

impl Doctor {
    pub(crate) async fn run(&self) -> Result<(), Failure> {
        let admin = self.connection.admin()?;
        let mut options = Options::default();
        options.lag_ms_max = self.max_lag.unwrap_or(options.lag_ms_max);
        options.transaction_ms_max = self.max_transaction.unwrap_or(options.transaction_ms_max);
        options.sample = Duration::from_millis(self.sample.unwrap_or(0).unsigned_abs());

        let mut report =
            noting_delay(async { Ok(doctor::examine(&admin, &options).await?) }).await?;
        let cluster = &self.connection;
        let (registry, worker) =
            tokio::join!(RegistryAddress::outage(cluster), Api::outage(cluster));
        report
            .findings
            .extend(registry.as_deref().map(doctor::judge_registry));
        report
            .findings
            .extend(worker.as_deref().map(doctor::judge_connect));
        report.findings.sort_by_key(|finding| finding.severity);

        if let Some(path) = &self.bundle {
            noting_delay(bundle::write(&admin, &report, path)).await?;
        }
        report
            .findings
            .retain(|finding| !self.skip.iter().any(|check| check == finding.check));
        show(
            &report,
            self.json,
            "No problems were found in what was checked.",
        )?;

        match report
            .findings
            .iter()
            .filter(|finding| finding.severity != Severity::Notice)
            .count()
        {
            0 => Ok(()),
            count => Err(Failure::new(format!(
                "found {} to address",
                counted(count as u64, "finding")
            ))),
        }
    }
}

fn show(report: &Report, is_json: bool, all_well: &str) -> Result<(), Failure> {
    let mut output = Output::stdout();
    if is_json {
        output.json(&as_json(report))?;
    } else {
        print(&mut output, report)?;
        if report
            .findings
            .iter()
            .all(|finding| finding.severity == Severity::Notice)
        {
            output.line(all_well)?;
        }
    }
    output.flush()
}

/// Prints each finding as a paragraph, and then the subjects that were left out.
pub(crate) fn print(output: &mut Output, report: &Report) -> Result<(), Failure> {
    for Finding {
        severity,
        check,
        what,
        why,
        mend,
        ..
    } in &report.findings
    {
        output.line(format!(
            "{}: {} [{check}]",
            severity.name(),
            printable(what)
        ))?;
        output.line(format!("  {}", printable(why)))?;

        // `mend` has the commands and steps that fix the finding.
        for line in mend.iter().take(MEND_LINES_MAX) {
            output.line(format!("    {}", printable(line)))?;
        }
        if mend.len() > MEND_LINES_MAX {
            output.line(format!(
                "    # --json has {} more",
                mend.len() - MEND_LINES_MAX
            ))?;
        }
        output.line("")?;
    }

    // If a subject was left out after a refusal, `named_in` adds the right that the user lacks.
    for subject in &report.unchecked {
        output.line(format!(
            "not checked: {}",
            printable(&rights::named_in(subject))
        ))?;
    }
    Ok(())
}

pub(crate) fn as_json(report: &Report) -> Value {
    let finding = |finding: &Finding| {
        json!({
            "severity": finding.severity.name(),
            "check": finding.check,
            "what": finding.what,
            "why": finding.why,
            "mend": finding.mend,
        })
    };
    json!({
        "findings": report.findings.iter().map(finding).collect::<Value>(),
        "unchecked": report.unchecked,
    })
}
