//! SCRAM credentials that the controller rejects because of their sizes.

use klamm_harness::in_process::{Cluster, Role};
use klamm_protocol::ErrorCode;
use klamm_protocol::messages::AlterUserScramCredentialsRequest;
use klamm_protocol::messages::alter_user_scram_credentials_request::ScramCredentialUpsertion;

const SCRAM_SHA_256: i8 = 1;

#[test]
fn a_salt_is_bounded_and_a_salted_password_has_the_length_of_its_hash() {
    let cluster = Cluster::started(&[Role::Both]);
    for (salt_bytes, password_bytes, expected) in [
        (1024, 32, ErrorCode::NONE),
        (1025, 32, ErrorCode::UNACCEPTABLE_CREDENTIAL),
        (16, 31, ErrorCode::UNACCEPTABLE_CREDENTIAL),
        (16, 64, ErrorCode::UNACCEPTABLE_CREDENTIAL),
    ] {
        let upsertion = ScramCredentialUpsertion {
            name: "shop".into(),
            mechanism: SCRAM_SHA_256,
            iterations: 4096,
            salt: vec![1; salt_bytes].into(),
            salted_password: vec![2; password_bytes].into(),
        };
        let request = AlterUserScramCredentialsRequest {
            deletions: Vec::new(),
            upsertions: vec![upsertion],
        };
        let error_code = cluster.ask(1, &request, 0).results[0].error_code;
        assert_eq!(error_code, expected, "{salt_bytes}, {password_bytes}");
    }
}
