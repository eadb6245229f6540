//! Seeded runs of windows, through owners that hand a partition on by its committed metadata.

use std::collections::BTreeSet;

use klamm_protocol::Uuid;
use klamm_random::Random;
use klamm_records::{BatchBuilder, NewRecord};

use super::*;
use crate::partitions::metadata::marks_bits_max;
use crate::{Records, TopicPartition};

const TOPIC: Uuid = Uuid::from_u128(7);
const METADATA_BYTES: usize = 110;
const BOUNDS: Bounds = Bounds {
    running_max: 100,
    bytes: 1 << 20,
    marks_bits: usize::MAX,
};

/// The key of each offset that has a record.
type Log = BTreeMap<i64, u8>;

fn push_from(window: &mut Window, log: &Log, from_offset: i64) {
    let records = Vec::from_iter(log.range(from_offset..));
    for batch in records.chunks(7) {
        let mut builder = BatchBuilder::new(*batch[0].0);
        for (offset, key) in batch {
            let record = NewRecord {
                key: Some(&[**key]),
                ..NewRecord::default()
            };
            builder.append_at(**offset, &record);
        }
        let frame = Arc::new(builder.build());
        let records = Records::read(TopicPartition::new("t", 0), &frame, 0..frame.len(), 0, None);
        window.push(UnreadRecords::new(records.unwrap()).unwrap());
    }
}

/// Returns a log with holes, in which the key 0 is busy.
fn random_log(random: &mut Random) -> Log {
    let mut offset = 0;
    let mut log = Log::new();
    for _ in 0..300 {
        let is_busy = random.percent(30);
        log.insert(offset, if is_busy { 0 } else { random.below(200) as u8 });
        offset += if random.percent(5) { 1000 } else { 1 };
    }
    log
}

#[test]
fn owners_that_stop_at_any_moment_do_each_record_once_in_its_order_and_within_the_metadata() {
    for seed in 0..90 {
        let mut random = Random::new(seed);
        let order = [Order::Key, Order::Unordered, Order::Partition][seed as usize % 3];
        let log = random_log(&mut random);
        let bounds = Bounds {
            marks_bits: marks_bits_max(METADATA_BYTES),
            ..BOUNDS
        };

        let mut undone = BTreeSet::from_iter(log.keys().copied());
        let mut base_offset = 0;
        let mut metadata = String::new();
        while !undone.is_empty() {
            let mut window = Window::new(order, bounds);
            let inherited = AcknowledgedOffsets::decode(&metadata, TOPIC, base_offset);
            window.start(inherited.map_or(Gaps::at(base_offset), |done| Gaps::inherited(&done)));
            push_from(&mut window, &log, base_offset);

            let mut running = Vec::<Ticket>::new();
            for _ in 0..random.below(400) {
                if random.percent(65) {
                    let Some(Work { record, ticket }) = window.take() else {
                        assert!(!running.is_empty() || undone.is_empty(), "seed {seed}");
                        continue;
                    };
                    let key = log[&ticket.offset];
                    assert_eq!(record.key(), Some(&[key][..]), "seed {seed}");
                    let may_pass = |earlier: &i64| match order {
                        Order::Partition => false,
                        Order::Key => log[earlier] != key,
                        Order::Unordered => true,
                    };
                    assert!(undone.range(..ticket.offset).all(may_pass), "seed {seed}");
                    running.push(ticket);
                } else if !running.is_empty() {
                    let ticket = running.swap_remove(random.index(running.len()));
                    window.done(&ticket);
                    assert!(undone.remove(&ticket.offset), "seed {seed}: a repeat");
                }

                let acknowledged = window.acknowledged().unwrap();
                base_offset = acknowledged.base_offset;
                metadata = acknowledged.encode(TOPIC);
                assert!(metadata.len() <= METADATA_BYTES, "seed {seed}");
                assert_eq!(undone.range(..base_offset).next(), None, "seed {seed}");
            }

            window.end();
            assert!(window.take().is_none(), "seed {seed}");
            for ticket in &running {
                window.dropped(ticket);
            }
            assert!(window.is_drained(), "seed {seed}");
            assert_eq!(window.held_bytes(), 0, "seed {seed}");
            assert!(window.busy_keys.is_empty(), "seed {seed}");
        }
    }
}

#[test]
fn a_record_of_an_earlier_assignment_keeps_its_key_or_its_partition_busy() {
    let log = Log::from([(0, b'a'), (1, b'a'), (2, b'b')]);
    for (order, passing) in [(Order::Key, Some(2)), (Order::Partition, None)] {
        let mut window = Window::new(order, BOUNDS);
        let assign = |window: &mut Window| {
            window.begin_again();
            window.start(Gaps::at(0));
            push_from(window, &log, 0);
            window.take().map(|work| work.ticket)
        };
        let outdated = assign(&mut window).unwrap();
        assert_eq!(assign(&mut window).map(|ticket| ticket.offset), passing);
        assert!(assign(&mut window).is_none());

        window.outdated_ended(&outdated);
        assert_eq!(window.take().unwrap().ticket.offset, 0);
        assert!(window.take().is_none());
    }
}
