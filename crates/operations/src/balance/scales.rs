//! The brokers of a cluster, or the log directories of one broker, as pans between which load is shifted.
//!
//! It says which shifts are possible, which of them help, and what they cost.
//!
//! A host is a broker, a disk is a log directory, and an item is a partition. The measures of load sort from the most
//! important on: replicas, bytes, traffic, leaders and leader traffic. A band is the loads within `width` of a pan's
//! fair share, which is `even`. The excess is a load's distance from its band.

use super::bounds::{AVERAGE_SHARE_MIN, CANDIDATES_MAX, EXCHANGE_SHARE_MIN, GAP_SHARE_MAX};
use super::load::Band;
use super::model::{Item, Model, Seat};
use super::{Load, Measure, Reason};

/// A number for each measure.
pub(super) type Weights = [f64; Measure::ALL.len()];

/// How load gets from one pan to another.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) enum Way {
    /// A replica is copied to another broker.
    Copy,
    /// Another replica becomes the preferred leader.
    Lead,
    /// A replica is copied to another log directory of this host.
    Within(usize),
}

pub(super) struct Scales<'m> {
    model: &'m mut Model,
    pub(super) way: Way,
    pub(super) measure: Measure,
    pub(super) pans: Vec<Pan>,
    /// The pan of each host or disk.
    pan_of: Vec<Option<usize>>,
    /// The load of an average replica.
    average: Weights,
}

pub(super) struct Pan {
    /// A disk for [`Way::Within`], else a host.
    place: usize,
    /// Its load in the measure, less its even share. Each shift asks this of all pans.
    surplus: f64,
    bands: [Band; Measure::ALL.len()],
    /// The weight and the index of the items that could leave it, sorted.
    items: Vec<(u64, usize)>,
}

impl<'m> Scales<'m> {
    /// Returns the scales for one measure; `None` if all pans are within their bands. `items` must include every item
    /// that is on a pan.
    pub(super) fn if_uneven(
        model: &'m mut Model,
        way: Way,
        measure: Measure,
        items: &[usize],
    ) -> Option<Self> {
        let shares = shares(model, way);
        let mut scales = Self {
            model,
            way,
            measure,
            pans: Vec::new(),
            pan_of: Vec::new(),
            average: [0.0; Measure::ALL.len()],
        };

        let mut total = Load::default();
        for &(place, _) in &shares {
            total += scales.load_at(place);
        }
        let all_shares: f64 = shares.iter().map(|(_, share)| share).sum();
        for &(place, share) in &shares {
            let bands = Measure::ALL.map(|measure| {
                Band::around(total.of(measure) as f64 * share / all_shares, measure)
            });
            let surplus = scales.load_at(place).of(measure) as f64 - bands[measure as usize].even;
            scales.pans.push(Pan {
                place,
                surplus,
                bands,
                items: Vec::new(),
            });
        }

        if (0..scales.pans.len()).all(|pan| !scales.is_outside(pan)) {
            return None;
        }

        scales.average =
            Measure::ALL.map(|measure| total.of(measure) as f64 / total.replicas as f64);
        // The model has at least one disk for each host, so this length fits both kinds of index.
        scales.pan_of = vec![None; scales.model.disks.len()];
        for (pan, &(place, _)) in shares.iter().enumerate() {
            scales.pan_of[place] = Some(pan);
        }
        for &item in items {
            scales.on_pans(item, |items, entry| items.push(entry));
        }
        for pan in &mut scales.pans {
            pan.items.sort_unstable();
        }
        Some(scales)
    }

    /// Calls `edit` with the list of each pan that the item could leave, and its entry there.
    fn on_pans(&mut self, index: usize, edit: impl Fn(&mut Vec<(u64, usize)>, (u64, usize))) {
        let item = &self.model.items[index];
        if !item.is_free {
            return;
        }
        let entry = (item.size_for(self.measure), index);
        let seats = if self.way == Way::Lead {
            1
        } else {
            item.seats.len()
        };
        for seat in item.seats.iter().take(seats) {
            if let Some(pan) = self.pan_at(seat) {
                edit(&mut self.pans[pan].items, entry);
            }
        }
    }

    fn pan_at(&self, seat: &Seat) -> Option<usize> {
        self.pan_of[if matches!(self.way, Way::Within(_)) {
            seat.disk
        } else {
            seat.host
        }]
    }

    fn load_at(&self, place: usize) -> Load {
        match self.way {
            Way::Copy | Way::Lead => self.model.hosts[place].load,
            Way::Within(_) => self.model.disks[place].load,
        }
    }

    /// Returns a pan's load and band in a measure.
    fn weighed(&self, pan: usize, measure: Measure) -> (f64, Band) {
        let pan = &self.pans[pan];
        (
            self.load_at(pan.place).of(measure) as f64,
            pan.bands[measure as usize],
        )
    }

    /// Returns how much more than its even share a pan has.
    pub(super) fn surplus(&self, pan: usize) -> f64 {
        self.pans[pan].surplus
    }

    pub(super) fn is_outside(&self, pan: usize) -> bool {
        let (load, band) = self.weighed(pan, self.measure);
        band.excess(load) > 0.0
    }

    pub(super) fn is_near(&self, pan: usize) -> bool {
        let (load, band) = self.weighed(pan, self.measure);
        band.is_near(load)
    }

    /// Returns the most that a shift between two pans may carry, if any shift can help. Pans that are close
    /// to each other are left alone even if both are far from even, as in a rack with few brokers.
    pub(super) fn leeway(&self, from: usize, to: usize) -> Option<f64> {
        let gap = self.surplus(from) - self.surplus(to);
        let (_, giver_band) = self.weighed(from, self.measure);
        let (_, taker_band) = self.weighed(to, self.measure);
        let close = giver_band.width.min(taker_band.width) / 2.0;

        let most = if self.measure.is_count() {
            gap - 1e-3
        } else {
            gap * GAP_SHARE_MAX
        };
        (gap > close && most >= self.least()).then_some(most)
    }

    fn least(&self) -> f64 {
        if self.measure.is_count() {
            1.0
        } else {
            (self.average[self.measure as usize] * AVERAGE_SHARE_MIN).max(1.0)
        }
    }

    /// Returns items that may go from one pan to another, of all sizes up to `weight_max`, with the load
    /// that each takes along. The list is empty only if there is no such item.
    pub(super) fn candidates(
        &self,
        from: usize,
        to: usize,
        weight_max: f64,
    ) -> Vec<(usize, Weights)> {
        let items = &self.pans[from].items;
        let items = if self.measure.is_count() {
            &items[..]
        } else {
            &items[..items.partition_point(|&(weight, _)| weight as f64 <= weight_max)]
        };

        let from = self.pans[from].place;
        let to = self.pans[to].place;
        let movable = |&(_, item): &(u64, usize)| {
            Some((item, self.carried(&self.model.items[item], from, to)?))
        };
        let strata = items.rchunks(items.len().div_ceil(CANDIDATES_MAX).max(1));
        strata
            .filter_map(|stratum| stratum.iter().rev().find_map(movable))
            .collect()
    }

    pub(super) fn has_candidate(&self, from: usize, to: usize) -> bool {
        let Pan { place, items, .. } = &self.pans[from];
        let to = self.pans[to].place;
        items
            .iter()
            .any(|&(_, item)| self.carried(&self.model.items[item], *place, to).is_some())
    }

    /// Returns the load that the item takes along, in the order of [`Measure::ALL`]; `None` if it
    /// may not go between these places.
    fn carried(&self, item: &Item, from: usize, to: usize) -> Option<Weights> {
        let model = &*self.model;
        let bytes = item.bytes as f64;
        let traffic = item.traffic as f64;
        let led = item.leader_traffic as f64;
        match self.way {
            Way::Lead => item.position_on(to).map(|_| [0.0, 0.0, 0.0, 1.0, led]),
            Way::Within(_) => model
                .has_room(to, item, model.ceiling_from(from))
                .then_some([1.0, bytes, traffic, 0.0, 0.0]),
            Way::Copy => model.may_copy(item, from, to).then(|| {
                let leads = f64::from(item.seats[0].host == from);
                [1.0, bytes, traffic, leads, leads * led]
            }),
        }
    }

    /// Whether an exchange of loads shifts enough to be worth two copies.
    pub(super) fn is_worth_exchanging(&self, given: &Weights, taken: &Weights) -> bool {
        let at = self.measure as usize;
        given[at] - taken[at] >= (given[at] + taken[at]) * EXCHANGE_SHARE_MIN
    }

    /// Returns how much a shift evens out all measures together. `None` unless it brings the two pans closer
    /// in this measure, without taking them further outside the band of this one or a more important one.
    pub(super) fn gain(
        &self,
        from: usize,
        to: usize,
        shifted: &Weights,
        leeway: f64,
    ) -> Option<f64> {
        if !(self.least()..=leeway).contains(&shifted[self.measure as usize]) {
            return None;
        }

        let mut gain = 0.0;
        for measure in Measure::ALL {
            let amount = shifted[measure as usize];
            if amount == 0.0 {
                continue;
            }

            let (giver, giver_band) = self.weighed(from, measure);
            let (taker, taker_band) = self.weighed(to, measure);
            if measure <= self.measure {
                let outside = |by: f64| {
                    let over = giver_band.excess(giver - by);
                    let under = taker_band.excess(taker + by);
                    over * over + under * under
                };
                let before = outside(0.0);
                let after = outside(amount);
                // If a pan is outside its band, a shift must strictly reduce the excess, so that planning ends.
                if after > before || (measure == self.measure && before > 0.0 && after == before) {
                    return None;
                }
            }

            let gap = (giver - giver_band.even) - (taker - taker_band.even);
            // Leaders count less, since they can be evened out afterwards without a copy.
            let importance = if measure > self.measure && measure >= Measure::Leaders {
                0.25
            } else {
                1.0
            };
            // `amount * (gap - amount)` is half the fall in the pans' squared distances from even. Dividing by the
            // widths makes the measures comparable.
            gain += importance * amount * (gap - amount) / (giver_band.width * taker_band.width);
        }
        Some(gain)
    }

    /// Returns the cost of a shift; that of an empty replica is about 1.
    pub(super) fn cost(&self, item: usize, from: usize, to: usize) -> f64 {
        let item = &self.model.items[item];
        let from = self.pans[from].place;
        let to = self.pans[to].place;
        let copy = 1.0 + item.bytes as f64 / self.average[Measure::Bytes as usize].max(1.0);
        // A change of what the plan changes anyway adds nothing to it.
        let revised = 0.05;
        match self.way {
            Way::Lead if item.seats != item.home => revised,
            Way::Lead => 1.0,
            Way::Within(_) if item.home.iter().all(|seat| seat.disk != from) => revised,
            Way::Within(_) => copy,
            Way::Copy if item.home.iter().all(|seat| seat.host != from) => revised,
            Way::Copy if item.home.iter().any(|seat| seat.host == to) => revised,
            Way::Copy => {
                // A move that also spreads its topic counts as cheaper.
                let [here, there] =
                    [from, to].map(|host| f64::from(self.model.of_topic(item, host)));
                copy * (1.0 - 0.5 * (here - there - 1.0) / (here + there + 1.0))
            }
        }
    }

    /// Shifts an item, and returns the seats that it had. `None` if the target has no room any more.
    pub(super) fn shift(&mut self, index: usize, from: usize, to: usize) -> Option<Vec<Seat>> {
        let model = &*self.model;
        let from = self.pans[from].place;
        let to = self.pans[to].place;
        let item = &model.items[index];
        let (seats, reason) = match self.way {
            Way::Lead => (model.led_by(index, to)?, Reason::Leader),
            Way::Within(host) => (
                model.moved(index, item.position_on(host)?, host, to),
                Reason::Directory,
            ),
            Way::Copy => (model.copied(index, from, to)?, Reason::Load),
        };
        self.model.note(index, reason);
        Some(self.seat(index, seats))
    }

    pub(super) fn seat(&mut self, item: usize, seats: Vec<Seat>) -> Vec<Seat> {
        self.on_pans(item, |items, entry| {
            items.remove(items.partition_point(|other| *other < entry));
        });
        let before = self.model.seat(item, seats);
        self.on_pans(item, |items, entry| {
            items.insert(items.partition_point(|other| *other < entry), entry)
        });

        for seat in before.iter().chain(&self.model.items[item].seats) {
            if let Some(pan) = self.pan_at(seat) {
                let (load, band) = self.weighed(pan, self.measure);
                self.pans[pan].surplus = load - band.even;
            }
        }
        before
    }
}

/// Returns the places with their shares of the load. Brokers share alike, log directories by their size.
fn shares(model: &Model, way: Way) -> Vec<(usize, f64)> {
    let Way::Within(host) = way else {
        return model.serving().map(|host| (host, 1.0)).collect();
    };
    let disks = model.hosts[host]
        .disks
        .clone()
        .filter(|&disk| model.disks[disk].takes_replicas);
    let sizes: Option<Vec<_>> = disks
        .clone()
        .map(|disk| Some((disk, model.disks[disk].volume?.total as f64)))
        .collect();
    sizes.unwrap_or_else(|| disks.map(|disk| (disk, 1.0)).collect())
}
