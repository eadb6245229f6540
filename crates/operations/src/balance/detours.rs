//! The last resort for a broker that no single shift or exchange helps: a detour.
//!
//! A detour begins with a shift that helps the broker and may unbalance anything else. More shifts
//! then fix that. When none helps, the loads that are still outside their bands get more weight,
//! which opens other ways. A detour is kept only if it halves the broker's excess, and leaves no
//! more important measure worse. No choice of a shift looks at the steps that are planned already,
//! so the next plan finds no detour that this one has missed.
//!
//! A host is a broker, an item is a partition, and a seat is the place of a replica. The measures of load are, from the
//! most important on: replicas, bytes, traffic, leaders and leader traffic. A band is the loads within `width` of the
//! mean, which is `even`. The excess is a load's distance from its band.

use super::bounds::{
    DETOUR_BEGINNINGS_MAX, DETOUR_FAILURES_MAX, DETOUR_ITEMS_MAX, DETOUR_SHIFTS_MAX,
    DETOUR_STRESS_FACTOR, DETOUR_STRESS_FIRST,
};
use super::load::Band;
use super::model::{Item, Model, Seat};
use super::scales::Weights;
use super::{Load, Measure, Reason};

/// Takes detours for the most important measure that is uneven, and returns whether there was one.
pub(super) fn take(model: &mut Model) -> bool {
    let hosts: Vec<_> = model.serving().collect();
    let mut total = Load::default();
    for &host in &hosts {
        total += model.hosts[host].load;
    }
    let bands = Measure::ALL
        .map(|measure| Band::around(total.of(measure) as f64 / hosts.len() as f64, measure));

    let is_uneven = |&measure: &Measure| {
        hosts.iter().any(|&host| {
            bands[measure as usize].excess(model.hosts[host].load.of(measure) as f64) > 0.0
        })
    };
    let Some(measure) = Measure::ALL.into_iter().find(is_uneven) else {
        return false;
    };

    // The search is expensive, so it is skipped in two cases. Uneven replica counts have already resisted chains of
    // shifts across brokers. And a partition that alone exceeds the band unbalances any broker.
    let Band { even, width } = bands[measure as usize];
    let as_leader = true;
    let outweighs = |item: &Item| item.load(as_leader).of(measure) as f64 > even + width;
    if measure == Measure::Replicas || model.items.iter().any(outweighs) {
        return false;
    }

    let mut search = Search {
        model,
        hosts: &hosts,
        bands,
        measure,
        held: Vec::new(),
        stress: Vec::new(),
    };
    let mut has_changed = false;
    while search.help_one() {
        has_changed = true;
    }
    has_changed
}

struct Search<'s> {
    model: &'s mut Model,
    hosts: &'s [usize],
    bands: [Band; Measure::ALL.len()],
    measure: Measure,
    /// The items of each host that a detour may shift.
    held: Vec<Vec<usize>>,
    /// How much each host's excess in each measure counts in the present detour.
    stress: Vec<Weights>,
}

/// The copy of a replica, or the change of a leader if the item is on both hosts.
#[derive(Clone, Copy)]
struct Shift {
    item: usize,
    from: usize,
    to: usize,
    load: Load,
}

impl Search<'_> {
    fn help_one(&mut self) -> bool {
        let mut outside: Vec<_> = self
            .hosts
            .iter()
            .copied()
            .filter(|&host| self.excess(host) > 0.0)
            .collect();
        if outside.is_empty() {
            return false;
        }

        outside.sort_by(|&one, &other| self.excess(other).total_cmp(&self.excess(one)));
        self.choose_items();
        outside
            .into_iter()
            .take(DETOUR_FAILURES_MAX)
            .any(|host| self.help(host))
    }

    /// Fills `held`. Of a large host it takes the heaviest items, which unbalance it, and the
    /// lightest, which fix counts.
    fn choose_items(&mut self) {
        self.held = vec![Vec::new(); self.model.hosts.len()];
        let items = &self.model.items;
        for (index, item) in items.iter().enumerate().filter(|(_, item)| item.is_free) {
            for seat in &item.seats {
                self.held[seat.host].push(index);
            }
        }

        let by = if self.measure.is_count() {
            Measure::Traffic
        } else {
            self.measure
        };
        for held in self
            .held
            .iter_mut()
            .filter(|held| held.len() > DETOUR_ITEMS_MAX)
        {
            held.sort_by_cached_key(|&index| items[index].size_for(by));
            held.drain(DETOUR_ITEMS_MAX / 2..held.len() - DETOUR_ITEMS_MAX / 2);
        }
    }

    fn help(&mut self, host: usize) -> bool {
        let measure = self.measure;
        let band = self.bands[self.measure as usize];
        let load = |host: usize| self.model.hosts[host].load.of(measure) as f64;
        let gives = load(host) > band.even;
        let needed = self.excess(host) / 4.0;

        let mut beginnings = Vec::new();
        self.each_shift(host, |shift| {
            let amount = shift.load.of(measure) as f64;
            if (shift.from == host) == gives && amount >= needed && self.is_allowed(&shift) {
                beginnings.push((amount * (load(shift.from) - load(shift.to) - amount), shift));
            }
        });

        beginnings.sort_by(|(one, _), (other, _)| other.total_cmp(one));
        beginnings
            .into_iter()
            .take(DETOUR_BEGINNINGS_MAX)
            .any(|(_, shift)| self.follow(host, shift))
    }

    /// Makes the first shift and the shifts that fix its harm, or takes them all back.
    /// Returns whether the detour was kept.
    fn follow(&mut self, host: usize, first: Shift) -> bool {
        let excess = self.excess(host);
        let unevenness = self.unevenness();
        let mut done = Vec::new();
        let mut next = Some(first);
        self.stress = vec![[1.0; Measure::ALL.len()]; self.model.hosts.len()];
        self.stress[host][self.measure as usize] = DETOUR_STRESS_FIRST;

        // All searches for a fix share this budget, including those that find none.
        let mut looks = 0..DETOUR_SHIFTS_MAX;
        while let Some(shift) = next
            && let Some(seats) = self.seats_after(&shift)
        {
            // `seat` makes the shift and returns the earlier seats, which can undo it.
            done.push((shift, self.model.seat(shift.item, seats)));

            let now = self.unevenness();
            let at = self.measure as usize;
            let harms = (0..at).any(|earlier| now[earlier] > unevenness[earlier]);
            // The measure must improve by a thousandth over all hosts, so that the excess has not just moved.
            if !harms && now[at] < unevenness[at] * 0.999 && self.excess(host) <= excess / 2.0 {
                for (shift, _) in done {
                    self.model.note(
                        shift.item,
                        if shift.is_copy() {
                            Reason::Load
                        } else {
                            Reason::Leader
                        },
                    );
                }
                return true;
            }

            next = looks.find_map(|_| {
                let shift = self.best_fix(&done);
                if shift.is_none() {
                    self.press();
                }
                shift
            });
        }

        for (shift, seats) in done.into_iter().rev() {
            self.model.seat(shift.item, seats);
        }
        false
    }

    /// Gives more weight to the loads that are outside their bands.
    fn press(&mut self) {
        for &host in self.hosts {
            for (measure, band) in Measure::ALL.into_iter().zip(self.bands) {
                if band.excess(self.model.hosts[host].load.of(measure) as f64) > 0.0 {
                    self.stress[host][measure as usize] *= DETOUR_STRESS_FACTOR;
                }
            }
        }
    }

    /// Returns the best shift for the worst of the touched hosts that has one.
    fn best_fix(&self, done: &[(Shift, Vec<Seat>)]) -> Option<Shift> {
        let harms: Vec<_> = self
            .model
            .hosts
            .iter()
            .enumerate()
            .map(|(at, host)| self.harm(at, &host.load))
            .collect();

        // The last two shifts are not taken back, or the search would swing between two places.
        let recent = &done[done.len().saturating_sub(2)..];
        let mut touched: Vec<_> = done
            .iter()
            .flat_map(|(shift, _)| [shift.from, shift.to])
            .collect();
        touched.sort_by(|&one, &other| harms[other].total_cmp(&harms[one]).then(one.cmp(&other)));
        touched.dedup();

        touched
            .into_iter()
            .filter(|&host| harms[host] > 0.0)
            .find_map(|host| {
                let mut best = None;
                // A gain must be larger than a rounding error.
                let mut most = 1e-9;
                self.each_shift(host, |shift| {
                    let mut giver = self.model.hosts[shift.from].load;
                    let mut taker = self.model.hosts[shift.to].load;
                    giver -= shift.load;
                    taker += shift.load;
                    let gain = harms[shift.from] + harms[shift.to]
                        - self.harm(shift.from, &giver)
                        - self.harm(shift.to, &taker);
                    // Of two shifts that are about as good, the one without a copy is taken.
                    let worth = if shift.is_copy() { gain * 0.9 } else { gain };
                    let is_return = |(earlier, _): &(Shift, _)| {
                        earlier.item == shift.item && earlier.from == shift.to
                    };
                    if worth > most && !recent.iter().any(is_return) && self.is_allowed(&shift) {
                        best = Some(shift);
                        most = worth;
                    }
                });
                best
            })
    }

    /// Visits the shifts from and to a host, whether or not racks and disks allow them.
    fn each_shift(&self, host: usize, mut visit: impl FnMut(Shift)) {
        for &other in self.hosts.iter().filter(|&&other| other != host) {
            for (from, to) in [(host, other), (other, host)] {
                for &index in &self.held[from] {
                    let item = &self.model.items[index];
                    let Some(position) = item.position_on(from) else {
                        continue;
                    };
                    let load = match item.position_on(to) {
                        None => item.load(position == 0),
                        Some(_) if position > 0 || self.measure < Measure::Leaders => continue,
                        Some(_) => Load {
                            leaders: 1,
                            leader_traffic: item.leader_traffic,
                            ..Load::default()
                        },
                    };
                    visit(Shift {
                        item: index,
                        from,
                        to,
                        load,
                    });
                }
            }
        }
    }

    fn is_allowed(&self, shift: &Shift) -> bool {
        !shift.is_copy()
            || self
                .model
                .may_copy(&self.model.items[shift.item], shift.from, shift.to)
    }

    fn seats_after(
        &self,
        &Shift {
            item,
            from,
            to,
            load,
        }: &Shift,
    ) -> Option<Vec<Seat>> {
        if load.replicas > 0 {
            self.model.copied(item, from, to)
        } else {
            self.model.led_by(item, to)
        }
    }

    fn excess(&self, host: usize) -> f64 {
        self.bands[self.measure as usize]
            .excess(self.model.hosts[host].load.of(self.measure) as f64)
    }

    /// Returns the sum of the squared excesses in each measure, which the other shifts lower as well.
    fn unevenness(&self) -> Weights {
        Measure::ALL.map(|measure| {
            let loads = self
                .hosts
                .iter()
                .map(|&host| self.model.hosts[host].load.of(measure) as f64);
            loads
                .map(|load| self.bands[measure as usize].excess(load).powi(2))
                .sum()
        })
    }

    /// Returns how far a load is outside its bands, in this measure and the more important ones together.
    fn harm(&self, host: usize, load: &Load) -> f64 {
        let mut harm = 0.0;
        for &measure in &Measure::ALL[..=self.measure as usize] {
            let band = &self.bands[measure as usize];
            let excess = band.excess(load.of(measure) as f64);
            if excess > 0.0 {
                let widths = if measure.is_count() {
                    excess.ceil()
                } else {
                    excess
                } / band.width;
                harm += self.stress[host][measure as usize] * widths * (1.0 + widths);
            }
        }
        harm
    }
}

impl Shift {
    fn is_copy(&self) -> bool {
        self.load.replicas > 0
    }
}
