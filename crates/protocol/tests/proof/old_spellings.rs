//! Klamm's extensions, encoded as Kafka requests for older nodes.

use klamm_protocol::ErrorCode;
use klamm_protocol::extensions::alter_scram_keys_request::UpsertedKeys;
use klamm_protocol::extensions::describe_scram_keys_response::DescribedKeys;
use klamm_protocol::extensions::mirror_write_request::{PartitionWrite, TopicWrites};
use klamm_protocol::extensions::mirror_write_response::{PartitionResult, TopicResults};
use klamm_protocol::extensions::old_spellings::*;
use klamm_protocol::extensions::{AlterScramKeysRequest, MirrorWriteRequest, MirrorWriteResponse};
use klamm_protocol::messages::DescribeConfigsResponse;
use klamm_protocol::messages::describe_configs_response::{
    DescribeConfigsResourceResult, DescribeConfigsResult,
};

fn described(settings: Vec<(String, String)>) -> DescribeConfigsResponse<'static> {
    let configs = settings
        .into_iter()
        .map(|(name, value)| DescribeConfigsResourceResult {
            name: name.into(),
            value: Some(value.into()),
            ..Default::default()
        });
    let results = vec![DescribeConfigsResult {
        configs: configs.collect(),
        ..Default::default()
    }];
    DescribeConfigsResponse {
        results,
        ..Default::default()
    }
}

#[test]
fn a_mirrors_write_is_a_produce_with_the_released_acks() {
    let topic_id = klamm_protocol::Uuid::from_u128(7);
    let partitions = vec![PartitionWrite {
        index: 3,
        write: Some(vec![1, 2].into()),
    }];
    let request = MirrorWriteRequest {
        timeout_ms: 9,
        topics: vec![TopicWrites {
            topic_id,
            partitions,
        }],
    };
    let old = mirror_write::request(request.clone());
    assert_eq!(old.acks, 19277);
    assert!(mirror_write::is_meant(&old, 13) && !mirror_write::is_meant(&old, 12));
    assert_eq!(mirror_write::read_request(old), request);

    let result = PartitionResult {
        index: 3,
        error_code: ErrorCode::NONE,
        log_start_offset: 5,
        log_end_offset: 8,
    };
    let topics = vec![TopicResults {
        topic_id,
        partitions: vec![result],
    }];
    let response = MirrorWriteResponse {
        throttle_time_ms: 4,
        topics,
    };
    let old = mirror_write::response(response.clone());
    assert_eq!(old.responses[0].partition_responses[0].base_offset, 8);
    assert_eq!(mirror_write::read_response(old), response);
}

#[test]
fn a_mirrors_epoch_never_looks_like_a_leaders() {
    assert_eq!(mirror_commit::leader_epoch(7), -2_147_483_641);
    let last = (1 << 30) - 1;
    for (epoch, read) in [(0, 0), (7, 7), (last, last), (-1, last), (i32::MAX, last)] {
        assert_eq!(
            mirror_commit::mirror_epoch(mirror_commit::leader_epoch(epoch)),
            Some(read)
        );
    }
    assert_eq!(
        [-2, -1, 0, i32::MAX].map(mirror_commit::mirror_epoch),
        [None; 4]
    );
}

#[test]
fn a_long_document_is_cut_between_characters_and_joined_again() {
    let document = format!("x{}", "ä".repeat(30_000));
    let settings = describe_node::settings("events", &document);
    let sizes: Vec<_> = settings
        .iter()
        .map(|(name, value)| (name.as_str(), value.len()))
        .collect();
    let expected = [
        ("klamm.node.events", 29_999),
        ("klamm.node.events.1", 30_000),
        ("klamm.node.events.2", 2),
    ];
    assert_eq!(sizes, expected);
    assert_eq!(
        &*describe_node::read_response(described(settings)).document,
        document.as_bytes()
    );
}

#[test]
fn described_keys_are_read_back_or_fail_as_a_whole() {
    let keys = DescribedKeys {
        user: "a:b".into(),
        mechanism: 2,
        iterations: 4096,
        salt: vec![1].into(),
        stored_key: vec![2].into(),
        server_key: vec![3].into(),
    };
    let setting = describe_scram_keys::setting(&keys);
    assert_eq!(
        setting,
        ("2:a:b".to_owned(), "4096,AQ==,Ag==,Aw==".to_owned())
    );
    assert_eq!(
        describe_scram_keys::read_response(described(vec![setting.clone()])).credentials,
        [keys]
    );
    let damaged = described(vec![setting, ("1:c".to_owned(), "4096,AQ==".to_owned())]);
    assert_eq!(
        describe_scram_keys::read_response(damaged).error_code,
        ErrorCode::CORRUPT_MESSAGE
    );
}

#[test]
fn only_keys_of_their_mechanisms_size_are_taken_as_keys() {
    let cases = [
        (1, 32, 32, -1),
        (2, 64, 64, -2),
        (1, 31, 33, 0),
        (2, 32, 32, 0),
        (-1, 32, 32, 0),
    ];
    for (mechanism, stored_bytes, server_bytes, spelled) in cases {
        let (stored_key, server_key) = (vec![1; stored_bytes].into(), vec![2; server_bytes].into());
        let credentials = vec![UpsertedKeys {
            mechanism,
            stored_key,
            server_key,
            ..Default::default()
        }];
        let mut old = alter_scram_keys::request(&AlterScramKeysRequest { credentials });
        assert_eq!(old.upsertions[0].mechanism, spelled);
        assert_eq!(alter_scram_keys::read_request(&mut old), spelled != 0);
        assert_eq!(old.upsertions[0].mechanism, -spelled);
    }
}
