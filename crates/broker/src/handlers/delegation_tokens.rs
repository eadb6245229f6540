//! CreateDelegationToken v1–3, RenewDelegationToken v1–2, ExpireDelegationToken v1–2 and
//! DescribeDelegationToken v1–3: passwords for a while, made by users for their programs.

use std::collections::BTreeSet;

use klamm_controller::TokenRequest;
use klamm_protocol::messages::describe_delegation_token_response::{
    DescribedDelegationToken, DescribedDelegationTokenRenewer,
};
use klamm_protocol::messages::{
    CreateDelegationTokenRequest, CreateDelegationTokenResponse, DelegationTokenRecord,
    DescribeDelegationTokenRequest, DescribeDelegationTokenResponse, ExpireDelegationTokenRequest,
    ExpireDelegationTokenResponse, RenewDelegationTokenRequest, RenewDelegationTokenResponse,
};
use klamm_protocol::{ErrorCode, Reader};
use klamm_security::Principal;
use klamm_security::acl::Operation;
use klamm_security::delegation_token::token_hmac;

use crate::broker::Broker;
use crate::handlers::forwarding;
use crate::requests::RequestContext;
use crate::response::HandlerResult;
use crate::security::authorization::Resource;

/// From this version on responses say who requested a token.
const REQUESTER_SINCE: i16 = 3;

/// Tokens are for clients that have logged in, and not by a token.
fn check_login(context: &RequestContext<'_>) -> Result<(), ErrorCode> {
    let client = context.peer.session.client();
    if client.by_delegation_token || *client.principal == Principal::anonymous() {
        Err(ErrorCode::DELEGATION_TOKEN_REQUEST_NOT_ALLOWED)
    } else {
        Ok(())
    }
}

/// Returns the key that signs tokens, if the client may ask about tokens and the cluster has them.
fn secret(context: &RequestContext<'_>) -> Result<String, ErrorCode> {
    check_login(context)?;
    let secret = context
        .broker
        .security()
        .token_secret()
        .ok_or(ErrorCode::DELEGATION_TOKEN_AUTH_DISABLED)?;

    if context
        .broker
        .image()
        .metadata_version()
        .supports_delegation_tokens()
    {
        Ok(secret.to_owned())
    } else {
        Err(ErrorCode::UNSUPPORTED_VERSION)
    }
}

/// Checks the login before a request is forwarded: Kafka's controllers leave that to the broker.
macro_rules! preparation {
    ($name:ident, $request:ident, $refuse:ident) => {
        pub(crate) fn $name(context: &RequestContext<'_>, mut body: Reader<'_>) -> HandlerResult {
            if let Err(error_code) = check_login(context) {
                return $refuse(context, body, error_code);
            }
            let request: $request<'_> = context.decode(&mut body)?;
            context.respond_after(forwarding::forward_request(
                context,
                &request.into_static(),
            )?)
        }
    };
}

preparation!(
    prepare_creation,
    CreateDelegationTokenRequest,
    refuse_creation
);
preparation!(prepare_renewal, RenewDelegationTokenRequest, refuse_renewal);
preparation!(prepare_expiry, ExpireDelegationTokenRequest, refuse_expiry);

fn token_request(context: &RequestContext<'_>) -> TokenRequest {
    let principal = context.peer.session.client().principal;
    let config = context.broker.security().config();
    TokenRequest {
        requester: (principal.kind.to_string(), principal.name.to_string()),
        now_ms: context.now_ms,
        lifetime_ms_max: config.delegation_token_max_lifetime_ms,
        renewal_ms: config.delegation_token_expiry_time_ms,
    }
}

/// Returns the id of the token that an HMAC belongs to.
fn token_id(broker: &Broker, secret: &str, hmac: &[u8]) -> Option<String> {
    let image = broker.image();
    let is_its = |id: &str| klamm_security::is_equal(&token_hmac(secret, id), hmac);
    image
        .delegation_tokens
        .iter()
        .find(|(id, _)| is_its(id))
        .map(|(id, _)| id.to_string())
}

pub(crate) fn create(context: &RequestContext<'_>, body: Reader<'_>) -> HandlerResult {
    let request: CreateDelegationTokenRequest<'_> = context.decode(&mut body.clone())?;
    let secret = match check_creation(context, &request).and_then(|()| secret(context)) {
        Ok(secret) => secret,
        Err(error_code) => return refuse_creation(context, body, error_code),
    };

    let request = request.into_static();
    let token_request = token_request(context);
    let version = context.version;
    context.decide(move |controller, step| {
        let mut decision =
            controller.create_delegation_token(step, &token_request, &request, &|id| {
                token_hmac(&secret, id)
            });
        decision.response = in_version(decision.response, version);
        decision
    })
}

/// A token for another user, or for a member of groups, needs the right to create tokens for that user.
fn check_creation(
    context: &RequestContext<'_>,
    request: &CreateDelegationTokenRequest<'_>,
) -> Result<(), ErrorCode> {
    let owner = owner(context, request);
    let client = context.peer.session.client();
    // A delegation token has no groups, so its owner would escape an ACL that denies one of them.
    if owner != *client.principal || !client.groups.is_empty() {
        context.check(Operation::CreateTokens, Resource::User(&owner.to_string()))?;
    }

    // A token logs in as the user of its owner's name, so a right on `Group:admin` must not lead there.
    let mut kinds = request
        .renewers
        .iter()
        .map(|renewer| &*renewer.principal_type)
        .chain([&*owner.kind]);
    if kinds.all(|kind| kind == Principal::USER) {
        Ok(())
    } else {
        Err(ErrorCode::INVALID_PRINCIPAL_TYPE)
    }
}

fn owner(context: &RequestContext<'_>, request: &CreateDelegationTokenRequest<'_>) -> Principal {
    let kind = request
        .owner_principal_type
        .as_deref()
        .unwrap_or(Principal::USER);
    match request.owner_principal_name.as_deref() {
        None | Some("") => Principal::clone(&context.peer.session.client().principal),
        Some(name) => Principal {
            kind: kind.into(),
            name: name.into(),
        },
    }
}

fn in_version(
    mut response: CreateDelegationTokenResponse<'_>,
    version: i16,
) -> CreateDelegationTokenResponse<'_> {
    if version < REQUESTER_SINCE {
        response.token_requester_principal_type = Default::default();
        response.token_requester_principal_name = Default::default();
    }
    response
}

pub(crate) fn renew(context: &RequestContext<'_>, mut body: Reader<'_>) -> HandlerResult {
    let request: RenewDelegationTokenRequest<'_> = context.decode(&mut body)?;
    let secret = match secret(context) {
        Ok(secret) => secret,
        Err(error_code) => return refuse_renewal(context, body, error_code),
    };

    let token_id = token_id(context.broker, &secret, &request.hmac);
    let request = request.into_static();
    let token_request = token_request(context);
    context.decide(move |controller, _| {
        controller.renew_delegation_token(&token_request, &request, token_id.as_deref())
    })
}

pub(crate) fn expire(context: &RequestContext<'_>, mut body: Reader<'_>) -> HandlerResult {
    let request: ExpireDelegationTokenRequest<'_> = context.decode(&mut body)?;
    let secret = match secret(context) {
        Ok(secret) => secret,
        Err(error_code) => return refuse_expiry(context, body, error_code),
    };

    let token_id = token_id(context.broker, &secret, &request.hmac);
    let request = request.into_static();
    let token_request = token_request(context);
    context.decide(move |controller, _| {
        controller.expire_delegation_token(&token_request, &request, token_id.as_deref())
    })
}

pub(crate) fn describe(context: &RequestContext<'_>, mut body: Reader<'_>) -> HandlerResult {
    let request: DescribeDelegationTokenRequest<'_> = context.decode(&mut body)?;
    let secret = match secret(context) {
        Ok(secret) => secret,
        Err(error_code) => {
            return context.respond(&DescribeDelegationTokenResponse {
                error_code,
                ..Default::default()
            });
        }
    };

    let owners = request.owners.map(|owners| {
        let owners = owners.into_iter();
        owners
            .map(|owner| format!("{}:{}", owner.principal_type, owner.principal_name))
            .collect::<BTreeSet<_>>()
    });
    let own = context.peer.session.client().principal.to_string();
    // A token's owner, requester and renewers may always see it. Others need an ACL.
    let is_wanted = |token: &DelegationTokenRecord<'_>| {
        let parties = || {
            [&token.owner, &token.requester]
                .into_iter()
                .chain(&token.renewers)
        };
        // The request's filter matches the requester and the renewers too.
        let is_named = owners
            .as_ref()
            .is_none_or(|owners| parties().any(|party| owners.contains(&**party)));
        let may_see = |operation, resource| {
            context
                .broker
                .security()
                .may_see(context.peer, operation, resource)
        };
        is_named
            && (parties().any(|party| *party == own)
                || may_see(Operation::Describe, Resource::Token(&token.token_id))
                || may_see(Operation::DescribeTokens, Resource::User(&token.owner)))
    };

    let image = context.broker.image();
    let tokens = image
        .delegation_tokens
        .iter()
        .filter(|(_, token)| is_wanted(token));
    let tokens = tokens
        .map(|(_, token)| described(token, &secret, context.version))
        .collect();
    context.respond(&DescribeDelegationTokenResponse {
        tokens,
        ..Default::default()
    })
}

fn described(
    token: &DelegationTokenRecord<'_>,
    secret: &str,
    version: i16,
) -> DescribedDelegationToken<'static> {
    // Principals are stored as `TYPE:NAME`. One without a type counts as a user.
    let split = |principal: &str| {
        let (kind, name) = principal
            .split_once(':')
            .unwrap_or((Principal::USER, principal));
        (kind.to_owned().into(), name.to_owned().into())
    };

    let (principal_type, principal_name) = split(&token.owner);
    let (token_requester_principal_type, token_requester_principal_name) =
        if version >= REQUESTER_SINCE {
            split(&token.requester)
        } else {
            Default::default()
        };
    let renewers = token.renewers.iter().map(|renewer| {
        let (principal_type, principal_name) = split(renewer);
        DescribedDelegationTokenRenewer {
            principal_type,
            principal_name,
        }
    });

    DescribedDelegationToken {
        principal_type,
        principal_name,
        token_requester_principal_type,
        token_requester_principal_name,
        issue_timestamp: token.issue_timestamp,
        expiry_timestamp: token.expiration_timestamp,
        max_timestamp: token.max_timestamp,
        token_id: token.token_id.to_string().into(),
        hmac: token_hmac(secret, &token.token_id).into(),
        renewers: renewers.collect(),
    }
}

pub(crate) fn refuse_creation(
    context: &RequestContext<'_>,
    mut body: Reader<'_>,
    error_code: ErrorCode,
) -> HandlerResult {
    let owner = owner(context, &context.decode(&mut body)?);
    let requester = context.peer.session.client().principal;
    let timestamp_ms = refusal_timestamp_ms(error_code);
    let response = CreateDelegationTokenResponse {
        error_code,
        principal_type: (&*owner.kind).into(),
        principal_name: (&*owner.name).into(),
        token_requester_principal_type: (&*requester.kind).into(),
        token_requester_principal_name: (&*requester.name).into(),
        issue_timestamp_ms: timestamp_ms,
        expiry_timestamp_ms: timestamp_ms,
        max_timestamp_ms: timestamp_ms,
        ..Default::default()
    };
    context.respond(&in_version(response, context.version))
}

/// Kafka's brokers refuse with timestamps of -1, its controllers with 0.
fn refusal_timestamp_ms(error_code: ErrorCode) -> i64 {
    match error_code {
        ErrorCode::DELEGATION_TOKEN_AUTH_DISABLED | ErrorCode::UNSUPPORTED_VERSION => 0,
        _ => -1,
    }
}

pub(crate) fn refuse_renewal(
    context: &RequestContext<'_>,
    _: Reader<'_>,
    error_code: ErrorCode,
) -> HandlerResult {
    let expiry_timestamp_ms = refusal_timestamp_ms(error_code);
    context.respond(&RenewDelegationTokenResponse {
        error_code,
        expiry_timestamp_ms,
        ..Default::default()
    })
}

pub(crate) fn refuse_expiry(
    context: &RequestContext<'_>,
    _: Reader<'_>,
    error_code: ErrorCode,
) -> HandlerResult {
    let expiry_timestamp_ms = refusal_timestamp_ms(error_code);
    context.respond(&ExpireDelegationTokenResponse {
        error_code,
        expiry_timestamp_ms,
        ..Default::default()
    })
}
