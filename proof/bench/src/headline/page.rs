//! The figures as text: all of them for the terminal, and the marked part of `docs/reference/performance.md`.

use std::fs;
use std::path::Path;

use super::saved::{Case, Saved};
use super::{chart, loads};
use crate::failure::{Failure, Result};
use crate::results::Series;
use crate::table::{aligned, figure, series_cell};
use crate::target::Target;

const BEGIN: &str = "<!-- `klamm-bench headline` writes from here -->\n";
const END: &str = "<!-- to here -->";
/// Relative to the page.
const CHART: &str = "../images/loads.svg";
const HEAD: [&str; 10] = [
    "",
    "round trip",
    "Klamm",
    "Apache Kafka",
    "to Kafka",
    "bare machine",
    "to it",
    "other build",
    "to it",
    "CPU seconds",
];

/// Returns a line for each figure and round trip, with the range of its rounds.
pub(super) fn details(saved: &Saved) -> String {
    let mut lines = vec![Vec::from(HEAD.map(str::to_owned))];
    for round_trip_ms in saved.round_trips_ms() {
        for load in loads::all() {
            let case = Case {
                load: load.name,
                round_trip_ms,
            };
            if !saved.has(case) {
                continue;
            }
            for (number, about) in load.figures.iter().enumerate() {
                let mut line = vec![
                    format!("{}: {about}", load.name),
                    format!("{round_trip_ms} ms"),
                ];
                line.extend(detail_cells(saved, case, number));
                lines.push(line);
            }
        }
    }
    aligned(&lines)
}

fn detail_cells(saved: &Saved, case: Case<'_>, number: usize) -> Vec<String> {
    let rounds = |target| {
        let series = saved.series(case, number, target);
        series.as_ref().map(series_cell).unwrap_or_default() + cold_mark(saved, case, target)
    };
    let mut cells = vec![rounds(Target::Klamm)];
    for other in [Target::Kafka, Target::Null, Target::OtherBuild] {
        cells.push(rounds(other));
        cells.push(
            saved
                .ratio(case, number, other)
                .map(figure)
                .unwrap_or_default(),
        );
    }

    let cpu_seconds = |target| {
        let series = Series::new(saved.turn(case, target)?.cpu_seconds.clone())?;
        Some(figure(series.median()))
    };
    let of_brokers = [Target::Klamm, Target::Kafka]
        .into_iter()
        .filter_map(cpu_seconds);
    cells.push(Vec::from_iter(of_brokers).join(", "));
    cells
}

fn cold_mark(saved: &Saved, case: Case<'_>, target: Target) -> &'static str {
    let is_cold = saved.turn(case, target).is_some_and(|turn| turn.is_cold);
    if is_cold { "†" } else { "" }
}

/// Fails unless the page has its two marks.
pub(super) fn check(path: &Path) -> Result<()> {
    with_part(path, "").map(drop)
}

/// Replaces the marked part of the page, and the chart that it shows.
pub(super) fn write(saved: &Saved, path: &Path) -> Result<()> {
    let page = with_part(path, &part(saved))?;
    let image = path.with_file_name(CHART);
    fs::write(&image, chart::svg(saved)).map_err(Failure::doing(image.display().to_string()))?;
    fs::write(path, page).map_err(Failure::doing(path.display().to_string()))
}

fn with_part(path: &Path, part: &str) -> Result<String> {
    let page = fs::read_to_string(path).map_err(Failure::doing(path.display().to_string()))?;
    let replaced = || {
        let (before, rest) = page.split_once(BEGIN)?;
        let (_, after) = rest.split_once(END)?;
        Some(format!("{before}{BEGIN}\n{part}\n{END}{after}"))
    };
    replaced().ok_or_else(|| {
        Failure::Other(format!(
            "{} lacks the marks {BEGIN:?} and {END:?}",
            path.display()
        ))
    })
}

fn part(saved: &Saved) -> String {
    let round_trips_ms = saved.round_trips_ms();
    let mut head = vec!["Klamm ÷ Kafka, at a round trip of".to_owned()];
    head.extend(
        round_trips_ms
            .iter()
            .map(|round_trip_ms| format!("{round_trip_ms} ms")),
    );
    head.push("Bare machine".to_owned());
    let mut table = format!("| {} |\n|{}\n", head.join(" | "), "---|".repeat(head.len()));

    for load in loads::all() {
        let case = |round_trip_ms| Case {
            load: load.name,
            round_trip_ms,
        };
        for (number, about) in load.figures.iter().enumerate() {
            let mut cells = Vec::new();
            for round_trip_ms in &round_trips_ms {
                cells.push(quotient(saved, case(*round_trip_ms), number).unwrap_or_default());
            }
            if cells.iter().all(String::is_empty) {
                continue;
            }

            let bare = saved.median(case(0), number, Target::Null);
            cells.push(bare.map(figure).unwrap_or_default());
            table += &format!("| {about} | {} |\n", cells.join(" | "));
        }
    }

    let mut part = format!(
        "![{}]({CHART})\n\n{table}\n{}\n",
        chart::TITLE,
        without_commit(&saved.setting)
    );
    if saved.turns.iter().any(|turn| turn.is_cold) {
        part += "† marks results for which Kafka was still warming up (JIT compilation) in most rounds.\n\
                 Such a result may understate Kafka's performance.\n";
    }
    part
}

/// The setting names a build as in `` `klamm 0.3.0 (1a2b3c4d)` ``. The manual names versions by number alone.
fn without_commit(setting: &str) -> String {
    let shortened = || {
        let (version, rest) = setting.split_once(")`")?;
        let (number, _) = version.rsplit_once(" (")?;
        Some(format!("{number}`{rest}"))
    };
    shortened().unwrap_or_else(|| setting.to_owned())
}

fn quotient(saved: &Saved, case: Case<'_>, number: usize) -> Option<String> {
    let klamm = figure(saved.median(case, number, Target::Klamm)?);
    let kafka = figure(saved.median(case, number, Target::Kafka)?);
    let ratio = saved.ratio(case, number, Target::Kafka)?;
    let mark = cold_mark(saved, case, Target::Kafka);
    Some(format!("{klamm} ÷ {kafka}{mark} = **{ratio:.2}**"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_marked_part_is_replaced_and_it_has_only_what_was_measured() {
        let docs = tempfile::tempdir().unwrap();
        let path = docs.path().join("reference/performance.md");
        fs::create_dir(docs.path().join("reference")).unwrap();
        fs::create_dir(docs.path().join("images")).unwrap();
        fs::write(&path, format!("before\n{BEGIN}outdated\n{END}\nafter\n")).unwrap();
        let mut saved = Saved::default()
            .with("bulk", 0, 1.0, 4.0)
            .with("bulk", 20, 3.0, 2.0)
            .with("queue", 0, 1.0, 20.0);
        saved.turns[3].is_cold = true;
        saved.setting = "Of `klamm 0.3.0 (1a2b3c4d)` on Xeon(R).".to_owned();
        write(&saved, &path).unwrap();

        let page = fs::read_to_string(&path).unwrap();
        assert!(page.starts_with("before\n") && page.ends_with("\nafter\n"));
        assert!(!page.contains("outdated"));
        assert!(page.contains("Of `klamm 0.3.0` on Xeon(R).\n"));
        let rows: Vec<&str> = page
            .lines()
            .filter(|line| line.starts_with('|'))
            .skip(2)
            .collect();
        let row = "| Write 600 MB to 12 partitions, s | 1.00 ÷ 4.00 = **0.25** | 3.00 ÷ 2.00† = **1.50** |  |";
        let overload = "| 300,000 jobs through a share group, s | 1.00 ÷ 20.0 = **0.05** |  |  |";
        assert_eq!(rows, [row, overload]);

        let chart = fs::read_to_string(docs.path().join("images/loads.svg")).unwrap();
        assert!(chart.contains(">0.25<") && chart.contains(">1.50<"));
        assert!(!chart.contains(">0.05<"));
    }

    #[test]
    fn the_manuals_page_has_the_marks() {
        let root = Path::new(env!("CARGO_MANIFEST_DIR")).join("../..");
        check(&root.join("docs/reference/performance.md")).unwrap();
        assert!(check(&root.join("README.md")).is_err());
    }
}
