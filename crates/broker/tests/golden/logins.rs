//! Steps of flows about security: users, ACLs and logins.

use klamm_security::acl::{Operation, PatternType, Permission, ResourceType};
use klamm_security::sasl::Login;
use klamm_security::sasl::scram::{Hash, salted_password};
use serde_json::{Value, json};

use crate::golden::base64;
use crate::golden::connection::Connection;
use crate::golden::steps::assert_no_error;

const ITERATIONS: u32 = 4096;

fn hash(mechanism: &str) -> Hash {
    *Hash::ALL
        .iter()
        .find(|hash| hash.mechanism_name() == mechanism)
        .expect("a SCRAM mechanism")
}

/// `user NAME PASSWORD MECHANISM`
pub(crate) fn create_user(
    control: &mut Connection<'_>,
    name: &str,
    password: &str,
    mechanism: &str,
) {
    let hash = hash(mechanism);
    let salted = salted_password(hash, password, b"salt", ITERATIONS.try_into().unwrap()).unwrap();
    let upsertion = json!({
        "Name": name, "Mechanism": hash.code(), "Iterations": ITERATIONS,
        "Salt": base64::encode(b"salt"), "SaltedPassword": base64::encode(&salted),
    });
    let request = json!({"Deletions": [], "Upsertions": [upsertion]});
    assert_no_error(&control.call("AlterUserScramCredentials", 0, &request));
}

/// `acl ALLOW|DENY PRINCIPAL HOST OPERATION TYPE PATTERN NAME` creates an ACL, `noacl …` removes it.
pub(crate) fn change_acl(control: &mut Connection<'_>, is_removed: bool, words: &[&str]) {
    let &[permission, principal, host, operation, kind, pattern, name] = words else {
        panic!("{words:?}")
    };
    let permission = Permission::from_name(permission).unwrap().code();
    let operation = Operation::from_name(operation).unwrap().code();
    let kind = ResourceType::from_name(kind).unwrap().code();
    let pattern = PatternType::from_name(pattern).unwrap().code();
    let answer = match is_removed {
        false => {
            let creation = json!({
                "ResourceType": kind, "ResourceName": name, "ResourcePatternType": pattern,
                "Principal": principal, "Host": host, "Operation": operation, "PermissionType": permission,
            });
            control.call("CreateAcls", 3, &json!({"Creations": [creation]}))
        }
        true => {
            let filter = json!({
                "ResourceTypeFilter": kind, "ResourceNameFilter": name, "PatternTypeFilter": pattern,
                "PrincipalFilter": principal, "HostFilter": host, "Operation": operation,
                "PermissionType": permission,
            });
            control.call("DeleteAcls", 3, &json!({"Filters": [filter]}))
        }
    };
    assert_no_error(&answer);
}

/// Logs in over a connection; returns the last answer's error code.
pub(crate) fn log_in(
    connection: &mut Connection<'_>,
    user: &str,
    password: &str,
    mechanism: &str,
) -> Value {
    let (user, password) = (user.to_owned(), password.to_owned());
    let login = Login::Scram {
        hash: hash(mechanism),
        user,
        password,
        is_token: false,
    };
    assert_no_error(&connection.call("SaslHandshake", 1, &json!({"Mechanism": mechanism})));
    let (mut client, first) = login.start("nonce");
    let mut next = Some(first);
    while let Some(message) = next {
        let request = json!({"AuthBytes": base64::encode(&message)});
        let answer = connection.call("SaslAuthenticate", 2, &request);
        if answer["ErrorCode"] != 0 {
            return json!({"ErrorCode": answer["ErrorCode"]});
        }
        next = client
            .respond(&base64::decode(answer["AuthBytes"].as_str().unwrap()))
            .unwrap();
    }
    json!({"ErrorCode": 0})
}
