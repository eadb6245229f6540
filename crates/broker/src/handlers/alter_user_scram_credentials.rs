//! AlterUserScramCredentials v0: sets and removes what users log in with by SCRAM.

use klamm_controller::ScramKeys;
use klamm_protocol::extensions::old_spellings::alter_scram_keys;
use klamm_protocol::messages::alter_user_scram_credentials_response::AlterUserScramCredentialsResult;
use klamm_protocol::messages::{
    AlterUserScramCredentialsRequest, AlterUserScramCredentialsResponse,
};
use klamm_protocol::{ErrorCode, Reader};
use klamm_security::sasl::scram::{Hash, ScramCredential};

use crate::requests::{RequestContext, access};
use crate::response::HandlerResult;

pub(crate) fn handle(context: &RequestContext<'_>, mut body: Reader<'_>) -> HandlerResult {
    let request: AlterUserScramCredentialsRequest<'_> = context.decode(&mut body)?;
    let mut request = request.into_static();
    let derive = if alter_scram_keys::read_request(&mut request) {
        given_keys
    } else {
        derived_keys
    };
    context.decide(move |controller, _| controller.alter_user_scram_credentials(&request, &derive))
}

/// Returns the keys of an AlterScramKeys, which reaches the controller in its old spelling.
fn given_keys(_mechanism: i8, salted_password: &[u8]) -> Option<ScramKeys> {
    let (stored_key, server_key) = alter_scram_keys::split_keys(salted_password);
    Some(ScramKeys {
        stored_key: stored_key.to_vec(),
        server_key: server_key.to_vec(),
    })
}

/// Returns the keys of a salted password. The controller has checked the mechanism.
fn derived_keys(mechanism: i8, salted_password: &[u8]) -> Option<ScramKeys> {
    let hash = Hash::from_code(mechanism).unwrap_or(Hash::Sha256);
    let ScramCredential {
        stored_key,
        server_key,
        ..
    } = ScramCredential::from_salted(hash, salted_password, &[], 0);
    // All three are hashes. No password could authenticate against a salted password of another length.
    (salted_password.len() == stored_key.len()).then_some(ScramKeys {
        stored_key,
        server_key,
    })
}

pub(crate) fn refuse(
    context: &RequestContext<'_>,
    mut body: Reader<'_>,
    error_code: ErrorCode,
) -> HandlerResult {
    let request: AlterUserScramCredentialsRequest<'_> = context.decode(&mut body)?;
    let deleted = request.deletions.into_iter().map(|deletion| deletion.name);
    let users = deleted.chain(
        request
            .upsertions
            .into_iter()
            .map(|upsertion| upsertion.name),
    );
    let results = users.map(|user| AlterUserScramCredentialsResult {
        user,
        error_code,
        error_message: Some(access::reason(error_code).into()),
    });

    context.respond(&AlterUserScramCredentialsResponse {
        results: results.collect(),
        ..Default::default()
    })
}
