//! The end of a move: `klamm migrate finish`, `compare` and `cancel`.

use std::time::Duration;

use clap::Args;
use klamm_exact::migration::{ComparisonProgress, Outlook, Switch, SwitchOptions, Verdict};
use klamm_operations::doctor::Report;
use klamm_operations::units::shown_bytes;
use serde_json::{Value, json};

use super::advice::gave_up;
use super::sides::Clusters;
use crate::commands::doctor;
use crate::terminal::count::counted;
use crate::terminal::failure::{Failure, note};
use crate::terminal::output::Output;
use crate::terminal::printable::printable;
use crate::terminal::progress_line::ProgressLine;
use crate::terminal::quantities::duration_or_seconds;
use crate::terminal::question::{Caution, listed};

/// Switch over: stop writes to the old cluster, copy the remaining records, compare both, and enable writes to the
/// new one
#[derive(Args, Debug)]
#[command(after_help = "\
Examples:
  # after the clients have stopped
  klamm migrate finish --from kafka:9092 --to klamm:9092")]
pub(super) struct Finish {
    /// Continue even if groups have members in the old cluster; anything that they consume there from now on is
    /// consumed again
    #[arg(long)]
    ignore_members: bool,

    /// Continue even if completed records would be redelivered to share groups
    #[arg(long)]
    allow_duplicates: bool,

    /// Continue even if topics whose names begin with __ stay behind in the old cluster
    #[arg(long)]
    allow_data_loss: bool,

    /// The timeout for each step, such as waiting for open transactions
    #[arg(long, value_name = "DURATION", default_value = "90s", value_parser = duration_or_seconds)]
    timeout: Duration,

    #[command(flatten)]
    caution: Caution,

    #[command(flatten)]
    compare: Compare,
}

/// Compare the old and the new cluster: every record, the groups' offsets, settings, ACLs, quotas and schemas
#[derive(Args, Debug)]
#[command(after_help = "\
Examples:
  klamm migrate compare --from kafka:9092 --to klamm:9092
  klamm migrate compare --from kafka:9092 --to klamm:9092 --last 1000")]
pub(super) struct Compare {
    /// Compare only the last N offsets of each partition
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(i64).range(1..))]
    last: Option<i64>,

    /// Print JSON
    #[arg(long)]
    json: bool,

    #[command(flatten)]
    clusters: Clusters,
}

impl Finish {
    pub(super) async fn run(&self, output: &mut Output) -> Result<(), Failure> {
        let clusters = &self.compare.clusters;
        let failure = |error| clusters.failure(error);
        let both = clusters.both(/* throttle */ None)?;
        let options = SwitchOptions {
            ignores_members: self.ignore_members,
            allows_duplicates: self.allow_duplicates,
            allows_data_loss: self.allow_data_loss,
            timeout: self.timeout,
            last: self.compare.last,
        };

        let switch = Switch::prepare(&both, options).await.map_err(failure)?;
        // This is false if an earlier run has handed the writes over, or has begun to. A dry run ends in `confirm` or
        // else in `announce`, which does nothing in a real run.
        let hands_over = switch.hands_over();
        if hands_over {
            self.caution.confirm(|| consequence(switch.outlook()))?;
        }
        self.caution.announce(|| {
            "The new cluster already accepts writes; any unfinished switchover will be completed."
                .to_owned()
        })?;

        // Before a handover, this also stops the writes to the old cluster and copies the rest.
        let compared = switch.compare(&mut progress()).await.map_err(failure)?;
        let verdict = compared.verdict();
        let shown = self.compare.show(verdict, output);
        // Neither cluster takes writes at this point of a handover, so `gave_up` adds how to continue or cancel.
        shown.map_err(|reason| if hands_over { gave_up(reason) } else { reason })?;
        // The promotion cannot be taken back, so the user sees the comparison first.
        if hands_over && verdict.differences.is_empty() {
            output.flush()?;
        }

        // This promotes the new cluster. It fails without doing so if the sides differ.
        compared.finish().await.map_err(failure)?;
        note("the new cluster now accepts writes; start the clients with its address");
        Ok(())
    }
}

fn consequence(outlook: &Outlook) -> String {
    let topics = counted(outlook.old.moved_topics().count() as u64, "topic");
    let (users, _) = outlook.old.users_to_create(Some(&outlook.new));
    let locked = if users.is_empty() {
        String::new()
    } else {
        format!(
            " These users cannot authenticate to the new cluster yet:{}",
            listed(users)
        )
    };
    format!(
        "The old cluster will stop accepting writes to {topics}, and the new one will accept them \
         instead.{locked}"
    )
}

/// Returns a watcher of a comparison that keeps a line of progress.
fn progress() -> impl FnMut(ComparisonProgress) {
    let mut line = ProgressLine::new(true);
    move |comparing| match comparing {
        ComparisonProgress::Records { done, total } => {
            line.show(|| format!("compared {done} of {total} partitions"))
        }
        ComparisonProgress::Definitions => line.clear(),
    }
}

impl Compare {
    pub(super) async fn run(&self, output: &mut Output) -> Result<(), Failure> {
        let failure = |error| self.clusters.failure(error);
        let both = self.clusters.both(None)?;

        let verdict = both
            .compare(self.last, &mut progress())
            .await
            .map_err(failure)?;
        self.show(&verdict, output)?;
        verdict.check().map_err(failure)
    }

    fn show(&self, verdict: &Verdict, output: &mut Output) -> Result<(), Failure> {
        if self.json {
            return output.json(&as_json(verdict));
        }

        // The output begins with what no move carries over: the logins, and the things that are not compared.
        let mut rest = Report::default();
        rest.findings = verdict.old.logins(Some(&verdict.new));
        rest.unchecked = verdict.old.uncompared();
        doctor::print(output, &rest)?;

        let records = &verdict.records;
        output.line(self.summary(verdict))?;
        if records.cleaned_batches > 0 {
            output.line(format!(
                "Batches that only one of the clusters has compacted or deleted so far: {}.",
                records.cleaned_batches
            ))?;
        }

        for (heading, items) in [
            (
                "Groups that have advanced in the new cluster",
                &records.advanced_groups,
            ),
            ("Groups that only the new cluster has", &records.own_groups),
            ("ACLs that only the new cluster has", &verdict.own_acls),
            ("Differences", &verdict.differences),
        ] {
            if !items.is_empty() {
                output.line(format!(
                    "{heading}:{}",
                    listed(items.iter().map(|item| printable(item)))
                ))?;
            }
        }
        if verdict.differences.is_empty() {
            output.line("The new cluster has all the compared data.")?;
        }
        Ok(())
    }

    fn summary(&self, verdict: &Verdict) -> String {
        let records = &verdict.records;
        let definitions = &verdict.old.definitions;
        let acls = definitions.acls.as_ref().map_or(0, |acls| acls.len());
        let quotas = definitions.quotas.as_ref().map_or(0, Vec::len);
        let subjects = definitions
            .schemas
            .as_ref()
            .map_or(0, |schemas| schemas.subjects.len());
        let extent = self
            .last
            .map(|count| format!(", the last {count} offsets of each partition"));

        format!(
            "Compared {} ({}{}) in {} of {}, {}, {}, {} and {}.",
            counted(records.records, "record"),
            shown_bytes(records.bytes),
            extent.unwrap_or_default(),
            counted(records.partitions, "partition"),
            counted(records.topics, "topic"),
            counted(records.groups, "group"),
            counted(acls as u64, "ACL"),
            counted(quotas as u64, "quota"),
            counted(subjects as u64, "subject"),
        )
    }
}

fn as_json(verdict: &Verdict) -> Value {
    let Verdict {
        old,
        new,
        records,
        differences,
        own_acls,
    } = verdict;
    json!({
        "topics": records.topics,
        "partitions": records.partitions,
        "records": records.records,
        "bytes": records.bytes,
        "cleaned_batches": records.cleaned_batches,
        "groups": records.groups,
        "advanced_groups": records.advanced_groups,
        "groups_only_in_new": records.own_groups,
        "differences": differences,
        "unchecked": old.uncompared(),
        "acls_only_in_new": own_acls,
        "users_without_password": old.users_to_create(Some(new)).0,
    })
}

pub(super) async fn cancel(clusters: &Clusters, output: &mut Output) -> Result<(), Failure> {
    let both = clusters.both(None)?;
    let lifted = both
        .cancel()
        .await
        .map_err(|error| clusters.failure(error))?;
    output.line(format!(
        "Unfenced {} in the old cluster.",
        counted(lifted.len() as u64, "topic")
    ))
}
