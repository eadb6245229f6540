//! The order of an idempotent producer's batches while partitions come and go.

use klamm_harness::in_process::{Cluster, Role, requests};
use klamm_harness::waiting::until;
use klamm_protocol::ErrorCode;
use klamm_records::{BatchBuilder, NewRecord};

fn batch(sequence: i32) -> Vec<u8> {
    let mut builder = BatchBuilder::new(0).producer(7, 0, sequence);
    builder.append(&NewRecord {
        value: Some(b"v"),
        ..NewRecord::default()
    });
    builder.build()
}

fn create_topic(cluster: &Cluster) {
    cluster.client(1).create(requests::topic("t", 1, 1, &[]));
    until("the partition is led", || {
        let fetched = cluster.ask(1, &requests::fetch("t", 0), 12);
        fetched.responses[0].partitions[0].error_code == ErrorCode::NONE
    });
}

#[test]
fn a_second_batch_does_not_overtake_its_refused_first() {
    let cluster = Cluster::started_with(&[Role::Both], &[]);
    let mut producer = cluster.client(1);
    assert_eq!(
        producer.produce("t", 0, &batch(0)),
        Err(ErrorCode::UNKNOWN_TOPIC_OR_PARTITION)
    );
    create_topic(&cluster);

    // Another producer has written first, so the log is not empty.
    assert_eq!(
        cluster
            .client(1)
            .produce("t", 0, &requests::batch(0, &["other"])),
        Ok(0)
    );
    assert_eq!(
        producer.produce("t", 0, &batch(1)),
        Err(ErrorCode::OUT_OF_ORDER_SEQUENCE_NUMBER)
    );
    assert_eq!(producer.produce("t", 0, &batch(0)), Ok(1));
    assert_eq!(producer.produce("t", 0, &batch(1)), Ok(2));
}

#[test]
fn a_producer_goes_on_with_its_sequence_in_a_topic_that_was_created_again() {
    let cluster = Cluster::started_with(&[Role::Both], &[]);
    let mut producer = cluster.client(1);
    assert_eq!(
        producer.produce("t", 0, &batch(5)),
        Err(ErrorCode::UNKNOWN_TOPIC_OR_PARTITION)
    );

    create_topic(&cluster);
    assert_eq!(producer.produce("t", 0, &batch(5)), Ok(0));
}
