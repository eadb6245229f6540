//! What goes wrong, and when: drawn from the seed before a run begins, so that a run can be repeated without
//! some of it.

mod damage_steps;

use std::fmt;
use std::ops::Range;

use klamm_log::disk::simulated::{Crash, Operation};

use crate::damage::Damage;
use crate::focus::{Focus, Kind};
use crate::network::{Cut, LookUps, Party, Weather};
use crate::overload::Cost;
use crate::random::Dice;
use crate::scenario::Scenario;
use crate::sickness::{GIVING_WAY_MS, Sickness};
use crate::suite::Suite;
use crate::trigger::Trigger;

/// After so long the others have noticed that a node is cut off, and what was under way has arrived.
const STRANDED_GRACE_MS: u64 = 6000;

/// Something that goes wrong, or an end of it.
#[derive(Clone, Debug)]
pub(crate) enum Misfortune {
    /// Processes die, or lose their machines' power, all at the same moment.
    Crash {
        nodes: Vec<usize>,
        crash: Crash,
        cut: Option<Cut>,
        down_ms: u64,
    },
    /// A broker is stopped in order, and started again.
    Restart { node: usize, down_ms: u64 },
    /// The machine goes down in the middle of an operation of the disk.
    Fall {
        node: usize,
        operations: u64,
        crash: Crash,
        down_ms: u64,
    },
    /// A disk has only so many bytes left.
    Full { node: usize, bytes_left: u64 },
    /// Only so many files may be open.
    Descriptors { node: usize, count: u64 },
    /// Clients open so many connections to a node's broker, and send nothing.
    Storm { node: usize, connections: u64 },
    /// The look-ups of a node go wrong.
    LookUps { node: usize, trouble: LookUps },
    /// An operation fails once.
    IoError {
        node: usize,
        operation: Operation,
        path: &'static str,
    },
    /// The second log directory's disk takes no more changes, until somebody puts it right.
    DiskFails { node: usize },
    /// A disk takes its time.
    SlowDisk { node: usize, delay_ms_max: u64 },
    /// Work takes time on a node.
    Overload { node: usize, cost: Cost },
    /// A wall clock is set.
    Clock { node: usize, by_ms: i64 },
    /// A process stands still for a while.
    Pause { node: usize, for_ms: u64 },
    /// One connection in so many is cut.
    Connections { how: Cut, one_of: u64 },
    /// The network changes for everybody.
    Weather(Weather),
    /// Nothing gets through from one to the other.
    Blocked(Vec<(Party, Party)>),
    /// A firewall rejects new connections from one to the other.
    Rejected(Vec<(Party, Party)>),
    /// A node falls sick.
    Sick { node: usize, sickness: Sickness },
    /// Files change behind a node's back: at once, or just before its next start.
    Damage {
        node: usize,
        damage: Damage,
        waits_for_start: bool,
    },
    /// An operator begins to move a node's replicas from its second log directory to its first.
    SecondDiskEmptied { node: usize },
    /// Disks and network are well again.
    Heal,
}

/// A misfortune and its time.
#[derive(Clone, Debug)]
pub(crate) struct Step {
    /// Virtual milliseconds since the clients began.
    pub(crate) at_ms: u64,
    /// What happens then.
    pub(crate) what: Misfortune,
    /// The event for which it waits a little beyond its time.
    pub(crate) trigger: Option<Trigger>,
}

impl Step {
    pub(crate) fn at(at_ms: u64, what: Misfortune) -> Self {
        Self {
            at_ms,
            what,
            trigger: None,
        }
    }
}

/// All that goes wrong in a run.
pub(crate) struct Schedule {
    /// In the order of their times.
    pub(crate) steps: Vec<Step>,
    /// When nothing goes wrong any more.
    pub(crate) end_ms: u64,
}

impl Schedule {
    /// Whether directories may go offline.
    pub(crate) fn has_disk_faults(&self) -> bool {
        self.steps.iter().any(|step| step.what.is_of_disk())
    }

    /// Whether any node loses its power.
    pub(crate) fn has_power_loss(&self) -> bool {
        self.steps.iter().any(|step| match step.what {
            Misfortune::Crash { crash, .. } | Misfortune::Fall { crash, .. } => {
                crash == Crash::Power
            }
            _ => false,
        })
    }

    pub(crate) fn has_slow_node(&self) -> bool {
        self.steps.iter().any(|step| {
            matches!(
                step.what,
                Misfortune::Sick {
                    sickness: Sickness::Slow,
                    ..
                }
            )
        })
    }

    /// Whether sockets have to take descriptors.
    pub(crate) fn has_storm(&self) -> bool {
        self.steps
            .iter()
            .any(|step| matches!(step.what, Misfortune::Storm { .. }))
    }

    /// Whether nodes have to look their addresses up.
    pub(crate) fn has_look_ups(&self) -> bool {
        self.steps
            .iter()
            .any(|step| matches!(step.what, Misfortune::LookUps { .. }))
    }

    /// Returns the sum of all jumps of clocks, forward or back.
    pub(crate) fn clock_jumps_ms(&self) -> i64 {
        let jump = |step: &Step| {
            if let Misfortune::Clock { by_ms, .. } = step.what {
                by_ms.abs()
            } else {
                0
            }
        };
        self.steps.iter().map(jump).sum()
    }

    /// Draws the schedule of a run. If `is_durable`, committed records survive any power loss.
    pub(crate) fn draw(dice: &Dice, scenario: &Scenario, is_durable: bool) -> Self {
        let (nodes, focus) = (scenario.shape.nodes(), scenario.focus);
        let may_lose_records =
            nodes == 1 && matches!(scenario.suite, Suite::Records | Suite::Tiered);
        let promises_all = is_durable || nodes == 1;
        // In a run with damage, only the damaged node may lose what it has not flushed.
        let has_damage = focus == Focus::Damage;
        let power_losses =
            (!promises_all && !has_damage && (focus == Focus::Unflushed || dice.percent(50)))
                .then_some(1);
        let has_disk_faults = power_losses.is_none();
        let kinds = focus.kinds(dice);
        let variations = scenario.variations.iter();
        let other_dice: Vec<_> = variations
            .map(|it| (it.from_ms, Dice::new(scenario.seed, &format!("{it:?}"))))
            .collect();
        let mut draw = Draw {
            dice,
            nodes,
            focus,
            kinds,
            may_lose_records,
            power_losses,
            is_durable,
            has_disk_faults,
        };
        if scenario.is_stranded() && focus == Focus::Sick {
            let (node, sickness) = (
                *dice.pick(&scenario.shape.brokers()),
                *dice.pick(&Sickness::ALL),
            );
            let step = Step::at(dice.within(1500..4000), Misfortune::Sick { node, sickness });
            return Self {
                end_ms: step.at_ms + GIVING_WAY_MS,
                steps: beside_bad_look_ups(scenario, step),
            };
        }
        if scenario.is_stranded() {
            let cut = draw.isolation();
            return Self {
                end_ms: cut.at_ms + STRANDED_GRACE_MS,
                steps: beside_bad_look_ups(scenario, cut),
            };
        }
        let is_long = matches!(focus, Focus::Deposed | Focus::Dwindling) && nodes > 1;
        let end_ms = dice.within(if is_long {
            12_000..20_000
        } else {
            6_000..15_000
        }) * focus.stretch();
        let (mut at_ms, mut steps) = (0, draw.opening());
        loop {
            at_ms += draw.dice.within(50..2500) * focus.stretch();
            if let Some((_, other)) = other_dice.iter().rfind(|(from_ms, _)| *from_ms <= at_ms) {
                draw.dice = other;
            }
            if at_ms >= end_ms {
                if has_damage {
                    steps.extend(damage_steps::steps(scenario.seed, scenario.shape, end_ms));
                }
                // What flaps comes between others.
                steps.sort_by_key(|step: &Step| step.at_ms);
                return Self { steps, end_ms };
            }
            match draw.misfortune() {
                Misfortune::Blocked(pairs) if draw.dice.percent(25) => {
                    steps.extend(
                        draw.flapping(at_ms, pairs)
                            .filter(|step| step.at_ms < end_ms),
                    );
                }
                what if focus.is_swarm() && nodes > 1 => steps.extend(draw.swarming(at_ms, what)),
                what => steps.push(Step::at(at_ms, what)),
            }
        }
    }
}

/// In some runs the look-ups of all nodes go wrong before the only other fault. The clients must be served all the same.
fn beside_bad_look_ups(scenario: &Scenario, fault: Step) -> Vec<Step> {
    let dice = Dice::new(scenario.seed, "look-ups");
    let (nodes, trouble) = (
        if dice.percent(40) {
            scenario.shape.nodes()
        } else {
            0
        },
        *dice.pick(&LookUps::ALL),
    );
    let at_ms = fault.at_ms;
    (0..nodes)
        .map(|node| Step::at(at_ms, Misfortune::LookUps { node, trouble }))
        .chain([fault])
        .collect()
}

struct Draw<'d> {
    dice: &'d Dice,
    nodes: usize,
    focus: Focus,
    kinds: Vec<Kind>,
    /// Whether the checks can forgive a single node the loss of what it has not flushed.
    may_lose_records: bool,
    /// How many more nodes may lose their power where nothing is killed; none where that is not restricted.
    power_losses: Option<u32>,
    is_durable: bool,
    /// Where a power loss takes what one node has, others must not lose a directory, or count as having lost
    /// one.
    has_disk_faults: bool,
}

impl Draw<'_> {
    fn misfortune(&mut self) -> Misfortune {
        let dice = self.dice;
        let node = dice.below(self.nodes as u64) as usize;
        let kind = *dice.pick(&self.kinds);
        let drawn = self.any_misfortune(node, kind);
        if drawn.is_of_disk() && !self.has_disk_faults {
            Misfortune::Heal
        } else {
            drawn
        }
    }

    fn any_misfortune(&mut self, node: usize, kind: Kind) -> Misfortune {
        let dice = self.dice;
        match kind {
            Kind::DiskFails | Kind::Block | Kind::Sick | Kind::Reject | Kind::LookUps
                if self.nodes == 1 =>
            {
                self.misfortune()
            }
            Kind::Kill => self.crash(Crash::Process, node),
            Kind::Power => self.crash(Crash::Power, node),
            Kind::Restart => Misfortune::Restart {
                node,
                down_ms: self.down_ms(),
            },
            Kind::Fall => self.fall(node),
            Kind::Shortage if dice.percent(40) => Misfortune::Descriptors {
                node,
                count: dice.within(12..40),
            },
            Kind::Shortage => Misfortune::Full {
                node,
                bytes_left: dice.below(20_000),
            },
            Kind::Storm => Misfortune::Storm {
                node,
                connections: dice.within(50..600),
            },
            Kind::LookUps => Misfortune::LookUps {
                node,
                trouble: *dice.pick(&LookUps::ALL),
            },
            Kind::IoError => io_error(dice, node),
            Kind::Clock => Misfortune::Clock {
                node,
                by_ms: dice.below(7_200_000) as i64 - 3_600_000,
            },
            Kind::Cut => {
                let how = *dice.pick(&[Cut::Reset, Cut::Deaf]);
                Misfortune::Connections {
                    how,
                    one_of: dice.within(1..4),
                }
            }
            Kind::Weather => Misfortune::Weather(Weather {
                slow_percent: dice.below(60),
                slow_ms_max: dice.within(1..400),
                is_deaf: dice.percent(20),
            }),
            Kind::SlowDisk => Misfortune::SlowDisk {
                node,
                delay_ms_max: dice.within(5..300),
            },
            Kind::Overload => {
                // Many short steps make a slow machine, and few long ones a thread that stalls.
                let (one_of, ms_max) = *dice.pick(&[(2, 2), (10, 30), (100, 1500)]);
                Misfortune::Overload {
                    node,
                    cost: Cost { one_of, ms_max },
                }
            }
            Kind::Pause => Misfortune::Pause {
                node,
                for_ms: dice.within(100..3000),
            },
            Kind::Heal => Misfortune::Heal,
            Kind::DiskFails => Misfortune::DiskFails { node },
            Kind::Block => Misfortune::Blocked(self.blocked()),
            Kind::Sick => Misfortune::Sick {
                node,
                sickness: *dice.pick(&Sickness::ALL),
            },
            Kind::Reject => Misfortune::Rejected(self.blocked()),
        }
    }

    /// Lets a misfortune wait for an event, or hit two or all nodes at once.
    fn swarming(&self, at_ms: u64, what: Misfortune) -> Vec<Step> {
        if self.dice.percent(35) {
            return vec![Step {
                at_ms,
                what,
                trigger: Some(*self.dice.pick(&Trigger::ALL)),
            }];
        }
        // Crashes have drawn their nodes within the losses of power that a run may have.
        let is_counted = matches!(what, Misfortune::Crash { .. } | Misfortune::Fall { .. });
        if is_counted || what.clone().node_mut().is_none() {
            return vec![Step::at(at_ms, what)];
        }
        let count = *self.dice.pick(&[1, 1, 1, 2, self.nodes]);
        self.some_nodes(count..count + 1)
            .into_iter()
            .map(|node| Step::at(at_ms, what.aimed_at(node)))
            .collect()
    }

    /// Returns the steps that the focus prescribes.
    fn opening(&self) -> Vec<Step> {
        match self.focus {
            Focus::Deposed if self.nodes > 1 => vec![self.isolation()],
            Focus::Dwindling if self.nodes > 1 => self.dwindling(),
            _ => Vec::new(),
        }
    }

    /// Two brokers stop and a third loses its power. The second has all committed records, and returns last.
    fn dwindling(&self) -> Vec<Step> {
        let [first, second, third] = [1, 2, 3].map(|turn| self.nodes - turn);
        let misfortunes = [
            (
                1500,
                Misfortune::Restart {
                    node: first,
                    down_ms: 4000,
                },
            ),
            (
                3000,
                Misfortune::Restart {
                    node: second,
                    down_ms: 8000,
                },
            ),
            (
                4500,
                Misfortune::Crash {
                    nodes: vec![third],
                    crash: Crash::Power,
                    cut: Some(Cut::Deaf),
                    down_ms: 4000,
                },
            ),
        ];
        misfortunes
            .map(|(at_ms, what)| Step::at(at_ms + self.dice.below(500), what))
            .into()
    }

    /// One node loses all others. Clients reach both sides.
    fn isolation(&self) -> Step {
        let alone = Party::Node(self.dice.below(self.nodes as u64) as usize);
        let others = (0..self.nodes)
            .map(Party::Node)
            .filter(|other| *other != alone);
        let pairs = others.flat_map(|other| [(alone, other), (other, alone)]);
        Step::at(
            self.dice.within(1500..4000),
            Misfortune::Blocked(pairs.collect()),
        )
    }

    /// The same way closes and opens again and again.
    fn flapping(
        &self,
        from_ms: u64,
        pairs: Vec<(Party, Party)>,
    ) -> impl Iterator<Item = Step> + use<> {
        let (closed_ms, open_ms) = (self.dice.within(20..600), self.dice.within(20..600));
        (0..self.dice.within(2..8)).flat_map(move |turn| {
            let at_ms = from_ms + turn * (closed_ms + open_ms);
            let closed = Step::at(at_ms, Misfortune::Blocked(pairs.clone()));
            [
                closed,
                Step::at(at_ms + closed_ms, Misfortune::Blocked(Vec::new())),
            ]
        })
    }

    fn down_ms(&self) -> u64 {
        let longest = *self.dice.pick(&[1500, 1500, 6000]);
        self.dice.below(if self.nodes > 1 { longest } else { 1500 }) * self.focus.stretch()
    }

    fn crash(&mut self, wanted: Crash, node: usize) -> Misfortune {
        let Some(crash) = self.admitted(wanted) else {
            return Misfortune::Restart {
                node,
                down_ms: self.down_ms(),
            };
        };
        let is_single_loss = crash == Crash::Power && !self.is_durable;
        let count = if is_single_loss || self.dice.percent(70) {
            1
        } else {
            self.nodes
        };
        let nodes = self.some_nodes(1..count + 1);
        let cut = match crash {
            Crash::Power => Some(Cut::Deaf),
            Crash::Process => self.dice.percent(50).then_some(Cut::Reset),
        };
        Misfortune::Crash {
            nodes,
            crash,
            cut,
            down_ms: self.down_ms(),
        }
    }

    fn fall(&mut self, node: usize) -> Misfortune {
        let wanted = *self.dice.pick(&[Crash::Process, Crash::Power]);
        let operations = self.dice.below(300);
        match self.admitted(wanted) {
            Some(crash) => Misfortune::Fall {
                node,
                operations,
                crash,
                down_ms: self.down_ms(),
            },
            None => Misfortune::Restart {
                node,
                down_ms: self.down_ms(),
            },
        }
    }

    /// Without flushing, what one of several nodes has lost is safe on the others once, as long as those go
    /// on: a broker that did not stop in order counts as one that may have lost its records, so where all
    /// did, one that has lost them may lead. Nobody has promised more.
    fn admitted(&mut self, wanted: Crash) -> Option<Crash> {
        if self.is_durable || self.may_lose_records {
            return Some(wanted);
        }
        let Some(left) = &mut self.power_losses else {
            return Some(Crash::Process);
        };
        *left = left.checked_sub(1)?;
        Some(Crash::Power)
    }

    fn some_nodes(&self, count: Range<usize>) -> Vec<usize> {
        let count = self.dice.within(count.start as u64..count.end as u64) as usize;
        let mut left: Vec<usize> = (0..self.nodes).collect();
        let mut chosen: Vec<usize> = (0..count)
            .map(|_| left.swap_remove(self.dice.below(left.len() as u64) as usize))
            .collect();
        chosen.sort_unstable();
        chosen
    }

    /// Nodes on one side cannot reach those on the other: both ways, or one way. Clients are with either
    /// side, or with both.
    fn blocked(&self) -> Vec<(Party, Party)> {
        let away = self.some_nodes(1..self.nodes);
        let mut others: Vec<Party> = (0..self.nodes)
            .filter(|node| !away.contains(node))
            .map(Party::Node)
            .collect();
        if self.dice.percent(30) {
            others.push(Party::Client);
        }
        let (outwards, inwards) = *self
            .dice
            .pick(&[(true, true), (true, false), (false, true)]);
        let pairs = away.into_iter().map(Party::Node);
        let pairs = pairs.flat_map(|near| others.iter().map(move |far| (near, *far)));
        pairs
            .flat_map(|(near, far)| {
                let out = outwards.then_some((near, far));
                out.into_iter().chain(inwards.then_some((far, near)))
            })
            .collect()
    }
}

fn io_error(dice: &Dice, node: usize) -> Misfortune {
    let operations = [
        Operation::Write,
        Operation::Sync,
        Operation::Read,
        Operation::Open,
    ];
    let operation = *dice.pick(&operations);
    let path = *dice.pick(&[
        "topic-a",
        "topic-b",
        "__consumer_offsets",
        "__transaction_state",
        "__share_group_state",
        "checkpoint",
    ]);
    Misfortune::IoError {
        node,
        operation,
        path,
    }
}

impl Misfortune {
    /// Whether a directory may go offline by it.
    fn is_of_disk(&self) -> bool {
        match self {
            Self::Sick { sickness, .. } => sickness.refuses_writes(),
            _ => matches!(
                self,
                Self::Full { .. } | Self::IoError { .. } | Self::DiskFails { .. }
            ),
        }
    }

    /// Whether it may keep a running node from flushing in time.
    pub(crate) fn may_delay_flushes(&self) -> bool {
        match self {
            Self::Sick { sickness, .. } => !sickness.is_of_network(),
            Self::Descriptors { .. }
            | Self::SlowDisk { .. }
            | Self::Overload { .. }
            | Self::Pause { .. } => true,
            _ => self.is_of_disk(),
        }
    }

    /// Returns the same for another node, if it is one of a single node.
    pub(crate) fn aimed_at(&self, victim: usize) -> Self {
        let mut aimed = self.clone();
        if let Some(node) = aimed.node_mut() {
            *node = victim;
        }
        aimed
    }

    fn node_mut(&mut self) -> Option<&mut usize> {
        match self {
            Self::Crash { nodes, .. } if nodes.len() == 1 => nodes.first_mut(),
            Self::Restart { node, .. }
            | Self::Fall { node, .. }
            | Self::Full { node, .. }
            | Self::Descriptors { node, .. }
            | Self::Storm { node, .. }
            | Self::LookUps { node, .. }
            | Self::IoError { node, .. }
            | Self::DiskFails { node }
            | Self::SlowDisk { node, .. }
            | Self::Overload { node, .. }
            | Self::Clock { node, .. }
            | Self::Pause { node, .. }
            | Self::Sick { node, .. } => Some(node),
            _ => None,
        }
    }
}

impl fmt::Display for Misfortune {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Crash {
                nodes,
                crash,
                cut,
                down_ms,
            } => {
                let what = if *crash == Crash::Power {
                    "lose their power"
                } else {
                    "are killed"
                };
                write!(
                    f,
                    "nodes {nodes:?} {what} for {down_ms} ms, connections: {cut:?}"
                )
            }
            Self::Restart { node, down_ms } => write!(f, "node {node} is stopped for {down_ms} ms"),
            Self::Fall {
                node,
                operations,
                crash,
                ..
            } => {
                write!(
                    f,
                    "node {node} goes down after {operations} operations of its disk: {crash:?}"
                )
            }
            Self::Full { node, bytes_left } => {
                write!(f, "the disk of node {node} has {bytes_left} bytes left")
            }
            Self::Descriptors { node, count } => {
                write!(f, "node {node} may have {count} files open")
            }
            Self::Storm { node, connections } => {
                write!(f, "node {node} gets {connections} idle connections")
            }
            Self::LookUps { node, trouble } => {
                write!(f, "the look-ups of node {node} are {trouble:?}")
            }
            Self::IoError {
                node,
                operation,
                path,
            } => {
                write!(f, "{operation:?} of {path} on node {node} fails once")
            }
            Self::DiskFails { node } => write!(f, "the second disk of node {node} fails"),
            Self::SlowDisk { node, delay_ms_max } => {
                write!(f, "the disk of node {node} takes up to {delay_ms_max} ms")
            }
            Self::Overload {
                node,
                cost: Cost { one_of, ms_max },
            } => {
                write!(
                    f,
                    "one step in {one_of} takes up to {ms_max} ms on node {node}"
                )
            }
            Self::Clock { node, by_ms } => {
                write!(f, "the clock of node {node} jumps by {by_ms} ms")
            }
            Self::Pause { node, for_ms } => write!(f, "node {node} stands still for {for_ms} ms"),
            Self::Connections { how, one_of } => {
                write!(f, "one connection in {one_of} is cut: {how:?}")
            }
            Self::Weather(weather) => write!(f, "the network changes: {weather:?}"),
            Self::Blocked(pairs) if pairs.is_empty() => write!(f, "everything gets through"),
            Self::Blocked(pairs) => write!(f, "nothing gets through: {pairs:?}"),
            Self::Rejected(pairs) => write!(f, "connections are rejected: {pairs:?}"),
            Self::Sick { node, sickness } => write!(f, "node {node} falls sick: {sickness:?}"),
            Self::Damage {
                node,
                damage,
                waits_for_start,
            } => {
                let when = if *waits_for_start {
                    "before its next start"
                } else {
                    "at once"
                };
                write!(f, "node {node} is damaged {when}: {damage}")
            }
            Self::SecondDiskEmptied { node } => {
                write!(f, "the second disk of node {node} is being emptied")
            }
            Self::Heal => write!(f, "disks and network are well"),
        }
    }
}
