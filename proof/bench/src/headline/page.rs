//! The generated part of `docs/performance.md`: two charts, the table, and the facts of the run.

use std::fs;
use std::path::Path;

use super::chart::{Axis, Chart};
use super::ladder::{self, P99_MS_MAX};
use super::saved::{Saved, Side};
use super::turn::{ROUNDS, SIZES, SLOW_RATE};
use crate::failure::{Failure, Result};
use crate::load::everyday::{LONE_RATE, PARTITIONS, RATE, Round, is_warm};
use crate::table::{figure, series_cell, thousands};

const BEGIN: &str = "<!-- `klamm-bench headline` writes from here -->\n";
const END: &str = "<!-- to here -->\n";
const LATENCY_CHART: &str = "images/latency-by-load.svg";
const CPU_CHART: &str = "images/cpu-by-partitions.svg";
const HEAD: &str = "| | Klamm | Apache Kafka | Klamm ÷ Kafka |\n|---|---|---|---|\n";
const HEAD_WITH_STATIC: &str = "| | Klamm | Static binary | Apache Kafka | Klamm ÷ Kafka | Static ÷ Kafka |\n|---|---|---|---|---|---|\n";
const USUAL: (u32, i32) = (RATE, PARTITIONS);
const NOT_MEASURED: &str = "not measured";
/// Nodes and clients that take this share of the machine's cores have used it up.
const USED_UP_SHARE: f64 = 0.9;
/// A host that withholds this share of the machine's cores can decide the 99th percentile.
const STOLEN_SHARE: f64 = 0.02;

/// Fails unless the page has the marks.
pub(super) fn check(path: &Path) -> Result<()> {
    around_marks(path).map(drop)
}

/// Writes the charts and the marked part of the page, and returns that part.
pub(super) fn write(saved: &Saved, path: &Path) -> Result<String> {
    let (before, after) = around_marks(path)?;
    let part = format!(
        "![99th percentile of the latency against the load]({LATENCY_CHART})\n\
         ![CPU against the number of partitions]({CPU_CHART})\n\n{}\n{}",
        table(saved),
        facts(saved)
    );
    let folder = path.parent().unwrap_or(path);
    fs::create_dir_all(folder.join("images"))?;
    fs::write(folder.join(LATENCY_CHART), latency_chart(saved))?;
    fs::write(folder.join(CPU_CHART), cpu_chart(saved))?;
    fs::write(path, format!("{before}{BEGIN}\n{part}\n{END}{after}"))?;
    Ok(part)
}

fn around_marks(path: &Path) -> Result<(String, String)> {
    let page = fs::read_to_string(path).map_err(Failure::doing(path.display().to_string()))?;
    let parts = page
        .split_once(BEGIN)
        .and_then(|(before, rest)| Some((before, rest.split_once(END)?.1)));
    let lacks = || {
        Failure::Other(format!(
            "{} lacks the lines {BEGIN:?} and {END:?}",
            path.display()
        ))
    };
    parts
        .map(|(before, after)| (before.to_owned(), after.to_owned()))
        .ok_or_else(lacks)
}

fn table(saved: &Saved) -> String {
    let (sides, head) = match saved.static_binary.has_run() {
        true => (
            vec![&saved.klamm, &saved.static_binary, &saved.kafka],
            HEAD_WITH_STATIC,
        ),
        false => (vec![&saved.klamm, &saved.kafka], HEAD),
    };
    let mut table = head.to_owned();
    let row = |name: &str, load, of| {
        let cell = |side: &&Side| match side.series(load, of) {
            Some(series) => Cell {
                text: series_cell(&series),
                value: Some(series.median()),
            },
            None => Cell {
                text: NOT_MEASURED.to_owned(),
                value: None,
            },
        };
        line(name, &Vec::from_iter(sides.iter().map(cell)))
    };
    let cores: fn(&Round) -> f64 = |round| round.cores;
    table += &row(&format!("Cores at {} records/s", count(RATE)), USUAL, cores);
    table += &row("Median latency at that rate, ms", USUAL, |round| {
        round.p50_ms
    });
    table += &row("99th percentile at that rate, ms", USUAL, |round| {
        round.p99_ms
    });
    table += &row("Memory at that rate, MiB", USUAL, |round| round.mib);
    let limit = |side: &&Side| {
        let (held, failed) = ladder::limit(&side.ladder());
        Cell {
            text: limit_cell((held, failed)),
            value: failed.and(held).map(f64::from),
        }
    };
    let name = format!("Most records/s with a 99th percentile below {P99_MS_MAX} ms");
    table += &line(&name, &Vec::from_iter(sides.iter().map(limit)));
    for size in SIZES {
        let name = format!(
            "Cores at {SLOW_RATE} records/s into {} partitions",
            count(size)
        );
        table += &row(&name, (SLOW_RATE, size), cores);
    }
    table
        + &row(
            "Median latency of a lone record, ms",
            (LONE_RATE, PARTITIONS),
            |round| round.p50_ms,
        )
}

/// One broker's figure in the table.
struct Cell {
    text: String,
    /// The number that goes into the ratio; `None` if the figure is missing, or only a bound.
    value: Option<f64>,
}

/// Returns a row with these cells, and then the ratio of each to the last, which is Kafka's.
fn line(name: &str, cells: &[Cell]) -> String {
    let Some((kafka, builds)) = cells.split_last() else {
        return String::new();
    };
    let ratio = |build: &Cell| Some(format!("{:.2}", build.value? / kafka.value?));
    let texts = cells.iter().map(|cell| cell.text.clone());
    let columns =
        Vec::from_iter(texts.chain(builds.iter().map(|build| ratio(build).unwrap_or_default())));
    format!("| {name} | {} |\n", columns.join(" | "))
}

fn limit_cell(limit: (Option<u32>, Option<u32>)) -> String {
    match limit {
        (Some(held), Some(failed)) => format!("{} (not {})", count(held), count(failed)),
        (Some(held), None) => format!("at least {}", count(held)),
        (None, Some(failed)) => format!("below {}", count(failed)),
        (None, None) => NOT_MEASURED.to_owned(),
    }
}

fn facts(saved: &Saved) -> String {
    let Saved {
        machine,
        machine_cores,
        klamm,
        static_binary,
        kafka,
    } = saved;
    let is_one_run =
        klamm.run == kafka.run && (static_binary.run == kafka.run || !static_binary.has_run());
    let runs = if is_one_run {
        "one run"
    } else {
        "separate runs"
    };
    let mut facts = vec![format!(
        "Medians of {ROUNDS} rounds, with their range, from {runs} on {machine}."
    )];
    let sides = [
        ("Klamm", klamm),
        ("The static binary", static_binary),
        ("Kafka", kafka),
    ];
    for (name, side) in sides.into_iter().filter(|(_, side)| side.has_run()) {
        let (short, long) = (side.seconds, 2 * side.seconds);
        let rounds = format!(
            "Its rounds took {short} s, and {long} s at {} records/s.",
            count(RATE)
        );
        let version = side.version.trim_start_matches("klamm ");
        let missing = || {
            format!(
                "Not measured, or only in part: {}.",
                side.missing.join("; ")
            )
        };
        let sentences = [
            Some(format!("{name} is {version}.")),
            Some(rounds),
            warm_up(side),
            cores_by_rate(side),
            largest(side),
            overloads(side, *machine_cores),
            stalls(side, *machine_cores),
            (!side.missing.is_empty()).then(missing),
        ];
        facts.push(
            sentences
                .into_iter()
                .flatten()
                .collect::<Vec<_>>()
                .join("\n  "),
        );
    }
    facts.iter().map(|fact| format!("- {fact}\n")).collect()
}

fn warm_up(side: &Side) -> Option<String> {
    let (first, last) = (side.warm_up.first()?, side.warm_up.last()?);
    let (seconds, cap) = (side.warm_up_seconds, side.warm_up_cap);
    let verdict = match is_warm(&side.warm_up) {
        true => format!("It was warm after {seconds} s, within the cap of {cap} s"),
        false => {
            format!("Its warm-up reached the cap of {cap} s, so a longer one may lower its figures")
        }
    };
    let [first, last, compilers] = [first.cores, last.cores, last.compiler_cores];
    Some(format!(
        "{verdict}:\n  its cost went from {first:.2} to {last:.2} cores, of which the compilers still took {compilers:.2}."
    ))
}

/// The cost of each rate of the ladder, for sizing, and the clients' share of the machine at the highest.
fn cores_by_rate(side: &Side) -> Option<String> {
    let median = |rate, of| Some(side.series((rate, PARTITIONS), of)?.median());
    let cost = |(rate, _): &(u32, f64)| {
        Some(format!(
            "{} at {}",
            figure(median(*rate, |round| round.cores)?),
            count(*rate)
        ))
    };
    let rungs = side.ladder();
    let costs: Vec<String> = rungs.iter().filter_map(cost).collect();
    let clients = figure(median(rungs.last()?.0, |round| round.client_cores)?);
    Some(format!(
        "Cores by records/s: {}.\n  At the last of these rates the clients took another {clients}.",
        costs.join("; ")
    ))
}

/// Clients that are busy with many partitions ask less often, which lowers the brokers' cost.
fn largest(side: &Side) -> Option<String> {
    let size = SIZES.into_iter().rfind(|size| {
        side.series((SLOW_RATE, *size), |round| round.cores)
            .is_some()
    })?;
    let median = |of| Some(figure(side.series((SLOW_RATE, size), of)?.median()));
    let (clients, p99_ms) = (
        median(|round| round.client_cores)?,
        median(|round| round.p99_ms)?,
    );
    Some(format!(
        "With {} partitions the clients took {clients} cores, and the 99th percentile was {p99_ms} ms.",
        count(size)
    ))
}

/// Names the loads at which nodes and clients have used up the machine.
fn overloads(side: &Side, machine_cores: usize) -> Option<String> {
    let used = |round: &Round| round.cores + round.client_cores;
    let loads = loads_reaching(side, used, USED_UP_SHARE * machine_cores as f64)?;
    Some(format!(
        "**With its clients it used up the machine** at {loads}.\n  \
         There its cores are a lower bound, and its latency is that of an overload."
    ))
}

/// Names the loads during which the host of a virtual machine has stopped it.
fn stalls(side: &Side, machine_cores: usize) -> Option<String> {
    let loads = loads_reaching(
        side,
        |round| round.stolen_cores,
        STOLEN_SHARE * machine_cores as f64,
    )?;
    Some(format!(
        "The machine's host withheld {:.0} % of the cores or more at {loads}.",
        STOLEN_SHARE * 100.0
    ))
}

/// Lists the loads at which the median of a figure reaches a bound. `None` if there is none.
fn loads_reaching(side: &Side, of: fn(&Round) -> f64, bound: f64) -> Option<String> {
    let reaches = |load: &(u32, i32)| {
        side.series(*load, of)
            .is_some_and(|series| series.median() >= bound)
    };
    let name = |(rate, partitions): (u32, i32)| match partitions {
        PARTITIONS => format!("{} records/s", count(rate)),
        _ => format!("{} partitions", count(partitions)),
    };
    let rates = side
        .ladder()
        .into_iter()
        .map(|(rate, _)| (rate, PARTITIONS));
    let loads = Vec::from_iter(
        rates
            .chain(SIZES.map(|size| (SLOW_RATE, size)))
            .filter(reaches)
            .map(name),
    );
    (!loads.is_empty()).then(|| loads.join("; "))
}

fn latency_chart(saved: &Saved) -> String {
    let line = |side: &Side| {
        side.ladder()
            .into_iter()
            .map(|(rate, p99_ms)| (f64::from(rate), p99_ms))
            .collect()
    };
    let lines: [Vec<(f64, f64)>; 2] = [line(&saved.klamm), line(&saved.kafka)];
    let points = || lines.iter().flatten();
    let chart = Chart {
        title: "From producer to consumer, 99th percentile in ms",
        x_title: &format!("records a second into {PARTITIONS} partitions"),
        x: Axis::around(points().map(|point| point.0), RATE.into(), 4.0),
        y: Axis::around(points().map(|point| point.1), 1.0, 10.0),
        lines: &lines,
    };
    chart.svg()
}

fn cpu_chart(saved: &Saved) -> String {
    let sizes = [SIZES[0], PARTITIONS, SIZES[1], SIZES[2]];
    let line = |side: &Side| {
        let point = |size| {
            Some((
                f64::from(size),
                side.series((SLOW_RATE, size), |round| round.cores)?
                    .median(),
            ))
        };
        sizes.into_iter().filter_map(point).collect()
    };
    let lines: [Vec<(f64, f64)>; 2] = [line(&saved.klamm), line(&saved.kafka)];
    let chart = Chart {
        title: &format!("Cores of three nodes at {SLOW_RATE} records a second"),
        x_title: "partitions of three replicas",
        x: Axis::logarithmic(sizes.map(f64::from)),
        y: Axis::from_zero(lines.iter().flatten().map(|point| point.1), 0.5),
        lines: &lines,
    };
    chart.svg()
}

fn count(value: impl Into<i64>) -> String {
    thousands(value.into())
}

#[cfg(test)]
mod tests {
    use super::super::saved::Point;
    use super::*;

    fn side(cores: f64, p99_ms: f64) -> Side {
        let rounds = [2.0, 1.0, 0.5].map(|factor| Round {
            cores: cores * factor,
            p99_ms,
            ..Round::default()
        });
        let point = Point {
            rate: RATE,
            partitions: PARTITIONS,
            rounds: rounds.into(),
        };
        Side {
            run: 1,
            points: vec![point],
            ..Side::default()
        }
    }

    #[test]
    fn saved_results_become_the_marked_part_and_gaps_are_named() {
        let folder = tempfile::tempdir().unwrap();
        let (page, json) = (
            folder.path().join("page.md"),
            folder.path().join("saved.json"),
        );
        let missing = vec!["9,600 partitions (no time was left)".to_owned()];
        let kafka = Side {
            missing,
            warm_up: vec![Round::default()],
            warm_up_cap: 9,
            ..side(1.6, 90.0)
        };
        let (klamm, static_binary) = (side(0.4, 9.0), Side::default());
        let saved = Saved {
            machine: "a machine".to_owned(),
            machine_cores: 1,
            klamm,
            static_binary,
            kafka,
        };
        saved.write(&json).unwrap();
        assert_eq!(Saved::read(&json).unwrap(), saved);

        fs::write(&page, format!("head\n{BEGIN}stale\n{END}tail\n")).unwrap();
        let part = write(&saved, &page).unwrap();
        assert_eq!(
            fs::read_to_string(&page).unwrap(),
            format!("head\n{BEGIN}\n{part}\n{END}tail\n")
        );
        for expected in [
            "| 0.40 (0.20–0.80) | 1.60 (0.80–3.20) | 0.25 |",
            "| at least 2,000 | below 2,000 |  |",
            "9,600 partitions | not measured | not measured |  |",
            "reached the cap of 9 s",
        ] {
            assert!(part.contains(expected), "{expected} is not in {part}");
        }
        let (klamm, kafka) = part.split_once("- Kafka is").unwrap();
        assert!(
            !klamm.contains("used up")
                && kafka.contains("used up the machine** at 2,000 records/s.")
        );
        assert!(
            kafka.contains("Not measured, or only in part: 9,600 partitions (no time was left).")
        );
        assert!(!part.to_lowercase().contains("static"));
    }

    #[test]
    fn a_load_is_named_if_the_host_has_stalled_most_of_its_rounds() {
        let mut side = side(0.4, 9.0);
        side.points[0].rounds[0].stolen_cores = 0.3;
        assert_eq!(stalls(&side, 2), None);
        side.points[0].rounds[1].stolen_cores = 0.05;
        assert!(
            stalls(&side, 2)
                .unwrap()
                .ends_with("2 % of the cores or more at 2,000 records/s.")
        );
    }

    #[test]
    fn the_static_binary_gets_a_column_and_a_ratio() {
        let (klamm, kafka) = (side(0.4, 9.0), side(1.6, 90.0));
        let mut saved = Saved {
            klamm,
            static_binary: side(0.32, 8.0),
            kafka,
            ..Saved::default()
        };
        let row = "| 0.40 (0.20–0.80) | 0.32 (0.16–0.64) | 1.60 (0.80–3.20) | 0.25 | 0.20 |";
        assert!(table(&saved).starts_with(HEAD_WITH_STATIC) && table(&saved).contains(row));
        assert!(
            facts(&saved).contains("from one run")
                && facts(&saved).contains("- The static binary is")
        );
        saved.static_binary.run += 1;
        assert!(facts(&saved).contains("from separate runs"));
    }
}
