//! `klamm topic rules`.

use clap::Args;
use klamm_config::topic_rules::FIELDS;
use klamm_operations::topic_rules::{Survey, survey};
use serde_json::{Value, json};

use crate::connection::Connection;
use crate::terminal::count::counted;
use crate::terminal::failure::{Failure, note};
use crate::terminal::output::Output;
use crate::terminal::printable::printable;
use crate::terminal::table::Table;

const EXAMPLES: &str = "\
Examples:
  klamm topic rules
  klamm topic rules --json

Rules are set with klamm apply; see klamm manual topic-rules.";

/// List the cluster's topic rules (policies for topics), and the topics that violate them
#[derive(Args, Debug)]
#[command(after_help = EXAMPLES)]
pub(crate) struct Rules {
    /// Print JSON
    #[arg(long)]
    json: bool,

    #[command(flatten)]
    connection: Connection,
}

impl Rules {
    pub(crate) async fn run(&self) -> Result<(), Failure> {
        let survey = survey(&self.connection.admin()?).await?;
        for fault in &survey.faults {
            note(&format!("this has no effect: {}", printable(fault)));
        }
        for topic in &survey.unread {
            note(&format!(
                "topic {topic} was not checked, because its settings could not be read"
            ));
        }

        let mut output = Output::stdout();
        if self.json {
            output.json(&as_json(&survey))?;
        } else if survey.rules.is_empty() {
            output.line("The cluster has no topic rules; see klamm manual topic-rules.")?;
        } else {
            print(&mut output, &survey)?;
        }
        output.flush()
    }
}

fn print(output: &mut Output, survey: &Survey) -> Result<(), Failure> {
    for (name, rule) in &survey.rules {
        let topics = counted(rule.topic_count as u64, "topic");
        output.line(printable(&format!("{name} covers {topics}")))?;

        let mut clauses = Vec::from_iter(&rule.clauses);
        clauses.sort_by_key(|(clause, _)| {
            let position = FIELDS.iter().position(|field| *field == clause.as_str());
            position.unwrap_or(FIELDS.len())
        });
        for (clause, text) in clauses {
            output.line(printable(&format!("  {clause}: {text}")))?;
        }
    }
    if survey.violations.is_empty() {
        return Ok(());
    }

    let mut table = Table::new(&["TOPIC", "BREAKS", "BY WHICH", "FOUND"]);
    for violation in survey.violations.iter().cloned() {
        table.row([
            violation.topic,
            violation.rule,
            violation.demand,
            violation.found,
        ]);
    }
    output.line("")?;
    output.bytes(table.render().as_bytes())
}

fn as_json(survey: &Survey) -> Value {
    let rules = survey.rules.iter().map(|(name, rule)| {
        json!({ "name": name, "clauses": rule.clauses, "topic_count": rule.topic_count })
    });
    let violations = survey.violations.iter().map(|violation| {
        json!({
            "topic": violation.topic,
            "rule": violation.rule,
            "demand": violation.demand,
            "found": violation.found,
        })
    });
    json!({
        "rules": rules.collect::<Value>(),
        "violations": violations.collect::<Value>(),
        "faults": survey.faults,
        "unchecked": survey.unread,
    })
}
