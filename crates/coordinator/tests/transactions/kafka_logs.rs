//! Logs that Kafka 4.4 wrote, replayed and written again.

use std::collections::BTreeMap;

use klamm_coordinator::{Moment, TransactionSettings, TransactionShard};
use klamm_protocol::coordinator_record::{TransactionKey, TransactionValue};
use klamm_protocol::messages::TransactionLogValue;
use klamm_records::{RecordIter, batches};

fn records(folder: &str) -> Vec<(Vec<u8>, Option<Vec<u8>>)> {
    let files = concat!(env!("CARGO_MANIFEST_DIR"), "/../protocol/golden/files");
    let bytes = std::fs::read(format!("{files}/{folder}/00000000000000000000.log")).unwrap();
    let batches = batches(&bytes).map(Result::unwrap);
    let records = batches.flat_map(|batch| {
        let records = RecordIter::new(batch.header(), batch.body()).map(Result::unwrap);
        let owned = records.map(|record| {
            (
                record.key.unwrap().to_vec(),
                record.value.map(<[u8]>::to_vec),
            )
        });
        owned.collect::<Vec<_>>()
    });
    records.collect()
}

fn decode(value: &[u8]) -> TransactionLogValue<'_> {
    let TransactionValue::TransactionLog(value) = TransactionValue::decode(0, value).unwrap();
    value
}

#[test]
fn what_kafka_wrote_is_known() {
    for folder in ["__transaction_state-0", "__transaction_state-old"] {
        let records = records(folder);
        let mut shard = TransactionShard::new(TransactionSettings::default());
        shard.start_loading(0);
        let mut last = BTreeMap::new();
        for (key, value) in &records {
            shard.replay_bytes(key, value.as_deref()).unwrap();
            let TransactionKey::TransactionLog(key) = TransactionKey::decode(key).unwrap();
            last.insert(
                key.transactional_id.into_owned(),
                value.as_deref().map(decode),
            );
        }
        shard.finish_loading(records.len() as i64, Moment::default());
        shard.check_invariants();
        assert!(!last.is_empty());
        for (id, expected) in last {
            let Some(expected) = expected else {
                assert!(shard.describe(&id).is_err());
                continue;
            };
            let found = shard.describe(&id).unwrap();
            let said = (
                found.producer_id,
                found.producer_epoch,
                found.timeout_ms,
                found.start_ms,
            );
            let kafkas = (
                expected.producer_id,
                expected.producer_epoch,
                expected.transaction_timeout_ms,
                expected.transaction_start_timestamp_ms,
            );
            assert_eq!(said, kafkas, "{id}");
            assert_eq!(found.state as i8, expected.transaction_status, "{id}");
            let mut partitions: Vec<_> = expected.transaction_partitions.unwrap_or_default();
            partitions.sort_by(|one, other| one.topic.cmp(&other.topic));
            for ((topic, indexes), kafkas) in found.partitions.iter().zip(&mut partitions) {
                kafkas.partition_ids.sort_unstable();
                assert_eq!(
                    (&**topic, indexes),
                    (&*kafkas.topic, &kafkas.partition_ids),
                    "{id}"
                );
            }
            assert_eq!(found.partitions.len(), partitions.len(), "{id}");
        }
    }
}
