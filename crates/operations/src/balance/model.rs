//! The planner's working copy of a cluster: indexes in place of names, and loads that follow each change.
//!
//! It knows which changes are allowed. [`repair`](super::repair) and [`evening`](super::evening) choose among
//! them.

use std::collections::BTreeMap;
use std::ops::Range;

use super::bounds::{DISK_MARGIN_PERCENT, DISK_PERCENT_LAST};
use super::picture::{Partition, Volume};
use super::{Load, Measure, Options, Picture, Reason, State};

pub(super) struct Model {
    /// In the order of the picture's brokers.
    pub(super) hosts: Vec<Host>,
    pub(super) disks: Vec<Disk>,
    /// In the order of the picture's partitions.
    pub(super) items: Vec<Item>,
    pub(super) disk_percent_max: u64,
    /// Replicas by topic and host, for spreading each topic. A topic of one partition has an empty row.
    topic_counts: Vec<Vec<u32>>,
    change_count: usize,
}

/// A broker.
pub(super) struct Host {
    pub(super) id: i32,
    /// Brokers without a rack share the number 0.
    pub(super) rack: usize,
    pub(super) state: State,
    /// Whether it has been fenced or unregistered for so long that its replicas are rebuilt elsewhere.
    pub(super) is_lost: bool,
    /// Whether it is being drained.
    pub(super) is_leaving: bool,
    /// Its log directories. The disk after them holds the replicas whose directory is unknown.
    pub(super) disks: Range<usize>,
    pub(super) load: Load,
}

/// A log directory.
pub(super) struct Disk {
    pub(super) volume: Option<Volume>,
    pub(super) takes_replicas: bool,
    pub(super) load: Load,
}

/// A partition.
pub(super) struct Item {
    pub(super) bytes: u64,
    pub(super) traffic: u64,
    /// Its traffic, and what consumers read. Both pass through the leader.
    pub(super) leader_traffic: u64,
    /// The preferred leader first.
    pub(super) seats: Vec<Seat>,
    /// The seats of the picture.
    pub(super) home: Vec<Seat>,
    /// Whether nothing but a drain may change it.
    pub(super) is_fixed: bool,
    /// Whether a drain cannot change it either.
    pub(super) is_stuck: bool,
    /// Whether it may be evened out.
    pub(super) is_free: bool,
    /// The most urgent reason for which it was changed.
    pub(super) reason: Option<Reason>,
    /// The number of its first change among all changes, from 1 on; 0 if it has none.
    pub(super) turn: usize,
    topic: usize,
    is_placed_by_hand: bool,
}

/// The place of a replica.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) struct Seat {
    pub(super) host: usize,
    pub(super) disk: usize,
    pub(super) is_in_sync: bool,
}

impl Model {
    /// Builds the model from a picture, which is the cluster's state with its partitions sorted by name.
    pub(super) fn new(picture: &Picture, options: &Options) -> Self {
        let mut model = Self {
            hosts: Vec::new(),
            disks: Vec::new(),
            items: Vec::with_capacity(picture.partitions.len()),
            disk_percent_max: options.disk_percent(),
            topic_counts: Vec::new(),
            change_count: 0,
        };
        model.add_hosts(picture, options);

        for of_topic in picture
            .partitions
            .chunk_by(|one, next| one.name.topic == next.name.topic)
        {
            let is_excluded = options.excludes(&of_topic[0].name.topic);
            let columns = if of_topic.len() > 1 {
                model.hosts.len()
            } else {
                0
            };
            model.topic_counts.push(vec![0; columns]);
            for partition in of_topic {
                model.add_item(
                    partition,
                    is_excluded,
                    options.placed_by_hand.contains(&partition.name),
                );
            }
        }
        model
    }

    fn add_hosts(&mut self, picture: &Picture, options: &Options) {
        let mut racks = BTreeMap::from([(None, 0)]);
        for (&id, broker) in &picture.brokers {
            let is_leaving = options.leaving_brokers.contains(&id);
            // Only a serving broker takes replicas. Any other keeps its state, which says more than `Excluded`.
            let is_excluded = broker.state == State::Serving
                && (is_leaving || options.excluded_brokers.contains(&id));
            let first = self.disks.len();
            let next_rack = racks.len();

            self.disks
                .extend(broker.directories.iter().map(|directory| Disk {
                    volume: directory.volume,
                    takes_replicas: !directory.is_cordoned,
                    load: Load::default(),
                }));
            self.hosts.push(Host {
                id,
                rack: *racks.entry(broker.rack.as_deref()).or_insert(next_rack),
                state: if is_excluded {
                    State::Excluded
                } else {
                    broker.state
                },
                is_lost: broker.state.is_away() && options.lost_brokers.contains(&id),
                is_leaving,
                disks: first..self.disks.len(),
                load: Load::default(),
            });

            // This disk holds the host's replicas whose directory is unknown.
            self.disks.push(Disk {
                volume: None,
                takes_replicas: false,
                load: Load::default(),
            });
        }
    }

    /// Adds a partition of the topic that has the last row of `topic_counts`.
    fn add_item(&mut self, partition: &Partition, is_excluded: bool, is_placed_by_hand: bool) {
        let seats = partition.replicas.iter().map(|replica| {
            // The hosts are sorted by id, and include every broker that a partition names.
            let host = self.hosts.partition_point(|host| host.id < replica.broker);
            let disks = &self.hosts[host].disks;
            let disk = replica
                .directory
                .map_or(disks.end, |index| disks.start + index);
            Seat {
                host,
                disk,
                // A replica that its broker has not listed is not relied on, even if it is in the ISR.
                is_in_sync: replica.is_in_sync && replica.directory.is_some(),
            }
        });
        let seats: Vec<_> = seats.collect();

        // The controller refuses every assignment that names a cordoned broker. Only a drain that removes all such
        // brokers can change the partition.
        let mut cordoned = seats
            .iter()
            .map(|seat| &self.hosts[seat.host])
            .filter(|host| host.state == State::Cordoned);
        let is_cordoned = cordoned.clone().count() > 0;
        let stays_cordoned = cordoned.any(|host| !host.is_leaving);
        // A new replica needs a leader to copy from.
        let has_source = seats
            .iter()
            .any(|seat| seat.is_in_sync && Some(self.hosts[seat.host].id) == partition.leader);

        self.items.push(Item {
            bytes: partition.bytes,
            traffic: partition.traffic,
            leader_traffic: partition.traffic + partition.reads,
            home: seats.clone(),
            seats,
            is_fixed: is_excluded || is_cordoned || partition.is_moving || !has_source,
            is_stuck: stays_cordoned || partition.is_moving || !has_source,
            is_free: false,
            reason: None,
            turn: 0,
            topic: self.topic_counts.len() - 1,
            is_placed_by_hand,
        });
        self.count_in(self.items.len() - 1);
    }

    /// Gives an item other seats, and returns those that it had.
    pub(super) fn seat(&mut self, item: usize, seats: Vec<Seat>) -> Vec<Seat> {
        self.count_out(item);
        let before = std::mem::replace(&mut self.items[item].seats, seats);
        let Item { bytes, seats, .. } = &self.items[item];

        for seat in &before {
            let Some(volume) = &mut self.disks[seat.disk].volume else {
                continue;
            };
            if seats.iter().all(|new| new.disk != seat.disk) {
                volume.used = volume.used.saturating_sub(*bytes);
            }
        }
        for seat in seats {
            let Some(volume) = &mut self.disks[seat.disk].volume else {
                continue;
            };
            if before.iter().all(|old| old.disk != seat.disk) {
                volume.used += bytes;
            }
        }

        self.count_in(item);
        before
    }

    /// Adds an item's load to its hosts and disks, and works out `is_free`.
    fn count_in(&mut self, item: usize) {
        let item = &mut self.items[item];
        item.is_free = !item.is_fixed
            && !item.is_placed_by_hand
            && item.seats.iter().all(|seat| seat.is_in_sync);
        for (position, seat) in item.seats.iter().enumerate() {
            let load = item.load(position == 0);
            self.hosts[seat.host].load += load;
            self.disks[seat.disk].load += load;
            if let Some(count) = self.topic_counts[item.topic].get_mut(seat.host) {
                *count += 1;
            }
        }
    }

    fn count_out(&mut self, item: usize) {
        let item = &self.items[item];
        for (position, seat) in item.seats.iter().enumerate() {
            let load = item.load(position == 0);
            self.hosts[seat.host].load -= load;
            self.disks[seat.disk].load -= load;
            if let Some(count) = self.topic_counts[item.topic].get_mut(seat.host) {
                *count -= 1;
            }
        }
    }

    /// Returns an item's seats with one of them on another disk.
    pub(super) fn moved(
        &self,
        item: usize,
        position: usize,
        host: usize,
        disk: usize,
    ) -> Vec<Seat> {
        let mut seats = self.items[item].seats.clone();
        seats[position] = Seat {
            host,
            disk,
            is_in_sync: true,
        };
        seats
    }

    /// Returns an item's seats with its replica on another host; `None` if that has no room.
    pub(super) fn copied(&self, index: usize, from: usize, to: usize) -> Option<Vec<Seat>> {
        let item = &self.items[index];
        let position = item.position_on(from)?;
        let disk = self.disk_for(to, item, self.ceiling_from(item.seats[position].disk))?;
        Some(self.moved(index, position, to, disk))
    }

    /// Returns an item's seats, with its seat on `host` first.
    pub(super) fn led_by(&self, index: usize, host: usize) -> Option<Vec<Seat>> {
        let mut seats = self.items[index].seats.clone();
        seats[..=self.items[index].position_on(host)?].rotate_right(1);
        Some(seats)
    }

    /// Whether racks and disks let a replica go to another host for the sake of evenness.
    pub(super) fn may_copy(&self, item: &Item, from: usize, to: usize) -> bool {
        item.position_on(to).is_none()
            && self.keeps_racks(item, from, to)
            && item
                .position_on(from)
                .is_some_and(|position| self.fits(item, &item.seats[position], to))
    }

    /// Whether a host has room for none of the replicas that it could get for the sake of evenness.
    pub(super) fn lacks_room(&self, host: usize) -> bool {
        let mut others = self
            .items
            .iter()
            .filter(|item| item.position_on(host).is_none());
        others.all(|item| item.seats.iter().all(|seat| !self.fits(item, seat, host)))
    }

    fn fits(&self, item: &Item, seat: &Seat, to: usize) -> bool {
        let ceiling = self.ceiling_from(seat.disk);
        self.hosts[to]
            .disks
            .clone()
            .any(|disk| self.has_room(disk, item, ceiling))
    }

    /// Records that an item was changed, and why.
    pub(super) fn note(&mut self, item: usize, reason: Reason) {
        self.change_count += 1;
        let item = &mut self.items[item];
        item.reason = Some(item.reason.map_or(reason, |earlier| earlier.min(reason)));
        if item.turn == 0 {
            item.turn = self.change_count;
        }
    }

    /// Returns how many replicas of an item's topic a host has; 0 for a topic of one partition.
    pub(super) fn of_topic(&self, item: &Item, host: usize) -> u32 {
        self.topic_counts[item.topic]
            .get(host)
            .copied()
            .unwrap_or(0)
    }

    pub(super) fn in_rack(&self, item: &Item, rack: usize) -> usize {
        item.seats
            .iter()
            .filter(|seat| self.hosts[seat.host].rack == rack)
            .count()
    }

    /// Whether an item is spread over racks at least as well after its replica has gone to another host.
    pub(super) fn keeps_racks(&self, item: &Item, from: usize, to: usize) -> bool {
        let from = self.hosts[from].rack;
        let to = self.hosts[to].rack;
        from == to || self.in_rack(item, to) < self.in_rack(item, from)
    }

    /// Returns the percentage to which a repair may fill a disk.
    pub(super) fn ceiling(&self) -> u64 {
        self.disk_percent_max
            .saturating_sub(DISK_MARGIN_PERCENT)
            .min(DISK_PERCENT_LAST)
    }

    /// Returns the percentage to which a replica from `source` may fill a disk. It is never less than the
    /// source's own, so that brokers which share a volume, or are all rather full, are still evened out.
    pub(super) fn ceiling_from(&self, source: usize) -> u64 {
        let own = self.disks[source]
            .volume
            .map_or(0, |volume| volume.percent_with(0));
        self.ceiling().max(own.min(DISK_PERCENT_LAST))
    }

    pub(super) fn has_room(&self, disk: usize, item: &Item, ceiling: u64) -> bool {
        let disk = &self.disks[disk];
        disk.takes_replicas
            && disk
                .volume
                .is_none_or(|volume| volume.percent_with(item.bytes) <= ceiling)
    }

    /// Returns the disk of a host that should take an item, if one can.
    pub(super) fn disk_for(&self, host: usize, item: &Item, ceiling: u64) -> Option<usize> {
        let Host {
            disks, load: whole, ..
        } = &self.hosts[host];
        let mut roomy = disks
            .clone()
            .filter(|&disk| self.has_room(disk, item, ceiling));
        if disks.len() == 1 {
            return roomy.next();
        }

        let burden = |&disk: &usize| {
            let Disk { load, volume, .. } = &self.disks[disk];
            // A replica that returns to the disk it is on needs no copy.
            if item.home.iter().any(|seat| seat.disk == disk) {
                return 0.0;
            }
            let share = (load.replicas + 1) as f64 / (whole.replicas + 1) as f64
                + (load.bytes + item.bytes) as f64 / (whole.bytes + item.bytes + 1) as f64;
            share / volume.map_or(1.0, |volume| volume.total as f64)
        };
        roomy.min_by(|one, other| burden(one).total_cmp(&burden(other)))
    }

    /// Returns the hosts that give and take replicas.
    pub(super) fn serving(&self) -> impl Iterator<Item = usize> {
        (0..self.hosts.len()).filter(|&host| self.hosts[host].state == State::Serving)
    }

    /// Returns the hosts that hold replicas and do not answer.
    pub(super) fn missed(&self) -> impl Iterator<Item = &Host> {
        self.hosts
            .iter()
            .filter(|host| !host.state.answers() && host.load.replicas > 0)
    }

    pub(super) fn is_full(&self, disk: usize) -> bool {
        self.disks[disk]
            .volume
            .is_some_and(|volume| volume.percent_with(0) > self.disk_percent_max)
    }
}

impl Item {
    /// Returns the load of one of its replicas.
    pub(super) fn load(&self, leads: bool) -> Load {
        let leaders = u64::from(leads);
        let bytes = self.bytes;
        let traffic = self.traffic;
        Load {
            replicas: 1,
            bytes,
            traffic,
            leaders,
            leader_traffic: leaders * self.leader_traffic,
        }
    }

    /// Returns the size by which items are ordered for a measure.
    pub(super) fn size_for(&self, measure: Measure) -> u64 {
        match measure {
            Measure::Traffic => self.traffic,
            Measure::LeaderTraffic => self.leader_traffic,
            _ => self.bytes,
        }
    }

    /// Returns the position of its replica on a host.
    pub(super) fn position_on(&self, host: usize) -> Option<usize> {
        self.seats.iter().position(|seat| seat.host == host)
    }
}
