//! The figures of the rounds, and their file.

use std::collections::BTreeSet;
use std::fs;
use std::path::Path;

use clap::ValueEnum;
use serde_json::{Value, json};

use crate::failure::{Failure, Result};
use crate::results::Series;
use crate::target::Target;

/// All that was measured.
#[derive(Default, Debug, PartialEq)]
pub(super) struct Saved {
    /// The machine, the builds and the line, as a sentence.
    pub(super) setting: String,
    pub(super) turns: Vec<Turn>,
}

/// A load at one round trip. Its turns are those that are compared.
#[derive(Clone, Copy)]
pub(super) struct Case<'a> {
    pub(super) load: &'a str,
    pub(super) round_trip_ms: u32,
}

/// One target's rounds of a case. [`Target::Null`] is the bare machine.
#[derive(Debug, PartialEq)]
pub(super) struct Turn {
    pub(super) load: String,
    pub(super) round_trip_ms: u32,
    pub(super) target: Target,
    /// The figures of each round.
    pub(super) rounds: Vec<Vec<f64>>,
    /// The nodes' time in each round.
    pub(super) cpu_seconds: Vec<f64>,
    /// Whether a JVM still compiled in most rounds.
    pub(super) is_cold: bool,
}

impl Turn {
    /// Returns a turn without rounds.
    pub(super) fn new(case: Case<'_>, target: Target) -> Self {
        Self {
            load: case.load.to_owned(),
            round_trip_ms: case.round_trip_ms,
            target,
            rounds: Vec::new(),
            cpu_seconds: Vec::new(),
            is_cold: false,
        }
    }

    fn is_of(&self, case: Case<'_>) -> bool {
        self.load == case.load && self.round_trip_ms == case.round_trip_ms
    }

    fn to_json(&self) -> Value {
        json!({
            "load": self.load,
            "round_trip_ms": self.round_trip_ms,
            "target": self.target.to_string(),
            "rounds": self.rounds,
            "cpu_seconds": self.cpu_seconds,
            "is_cold": self.is_cold,
        })
    }

    fn from_json(json: &Value) -> Option<Self> {
        let mut targets = Target::value_variants().iter().copied();
        let name = json["target"].as_str()?;
        Some(Self {
            load: json["load"].as_str()?.to_owned(),
            round_trip_ms: json["round_trip_ms"].as_u64()?.try_into().ok()?,
            target: targets.find(|target| target.to_string() == name)?,
            rounds: serde_json::from_value(json["rounds"].clone()).ok()?,
            cpu_seconds: serde_json::from_value(json["cpu_seconds"].clone()).ok()?,
            is_cold: json["is_cold"].as_bool()?,
        })
    }
}

impl Saved {
    pub(super) fn read(path: &Path) -> Result<Self> {
        let json = crate::read_json(path)?;
        let read = || {
            let turns = json["turns"].as_array()?.iter().map(Turn::from_json);
            Some(Self {
                setting: json["setting"].as_str()?.to_owned(),
                turns: turns.collect::<Option<_>>()?,
            })
        };
        read().ok_or_else(|| {
            Failure::Other(format!("{} has no figures of this command", path.display()))
        })
    }

    pub(super) fn write(&self, path: &Path) -> Result<()> {
        let turns: Vec<Value> = self.turns.iter().map(Turn::to_json).collect();
        let json = json!({ "setting": self.setting, "turns": turns });
        fs::write(path, json.to_string()).map_err(Failure::doing(path.display().to_string()))
    }

    /// Drops all turns of a case, so that no ratio has figures of two runs.
    pub(super) fn forget(&mut self, case: Case<'_>) {
        self.turns.retain(|turn| !turn.is_of(case));
    }

    pub(super) fn has(&self, case: Case<'_>) -> bool {
        self.turns.iter().any(|turn| turn.is_of(case))
    }

    pub(super) fn round_trips_ms(&self) -> BTreeSet<u32> {
        self.turns.iter().map(|turn| turn.round_trip_ms).collect()
    }

    pub(super) fn turn(&self, case: Case<'_>, target: Target) -> Option<&Turn> {
        let mut turns = self.turns.iter();
        turns.find(|turn| turn.is_of(case) && turn.target == target)
    }

    /// Returns the values of the load's figure with this number.
    pub(super) fn series(&self, case: Case<'_>, figure: usize, target: Target) -> Option<Series> {
        let rounds = self.turn(case, target)?.rounds.iter();
        Series::new(
            rounds
                .filter_map(|round| round.get(figure).copied())
                .collect(),
        )
    }

    pub(super) fn median(&self, case: Case<'_>, figure: usize, target: Target) -> Option<f64> {
        Some(self.series(case, figure, target)?.median())
    }

    /// Returns Klamm's median divided by another target's.
    pub(super) fn ratio(&self, case: Case<'_>, figure: usize, other: Target) -> Option<f64> {
        let ratio = self.median(case, figure, Target::Klamm)? / self.median(case, figure, other)?;
        ratio.is_finite().then_some(ratio)
    }
}

#[cfg(test)]
impl Saved {
    /// Adds a round for Klamm and one for Kafka.
    pub(super) fn with(mut self, load: &str, round_trip_ms: u32, klamm: f64, kafka: f64) -> Self {
        let case = Case {
            load,
            round_trip_ms,
        };
        for (target, value) in [(Target::Klamm, klamm), (Target::Kafka, kafka)] {
            self.turns.push(Turn {
                rounds: vec![vec![value]],
                ..Turn::new(case, target)
            });
        }
        self
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn figures_outlast_the_run_until_their_case_is_measured_again() {
        let file = tempfile::NamedTempFile::new().unwrap();
        let both = Saved::default()
            .with("bulk", 0, 1.0, 2.0)
            .with("bulk", 20, 3.0, 4.0);
        both.write(file.path()).unwrap();
        let mut read = Saved::read(file.path()).unwrap();
        assert_eq!(read, both);

        read.forget(Case {
            load: "bulk",
            round_trip_ms: 20,
        });
        assert_eq!(read, Saved::default().with("bulk", 0, 1.0, 2.0));
    }
}
