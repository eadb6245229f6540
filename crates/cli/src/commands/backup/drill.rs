//! `klamm backup drill`: a restore into a node that lives only as long as the command.

use klamm_backlog::time::shown_duration;
use klamm_backup::{DrillError, DrillOutcome, Error, Moment, Plan};
use klamm_embedded::Broker;
use klamm_log::disk::{Disk, RealDisk};
use klamm_operations::units::shown_bytes;
use serde_json::{Value, json};

use super::{StoreOptions, progress, restore, selection};
use crate::connection::Connection;
use crate::signals::asked_to_stop_or;
use crate::terminal::count::counted;
use crate::terminal::failure::{Context, Failure};
use crate::terminal::output::Output;
use crate::terminal::question::listed;

const EXAMPLES: &str = "\
The temporary node keeps its files under $TMPDIR and listens on loopback
without authentication until the command exits. Topics and group offsets are
restored, but users, ACLs and quotas are not.

Examples:
  klamm backup drill --from /mnt/backup
  TMPDIR=/mnt/scratch klamm backup drill --from /mnt/backup --topic orders";

#[derive(clap::Args, Debug)]
#[command(after_help = EXAMPLES)]
pub(super) struct Drill {
    /// The backup's directory or URL
    #[arg(long, value_name = "LOCATION")]
    from: String,

    /// Only this topic, or ^PATTERN; may be repeated
    #[arg(long, value_name = "TOPIC")]
    topic: Vec<String>,

    /// Exclude this topic, or ^PATTERN
    #[arg(long, value_name = "TOPIC")]
    exclude: Vec<String>,

    /// The number of the restore point to test [default: the newest]
    #[arg(long, value_name = "NUMBER")]
    point: Option<u64>,

    /// Print JSON
    #[arg(long)]
    json: bool,

    #[command(flatten)]
    store: StoreOptions,
}

impl Drill {
    pub(super) async fn run(&self) -> Result<(), Failure> {
        klamm_node::process::raise_open_files_limit();
        // The signals are taken before the node exists, so that its files are removed in any case.
        tokio::select! {
            biased;
            () = asked_to_stop_or(None) => Err(Failure::new("interrupted; the temporary node was removed")),
            outcome = self.drill() => outcome,
        }
    }

    async fn drill(&self) -> Result<(), Failure> {
        let selection = selection(&self.topic, &self.exclude)?;
        let moment = self.point.map(Moment::Point).unwrap_or_default();
        let store = self.store.open_existing(&self.from)?;

        let node = Broker::start_with(&[]).context(|| "the temporary node".to_owned())?;
        let servers = node.bootstrap_servers().to_owned();
        let admin = Connection::patient(Some(servers), None, Vec::new()).admin()?;

        let drill = klamm_backup::Drill::prepare(admin, store, selection, moment).await?;
        let mut output = Output::stdout();
        if !self.json {
            restore::show(drill.plan(), moment, &mut output)?;
        }

        let outcome = self.restore_and_compare(&drill).await?;
        if self.json {
            output.json(&as_json(drill.plan(), &outcome))?;
        } else {
            show(drill.plan(), &outcome, &mut output)?;
        }
        output.flush()?;
        judge(drill.plan(), &outcome)
    }

    async fn restore_and_compare(
        &self,
        drill: &klamm_backup::Drill,
    ) -> Result<DrillOutcome, Failure> {
        let folder = std::env::temp_dir();
        let free_bytes = RealDisk
            .space(&folder)
            .context(|| folder.display().to_string())?
            .usable_bytes;

        let outcome = drill.run(free_bytes, &progress()).await;
        if let Err(DrillError::Restore(Error::Damaged { object, .. })) = &outcome {
            self.store
                .note_damage(&self.from, [object.clone()].into(), false)
                .await;
        }

        outcome.map_err(|error| match error {
            DrillError::Tier => Failure::new(error.to_string()),
            DrillError::Obstacles(reasons) => Failure::new(format!("a restore would be refused:{}", listed(reasons))),
            DrillError::NoRoom(needed) => Failure::new(format!(
                "the topics need {} of disk space, and {} has {} free; set TMPDIR to a larger volume, or choose \
                 topics with --topic",
                shown_bytes(needed),
                folder.display(),
                shown_bytes(free_bytes)
            )),
            DrillError::Restore(error) | DrillError::Comparison(error) => error.into(),
        })
    }
}

fn show(plan: &Plan, outcome: &DrillOutcome, output: &mut Output) -> Result<(), Failure> {
    let ms = outcome.duration.as_millis().max(1) as u64;
    output.line(format!(
        "Restored {} with {} in {}, at {}/s. A real restore from this machine takes at least as long.",
        counted(plan.topics.len() as u64, "topic"),
        shown_bytes(outcome.bytes),
        shown_duration(ms as i64),
        shown_bytes(outcome.bytes.saturating_mul(1000) / ms),
    ))?;

    let comparison = &outcome.comparison;
    if comparison.differences.is_empty() {
        output.line(format!(
            "Read back {} and {}, and they match the backup.",
            counted(comparison.records, "record"),
            counted(plan.groups.len() as u64, "group")
        ))?;
    }
    Ok(())
}

fn as_json(plan: &Plan, outcome: &DrillOutcome) -> Value {
    json!({
        "point": plan.point.map(|(number, _)| number),
        "whole": plan.is_whole,
        "topics": Vec::from_iter(plan.topics.iter().map(|topic| &topic.name)),
        "groups": plan.groups,
        "bytes": outcome.bytes,
        "duration_ms": outcome.duration.as_millis() as u64,
        "records": outcome.comparison.records,
        "differences": outcome.comparison.differences,
        "warnings": plan.warnings,
    })
}

/// Fails unless the outcome is flawless.
fn judge(plan: &Plan, outcome: &DrillOutcome) -> Result<(), Failure> {
    let differences = &outcome.comparison.differences;
    if !differences.is_empty() {
        return Err(Failure::new(format!(
            "the restored node differs from the backup:{}",
            listed(differences)
        )));
    }
    if !plan.is_whole {
        return Err(Failure::new(
            "the restore point is incomplete; the warnings show what is missing",
        ));
    }
    Ok(())
}
