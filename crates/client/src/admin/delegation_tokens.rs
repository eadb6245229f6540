//! Delegation tokens (KIP-48): passwords that expire, for the programs of a user.

use std::fmt;

use klamm_protocol::messages::create_delegation_token_request::CreatableRenewers;
use klamm_protocol::messages::{
    CreateDelegationTokenRequest, DescribeDelegationTokenRequest, ExpireDelegationTokenRequest,
    RenewDelegationTokenRequest,
};

use super::{Admin, AdminError, Principal};
use crate::erased::erased;

const SUBJECT: &str = "the delegation token";

/// A token to be created.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct NewDelegationToken {
    /// The user that the token logs in as; the client's own if `None`.
    pub owner: Option<Principal>,
    /// Other users that may renew and expire it.
    pub renewers: Vec<Principal>,
    /// Its longest life, renewals included; the cluster's longest if `None`.
    pub max_lifetime_ms: Option<i64>,
}

/// A token. Its holder logs in by SCRAM with `tokenauth=true`. Times are milliseconds since 1970.
#[derive(Clone, PartialEq, Eq)]
pub struct DelegationToken {
    /// The user name of a login.
    pub id: String,
    /// In Base64, the password of a login.
    pub hmac: Vec<u8>,
    /// The user that the token logs in as.
    pub owner: Principal,
    /// Other users that may renew and expire it.
    pub renewers: Vec<Principal>,
    /// When it was created.
    pub issued_ms: i64,
    /// When it expires unless it is renewed.
    pub expires_ms: i64,
    /// When it expires at the latest.
    pub max_expires_ms: i64,
}

/// The HMAC never reaches a log.
impl fmt::Debug for DelegationToken {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "DelegationToken({} of {})", self.id, self.owner)
    }
}

erased!(
    /// Delegation tokens.
    impl Admin {
        /// Creates a token. The client must have logged in, and not by a token.
        pub async fn create_delegation_token(
            &self,
            new: &NewDelegationToken,
        ) -> Result<DelegationToken, AdminError> {
            let renewers = new.renewers.iter().map(|renewer| CreatableRenewers {
                principal_type: renewer.kind.to_string().into(),
                principal_name: renewer.name.to_string().into(),
            });
            let mut request = CreateDelegationTokenRequest {
                renewers: renewers.collect(),
                max_lifetime_ms: new.max_lifetime_ms.unwrap_or(-1),
                ..Default::default()
            };
            if let Some(owner) = &new.owner {
                request.owner_principal_type = Some(owner.kind.to_string().into());
                request.owner_principal_name = Some(owner.name.to_string().into());
            }

            // The closure finds the code that shows a change of the controller, which is retried.
            let token = self
                .cluster
                .call_controller(&request, |response| response.error_code)
                .await?;
            AdminError::check(SUBJECT, token.error_code, /* message */ None)?;
            Ok(DelegationToken {
                id: token.token_id.into_owned(),
                hmac: token.hmac.into_owned(),
                owner: principal(&token.principal_type, &token.principal_name),
                // The response does not repeat the renewers.
                renewers: new.renewers.clone(),
                issued_ms: token.issue_timestamp_ms,
                expires_ms: token.expiry_timestamp_ms,
                max_expires_ms: token.max_timestamp_ms,
            })
        }

        /// Returns the tokens that the client owns, has requested, may renew or may describe.
        pub async fn describe_delegation_tokens(&self) -> Result<Vec<DelegationToken>, AdminError> {
            let response = self
                .cluster
                .call_any(&DescribeDelegationTokenRequest { owners: None })
                .await?;
            AdminError::check("the delegation tokens", response.error_code, None)?;

            let tokens = response.tokens.into_iter().map(|token| DelegationToken {
                id: token.token_id.into_owned(),
                hmac: token.hmac.into_owned(),
                owner: principal(&token.principal_type, &token.principal_name),
                renewers: token
                    .renewers
                    .iter()
                    .map(|renewer| principal(&renewer.principal_type, &renewer.principal_name))
                    .collect(),
                issued_ms: token.issue_timestamp,
                expires_ms: token.expiry_timestamp,
                max_expires_ms: token.max_timestamp,
            });
            Ok(tokens.collect())
        }

        /// Renews a token for a period, or for the cluster's if `None`. Returns when it expires now.
        pub async fn renew_delegation_token(
            &self,
            hmac: &[u8],
            period_ms: Option<i64>,
        ) -> Result<i64, AdminError> {
            let request = RenewDelegationTokenRequest {
                hmac: hmac.to_vec().into(),
                renew_period_ms: period_ms.unwrap_or(-1),
            };
            let response = self
                .cluster
                .call_controller(&request, |response| response.error_code)
                .await?;
            AdminError::check(SUBJECT, response.error_code, None)
                .map(|()| response.expiry_timestamp_ms)
        }

        /// Expires a token after a period, or at once if `None`. Returns when it expires.
        pub async fn expire_delegation_token(
            &self,
            hmac: &[u8],
            period_ms: Option<i64>,
        ) -> Result<i64, AdminError> {
            let request = ExpireDelegationTokenRequest {
                hmac: hmac.to_vec().into(),
                expiry_time_period_ms: period_ms.unwrap_or(-1),
            };
            let response = self
                .cluster
                .call_controller(&request, |response| response.error_code)
                .await?;
            AdminError::check(SUBJECT, response.error_code, None)
                .map(|()| response.expiry_timestamp_ms)
        }
    }
);

fn principal(kind: &str, name: &str) -> Principal {
    Principal {
        kind: kind.into(),
        name: name.into(),
    }
}
