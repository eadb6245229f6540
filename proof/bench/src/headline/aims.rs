//! The aims for speed, each a ratio of figures from one run. They are shown, and fail no run: times vary too much.

use super::loads::SIXTEEN;
use super::saved::{Case, Saved};
use crate::table::{aligned, figure};
use crate::target::Target;

const LONG_LINE_MS: u32 = 20;
/// `cold-read` checks CRCs, which Kafka does not, and the client limits `bulk-zstd`. Each has an aim of its own.
const NOT_AMONG_THE_WORST: [&str; 2] = ["cold-read", "bulk-zstd"];

/// What an aim is about. Only the first two are measured on the long line.
#[derive(Clone, Copy)]
enum Measure {
    FarOfKafkas(&'static str),
    RoundTrips(&'static str),
    OfKafkas(&'static str),
    OfAlone(&'static str, &'static str),
    OfOtherBuilds(&'static str),
    WorstOfKafkas,
}

/// Each measure, with the most that it should be.
const AIMS: [(Measure, f64); 15] = [
    (Measure::FarOfKafkas("new-replicas"), 0.25),
    (Measure::FarOfKafkas("bulk-one-partition"), 0.4),
    (Measure::RoundTrips("transaction"), 7.0),
    (Measure::RoundTrips("one-by-one-beside-load"), 2.3),
    (
        Measure::OfAlone("transaction-beside-load", "transaction"),
        2.5,
    ),
    (
        Measure::OfAlone("one-by-one-beside-load", "one-by-one"),
        1.5,
    ),
    (Measure::OfAlone("beside-broker-gzip", "one-by-one"), 1.5),
    (Measure::OfKafkas("beside-cold-search"), 1.0),
    (Measure::OfKafkas("beside-cold-replay"), 1.0),
    (Measure::OfKafkas("bulk"), 0.5),
    (Measure::OfKafkas("compaction"), 0.35),
    (Measure::WorstOfKafkas, 1.0),
    (Measure::OfKafkas("cold-read"), 1.1),
    (Measure::OfKafkas("bulk-zstd"), 1.1),
    (Measure::OfOtherBuilds("everyday"), 1.15),
];

/// Returns the table of all aims.
pub(super) fn table(saved: &Saved) -> String {
    let mut lines = vec![Vec::from(
        ["", "measured", "at most", ""].map(str::to_owned),
    )];
    for (measure, at_most) in AIMS {
        let value = measure.value(saved);
        let verdict = match value {
            None => "not measured",
            Some(value) if value <= at_most => "met",
            Some(_) => "not met",
        };
        lines.push(vec![
            measure.about(saved),
            value.map(figure).unwrap_or_default(),
            at_most.to_string(),
            verdict.to_owned(),
        ]);
    }
    aligned(&lines)
}

impl Measure {
    fn value(self, saved: &Saved) -> Option<f64> {
        let klamm = |case: Case<'_>| saved.median(case, 0, Target::Klamm);
        match self {
            Self::FarOfKafkas(load) => saved.ratio(far(load), 0, Target::Kafka),
            Self::RoundTrips(load) => Some(klamm(far(load))? / f64::from(LONG_LINE_MS)),
            Self::OfKafkas(load) => saved.ratio(near(load), 0, Target::Kafka),
            Self::OfAlone(load, alone) => Some(klamm(near(load))? / klamm(near(alone))?),
            Self::OfOtherBuilds(load) => saved.ratio(near(load), 0, Target::OtherBuild),
            Self::WorstOfKafkas => worst(saved).map(|(_, ratio)| ratio),
        }
    }

    fn about(self, saved: &Saved) -> String {
        match self {
            Self::FarOfKafkas(load) => format!("{load} at {LONG_LINE_MS} ms, of Kafka's"),
            Self::RoundTrips(load) => format!("{load} at {LONG_LINE_MS} ms, in round trips"),
            Self::OfKafkas(load) => format!("{load}, of Kafka's"),
            Self::OfAlone(load, alone) => format!("{load}, of {alone}"),
            Self::OfOtherBuilds(load) => format!("{load}, of the other build's"),
            Self::WorstOfKafkas => {
                let load = worst(saved).map_or("unknown", |(load, _)| load);
                format!("the worst of the sixteen loads ({load}), of Kafka's")
            }
        }
    }
}

fn near(load: &str) -> Case<'_> {
    Case {
        load,
        round_trip_ms: 0,
    }
}

fn far(load: &str) -> Case<'_> {
    Case {
        load,
        round_trip_ms: LONG_LINE_MS,
    }
}

/// Returns the load with the highest ratio. `None` if one is missing, since that could be the worst.
fn worst(saved: &Saved) -> Option<(&'static str, f64)> {
    let mut ratios = Vec::new();
    for load in &SIXTEEN {
        if !NOT_AMONG_THE_WORST.contains(&load.name) {
            ratios.push((load.name, saved.ratio(near(load.name), 0, Target::Kafka)?));
        }
    }
    ratios
        .into_iter()
        .max_by(|(_, one), (_, other)| one.total_cmp(other))
}

#[cfg(test)]
mod tests {
    use super::super::loads;
    use super::super::saved::Turn;
    use super::*;

    fn all_measured() -> Saved {
        let mut saved = Saved::default();
        for load in loads::all() {
            let klamm = match load.name {
                "cold-read" => 12.0,
                "queue" => 9.0,
                _ => 2.0,
            };
            saved = saved.with(load.name, 0, klamm, 10.0);
            saved = saved.with(load.name, LONG_LINE_MS, 130.0, 260.0);
        }
        saved.turns.push(Turn {
            rounds: vec![vec![2.0]],
            ..Turn::new(near("everyday"), Target::OtherBuild)
        });
        saved
    }

    #[test]
    fn every_aim_has_its_loads_and_is_judged() {
        let table = table(&all_measured()).replace(' ', "");
        assert!(!table.contains("notmeasured"), "{table}");
        assert!(
            table.contains("|transactionat20ms,inroundtrips|6.50|7|met|"),
            "{table}"
        );
        assert!(
            table.contains("|cold-read,ofKafka's|1.20|1.1|notmet|"),
            "{table}"
        );
    }

    #[test]
    fn the_worst_load_is_known_only_if_all_were_measured() {
        let mut saved = all_measured();
        assert_eq!(worst(&saved), Some(("queue", 0.9)));
        saved.forget(near("topics"));
        assert_eq!(worst(&saved), None);
    }
}
