//! Evens out one measure after the other, by shifts from the fuller to the emptier.
//!
//! Work begins only for a pan that is outside its band, and goes on until it is in the inner half. Whether a
//! shift exists depends on the cluster alone, and not on the shifts before it. So a pass that changes nothing
//! also changes nothing when it is the first pass of the next plan.
//!
//! A pan, as on scales, is a broker or a log directory, and an item is a partition. A measure is a kind of load, such
//! as replicas or bytes. A pan's band is the range of loads that count as even.

use std::collections::VecDeque;

use super::Measure;
use super::model::Model;
use super::scales::{Scales, Way, Weights};

/// The means of a round, from the cheapest on.
#[derive(Clone, Copy, PartialEq)]
enum Means {
    /// One item changes its pan.
    Single,
    /// Or two items change places, which leaves the counts as they are.
    Exchange,
    /// Or several pans each pass one item on.
    Chain,
}

/// Evens out the brokers, and returns whether anything was changed.
pub(super) fn brokers(model: &mut Model) -> bool {
    use Measure::{Bytes, LeaderTraffic, Leaders, Replicas, Traffic};
    let items: Vec<_> = (0..model.items.len()).collect();
    let mut has_changed = false;
    for measure in [Replicas, Bytes, Traffic] {
        has_changed |= even_out(model, Way::Copy, measure, &items);
    }
    has_changed |= even_out(model, Way::Lead, Leaders, &items);
    // Data is copied for the sake of leaders only when no change of order helps any more.
    has_changed = has_changed || even_out(model, Way::Copy, Leaders, &items);
    has_changed |= even_out(model, Way::Lead, LeaderTraffic, &items);
    has_changed || even_out(model, Way::Copy, LeaderTraffic, &items)
}

/// Evens out the log directories of each broker, and returns whether anything was changed.
pub(super) fn directories(model: &mut Model) -> bool {
    let mut held = vec![Vec::new(); model.hosts.len()];
    for (index, item) in model.items.iter().enumerate() {
        for seat in &item.seats {
            held[seat.host].push(index);
        }
    }

    let mut has_changed = false;
    for host in model.serving().collect::<Vec<_>>() {
        for measure in [Measure::Replicas, Measure::Bytes, Measure::Traffic] {
            has_changed |= even_out(model, Way::Within(host), measure, &held[host]);
        }
    }
    has_changed
}

fn even_out(model: &mut Model, way: Way, measure: Measure, items: &[usize]) -> bool {
    let Some(mut scales) = Scales::if_uneven(model, way, measure, items) else {
        return false;
    };

    let mut is_due: Vec<_> = (0..scales.pans.len())
        .map(|pan| scales.is_outside(pan))
        .collect();
    // Where each item weighs exactly 1, an exchange of two items would change nothing.
    let is_unit = measure == Measure::Replicas || (measure, way) == (Measure::Leaders, Way::Lead);
    let second_means = if is_unit {
        Means::Chain
    } else {
        Means::Exchange
    };

    let mut has_changed = false;
    for means in [Means::Single, second_means] {
        let count = scales.pans.len();
        let mut round = Round {
            scales: &mut scales,
            means,
            is_closed: vec![vec![false; count]; count],
        };
        has_changed |= round.run(&mut is_due);
    }
    has_changed
}

struct Round<'r, 'm> {
    scales: &'r mut Scales<'m>,
    means: Means,
    /// Pairs of giver and taker that had no shift. They are tried again in the next pass, and not before.
    is_closed: Vec<Vec<bool>>,
}

impl Round<'_, '_> {
    fn run(&mut self, is_due: &mut [bool]) -> bool {
        let mut open: Vec<_> = (0..is_due.len()).filter(|&pan| is_due[pan]).collect();
        let mut has_changed = false;
        loop {
            let Some(at) = largest(&open, |pan| self.scales.surplus(pan).abs()) else {
                return has_changed;
            };
            let pan = open[at];
            is_due[pan] = !self.scales.is_near(pan);
            if is_due[pan] && self.help(pan) {
                has_changed = true;
            } else {
                open.remove(at);
            }
        }
    }

    /// Makes one shift between a pan and the most different pan that allows one.
    fn help(&mut self, pan: usize) -> bool {
        let gives = self.scales.surplus(pan) > 0.0;
        if self.means == Means::Chain {
            return self.scales.is_outside(pan) && self.pass_on(pan, gives);
        }

        let pair = |other| if gives { (pan, other) } else { (other, pan) };
        let mut partners: Vec<_> = (0..self.scales.pans.len()).collect();
        let sign = if gives { -1.0 } else { 1.0 };
        partners.retain(|&other| {
            let (from, to) = pair(other);
            !self.is_closed[from][to] && self.scales.surplus(from) > self.scales.surplus(to)
        });

        while let Some(at) = largest(&partners, |other| sign * self.scales.surplus(other)) {
            let (from, to) = pair(partners.swap_remove(at));
            let Some(leeway) = self.scales.leeway(from, to) else {
                continue;
            };
            if self.single(from, to, leeway)
                || (self.means == Means::Exchange && self.exchange(from, to, leeway))
            {
                return true;
            }
            self.is_closed[from][to] = true;
        }
        false
    }

    fn single(&mut self, from: usize, to: usize, leeway: f64) -> bool {
        let scales = &*self.scales;
        let candidates = scales.candidates(from, to, leeway);
        let rated = candidates.into_iter().filter_map(|(item, carried)| {
            let gain = scales.gain(from, to, &carried, leeway)?;
            Some((worth(gain, scales.cost(item, from, to)), item))
        });
        let Some(item) = best(rated) else {
            return false;
        };
        self.scales.shift(item, from, to).is_some()
    }

    fn exchange(&mut self, from: usize, to: usize, leeway: f64) -> bool {
        let scales = &*self.scales;
        let given = scales.candidates(from, to, f64::MAX);
        let taken = if given.is_empty() {
            Vec::new()
        } else {
            scales.candidates(to, from, f64::MAX)
        };

        let mut rated = Vec::new();
        for (going, load) in &given {
            for (coming, other) in taken
                .iter()
                .filter(|(_, other)| scales.is_worth_exchanging(load, other))
            {
                let net: Weights = std::array::from_fn(|at| load[at] - other[at]);
                if let Some(gain) = scales.gain(from, to, &net, leeway) {
                    let cost = scales.cost(*going, from, to) + scales.cost(*coming, to, from);
                    rated.push((worth(gain, cost), (*going, *coming)));
                }
            }
        }

        let Some((going, coming)) = best(rated.into_iter()) else {
            return false;
        };
        self.shift_all([(Some(going), from, to), (Some(coming), to, from)])
    }

    /// Shifts one replica or leadership away from `start` if it `gives`, and otherwise to it, along the shortest chain
    /// of pans. Each pan in between takes one item and gives one, so only the counts of the two ends change. Returns
    /// whether it has shifted.
    fn pass_on(&mut self, start: usize, gives: bool) -> bool {
        let pair = |near, far| if gives { (near, far) } else { (far, near) };
        let mut unit = Weights::default();
        unit[self.scales.measure as usize] = 1.0;

        // The search is breadth-first, over the pairs of pans between which an item can move.
        let mut reached_from = vec![None; self.scales.pans.len()];
        let mut queue = VecDeque::from([start]);
        while let Some(near) = queue.pop_front() {
            for far in (0..reached_from.len()).filter(|&far| far != start) {
                if reached_from[far].is_some() || !self.is_open(pair(near, far)) {
                    continue;
                }
                reached_from[far] = Some(near);
                queue.push_back(far);

                // The chain ends here if a direct shift of one unit would bring its two ends closer to even.
                let (from, to) = pair(start, far);
                if self
                    .scales
                    .leeway(from, to)
                    .and_then(|most| self.scales.gain(from, to, &unit, most))
                    .is_some()
                {
                    let pans: Vec<_> =
                        std::iter::successors(Some(far), |&pan| reached_from[pan]).collect();
                    let hops = pans.windows(2).map(|hop| pair(hop[1], hop[0]));
                    return self.shift_all(hops.map(|(from, to)| (None, from, to)));
                }
            }
        }
        false
    }

    fn is_open(&mut self, (from, to): (usize, usize)) -> bool {
        let is_closed = &mut self.is_closed[from][to];
        *is_closed = *is_closed || !self.scales.has_candidate(from, to);
        !*is_closed
    }

    /// Makes all these shifts or none. A shift that names no item takes the cheapest.
    fn shift_all(
        &mut self,
        shifts: impl IntoIterator<Item = (Option<usize>, usize, usize)>,
    ) -> bool {
        let mut done = Vec::new();
        for (item, from, to) in shifts {
            let item = item.or_else(|| {
                let candidates = self.scales.candidates(from, to, f64::MAX).into_iter();
                best(candidates.map(|(item, _)| (-self.scales.cost(item, from, to), item)))
            });
            match item.and_then(|item| Some((item, self.scales.shift(item, from, to)?))) {
                Some(before) => done.push(before),
                None => {
                    for (item, seats) in done.into_iter().rev() {
                        self.scales.seat(item, seats);
                    }
                    return false;
                }
            }
        }
        true
    }
}

/// A shift that harms the less important measures has a negative gain, and is still better when it is cheap.
fn worth(gain: f64, cost: f64) -> f64 {
    if gain > 0.0 { gain / cost } else { gain * cost }
}

/// Returns the position of the last pan with the largest key.
fn largest(pans: &[usize], key: impl Fn(usize) -> f64) -> Option<usize> {
    let mut found = None;
    let mut most = f64::MIN;
    for (at, &pan) in pans.iter().enumerate() {
        let value = key(pan);
        if value >= most {
            found = Some(at);
            most = value;
        }
    }
    found
}

fn best<T>(rated: impl Iterator<Item = (f64, T)>) -> Option<T> {
    rated
        .max_by(|(one, _), (other, _)| one.total_cmp(other))
        .map(|(_, choice)| choice)
}
