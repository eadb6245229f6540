//! SCRAM users. Klamm shows their stored keys to a client with the permission of a backup, and takes them back.
//! Apache Kafka shows only their names.

use std::fmt;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use klamm_client::unstable::describe_scram_keys;
use klamm_client::{Admin, ErrorCode};
use klamm_protocol::extensions::AlterScramKeysRequest;
use klamm_protocol::extensions::alter_scram_keys_request::UpsertedKeys;
use klamm_protocol::extensions::describe_scram_keys_response::DescribedKeys;
use serde::{Deserialize, Serialize};

use crate::{ClusterError, Error};

/// A user's password for one mechanism. The names of the fields are a stored format.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Credential {
    pub(crate) user: String,
    pub(crate) mechanism: i8,
    /// The iterations, salt, stored key and server key; `None` if the cluster does not show them.
    pub(crate) keys: Option<String>,
}

/// Keys never reach a log.
impl fmt::Debug for Credential {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Credential({}, {})", self.user, self.mechanism)
    }
}

/// Returns all credentials, and a sentence if their keys are missing.
pub(crate) async fn read(admin: &Admin) -> Result<(Vec<Credential>, Option<String>), Error> {
    let names = names(admin).await?;
    if names.is_empty() {
        return Ok((names, None));
    }

    let response = describe_scram_keys(&admin.connection(None).await?).await?;
    let reason = match response.error_code {
        ErrorCode::NONE if !response.credentials.is_empty() => {
            return Ok((
                response.credentials.iter().map(Credential::of).collect(),
                None,
            ));
        }
        ErrorCode::CLUSTER_AUTHORIZATION_FAILED => {
            "reading them needs an authorizer, and READ on the user resource * or ALTER on the cluster"
        }
        _ => "this cluster does not expose SCRAM credentials",
    };
    Ok((
        names,
        Some(format!("the users' passwords are left out: {reason}")),
    ))
}

/// Returns all credentials without their keys.
pub(crate) async fn names(admin: &Admin) -> Result<Vec<Credential>, Error> {
    let users = admin.describe_user_scram_credentials(&[]).await?;
    let credentials = users.iter().flat_map(|(user, infos)| {
        infos.iter().map(|info| Credential {
            user: user.clone(),
            mechanism: info.mechanism.code(),
            keys: None,
        })
    });
    Ok(credentials.collect())
}

impl Credential {
    fn of(described: &DescribedKeys<'_>) -> Self {
        let [salt, stored_key, server_key] = [
            &described.salt,
            &described.stored_key,
            &described.server_key,
        ]
        .map(|bytes| STANDARD.encode(bytes));
        let keys = Some(format!(
            "{},{salt},{stored_key},{server_key}",
            described.iterations
        ));
        Self {
            user: described.user.to_string(),
            mechanism: described.mechanism,
            keys,
        }
    }

    /// Stores the keys in a cluster. A request may name a user only once, so each credential has its own.
    pub(crate) async fn write(&self, admin: &Admin) -> Result<(), Error> {
        let unreadable = || {
            Error::Refused(format!(
                "the SCRAM credentials of user {} cannot be read",
                self.user
            ))
        };
        let request = AlterScramKeysRequest {
            credentials: vec![self.upsertion().ok_or_else(unreadable)?],
        };
        let connection = admin.connection(None).await?;
        let results = connection.call(&request).await?.results;

        results
            .iter()
            .try_for_each(|result| result.error_code.check())
            .map_err(|code| {
                let words = format!("the cluster refuses user {}: ", self.user);
                ClusterError::from(code).after(words).into()
            })
    }

    fn upsertion(&self) -> Option<UpsertedKeys<'_>> {
        let mut fields = self.keys.as_ref()?.split(',');
        let iterations = fields.next()?.parse().ok()?;
        let mut decode = || STANDARD.decode(fields.next()?).ok();
        Some(UpsertedKeys {
            user: self.user.as_str().into(),
            mechanism: self.mechanism,
            iterations,
            salt: decode()?.into(),
            stored_key: decode()?.into(),
            server_key: decode()?.into(),
        })
    }
}
