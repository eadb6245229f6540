//! Random calls, failures and fail-overs: what was promised holds in every order.

use std::collections::BTreeMap;

use klamm_protocol::ErrorCode;
use klamm_random::Random;

use crate::transactions::driver::Coordinator;

/// A producer as it sees itself, and what it was told of its transactions.
#[derive(Default)]
struct Producer {
    identity: Option<(i64, i16)>,
    is_open: bool,
    /// The epochs that markers may have once the producer was told of a commit.
    committed: Vec<(i64, i16)>,
}

#[test]
fn what_a_producer_was_told_stays_true() {
    for seed in 1..200 {
        play(seed);
    }
}

fn play(seed: u64) {
    let mut random = Random::new(seed);
    let mut it = Coordinator::new(2);
    let ids = ["a", "b", "c"];
    let mut producers: Vec<Producer> = ids.iter().map(|_| Producer::default()).collect();
    let mut sent: BTreeMap<(i64, i16), bool> = BTreeMap::new();
    for _ in 0..300 {
        let at = random.below(3) as usize;
        let (id, producer) = (ids[at], &mut producers[at]);
        match (random.below(12), producer.identity) {
            (0, _) => it.fail_over(),
            (1, _) => it.append_error = Some(ErrorCode::NOT_ENOUGH_REPLICAS),
            (2 | 3, _) => it.append_error = None,
            (4, _) => it.now_ms += random.below(40_000) as i64,
            (5, _) | (_, None) => {
                if let Ok(identity) = it.init(id, None) {
                    assert!(
                        producer.identity.is_none_or(|old| old < identity),
                        "seed {seed}: {identity:?}"
                    );
                    (producer.identity, producer.is_open) = (Some(identity), false);
                }
            }
            (6 | 7, Some(identity)) => {
                producer.is_open |= it.add(id, identity, "t") == ErrorCode::NONE;
            }
            (8 | 9, Some(identity)) if producer.is_open => {
                let is_commit = random.below(2) == 0;
                if let Ok(next) = it.end(id, identity, is_commit) {
                    if is_commit {
                        producer.committed.push((identity.0, identity.1 + 1));
                    }
                    (producer.identity, producer.is_open) = (Some(next), false);
                }
            }
            _ => {
                let markers = it.take_markers();
                for marker in &markers {
                    let marked = (marker.producer_id, marker.producer_epoch);
                    // A transaction never ends in two ways.
                    assert_eq!(
                        *sent.entry(marked).or_insert(marker.is_commit),
                        marker.is_commit,
                        "seed {seed}"
                    );
                }
                it.write_markers(&markers, random.below(3) > 0);
            }
        }
        it.run_timers();
    }
    it.append_error = None;
    for _ in 0..10 {
        it.now_ms += 1_000;
        it.run_timers();
        let markers = it.take_markers();
        sent.extend(
            markers
                .iter()
                .map(|it| ((it.producer_id, it.producer_epoch), it.is_commit)),
        );
        it.write_markers(&markers, true);
    }
    for committed in producers.iter().flat_map(|producer| &producer.committed) {
        assert_eq!(
            sent.get(committed),
            Some(&true),
            "seed {seed}: a committed transaction has no markers"
        );
    }
}
