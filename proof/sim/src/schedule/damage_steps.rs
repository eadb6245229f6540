//! Draws the damage of a run, and the stops and crashes that go with it.

use klamm_log::disk::simulated::Crash;

use super::{Misfortune, Step};
use crate::damage::{Accident, Damage, Harm, Reach, Target};
use crate::network::Cut;
use crate::random::Dice;
use crate::shape::Shape;

/// The first damage comes when there are closed segments and checkpoints.
const FIRST_MS: u64 = 2000;

/// Returns the steps of a run that ends at `end_ms`.
pub(super) fn steps(seed: u64, shape: Shape, end_ms: u64) -> Vec<Step> {
    let dice = Dice::new(seed, "damage");
    let is_scattered = shape != Shape::One && dice.percent(30);
    let reach = if is_scattered {
        Reach::Scattered
    } else {
        Reach::Node(dice.below(shape.nodes() as u64) as usize)
    };
    let draw = Draw { dice, shape, reach };

    let count = draw.dice.within(if is_scattered { 4..12 } else { 1..6 });
    (0..count)
        .flat_map(|_| draw.steps_at(draw.dice.within(FIRST_MS..end_ms)))
        .collect()
}

struct Draw {
    dice: Dice,
    shape: Shape,
    reach: Reach,
}

impl Draw {
    fn steps_at(&self, at_ms: u64) -> Vec<Step> {
        let node = match self.reach {
            Reach::Node(node) => node,
            Reach::Scattered => *self.dice.pick(&self.shape.brokers()),
        };
        let accident = self.accident();
        let damage = |accident, waits_for_start| Misfortune::Damage {
            node,
            damage: Damage {
                accident,
                reach: self.reach,
                seed: self.dice.next(),
            },
            waits_for_start,
        };

        let mut steps = Vec::new();
        let needs_stop = match accident {
            Accident::OldCopyPutBack => {
                steps.push(Step::at(
                    self.dice.below(at_ms),
                    damage(Accident::DiskCopied, false),
                ));
                true
            }
            Accident::SecondDiskLost => {
                steps.push(Step::at(
                    at_ms - self.dice.below(150),
                    Misfortune::SecondDiskEmptied { node },
                ));
                true
            }
            _ => self.dice.percent(60),
        };

        steps.push(Step::at(at_ms, damage(accident, needs_stop)));
        if needs_stop {
            steps.extend(
                self.stop(node)
                    .into_iter()
                    .map(|stop| Step::at(at_ms, stop)),
            );
        }
        steps
    }

    fn accident(&self) -> Accident {
        use Harm::*;
        use Target::*;
        let harm = *self.dice.pick(&[
            BitFlipped,
            BitFlipped,
            SectorZeroed,
            SectorUnreadable,
            CutShort,
            Removed,
        ]);
        let derived = [
            Accident::File(Index, harm),
            Accident::File(ProducerSnapshot, harm),
            Accident::IndexesRemoved,
        ];

        // An only node has no other copy of its records, but all else can be made from them.
        if self.shape == Shape::One || self.dice.percent(25) {
            return *self.dice.pick(&derived);
        }
        if self.reach == Reach::Scattered || self.dice.percent(40) {
            return Accident::File(Segment, harm);
        }
        *self.dice.pick(&[
            Accident::File(PartitionFile, harm),
            Accident::File(DirectoryFile, harm),
            Accident::File(Journal, harm),
            Accident::File(Metadata, harm),
            Accident::FolderRemoved,
            Accident::OldCopyPutBack,
            Accident::SecondDiskLost,
        ])
    }

    /// Returns the misfortunes that take a node down.
    fn stop(&self, node: usize) -> Vec<Misfortune> {
        // The one damaged node may also lose what it has not flushed.
        let may_lose_power = self.reach != Reach::Scattered && self.shape != Shape::One;
        let (crash, cut) = if may_lose_power && self.dice.percent(40) {
            (Crash::Power, Cut::Deaf)
        } else {
            (Crash::Process, Cut::Reset)
        };
        let crash_of = |nodes, crash, cut| Misfortune::Crash {
            nodes,
            crash,
            cut: Some(cut),
            down_ms: self.dice.below(2500),
        };

        match self.dice.below(3) {
            0 => vec![Misfortune::Restart {
                node,
                down_ms: self.dice.below(2500),
            }],
            1 => vec![crash_of(vec![node], crash, cut)],
            // No replica is then known to be complete, and the damaged one comes back first or last.
            _ => {
                let others = (0..self.shape.nodes())
                    .filter(|other| *other != node)
                    .collect();
                vec![
                    crash_of(vec![node], crash, cut),
                    crash_of(others, Crash::Process, Cut::Reset),
                ]
            }
        }
    }
}
