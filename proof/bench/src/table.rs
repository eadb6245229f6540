//! The table: for each figure the medians and spreads, the ratios, and whether they are what is aimed at.

use crate::machine::Machine;
use crate::results::{Results, Row, Series};
use crate::scenario::Goal;
use crate::target::Target;

const METHOD: &str = include_str!("method.md");
const HEAD: [&str; 7] = [
    "",
    "",
    "Klamm",
    "Apache Kafka",
    "floor",
    "to Kafka",
    "to the floor",
];
const OTHER_BUILD_HEAD: [&str; 2] = ["other build", "to the other build"];

/// The aims guide the work on a run's figures. The page has only the figures.
#[derive(Clone, Copy, PartialEq)]
enum Aims {
    Shown,
    LeftOut,
}

/// The rows as a Markdown table that can be read as plain text too.
pub(crate) fn markdown(results: &Results) -> String {
    table(results, Aims::Shown)
}

fn table(results: &Results, aims: Aims) -> String {
    let has_other_build = results
        .rows
        .iter()
        .any(|row| row.series(Target::OtherBuild).is_some());
    let line = |usual: [String; 7], other_build: [String; 2]| {
        Vec::from_iter(
            usual
                .into_iter()
                .chain(other_build.into_iter().filter(|_| has_other_build)),
        )
    };
    let mut lines = vec![line(
        HEAD.map(str::to_owned),
        OTHER_BUILD_HEAD.map(str::to_owned),
    )];
    let mut previous = "";
    for row in &results.rows {
        lines.push(line(
            cells(row, row.scenario != previous, aims),
            other_build_cells(row),
        ));
        previous = &row.scenario;
    }
    aligned(&lines)
}

/// The page of `proof/bench/results.md`.
pub(crate) fn page(results: &Results, machine: &Machine) -> String {
    let mut page = format!(
        "{METHOD}\nMachine: {machine}.\n\n{}\n",
        table(results, Aims::LeftOut)
    );
    let mut previous = "";
    for row in results.rows.iter() {
        if row.scenario != previous {
            page.push_str(&format!("- `{}`: {}\n", row.scenario, row.about));
        }
        previous = &row.scenario;
    }
    page
}

fn cells(row: &Row, is_first: bool, aims: Aims) -> [String; 7] {
    let shown = |goal: Option<Goal>| if aims == Aims::Shown { goal } else { None };
    let figure = |target| row.series(target).map(series_cell).unwrap_or_default();
    let floor = row.floor.map(figure).unwrap_or_default();
    let klamm = row.series(Target::Klamm).map(Series::median);
    let judged = match (klamm, shown(row.metric.absolute)) {
        (Some(value), Some(goal)) => format!(" {}", verdict(value, goal)),
        _ => String::new(),
    };
    [
        if is_first {
            row.scenario.clone()
        } else {
            String::new()
        },
        row.metric.name.to_owned(),
        figure(Target::Klamm) + &judged,
        figure(Target::Kafka),
        floor,
        ratio_cell(row.ratio(Target::Kafka), shown(row.metric.against_kafka)),
        ratio_cell(
            row.floor.and_then(|floor| row.ratio(floor)),
            shown(row.metric.against_floor),
        ),
    ]
}

fn other_build_cells(row: &Row) -> [String; 2] {
    let figure = row
        .series(Target::OtherBuild)
        .map(series_cell)
        .unwrap_or_default();
    [figure, ratio_cell(row.ratio(Target::OtherBuild), None)]
}

pub(crate) fn series_cell(series: &Series) -> String {
    let mark = if series.is_driver_bound { "*" } else { "" };
    match series.spread() {
        (low, high) if low == high => format!("{}{mark}", figure(low)),
        (low, high) => format!(
            "{}{mark} ({}–{})",
            figure(series.median()),
            figure(low),
            figure(high)
        ),
    }
}

fn ratio_cell(ratio: Option<f64>, goal: Option<Goal>) -> String {
    match (ratio, goal) {
        (Some(ratio), Some(goal)) => format!("{} {}", figure(ratio), verdict(ratio, goal)),
        (Some(ratio), None) => figure(ratio),
        (None, _) => String::new(),
    }
}

fn verdict(value: f64, goal: Goal) -> String {
    format!("({}{goal})", if goal.is_met(value) { "" } else { "not " })
}

/// About three significant digits; thousands set apart.
pub(crate) fn figure(value: f64) -> String {
    match value.abs() {
        size if size < 0.1 => format!("{value:.4}"),
        size if size < 10.0 => format!("{value:.2}"),
        size if size < 100.0 => format!("{value:.1}"),
        _ => thousands(value.round() as i64),
    }
}

fn thousands(value: i64) -> String {
    match value {
        0..1000 => value.to_string(),
        _ => format!("{},{:03}", thousands(value / 1000), value % 1000),
    }
}

/// Lines of a table, each column as wide as its widest cell.
pub(crate) fn aligned(lines: &[Vec<String>]) -> String {
    let width = |column: usize| {
        lines
            .iter()
            .map(|line| line[column].chars().count())
            .max()
            .unwrap_or(0)
    };
    let widths: Vec<usize> = (0..lines.first().map_or(0, Vec::len)).map(width).collect();
    let mut table = String::new();
    for (number, line) in lines.iter().enumerate() {
        let padded = line
            .iter()
            .zip(&widths)
            .map(|(cell, width)| format!(" {cell:<width$} |"));
        table.push_str(&format!("|{}\n", padded.collect::<String>()));
        if number == 0 {
            let rule = widths
                .iter()
                .map(|width| format!("{}|", "-".repeat(width + 2)));
            table.push_str(&format!("|{}\n", rule.collect::<String>()));
        }
    }
    table
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn figures_are_short() {
        let cases = [
            (0.0, "0.0000"),
            (0.0123, "0.0123"),
            (0.5, "0.50"),
            (9.876, "9.88"),
            (42.0, "42.0"),
            (1234567.8, "1,234,568"),
        ];
        for (value, expected) in cases {
            assert_eq!(figure(value), expected);
        }
    }

    #[test]
    fn goals_are_judged() {
        assert_eq!(
            ratio_cell(Some(0.15), Some(Goal::AtMost(0.2))),
            "0.15 (≤ 0.2)"
        );
        assert_eq!(
            ratio_cell(Some(0.25), Some(Goal::AtMost(0.2))),
            "0.25 (not ≤ 0.2)"
        );
        assert_eq!(
            ratio_cell(Some(7.0), Some(Goal::AtLeast(6.0))),
            "7.00 (≥ 6)"
        );
        assert_eq!(ratio_cell(None, Some(Goal::AtLeast(6.0))), "");
    }

    #[test]
    fn another_build_has_columns_only_if_it_was_measured() {
        let scenario = &crate::scenario::all()[0];
        let mut row = Row::new(scenario, &scenario.metrics[0]);
        row.set(Target::Klamm, vec![0.3], false);
        let table = |row: &Row| {
            markdown(&Results {
                rows: vec![row.clone()],
                ..Results::default()
            })
        };
        assert!(!table(&row).contains("other build"));
        row.set(Target::OtherBuild, vec![0.6], false);
        assert!(
            table(&row).replace(' ', "").ends_with("|0.60|0.50|\n"),
            "{}",
            table(&row)
        );
        row.set(Target::OtherBuild, vec![0.0], false);
        assert!(
            table(&row).replace(' ', "").ends_with("|0.0000||\n"),
            "{}",
            table(&row)
        );
    }
}
