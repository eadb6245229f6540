//! `klamm database verify`.
//!
//! A copy is a source connector that captures a database into topics, with up to two sinks: SQL and Iceberg.

mod comparison;
mod repair;
mod shown;

use std::path::Path;
use std::time::Duration;

use clap::{Args, ValueEnum};
use klamm_backlog::time;
use klamm_operations::databases::{DatabaseCopy, Password, Role};
use klamm_verify::{Finding, Login, Options, Verdict, default_targets};

use super::{changes, worker};
use crate::commands::connect::Api;
use crate::connection::Connection;
use crate::terminal::count::counted;
use crate::terminal::failure::Failure;
use crate::terminal::output::{Output, outlive_reader};
use crate::terminal::question::Consent;

const EXAMPLES: &str = "\
Examples:
  klamm database verify shop
  klamm database verify shop public.orders --target iceberg --repair
  # where the worker hides the passwords, or reaches the databases by other names
  klamm database verify shop --from postgresql://ann@localhost/shop --from-password-file ann.txt \\
    --to-password-variable BOB

The exit code is 1 if a table differs, is behind, or could not be compared.";

/// Compare a database copy with its source value by value, and list the rows that differ
#[derive(Args, Debug)]
#[command(after_help = EXAMPLES)]
pub(crate) struct Verify {
    /// The name of the database copy
    name: String,

    /// Tables as SCHEMA.TABLE [default: all]
    tables: Vec<String>,

    /// Compare only this target [default: all SQL and Iceberg targets, or the copy's topics if it has none]
    #[arg(long)]
    target: Option<Target>,

    /// Copy the differing rows again, and compare their tables once more
    #[arg(long)]
    repair: bool,

    /// With --repair, only compare, and repair nothing
    #[arg(long)]
    dry_run: bool,

    /// How long to wait for the copy to catch up with the source
    #[arg(long, value_name = "DURATION", default_value = "5m", value_parser = time::parse_duration)]
    wait: i64,

    /// Connect to the source at this URL [default: the URL that the connector uses]
    #[arg(long, value_name = "URL")]
    from: Option<String>,

    /// Connect to the SQL target at this URL [default: the URL that the connector uses]
    #[arg(long, value_name = "URL")]
    to: Option<String>,

    /// A file with the source's password
    #[arg(long, value_name = "FILE")]
    from_password_file: Option<String>,

    /// An environment variable with the source's password
    #[arg(long, value_name = "NAME", conflicts_with = "from_password_file")]
    from_password_variable: Option<String>,

    /// A file with the password of the SQL target
    #[arg(long, value_name = "FILE")]
    to_password_file: Option<String>,

    /// An environment variable with the password of the SQL target
    #[arg(long, value_name = "NAME", conflicts_with = "to_password_file")]
    to_password_variable: Option<String>,

    /// Print JSON
    #[arg(long)]
    json: bool,

    #[command(flatten)]
    consent: Consent,

    #[command(flatten)]
    api: Api,

    #[command(flatten)]
    connection: Connection,
}

#[derive(Clone, Copy, Debug, PartialEq, ValueEnum)]
enum Target {
    Sql,
    Iceberg,
    Topics,
}

/// The purpose of a comparison.
#[derive(Clone, Copy, PartialEq)]
enum Pass {
    First,
    /// It gives a repair time to arrive.
    AfterRepair,
    /// It only waits until a rebuild has removed the extra rows, and is not shown.
    DuringRebuild,
    AfterRebuild,
}

impl Verify {
    pub(super) async fn run(&self, output: &mut Output) -> Result<(), Failure> {
        // The exit code is the verdict, so a reader that leaves early must not turn it into a success.
        outlive_reader();
        let copy =
            worker::find_started(&self.api, &self.name, self.options(Pass::First).patience).await?;
        let tables = worker::chosen_tables(&copy, &self.tables)?;

        let mut findings = Vec::new();
        for role in self.roles(&copy)? {
            findings.extend(
                self.compare(&copy, role, &tables, Pass::First, output)
                    .await?,
            );
        }
        if self.repair && !self.dry_run {
            // The findings of the repaired tables are replaced by those of a new comparison.
            self.repair(&mut findings, output).await?;
        }
        // Without `--json`, `compare` has printed each finding already.
        if self.json {
            output.json(&findings.iter().map(shown::as_json).collect())?;
        }

        let unequal = findings
            .iter()
            .filter(|finding| finding.report.verdict != Verdict::Equal);
        let advice = match unequal.clone().any(Finding::differs) {
            true if !self.repair => "; --repair copies the rows that differ again",
            _ => "",
        };
        match unequal.count() {
            0 => Ok(()),
            count => Err(Failure::new(format!(
                "{count} of {} did not confirm a match{advice}",
                counted(findings.len() as u64, "comparison")
            ))),
        }
    }

    /// Returns the connectors whose output is compared. The output of the source is the topics.
    fn roles(&self, copy: &DatabaseCopy) -> Result<Vec<Role>, Failure> {
        let role = match self.target {
            None => return Ok(default_targets(copy)),
            Some(Target::Topics) => return Ok(vec![Role::Source]),
            Some(Target::Sql) => Role::Sql,
            Some(Target::Iceberg) => Role::Iceberg,
        };
        if copy.sinks().all(|(sink, _)| sink != role) {
            let message = format!("copy {} has no {} target", self.name, role.word());
            return Err(Failure::new(message));
        }
        Ok(vec![role])
    }

    fn options(&self, pass: Pass) -> Options {
        Options {
            patience: Duration::from_millis(self.wait.max(0).unsigned_abs()),
            awaits_repair: matches!(pass, Pass::AfterRepair | Pass::DuringRebuild),
        }
    }

    fn source_login(&self) -> Result<Login, Failure> {
        login(
            &self.from,
            &self.from_password_file,
            &self.from_password_variable,
        )
    }

    fn target_login(&self) -> Result<Login, Failure> {
        login(&self.to, &self.to_password_file, &self.to_password_variable)
    }
}

fn login(
    url: &Option<String>,
    file: &Option<String>,
    variable: &Option<String>,
) -> Result<Login, Failure> {
    let place = file.clone().map(Password::File);
    let place = place.or(variable.clone().map(Password::Variable));
    let password = place.map(|place| changes::password(&place, Path::new("")));
    Ok(Login {
        url: url.clone(),
        password: password.transpose().map_err(Failure::usage)?,
    })
}
