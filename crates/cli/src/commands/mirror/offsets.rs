//! `klamm mirror offsets`: the translated offsets of groups, for a fail-over. It needs only the target.

use clap::Args;
use klamm_mirror::{Checkpoint, Checkpoints, Flow, GroupSync, Side, sync_group};
use serde_json::json;

use super::FileOptions;
use crate::runtime::noting_delay;
use crate::terminal::count::counted;
use crate::terminal::failure::{Failure, note};
use crate::terminal::output::Output;
use crate::terminal::table::Table;

/// Show the translated offsets of groups on the target, and optionally commit them
#[derive(Args, Debug)]
#[command(after_help = "\
Examples:
  klamm mirror offsets billing
  # cluster A is lost: move all groups to B, then start their consumers
  klamm mirror offsets --apply --clusters B")]
pub(super) struct Offsets {
    /// Group names [default: all groups with checkpoints]
    #[arg(value_name = "GROUP")]
    groups: Vec<String>,

    #[command(flatten)]
    file: FileOptions,

    /// Commit the offsets on the target; offsets never move backwards
    #[arg(long)]
    apply: bool,

    /// Print JSON
    #[arg(long)]
    json: bool,
}

impl Offsets {
    pub(super) async fn run(&self, output: &mut Output) -> Result<(), Failure> {
        let mut flows = Vec::new();
        for flow in self.file.flows()? {
            let checkpoints = noting_delay(async { Ok(Checkpoints::read(&flow).await?) }).await?;
            flows.push((flow, checkpoints));
        }

        let mut rows = Vec::new();
        for (flow, checkpoints) in &flows {
            rows.extend(
                self.chosen(checkpoints)
                    .flat_map(|group| checkpoints.of_group(group))
                    .map(|checkpoint| (flow, checkpoint)),
            );
        }

        // A named group needs a checkpoint. So does `--apply`, which would otherwise succeed without moving any group.
        let missing = self.groups.iter().find(|group| {
            !rows
                .iter()
                .any(|(_, checkpoint)| checkpoint.group == **group)
        });
        if missing.is_some() || (rows.is_empty() && self.apply) {
            let subject = missing.map_or("no group has a".to_owned(), |group| {
                format!("group {group} has no")
            });
            return Err(Failure::new(format!(
                "{subject} checkpoint; `klamm mirror status` says why"
            )));
        }

        self.print(&rows, output)?;
        output.flush()?;
        if self.apply {
            self.commit(&flows).await
        } else {
            Ok(())
        }
    }

    fn chosen<'a>(&self, checkpoints: &'a Checkpoints) -> impl Iterator<Item = &'a str> {
        checkpoints.groups().filter(|group| {
            self.groups.is_empty() || self.groups.iter().any(|named| named == group)
        })
    }

    fn print(&self, rows: &[(&Flow, &Checkpoint)], output: &mut Output) -> Result<(), Failure> {
        let mut table = Table::new(&[
            "FLOW",
            "GROUP",
            "TOPIC",
            ">PARTITION",
            ">ON SOURCE",
            ">ON TARGET",
        ]);
        let mut list = Vec::new();
        for (flow, checkpoint) in rows {
            let Checkpoint {
                group,
                partition,
                offsets,
                ..
            } = checkpoint;
            let flow = flow.to_string();
            let topic = partition.topic.to_string();
            let index = partition.partition;
            list.push(json!({
                "flow": flow, "group": group, "topic": topic, "partition": index,
                "source_offset": offsets.upstream, "target_offset": offsets.downstream,
            }));
            table.row([
                flow,
                group.clone(),
                topic,
                index.to_string(),
                offsets.upstream.to_string(),
                offsets.downstream.to_string(),
            ]);
        }

        if self.json {
            output.json(&list.into())
        } else {
            output.bytes(table.render().as_bytes())
        }
    }

    /// Commits the offsets on the target. A group that fails does not hold up the others.
    async fn commit(&self, flows: &[(Flow, Checkpoints)]) -> Result<(), Failure> {
        let mut failures = 0_u64;
        for (flow @ Flow { target, .. }, checkpoints) in flows {
            let admin = flow.admin(Side::Target)?;
            for group in self.chosen(checkpoints) {
                // `Moved` counts the offsets that went forward. `Active` means that the group has members, and was left
                // alone.
                let outcome = sync_group(&admin, group, checkpoints).await;
                failures += u64::from(!matches!(outcome, Ok(GroupSync::Moved(_))));
                note(&match outcome {
                    Ok(GroupSync::Moved(0)) => {
                        format!("group {group} is already at these offsets or beyond on {target}")
                    }
                    Ok(GroupSync::Moved(count)) => {
                        format!(
                            "committed {} of group {group} on {target}",
                            counted(count as u64, "offset")
                        )
                    }
                    Ok(GroupSync::Active) => {
                        format!("group {group} has members on {target}; stop them first")
                    }
                    Err(error) => error.to_string(),
                });
            }
        }

        if failures == 0 {
            Ok(())
        } else {
            Err(Failure::new(format!(
                "{} did not move",
                counted(failures, "group")
            )))
        }
    }
}
