//! AlterUserScramCredentials. A user is altered at most once in a request. The caller has authorized the
//! request.
//!
//! A user's delegation tokens are removed with its last credential. They would otherwise keep the user's access alive.

use std::collections::{BTreeMap, BTreeSet};

use klamm_metadata::MetadataRecord;
use klamm_metadata::security::ScramKey;
use klamm_protocol::ErrorCode;
use klamm_protocol::messages::alter_user_scram_credentials_request::ScramCredentialUpsertion;
use klamm_protocol::messages::alter_user_scram_credentials_response::AlterUserScramCredentialsResult;
use klamm_protocol::messages::{
    AlterUserScramCredentialsRequest, AlterUserScramCredentialsResponse,
    RemoveUserScramCredentialRecord, UserScramCredentialRecord,
};

use crate::refusal::{Refusal, error_fields};
use crate::state::{Controller, Decision};

/// Numbers of the mechanisms that exist.
const MECHANISMS: std::ops::RangeInclusive<i8> = 1..=2;
/// The allowed iteration counts of the password's hash.
const ITERATIONS: std::ops::RangeInclusive<i32> = 4096..=16_384;
/// Every node keeps all salts in memory, and sends one in each authentication.
const SALT_BYTES_MAX: usize = 1024;

/// The keys that are stored instead of a salted password.
pub struct ScramKeys {
    /// Checks the client's proof.
    pub stored_key: Vec<u8>,
    /// Proves the server to the client.
    pub server_key: Vec<u8>,
}

impl Controller {
    /// Sets and removes credentials. `derive` makes the keys of a mechanism from a salted password,
    /// and returns `None` if that has the wrong length.
    pub fn alter_user_scram_credentials(
        &self,
        request: &AlterUserScramCredentialsRequest<'_>,
        derive: &dyn Fn(i8, &[u8]) -> Option<ScramKeys>,
    ) -> Decision<AlterUserScramCredentialsResponse<'static>> {
        let mut users: BTreeMap<&str, Result<MetadataRecord<'static>, Refusal>> = BTreeMap::new();
        let mut alter = |user, change: &dyn Fn() -> Result<MetadataRecord<'static>, Refusal>| {
            // A user's first error is kept. A second change makes a valid first one fail too.
            let change = match users.get(user) {
                None if !self.image.metadata_version().supports_scram() => Err(Refusal::new(
                    ErrorCode::UNSUPPORTED_VERSION,
                    "SCRAM needs metadata.version 3.5 or later",
                )),
                None => change(),
                Some(Err(_)) => return,
                Some(Ok(_)) => Err(twice()),
            };
            users.insert(user, change);
        };

        for deletion in &request.deletions {
            alter(&deletion.name, &|| {
                self.deletion(&deletion.name, deletion.mechanism)
            });
        }
        for upsertion in &request.upsertions {
            alter(&upsertion.name, &|| upsertion_record(upsertion, derive));
        }

        let results = users.iter().map(|(user, change)| {
            let (error_code, error_message) = error_fields(change);
            AlterUserScramCredentialsResult {
                user: user.to_string().into(),
                error_code,
                error_message,
            }
        });
        let response = AlterUserScramCredentialsResponse {
            results: results.collect(),
            ..Default::default()
        };
        let mut records = Vec::from_iter(users.into_values().filter_map(Result::ok));
        let token_removals = self.remove_tokens_of(&self.deleted_users(&records));
        records.extend(token_removals);
        Decision::new(records, response)
    }

    /// Returns the users whose last credential these records remove.
    fn deleted_users<'r>(&self, records: &'r [MetadataRecord<'static>]) -> BTreeSet<&'r str> {
        let deleted = records.iter().filter_map(|record| {
            let MetadataRecord::RemoveUserScramCredential(removed) = record else {
                return None;
            };
            let user: &str = &removed.name;
            let keeps_another = MECHANISMS.clone().any(|mechanism| {
                mechanism != removed.mechanism && self.has_credential(user, mechanism)
            });
            (!keeps_another).then_some(user)
        });
        deleted.collect()
    }

    fn has_credential(&self, user: &str, mechanism: i8) -> bool {
        let key = ScramKey {
            mechanism,
            user: user.into(),
        };
        self.image.scram.get(&key).is_some()
    }

    fn deletion(&self, user: &str, mechanism: i8) -> Result<MetadataRecord<'static>, Refusal> {
        check(user, mechanism)?;
        if !self.has_credential(user, mechanism) {
            let message = "the user has no credential for this mechanism";
            return Err(Refusal::new(ErrorCode::RESOURCE_NOT_FOUND, message));
        }

        let name = user.to_owned().into();
        let record = RemoveUserScramCredentialRecord { name, mechanism };
        Ok(MetadataRecord::RemoveUserScramCredential(record))
    }
}

fn upsertion_record(
    upsertion: &ScramCredentialUpsertion<'_>,
    derive: &dyn Fn(i8, &[u8]) -> Option<ScramKeys>,
) -> Result<MetadataRecord<'static>, Refusal> {
    check(&upsertion.name, upsertion.mechanism)?;
    if !ITERATIONS.contains(&upsertion.iterations) {
        let message = format!(
            "iterations must be from {} to {}",
            ITERATIONS.start(),
            ITERATIONS.end()
        );
        return Err(Refusal::new(ErrorCode::UNACCEPTABLE_CREDENTIAL, message));
    }
    if upsertion.salt.len() > SALT_BYTES_MAX {
        let message = format!("the salt is longer than {SALT_BYTES_MAX} bytes");
        return Err(Refusal::new(ErrorCode::UNACCEPTABLE_CREDENTIAL, message));
    }
    // Kafka answers an empty password with this code and no message.
    if upsertion.salted_password.is_empty() {
        return Err(Refusal::new(ErrorCode::UNKNOWN_SERVER_ERROR, ""));
    }

    let ScramKeys {
        stored_key,
        server_key,
    } = derive(upsertion.mechanism, &upsertion.salted_password).ok_or_else(|| {
        let message = "the salted password does not have the length of the mechanism's hash";
        Refusal::new(ErrorCode::UNACCEPTABLE_CREDENTIAL, message)
    })?;
    Ok(MetadataRecord::UserScramCredential(
        UserScramCredentialRecord {
            name: upsertion.name.to_string().into(),
            mechanism: upsertion.mechanism,
            salt: upsertion.salt.to_vec().into(),
            stored_key: stored_key.into(),
            server_key: server_key.into(),
            iterations: upsertion.iterations,
        },
    ))
}

fn check(user: &str, mechanism: i8) -> Result<(), Refusal> {
    if user.is_empty() {
        return Err(Refusal::new(
            ErrorCode::UNACCEPTABLE_CREDENTIAL,
            "the user name is empty",
        ));
    }
    if !MECHANISMS.contains(&mechanism) {
        let message = format!("unknown SCRAM mechanism {mechanism}");
        return Err(Refusal::new(ErrorCode::UNSUPPORTED_SASL_MECHANISM, message));
    }
    Ok(())
}

fn twice() -> Refusal {
    let message = "a user's credentials cannot be altered twice in one request";
    Refusal::new(ErrorCode::DUPLICATE_RESOURCE, message)
}
