//! `docs/reference/compatibility.md`: the scorecard for readers.

use std::cmp::Reverse;
use std::fmt::Write;

use super::{Outcome, Row, Score, Scorecard};
use crate::nodes::Software;

const HEAD: &str = "\
# Compatibility

This page shows the results of running unmodified third-party clients and tools against both Klamm
and Apache Kafka. Each check is a function in `proof/conformance/src/clients`.
[Testing](../internals/testing.md#the-compatibility-page) has the command that generates this page.

The Apache Kafka column shows whether the check itself is correct. Kafka's JVMs can miss time limits
on a busy machine, so a Kafka failure is reported as `fail` only if the machine was idle when the
run began, and as `no verdict` otherwise.
";

const NO_VERDICT: &str = "no verdict";

/// Longer texts are for the transcript.
const REASON_MAX: usize = 300;

/// The page.
pub(crate) fn compatibility(card: &Scorecard) -> String {
    let mut page = format!("{HEAD}\n| Broker | Version | Checks |\n|---|---|---|\n");
    let versions: Vec<_> = (0..card.brokers.len())
        .map(|column| versions(card, column))
        .collect();
    for (broker, versions) in card.brokers.iter().zip(&versions) {
        for Tested { version, checks } in versions {
            let _ = writeln!(page, "| {broker} | {version} | {checks} |");
        }
    }
    page.push_str(
        "\nIf a broker was tested in several versions, a result shows its version unless that is the one listed first.\n",
    );
    page.push_str("\n| Client | Check |");
    card.brokers
        .iter()
        .for_each(|broker| page.push_str(&format!(" {broker} |")));
    page.push_str("\n|---|---|");
    card.brokers.iter().for_each(|_| page.push_str("---|"));
    page.push('\n');
    for row in &card.rows {
        let cell = |(column, score): (usize, &Score)| {
            let (word, version) = (word(&card.brokers[column], score), &score.origin.version);
            let is_usual = version.is_empty() || versions[column][0].version == version;
            if is_usual {
                word.to_owned()
            } else {
                format!("{word}, {version}")
            }
        };
        let words: Vec<_> = row.scores.iter().enumerate().map(cell).collect();
        let _ = writeln!(
            page,
            "| {} | {} | {} |",
            row.client,
            row.name,
            words.join(" | ")
        );
    }
    page.push('\n');
    for (i, broker) in card.brokers.iter().enumerate() {
        let _ = writeln!(
            page,
            "{broker}: {}.{}",
            totals(card, i),
            if i + 1 < card.brokers.len() { "  " } else { "" }
        );
    }
    push_section(&mut page, "What did not pass", card, |broker, score| {
        reason(broker, score).into_iter().collect()
    });
    page
}

/// A version of a broker, and how many scores come from it.
struct Tested<'a> {
    version: &'a str,
    checks: usize,
}

/// Returns the versions in a broker's column, the one with most checks first.
fn versions(card: &Scorecard, column: usize) -> Vec<Tested<'_>> {
    let mut found: Vec<Tested<'_>> = Vec::new();
    let all = card
        .rows
        .iter()
        .map(|row| row.scores[column].origin.version.as_str());
    // A check that was never run has no version.
    for version in all.filter(|version| !version.is_empty()) {
        match found.iter_mut().find(|tested| tested.version == version) {
            Some(tested) => tested.checks += 1,
            None => found.push(Tested { version, checks: 1 }),
        }
    }
    found.sort_by_key(|tested| Reverse(tested.checks));
    found
}

/// Klamm's failures always count. Kafka is not blamed for what a busy machine may have caused.
fn word(broker: &str, score: &Score) -> &'static str {
    let is_excused = broker == Software::Kafka.name() && !score.origin.was_machine_idle;
    match score.outcome {
        Outcome::Fail { .. } if is_excused => NO_VERDICT,
        _ => score.outcome.word(),
    }
}

fn totals(card: &Scorecard, column: usize) -> String {
    let words: Vec<_> = card
        .rows
        .iter()
        .map(|row| word(&card.brokers[column], &row.scores[column]))
        .collect();
    let total = |wanted: &str| {
        let count = words.iter().filter(|word| **word == wanted).count();
        (count > 0 || wanted != NO_VERDICT).then(|| format!("{count} {wanted}"))
    };
    ["pass", "fail", "skip", NO_VERDICT]
        .into_iter()
        .filter_map(total)
        .collect::<Vec<_>>()
        .join(", ")
}

/// A section with a line for each sentence about a check, if there are any.
fn push_section(
    page: &mut String,
    title: &str,
    card: &Scorecard,
    sentences: impl Fn(&str, &Score) -> Vec<String>,
) {
    let lines: String = card
        .rows
        .iter()
        .map(|row| lines(card, row, &sentences))
        .collect();
    if !lines.is_empty() {
        let _ = write!(page, "\n## {title}\n\n{lines}");
    }
}

/// A line for each sentence; brokers that share it share the line.
fn lines(card: &Scorecard, row: &Row, sentences: impl Fn(&str, &Score) -> Vec<String>) -> String {
    let mut lines: Vec<(String, Vec<&str>)> = Vec::new();
    for (broker, score) in card.brokers.iter().zip(&row.scores) {
        for sentence in sentences(broker, score) {
            match lines.iter_mut().find(|(known, _)| *known == sentence) {
                Some((_, brokers)) => brokers.push(broker),
                None => lines.push((sentence, vec![broker])),
            }
        }
    }
    let line = |(sentence, brokers): &(String, Vec<&str>)| {
        format!(
            "- **{} {}**, {}: {sentence}.\n",
            row.client,
            row.name,
            brokers.join(" and ")
        )
    };
    lines.iter().map(line).collect()
}

fn reason(broker: &str, score: &Score) -> Option<String> {
    match &score.outcome {
        Outcome::Pass => None,
        Outcome::Skip(reason) => Some(format!("skipped, {}", on_one_line(reason))),
        Outcome::Fail { .. } if word(broker, score) == NO_VERDICT => {
            Some("it did not pass on a busy machine, and has not run on an idle one".to_owned())
        }
        Outcome::Fail { expected, .. } => {
            Some(format!("expected {}, in vain", on_one_line(expected)))
        }
    }
}

fn on_one_line(text: &str) -> String {
    let words: Vec<_> = text.split_whitespace().collect();
    let line = words.join(" ");
    match line.char_indices().nth(REASON_MAX) {
        Some((end, _)) => format!("{}…", &line[..end]),
        None => line,
    }
}
