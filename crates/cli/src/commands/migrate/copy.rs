//! `klamm migrate` without a subcommand: the plan of a move, and the copying.
//!
//! A move mirrors the old cluster's topics into the new one, until `klamm migrate finish` hands the writes over.

use std::ops::ControlFlow;

use klamm_exact::migration::{CopyPhase, End, Progress};
use klamm_operations::definitions::Plan;

use super::Migrate;
use super::check::summary;
use crate::commands::doctor;
use crate::signals;
use crate::terminal::count::counted;
use crate::terminal::failure::{Failure, note};
use crate::terminal::output::Output;
use crate::terminal::printable::printable;
use crate::terminal::progress_line::ProgressLine;
use crate::terminal::question::listed;

const NEXT: &str = "Next: stop the clients, and run `klamm migrate finish` with the same clusters.";

impl Migrate {
    pub(super) async fn plan_and_copy(&self, output: &mut Output) -> Result<(), Failure> {
        let failure = |error| self.clusters.failure(error);
        let both = self.clusters.both(self.throttle)?;

        // The outlook has a report of what would not work after the move, and a plan for the new cluster's settings,
        // ACLs, quotas and schemas. The report is printed first, since it may explain why copying is refused.
        let outlook = both.outlook().await.map_err(failure)?;
        output.line(format!("{}\n", summary(&outlook.old)))?;
        doctor::print(output, &outlook.report)?;
        both.check_copyable(&outlook).await.map_err(failure)?;

        show_plan(&outlook.plan, output)?;
        if !self.execute {
            return output.line(
                "Nothing was changed; add --execute to copy. Copying does not change the old cluster.",
            );
        }
        output.flush()?;

        let irreversible = &outlook.plan.irreversible;
        if !irreversible.is_empty() {
            self.consent.confirm(|| {
                format!(
                    "These changes to the new cluster cannot be undone:{}",
                    listed(irreversible)
                )
            })?;
        }

        // This carries the plan out. The records are copied only while `self.copy` runs.
        let copying = both.begin_copying(&outlook).await.map_err(failure)?;
        tokio::select! {
            biased;
            _ = signals::server_asked_to_stop() => {
                // With `--once`, a success means that the copies have caught up. Without it, a signal is a normal end.
                if self.once {
                    Err(Failure::new(
                        "stopped before the copies had caught up; run the same command to resume",
                    ))
                } else {
                    output.line("Stopped; run the same command to resume.")
                }
            }
            outcome = self.copy(&copying, output) => outcome,
        }
    }

    /// Shows the progress until the move is finished, or with `--once` until it has caught up.
    async fn copy(&self, copying: &CopyPhase<'_>, output: &mut Output) -> Result<(), Failure> {
        let mut line = ProgressLine::new(/* is_quiet_terminal */ true);
        // The callback cannot return a failure, so it leaves one here and breaks.
        let mut printed = Ok(());
        let mut show = |progress: Progress<'_>| {
            match progress {
                Progress::Problems(problems) => {
                    line.clear();
                    for problem in problems {
                        note(problem);
                    }
                }
                Progress::Lag { topics, offsets } => {
                    let topics = counted(topics as u64, "topic");
                    line.show(|| format!("copying {topics}: {offsets} offsets are left"));
                }
                // The copies are close to their ends, so the line of the lag goes.
                Progress::Close => line.clear(),
                Progress::CaughtUp => {
                    printed = self.show_caught_up(output);
                    if self.once || printed.is_err() {
                        return ControlFlow::Break(());
                    }
                }
            }
            ControlFlow::Continue(())
        };

        // With `--once`, problems that last for a minute are a failure. `End::Left` means that `show` has broken off.
        let end = copying.run(self.once, &mut show).await;
        line.clear();
        match end.map_err(|error| self.clusters.failure(error))? {
            End::Finished => output.line("The migration is finished, so copying has stopped."),
            End::Left => printed,
        }
    }

    fn show_caught_up(&self, output: &mut Output) -> Result<(), Failure> {
        let further = if self.once {
            ""
        } else {
            ", and are being kept up to date"
        };
        output.line(format!("The copies have caught up{further}. {NEXT}"))?;
        output.flush()
    }
}

fn show_plan(plan: &Plan, output: &mut Output) -> Result<(), Failure> {
    output.line(
        "The topics are copied with their settings, offsets and groups. The new cluster also gets:",
    )?;
    for change in &plan.changes {
        output.line(format!("  {}", printable(&change.to_string())))?;
    }
    if plan.changes.is_empty() {
        output.line("  nothing")?;
    }
    Ok(())
}
