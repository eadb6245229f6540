//! Draws the events of a run. Any subset of them is a valid run, so a failing one can be shortened.

use crate::random::Dice;
use crate::shape::{Layout, Shape};
use crate::workload::steady::{KEYED, PAIR};

/// How a node goes down.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Failure {
    Shutdown,
    Kill,
    /// Each segment keeps a prefix of its unflushed bytes, as on ext4 with `data=ordered`.
    PowerLoss,
    /// Each unflushed block may be lost on its own.
    TornPowerLoss,
}

#[derive(Clone, Debug)]
pub(super) enum Event {
    Fail(usize, Failure),
    Start(usize),
    /// The active controller goes down and starts again at once.
    ControllerRestart(Failure),
    /// Each kernel writes its page cache to the disk.
    Writeback,
    /// A stopped node loses a closed segment. The second number chooses it.
    SegmentRemoval(usize, u64),
    /// A stopped node gets an empty second disk.
    DiskReplacement(usize),
    /// The topic [`KEYED`] gets this `cleanup.policy`.
    CleanupPolicy(&'static str),
    Reassignment(&'static str, Vec<i32>),
    PreferredElection,
    /// All clients that need no offline node must be served.
    ServiceCheck,
    /// The offline nodes stay offline for over a minute, if an election waits for them.
    LongAbsence,
}

/// The events that a run has most often. An even mix rarely gives several of one kind in a row.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Emphasis {
    PowerLosses,
    Elections,
    Repairs,
    Operations,
}

impl Emphasis {
    fn of_seed(seed: u64) -> Self {
        let all = [
            Self::PowerLosses,
            Self::Elections,
            Self::Repairs,
            Self::Operations,
        ];
        all[seed as usize % all.len()]
    }
}

pub(super) struct Step {
    /// The time since the previous step ended.
    pub(super) delay_ms: u64,
    pub(super) event: Event,
}

/// Returns one to three outages, each after a time of normal operation. Half of the runs end with
/// a power loss of the whole cluster.
pub(super) fn draw(seed: u64, layout: Layout) -> Vec<Step> {
    let mut planner = Planner {
        dice: Dice::new(seed, "outages"),
        shape: layout.shape,
        emphasis: Emphasis::of_seed(seed),
        // With a minimum of one, an operator must decide who succeeds a leader without its disk.
        has_spare_disk: layout.min_isr > 1,
        steps: Vec::new(),
    };
    for _ in 0..planner.dice.within(1..4) {
        planner.operate();
        let offline = planner.fail();
        planner.recover(offline);
    }
    if planner.dice.percent(50) {
        planner.black_out();
    }
    planner.steps
}

/// Returns a node's settings. Cleaners differ between nodes, and so do their compacted logs.
pub(super) fn settings(seed: u64, node: usize) -> Vec<String> {
    let shared = Dice::new(seed, "outage settings");

    let checkpoint_ms = shared.pick(match Emphasis::of_seed(seed) {
        // Without a recent checkpoint, no replica knows that it has lost records.
        Emphasis::Elections => &[1500, 600_000, 600_000],
        _ => &[500, 1500, 5000],
    });
    let roll_ms = shared.pick(&[3000, 3_600_000]);
    let backoffs_ms = [
        500,
        *shared.pick(&[500, 5000]),
        *shared.pick(&[500, 15_000, 3_600_000, 3_600_000]),
    ];
    let backoff_ms = backoffs_ms[(node + shared.below(3) as usize) % 3];
    vec![
        format!("replica.high.watermark.checkpoint.interval.ms={checkpoint_ms}"),
        format!("log.roll.ms={roll_ms}"),
        format!("log.cleaner.backoff.ms={backoff_ms}"),
        "log.cleaner.min.cleanable.ratio=0.01".to_owned(),
        "log.cleaner.dedupe.buffer.size=2000000".to_owned(),
        "log.segment.delete.delay.ms=1000".to_owned(),
    ]
}

struct Planner {
    dice: Dice,
    shape: Shape,
    emphasis: Emphasis,
    has_spare_disk: bool,
    steps: Vec<Step>,
}

impl Planner {
    fn operate(&mut self) {
        self.push(&[5000], Event::PreferredElection);
        let count = if self.emphasis == Emphasis::Operations {
            4..8
        } else {
            0..3
        };

        for _ in 0..self.dice.within(count) {
            let event = if self.dice.percent(30) {
                let policy = match self.chance(30, Emphasis::Operations) {
                    true => "delete",
                    false => *self.dice.pick(&["compact", "compact,delete"]),
                };
                Event::CleanupPolicy(policy)
            } else {
                let mut replicas = self.shuffled(self.shape.broker_ids());
                replicas.truncate(if self.chance(40, Emphasis::Operations) {
                    2
                } else {
                    3
                });
                let topic = if self.dice.percent(80) { KEYED } else { PAIR };
                Event::Reassignment(topic, replicas)
            };
            self.push(&[2500], event);
        }
    }

    /// Takes some nodes down, together or one by one, and returns them.
    fn fail(&mut self) -> Vec<usize> {
        let mut nodes = self.shuffled(if self.dice.percent(50) {
            self.shape.brokers()
        } else {
            (0..self.shape.nodes()).collect()
        });
        if self.chance(30, Emphasis::Repairs) {
            nodes.truncate(1 + self.dice.below(nodes.len() as u64) as usize);
        }

        let common = self.dice.percent(20).then(|| self.failure());
        for (index, node) in nodes.iter().enumerate() {
            let failure = common.unwrap_or_else(|| self.failure());
            let delays: &[u64] = if index == 0 {
                &[2000]
            } else {
                &[0, 0, 300, 6000]
            };
            self.push(delays, Event::Fail(*node, failure));
            if index == 0 && self.dice.percent(30) {
                self.push(&[0], Event::ServiceCheck);
                self.push(&[3000], Event::Writeback);
                self.push(&[5000], Event::PreferredElection);
            }
        }
        nodes
    }

    /// All nodes lose their power at the same moment, while the clients are served.
    fn black_out(&mut self) {
        let failure = *self
            .dice
            .pick(&[Failure::PowerLoss, Failure::TornPowerLoss]);
        self.push(&[0], Event::ServiceCheck);
        for node in 0..self.shape.nodes() {
            let delay_ms_max = if node == 0 { 5000 } else { 0 };
            self.push(&[delay_ms_max], Event::Fail(node, failure));
        }
        for node in self.shuffled((0..self.shape.nodes()).collect()) {
            self.push(&[0, 500], Event::Start(node));
        }
    }

    /// Starts the nodes in any order. A node may go down again before the others are back.
    fn recover(&mut self, offline: Vec<usize>) {
        let mut offline = self.shuffled(offline);
        let mut relapses = self.dice.within(1..3);

        while let Some(node) = offline.pop() {
            if offline.is_empty() && self.chance(50, Emphasis::Elections) {
                if self.chance(10, Emphasis::Elections) {
                    self.push(&[4000], Event::ControllerRestart(self.failure()));
                }
                self.push(&[0], Event::ServiceCheck);
                if self.chance(5, Emphasis::Elections) {
                    self.push(&[0], Event::LongAbsence);
                }
            }
            self.maybe_change_disk(node);
            self.push(&[0, 500, 3000], Event::Start(node));

            if relapses > 0 && self.chance(15, Emphasis::Elections) {
                relapses -= 1;
                self.push(&[500, 6000, 6000], Event::Fail(node, self.failure()));
                offline.insert(0, node);
            }
            if self.dice.percent(10) {
                self.push(&[500, 4000], Event::ControllerRestart(self.failure()));
            }
        }
        if self.dice.percent(70) {
            self.push(&[0], Event::ServiceCheck);
        }
    }

    fn maybe_change_disk(&mut self, node: usize) {
        if !self.shape.brokers().contains(&node) {
            return;
        }
        if self.chance(5, Emphasis::Repairs) {
            self.push(&[1000], Event::SegmentRemoval(node, self.dice.below(1000)));
        } else if self.has_spare_disk && self.dice.percent(8) {
            self.has_spare_disk = false;
            self.push(&[1000], Event::DiskReplacement(node));
        }
    }

    fn failure(&self) -> Failure {
        use Failure::*;
        let choices: &[Failure] = match self.emphasis {
            _ if self.dice.percent(30) => &[Shutdown, Kill, PowerLoss, TornPowerLoss],
            Emphasis::PowerLosses => &[PowerLoss, PowerLoss, TornPowerLoss],
            Emphasis::Elections => &[Kill, Kill, PowerLoss],
            Emphasis::Repairs => &[Shutdown, Kill],
            Emphasis::Operations => &[Kill],
        };
        *self.dice.pick(choices)
    }

    /// True in `usual_percent` of the cases, or in most if the run has this emphasis.
    fn chance(&self, usual_percent: u64, emphasis: Emphasis) -> bool {
        self.dice.percent(if self.emphasis == emphasis {
            80
        } else {
            usual_percent
        })
    }

    /// Adds a step whose delay is below one of these bounds.
    fn push(&mut self, delays_ms_max: &[u64], event: Event) {
        let delay_ms = self.dice.below(*self.dice.pick(delays_ms_max));
        self.steps.push(Step { delay_ms, event });
    }

    fn shuffled<T>(&self, mut items: Vec<T>) -> Vec<T> {
        items.sort_by_cached_key(|_| self.dice.next());
        items
    }
}
