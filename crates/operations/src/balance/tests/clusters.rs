//! Generates clusters, and carries plans out on them without the planner's own bookkeeping.

use klamm_client::TopicPartition;
use klamm_random::Random;

use crate::balance::picture::{Broker, Directory, Partition, Replica, Volume};
use crate::balance::{Picture, Plan, State};

pub(super) const MIB: u64 = 1 << 20;

/// Returns brokers 0, 1, … in `racks` racks, or in none, with log directories that are far from full.
pub(super) fn cluster(brokers: usize, racks: usize, directories: usize) -> Picture {
    let mut picture = Picture::default();
    for id in 0..brokers {
        let volume = Some(Volume {
            used: 0,
            total: 1 << 50,
        });
        let directory = |index| Directory {
            path: format!("/{index}"),
            volume,
            is_cordoned: false,
        };
        let broker = Broker {
            rack: (racks > 0).then(|| format!("r{}", id % racks)),
            state: State::Serving,
            directories: (0..directories).map(directory).collect(),
        };
        picture.brokers.insert(id as i32, broker);
    }
    picture
}

/// Adds a partition to the first log directory of these brokers. A topic has 16 partitions.
pub(super) fn add(picture: &mut Picture, brokers: &[i32], bytes: u64, traffic: u64) {
    let count = picture.partitions.len();
    let replica = |&broker| Replica {
        broker,
        directory: Some(0),
        is_in_sync: true,
    };
    picture.partitions.push(Partition {
        name: TopicPartition::new(format!("t{:06}", count / 16).as_str(), count as i32 % 16),
        replicas: brokers.iter().map(replica).collect(),
        leader: brokers.first().copied(),
        bytes,
        traffic,
        reads: 0,
        is_moving: false,
    });
    for &broker in brokers {
        volume(picture, broker, 0).used += bytes;
    }
}

pub(super) fn volume(picture: &mut Picture, broker: i32, directory: usize) -> &mut Volume {
    picture.brokers.get_mut(&broker).unwrap().directories[directory]
        .volume
        .as_mut()
        .unwrap()
}

pub(super) fn fence(picture: &mut Picture, id: i32) {
    let broker = picture.brokers.get_mut(&id).unwrap();
    (broker.state, broker.directories) = (State::Fenced, Vec::new());
    for partition in &mut picture.partitions {
        for replica in partition
            .replicas
            .iter_mut()
            .filter(|replica| replica.broker == id)
        {
            (replica.directory, replica.is_in_sync) = (None, false);
        }
        partition.leader = partition
            .replicas
            .iter()
            .find(|it| it.is_in_sync)
            .map(|it| it.broker);
    }
}

/// Returns `count` different brokers among the first `among`, low ids more often than high ones.
pub(super) fn lopsided(random: &mut Random, among: usize, count: usize) -> Vec<i32> {
    let mut brokers = Vec::new();
    while brokers.len() < count.min(among) {
        let id = random.index(among).min(random.index(among * 2)) as i32;
        if !brokers.contains(&id) {
            brokers.push(id);
        }
    }
    brokers
}

/// Returns a size between `unit` and 1,000 times as much; small ones are the most common.
pub(super) fn size(random: &mut Random, unit: u64) -> u64 {
    let order = random.below(10);
    random.within(unit << order..unit << (order + 1))
}

/// Returns a cluster that can be even: it is made of sets of equal partitions, one for each broker to lead.
/// They lie anywhere on some of the brokers.
pub(super) fn solvable(random: &mut Random, sets: std::ops::Range<u64>) -> Picture {
    let racks = *random.pick(&[0, 0, 2, 3]);
    let brokers = if racks == 0 {
        3 + random.index(6)
    } else {
        racks * (2 + random.index(2))
    };
    let mut picture = cluster(brokers, racks, 1);
    let old = brokers - random.index(brokers - 2);
    for _ in 0..random.within(sets) {
        let (factor, bytes, traffic) = (
            1 + random.index(3),
            size(random, MIB),
            size(random, MIB / 16),
        );
        for _ in 0..brokers {
            add(&mut picture, &lopsided(random, old, factor), bytes, traffic);
        }
    }
    picture
}

/// Returns a cluster with every kind of trouble.
pub(super) fn troubled(random: &mut Random) -> Picture {
    let (brokers, directories) = (1 + random.index(8), 1 + random.index(3));
    let mut picture = cluster(brokers, random.index(5), directories);
    let old = 1 + random.index(brokers);
    for _ in 0..random.below(80) {
        let factor = 1 + random.index(4);
        let [bytes, traffic] =
            [MIB, MIB / 16].map(|unit| size(random, unit) * random.below(4).min(1));
        add(&mut picture, &lopsided(random, old, factor), bytes, traffic);
        let partition = picture.partitions.last_mut().unwrap();
        partition.is_moving = random.percent(2);
        partition.leader = Some(random.pick(&partition.replicas).broker);
        let lagging = partition
            .replicas
            .iter_mut()
            .find(|it| Some(it.broker) != partition.leader);
        if let Some(replica) = lagging
            && random.percent(3)
        {
            replica.is_in_sync = false;
        }
    }
    for broker in picture.brokers.values_mut() {
        for (index, directory) in broker.directories.iter_mut().enumerate() {
            let volume = directory.volume.as_mut().unwrap();
            volume.total = volume.used + random.within(1..12_000) * MIB;
            directory.is_cordoned = index > 0 && random.percent(10);
        }
    }
    if random.percent(30) {
        fence(&mut picture, random.index(brokers) as i32);
    }
    picture
}

/// Returns the cluster after a plan.
pub(super) fn after(picture: &Picture, plan: &Plan) -> Picture {
    let mut next = picture.clone();
    for step in &plan.steps {
        let before = picture.partition(&step.partition).unwrap();
        assert_eq!(before.brokers(), step.before);
        let replica = |&broker: &i32| {
            let paths = &picture.brokers[&broker].directories;
            let named = step
                .directories
                .get(&broker)
                .map(|to| paths.iter().position(|it| it.path == *to).unwrap());
            match before
                .replicas
                .iter()
                .find(|replica| replica.broker == broker)
            {
                Some(kept) => Replica {
                    directory: named.or(kept.directory),
                    ..*kept
                },
                None => Replica {
                    broker,
                    directory: named.or(Some(0)),
                    is_in_sync: true,
                },
            }
        };
        let replicas: Vec<_> = step.after.iter().map(replica).collect();
        for (list, sign) in [(&replicas, 1), (&before.replicas, -1)] {
            for (broker, directory) in list
                .iter()
                .filter_map(|it| Some((it.broker, it.directory?)))
            {
                let volume = volume(&mut next, broker, directory);
                volume.used = volume
                    .used
                    .checked_add_signed(sign * before.bytes as i64)
                    .unwrap();
            }
        }
        let at = next
            .partitions
            .partition_point(|partition| partition.name < step.partition);
        next.partitions[at].leader = replicas.iter().find(|it| it.is_in_sync).map(|it| it.broker);
        next.partitions[at].replicas = replicas;
    }
    next
}
