//! A slow and lossy link between mirrors and the nodes of the distant cluster.

use std::ops::Range;
use std::time::Duration;

use tokio::time::Instant;

use super::{Cut, Net, Party};
use crate::random::Dice;

/// The beginning of the names of the hosts that use the link.
pub(crate) const MIRROR: &str = "mirror";

/// The link. All its connections share its bandwidth.
#[derive(Debug)]
pub(super) struct WideArea {
    distant_nodes: Range<usize>,
    latency_ms: u64,
    bytes_per_ms: u64,
    /// So many of a hundred segments are lost and sent again.
    loss_percent: u64,
    busy_until: Instant,
}

impl WideArea {
    /// Returns when a segment arrives; `None` if it does not cross the link.
    pub(super) fn arrival(
        &mut self,
        dice: &Dice,
        dialler: &str,
        server: Party,
        bytes: usize,
    ) -> Option<Instant> {
        if !dialler.starts_with(MIRROR)
            || !matches!(server, Party::Node(node) if self.distant_nodes.contains(&node))
        {
            return None;
        }
        self.busy_until = self.busy_until.max(Instant::now())
            + Duration::from_millis(bytes as u64 / self.bytes_per_ms);
        let resent_after_ms = if dice.percent(self.loss_percent) {
            dice.within(200..1000)
        } else {
            0
        };
        Some(self.busy_until + Duration::from_millis(self.latency_ms + resent_after_ms))
    }
}

impl Net {
    /// Puts these nodes behind a link whose quality the dice decide.
    pub(crate) fn set_distant(&self, distant_nodes: Range<usize>, dice: &Dice) {
        let (latency_ms, bytes_per_ms, loss_percent) =
            (dice.within(5..80), dice.within(30..300), dice.within(1..4));
        let mut state = self.0.lock();
        state.trace.note(format_args!("nodes {distant_nodes:?} are {latency_ms} ms away, at {bytes_per_ms} kB/s with {loss_percent}% loss"));
        state.wide_area = Some(WideArea {
            distant_nodes,
            latency_ms,
            bytes_per_ms,
            loss_percent,
            busy_until: Instant::now(),
        });
    }

    /// Ends about half of the mirrors' connections.
    pub(crate) fn cut_mirrors(&self, how: Cut) {
        self.cut_those(how, |dice, link| {
            link.names[0].starts_with(MIRROR) && dice.percent(50)
        });
    }
}
