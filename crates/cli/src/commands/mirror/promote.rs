//! `klamm mirror promote`: makes the copies of an exact mirror writable.
//!
//! An exact mirror keeps the source's topic names and offsets, and its topics on the target are called copies. Each
//! flow has a way back in the other direction, which the file does not enable.

use std::sync::Arc;
use std::time::Duration;

use clap::Args;
use klamm_exact::{Mirror, MirrorRole, Promotion, Report};

use super::FileOptions;
use super::losses::{self, Tense};
use crate::terminal::count::counted;
use crate::terminal::failure::{Failure, note};
use crate::terminal::output::Output;
use crate::terminal::printable::printable;
use crate::terminal::quantities::duration_or_seconds;
use crate::terminal::question::{Caution, listed};

/// Fail over to a mirror created with --exact: stop writes to the source, copy the remaining records, and make the
/// copies writable
#[derive(Args, Debug)]
#[command(after_help = "\
Examples:
  # planned failover: nothing is lost, and the old source becomes the mirror
  klamm mirror promote --config mm2.properties --reverse
  # the source is gone
  klamm mirror promote --force --reverse
  # back to cluster A, one topic only
  klamm mirror promote --clusters A --set 'A->B.topics=orders' --reverse")]
pub(super) struct Promote {
    #[command(flatten)]
    caution: Caution,

    #[command(flatten)]
    file: FileOptions,

    /// Promote even if the source is unreachable or cannot be copied completely; records that were not copied are lost
    #[arg(long)]
    force: bool,

    /// Promote even if acknowledged records would be redelivered to share groups
    #[arg(long)]
    allow_duplicates: bool,

    /// Make the old source a mirror of the new one; records that exist only there are saved to a topic
    #[arg(long)]
    reverse: bool,

    /// Let the source accept writes again after a failed promotion
    #[arg(long, conflicts_with_all = ["force", "reverse", "json", "dry_run"])]
    cancel: bool,

    /// The timeout for each step, such as waiting for open transactions [default: 90s, with --force 15s]
    #[arg(long, value_name = "DURATION", value_parser = duration_or_seconds)]
    timeout: Option<Duration>,

    /// Print JSON
    #[arg(long)]
    json: bool,
}

impl Promote {
    pub(super) async fn run(&self, output: &mut Output) -> Result<(), Failure> {
        let mut reports = Vec::new();
        let mut problems = Vec::new();
        let mirrors = self.chosen().await?;
        if !self.force && !self.cancel && !self.allow_duplicates {
            for mirror in &mirrors {
                check_repeats(mirror).await?;
            }
        }
        self.caution.announce(|| {
            Vec::from_iter(mirrors.iter().map(|mirror| self.consequence(mirror))).join("\n")
        })?;

        for mirror in mirrors {
            if self.cancel {
                let topics = counted(mirror.cancel_promotion().await?.len() as u64, "topic");
                output.line(format!(
                    "Unfenced {topics} in cluster {}.",
                    printable(&mirror.flow().source)
                ))?;
                continue;
            }

            let report = self.promote(&mirror).await?;
            if !self.json {
                output.bytes(self.render(&mirror, &report).as_bytes())?;
            }
            reports.push(losses::to_json(&report));
            problems.extend(report.problems_except_groups_ahead());
        }

        if self.json {
            output.json(&reports.into())?;
        }

        // A forced promotion has accepted whatever could not be copied.
        if !self.force && !problems.is_empty() {
            output.flush()?;
            return Err(Failure::new(format!(
                "the target is promoted and accepts writes, but resolve these problems before you start the clients:{}",
                listed(problems)
            )));
        }
        Ok(())
    }

    /// Returns the flows with copies to promote. The way back has to be named, so that a repeated command
    /// does not fail back.
    async fn chosen(&self) -> Result<Vec<Arc<Mirror>>, Failure> {
        let mut mirrors = self.file.exact_mirrors()?;
        mirrors.retain(|mirror| mirror.is_enabled() || !self.file.clusters.is_empty());
        // `exact_mirrors` fails rather than return no mirror, and each way back comes with its enabled flow.
        let target = mirrors[0].flow().target.clone();
        if mirrors.iter().any(|mirror| mirror.flow().target != target) {
            return Err(Failure::usage(
                "the flows have several targets; specify the one to promote with --clusters",
            ));
        }

        let mut chosen = Vec::new();
        let mut has_promoted = false;
        for mirror in mirrors {
            // Each topic that is or was a copy has a role. So if there are roles and no flow is chosen, all were
            // promoted. With `--reverse`, a promoted topic still has to be reversed.
            let roles = mirror.roles().await?;
            has_promoted |= !roles.is_empty();
            if roles
                .iter()
                .any(|role| role.is_mirrored() || self.reverse && *role == MirrorRole::Promoted)
            {
                chosen.push(mirror);
            }
        }

        match (chosen.is_empty(), has_promoted) {
            (false, _) => Ok(chosen),
            (true, true) => Err(Failure::new(format!(
                "cluster {target} is already promoted; to fail back, specify the other cluster with --clusters"
            ))),
            (true, false) => Err(Failure::new(format!(
                "cluster {target} has no mirrored topics to promote; `klamm mirror --exact` creates them"
            ))),
        }
    }

    fn consequence(&self, mirror: &Mirror) -> String {
        let source = &mirror.flow().source;
        let target = &mirror.flow().target;
        let loss = if self.force {
            " Records that have not been copied yet will be lost."
        } else {
            ""
        };
        format!(
            "Cluster {source} will stop accepting writes, and cluster {target} will accept them \
             instead.{loss}"
        )
    }

    async fn promote(&self, mirror: &Arc<Mirror>) -> Result<Report, Failure> {
        let default = Duration::from_secs(if self.force { 15 } else { 90 });
        let timeout = self.timeout.unwrap_or(default);
        self.caution.confirm(|| self.consequence(mirror))?;

        note(&format!(
            "promoting {}; each step is tried for up to {} s",
            mirror.flow(),
            timeout.as_secs_f64()
        ));
        let promoted = mirror
            .promote(Promotion {
                force: self.force,
                reverse: self.reverse,
                timeout,
            })
            .await;

        let advice = if self.force {
            "run the command again to continue"
        } else {
            "try again, or add --force to accept the loss that `klamm mirror drill` shows; --cancel lets a fenced \
             source accept writes again"
        };
        promoted.map_err(|error| {
            Failure::new(format!(
                "{} is not promoted: {error}\n{advice}",
                mirror.flow()
            ))
        })
    }

    fn render(&self, mirror: &Mirror, report: &Report) -> String {
        let source = printable(&mirror.flow().source);
        let target = printable(&mirror.flow().target);
        let topics = counted(report.status.topics.len() as u64, "topic");
        let mut text =
            format!("Promoted {topics} in cluster {target}. Restart clients with its address.\n");
        text += &if report.is_source_fenced {
            format!("Cluster {source} is fenced.\n")
        } else {
            format!(
                "Cluster {source} is NOT fenced. Keep `klamm mirror --exact` running: it will stop {source} from \
                 accepting writes as soon as it can.\n"
            )
        };

        if self.reverse {
            text += &format!(
                "A running `klamm mirror --exact` then copies from {target} to {source}.\n"
            );
        }
        text + &losses::render(report, Tense::Past)
    }
}

/// Fails if a promotion is known to deliver finished records of share groups again.
async fn check_repeats(mirror: &Mirror) -> Result<(), Failure> {
    // The promotion retries a cluster that does not respond, and reports it.
    let report = mirror.report().await.unwrap_or_default();
    if report.unavoidable_repeats.is_empty() {
        return Ok(());
    }

    let groups = report.unavoidable_repeats.iter();
    Err(Failure::new(format!(
        "{} is not promoted, because these share groups would receive acknowledged records again; stop the producers \
         and let the groups process all their records, or add --allow-duplicates:{}",
        mirror.flow(),
        listed(groups.map(|(group, count)| format!("{group}: up to {count}")))
    )))
}
