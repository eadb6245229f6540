//! The JSON of the `quorum-state` file.

use klamm_protocol::quorum_state::*;
use klamm_protocol::{EncodeError, Uuid};

#[test]
fn kafkas_files_come_back_byte_for_byte() {
    let cases = [
        (
            include_str!("../../golden/files/__cluster_metadata-0/quorum-state"),
            1,
        ),
        (
            include_str!("../../golden/files/static-quorum-3.3/quorum-state"),
            0,
        ),
    ];
    for (text, version) in cases {
        let (state, read) = from_json(text).expect("a quorum state");
        assert_eq!((read, state.leader_id), (version, 1));
        assert_eq!(
            to_json(&state, version).expect("the version carries it"),
            text
        );
    }
}

#[test]
fn what_is_wrong_is_named() {
    let cases = [
        (
            "{",
            "quorum-state is not valid JSON: EOF while parsing an object at line 1 column 1",
        ),
        ("{}", "quorum-state: no valid data_version"),
        (
            r#"{"data_version":2}"#,
            "quorum-state: unknown data_version 2",
        ),
        (
            r#"{"data_version":1,"leaderId":9999999999}"#,
            "quorum-state: no valid leaderId",
        ),
    ];
    for (text, expected) in cases {
        assert_eq!(from_json(text).expect_err(text).to_string(), expected);
    }
}

#[test]
fn version_0_has_no_directory_to_vote_for() {
    let state = QuorumStateData {
        voted_directory_id: Uuid::from_u128(1),
        ..QuorumStateData::default()
    };
    let error = EncodeError::UnsupportedVersion {
        message: "QuorumStateData",
        field: "VotedDirectoryId",
        version: 0,
    };
    assert_eq!(to_json(&state, 0), Err(error));
}
