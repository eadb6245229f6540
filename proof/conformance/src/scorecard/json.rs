//! The scorecard for programs. It is committed, so it leaves out the transcripts' paths.

use std::path::PathBuf;
use std::time::Duration;

use serde_json::{Value, json as value};

use super::{Origin, Outcome, Row, Score, Scorecard};
use crate::stage::Check;

/// Brokers, and for each check the scores in the same order.
pub(crate) fn json(card: &Scorecard) -> Value {
    value!({
        "brokers": card.brokers,
        "checks": card.rows.iter().map(check).collect::<Vec<_>>(),
    })
}

fn check(row: &Row) -> Value {
    value!({
        "client": row.client,
        "check": row.name,
        "scores": row.scores.iter().map(score).collect::<Vec<_>>(),
    })
}

fn score(score: &Score) -> Value {
    let mut object = value!({
        "outcome": score.outcome.word(),
        "seconds": score.took.as_secs_f64(),
        "figures": score.figures,
                "version": score.origin.version,
        "was_machine_idle": score.origin.was_machine_idle,
    });
    match &score.outcome {
        Outcome::Pass => {}
        Outcome::Skip(reason) => object["reason"] = value!(reason),
        Outcome::Fail { expected, came } => {
            object["expected"] = value!(expected);
            object["came"] = value!(came);
        }
    }
    object
}

pub(super) fn brokers(card: &Value) -> impl Iterator<Item = &str> {
    card["brokers"]
        .as_array()
        .into_iter()
        .flatten()
        .filter_map(Value::as_str)
}

/// Returns the score of a check against a broker in an earlier run.
pub(super) fn earlier(check: &Check, broker: &str, card: &Value) -> Option<Score> {
    let column = brokers(card).position(|known| known == broker)?;
    let is_it = |row: &&Value| row["client"] == check.client && row["check"] == check.name;
    read_score(&card["checks"].as_array()?.iter().find(is_it)?["scores"][column])
}

fn read_score(score: &Value) -> Option<Score> {
    let text = |name: &str| score[name].as_str().map(str::to_owned);
    let outcome = match score["outcome"].as_str()? {
        "pass" => Outcome::Pass,
        "skip" => Outcome::Skip(text("reason")?),
        _ => Outcome::Fail {
            expected: text("expected")?,
            came: text("came")?,
        },
    };
    let figures = score["figures"]
        .as_array()?
        .iter()
        .filter_map(|figure| figure.as_str().map(str::to_owned));
    Some(Score {
        outcome,
        took: Duration::try_from_secs_f64(score["seconds"].as_f64()?).ok()?,
        figures: figures.collect(),
        transcript: PathBuf::new(),
        origin: Origin {
            version: text("version")?,
            was_machine_idle: score["was_machine_idle"].as_bool()?,
        },
    })
}
