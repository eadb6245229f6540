//! Says why brokers have refused a token. They answer only `invalid_token`, so the cause is read from the token.

use klamm_backlog::time::now_ms;
use klamm_client::ConnectError;
use klamm_security::sasl::oauthbearer::{expiry_ms, groups};
use serde_json::Value;

use super::Grant;
use super::id_token::unchecked_claims;
use crate::BrokerToken;
use crate::limits::PROVIDER_TEXT_BYTES_MAX;
use crate::text::cut;

/// The audiences of Microsoft Graph, for which Entra ID issues the token unless the scope names another API.
const GRAPH: [&str; 2] = [
    "00000003-0000-0000-c000-000000000000",
    "https://graph.microsoft.com",
];

/// Returns whether only the provider can check an access token. Those of Okta's org server and those for Microsoft
/// Graph look like JWTs, but are meant for the provider itself.
pub(super) fn is_opaque(token: &str) -> bool {
    let claims = unchecked_claims(token);
    let is_for_provider = |audience: &str| claims["iss"] == audience || GRAPH.contains(&audience);
    !claims.is_object() || claims["aud"].as_str().is_some_and(is_for_provider)
}

pub(super) fn explain(grant: &Grant, setting: BrokerToken, reason: &ConnectError) -> String {
    let token = grant.token.get();
    if !reason.sasl_message().is_some_and(says_invalid_token) {
        return format!("The cluster rejected the login with your token: {reason}.");
    }

    let start = match (grant.uses_id_token, setting) {
        (false, _) if is_opaque(&token) => {
            return "The provider's access token is opaque, so the brokers cannot check it. Set \
                 klamm.console.oidc.token=id, or request a scope that yields a token for the brokers."
                .to_owned();
        }
        (false, _) => "The cluster rejected your access token.",
        (true, BrokerToken::Id) => "The cluster rejected your ID token.",
        (true, _) => {
            "The provider's access token is opaque, and the cluster rejected your ID token too."
        }
    };
    format!(
        "{start} {} The broker's audit log has the reason.",
        likely_cause(&token)
    )
}

/// A broker refuses a token with a JSON object, whose `status` is a code of OAuth (RFC 7628).
fn says_invalid_token(sasl_message: &str) -> bool {
    serde_json::from_str::<Value>(sasl_message)
        .is_ok_and(|answer| answer["status"] == "invalid_token")
}

fn likely_cause(token: &str) -> String {
    if expiry_ms(token).is_some_and(|end_ms| end_ms <= now_ms()) {
        return "It has already expired, so the provider's and the console's clocks differ."
            .to_owned();
    }
    if groups(token, "groups").is_err() {
        return "Its groups claim cannot be used, usually because you are in too many groups. Have the provider send \
             only the groups that are assigned to the application."
            .to_owned();
    }

    let claims = unchecked_claims(token);
    let [issuer, audience] = ["iss", "aud"]
        .map(|name| cut(&claims[name].to_string(), PROVIDER_TEXT_BYTES_MAX).into_owned());
    format!(
        "It has the audience {audience} and the issuer {issuer}. The brokers need them in \
         sasl.oauthbearer.expected.audience and sasl.oauthbearer.expected.issuer."
    )
}

#[cfg(test)]
mod tests {
    use klamm_security::sasl::oauthbearer::TokenRefusal;

    use super::*;

    #[test]
    fn only_the_status_says_that_a_token_is_invalid() {
        assert!(says_invalid_token(&TokenRefusal::UnknownKey.to_json()));

        let lacks_scope = TokenRefusal::InsufficientScope(vec!["invalid_token".to_owned()]);
        assert!(!says_invalid_token(&lacks_scope.to_json()));
        assert!(!says_invalid_token("user invalid_token is locked"));
    }
}
