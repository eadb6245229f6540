//! `klamm cluster events`.

use clap::Args;
use klamm_backlog::time::format_time;
use klamm_operations::health::Picture;
use klamm_operations::nodes::{self, Answer, Answers, Event};
use serde_json::json;

use crate::connection::Connection;
use crate::terminal::failure::{Failure, note};
use crate::terminal::output::Output;
use crate::terminal::quantities::recent_time;
use crate::terminal::table::Table;

const EXAMPLES: &str = "\
Each node keeps in memory the latest 1,000 events of each kind since it
started. Its log contains all events. The command requires DescribeConfigs on
the cluster.

Examples:
  klamm cluster events
  klamm cluster events --since 15m --warnings
  klamm cluster events --kind rebalance --subject billing";

const KINDS: [&str; 10] = [
    "broker",
    "controller",
    "election",
    "isr",
    "rebalance",
    "reload",
    "condition",
    "balancer",
    "repair",
    "topic",
];

/// Show fenced brokers, elections, ISR changes, rebalances, reloads, degraded nodes, repairs and topic deletions,
/// with their reasons
#[derive(Args, Debug)]
#[command(after_help = EXAMPLES)]
pub(crate) struct Events {
    /// Only events since this time, or within this duration, such as 15m
    #[arg(long, value_name = "TIME", value_parser = recent_time)]
    since: Option<i64>,

    /// Only these kinds; elections and ISR changes caused by fencing a broker are part of its `broker` event
    #[arg(long, value_delimiter = ',', value_parser = KINDS)]
    kind: Vec<String>,

    /// Only the events about this broker id, group, listener, topic or partition
    #[arg(long, value_name = "NAME")]
    subject: Option<String>,

    /// Only warnings
    #[arg(long)]
    warnings: bool,

    /// Print JSON
    #[arg(long)]
    json: bool,

    #[command(flatten)]
    connection: Connection,
}

impl Events {
    pub(crate) async fn run(&self) -> Result<(), Failure> {
        let answers = self.ask().await?;
        let missing = answers
            .iter()
            .filter_map(|(id, answer)| Some(format!("node {id} {}", answer.why_unknown()?)));
        let missing: Vec<String> = missing.collect();
        if missing.len() == answers.len() {
            return Err(Failure::new(format!(
                "no node returned its events: {}",
                missing.join("; ")
            )));
        }

        let mut events = nodes::in_order(&answers);
        events.retain(|event| self.is_wanted(event));
        let mut output = Output::stdout();
        if self.json {
            output.json(&json!({ "events": events, "missing": missing }))?;
        } else {
            for why in &missing {
                note(&format!("some events are missing: {why}"));
            }
            output.line(if events.is_empty() {
                "no events".to_owned()
            } else {
                table_of(events).render()
            })?;
        }
        output.flush()
    }

    /// Asks all nodes for their events. A node that is only a controller is asked at its own
    /// listener.
    async fn ask(&self) -> Result<Answers<Vec<Event>>, Failure> {
        let admin = self.connection.admin()?;
        let mut answers = nodes::events(&admin).await?;
        // The brokers have answered. The cluster's description also has the voters, with their addresses.
        let all_nodes = match Picture::take(&admin).await {
            Ok(picture) => picture.nodes(),
            Err(error) => {
                note(&format!(
                    "events from dedicated controllers may be missing: {error}"
                ));
                Vec::new()
            }
        };

        for node in all_nodes
            .into_iter()
            .filter(|node| !node.is_broker && node.is_voter)
        {
            let answer = match &node.address {
                Some(address) => {
                    nodes::events_of_controller(
                        &self.connection.controllers_admin(address)?,
                        node.id,
                    )
                    .await?
                }
                None => Answer::Failed("the controller's address is not known".to_owned()),
            };
            answers.insert(node.id, answer);
        }
        Ok(answers)
    }

    fn is_wanted(&self, event: &Event) -> bool {
        self.since.is_none_or(|ms| event.at_ms >= ms)
            && (self.kind.is_empty() || self.kind.contains(&event.kind))
            && self
                .subject
                .as_ref()
                .is_none_or(|subject| *subject == event.subject)
            && (event.is_warning || !self.warnings)
    }
}

fn table_of(events: Vec<Event>) -> Table {
    let mut table = Table::new(&["TIME", ">NODE", "KIND", "LEVEL", "EVENT"]);
    for event in events {
        let level = if event.is_warning { "warning" } else { "info" };
        table.row([
            format_time(event.at_ms),
            event.node.to_string(),
            event.kind,
            level.to_owned(),
            event.text,
        ]);
    }
    table
}
