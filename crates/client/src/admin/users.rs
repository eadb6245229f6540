//! SCRAM users (KIP-554). Passwords are salted and hashed here, and never sent.

use std::collections::BTreeMap;
use std::num::NonZeroU32;

use klamm_protocol::ErrorCode;
use klamm_protocol::messages::alter_user_scram_credentials_request::{
    ScramCredentialDeletion, ScramCredentialUpsertion,
};
use klamm_protocol::messages::describe_user_scram_credentials_request::UserName;
use klamm_protocol::messages::{
    AlterUserScramCredentialsRequest, DescribeUserScramCredentialsRequest,
};
use klamm_security::sasl::scram::{ITERATIONS_MAX, ITERATIONS_MIN, salted_password};
use ring::rand::{SecureRandom, SystemRandom};

use super::{Admin, AdminError, Refusal, ScramMechanism, first_error};
use crate::erased::erased;

const SALT_BYTES: usize = 24;

/// How a user's password is stored.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ScramCredentialInfo {
    /// The mechanism that the user logs in by.
    pub mechanism: ScramMechanism,
    /// How often the password is hashed, from 4096 to 16384.
    pub iterations: u32,
}

erased!(
    /// SCRAM credentials.
    impl Admin {
        /// Returns the credentials of these users, or of all if none is named. Unknown users are left out.
        pub async fn describe_user_scram_credentials(
            &self,
            users: &[&str],
        ) -> Result<BTreeMap<String, Vec<ScramCredentialInfo>>, AdminError> {
            let names = users.iter().map(|user| UserName {
                name: user.to_string().into(),
            });
            let request = DescribeUserScramCredentialsRequest {
                users: Some(names.collect()),
            };
            let response = self.cluster.call_any(&request).await?;
            AdminError::check(
                "the users",
                response.error_code,
                response.error_message.as_deref(),
            )?;

            let found = response
                .results
                .into_iter()
                .filter(|result| result.error_code != ErrorCode::RESOURCE_NOT_FOUND);
            let users = found.map(|result| {
                AdminError::check(
                    &subject(&result.user),
                    result.error_code,
                    result.error_message.as_deref(),
                )?;
                let infos = result.credential_infos.iter().filter_map(|info| {
                    // A mechanism that this client does not know is left out.
                    let mechanism = ScramMechanism::from_code(info.mechanism)?;
                    Some(ScramCredentialInfo {
                        mechanism,
                        iterations: info.iterations.unsigned_abs(),
                    })
                });
                Ok((result.user.to_string(), infos.collect()))
            });
            users.collect()
        }

        /// Sets a user's password for one mechanism, and creates the user if need be.
        pub async fn set_user_scram_credential(
            &self,
            user: &str,
            info: ScramCredentialInfo,
            password: &str,
        ) -> Result<(), AdminError> {
            let upsertion = upsertion(user, info, password).map_err(|message| {
                let refusal = Refusal {
                    code: ErrorCode::UNACCEPTABLE_CREDENTIAL,
                    message: Some(message),
                };
                AdminError::refused(subject(user), refusal)
            })?;
            self.alter_user(AlterUserScramCredentialsRequest {
                upsertions: vec![upsertion],
                deletions: Vec::new(),
            })
            .await
        }

        /// Deletes a user's password for one mechanism. Connections that are logged in stay open.
        pub async fn delete_user_scram_credential(
            &self,
            user: &str,
            mechanism: ScramMechanism,
        ) -> Result<(), AdminError> {
            let deletions = vec![ScramCredentialDeletion {
                name: user.to_owned().into(),
                mechanism: mechanism.code(),
            }];
            self.alter_user(AlterUserScramCredentialsRequest {
                deletions,
                upsertions: Vec::new(),
            })
            .await
        }
    }
);

impl Admin {
    async fn alter_user(
        &self,
        request: AlterUserScramCredentialsRequest<'static>,
    ) -> Result<(), AdminError> {
        let call = self.cluster.call_controller(&request, |response| {
            first_error(response.results.iter().map(|result| result.error_code))
        });
        let results = call.await?.results;
        results.iter().try_for_each(|result| {
            AdminError::check(
                &subject(&result.user),
                result.error_code,
                result.error_message.as_deref(),
            )
        })
    }
}

fn subject(user: &str) -> String {
    format!("user `{user}`")
}

fn upsertion(
    user: &str,
    info: ScramCredentialInfo,
    password: &str,
) -> Result<ScramCredentialUpsertion<'static>, String> {
    let iterations = NonZeroU32::new(info.iterations)
        .filter(|count| (ITERATIONS_MIN..=ITERATIONS_MAX).contains(&count.get()));
    let iterations = iterations
        .ok_or_else(|| format!("iterations must be from {ITERATIONS_MIN} to {ITERATIONS_MAX}"))?;

    let mut salt = vec![0; SALT_BYTES];
    SystemRandom::new()
        .fill(&mut salt)
        .map_err(|_| "the system's random number generator failed to produce a salt")?;
    let salted = salted_password(info.mechanism, password, &salt, iterations)
        .map_err(|error| error.to_string())?;

    Ok(ScramCredentialUpsertion {
        name: user.to_owned().into(),
        mechanism: info.mechanism.code(),
        iterations: info.iterations as i32,
        salt: salt.into(),
        salted_password: salted.into(),
    })
}
