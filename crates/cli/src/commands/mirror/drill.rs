//! `klamm mirror drill`: practises a fail-over without changing anything.

use clap::Args;

use super::FileOptions;
use super::losses::{self, Tense};
use super::status::WatchedFlow;
use crate::terminal::count::counted;
use crate::terminal::failure::Failure;
use crate::terminal::output::Output;
use crate::terminal::printable::printable;

/// Simulate a failover without changing anything, and show what it would lose right now
#[derive(Args, Debug)]
#[command(after_help = "\
Examples:
  klamm mirror drill --config mm2.properties
  # for a scheduled check: exits with 1 on a problem or a larger loss
  klamm mirror drill --max-lost 1000 --json")]
pub(super) struct Drill {
    #[command(flatten)]
    file: FileOptions,

    /// Fail if a failover would lose more offsets than this, or if their number is unknown
    #[arg(long, value_name = "N")]
    max_lost: Option<u64>,

    /// Print JSON
    #[arg(long)]
    json: bool,
}

impl Drill {
    pub(super) async fn run(&self, output: &mut Output) -> Result<(), Failure> {
        let mut reports = Vec::new();
        for mut watched in WatchedFlow::all(&self.file)? {
            // The reverse direction of each flow is listed too. It has no report while it has no mirrored topics.
            let Some(mut report) = watched.report().await else {
                continue;
            };
            // Only an exact mirror, which keeps the source's offsets, is promoted in a fail-over. The rehearsal has
            // both clusters validate that promotion, and returns its obstacles.
            if report.status.is_exact {
                report
                    .status
                    .problems
                    .extend(watched.exact.rehearse().await?);
            }

            if !self.json {
                output.line(format!(
                    "{}: if the source failed now",
                    printable(&report.status.flow)
                ))?;
                output.line(losses::render(&report, Tense::Conditional))?;
            }
            reports.push(report);
        }

        if self.json {
            output.json(&reports.iter().map(losses::to_json).collect())?;
        }

        let problems: usize = reports
            .iter()
            .map(|report| report.status.problems.len())
            .sum();
        // The sum is `None` if the loss of any flow is unknown.
        let lost: Option<u64> = reports.iter().map(losses::lost).sum();
        match self.max_lost {
            _ if problems > 0 => Err(Failure::new(format!(
                "the drill found {}",
                counted(problems as u64, "problem")
            ))),
            Some(max) if lost.is_none_or(|lost| lost > max) => Err(Failure::new(format!(
                "a failover now could lose more offsets than --max-lost {max} allows"
            ))),
            _ => Ok(()),
        }
    }
}
