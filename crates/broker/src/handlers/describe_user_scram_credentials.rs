//! DescribeUserScramCredentials v0: which users can log in by SCRAM. Keys are never returned.

use std::collections::BTreeMap;

use klamm_protocol::messages::describe_user_scram_credentials_response::{
    CredentialInfo, DescribeUserScramCredentialsResult,
};
use klamm_protocol::messages::{
    DescribeUserScramCredentialsRequest, DescribeUserScramCredentialsResponse,
};
use klamm_protocol::{ErrorCode, Reader};

use crate::requests::RequestContext;
use crate::response::HandlerResult;

pub(crate) fn handle(context: &RequestContext<'_>, mut body: Reader<'_>) -> HandlerResult {
    let request: DescribeUserScramCredentialsRequest<'_> = context.decode(&mut body)?;
    let image = context.broker.image();
    let mut users: BTreeMap<&str, Vec<CredentialInfo>> = BTreeMap::new();
    for (key, credential) in image.scram.iter() {
        let info = CredentialInfo {
            mechanism: key.mechanism,
            iterations: credential.iterations,
        };
        users.entry(&key.user).or_default().push(info);
    }

    let mut asked: BTreeMap<&str, usize> = BTreeMap::new();
    for user in request.users.iter().flatten() {
        *asked.entry(&user.name).or_default() += 1;
    }

    let found = |user: &str, infos: &[CredentialInfo]| DescribeUserScramCredentialsResult {
        user: user.to_owned().into(),
        credential_infos: infos.to_vec(),
        ..Default::default()
    };
    let results = if asked.is_empty() {
        users
            .iter()
            .map(|(user, infos)| found(user, infos))
            .collect()
    } else {
        let answer = |(user, times): (&&str, &usize)| match users.get(user) {
            _ if *times > 1 => failed(
                user,
                ErrorCode::DUPLICATE_RESOURCE,
                "the user appears more than once in the request",
            ),
            Some(infos) => found(user, infos),
            None => {
                let message = "the user has no SCRAM credentials";
                failed(user, ErrorCode::RESOURCE_NOT_FOUND, message)
            }
        };
        asked.iter().map(answer).collect()
    };

    context.respond(&DescribeUserScramCredentialsResponse {
        results,
        ..Default::default()
    })
}

fn failed(
    user: &str,
    error_code: ErrorCode,
    message: &'static str,
) -> DescribeUserScramCredentialsResult<'static> {
    DescribeUserScramCredentialsResult {
        user: user.to_owned().into(),
        error_code,
        error_message: Some(message.into()),
        ..Default::default()
    }
}
