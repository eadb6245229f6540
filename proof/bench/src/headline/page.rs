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
const USUAL: (u32, i32) = (RATE, PARTITIONS);
const NOT_MEASURED: &str = "not measured";
/// Nodes and clients that take this share of the machine's cores have used it up.
const USED_UP_SHARE: f64 = 0.9;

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
    let parts = page.split_once(BEGIN).and_then(|(before, rest)| Some((before, rest.split_once(END)?.1)));
    let lacks = || Failure::Other(format!("{} lacks the lines {BEGIN:?} and {END:?}", path.display()));
    parts.map(|(before, after)| (before.to_owned(), after.to_owned())).ok_or_else(lacks)
}

fn table(saved: &Saved) -> String {
    let mut table = "| | Klamm | Apache Kafka | Klamm ÷ Kafka |\n|---|---|---|---|\n".to_owned();
    let row = |name: &str, load, of| {
        let series = [&saved.klamm, &saved.kafka].map(|side| side.series(load, of));
        let cells =
            series.each_ref().map(|series| series.as_ref().map_or(NOT_MEASURED.to_owned(), series_cell));
        line(name, cells, series.map(|series| Some(series?.median())))
    };
    let cores: fn(&Round) -> f64 = |round| round.cores;
    table += &row(&format!("Cores at {} records/s", count(RATE)), USUAL, cores);
    table += &row("Median latency at that rate, ms", USUAL, |round| round.p50_ms);
    table += &row("99th percentile at that rate, ms", USUAL, |round| round.p99_ms);
    table += &row("Memory at that rate, MiB", USUAL, |round| round.mib);
    let limits = [&saved.klamm, &saved.kafka].map(|side| ladder::limit(&side.ladder()));
    let name = format!("Most records/s with a 99th percentile below {P99_MS_MAX} ms");
    table += &line(&name, limits.map(limit_cell), limits.map(|(held, above)| above.and(held).map(f64::from)));
    for size in SIZES {
        let name = format!("Cores at {SLOW_RATE} records/s into {} partitions", count(size));
        table += &row(&name, (SLOW_RATE, size), cores);
    }
    table + &row("Median latency of a lone record, ms", (LONE_RATE, PARTITIONS), |round| round.p50_ms)
}

fn line(name: &str, [klamm, kafka]: [String; 2], [ours, theirs]: [Option<f64>; 2]) -> String {
    let ratio = ours.zip(theirs).map(|(ours, theirs)| format!("{:.2}", ours / theirs)).unwrap_or_default();
    format!("| {name} | {klamm} | {kafka} | {ratio} |\n")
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
    let Saved { machine, machine_cores, klamm, kafka } = saved;
    let runs = if klamm.run == kafka.run { "one run" } else { "a separate run for each broker" };
    let mut facts = vec![format!("Medians of {ROUNDS} rounds, with their range, from {runs} on {machine}.")];
    for (name, side) in [("Klamm", klamm), ("Kafka", kafka)].into_iter().filter(|(_, side)| side.run != 0) {
        let (short, long) = (side.seconds, 2 * side.seconds);
        let rounds = format!("Its rounds took {short} s, and {long} s at {} records/s.", count(RATE));
        let version = side.version.trim_start_matches("klamm ");
        let sentences = [
            Some(format!("{name} is {version}.")),
            Some(rounds),
            warm_up(side),
            cores_by_rate(side),
            largest(side),
            overloads(side, *machine_cores),
        ];
        facts.push(sentences.into_iter().flatten().collect::<Vec<_>>().join("\n  "));
        if !side.missing.is_empty() {
            facts.push(format!("Not measured on {name}, or only in part: {}.", side.missing.join("; ")));
        }
    }
    facts.iter().map(|fact| format!("- {fact}\n")).collect()
}

fn warm_up(side: &Side) -> Option<String> {
    let (first, last) = (side.warm_up.first()?, side.warm_up.last()?);
    let (seconds, cap) = (side.warm_up_seconds, side.warm_up_cap);
    let verdict = match is_warm(&side.warm_up) {
        true => format!("It was warm after {seconds} s, within the cap of {cap} s"),
        false => format!("Its warm-up reached the cap of {cap} s, so a longer one may lower its figures"),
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
        Some(format!("{} at {}", figure(median(*rate, |round| round.cores)?), count(*rate)))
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
    let size =
        SIZES.into_iter().rfind(|size| side.series((SLOW_RATE, *size), |round| round.cores).is_some())?;
    let median = |of| Some(figure(side.series((SLOW_RATE, size), of)?.median()));
    let (clients, p99_ms) = (median(|round| round.client_cores)?, median(|round| round.p99_ms)?);
    Some(format!(
        "With {} partitions the clients took {clients} cores, and the 99th percentile was {p99_ms} ms.",
        count(size)
    ))
}

/// Names the loads at which nodes and clients have used up the machine.
fn overloads(side: &Side, machine_cores: usize) -> Option<String> {
    let is_overload = |load: &(u32, i32)| {
        let cores = side.series(*load, |round| round.cores + round.client_cores);
        cores.is_some_and(|cores| cores.median() >= USED_UP_SHARE * machine_cores as f64)
    };
    let name = |(rate, partitions): (u32, i32)| match partitions {
        PARTITIONS => format!("{} records/s", count(rate)),
        _ => format!("{} partitions", count(partitions)),
    };
    let rates = side.ladder().into_iter().map(|(rate, _)| (rate, PARTITIONS));
    let loads =
        Vec::from_iter(rates.chain(SIZES.map(|size| (SLOW_RATE, size))).filter(is_overload).map(name));
    (!loads.is_empty()).then(|| {
        format!(
            "**With its clients it used up the machine** at {}.\n  \
             There its cores are a lower bound, and its latency is that of an overload.",
            loads.join("; ")
        )
    })
}

fn latency_chart(saved: &Saved) -> String {
    let line =
        |side: &Side| side.ladder().into_iter().map(|(rate, p99_ms)| (f64::from(rate), p99_ms)).collect();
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
        let point =
            |size| Some((f64::from(size), side.series((SLOW_RATE, size), |round| round.cores)?.median()));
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
        let rounds =
            [2.0, 1.0, 0.5].map(|factor| Round { cores: cores * factor, p99_ms, ..Round::default() });
        let point = Point { rate: RATE, partitions: PARTITIONS, rounds: rounds.into() };
        Side { run: 1, points: vec![point], ..Side::default() }
    }

    #[test]
    fn saved_results_become_the_marked_part_and_gaps_are_named() {
        let folder = tempfile::tempdir().unwrap();
        let (page, json) = (folder.path().join("page.md"), folder.path().join("saved.json"));
        let missing = vec!["9,600 partitions (no time was left)".to_owned()];
        let kafka = Side { missing, warm_up: vec![Round::default()], warm_up_cap: 9, ..side(1.6, 90.0) };
        let saved = Saved { machine: "a machine".to_owned(), machine_cores: 1, klamm: side(0.4, 9.0), kafka };
        saved.write(&json).unwrap();
        assert_eq!(Saved::read(&json).unwrap(), saved);

        fs::write(&page, format!("head\n{BEGIN}stale\n{END}tail\n")).unwrap();
        let part = write(&saved, &page).unwrap();
        assert_eq!(fs::read_to_string(&page).unwrap(), format!("head\n{BEGIN}\n{part}\n{END}tail\n"));
        for expected in [
            "| 0.40 (0.20–0.80) | 1.60 (0.80–3.20) | 0.25 |",
            "| at least 2,000 | below 2,000 |  |",
            "9,600 partitions | not measured | not measured |  |",
            "reached the cap of 9 s",
            "Not measured on Kafka, or only in part: 9,600 partitions (no time was left).",
        ] {
            assert!(part.contains(expected), "{expected} is not in {part}");
        }
        let (klamm, kafka) = part.split_once("- Kafka is").unwrap();
        assert!(!klamm.contains("used up") && kafka.contains("used up the machine** at 2,000 records/s."));
    }
}
