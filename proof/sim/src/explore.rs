//! The search for rare states. A run that reaches a new one is kept, and then varied from that moment on.

use std::collections::BTreeMap;

use crate::random::Dice;
use crate::scenario::{Outcome, Scenario, Variation};
use crate::shape::Shape;
use crate::states::PartitionSituation;

/// A state is rare while no more runs have reached it.
const RARE_RUNS_MAX: usize = 4;

/// The runs so far.
#[derive(Default)]
pub struct Explorer {
    states: BTreeMap<PartitionSituation, Reached>,
    /// The runs that were the first in some state.
    kept: Vec<(Scenario, Vec<PartitionSituation>)>,
}

struct Reached {
    runs: usize,
    /// The first run, as an index of `kept`, and its moment.
    first: (usize, u64),
}

impl Explorer {
    /// Returns the run for a number: the fresh seed with that number, or a variation of a run in a rare state.
    pub fn next(&self, number: u64) -> Scenario {
        let dice = Dice::new(number, "exploration");
        let rare: Vec<_> = self
            .states
            .values()
            .filter(|reached| reached.runs <= RARE_RUNS_MAX)
            .collect();
        if rare.is_empty() || dice.percent(60) {
            let shapes = [Shape::Three, Shape::Three, Shape::Separate, Shape::Five];
            return Scenario::of_seed(number, *dice.pick(&shapes));
        }
        let (kept, from_ms) = dice.pick(&rare).first;
        let mut varied = self.kept[kept].0.clone();
        varied
            .variations
            .retain(|variation| variation.from_ms < from_ms);
        varied.variations.push(Variation { from_ms, number });
        varied
    }

    /// Counts the states of a run.
    pub fn note(&mut self, scenario: &Scenario, outcome: &Outcome) {
        let (index, known) = (self.kept.len(), self.states.len());
        for (state, at_ms) in &outcome.states {
            self.states
                .entry(*state)
                .or_insert(Reached {
                    runs: 0,
                    first: (index, *at_ms),
                })
                .runs += 1;
        }
        if self.states.len() > known {
            self.kept
                .push((scenario.clone(), outcome.states.keys().copied().collect()));
        }
    }

    /// Returns how many states were reached, and how many of them are rare.
    pub fn counts(&self) -> (usize, usize) {
        (
            self.states.len(),
            self.states
                .values()
                .filter(|reached| reached.runs <= RARE_RUNS_MAX)
                .count(),
        )
    }

    /// Returns few runs that together reach all states, the most fruitful first.
    pub fn cover(&self) -> Vec<&Scenario> {
        let (mut left, mut cover): (Vec<PartitionSituation>, _) =
            (self.states.keys().copied().collect(), Vec::new());
        while !left.is_empty() {
            let gain = |states: &[PartitionSituation]| {
                left.iter()
                    .filter(|state| states.binary_search(state).is_ok())
                    .count()
            };
            let Some((scenario, states)) = self.kept.iter().max_by_key(|(_, states)| gain(states))
            else {
                break;
            };
            left.retain(|state| states.binary_search(state).is_err());
            cover.push(scenario);
        }
        cover
    }
}
