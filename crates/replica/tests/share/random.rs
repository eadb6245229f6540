//! Groups with bad luck, from many seeds: members that forget what they hold, writes that are refused or
//! late, leaders that are lost. Every record is delivered until it is acknowledged or has reached its
//! limit, and none is lost.

use std::collections::BTreeMap;

use klamm_random::Random;
use klamm_replica::share::{
    Acknowledgement, AcquireMode, Acquisition, Backoff, DeadLetter, FetchedBatches, RecordState,
    SharePartition, ShareRecordSettings, StateBatch, StateWrite,
};

use crate::share::steps::{SETTINGS, log};

const RECORDS: i64 = 120;
const MEMBERS: [&str; 3] = ["a", "b", "c"];

/// What a share coordinator does, record by record.
#[derive(Default)]
pub(crate) struct StoredShareState {
    start_offset: i64,
    records: BTreeMap<i64, (i16, i8)>,
}

impl StoredShareState {
    pub(crate) fn store(&mut self, write: &StateWrite) {
        self.start_offset = self.start_offset.max(write.start_offset);
        for batch in &write.batches {
            for offset in batch.first_offset..=batch.last_offset {
                let state = (batch.delivery_count, batch.state.id());
                let known = self.records.entry(offset).or_insert(state);
                *known = state.max(*known);
            }
        }
        self.records = self.records.split_off(&self.start_offset);
    }

    pub(crate) fn batches(&self) -> Vec<StateBatch> {
        let batch = |(offset, (delivery_count, state)): (&i64, &(i16, i8))| StateBatch {
            first_offset: *offset,
            last_offset: *offset,
            state: RecordState::from_id(*state).expect("it was written so"),
            delivery_count: *delivery_count,
        };
        self.records.iter().map(batch).collect()
    }
}

struct World {
    chance: Random,
    settings: ShareRecordSettings,
    partition: SharePartition,
    stored: StoredShareState,
    now_ms: i64,
    on_their_way: Vec<StateWrite>,
    letters: Vec<DeadLetter>,
    /// What each member has been given and has not acknowledged, as far as it remembers.
    held: BTreeMap<&'static str, Vec<(i64, i64)>>,
    deliveries: BTreeMap<i64, i16>,
    accepted: BTreeMap<i64, ()>,
}

impl World {
    fn new(seed: u64) -> Self {
        let mut chance = Random::new(seed);
        let settings = ShareRecordSettings {
            delivery_count_limit: 2 + chance.below(5) as i16,
            max_record_locks: 5 + chance.below(50) as i64,
            has_dead_letter_topic: chance.below(2) == 0,
            backoff: (seed.is_multiple_of(2)).then_some(Backoff {
                first_ms: 300,
                max_ms: 2000,
                jitter_percent: if seed.is_multiple_of(4) { 50 } else { 0 },
            }),
            ..SETTINGS
        };
        let (partition, _) = SharePartition::load(settings.clone(), (0, 0), 0, &[]).unwrap();
        Self {
            chance,
            settings,
            partition,
            stored: StoredShareState::default(),
            now_ms: 0,
            on_their_way: Vec::new(),
            letters: Vec::new(),
            held: BTreeMap::new(),
            deliveries: BTreeMap::new(),
            accepted: BTreeMap::new(),
        }
    }

    fn step(&mut self, is_calm: bool) {
        let member = MEMBERS[self.chance.below(3) as usize];
        match self.chance.below(if is_calm { 8 } else { 10 }) {
            0..=2 => self.fetch(member),
            3..=4 => self.acknowledge(member, is_calm),
            5 => self.settle_one(is_calm),
            6 => self.pass_time(),
            7 => self.bury_one(),
            8 => {
                let write = match self.now_ms % 2 {
                    0 => self.partition.release(member),
                    _ => self.partition.abandon(member, self.now_ms),
                };
                self.held.remove(member);
                self.on_their_way.extend(write);
            }
            _ if self.chance.below(8) == 0 => self.lose_leader(),
            _ => _ = self.held.remove(member),
        }
        self.partition.check_invariants();
    }

    fn fetch(&mut self, member_id: &'static str) {
        let Some(fetch_offset) = self.partition.next_fetch_offset() else {
            return;
        };
        let mode =
            [AcquireMode::BatchOptimized, AcquireMode::RecordLimit][self.chance.below(2) as usize];
        let records_max = 1 + self.chance.below(20) as i64;
        let wish = Acquisition {
            member_id,
            mode,
            batch_size: 7,
            records_max,
        };
        let batches: Vec<_> = log(0, RECORDS, 4)
            .into_iter()
            .filter(|batch| batch.last_offset >= fetch_offset)
            .take(6)
            .collect();
        let fetched = FetchedBatches {
            fetch_offset,
            batches: &batches,
        };
        for range in self.partition.acquire(&wish, fetched, self.now_ms) {
            self.held
                .entry(member_id)
                .or_default()
                .push((range.first_offset, range.last_offset));
            for offset in range.first_offset..=range.last_offset {
                assert!(
                    !self.accepted.contains_key(&offset),
                    "{offset} is delivered after it was accepted"
                );
                assert!(range.delivery_count <= self.settings.delivery_count_limit);
                *self.deliveries.entry(offset).or_default() += 1;
            }
        }
    }

    fn acknowledge(&mut self, member: &'static str, is_calm: bool) {
        let Some((first, last)) = self.held.get_mut(member).and_then(Vec::pop) else {
            return;
        };
        let kinds = if is_calm { [1; 4] } else { [1, 1, 2, 3] };
        let types: Vec<i8> = (first..=last)
            .map(|_| kinds[self.chance.below(4) as usize])
            .collect();
        let batch = Acknowledgement {
            first_offset: first,
            last_offset: last,
            types: &types,
        };
        // Refused where the lock has expired meanwhile.
        if let Ok(write) = self.partition.acknowledge(member, &[batch], self.now_ms) {
            self.on_their_way.extend(write);
        }
    }

    fn settle_one(&mut self, is_calm: bool) {
        if self.on_their_way.is_empty() {
            return;
        }
        let at = self.chance.below(self.on_their_way.len() as u64) as usize;
        let write = self.on_their_way.remove(at);
        let is_stored = is_calm || self.chance.below(4) > 0;
        if is_stored {
            self.stored.store(&write);
            // With back-off or a dead-letter topic, accepted records are stored as archived.
            let is_merged = self.settings.backoff.is_some() || self.settings.has_dead_letter_topic;
            let is_finished = |state: RecordState| {
                state == RecordState::Acknowledged || (is_merged && state.is_terminal())
            };
            write
                .batches
                .iter()
                .filter(|batch| is_finished(batch.state))
                .for_each(|batch| {
                    self.accepted.extend(
                        (batch.first_offset..=batch.last_offset).map(|offset| (offset, ())),
                    );
                });
        }
        let given_up = self.partition.written(write.id, is_stored);
        self.letters.extend(given_up);
    }

    fn pass_time(&mut self) {
        self.now_ms += self.chance.below(600) as i64;
        let write = self.partition.on_timer(self.now_ms);
        self.on_their_way.extend(write);
    }

    fn bury_one(&mut self) {
        if let Some(letter) = self.letters.pop() {
            let write = self.partition.dead_lettered(&letter);
            self.on_their_way.extend(write);
        }
    }

    /// Another leader begins with what is stored; what was on its way is refused.
    fn lose_leader(&mut self) {
        let batches = self.stored.batches();
        let start_offset = self.stored.start_offset;
        let loaded = SharePartition::load(self.settings.clone(), (0, 0), start_offset, &batches);
        (self.partition, self.letters) = loaded.expect("what is stored can be loaded");
        self.partition.resume_waits(None, self.now_ms);
        self.on_their_way.clear();
        self.held.clear();
    }
}

#[test]
fn no_record_is_lost() {
    deliver_under_faults(80);
}

#[test]
#[ignore = "stress: many seeds"]
fn stress_no_record_is_lost() {
    deliver_under_faults(800);
}

fn deliver_under_faults(seed_count: u64) {
    for seed in 1..=seed_count {
        let mut world = World::new(seed);
        (0..300).for_each(|_| world.step(false));
        let mut steps = 0;
        while world.partition.start_offset() < RECORDS {
            world.step(true);
            steps += 1;
            assert!(
                steps < 100_000,
                "seed {seed}: stuck at {}",
                world.partition.start_offset()
            );
        }
        assert!(
            (0..RECORDS).all(|offset| world.deliveries.contains_key(&offset)),
            "seed {seed}"
        );
    }
}
