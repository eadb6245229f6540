//! What was measured: for each figure and target the values of all rounds.

use std::collections::BTreeMap;

use clap::ValueEnum;
use serde_json::{Value, json};

use crate::machine::Machine;
use crate::scenario::{Metric, Scenario};
use crate::target::Target;

/// All rows, in the order of measurement.
#[derive(Default)]
pub(crate) struct Results {
    pub(crate) rows: Vec<Row>,
    /// What could not be measured, and why.
    pub(crate) failures: Vec<String>,
    /// The scenarios that the run has not come to yet.
    pub(crate) left: Vec<String>,
}

/// One figure of one scenario.
#[derive(Clone)]
pub(crate) struct Row {
    pub(crate) scenario: String,
    pub(crate) about: String,
    pub(crate) metric: Metric,
    pub(crate) floor: Option<Target>,
    series: BTreeMap<Target, Series>,
}

/// A figure's values, one for each round.
#[derive(Clone)]
pub(crate) struct Series {
    /// Ascending, never empty.
    values: Vec<f64>,
    pub(crate) is_driver_bound: bool,
}

impl Row {
    pub(crate) fn new(scenario: &Scenario, metric: &Metric) -> Self {
        Self {
            scenario: scenario.name.clone(),
            about: scenario.about.clone(),
            metric: metric.clone(),
            floor: scenario.floor,
            series: BTreeMap::new(),
        }
    }

    /// Notes a target's values; without any there is nothing to note.
    pub(crate) fn set(&mut self, target: Target, values: Vec<f64>, is_driver_bound: bool) {
        if let Some(series) = Series::new(values) {
            self.series.insert(
                target,
                Series {
                    is_driver_bound,
                    ..series
                },
            );
        }
    }

    pub(crate) fn series(&self, target: Target) -> Option<&Series> {
        self.series.get(&target)
    }

    /// Klamm's median divided by that of another target.
    pub(crate) fn ratio(&self, other: Target) -> Option<f64> {
        self.ratio_of(Target::Klamm, other)
    }

    /// A target's median divided by that of another. `None` if that is zero.
    pub(crate) fn ratio_of(&self, target: Target, other: Target) -> Option<f64> {
        Some(self.series(target)?.median() / self.series(other)?.median())
            .filter(|ratio| ratio.is_finite())
    }

    /// Reads a row from the JSON of a run; `None` if that run did not measure it.
    fn from_json(scenario: &Scenario, metric: &Metric, run: &Value) -> Option<Self> {
        let is_it =
            |row: &&Value| row["scenario"] == *scenario.name && row["metric"] == metric.name;
        let stored = run["rows"].as_array()?.iter().find(is_it)?;
        let mut row = Self::new(scenario, metric);
        for target in Target::value_variants() {
            let series = &stored["targets"][target.to_string()];
            let values = series["values"]
                .as_array()
                .into_iter()
                .flatten()
                .filter_map(Value::as_f64);
            row.set(*target, values.collect(), series["driver_bound"] == true);
        }
        (!row.series.is_empty()).then_some(row)
    }

    fn to_json(&self) -> Value {
        let series = self.series.iter().map(|(target, series)| {
            let value = json!({
                "median": series.median(),
                "values": series.values,
                "driver_bound": series.is_driver_bound,
            });
            (target.to_string(), value)
        });
        json!({
            "scenario": self.scenario,
            "metric": self.metric.name,
            "targets": series.collect::<serde_json::Map<_, _>>(),
            "against_kafka": self.ratio(Target::Kafka),
            "against_floor": self.floor.and_then(|floor| self.ratio(floor)),
        })
    }
}

impl Series {
    /// `None` if there are no values.
    pub(crate) fn new(mut values: Vec<f64>) -> Option<Self> {
        values.sort_by(f64::total_cmp);
        (!values.is_empty()).then_some(Self {
            values,
            is_driver_bound: false,
        })
    }

    pub(crate) fn median(&self) -> f64 {
        let middle = self.values.len() / 2;
        match self.values.len() % 2 {
            0 => f64::midpoint(self.values[middle - 1], self.values[middle]),
            _ => self.values[middle],
        }
    }

    /// The smallest and the largest value.
    pub(crate) fn spread(&self) -> (f64, f64) {
        (self.values[0], self.values[self.values.len() - 1])
    }
}

impl Results {
    /// Returns these results with the missing rows taken from the JSON of other runs. A row comes whole from
    /// one run, so its ratios compare figures that were measured together.
    pub(crate) fn with_rest_from(&self, scenarios: &[Scenario], runs: &[Value]) -> Self {
        let mut rows = Vec::new();
        for scenario in scenarios {
            for metric in &scenario.metrics {
                let is_it =
                    |row: &&Row| row.scenario == scenario.name && row.metric.name == metric.name;
                let stored = || {
                    runs.iter()
                        .find_map(|run| Row::from_json(scenario, metric, run))
                };
                rows.extend(self.rows.iter().find(is_it).cloned().or_else(stored));
            }
        }
        Self {
            rows,
            failures: self.failures.clone(),
            left: self.left.clone(),
        }
    }

    pub(crate) fn to_json(&self, machine: &Machine) -> Value {
        json!({
            "machine": machine.to_json(),
            "rows": self.rows.iter().map(Row::to_json).collect::<Vec<_>>(),
            "failures": self.failures,
            "left": self.left,
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn stored_rows_fill_in_for_those_that_were_not_measured() {
        let scenarios = crate::scenario::all();
        let row = |at: usize, value| {
            let mut row = Row::new(&scenarios[at], &scenarios[at].metrics[0]);
            row.set(Target::Klamm, vec![value], false);
            row
        };
        let stored = json!({ "rows": [row(0, 1.0).to_json(), row(1, 2.0).to_json()] });
        let measured = Results {
            rows: vec![row(1, 3.0)],
            ..Results::default()
        };
        let rows = measured.with_rest_from(&scenarios, &[stored]).rows;
        let medians: Vec<_> = rows
            .iter()
            .map(|row| row.series(Target::Klamm).unwrap().median())
            .collect();
        assert_eq!(medians, [1.0, 3.0]);
    }

    #[test]
    fn medians_of_odd_and_even_rounds() {
        let median = |values: &[f64]| {
            Series {
                values: values.to_vec(),
                is_driver_bound: false,
            }
            .median()
        };
        assert_eq!(median(&[3.0]), 3.0);
        assert_eq!(median(&[1.0, 2.0, 9.0]), 2.0);
        assert_eq!(median(&[1.0, 2.0, 4.0, 9.0]), 3.0);
    }
}
