//! `klamm schedule describe`.
//!
//! An inbox is a topic from which a scheduler delivers records to a target topic when they are due. A record is unread
//! until the scheduler has stored it, and then pending until it is delivered.

use clap::Args;
use klamm_backlog::schedules::{self, Inbox, Schedule, State};
use klamm_backlog::time::{format_time, now_ms, shown_duration};
use serde_json::{Value, json};

use super::{Queue, command_for};
use crate::connection::Connection;
use crate::terminal::failure::{Failure, note};
use crate::terminal::output::Output;
use crate::terminal::printable::printable;

const EXAMPLES: &str = "\
Examples:
  klamm schedule describe orders
  # all inboxes
  klamm schedule describe --json

The exit status is 1 unless the state of each inbox is ok.";

/// Show pending records, delivery delays and problems
#[derive(Args, Debug)]
#[command(after_help = EXAMPLES)]
pub(crate) struct Describe {
    /// The target topic, or its inbox TOPIC.scheduled [default: all inboxes]
    topic: Option<String>,

    /// The topic that holds the delayed records [default: TOPIC.scheduled]
    #[arg(long, value_name = "TOPIC")]
    inbox: Option<String>,

    /// Print JSON: an object for one inbox, and a list for all
    #[arg(long)]
    json: bool,

    #[command(flatten)]
    connection: Connection,
}

impl Describe {
    pub(super) async fn run(&self) -> Result<(), Failure> {
        let admin = self.connection.admin()?;
        // `Queue` gives `TOPIC.scheduled`, whether the argument names the target or that inbox.
        let of_topic = self
            .topic
            .clone()
            .map(|topic| Queue { topic, inbox: None }.inbox());
        let named = self.inbox.as_ref().map(Inbox::named).or(of_topic);
        let inboxes = match &named {
            Some(inbox) => vec![inbox.clone()],
            None => schedules::list(&admin).await?,
        };

        let mut described = Vec::new();
        for inbox in &inboxes {
            described.push(schedules::describe(&admin, inbox, now_ms()).await?);
        }

        let mut output = Output::stdout();
        match &described[..] {
            [schedule] if self.json && named.is_some() => output.json(&as_json(schedule))?,
            all if self.json => output.json(&all.iter().map(as_json).collect())?,
            [] => note(
                "there is no inbox topic for delayed records; create one with klamm schedule create TOPIC",
            ),
            all => output.bytes(
                all.iter()
                    .map(|schedule| as_text(schedule, now_ms()))
                    .collect::<Vec<_>>()
                    .join("\n")
                    .as_bytes(),
            )?,
        }
        output.flush()?;

        let unwell = described
            .iter()
            .filter(|schedule| schedule.state() != State::Ok);
        let unwell: Vec<_> = unwell
            .map(|schedule| format!("{} is {}", schedule.inbox, schedule.state().name()))
            .collect();
        if unwell.is_empty() {
            Ok(())
        } else {
            Err(Failure::new(unwell.join("; ")))
        }
    }
}

fn as_text(schedule: &Schedule, now_ms: i64) -> String {
    let inbox = Inbox::named(&schedule.inbox);
    // An inbox with another name has no known target until a scheduler has read it, so the commands get a placeholder.
    let target = schedule.target.as_deref().unwrap_or("TARGET");
    let next_due = schedule
        .next_due_ms
        .map_or("-".to_owned(), |due_ms| match due_ms - now_ms {
            ahead_ms @ 0.. => format!("{} (in {})", format_time(due_ms), shown_duration(ahead_ms)),
            _ => format_time(due_ms),
        });
    let unread = match schedule.unread {
        0 => "0".to_owned(),
        count => format!(
            "{count} offsets, the oldest waiting for {}",
            shown_duration(schedule.unread_age_ms)
        ),
    };

    let mut lines = vec![
        ("Inbox", schedule.inbox.clone()),
        ("Target", schedule.target.clone().unwrap_or("-".to_owned())),
        ("State", schedule.state().name().to_owned()),
        ("Schedulers", schedule.schedulers.to_string()),
        ("Pending", schedule.pending.to_string()),
        ("Next due", next_due),
        ("Lateness", shown_duration(schedule.lateness_ms)),
        ("Unread", unread),
        ("Delivered", schedule.delivered.to_string()),
        (
            "Cancelled",
            format!("{}, and {} replaced", schedule.cancelled, schedule.replaced),
        ),
        (
            "Dead letters",
            format!("{} in {}", schedule.dead_letters, inbox.dead_letters()),
        ),
    ];

    if schedule.missed_cancellations > 0 {
        let why = "arrived too late, or in a different partition from the record to cancel";
        lines.push((
            "Missed",
            format!("{} cancellations {why}", schedule.missed_cancellations),
        ));
    }

    // `problems` are the scheduler's reports and recent losses. `faults` are missing or misconfigured topics, which
    // `klamm schedule create` corrects.
    lines.extend(
        schedule
            .problems
            .iter()
            .chain(&schedule.faults)
            .map(|problem| ("Problem", problem.clone())),
    );
    if !schedule.faults.is_empty() {
        lines.push(("To do", command_for("create", target, &inbox)));
    }
    if schedule.state() == State::Unserved {
        lines.push(("To do", command_for("run", target, &inbox)));
    }

    lines
        .iter()
        .map(|(name, value)| format!("{name:14}{}\n", printable(value)))
        .collect()
}

fn as_json(schedule: &Schedule) -> Value {
    json!({
        "inbox": schedule.inbox,
        "target": schedule.target,
        "state": schedule.state().name(),
        "schedulers": schedule.schedulers,
        "pending": schedule.pending,
        "next_due_ms": schedule.next_due_ms,
        "lateness_ms": schedule.lateness_ms,
        "unread": schedule.unread,
        "unread_age_ms": schedule.unread_age_ms,
        "delivered": schedule.delivered,
        "cancelled": schedule.cancelled,
        "replaced": schedule.replaced,
        "missed_cancellations": schedule.missed_cancellations,
        "dead_letters": schedule.dead_letters,
        "lost": schedule.lost,
        "problems": ([&schedule.problems[..], &schedule.faults].concat()),
    })
}
