//! The results of the headline set with all their rounds, and their file.

use std::fs;
use std::path::Path;

use serde_json::{Value, json};

use crate::failure::{Failure, Result};
use crate::load::everyday::{LONE_RATE, PARTITIONS, Round};
use crate::results::Series;
use crate::target::Target;

#[derive(Debug, Default, PartialEq)]
pub(super) struct Saved {
    pub(super) machine: String,
    pub(super) machine_cores: usize,
    pub(super) klamm: Side,
    pub(super) static_binary: Side,
    pub(super) kafka: Side,
}

/// The results of one broker.
#[derive(Debug, Default, PartialEq)]
pub(super) struct Side {
    /// The second in which the command began, which tells whether the sides are from one run; 0 if this one has not run.
    pub(super) run: u64,
    pub(super) version: String,
    /// The length of a round.
    pub(super) seconds: u32,
    pub(super) warm_up_cap: u32,
    pub(super) warm_up_seconds: u64,
    pub(super) warm_up: Vec<Round>,
    pub(super) points: Vec<Point>,
    /// The measurements that were left out or failed, each with the reason.
    pub(super) missing: Vec<String>,
}

/// One load.
#[derive(Debug, PartialEq)]
pub(super) struct Point {
    pub(super) rate: u32,
    pub(super) partitions: i32,
    pub(super) rounds: Vec<Round>,
}

impl Saved {
    pub(super) fn side_mut(&mut self, target: Target) -> &mut Side {
        match target {
            Target::Klamm => &mut self.klamm,
            Target::OtherBuild => &mut self.static_binary,
            _ => &mut self.kafka,
        }
    }

    pub(super) fn read(path: &Path) -> Result<Self> {
        let json = crate::read_json(path)?;
        let read = || {
            let (klamm, kafka) = (
                Side::from_json(&json["klamm"])?,
                Side::from_json(&json["kafka"])?,
            );
            let (machine, machine_cores) =
                (text(&json["machine"])?, number(&json["machine_cores"])?);
            let static_binary = json
                .get("static")
                .map_or_else(|| Some(Side::default()), Side::from_json)?;
            Some(Self {
                machine,
                machine_cores,
                klamm,
                static_binary,
                kafka,
            })
        };
        read().ok_or_else(|| {
            Failure::Other(format!(
                "{} holds no results of the headline set",
                path.display()
            ))
        })
    }

    pub(super) fn write(&self, path: &Path) -> Result<()> {
        let json = json!({
            "machine": self.machine,
            "machine_cores": self.machine_cores,
            "klamm": self.klamm.to_json(),
            "static": self.static_binary.to_json(),
            "kafka": self.kafka.to_json(),
        });
        fs::write(path, format!("{json}\n")).map_err(Failure::doing(path.display().to_string()))
    }
}

impl Side {
    pub(super) fn has_run(&self) -> bool {
        self.run != 0
    }

    /// Returns one figure of a load; `None` if it was not measured.
    pub(super) fn series(&self, load: (u32, i32), of: fn(&Round) -> f64) -> Option<Series> {
        let point = self
            .points
            .iter()
            .find(|point| (point.rate, point.partitions) == load)?;
        Series::new(point.rounds.iter().map(of).collect())
    }

    /// Returns the rates at the usual number of partitions, ascending, each with its 99th percentile.
    pub(super) fn ladder(&self) -> Vec<(u32, f64)> {
        let rates = self
            .points
            .iter()
            .filter(|point| point.partitions == PARTITIONS && point.rate != LONE_RATE);
        let p99_ms = |rate| {
            Some(
                self.series((rate, PARTITIONS), |round| round.p99_ms)?
                    .median(),
            )
        };
        let mut rungs: Vec<_> = rates
            .filter_map(|point| Some((point.rate, p99_ms(point.rate)?)))
            .collect();
        rungs.sort_by_key(|(rate, _)| *rate);
        rungs
    }

    fn to_json(&self) -> Value {
        let rounds = |rounds: &[Round]| rounds.iter().map(round_to_json).collect::<Value>();
        let point = |point: &Point| json!({ "rate": point.rate, "partitions": point.partitions, "rounds": rounds(&point.rounds) });
        json!({
            "run": self.run,
            "version": self.version,
            "seconds": self.seconds,
            "warm_up_cap": self.warm_up_cap,
            "warm_up_seconds": self.warm_up_seconds,
            "warm_up": rounds(&self.warm_up),
            "points": self.points.iter().map(point).collect::<Value>(),
            "missing": self.missing,
        })
    }

    fn from_json(json: &Value) -> Option<Self> {
        let point = |json: &Value| {
            let rounds = list(&json["rounds"], round_from_json)?;
            Some(Point {
                rate: number(&json["rate"])?,
                partitions: number(&json["partitions"])?,
                rounds,
            })
        };
        Some(Self {
            run: number(&json["run"])?,
            version: text(&json["version"])?,
            seconds: number(&json["seconds"])?,
            warm_up_cap: number(&json["warm_up_cap"])?,
            warm_up_seconds: number(&json["warm_up_seconds"])?,
            warm_up: list(&json["warm_up"], round_from_json)?,
            points: list(&json["points"], point)?,
            missing: list(&json["missing"], text)?,
        })
    }
}

fn round_to_json(round: &Round) -> Value {
    json!({
        "cores": round.cores,
        "compiler_cores": round.compiler_cores,
        "client_cores": round.client_cores,
        "stolen_cores": round.stolen_cores,
        "mib": round.mib,
        "p50_ms": round.p50_ms,
        "p99_ms": round.p99_ms,
    })
}

fn round_from_json(json: &Value) -> Option<Round> {
    Some(Round {
        cores: json["cores"].as_f64()?,
        compiler_cores: json["compiler_cores"].as_f64()?,
        client_cores: json["client_cores"].as_f64()?,
        stolen_cores: json["stolen_cores"].as_f64()?,
        mib: json["mib"].as_f64()?,
        p50_ms: json["p50_ms"].as_f64()?,
        p99_ms: json["p99_ms"].as_f64()?,
    })
}

fn list<T>(json: &Value, item: impl Fn(&Value) -> Option<T>) -> Option<Vec<T>> {
    json.as_array()?.iter().map(item).collect()
}

fn number<T: TryFrom<u64>>(json: &Value) -> Option<T> {
    json.as_u64()?.try_into().ok()
}

fn text(json: &Value) -> Option<String> {
    json.as_str().map(str::to_owned)
}
