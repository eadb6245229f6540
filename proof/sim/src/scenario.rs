//! What a run is given, and what comes of it.

use std::collections::BTreeSet;

use crate::check::Counts;
use crate::focus::Focus;
use crate::plants::Plant;
use crate::shape::Shape;
use crate::suite::Suite;
use crate::trace::Recorded;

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
    /// The planted bug.
    pub plant: Option<Plant>,
    /// What is left out of what the seed says.
    pub without: Without,
    /// Whether the history has the details.
    pub has_details: bool,
}

impl Scenario {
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
}

/// What of a run is left out.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Without {
    /// Steps of the schedule, counted from 0.
    pub steps: BTreeSet<usize>,
    /// Clients, counted from 0.
    pub clients: BTreeSet<usize>,
}
