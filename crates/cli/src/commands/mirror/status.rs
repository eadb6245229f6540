//! `klamm mirror status`: the lag of topics, the checkpoints of groups, and what is not copied.
//!
//! A flow mirrors one cluster into another. It is exact if it keeps the source's topic names and offsets.

use std::io::{self, IsTerminal};
use std::sync::Arc;
use std::time::Duration;

use clap::Args;
use klamm_backlog::time::{format_time, now_ms};
use klamm_exact::{FlowStatus, GroupStatus, Mirror, Report, Skipped, TopicStatus};
use klamm_mirror::Observer;
use serde_json::{Value, json};

use super::FileOptions;
use crate::runtime::noting_delay;
use crate::terminal::count::counted;
use crate::terminal::failure::Failure;
use crate::terminal::output::Output;
use crate::terminal::printable::printable;
use crate::terminal::table::Table;

const REFRESH: Duration = Duration::from_secs(2);
const CLEAR_SCREEN: &[u8] = b"\x1b[H\x1b[J";

/// Show the lag of each topic, the checkpoint of each group, and what is not copied
#[derive(Args, Debug)]
#[command(after_help = "\
Examples:
  # on a terminal the table updates until Ctrl-C
  klamm mirror status --config mm2.properties
  # for a script: the exit code is 1 if a flow has a problem
  klamm mirror status --json")]
pub(super) struct Status {
    #[command(flatten)]
    file: FileOptions,

    /// Print the table once, instead of refreshing it
    #[arg(long)]
    once: bool,

    /// Print JSON, once
    #[arg(long)]
    json: bool,
}

/// A flow whose status is read again and again.
pub(super) struct WatchedFlow {
    observer: Observer,
    pub(super) exact: Arc<Mirror>,
}

impl WatchedFlow {
    /// Returns the enabled flows, and their ways back.
    pub(super) fn all(file: &FileOptions) -> Result<Vec<Self>, Failure> {
        let mirrors = file.exact_mirrors()?.into_iter();
        let read = file.read()?;
        mirrors
            .map(|exact| {
                Ok(Self {
                    observer: Observer::new(&read.flow_of(&exact)?)?,
                    exact,
                })
            })
            .collect()
    }

    /// Reads a flow as an exact mirror if its target has such copies. `None` for a way back without any.
    pub(super) async fn report(&mut self) -> Option<Report> {
        let of_status = |status| Report {
            status,
            ..Report::default()
        };
        let has_copies = self
            .exact
            .roles()
            .await
            .is_ok_and(|roles| !roles.is_empty());
        let report = if has_copies {
            self.exact.report().await.map_err(|error| error.to_string())
        } else if self.exact.is_enabled() {
            self.observer
                .status()
                .await
                .map(of_status)
                .map_err(|error| error.to_string())
        } else {
            return None;
        };

        Some(
            report
                .unwrap_or_else(|error| of_status(FlowStatus::unknown(self.exact.flow(), &error))),
        )
    }
}

impl Status {
    pub(super) async fn run(&self, output: &mut Output) -> Result<(), Failure> {
        let mut flows = WatchedFlow::all(&self.file)?;
        if !self.once && !self.json && io::stdout().is_terminal() {
            return watch(&mut flows, output).await;
        }

        let statuses = noting_delay(read(&mut flows)).await?;
        if self.json {
            output.json(&statuses.iter().map(to_json).collect())?;
        } else {
            output.bytes(render_all(&statuses).as_bytes())?;
        }

        match statuses
            .iter()
            .map(|status| status.problems.len() as u64)
            .sum::<u64>()
        {
            0 => Ok(()),
            count => Err(Failure::new(format!(
                "the mirror has {}",
                counted(count, "problem")
            ))),
        }
    }
}

async fn watch(flows: &mut [WatchedFlow], output: &mut Output) -> Result<(), Failure> {
    loop {
        let text = render_all(&noting_delay(read(flows)).await?);
        let rows = terminal_size::terminal_size()
            .map_or(usize::MAX, |(_, rows)| rows.0.saturating_sub(3).into());
        let shown: String = text.split_inclusive('\n').take(rows).collect();
        let more = if shown.len() < text.len() {
            "; --once shows all lines"
        } else {
            ""
        };

        output.bytes(&[CLEAR_SCREEN, shown.as_bytes()].concat())?;
        output.line(format!("\n{}; Ctrl-C quits{more}", format_time(now_ms())))?;
        tokio::time::sleep(REFRESH).await;
    }
}

/// Returns each flow's status, with the topics that lag most first.
async fn read(flows: &mut [WatchedFlow]) -> Result<Vec<FlowStatus>, Failure> {
    let mut statuses = Vec::new();
    for watched in flows {
        let Some(Report { mut status, .. }) = watched.report().await else {
            continue;
        };
        // Lags are compared in steps of ten seconds, so topics with about the same lag keep their
        // order.
        status
            .topics
            .sort_by_key(|topic| topic.lag_ms.map(|ms| -ms / 10_000));
        statuses.push(status);
    }
    Ok(statuses)
}

fn render_all(statuses: &[FlowStatus]) -> String {
    statuses.iter().map(render).collect::<Vec<_>>().join("\n")
}

pub(super) fn render(status: &FlowStatus) -> String {
    let mut text = format!(
        "{}{}\n",
        printable(&status.flow),
        if status.is_exact { " (exact)" } else { "" }
    );
    text.extend(
        status
            .problems
            .iter()
            .map(|problem| format!("problem: {}\n", printable(problem))),
    );

    let number = |number: Option<i64>| number.map_or("-".to_owned(), |number| number.to_string());
    let seconds =
        |ms: Option<i64>| ms.map_or("-".to_owned(), |ms| format!("{:.1}", ms as f64 / 1000.0));
    let mut topics = Table::new(&["TOPIC", "COPY", ">PARTITIONS", ">LAG", ">SECONDS", "STATE"]);
    for topic in status.topics.iter().cloned() {
        topics.row([
            topic.topic,
            topic.remote_topic,
            topic.partitions.to_string(),
            number(topic.lag_records),
            seconds(topic.lag_ms),
            topic.state,
        ]);
    }

    // WOULD REPEAT counts the records that a group would read again after a fail-over.
    let mut groups = Table::new(&["GROUP", "LAST CHECKPOINT", ">WOULD REPEAT", "STATE"]);
    for group in status.groups.iter().cloned() {
        groups.row([
            group.group,
            group.last_checkpoint_ms.map_or("-".to_owned(), format_time),
            number(group.repeated_records),
            group.state,
        ]);
    }

    let mut skipped = Table::new(&["NOT COPIED", "WHY"]);
    for left_out in &status.skipped {
        skipped.row([
            format!("{} {}", left_out.kind, left_out.name),
            left_out.reason.clone(),
        ]);
    }

    let tables = [
        (topics, status.topics.len()),
        (groups, status.groups.len()),
        (skipped, status.skipped.len()),
    ];
    for (table, rows) in &tables {
        if *rows > 0 {
            text += &format!("\n{}", table.render());
        }
    }
    text
}

pub(super) fn to_json(status: &FlowStatus) -> Value {
    let topic = |topic: &TopicStatus| {
        json!({
            "topic": topic.topic, "remote_topic": topic.remote_topic, "partitions": topic.partitions,
            "lag_records": topic.lag_records, "lag_ms": topic.lag_ms, "state": topic.state,
        })
    };
    let group = |group: &GroupStatus| {
        json!({
            "group": group.group, "last_checkpoint_ms": group.last_checkpoint_ms,
            "repeated_records": group.repeated_records, "state": group.state,
        })
    };
    let skipped = |skipped: &Skipped| json!({ "kind": skipped.kind, "name": skipped.name, "reason": skipped.reason });

    json!({
        "flow": status.flow,
        "exact": status.is_exact,
        "topics": status.topics.iter().map(topic).collect::<Value>(),
        "groups": status.groups.iter().map(group).collect::<Value>(),
        "skipped": status.skipped.iter().map(skipped).collect::<Value>(),
        "problems": status.problems,
    })
}
