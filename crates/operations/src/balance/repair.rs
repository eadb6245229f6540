//! The moves that safety asks for, whatever they do to the balance: away from lost and draining brokers, full disks and
//! crowded racks. Each function returns whether it has moved anything.
//!
//! The moves change only the model. There a host is a broker, a disk is a log directory, an item is a partition, and a
//! seat is the place of a replica. A fixed item may be moved only by a drain, and a free one may be moved for any
//! reason. A ceiling is the percentage to which a move may fill a disk.

use super::bounds::{DISK_PERCENT_LAST, RELIEF_BYTES_MIN};
use super::model::{Item, Model};
use super::{Reason, State};

/// Replaces the replicas of lost brokers.
pub(super) fn rebuild(model: &mut Model) -> bool {
    // A missing replica is worse than a disk without its margin.
    let ceiling = model.disk_percent_max.min(DISK_PERCENT_LAST);
    let mut has_moved = false;
    for item in 0..model.items.len() {
        for position in 0..model.items[item].seats.len() {
            let found = &model.items[item];
            if !found.is_fixed && model.hosts[found.seats[position].host].is_lost {
                let target = best_target(model, found, position, ceiling, |_| true);
                has_moved |= carry(model, item, position, target, Reason::Rebuild);
            }
        }
    }
    has_moved
}

/// Replaces the replicas of the brokers that are leaving.
pub(super) fn drain(model: &mut Model) -> bool {
    let is_leaving = |item: &Item| {
        item.seats
            .iter()
            .any(|seat| model.hosts[seat.host].is_leaving)
    };
    let mut items: Vec<_> = (0..model.items.len())
        .filter(|&item| !model.items[item].is_stuck && is_leaving(&model.items[item]))
        .collect();
    // The largest replicas have the fewest places to go to.
    items.sort_by_key(|&item| std::cmp::Reverse(model.items[item].bytes));

    let mut has_moved = false;
    for item in items {
        for position in 0..model.items[item].seats.len() {
            if model.hosts[model.items[item].seats[position].host].is_leaving {
                let target = drain_target(model, &model.items[item], position);
                has_moved |= carry(model, item, position, target, Reason::Drain);
            }
        }
    }
    has_moved
}

/// Returns the host and disk for a leaving replica. Racks count before a disk's margin. The broker
/// must be emptied, so the target may give up both.
fn drain_target(model: &Model, item: &Item, position: usize) -> Option<(usize, usize)> {
    let seat = item.seats[position];
    // A dead broker shows no disk, so those of the other replicas tell how full the cluster is.
    let is_known = model.disks[seat.disk].volume.is_some();
    let measures = item
        .seats
        .iter()
        .filter(|other| !is_known || other.disk == seat.disk);
    let highest = measures
        .map(|other| model.ceiling_from(other.disk))
        .fold(model.disk_percent_max.min(DISK_PERCENT_LAST), u64::max);

    let wishes = [
        (true, model.ceiling()),
        (true, highest),
        (false, model.ceiling()),
        (false, highest),
    ];
    wishes.into_iter().find_map(|(must_keep_racks, ceiling)| {
        best_target(model, item, position, ceiling, |to| {
            !must_keep_racks || model.keeps_racks(item, seat.host, to)
        })
    })
}

/// Moves replicas off the disks that are above the limit, until they have their margin again.
pub(super) fn relieve(model: &mut Model) -> bool {
    let mut has_moved = false;
    for host in 0..model.hosts.len() {
        for disk in model.hosts[host].disks.clone() {
            if model.is_full(disk) {
                has_moved |= relieve_disk(model, host, disk);
            }
        }
    }
    has_moved
}

/// Moves replicas off one disk until it is down to the ceiling, which is a margin below the limit. Each replica is
/// tried once.
fn relieve_disk(model: &mut Model, host: usize, disk: usize) -> bool {
    // The replica on a full disk may have left the ISR. Replacing it is safe if all others are in sync.
    let may_leave = |item: &Item| {
        !item.is_fixed
            && item.bytes >= RELIEF_BYTES_MIN
            && item.seats.iter().any(|seat| seat.disk == disk)
            && item
                .seats
                .iter()
                .all(|seat| seat.is_in_sync || seat.disk == disk)
    };

    let mut by_size: Vec<_> = (0..model.items.len())
        .filter(|&item| may_leave(&model.items[item]))
        .collect();
    by_size.sort_by_key(|&item| model.items[item].bytes);

    let ceiling = model.ceiling();
    let mut has_moved = false;
    let added_bytes = 0;
    while let Some(volume) = model.disks[disk]
        .volume
        .filter(|volume| volume.percent_with(added_bytes) > ceiling)
        && let Some(largest) = by_size.len().checked_sub(1)
    {
        // The smallest replica that removes the whole excess goes, or else the largest.
        let excess = volume.used.saturating_sub(volume.total / 100 * ceiling);
        let enough = by_size.partition_point(|&item| model.items[item].bytes < excess);
        let item = by_size.remove(enough.min(largest));
        let found = &model.items[item];
        // `may_leave` has found a seat on this disk, so there always is one.
        let Some(position) = found.position_on(host) else {
            continue;
        };

        // A copy within the broker spares the network, but needs a replica that keeps up.
        let beside = if found.seats[position].is_in_sync {
            model.disk_for(host, found, ceiling)
        } else {
            None
        };
        let target = beside.map(|disk| (host, disk)).or_else(|| {
            best_target(model, found, position, ceiling, |to| {
                model.keeps_racks(found, host, to)
            })
        });
        has_moved |= carry(model, item, position, target, Reason::FullDisk);
    }
    has_moved
}

/// Moves a replica out of each rack that has two more of a partition than another rack.
pub(super) fn spread_over_racks(model: &mut Model) -> bool {
    // Rack 0 stands for no rack, and nothing moves while a serving broker has none. If racks are named one broker at a
    // time, the first named one would otherwise draw every partition.
    let mut racks: Vec<_> = model.serving().map(|host| model.hosts[host].rack).collect();
    racks.sort_unstable();
    racks.dedup();
    if racks.len() < 2 || racks[0] == 0 {
        return false;
    }

    let mut has_moved = false;
    for item in 0..model.items.len() {
        let found = &model.items[item];
        if !found.is_free {
            continue;
        }
        let crowd =
            |position: usize| model.in_rack(found, model.hosts[found.seats[position].host].rack);
        // The replica to move is in the most crowded rack, and there on the broker with the most replicas.
        let burden = |&position: &usize| {
            (
                crowd(position),
                model.hosts[found.seats[position].host].load.replicas,
            )
        };
        let Some(position) = (0..found.seats.len()).max_by_key(burden) else {
            continue;
        };

        let most = crowd(position);
        if most > 1
            && racks
                .iter()
                .any(|&rack| model.in_rack(found, rack) + 1 < most)
        {
            let ceiling = model.ceiling_from(found.seats[position].disk);
            let is_better = |to: usize| model.in_rack(found, model.hosts[to].rack) + 1 < most;
            let target = best_target(model, found, position, ceiling, is_better);
            has_moved |= carry(model, item, position, target, Reason::Racks);
        }
    }
    has_moved
}

/// Returns the host and disk for a replica: the least loaded host in the rack that has the fewest
/// of the other replicas.
fn best_target(
    model: &Model,
    item: &Item,
    position: usize,
    ceiling: u64,
    is_allowed: impl Fn(usize) -> bool,
) -> Option<(usize, usize)> {
    let own_rack = model.hosts[item.seats[position].host].rack;
    // The sums begin at 1, because they are divisors.
    let (replicas, bytes) = model.hosts.iter().fold((1, 1), |(replicas, bytes), host| {
        (replicas + host.load.replicas, bytes + host.load.bytes)
    });

    let mut best = None;
    for (to, host) in model.hosts.iter().enumerate() {
        if host.state != State::Serving || item.position_on(to).is_some() || !is_allowed(to) {
            continue;
        }

        // The replica that moves does not count in the rack that it leaves.
        let neighbours = model.in_rack(item, host.rack) - usize::from(host.rack == own_rack);
        // For replicas and for bytes, the host's share of the cluster is multiplied by this replica's share. So a large
        // replica goes to a host with few bytes, and a small one to a host with few replicas.
        let burden = host.load.replicas as f64 / (replicas as f64).powi(2)
            + host.load.bytes as f64 * item.bytes as f64 / (bytes as f64).powi(2);
        if best.is_none_or(|(rank, _)| (neighbours, burden) < rank)
            && let Some(disk) = model.disk_for(to, item, ceiling)
        {
            best = Some(((neighbours, burden), (to, disk)));
        }
    }
    best.map(|(_, target)| target)
}

fn carry(
    model: &mut Model,
    item: usize,
    position: usize,
    target: Option<(usize, usize)>,
    why: Reason,
) -> bool {
    let Some((host, disk)) = target else {
        return false;
    };
    model.seat(item, model.moved(item, position, host, disk));
    model.note(item, why);
    true
}
