//! Logs that Kafka 4.4 wrote: the same requests lead to the same bytes.

use klamm_coordinator::{
    ShareStateBatch, ShareStateChange, ShareStateKey, ShareStateReply, partition_for,
};
use klamm_protocol::coordinator_record::{ShareKey, ShareValue};
use klamm_protocol::messages::ShareUpdateValue;
use klamm_records::{RecordIter, batches};

use crate::share_state::driver::{Driver, SETTINGS, StoredRecord};

/// Every record of `__share_group_state-N`.
fn golden(partition: i32) -> Vec<StoredRecord> {
    let folder = concat!(env!("CARGO_MANIFEST_DIR"), "/../protocol/golden/files");
    let file = format!("{folder}/__share_group_state-{partition}/00000000000000000000.log");
    let bytes = std::fs::read(file).expect("the golden log");
    let mut records = Vec::new();
    for batch in batches(&bytes) {
        let batch = batch.expect("a whole batch");
        for record in RecordIter::new(batch.header(), batch.body()) {
            let record = record.expect("a whole record");
            records.push((
                record.key.expect("a key").to_vec(),
                record.value.map(<[u8]>::to_vec),
            ));
        }
    }
    records
}

fn key_of(key: &ShareKey<'_>) -> ShareStateKey {
    let (group_id, topic_id, partition) = match key {
        ShareKey::ShareSnapshot(key) => (&key.group_id, key.topic_id, key.partition),
        ShareKey::ShareUpdate(key) => (&key.group_id, key.topic_id, key.partition),
    };
    ShareStateKey {
        group_id: group_id.to_string(),
        topic_id,
        partition,
    }
}

/// What a leader asked for when Kafka wrote this update.
fn change_of(value: &ShareUpdateValue, state_epoch: i32) -> ShareStateChange {
    let batches = value
        .state_batches
        .iter()
        .map(ShareStateBatch::from)
        .collect();
    ShareStateChange {
        state_epoch,
        leader_epoch: value.leader_epoch,
        start_offset: value.start_offset,
        delivery_complete_count: value.delivery_complete_count,
        batches,
    }
}

#[test]
fn the_same_requests_lead_to_the_same_records() {
    for partition in 0..2 {
        let golden = golden(partition);
        assert_eq!(golden.len(), 9);
        let mut driver = Driver::new(SETTINGS);
        for (key, value) in &golden {
            let share_key = ShareKey::decode(key).unwrap();
            let key = key_of(&share_key);
            assert_eq!(
                partition_for(&key.coordinator_key(), 2),
                partition,
                "{key:?}"
            );
            let value = value
                .as_deref()
                .map(|value| ShareValue::decode(share_key.key(), value).unwrap());
            let result = match value {
                None => driver.call(|shard, context| shard.delete(context, &key, true)),
                Some(ShareValue::ShareSnapshot(value)) => {
                    driver.now_ms = value.create_timestamp;
                    let begin = (value.state_epoch, value.start_offset);
                    driver.call(|shard, context| shard.initialize(context, &key, begin, true))
                }
                Some(ShareValue::ShareUpdate(value)) => {
                    let change = change_of(&value, 9);
                    driver.call(|shard, context| shard.write(context, &key, &change, true))
                }
            };
            assert_eq!(result, Some(Ok(ShareStateReply::Stored)), "{key:?}");
        }
        assert_eq!(driver.log, golden);
    }
}

#[test]
fn what_kafka_wrote_is_what_the_shard_knows() {
    let mut driver = Driver::new(SETTINGS);
    driver.log = golden(1);
    driver.shard = driver.replayed(SETTINGS, 0);
    let (share_key, _) = driver.log[8].clone();
    let key = key_of(&ShareKey::decode(&share_key).unwrap());
    let batch = |first_offset, last_offset, delivery_state| ShareStateBatch {
        first_offset,
        last_offset,
        delivery_state,
        delivery_count: 1,
    };
    let batches = vec![batch(1, 5, 0)];
    let state = ShareStateReply::State {
        state_epoch: 2,
        start_offset: 1,
        batches,
    };
    assert_eq!(
        driver.call(|shard, context| shard.read(context, &key, 0, true)),
        Some(Ok(state))
    );
}
