//! Delegation tokens: created, renewed and expired. The caller has checked that tokens are enabled and that
//! the session may manage them, including the right to create one for another owner. This module checks that only
//! a token's owner or one of its renewers renews or expires it.

use std::collections::BTreeSet;
use std::sync::Arc;

use klamm_metadata::MetadataRecord;
use klamm_protocol::messages::{
    CreateDelegationTokenRequest, CreateDelegationTokenResponse, DelegationTokenRecord,
    ExpireDelegationTokenRequest, ExpireDelegationTokenResponse, RemoveDelegationTokenRecord,
    RenewDelegationTokenRequest, RenewDelegationTokenResponse,
};
use klamm_protocol::{ErrorCode, STRING_BYTES_MAX};

use crate::RECORDS_PER_DECISION_MAX;
use crate::state::{Controller, Decision, Step};

const USER: &str = "User";

/// The context common to all delegation token requests.
pub struct TokenRequest {
    /// Type and name of the principal that asks.
    pub requester: (String, String),
    /// Milliseconds since 1970.
    pub now_ms: i64,
    /// `delegation.token.max.lifetime.ms`.
    pub lifetime_ms_max: i64,
    /// `delegation.token.expiry.time.ms`.
    pub renewal_ms: i64,
}

type Token = Arc<DelegationTokenRecord<'static>>;

impl Controller {
    /// Creates a token for the requester, or for the owner that the request names. `hmac` signs the
    /// token's id.
    pub fn create_delegation_token(
        &self,
        step: &mut Step<'_>,
        context: &TokenRequest,
        request: &CreateDelegationTokenRequest<'_>,
        hmac: &dyn Fn(&str) -> Vec<u8>,
    ) -> Decision<CreateDelegationTokenResponse<'static>> {
        let (requester_type, requester) = &context.requester;
        let named = request
            .owner_principal_name
            .as_deref()
            .filter(|name| !name.is_empty());
        let (owner_type, owner_name) = match named {
            Some(name) => (
                request.owner_principal_type.as_deref().unwrap_or(USER),
                name,
            ),
            None => (requester_type.as_str(), requester.as_str()),
        };

        let response = CreateDelegationTokenResponse {
            principal_type: owner_type.to_owned().into(),
            principal_name: owner_name.to_owned().into(),
            token_requester_principal_type: requester_type.clone().into(),
            token_requester_principal_name: requester.clone().into(),
            ..Default::default()
        };

        if request
            .renewers
            .iter()
            .any(|renewer| renewer.principal_type != USER)
        {
            let error_code = ErrorCode::INVALID_PRINCIPAL_TYPE;
            return Decision::nothing(CreateDelegationTokenResponse {
                error_code,
                ..response
            });
        }

        let now_ms = context.now_ms;
        let lifetime_ms = match request.max_lifetime_ms {
            asked @ 1.. => asked.min(context.lifetime_ms_max),
            _ => context.lifetime_ms_max,
        };
        let max_timestamp = now_ms.saturating_add(lifetime_ms);
        let expiration_timestamp = max_timestamp.min(now_ms.saturating_add(context.renewal_ms));

        let token_id = step.random_id().to_string();
        let renewers = request.renewers.iter();
        let record = DelegationTokenRecord {
            owner: format!("{owner_type}:{owner_name}").into(),
            requester: format!("{requester_type}:{requester}").into(),
            renewers: renewers
                .map(|renewer| format!("{USER}:{}", renewer.principal_name).into())
                .collect(),
            issue_timestamp: now_ms,
            max_timestamp,
            expiration_timestamp,
            token_id: token_id.clone().into(),
        };

        // Every user may ask for a token, and Kafka cannot load a metadata log with a string above this limit.
        // Limiting the sum covers each string, and also bounds the size of a record with many renewers.
        let principals = record
            .renewers
            .iter()
            .chain([&record.owner, &record.requester]);
        if principals.map(|principal| principal.len()).sum::<usize>() > STRING_BYTES_MAX {
            let error_code = ErrorCode::INVALID_REQUEST;
            return Decision::nothing(CreateDelegationTokenResponse {
                error_code,
                ..response
            });
        }

        let response = CreateDelegationTokenResponse {
            issue_timestamp_ms: now_ms,
            expiry_timestamp_ms: expiration_timestamp,
            max_timestamp_ms: max_timestamp,
            hmac: hmac(&token_id).into(),
            token_id: token_id.into(),
            ..response
        };
        Decision::new(vec![MetadataRecord::DelegationToken(record)], response)
    }

    /// Prolongs a token's life. `token_id` is the id that the request's HMAC signs, if there is one.
    pub fn renew_delegation_token(
        &self,
        context: &TokenRequest,
        request: &RenewDelegationTokenRequest<'_>,
        token_id: Option<&str>,
    ) -> Decision<RenewDelegationTokenResponse> {
        let refuse = |error_code| {
            Decision::nothing(RenewDelegationTokenResponse {
                error_code,
                ..Default::default()
            })
        };

        let token = match self.token_of(context, token_id) {
            Ok(token) if has_expired(&token, context.now_ms) => {
                return refuse(ErrorCode::DELEGATION_TOKEN_EXPIRED);
            }
            Ok(token) => token,
            Err(error_code) => return refuse(error_code),
        };

        let renewal_ms = match request.renew_period_ms {
            asked @ 1.. => asked.min(context.renewal_ms),
            _ => context.renewal_ms,
        };
        let record = with_expiry(&token, context.now_ms.saturating_add(renewal_ms));
        let expiry_timestamp_ms = record.expiration_timestamp;
        let response = RenewDelegationTokenResponse {
            expiry_timestamp_ms,
            ..Default::default()
        };
        Decision::new(vec![MetadataRecord::DelegationToken(record)], response)
    }

    /// Sets when a token expires; at once if the time is negative.
    pub fn expire_delegation_token(
        &self,
        context: &TokenRequest,
        request: &ExpireDelegationTokenRequest<'_>,
        token_id: Option<&str>,
    ) -> Decision<ExpireDelegationTokenResponse> {
        // A refusal has 0 in place of a timestamp.
        let answer = |error_code, expiry_timestamp_ms| ExpireDelegationTokenResponse {
            error_code,
            expiry_timestamp_ms,
            ..Default::default()
        };
        let token = match self.token_of(context, token_id) {
            Ok(token) => token,
            Err(error_code) => return Decision::nothing(answer(error_code, 0)),
        };

        if request.expiry_time_period_ms < 0 {
            return Decision::new(
                vec![removal(&token)],
                answer(ErrorCode::NONE, context.now_ms),
            );
        }
        if has_expired(&token, context.now_ms) {
            return Decision::nothing(answer(ErrorCode::DELEGATION_TOKEN_EXPIRED, 0));
        }

        let record = with_expiry(
            &token,
            context.now_ms.saturating_add(request.expiry_time_period_ms),
        );
        let response = answer(ErrorCode::NONE, record.expiration_timestamp);
        Decision::new(vec![MetadataRecord::DelegationToken(record)], response)
    }

    /// Removes tokens that have expired; returns how many.
    pub fn remove_expired_delegation_tokens(&self, now_ms: i64) -> Decision<usize> {
        let expired = self
            .image
            .delegation_tokens
            .iter()
            .filter(|(_, token)| has_expired(token, now_ms));
        let records: Vec<_> = expired
            .take(RECORDS_PER_DECISION_MAX)
            .map(|(_, token)| removal(token))
            .collect();
        let count = records.len();
        Decision::new(records, count)
    }

    /// Returns the records that remove the tokens which these users own.
    pub(crate) fn remove_tokens_of(&self, users: &BTreeSet<&str>) -> Vec<MetadataRecord<'static>> {
        if users.is_empty() {
            return Vec::new();
        }

        let owned = self.image.delegation_tokens.iter().filter(|(_, token)| {
            let owner = token.owner.split_once(':');
            owner.is_some_and(|(_, name)| users.contains(name))
        });
        owned
            .take(RECORDS_PER_DECISION_MAX)
            .map(|(_, token)| removal(token))
            .collect()
    }

    /// Returns the token, if the requester owns it or may renew it.
    fn token_of(&self, context: &TokenRequest, token_id: Option<&str>) -> Result<Token, ErrorCode> {
        let token = token_id.and_then(|id| self.image.delegation_tokens.get(id));
        let token = token.ok_or(ErrorCode::DELEGATION_TOKEN_NOT_FOUND)?;
        let requester = format!("{}:{}", context.requester.0, context.requester.1);
        if token.owner != requester && !token.renewers.iter().any(|renewer| *renewer == requester) {
            return Err(ErrorCode::DELEGATION_TOKEN_OWNER_MISMATCH);
        }
        Ok(token.clone())
    }
}

fn has_expired(token: &DelegationTokenRecord<'_>, now_ms: i64) -> bool {
    token.max_timestamp < now_ms || token.expiration_timestamp < now_ms
}

fn with_expiry(token: &Token, expires_ms: i64) -> DelegationTokenRecord<'static> {
    let expiration_timestamp = token.max_timestamp.min(expires_ms);
    DelegationTokenRecord {
        expiration_timestamp,
        ..token.as_ref().clone()
    }
}

fn removal(token: &Token) -> MetadataRecord<'static> {
    let token_id = token.token_id.clone();
    MetadataRecord::RemoveDelegationToken(RemoveDelegationTokenRecord { token_id })
}
