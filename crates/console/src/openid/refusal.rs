//! Says why brokers have refused a token. They answer only `invalid_token`, so the cause is read from the token.

use klamm_operations::time::now_ms;
use klamm_security::sasl::oauthbearer::{expiry_ms, groups};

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

pub(super) fn explain(grant: &Grant, setting: BrokerToken, reason: &str) -> String {
    let token = grant.token.get();
    if !reason.contains("invalid_token") {
        return format!("The cluster refused the login with your token: {reason}.");
    }
    let start = match (grant.uses_id_token, setting) {
        (false, _) if is_opaque(&token) => {
            return "The provider's access token is opaque, so the brokers cannot check it. Set \
                    klamm.console.oidc.token=id, or ask for a scope that gives a token for the brokers."
                .to_owned();
        }
        (false, _) => "The cluster refused your access token.",
        (true, BrokerToken::Id) => "The cluster refused your ID token.",
        (true, _) => {
            "The provider's access token is opaque, and the cluster refused your ID token too."
        }
    };
    format!(
        "{start} {} The broker's audit log has its reason.",
        likely_cause(&token)
    )
}

fn likely_cause(token: &str) -> String {
    if expiry_ms(token).is_some_and(|end_ms| end_ms <= now_ms()) {
        return "It has expired already, so the provider's clock differs from that of the console."
            .to_owned();
    }
    if groups(token, "groups").is_err() {
        return "Its claim groups cannot be used, usually because you are in too many groups. Have the provider \
                send only the groups that are assigned to the application."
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
