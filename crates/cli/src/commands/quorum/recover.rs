//! `klamm quorum recover`.
//!
//! A copy is one node's replica of the metadata log, with its snapshots.

use std::path::PathBuf;

use clap::Args;
use klamm_backlog::time::format_time;
use klamm_broker::{CopySummary, Recovery};
use klamm_config::load::{LoadedConfig, Options, load};
use klamm_node::process;

use crate::commands::start::all_problems;
use crate::terminal::failure::Failure;
use crate::terminal::output::Output;
use crate::terminal::question::Consent;
use crate::terminal::table::Table;

const EXAMPLES: &str = "\
Examples:
  # compare this controller's metadata log with those of two brokers
  klamm quorum recover --config controller.properties \\
      --from /mnt/broker-4 --from /mnt/broker-5
  klamm quorum recover --config controller.properties --from /mnt/broker-4 \\
      --execute
  # a single node whose metadata log is damaged
  klamm quorum recover --data klamm-data --execute

Use this only if a majority of the voters have permanently lost their metadata
log. It works offline: stop all nodes first, and run it on one controller that
is formatted with the cluster's id. Pass it the metadata log of every node that
still has one. Those directories are only read, and the controller's own files
are kept.";

/// Rebuild the quorum from the best surviving copy of the metadata, which may be a broker's
#[derive(Args, Debug)]
#[command(after_help = EXAMPLES)]
pub(crate) struct Recover {
    /// The server.properties of the controller that will become the leader
    #[arg(short, long, value_name = "FILE", required_unless_present_any = ["data", "set"])]
    config: Option<PathBuf>,

    /// A controller setting that overrides the file; may be repeated
    #[arg(short, long, value_name = "NAME=VALUE")]
    set: Vec<String>,

    /// The controller's data directory, as for klamm start
    #[arg(short, long, value_name = "DIR")]
    data: Option<PathBuf>,

    /// Another node's metadata.log.dir, or a copy of it; may be repeated
    #[arg(short, long, value_name = "DIR")]
    from: Vec<PathBuf>,

    /// Execute the plan
    #[arg(short = 'x', long)]
    execute: bool,

    #[command(flatten)]
    consent: Consent,
}

impl Recover {
    pub(crate) fn run(&self) -> Result<(), Failure> {
        let options = Options {
            file: self.config.clone(),
            set: self.set.clone(),
            data: self.data.clone(),
            listen: None,
        };
        let config = load(&options).map_err(all_problems)?;
        let node = &config.node;
        let plan = process::recover_quorum(node, &self.from, /* execute */ false)?;

        let mut output = Output::stdout();
        output.bytes(copies(&plan).as_bytes())?;
        output.line("")?;
        for line in consequences(&plan, node.node_id) {
            output.line(line)?;
        }
        if !self.execute {
            output.line("Nothing was changed; add --execute to do it.")?;
            return output.flush();
        }

        output.flush()?;
        self.consent.confirm(|| {
            "Metadata changes that are missing from the chosen copy of the metadata log will be lost.".to_owned()
        })?;
        let done = process::recover_quorum(node, &self.from, /* execute */ true)?;
        if let Some(kept) = &done.kept {
            output.line(format!(
                "The previous files are kept in {}.",
                kept.display()
            ))?;
        }
        output.line(next_step(&done, &config))?;
        output.flush()
    }
}

fn copies(plan: &Recovery) -> String {
    let header = [
        "COPY",
        ">NODE",
        ">EPOCH",
        ">END",
        "LAST RECORD",
        ">TOPICS",
        "STATE",
    ];
    let mut table = Table::new(&header);
    for (index, copy) in plan.copies.iter().enumerate() {
        table.row([
            copy.path.display().to_string(),
            copy.node_id.map_or("-".to_owned(), |id| id.to_string()),
            copy.epoch.to_string(),
            copy.end_offset.to_string(),
            copy.last_timestamp_ms.map_or("-".to_owned(), format_time),
            copy.topic_count.to_string(),
            state(copy, index == plan.chosen).to_owned(),
        ]);
    }
    table.render()
}

fn state(copy: &CopySummary, is_chosen: bool) -> &'static str {
    match (is_chosen, copy.damage.is_some()) {
        (true, true) => "chosen, damaged",
        (true, false) => "chosen",
        (false, true) => "damaged",
        (false, false) if copy.end_offset == 0 => "empty",
        (false, false) => "intact",
    }
}

/// Returns what the plan does and what it may lose, as sentences.
fn consequences(plan: &Recovery, node_id: i32) -> Vec<String> {
    let chosen = &plan.copies[plan.chosen];
    let damage = plan.copies.iter().filter_map(|copy| copy.damage.as_ref());
    let mut lines: Vec<String> = damage.map(|damage| format!("Damage: {damage}")).collect();

    if plan.joined_offsets > 0 {
        lines.push(format!(
            "From offset {} on, the chosen metadata log is extended with the intact parts of damaged copies.",
            chosen.end_offset - plan.joined_offsets
        ));
    }
    lines.push(format!(
        "Controller {node_id} continues from offset {} of the chosen copy, in epoch {}, which fences the \
         old voters.",
        chosen.end_offset, plan.epoch
    ));
    if !plan.removed_voters.is_empty() {
        lines.push(format!(
            "This controller becomes the only voter; removed voters: {}.",
            listed(&plan.removed_voters)
        ));
    }
    if chosen.node_id.is_none() {
        lines.push(
            "The chosen copy of the metadata log has no meta.properties, so make sure that it belongs to this cluster."
                .to_owned(),
        );
    }
    if plan.gives_up_own {
        lines.push(format!(
            "Lost: the metadata records of controller {node_id} itself, which diverge from the chosen copy."
        ));
    }
    // This is set if some copy once reached beyond the end of the chosen one.
    if let Some(former_end_offset) = plan.former_end_offset {
        lines.push(format!(
            "Lost: the metadata log offsets {} to {}, which were written but are not in any usable copy.",
            chosen.end_offset,
            former_end_offset - 1
        ));
    }

    let since = chosen
        .last_timestamp_ms
        .map_or("its end".to_owned(), format_time);
    lines.push(format!(
        "May be lost: all changes after {since}, to topics, settings, users, ACLs and ISRs. The partitions of lost \
         topics are moved to the brokers' trash, and not deleted."
    ));
    if !plan.unseen_nodes.is_empty() {
        lines.push(format!(
            "Nodes whose metadata logs were not compared, and may have newer metadata: {}.",
            listed(&plan.unseen_nodes)
        ));
    }
    lines
}

fn next_step(done: &Recovery, config: &LoadedConfig) -> String {
    let node_id = config.node.node_id;
    if done.voters.len() > 1 {
        let majority = done.voters.len() / 2 + 1;
        format!(
            "Done. Run this command on other voters too, passing a copy of this node's metadata directory in \
             --from, until {majority} of the voters {} are recovered. Any other voter that was reformatted and has run \
             since must be recovered too, or emptied. Start the recovered voters first, and then all other nodes.",
            listed(&done.voters)
        )
    } else if done.removed_voters.is_empty() {
        format!("Done. Start node {node_id}, and then all other nodes.")
    } else if config.broker.controller_quorum_auto_join_enable {
        format!(
            "Done. Start node {node_id}, and then all other nodes. Controllers with \
             controller.quorum.auto.join.enable=true become voters again automatically; check this with klamm quorum \
             describe."
        )
    } else {
        format!(
            "Done. Start node {node_id}, and then all other nodes. Add the other controllers as voters \
             with klamm quorum add-voter."
        )
    }
}

fn listed(ids: &[i32]) -> String {
    let ids: Vec<_> = ids.iter().map(ToString::to_string).collect();
    ids.join(", ")
}
