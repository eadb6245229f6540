//! The plan of a move, and its long step: copying while the clients go on with the old cluster.

use std::convert::Infallible;
use std::time::Duration;

use klamm_exact::Report;
use tokio::time::{Instant, sleep};

use super::Migrate;
use super::check::{refuse_if_forbidden, summary};
use super::sides::Move;
use crate::commands::doctor;
use crate::signals;
use crate::terminal::count::counted;
use crate::terminal::failure::{Failure, note};
use crate::terminal::output::Output;
use crate::terminal::printable::printable;
use crate::terminal::progress_line::ProgressLine;
use crate::terminal::question::listed;

const LOOK: Duration = Duration::from_secs(1);
const DEFINITIONS_INTERVAL: Duration = Duration::from_secs(30);
/// A copy under load never reaches the end, so one that is this close has caught up.
const CLOSE_MS: i64 = 2_000;
/// A start brings problems that pass, such as a copy without a leader.
const PROBLEM_PATIENCE: Duration = Duration::from_secs(10);
/// With `--once`, a move gives up when problems last this long.
const GIVING_UP: Duration = Duration::from_secs(60);

const NEXT: &str = "Next: stop the clients, and run `klamm migrate finish` with the same clusters.";

impl Migrate {
    pub(super) async fn plan_and_copy(&self, output: &mut Output) -> Result<(), Failure> {
        let both = self.clusters.both(self.throttle)?;
        let (old, new) = both.inventories().await?;
        let (report, plan) = (old.check(Some(&new)), both.plan(&old, &new, true).await?);
        output.line(format!("{}\n", summary(&old)))?;
        doctor::print(output, &report)?;
        refuse_if_forbidden(&report, &plan.obstacles)?;
        if is_finished(&both).await? {
            return Err(Failure::new(
                "the move is finished already; `klamm migrate compare` compares both sides",
            ));
        }
        both.refuse_outdated_copies().await?;
        output.line("The topics are copied with their settings, offsets and groups. Beside them the new cluster gets:")?;
        plan.changes
            .iter()
            .try_for_each(|change| output.line(format!("  {}", printable(&change.to_string()))))?;
        if plan.changes.is_empty() {
            output.line("  nothing")?;
        }
        if !self.execute {
            return output.line(
                "Nothing was changed; add --execute to copy. That only reads the old cluster.",
            );
        }
        output.flush()?;
        if !plan.irreversible.is_empty() {
            self.consent.confirm(|| {
                format!(
                    "In the new cluster, this cannot be taken back:{}",
                    listed(&plan.irreversible)
                )
            })?;
        }
        let continues = !both.mirror.roles().await?.is_empty();
        // The ACLs guard the copies from their first record on.
        both.copy_definitions(false, &plan.changes).await?;
        tokio::select! {
            biased;
            _ = signals::server_asked_to_stop() => match self.once {
                true => Err(Failure::new("stopped before the copies had caught up; the same command continues")),
                false => output.line("Stopped; the same command continues."),
            },
            outcome = self.watch(&both, continues, output) => outcome,
            never = both.mirror.run() => match never {},
            never = follow_definitions(&both) => match never {},
        }
    }

    /// Shows the progress until the move is finished, or with `--once` until it has caught up.
    async fn watch(
        &self,
        both: &Move,
        continues: bool,
        output: &mut Output,
    ) -> Result<(), Failure> {
        let (mut line, mut was_close) = (ProgressLine::new(true), false);
        // An earlier run may have left copies that have missed deletions since. That shows once they have caught up.
        let mut may_be_stale = continues;
        let (mut well_at, mut told) = (Instant::now(), Vec::new());
        loop {
            sleep(if was_close { LOOK * 3 } else { LOOK }).await;
            if is_finished(both).await.unwrap_or(false) {
                line.clear();
                return output.line("The move is finished, so copying has ended.");
            }
            let report = both.mirror.report().await;
            let problems = report
                .as_ref()
                .map_or_else(|error| vec![error.to_string()], |it| problems(both, it));
            if problems.is_empty() {
                (well_at, told) = (Instant::now(), Vec::new());
            } else if self.once && well_at.elapsed() > GIVING_UP {
                return Err(Failure::new(format!(
                    "the copies do not catch up:{}",
                    listed(problems)
                )));
            } else if well_at.elapsed() > PROBLEM_PATIENCE && problems != told {
                line.clear();
                problems.iter().for_each(|problem| note(problem));
                told.clone_from(&problems);
            }
            let Ok(report) = report else { continue };
            let left: i64 = report
                .status
                .topics
                .iter()
                .filter_map(|topic| topic.lag_records)
                .sum();
            line.show(|| {
                format!(
                    "copying {}: {left} offsets are left",
                    counted(report.status.topics.len() as u64, "topic")
                )
            });
            if !was_close && problems.is_empty() && is_close(&report) {
                line.clear();
                if std::mem::take(&mut may_be_stale) {
                    let stale = both.mirror.stale_topics().await?;
                    if !stale.is_empty() {
                        both.copy_again(&stale, PROBLEM_PATIENCE).await?;
                        continue;
                    }
                }
                output.line(format!(
                    "The copies have caught up{}. {NEXT}",
                    if self.once { "" } else { ", and are kept so" }
                ))?;
                output.flush()?;
                was_close = true;
                if self.once {
                    return Ok(());
                }
            }
        }
    }
}

async fn follow_definitions(both: &Move) -> Infallible {
    loop {
        sleep(DEFINITIONS_INTERVAL).await;
        if let Err(failure) = both.copy_definitions(false, &[]).await {
            note(&failure.to_string());
        }
    }
}

/// Whether the new cluster has copies, and all of them take writes.
pub(super) async fn is_finished(both: &Move) -> Result<bool, Failure> {
    let roles = both.mirror.roles().await?;
    Ok(!roles.is_empty() && !roles.iter().any(|role| role.is_mirrored()))
}

/// Returns the mirror's problems, and each topic that it is meant to copy and does not.
fn problems(both: &Move, report: &Report) -> Vec<String> {
    let skipped = report
        .status
        .skipped
        .iter()
        .filter(|it| it.kind == "topic" && both.mirror.flow().topics.allows(&it.name));
    skipped
        .map(|it| format!("topic {}: {}", it.name, it.reason))
        .chain(report.status.problems.iter().cloned())
        .collect()
}

fn is_close(report: &Report) -> bool {
    let topics = &report.status.topics;
    topics
        .iter()
        .all(|it| it.lag_records == Some(0) || it.lag_ms.is_some_and(|ms| ms < CLOSE_MS))
        && report
            .status
            .groups
            .iter()
            .all(|group| group.state != "not copied yet")
}
