//! Nodes that are far apart. A follower then has many fetches in flight, and a fault meets answers that are under way.

use std::ops::Range;
use std::time::Duration;

use super::{Net, NetworkState, Party};
use crate::random::Dice;

/// The latency of one way. The way back is drawn on its own, so that an acknowledgement can overtake an answer.
const LATENCY_MS: Range<u64> = 1..30;

impl Net {
    /// Puts a long line between any two of so many nodes, for the whole run.
    pub(crate) fn lay_long_lines(&self, nodes: usize, dice: &Dice) {
        let mut state = self.0.lock();
        for from in 0..nodes {
            for to in (0..nodes).filter(|to| *to != from) {
                let latency_ms = dice.within(LATENCY_MS);
                let way = (Party::Node(from), Party::Node(to));
                state
                    .latencies
                    .insert(way, Duration::from_millis(latency_ms));
                state.trace.note(format_args!(
                    "from node {from} to node {to} takes {latency_ms} ms"
                ));
            }
        }
    }
}

impl NetworkState {
    /// Returns the latency from the first party to the second.
    pub(super) fn latency(&self, way: (Party, Party)) -> Duration {
        self.latencies.get(&way).copied().unwrap_or_default()
    }
}
