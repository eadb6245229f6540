//! What a run is given, and what comes of it.

use std::collections::BTreeSet;

use crate::check::Counts;
use crate::focus::Focus;
use crate::plants::Plant;
use crate::random::Dice;
use crate::shape::Shape;
use crate::states::States;
use crate::suite::Suite;
use crate::trace::Recorded;

/// So many of a hundred seeds have the default durability rules.
const DURABLE_WRITES_PERCENT: u64 = 80;

/// What to run.
#[derive(Clone, Debug)]
pub struct Scenario {
    /// Decides everything.
    pub seed: u64,
    /// The cluster.
    pub shape: Shape,
    /// The clients.
    pub suite: Suite,
    /// The misfortunes.
    pub focus: Focus,
    /// `klamm.durable.writes.enable`; `None` if the seed chooses.
    pub durable_writes: Option<bool>,
    /// The planted bug.
    pub plant: Option<Plant>,
    /// What is left out of what the seed says.
    pub without: Without,
    /// The times, in rising order, from which the schedule is drawn with other random numbers.
    pub variations: Vec<Variation>,
    /// Whether the history has the details.
    pub has_details: bool,
}

/// From a time on, a run has other misfortunes than its seed gives.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Variation {
    /// Virtual milliseconds since the clients began.
    pub from_ms: u64,
    /// Chooses among the possible continuations.
    pub number: u64,
}

impl Scenario {
    /// Returns the run that a seed stands for.
    pub fn of_seed(seed: u64, shape: Shape) -> Self {
        Self {
            seed,
            shape,
            suite: Suite::of_seed(seed),
            focus: Focus::of_seed(seed),
            durable_writes: None,
            plant: None,
            without: Without::default(),
            variations: Vec::new(),
            has_details: false,
        }
    }

    /// Returns the flags of `klamm-sim` that repeat it.
    pub fn flags(&self) -> String {
        let Self {
            shape,
            suite,
            focus,
            seed,
            ..
        } = self;
        let mut flags =
            format!("--nodes {shape:?} --suite {suite:?} --focus {focus:?} --seed {seed}")
                .to_lowercase();
        if let Some(is_enabled) = self.durable_writes {
            flags += &format!(" --durable-writes {is_enabled}");
        }
        let numbers = |numbers: &BTreeSet<usize>| numbers.iter().map(ToString::to_string).collect();
        let lists: [(&str, Vec<String>); 3] = [
            (
                "vary",
                self.variations
                    .iter()
                    .map(|it| format!("{}:{}", it.from_ms, it.number))
                    .collect(),
            ),
            ("without-steps", numbers(&self.without.steps)),
            ("without-clients", numbers(&self.without.clients)),
        ];
        for (name, list) in lists.iter().filter(|(_, list)| !list.is_empty()) {
            flags += &format!(" --{name} {}", list.join(","));
        }
        flags
    }

    /// Whether the nodes keep the default of `klamm.durable.writes.enable`.
    pub(crate) fn has_durable_writes(&self) -> bool {
        let dice = Dice::new(self.seed, "durable writes");
        self.durable_writes
            .unwrap_or_else(|| dice.percent(DURABLE_WRITES_PERCENT))
    }

    /// Whether a majority works throughout, so that clients must make progress beside the cut-off node.
    pub(crate) fn is_stranded(&self) -> bool {
        matches!(self.focus, Focus::Stranded | Focus::Sick) && self.shape != Shape::One
    }
}

/// What came of a run.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Outcome {
    /// The trace.
    pub recorded: Recorded,
    /// How much was checked.
    pub counts: Counts,
    /// How long it took in virtual milliseconds.
    pub virtual_ms: u64,
    /// What went wrong, each with its number and time.
    pub schedule: Vec<(usize, String)>,
    /// The states that it has reached during the misfortunes.
    pub states: States,
}

/// What of a run is left out.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Without {
    /// Steps of the schedule, counted from 0.
    pub steps: BTreeSet<usize>,
    /// Clients, counted from 0.
    pub clients: BTreeSet<usize>,
}
