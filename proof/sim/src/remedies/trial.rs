//! The fault that a seed tries a remedy with, and the verdict on its two runs.

use crate::focus::Focus;
use crate::random::Dice;
use crate::shape::Shape;
use crate::sickness::Sickness;
use crate::workload::pulse::{Lost, PARTITIONS};

/// A hand-over costs each partition up to so many seconds, in which a run without one may be served.
const HAND_OVER_SECONDS: usize = 2;
/// The longest time for which a candidate waits for votes.
const ELECTION_ROUND_SECONDS: usize = 2;

/// One sick disk among healthy ones costs each partition no more seconds.
const LONE_DISK_SECONDS: usize = 5;
/// The time from the first fault to the healing.
pub(super) const TRIAL_SECONDS: usize = 36;

/// The first fault.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Fault {
    Sick(Sickness),
    Killed,
    /// A firewall rejects connections from the controllers to the victims, and the controllers are restarted in turn.
    Rejected,
    /// An operator elects other leaders and moves replicas, again and again.
    Moves,
}

/// The end of a broker that is well, a while after the first fault.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum SecondFault {
    Stopped(usize),
    Killed(usize),
}

/// All that goes wrong in both runs.
#[derive(Clone, Debug)]
pub(super) struct Trial {
    pub(super) fault: Fault,
    pub(super) victims: Vec<usize>,
    /// Whether all brokers are victims.
    pub(super) is_shared: bool,
    /// Whether the sickness ends before any session does.
    pub(super) is_brief: bool,
    pub(super) second: Option<SecondFault>,
    /// Whether the brokers are the voters too.
    is_combined: bool,
}

/// How a run went.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Score {
    /// The seconds in which partitions took writes with `acks=all`.
    pub(super) served_seconds: usize,
    /// The served seconds before the time of the second fault.
    pub(super) early_seconds: usize,
    /// The smallest ISR at the end of the fault.
    pub(super) copies: usize,
    /// By how much the leader epochs have risen.
    pub(super) elections: i32,
    /// The epoch of the metadata quorum at the end of the fault.
    pub(super) quorum_epoch: i32,
    pub(super) lost: Lost,
}

impl Trial {
    /// Three foci choose a lone fault that the even mix rarely gives.
    pub(super) fn draw(seed: u64, shape: Shape, focus: Focus) -> Self {
        let dice = Dice::new(seed, "trial");
        let is_combined = shape != Shape::Separate;
        let lone = match focus {
            Focus::Stranded => Some(Fault::Sick(Sickness::OneWay)),
            Focus::Sick => Some(Fault::Sick(Sickness::Full)),
            Focus::Failover => Some(Fault::Moves),
            _ => None,
        };
        if let Some(fault) = lone {
            let victims = vec![*dice.pick(&shape.brokers())];
            return Self {
                fault,
                victims,
                is_shared: false,
                is_brief: false,
                second: None,
                is_combined,
            };
        }
        let sick = Fault::Sick(*dice.pick(&Sickness::ALL));
        let other = if shape == Shape::Separate && dice.percent(50) {
            Fault::Rejected
        } else {
            Fault::Killed
        };
        let fault = if dice.percent(85) { sick } else { other };
        let mut well = shape.brokers();
        let count = *dice.pick(&[1, 1, 1, 2, well.len(), well.len()]);
        let mut take =
            || (!well.is_empty()).then(|| well.swap_remove(dice.below(well.len() as u64) as usize));
        let victims = (0..count).filter_map(|_| take()).collect();
        let next = take();
        let second = next.and_then(|node| {
            *dice.pick(&[
                None,
                Some(SecondFault::Stopped(node)),
                Some(SecondFault::Killed(node)),
            ])
        });
        Self {
            fault,
            victims,
            is_shared: next.is_none(),
            is_brief: dice.percent(35),
            second,
            is_combined,
        }
    }

    /// Returns the setting that turns the remedy for the fault off.
    pub(super) fn switch(&self) -> &'static str {
        match self.fault {
            Fault::Sick(Sickness::CutOff | Sickness::Deaf) => {
                "klamm.cut.off.detection.enable=false"
            }
            Fault::Sick(_) | Fault::Moves => "klamm.step.down.enable=false",
            Fault::Killed | Fault::Rejected => "klamm.dead.broker.detection.enable=false",
        }
    }

    /// Returns the seconds that may pass between the acknowledgements of a partition that takes all writes. A record
    /// that just misses a slow follower's fetch waits for two of its flushes, with or without a remedy.
    pub(super) fn usual_wait_seconds(&self) -> u64 {
        u64::from(self.fault == Fault::Sick(Sickness::Slow))
    }

    /// Checks that the run with the remedy is no worse than the one without.
    pub(super) fn judge(&self, with: Score, without: Score) -> Result<(), String> {
        let sickness = if let Fault::Sick(sickness) = self.fault {
            Some(sickness)
        } else {
            None
        };
        let is_shared_by_disks = self.is_shared && sickness.is_some_and(|it| !it.is_of_network());
        // Sessions that end during a long standstill move leaders in both runs, and by chance.
        let is_standstill = sickness == Some(Sickness::Frozen) && !self.is_brief;
        // A disk that shows free bytes looks well until it has led, and so has refused a record of its own.
        let must_move_nothing =
            is_shared_by_disks && !is_standstill && sickness != Some(Sickness::Refusing);
        // A leader that cannot reach its followers has failed, and `acks=1` promises nothing then.
        let is_planned = self.second.is_none()
            && sickness.is_some_and(|it| {
                !it.is_disabling() || it == Sickness::Frozen && self.victims.len() == 1
            });
        let is_lone_disk = self.victims.len() == 1
            && self.second.is_none()
            && sickness.is_some_and(|it| !it.is_of_network());
        // If a majority needs a voter with a slow disk, its votes come about when a round ends. Chance then decides how
        // many rounds the election of a controller takes.
        let needs_slow_votes = sickness == Some(Sickness::Slow) && self.second.is_some();
        let more_rounds = if needs_slow_votes {
            (with.quorum_epoch - without.quorum_epoch).max(0)
        } else {
            0
        };
        let allowed_seconds = HAND_OVER_SECONDS + more_rounds as usize * ELECTION_ROUND_SECONDS;
        // A voter that is not reached and one that has ended leave no controller, so no leader changes after that.
        // A leader that has become the only copy by then serves on, and one that has kept its followers cannot. The
        // writes are then paid for with copies, so only those before count.
        let has_no_quorum = self.is_combined
            && sickness == Some(Sickness::OneWay)
            && self.second.is_some()
            && !self.is_brief;
        let served = |score: Score| match has_no_quorum && without.copies < with.copies {
            true => score.early_seconds,
            false => score.served_seconds,
        };
        let counted_seconds = TRIAL_SECONDS - self.usual_wait_seconds() as usize;
        let faults = [
            (
                is_lone_disk
                    && with.served_seconds
                        < (counted_seconds - LONE_DISK_SECONDS) * PARTITIONS as usize,
                "one sick disk stops writes for too long",
            ),
            (
                with.lost.safe + without.lost.safe > 0,
                "records with acks=all are lost",
            ),
            (
                served(with) + allowed_seconds * (PARTITIONS as usize) < served(without),
                "the remedy costs writes",
            ),
            (with.copies < without.copies, "the remedy costs copies"),
            (
                must_move_nothing && with.elections > without.elections,
                "a fault of all disks moves leaders",
            ),
            (
                is_planned && with.lost.hasty > without.lost.hasty,
                "a hand-over loses records with acks=1",
            ),
            (
                self.fault == Fault::Moves && with.lost.hasty > 0,
                "a planned election loses records with acks=1",
            ),
        ];
        match faults.into_iter().find(|(is_so, _)| *is_so) {
            Some((_, fault)) => Err(format!(
                "{fault}: {with:?} with it, {without:?} without it, in {self:?}"
            )),
            None => Ok(()),
        }
    }
}
