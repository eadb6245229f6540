//! Replica placement: a pure plan over brokers, racks and their present replicas.
//!
//! As little as possible moves: replicas on brokers that stay allowed stay where they are. A replica that
//! must move goes to the allowed broker with the fewest replicas, if possible on a rack that the partition is
//! not on yet. Leaders are spread by the order of the replicas: the first is the preferred one.
//!
//! Only [`spread`] disregards where the replicas are, so that an empty broker gets its share.

use std::collections::BTreeMap;

use klamm_backlog::Error;
use klamm_backlog::error::TooFewBrokers;
use klamm_client::{ClusterDescription, TopicPartition};

/// A broker that replicas may be on.
#[derive(Clone, Debug, PartialEq)]
#[non_exhaustive]
pub struct Place {
    /// Its `broker.rack`.
    pub rack: Option<String>,
    /// Whether it may get new replicas. A broker that is down keeps what it has, and gets nothing
    /// new.
    pub takes_more: bool,
}

impl Place {
    /// Returns a broker on this rack.
    pub fn new(rack: Option<String>, takes_more: bool) -> Self {
        Self { rack, takes_more }
    }
}

/// Brokers by id.
pub type Places = BTreeMap<i32, Place>;

/// The number of replicas that each broker holds.
pub type Load = BTreeMap<i32, usize>;

/// The replicas of partitions, the preferred leader first.
pub type Assignment = BTreeMap<TopicPartition, Vec<i32>>;

/// Returns these brokers as places that take replicas. Fails if the cluster lacks one of them.
pub fn places_of(cluster: &ClusterDescription, ids: &[i32]) -> Result<Places, Error> {
    let mut places = Places::new();
    for &id in ids {
        let node = cluster
            .brokers
            .iter()
            .find(|node| node.broker.id == id)
            .ok_or(Error::NoSuchBroker(id))?;
        places.insert(id, Place::new(node.broker.rack.clone(), true));
    }
    Ok(places)
}

/// Counts the replicas of each broker.
pub fn load_of(assignment: &Assignment) -> Load {
    let mut load = Load::new();
    for id in assignment.values().flatten() {
        *load.entry(*id).or_default() += 1;
    }
    load
}

/// Returns new replicas for these partitions on these brokers. Each partition gets `replicas` of
/// them, or else as many as it has.
pub fn place(
    current: &Assignment,
    places: &Places,
    mut load: Load,
    replicas: Option<usize>,
) -> Result<Assignment, TooFewBrokers> {
    let mut leads = Load::new();
    let mut planned = Assignment::new();
    for (partition, before) in current {
        let count = replicas.unwrap_or(before.len());
        let after = place_one(before, places, count, &mut load);
        if after.len() < count {
            return Err(TooFewBrokers::new(partition.clone(), count, after.len()));
        }

        // A preferred leader that stays keeps that role.
        let after = if after.first() == before.first() {
            after
        } else {
            led_by_the_least(after, &leads)
        };
        if let Some(leader) = after.first() {
            *leads.entry(*leader).or_default() += 1;
        }
        planned.insert(partition.clone(), after);
    }
    Ok(planned)
}

/// Deals the partitions out to these brokers in turn, as if they were new. Each keeps its number
/// of replicas, and has them on as many racks as possible.
pub fn spread(current: &Assignment, places: &Places) -> Result<Assignment, TooFewBrokers> {
    let ring = alternating_racks(places);
    // Plans for one small topic each would otherwise all begin at the same broker.
    let first = current.keys().next();
    let start: usize = first.map_or(0, |first| first.topic.bytes().map(usize::from).sum());

    let mut planned = Assignment::new();
    for (turn, (partition, before)) in current.iter().enumerate() {
        if before.len() > ring.len() || ring.is_empty() {
            return Err(TooFewBrokers::new(
                partition.clone(),
                before.len(),
                ring.len(),
            ));
        }

        // The next broker of the ring leads.
        let mut free = ring.clone();
        free.rotate_left((start + turn) % ring.len());
        let mut after = vec![free.remove(0)];
        // A leader gets other followers in each round, so that several brokers take over when it fails.
        let shift = (turn / ring.len()) % free.len().max(1);
        free.rotate_left(shift);

        // Each follower is the first free broker among those whose rack has the fewest of the partition's replicas.
        while after.len() < before.len() {
            let on_same_rack = |at: &usize| {
                let rack = &places[&free[*at]].rack;
                after.iter().filter(|id| places[*id].rack == *rack).count()
            };
            let best = (0..free.len()).min_by_key(on_same_rack).unwrap_or(0);
            after.push(free.remove(best));
        }
        planned.insert(partition.clone(), after);
    }
    Ok(planned)
}

/// Returns the brokers that take replicas: the first of each rack, then the second of each, and so on.
fn alternating_racks(places: &Places) -> Vec<i32> {
    let open = places.iter().filter(|(_, place)| place.takes_more);
    let mut ring: Vec<i32> = open.map(|(id, _)| *id).collect();
    ring.sort_by_cached_key(|id| {
        let rack = &places[id].rack;
        let earlier = places.range(..*id).filter(|(_, place)| place.rack == *rack);
        (earlier.count(), rack.clone())
    });
    ring
}

/// Returns the new replicas of one partition. They are fewer than `count` if there are not enough
/// brokers.
fn place_one(before: &[i32], places: &Places, count: usize, load: &mut Load) -> Vec<i32> {
    let mut after: Vec<i32> = before
        .iter()
        .copied()
        .filter(|id| places.contains_key(id))
        .collect();
    // A lower replication factor drops the last replicas, so the preferred leader stays.
    for dropped in after.split_off(count.min(after.len())) {
        load.entry(dropped)
            .and_modify(|held| *held = held.saturating_sub(1));
    }

    while after.len() < count {
        let racks: Vec<_> = after
            .iter()
            .filter_map(|id| places[id].rack.as_ref())
            .collect();
        let crowded = |place: &Place| {
            place
                .rack
                .as_ref()
                .is_some_and(|rack| racks.contains(&rack))
        };

        let free = places
            .iter()
            .filter(|(id, place)| place.takes_more && !after.contains(id));
        let held = |id: &i32| load.get(id).copied().unwrap_or(0);
        // A new rack counts first, then the fewest replicas. The id breaks ties.
        let best = free.min_by_key(|(id, place)| (crowded(place), held(id), **id));
        let Some((&chosen, _)) = best else { break };
        *load.entry(chosen).or_default() += 1;
        after.push(chosen);
    }
    after
}

/// Moves the replica to the front whose broker leads the fewest partitions.
fn led_by_the_least(mut replicas: Vec<i32>, leads: &Load) -> Vec<i32> {
    let least =
        (0..replicas.len()).min_by_key(|at| leads.get(&replicas[*at]).copied().unwrap_or(0));
    if let Some(at) = least {
        replicas[..=at].rotate_right(1);
    }
    replicas
}

#[cfg(test)]
mod tests {
    use super::*;

    fn places(racks: &[(i32, &str)]) -> Places {
        let place = |rack: &str| Place {
            rack: (!rack.is_empty()).then(|| rack.to_owned()),
            takes_more: true,
        };
        racks.iter().map(|(id, rack)| (*id, place(rack))).collect()
    }

    fn placed(
        current: &Assignment,
        places: &Places,
        replicas: Option<usize>,
    ) -> Result<Assignment, TooFewBrokers> {
        place(current, places, load_of(current), replicas)
    }

    fn assignment(partitions: &[&[i32]]) -> Assignment {
        let name = |index| TopicPartition::new("t", index);
        (0..)
            .zip(partitions)
            .map(|(index, replicas)| (name(index), replicas.to_vec()))
            .collect()
    }

    #[test]
    fn a_spread_gives_each_broker_its_share_and_each_partition_all_racks() {
        let rack_of = |id: i32| id / 2;
        let places: Places = (0..6)
            .map(|id| (id, Place::new(Some(rack_of(id).to_string()), true)))
            .collect();
        let current: Assignment = (0..30)
            .map(|index| (TopicPartition::new("t", index), vec![0, 1, 2]))
            .collect();

        let planned = spread(&current, &places).unwrap();
        assert_eq!(
            load_of(&planned),
            (0..6).map(|id| (id, 15)).collect::<Load>()
        );
        for replicas in planned.values() {
            let mut racks: Vec<i32> = replicas.iter().copied().map(rack_of).collect();
            racks.sort_unstable();
            assert_eq!(racks, [0, 1, 2]);
        }
        assert!(spread(&current, &Places::new()).is_err());
    }

    #[test]
    fn what_may_stay_stays() {
        let current = assignment(&[&[1, 2, 3], &[2, 3, 1], &[3, 1, 2]]);
        let four = places(&[(1, ""), (2, ""), (4, "")]);
        let planned = placed(&current, &four, None).expect("enough brokers");
        assert_eq!(planned, assignment(&[&[1, 2, 4], &[2, 1, 4], &[4, 1, 2]]));
    }

    #[test]
    fn moves_go_to_who_holds_least_and_leaders_are_spread() {
        let current = assignment(&[&[9], &[9], &[9], &[9], &[1]]);
        let planned = placed(&current, &places(&[(1, ""), (2, "")]), None).expect("enough brokers");
        assert_eq!(planned, assignment(&[&[2], &[1], &[2], &[1], &[1]]));
        let current = assignment(&[&[9, 1], &[9, 1], &[9, 1]]);
        let planned = placed(&current, &places(&[(1, ""), (2, "")]), None).expect("enough brokers");
        assert_eq!(planned, assignment(&[&[1, 2], &[2, 1], &[1, 2]]));
    }

    #[test]
    fn racks_are_kept_apart_where_there_are_enough() {
        let current = assignment(&[&[1, 9]]);
        let racks = places(&[(1, "a"), (2, "a"), (3, "b")]);
        assert_eq!(placed(&current, &racks, None), Ok(assignment(&[&[1, 3]])));
        assert_eq!(
            placed(&current, &racks, Some(3)),
            Ok(assignment(&[&[1, 3, 2]]))
        );
    }

    #[test]
    fn the_number_of_replicas_can_change_and_has_to_be_possible() {
        let current = assignment(&[&[1, 2, 3]]);
        let three = places(&[(1, ""), (2, ""), (3, "")]);
        assert_eq!(
            placed(&current, &three, Some(2)),
            Ok(assignment(&[&[1, 2]]))
        );
        let error = placed(&current, &three, Some(4)).expect_err("too many");
        assert_eq!(
            error.to_string(),
            "t-0 has 4 replicas, but only 3 brokers are available for them"
        );
    }

    #[test]
    fn who_is_down_keeps_what_it_has_and_gets_nothing() {
        let mut three = places(&[(1, ""), (2, ""), (3, "")]);
        three.insert(
            2,
            Place {
                rack: None,
                takes_more: false,
            },
        );
        let current = assignment(&[&[9, 2], &[9, 1]]);
        assert_eq!(
            placed(&current, &three, None),
            Ok(assignment(&[&[2, 3], &[1, 3]]))
        );
    }
}
