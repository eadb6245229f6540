//! What every check came to, for every broker it ran against.

use std::path::PathBuf;
use std::time::Duration;

use serde_json::Value;

use crate::stage::Check;

mod json;
mod markdown;
mod table;

pub(crate) use json::json;
pub(crate) use markdown::compatibility;
pub(crate) use table::{progress, table};

/// One check against one broker.
#[derive(Clone, Debug)]
pub(crate) struct Score {
    pub(crate) outcome: Outcome,
    pub(crate) took: Duration,
    /// What the check reported besides, each a sentence without its full stop.
    pub(crate) figures: Vec<String>,
    /// All it ran and saw.
    pub(crate) transcript: PathBuf,
    pub(crate) origin: Origin,
}

/// The run that a score comes from. A page may join the scores of several runs.
#[derive(Clone, Debug, Default)]
pub(crate) struct Origin {
    /// The broker's version, with the commit for Klamm.
    pub(crate) version: String,
    /// Whether no other program used the processors when the run began.
    pub(crate) was_machine_idle: bool,
}

impl Score {
    fn not_run() -> Self {
        let outcome = Outcome::Skip("it was not run".to_owned());
        Self {
            outcome,
            took: Duration::ZERO,
            figures: Vec::new(),
            transcript: PathBuf::new(),
            origin: Origin::default(),
        }
    }
}

#[derive(Clone, Debug, PartialEq)]
pub(crate) enum Outcome {
    Pass,
    Fail { expected: String, came: String },
    Skip(String),
}

impl Outcome {
    pub(crate) fn word(&self) -> &'static str {
        match self {
            Self::Pass => "pass",
            Self::Fail { .. } => "fail",
            Self::Skip(_) => "skip",
        }
    }
}

/// Rows are checks, columns are brokers.
#[derive(Default)]
pub(crate) struct Scorecard {
    brokers: Vec<String>,
    rows: Vec<Row>,
}

pub(crate) struct Row {
    client: &'static str,
    name: &'static str,
    scores: Vec<Score>,
}

impl Scorecard {
    pub(crate) fn new(checks: &[&Check]) -> Self {
        let row = |check: &&Check| Row {
            client: check.client,
            name: check.name,
            scores: Vec::new(),
        };
        Self {
            brokers: Vec::new(),
            rows: checks.iter().map(row).collect(),
        }
    }

    /// A column; `scores` has one entry for each check, in their order.
    pub(crate) fn add(&mut self, broker: String, scores: Vec<Score>) {
        assert_eq!(scores.len(), self.rows.len(), "a score for each check");
        self.brokers.push(broker);
        for (row, score) in self.rows.iter_mut().zip(scores) {
            row.scores.push(score);
        }
    }

    /// Adds the checks and the brokers that only earlier runs have, from their JSON. The first run that has a
    /// score counts.
    pub(crate) fn with_rest_from(self, all: &[Check], earlier: &[Value]) -> Self {
        // The columns keep their order, whichever broker runs now.
        let mut brokers: Vec<String> = Vec::new();
        for broker in earlier
            .iter()
            .flat_map(json::brokers)
            .chain(self.brokers.iter().map(String::as_str))
        {
            if !brokers.iter().any(|known| known == broker) {
                brokers.push(broker.to_owned());
            }
        }
        let row = |check: &Check| {
            let find = |broker: &String| {
                let stored = || {
                    earlier
                        .iter()
                        .find_map(|card| json::earlier(check, broker, card))
                };
                self.score(check, broker).cloned().or_else(stored)
            };
            let scores: Vec<_> = brokers.iter().map(find).collect();
            scores.iter().any(Option::is_some).then(|| Row {
                client: check.client,
                name: check.name,
                scores: scores
                    .into_iter()
                    .map(|score| score.unwrap_or_else(Score::not_run))
                    .collect(),
            })
        };
        Self {
            rows: all.iter().filter_map(row).collect(),
            brokers,
        }
    }

    fn score(&self, check: &Check, broker: &str) -> Option<&Score> {
        let row = self
            .rows
            .iter()
            .find(|row| (row.client, row.name) == (check.client, check.name))?;
        row.scores
            .get(self.brokers.iter().position(|known| known == broker)?)
    }

    /// Whether something passed and nothing failed against the first broker, the one under test.
    pub(crate) fn is_clean(&self) -> bool {
        self.count(0, "fail") == 0 && self.count(0, "pass") > 0
    }

    fn count(&self, broker: usize, word: &str) -> usize {
        self.rows
            .iter()
            .filter(|row| row.scores[broker].outcome.word() == word)
            .count()
    }

    /// `12 pass, 1 fail, 3 skip`.
    fn totals(&self, broker: usize) -> String {
        let counts =
            ["pass", "fail", "skip"].map(|word| format!("{} {word}", self.count(broker, word)));
        counts.join(", ")
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::stage::Needs;

    fn card(outcomes: &[(&str, &str, [Outcome; 2])]) -> Scorecard {
        let leak = |text: &str| &*Box::leak(text.to_owned().into_boxed_str());
        let checks: Vec<Check> = outcomes
            .iter()
            .map(|(client, name, _)| {
                Check::new(leak(client), leak(name), Needs::Broker, |_| Ok(()))
            })
            .collect();
        let mut card = Scorecard::new(&checks.iter().collect::<Vec<_>>());
        for (i, broker) in ["Klamm", "Apache Kafka"].into_iter().enumerate() {
            let score = |outcome: &Outcome| Score {
                outcome: outcome.clone(),
                took: Duration::from_millis(1250),
                figures: vec!["4 of 5".to_owned()],
                transcript: PathBuf::from("t.txt"),
                origin: Origin {
                    version: ["klamm 1 (aaaa)", "4.4.0"][i].to_owned(),
                    was_machine_idle: true,
                },
            };
            card.add(
                broker.to_owned(),
                outcomes
                    .iter()
                    .map(|(_, _, both)| score(&both[i]))
                    .collect(),
            );
        }
        card
    }

    fn example() -> Scorecard {
        let fail = Outcome::Fail {
            expected: "offset: 7".to_owned(),
            came: "8\nand | more".to_owned(),
        };
        card(&[
            ("kcat", "list", [Outcome::Pass, Outcome::Pass]),
            ("kcat", "offsets", [fail, Outcome::Pass]),
            (
                "tools",
                "topics",
                [
                    Outcome::Skip("no java".to_owned()),
                    Outcome::Skip("no java".to_owned()),
                ],
            ),
        ])
    }

    #[test]
    fn the_table_shows_brokers_side_by_side() {
        let expected = "\
client  check    Klamm        Apache Kafka
kcat    list     pass  1.2 s  pass  1.2 s
kcat    offsets  fail  1.2 s  pass  1.2 s
tools   topics   skip  1.2 s  skip  1.2 s

fail kcat/offsets                                1.2 s  Klamm
                4 of 5
      expected  offset: 7
          came  8
                and | more
     all of it  t.txt
Klamm: 1 pass, 1 fail, 1 skip
Apache Kafka: 2 pass, 0 fail, 1 skip
";
        assert_eq!(table(&example()), expected);
        assert!(!example().is_clean());
    }

    #[test]
    fn failures_stand_below_the_table_with_their_reason() {
        let page = compatibility(&example());
        assert!(
            page.contains("| kcat | offsets | fail | pass |\n"),
            "{page}"
        );
        assert!(
            page.contains("- **kcat offsets**, Klamm: expected offset: 7, in vain.\n"),
            "{page}"
        );
        assert!(
            !page.contains("4 of 5"),
            "figures stand in the JSON: {page}"
        );
        assert!(
            page.contains("- **tools topics**, Klamm and Apache Kafka: skipped, no java.\n"),
            "{page}"
        );
    }

    #[test]
    fn what_is_not_made_now_comes_from_an_earlier_run() {
        let earlier = json(&example());
        let again = card(&[("kcat", "offsets", [Outcome::Pass, Outcome::Pass])]);
        let check = |client, name| Check::new(client, name, Needs::Broker, |_| Ok(()));
        let all = [
            check("kcat", "list"),
            check("kcat", "offsets"),
            check("kcat", "new"),
            check("tools", "topics"),
        ];
        let whole = again.with_rest_from(&all, std::slice::from_ref(&earlier));
        let words = |row: &Row| {
            row.scores
                .iter()
                .map(|score| score.outcome.word())
                .collect::<Vec<_>>()
        };
        let rows: Vec<_> = whole
            .rows
            .iter()
            .map(|row| (row.name, words(row)))
            .collect();
        let both = |word| vec![word, word];
        assert_eq!(
            rows,
            [
                ("list", both("pass")),
                ("offsets", both("pass")),
                ("topics", both("skip"))
            ]
        );
    }

    #[test]
    fn a_broker_that_is_not_run_now_keeps_its_earlier_column() {
        let check = |name| Check::new("kcat", name, Needs::Broker, |_| Ok(()));
        let all = [check("offsets"), check("new")];
        let mut alone = Scorecard::new(&all.iter().collect::<Vec<_>>());
        alone.add(
            "Klamm".to_owned(),
            vec![
                Score {
                    outcome: Outcome::Pass,
                    ..Score::not_run()
                };
                2
            ],
        );
        let page = compatibility(&alone.with_rest_from(&all, &[json(&example())]));
        assert!(
            page.contains("| kcat | offsets | pass | pass |\n| kcat | new | pass | skip |\n"),
            "{page}"
        );
        assert!(
            page.contains("- **kcat new**, Apache Kafka: skipped, it was not run.\n"),
            "{page}"
        );
    }

    #[test]
    fn a_run_of_skips_is_not_clean() {
        let skip = || Outcome::Skip("it takes minutes".to_owned());
        assert!(!card(&[("kcat", "list", [skip(), Outcome::Pass])]).is_clean());
        assert!(
            card(&[
                ("kcat", "list", [skip(), skip()]),
                ("kcat", "new", [Outcome::Pass, skip()])
            ])
            .is_clean()
        );
    }

    #[test]
    fn the_page_says_which_commit_earned_each_score() {
        let all = ["list", "offsets", "new"]
            .map(|name| Check::new("kcat", name, Needs::Broker, |_| Ok(())));
        let mut later = Scorecard::new(&[&all[2]]);
        let origin = Origin {
            version: "klamm 2 (bbbb)".to_owned(),
            was_machine_idle: true,
        };
        later.add(
            "Klamm".to_owned(),
            vec![Score {
                outcome: Outcome::Pass,
                origin,
                ..Score::not_run()
            }],
        );
        let page = compatibility(&later.with_rest_from(&all, &[json(&example())]));
        assert!(
            page.contains("| Klamm | klamm 1 (aaaa) | 2 |\n| Klamm | klamm 2 (bbbb) | 1 |\n"),
            "{page}"
        );
        assert!(page.contains("| list | pass | pass |\n"), "{page}");
        assert!(
            page.contains("| new | pass, klamm 2 (bbbb) | skip |\n"),
            "{page}"
        );
    }

    #[test]
    fn a_busy_machine_excuses_kafka_but_not_klamm() {
        let fail = || Outcome::Fail {
            expected: "an answer".to_owned(),
            came: "none".to_owned(),
        };
        let mut card = card(&[("kcat", "list", [fail(), fail()])]);
        assert!(compatibility(&card).contains("| list | fail | fail |\n"));
        card.rows[0]
            .scores
            .iter_mut()
            .for_each(|score| score.origin.was_machine_idle = false);
        let page = compatibility(&card);
        assert!(page.contains("| list | fail | no verdict |\n"), "{page}");
        assert!(
            page.contains("Apache Kafka: 0 pass, 0 fail, 0 skip, 1 no verdict."),
            "{page}"
        );
    }

    #[test]
    fn json_has_every_score() {
        let json = json(&example());
        assert_eq!(json["checks"][1]["scores"][0]["came"], "8\nand | more");
        assert_eq!(json["checks"][0]["scores"][0]["figures"][0], "4 of 5");
        assert_eq!(json["checks"][2]["scores"][1]["reason"], "no java");
        assert_eq!(json["checks"][0]["scores"][0]["seconds"], 1.25);
        assert_eq!(json["brokers"][1], "Apache Kafka");
        assert!(!json.to_string().contains("t.txt"), "{json}");
    }
}
