//! The end of a move: the comparison of both sides, and the switch to the new cluster.
//!
//! The comparison comes between the fence and the promotion. Neither side changes then, and a difference can still be
//! answered with `klamm migrate cancel`.

use std::time::Duration;

use clap::Args;
use klamm_exact::{AHEAD, MirrorRole, Promotion};
use klamm_operations::definitions::Change;
use klamm_operations::doctor::Report;
use klamm_operations::migration::Inventory;
use klamm_operations::units::shown_bytes;
use serde_json::json;

use super::check::refuse_if_forbidden;
use super::copy::is_finished;
use super::sides::{Clusters, Move};
use crate::commands::doctor;
use crate::terminal::count::counted;
use crate::terminal::failure::{Failure, note};
use crate::terminal::output::Output;
use crate::terminal::printable::printable;
use crate::terminal::progress_line::ProgressLine;
use crate::terminal::question::{Consent, listed};

const GIVING_UP_ADVICE: &str = "run the command again to continue; `klamm migrate cancel` lets the old cluster take writes again";

/// How often definitions are read again, because a broker may show a change a moment late.
const LOOKS: u32 = 4;
const LOOK: Duration = Duration::from_millis(500);

/// Switch over: stop the writes to the old cluster, copy the rest, compare both, and open the new one
#[derive(Args, Debug)]
#[command(after_help = "\
Examples:
  # after the clients have stopped
  klamm migrate finish --from kafka:9092 --to klamm:9092")]
pub(super) struct Finish {
    /// Go on although groups have members in the old cluster; they read again what they commit from now on
    #[arg(long)]
    ignore_members: bool,

    /// How long each step is tried, such as the wait for open transactions
    #[arg(long, value_name = "SECONDS", default_value_t = 90)]
    timeout: u32,

    #[command(flatten)]
    consent: Consent,

    #[command(flatten)]
    compare: Compare,
}

/// Compare both sides: every record, the groups' offsets, settings, ACLs, quotas and schemas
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
        let both = self.compare.clusters.both(None)?;
        let (old, new) = both.inventories().await?;
        let plan = both.plan(&old, &new, true).await?;
        refuse_if_forbidden(&old.check(Some(&new)), &plan.obstacles)?;
        let roles = both.mirror.roles().await?;
        if is_finished(&both).await? {
            // The new cluster is in use, and what it lacks may have been deleted there on purpose.
            self.compare
                .compare(&both, false, Vec::new(), output)
                .await?;
        } else if roles
            .iter()
            .any(|role| !matches!(role, MirrorRole::Copy | MirrorRole::Truncating))
        {
            // An earlier run was interrupted after its comparison, and there is no way back any more.
            self.promote(&both).await?;
            self.compare
                .compare(&both, true, Vec::new(), output)
                .await?;
        } else {
            if roles.is_empty() && old.moved_topics().next().is_some() {
                return Err(Failure::new(
                    "nothing is copied yet; run `klamm migrate --execute` first",
                ));
            }
            both.refuse_outdated_copies().await?;
            self.ask(&old, &new)?;
            both.copy_definitions(false, &[]).await?;
            let problems = self.seal(&both).await.map_err(|error| gave_up(&error))?;
            self.compare
                .compare(&both, true, problems, output)
                .await
                .map_err(|failure| gave_up(&failure))?;
            output.flush()?;
            self.promote(&both).await?;
        }
        note("the new cluster takes the writes; start the clients with its address");
        Ok(())
    }

    fn ask(&self, old: &Inventory, new: &Inventory) -> Result<(), Failure> {
        let active = old.active_groups();
        if !active.is_empty() && !self.ignore_members {
            return Err(Failure::new(format!(
                "these groups have members; stop them first, or add --ignore-members:{}",
                listed(active)
            )));
        }
        self.consent.confirm(|| {
            let topics = counted(old.moved_topics().count() as u64, "topic");
            let users = old.users_to_create(Some(new)).0;
            let locked = match users.is_empty() {
                true => String::new(),
                false => format!(" These users cannot log in there yet:{}", listed(users)),
            };
            format!(
                "The old cluster stops taking writes to {topics}, and the new one takes them instead.{locked}"
            )
        })
    }

    fn timeout(&self) -> Duration {
        Duration::from_secs(self.timeout.into())
    }

    /// Stops the writes to the old cluster and copies the rest. Returns the problems.
    async fn seal(&self, both: &Move) -> Result<Vec<String>, klamm_exact::Error> {
        let problems = both.mirror.seal(self.timeout()).await?;
        let stale = both.mirror.stale_topics().await?;
        if stale.is_empty() {
            return Ok(problems);
        }
        // A fenced topic gets no new copy.
        both.mirror.cancel_promotion().await?;
        both.copy_again(&stale, self.timeout()).await?;
        both.mirror.seal(self.timeout()).await
    }

    async fn promote(&self, both: &Move) -> Result<(), Failure> {
        let promotion = Promotion {
            force: false,
            reverse: false,
            timeout: self.timeout(),
        };
        let mut problems = both
            .mirror
            .promote(promotion)
            .await
            .map_err(|error| gave_up(&error))?
            .status
            .problems;
        // Such a group has read on in the new cluster, and the comparison has named it.
        problems.retain(|problem| !problem.contains(AHEAD));
        match problems.is_empty() {
            true => Ok(()),
            false => Err(Failure::new(format!(
                "the new cluster takes the writes, but leave the clients stopped until this is put right and the \
                 command succeeds:{}",
                listed(problems)
            ))),
        }
    }
}

fn gave_up(reason: &dyn std::fmt::Display) -> Failure {
    Failure::new(format!(
        "the switch gave up: {reason}
{GIVING_UP_ADVICE}"
    ))
}

impl Compare {
    pub(super) async fn run(&self, output: &mut Output) -> Result<(), Failure> {
        self.compare(&self.clusters.both(None)?, false, Vec::new(), output)
            .await
    }

    async fn compare(
        &self,
        both: &Move,
        is_switching: bool,
        mut differences: Vec<String>,
        output: &mut Output,
    ) -> Result<(), Failure> {
        let mut line = ProgressLine::new(true);
        let mut progress =
            |done, total| line.show(|| format!("compared {done} of {total} partitions"));
        let records = both.mirror.compare(self.last, &mut progress).await?;
        line.clear();
        if is_switching {
            // Producers register schemas until they are fenced, and quotas would have slowed the comparison.
            both.copy_definitions(true, &[]).await?;
        }
        let (old, new) = both.inventories().await?;
        let mut plan = both.plan(&old, &new, true).await?;
        for _ in 0..LOOKS {
            if plan.changes.is_empty() {
                break;
            }
            tokio::time::sleep(LOOK).await;
            plan = both.plan(&old, &new, true).await?;
        }
        differences.extend(records.differences.iter().chain(&plan.obstacles).cloned());
        differences.extend(
            old.denied_topics
                .iter()
                .map(|name| format!("topic {name} cannot be compared: its ACLs deny this user")),
        );
        differences.extend(
            plan.changes
                .iter()
                .map(|change| format!("the new cluster lacks `{change}`")),
        );
        // A right that was revoked in the old cluster during the move is among these.
        let own = plan.spared.iter().filter_map(|it| {
            if let Change::DeleteAcl(acl) = it {
                Some(acl.to_string())
            } else {
                None
            }
        });
        let own: Vec<_> = own.collect();
        if self.json {
            output.json(&json!({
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
                "acls_only_in_new": own,
                "users_without_password": old.users_to_create(Some(&new)).0,
            }))?;
        } else {
            let mut rest = Report::default();
            (rest.findings, rest.unchecked) = (old.logins(Some(&new)), old.uncompared());
            doctor::print(output, &rest)?;
            let definitions = &old.definitions;
            output.line(format!(
                "Compared {} ({}{}) in {} of {}, {}, {}, {} and {}.",
                counted(records.records, "record"),
                shown_bytes(records.bytes),
                self.last
                    .map(|count| format!(", the last {count} offsets of each partition"))
                    .unwrap_or_default(),
                counted(records.partitions, "partition"),
                counted(records.topics, "topic"),
                counted(records.groups, "group"),
                counted(
                    definitions.acls.as_ref().map_or(0, |it| it.len() as u64),
                    "ACL"
                ),
                counted(
                    definitions.quotas.as_ref().map_or(0, |it| it.len() as u64),
                    "quota"
                ),
                counted(
                    definitions
                        .schemas
                        .as_ref()
                        .map_or(0, |it| it.subjects.len() as u64),
                    "subject"
                ),
            ))?;
            if records.cleaned_batches > 0 {
                output.line(format!(
                    "Batches that one side has compacted or expired before the other: {}.",
                    records.cleaned_batches
                ))?;
            }
            for (heading, items) in [
                (
                    "Groups that have read on in the new cluster",
                    &records.advanced_groups,
                ),
                ("Groups that only the new cluster has", &records.own_groups),
                ("ACLs that only the new cluster has", &own),
                ("Differences", &differences),
            ] {
                if !items.is_empty() {
                    output.line(format!(
                        "{heading}:{}",
                        listed(items.iter().map(|it| printable(it)))
                    ))?;
                }
            }
            if differences.is_empty() {
                output.line("The new cluster has all of it.")?;
            }
        }
        match differences.len() as u64 {
            0 => Ok(()),
            count => Err(Failure::new(format!(
                "the comparison found {}",
                counted(count, "difference")
            ))),
        }
    }
}

pub(super) async fn cancel(clusters: &Clusters, output: &mut Output) -> Result<(), Failure> {
    let both = clusters.both(None)?;
    if is_finished(&both).await? {
        return Err(Failure::new(
            "the move is finished, and the new cluster may have records that the old one lacks",
        ));
    }
    let lifted = both.mirror.cancel_promotion().await?;
    output.line(format!(
        "Lifted the fence of {} in the old cluster.",
        counted(lifted.len() as u64, "topic")
    ))
}
