//! The focus of a run: the kinds of misfortune that its schedule is drawn from.

use crate::random::Dice;

/// Which misfortunes a run has. Some bugs need several of one kind in a row, which an even mix rarely gives.
#[derive(Clone, Copy, Debug, PartialEq, Eq, clap::ValueEnum)]
pub enum Focus {
    /// All kinds.
    Mixed,
    /// Power losses of nodes that flush.
    Power,
    /// A power loss of a node that does not flush, and restarts.
    Unflushed,
    /// Leaders change on a slow network: kills, pauses and partitions.
    Failover,
    /// The same between nodes that are far apart, so that followers have many small answers in flight.
    Distant,
    /// The same with a replication throttle that lets hardly anything through.
    Throttled,
    /// One node is cut off from the others for long, and goes on answering clients from what it knew.
    Deposed,
    /// One node is cut off and nothing else fails. The clients must be served before it is back.
    Stranded,
    /// Brokers stop one after the other, and the one with the fewest records returns first.
    Dwindling,
    /// One broker has a full, slow or frozen disk, or is cut off, also one way. It must give way and come back.
    Sick,
    /// Idle connections flood the brokers, whose sockets and files share few descriptors.
    Storm,
    /// Nothing fails, but for the object store.
    Calm,
    /// A few kinds and the settings are drawn. A misfortune hits one, two or all nodes, and may wait for an event.
    Swarm,
    /// The same with few misfortunes that last up to hours, beside slow clients.
    Long,
    /// A swarm in which files are also damaged, removed or replaced by old copies.
    Damage,
    /// A swarm whose nodes decide and replay metadata on helper threads, as those of a large cluster do.
    Large,
}

impl Focus {
    /// Returns the focus of a seed when none is asked for.
    pub fn of_seed(seed: u64) -> Self {
        use Focus::*;
        let dice = Dice::new(seed, "focus");
        match dice.percent(60) {
            true => Swarm,
            false => *dice.pick(&[
                Mixed, Mixed, Power, Unflushed, Failover, Deposed, Dwindling, Stranded, Sick,
            ]),
        }
    }

    /// Whether the seed draws the settings and the kinds of misfortune. The other foci rely on fixed time-outs.
    pub(crate) fn is_swarm(self) -> bool {
        matches!(self, Self::Swarm | Self::Long | Self::Damage | Self::Large)
    }

    /// Whether the nodes are always far apart. Those of a swarm are in some runs.
    pub(crate) fn is_distant(self) -> bool {
        matches!(self, Self::Distant | Self::Throttled)
    }

    /// Returns by how much misfortunes and clients are slowed down.
    pub(crate) fn stretch(self) -> u64 {
        if self == Self::Long { 600 } else { 1 }
    }

    /// Returns in how many of a hundred runs the nodes flush before they answer.
    pub(crate) fn durable_percent(self) -> u64 {
        match self {
            Self::Mixed | Self::Failover | Self::Deposed | Self::Stranded | Self::Sick => 60,
            Self::Swarm | Self::Long | Self::Storm | Self::Calm | Self::Damage => 60,
            Self::Distant | Self::Throttled | Self::Large => 60,
            Self::Dwindling => 30,
            Self::Power => 100,
            Self::Unflushed => 0,
        }
    }

    /// Returns the kinds to draw from; one that stands twice is twice as likely.
    pub(crate) fn kinds(self, dice: &Dice) -> Vec<Kind> {
        let all = self.all_kinds();
        if !self.is_swarm() {
            return all.to_vec();
        }
        (0..dice.within(2..6))
            .map(|_| *dice.pick(all))
            .chain([Kind::Heal])
            .collect()
    }

    fn all_kinds(self) -> &'static [Kind] {
        use Kind::*;
        match self {
            Self::Swarm | Self::Long | Self::Damage | Self::Large => &[
                Kill, Kill, Power, Restart, Fall, Shortage, IoError, Clock, Cut, Weather, SlowDisk,
                Pause, DiskFails, Block, Block, Sick, Sick, Sick, Reject, Overload, Overload,
                Storm, LookUps, LookUps,
            ],
            Self::Mixed => &[
                Kill, Kill, Power, Restart, Fall, Shortage, IoError, Clock, Cut, Cut, Weather,
                SlowDisk, Pause, Heal, DiskFails, Block, Block, Block, Block,
            ],
            Self::Deposed | Self::Stranded | Self::Sick => &[Cut, Cut, Pause, Clock],
            Self::Storm => &[Storm, Storm, Heal, Restart],
            Self::Calm => &[Heal],
            Self::Dwindling => &[Cut, SlowDisk, Clock],
            Self::Power => &[Power, Power, Fall, SlowDisk],
            Self::Unflushed => &[Power, Power, Fall, Weather, Block],
            Self::Failover | Self::Distant | Self::Throttled => &[
                Kill, Kill, Restart, Pause, Block, Block, Weather, Weather, Heal,
            ],
        }
    }
}

/// A kind of misfortune.
#[derive(Clone, Copy)]
pub(crate) enum Kind {
    Kill,
    Power,
    Restart,
    Fall,
    Shortage,
    IoError,
    Clock,
    Cut,
    Weather,
    SlowDisk,
    Pause,
    Heal,
    DiskFails,
    Block,
    Sick,
    Reject,
    Overload,
    Storm,
    LookUps,
}
